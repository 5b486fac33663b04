//! Fuzzes the unpacking of tuples. What unpacks must survive a round trip.
#![no_main]

use ferrokit_transact::tuple::{Element, pack, unpack};
use libfuzzer_sys::fuzz_target;

fn is_complete(element: &Element) -> bool {
    match element {
        Element::Stamp(stamp) => stamp.is_complete(),
        Element::Tuple(elements) => elements.iter().all(is_complete),
        _ => true,
    }
}

fuzz_target!(|bytes: &[u8]| {
    let _ = unpack::<(i128, u8, Option<(String, [u8; 2])>)>(bytes);
    let Ok(elements) = unpack::<Vec<Element>>(bytes) else { return };
    let packed = pack(&elements);
    assert_eq!(packed.is_ok(), elements.iter().all(is_complete));
    let Ok(packed) = packed else { return };
    // Only an overlong integer packs differently.
    assert!(packed == bytes || packed.len() < bytes.len());
    let again = unpack::<Vec<Element>>(&packed).expect("a packed tuple unpacks");
    // As text, because NaN does not equal itself.
    assert_eq!(format!("{again:?}"), format!("{elements:?}"));
});
