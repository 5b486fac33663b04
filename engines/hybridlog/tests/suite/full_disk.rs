//! A device that is full: reads and removals go on, the store opens, and what is removed gives
//! room.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use crate::support::{KS, MEMORY, OS, config, stat};
use ferrokit_conformance::effort;
use ferrokit_engine::{ErrorKind, KvEngine, KvEngineExt};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine};
use ferrokit_storage::Host;
use ferrokit_storage::sim::{CrashMode, FaultKind, FaultPlan, OpKind, SimMachine};

const CAPACITY_BYTES: u64 = 8 << 20;
const VALUE_BYTES: usize = 1500;

fn key(n: u64) -> Vec<u8> {
    format!("key:{n:06}").into_bytes()
}

/// Writes until the device is full; how many keys there are.
fn fill(host: &Host, engine: &Arc<HybridLogEngine>) -> u64 {
    for n in 0.. {
        match host.wait(engine.put(KS, &key(n), &[n as u8; VALUE_BYTES], None, &OS)) {
            Ok(_) => {}
            Err(error) => {
                assert_eq!(error.kind(), ErrorKind::OutOfSpace, "{error}");
                return n;
            }
        }
    }
    unreachable!("the device takes no end")
}

fn check(host: &Host, engine: &Arc<HybridLogEngine>, keys: Range<u64>) {
    for n in keys {
        let found = host.wait(engine.get(KS, &key(n))).unwrap();
        assert_eq!(found, Some(vec![n as u8; VALUE_BYTES]), "key {n}");
    }
}

/// Whether writes succeed again, once the job has had its time.
fn takes_writes(host: &Host, engine: &Arc<HybridLogEngine>) -> bool {
    (0..20).any(|_| {
        host.settle();
        host.wait(engine.put(KS, b"after", b"v", None, &OS)).is_ok()
    })
}

#[test]
fn reads_and_an_opening_need_no_room() {
    let machine = SimMachine::new(1);
    machine.set_capacity_bytes(CAPACITY_BYTES);
    let host = machine.host();
    let engine = HybridLogEngine::open(&host, config()).unwrap();
    let keys = fill(&host, &engine);
    assert!(keys > 300, "{keys} keys fill the device");
    check(&host, &engine, 0..keys);
    drop(engine);
    let machine = machine.crash(CrashMode::ProcessKill);
    let host = machine.host();
    let engine = HybridLogEngine::open(&host, config()).unwrap();
    check(&host, &engine, 0..keys);
    let refused = host.wait(engine.get(KS, &key(keys))).unwrap();
    assert_eq!(refused, None, "what was refused took effect later");
}

#[test]
fn a_clear_gives_room() {
    let machine = SimMachine::new(2);
    machine.set_capacity_bytes(CAPACITY_BYTES);
    let host = machine.host();
    let engine = HybridLogEngine::open(&host, config()).unwrap();
    fill(&host, &engine);
    machine.clock().advance(Duration::from_secs(60));
    host.wait(engine.clear_keyspace(KS, &OS)).unwrap();
    host.wait(engine.put(KS, b"at once", b"v", None, &OS)).unwrap();
    host.settle();
    assert!(machine.used_bytes() < CAPACITY_BYTES / 2, "{}", machine.used_bytes());
}

#[test]
fn a_clear_gives_room_although_its_checkpoint_fails_once() {
    let machine = SimMachine::new(3);
    machine.set_capacity_bytes(CAPACITY_BYTES);
    let host = machine.host();
    let engine = HybridLogEngine::open(&host, config()).unwrap();
    fill(&host, &engine);
    machine.set_faults(FaultPlan::new().on(OpKind::Create, "checkpoint-", FaultKind::Error, 1));
    host.wait(engine.clear_keyspace(KS, &OS)).unwrap();
    host.settle();
    machine.clock().advance(Duration::from_secs(2));
    assert!(takes_writes(&host, &engine));
    assert!(fill(&host, &engine) > 300);
}

#[test]
fn deletes_of_old_keys_give_room() {
    deletes_give_room(config(), |keys| (0..keys - keys / 10, keys - keys / 10..keys));
}

/// Compaction has to copy whole segments of live records before it reaches any garbage.
#[test]
fn deletes_of_new_keys_give_room() {
    let config = HybridLogConfig { segment_bytes: 512 << 10, ..config() };
    deletes_give_room(config, |keys| (keys / 2..keys, 0..keys / 2));
}

