//! The allocator's part of a compaction: when one is due, and where objects move.
//!
//! Each rule also needs a part of the pool to have been freed since the last compaction. So the cost
//! of compactions is proportional to that of the deletes, even if they gain nothing.

use std::sync::atomic::Ordering;

use super::classes::Class;
use super::{Allocator, Request, Space, Zone, classes};
use crate::pool::layout::BLOCK_BYTES;
use crate::wait::locked;

/// Less free space is not worth a compaction, unless it is a quarter of the capacity.
const WASTE_BYTES_MIN: u64 = 16 << 20;
/// A sparse pool is compacted again when one part in so many was freed.
const FREED_SHARE: u64 = 8;

/// The space that a pass of a compaction empties.
pub(crate) enum Victims {
    /// These slabs, in rising order. Their records fill the gaps in other slabs.
    Slabs(Vec<u64>),
    /// Everything from this address on.
    From(u64),
    /// A stretch with many gaps, which becomes one.
    Within(Zone),
}

impl Victims {
    /// The addresses that the object at `at` has to leave. `None` if it stays.
    pub(crate) fn zone_to_leave(&self, at: u64) -> Option<Zone> {
        let block = at - at % BLOCK_BYTES;
        match self {
            Self::Slabs(slabs) => slabs.binary_search(&block).is_ok().then_some(Zone::above(block)),
            Self::From(ceiling) => (at >= *ceiling).then_some(Zone::above(*ceiling)),
            Self::Within(zone) => zone.contains(at).then_some(*zone),
        }
    }
}

impl Space {
    pub(super) fn is_wasteful(&self) -> bool {
        let len_bytes = self.len_bytes;
        let capacity_bytes = self.region.len_bytes();
        let waste_bytes_min = WASTE_BYTES_MIN.min(capacity_bytes / 4);
        let is_sparse = self.free_bytes() >= waste_bytes_min.max(len_bytes / 3)
            && self.freed_bytes >= len_bytes / FREED_SHARE;
        // Near the capacity, the free cells of one size must become usable for others.
        let usable_bytes = capacity_bytes - len_bytes + self.extents.free_bytes();
        let is_fragmented = usable_bytes < capacity_bytes / 32
            && self.slabs.free_bytes() >= len_bytes / 12
            && self.freed_bytes >= len_bytes / 16;
        is_sparse || is_fragmented
    }
}

impl Allocator {
    /// `start` is called when a compaction becomes due, by a thread that may hold latches.
    pub(crate) fn on_waste(&self, start: impl Fn() + Send + Sync + 'static) {
        self.start_compaction.get_or_init(|| Box::new(start));
    }

    /// Makes a compaction due if it may help a write that has found the pool full.
    pub(crate) fn ask_for_compaction(&self, kept_bytes: u64) {
        self.change(|space| {
            space.was_full = true;
            let share_bytes = space.len_bytes / 64;
            space.is_compaction_due |=
                space.freed_bytes >= share_bytes && space.free_bytes() >= kept_bytes + share_bytes;
        });
    }

    /// Makes a compaction due if the pool is sparse, however little was freed since the last one.
    pub(crate) fn allow_compaction(&self) {
        self.change(|space| {
            space.freed_bytes = space.freed_bytes.max(space.len_bytes / FREED_SHARE);
        });
    }

    /// Returns whether a compaction was due.
    pub(crate) fn begin_compaction(&self) -> bool {
        let mut space = locked(&self.space);
        if space.is_compaction_due {
            space.freed_bytes = 0;
        }
        std::mem::take(&mut space.is_compaction_due)
    }

    pub(crate) fn surplus_slabs(&self) -> Victims {
        let mut slabs = Vec::new();
        classes().for_each(|class| slabs.extend(locked(&self.space).slabs.surplus(class)));
        slabs.sort_unstable();
        Victims::Slabs(slabs)
    }

    /// Where a long free range can be made, if the pool can neither offer one nor grow by one.
    pub(crate) fn scattered_stretch(&self) -> Option<Victims> {
        let mut space = locked(&self.space);
        let bytes = space.extents.free_bytes() / 2;
        let longest = space.extents.longest_first().next()?;
        if !std::mem::take(&mut space.was_full) || longest.end - longest.start >= bytes {
            return None;
        }
        let start = space.extents.most_scattered(bytes)? / BLOCK_BYTES * BLOCK_BYTES;
        Some(Victims::Within(Zone { start, end: (start + bytes).next_multiple_of(BLOCK_BYTES) }))
    }

    /// Keeps new objects out of the victims. The caller drains the caches afterwards.
    pub(crate) fn avoid(&self, victims: Option<&Victims>) {
        let (avoided, uncached_from) = match victims {
            // The last slabs of a class are taken last anyway.
            Some(Victims::Slabs(slabs)) => (Zone::NONE, *slabs.first().unwrap_or(&u64::MAX)),
            Some(Victims::From(ceiling)) => (Zone::above(*ceiling), *ceiling),
            Some(Victims::Within(zone)) => (*zone, zone.start),
            None => (Zone::NONE, u64::MAX),
        };
        locked(&self.space).avoided = avoided;
        self.uncached_from.store(uncached_from, Ordering::Relaxed);
    }

    /// Allocates space that begins outside `avoided`, for an object that moves.
    pub(crate) fn allocate_outside(&self, request: Request, avoided: Zone) -> Option<u64> {
        self.change(|space| {
            let mut cells = Vec::new();
            if let Some(class) = Class::of(request.bytes()) {
                space.slabs.take(class, 1, avoided, &mut cells);
            }
            cells.pop().or_else(|| space.take_from_extents(request, 0, avoided))
        })
    }

    /// Gives up at most `bytes_max` of the pool's free end, and leaves `kept_bytes` of it. Returns
    /// the new length.
    pub(crate) fn truncate(&self, bytes_max: u64, kept_bytes: u64) -> Option<u64> {
        self.change(|space| {
            let end = space.len_bytes.saturating_sub(bytes_max)..space.len_bytes;
            space.len_bytes = space.extents.take_end(end, kept_bytes)?;
            Some(space.len_bytes)
        })
    }
}
