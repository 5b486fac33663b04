//! The value log: long values are written once, and their space is freed.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::collections::BTreeMap;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use ferrokit_engine::{
    Bulk, Checkpoint, Direction, Durability, Entry, ErrorKind, KeyRange, KeyspaceId, KvEngine,
    KvEngineExt, KvRead, Ordered, ReadOptions, ScanLimits, Snapshots, Update, WriteOptions,
};
use ferrokit_lsm::tools::{repair, verify};
use ferrokit_lsm::{LsmConfig, LsmEngine};
use ferrokit_storage::sim::{FaultKind, FaultPlan, OpKind, SimMachine};
use ferrokit_storage::{Compression, Host, OpenMode};

const KS: KeyspaceId = KeyspaceId::DEFAULT;
const MEMORY: WriteOptions = WriteOptions::with_durability(Durability::Memory);
const VALUE_BYTES: usize = 2048;

type Model = BTreeMap<u32, Vec<u8>>;

fn config(directory: &str, value_log_bytes: usize) -> LsmConfig {
    LsmConfig {
        memtable_bytes: 64 << 10,
        file_bytes: 64 << 10,
        level0_compact_files: 2,
        value_log_bytes,
        ..LsmConfig::new(directory)
    }
}

/// Bytes that do not compress.
fn value(seed: u64, bytes: usize) -> Vec<u8> {
    let mut draw = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut next = || {
        draw = draw.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(1);
        (draw >> 56) as u8
    };
    (0..bytes).map(|_| next()).collect()
}

/// Overwrites `keys` keys in random order.
fn overwrite(host: &Host, engine: &LsmEngine, keys: u32, round: u32, model: &mut Model) {
    for n in 0..keys {
        let key = n * 7919 % keys;
        // Every tenth value is short.
        let bytes = if key.is_multiple_of(10) { 20 } else { VALUE_BYTES };
        let value = value(u64::from(round) << 32 | u64::from(n), bytes);
        host.wait(engine.put(KS, &key.to_be_bytes(), &value, None, &MEMORY)).unwrap();
        model.insert(key, value);
    }
}

/// Runs the jobs as long as they find work when writers are idle.
fn rest(machine: &SimMachine, host: &Host) {
    for _ in 0..20 {
        machine.clock().advance(Duration::from_secs(1));
        host.settle();
    }
}

fn check(host: &Host, engine: &LsmEngine, model: &Model) {
    for direction in [Direction::Forward, Direction::Backward] {
        let mut found = host.wait(engine.scan(KS, &KeyRange::ALL, direction)).unwrap();
        if direction == Direction::Backward {
            found.reverse();
        }
        let wanted = model.iter().map(|(key, value)| (key.to_be_bytes().to_vec(), value.clone()));
        assert!(found.into_iter().eq(wanted), "{direction:?}");
    }
    for (key, value) in model {
        let found = host.wait(engine.get(KS, &key.to_be_bytes())).unwrap();
        assert_eq!(found.as_ref(), Some(value), "{key}");
    }
    let keys: Vec<[u8; 4]> = (0..200_u32).map(u32::to_be_bytes).collect();
    let keys: Vec<&[u8]> = keys.iter().map(|key| key.as_slice()).collect();
    let found = host.wait(engine.get_many(KS, &keys)).unwrap();
    assert!(found.iter().zip(0..).all(|(found, key)| found.as_ref() == model.get(&key)));
}

fn stat(engine: &LsmEngine, name: &str) -> u64 {
    engine.stats().get(name).unwrap()
}

#[test]
fn compactions_do_not_rewrite_long_values() {
    let compacted = |value_log_bytes| {
        let machine = SimMachine::new(81);
        let host = machine.host();
        let engine = LsmEngine::open(&host, config("data", value_log_bytes)).unwrap();
        let mut model = Model::new();
        overwrite(&host, &engine, 1500, 0, &mut model);
        rest(&machine, &host);
        check(&host, &engine, &model);
        let compacted = stat(&engine, "compacted_bytes");
        host.wait(engine.close()).unwrap();
        compacted
    };
    let apart = compacted(1024);
    let within = compacted(0);
    assert!(apart * 10 < within, "{apart} bytes were written by compactions, {within} without");
}

