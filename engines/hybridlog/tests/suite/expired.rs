//! The upkeep job reclaims expired keys and cleared keyspaces without any access to them.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use ferrokit_engine::{Durability, KeyspaceId, KvEngine, KvEngineExt, WriteOptions};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine};
use ferrokit_storage::sim::{CrashMode, SimMachine};

const KS: KeyspaceId = KeyspaceId::DEFAULT;
const OS: WriteOptions = WriteOptions::with_durability(Durability::Os);
const KEYS: u64 = 3000;

fn config() -> HybridLogConfig {
    HybridLogConfig {
        directory: "data".to_owned(),
        memory_bytes: 64 * 4096,
        page_bytes: 4096,
        index_bytes: 256,
        segment_bytes: 64 << 10,
        checkpoint_bytes: 256 << 10,
        keyspaces: 4,
        ..HybridLogConfig::default()
    }
}

fn stat(engine: &HybridLogEngine, name: &str) -> u64 {
    engine.stats().get(name).unwrap()
}

#[test]
fn expired_keys_go_by_themselves() {
    let machine = SimMachine::new(1);
    let host = machine.host();
    let engine = HybridLogEngine::open(&host, config()).unwrap();
    let soon = Some(host.env.clock.now().plus(1000));
    for n in 0..KEYS {
        let expire_at = if n % 100 == 0 { None } else { soon };
        host.wait(engine.put(KS, &n.to_be_bytes(), &[7; 200], expire_at, &OS)).unwrap();
    }
    host.settle();
    let entries = host.wait(engine.keyspace_len(KS)).unwrap().entries;
    let disk = stat(&engine, "disk_bytes");
    assert!(entries == KEYS && disk > 300 << 10, "{entries} entries, {disk} bytes");
    for _ in 0..10 {
        machine.clock().advance(Duration::from_secs(6));
        // Wakes the upkeep job, as a tick of the clock does on a real machine.
        engine.set_tier_limits(engine.tier_limits().unwrap()).unwrap();
        host.settle();
    }
    let entries = host.wait(engine.keyspace_len(KS)).unwrap().entries;
    assert!((KEYS / 100..KEYS / 50).contains(&entries), "{entries} entries are counted");
    let disk = stat(&engine, "disk_bytes");
    assert!(disk < 100 << 10, "{disk} bytes stay on disk");
    for n in 0..KEYS {
        let found = host.wait(engine.get(KS, &n.to_be_bytes())).unwrap();
        assert_eq!(found.is_some(), n % 100 == 0, "key {n}");
    }
}

#[test]
fn cleared_keyspaces_give_back_disk_memory_and_index() {
    for others in [false, true] {
        let machine = SimMachine::new(1);
        let host = machine.host();
        let engine = HybridLogEngine::open(&host, config()).unwrap();
        for n in 0..KEYS {
            let keyspace = KeyspaceId(n as u32 % 3);
            host.wait(engine.put(keyspace, &n.to_be_bytes(), &[7; 200], None, &OS)).unwrap();
        }
        host.settle();
        let compacted = stat(&engine, "records_moved");
        for keyspace in 0..3 {
            host.wait(engine.clear_keyspace(KeyspaceId(keyspace), &OS)).unwrap();
        }
        if others {
            host.wait(engine.put(KS, b"new", b"value", None, &OS)).unwrap();
        }
        host.settle();
        assert!(stat(&engine, "disk_bytes") < 8 << 10, "{}", stat(&engine, "disk_bytes"));
        assert!(stat(&engine, "pages_used_bytes") <= 16 << 10);
        assert!(stat(&engine, "segments_disk") <= 1);
        assert_eq!(stat(&engine, "index_buckets"), 4);
        assert_eq!(stat(&engine, "records_moved"), compacted, "nothing was looked at");
        let found = host.wait(engine.get(KS, b"new")).unwrap();
        assert_eq!(found.is_some(), others);
        host.wait(engine.close()).unwrap();
        drop(engine);
        let engine = HybridLogEngine::open(&host, config()).unwrap();
        assert_eq!(host.wait(engine.get(KS, b"new")).unwrap().is_some(), others);
        assert_eq!(host.wait(engine.get(KeyspaceId(1), &1_u64.to_be_bytes())).unwrap(), None);
        assert_eq!(host.wait(engine.keyspace_len(KS)).unwrap().entries, u64::from(others));
    }
}

/// Recovery finds the put, so the log must also tell of the removal.
#[test]
fn a_key_that_compaction_found_expired_does_not_return_after_a_crash() {
    use crate::support::{config, stat};

    let config = HybridLogConfig { segment_bytes: 64 << 20, checkpoint_bytes: 1 << 30, ..config() };
    let machine = SimMachine::new(9);
    let host = machine.host();
    let engine = HybridLogEngine::open(&host, config.clone()).unwrap();
    let write_others = || {
        for n in 0..1000_u32 {
            host.wait(engine.put(KS, &n.to_le_bytes(), &[7; 300], None, &OS)).unwrap();
        }
        host.settle();
    };
    let now = host.env.clock.now();
    host.wait(engine.put(KS, b"lease", b"held", Some(now.plus(1000)), &OS)).unwrap();
    write_others();
    machine.clock().set_wall(now.plus(2000));
    write_others();
    assert!(stat(&engine, "pages_compacted") > 0);
    assert_eq!(host.wait(engine.get(KS, b"lease")).unwrap(), None);
    host.wait(engine.put(KS, b"durable", b"write", None, &OS)).unwrap();
    drop(engine);
    let machine = machine.crash(CrashMode::ProcessKill);
    machine.clock().set_wall(now);
    let host = machine.host();
    let engine = HybridLogEngine::open(&host, config).unwrap();
    assert_eq!(host.wait(engine.get(KS, b"lease")).unwrap(), None);
}
