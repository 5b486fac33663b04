//! Scans and sweeps that pass many deleted entries and old versions.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::pin;
use std::task::{Context, Waker};

use ferrokit_engine::{
    Bulk, Checkpoint, Direction, Durability, Entry, KeyRange, KeyspaceId, KvEngine, KvEngineExt,
    KvRead, Ordered, ReadOptions, ScanLimits, Snapshots, SweepCursor, WriteOptions,
};
use ferrokit_lsm::{LsmConfig, LsmEngine};
use ferrokit_storage::sim::{FaultKind, FaultPlan, OpKind, SimMachine};

use crate::varied::Draws;

const KS: KeyspaceId = KeyspaceId::DEFAULT;
const MEMORY: WriteOptions = WriteOptions::with_durability(Durability::Memory);

fn config() -> LsmConfig {
    LsmConfig {
        memory_bytes: 16 << 10,
        memtable_bytes: 4096,
        block_bytes: 256,
        level0_compact_files: 2,
        ..LsmConfig::new("data")
    }
}

/// If a scan stops before the end of its range, it has visited at least one entry, however many
/// tombstones and newer versions it passed, and however often it had to fetch a block.
#[test]
fn a_scan_passes_tombstones_and_newer_versions() {
    let host = SimMachine::new(11).host();
    let engine = LsmEngine::open(&host, config()).unwrap();
    let key = |n: u32| n.to_be_bytes();
    host.wait(engine.put(KS, &key(0), b"first", None, &MEMORY)).unwrap();
    host.wait(engine.put(KS, &key(9999), b"last", None, &MEMORY)).unwrap();
    let snapshot = host.wait(engine.snapshot()).unwrap();
    for n in 1..6000 {
        host.wait(engine.put(KS, &key(n), b"newer", None, &MEMORY)).unwrap();
    }
    let ordered = snapshot.as_ordered().unwrap();
    for direction in [Direction::Forward, Direction::Backward] {
        let mut rest = Some(KeyRange::ALL);
        let mut keys = Vec::new();
        while let Some(range) = rest {
            let before = keys.len();
            let mut visit = |key: &[u8], _: Entry<'_>| keys.push(key.to_vec());
            let scan = ordered.scan_with(
                KS,
                &range,
                direction,
                ScanLimits::entries(1),
                &ReadOptions::default(),
                &mut visit,
            );
            rest = host.wait(scan).unwrap().rest;
            assert!(rest.is_none() || keys.len() > before, "a chunk made no progress");
        }
        assert_eq!(keys.len(), 2);
    }
    drop(snapshot);
    for n in 1..6000 {
        host.wait(engine.delete(KS, &key(n), &MEMORY)).unwrap();
    }
    let all = host.wait(engine.scan(KS, &KeyRange::ALL, Direction::Forward)).unwrap();
    assert_eq!(all.len(), 2);
}

/// Each step of a sweep examines a limited number of versions, and a sweep over tombstones ends.
#[test]
fn a_sweep_has_bounded_steps_among_tombstones() {
    let host = SimMachine::new(12).host();
    let mut config = config();
    config = config.with_memory(512 << 20); // the tombstones stay
    let engine = LsmEngine::open(&host, config).unwrap();
    for n in 0..20_000u32 {
        host.wait(engine.delete(KS, &n.to_be_bytes(), &MEMORY)).unwrap();
    }
    host.wait(engine.put(KS, b"zz", b"v", None, &MEMORY)).unwrap();
    let mut cursor = SweepCursor::start();
    let mut steps = 0;
    let mut visited = 0;
    loop {
        let mut visit = |_: &[u8], _: Entry<'_>| {};
        let swept =
            host.wait(engine.sweep(KS, &cursor, 10, &ReadOptions::default(), &mut visit)).unwrap();
        steps += 1;
        visited += swept.visited;
        match swept.next {
            Some(next) => cursor = next,
            None => break,
        }
    }
    assert_eq!(visited, 1);
    assert!((4..=10).contains(&steps), "{steps} steps over 20,000 tombstones");
}

/// The same for tombstones at the end of the keyspace, which a sweep searches first.
#[test]
fn a_sweep_has_bounded_steps_among_tombstones_at_its_end() {
    let host = SimMachine::new(13).host();
    let engine = LsmEngine::open(&host, LsmConfig::new("data")).unwrap();
    host.wait(engine.put(KS, &0u32.to_be_bytes(), b"v", None, &MEMORY)).unwrap();
    for n in 1..20_000u32 {
        host.wait(engine.delete(KS, &n.to_be_bytes(), &MEMORY)).unwrap();
    }
    let mut visit = |_: &[u8], _: Entry<'_>| {};
    let start = SweepCursor::start();
    let options = ReadOptions::default();
    let swept = host.wait(engine.sweep(KS, &start, 10, &options, &mut visit)).unwrap();
    let cursor = swept.next.expect("one step passed 20,000 tombstones");
    // The end of the sweep that the first step found with limited work.
    let end = u32::from_be_bytes(cursor.as_bytes()[2..6].try_into().unwrap());
    assert!((10_000..19_999).contains(&end), "the end was looked for down to {end}");
    assert_eq!(swept.visited, 1);
}

