//! The tools on damaged trees.

mod formats;
mod manifest;

use std::collections::{BTreeMap, BTreeSet};

use ferrokit_conformance::effort;
use ferrokit_engine::{
    Bulk, Direction, Durability, ErrorKind, KeyRange, KeyspaceId, KvEngine, KvEngineExt,
    WriteOptions,
};
use ferrokit_storage::lost::as_damage;
use ferrokit_storage::sim::{CrashMode, SimMachine};
use ferrokit_storage::{Host, OpenMode};
use rustix::io::Errno;

use super::*;
use crate::LsmEngine;
use crate::config::LsmConfig;

const KS: KeyspaceId = KeyspaceId::DEFAULT;
const OTHER: KeyspaceId = KeyspaceId(3);
const SYNCED: WriteOptions = WriteOptions::with_durability(Durability::Synced);

fn config() -> LsmConfig {
    LsmConfig {
        memtable_bytes: 16 << 10,
        file_bytes: 8 << 10,
        block_bytes: 512,
        index_split_bytes: 256,
        level0_compact_files: 2,
        log_segment_bytes: 8192,
        ..LsmConfig::new("data")
    }
}

type Contents = BTreeMap<(KeyspaceId, Vec<u8>), Vec<u8>>;

/// A tree on a machine that is off: its content, and all entries that were ever written.
struct Sample {
    machine: SimMachine,
    contents: Contents,
    ever: BTreeSet<(KeyspaceId, Vec<u8>, Vec<u8>)>,
}

impl Sample {
    /// A tree with tables on several levels, an ingested table, range deletes, and a log with
    /// writes that are in no table.
    fn new() -> Self {
        let machine = SimMachine::new(41);
        let mut sample = Self { machine, contents: Contents::new(), ever: BTreeSet::new() };
        let host = sample.machine.host();
        let engine = LsmEngine::open(&host, config()).unwrap();
        for n in 0..1200_u32 {
            sample.put(&host, &engine, KS, n * 7 % 900, n);
            if n % 5 == 0 {
                sample.put(&host, &engine, OTHER, n % 300, n);
            }
            if n % 11 == 0 {
                let key = (n * 3 % 900).to_be_bytes();
                host.wait(engine.delete(KS, &key, &SYNCED)).unwrap();
                sample.contents.remove(&(KS, key.to_vec()));
            }
        }
        let from = 100_u32.to_be_bytes();
        let to = 140_u32.to_be_bytes();
        host.wait(engine.delete_range(KS, &KeyRange::half_open(&from, &to), &SYNCED)).unwrap();
        sample
            .contents
            .retain(|(at, key), _| *at != KS || *key < from.to_vec() || *key >= to.to_vec());
        let ingested = host.wait(async {
            let mut ingest = engine.ingest(KS).await?;
            for n in 2000..2400_u32 {
                ingest.put(&n.to_be_bytes(), &value(n), None).await?;
                sample.note(KS, n, n);
            }
            ingest.finish().await
        });
        ingested.unwrap();
        for n in 0..60_u32 {
            sample.put(&host, &engine, KS, n * 40, n + 5000);
        }
        host.settle();
        host.wait(engine.close()).unwrap();
        drop(engine);
        sample
    }

    fn note(&mut self, keyspace: KeyspaceId, key: u32, version: u32) {
        let key = key.to_be_bytes().to_vec();
        let value = value(version);
        self.ever.insert((keyspace, key.clone(), value.clone()));
        self.contents.insert((keyspace, key), value);
    }

    fn put(&mut self, host: &Host, engine: &LsmEngine, at: KeyspaceId, key: u32, version: u32) {
        let stored = key.to_be_bytes();
        host.wait(engine.put(at, &stored, &value(version), None, &SYNCED)).unwrap();
        self.note(at, key, version);
    }

    /// A copy of the disk, to be damaged.
    fn copy(&self) -> (SimMachine, Host) {
        let machine = self.machine.crash(CrashMode::KeepAll);
        let host = machine.host();
        (machine, host)
    }

    /// Checks that each entry found was once written. Returns how many current entries were found.
    fn check(&self, found: &Contents, what: &str) -> usize {
        for ((keyspace, key), value) in found {
            let is_known = self.ever.contains(&(*keyspace, key.clone(), value.clone()));
            assert!(is_known, "{what}: {value:?} was never written to {key:?}");
        }
        self.contents.iter().filter(|(key, value)| found.get(*key) == Some(value)).count()
    }
}

fn value(version: u32) -> Vec<u8> {
    format!("version {version} ").repeat(1 + version as usize % 9).into_bytes()
}

