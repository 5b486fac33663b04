//! [`Table`]: the hash table of the index, with its search and its two-phase insert.
//!
//! A bucket is one cache line: seven entries and a control word, which may link to an overflow
//! bucket. A search compares the tag of the key's hash with the tags of the entries.
//!
//! A table never grows; [`HashIndex`](super::HashIndex) replaces it.

use std::sync::Mutex;

use ferrokit_engine::{Error, ErrorKind};
use ferrokit_primitives::{lock, prefetch};

use super::entry::{Control, Entry, KeyHash};
use crate::address::LogicalAddress;
use crate::interrupt::{Attempt, Interrupt};
use crate::primitive::{AtomicU64, CachePadded, Ordering, full_barrier_after_rmw};
use crate::raw::Words;

/// Entries of a bucket.
pub(crate) const ENTRIES: usize = 7;
/// Words of a bucket: one cache line.
pub(crate) const BUCKET_WORDS: usize = ENTRIES + 1;
const _: () = assert!(BUCKET_WORDS * 8 == 64);
/// One overflow bucket that operations may add per so many primary ones.
const PRIMARIES_PER_OVERFLOW: u64 = 4;

/// How a caller treats the latch of the bucket that it searches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Access {
    /// The caller holds no latch, and retries if the bucket is latched.
    Shared,
    /// The caller holds the bucket's latch.
    Holder,
    /// The caller (compaction) makes no visible change, so it ignores latches. It respects held
    /// entries.
    Mover,
}

/// The place of an entry.
#[derive(Clone, Copy)]
pub(crate) struct Slot<'t>(&'t AtomicU64);

impl Slot<'_> {
    #[inline]
    pub(crate) fn load(self) -> Entry {
        Entry(self.0.load(Ordering::Acquire))
    }

    /// Replaces `current` by `new`; `false` if the entry has changed.
    #[inline]
    pub(crate) fn exchange(self, current: Entry, new: Entry) -> bool {
        self.0.compare_exchange(current.0, new.0, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }

    /// Makes the entry the caller's own to change; the caller holds the bucket's latch.
    pub(crate) fn hold(self) -> Entry {
        Entry(self.0.fetch_or(Entry::HELD, Ordering::AcqRel)).held()
    }

    /// Returns whether `other` is the same slot.
    pub(crate) fn is(self, other: Slot<'_>) -> bool {
        std::ptr::eq(self.0, other.0)
    }

    /// Writes an entry that the caller holds.
    pub(crate) fn store_held(self, entry: Entry) {
        self.0.store(entry.0, Ordering::Release);
    }
}

/// One generation of the index.
pub(crate) struct Table {
    words: Words,
    primaries: u64,
    overflow_capacity: u64,
    /// Overflow buckets handed out, to operations and to migration.
    pub(super) overflow_used: CachePadded<AtomicU64>,
    /// Overflow buckets handed out to operations, which may take `operation_limit`.
    pub(super) overflow_operations: CachePadded<AtomicU64>,
    operation_limit: u64,
    /// The numbers of empty overflow buckets that were handed out before.
    pub(super) free_overflow: Mutex<Vec<u64>>,
    pub(super) tidied_buckets: AtomicU64,
    /// Whether a bucket without a free slot becomes a shared one: the table has no larger
    /// successor.
    may_share: AtomicU64,
    pub(super) shared_buckets: CachePadded<AtomicU64>,
    /// 1 if any bucket was shared since the table was last tidied.
    pub(super) was_shared: AtomicU64,
    /// The number of buckets migrated to the next table, and the next bucket for helping threads to
    /// migrate.
    pub(super) migrated: CachePadded<AtomicU64>,
    pub(super) migration_cursor: CachePadded<AtomicU64>,
}

