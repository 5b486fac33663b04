//! [`Latches`]: the latches of all hash index buckets that a write batch touches.
//!
//! The batch also *holds* the index entries of its keys: it marks them so that no other thread can
//! change them.

use smallvec::SmallVec;

use super::entry::{Entry, KeyHash};
use super::table::{Slot, Table};
use crate::interrupt::{Attempt, Interrupt};
use crate::primitive::Backoff;

/// How often a latch is tried before all are given back.
const TRIES: u32 = 64;

/// Bucket latches of one table, and the entries held under them; all given back when dropped. A
/// thread waits for a latch only while it takes them in ascending order.
///
/// Single-key operations take no bucket latch. They only check it when they begin, and wait if it
/// is taken. An operation that began before the batch latched its keys continues. It cannot change
/// a held entry, and it reads the state either before or after the batch.
pub(crate) struct Latches<'t> {
    table: &'t Table,
    /// The first `latched` of them are latched.
    buckets: SmallVec<[u64; 16]>,
    latched: usize,
    held: SmallVec<[Slot<'t>; 4]>,
    changed: bool,
}

impl<'t> Latches<'t> {
    /// Latches the buckets of `hashes`. If the index is growing, these buckets must already be
    /// migrated to `table`.
    ///
    /// # Errors
    /// `Again` if a bucket stays latched for too long, or was migrated.
    #[inline]
    pub(crate) fn take(table: &'t Table, hashes: impl Iterator<Item = KeyHash>) -> Attempt<Self> {
        let buckets = hashes.map(|hash| table.bucket_of(hash.low())).collect();
        let mut latches =
            Self { table, buckets, latched: 0, held: SmallVec::new(), changed: false };
        // Sorting costs more than the latches, and nearly always all are free and differ.
        let is_taken = |bucket: &&u64| table.latch(**bucket).is_ok();
        latches.latched = latches.buckets.iter().take_while(is_taken).count();
        if latches.latched == latches.buckets.len() {
            return Ok(latches);
        }
        latches.unlatch();
        latches.buckets.sort_unstable();
        latches.buckets.dedup();
        while let Some(&bucket) = latches.buckets.get(latches.latched) {
            let mut backoff = Backoff::default();
            while table.latch(bucket).is_err() {
                if table.control(bucket).is_migrated() || backoff.waits() >= TRIES {
                    return Err(Interrupt::Again);
                }
                backoff.wait();
            }
            latches.latched += 1;
        }
        Ok(latches)
    }

    /// Makes `slot`, of a latched bucket, changeable by the holder alone.
    pub(crate) fn hold(&mut self, slot: Slot<'t>) -> Entry {
        // Under the latch no other thread holds entries; two keys may share one.
        if !slot.load().is_held() {
            self.held.push(slot);
        }
        slot.hold()
    }

    /// Notes that the batch changes the buckets, so that multi-key readers see a new version.
    pub(crate) fn mark_changed(&mut self) {
        self.changed = true;
    }

    fn unlatch(&mut self) {
        for &bucket in &self.buckets[..std::mem::take(&mut self.latched)] {
            self.table.unlatch(bucket, self.changed);
        }
    }
}

impl Drop for Latches<'_> {
    fn drop(&mut self) {
        for slot in &self.held {
            let entry = slot.load().released();
            // An entry that never got a record is a free slot again.
            let empty = entry.address() == crate::address::LogicalAddress::NULL;
            slot.store_held(if empty { Entry::FREE } else { entry });
        }
        self.unlatch();
    }
}
