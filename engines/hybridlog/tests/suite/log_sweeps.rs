//! Sweeps in the order of the record log: what they read, and which keys they visit.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeSet;
use std::time::Duration;

use ferrokit_engine::{
    Entry, ErrorKind, KvEngine, KvRead, ReadOptions, SweepCursor, skipping_damage,
};
use ferrokit_hybridlog::HybridLogConfig;
use ferrokit_storage::OpenMode;
use ferrokit_storage::sim::CrashMode;
use ferrokit_testing::effort;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::many_keys::{Entries, Modelled, key, large_index, small_index, value};
use crate::support::{KS, PAGE};

const KEYS: u64 = 6000;

fn start() -> SweepCursor {
    SweepCursor::start()
}

fn keys_of(entries: &Entries) -> BTreeSet<Vec<u8>> {
    entries.iter().map(|(key, _)| key.clone()).collect()
}

fn number_of(key: &[u8]) -> u64 {
    std::str::from_utf8(&key[4..]).unwrap().parse().unwrap()
}

fn reads_of_a_sweep(store: &mut Modelled, budget: usize) -> u64 {
    store.reads_of(|store| {
        let visited = store.sweep(start(), budget, |_, _| {});
        store.assert_each_once(visited);
    })
}

/// A store whose compaction is due, and has not begun.
fn with_garbage() -> Modelled {
    let mut store =
        Modelled::loaded(HybridLogConfig { garbage_percent: 99, ..large_index() }, KEYS);
    (0..KEYS).filter(|n| n % 4 != 0).for_each(|n| store.put(n, value(n, 1)));
    store.host.wait(store.engine.close()).unwrap();
    store.config.garbage_percent = 10;
    store.crash(CrashMode::ProcessKill);
    store
}

#[test]
fn each_page_is_read_once_however_small_the_budget() {
    let mut store = Modelled::loaded(large_index(), KEYS);
    let pages = store.stat("pages_on_disk_only");
    for budget in [1, 10, 1000] {
        let reads = reads_of_a_sweep(&mut store, budget);
        // Keys that share a tag with a later key take a search.
        assert!(reads < pages + KEYS / 50, "{reads} reads for {pages} pages");
    }
}

#[test]
fn dead_records_take_no_search_after_a_merge() {
    for config in [large_index(), small_index()] {
        let mut store = Modelled::loaded(HybridLogConfig { garbage_percent: 99, ..config }, KEYS);
        store.put_all(0..KEYS, 1);
        (0..KEYS).step_by(3).for_each(|n| store.delete(n));
        store.count_at_rest();
        let pages = store.stat("pages_on_disk_only");
        let reads = reads_of_a_sweep(&mut store, 10);
        assert!(reads <= 2 * pages, "{reads} reads for {pages} pages");
    }
}

#[test]
fn many_searches_of_a_sweep_start_a_merge() {
    let mut store =
        Modelled::loaded(HybridLogConfig { garbage_percent: 99, ..large_index() }, KEYS);
    store.put_all(0..KEYS, 1);
    let visited = store.sweep(start(), 100, |store, _| store.host.settle());
    store.assert_each_once(visited);
    assert_eq!(store.stat("cold_index_merges"), 1);
    assert!(reads_of_a_sweep(&mut store, 100) <= 2 * store.stat("pages_on_disk_only"));
}

#[test]
fn without_writes_each_key_is_visited_once_though_compaction_is_due() {
    let mut store = with_garbage();
    let visited = store.sweep(start(), 50, |store, _| {
        store.machine.clock().advance(Duration::from_secs(3600));
        store.host.settle();
    });
    store.assert_each_once(visited);
    assert!(store.stat("pages_compacted") > 50, "compaction did not follow the sweep");
}

#[test]
fn without_writes_each_key_is_visited_once_on_a_full_device() {
    let mut store = with_garbage();
    store.machine.set_capacity_bytes(store.machine.used_bytes());
    let visited = store.sweep(start(), 50, |store, _| store.host.settle());
    store.assert_each_once(visited);
}

#[test]
fn an_abandoned_sweep_holds_compaction_only_until_the_next_write() {
    let mut store = with_garbage();
    store.step(KS, &start(), 1);
    store.host.settle();
    assert_eq!(store.stat("pages_compacted"), 0);
    store.put(0, value(0, 2));
    store.host.settle();
    assert!(store.stat("pages_compacted") > 50);
}

