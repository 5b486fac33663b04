//! Collections of each released format stay readable and writable.
//!
//! A fixture has the entries of an engine after the first steps of the history, each as
//! `keyspace (1) | key_len (1) | value_len (2) | key | value`. `FERROKIT_FIXTURE=FILE` makes the
//! test write one of the present format.

use ferrokit_engine::{Durability, KeyspaceId, WriteOptions};
use ferrokit_storage::sim::SimMachine;

use super::history::{FILLING_STEPS, STATES, STEPS};
use super::{Case, OWNERS, PAGES};

fn check(mut fixture: &[u8]) {
    let (case, options) = (
        Case::open("memory:", SimMachine::new(5)),
        WriteOptions::with_durability(Durability::Memory),
    );
    while let Some(&[keyspace, key_len, low, high]) = fixture.split_off(..4) {
        let key = fixture.split_off(..key_len.into()).unwrap();
        let value = fixture.split_off(..u16::from_le_bytes([low, high]).into()).unwrap();
        case.store
            .engine()
            .put(KeyspaceId(keyspace.into()), key, value, None, &options)
            .wait()
            .unwrap();
    }
    for step in FILLING_STEPS..STEPS {
        case.reclaim().unwrap();
        assert!(case.state() == STATES[step], "before step {step}");
        case.step(step).unwrap();
    }
    case.run(async |db| db.flush().await).unwrap();
    case.assert_all_reclaimed();
}

#[test]
fn format_0_is_read_and_changed() {
    check(include_bytes!("format-0.bin"));
}

#[test]
#[expect(clippy::disallowed_methods, reason = "a fixture is written to the real disk")]
fn the_present_format_makes_a_fixture() {
    let (case, mut fixture) = (Case::open("memory:", SimMachine::new(5)), Vec::new());
    (0..FILLING_STEPS).for_each(|step| case.step(step).unwrap());
    for keyspace in [KeyspaceId(0), PAGES, OWNERS] {
        for (key, value) in case.entries(keyspace) {
            let [low, high] = u16::try_from(value.len()).unwrap().to_le_bytes();
            fixture.extend(
                [&[keyspace.0 as u8, key.len() as u8, low, high], &key[..], &value].concat(),
            );
        }
    }
    if let Ok(path) = std::env::var("FERROKIT_FIXTURE") {
        std::fs::write(path, &fixture).unwrap();
    }
    check(&fixture);
}
