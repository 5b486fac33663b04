//! The cold index: keys beyond the index in memory cost a fixed number of reads, and none is lost.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::HashMap;
use std::time::Duration;

use ferrokit_engine::{
    Edit, Entry, ErrorKind, KeyspaceId, KvEngine, KvEngineExt, KvRead, Parts, ReadOptions,
    SweepCursor, UnixMillis, Update, WriteBatch, WriteOptions,
};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine, HybridLogOptions, tools};
use ferrokit_storage::OpenMode;
use ferrokit_storage::sim::{CrashMode, FaultKind, FaultPlan, SimMachine};
use ferrokit_testing::effort;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::many_keys::{Modelled, key, large_index, small_index, value};
use crate::support::{KS, MEMORY, OS, PAGE, stat};

const KEYS: u64 = 20_000;

/// As by default. The keys in memory do not fill such an index, so merges are rare.
fn half_for_the_index() -> HybridLogConfig {
    HybridLogConfig { memory_bytes: 16 * PAGE, index_bytes_max: 8 * PAGE, ..small_index() }
}

fn flip(store: &Modelled, path: &str, at: u64) {
    let file = store.host.fs.open(path, OpenMode::ReadWrite).unwrap();
    let byte = file.read_now(at, 1).unwrap()[0];
    file.write_from(at, &[byte ^ 4]).unwrap();
}

fn flush(store: &Modelled) {
    store.host.wait(store.engine.as_checkpoint().unwrap().flush()).unwrap();
}

#[test]
fn a_miss_takes_less_than_one_read_and_a_hit_two() {
    let mut store = Modelled::loaded(small_index(), KEYS);
    for when in ["loaded", "opened"] {
        let misses = store.reads_of(|store| store.check_keys(KEYS..KEYS + 2000));
        assert!(misses < 800, "{when}: {misses} reads for 2000 misses");
        let hits = store.reads_of(|store| store.check_keys(0..KEYS));
        assert!(hits <= 2 * KEYS, "{when}: {hits} reads for {KEYS} hits");
        assert!(store.stat("index_bytes") <= 21 << 10, "{when}");
        store.crash(CrashMode::ProcessKill);
        store.host.settle();
    }
}

#[test]
fn a_cached_record_takes_no_read_of_the_index() {
    let mut store = Modelled::loaded(small_index(), KEYS);
    assert!(store.reads_of(|store| store.check_keys(7..8)) >= 2);
    assert_eq!(store.reads_of(|store| store.check_keys(7..8)), 0);
}

#[test]
fn buckets_and_files_level_off() {
    let mut store = Modelled::new(1, half_for_the_index());
    for round in 0..60 {
        store.put_all(round % 10 * 1000..round % 10 * 1000 + 1000, round);
        store.host.settle();
        assert_eq!(store.stat("index_buckets_shared"), 0, "round {round}");
        assert!(store.files("cold-").len() <= 1, "round {round}");
    }
    let merges = store.stat("cold_index_merges");
    assert!((10..50).contains(&merges), "{merges} merges");
    assert!(store.stat("cold_index_bytes") < 10_000 * 50);
    assert!(store.stat("checkpoints_incremental") > 0);
    store.check_keys(0..10_000);
}

#[test]
fn the_file_goes_with_the_pages_that_it_describes() {
    let mut store = Modelled::loaded(small_index(), KEYS);
    assert_eq!(store.files("cold-").len(), 1);
    store.host.wait(store.engine.clear_keyspace(KS, &OS)).unwrap();
    store.model.clear();
    store.host.settle();
    assert_eq!((store.files("cold-").len(), store.stat("cold_index_bytes")), (0, 0));
    assert_eq!(store.reads_of(|store| store.check_keys(0..100)), 0);
}

#[test]
fn a_deleted_key_does_not_return_from_the_cold_index() {
    let config = HybridLogConfig { garbage_percent: 99, ..half_for_the_index() };
    let mut store = Modelled::loaded(config, 5000);
    let merges = store.stat("cold_index_merges");
    (0..50).for_each(|n| store.delete(n));
    let mut batch = WriteBatch::new();
    for n in 50..100 {
        batch.delete(KS, &key(n));
        store.model.remove(&key(n));
    }
    store.host.wait(store.engine.write(&batch, &OS)).unwrap();
    // Large values push the tombstones out of memory, and then small ones start merges.
    for round in 0..60 {
        store.put(9000, vec![round; 1000 + usize::from(round) * 8]);
        flush(&store);
    }
    assert_eq!(store.stat("cold_index_merges"), merges);
    store.check_keys(0..200);
    store.put_all(5000..9000, 0);
    store.check_keys(0..200);
    store.check_sweeps();
}