impl Table {
    /// Returns a table of `primaries` buckets (a power of two up to 2^32). Overflow buckets are set
    /// aside for `migration_overflow` from the table before.
    ///
    /// # Errors
    /// `OutOfSpace` if the allocation fails, or there are more overflow buckets than can be
    /// numbered.
    pub(crate) fn new(primaries: u64, migration_overflow: u64) -> Result<Self, Error> {
        assert!(primaries.is_power_of_two() && primaries <= 1 << 32, "a power of two up to 2^32");
        // Operations get what migration leaves, because migration has nowhere else to put an entry.
        let left = Control::MAX_OVERFLOW.checked_sub(migration_overflow).filter(|left| *left >= 4);
        let left = left.ok_or_else(|| {
            Error::new(ErrorKind::OutOfSpace, "index", "more overflow buckets than can be numbered")
        })?;
        let operation_limit = (primaries / PRIMARIES_PER_OVERFLOW).max(4).min(left);
        let overflow_capacity = operation_limit + migration_overflow;
        let no_memory = || Error::new(ErrorKind::OutOfSpace, "index", "no memory for the index");
        let words = usize::try_from(primaries + overflow_capacity)
            .ok()
            .and_then(|buckets| buckets.checked_mul(BUCKET_WORDS))
            .ok_or_else(no_memory)?;
        let words = Words::zeroed(words).map_err(|error| no_memory().with_source(error))?;
        Ok(Self {
            words,
            primaries,
            overflow_capacity,
            overflow_used: CachePadded(AtomicU64::new(0)),
            overflow_operations: CachePadded(AtomicU64::new(0)),
            operation_limit,
            free_overflow: Mutex::default(),
            tidied_buckets: AtomicU64::new(0),
            may_share: AtomicU64::new(0),
            shared_buckets: CachePadded(AtomicU64::new(0)),
            was_shared: AtomicU64::new(0),
            migrated: CachePadded(AtomicU64::new(0)),
            migration_cursor: CachePadded(AtomicU64::new(0)),
        })
    }

    /// Returns the number of primary buckets.
    #[inline]
    pub(crate) fn primaries(&self) -> u64 {
        self.primaries
    }

    /// Returns the primary bucket of a hash.
    #[inline]
    pub(crate) fn bucket_of(&self, hash_low: u32) -> u64 {
        u64::from(hash_low) & (self.primaries - 1)
    }

    /// Returns the number of overflow buckets in use.
    pub(crate) fn overflow_used(&self) -> u64 {
        self.overflow_used.0.load(Ordering::Relaxed)
    }

    /// Lets buckets without a free slot be shared from now on.
    pub(super) fn allow_sharing(&self) {
        self.may_share.store(1, Ordering::Release);
    }

    /// Returns the number of shared buckets.
    pub(crate) fn shared_buckets(&self) -> u64 {
        self.shared_buckets.0.load(Ordering::Relaxed)
    }

    /// Returns whether any bucket is shared, or was.
    pub(crate) fn was_shared(&self) -> bool {
        self.was_shared.load(Ordering::Acquire) != 0
    }

    /// Returns how often a bucket was tidied.
    pub(crate) fn tidied_buckets(&self) -> u64 {
        self.tidied_buckets.load(Ordering::Relaxed)
    }

    /// Returns whether operations took so many overflow buckets that the table should grow.
    pub(crate) fn is_crowded(&self) -> bool {
        self.overflow_operations.0.load(Ordering::Relaxed) * 2 > self.operation_limit
    }

    /// Returns whether operations took half as many as make the table crowded.
    pub(crate) fn is_filling(&self) -> bool {
        self.overflow_operations.0.load(Ordering::Relaxed) * 4 > self.operation_limit
    }

    /// Lets no operation take an overflow bucket any more; the number in use is final then.
    pub(super) fn close_overflow(&self) -> u64 {
        self.overflow_operations.0.fetch_add(self.operation_limit, Ordering::AcqRel);
        self.overflow_capacity.min(self.operation_limit + self.overflow_used())
    }

