//! The *image* of a [`Table`]: its words as a checkpoint stores them.

use std::ops::Range;

use ferrokit_engine::Error;
use ferrokit_primitives::lock;

use super::entry::{Control, Entry};
use super::table::{BUCKET_WORDS, ENTRIES, Table};
use crate::address::LogicalAddress;
use crate::primitive::Ordering;

/// Overflow buckets lie at random places, so they are fetched so many primary buckets ahead.
const PREFETCH_DISTANCE: u64 = 32;

impl Table {
    /// Returns the words of `buckets` for a checkpoint; primary buckets come first. Latches, holds
    /// and versions are cleared, as are links beyond the first `overflow` overflow buckets. Other
    /// threads may change the table meanwhile, so only each single word is consistent.
    pub(crate) fn image(
        &self,
        buckets: Range<u64>,
        overflow: u64,
    ) -> impl Iterator<Item = u64> + '_ {
        buckets.flat_map(move |bucket| {
            let entries =
                (0..ENTRIES).map(move |index| self.slot(bucket, index).load().at_rest().0);
            let control = self.control(bucket).at_rest(overflow).0;
            entries.chain(std::iter::once(control))
        })
    }

    /// Returns the table of an [`image`](Self::image).
    ///
    /// # Errors
    /// `OutOfSpace`; those of `next`; `corruption` for an invalid image.
    pub(crate) fn of_image(
        primaries: u64,
        overflow: u64,
        overflow_operations: u64,
        end: LogicalAddress,
        mut next: impl FnMut() -> Result<u64, Error>,
        corruption: impl Fn(&'static str) -> Error,
    ) -> Result<Self, Error> {
        let table = Self::new(primaries, overflow)?;
        for bucket in 0..primaries + overflow {
            for index in 0..ENTRIES {
                let entry = Entry(next()?);
                if entry.address() >= end || entry != entry.at_rest() {
                    return Err(corruption("an entry of the index is out of range"));
                }
                table.word(bucket, index).store(entry.0, Ordering::Relaxed);
            }
            let control = Control(next()?);
            if control != control.at_rest(overflow) {
                return Err(corruption("a link of the index is out of range"));
            }
            table.control_word(bucket).store(control.0, Ordering::Relaxed);
            if control.is_shared() {
                table.shared_buckets.0.fetch_add(1, Ordering::Relaxed);
                table.was_shared.store(1, Ordering::Relaxed);
            }
        }
        table.overflow_used.0.store(overflow, Ordering::Relaxed);
        table.overflow_operations.0.store(overflow_operations.min(overflow), Ordering::Relaxed);
        let is_linked = table.check_buckets();
        let is_linked =
            is_linked.ok_or_else(|| corruption("a link of the index is out of range"))?;
        table.free_unlinked_overflow(&is_linked);
        Ok(table)
    }

    /// Returns for each overflow bucket of an image whether a primary bucket leads to it; `None` if
    /// two links lead to one, as in a circle.
    ///
    /// It also keeps just one entry per tag in each bucket. An image may have two, if one slot was freed
    /// and another claimed during the copy. Either may be dropped: a record that only one of them
    /// reaches was written or removed during the copy, and recovery adds it from the pages.
    fn check_buckets(&self) -> Option<Vec<bool>> {
        let primaries = self.primaries();
        let mut is_linked = vec![false; self.overflow_used() as usize];
        let mut last_bucket_of_tag = vec![u64::MAX; 1 << Entry::TAG_BITS];
        for bucket in 0..primaries {
            self.prefetch_overflow((bucket + PREFETCH_DISTANCE) & (primaries - 1));
            for part in std::iter::successors(Some(bucket), |part| self.next(*part)) {
                if let Some(number) = part.checked_sub(primaries)
                    && std::mem::replace(&mut is_linked[number as usize], true)
                {
                    return None;
                }
                for index in 0..ENTRIES {
                    let slot = self.slot(part, index);
                    let tag = slot.load().tag() as usize;
                    if std::mem::replace(&mut last_bucket_of_tag[tag], bucket) == bucket {
                        slot.store_held(Entry::FREE);
                    }
                    // Free slots have the tag 0. A test for that would be an unpredictable branch.
                    last_bucket_of_tag[0] = u64::MAX;
                }
            }
        }
        Some(is_linked)
    }

    /// Such a bucket may have been linked during the copy. Recovery adds its entries from the pages.
    fn free_unlinked_overflow(&self, is_linked: &[bool]) {
        for (number, _) in (0..).zip(is_linked).filter(|(_, is_linked)| !**is_linked) {
            for word in 0..BUCKET_WORDS {
                self.word(self.primaries() + number, word).store(0, Ordering::Relaxed);
            }
            lock(&self.free_overflow).push(number);
        }
    }
}
