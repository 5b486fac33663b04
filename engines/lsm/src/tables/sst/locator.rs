//! [`Locator`]: a hash table in memory from the keys of a table to the places of their records.
//!
//! A search of the index and then of a block waits for memory several times in a row. With a place,
//! a lookup fetches the block's header and the record at once.
//!
//! ```text
//! entry = block(18 bits) | cache line of the record in the block(6) | tag of the key's hash(8)
//! ```
//! A place is only a guess. The reader checks the key in the block, and searches the index if it is
//! not there. So entries may be lost in a full bucket or a race, and all accesses are relaxed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use crate::cache::BlockPosition;
use crate::memory::budget::{Budget, Use};
use crate::memory::raw::{AtomicWords, LINE_BYTES, prefetch};

const BUCKET_ENTRIES: usize = 8;
/// With so many keys in the mean, 1 % of them find their bucket full.
const KEYS_PER_BUCKET: u64 = 4;
const TAG_BITS: u32 = 8;
const LINE_BITS: u32 = 6;
const LINE_MAX: usize = (1 << LINE_BITS) - 1;
const BLOCK_SHIFT: u32 = TAG_BITS + LINE_BITS;
/// A block's number is its partition and its index in that, or else its index in the top.
const INDEX_BITS: u32 = 12;
/// An entry never names the first line, which a reader fetches anyway. So no entry is 0.
const FREE: u32 = 0;

/// Where the record of a key probably is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) block: BlockPosition,
    /// About the offset of the record in the block.
    pub(super) offset: usize,
}

pub(super) struct Locator {
    entries: AtomicWords,
    has_partitions: bool,
}

impl Locator {
    /// The memory for a table with so many keys.
    pub(super) fn bytes_for(keys: u64) -> u64 {
        (keys / KEYS_PER_BUCKET + 1).saturating_mul(size_of::<[u32; BUCKET_ENTRIES]>() as u64)
    }

    pub(super) fn new(keys: u64, has_partitions: bool, budget: &Arc<Budget>) -> Self {
        let bytes = Self::bytes_for(keys);
        let charge = budget.charge(Use::Tables, bytes);
        Self {
            entries: AtomicWords::zeroed(bytes as usize / size_of::<u32>(), charge),
            has_partitions,
        }
    }

    #[inline]
    fn bucket(&self, hash: u64) -> Option<&[AtomicU32; BUCKET_ENTRIES]> {
        let (buckets, _) = self.entries.as_chunks();
        buckets.get((((hash >> 32) * buckets.len() as u64) >> 32) as usize)
    }

    #[inline]
    pub(super) fn prefetch(&self, hash: u64) {
        self.bucket(hash).inspect(|bucket| prefetch(bucket.as_ptr()));
    }

    /// Notes the place of a key, unless its bucket is full or its block has no number.
    pub(super) fn insert(&self, hash: u64, place: Place) {
        let Some((block, bucket)) = number_of(place.block).zip(self.bucket(hash)) else { return };
        let line = (place.offset / LINE_BYTES).clamp(1, LINE_MAX) as u32;
        let entry = block << BLOCK_SHIFT | line << TAG_BITS | u32::from(tag_of(hash));
        // A block that was evicted and cached again has its entries already.
        let is_usable = |slot: &&AtomicU32| [FREE, entry].contains(&slot.load(Ordering::Relaxed));
        if let Some(slot) = bucket.iter().find(is_usable) {
            slot.store(entry, Ordering::Relaxed);
        }
    }

    /// The place of the first entry with the key's tag.
    #[inline]
    pub(super) fn get(&self, hash: u64) -> Option<Place> {
        // Without a branch for each entry, which the processor could not predict.
        let entry = self.bucket(hash)?.iter().rev().fold(FREE, |found, slot| {
            let entry = slot.load(Ordering::Relaxed);
            std::hint::select_unpredictable(entry as u8 == tag_of(hash), entry, found)
        });
        let number = (entry >> BLOCK_SHIFT) as usize;
        let block = match self.has_partitions {
            true => BlockPosition::below(number >> INDEX_BITS, number % (1 << INDEX_BITS)),
            false => BlockPosition::below_top(number),
        };
        let offset = ((entry >> TAG_BITS) as usize & LINE_MAX) * LINE_BYTES;
        (entry != FREE).then_some(Place { block, offset })
    }
}

/// The low byte of a hash is the fingerprint in a block, and its high half chooses the bucket.
#[inline]
fn tag_of(hash: u64) -> u8 {
    (hash >> 8) as u8
}

fn number_of(block: BlockPosition) -> Option<u32> {
    let number = match block.partition_and_index() {
        (None, index) => u64::from(index),
        (Some(partition), index) if index < 1 << INDEX_BITS => {
            u64::from(partition) << INDEX_BITS | u64::from(index)
        }
        (Some(_), _) => return None,
    };
    (number < 1 << (u32::BITS - BLOCK_SHIFT)).then_some(number as u32)
}
