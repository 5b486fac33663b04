//! The block cache. Each record of an index block has a slot that points to the block below it if
//! that is cached. So a reader follows a pointer; it takes no lock, computes no hash and counts no
//! reference.
//!
//! Blocks are stored one after another in regions. To make room, the oldest region is evicted; its
//! blocks that were used since are copied into a newer region (after Yang et al.: "Segcache", NSDI
//! 2021). New blocks are on probation in a tenth of the cache. Blocks that are used there, or are
//! fetched again soon after their eviction, are kept in the rest ("FIFO queues are all you need for
//! cache eviction", SOSP 2023). So a scan evicts little, and memory does not fragment.

mod raw;
mod slots;
mod values;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use crossbeam_epoch as epoch;
use ferrokit_primitives::lock;

pub(crate) use self::raw::Slot;
use self::raw::{Region, USES_MAX};
pub(crate) use self::slots::{BlockPosition, Slots};
pub(crate) use self::values::ValueCache;
use crate::memory::budget::{Budget, Use};
use crate::memory::raw::{HUGE_BYTES, Pages};

/// A cache that may use the whole budget has at least this many regions.
const REGIONS_MIN: u64 = 32;
const REGION_BYTES_MIN: u64 = 4 << 10;
/// Blocks larger than this part of a region get a region of their own.
const BLOCK_SHARE_MAX: usize = 8;
/// Blocks larger than this part of the budget are not cached.
const BUDGET_SHARE_MAX: u64 = 8;
/// The part of the cached bytes that is on probation.
const PROBATION_SHARE: u64 = 10;

pub(crate) struct BlockCache {
    budget: Arc<Budget>,
    region_bytes: usize,
    regions: Mutex<Regions>,
    misses: AtomicU64,
    /// They take their memory from the blocks, so they age as blocks are evicted.
    pub(crate) values: ValueCache,
}

/// The regions. Readers do not take their lock; only a thread that adds a block it has waited for
/// does.
#[derive(Default)]
struct Regions {
    probation: Queue,
    kept: Queue,
    /// The number of regions evicted so far.
    evicted: usize,
    /// Whether there are blocks of tables that no longer exist.
    have_forgotten: bool,
}

/// Regions in the order in which they were filled.
#[derive(Default)]
struct Queue {
    full: VecDeque<Region>,
    filling: Option<Region>,
}

impl Queue {
    fn iter(&self) -> impl Iterator<Item = &Region> {
        self.full.iter().chain(&self.filling)
    }

