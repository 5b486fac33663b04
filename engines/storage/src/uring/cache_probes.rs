//! [`CacheProbes`]: whether a read of a file first asks the page cache.
//!
//! A probe that hits saves the way through a ring. One that misses starts the device's work at once,
//! for this read alone, whereas a ring hands the device all reads of a batch together. So a file
//! whose probes often miss is probed only now and then.

use std::sync::atomic::{AtomicU8, Ordering};

/// A miss outweighs so many hits. So probes become rare if more than a fifth of them miss.
const MISS_WEIGHT: u8 = 4;
const SCORE_MAX: u8 = 32;
/// For direct reads a miss costs several times as much as the read, so they probe so many times less.
const DIRECT_RARITY: u8 = 8;

/// The recent probes of one file. A lost update only delays the adaptation.
#[derive(Default)]
pub(super) struct CacheProbes {
    /// Misses raise it, and hits lower it.
    score: AtomicU8,
    /// So many reads skip the probe.
    skips: AtomicU8,
}

impl CacheProbes {
    /// Whether this read skips the probe.
    pub(super) fn take_skip(&self) -> bool {
        let Some(left) = self.skips.load(Ordering::Relaxed).checked_sub(1) else { return false };
        self.skips.store(left, Ordering::Relaxed);
        true
    }

    /// As [`note`](Self::note), for a probe in place of a direct read.
    pub(super) fn note_direct(&self, is_hit: bool) {
        self.note(is_hit);
        let skips = self.skips.load(Ordering::Relaxed);
        if !is_hit && skips > 0 {
            self.skips.store(skips.saturating_mul(DIRECT_RARITY), Ordering::Relaxed);
        }
    }

    pub(super) fn note(&self, is_hit: bool) {
        let score = match (is_hit, self.score.load(Ordering::Relaxed)) {
            // A store would take the cache line from the other readers.
            (true, 0) => return,
            (true, score) => score - 1,
            (false, score) => SCORE_MAX.min(score + MISS_WEIGHT),
        };
        self.score.store(score, Ordering::Relaxed);
        self.skips.store(score.saturating_sub(MISS_WEIGHT), Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of 1,000 reads probe, if each `period`th probe misses.
    fn probes_of(probes: &CacheProbes, period: usize) -> usize {
        let mut count = 0;
        for _ in (0..1000).filter(|_| !probes.take_skip()) {
            count += 1;
            probes.note(count % period != 0);
        }
        count
    }

    #[test]
    fn probes_in_place_of_direct_reads_become_rarer_still() {
        let probes = CacheProbes::default();
        let probed = (0..10_000).filter(|_| !probes.take_skip()).map(|_| probes.note_direct(false));
        assert!((20..60).contains(&probed.count()));
    }

    #[test]
    fn probes_become_rare_while_many_miss() {
        let probes = CacheProbes::default();
        assert_eq!(probes_of(&probes, 10), 1000);
        assert!(probes_of(&probes, 2) < 50);
        assert!(probes_of(&probes, usize::MAX) > 500);
        assert_eq!(probes_of(&probes, usize::MAX), 1000);
    }
}
