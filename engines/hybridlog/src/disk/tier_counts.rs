//! Counters and sizes of the mapped, disk and object tiers, used only for statistics.

use ferrokit_engine::Stats;

use super::segment::Segments;
use crate::primitive::{AtomicU64, Ordering};

/// A number of events.
#[derive(Default)]
pub(crate) struct Count(AtomicU64);

impl Count {
    pub(crate) fn add(&self, events: u64) {
        self.0.fetch_add(events, Ordering::Relaxed);
    }

    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// Events in the tiers below memory since the engine was opened.
#[derive(Default)]
pub(crate) struct TierCounts {
    pub(crate) mapped: Count,
    pub(crate) disk: Count,
    pub(crate) object: Count,
    pub(crate) segments_moved: Count,
    pub(crate) objects_deleted: Count,
    /// Requests of the object tier, and mappings, that failed and are tried again.
    pub(crate) failures: Count,
}

impl Segments {
    pub(crate) fn stats_into(&self, stats: &mut Stats) {
        let state = self.read_state();
        let mapped = state.mappings.len() as u64;
        // Includes the mapped segments.
        let on_disk = state.files.len() as u64;
        stats
            .push("reads_mapped", self.counts.mapped.get())
            .push("reads_disk", self.counts.disk.get())
            .push("reads_object", self.counts.object.get())
            .push("segments_mapped", mapped)
            .push("segments_disk", on_disk)
            .push("segments_object", state.packed.len() as u64)
            .push("segments_mapped_bytes", mapped * self.pages_bytes())
            .push("segments_disk_bytes", on_disk * self.pages_bytes())
            .push("segments_object_bytes", state.packed.values().map(|it| it.facts().bytes).sum())
            .push("object_cache_bytes", self.objects().map_or(0, |it| it.decoded_bytes()))
            .push("segments_moved", self.counts.segments_moved.get())
            .push("objects_deleted", self.counts.objects_deleted.get())
            .push("tier_failures", self.counts.failures.get());
    }
}