#[test]
fn deletes_give_room_in_a_store_smaller_than_a_segment() {
    let config = HybridLogConfig {
        segment_bytes: 64 << 20,
        page_bytes: 16 << 10,
        memory_bytes: 1 << 20,
        ..config()
    };
    deletes_give_room(config, |keys| (keys / 2..keys, 0..keys / 2));
}

/// `split` divides the keys that fill the device into deleted and kept ones.
fn deletes_give_room(config: HybridLogConfig, split: fn(u64) -> (Range<u64>, Range<u64>)) {
    let config = || config.clone();
    for seed in (0..16).step_by(effort(6, 1)) {
        // So that it is full at another moment each time.
        let capacity_bytes = CAPACITY_BYTES - seed * 123_456;
        let machine = SimMachine::new(seed);
        machine.set_capacity_bytes(capacity_bytes);
        let host = machine.host();
        let engine = HybridLogEngine::open(&host, config()).unwrap();
        let keys = fill(&host, &engine);
        let (deleted, kept) = split(keys);
        for n in deleted.clone() {
            let deleted = host.wait(engine.delete(KS, &key(n), &OS.reporting_existed()));
            deleted.unwrap_or_else(|error| panic!("seed {seed}, delete {n} of {keys}: {error}"));
        }
        let has_room = takes_writes(&host, &engine);
        assert!(
            has_room,
            "seed {seed}, {keys} keys, {} bytes: {:?}",
            machine.used_bytes(),
            engine.stats()
        );
        check(&host, &engine, kept.clone());
        drop(engine);
        let machine = machine.crash(CrashMode::ProcessKill);
        let host = machine.host();
        let engine = HybridLogEngine::open(&host, config()).unwrap();
        check(&host, &engine, kept);
        assert_eq!(host.wait(engine.get(KS, &key(deleted.start))).unwrap(), None);
    }
}

/// All is in memory, and a checkpoint is due only when the log is longer than the device.
fn config_with_late_checkpoints() -> HybridLogConfig {
    HybridLogConfig {
        memory_bytes: 4 << 20,
        segment_bytes: 1 << 20,
        checkpoint_bytes: 1 << 30,
        log_segment_bytes: 1 << 20,
        ..config()
    }
}

/// Jobs run where a caller waits, and few of these writes do.
fn let_the_job_run(host: &Host, write: u64) {
    if write.is_multiple_of(10) {
        host.settle();
    }
}

#[test]
fn a_log_that_fills_the_device_gives_way_to_writes() {
    let machine = SimMachine::new(4);
    machine.set_capacity_bytes(CAPACITY_BYTES);
    let host = machine.host();
    let engine = HybridLogEngine::open(&host, config_with_late_checkpoints()).unwrap();
    // Ten times what the device holds.
    for n in 0..50_000 {
        let value = [(n / 500) as u8; VALUE_BYTES];
        let written = host.wait(engine.put(KS, &key(n % 500), &value, None, &OS));
        written.unwrap_or_else(|error| panic!("write {n}: {error}; {:?}", engine.stats()));
        let_the_job_run(&host, n);
    }
    let checkpoints = stat(&engine, "checkpoints");
    assert!(checkpoints < 100, "{checkpoints} checkpoints");
}

#[test]
fn room_that_others_give_back_is_used() {
    let machine = SimMachine::new(5);
    machine.set_capacity_bytes(CAPACITY_BYTES);
    let host = machine.host();
    let engine = HybridLogEngine::open(&host, config_with_late_checkpoints()).unwrap();
    let write = |round: u64, n: u64| {
        let value = [round as u8; VALUE_BYTES];
        let written = host.wait(engine.put(KS, &key(n % 500), &value, None, &OS));
        let_the_job_run(&host, n);
        written
    };
    for round in 0..10 {
        for n in 0..2000 {
            write(round, n).unwrap_or_else(|error| panic!("round {round}, write {n}: {error}"));
        }
        // Others take all there is.
        machine.set_capacity_bytes(machine.used_bytes());
        for n in 0..3000 {
            if let Err(error) = write(round, n) {
                assert_eq!(error.kind(), ErrorKind::OutOfSpace, "{error}");
            }
        }
        machine.set_capacity_bytes(CAPACITY_BYTES);
        assert!(takes_writes(&host, &engine), "round {round}: {:?}", engine.stats());
    }
    let checkpoints = stat(&engine, "checkpoints");
    assert!(checkpoints < 200, "{checkpoints} checkpoints");
}

