//! [`Summary`]: what all aggregators need to know of a bucket, in constant space.

use super::{Aggregator, Bucket};
use crate::fields::{Fields, Put};
use crate::sample::Sample;

/// The figures of values in any order.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Statistics {
    numbers: u64,
    nans: u64,
    sum: f64,
    min: f64,
    max: f64,
    /// The first number. Deviations from it keep a variance precise where the mean is large.
    origin: f64,
    deviations: f64,
    squared_deviations: f64,
}

/// The figures of the samples of a bucket.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Summary {
    statistics: Statistics,
    /// The earliest and the latest number.
    first: Option<Sample>,
    last: Option<Sample>,
    /// The integral from the first to the last.
    area: f64,
}

/// The nearest numbers outside a bucket.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Neighbours {
    pub(crate) before: Option<Sample>,
    pub(crate) after: Option<Sample>,
}

impl Statistics {
    #[inline]
    pub(crate) fn add(&mut self, value: f64) {
        if value.is_nan() {
            self.nans = self.nans.wrapping_add(1);
            return;
        }
        if self.numbers == 0 {
            self.min = value;
            self.max = value;
            self.origin = value;
        }
        self.numbers = self.numbers.wrapping_add(1);
        self.sum += value;
        self.min = self.min.min(value);
        self.max = self.max.max(value);
        let deviation = value - self.origin;
        self.deviations += deviation;
        self.squared_deviations += deviation * deviation;
    }

    /// NaN for an aggregator that needs a number and has none, or that needs timestamps.
    pub(crate) fn value(&self, aggregator: Aggregator) -> f64 {
        let numbers = self.numbers as f64;
        match aggregator {
            Aggregator::Count => numbers,
            Aggregator::CountNan => self.nans as f64,
            Aggregator::CountAll => numbers + self.nans as f64,
            _ if self.numbers == 0 => f64::NAN,
            Aggregator::Avg => self.sum / numbers,
            Aggregator::Sum => self.sum,
            Aggregator::Min => self.min,
            Aggregator::Max => self.max,
            Aggregator::Range => self.max - self.min,
            Aggregator::VarP => self.variance(numbers),
            Aggregator::VarS => self.variance(numbers - 1.0),
            Aggregator::StdP => self.variance(numbers).sqrt(),
            Aggregator::StdS => self.variance(numbers - 1.0).sqrt(),
            Aggregator::First | Aggregator::Last | Aggregator::Twa => f64::NAN,
        }
    }

    fn variance(&self, degrees_of_freedom: f64) -> f64 {
        let mean = self.deviations / self.numbers as f64;
        let squares = self.squared_deviations - self.deviations * mean;
        // Rounding can make the difference negative.
        if squares <= 0.0 { 0.0 } else { squares / degrees_of_freedom }
    }
}

impl Summary {
    /// Adds a sample. [`Aggregator::Twa`] needs it to lie before or after all others.
    #[inline]
    pub(crate) fn add(&mut self, sample: Sample) {
        self.statistics.add(sample.value);
        if !sample.is_number() {
            return;
        }
        let first = self.first.get_or_insert(sample);
        let last = self.last.get_or_insert(sample);
        if sample.timestamp > last.timestamp {
            self.area += area(*last, sample);
            *last = sample;
        } else if sample.timestamp < first.timestamp {
            self.area += area(sample, *first);
            *first = sample;
        }
    }

    /// Replaces the count of the numbers, their sum and the sum of their squares.
    pub(crate) fn set_sums(&mut self, numbers: u64, sum: f64, squares: f64) {
        self.statistics = Statistics {
            numbers,
            sum,
            origin: 0.0,
            deviations: sum,
            squared_deviations: squares,
            ..self.statistics
        };
    }

    pub(crate) fn set_extremes(&mut self, min: f64, max: f64) {
        self.statistics = Statistics { min, max, ..self.statistics };
    }

    /// Replaces the integral up to the last number, and the time at which it begins.
    pub(crate) fn set_area(&mut self, timestamp: u64, area: f64) {
        self.first = self.first.map(|first| Sample { timestamp, ..first });
        self.area = area;
    }

    pub(crate) fn set_first_value(&mut self, value: f64) {
        self.first = self.first.map(|first| Sample { value, ..first });
    }

    pub(crate) fn first(&self) -> Option<Sample> {
        self.first
    }

    pub(crate) fn last(&self) -> Option<Sample> {
        self.last
    }

    /// Whether the bucket has a sample that the aggregator looks at.
    pub(crate) fn has_input(&self, aggregator: Aggregator) -> bool {
        match aggregator {
            Aggregator::CountNan => self.statistics.nans > 0,
            Aggregator::CountAll => self.statistics.nans > 0 || self.statistics.numbers > 0,
            _ => self.statistics.numbers > 0,
        }
    }

    /// The value of a bucket, which may be empty. A time-weighted average is taken over `span`.
    pub(crate) fn value(&self, aggregator: Aggregator, span: Bucket, around: Neighbours) -> f64 {
        let value = match aggregator {
            Aggregator::First => self.first.map(|it| it.value),
            Aggregator::Last => self.last.or(around.before).map(|it| it.value),
            Aggregator::Twa => self.time_weighted_average(span, around),
            Aggregator::Sum => Some(self.statistics.sum),
            _ => Some(self.statistics.value(aggregator)),
        };
        value.unwrap_or(f64::NAN)
    }

    fn time_weighted_average(&self, span: Bucket, around: Neighbours) -> Option<f64> {
        let Neighbours { before, after } = around;
        let Some((first, last)) = self.first.zip(self.last) else {
            let start = interpolate(before?, after?, span.start);
            let end = interpolate(before?, after?, span.end);
            return Some(start.value.midpoint(end.value));
        };
        let start = before.map_or(first, |before| interpolate(before, first, span.start));
        let end = after.map_or(last, |after| interpolate(last, after, span.end));
        if start.timestamp == end.timestamp {
            return Some(last.value);
        }
        Some((area(start, first) + self.area + area(last, end)) / elapsed(start, end))
    }

    pub(crate) fn take(fields: &mut Fields<'_>) -> Option<Self> {
        let statistics = Statistics {
            numbers: fields.u64()?,
            nans: fields.u64()?,
            sum: fields.f64()?,
            min: fields.f64()?,
            max: fields.f64()?,
            origin: fields.f64()?,
            deviations: fields.f64()?,
            squared_deviations: fields.f64()?,
        };
        Some(Self {
            statistics,
            area: fields.f64()?,
            last: Sample::take_optional(fields)?,
            first: Sample::take_optional(fields)?,
        })
    }

    pub(crate) fn put(&self, out: &mut impl Put) {
        let Statistics { numbers, nans, sum, min, max, origin, deviations, squared_deviations } =
            self.statistics;
        out.put_u64(numbers);
        out.put_u64(nans);
        for number in [sum, min, max, origin, deviations, squared_deviations, self.area] {
            out.put_f64(number);
        }
        Sample::put_optional(self.last, out);
        Sample::put_optional(self.first, out);
    }
}

#[inline]
fn elapsed(from: Sample, to: Sample) -> f64 {
    to.timestamp.saturating_sub(from.timestamp) as f64
}

#[inline]
fn area(from: Sample, to: Sample) -> f64 {
    (from.value + to.value) / 2.0 * elapsed(from, to)
}

/// The point at a time on the line between two samples.
fn interpolate(from: Sample, to: Sample, timestamp: u64) -> Sample {
    let share = timestamp.saturating_sub(from.timestamp) as f64 / elapsed(from, to);
    Sample::new(timestamp, from.value + (to.value - from.value) * share)
}