    #[inline]
    pub(super) fn word(&self, bucket: u64, word: usize) -> &AtomicU64 {
        &self.words[bucket as usize * BUCKET_WORDS + word]
    }

    #[inline]
    pub(super) fn control_word(&self, bucket: u64) -> &AtomicU64 {
        self.word(bucket, ENTRIES)
    }

    /// Returns the control word of a bucket.
    #[inline]
    pub(crate) fn control(&self, bucket: u64) -> Control {
        Control(self.control_word(bucket).load(Ordering::Acquire))
    }

    #[inline]
    pub(crate) fn slot(&self, bucket: u64, index: usize) -> Slot<'_> {
        Slot(self.word(bucket, index))
    }

    /// Returns the overflow bucket after `bucket`.
    #[inline]
    pub(crate) fn next(&self, bucket: u64) -> Option<u64> {
        self.control(bucket).overflow().map(|number| self.primaries + number)
    }

    /// Prefetches the bucket of a hash.
    #[inline]
    pub(crate) fn prefetch(&self, hash: KeyHash) {
        self.prefetch_bucket(self.bucket_of(hash.low()));
    }

    #[inline]
    pub(crate) fn prefetch_bucket(&self, bucket: u64) {
        prefetch(self.word(bucket, 0));
    }

    /// Prefetches the overflow bucket after `bucket`, if there is one.
    #[inline]
    pub(crate) fn prefetch_overflow(&self, bucket: u64) {
        prefetch(self.word(self.next(bucket).unwrap_or(bucket), 0));
    }

    /// All slots of the chain of buckets that begins at `bucket`.
    pub(crate) fn slots(&self, bucket: u64) -> impl Iterator<Item = Slot<'_>> + '_ {
        std::iter::successors(Some(bucket), |&bucket| self.next(bucket))
            .flat_map(move |bucket| (0..ENTRIES).map(move |index| self.slot(bucket, index)))
    }

    /// Returns the entry of a hash.
    ///
    /// # Errors
    /// `Again` while another thread holds the bucket or the entry, or once it was migrated.
    #[inline(always)]
    pub(crate) fn find(&self, hash: KeyHash, access: Access) -> Attempt<Option<(Slot<'_>, Entry)>> {
        let first = self.bucket_of(hash.low());
        let mut bucket = first;
        let tag = hash.tag();
        self.check_access(self.control(first), access)?;
        loop {
            if let Some((slot, entry)) = self.find_in(bucket, tag) {
                if entry.is_held() && access != Access::Holder {
                    return Err(Interrupt::Again);
                }
                return Ok(Some((slot, entry)));
            }
            match self.next(bucket) {
                Some(next) => bucket = next,
                // Checked after the entries: if the bucket is not shared now, every tag had its own
                // entry during the search.
                None if self.control(first).is_shared() => return self.find_shared(hash, access),
                None => return Ok(None),
            }
        }
    }

    /// Returns the entry of a tag in one bucket, held or not.
    ///
    /// All slots are compared without branches. The matching slot is unpredictable, and a
    /// mispredicted branch would stall the processor until the bucket arrives from memory.
    #[inline(always)]
    fn find_in(&self, bucket: u64, tag: u64) -> Option<(Slot<'_>, Entry)> {
        debug_assert!((1..1 << 14).contains(&tag), "{tag} would match a free or a tentative slot");
        let start = bucket as usize * BUCKET_WORDS;
        let slots = self.words[start..start + BUCKET_WORDS].first_chunk::<ENTRIES>();
        let slots = slots.expect("a bucket has them all");
        let entries: [Entry; ENTRIES] = std::array::from_fn(|index| Slot(&slots[index]).load());
        let is_match = |index: usize| u32::from(entries[index].is_settled_with(tag)) << index;
        let matches = (0..ENTRIES).fold(0, |matches, index| matches | is_match(index));
        let index = matches.trailing_zeros() as usize;
        Some((Slot(slots.get(index)?), *entries.get(index)?))
    }

    #[inline]
    fn check_access(&self, control: Control, access: Access) -> Attempt<()> {
        let blocked = control.is_migrated()
            || match access {
                Access::Shared => control.is_latched(),
                Access::Holder => false,
                Access::Mover => control.is_frozen(),
            };
        if blocked { Err(Interrupt::Again) } else { Ok(()) }
    }

    /// Returns the entry of a hash, made if there is none: FASTER's two-phase insert.
    ///
    /// A free slot is first claimed *tentatively*, invisible to searches. Then the bucket is
    /// searched once more: two threads that claim slots for one tag both see each other (each has
    /// a full barrier between its claim and its search) and step back, so that a tag never has two
    /// entries.
    ///
    /// # Errors
    /// `Again`; `IndexFull` if no overflow bucket is left, and the table may be replaced by a
    /// larger one.
    pub(crate) fn find_or_create(
        &self,
        hash: KeyHash,
        access: Access,
        begin: LogicalAddress,
    ) -> Attempt<(Slot<'_>, Entry)> {
        loop {
            if let Some(found) = self.find(hash, access)? {
                return Ok(found);
            }
            let bucket = self.bucket_of(hash.low());
            if self.control(bucket).is_shared() {
                self.unshare_empty(bucket, access, begin)?;
                continue;
            }
            let Some((slot, claimed)) = self
                .slots(bucket)
                .map(|slot| (slot, slot.load()))
                .find(|(_, entry)| entry.is_claimable(begin))
            else {
                match self.add_overflow(bucket) {
                    Err(Interrupt::IndexFull) if self.may_share.load(Ordering::Acquire) != 0 => {
                        self.share(bucket);
                    }
                    added => added?,
                }
                continue;
            };
            let entry = Entry::new(hash.tag(), LogicalAddress::NULL);
            if slot
                .0
                .compare_exchange(
                    claimed.0,
                    entry.tentative().0,
                    Ordering::SeqCst,
                    Ordering::Acquire,
                )
                .is_err()
            {
                continue;
            }
            full_barrier_after_rmw();
            let is_taken = self
                .slots(bucket)
                .any(|other| !std::ptr::eq(other.0, slot.0) && other.load().tag() == hash.tag())
                || self.control(bucket).is_shared();
            let settled = if is_taken { Entry::FREE } else { entry };
            // Fails only if a migration seized the slot; it drops tentative entries.
            if slot.exchange(entry.tentative(), settled) && !is_taken {
                return Ok((slot, entry));
            }
            return Err(Interrupt::Again);
        }
    }

    /// Makes a shared bucket without entries an ordinary one.
    fn unshare_empty(&self, bucket: u64, access: Access, begin: LogicalAddress) -> Attempt<()> {
        if access == Access::Holder {
            self.unshare(bucket, begin);
            return Ok(());
        }
        self.latch(bucket)?;
        self.unshare(bucket, begin);
        self.unlatch(bucket, true);
        Ok(())
    }

    /// Adds an overflow bucket to the end of a chain, unless another thread does.
    fn add_overflow(&self, bucket: u64) -> Attempt<()> {
        let mut last = bucket;
        while let Some(next) = self.next(last) {
            last = next;
        }
        let control = self.control(last);
        if control.is_frozen() {
            return Err(Interrupt::Again);
        }
        if control.overflow().is_some() {
            return Ok(());
        }
        if self.overflow_operations.0.fetch_add(1, Ordering::AcqRel) >= self.operation_limit {
            self.overflow_operations.0.fetch_sub(1, Ordering::AcqRel);
            return Err(Interrupt::IndexFull);
        }
        let Some(number) = self.take_overflow() else { return Err(Interrupt::IndexFull) };
        // Losing the race leaves the bucket unused until the table grows.
        let _ = self.control_word(last).compare_exchange(
            control.0,
            control.with_overflow(number).0,
            Ordering::AcqRel,
            Ordering::Acquire,
        );
        Ok(())
    }

    fn take_overflow(&self) -> Option<u64> {
        if let Some(number) = lock(&self.free_overflow).pop() {
            return Some(number);
        }
        let number = self.overflow_used.0.fetch_add(1, Ordering::AcqRel);
        (number < self.overflow_capacity).then_some(number)
    }

    /// Frees the overflow buckets that follow `last`, which are empty. No other thread may use the
    /// table.
    pub(super) fn free_overflow_after(&self, mut last: u64) {
        while let Some(next) = self.next(last) {
            self.control_word(last)
                .store(self.control(last).without_overflow().0, Ordering::Relaxed);
            lock(&self.free_overflow).push(next - self.primaries);
            let taken = self.overflow_operations().saturating_sub(1);
            self.overflow_operations.0.store(taken, Ordering::Relaxed);
            last = next;
        }
    }

    /// Writes an entry into a bucket that no other thread reaches yet.
    pub(super) fn place(&self, bucket: u64, entry: Entry) {
        let mut bucket = bucket;
        loop {
            for index in 0..ENTRIES {
                let word = self.word(bucket, index);
                if word.load(Ordering::Relaxed) == 0 {
                    word.store(entry.0, Ordering::Relaxed);
                    return;
                }
            }
            bucket = self.next(bucket).unwrap_or_else(|| {
                let number = self.take_overflow().expect("migration's overflow is set aside");
                let word = self.control_word(bucket);
                let control = Control(word.load(Ordering::Relaxed)).with_overflow(number);
                word.store(control.0, Ordering::Relaxed);
                self.primaries + number
            });
        }
    }

    /// Takes the latch of a primary bucket.
    ///
    /// # Errors
    /// `Again` once it was migrated, or while another thread has the latch.
    #[inline]
    pub(crate) fn latch(&self, bucket: u64) -> Attempt<()> {
        let word = self.control_word(bucket);
        let mut control = Control(word.load(Ordering::Acquire));
        loop {
            if control.is_migrated() || control.is_latched() {
                return Err(Interrupt::Again);
            }
            match word.compare_exchange_weak(
                control.0,
                control.latched().0,
                Ordering::SeqCst,
                Ordering::Acquire,
            ) {
                Ok(_) => return Ok(()),
                Err(seen) => control = Control(seen),
            }
        }
    }

    /// Gives a latch back that the caller holds; `changed` if a batch was applied under it.
    #[inline]
    pub(crate) fn unlatch(&self, bucket: u64, changed: bool) {
        let word = self.control_word(bucket);
        let mut control = Control(word.load(Ordering::Acquire));
        loop {
            let free = control.unlatched();
            let free = if changed { free.next_version() } else { free };
            match word.compare_exchange_weak(control.0, free.0, Ordering::AcqRel, Ordering::Acquire)
            {
                Ok(_) => return,
                Err(seen) => control = Control(seen),
            }
        }
    }

    /// Returns the number of overflow buckets handed out, capped at the capacity.
    pub(crate) fn overflow_in_use(&self) -> u64 {
        self.overflow_used().min(self.overflow_capacity)
    }

    /// Returns the number of overflow buckets that operations took.
    pub(crate) fn overflow_operations(&self) -> u64 {
        self.overflow_operations.0.load(Ordering::Relaxed)
    }

    /// Returns the bytes of the buckets in use.
    pub(crate) fn bytes(&self) -> u64 {
        (self.primaries + self.overflow_used()) * 64
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    #[test]
    fn migration_is_never_left_without_a_place() {
        for migration in [Control::MAX_OVERFLOW - 3, Control::MAX_OVERFLOW, u64::MAX] {
            let error = Table::new(1, migration).err().unwrap();
            assert_eq!(error.kind(), ErrorKind::OutOfSpace);
        }
        let table = Table::new(1 << 10, 1000).unwrap();
        assert_eq!(table.overflow_capacity - table.operation_limit, 1000);
    }
}