#[test]
fn overwritten_values_free_their_space() {
    let machine = SimMachine::new(82);
    let host = machine.host();
    let engine = LsmEngine::open(&host, config("data", 1024)).unwrap();
    let mut model = Model::new();
    overwrite(&host, &engine, 500, 0, &mut model);
    let live: usize = model.values().map(Vec::len).sum();
    let snapshot = host.wait(engine.snapshot()).unwrap();
    let was = model.clone();
    for round in 1..8 {
        overwrite(&host, &engine, 500, round, &mut model);
        host.settle();
    }
    rest(&machine, &host);
    check(&host, &engine, &model);
    for (key, value) in &was {
        let key = key.to_be_bytes();
        let mut found = None;
        let mut visit = |entry: Entry<'_>| found = Some(entry.value.to_vec());
        host.wait(snapshot.get_with(KS, &key, &ReadOptions::default(), &mut visit)).unwrap();
        assert_eq!(found.as_ref(), Some(value), "{key:?}, as it was");
    }
    drop(snapshot);
    overwrite(&host, &engine, 500, 8, &mut model);
    rest(&machine, &host);
    check(&host, &engine, &model);
    let bytes = stat(&engine, "value_file_bytes");
    assert!(bytes < live as u64 * 13 / 10, "{bytes} bytes of value files for {live} of values");
    // An update sees the value that it replaces.
    let mut seen = None;
    let mut look = |entry: Option<Entry<'_>>, _: &mut Vec<u8>| {
        seen = entry.map(|entry| entry.value.to_vec());
        Update::Delete
    };
    host.wait(engine.update(KS, &1_u32.to_be_bytes(), &MEMORY, &mut look)).unwrap();
    assert_eq!(seen, model.remove(&1));
    check(&host, &engine, &model);
    host.wait(engine.clear_keyspace(KS, &WriteOptions::default())).unwrap();
    host.wait(engine.checkpoint("flushed")).unwrap();
    rest(&machine, &host);
    assert_eq!(stat(&engine, "value_files"), 0);
    host.wait(engine.close()).unwrap();
    let is_value_file = |name: &String| name.ends_with(".val");
    let names = host.fs.list("data").unwrap().into_iter().map(|entry| entry.name);
    assert_eq!(names.filter(is_value_file).count(), 0);
}

/// The values that a scan will need are fetched together, and only once.
#[test]
fn a_scan_fetches_each_value_once_and_in_parallel() {
    let machine = SimMachine::new(83);
    let host = machine.host();
    let engine = LsmEngine::open(&host, config("data", 1024)).unwrap();
    let mut model = Model::new();
    overwrite(&host, &engine, 300, 0, &mut model);
    host.wait(engine.checkpoint("flushed")).unwrap();
    rest(&machine, &host);
    check(&host, &engine, &model);
    for direction in [Direction::Forward, Direction::Backward] {
        let limits = [1, 7, usize::MAX].map(ScanLimits::entries);
        let by_bytes = [1, 3 * VALUE_BYTES].map(|bytes| ScanLimits { entries: usize::MAX, bytes });
        for limits in limits.into_iter().chain(by_bytes) {
            let before = machine.read_count();
            let mut visited = 0;
            let mut rest = Some(KeyRange::ALL);
            while let Some(range) = rest {
                let mut visit = |_: &[u8], _: Entry<'_>| visited += 1;
                let options = ReadOptions::default();
                let scan = engine.scan_with(KS, &range, direction, limits, &options, &mut visit);
                rest = host.wait(scan).unwrap().rest;
            }
            let reads = machine.read_count() - before;
            assert_eq!((visited, reads), (300, 270), "{direction:?}, {limits:?}");
        }
    }
    // Each read takes a while, but the reads overlap.
    let slow = FaultKind::Slow { polls: 10 };
    machine.set_faults(FaultPlan::new().on(OpKind::Read, ".val", slow, u64::MAX));
    let mut visit = |_: &[u8], _: Entry<'_>| {};
    let all = KeyRange::ALL;
    let limits = ScanLimits::entries(300);
    let options = ReadOptions::default();
    let scan = engine.scan_with(KS, &all, Direction::Forward, limits, &options, &mut visit);
    let mut scan = pin!(scan);
    let mut polls = 1;
    while scan.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
        polls += 1;
    }
    assert!((10..100).contains(&polls), "{polls} looks for 270 reads of 10 each");
    host.wait(engine.close()).unwrap();
}

