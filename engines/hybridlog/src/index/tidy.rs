//! Tidying the buckets, after the cold index has taken over many entries.
//!
//! Their slots are free at once. But an overflow bucket would stay with the bucket that once needed
//! it, and a shared bucket would stay shared. After some rounds all buckets would be shared.

use smallvec::SmallVec;

use super::Chains;
use super::entry::{Control, Entry};
use super::table::{ENTRIES, Table};
use crate::address::LogicalAddress;
use crate::primitive::Ordering;

impl Table {
    /// Returns whether [`tidy`](Self::tidy) may change a primary bucket.
    pub(crate) fn may_be_untidy(&self, bucket: u64) -> bool {
        let control = self.control(bucket);
        control.is_shared() || control.overflow().is_some()
    }

    /// Moves the entries of a bucket to its first slots, and frees the overflow buckets that are
    /// left empty. Ends the sharing if no record needs it. No other thread may use the table.
    pub(crate) fn tidy(&self, bucket: u64, chains: &impl Chains) {
        let begin = chains.begin();
        let entries = self.slots(bucket).map(|slot| slot.load());
        let entries: SmallVec<[Entry; 2 * ENTRIES]> =
            entries.filter(|entry| entry.address() >= begin).collect();
        let refilled = entries.iter().copied().chain(std::iter::repeat(Entry::FREE));
        self.slots(bucket).zip(refilled).for_each(|(slot, entry)| slot.store_held(entry));
        let parts = std::iter::successors(Some(bucket), |part| self.next(*part));
        let last_used = parts.take(entries.len().div_ceil(ENTRIES)).last().unwrap_or(bucket);
        self.free_overflow_after(last_used);
        if self.control(bucket).is_shared() && self.has_own_entries(bucket, &entries, chains) {
            self.control_word(bucket).fetch_and(!Control::SHARED, Ordering::Relaxed);
            self.shared_buckets.0.fetch_sub(1, Ordering::Relaxed);
        }
        self.was_shared.store(u64::from(self.shared_buckets() > 0), Ordering::Release);
        self.tidied_buckets.fetch_add(1, Ordering::Relaxed);
    }

    /// Returns whether the tag of each live record in a bucket's chains is known to have an entry.
    fn has_own_entries(&self, bucket: u64, entries: &[Entry], chains: &impl Chains) -> bool {
        let is_owned = |mut address: LogicalAddress| {
            while address >= chains.head().max(chains.begin()) {
                let node = chains.node(address);
                let is_here = !node.is_dead && self.bucket_of(node.hash.low()) == bucket;
                if is_here && entries.iter().all(|entry| entry.tag() != node.hash.tag()) {
                    return false;
                }
                address = node.previous;
            }
            address < chains.begin()
        };
        entries.iter().all(|entry| is_owned(entry.address()))
    }
}
