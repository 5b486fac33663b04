//! Tests that log compaction bounds the log's length and loses no live entry.

use ferrokit_engine::{
    Durability, Edit, KeyspaceId, KvEngine, KvEngineExt, Parts, Update, WriteOptions,
};
use ferrokit_logmap::{LogMapConfig, LogMapEngine};
use ferrokit_storage::sim::{CrashMode, SimMachine};

const SEGMENT_BYTES: u64 = 16 << 10;
const OS: WriteOptions = WriteOptions::with_durability(Durability::Os);

#[test]
fn overwritten_entries_leave_the_log_and_others_stay() {
    let mut machine = SimMachine::new(3);
    let config = LogMapConfig { log_segment_bytes: SEGMENT_BYTES, ..LogMapConfig::new("data") };
    let [a, b] = [KeyspaceId(0), KeyspaceId(1)];
    let mut written = 0_u32;
    for round in 0..4 {
        let host = machine.host();
        let engine = LogMapEngine::open(&host, &config).unwrap();
        if round == 0 {
            // These keys are written only once, so every rewrite must copy them.
            for key in 0..100_u32 {
                host.wait(engine.set(b, &key.to_le_bytes(), &[7; 50])).unwrap();
            }
        }
        for _ in 0..5000 {
            written += 1;
            let key = (written % 50).to_le_bytes();
            host.wait(engine.put(a, &key, &written.to_le_bytes(), None, &OS)).unwrap();
            if written.is_multiple_of(1500) {
                // Swap keyspaces while a rewrite may be running.
                host.wait(engine.swap_keyspaces(a, b, &OS)).unwrap();
                host.wait(engine.swap_keyspaces(a, b, &OS)).unwrap();
            }
            host.background.step();
        }
        host.settle();
        let log: u64 = host.fs.list("data/log").unwrap().len() as u64 * SEGMENT_BYTES;
        // The bound covers the 150 live entries and the log's spare segment files.
        assert!(log < 8 * SEGMENT_BYTES, "{log} bytes after {written} writes");
        host.wait(engine.sync(Durability::Synced)).unwrap();
        drop(engine);
        machine = machine.crash(CrashMode::DropUnsynced);
    }
    let host = machine.host();
    let engine = LogMapEngine::open(&host, &config).unwrap();
    for key in 0..100_u32 {
        assert_eq!(
            host.wait(engine.get(b, &key.to_le_bytes())).unwrap(),
            Some(vec![7; 50]),
            "{key}"
        );
    }
    for last in written - 49..=written {
        let found = host.wait(engine.get(a, &(last % 50).to_le_bytes())).unwrap();
        assert_eq!(found, Some(last.to_le_bytes().to_vec()));
    }
}

#[test]
fn edits_during_a_rewrite_are_short_and_take_effect_once() {
    let mut machine = SimMachine::new(4);
    let config = LogMapConfig { log_segment_bytes: 4096, ..LogMapConfig::new("data") };
    let mut expected = vec![7; 1000];
    for round in 0..12 {
        let host = machine.host();
        let engine = LogMapEngine::open(&host, &config).unwrap();
        if round == 0 {
            host.wait(engine.set(KeyspaceId(0), b"k", &expected)).unwrap();
        }
        assert_eq!(host.wait(engine.get(KeyspaceId(0), b"k")).unwrap().unwrap(), expected);
        let logged = || engine.stats().get("log_bytes").unwrap();
        for byte in 0..100 {
            let mut prepend = |_: Option<Parts<'_>>, edit: &mut Edit| {
                edit.splice(0, 0, &[byte]);
                Update::Put { expire_at: None }
            };
            let before = logged();
            host.wait(engine.edit(KeyspaceId(0), b"k", &[], &OS.applied(), &mut prepend)).unwrap();
            assert!(logged() - before < 100);
            expected.insert(0, byte);
            host.background.step();
        }
        host.wait(engine.sync(Durability::Synced)).unwrap();
        machine = machine.crash(CrashMode::DropUnsynced);
    }
}

#[test]
fn deleting_the_oldest_entries_frees_a_full_device() {
    let machine = SimMachine::new(3);
    machine.set_capacity_bytes(2 << 20);
    let host = machine.host();
    let config = LogMapConfig { log_segment_bytes: 4 * SEGMENT_BYTES, ..LogMapConfig::new("data") };
    let engine = LogMapEngine::open(&host, &config).unwrap();
    let keyspace = KeyspaceId::DEFAULT;
    let put = |key: u32| {
        host.settle();
        host.wait(engine.put(keyspace, &key.to_le_bytes(), &[7; 1000], None, &OS))
    };
    host.wait(engine.set(keyspace, b"head", b"of the queue")).unwrap();
    let count = (1..).find(|key| put(*key).is_err()).unwrap();
    for key in 1..count / 3 {
        host.wait(engine.delete(keyspace, &key.to_le_bytes(), &OS)).unwrap();
        host.settle();
    }
    (count..count + 50).for_each(|key| _ = put(key).unwrap());
    host.wait(engine.close()).unwrap();
    let engine = LogMapEngine::open(&host, &config).unwrap();
    let entries = host.wait(engine.keyspace_len(keyspace)).unwrap().entries;
    assert_eq!(entries, u64::from(count - count / 3 + 51));
}