#[test]
fn the_hold_of_an_abandoned_sweep_of_keys_ends_by_itself() {
    let store = with_garbage();
    let options = ReadOptions::default();
    store.host.wait(store.engine.sweep_keys(KS, &start(), 1, &options, &mut |_, _| {})).unwrap();
    store.host.settle();
    assert_eq!(store.stat("pages_compacted"), 0);
    store.machine.clock().advance(Duration::from_secs(61));
    store.host.wait(store.engine.as_checkpoint().unwrap().flush()).unwrap();
    store.host.settle();
    assert!(store.stat("pages_compacted") > 50);
}

#[test]
fn a_sweep_that_writes_what_it_visits_meets_each_key_once() {
    let mut store =
        Modelled::loaded(HybridLogConfig { garbage_percent: 99, ..small_index() }, KEYS);
    let visited = store.sweep(start(), 10, |store, entries| {
        entries.iter().for_each(|(key, _)| store.put(number_of(key), b"visited".repeat(20)));
    });
    store.assert_each_once(visited);
}

#[test]
fn a_key_with_many_old_records_is_visited_once_while_it_is_written() {
    let mut store = Modelled::new(1, HybridLogConfig { garbage_percent: 99, ..large_index() });
    for n in 1..KEYS {
        store.put(n, value(n, 0));
        if n % 100 == 0 {
            store.put(0, vec![1; n as usize / 4]);
        }
    }
    // The next write cannot be in place.
    store.host.wait(store.engine.as_checkpoint().unwrap().flush()).unwrap();
    let (first, cursor) = store.step(KS, &start(), 10);
    store.put(0, vec![2; 1700]);
    let rest = store.sweep(cursor.unwrap(), 10, |_, _| {});
    store.assert_each_once([first, rest].concat());
}

#[test]
fn a_cursor_that_is_used_again_visits_the_same_keys() {
    let mut store = Modelled::loaded(large_index(), KEYS);
    let (_, mut cursor) = store.step(KS, &start(), 10);
    store.put_all(100..200, 1);
    while let Some(at) = cursor {
        let (entries, next) = store.step(KS, &at, 70);
        assert_eq!(store.step(KS, &at, 70).0, entries);
        cursor = next;
    }
}

#[test]
fn no_key_is_missed_under_writes_that_make_compaction_overtake() {
    for seed in 0..effort(4, 40) {
        println!("seed {seed}");
        let mut random = SmallRng::seed_from_u64(seed);
        let config = if seed % 2 == 0 { small_index() } else { large_index() };
        let mut store = Modelled::new(seed, HybridLogConfig { garbage_percent: 15, ..config });
        store.put_all(0..3000, 0);
        store.put_all(1000..2000, 1);
        let writes_per_call = [5, 15, 40, 150][seed as usize % 4];
        let compacted = store.stat("pages_compacted");
        let visited = store.sweep(start(), 20, |store, _| {
            for _ in 0..writes_per_call {
                let n = random.random_range(0..3500);
                match n < 3000 || random.random() {
                    true => store.put(n, value(n, random.random_range(0..1000))),
                    false => store.delete(n),
                }
            }
            store.host.settle();
        });
        let visited = keys_of(&visited);
        assert_eq!((0..3000).find(|n| !visited.contains(&key(*n))), None);
        assert!(store.stat("pages_compacted") > compacted);
    }
}

#[test]
fn a_sweep_ends_and_misses_no_key_although_the_store_is_opened_again_and_again() {
    let mut store = Modelled::loaded(small_index(), 3000);
    let visited = store.sweep(start(), 300, |store, _| store.crash(CrashMode::ProcessKill));
    assert!(keys_of(&visited).iter().eq(store.model.keys()));
}

#[test]
fn damage_fails_a_sweep_or_costs_one_key() {
    for flipped_bytes in [1, 4] {
        let store = Modelled::loaded(large_index(), KEYS);
        let segment = store.files("segment-").into_iter().min().unwrap();
        let file = store.host.fs.open(&segment, OpenMode::ReadWrite).unwrap();
        let bytes = file.read_now(2 * PAGE + 50, flipped_bytes).unwrap();
        file.write_from(2 * PAGE + 50, &Vec::from_iter(bytes.iter().map(|it| it ^ 1))).unwrap();
        let mut visited = Vec::new();
        let mut visit = |key: &[u8], _: Entry<'_>| visited.push(number_of(key));
        let options = ReadOptions::default();
        let cursor = start();
        let failed = store.host.wait(store.engine.sweep(KS, &cursor, 10, &options, &mut visit));
        assert_eq!(failed.unwrap_err().kind(), ErrorKind::Corruption);
        let sweep = async { store.engine.sweep(KS, &cursor, 100_000, &options, &mut visit).await };
        let (swept, damage) = store.host.wait(skipping_damage(sweep));
        assert_eq!((swept.unwrap().next, damage.len()), (None, 1));
        assert!(visited.into_iter().eq(1..KEYS));
    }
}
