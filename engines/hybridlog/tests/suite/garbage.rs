//! The disk stays near the size of the live data, however the garbage comes about.

#![expect(clippy::unwrap_used, reason = "a test")]

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use ferrokit_engine::{KvEngine, KvEngineExt, WriteBatch};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine};
use ferrokit_storage::Host;
use ferrokit_storage::sim::{CrashMode, SimMachine};

use crate::support::{KS, MEMORY, OS, PAGE, config, stat};

const VALUE: [u8; 1000] = [7; 1000];
/// With its key and its header.
const RECORD_BYTES: u64 = 1032;

fn open(host: &Host, garbage_percent: u32) -> Arc<HybridLogEngine> {
    HybridLogEngine::open(host, HybridLogConfig { garbage_percent, ..config() }).unwrap()
}

fn put(host: &Host, engine: &HybridLogEngine, keys: Range<u64>, value: &[u8]) {
    for key in keys {
        host.wait(engine.put(KS, &key.to_be_bytes(), value, None, &MEMORY)).unwrap();
    }
}

fn delete(host: &Host, engine: &HybridLogEngine, keys: impl Iterator<Item = u64>) {
    let mut batch = WriteBatch::new();
    for key in keys {
        batch.delete(KS, &key.to_be_bytes());
    }
    host.wait(engine.write(&batch, &OS)).unwrap();
}

#[track_caller]
fn assert_near(engine: &HybridLogEngine, live_bytes: u64) {
    let bound = live_bytes * 5 / 2 + 2 * config().segment_bytes + 4 * PAGE;
    let bytes = stat(engine, "disk_bytes");
    assert!(bytes <= bound, "{bytes} bytes on disk for {live_bytes} live ones");
}

/// The job runs only while the writer waits for it.
#[test]
fn a_queue_larger_than_memory_levels_off_under_full_load() {
    let host = SimMachine::new(1).host();
    let engine = open(&host, 50);
    for first in (0..12_000).step_by(10) {
        put(&host, &engine, first..first + 10, &VALUE);
        if first >= 1500 {
            delete(&host, &engine, first - 1500..first - 1490);
        }
        assert_near(&engine, 1500 * RECORD_BYTES);
    }
    assert!(stat(&engine, "records_moved") < 1500, "a queue's oldest pages are dead");
}

#[test]
fn scattered_deletes_are_collected_after_the_load_has_stopped() {
    let host = SimMachine::new(2).host();
    let engine = open(&host, 50);
    put(&host, &engine, 0..1000, &VALUE);
    host.settle();
    assert_eq!(stat(&engine, "pages_compacted"), 0, "live data stays where it is");
    delete(&host, &engine, (0..1000).filter(|key| key % 5 != 0));
    host.settle();
    assert_near(&engine, 200 * RECORD_BYTES);
    for key in (0..1000_u64).step_by(5) {
        assert_eq!(host.wait(engine.get(KS, &key.to_be_bytes())).unwrap().unwrap(), VALUE);
    }
}

#[test]
fn blind_overwrites_with_short_values_are_collected() {
    let host = SimMachine::new(3).host();
    let engine = open(&host, 50);
    put(&host, &engine, 0..1000, &VALUE);
    put(&host, &engine, 0..1000, b"v");
    host.settle();
    assert_near(&engine, 1000 * 32 + config().memory_bytes / 2);
}

#[test]
fn values_that_shrank_in_place_give_their_room_back() {
    let host = SimMachine::new(4).host();
    let engine = open(&host, 50);
    for key in 0..1000 {
        put(&host, &engine, key..key + 1, &VALUE);
        put(&host, &engine, key..key + 1, &VALUE[..260]);
    }
    host.settle();
    assert_near(&engine, 1000 * 288);
}

#[test]
fn a_few_deletes_of_long_values_are_collected() {
    let host = SimMachine::new(5).host();
    let engine = open(&host, 50);
    put(&host, &engine, 0..20, &[7; 50_000]);
    host.settle();
    delete(&host, &engine, 2..20);
    host.settle();
    assert_near(&engine, 2 * 53_000);
    assert_eq!(host.wait(engine.get(KS, &1_u64.to_be_bytes())).unwrap().unwrap(), [7; 50_000]);
}

#[test]
fn garbage_from_before_an_opening_is_collected_without_a_write() {
    for is_closed in [true, false] {
        let machine = SimMachine::new(6);
        let host = machine.host();
        let engine = open(&host, 99);
        put(&host, &engine, 0..1000, &VALUE);
        host.wait(engine.as_checkpoint().unwrap().checkpoint("backup")).unwrap();
        delete(&host, &engine, 100..1000);
        if is_closed {
            host.wait(engine.close()).unwrap();
        }
        let host = machine.crash(CrashMode::ProcessKill).host();
        let engine = open(&host, 50);
        assert!(stat(&engine, "disk_bytes") > 900 * RECORD_BYTES);
        host.settle();
        assert_near(&engine, 100 * RECORD_BYTES);
    }
}

/// The counts of expiries reach only 49 days ahead.
#[test]
fn records_that_expire_after_months_are_collected() {
    let machine = SimMachine::new(7);
    let host = machine.host();
    let engine = open(&host, 50);
    let lifetime = Duration::from_secs(100 * 24 * 3600);
    let expire_at = Some(host.env.clock.now().plus(lifetime.as_millis() as u64));
    for key in 0..1000_u64 {
        host.wait(engine.put(KS, &key.to_be_bytes(), &VALUE, expire_at, &MEMORY)).unwrap();
    }
    machine.clock().advance(2 * lifetime);
    put(&host, &engine, 1000..1010, &VALUE);
    host.settle();
    assert_near(&engine, 10 * RECORD_BYTES);
}