#[test]
fn checkpoints_and_ingests_use_value_files() {
    let machine = SimMachine::new(84);
    let host = machine.host();
    let engine = LsmEngine::open(&host, config("data", 1024)).unwrap();
    machine.set_faults(FaultPlan::new().on(OpKind::Link, "data", FaultKind::Error, u64::MAX));
    let mut model = Model::new();
    overwrite(&host, &engine, 400, 0, &mut model);
    host.wait(async {
        let mut ingest = engine.ingest(KS).await?;
        for n in 1000..1300_u32 {
            let value = value(u64::from(n), VALUE_BYTES);
            ingest.put(&n.to_be_bytes(), &value, None).await?;
            model.insert(n, value);
        }
        ingest.finish().await
    })
    .unwrap();
    rest(&machine, &host);
    let first = host.wait(engine.checkpoint("first")).unwrap();
    assert_eq!(first.written_bytes, first.bytes);
    assert!(first.bytes > 600 * VALUE_BYTES as u64);
    host.wait(engine.put(KS, &5000_u32.to_be_bytes(), b"new", None, &MEMORY)).unwrap();
    let second = host.wait(engine.checkpoint_upon("first", "second")).unwrap();
    assert!(second.written_bytes * 20 < second.bytes, "{second:?}");
    host.wait(engine.close()).unwrap();
    model.insert(5000, b"new".to_vec());
    let engine = LsmEngine::open(&host, config("second", 0)).unwrap();
    check(&host, &engine, &model);
    host.wait(engine.close()).unwrap();
}

#[test]
fn a_damaged_value_loses_only_that_entry() {
    let machine = SimMachine::new(85);
    let host = machine.host();
    let engine = LsmEngine::open(&host, config("data", 1024)).unwrap();
    let mut model = Model::new();
    overwrite(&host, &engine, 300, 0, &mut model);
    // Afterwards tables point to several value files.
    rest(&machine, &host);
    for directory in ["first", "second", "third"] {
        host.wait(engine.checkpoint(directory)).unwrap();
    }
    host.wait(engine.close()).unwrap();
    let value_files = |directory: &str| -> Vec<String> {
        let names = host.fs.list(directory).unwrap().into_iter().map(|entry| entry.name);
        names.filter(|name| name.ends_with(".val")).map(|it| format!("{directory}/{it}")).collect()
    };
    let damaged = |directory| {
        // The file is a hard link, and the other names must not be damaged: it is replaced by a
        // copy.
        let path = &value_files(directory)[0];
        let file = host.fs.open(path, OpenMode::Read).unwrap();
        let bytes = host.wait(file.read_at(0, file.len().unwrap() as usize)).unwrap();
        host.fs.remove_file(path).unwrap();
        (host.fs.open(path, OpenMode::CreateNew).unwrap(), bytes)
    };
    let (file, mut bytes) = damaged("first");
    bytes[100] ^= 1;
    host.wait(file.write_at(0, bytes)).unwrap();
    let (file, mut bytes) = damaged("third");
    let values = bytes.len() / VALUE_BYTES;
    bytes.truncate(bytes.len() / 2);
    host.wait(file.write_at(0, bytes)).unwrap();
    host.fs.remove_file(&value_files("second")[0]).unwrap();
    let opened = LsmEngine::open(&host, config("second", 1024)).map(drop);
    assert!(opened.unwrap_err().to_string().contains("value file is missing"));
    assert!((2..100).contains(&values) && value_files("first").len() > 3);
    for (directory, most_lost) in [("first", 1), ("second", values), ("third", values / 2 + 1)] {
        assert!(!verify(&host, directory).unwrap().damage.is_empty(), "{directory}");
        let repaired = repair(&host, &config(directory, 1024)).unwrap();
        assert!(!repaired.damage.is_empty() && !repaired.is_rebuilt, "{directory}: {repaired}");
        let verified = verify(&host, directory).unwrap();
        assert!(verified.damage.is_empty(), "{directory}: {verified}");
        let engine = LsmEngine::open(&host, config(directory, 1024)).unwrap();
        let found = host.wait(engine.scan(KS, &KeyRange::ALL, Direction::Forward)).unwrap();
        assert!((300 - most_lost..300).contains(&found.len()), "{directory}: {}", found.len());
        for (key, value) in found {
            let key = u32::from_be_bytes(key.as_slice().try_into().unwrap());
            assert_eq!(model.get(&key), Some(&value), "{directory}: {key}");
        }
        host.wait(engine.close()).unwrap();
    }
}

