//! Readers and writers of the real table under schedules that shuttle chooses.
//!
//! Each access to a lock, a first line, a slot or a directory is a
//! [point](crate::wait::schedule_point) at which another thread may run. A failure prints its
//! schedule. shuttle runs one thread at a time; the memory orders of the lock are loom's part.

use std::cell::Cell;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_conformance::effort;
use ferrokit_engine::{
    Durability, Edit, Entry, KeyspaceId, KvEngine, KvEngineExt, KvRead, Parts, ReadOptions, Update,
    WriteBatch, WriteOptions, block_on,
};
use ferrokit_storage::sim::SimMachine;
use shuttle::scheduler::{PctScheduler, RandomScheduler};
use shuttle::{Config, MaxSteps, Runner, thread};

use crate::{DashConfig, DashEngine};

const KEYSPACE: KeyspaceId = KeyspaceId::DEFAULT;
const OPTIONS: WriteOptions = WriteOptions::with_durability(Durability::Memory);
/// Nearly as many as the first segment takes.
const CROWD: u32 = 1440;

thread_local! {
    /// All threads of a schedule are coroutines of one thread.
    static IS_SCHEDULED: Cell<bool> = const { Cell::new(false) };
}

pub(crate) fn is_scheduled() -> bool {
    IS_SCHEDULED.get() && !std::thread::panicking()
}

pub(crate) fn switch() {
    if is_scheduled() {
        thread::sleep(Duration::ZERO);
    }
}

/// Returns whether there is a schedule.
pub(crate) fn yield_to_others() -> bool {
    is_scheduled().then(thread::yield_now).is_some()
}

/// Runs `threads` on the engine that `prepare` has filled, then `check`.
fn explore(prepare: fn(&DashEngine), threads: &'static [fn(&DashEngine)], check: fn(&DashEngine)) {
    let run = move || {
        IS_SCHEDULED.set(false);
        let config = DashConfig { capacity_bytes: 4 << 20 };
        let engine = DashEngine::open(&SimMachine::new(1).host(), config).unwrap();
        prepare(&engine);
        IS_SCHEDULED.set(true);
        let spawn = |body: &'static fn(&DashEngine)| {
            let engine = Arc::clone(&engine);
            thread::spawn(move || body(&engine))
        };
        threads.iter().map(spawn).collect::<Vec<_>>().into_iter().for_each(|it| it.join().unwrap());
        IS_SCHEDULED.set(false);
        check(&engine);
    };
    let mut config = Config::new();
    config.stack_size = 1 << 20;
    config.max_steps = MaxSteps::FailAfter(5_000_000);
    let count = effort(10, 100) as usize;
    Runner::new(RandomScheduler::new_from_seed(1, count), config.clone()).run(run);
    Runner::new(PctScheduler::new_from_seed(1, 20, count), config).run(run);
}

fn put(engine: &DashEngine, key: u32, value: &[u8]) {
    engine.put(KEYSPACE, &key.to_le_bytes(), value, None, &OPTIONS).wait().unwrap();
}

fn get(engine: &DashEngine, key: u32) -> Option<Vec<u8>> {
    block_on(engine.get(KEYSPACE, &key.to_le_bytes())).unwrap()
}

fn own_value(key: u32) -> Vec<u8> {
    key.to_le_bytes().repeat(4)
}

fn put_own(engine: &DashEngine, keys: Range<u32>) {
    keys.for_each(|key| put(engine, key, &own_value(key)));
}

fn assert_own(engine: &DashEngine, keys: impl Iterator<Item = u32>) {
    keys.for_each(|key| assert_eq!(get(engine, key), Some(own_value(key)), "key {key}"));
}

#[test]
fn displacements_and_splits_hide_no_entry_and_lose_no_write() {
    explore(
        |engine| put_own(engine, 0..CROWD),
        &[
            |engine| put_own(engine, CROWD..CROWD + 60),
            |engine| put_own(engine, CROWD + 60..CROWD + 120),
            |engine| (0..200).for_each(|key| put(engine, key, &own_value(key))),
            |engine| assert_own(engine, (0..CROWD).step_by(3)),
        ],
        |engine| {
            let stats = engine.stats();
            assert!(stats.get("splits") == Some(1) && stats.get("displacements") > Some(0));
            assert_own(engine, 0..CROWD + 120);
            assert_eq!(stats.get("entries"), Some(u64::from(CROWD) + 120));
        },
    );
}

