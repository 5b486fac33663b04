//! Cleared keyspaces, also after a crash.

use ferrokit_engine::{Durability, KeyspaceId, KvEngine, KvEngineExt, WriteOptions};
use ferrokit_lsm::{LsmConfig, LsmEngine};
use ferrokit_storage::sim::{CrashMode, SimMachine};

const KS: KeyspaceId = KeyspaceId(3);
const OTHER: KeyspaceId = KeyspaceId(4);
const MEMORY: WriteOptions = WriteOptions::with_durability(Durability::Memory);
const SYNCED: WriteOptions = WriteOptions::with_durability(Durability::Synced);

fn config() -> LsmConfig {
    LsmConfig {
        memtable_bytes: 8192,
        level0_compact_files: 2,
        level_base_bytes: 4096,
        file_bytes: 4096,
        ..LsmConfig::new("data")
    }
}

/// Compactions must not drop the entries of a cleared keyspace before the clear is durable.
#[test]
fn entries_survive_if_a_crash_undoes_their_clear() {
    let machine = SimMachine::new(7);
    let host = machine.host();
    let engine = LsmEngine::open(&host, config()).unwrap();
    // The test does not wait for the writes, so that no job runs before the clear.
    for n in 0..100u32 {
        let put = engine.put(KS, &n.to_be_bytes(), &[7; 100], None, &SYNCED.applied()).wait();
        put.unwrap();
    }
    engine.clear_keyspace(KS, &MEMORY).wait().unwrap();
    host.settle();
    let crashed = machine.crash(CrashMode::DropUnsynced);
    let host = crashed.host();
    let engine = LsmEngine::open(&host, config()).unwrap();
    let present = (0..100u32)
        .filter(|n| host.wait(engine.get(KS, &n.to_be_bytes())).unwrap().is_some())
        .count();
    assert!(present == 100 || present == 0, "{present} of 100: half a clear");
    assert_eq!(present, 100, "the clear was never written, so it must be undone");
}

/// The entries of a cleared keyspace do not take space forever.
#[test]
fn a_cleared_keyspace_frees_its_space() {
    let machine = SimMachine::new(8);
    let host = machine.host();
    let engine = LsmEngine::open(&host, config()).unwrap();
    for n in 0..500u32 {
        host.wait(engine.put(KS, &n.to_be_bytes(), &[n as u8; 200], None, &MEMORY)).unwrap();
    }
    host.settle();
    host.wait(engine.clear_keyspace(KS, &SYNCED)).unwrap();
    for round in 0..10u32 {
        for n in 0..100u32 {
            host.wait(engine.put(OTHER, &n.to_be_bytes(), &round.to_le_bytes(), None, &MEMORY))
                .unwrap();
        }
    }
    host.settle();
    let stats = engine.stats();
    let files: u64 = (0..7).map(|n| stats.get(&format!("level{n}_files")).unwrap()).sum();
    assert!(files <= 8, "{files} tables hold 100 small entries");
    host.wait(engine.close()).unwrap();
}

#[test]
fn deletes_of_absent_keys_do_not_make_the_estimate_zero() {
    let host = SimMachine::new(21).host();
    let engine = LsmEngine::open(&host, LsmConfig::new("data")).unwrap();
    let keyspace = KeyspaceId::DEFAULT;
    let delete = |key: u8| host.wait(engine.delete(keyspace, &[key], &Default::default())).unwrap();
    let len = || host.wait(engine.keyspace_len(keyspace)).unwrap().entries;
    host.wait(engine.set(keyspace, &[9], b"value")).unwrap();
    (0..5).for_each(|key| _ = delete(key));
    assert_eq!(len(), 1);
    delete(9);
    assert_eq!(len(), 0);
}
