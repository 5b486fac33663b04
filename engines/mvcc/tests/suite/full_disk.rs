//! On a full device, deletes and clears give room, also after a restart.

use std::sync::Arc;

use ferrokit_engine::{ErrorKind, KeyspaceId, KvEngine, KvEngineExt, WriteOptions};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine};
use ferrokit_mvcc::{Mvcc, MvccOptions};
use ferrokit_storage::Host;
use ferrokit_storage::sim::{CrashMode, SimMachine};

const KS: KeyspaceId = KeyspaceId::DEFAULT;

fn open(host: &Host) -> Arc<dyn KvEngine> {
    let config = HybridLogConfig {
        directory: "data".to_owned(),
        memory_bytes: 1 << 20,
        page_bytes: 16 << 10,
        segment_bytes: 128 << 10,
        keyspaces: 8,
        ..HybridLogConfig::default()
    };
    Mvcc::new(HybridLogEngine::open(host, config).unwrap(), MvccOptions::default()).unwrap()
}

#[test]
fn deletes_and_clears_work_on_a_full_device() {
    for is_restarted in [false, true] {
        let mut machine = SimMachine::new(1);
        machine.set_capacity_bytes(4 << 20);
        let mut host = machine.host();
        let options = WriteOptions::default();
        let mut engine = open(&host);
        let set = |n: u32| host.wait(engine.set(KS, &n.to_le_bytes(), &[7; 2000])).err();
        assert_eq!((0..10_000).find_map(set).unwrap().kind(), ErrorKind::OutOfSpace);
        if is_restarted {
            drop(engine);
            machine = machine.crash(CrashMode::ProcessKill);
            host = machine.host();
            engine = open(&host);
        }
        let snapshot = host.wait(engine.as_snapshots().unwrap().snapshot()).unwrap();
        host.wait(engine.delete(KS, &2_u32.to_le_bytes(), &options)).unwrap();
        let seen = host.wait(snapshot.get_with(
            KS,
            &2_u32.to_le_bytes(),
            &Default::default(),
            &mut |_| {},
        ));
        assert_eq!(seen.unwrap().found, 1);
        drop(snapshot);

        host.wait(engine.delete(KS, &0_u32.to_le_bytes(), &options)).unwrap();
        host.wait(engine.clear_keyspace(KS, &options)).unwrap();
        host.wait(engine.set(KS, b"after", b"v")).unwrap();
        drop(engine);
        let host = machine.crash(CrashMode::ProcessKill).host();
        let engine = open(&host);
        assert_eq!(host.wait(engine.get(KS, &1_u32.to_le_bytes())).unwrap(), None);
        assert_eq!(host.wait(engine.get(KS, b"after")).unwrap().unwrap(), b"v");
    }
}
