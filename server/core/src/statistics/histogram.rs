//! [`Histogram`]: the distribution of times, to two significant digits.

use std::sync::atomic::{AtomicU64, Ordering};

/// Below this, every nanosecond has its own bucket. Above, each octave has [`PER_OCTAVE`] buckets.
const EXACT: u64 = 256;
const PER_OCTAVE: u64 = 128;
/// Longer times count as one second, as in Redis.
const NANOS_MAX: u64 = 1_000_000_000;
const BUCKETS: usize = bucket_of(NANOS_MAX) + 1;

const fn bucket_of(nanos: u64) -> usize {
    let nanos = if nanos > NANOS_MAX { NANOS_MAX } else { nanos };
    if nanos < EXACT {
        return nanos as usize;
    }
    let octave = nanos.ilog2() as u64;
    let in_octave = (nanos >> (octave - 7)) - PER_OCTAVE;
    (EXACT + (octave - 8) * PER_OCTAVE + in_octave) as usize
}

/// The longest time in a bucket.
const fn longest_of(bucket: usize) -> u64 {
    let bucket = bucket as u64;
    if bucket < EXACT {
        return bucket;
    }
    let octave = (bucket - EXACT) / PER_OCTAVE + 8;
    let in_octave = (bucket - EXACT) % PER_OCTAVE;
    ((PER_OCTAVE + in_octave + 1) << (octave - 7)) - 1
}

/// The buckets that a reader passes at once if they are empty, as most are.
const GROUP_BUCKETS: usize = BUCKETS.div_ceil(u64::BITS as usize);

/// Counted times. One thread counts, any thread reads.
pub(crate) struct Histogram {
    counts: Box<[AtomicU64]>,
    /// A bit for each group of buckets that has ever counted a time.
    used_groups: AtomicU64,
}

impl Default for Histogram {
    fn default() -> Self {
        let counts = (0..BUCKETS).map(|_| AtomicU64::new(0)).collect();
        Self { counts, used_groups: AtomicU64::new(0) }
    }
}

impl Histogram {
    #[inline]
    pub(crate) fn count(&self, nanos: u64, times: u64) {
        let bucket = bucket_of(nanos);
        if self.counts[bucket].fetch_add(times, Ordering::Relaxed) == 0 {
            self.used_groups.fetch_or(1 << (bucket / GROUP_BUCKETS), Ordering::Relaxed);
        }
    }

    pub(crate) fn clear(&self) {
        self.counts.iter().for_each(|bucket| bucket.store(0, Ordering::Relaxed));
    }
}

/// The sum of several histograms.
#[derive(Debug, Default)]
pub(crate) struct Distribution {
    /// The counts by bucket; empty while there are none.
    counts: Vec<u64>,
    /// The sum of each group of them.
    group_totals: Vec<u64>,
    total: u64,
}

impl Distribution {
    pub(crate) fn add(&mut self, histogram: &Histogram) {
        self.counts.resize(BUCKETS, 0);
        self.group_totals.resize(BUCKETS.div_ceil(GROUP_BUCKETS), 0);
        let used_groups = histogram.used_groups.load(Ordering::Relaxed);
        let sums = self.counts.chunks_mut(GROUP_BUCKETS);
        let groups = sums.zip(histogram.counts.chunks(GROUP_BUCKETS)).enumerate();
        for (group, (sums, buckets)) in groups.filter(|(group, _)| used_groups >> group & 1 == 1) {
            let mut total = 0;
            for (sum, bucket) in sums.iter_mut().zip(buckets) {
                let counted = bucket.load(Ordering::Relaxed);
                *sum += counted;
                total += counted;
            }
            self.group_totals[group] += total;
            self.total += total;
        }
    }

    pub(crate) fn total(&self) -> u64 {
        self.total
    }

    /// The time in nanoseconds that `percent` of all did not exceed.
    pub(crate) fn percentile(&self, percent: f64) -> u64 {
        let mut left = (((percent / 100.0 * self.total as f64) + 0.5) as u64).max(1);
        let mut is_reached_in = |count: &u64| {
            let is_reached = *count >= left;
            left -= if is_reached { 0 } else { *count };
            is_reached
        };
        let Some(group) = self.group_totals.iter().position(&mut is_reached_in) else { return 0 };
        let first = group * GROUP_BUCKETS;
        let bucket = self.counts[first..].iter().position(is_reached_in);
        bucket.map_or(0, |bucket| longest_of(first + bucket))
    }

    /// Cumulative counts for times that double from a microsecond on, as pairs of microseconds and
    /// count. Steps that add nothing are left out.
    pub(crate) fn by_doubling_micros(&self) -> Vec<(u64, u64)> {
        let mut steps = Vec::new();
        let mut counted = 0;
        let mut told = 0;
        let mut bucket = 0;
        let mut limit: u64 = 1024;
        while told < self.total {
            let end = bucket_of(limit);
            while bucket <= end {
                counted += self.counts.get(bucket).copied().unwrap_or(0);
                bucket += 1;
            }
            if counted > told {
                steps.push((longest_of(end) / 1000, counted));
                told = counted;
            }
            if limit > NANOS_MAX {
                break;
            }
            limit *= 2;
        }
        steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bucket_holds_times_that_agree_in_two_digits() {
        let mut before = 0;
        for bucket in 0..BUCKETS {
            let longest = longest_of(bucket);
            assert_eq!(bucket_of(longest), bucket.min(BUCKETS - 1), "{longest}");
            assert!(bucket == 0 || longest > before);
            assert!(longest - before <= 1.max(longest / 100), "{before}..{longest}");
            before = longest;
        }
        assert_eq!(bucket_of(u64::MAX), BUCKETS - 1);
    }

    #[test]
    fn percentiles_and_steps_are_those_of_what_was_counted() {
        let one = Histogram::default();
        let other = Histogram::default();
        one.count(900, 90);
        other.count(40_000, 9);
        other.count(5_000_000_000, 1);
        let mut both = Distribution::default();
        both.add(&one);
        both.add(&other);
        assert_eq!(both.total(), 100);
        assert_eq!(both.percentile(50.0), longest_of(bucket_of(900)));
        assert_eq!(both.percentile(99.0), longest_of(bucket_of(40_000)));
        assert_eq!(both.percentile(100.0), longest_of(BUCKETS - 1));
        assert_eq!(both.by_doubling_micros()[..2], [(1, 90), (66, 99)]);
        assert_eq!(both.by_doubling_micros()[2].1, 100);
        one.clear();
        let mut cleared = Distribution::default();
        cleared.add(&one);
        assert_eq!((cleared.total(), cleared.percentile(50.0)), (0, 0));
    }
}