/// A scan limits its read-ahead by bytes as well as by blocks. Otherwise it would hold gigabytes of
/// long values.
#[test]
fn a_scan_limits_its_read_ahead_by_bytes() {
    const ENTRIES: u32 = 60;
    let machine = SimMachine::new(14);
    let host = machine.host();
    let engine = LsmEngine::open(&host, LsmConfig::new("data")).unwrap();
    let mut draw = 1_u64;
    let mut value = vec![0; 100 << 10];
    for n in 0..ENTRIES {
        // Bytes that do not compress.
        for byte in &mut value {
            draw = draw.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
            *byte = (draw >> 56) as u8;
        }
        host.wait(engine.put(KS, &n.to_be_bytes(), &value, None, &MEMORY)).unwrap();
    }
    host.wait(engine.checkpoint("copy")).unwrap();
    host.wait(engine.close()).unwrap();
    for direction in [Direction::Forward, Direction::Backward] {
        // Opened again, so that the cache is empty.
        let engine = LsmEngine::open(&host, LsmConfig::new("copy")).unwrap();
        let before = machine.read_count();
        let mut visited = 0;
        let mut visit = |_: &[u8], _: Entry<'_>| visited += 1;
        let limits = ScanLimits { entries: usize::MAX, bytes: usize::MAX };
        let options = ReadOptions::default();
        let scan = engine.scan_with(KS, &KeyRange::ALL, direction, limits, &options, &mut visit);
        assert!(host.wait(scan).unwrap().rest.is_none());
        let reads = machine.read_count() - before;
        assert!(visited == ENTRIES && reads >= u64::from(ENTRIES) / 4, "{reads} reads");
        host.wait(engine.close()).unwrap();
    }
}

/// A scan over many runs fetches their first blocks together, and not many more than it needs.
#[test]
fn a_cold_scan_reads_all_runs_in_parallel() {
    const RUNS: u32 = 6;
    const SLOW: u32 = 10;
    let machine = SimMachine::new(15);
    let host = machine.host();
    let config = |name| LsmConfig {
        level0_compact_files: 8,
        block_bytes: 256,
        index_split_bytes: 256,
        ..LsmConfig::new(name)
    };
    let engine = LsmEngine::open(&host, config("data")).unwrap();
    for run in 0..RUNS {
        for n in (run..600).step_by(RUNS as usize) {
            host.wait(engine.put(KS, &n.to_be_bytes(), &[7; 50], None, &MEMORY)).unwrap();
        }
        host.wait(engine.checkpoint(&format!("copy{run}"))).unwrap();
    }
    host.wait(engine.close()).unwrap();
    let engine = LsmEngine::open(&host, config("copy5")).unwrap();
    assert_eq!(engine.stats().get("level0_files"), Some(u64::from(RUNS)));
    let slow = FaultKind::Slow { polls: SLOW };
    machine.set_faults(FaultPlan::new().on(OpKind::Read, ".sst", slow, u64::MAX));
    let mut seen = Vec::new();
    let mut visit = |key: &[u8], _: Entry<'_>| seen.push(key.to_vec());
    let range = KeyRange::ALL;
    let limits = ScanLimits::entries(10);
    let options = ReadOptions::default();
    let mut polls = 1;
    {
        let mut scan =
            pin!(engine.scan_with(KS, &range, Direction::Forward, limits, &options, &mut visit));
        while scan.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            polls += 1;
        }
    }
    assert!((SLOW * 2..SLOW * 3).contains(&polls), "{polls} looks for an index and a data block");
    let fetched = engine.stats().get("cache_misses").unwrap();
    assert!(fetched <= u64::from(RUNS) * 3, "{fetched} blocks for 10 entries");
    assert_eq!(seen, (0..10_u32).map(|n| n.to_be_bytes().to_vec()).collect::<Vec<_>>());
}

