//! Test vectors and properties of the tuple format.

use proptest::prelude::*;

use super::*;

#[track_caller]
fn check<T: Pack + Unpack + PartialEq + std::fmt::Debug>(value: T, bytes: &[u8]) {
    assert_eq!(pack(&value).unwrap(), bytes);
    assert_eq!(unpack::<T>(bytes).unwrap(), value);
    assert_eq!(pack(unpack::<Vec<Element>>(bytes).unwrap()).unwrap(), bytes);
}

/// From `design/tuple.md` of FoundationDB (Apple Inc. and the project's authors, Apache-2.0).
#[test]
fn the_published_vectors_hold() {
    check(*b"foo\0bar", b"\x01foo\0\xffbar\0");
    check("F\u{d4}O\0bar".to_owned(), b"\x02F\xc3\x94O\0\xffbar\0");
    check(((*b"foo\0bar", None::<u8>, ()),), b"\x05\x01foo\0\xffbar\0\0\xff\x05\0\0");
    check(-5_551_212, b"\x11\xabK\x93");
    check(-42_f32, b"\x20\x3d\xd7\xff\xff");
}

#[test]
fn malformed_and_mistyped_tuples_are_refused() {
    let cases: [&[u8]; 6] = [b"\x01a", b"\x02\xc3\0", b"\x05", b"\x1d\xff", b"\0\xff", b"\x21"];
    for bytes in cases {
        assert!(unpack::<Vec<Element>>(bytes).is_err(), "{bytes:?}");
    }
    for bytes in [pack(256), pack(-1), pack("1"), pack((1, 2)), pack(())] {
        assert!(unpack::<u8>(&bytes.unwrap()).is_err());
    }
}

#[test]
fn depth_and_integers_have_limits() {
    let nested = |depth| unpack::<Element>(&[vec![5_u8; depth], vec![0; depth]].concat());
    let deepest = nested(DEPTH_MAX).unwrap();
    assert!(pack(&deepest).is_ok() && pack(((&deepest,),)).is_err());
    assert!(nested(DEPTH_MAX + 1).is_err() && nested(1_000_000).is_err());
    check(Integer::new(true, &[255; 255]).unwrap(), &[vec![0x0b_u8], vec![0; 256]].concat());
    assert!(Integer::new(false, &[1; 256]).is_err());
}

#[test]
fn one_incomplete_stamp_gives_its_place() {
    let stamp = Stamp::incomplete(7);
    assert_eq!(pack_stamped_key(("a", (stamp,))).unwrap().1, StampAt::Key(5));
    assert_eq!(pack_stamped_value(stamp).unwrap().1, StampAt::Value(1));
    assert!(pack(stamp).is_err() && pack_stamped_key(1).is_err());
    assert!(pack_stamped_key((stamp, stamp)).is_err());
}

type Key = ((Option<bool>, Vec<u8>), i128);

fn key() -> impl Strategy<Value = Key> {
    let bytes = prop::collection::vec(prop::sample::select(vec![0_u8, 1, 255]), 0..3);
    let integer = (any::<i128>(), 0..128_u32).prop_map(|(bits, shift)| bits >> shift);
    ((any::<Option<bool>>(), bytes), integer)
}

proptest! {
    #[test]
    fn tuples_keep_order_and_value(a in key(), b in key()) {
        prop_assert_eq!(pack(&a)?.cmp(&pack(&b)?), a.cmp(&b));
        prop_assert_eq!(pack(a.1)?.cmp(&pack(b.1)?), a.1.cmp(&b.1));
        prop_assert_eq!(unpack::<Key>(&pack(&a)?)?, a);
    }

    #[test]
    fn doubles_keep_order_and_bits(a in prop::num::f64::ANY, b in prop::num::f64::ANY) {
        prop_assert_eq!(pack(a)?.cmp(&pack(b)?), a.total_cmp(&b));
        prop_assert_eq!(unpack::<f64>(&pack(a)?)?.to_bits(), a.to_bits());
    }
}

/// The bytes are the output of FoundationDB's Python binding.
#[test]
fn the_python_binding_agrees() {
    check((0, 255, 256, -255, -256), b"\x14\x15\xff\x16\x01\x00\x13\x00\x12\xfe\xff");
    check(i64::MIN, b"\x0c\x7f\xff\xff\xff\xff\xff\xff\xff");
    check(1_u128 << 64, b"\x1d\x09\x01\x00\x00\x00\x00\x00\x00\x00\x00");
    check(i128::MIN, b"\x0b\xef\x7f\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff");
    check(u128::MAX, b"\x1d\x10\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff");
    check(
        (1.5_f64, -0.0_f64),
        b"\x21\xbf\xf8\x00\x00\x00\x00\x00\x00\x21\x7f\xff\xff\xff\xff\xff\xff\xff",
    );
    check((None::<u8>, false, true), b"\x00\x26\x27");
    check(Uuid([7; 16]), b"\x30\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07\x07");
    check(
        Stamp { commit: crate::Versionstamp([1; 10]), user_version: 2 },
        b"\x33\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x00\x02",
    );
    assert_eq!(unpack::<u64>(b"\x1d\x08\xff\xff\xff\xff\xff\xff\xff\xff").unwrap(), u64::MAX);
}
