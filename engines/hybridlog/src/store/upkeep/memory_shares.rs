//! Dividing the option `memory` of a store with a directory.
//!
//! The indexes take what they need, and some of them grow with the data. The pages yield first, down to
//! their minimum, and then the read cache. After that, new pages stay plain and so need no chunk table.

use crate::key_list::LISTED_KEY_MEMORY_BYTES;
use crate::primitive::Ordering;
use crate::read_cache::ReadCache;
use crate::store::Store;
use crate::store::tiers::Tiers;

/// The tables of compressed pages may take one part in so many of the memory.
const LARGEST_TABLE_PARTS: u64 = 4;
/// They get one part in so many even if the memory is used up.
const GRANTED_TABLE_PARTS: u64 = 16;
/// An excess of one part in so many of the memory is worth a warning.
const EXCESS_PARTS: u64 = 4;

/// The task that warns when the indexes have outgrown the memory.
#[derive(Default)]
pub(super) struct MemoryWatch {
    has_warned: bool,
}

impl MemoryWatch {
    pub(super) fn step(&mut self, store: &Store, tiers: &Tiers) {
        // A reader, such as an export, gets little memory on purpose.
        if self.has_warned || tiers.host.fs.is_read_only() {
            return;
        }
        let memory = tiers.config.memory_bytes;
        let excess = store.excess_bytes(tiers);
        if excess > memory / EXCESS_PARTS {
            self.has_warned = true;
            tracing::warn!(
                memory,
                excess,
                "the indexes of this store take more than the option memory; give the engine more"
            );
        }
    }
}

impl Store {
    /// Gives the read cache and the pages the memory that the indexes leave.
    pub(super) fn divide_memory(&self, tiers: &Tiers) {
        let config = &tiers.config;
        let index_bytes = self.lasting_index_bytes(tiers) + self.passing_index_bytes(tiers);
        if let Some(cache) = &tiers.read_cache {
            cache.allow_bytes(config.memory_beside_pages().saturating_sub(index_bytes));
        }
        let mut frames = config.frames_beside(index_bytes + cache_bytes(tiers))
            + tiers.paging.lent_frames.load(Ordering::Acquire) as usize;
        if tiers.paging.is_blocked() {
            // No page can be evicted. Removals free space, so they get frames anyway.
            frames = frames.max(self.log.used_frames() + self.frames_for(1) as usize);
        }
        if frames != self.log.frames_allowed() {
            self.log.allow_frames(frames);
        }
    }

    /// Whether a further page may get a chunk table.
    pub(super) fn has_memory_for_tables(&self, tiers: &Tiers) -> bool {
        let config = &tiers.config;
        let table_bytes = tiers.segments.table_bytes();
        table_bytes < config.memory_bytes / GRANTED_TABLE_PARTS
            || table_bytes < config.memory_bytes / LARGEST_TABLE_PARTS
                && self.lasting_index_bytes(tiers) < config.memory_beside_pages()
    }

    /// By how much the indexes, the read cache and the fewest pages exceed the memory, between merges.
    pub(crate) fn excess_bytes(&self, tiers: &Tiers) -> u64 {
        let cache_bytes = tiers.read_cache.as_ref().map_or(0, ReadCache::least_bytes);
        let bytes = self.lasting_index_bytes(tiers) + cache_bytes;
        bytes.saturating_sub(tiers.config.memory_beside_pages())
    }

    /// The memory of the indexes and of the read cache.
    pub(crate) fn bytes_beside_pages(&self, tiers: &Tiers) -> u64 {
        self.lasting_index_bytes(tiers) + self.passing_index_bytes(tiers) + cache_bytes(tiers)
    }

    /// The memory of all indexes, of the chunk tables, and of the lists of partitions.
    fn lasting_index_bytes(&self, tiers: &Tiers) -> u64 {
        let guard = self.epochs.enter();
        let listed = self.keyspaces.load_paused(&guard).listed_partition_keys();
        self.index.tables(&guard).current.bytes()
            + self.cold_index.memory_bytes()
            + self.log.expiries.bytes()
            + tiers.segments.table_bytes()
            + listed * LISTED_KEY_MEMORY_BYTES
    }

    /// What a merge and a growth of the index take on top of that.
    fn passing_index_bytes(&self, tiers: &Tiers) -> u64 {
        let guard = self.epochs.enter();
        let tables = self.index.tables(&guard);
        let grows = tiers.job.wants_growth.load(Ordering::Acquire);
        let successor_bytes = if grows { 2 * tables.current.bytes() } else { 0 };
        successor_bytes + tables.old_bytes() + self.cold_index.merge_bytes.load(Ordering::Acquire)
    }
}

fn cache_bytes(tiers: &Tiers) -> u64 {
    tiers.read_cache.as_ref().map_or(0, ReadCache::used_bytes)
}