/// Damage beyond the end of a scan does not make it fail.
#[test]
fn damage_beyond_the_end_of_a_scan_is_ignored() {
    let machine = SimMachine::new(86);
    let host = machine.host();
    let engine = LsmEngine::open(&host, config("data", 1024)).unwrap();
    for n in 0..20_u32 {
        // The values compress well.
        host.wait(engine.put(KS, &n.to_be_bytes(), &[7; VALUE_BYTES], None, &MEMORY)).unwrap();
    }
    host.wait(engine.checkpoint("flushed")).unwrap();
    rest(&machine, &host);
    // This caches the blocks.
    host.wait(engine.scan(KS, &KeyRange::ALL, Direction::Forward)).unwrap();
    let limits = ScanLimits { entries: usize::MAX, bytes: 3 * VALUE_BYTES };
    let scan = |range: &KeyRange| {
        let options = ReadOptions::default();
        let mut visit = |_: &[u8], _: Entry<'_>| {};
        let forward = Direction::Forward;
        host.wait(engine.scan_with(KS, range, forward, limits, &options, &mut visit))
    };
    machine.set_faults(FaultPlan::new().at_read(machine.read_count() + 5, FaultKind::Error));
    let scanned = scan(&KeyRange::ALL).unwrap();
    assert_eq!(scanned.visited, 3);
    machine.set_faults(FaultPlan::new().on(OpKind::Read, ".val", FaultKind::Error, 1));
    assert!(scan(&scanned.rest.unwrap()).is_err());
    host.wait(engine.close()).unwrap();
}

/// Each flush writes a file with two values. Compactions join these files.
#[test]
fn small_value_files_are_merged() {
    let machine = SimMachine::new(87);
    let host = machine.host();
    let engine = LsmEngine::open(&host, config("data", 1024)).unwrap();
    let mut model = Model::new();
    for n in 0..60_u32 {
        for key in [n, 1000 + n] {
            let value = value(u64::from(key), VALUE_BYTES);
            host.wait(engine.put(KS, &key.to_be_bytes(), &value, None, &MEMORY)).unwrap();
            model.insert(key, value);
        }
        host.wait(engine.checkpoint(&format!("flushed{n}"))).unwrap();
    }
    rest(&machine, &host);
    check(&host, &engine, &model);
    let files = stat(&engine, "value_files");
    assert!(files < 20, "{files} files for 120 values");
    host.wait(engine.close()).unwrap();
}

