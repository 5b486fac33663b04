//! Changes a byte in each file, or truncates the file. The engine must answer correctly or return
//! an error that names the file. It must never answer wrongly, panic, or size an allocation by a
//! damaged number.

#![expect(clippy::unwrap_used, reason = "a test")]

use crate::support::{KS, MEMORY, OS, PAGE, config, stat};
use ferrokit_conformance::effort;
use ferrokit_engine::{
    Durability, Edit, Entry, ErrorKind, KvEngine, KvEngineExt, KvRead, Parts, ReadOptions,
    SweepCursor, Update, WriteOptions, skipping_damage,
};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine, tools};
use ferrokit_storage::sim::{CrashMode, SimMachine};
use ferrokit_storage::{Fs, OpenMode};

const KEYS: u64 = 1500;
const SYNCED: WriteOptions = WriteOptions::with_durability(Durability::Synced);

pub(crate) fn key(n: u64) -> Vec<u8> {
    format!("key:{n:08}").into_bytes()
}

pub(crate) fn value(n: u64, round: u64) -> Vec<u8> {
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

/// The index is so small that its chains hold many keys.
fn crowded() -> HybridLogConfig {
    HybridLogConfig { index_bytes_max: 1 << 10, ..config() }
}

const FEW_KEYS: u64 = 400;
const LONG_VALUE: [u8; 5000] = [b'#'; 5000];

/// A closed store with two values of each key, and a long value.
pub(crate) fn closed(config: &HybridLogConfig) -> SimMachine {
    let machine = SimMachine::new(1);
    let host = machine.host();
    for round in 1..=2 {
        let config = HybridLogConfig { garbage_percent: 90, ..config.clone() };
        let engine = HybridLogEngine::open(&host, config).unwrap();
        if round == 2 {
            host.wait(engine.set(KS, b"long", &LONG_VALUE)).unwrap();
        }
        (0..FEW_KEYS).for_each(|n| put(&machine, &engine, n, round, &MEMORY));
        host.wait(engine.close()).unwrap();
    }
    machine
}

/// Returns a copy in which `change` has got the last segment with `text`, and its offset there.
pub(crate) fn changed(
    sound: &SimMachine,
    text: &[u8],
    change: impl Fn(&mut [u8], usize),
) -> SimMachine {
    let machine = sound.crash(CrashMode::KeepAll);
    let fs = machine.host().fs;
    for path in files(&*fs, "data").iter().rev().filter(|path| path.contains("segment-")) {
        let file = fs.open(path, OpenMode::ReadWrite).unwrap();
        let mut bytes = file.read_at(0, file.len().unwrap() as usize).wait().unwrap();
        if let Some(at) = bytes.windows(text.len()).rposition(|it| it == text) {
            change(&mut bytes, at);
            file.write_at(0, bytes).wait().unwrap();
            return machine;
        }
    }
    panic!("no segment has the text");
}

/// The keys that cannot be read. The others must have their newest values, also in a sweep.
fn lost(machine: &SimMachine, engine: &HybridLogEngine) -> Vec<u64> {
    let host = machine.host();
    let is_lost = |n: &u64| {
        let found = host.wait(engine.get(KS, &key(*n)));
        found.map(|found| assert_eq!(found, Some(value(*n, 2)), "key {n}")).is_err()
    };
    let lost: Vec<u64> = (0..FEW_KEYS).filter(is_lost).collect();
    let mut swept = 0;
    let ((), damage) = host.wait(skipping_damage(async {
        let mut visit = |key: &[u8], _: Entry<'_>| swept += u64::from(key.starts_with(b"key:"));
        let mut next = Some(SweepCursor::start());
        while let Some(cursor) = next {
            let step = engine.sweep(KS, &cursor, 100, &ReadOptions::APPLIED, &mut visit);
            next = step.await.unwrap().next;
        }
    }));
    assert_eq!(swept + lost.len() as u64, FEW_KEYS);
    assert!(lost.is_empty() || !damage.is_empty());
    lost
}

/// Writes so much garbage that compaction comes to every page. Returns whether their files are gone.
fn compacts_all(machine: &SimMachine, engine: &HybridLogEngine) -> bool {
    let host = machine.host();
    let before = files(&*host.fs, "data");
    for n in 0..1500_u32 {
        host.wait(engine.put(KS, &n.to_le_bytes(), &[0; 500], None, &OS)).unwrap();
        host.wait(engine.delete(KS, &n.to_le_bytes(), &OS)).unwrap();
    }
    host.settle();
    !before.iter().any(|path| path.contains("segment-") && host.fs.exists(path).unwrap())
}

#[test]
fn a_flipped_bit_in_any_field_of_a_record_costs_that_key_alone() {
    let sound = closed(&crowded());
    // The link, the flags, three lengths, the checksum, the keyspace, the key and the value. The last
    // key is in a page that recovery adds to the index.
    let fields = [0, 6, 7, 8, 10, 12, 16, 31, 40].into_iter();
    for (field, n) in fields.zip([200, FEW_KEYS - 1].into_iter().cycle()) {
        let machine = changed(&sound, &value(n, 2), |bytes, at| bytes[at - 32 + field] ^= 4);
        let host = machine.host();
        let engine = HybridLogEngine::open(&host, crowded()).unwrap();
        assert!(stat(&engine, "index_buckets_shared") > 0);
        assert_eq!(lost(&machine, &engine), [n], "byte {field}");
        if field % 4 == 0 {
            assert!(compacts_all(&machine, &engine));
            assert_eq!(lost(&machine, &engine), [n], "byte {field}");
        }
        host.wait(engine.close()).unwrap();
        let report = tools::repair(&host, &crowded()).unwrap().to_string();
        assert!(report.contains(&format!("\"key:{n:08}\" of keyspace 0 is lost")), "{report}");
        let engine = HybridLogEngine::open(&host, crowded()).unwrap();
        assert_eq!(host.wait(engine.get(KS, &key(n))).unwrap(), None);
    }
}

#[test]
fn a_damaged_piece_is_still_reported_after_its_page_is_gone() {
    let machine = changed(&closed(&config()), &LONG_VALUE[..100], |bytes, at| bytes[at] ^= 0x55);
    let host = machine.host();
    let engine = HybridLogEngine::open(&host, config()).unwrap();
    assert!(compacts_all(&machine, &engine));
    assert_eq!(host.wait(engine.get(KS, b"long")).unwrap_err().kind(), ErrorKind::Corruption);
    assert!(lost(&machine, &engine).is_empty());
    host.wait(engine.close()).unwrap();
    let report = tools::repair(&host, &config()).unwrap().to_string();
    assert!(report.contains("\"long\" of keyspace 0 is lost"), "{report}");
}

#[test]
fn a_logged_edit_of_a_damaged_value_does_not_stop_the_opening() {
    let machine = closed(&config());
    let host = machine.host();
    let engine = HybridLogEngine::open(&host, config()).unwrap();
    let mut change = |_: Option<Parts<'_>>, edit: &mut Edit| {
        edit.write(0, b"x");
        Update::Put { expire_at: None }
    };
    let edited = key(200);
    let edit = engine.edit(KS, &edited, &[], &SYNCED, &mut change);
    host.wait(edit).unwrap();
    drop(engine);
    let machine = changed(&machine, &value(200, 2), |bytes, at| bytes[at] ^= 1);
    assert_eq!(lost(&machine, &HybridLogEngine::open(&machine.host(), config()).unwrap()), [200]);
}

#[test]
fn the_keys_of_a_zeroed_sector_never_pass_for_absent() {
    let zero = |bytes: &mut [u8], at: usize| bytes[at / 512 * 512..][..512].fill(0);
    let machine = changed(&closed(&config()), &value(200, 2), zero);
    let engine = HybridLogEngine::open(&machine.host(), config()).unwrap();
    let before = lost(&machine, &engine);
    assert!(before.contains(&200) && before.len() < 10, "{before:?}");
    assert!(!compacts_all(&machine, &engine));
    assert_eq!(stat(&engine, "compaction_halted"), 1);
    assert_eq!(lost(&machine, &engine), before);
    before.iter().for_each(|n| put(&machine, &engine, *n, 2, &OS.reporting_existed()));
    assert!(lost(&machine, &engine).is_empty());
}
