//! [`Expiring`]: how much of what is on disk expires when.
//!
//! What expires on disk is dead without a write that says so. The words of each record with an expiry
//! are counted by the moment, and taken off again when the record is overwritten or removed before:
//! when a moment has passed, what is left of its count is dead, and compaction learns of it.
//!
//! It is an estimate: what was replaced on disk unread stays in its moment's count.

use ferrokit_engine::{Error, ErrorKind};

use crate::primitive::{AtomicU64, Ordering};
use crate::raw::Words;

/// Bits of an expiry's milliseconds that do not tell moments apart: 4.1 s are one.
const MOMENT_BITS: u32 = 12;
/// Moments that are counted: 49 days. What expires later is not counted before.
const MOMENTS: u64 = 1 << 20;
/// A checkpoint keeps so many moments as one, under the number of the first divided by this.
const MOMENTS_KEPT: u64 = 16;

/// Words of records by the moment of their expiry.
pub(crate) struct Expiring {
    /// By the moment modulo its length: up to 8 MiB, beside the configured memory, of which the system
    /// gives what is counted in.
    words: Words,
    /// 1 as long as anything may be counted.
    is_used: AtomicU64,
    /// The first moment that has not been taken.
    next: AtomicU64,
}

impl Expiring {
    /// Nothing so far, at a time in milliseconds.
    ///
    /// # Errors
    /// `OutOfSpace` if the system has not the memory.
    pub(crate) fn new(now: u64) -> Result<Self, Error> {
        let words = Words::sparse(MOMENTS as usize).map_err(|error| {
            Error::new(ErrorKind::OutOfSpace, "open", "no memory to count what expires")
                .with_source(error)
        })?;
        let next = AtomicU64::new(now >> MOMENT_BITS);
        Ok(Self { words, is_used: AtomicU64::new(0), next })
    }

    fn count_of(&self, moment: u64) -> &AtomicU64 {
        &self.words[(moment % MOMENTS) as usize]
    }

    /// The count that a record's expiry goes to, if there is one for it and it was not taken yet.
    fn place(&self, expire_at: u64) -> Option<&AtomicU64> {
        let (moment, next) = (expire_at >> MOMENT_BITS, self.next.load(Ordering::Acquire));
        (expire_at != 0 && (next..next + MOMENTS).contains(&moment)).then(|| self.count_of(moment))
    }

    /// Counts a record that is to expire.
    pub(crate) fn add(&self, expire_at: u64, words: usize) {
        if let Some(count) = self.place(expire_at) {
            count.fetch_add(words as u64, Ordering::Relaxed);
            self.is_used.store(1, Ordering::SeqCst);
        }
    }

    /// Whether anything is still to expire.
    pub(crate) fn is_counting(&self) -> bool {
        if self.is_used.swap(0, Ordering::SeqCst) == 0 {
            return false;
        }
        // Whatever is added from here on sets it again.
        let next = self.next.load(Ordering::Acquire);
        let is_left = |moment| self.count_of(moment).load(Ordering::Relaxed) > 0;
        let is_counting = (next..next + MOMENTS).any(is_left);
        if is_counting {
            self.is_used.store(1, Ordering::SeqCst);
        }
        is_counting
    }

    /// Takes a record off again that is no more; `false` if it was taken for dead already.
    pub(crate) fn remove(&self, expire_at: u64, words: usize) -> bool {
        if let Some(count) = self.place(expire_at) {
            let less = |count: u64| Some(count.saturating_sub(words as u64));
            let _ = count.fetch_update(Ordering::Relaxed, Ordering::Relaxed, less);
            return true;
        }
        expire_at == 0 || expire_at >> MOMENT_BITS >= self.next.load(Ordering::Acquire)
    }

    /// Takes the words of all records whose moment has passed. By one thread at a time.
    pub(crate) fn take_past(&self, now: u64) -> u64 {
        let (first, now) = (self.next.load(Ordering::Acquire), now >> MOMENT_BITS);
        if now <= first {
            // The clock may have been set back: what expires from here on is counted again.
            self.next.store(now, Ordering::Release);
            return 0;
        }
        self.next.store(now, Ordering::Release);
        let last = now.min(first + MOMENTS);
        (first..last).map(|moment| self.count_of(moment).swap(0, Ordering::Relaxed)).sum()
    }

    /// What a checkpoint keeps: moments and their words.
    pub(crate) fn counts(&self) -> Vec<(u64, u64)> {
        let mut kept: Vec<(u64, u64)> = Vec::new();
        if !self.is_counting() {
            return kept;
        }
        let next = self.next.load(Ordering::Acquire);
        for moment in next..next + MOMENTS {
            let (words, number) =
                (self.count_of(moment).load(Ordering::Relaxed), moment / MOMENTS_KEPT);
            match kept.last_mut() {
                _ if words == 0 => {}
                Some((last, sum)) if *last == number => *sum += words,
                _ => kept.push((number, words)),
            }
        }
        kept
    }

    /// Counts what a checkpoint kept.
    pub(crate) fn set_counts(&self, counts: &[(u64, u64)]) {
        // As if it were the time of the checkpoint, so that what has passed since is taken.
        let Some((first, _)) = counts.first() else { return };
        self.next.fetch_min(first * MOMENTS_KEPT, Ordering::AcqRel);
        for (number, words) in counts {
            // The last of its moments: by then all have passed.
            let moment = number * MOMENTS_KEPT + MOMENTS_KEPT - 1;
            self.count_of(moment).fetch_add(*words, Ordering::Relaxed);
        }
        self.is_used.store(1, Ordering::Release);
    }
}

#[cfg(test)]
#[cfg(not(loom))]
mod tests {
    use super::*;

    const MOMENT: u64 = 1 << MOMENT_BITS;

    #[test]
    fn what_is_left_is_dead_once_its_moment_has_passed() {
        let expiring = Expiring::new(100 * MOMENT).unwrap();
        expiring.add(0, 1000);
        expiring.add(100 * MOMENT + 5, 10);
        expiring.add(103 * MOMENT, 20);
        expiring.add((100 + MOMENTS) * MOMENT, 40);
        assert!(expiring.remove(103 * MOMENT, 5));
        assert_eq!(expiring.take_past(100 * MOMENT + 6), 0, "the moment is not over");
        assert_eq!(expiring.take_past(101 * MOMENT), 10);
        assert!(!expiring.remove(100 * MOMENT + 5, 10), "it was taken");
        assert!(expiring.remove(0, 10) && expiring.remove(1 << 60, 10), "they never were counted");
        assert_eq!(expiring.counts(), [(103 / MOMENTS_KEPT, 15)]);
        let later = Expiring::new(500 * MOMENT).unwrap();
        later.set_counts(&expiring.counts());
        assert_eq!(later.take_past(500 * MOMENT), 15);
        assert_eq!(expiring.take_past(1 << 60), 15, "whatever the clock does");
    }
}
