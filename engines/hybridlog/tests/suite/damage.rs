//! Changes a byte in each file, or truncates the file. The engine must answer correctly or return
//! an error that names the file. It must never answer wrongly, panic, or size an allocation by a
//! damaged number.

#![expect(clippy::unwrap_used, reason = "a test")]

use crate::support::{KS, MEMORY, OS, PAGE, config, stat};
use ferrokit_conformance::effort;
use ferrokit_engine::{Durability, ErrorKind, KvEngine, KvEngineExt, WriteOptions};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine};
use ferrokit_storage::sim::{CrashMode, SimMachine};
use ferrokit_storage::{Fs, OpenMode};

const KEYS: u64 = 1500;
const SYNCED: WriteOptions = WriteOptions::with_durability(Durability::Synced);

fn key(n: u64) -> Vec<u8> {
    format!("key:{n:08}").into_bytes()
}

fn value(n: u64, round: u64) -> Vec<u8> {
    format!("{n}/{round}/").repeat(10).into_bytes()
}

fn tiered() -> HybridLogConfig {
    HybridLogConfig {
        memory_bytes: 16 * PAGE,
        object: "objects".to_owned(),
        disk_bytes: 16 * PAGE,
        ..config()
    }
}

fn put(machine: &SimMachine, engine: &HybridLogEngine, n: u64, round: u64, how: &WriteOptions) {
    machine.host().wait(engine.put(KS, &key(n), &value(n, round), None, how)).unwrap();
}

/// A directory with everything in it: segments here and in the object tier, a checkpoint that
/// stands on an older index, a log to be replayed.
fn damageable(seed: u64) -> SimMachine {
    let machine = SimMachine::new(seed);
    let host = machine.host();
    let engine = HybridLogEngine::open(&host, tiered()).unwrap();
    for round in 1..=2 {
        for n in 0..KEYS {
            put(&machine, &engine, n, round, &MEMORY);
        }
        host.settle();
    }
    assert!(stat(&engine, "pages_on_disk_only") > 0, "all is in memory");
    host.wait(engine.close()).unwrap();
    drop(engine);
    let engine = HybridLogEngine::open(&host, tiered()).unwrap();
    for n in 0..50 {
        put(&machine, &engine, n, 3, &OS);
    }
    // Sync first: damage in the unsynced end of the log looks the same as a torn write.
    host.wait(engine.sync(Durability::Synced)).unwrap();
    for n in 0..2 {
        put(&machine, &engine, n, 3, &SYNCED);
    }
    drop(engine);
    machine.crash(CrashMode::ProcessKill)
}

fn files(fs: &dyn Fs, directory: &str) -> Vec<String> {
    let mut found = Vec::new();
    for entry in fs.list(directory).unwrap() {
        let path = format!("{directory}/{}", entry.name);
        if entry.is_dir {
            found.extend(files(fs, &path));
        } else if entry.bytes > 0 {
            found.push(path);
        }
    }
    found
}

/// Opens and reads everything. Returns whether that was possible.
fn answers(machine: &SimMachine, what: &str) -> bool {
    let host = machine.host();
    let is_told = |error: &ferrokit_engine::Error| {
        let kinds = [
            ErrorKind::Corruption,
            ErrorKind::VersionTooNew,
            ErrorKind::InvalidArgument,
            ErrorKind::Unsupported,
            ErrorKind::Io,
        ];
        assert!(kinds.contains(&error.kind()), "{what}: {error}");
    };
    let engine = match HybridLogEngine::open(&host, tiered()) {
        Ok(engine) => engine,
        Err(error) => {
            is_told(&error);
            return false;
        }
    };
    let mut is_whole = true;
    for n in 0..KEYS {
        let round = if n < 50 { 3 } else { 2 };
        match host.wait(engine.get(KS, &key(n))) {
            Ok(found) => assert_eq!(found, Some(value(n, round)), "{what}: key {n}"),
            Err(error) => {
                is_told(&error);
                is_whole = false;
            }
        }
    }
    is_whole
}

#[test]
fn damage_is_reported_or_harmless() {
    let machine = damageable(1);
    let paths: Vec<String> = ["data", "objects"]
        .iter()
        .flat_map(|directory| files(&*machine.host().fs, directory))
        .collect();
    for part in ["CURRENT", "PLACES", "segment-", "objects/", "log/", "checkpoint-"] {
        assert!(paths.iter().any(|path| path.contains(part)), "no {part} in {paths:?}");
    }
    assert!(answers(&damageable(1), "undamaged"));
    let mut random = 1_u64;
    let mut told = 0;
    let turns = effort(9..12_u64, 0..12);
    for path in &paths {
        for turn in turns.clone() {
            let machine = damageable(1);
            let fs = machine.host().fs;
            let file = fs.open(path, OpenMode::ReadWrite).unwrap();
            let len = file.len().unwrap();
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            // Favour the first bytes of a file, where its header is.
            let within = if turn % 2 == 0 { len.min(128) } else { len };
            let at = (random >> 33) % within;
            // A truncated log looks like a valid, shorter log.
            let what = if turn % 12 == 11 && !path.contains("/log/") {
                file.set_len(at).wait().unwrap();
                format!("{path} ends at {at}")
            } else {
                let byte = file.read_at(at, 1).wait().unwrap()[0];
                let bit = 1 << ((random >> 20) % 8);
                file.write_at(at, vec![byte ^ bit]).wait().unwrap();
                format!("{path} has bit {bit:#x} of byte {at} flipped")
            };
            drop(file);
            told += u32::from(!answers(&machine, &what));
        }
    }
    assert!(told > effort(12, 50), "only {told} of {} were told", paths.len() * turns.count());
}
