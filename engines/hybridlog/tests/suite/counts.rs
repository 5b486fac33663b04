//! The number of keys, although blind writes do not read what they replace.

use ferrokit_engine::{KvEngine, WriteBatch};
use ferrokit_hybridlog::HybridLogConfig;
use ferrokit_storage::sim::CrashMode;

use crate::many_keys::{Modelled, key, large_index, small_index, value};
use crate::support::{KS, OS};

#[test]
fn a_few_guesses_are_checked_when_the_count_is_asked_for() {
    let mut store = Modelled::loaded(large_index(), 8000);
    assert!(store.reads_of(|store| assert_eq!(store.count(), 8000)) > 0, "no write has guessed");
    assert_eq!(store.reads_of(|store| assert_eq!(store.count(), 8000)), 0);
    assert_eq!(store.stat("cold_index_merges"), 0);
}

#[test]
fn guesses_about_the_cold_index_cost_no_merge() {
    let mut store = Modelled::loaded(small_index(), 8000);
    assert_eq!(store.count_at_rest(), 8000);
    let merges = store.stat("cold_index_merges");
    let cold_reads = store.stat("cold_reads");
    store.put_all(0..20, 1);
    store.put_all(9000..9010, 1);
    (10..40).chain(9500..9505).for_each(|n| store.delete(n));
    let mut batch = WriteBatch::new();
    batch.put(KS, &key(100), b"", None).put(KS, &key(9100), b"", None);
    batch.delete(KS, &key(101)).delete(KS, &key(102)).delete(KS, &key(9101));
    store.host.wait(store.engine.write(&batch, &OS)).unwrap();
    assert_eq!(store.stat("cold_reads"), cold_reads, "the writes were not blind");
    assert_eq!(store.count(), 8000 + 10 - 30 + 1 - 2);
    assert_eq!(store.stat("cold_index_merges"), merges);
}

#[test]
fn too_many_guesses_are_corrected_by_a_merge_at_rest() {
    let mut store = Modelled::loaded(large_index(), 8000);
    store.put_all(0..8000, 1);
    store.put_all(8000..9000, 1);
    store.host.settle();
    assert_eq!(store.stat("cold_index_merges"), 0, "nobody has asked for the count");
    assert_ne!(store.count(), 9000, "no guess was wrong");
    assert_eq!(store.count_at_rest(), 9000);
    assert_eq!(store.count_at_rest(), 9000);
    assert_eq!(store.stat("cold_index_merges"), 1);
    store.crash(CrashMode::ProcessKill);
    assert_eq!(store.count(), 9000);
}

#[test]
fn samples_keep_the_count_close_under_any_load() {
    const KEYS: u64 = 40_000;
    let config = HybridLogConfig {
        memory_bytes: 1 << 20,
        index_bytes_max: 256 << 10,
        checkpoint_bytes: 64 << 20,
        garbage_percent: 90,
        ..small_index()
    };
    let mut store = Modelled::loaded(config, 2 * KEYS);
    let mut worst = 0;
    for n in (0..KEYS).chain(2 * KEYS..3 * KEYS) {
        store.put(n, value(n, 1));
        // More guesses than can be checked.
        if n % 5000 == 4999 {
            worst = worst.max(store.count().abs_diff(store.model.len() as u64));
        }
    }
    assert!(worst < 3000, "the count was wrong by {worst}");
}