#[test]
fn a_small_keyspace_is_swept_by_its_list_among_many_keys() {
    const SMALL: KeyspaceId = KeyspaceId(1);
    let mut store = Modelled::new(1, small_index());
    (0..100).for_each(|n| store.host.wait(store.engine.set(SMALL, &key(n), b"v")).unwrap());
    store.put_all(0..KEYS, 0);
    (0..50).for_each(|n| _ = store.host.wait(store.engine.delete(SMALL, &key(n), &OS)).unwrap());
    let reads = store.reads_of(|store| {
        let (mut entries, next) = store.step(SMALL, &SweepCursor::start(), 1000);
        entries.sort();
        assert_eq!(next, None);
        assert!(entries.into_iter().map(|(key, _)| key).eq((50..100).map(key)));
    });
    assert!(reads < 150, "{reads} reads for 50 keys");
}

#[test]
fn a_backup_has_the_cold_index() {
    let mut store = Modelled::loaded(small_index(), 5000);
    let backup = store.engine.as_checkpoint().unwrap().checkpoint("backup");
    store.host.wait(backup).unwrap();
    let saved = store.model.clone();
    store.put_all(0..5000, 1);
    store.model = saved;
    store.config.directory = "backup".to_owned();
    store.crash(CrashMode::ProcessKill);
    assert!(store.stat("cold_index_keys") > 2000);
    store.check_keys(0..5000);
}

#[test]
fn a_damaged_block_is_reported_and_the_index_is_built_again() {
    let store = Modelled::loaded(small_index(), 5000);
    let damaged = store.files("cold-").remove(0);
    flip(&store, &damaged, 5000);
    let read = |n| store.host.wait(store.engine.get(KS, &key(n)));
    let error = (0..5000).find_map(|n| read(n).err()).unwrap();
    assert_eq!((error.kind(), error.file()), (ErrorKind::Corruption, Some(&*damaged)));
    store.host.settle();
    store.check_keys(0..5000);
    assert!(!store.files("cold-").contains(&damaged));
}

#[test]
fn a_merge_that_meets_a_damaged_block_builds_the_index_again() {
    let mut store = Modelled::loaded(small_index(), 5000);
    flip(&store, &store.files("cold-")[0], 5000);
    store.put_all(5000..9000, 0);
    store.host.settle();
    store.check_keys(0..9000);
}

#[test]
fn verify_finds_a_damaged_or_missing_cold_index_and_repair_loses_no_key() {
    for is_missing in [false, true] {
        let mut store = Modelled::loaded(small_index(), 5000);
        store.host.wait(store.engine.close()).unwrap();
        assert!(tools::verify(&store.host, &store.config).unwrap().damage.is_empty());
        let path = store.files("cold-").remove(0);
        if is_missing {
            store.host.fs.remove_file(&path).unwrap();
            let refusal = HybridLogEngine::open(&store.host, store.config.clone()).err().unwrap();
            assert_eq!((refusal.kind(), refusal.file()), (ErrorKind::Corruption, Some(&*path)));
        } else {
            flip(&store, &path, 5000);
        }
        let damage = tools::verify(&store.host, &store.config).unwrap().damage;
        assert_eq!(Vec::from_iter(damage.iter().map(|error| error.file())), [Some(&*path)]);
        tools::repair(&store.host, &store.config).unwrap();
        store.crash(CrashMode::ProcessKill);
        store.check_keys(0..5000);
    }
}

#[test]
fn a_damaged_record_costs_its_key_alone() {
    let mut store = Modelled::loaded(small_index(), 5000);
    let segment = store.files("segment-").into_iter().min().unwrap();
    // Bytes of the first record's value, in the first page.
    (0..4).for_each(|byte| flip(&store, &segment, 2 * PAGE + 50 + byte));
    let error = store.host.wait(store.engine.get(KS, &key(0))).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Corruption);
    store.check_keys(1..6000);
    store.put(0, b"again".to_vec());
    store.check_keys(0..1);
}

