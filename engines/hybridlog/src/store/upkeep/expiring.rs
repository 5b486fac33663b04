//! [`Expiring`]: a histogram of record sizes by expiry time.
//!
//! A record that expires becomes garbage without any write. So its words are counted under the
//! *moment* of its expiry, an interval of about four seconds. They are subtracted if the record is
//! overwritten or removed earlier. When a moment has passed, its count is added to the garbage that
//! starts compaction.
//!
//! The counts are estimates: a record that a blind write replaces on disk stays counted.

use ferrokit_engine::{Error, ErrorKind};

use crate::primitive::{AtomicU64, Ordering};
use crate::raw::Words;

/// A moment lasts 2^12 milliseconds, or 4.1 s.
const MOMENT_BITS: u32 = 12;
/// The number of moments: 49 days. Records that expire later are not counted.
const MOMENTS: u64 = 1 << 20;
/// A checkpoint merges this many moments into one count, numbered `moment / MOMENTS_KEPT`.
const MOMENTS_KEPT: u64 = 16;

/// Words of records by the moment of their expiry.
pub(crate) struct Expiring {
    /// A ring, indexed by moment. It takes up to 8 MiB outside the configured memory; the system
    /// backs only the parts that are used.
    words: Words,
    /// 1 while any count may be above zero.
    is_used: AtomicU64,
    /// The first moment that has not been taken.
    next: AtomicU64,
}

impl Expiring {
    /// Creates an empty histogram. `now` is in milliseconds.
    ///
    /// # Errors
    /// `OutOfSpace` if the system does not have the memory.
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

    /// Returns the counter for an expiry; `None` if its moment was taken or is too far ahead.
    fn place(&self, expire_at: u64) -> Option<&AtomicU64> {
        let moment = expire_at >> MOMENT_BITS;
        let next = self.next.load(Ordering::Acquire);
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
    fn is_counting(&self) -> bool {
        if self.is_used.swap(0, Ordering::SeqCst) == 0 {
            return false;
        }
        // A concurrent `add` sets the flag again.
        let next = self.next.load(Ordering::Acquire);
        let is_left = |moment| self.count_of(moment).load(Ordering::Relaxed) > 0;
        let is_counting = (next..next + MOMENTS).any(is_left);
        if is_counting {
            self.is_used.store(1, Ordering::SeqCst);
        }
        is_counting
    }

    /// Subtracts a record that has died. Returns `false` if it was already counted as expired.
    pub(crate) fn remove(&self, expire_at: u64, words: usize) -> bool {
        if let Some(count) = self.place(expire_at) {
            let less = |count: u64| Some(count.saturating_sub(words as u64));
            let _ = count.try_update(Ordering::Relaxed, Ordering::Relaxed, less);
            return true;
        }
        expire_at == 0 || expire_at >> MOMENT_BITS >= self.next.load(Ordering::Acquire)
    }

    /// Resets the moments that have passed, and returns their words. One thread at a time may call
    /// it.
    pub(crate) fn take_past(&self, now: u64) -> u64 {
        if now == 0 {
            // The clock is stopped. A ring that followed it would take all counts when it runs again.
            return 0;
        }
        let first = self.next.load(Ordering::Acquire);
        let now = now >> MOMENT_BITS;
        if now <= first {
            // The clock may have been set back. Count expiries from the new time on.
            self.next.store(now, Ordering::Release);
            return 0;
        }
        self.next.store(now, Ordering::Release);
        let last = now.min(first + MOMENTS);
        (first..last).map(|moment| self.count_of(moment).swap(0, Ordering::Relaxed)).sum()
    }

    /// Returns the counts for a checkpoint: merged moments and their words.
    pub(crate) fn counts(&self) -> Vec<(u64, u64)> {
        let mut kept: Vec<(u64, u64)> = Vec::new();
        if !self.is_counting() {
            return kept;
        }
        let next = self.next.load(Ordering::Acquire);
        for moment in next..next + MOMENTS {
            let words = self.count_of(moment).load(Ordering::Relaxed);
            let number = moment / MOMENTS_KEPT;
            match kept.last_mut() {
                _ if words == 0 => {}
                Some((last, sum)) if *last == number => *sum += words,
                _ => kept.push((number, words)),
            }
        }
        kept
    }

    /// Restores the counts from a checkpoint.
    pub(crate) fn set_counts(&self, counts: &[(u64, u64)]) {
        // Go back to the first count, so that `take_past` takes the moments that have passed since.
        let Some((first, _)) = counts.first() else { return };
        let first = first * MOMENTS_KEPT;
        let next = self.next.load(Ordering::Acquire);
        let is_stopped = next == 0;
        self.next.store(if is_stopped { first } else { next.min(first) }, Ordering::Release);
        for (number, words) in counts {
            // Use the last of the merged moments: by then all their records have expired.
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
    fn an_opening_on_a_stopped_clock_takes_nothing_early() {
        let now = 400 * MOMENTS;
        let expiring = Expiring::new(0).unwrap();
        expiring.set_counts(&[((now + 1000) / MOMENTS_KEPT, 15)]);
        let taken = [0, now, 0, now + 1, now + 2000].map(|at| expiring.take_past(at * MOMENT));
        assert_eq!(taken, [0, 0, 0, 0, 15]);
    }

    #[test]
    fn remaining_words_are_dead_once_their_moment_has_passed() {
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
