//! The engine's statistics: collects them from all parts of the tree.

use std::sync::atomic::{AtomicU64, Ordering};

use ferrokit_engine::Stats;

use crate::compaction;
use crate::config::LEVELS;
use crate::memory::budget::Use;
use crate::tree::{Tree, admission};

/// The names of a level's statistics.
macro_rules! level_names {
    ($($level:literal)*) => {
        [$([
            concat!("level", $level, "_files"),
            concat!("level", $level, "_bytes"),
            concat!("level", $level, "_read_bytes"),
            concat!("level", $level, "_written_bytes"),
            concat!("level", $level, "_moved_files"),
        ]),*]
    };
}

const LEVEL_NAMES: [[&str; 5]; LEVELS] = level_names!(0 1 2 3 4 5 6);

/// All statistics at this moment.
///
/// Write amplification is (`flushed_bytes` + `compacted_bytes`) / bytes put.
pub(crate) fn collect(tree: &Tree) -> Stats {
    let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let mut stats = Stats::new();
    let view = tree.view.load();
    let counters = &tree.counters;
    let sealed: usize = view.sealed.iter().map(|sealed| sealed.memtable.bytes()).sum();
    let tables: u64 = view.table_set.tables().map(|(_, table)| table.file_bytes()).sum();
    let written = counters.levels.iter().map(|level| &level.written_bytes);
    let compacted: u64 = written.map(load).sum();
    let debt = compaction::debt(&view.table_set, &tree.config);
    let (value_files, value_bytes) = tree.values.totals();
    // Counted by the current tables, not by the value files: the output of a running compaction
    // refers to the same values as its inputs.
    let values = view.table_set.tables().flat_map(|(_, table)| table.values().iter());
    let used_value_bytes: u64 = values.map(|(_, used)| used.used_bytes).sum();
    let is_blocked = admission::is_blocked(tree);
    // A health check may have sent away all writers, whose refusals make the jobs try again.
    if is_blocked || tree.flush_failure.is_out_of_space() {
        tree.jobs.flush.wake();
    }
    if is_blocked || tree.lacks_space() {
        tree.retry_compactions();
    }
    stats
        .push("data_bytes", tables + used_value_bytes + (view.active.bytes() + sealed) as u64)
        .push("memtable_bytes", view.active.bytes() as u64)
        .push("sealed_memtables", view.sealed.len() as u64)
        .push("sealed_memtable_bytes", sealed as u64)
        .push("cache_bytes", tree.cache.bytes())
        .push("cache_hits", tree.table_context.reads.hits.sum())
        .push("cache_misses", tree.cache.misses())
        .push("filter_false_positives", load(&tree.table_context.reads.false_positives))
        .push("table_pinned_bytes", tree.budget.used(Use::Tables))
        .push("memory_bytes", tree.budget.used_in_all())
        .push("memory_limit_bytes", tree.config.memory_bytes)
        .push("value_files", value_files)
        .push("value_file_bytes", value_bytes)
        .push("value_file_garbage_bytes", value_bytes.saturating_sub(used_value_bytes))
        .push("cold_reads", load(&counters.cold_reads))
        .push("flushes", load(&counters.flushes))
        .push("flushed_bytes", load(&counters.flushed_bytes))
        .push("compactions", load(&counters.compactions))
        .push("compacted_bytes", compacted)
        .push("compaction_debt_bytes", debt)
        .push("slowed_writes", load(&counters.slowed_writes))
        .push("slowed_writes_us", load(&counters.slowed_micros))
        .push("write_pace_bytes_per_s", tree.throttle.bytes_per_s())
        .push("stopped_writes", load(&counters.stopped_writes))
        .push("writes_blocked", u64::from(is_blocked))
        .push("expired_keys", load(&counters.expired_keys))
        .push("snapshots", tree.snapshots.len() as u64);
    for (level, (names, counters)) in LEVEL_NAMES.into_iter().zip(&counters.levels).enumerate() {
        let figures = [
            view.table_set.level(level).len() as u64,
            view.table_set.level_bytes(level),
            load(&counters.read_bytes),
            load(&counters.written_bytes),
            load(&counters.moved_tables),
        ];
        for (name, figure) in names.into_iter().zip(figures) {
            stats.push(name, figure);
        }
    }
    tree.table_context.damage.report(&mut stats);
    tree.core.log().stats_into(&mut stats);
    stats
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ferrokit_engine::{KeyRange, KeyspaceId, KvEngine, KvEngineExt};
    use ferrokit_storage::sim::SimMachine;

    use crate::{LsmConfig, LsmEngine};

    const KS: KeyspaceId = KeyspaceId::DEFAULT;

    #[test]
    fn every_statistic_is_counted() {
        let machine = SimMachine::new(5);
        let host = machine.host();
        let config = LsmConfig {
            value_log_bytes: 400,
            filter_bits_per_key: 2,
            level_base_bytes: 20_000,
            file_bytes: 10_000,
            ..LsmConfig::new("data").with_memory(128 << 10)
        };
        let engine = LsmEngine::open(&host, config).unwrap();
        let key = |n: u32| (n.wrapping_mul(2_654_435_761) >> 16).to_be_bytes();
        for n in 0..20_000_u32 {
            let value = n.to_be_bytes().repeat(if n.is_multiple_of(10) { 120 } else { 20 });
            host.wait(engine.set(KS, &key(n % 7000), &value)).unwrap();
        }
        machine.clock().advance(Duration::from_secs(1));
        host.settle();
        for n in 0..3000 {
            assert!(host.wait(engine.get(KS, &key(n))).unwrap().is_some());
            host.wait(engine.get(KS, &[&key(n)[..], b"absent"].concat())).unwrap();
        }
        host.wait(engine.scan(KS, &KeyRange::ALL, ferrokit_engine::Direction::Forward)).unwrap();
        let stats = engine.stats();
        for name in [
            "data_bytes",
            "cache_bytes",
            "cache_hits",
            "cache_misses",
            "filter_false_positives",
            "table_pinned_bytes",
            "memory_bytes",
            "value_files",
            "value_file_bytes",
            "cold_reads",
            "flushes",
            "flushed_bytes",
            "compactions",
            "compacted_bytes",
            "level6_files",
            "level6_bytes",
            "level6_read_bytes",
            "level6_written_bytes",
        ] {
            assert!(stats.get(name).is_some_and(|figure| figure > 0), "{name}: {stats:?}");
        }
    }
}