fn open_and_read(host: &Host, what: &str) -> Contents {
    let engine = LsmEngine::open(host, config()).unwrap_or_else(|error| panic!("{what}: {error}"));
    let mut found = Contents::new();
    for keyspace in [KS, OTHER] {
        let all = host.wait(engine.scan(keyspace, &KeyRange::ALL, Direction::Forward)).unwrap();
        found.extend(all.into_iter().map(|(key, value)| ((keyspace, key), value)));
    }
    for ((keyspace, key), value) in &found {
        let by_get = host.wait(engine.get(*keyspace, key)).unwrap();
        assert_eq!(by_get.as_ref(), Some(value), "{what}: get and scan differ");
    }
    host.wait(engine.put(KS, b"new", b"value", None, &SYNCED)).unwrap();
    host.settle();
    host.wait(engine.close()).unwrap();
    found
}

fn files(host: &Host, directory: &str) -> Vec<(String, u64)> {
    let entries = host.fs.list(directory).unwrap().into_iter();
    let files = entries.filter(|entry| !entry.is_dir);
    files.map(|entry| (format!("{directory}/{}", entry.name), entry.bytes)).collect()
}

fn flip(host: &Host, path: &str, offset: u64) {
    let file = host.fs.open(path, OpenMode::ReadWrite).unwrap();
    let byte = file.read_at(offset, 1).wait().unwrap()[0] ^ 0x40;
    file.write_at(offset, vec![byte]).wait().unwrap();
}

#[test]
fn an_intact_tree_has_no_damage() {
    let sample = Sample::new();
    let (_, host) = sample.copy();
    let verified = verify(&host, "data").unwrap();
    assert!(verified.damage.is_empty(), "{verified}");
    assert!(verified.tables >= 5, "{verified}");
    assert!(verified.versions as usize >= sample.contents.len() - 70, "{verified}");
    assert!(verified.log_records > 0);
    assert_eq!(repair(&host, &config()).unwrap().to_string(), "nothing to repair");
    let mut lines = Vec::new();
    for what in [Dump::Tree, Dump::Log, Dump::Table(table_ids(&host, "data").unwrap()[0])] {
        let before = lines.len();
        let mut line = |line: &str| {
            lines.push(line.to_owned());
            Ok(())
        };
        dump(&host, "data", what, &mut line).unwrap();
        assert!(lines.len() > before + 1, "{what:?}");
    }
    assert_eq!(sample.check(&open_and_read(&host, "sound"), "sound"), sample.contents.len());
    let engine = LsmEngine::open(&host, config()).unwrap();
    assert_eq!(verify(&host, "data").unwrap_err().kind(), ErrorKind::Locked);
    assert_eq!(repair(&host, &config()).unwrap_err().kind(), ErrorKind::Locked);
    drop(engine);
    assert_eq!(verify(&host, "data").unwrap().damage.len(), 0);
    host.fs.create_dir_all("empty").unwrap();
    assert_eq!(verify(&host, "empty").unwrap_err().kind(), ErrorKind::NotFound);
    let empty = LsmConfig::new("empty");
    assert_eq!(repair(&host, &empty).unwrap_err().kind(), ErrorKind::NotFound);
}

#[test]
fn every_damaged_byte_is_found_and_loses_at_most_a_block() {
    let sample = Sample::new();
    let (_, host) = sample.copy();
    let tables = files(&host, "data").into_iter().filter(|(path, _)| path.ends_with(".sst"));
    for (at, (path, bytes)) in tables.enumerate() {
        // Damages every part of the first table, fewer places in the others, and always the footer.
        let step = if at == 0 { effort(101, 13) } else { effort(6000, 1500) };
        for offset in (at as u64 % bytes..bytes).step_by(step).chain([bytes - 1]) {
            let what = format!("{path} at {offset} of {bytes}");
            let (_, host) = sample.copy();
            flip(&host, &path, offset);
            let verified = verify(&host, "data").unwrap();
            assert!(!verified.damage.is_empty(), "{what} is damaged");
            let repaired = repair(&host, &config()).unwrap();
            assert!(!repaired.is_rebuilt && !repaired.damage.is_empty(), "{what}");
            assert_eq!(repaired.lost_files.len(), 1, "{what}: {repaired}");
            let kept = files(&host, "data/lost");
            assert_eq!(kept.len(), 1, "{what}");
            assert_eq!(kept[0].1, bytes, "{what}");
            let verified = verify(&host, "data").unwrap();
            assert!(verified.damage.is_empty(), "{what}, repaired: {verified}");
            let kept = sample.check(&open_and_read(&host, &what), &what);
            assert!(kept + 40 >= sample.contents.len(), "{what}: {kept} entries are left");
        }
    }
}