/// Compactions and writers go on if a value cannot be moved.
#[test]
fn a_damaged_value_does_not_stop_compactions() {
    let machine = SimMachine::new(88);
    let host = machine.host();
    // So that level 0 does not wait for a reader.
    let config = LsmConfig { level0_slow_files: 3, ..config("data", 1024) };
    let engine = LsmEngine::open(&host, config).unwrap();
    let mut model = Model::new();
    overwrite(&host, &engine, 300, 0, &mut model);
    host.wait(engine.checkpoint("flushed")).unwrap();
    rest(&machine, &host);
    let names = host.fs.list("data").unwrap().into_iter().map(|entry| entry.name);
    let name = names.filter(|name| name.ends_with(".val")).min().unwrap();
    let file = host.fs.open(&format!("data/{name}"), OpenMode::ReadWrite).unwrap();
    host.wait(file.write_at(100, b"damage".to_vec())).unwrap();
    let mut damaged = Vec::new();
    for key in model.keys() {
        if host.wait(engine.get(KS, &key.to_be_bytes())).is_err() {
            damaged.push(*key);
        }
    }
    assert_eq!(damaged.len(), 1);
    for round in 1..8 {
        for key in (0..300_u32).filter(|key| !damaged.contains(key) && key % 7 != 0) {
            let value = value(u64::from(round * 1000 + key), VALUE_BYTES);
            host.wait(engine.put(KS, &key.to_be_bytes(), &value, None, &MEMORY)).unwrap();
            model.insert(key, value);
        }
        host.wait(engine.checkpoint(&format!("flushed{round}"))).unwrap();
    }
    rest(&machine, &host);
    let level0 = stat(&engine, "level0_files");
    assert!(level0 < 2, "{level0} tables wait for their way down");
    for (key, value) in &model {
        let found = host.wait(engine.get(KS, &key.to_be_bytes()));
        assert_eq!(found.ok().flatten().as_ref(), (!damaged.contains(key)).then_some(value));
    }
    host.wait(engine.close()).unwrap();
}

#[test]
fn ingested_tables_are_as_large_as_compacted_ones() {
    let machine = SimMachine::new(89);
    let host = machine.host();
    let engine = LsmEngine::open(&host, config("data", 1024)).unwrap();
    host.wait(async {
        let mut ingest = engine.ingest(KS).await?;
        for n in 0..300_u32 {
            ingest.put(&n.to_be_bytes(), &value(u64::from(n), VALUE_BYTES), None).await?;
        }
        ingest.finish().await
    })
    .unwrap();
    let tables = stat(&engine, "level6_files");
    assert!(tables <= 2, "{tables} tables for 300 keys");
    host.wait(engine.close()).unwrap();
}

/// Many keys with long values are read in parts, so that the values do not fill the memory.
#[test]
fn get_many_limits_the_long_values_it_holds() {
    let machine = SimMachine::new(90);
    let host = machine.host();
    let config = LsmConfig { compression: vec![Compression::None], ..config("data", 1024) };
    let engine = LsmEngine::open(&host, config).unwrap();
    let keys: Vec<[u8; 1]> = (0..12).map(|key| [key]).collect();
    for key in &keys {
        host.wait(engine.put(KS, key, &vec![key[0]; 4 << 20], None, &MEMORY)).unwrap();
    }
    host.wait(engine.checkpoint("flushed")).unwrap();
    rest(&machine, &host);
    let slow = FaultKind::Slow { polls: 10 };
    machine.set_faults(FaultPlan::new().on(OpKind::Read, ".val", slow, u64::MAX));
    let keys: Vec<&[u8]> = keys.iter().map(|key| key.as_slice()).collect();
    let mut visit = |index: usize, entry: Entry<'_>| {
        assert!(entry.value.iter().all(|byte| usize::from(*byte) == index));
    };
    let options = ReadOptions::default();
    let mut get = pin!(engine.get_many_with(KS, &keys, &options, &mut visit));
    let mut polls = 1;
    let seen = loop {
        match get.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(seen) => break seen.unwrap(),
            Poll::Pending => polls += 1,
        }
    };
    assert_eq!(seen.found, 12);
    assert!((30..60).contains(&polls), "{polls} looks for 48 MiB");
    host.wait(engine.close()).unwrap();
}