    fn pop(&mut self) -> Option<Region> {
        self.full.pop_front().or_else(|| self.filling.take())
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum QueueKind {
    Probation,
    Kept,
}

impl BlockCache {
    pub(crate) fn new(budget: Arc<Budget>) -> Self {
        let region = (budget.bytes() / REGIONS_MIN).clamp(REGION_BYTES_MIN, HUGE_BYTES as u64);
        Self {
            budget,
            // A power of two.
            region_bytes: 1 << region.ilog2(),
            regions: Mutex::default(),
            misses: AtomicU64::new(0),
            values: ValueCache::default(),
        }
    }

    fn lock(&self) -> MutexGuard<'_, Regions> {
        lock(&self.regions)
    }

    /// Caches a block that was fetched.
    pub(crate) fn insert(&self, slots: &Arc<Slots>, position: BlockPosition, block: &[u8]) {
        self.misses.fetch_add(1, Ordering::Relaxed);
        if block.len() as u64 > self.budget.bytes() / BUDGET_SHARE_MAX {
            return;
        }
        let regions = &mut *self.lock();
        // Another reader may have cached it already.
        let Some(since) = slots.slot(position).and_then(Slot::empty_since) else { return };
        let is_back = since > 0 && regions.evicted - since <= regions.kept.full.len();
        let kind = if is_back { QueueKind::Kept } else { QueueKind::Probation };
        self.put(regions, kind, slots, position, block, 0);
        self.evict(regions);
    }

    /// As [`insert`](Self::insert), for a block of a new table whose entries readers used in the
    /// old one.
    pub(crate) fn insert_used(&self, slots: &Arc<Slots>, position: BlockPosition, block: &[u8]) {
        if block.len() as u64 <= self.budget.bytes() / BUDGET_SHARE_MAX {
            let regions = &mut *self.lock();
            self.put(regions, QueueKind::Kept, slots, position, block, 1);
            self.evict(regions);
        }
    }

    fn put(
        &self,
        regions: &mut Regions,
        kind: QueueKind,
        slots: &Arc<Slots>,
        position: BlockPosition,
        block: &[u8],
        uses: u32,
    ) {
        let bytes = Region::bytes_of(block.len());
        let is_large = bytes > self.region_bytes / BLOCK_SHARE_MAX;
        if !is_large
            && let Some(region) = &mut regions.queue(kind).filling
            && region.put(slots, position, block, uses)
        {
            return;
        }
        let bytes = if is_large { bytes } else { self.region_bytes };
        let charge = self.budget.charge(Use::Blocks, bytes as u64);
        let mut region = Region::new(Pages::new(bytes, charge));
        region.put(slots, position, block, uses);
        let queue = regions.queue(kind);
        if is_large {
            queue.full.push_back(region);
        } else {
            queue.full.extend(queue.filling.replace(region));
        }
    }

    /// Evicts regions until the budget is kept. Must be called after something else took memory.
    #[inline]
    pub(crate) fn make_room(&self) {
        if !self.budget.has_room(0) {
            self.evict(&mut self.lock());
        }
    }

    fn evict(&self, regions: &mut Regions) {
        // With each evicted region a block needs one more use to be kept, so that few are copied.
        let mut bar = 1;
        while !self.budget.has_room(0) {
            let Some(mut region) = regions.next_evicted() else { break };
            regions.evicted += 1;
            if regions.evicted.is_multiple_of(self.budget.bytes() as usize / self.region_bytes) {
                self.values.drop_unused();
            }
            region.evicted_at = regions.evicted;
            for block in region.evicted_blocks().filter(|block| block.uses >= bar) {
                let slots = block.slots;
                let position = block.position;
                self.put(regions, QueueKind::Kept, slots, position, block.block, block.uses - 1);
            }
            bar = (bar + 1).min(USES_MAX + 1);
        }
        if bar > 1 {
            // The memory is freed two epochs later: at once if no reader is active.
            (0..2).for_each(|_| epoch::pin().flush());
        }
    }

    /// Marks the blocks of a removed table, so that their memory is reused first.
    pub(crate) fn forget(&self, slots: &Arc<Slots>) {
        let regions = &mut *self.lock();
        let probation = &mut regions.probation;
        let kept = &mut regions.kept;
        for region in probation.full.iter_mut().chain(&mut probation.filling) {
            region.forget(slots);
        }
        for region in kept.full.iter_mut().chain(&mut kept.filling) {
            region.forget(slots);
        }
        regions.have_forgotten = true;
    }

    /// The memory that the cache uses.
    pub(crate) fn bytes(&self) -> u64 {
        self.budget.used(Use::Blocks)
    }

    /// The number of blocks that had to be fetched.
    pub(crate) fn misses(&self) -> u64 {
        self.misses.load(Ordering::Relaxed)
    }
}

impl Regions {
    fn queue(&mut self, kind: QueueKind) -> &mut Queue {
        match kind {
            QueueKind::Probation => &mut self.probation,
            QueueKind::Kept => &mut self.kept,
        }
    }

    /// Removes the region whose blocks are worth the least.
    fn next_evicted(&mut self) -> Option<Region> {
        if self.have_forgotten {
            let is_mostly_forgotten =
                |region: &Region| region.live_bytes() * 4 < region.used_bytes();
            for queue in [&mut self.probation, &mut self.kept] {
                if let Some(at) = queue.full.iter().position(is_mostly_forgotten) {
                    return queue.full.remove(at);
                }
            }
            self.have_forgotten = false;
        }
        let bytes = |queue: &Queue| queue.iter().map(|it| it.used_bytes() as u64).sum::<u64>();
        let probation = bytes(&self.probation);
        let kept = bytes(&self.kept);
        if kept == 0 || probation * PROBATION_SHARE > probation + kept {
            self.probation.pop().or_else(|| self.kept.pop())
        } else {
            self.kept.pop()
        }
    }
}

#[cfg(test)]
mod tests;
