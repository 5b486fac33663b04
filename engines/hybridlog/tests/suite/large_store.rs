//! A store that is much larger than its memory bounds the work of a recovery, and its memory.

#![expect(clippy::unwrap_used, reason = "a test")]

use std::ops::Range;

use ferrokit_engine::{KvEngine, KvEngineExt, WriteOptions};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine};
use ferrokit_storage::Host;
use ferrokit_storage::sim::SimMachine;

use crate::support::{self, KS, MEMORY, OS, PAGE, stat};

const MIB: u64 = 1 << 20;

fn config(memory_bytes: u64) -> HybridLogConfig {
    HybridLogConfig {
        directory: "data".to_owned(),
        memory_bytes,
        page_bytes: 64 << 10,
        segment_bytes: MIB,
        log_segment_bytes: MIB,
        mapped_bytes: 0,
        ..HybridLogConfig::default()
    }
}

fn put(
    host: &Host,
    engine: &HybridLogEngine,
    keys: Range<u64>,
    value: &[u8],
    options: &WriteOptions,
) {
    for key in keys {
        host.wait(engine.put(KS, &key.to_be_bytes(), value, None, options)).unwrap();
    }
}

#[test]
fn an_opening_loads_few_pages() {
    let host = SimMachine::new(1).host();
    let engine = HybridLogEngine::open(&host, config(3 * MIB)).unwrap();
    put(&host, &engine, 0..3500, &[7; 8000], &MEMORY);
    host.wait(engine.close()).unwrap();
    drop(engine);
    let engine = HybridLogEngine::open(&host, config(3 * MIB)).unwrap();
    assert_eq!(stat(&engine, "pages_in_memory"), 17);
    assert!(host.wait(engine.get(KS, &3000_u64.to_be_bytes())).unwrap().is_some());
}

#[test]
fn short_records_shorten_the_interval_of_checkpoints() {
    for (value_bytes, checkpoints) in [(100, 1), (1000, 0)] {
        let host = SimMachine::new(1).host();
        let config = HybridLogConfig { checkpoint_bytes: 32 * MIB, ..config(8 * MIB) };
        let engine = HybridLogEngine::open(&host, config).unwrap();
        put(&host, &engine, 0..1000, &[7; 8000], &MEMORY);
        put(&host, &engine, 1000..25 * MIB / value_bytes, &vec![7; value_bytes as usize], &OS);
        host.settle();
        assert_eq!(stat(&engine, "checkpoints"), checkpoints, "values of {value_bytes} bytes");
    }
}

/// The job runs only while the writer waits for it.
#[test]
fn beside_a_large_index_the_pages_shrink_and_a_checkpoint_keeps_pace() {
    let host = SimMachine::new(1).host();
    let config = HybridLogConfig {
        index_bytes: 32 * MIB,
        page_bytes: 256 << 10,
        checkpoint_bytes: MIB,
        ..config(32 * MIB)
    };
    let engine = HybridLogEngine::open(&host, config).unwrap();
    put(&host, &engine, 0..1, b"first", &OS);
    engine.set_tier_limits(engine.tier_limits().unwrap()).unwrap();
    host.settle();
    put(&host, &engine, 0..1400, &[7; 8000], &OS);
    assert!(stat(&engine, "pages_used_bytes") <= 4 * MIB);
    assert!(stat(&engine, "checkpoints") > 0);
}

/// With pages this small, the expiry index takes a 40th of the data.
#[test]
fn the_read_cache_yields_to_indexes_that_grow_with_the_data_and_an_excess_is_shown() {
    const BUDGET: u64 = 64 * PAGE;
    let host = SimMachine::new(1).host();
    let config = HybridLogConfig {
        memory_bytes: BUDGET,
        read_cache_percent: 50,
        index_bytes_max: 8 * PAGE,
        ..support::config()
    };
    let engine = HybridLogEngine::open(&host, config).unwrap();
    let tomorrow = Some(host.env.clock.now().plus(86_400_000));
    let grow_and_read = |keys: Range<u64>| {
        for key in keys.clone() {
            host.wait(engine.put(KS, &key.to_be_bytes(), &[7; 1900], tomorrow, &MEMORY)).unwrap();
        }
        host.settle();
        for key in keys.take(200) {
            assert!(host.wait(engine.get(KS, &key.to_be_bytes())).unwrap().is_some());
        }
        host.settle();
        let parts = ["read_cache_bytes", "pages_used_bytes", "index_bytes", "expiry_index_bytes"];
        (parts.map(|name| stat(&engine, name)), stat(&engine, "memory_excess_bytes"))
    };
    let (parts, excess) = grow_and_read(0..300);
    assert!(parts[0] > BUDGET * 2 / 5 && excess == 0, "{parts:?}, {excess}");
    let (parts, excess) = grow_and_read(300..1800);
    assert!(parts.iter().sum::<u64>() <= BUDGET && excess == 0, "{parts:?}, {excess}");
    let (parts, excess) = grow_and_read(1800..5000);
    assert!(parts[0] < BUDGET / 6 && excess > BUDGET / 4, "{parts:?}, {excess}");
}
