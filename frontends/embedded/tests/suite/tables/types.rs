//! The order of keys, the codecs, and the check of a table's types.

use std::cmp::Reverse;
use std::fmt::Debug;

use ferrokit::table::{Codec, Json, Key, Postcard};
use ferrokit::{Bytes, ErrorKind, Result, TableDefinition};
use serde::{Deserialize, Serialize};

use super::{NUMBERS, open};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Point {
    pub(super) x: f64,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Place {
    x: f64,
    name: Option<String>,
}

const POINTS: TableDefinition<'_, u8, Point, Json> = TableDefinition::new("points");

/// Also checks that keys are decoded again, and that no beginning of an encoding is.
fn assert_ascending<K: Key + PartialEq + Debug>(keys: impl IntoIterator<Item = K>) {
    let mut before = None;
    for key in keys {
        let mut bytes = Vec::new();
        key.encode(&mut bytes);
        assert_eq!(K::decode(&mut &bytes[..]).unwrap(), key);
        assert_eq!(K::from_plain(&key.to_plain()).unwrap(), key);
        assert!((0..bytes.len()).all(|len| K::decode(&mut &bytes[..len]).is_err()), "{key:?}");
        assert!(before.replace(bytes.clone()) < Some(bytes), "{key:?}");
    }
}

#[test]
fn keys_sort_as_their_values() {
    assert_ascending(i8::MIN..=i8::MAX);
    assert_ascending([0, 1, 255, 256, u64::MAX]);
    assert_ascending([i128::MIN, -256, -1, 0, 255, 256, i128::MAX]);
    assert_ascending([f64::NEG_INFINITY, -2.0, -1.5, -0.0, 0.0, 1e-310, 2.0, f64::INFINITY]);
    assert_ascending([-2.0, -1.0, 1.0_f32]);
    assert_ascending([None, Some(false), Some(true)]);
    assert_ascending(['\0', 'a', 'é', char::MAX]);
    assert_ascending(["", "\0", "a", "a\0", "aa", "é"].map(String::from));
    let strings = [&[][..], &[0], &[0, 0], &[0, 255], &[1], &[255], &[255, 0]].map(Bytes::from);
    let mut tuples = Vec::new();
    for first in &strings {
        for second in strings.iter().rev() {
            tuples.extend([0, u8::MAX].map(|last| (first.to_vec(), Reverse(second.clone()), last)));
        }
    }
    assert_ascending(tuples);
}

#[test]
fn a_prefix_is_a_part_of_a_string_or_whole_elements_of_a_tuple() -> Result<()> {
    let kv = open();
    let words = kv.table(TableDefinition::<Bytes, u8>::new("words"));
    words.insert_many(
        [&b"a"[..], b"a\0", b"a\0b", b"b", b"\xff", b"\xff\xff"].into_iter().zip(0..6),
    )?;
    let found =
        |prefix: &[u8]| Vec::from_iter(words.prefix(prefix).rev().map(|row| row.unwrap().1));
    assert_eq!(found(b"a"), [2, 1, 0]);
    assert_eq!(found(b"a\0"), [2, 1]);
    assert_eq!(found(b"\xff"), [5, 4]);
    assert_eq!(found(b"").len(), 6);

    let tuples = kv.table(TableDefinition::<(String, u8, u8), ()>::new("tuples"));
    tuples.insert_many([("a", 0, 0), ("a", 255, 1), ("ab", 255, 2)].map(|key| (key, ())))?;
    assert_eq!(tuples.prefix(("a", 255)).count(), 1);
    tuples.remove_prefix(("a",))?;
    assert_eq!(tuples.keys().collect::<Result<Vec<_>>>()?, [("ab".to_owned(), 255, 2)]);
    Ok(())
}

#[test]
fn other_types_are_refused_by_name() -> Result<()> {
    let kv = open();
    kv.table(POINTS).insert(1, Point { x: 0.1 })?;
    let places = TableDefinition::<u8, Place, Json>::new("points");
    assert_eq!(
        kv.open_table(places).unwrap_err().to_string(),
        "the table \"points\" maps u8 to Json<Point>, but was opened as a map from u8 to Json<Place>"
    );
    for refused in [
        kv.table(TableDefinition::<i8, Point, Json>::new("points")).clear(),
        kv.table(TableDefinition::<u8, Point, Postcard>::new("points")).last().map(drop),
        kv.transact(|txn| txn.table(places).clear()),
    ] {
        assert_eq!(refused.unwrap_err().kind(), ErrorKind::TableTypeMismatch);
    }
    let renamed = kv.open_table(places.with_value_type("Json<Point>"))?;
    assert_eq!(renamed.get(1)?, Some(Place { x: 0.1, name: None }));

    kv.hash(NUMBERS).set("field", "")?;
    assert_eq!(kv.open_table(NUMBERS).unwrap_err().kind(), ErrorKind::WrongType);
    let unlocked = kv.transaction([NUMBERS]).table(POINTS).blocking().len();
    assert_eq!(unlocked.unwrap_err().kind(), ErrorKind::NotInTransaction);
    Ok(())
}

#[test]
fn a_recursive_type_has_a_name() {
    #[derive(Serialize, Deserialize)]
    #[serde(transparent)]
    struct Tree(Vec<Tree>);

    assert!(<Json as Codec<Tree>>::type_name().starts_with("Json<[[["));
}

#[test]
fn a_failure_of_the_codec_changes_nothing() -> Result<()> {
    let kv = open();
    let points = kv.table(POINTS);
    let refused = points.insert_many([(1, Point { x: 0.0 }), (2, Point { x: f64::NAN })]);
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::Codec);
    assert!(points.is_empty()?);

    let raw = TableDefinition::<u8, String>::new("points").with_value_type("Json<Point>");
    kv.table(raw).insert_many([(1, "{}"), (2, r#"{"x":1}"#)])?;
    let error = points.pop_first().unwrap_err().to_string();
    assert!(error.contains(r#"row "\x01" of the table "points": missing field `x`"#), "{error}");
    assert!(points.take(1).is_err() && points.update(1, |_| None).is_err());
    assert_eq!(Vec::from_iter(points.iter().map(|row| row.is_ok())), [false, true]);
    assert!(points.remove(1)?);
    assert_eq!(points.update(2, |_| None)?, None);
    assert!(points.is_empty()?);
    Ok(())
}