#[test]
fn a_power_cut_at_any_point_of_a_merge_loses_no_key() {
    let synced = WriteOptions::default();
    for cut in (0..600).step_by(effort(23, 1)) {
        let config =
            HybridLogConfig { index_bytes_max: 2 << 10, memory_bytes: 12 * PAGE, ..small_index() };
        let mut store = Modelled::new(cut, config);
        store.put_all(0..1200, 0);
        flush(&store);
        let merges = store.stat("cold_index_merges");
        store.machine.crash_at(store.machine.io_count() + cut);
        let mut first = 0;
        while first < 2400 {
            let mut batch = WriteBatch::new();
            (first..first + 40).for_each(|n| _ = batch.put(KS, &key(n), &value(n, 1), None));
            if store.host.wait(store.engine.write(&batch, &synced)).is_err() {
                break;
            }
            store.model.extend((first..first + 40).map(|n| (key(n), value(n, 1))));
            first += 40;
        }
        assert!(cut < 500 || store.stat("cold_index_merges") > merges + 1, "cut {cut}");
        store.crash(CrashMode::DropUnsynced);
        store.check_keys(0..first);
        store.check_keys(first + 40..2400);
        assert!(store.files("cold-").len() <= 1 && store.files("SORTING").is_empty(), "cut {cut}");
    }
}

fn change_at_random(store: &mut Modelled, random: &mut SmallRng, keys: u64) {
    let Modelled { host, engine, model, machine, .. } = store;
    let n = random.random_range(0..keys);
    let round = random.random_range(0..1000);
    match random.random_range(0..100) {
        0..40 => store.put(n, value(n, round)),
        40..42 => store.put(n, value(n, round).repeat(90)),
        42..55 => store.delete(n),
        55..62 => {
            let written = host.wait(engine.delete(KS, &key(n), &OS.reporting_existed())).unwrap();
            assert_eq!(written.existed, Some(model.remove(&key(n)).is_some()));
        }
        62..72 => {
            let mut append = |old: Option<Entry<'_>>, new: &mut Vec<u8>| {
                new.extend(old.iter().flat_map(|old| old.value).chain(b"u"));
                Update::Put { expire_at: None }
            };
            host.wait(engine.update(KS, &key(n), &OS, &mut append)).unwrap();
            model.entry(key(n)).or_default().push(b'u');
        }
        72..82 => {
            let mut append = |old: Option<Parts<'_>>, edit: &mut Edit| {
                edit.splice(old.map_or(0, |old| old.value_len()), 0, b"e");
                Update::Put { expire_at: None }
            };
            host.wait(engine.edit(KS, &key(n), &[], &OS, &mut append)).unwrap();
            model.entry(key(n)).or_default().push(b'e');
        }
        82..86 => {
            let mut batch = WriteBatch::new();
            for n in n..keys.min(n + 12) {
                if (n + round) % 3 == 0 {
                    batch.delete(KS, &key(n));
                    model.remove(&key(n));
                } else {
                    batch.put(KS, &key(n), &value(n, round), None);
                    model.insert(key(n), value(n, round));
                }
            }
            host.wait(engine.write(&batch, &OS)).unwrap();
        }
        86..88 => {
            let soon = Some(UnixMillis(host.env.clock.now().0 + 1));
            host.wait(engine.put(KS, &key(n), b"expires", soon, &OS)).unwrap();
            machine.clock().advance(Duration::from_millis(2));
            model.remove(&key(n));
        }
        88 => host.settle(),
        _ => store.check_keys(n..n + 1),
    }
}

#[test]
fn random_operations_equal_a_model_through_crashes_and_other_sizes() {
    const KEYS: u64 = 2500;
    for seed in 0..effort(2, 12) {
        println!("seed {seed}");
        let mut random = SmallRng::seed_from_u64(seed);
        let config = HybridLogConfig { index_bytes_max: 2 << 10, ..small_index() };
        let mut store = Modelled::new(seed, config);
        let mut merges = 0;
        for round in 0..6 {
            (0..4000).for_each(|_| change_at_random(&mut store, &mut random, KEYS));
            store.check_sweeps();
            assert_eq!(store.count_at_rest(), store.model.len() as u64, "round {round}");
            (0..1000).for_each(|_| change_at_random(&mut store, &mut random, KEYS));
            merges += store.stat("cold_index_merges");
            store.config.memory_bytes = random.random_range(16..64) * PAGE;
            store.config.index_bytes_max = 1 << random.random_range(11..14);
            store.config.garbage_percent = random.random_range(20..80);
            store.crash(CrashMode::ProcessKill);
            store.check_keys(0..KEYS);
        }
        assert!(merges > 10);
    }
}