#[test]
fn a_short_value_is_never_that_of_a_key_that_has_taken_its_space() {
    explore(
        |engine| put_own(engine, 0..3),
        &[
            |engine| (0..30).for_each(|round| put_own(engine, round % 3..round % 3 + 1)),
            |engine| assert_own(engine, (0..30).map(|round| round % 3)),
            |engine| assert_own(engine, (0..30).map(|round| round % 2)),
        ],
        |engine| assert_own(engine, 0..3),
    );
}

#[test]
fn a_batch_that_splits_is_seen_whole() {
    fn write_rounds(engine: &DashEngine, first_filler: u32) {
        for round in 0..6 {
            let mut batch = WriteBatch::new();
            for key in 0..4_u32 {
                batch.put(KEYSPACE, &key.to_le_bytes(), &own_value(first_filler + round), None);
            }
            for key in (first_filler + round * 10..).take(10) {
                batch.put(KEYSPACE, &key.to_le_bytes(), &own_value(key), None);
            }
            engine.write(&batch, &OPTIONS).wait().unwrap();
        }
    }
    explore(
        |engine| {
            put_own(engine, 4..CROWD);
            (0..4).for_each(|key| put(engine, key, b"first"));
        },
        &[
            |engine| write_rounds(engine, CROWD),
            |engine| write_rounds(engine, CROWD + 60),
            |engine| {
                let keys = [0_u32, 1, 2, 3].map(u32::to_le_bytes);
                for _ in 0..40 {
                    let keys = keys.each_ref().map(|key| &key[..]);
                    let values = block_on(engine.get_many(KEYSPACE, &keys)).unwrap();
                    assert!(values.iter().all(|it| it.is_some() && *it == values[0]), "{values:?}");
                }
            },
        ],
        |engine| assert_own(engine, 4..CROWD + 120),
    );
}

#[test]
fn a_borrowed_value_is_neither_edited_nor_freed() {
    fn read_slowly(engine: &DashEngine) {
        let mut visit = |entry: Entry<'_>| {
            let before = entry.value.to_vec();
            (0..20).for_each(|_| switch());
            assert!(before[0] == before[999] && before == entry.value);
        };
        for _ in 0..10 {
            engine.get_with(KEYSPACE, &[0; 4], &ReadOptions::default(), &mut visit).wait().unwrap();
        }
    }
    fn edit_and_replace(engine: &DashEngine) {
        for round in 1..10 {
            let mut change = |_: Option<Parts<'_>>, edit: &mut Edit| {
                edit.write(0, &[round]).write(999, &[round]);
                Update::Put { expire_at: None }
            };
            engine.edit(KEYSPACE, &[0; 4], &[], &OPTIONS, &mut change).wait().unwrap();
            put(engine, u32::from(round % 2), &[100 + round; 1000]);
        }
    }
    explore(|engine| put(engine, 0, &[0; 1000]), &[edit_and_replace, read_slowly], read_slowly);
}

#[test]
fn the_space_of_a_cleared_table_is_not_read_as_entries() {
    explore(
        |engine| put_own(engine, 0..20),
        &[
            |engine| {
                for _ in 0..2 {
                    engine.clear_keyspace(KEYSPACE, &OPTIONS).wait().unwrap();
                    while engine.store.maintain().unwrap() {}
                    // It takes the block of the old segment.
                    put(engine, 99, &[0xff; 16_300]);
                    put_own(engine, 0..20);
                }
            },
            |engine| {
                for key in (0..20).cycle().take(300) {
                    assert!(get(engine, key).is_none_or(|value| value == own_value(key)));
                }
            },
        ],
        |engine| assert_own(engine, 0..20),
    );
}
