//! [`Histogram`]: the times of a command, from `LATENCY HISTOGRAM`.

use std::collections::BTreeMap;

use crate::client::Value;
use crate::escape;

/// The number of calls in each bucket, by the bucket's upper bound in microseconds.
#[derive(Default, Clone)]
pub(crate) struct Histogram(BTreeMap<u64, u64>);

impl Histogram {
    pub(crate) fn by_command(reply: &Value) -> BTreeMap<String, Self> {
        let entry = |(name, it): (&Value, &Value)| (escape::text(name.bytes()), Self::parse(it));
        reply.pairs().map(entry).collect()
    }

    /// The server's counts are cumulative.
    fn parse(entry: &Value) -> Self {
        let mut below = 0;
        let bucket = |(bound, calls): (&Value, &Value)| {
            let below = std::mem::replace(&mut below, calls.count());
            (bound.count(), calls.count().saturating_sub(below))
        };
        Self(entry.field("histogram_usec").pairs().map(bucket).collect())
    }

    /// The calls that were made after `earlier`.
    pub(super) fn since(&self, earlier: Option<&Self>) -> Self {
        let before = |bound| earlier.and_then(|it| it.0.get(bound)).copied().unwrap_or(0);
        Self(self.0.iter().map(|(bound, it)| (*bound, it.saturating_sub(before(bound)))).collect())
    }

    pub(super) fn add(&mut self, other: &Self) {
        for (bound, calls) in &other.0 {
            let sum = self.0.entry(*bound).or_default();
            *sum = sum.saturating_add(*calls);
        }
    }

    /// The upper bound of the bucket that holds the percentile. `None` without calls.
    pub(super) fn percentile_us(&self, percent: u8) -> Option<u64> {
        let total: u128 = self.0.values().copied().map(u128::from).sum();
        let mut missing = (total * u128::from(percent)).div_ceil(100).max(1);
        self.0.iter().find_map(|(bound, calls)| {
            missing = missing.saturating_sub(u128::from(*calls));
            (missing == 0).then_some(*bound)
        })
    }
}