#[test]
fn threads_lose_no_key_and_no_increment_while_merges_go_on() {
    const THREADS: u64 = 3;
    const COUNTERS: u64 = 500;
    let rounds = effort(4000, 40_000);
    let host = SimMachine::new(1).threaded_host();
    let config =
        HybridLogConfig { index_bytes_max: 2 << 10, memory_bytes: 16 * PAGE, ..small_index() };
    let engine = HybridLogEngine::open(&host, config).unwrap();
    let counter = |n| format!("counter {n}").into_bytes();
    let number = |bytes: &[u8]| u64::from_le_bytes(bytes.try_into().unwrap());
    let work = |thread: u64| {
        let mut random = SmallRng::seed_from_u64(thread);
        let mut model = HashMap::new();
        for round in 0..rounds {
            let n = random.random_range(0..1000) * THREADS + thread;
            assert_eq!(host.wait(engine.get(KS, &key(n))).unwrap().as_ref(), model.get(&n));
            if round % 4 == 0 {
                host.wait(engine.delete(KS, &key(n), &MEMORY)).unwrap();
                model.remove(&n);
            } else {
                let value = value(n, round).repeat(if round % 99 == 1 { 90 } else { 1 });
                host.wait(engine.put(KS, &key(n), &value, None, &MEMORY)).unwrap();
                model.insert(n, value);
            }
            let mut increment = |old: Option<Entry<'_>>, new: &mut Vec<u8>| {
                new.extend((old.map_or(0, |old| number(old.value)) + 1).to_le_bytes());
                Update::Put { expire_at: None }
            };
            let key = counter(round % COUNTERS);
            host.wait(engine.update(KS, &key, &MEMORY, &mut increment)).unwrap();
        }
    };
    std::thread::scope(|scope| (0..THREADS).for_each(|it| drop(scope.spawn(move || work(it)))));
    for n in 0..COUNTERS {
        let total = host.wait(engine.get(KS, &counter(n))).unwrap().unwrap();
        assert_eq!(number(&total), THREADS * rounds / COUNTERS, "counter {n}");
    }
    assert!(stat(&engine, "cold_index_merges") > 3);
}

#[test]
fn a_merge_waits_for_a_failing_object_tier_and_no_writer_does() {
    let tiered =
        HybridLogConfig { object: "objects".to_owned(), disk_bytes: 16 * PAGE, ..large_index() };
    let mut store = Modelled::loaded(tiered, 8000);
    assert!(store.stat("segments_object") > 5);
    store.machine.set_faults(FaultPlan::new().on(None, "objects/", FaultKind::Error, u64::MAX));
    store.put_all(8000..14_000, 0);
    store.count_at_rest();
    assert_eq!((store.stat("cold_index_merging"), store.stat("cold_index_merges")), (1, 0));
    store.machine.set_faults(FaultPlan::new());
    assert_eq!(store.count_at_rest(), 14_000);
    store.check_keys(0..14_000);
}

#[test]
fn a_merge_leaves_a_nearly_full_device_to_the_writers() {
    let mut store = Modelled::loaded(large_index(), 8000);
    store.put_all(0..4000, 1);
    store.count_at_rest();
    store.put_all(4000..8000, 1);
    flush(&store);
    store.host.settle();
    let merges = store.stat("cold_index_merges");
    store.machine.set_capacity_bytes(store.machine.used_bytes() + 40 * PAGE);
    store.count_at_rest();
    assert_eq!(store.stat("cold_index_merges"), merges);
    store.put_all(0..100, 2);
    store.machine.set_capacity_bytes(u64::MAX);
    store.count_at_rest();
    assert_eq!(store.stat("cold_index_merges"), merges + 1);
}

/// A store whose index has all its keys, and twice the bytes of the memory that it will get.
fn outgrown() -> Modelled {
    let config = HybridLogConfig { memory_bytes: 64 * PAGE, ..large_index() };
    let mut store = Modelled::loaded(config, 8000);
    store.put_all(0..500, 1);
    (500..1000).for_each(|n| store.delete(n));
    flush(&store);
    assert!(store.stat("index_bytes") >= 32 * PAGE);
    store.config = half_for_the_index();
    store
}

#[test]
fn an_index_that_exceeds_the_memory_moves_to_the_disk() {
    let mut store = outgrown();
    store.put_all(7900..8100, 2);
    (1000..1100).for_each(|n| store.delete(n));
    // The first crash comes before a checkpoint has named the new file.
    for (merges, settles) in [(1, false), (1, true), (0, false)] {
        store.crash(CrashMode::ProcessKill);
        assert_eq!(store.stat("cold_index_merges"), merges);
        assert!(store.stat("index_bytes") <= 10 * PAGE);
        if settles {
            store.host.settle();
            assert_eq!(store.files("cold-").len(), 1);
            store.check_keys(0..8200);
        }
    }
    store.check_sweeps();
    assert_eq!(store.count_at_rest(), store.model.len() as u64);
    store.put_all(4000..12_000, 3);
    store.crash(CrashMode::ProcessKill);
    store.check_keys(0..12_000);
}

