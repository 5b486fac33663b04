//! Compressed pages on the local disk: their size, their reads, damage, backups and a full device.

#![expect(clippy::unwrap_used, reason = "a test")]

use std::sync::Arc;

use ferrokit_engine::{Checkpoint, Compaction, EngineUrl, ErrorKind, KvEngine, KvEngineExt};
use ferrokit_hybridlog::{HybridLogConfig, HybridLogEngine, HybridLogOptions, tools};
use ferrokit_storage::sim::{CrashMode, FaultKind, FaultPlan, OpKind, SimMachine};
use ferrokit_storage::{Host, OpenMode};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::common::sweep;
use crate::support::{self, KS, OS, stat};

const PAGE: u64 = 32 << 10;
const KEYS: u64 = 1500;
const COLD_SEGMENT: &str = "data/segment-0000000000000006";

fn config() -> HybridLogConfig {
    HybridLogConfig {
        page_bytes: PAGE,
        memory_bytes: 16 * PAGE,
        segment_bytes: 4 * PAGE,
        checkpoint_bytes: 1 << 20,
        read_cache_percent: 0,
        ..support::config()
    }
}

/// It compresses to about a quarter.
fn value(key: u64) -> Vec<u8> {
    let len = if key.is_multiple_of(100) { 2500 } else { key % 97 * 9 };
    Vec::from_iter(SmallRng::seed_from_u64(key).random_iter().take(len as usize)).repeat(4)
}

fn open(host: &Host, config: HybridLogConfig, compression: &str) -> Arc<HybridLogEngine> {
    let url = EngineUrl::parse(&format!("hybridlog:data?compression={compression}")).unwrap();
    HybridLogEngine::open_with(host, config, HybridLogOptions::from_url(&url).unwrap()).unwrap()
}

fn filled(config: HybridLogConfig, compression: &str) -> SimMachine {
    let machine = SimMachine::new(1);
    let host = machine.host();
    let engine = open(&host, config, compression);
    for key in 0..KEYS {
        host.wait(engine.put(KS, &key.to_be_bytes(), &value(key), None, &OS)).unwrap();
    }
    host.settle();
    host.wait(engine.close()).unwrap();
    machine.crash(CrashMode::ProcessKill)
}

/// Returns the number of keys that are absent or fail. No key may have a wrong value.
fn lost_keys(host: &Host, engine: &HybridLogEngine) -> usize {
    let is_lost = |key: &u64| {
        let found = host.wait(engine.get(KS, &key.to_be_bytes())).ok().flatten();
        found.inspect(|found| assert_eq!(*found, value(*key), "key {key}")).is_none()
    };
    (0..KEYS).filter(is_lost).count()
}

fn stored_percent(engine: &HybridLogEngine) -> u64 {
    stat(engine, "disk_bytes") * 100 / stat(engine, "disk_uncompressed_bytes")
}

fn flip(host: &Host, path: &str, offset: u64, mask: &[u8]) {
    let file = host.fs.open(path, OpenMode::ReadWrite).unwrap();
    let bytes = host.wait(file.read_at(offset, mask.len())).unwrap();
    host.wait(file.write_at(offset, bytes.iter().zip(mask).map(|(a, b)| a ^ b).collect())).unwrap();
}

#[test]
fn cold_pages_shrink_and_a_record_takes_one_read() {
    let plain_bytes = filled(config(), "none").used_bytes();
    for compression in ["lz4", "zstd"] {
        let machine = filled(config(), compression);
        assert!(machine.used_bytes() + (1 << 20) < plain_bytes);
        let host = machine.host();
        let engine = open(&host, config(), "none");
        assert!(stored_percent(&engine) < 40);
        let reads = machine.read_count();
        for key in 400..900_u64 {
            host.wait(engine.get(KS, &key.to_be_bytes())).unwrap().unwrap();
        }
        assert_eq!(machine.read_count() - reads, stat(&engine, "cold_reads"));
        assert_eq!((lost_keys(&host, &engine), sweep(&engine, KS, 50).len()), (0, KEYS as usize));
    }
}

#[test]
fn a_store_that_fits_its_memory_is_not_compressed() {
    let config = HybridLogConfig { memory_bytes: 256 * PAGE, ..config() };
    assert_eq!(stored_percent(&open(&filled(config.clone(), "lz4").host(), config, "lz4")), 100);
}

