//! [`Distribution`]: the estimates that follow from the centroids.

use ferrokit_module::{Result, require};

use super::centroids::{Centroid, interpolate};
use super::stored::Info;
use crate::errors::{CUT_ORDER, CUT_RANGE, QUANTILE_RANGE};

/// The observations of a digest in ascending order, as a line from position to value.
///
/// An observation that is a centroid by itself is exact. Without observations, values are NaN and
/// ranks are -2, as in Redis.
#[derive(Debug, Clone)]
pub struct Distribution {
    centroids: Vec<Centroid>,
    /// The corners of the line. Positions and values both ascend.
    knots: Vec<Knot>,
    observations: u64,
    min: f64,
    max: f64,
}

#[derive(Debug, Clone, Copy)]
struct Knot {
    /// The number of observations before this point.
    position: f64,
    value: f64,
}

impl Distribution {
    pub(super) fn new(centroids: Vec<Centroid>, info: &Info) -> Self {
        let Info { observations, min, max, .. } = *info;
        let mut knots = vec![Knot { position: 0.0, value: min }];
        let mut before = 0.0;
        for Centroid { mean: value, weight } in centroids.iter().copied() {
            let after = before + weight as f64;
            match weight {
                1 => knots.extend([before, after].map(|position| Knot { position, value })),
                _ => knots.push(Knot { position: before.midpoint(after), value }),
            }
            before = after;
        }
        knots.push(Knot { position: before, value: max });
        Self { centroids, knots, observations, min, max }
    }

    /// TDIGEST.QUANTILE: the value below which this fraction of the observations lies.
    ///
    /// # Errors
    /// The fraction does not lie between 0 and 1.
    pub fn quantile(&self, fraction: f64) -> Result<f64> {
        require((0.0..=1.0).contains(&fraction), QUANTILE_RANGE)?;
        Ok(self.value_at(fraction * self.total()))
    }

    /// TDIGEST.CDF: the fraction of the observations below a value, with half of those that equal it.
    pub fn cdf(&self, value: f64) -> f64 {
        if self.observations == 0 { f64::NAN } else { self.position_of(value) / self.total() }
    }

    /// TDIGEST.RANK: the number of those observations. It is -1 below the lowest one.
    pub fn rank(&self, value: f64) -> i64 {
        self.rounded_rank(value < self.min, self.position_of(value))
    }

    /// TDIGEST.REVRANK: like [`rank`](Self::rank), from the highest observation down.
    pub fn reverse_rank(&self, value: f64) -> i64 {
        self.rounded_rank(value > self.max, self.total() - self.position_of(value))
    }

    /// TDIGEST.BYRANK: the value with so many observations below it. It is infinite beyond the last.
    pub fn by_rank(&self, rank: u64) -> f64 {
        match self.observations.checked_sub(1) {
            None => f64::NAN,
            Some(last) if rank > last => f64::INFINITY,
            Some(last) if rank == last => self.max,
            Some(_) if rank == 0 => self.min,
            Some(_) => self.value_at(rank as f64 + 0.5),
        }
    }

    /// TDIGEST.BYREVRANK: like [`by_rank`](Self::by_rank), from the highest observation down.
    pub fn by_reverse_rank(&self, rank: u64) -> f64 {
        match self.observations.checked_sub(1) {
            None => f64::NAN,
            Some(last) if rank > last => f64::NEG_INFINITY,
            Some(last) => self.by_rank(last - rank),
        }
    }

    /// TDIGEST.TRIMMED_MEAN: the mean of the observations between two quantiles.
    ///
    /// # Errors
    /// A quantile does not lie between 0 and 1; `low` is not below `high`.
    pub fn trimmed_mean(&self, low: f64, high: f64) -> Result<f64> {
        require([low, high].iter().all(|cut| (0.0..=1.0).contains(cut)), CUT_RANGE)?;
        require(low < high, CUT_ORDER)?;
        let start = (low * self.total()).floor();
        let end = (high * self.total()).ceil();
        if start >= end {
            return Ok(self.value_at(start));
        }
        // A power of two keeps the sum in range, and changes no digit of it.
        let scale = (end - start).log2().ceil().exp2();
        let mut sum = 0.0;
        let mut before = 0.0;
        for Centroid { mean, weight } in &self.centroids {
            let after = before + *weight as f64;
            let inside = (end.min(after) - start.max(before)).max(0.0);
            sum += mean * (inside / scale);
            before = after;
        }
        Ok(sum / ((end - start) / scale))
    }

    fn total(&self) -> f64 {
        self.observations as f64
    }

    fn value_at(&self, position: f64) -> f64 {
        if self.observations == 0 {
            return f64::NAN;
        }
        if position <= 0.0 {
            return self.min;
        }
        match self.segment_before(self.knots.partition_point(|it| it.position <= position)) {
            Some([low, high]) => {
                let fraction = (position - low.position) / (high.position - low.position);
                interpolate(low.value, high.value, fraction)
            }
            None => self.max,
        }
    }

    /// The middle of the positions that have a value.
    fn position_of(&self, value: f64) -> f64 {
        let crossing = |index: usize| match self.segment_before(index) {
            Some([low, high]) => {
                let fraction = fraction_of(value, low.value, high.value);
                interpolate(low.position, high.position, fraction)
            }
            None if index == 0 => 0.0,
            None => self.total(),
        };
        let first = crossing(self.knots.partition_point(|it| it.value < value));
        let last = crossing(self.knots.partition_point(|it| it.value <= value));
        first.midpoint(last)
    }

    /// The knot at an index, and the one before it.
    fn segment_before(&self, index: usize) -> Option<[Knot; 2]> {
        Some([*self.knots.get(index.checked_sub(1)?)?, *self.knots.get(index)?])
    }

    fn rounded_rank(&self, is_before_first: bool, position: f64) -> i64 {
        match self.observations {
            0 => -2,
            _ if is_before_first => -1,
            // A single observation lies half a position behind its rank.
            _ => (position - 0.5).ceil() as i64,
        }
    }
}

/// How far a value lies from `low` towards `high`.
fn fraction_of(value: f64, low: f64, high: f64) -> f64 {
    let scale = if (high - low).is_finite() { 1.0 } else { 0.5 };
    (value * scale - low * scale) / (high * scale - low * scale)
}
