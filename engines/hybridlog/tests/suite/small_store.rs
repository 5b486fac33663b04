//! A store of 16 MB with the default options: its files follow its size, not the options.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;

use ferrokit_conformance::Rng;
use ferrokit_engine::{ErrorKind, KvEngine, KvEngineExt, Result, WriteBatch};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine};
use ferrokit_storage::Host;
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::support::{KS, OS, stat};

const KEYS: usize = 16_000;
const VALUE_BYTES: usize = 992;
const BATCH: usize = 100;

fn open(host: &Host) -> Arc<HybridLogEngine> {
    let config = HybridLogConfig { directory: "data".to_owned(), ..HybridLogConfig::default() };
    HybridLogEngine::open(host, config).unwrap()
}

fn put(host: &Host, engine: &HybridLogEngine, keys: &[usize], byte: u8) -> Result<()> {
    let mut batch = WriteBatch::new();
    for key in keys {
        batch.put(KS, &key.to_le_bytes(), &[byte; VALUE_BYTES], None);
    }
    host.wait(engine.write(&batch, &OS)).map(drop)
}

/// Puts the keys from 0 to `end`, until a put is refused. Returns how many there are.
fn load(host: &Host, engine: &HybridLogEngine, end: usize) -> usize {
    for first in (0..end).step_by(BATCH) {
        if let Err(error) = put(host, engine, &Vec::from_iter(first..first + BATCH), 0) {
            assert_eq!(error.kind(), ErrorKind::OutOfSpace);
            return first;
        }
        host.settle();
    }
    end
}

#[test]
fn steady_overwrites_stay_within_100_mb_of_disk() {
    let machine = SimMachine::new(1);
    let host = machine.host();
    let engine = open(&host);
    load(&host, &engine, KEYS);
    let mut bytes = vec![0; KEYS];
    let mut rng = Rng::new(1);
    let mut peak = 0;
    for turn in 0..10 * KEYS / BATCH {
        let keys: Vec<_> = (0..BATCH).map(|_| rng.below(KEYS)).collect();
        put(&host, &engine, &keys, turn as u8).unwrap();
        keys.iter().for_each(|key| bytes[*key] = turn as u8);
        while host.background.step() {
            peak = peak.max(machine.used_bytes());
        }
    }
    assert!(peak <= 100_000_000, "{peak} bytes");
    let checkpoints = stat(&engine, "checkpoints");
    assert!(checkpoints <= 8, "{checkpoints} checkpoints");
    drop(engine);
    let host = machine.crash(CrashMode::ProcessKill).host();
    let engine = open(&host);
    for (key, byte) in bytes.into_iter().enumerate() {
        let value = host.wait(engine.get(KS, &key.to_le_bytes())).unwrap();
        assert_eq!(value.unwrap(), [byte; VALUE_BYTES]);
    }
}

#[test]
fn a_load_of_new_keys_takes_no_early_checkpoint() {
    let host = SimMachine::new(2).host();
    let engine = open(&host);
    load(&host, &engine, 4 * KEYS);
    assert_eq!(stat(&engine, "checkpoints"), 0);
}

/// The margins of the reserve are less than a page here.
#[test]
fn deletes_give_room_on_a_small_device() {
    for capacity_bytes in [40 << 20, 70 << 20] {
        let machine = SimMachine::new(3);
        machine.set_capacity_bytes(capacity_bytes);
        let host = machine.host();
        let engine = open(&host);
        let keys = load(&host, &engine, 10 * KEYS);
        assert!(keys > KEYS / 2, "{keys} keys");
        for key in keys / 2..keys {
            host.wait(engine.delete(KS, &key.to_le_bytes(), &OS)).unwrap();
        }
        let has_room = (0..20).any(|_| {
            host.settle();
            put(&host, &engine, &[keys], 1).is_ok()
        });
        assert!(has_room, "{capacity_bytes} bytes, {keys} keys: {:?}", engine.stats());
    }
}