#[test]
fn the_older_cold_index_stays_until_a_checkpoint_names_the_one_of_the_opening() {
    let mut store = outgrown();
    store.put_all(8000..30_000, 0);
    store.host.settle();
    assert_eq!(store.files("cold-").len(), 1);
    for _ in 0..2 {
        store.crash(CrashMode::ProcessKill);
        assert!(store.stat("index_bytes") <= 10 * PAGE);
    }
    store.host.settle();
    assert_eq!(store.files("cold-").len(), 1);
    store.check_keys(0..30_000);
}

#[test]
fn an_index_moves_to_the_disk_although_the_older_cold_index_is_damaged() {
    let mut store = outgrown();
    store.put_all(8000..30_000, 0);
    store.host.settle();
    flip(&store, &store.files("cold-")[0], 5000);
    store.crash(CrashMode::ProcessKill);
    assert!(store.stat("index_bytes") <= 10 * PAGE);
    store.check_keys(0..30_000);
}

#[test]
fn an_index_moves_to_the_disk_with_long_values_a_replayed_clear_and_an_object_tier() {
    let tiered =
        |config| HybridLogConfig { object: "objects".to_owned(), disk_bytes: 16 * PAGE, ..config };
    let mut store = Modelled::loaded(tiered(large_index()), 8000);
    (0..20).for_each(|n| store.put(n, vec![n as u8; 3 * PAGE as usize]));
    let other = KeyspaceId(1);
    store.host.wait(store.engine.put(other, b"key", b"value", None, &OS)).unwrap();
    flush(&store);
    store.host.settle();
    store.host.wait(store.engine.clear_keyspace(other, &OS)).unwrap();
    assert!(store.stat("segments_object") > 5);
    store.config = tiered(half_for_the_index());
    store.crash(CrashMode::ProcessKill);
    assert!(store.stat("index_bytes") <= 10 * PAGE);
    assert_eq!(store.host.wait(store.engine.get(other, b"key")).unwrap(), None);
    store.check_keys(0..8000);
    store.check_sweeps();
}

#[test]
fn a_power_cut_while_an_index_moves_to_the_disk_loses_no_key() {
    for cut in (0..150).step_by(effort(17, 1)) {
        let mut store = outgrown();
        let machine = store.machine.crash(CrashMode::ProcessKill);
        machine.crash_at(cut);
        let opened = HybridLogEngine::open(&machine.host(), store.config.clone());
        machine.host().settle();
        store.machine = machine;
        store.crash(CrashMode::Random(cut));
        drop(opened);
        store.check_keys(0..8000);
    }
}

#[test]
fn an_index_that_cannot_move_to_the_disk_stays_in_memory() {
    let mut store = outgrown();
    store.machine = store.machine.crash(CrashMode::ProcessKill);
    store.host = store.machine.host();
    store.machine.set_capacity_bytes(store.machine.used_bytes());
    store.engine = HybridLogEngine::open(&store.host, store.config.clone()).unwrap();
    assert!(store.stat("index_bytes") >= 32 * PAGE);
    assert_eq!(store.files("cold-").len(), 0);
    store.check_keys(0..8000);
}

#[test]
fn only_a_store_far_beyond_the_page_cache_is_read_directly() {
    let store = Modelled::loaded(small_index(), KEYS);
    let disk_bytes = store.stat("disk_uncompressed_bytes");
    let mut machine = store.machine;
    for (option, is_direct) in
        [(None, false), (Some(disk_bytes / 3), false), (Some(disk_bytes / 5), true)]
    {
        machine = machine.crash(CrashMode::ProcessKill);
        let host = machine.host();
        let mut options = HybridLogOptions::default();
        options.page_cache_bytes = option;
        let engine = HybridLogEngine::open_with(&host, small_index(), options).unwrap();
        let before = machine.read_count();
        let keys = [key(7), key(5000)];
        let mut found = 0;
        let visit = &mut |_, _: Entry<'_>| found += 1;
        host.wait(engine.get_many_with(KS, &[&keys[0], &keys[1]], &ReadOptions::default(), visit))
            .unwrap();
        let reads = machine.read_count() - before;
        assert!(found == 2 && reads >= 4);
        assert_eq!(machine.direct_read_count(), if is_direct { reads } else { 0 });
    }
}
