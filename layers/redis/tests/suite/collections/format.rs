//! Collections of each released format stay readable and writable.
//!
//! A fixture has the entries of an engine after the first steps of the history, each as
//! `keyspace (1) | key_len (1) | value_len (2) | key | value`. `FERROKIT_FIXTURE=FILE` makes the
//! test write one of the present format. `FERROKIT_FIXTURE_1=FILE` does the same for what format 1
//! has added.

use ferrokit_engine::{Durability, KeyspaceId, WriteOptions};
use ferrokit_redis::Db;
use ferrokit_redis::sorted_sets::Interval;
use ferrokit_storage::sim::SimMachine;

use super::history::{FILLING_STEPS, STATES, STEPS};
use super::{Case, OWNERS, PAGES, elements, slices};

const LONG_KEY: [u8; 9000] = [b'k'; 9000];

pub(crate) fn load(mut fixture: &[u8]) -> Case {
    let case = Case::open("memory:", SimMachine::new(5));
    let options = WriteOptions::with_durability(Durability::Memory);
    while let Some(&[keyspace, key_len, low, high]) = fixture.split_off(..4) {
        let key = fixture.split_off(..key_len.into()).unwrap();
        let value = fixture.split_off(..u16::from_le_bytes([low, high]).into()).unwrap();
        case.store
            .engine()
            .put(KeyspaceId(keyspace.into()), key, value, None, &options)
            .wait()
            .unwrap();
    }
    case
}

fn check(fixture: &[u8]) {
    let case = load(fixture);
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
fn format_1_is_read_and_changed() {
    check_detached_and_long(include_bytes!("format-1.bin"));
}

#[test]
fn the_present_format_makes_a_fixture() {
    let case = Case::open("memory:", SimMachine::new(5));
    (0..FILLING_STEPS).for_each(|step| case.step(step).unwrap());
    check(&save(&case, "FERROKIT_FIXTURE"));
}

#[test]
fn the_present_format_makes_a_fixture_with_detached_subtrees_and_long_keys() {
    let case = Case::open("memory:", SimMachine::new(5));
    let members = elements(0..700);
    let scored: Vec<_> = slices(&members).into_iter().zip((0..).map(f64::from)).collect();
    let fill = async |db: &mut Db<'_>| {
        db.hash_set(b"hash", &[(&LONG_KEY, b"value"), (b"", b"empty")]).await?;
        db.sorted_set_add(b"zset", &scored, Default::default()).await?;
        db.sorted_set_remove_range(b"zset", Interval::Ranks(2, -3)).await
    };
    case.run(fill).unwrap();
    check_detached_and_long(&save(&case, "FERROKIT_FIXTURE_1"));
}

fn check_detached_and_long(fixture: &[u8]) {
    let case = load(fixture);
    let page_bytes = || case.entries(PAGES).iter().map(|(_, page)| page.len()).sum::<usize>();
    assert!(page_bytes() > 60_000);
    for _before_and_after_the_freeing in 0..2 {
        let mut found = Vec::new();
        let read = async |db: &mut Db<'_>| {
            let mut keep = |member: &[u8], score, _| found.push((score as usize, member.to_vec()));
            db.sorted_set_scan(b"zset", 0, usize::MAX, &mut keep).await?;
            db.hash_value_len(b"hash", &LONG_KEY).await
        };
        assert_eq!(case.run(read).unwrap(), Some(5));
        found.sort();
        assert_eq!(found, [0, 1, 698, 699].map(|at| (at, elements(at..at + 1).concat())));
        case.reclaim().unwrap();
    }
    assert!(page_bytes() < 12_000);
    case.run(async |db| db.delete(&[b"hash", b"zset"]).await).unwrap();
    case.assert_all_reclaimed();
}

/// Returns the entries as a fixture, and writes it to the file that a variable names.
pub(super) fn save(case: &Case, variable: &str) -> Vec<u8> {
    save_keyspaces(case, &[KeyspaceId(0), PAGES, OWNERS], variable)
}

#[expect(clippy::disallowed_methods, reason = "a fixture is written to the real disk")]
pub(crate) fn save_keyspaces(case: &Case, keyspaces: &[KeyspaceId], variable: &str) -> Vec<u8> {
    let mut fixture = Vec::new();
    for &keyspace in keyspaces {
        for (key, value) in case.entries(keyspace) {
            let [low, high] = u16::try_from(value.len()).unwrap().to_le_bytes();
            fixture.extend(
                [&[keyspace.0 as u8, key.len() as u8, low, high], &key[..], &value].concat(),
            );
        }
    }
    if let Ok(path) = std::env::var(variable) {
        std::fs::write(path, &fixture).unwrap();
    }
    fixture
}
