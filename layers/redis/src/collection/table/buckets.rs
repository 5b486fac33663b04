//! Linear hashing: which bucket has a key, and how buckets are split and merged.

use ferrokit_protocol::refusal::Result;

use super::{Table, outside};
use crate::collection::Collection;
use crate::concurrency::Boxed;
use crate::drafts::{Change, Place};
use crate::layout::element::{element_at, elements};
use crate::layout::header::Section;
use crate::layout::pages::{PageKind, PageNumber};

/// The most bytes of a bucket on average. Each command copies and searches a bucket, and the engine
/// spends about 50 bytes on it.
const BUCKET_BYTES: usize = 512;

/// The stored form depends on this function.
pub(super) fn hash(collection: &Collection<'_>, key: &[u8]) -> u32 {
    hash_with(key, collection.draft.header.seed)
}

#[inline]
fn hash_with(key: &[u8], seed: u64) -> u32 {
    xxhash_rust::xxh3::xxh3_64_with_seed(key, seed) as u32
}

/// Returns the bucket of a key, in a table of so many.
#[inline]
pub(crate) fn page_of(key: &[u8], seed: u64, buckets: u32) -> PageNumber {
    page(bucket_of(hash_with(key, seed), buckets))
}

/// Returns the bits of a hash that select its bucket. A bucket that is not split yet uses one less.
pub(super) fn mask_of(hash: u32, buckets: u32) -> u32 {
    let mask = (u64::from(buckets).next_power_of_two() - 1) as u32;
    let upper_half = hash & mask | (mask ^ mask >> 1);
    if upper_half < buckets { mask } else { mask >> 1 }
}

pub(super) fn bucket_of(hash: u32, buckets: u32) -> u32 {
    hash & mask_of(hash, buckets)
}

/// The fewest buckets that are not crowded by the elements of a section.
pub(super) fn count_for(section: &Section) -> u32 {
    let buckets = section.weight.div_ceil(BUCKET_BYTES).min(section.count).max(1);
    u32::try_from(buckets).unwrap_or(u32::MAX)
}

pub(super) fn are_crowded(section: &Section) -> bool {
    let buckets = section.shape as usize;
    section.weight > buckets * BUCKET_BYTES && section.count > buckets && section.shape < u32::MAX
}

pub(super) fn are_sparse(section: &Section) -> bool {
    let buckets = section.shape as usize;
    buckets > 1 && (section.weight < buckets * BUCKET_BYTES / 4 || section.count < buckets / 4)
}

pub(super) fn page(bucket: u32) -> PageNumber {
    PageNumber(PageKind::Bucket, bucket)
}

/// The bucket from which this one is split off.
fn parent(bucket: u32) -> u32 {
    bucket ^ 1 << bucket.ilog2()
}

impl Table {
    /// The position of a key in a scan. Keys in this order meet each bucket once.
    pub(crate) fn scan_position(self, collection: &Collection<'_>, key: &[u8]) -> u32 {
        let is_in_head = collection.draft.header.sections[self.0].shape == 0;
        if is_in_head { 0 } else { hash(collection, key).reverse_bits() }
    }

    /// Gives the table the number of buckets that suits its size.
    pub(super) fn balance<'a>(self, collection: &'a mut Collection<'_>) -> Boxed<'a, ()> {
        Box::pin(async move {
            if self.section(collection).shape == 0 {
                self.leave_head(collection).await?;
            }
            while are_crowded(self.section(collection)) {
                self.split(collection).await?;
            }
            while are_sparse(self.section(collection)) {
                self.merge(collection).await?;
            }
            Ok(())
        })
    }

    async fn leave_head(self, collection: &mut Collection<'_>) -> Result<()> {
        collection.begin_paging().await?;
        let bytes = collection.draft.split_off(Place::Section(self.0), 0);
        *self.section(collection) = Section { shape: 1, ..Section::default() };
        collection.draft.set_page(page(0), &[], Change::Replaced);
        for (_, element) in elements(&bytes) {
            self.put(collection, element.key, element.value).await?;
        }
        Ok(())
    }

    async fn split(self, collection: &mut Collection<'_>) -> Result<()> {
        let new = self.section(collection).shape;
        let from = collection.load(page(parent(new))).await?;
        let mut moved = Vec::new();
        let mut start = 0;
        while let Some((range, element)) = element_at(collection.draft.bytes(from), start) {
            if bucket_of(outside::hash_of(collection, element)?, new + 1) == new {
                moved.extend_from_slice(&collection.draft.bytes(from)[range.clone()]);
                collection.draft.splice(from, range, &[]);
            } else {
                start = range.end;
            }
        }
        collection.draft.set_page(page(new), &moved, Change::Replaced);
        self.section(collection).shape += 1;
        Ok(())
    }

    async fn merge(self, collection: &mut Collection<'_>) -> Result<()> {
        let last = self.section(collection).shape - 1;
        let from = collection.load(page(last)).await?;
        let to = collection.load(page(parent(last))).await?;
        let moved = collection.draft.split_off(from, 0);
        collection.draft.append(to, &moved);
        collection.draft.set_page(page(last), &[], Change::Removed);
        self.section(collection).shape = last;
        Ok(())
    }
}