#[test]
fn a_lost_manifest_is_rebuilt() {
    let sample = Sample::new();
    let (_, host) = sample.copy();
    let manifest = files(&host, "data").into_iter().find(|(path, _)| path.contains("MANIFEST"));
    let (manifest, bytes) = manifest.unwrap();
    type Damage<'a> = (&'a str, &'a dyn Fn(&Host));
    let damages: [Damage<'_>; 5] = [
        ("no CURRENT", &|host| host.fs.remove_file("data/CURRENT").unwrap()),
        ("a damaged CURRENT", &|host| flip(host, "data/CURRENT", 3)),
        ("a damaged header", &|host| flip(host, &manifest, 5)),
        ("a damaged first record", &|host| flip(host, &manifest, 40.min(bytes - 1))),
        ("no manifest", &|host| host.fs.remove_file(&manifest).unwrap()),
    ];
    for (what, damage) in damages {
        let (_, host) = sample.copy();
        damage(&host);
        assert!(!verify(&host, "data").unwrap().damage.is_empty(), "{what}");
        let repaired = repair(&host, &config()).unwrap();
        assert_eq!(repaired.is_rebuilt, !what.contains("CURRENT"), "{what}: {repaired}");
        assert!(verify(&host, "data").unwrap().damage.is_empty(), "{what}");
        let found = open_and_read(&host, what);
        assert_eq!(sample.check(&found, what), sample.contents.len(), "{what}: {repaired}");
        assert_eq!(found.len(), sample.contents.len(), "{what}: deleted entries came back");
    }
}

#[test]
fn repairing_a_log_loses_only_damaged_records() {
    let sample = Sample::new();
    let (_, host) = sample.copy();
    for (path, _) in files(&host, "data/log") {
        if path.contains("spare") {
            continue;
        }
        for offset in [3, 70, 200, 900, 2000] {
            let what = format!("{path} at {offset}");
            let (_, host) = sample.copy();
            flip(&host, &path, offset);
            let is_damaged = !verify(&host, "data").unwrap().damage.is_empty();
            let repaired = repair(&host, &config()).unwrap();
            assert_eq!(!repaired.damage.is_empty(), is_damaged, "{what}: {repaired}");
            assert!(!repaired.is_rebuilt);
            assert!(verify(&host, "data").unwrap().damage.is_empty(), "{what}");
            let kept = sample.check(&open_and_read(&host, &what), &what);
            // Without its header a whole segment is lost.
            let most = if offset == 3 { 120 } else { 2 };
            assert!(kept + most >= sample.contents.len(), "{what}: {kept} entries are left");
        }
    }
    let (_, host) = sample.copy();
    host.fs.remove_dir_all("data/log").unwrap();
    assert!(!verify(&host, "data").unwrap().damage.is_empty());
    repair(&host, &config()).unwrap();
    let kept = sample.check(&open_and_read(&host, "no log"), "no log");
    assert!(kept + 120 >= sample.contents.len(), "{kept}");
}

/// An interrupted repair leaves a tree that can be repaired again.
#[test]
fn a_power_failure_during_a_repair_loses_nothing() {
    let sample = Sample::new();
    // Damages a table, and also the manifest or the log.
    let damage = |host: &Host, what: &str| {
        let flip_in = |directory: &str, name: &str, offset: u64| {
            let mut all = files(host, directory).into_iter();
            flip(host, &all.find(|(path, _)| path.contains(name)).unwrap().0, offset);
        };
        flip_in("data", ".sst", 100);
        match what {
            "manifest" => flip_in("data", "MANIFEST", 20),
            "log" => flip_in("data/log", "log-", 200),
            _ => {}
        }
        for (path, _) in files(host, "data").into_iter().chain(files(host, "data/log")) {
            host.fs.open(&path, OpenMode::ReadWrite).unwrap().sync_all().wait().unwrap();
        }
    };
    for damaged in ["table", "manifest", "log"] {
        let (machine, host) = sample.copy();
        damage(&host, damaged);
        let before = machine.io_count();
        repair(&host, &config()).unwrap();
        let ios = machine.io_count() - before;
        let wanted = sample.check(&open_and_read(&host, "uncut"), "uncut");
        for cut in (0..ios).step_by((ios as usize / effort(15, 60)).max(1)) {
            let (machine, host) = sample.copy();
            damage(&host, damaged);
            machine.crash_at(machine.io_count() + cut);
            let _ = repair(&host, &config());
            for mode in [CrashMode::DropUnsynced, CrashMode::KeepAll, CrashMode::Random(cut)] {
                let what = format!("cut at I/O {cut} of {ios}, {mode:?}, {damaged}");
                let host = machine.crash(mode).host();
                let repaired = repair(&host, &config()).unwrap_or_else(|it| panic!("{what}: {it}"));
                let kept = sample.check(&open_and_read(&host, &what), &what);
                assert_eq!(kept, wanted, "{what}: {repaired}");
            }
        }
    }
}

