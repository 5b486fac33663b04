//! `verify` and `repair`: damage in a closed store is reported, and the repaired store opens.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;

use crate::support::{KS, MEMORY, OS, config};
use ferrokit_engine::{
    Durability, ErrorKind, KeyspaceId, KvEngine, KvEngineExt, UnixMillis, WriteBatch, WriteOptions,
};
use ferrokit_hybridlog::tools::{repair, verify};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine};
use ferrokit_storage::sim::{CrashMode, SimMachine};
use ferrokit_storage::{Host, OpenMode};

const KEYS: u64 = 1000;
const OTHER: KeyspaceId = KeyspaceId(2);
const SYNCED: WriteOptions = WriteOptions::with_durability(Durability::Synced);
const FAR: UnixMillis = UnixMillis(4_102_444_800_000);

fn key(n: u64) -> Vec<u8> {
    format!("key:{n:06}").into_bytes()
}

/// Every 50th value is longer than a record.
fn value(n: u64) -> Vec<u8> {
    format!("{n}/").repeat(if n % 50 == 7 { 1500 } else { 20 }).into_bytes()
}

/// Keys on disk, in memory and in the log; some deleted, one keyspace cleared.
fn store(machine: &SimMachine) {
    let host = machine.host();
    let engine = HybridLogEngine::open(&host, config()).unwrap();
    for n in 0..KEYS {
        host.wait(engine.put(OTHER, &key(n), b"to be cleared", None, &MEMORY)).unwrap();
    }
    host.wait(engine.clear_keyspace(OTHER, &OS)).unwrap();
    for n in 0..KEYS {
        let expire_at = (n % 3 == 0).then_some(FAR);
        host.wait(engine.put(KS, &key(n), &value(n), expire_at, &MEMORY)).unwrap();
    }
    host.wait(engine.put(OTHER, b"other", b"new", None, &OS)).unwrap();
    for n in (0..KEYS).step_by(10) {
        host.wait(engine.delete(KS, &key(n), &MEMORY)).unwrap();
    }
    host.wait(engine.close()).unwrap();
    drop(engine);
    let engine = HybridLogEngine::open(&host, config()).unwrap();
    let mut batch = WriteBatch::new();
    batch.put(KS, b"batch", b"logged", None).delete(KS, &key(1));
    host.wait(engine.write(&batch, &SYNCED)).unwrap();
}

/// Returns the number of keys present, and checks their values. Deleted keys must be absent if
/// `knows_deletes` is set.
fn present(host: &Host, engine: &Arc<HybridLogEngine>, knows_deletes: bool) -> u64 {
    let mut present = 0;
    for n in 0..KEYS {
        let found = host.wait(engine.get_entry(KS, &key(n))).unwrap();
        if let Some(entry) = found {
            assert_eq!((entry.value, entry.expire_at), (value(n), (n % 3 == 0).then_some(FAR)));
            assert!((n % 10 != 0 && n != 1) || !knows_deletes, "key {n} was deleted");
            present += 1;
        }
    }
    assert_eq!(host.wait(engine.get(KS, b"batch")).unwrap().as_deref(), Some(&b"logged"[..]));
    present
}

fn flip(host: &Host, path: &str, at: u64) {
    let file = host.fs.open(path, OpenMode::ReadWrite).unwrap();
    let byte = host.wait(file.read_at(at, 1)).unwrap()[0];
    host.wait(file.write_at(at, vec![byte ^ 4])).unwrap();
}

fn files(host: &Host, prefix: &str) -> Vec<String> {
    let names = host.fs.list("data").unwrap().into_iter().map(|entry| entry.name);
    names.filter(|name| name.starts_with(prefix)).map(|name| format!("data/{name}")).collect()
}

#[test]
fn a_sound_store_is_read_back_and_left_alone() {
    let machine = SimMachine::new(1);
    store(&machine);
    let machine = machine.crash(CrashMode::ProcessKill);
    let host = machine.host();
    let verified = verify(&host, &config()).unwrap();
    assert!(verified.damage.is_empty(), "{verified}");
    assert!(verified.records > KEYS && verified.log_records > 0, "{verified}");
    let repaired = repair(&host, &config()).unwrap();
    assert_eq!((repaired.to_string().as_str(), repaired.lost), ("nothing to repair", None));
    let engine = HybridLogEngine::open(&host, config()).unwrap();
    assert_eq!(verify(&host, &config()).unwrap_err().kind(), ErrorKind::Locked);
    assert_eq!(present(&host, &engine, true), KEYS - KEYS / 10 - 1);
    let nothing = HybridLogConfig { directory: "nothing".to_owned(), ..config() };
    host.fs.create_dir_all("nothing").unwrap();
    assert_eq!(verify(&host, &nothing).unwrap_err().kind(), ErrorKind::NotFound);
}