#[test]
fn a_newer_value_file_is_refused() {
    let host = SimMachine::new(91).host();
    let engine = LsmEngine::open(&host, config("data", 1024)).unwrap();
    host.wait(engine.put(KS, b"k", &[7; VALUE_BYTES], None, &MEMORY)).unwrap();
    host.wait(engine.checkpoint("copy")).unwrap();
    host.wait(engine.close()).unwrap();
    let names = host.fs.list("copy").unwrap().into_iter().map(|entry| entry.name);
    let name = names.filter(|name| name.ends_with(".val")).min().unwrap();
    let file = host.fs.open(&format!("copy/{name}"), OpenMode::ReadWrite).unwrap();
    let at = file.len().unwrap() - 24;
    let mut footer = host.wait(file.read_at(at, 20)).unwrap();
    footer[8] += 1;
    footer.extend_from_slice(&crc32c::crc32c(&footer).to_le_bytes());
    host.wait(file.write_at(at, footer)).unwrap();
    let refused = LsmEngine::open(&host, config("copy", 1024)).map(drop).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::VersionTooNew);
}

/// Tables that a running compaction has written do not count as additional data.
#[test]
fn values_count_once_while_tables_are_compacted() {
    let machine = SimMachine::new(92);
    let host = machine.host();
    let config = LsmConfig { file_bytes: 1024, compaction_jobs: 4, ..config("data", 1024) };
    let engine = LsmEngine::open(&host, config).unwrap();
    for key in (0..600_u32).map(|n| n * 7919 % 600) {
        let value = value(u64::from(key), VALUE_BYTES);
        host.wait(engine.put(KS, &key.to_be_bytes(), &value, None, &MEMORY)).unwrap();
    }
    loop {
        let tables: u64 = (0..7).map(|level| stat(&engine, &format!("level{level}_bytes"))).sum();
        let memory = stat(&engine, "memtable_bytes") + stat(&engine, "sealed_memtable_bytes");
        let values = stat(&engine, "data_bytes") - tables - memory;
        let files = stat(&engine, "value_file_bytes");
        assert!(values <= files, "{values} bytes of values in {files}");
        if !host.background.step() {
            break;
        }
    }
    host.wait(engine.close()).unwrap();
}

/// If all values are overwritten at the same rate, many files are half garbage at about the same
/// time.
#[test]
fn one_compaction_moves_a_limited_number_of_values() {
    let machine = SimMachine::new(93);
    let host = machine.host();
    let engine = LsmEngine::open(&host, config("data", 1024)).unwrap();
    let mut model = Model::new();
    let mut before = 0;
    let mut most = 0;
    // First in the order of the keys, then every hundredth key.
    let orders: [fn(u32) -> u32; 2] = [|n| n, |n| n % 50 * 100 + n / 50 * 37 % 100];
    for (round, key_of) in (0..).zip(orders) {
        for n in 0..5000 {
            let key = key_of(n);
            let value = value(round << 32 | u64::from(n), VALUE_BYTES);
            host.wait(engine.put(KS, &key.to_be_bytes(), &value, None, &MEMORY)).unwrap();
            model.insert(key, value);
            while host.background.step() {
                let compacted = stat(&engine, "compacted_bytes");
                most = most.max(compacted - before);
                before = compacted;
            }
        }
    }
    assert!(most < 1 << 20, "{most} bytes by one compaction, of {before}");
    rest(&machine, &host);
    check(&host, &engine, &model);
    let bytes = stat(&engine, "value_file_bytes");
    let live = 5000 * VALUE_BYTES as u64;
    assert!(bytes < live * 13 / 10, "{bytes} bytes of value files for {live} of values");
    host.wait(engine.close()).unwrap();
}
