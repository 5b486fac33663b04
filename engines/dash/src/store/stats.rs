//! What the engine reports of itself.

use std::sync::atomic::{AtomicU64, Ordering};

use ferrokit_engine::{Stats, Usage};

use super::Store;
use crate::pool::commit::Costs;
use crate::pool::layout::BLOCK_BYTES;
use crate::table::Tally;
use crate::table::hash::KeyHash;
use crate::table::segment::{Found, SEGMENT_SLOTS};
use crate::write::lanes::Counters;

/// About what an entry takes beside its key and value: header, padding, and its share of a segment.
const ENTRY_OVERHEAD_BYTES: u64 = 32;
/// Lookups are counted for one hash in 1024, so that the others write to no shared memory.
const SAMPLE_MASK: u64 = 0x3ff << 24;

#[derive(Default)]
#[repr(align(128))]
pub(super) struct ReadCounters {
    retries: AtomicU64,
    sampled_lookups: AtomicU64,
    sampled_probes: AtomicU64,
}

impl ReadCounters {
    #[cold]
    pub(super) fn note_retry(&self) {
        self.retries.fetch_add(1, Ordering::Relaxed);
    }

    /// A probe is a place that a lookup tries: the home bucket, the next one, the stash.
    #[inline]
    pub(super) fn sample(&self, hash: KeyHash, found: Option<Found>) {
        if hash.0 & SAMPLE_MASK != 0 {
            return;
        }
        let probes = match found.map(|found| found.location) {
            Some(location) if location.bucket == hash.home() => 1,
            Some(location) if location.is_stashed() => 3,
            _ => 2,
        };
        self.sampled_lookups.fetch_add(1, Ordering::Relaxed);
        self.sampled_probes.fetch_add(probes, Ordering::Relaxed);
    }
}

/// A ratio in thousandths. 0 if there is nothing to divide by.
fn permille(part: u64, whole: u64) -> u64 {
    (u128::from(part) * 1000).checked_div(whole.into()).unwrap_or(0) as u64
}

pub(super) fn usage_of(tally: Tally) -> Usage {
    let entries = tally.entries.max(0) as u64;
    Usage { entries, bytes: tally.bytes.max(0) as u64 + entries * ENTRY_OVERHEAD_BYTES }
}

impl Store {
    pub(crate) fn usage(&self) -> Usage {
        usage_of(self.heap.tallies.sum())
    }

    pub(crate) fn stats_into(&self, stats: &mut Stats) {
        let mut costs = Costs::default();
        let mut counters = Counters::default();
        let mut free_bytes = self.heap.space.allocator.free_bytes();
        self.lanes.for_each(|lane| {
            costs.flushed_lines += lane.costs.flushed_lines;
            costs.fences += lane.costs.fences;
            counters.writes += lane.counters.writes;
            counters.displacements += lane.counters.displacements;
            counters.splits += lane.counters.splits;
            counters.split_entries += lane.counters.split_entries;
            counters.repairs += lane.counters.repairs;
            free_bytes += lane.cache.free_bytes() + lane.retired_segment.map_or(0, |_| BLOCK_BYTES);
        });
        let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let slots = |segments: u64| segments * SEGMENT_SLOTS as u64;
        let segments = self.heap.segments.load(Ordering::Relaxed) as u64;
        let depth = self.keyspaces.ordinary_tables().filter_map(|it| it.directory.depth()).max();
        let pool = &self.heap.pool;
        let reads = &self.read_counters;
        let entries = self.usage().entries + usage_of(self.heap.partition_tallies.sum()).entries;
        stats
            .push("entries", entries)
            .push("segments", segments)
            .push("directory_depth_bits", depth.unwrap_or(0).into())
            .push("load_factor_permille", permille(entries, slots(segments)))
            .push("splits", counters.splits)
            .push(
                "split_load_factor_permille",
                permille(counters.split_entries, slots(counters.splits)),
            )
            .push("displacements", counters.displacements)
            .push(
                "probes_per_lookup_permille",
                permille(load(&reads.sampled_probes), load(&reads.sampled_lookups)),
            )
            .push("read_retries", load(&reads.retries))
            .push("key_writes", counters.writes)
            .push("flushed_lines", costs.flushed_lines)
            .push("fences", costs.fences)
            .push(
                "flushed_lines_per_write_permille",
                permille(costs.flushed_lines, counters.writes),
            )
            .push("fences_per_write_permille", permille(costs.fences, counters.writes))
            .push("data_bytes", pool.len_bytes().saturating_sub(free_bytes))
            .push("region_taken_bytes", pool.len_bytes())
            .push("pool_free_bytes", free_bytes)
            .push("pool_capacity_bytes", pool.capacity_bytes())
            .push("pool_unloaded_bytes", pool.pages().map_or(0, |pages| pages.missing_bytes()))
            .push("repaired_segments", counters.repairs)
            .push("recovering", self.maintenance.is_recovering().into())
            .push("healed_pages", pool.pages().map_or(0, |pages| pages.healed_count()));
        // Persistent memory is a file.
        if pool.medium() != crate::pool::Medium::Direct {
            let unloaded = pool.pages().map_or(0, |pages| pages.missing_bytes());
            stats.push("memory_bytes", pool.len_bytes().saturating_sub(unloaded));
        }
        self.compactions.stats_into(stats);
        pool.damage().report(stats);
    }
}