#[test]
fn pages_that_would_hardly_shrink_are_not_compressed() {
    let host = SimMachine::new(1).host();
    let engine = open(&host, config(), "lz4");
    for key in 0..KEYS {
        let mut value = [0; 1000];
        SmallRng::seed_from_u64(key).fill(&mut value[..780]);
        host.wait(engine.put(KS, &key.to_be_bytes(), &value, None, &OS)).unwrap();
    }
    assert_eq!(stored_percent(&engine), 100);
}

#[test]
fn short_records_are_compressed_only_if_they_shrink_by_half() {
    // The first two shrink by two fifths.
    for (len, random_len, is_compressed) in [(1000, 560, true), (32, 16, false), (32, 0, true)] {
        let host = SimMachine::new(1).host();
        let engine = open(&host, HybridLogConfig { memory_bytes: 64 * PAGE, ..config() }, "lz4");
        for key in 0..200 * PAGE / (len + 28) {
            let mut value = vec![0; len as usize];
            SmallRng::seed_from_u64(key).fill(&mut value[..random_len]);
            host.wait(engine.put(KS, &key.to_be_bytes(), &value, None, &OS)).unwrap();
        }
        let percent = stored_percent(&engine);
        assert_eq!(percent < 90, is_compressed, "{percent} % with {random_len} of {len} bytes");
    }
}

#[test]
fn they_are_mapped_moved_backed_up_and_compacted() {
    let tiered = HybridLogConfig {
        mapped_bytes: 16 * PAGE,
        object: "objects".to_owned(),
        disk_bytes: 48 * PAGE,
        ..config()
    };
    for (compression, failed_links) in [("lz4", 0), ("zstd", u64::MAX), ("none", u64::MAX)] {
        let machine = filled(tiered.clone(), "lz4");
        let host = machine.host();
        let engine = open(&host, tiered.clone(), compression);
        machine.set_faults(FaultPlan::new().on(OpKind::Link, "", FaultKind::Error, failed_links));
        host.wait(engine.checkpoint("backup")).unwrap();
        assert_eq!(lost_keys(&host, &engine), 0);
        assert!(stat(&engine, "reads_mapped") > 0 && stat(&engine, "reads_object") > 0);
        host.wait(engine.compact_all()).unwrap();
        assert_eq!(lost_keys(&host, &engine), 0);
        let backup = HybridLogConfig { directory: "backup".to_owned(), ..config() };
        assert!(tools::verify(&host, &backup).unwrap().damage.is_empty());
        assert_eq!(lost_keys(&host, &open(&host, backup, "lz4")), 0);
    }
}

#[test]
fn a_flipped_bit_is_reported_and_costs_no_key() {
    for offset in [20, 1000] {
        let host = filled(config(), "lz4").host();
        flip(&host, COLD_SEGMENT, 4096 + offset, &[4]);
        let damage = tools::verify(&host, &config()).unwrap().damage;
        assert!(matches!(&damage[..], [one] if one.file() == Some(COLD_SEGMENT)), "{damage:?}");
        let engine = open(&host, config(), "lz4");
        host.wait(engine.compact_all()).unwrap();
        assert_eq!(lost_keys(&host, &engine), 0);
    }
}

#[test]
fn a_repair_loses_only_the_destroyed_chunks_even_without_a_checkpoint() {
    let host = filled(config(), "lz4").host();
    flip(&host, COLD_SEGMENT, 4096 + 1000, &[0x55; 1000]);
    assert!((1..20).contains(&lost_keys(&host, &open(&host, config(), "lz4"))));
    for entry in
        host.fs.list("data").unwrap().iter().filter(|it| it.name.starts_with("checkpoint-"))
    {
        host.fs.remove_file(&format!("data/{}", entry.name)).unwrap();
    }
    tools::repair(&host, &config()).unwrap();
    assert!((1..20).contains(&lost_keys(&host, &open(&host, config(), "lz4"))));
}

#[test]
fn deletes_free_a_full_device() {
    let machine = SimMachine::new(1);
    machine.set_capacity_bytes(4 << 20);
    let host = machine.host();
    let engine = open(&host, config(), "lz4");
    let put = |key: u64| host.wait(engine.put(KS, &key.to_be_bytes(), &value(key), None, &OS));
    let (keys, error) = (0..20 * KEYS).find_map(|key| Some((key, put(key).err()?))).unwrap();
    assert!(error.kind() == ErrorKind::OutOfSpace && keys > 2 * KEYS, "{keys} keys: {error}");
    for key in KEYS..keys {
        host.wait(engine.delete(KS, &key.to_be_bytes(), &OS)).unwrap();
    }
    host.settle();
    (KEYS..2 * KEYS).for_each(|key| _ = put(key).unwrap());
    assert_eq!(lost_keys(&host, &engine), 0);
}
