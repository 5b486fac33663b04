//! A store of 16 MB with the default options: its files follow its size, not the options.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;
use std::time::Duration;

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
fn a_busy_journal_reuses_its_files_and_gives_them_up_when_it_rests() {
    // A batch has 100 kB, so these are 100 MB/s and 1 MB/s.
    for (pause_ms, is_busy) in [(1, true), (100, false)] {
        let machine = SimMachine::new(3);
        let host = machine.host();
        let engine = open(&host);
        let spares = || {
            let files = host.fs.list("data/log").unwrap();
            files.iter().filter(|file| file.name.starts_with("spare-")).count()
        };
        let keys = Vec::from_iter(0..BATCH);
        let mut spares_max = 0;
        for turn in 0.. {
            put(&host, &engine, &keys, turn as u8).unwrap();
            machine.clock().advance(Duration::from_millis(pause_ms));
            host.settle();
            spares_max = spares_max.max(spares());
            let has_run_long = turn > if is_busy { 3000 } else { 800 };
            if has_run_long && spares() == spares_max || turn > 5000 {
                break;
            }
        }
        assert_eq!(spares() > 2, is_busy, "{} spare files, {spares_max} at most", spares());

        // Too few bytes to use up a spare file, but enough to wake the job.
        for turn in 0..3 {
            machine.clock().advance(Duration::from_secs(10));
            let keys = Vec::from_iter((turn + 1) * 1000..(turn + 2) * 1000);
            put(&host, &engine, &keys, 0).unwrap();
            host.settle();
        }
        assert!(spares() <= 2, "{} spare files", spares());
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
