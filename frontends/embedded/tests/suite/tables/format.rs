//! Tables of each released format stay readable and writable.
//!
//! A fixture has the entries of an engine, each as
//! `keyspace (1) | key_len (1) | value_len (2) | key | value`. `FERROKIT_FIXTURE=FILE` makes the
//! test write one of the present format.

use std::cmp::Reverse;

use ferrokit::engine::{Entry, KeyspaceId, ReadOptions, SweepCursor, WriteOptions};
use ferrokit::table::{Json, Postcard};
use ferrokit::{Durability, EngineErrorKind, ErrorKind, Result, TableDefinition, blocking};

use super::types::Point;
use super::{TEXTS, long_text, open};

type Mixed = (String, Reverse<u16>, Option<f64>, (bool, char), [u8; 2], Vec<u8>);

const MIXED: TableDefinition<'_, Mixed, Vec<Option<Point>>, Json> = TableDefinition::new("mixed");
const COMPACT: TableDefinition<'_, i64, (u32, Point), Postcard> = TableDefinition::new("compact");
const FORMAT_1: &[u8] = include_bytes!("format-1.bin");

fn mixed_key() -> Mixed {
    ("a\0é".to_owned(), Reverse(258), Some(-1.5), (true, 'x'), [1, 0], vec![0, 255])
}

fn load(mut fixture: &[u8]) -> Result<blocking::Ferrokit> {
    let kv = open();
    let options = WriteOptions::with_durability(Durability::Memory);
    while let Some(&[keyspace, key_len, low, high]) = fixture.split_off(..4) {
        let key = fixture.split_off(..key_len.into()).unwrap();
        let value = fixture.split_off(..u16::from_le_bytes([low, high]).into()).unwrap();
        kv.as_async()
            .engine()
            .put(KeyspaceId(keyspace.into()), key, value, None, &options)
            .wait()?;
    }
    Ok(kv)
}

fn save(kv: &blocking::Ferrokit) -> Result<Vec<u8>> {
    let mut fixture = Vec::new();
    for keyspace in [0, 16, 17] {
        let mut keep = |key: &[u8], entry: Entry<'_>| {
            fixture.extend([keyspace as u8, key.len() as u8]);
            fixture.extend((entry.value.len() as u16).to_le_bytes());
            fixture.extend([key, entry.value].concat());
        };
        let engine = kv.as_async().engine();
        let start = SweepCursor::start();
        engine
            .sweep(KeyspaceId(keyspace), &start, 1000, &ReadOptions::APPLIED, &mut keep)
            .wait()?;
    }
    Ok(fixture)
}

fn check(fixture: &[u8]) -> Result<()> {
    let kv = load(fixture)?;
    assert_eq!(kv.table(MIXED).get(mixed_key())?.unwrap(), [None, Some(Point { x: 0.1 })]);
    assert_eq!(kv.table(COMPACT).get(-2)?, Some((300, Point { x: 2.5 })));
    kv.transact(|txn| txn.table(TEXTS).insert(5, long_text(5)))?;
    assert!(
        kv.table(TEXTS).iter().map(Result::unwrap).eq((-5..6).map(|key| (key, long_text(key))))
    );
    Ok(())
}

#[test]
fn format_1_is_read_and_changed() -> Result<()> {
    check(FORMAT_1)
}

#[test]
fn a_later_format_is_refused() -> Result<()> {
    let mut fixture = FORMAT_1.to_vec();
    let format = fixture.windows(4).position(|bytes| bytes == b"\x01i32").unwrap();
    fixture[format] = 2;
    let error = load(&fixture)?.table(TEXTS).clear().unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Engine(EngineErrorKind::VersionTooNew));
    Ok(())
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a fixture is a real file")]
fn the_present_format_makes_a_fixture() -> Result<()> {
    let kv = open();
    kv.table(MIXED).insert(mixed_key(), vec![None, Some(Point { x: 0.1 })])?;
    kv.table(COMPACT).insert(-2, (300, Point { x: 2.5 }))?;
    kv.table(TEXTS).insert_many((-5..5).map(|key| (key, long_text(key))))?;
    let fixture = save(&kv)?;
    if let Some(path) = std::env::var_os("FERROKIT_FIXTURE") {
        std::fs::write(path, &fixture).unwrap();
    }
    check(&fixture)
}
