//! SCAN on every kind of engine.

#![expect(clippy::unwrap_used, reason = "a test")]

use std::collections::BTreeSet;
use std::time::Duration;

use ferrokit_engine::{Entry, KeyspaceId, block_on};
use ferrokit_redis::{ClientId, Store, Tally};
use ferrokit_storage::sim::{CrashMode, SimMachine};

const DB0: KeyspaceId = KeyspaceId(0);
const ENGINES: [&str; 5] =
    ["memory:", "lsm:/data", "dash:?capacity=64MiB", "hybridlog:?memory=256MiB", "mvcc+lsm:/data"];

fn store(machine: &SimMachine, engine: &str) -> Store {
    let host = machine.threaded_host();
    Store::new(ferrokit_engines::open(&host, engine).unwrap(), &host.env)
}

fn fill(store: &Store, numbers: std::ops::Range<u32>) -> BTreeSet<String> {
    let mut tally = Tally::default();
    let keys: BTreeSet<String> = numbers.map(|number| format!("user:{number}:name")).collect();
    for key in &keys {
        block_on(store.db(DB0, ClientId(1), &mut tally).set(key.as_bytes(), b"v", None)).unwrap();
    }
    block_on(store.committed(tally.ticket)).unwrap();
    keys
}

/// Runs one SCAN step from cursor `from`, and adds its keys to `keys`. Returns the next cursor.
fn step(store: &Store, from: u64, count: usize, keys: &mut BTreeSet<String>) -> u64 {
    let mut tally = Tally::default();
    let mut visit = |key: &[u8], _: Entry<'_>| {
        keys.insert(String::from_utf8(key.to_vec()).unwrap());
    };
    let mut db = store.db(DB0, ClientId(1), &mut tally);
    let next = block_on(db.list(from, count, &mut visit)).unwrap();
    assert!(next < 1 << 53, "{next} is no number in JavaScript");
    next
}

/// Scans from cursor `from` to the end. Returns the number of steps.
fn rest(store: &Store, mut from: u64, count: usize, keys: &mut BTreeSet<String>) -> usize {
    for steps in 1.. {
        from = step(store, from, count, keys);
        if from == 0 {
            return steps;
        }
        assert!(steps < 100_000, "it does not end");
    }
    0
}

#[test]
fn few_keys_come_in_one_step() {
    for engine in ENGINES {
        let store = store(&SimMachine::new(1), engine);
        let keys = fill(&store, 0..3);
        let mut found = BTreeSet::new();
        assert_eq!(rest(&store, 0, 10, &mut found), 1, "{engine}");
        assert!(found == keys, "{engine}: {} of {} keys came", found.len(), keys.len());
    }
}

#[test]
fn a_step_visits_about_as_many_as_asked_for() {
    for engine in ENGINES {
        let store = store(&SimMachine::new(2), engine);
        let keys = fill(&store, 0..5000);
        let mut found = BTreeSet::new();
        let mut first = BTreeSet::new();
        step(&store, 0, 100, &mut first);
        assert!((100..400).contains(&first.len()), "{engine}: {}", first.len());
        let steps = rest(&store, 0, 100, &mut found);
        assert!((12..=60).contains(&steps), "{engine}: {steps}");
        assert!(found == keys, "{engine}: {} of {} keys came", found.len(), keys.len());
    }
}

/// A scan is complete although other clients scan, the database grows, and some scans are
/// abandoned.
#[test]
fn a_listing_goes_on_whatever_others_do() {
    for engine in ENGINES {
        let store = store(&SimMachine::new(3), engine);
        let keys = fill(&store, 0..2000);
        let mut found = BTreeSet::new();
        let number = step(&store, 0, 100, &mut found);
        let begun = found.clone();
        for _ in 0..20 {
            rest(&store, 0, 1, &mut BTreeSet::new());
        }
        fill(&store, 2000..20_000);
        let repeated = step(&store, number, 100, &mut BTreeSet::new());
        assert_eq!(step(&store, number, 100, &mut found), repeated, "{engine}: a step is repeated");
        assert!(found.difference(&begun).count() >= 50, "{engine}: it went on, and not back");
        rest(&store, repeated, 100, &mut found);
        assert!(found.is_superset(&keys), "{engine}");
        for unknown in [1, 7, 1 << 30, 1 << 52, (1 << 53) - 1, u64::MAX] {
            let mut found = BTreeSet::new();
            step(&store, unknown, 10, &mut found);
        }
    }
}

/// A scan continues after a restart.
#[test]
fn a_listing_goes_on_after_a_restart() {
    for (engine, is_closed) in [("lsm:/data", false), ("hybridlog:/data?memory=64MiB", true)] {
        let machine = SimMachine::new(4);
        let before = store(&machine, engine);
        let keys = fill(&before, 0..2000);
        let mut found = BTreeSet::new();
        let number = (0..10).fold(0, |from, _| step(&before, from, 100, &mut found));
        machine.clock().advance(Duration::from_secs(2));
        block_on(before.run_expiry_cycle(10)).unwrap();
        if is_closed {
            block_on(before.engine().close()).unwrap();
        }
        drop(before);
        let again = store(&machine.crash(CrashMode::ProcessKill), engine);
        let mut after = BTreeSet::new();
        rest(&again, number, 100, &mut after);
        assert!(after.len() < 1200, "{engine}: it began again: {}", after.len());
        found.append(&mut after);
        assert!(found == keys, "{engine}: {} of {} keys came", found.len(), keys.len());
    }
}