/// Keys with many versions, in several memtables and tables, read in many snapshots.
#[test]
fn scans_of_old_snapshots_are_correct_for_hot_keys() {
    for seed in 0..10 {
        let host = SimMachine::new(seed).host();
        let engine = LsmEngine::open(&host, config()).unwrap();
        let mut draws = Draws(seed);
        let mut draw = |below| draws.below(below);
        let mut model: BTreeMap<Vec<u8>, Vec<u8>> = BTreeMap::new();
        let mut moments = Vec::new();
        for n in 0..3000_u32 {
            let key = vec![draw(2) as u8 * draw(6) as u8];
            match draw(100) {
                0 => {
                    let range = KeyRange::half_open(&key, &[key[0] + 2]);
                    host.wait(engine.delete_range(KS, &range, &MEMORY)).unwrap();
                    model.retain(|other, _| !range.contains(other));
                }
                1..15 => {
                    host.wait(engine.delete(KS, &key, &MEMORY)).unwrap();
                    model.remove(&key);
                }
                _ => {
                    let value = n.to_be_bytes().to_vec();
                    host.wait(engine.put(KS, &key, &value, None, &MEMORY)).unwrap();
                    model.insert(key, value);
                }
            }
            if draw(100) == 0 {
                moments.push((host.wait(engine.snapshot()).unwrap(), model.clone()));
            }
            if draw(700) == 0 {
                host.settle();
            }
        }
        for (number, (snapshot, model)) in moments.iter().enumerate() {
            let ordered = snapshot.as_ordered().unwrap();
            for direction in [Direction::Forward, Direction::Backward] {
                let mut wanted: Vec<_> = model.clone().into_iter().collect();
                if direction == Direction::Backward {
                    wanted.reverse();
                }
                let mut seen = Vec::new();
                let mut visit = |key: &[u8], entry: Entry<'_>| {
                    seen.push((key.to_vec(), entry.value.to_vec()));
                };
                let limits = ScanLimits::entries(100);
                let options = ReadOptions::default();
                let all = KeyRange::ALL;
                let scan = ordered.scan_with(KS, &all, direction, limits, &options, &mut visit);
                host.wait(scan).unwrap();
                assert_eq!(seen, wanted, "seed {seed}, moment {number}, {direction:?}");
            }
        }
    }
}

/// Tables visit most records by a path of their own, which must keep to the same limits and hide
/// the same versions as a scan of a memtable.
#[test]
fn a_scan_has_the_same_chunks_in_tables_as_in_a_memtable() {
    let chunks_of = |is_flushed: bool| {
        let host = SimMachine::new(3).host();
        let engine = LsmEngine::open(&host, LsmConfig::new("data")).unwrap();
        let key = |n: usize| format!("{n:04}{}", "k".repeat(n % 131 * (n % 2))).into_bytes();
        let put = |n: usize, fill: u8| {
            host.wait(engine.put(KS, &key(n), &vec![fill; n % 150], None, &MEMORY)).unwrap();
        };
        (0..1000).for_each(|n| put(n * 2, 1));
        (0..100).for_each(|n| put(n * 2 + 1001, 1));
        let before = host.wait(engine.snapshot()).unwrap();
        (0..20).for_each(|n| put(n * 97, 2));
        for n in 0..20 {
            host.wait(engine.delete(KS, &key(n * 94), &MEMORY)).unwrap();
        }
        let range = KeyRange::half_open(&key(300), &key(400));
        host.wait(engine.delete_range(KS, &range, &MEMORY)).unwrap();
        put(351, 3);
        if is_flushed {
            host.wait(engine.checkpoint("flushed")).unwrap();
        }
        (0..15).for_each(|n| put(n * 133, 4));
        // The scan then returns to the table at a visible record, which hidden ones follow.
        put(350, 4);
        let mut chunks = Vec::new();
        for ordered in [before.as_ordered().unwrap(), &*engine] {
            for (entries, bytes) in [(7, usize::MAX), (100, 1000), (usize::MAX, usize::MAX)] {
                let mut rest = Some(KeyRange::half_open(&key(10), &key(1900)));
                while let Some(range) = rest {
                    let mut chunk = Vec::new();
                    let mut visit = |key: &[u8], entry: Entry<'_>| {
                        chunk.push((key.to_vec(), entry.value.to_vec(), entry.sequence));
                    };
                    let limits = ScanLimits { entries, bytes };
                    let options = ReadOptions::default();
                    let scan = ordered.scan_with(
                        KS,
                        &range,
                        Direction::Forward,
                        limits,
                        &options,
                        &mut visit,
                    );
                    let scanned = host.wait(scan).unwrap();
                    assert_eq!(scanned.visited, chunk.len());
                    chunks.push(chunk);
                    rest = scanned.rest;
                }
            }
        }
        chunks
    };
    let in_memtable = chunks_of(false);
    let in_tables = chunks_of(true);
    assert_eq!(in_tables.len(), in_memtable.len());
    in_tables.iter().zip(&in_memtable).for_each(|(chunk, expected)| assert_eq!(chunk, expected));
}
