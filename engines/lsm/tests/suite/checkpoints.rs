//! Checkpoints that share files with earlier ones, or are on another device.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use ferrokit_engine::{Checkpoint, Durability, KeyspaceId, KvEngine, KvEngineExt, WriteOptions};
use ferrokit_lsm::{LsmConfig, LsmEngine};
use ferrokit_storage::sim::{CrashMode, FaultKind, FaultPlan, OpKind, SimMachine};
use ferrokit_storage::{Host, OpenMode};

const KS: KeyspaceId = KeyspaceId::DEFAULT;
const MEMORY: WriteOptions = WriteOptions::with_durability(Durability::Memory);

fn config(directory: &str) -> LsmConfig {
    LsmConfig { memtable_bytes: 16 << 10, file_bytes: 16 << 10, ..LsmConfig::new(directory) }
}

fn put(host: &Host, engine: &LsmEngine, keys: std::ops::Range<u32>, value: &[u8]) {
    for n in keys {
        host.wait(engine.put(KS, &n.to_be_bytes(), value, None, &MEMORY)).unwrap();
    }
}

fn check(host: &Host, directory: &str, values: &[(std::ops::Range<u32>, &[u8])]) {
    let engine = LsmEngine::open(host, config(directory)).unwrap();
    for (keys, value) in values {
        for n in keys.clone() {
            let found = host.wait(engine.get(KS, &n.to_be_bytes())).unwrap();
            assert_eq!(found.as_deref(), Some(*value), "{directory}: {n}");
        }
    }
    host.wait(engine.close()).unwrap();
}

#[test]
fn only_new_tables_are_copied_to_another_device() {
    let machine = SimMachine::new(51);
    let host = machine.host();
    let engine = LsmEngine::open(&host, config("data")).unwrap();
    // The files of the tree cannot be linked to the device of the checkpoints.
    machine.set_faults(FaultPlan::new().on(OpKind::Link, "data", FaultKind::Error, u64::MAX));
    put(&host, &engine, 0..3000, b"first");
    let first = host.wait(engine.checkpoint("first")).unwrap();
    assert_eq!(first.written_bytes, first.bytes);
    put(&host, &engine, 3000..3200, b"second");
    let second = host.wait(engine.checkpoint_upon("first", "second")).unwrap();
    assert!(second.bytes > first.bytes);
    assert!(second.written_bytes > 0 && second.written_bytes * 5 < second.bytes, "{second:?}");
    // Another tree has different tables with the same names.
    let other = LsmEngine::open(&host, config("other")).unwrap();
    put(&host, &other, 0..3000, b"other");
    host.wait(other.checkpoint("alien")).unwrap();
    let third = host.wait(engine.checkpoint_upon("alien", "third")).unwrap();
    assert_eq!(third.written_bytes, third.bytes);
    // A damaged file is not shared.
    let names = host.fs.list("second").unwrap();
    let name = &names.iter().find(|entry| entry.name.ends_with(".sst")).unwrap().name;
    let file = host.fs.open(&format!("second/{name}"), OpenMode::ReadWrite).unwrap();
    host.wait(file.set_len(100)).unwrap();
    let fourth = host.wait(engine.checkpoint_upon("second", "fourth")).unwrap();
    assert!(fourth.written_bytes > 0 && fourth.written_bytes < fourth.bytes);
    host.wait(engine.close()).unwrap();
    for directory in ["third", "fourth"] {
        check(&host, directory, &[(0..3000, b"first"), (3000..3200, b"second")]);
    }
}

#[test]
fn a_failed_checkpoint_leaves_no_files_and_can_be_repeated() {
    let machine = SimMachine::new(52);
    let host = machine.host();
    let engine = LsmEngine::open(&host, config("data")).unwrap();
    put(&host, &engine, 0..3000, b"value");
    for (operation, file) in [
        (OpKind::Link, "data"),
        (OpKind::Write, "backup/MANIFEST"),
        (OpKind::Rename, "backup/CURRENT"),
    ] {
        let plan = FaultPlan::new().on(operation, file, FaultKind::NoSpace, 1);
        machine.set_faults(plan);
        assert!(host.wait(engine.checkpoint("backup")).is_err(), "{operation:?}");
        assert_eq!(host.fs.list("backup").unwrap(), [], "{operation:?}");
    }
    machine.set_faults(FaultPlan::new());
    host.wait(engine.checkpoint("backup")).unwrap();
    host.wait(engine.close()).unwrap();
    check(&host, "backup", &[(0..3000, b"value")]);
}

/// Entries that were only in the log when the engine was opened are in a checkpoint, too, even
/// without another write.
#[test]
fn a_checkpoint_after_a_crash_contains_replayed_writes() {
    const OS: WriteOptions = WriteOptions::with_durability(Durability::Os);
    let machine = SimMachine::new(53);
    let host = machine.host();
    let engine = LsmEngine::open(&host, config("data")).unwrap();
    host.wait(engine.put(KS, b"k", b"v", None, &OS)).unwrap();
    let machine = machine.crash(CrashMode::ProcessKill);
    let host = machine.host();
    let found = |directory: &str| {
        let engine = LsmEngine::open(&host, config(directory)).unwrap();
        let found = host.wait(engine.get(KS, b"k")).unwrap();
        host.wait(engine.close()).unwrap();
        found
    };
    let engine = LsmEngine::open(&host, config("data")).unwrap();
    host.wait(engine.checkpoint("written")).unwrap();
    assert_eq!(found("written").as_deref(), Some(&b"v"[..]));
    // A log without entries.
    host.wait(engine.clear_keyspace(KS, &OS)).unwrap();
    let machine = machine.crash(CrashMode::ProcessKill);
    let host = machine.host();
    let engine = LsmEngine::open(&host, config("data")).unwrap();
    host.wait(engine.checkpoint("cleared")).unwrap();
    let cleared = LsmEngine::open(&host, config("cleared")).unwrap();
    assert_eq!(host.wait(cleared.get(KS, b"k")).unwrap(), None);
}
