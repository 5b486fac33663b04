//! Lookups that the locator leads to their records, past the index.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

use std::sync::Arc;

use ferrokit_engine::{
    Checkpoint, Direction, Entry, KeyRange, KeyspaceId, KvEngine, KvEngineExt, ReadOptions,
    Snapshots,
};
use ferrokit_lsm::{LsmConfig, LsmEngine};
use ferrokit_storage::Host;
use ferrokit_storage::sim::SimMachine;

const KS: KeyspaceId = KeyspaceId::DEFAULT;
const KEYS: u32 = 2000;

/// Its tables have short blocks and an index of two levels.
fn open(host: &Host, directory: &str, memory_bytes: u64) -> Arc<LsmEngine> {
    let config = LsmConfig {
        memory_bytes,
        memtable_bytes: memory_bytes as usize / 4,
        block_bytes: 256,
        index_split_bytes: 1024,
        ..LsmConfig::new(directory)
    };
    LsmEngine::open(host, config).unwrap()
}

fn value(key: u32, round: u8) -> Vec<u8> {
    [&key.to_be_bytes()[..], &[round; 40]].concat()
}

fn put(host: &Host, engine: &LsmEngine, keys: u32, round: u8) {
    for key in 0..keys {
        host.wait(engine.set(KS, &key.to_be_bytes(), &value(key, round))).unwrap();
    }
}

/// Flushes the memtable, which caches the new blocks, and leaves the tables in the directory `copy`.
fn flush(host: &Host, engine: &LsmEngine) {
    host.wait(engine.checkpoint("copy")).unwrap();
}

/// Caches the blocks from the last to the first.
fn cache(host: &Host, engine: &LsmEngine) {
    host.wait(engine.scan(KS, &KeyRange::ALL, Direction::Backward)).unwrap();
}

fn stat(engine: &LsmEngine, name: &str) -> u64 {
    engine.stats().get(name).unwrap()
}

#[test]
fn a_lookup_in_cached_blocks_reads_no_index_partition() {
    let host = SimMachine::new(1).host();
    let engine = open(&host, "data", 8 << 20);
    put(&host, &engine, KEYS, 0);
    flush(&host, &engine);
    let before = stat(&engine, "cache_hits");
    for key in 0..KEYS {
        assert_eq!(host.wait(engine.get(KS, &key.to_be_bytes())).unwrap(), Some(value(key, 0)));
    }
    let blocks = stat(&engine, "cache_hits") - before;
    assert!((KEYS..KEYS + KEYS / 20).contains(&(blocks as u32)), "{blocks} blocks");
}

#[test]
fn each_reader_gets_its_version_of_a_key_that_spans_blocks() {
    let host = SimMachine::new(2).host();
    let engine = open(&host, "data", 8 << 20);
    let snapshot_after = |round| {
        put(&host, &engine, 200, round);
        host.wait(engine.snapshot()).unwrap()
    };
    let snapshots: Vec<_> = (0..7).map(snapshot_after).collect();
    flush(&host, &engine);
    // In this order, the locator would get the older versions of a key first.
    let copy = open(&host, "copy", 8 << 20);
    cache(&host, &copy);
    for key in 0..200_u32 {
        assert_eq!(host.wait(copy.get(KS, &key.to_be_bytes())).unwrap(), Some(value(key, 6)));
        for (round, snapshot) in (0..).zip(&snapshots) {
            let mut found = None;
            let mut visit = |entry: Entry<'_>| found = Some(entry.value.to_vec());
            let options = ReadOptions::default();
            host.wait(snapshot.get_with(KS, &key.to_be_bytes(), &options, &mut visit)).unwrap();
            assert_eq!(found, Some(value(key, round)));
        }
    }
}

#[test]
fn locators_count_against_the_memory_and_are_not_built_if_the_tables_exceed_it() {
    for (memory_bytes, has_locators) in [(8 << 20, true), (64 << 10, false)] {
        let host = SimMachine::new(3).host();
        let engine = open(&host, "data", 8 << 20);
        put(&host, &engine, KEYS, 0);
        flush(&host, &engine);
        let engine = open(&host, "copy", memory_bytes);
        let before = stat(&engine, "table_pinned_bytes");
        cache(&host, &engine);
        assert_eq!(stat(&engine, "table_pinned_bytes") > before, has_locators);
    }
}