/// No run of the process writes as much as makes a checkpoint due.
#[test]
fn the_log_of_a_store_that_is_often_killed_stays_short() {
    let mut machine = SimMachine::new(6);
    for _ in 0..100 {
        let host = machine.host();
        let engine = HybridLogEngine::open(&host, config()).unwrap();
        for _ in 0..20 {
            host.wait(engine.put(KS, b"key", &[7; VALUE_BYTES], None, &OS)).unwrap();
        }
        host.settle();
        assert!(stat(&engine, "log_segments") <= 4, "{:?}", engine.stats());
        drop(engine);
        machine = machine.crash(CrashMode::ProcessKill);
    }
}

#[test]
fn refused_puts_leave_the_reserve_alone() {
    let machine = SimMachine::new(7);
    machine.set_capacity_bytes(CAPACITY_BYTES);
    let host = machine.host();
    let engine = HybridLogEngine::open(&host, config()).unwrap();
    let keys = fill(&host, &engine);
    for n in keys..keys + 2000 {
        let _ = host.wait(engine.put(KS, &key(n), &[7; VALUE_BYTES], None, &MEMORY));
        let_the_job_run(&host, n);
    }
    for n in 0..keys / 2 {
        host.wait(engine.delete(KS, &key(n), &OS.reporting_existed())).unwrap();
    }
    assert!(takes_writes(&host, &engine), "{:?}", engine.stats());
}

/// The default sizes on a device of 320 MiB, all divided by 64. The process is killed again and
/// again, and at times others take all free space. Only then may a put be refused, and a delete
/// never.
#[test]
fn a_small_device_stays_usable_through_kills_and_shortages() {
    const SMALL_DEVICE_BYTES: u64 = 5 << 20;
    let config = HybridLogConfig {
        memory_bytes: 16 << 20,
        page_bytes: 64 << 10,
        checkpoint_bytes: 4 << 20,
        garbage_percent: 50,
        ..config_with_late_checkpoints()
    };
    // With seed 1, the garbage that a replay brings back needs its place in the reserve.
    for seed in effort(1..2, 0..4) {
        let mut machine = SimMachine::new(seed);
        let mut lengths = [None; 400];
        let random = machine.host().env.random;
        let below = |bound: u64| random.next_u64() % bound;
        for run in 0..40 {
            let host = machine.host();
            let engine = HybridLogEngine::open(&host, config.clone()).unwrap();
            for (n, length) in (0..).zip(lengths) {
                let found = host.wait(engine.get(KS, &key(n))).unwrap();
                assert_eq!(found.map(|it| it.len()), length, "seed {seed}, run {run}, key {n}");
            }
            for _ in 0..2 {
                let is_taken = run > 0 && below(3) == 0;
                let capacity = if is_taken { machine.used_bytes() } else { SMALL_DEVICE_BYTES };
                machine.set_capacity_bytes(capacity);
                let is_usable = is_taken || takes_writes(&host, &engine);
                assert!(is_usable, "seed {seed}, run {run}: {:?}", engine.stats());
                for write in 0..below(1500) {
                    let n = below(400);
                    let longest = if below(8) == 0 { 15_000 } else { 500 };
                    let length = (below(8) != 0).then(|| below(longest) as usize);
                    let written = match length {
                        Some(len) => host.wait(engine.put(KS, &key(n), &vec![7; len], None, &OS)),
                        None => host.wait(engine.delete(KS, &key(n), &OS.reporting_existed())),
                    };
                    match written {
                        Ok(_) => lengths[n as usize] = length,
                        Err(error) => assert!(
                            is_taken && length.is_some() && error.kind() == ErrorKind::OutOfSpace,
                            "seed {seed}, run {run}, {length:?}: {error}; {:?}",
                            engine.stats()
                        ),
                    }
                    let_the_job_run(&host, write);
                }
            }
            drop(engine);
            machine = machine.crash(CrashMode::ProcessKill);
        }
    }
}