/// The old log is moved away last. It must neither block the new one nor be ignored.
#[test]
fn a_power_failure_during_a_log_repair_loses_nothing() {
    let config = LsmConfig::new("data");
    let sample = SimMachine::new(45);
    let host = sample.host();
    let engine = LsmEngine::open(&host, config.clone()).unwrap();
    for n in 0..100_u32 {
        host.wait(engine.put(KS, &n.to_be_bytes(), &value(n), None, &SYNCED)).unwrap();
    }
    host.wait(engine.close()).unwrap();
    drop(engine);
    let mut segments = files(&host, "data/log").into_iter().map(|(path, _)| path);
    let segment = segments.find(|path| path.contains("log-")).unwrap();
    flip(&host, &segment, 2000);
    host.fs.open(&segment, OpenMode::ReadWrite).unwrap().sync_all().wait().unwrap();
    let mut cut = 0;
    loop {
        let machine = sample.crash(CrashMode::KeepAll);
        machine.crash_at(machine.io_count() + cut);
        let is_whole = repair(&machine.host(), &config).is_ok();
        for mode in [CrashMode::DropUnsynced, CrashMode::KeepAll, CrashMode::Random(cut)] {
            let host = machine.crash(mode).host();
            if !verify(&host, "data").unwrap().damage.is_empty() {
                repair(&host, &config).unwrap();
            }
            let found = open_and_read(&host, &format!("cut at I/O {cut}, {mode:?}"));
            assert_eq!(found.len(), 99, "cut at I/O {cut}, {mode:?}");
        }
        if is_whole {
            break;
        }
        cut += 1;
    }
    assert!(cut > 10);
}

/// The state after a crash is not reported as damage, wherever the crash happens.
#[test]
fn a_crash_is_not_reported_as_damage() {
    let run = |machine: &SimMachine| -> ferrokit_engine::Result<()> {
        let host = machine.host();
        let engine = LsmEngine::open(&host, config())?;
        for n in 0..500_u32 {
            host.wait(engine.put(KS, &(n * 37 % 300).to_be_bytes(), &value(n), None, &SYNCED))?;
            if n % 100 == 50 {
                let range = KeyRange::half_open(&(n % 200).to_be_bytes(), &[0, 0, 0, 210]);
                host.wait(engine.delete_range(KS, &range, &SYNCED))?;
                host.wait(async {
                    let mut ingest = engine.ingest(OTHER).await?;
                    for key in 0..200_u32 {
                        ingest.put(&key.to_be_bytes(), &value(n + key), None).await?;
                    }
                    ingest.finish().await
                })?;
            }
        }
        host.wait(engine.close())
    };
    let whole = SimMachine::new(42);
    run(&whole).unwrap();
    let ios = whole.io_count();
    for cut in (0..ios).step_by((ios as usize / 80).max(1)) {
        let machine = SimMachine::new(42);
        machine.crash_at(cut);
        let _ = run(&machine);
        for mode in [CrashMode::DropUnsynced, CrashMode::KeepAll, CrashMode::Random(cut)] {
            let host = machine.crash(mode).host();
            match verify(&host, "data") {
                Ok(verified) => {
                    assert!(verified.damage.is_empty(), "cut at {cut}, {mode:?}: {verified}");
                    assert!(repair(&host, &config()).unwrap().damage.is_empty());
                }
                Err(error) => assert_eq!(error.kind(), ErrorKind::NotFound, "{error}"),
            }
            open_and_read(&host, "after a crash");
        }
    }
}

/// Otherwise a repair without permission to read the tables would discard them.
#[test]
fn missing_permissions_are_not_damage() {
    use std::io::{Error as IoError, ErrorKind as IoKind};
    let failure = |error| Err::<(), _>(ferrokit_engine::Error::io("fs.open", error));
    let mut damage = Vec::new();
    for error in [IoError::from(IoKind::PermissionDenied), Errno::MFILE.into()] {
        assert!(as_damage(failure(error), &mut damage).is_err());
    }
    for error in [IoError::from(IoKind::NotFound), Errno::IO.into(), IoError::other("a bad disk")] {
        assert_eq!(as_damage(failure(error), &mut damage).unwrap(), None);
    }
    assert_eq!(damage.len(), 3);
}
