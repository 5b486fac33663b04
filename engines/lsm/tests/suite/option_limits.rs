//! Options at their largest and smallest values.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::time::Duration;

use ferrokit_engine::{Durability, KeyspaceId, KvEngine, KvEngineExt, UnixMillis, WriteOptions};
use ferrokit_lsm::{CompactionStyle, FilterKind, LsmConfig, LsmEngine};
use ferrokit_storage::sim::SimMachine;

const KS: KeyspaceId = KeyspaceId::DEFAULT;
const OS: WriteOptions = WriteOptions::with_durability(Durability::Os);

/// A small tree with one option at its limit.
fn run(name: &str, change: impl Fn(&mut LsmConfig)) {
    let mut config = LsmConfig {
        memtable_bytes: 16 << 10,
        file_bytes: 16 << 10,
        level0_compact_files: 2,
        ..LsmConfig::new("data")
    };
    change(&mut config);
    config.validate().unwrap_or_else(|error| panic!("{name}: {error}"));
    let machine = SimMachine::new(71);
    for round in 0..2_u8 {
        let host = machine.host();
        let engine = LsmEngine::open(&host, config.clone()).unwrap();
        let expire_at = host.env.clock.now().plus(1 << 40);
        for n in 0..1500_u32 {
            let expire_at = (n % 3 == 0).then_some(expire_at);
            let key = (n * 7 % 1500).to_be_bytes();
            host.wait(engine.put(KS, &key, &[round; 60], expire_at, &OS)).unwrap();
        }
        machine.clock().advance(Duration::from_secs(1));
        host.settle();
        for n in 0..1500_u32 {
            let found = host.wait(engine.get(KS, &n.to_be_bytes())).unwrap();
            assert_eq!(found, Some(vec![round; 60]), "{name}: {n}");
        }
        engine.stats();
        host.wait(engine.close()).unwrap();
    }
}

#[test]
fn every_option_works_at_its_limits() {
    let tiered = |config: &mut LsmConfig| {
        config.compaction = CompactionStyle::Tiered;
        config.runs_max = 2;
    };
    run("memory, least", |it| {
        it.memory_bytes = 16 << 10;
        it.memtable_bytes = 1 << 10;
        it.file_bytes = 1 << 10;
    });
    run("memory", |it| it.memory_bytes = u64::MAX);
    run("sealed_memtables", |it| it.sealed_memtables_max = usize::MAX);
    run("sealed_memtables, least", |it| it.sealed_memtables_max = 1);
    run("block", |it| it.block_bytes = 16 << 20);
    run("block, least", |it| it.block_bytes = 64);
    run("filter_bits", |it| it.filter_bits_per_key = 64);
    run("filter_bits of ribbons", |it| {
        it.filter = FilterKind::Ribbon;
        it.filter_bits_per_key = 64;
    });
    run("filter_bits of ribbons, least", |it| {
        it.filter = FilterKind::Ribbon;
        it.filter_bits_per_key = 1;
    });
    run("filter_bits, least", |it| it.filter_bits_per_key = 0);
    run("index_split", |it| it.index_split_bytes = usize::MAX);
    run("index_split, least", |it| it.index_split_bytes = 256);
    run("compaction_jobs", |it| it.compaction_jobs = 64);
    run("level0", |it| {
        it.level0_compact_files = usize::MAX - 1;
        it.level0_slow_files = usize::MAX;
        it.level0_stop_files = usize::MAX;
    });
    run("level0, least", |it| {
        it.level0_compact_files = 1;
        it.level0_slow_files = 1;
        it.level0_stop_files = 2;
    });
    run("level_base", |it| it.level_base_bytes = u64::MAX);
    run("level_base, least", |it| it.level_base_bytes = 1024);
    run("level_multiplier", |it| it.level_multiplier = 100);
    run("level_multiplier, least", |it| it.level_multiplier = 2);
    run("runs_space", |it| {
        tiered(it);
        it.runs_space_percent = u64::MAX;
    });
    run("runs_space, least", |it| {
        tiered(it);
        it.runs_space_percent = 1;
    });
    run("delete_age", |it| it.delete_age = Duration::MAX);
    run("delete_age, least", |it| it.delete_age = Duration::from_nanos(1));
    run("background_rate", |it| it.background_bytes_per_s = u64::MAX);
    run("file", |it| it.file_bytes = u64::MAX);
    run("file, least", |it| it.file_bytes = 1024);
    run("log_buffer", |it| it.log_buffer_bytes = 1 << 30);
    run("log_buffer, least", |it| it.log_buffer_bytes = 4096);
    run("log_segment, least", |it| it.log_segment_bytes = 4096);
    run("value_log", |it| it.value_log_bytes = usize::MAX);
    run("value_log, least", |it| it.value_log_bytes = 32);
    run("value_max", |it| it.value_bytes_max = 60);
    run("expiry_queue", |it| (it.expiry_queue, it.exact_len) = (1 << 24, true));
    run("expiry_queue, least", |it| (it.expiry_queue, it.exact_len) = (1, true));
}

/// Entries with the latest possible expiry.
#[test]
fn the_latest_possible_expiry_works() {
    let machine = SimMachine::new(72);
    let host = machine.host();
    let config = LsmConfig { exact_len: true, ..LsmConfig::new("data") };
    let engine = LsmEngine::open(&host, config.clone()).unwrap();
    for (key, at) in [(b"a", u64::MAX), (b"b", u64::MAX - 1), (b"c", 0), (b"d", 1)] {
        host.wait(engine.put(KS, key, b"v", Some(UnixMillis(at)), &OS)).unwrap();
    }
    host.settle();
    assert_eq!(host.wait(engine.keyspace_len(KS)).unwrap().entries, 2);
    host.wait(engine.close()).unwrap();
    drop(engine);
    let engine = LsmEngine::open(&host, config).unwrap();
    for (key, is_there) in [(b"a", true), (b"b", true), (b"c", false), (b"d", false)] {
        assert_eq!(host.wait(engine.get(KS, key)).unwrap().is_some(), is_there, "{key:?}");
    }
}
