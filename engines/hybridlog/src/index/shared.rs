//! Shared buckets: how the index takes new keys after it has reached its maximum size.
//!
//! In an ordinary bucket, every tag in use has its own entry. In a *shared* bucket, a tag without
//! an entry uses the entry with the next lower tag, with wraparound. So every key has a chain, and
//! the keys spread over the chains.
//!
//! A tag gets its own entry when it is written and a slot is free. Both the old and the new entry
//! then point to the new record. So the new chain includes every record of the old chain.
//!
//! # Why no key is lost
//! An entry is added under the bucket's latch, and the entry that it splits from gets a new address
//! at the same time. A thread that read the old entry earlier fails its compare-and-swap. A thread
//! that searches meanwhile, for a tag without an entry, checks the control word. It sees the latch
//! or a new version, and retries.
//!
//! A bucket becomes shared by a bit of its control word. A thread that claims a slot as in an
//! ordinary bucket looks at that bit after the claim. A thread that sets the bit looks at the slots
//! afterwards. One of them sees the other.

use super::entry::{Control, Entry, KeyHash};
use super::table::{Access, Slot, Table};
use crate::address::LogicalAddress;
use crate::interrupt::{Attempt, Interrupt};
use crate::primitive::{Ordering, fence, full_barrier_after_rmw};

impl Table {
    /// Returns the entry used by a tag that has no entry of its own, or `None` in an empty bucket.
    ///
    /// # Errors
    /// `Again` while the bucket is latched by another thread, or an entry is about to come.
    #[cold]
    pub(super) fn find_shared(
        &self,
        hash: KeyHash,
        access: Access,
    ) -> Attempt<Option<(Slot<'_>, Entry)>> {
        let bucket = self.bucket_of(hash.low());
        let control = self.control(bucket);
        if control.is_migrated() || (control.is_latched() && access != Access::Holder) {
            return Err(Interrupt::Again);
        }
        let mut nearest: Option<(Slot<'_>, Entry)> = None;
        for slot in self.slots(bucket) {
            let entry = slot.load();
            if entry.is_tentative() {
                return Err(Interrupt::Again);
            }
            let distance = |entry: Entry| entry.distance_to(hash.tag());
            if entry.tag() != 0 && nearest.is_none_or(|(_, it)| distance(entry) < distance(it)) {
                nearest = Some((slot, entry));
            }
        }
        fence(Ordering::Acquire);
        let is_same = self.control(bucket).version_and_latches() == control.version_and_latches();
        let is_held = nearest.is_some_and(|(_, entry)| entry.is_held());
        if !is_same || (is_held && access != Access::Holder) {
            return Err(Interrupt::Again);
        }
        Ok(nearest)
    }

    /// Returns whether the bucket of a hash is shared.
    pub(crate) fn is_shared(&self, hash: KeyHash) -> bool {
        self.control(self.bucket_of(hash.low())).is_shared()
    }

    /// Makes a bucket without a free slot a shared one.
    pub(super) fn share(&self, bucket: u64) {
        // Set first, before any image of the table can contain a shared bucket.
        self.was_shared.store(1, Ordering::Release);
        let before = self.control_word(bucket).fetch_or(Control::SHARED, Ordering::SeqCst);
        full_barrier_after_rmw();
        if !Control(before).is_shared() {
            self.shared_buckets.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns a table of one bucket, which is shared and has one entry.
    #[cfg(all(test, loom))]
    pub(crate) fn with_shared(entry: Entry) -> Self {
        let table = Self::new(1, 0).expect("a small table has memory");
        table.slot(0, 0).store_held(entry);
        table.share(0);
        table
    }

    /// Makes a shared bucket in which nothing lives an ordinary one again; `false` if an entry is
    /// in the way. The caller has its latch.
    pub(super) fn unshare(&self, bucket: u64, begin: LogicalAddress) -> bool {
        for slot in self.slots(bucket) {
            let entry = slot.load();
            // A slot that is held but empty is free: its entry was dropped before the batch used
            // it.
            let is_free = entry.released() == Entry::FREE
                || (entry.is_claimable(begin) && slot.exchange(entry, Entry::FREE));
            if !is_free {
                return false;
            }
        }
        let before = self.control_word(bucket).fetch_and(!Control::SHARED, Ordering::SeqCst);
        if Control(before).is_shared() {
            self.shared_buckets.0.fetch_sub(1, Ordering::Relaxed);
        }
        true
    }

    /// Makes the record at `address` the newest of the chain that was found for a hash; `false` if
    /// the chain has changed. In a shared bucket the hash's tag gets an entry of its own, if a slot
    /// is free.
    #[inline]
    pub(crate) fn publish(
        &self,
        (slot, head): (Slot<'_>, Entry),
        hash: KeyHash,
        address: LogicalAddress,
        begin: LogicalAddress,
    ) -> bool {
        if head.tag() != hash.tag()
            && let Some(is_published) = self.publish_apart((slot, head), hash, address, begin)
        {
            return is_published;
        }
        slot.exchange(head, head.with_address(address))
    }

    #[cold]
    fn publish_apart(
        &self,
        found: (Slot<'_>, Entry),
        hash: KeyHash,
        address: LogicalAddress,
        begin: LogicalAddress,
    ) -> Option<bool> {
        let bucket = self.bucket_of(hash.low());
        // Do not wait for the latch: the shared chain works, too.
        self.latch(bucket).ok()?;
        let published = if self.slots(bucket).all(|slot| slot.load().is_claimable(begin)) {
            // The caller searches again, in what is now an ordinary bucket.
            self.unshare(bucket, begin).then_some(false)
        } else {
            self.part(bucket, found, Entry::new(hash.tag(), address), begin)
        };
        self.unlatch(bucket, published.is_some());
        published
    }

    /// Splits `entry` off the entry in `from`, and points both to the new record. Returns `None`
    /// without a free slot, and `Some(false)` if the chain has changed. The caller holds the latch.
    fn part(
        &self,
        bucket: u64,
        (from, head): (Slot<'_>, Entry),
        entry: Entry,
        begin: LogicalAddress,
    ) -> Option<bool> {
        let free = self.slots(bucket).find(|slot| {
            let seen = slot.load();
            !slot.is(from) && seen.is_claimable(begin) && slot.exchange(seen, entry.tentative())
        })?;
        if !from.exchange(head, head.held()) {
            free.store_held(Entry::FREE);
            return Some(false);
        }
        free.store_held(entry);
        from.store_held(head.with_address(entry.address()));
        Some(true)
    }
}