#[test]
fn damaged_records_are_named_and_the_others_saved() {
    let machine = SimMachine::new(2);
    store(&machine);
    let machine = machine.crash(CrashMode::ProcessKill);
    let host = machine.host();
    let segments = files(&host, "segment-");
    // In the middle of a page of the last full segment.
    let path = &segments[segments.len() - 2];
    let at = 4096 + 2 * 4096 + 1000;
    flip(&host, path, at);
    let verified = verify(&host, &config()).unwrap();
    let [error] = &verified.damage[..] else { panic!("{verified}") };
    let file = error.file().unwrap();
    let offset = error.offset().unwrap();
    assert_eq!(file, path);
    assert!((at - 400..=at).contains(&offset), "{offset}");
    let repaired = repair(&host, &config()).unwrap();
    assert_eq!((repaired.damage.len(), repaired.lost.as_deref()), (1, Some("lost")), "{repaired}");
    assert!(verify(&host, &config()).unwrap().damage.is_empty());
    let engine = HybridLogEngine::open(&host, config()).unwrap();
    let left = present(&host, &engine, true);
    assert!((KEYS - KEYS / 10 - 3..KEYS - KEYS / 10).contains(&left), "{left} keys are left");
    let other = host.wait(engine.get(OTHER, b"other")).unwrap();
    assert_eq!(other.as_deref(), Some(&b"new"[..]));
    assert_eq!(host.wait(engine.get(OTHER, &key(5))).unwrap(), None, "it was cleared");
}

#[test]
fn a_store_opens_again_whatever_file_is_damaged_or_lost() {
    for (prefix, is_lost) in [
        ("CURRENT", false),
        ("CURRENT", true),
        ("checkpoint-", false),
        ("checkpoint-", true),
        ("index-", false),
        ("index-", true),
        ("segment-", true),
    ] {
        let machine = SimMachine::new(3);
        store(&machine);
        let machine = machine.crash(CrashMode::ProcessKill);
        let host = machine.host();
        let path = files(&host, prefix).pop().unwrap();
        if is_lost {
            host.fs.remove_file(&path).unwrap();
        } else {
            flip(&host, &path, 20);
        }
        let what = format!("{path}, lost: {is_lost}");
        assert!(!verify(&host, &config()).unwrap().damage.is_empty(), "{what}");
        let repaired = repair(&host, &config()).unwrap();
        assert!(!repaired.damage.is_empty() && repaired.lost.is_some(), "{what}: {repaired}");
        let engine = HybridLogEngine::open(&host, config()).unwrap();
        // Deletes may be lost with a segment, or with the checkpoint, which says where replay
        // starts.
        let knows_deletes = !["checkpoint-", "segment-"].contains(&prefix);
        assert!(knows_deletes || !repaired.notes.is_empty(), "{what}: {repaired}");
        let left = present(&host, &engine, knows_deletes);
        let least = if prefix == "segment-" { KEYS / 3 } else { KEYS - KEYS / 10 - 1 };
        assert!(left >= least, "{what}: {left} keys are left of {KEYS}");
        host.wait(engine.close()).unwrap();
    }
}

#[test]
fn a_repair_that_is_cut_short_is_completed() {
    let mut cuts = 0;
    for cut in (0..).step_by(7) {
        let machine = SimMachine::new(4);
        store(&machine);
        let machine = machine.crash(CrashMode::ProcessKill);
        let host = machine.host();
        flip(&host, &files(&host, "segment-")[1], 4096 + 500);
        let before = machine.io_count();
        // Only the repair's last writes matter. The store is unchanged before them.
        let whole = {
            let machine = machine.crash(CrashMode::ProcessKill);
            let before = machine.io_count();
            repair(&machine.host(), &config()).unwrap();
            machine.io_count() - before
        };
        if cut >= whole.min(80) {
            break;
        }
        machine.crash_at(before + whole - cut);
        let _ = repair(&host, &config());
        let machine = machine.crash(CrashMode::DropUnsynced);
        let host = machine.host();
        let repaired = repair(&host, &config()).unwrap();
        let engine = HybridLogEngine::open(&host, config()).unwrap();
        let left = present(&host, &engine, true);
        assert!(left >= KEYS - KEYS / 10 - 10, "cut {cut}: {left} keys are left; {repaired}");
        cuts += 1;
    }
    assert!(cuts > 5);
}

#[test]
fn a_damaged_format_field_is_damage_and_not_a_newer_format() {
    let machine = SimMachine::new(9);
    store(&machine);
    let host = machine.crash(CrashMode::ProcessKill).host();
    let names = host.fs.list("data").unwrap();
    let segment = names.iter().rfind(|entry| entry.name.starts_with("segment-")).unwrap();
    flip(&host, &format!("data/{}", segment.name), 9);
    assert!(!verify(&host, &config()).unwrap().damage.is_empty());
}

#[test]
fn a_repair_keeps_the_edits_of_the_pages_and_of_the_journal() {
    let machine = SimMachine::new(9);
    let host = machine.host();
    let mut engine = HybridLogEngine::open(&host, config()).unwrap();
    let soon = host.env.clock.now().plus(100_000);
    host.wait(engine.put(KS, b"long", &[0; 5000], None, &OS)).unwrap();
    host.wait(engine.put(KS, b"lifted", &[0; 5000], Some(soon), &OS)).unwrap();
    let mut change = ferrokit_engine::Edit::new();
    change.write(4999, b"xy");
    for key in [&b"long"[..], b"lifted"] {
        host.wait(engine.close()).unwrap();
        engine = HybridLogEngine::open(&host, config()).unwrap();
        crate::edits::edit(&host, &engine, key, &change, &SYNCED);
    }
    let machine = machine.crash(CrashMode::ProcessKill);
    let host = machine.host();
    machine.clock().set_wall(soon);
    flip(&host, &files(&host, "index-")[0], 100);
    assert!(repair(&host, &config()).unwrap().lost.is_some());
    let engine = HybridLogEngine::open(&host, config()).unwrap();
    for key in [&b"long"[..], b"lifted"] {
        assert!(host.wait(engine.get(KS, key)).unwrap() == Some([&[0; 4999][..], b"xy"].concat()));
    }
}
