//! The parser and the printer of JSON texts.

use ferrokit_json::{Value, fuzz_text};
use proptest::prelude::*;

use crate::object_of;

fn printed(text: &str) -> String {
    Value::parse(text).unwrap().to_json()
}

#[test]
fn numbers_keep_their_kind_and_print_shortest() {
    let same = "[0,-1,127,128,-128,-129,9223372036854775807,-9223372036854775808,\
                18446744073709551615,1.0,0.1,-0.0,5e-324]";
    assert_eq!(printed(same), same);
    assert_eq!(
        printed("[1e2,1.50,-0,18446744073709551616]"),
        "[100.0,1.5,-0.0,1.8446744073709552e+19]"
    );
}

#[test]
fn escapes_are_resolved_and_only_the_necessary_ones_return() {
    assert_eq!(printed(r#""\u00e9\/\ud83d\ude00\u001f\n\"\\""#), r#""é/😀\u001f\n\"\\""#);
}

#[test]
fn a_repeated_name_keeps_its_first_place_and_its_last_value() {
    assert_eq!(printed(r#"{"b":1,"a":2,"\u0062":[3]}"#), r#"{"b":[3],"a":2}"#);
    for repeated in [3, 70] {
        let text =
            object_of(100, |_| "0".into()).replace('}', &format!(r#","name{repeated}":1}}"#));
        assert_eq!(
            printed(&text),
            object_of(100, |number| u8::from(number == repeated).to_string())
        );
    }
}

#[test]
fn a_fault_is_named_with_its_place() {
    let error = |text: &[u8]| Value::parse(text).unwrap_err().to_string();
    assert_eq!(error(b"[1,\n 2 3]"), "ERR expected `,` or `]` at line 2 column 4");
    assert!(error(b"\"\xff\"").contains("invalid unicode"));
    assert!(error(br#""\ud800x""#).contains("lone surrogate"));
    assert!(error(b"1e999").contains("out of range"));
}

fn any_json() -> impl Strategy<Value = serde_json::Value> {
    let scalar = prop_oneof![
        any::<Option<bool>>().prop_map(serde_json::Value::from),
        (any::<i64>(), 0..64_u32).prop_map(|(number, shift)| (number >> shift).into()),
        any::<f64>().prop_map(serde_json::Value::from),
        prop::collection::vec(any::<char>(), 0..150).prop_map(|it| String::from_iter(it).into()),
    ];
    scalar.prop_recursive(4, 40, 6, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..6).prop_map(serde_json::Value::from),
            prop::collection::vec((".{0,4}", inner), 0..6).prop_map(serde_json::Value::from_iter),
        ]
    })
}

proptest! {
    #[test]
    fn any_value_prints_as_in_serde_json(value in any_json()) {
        assert_eq!(printed(&format!("{value:#}")), value.to_string());
    }

    #[test]
    fn a_damaged_text_is_judged_as_by_serde_json(
        value in any_json(),
        place: prop::sample::Index,
        byte in prop::sample::select(&b"\"\\[]{},:-+.0eEu \n\xff"[..]),
    ) {
        let mut text = value.to_string().into_bytes();
        *place.get_mut(&mut text) = byte;
        fuzz_text(&text);
        let expected = serde_json::from_slice::<serde_json::Value>(&text).is_ok();
        assert_eq!(Value::parse(&text).is_ok(), expected);
    }
}
