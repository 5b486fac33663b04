//! [`Query`]: which samples a read wants, and [`Rows`]: what it gets.

use std::ops::RangeInclusive;

use ferrokit_module::work::Holding;
use ferrokit_module::{End, Result, require};

use crate::aggregate::{Aggregator, Bucket, Buckets};
use crate::errors::TOO_MANY_VALUES;
use crate::sample::{Sample, TIMESTAMP_MAX};
use crate::stored::Selection;

/// The most values in the result of one request. A result lies in memory.
pub const VALUES_MAX: usize = 10_000_000;
/// A value and its timestamp, in lists that grow by doubling.
const BYTES_PER_VALUE: usize = 32;

/// Which samples a read wants. The default is all, from the earliest on.
#[derive(Debug, Clone, PartialEq)]
pub struct Query {
    /// The first timestamp.
    pub from: u64,
    /// The last timestamp.
    pub to: u64,
    /// Whether the latest row comes first.
    pub is_reversed: bool,
    /// Whether the destination of a rule also shows the bucket that is still open.
    pub latest: bool,
    /// Only samples with one of these timestamps.
    pub timestamps: Option<Vec<u64>>,
    /// Only samples with a value in this range.
    pub values: Option<RangeInclusive<f64>>,
    /// The most rows.
    pub count: Option<usize>,
    /// With it, a row is a bucket. Without it, a row is a sample.
    pub aggregation: Option<Aggregation>,
}

/// How samples are made into one row for each bucket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Aggregation {
    /// Each gives a row one value. There may be up to 16.
    pub aggregators: Vec<Aggregator>,
    /// The buckets.
    pub buckets: Buckets,
    /// The timestamp of a row.
    pub timestamp: BucketTimestamp,
    /// Whether empty buckets between the earliest and the latest sample get rows too.
    pub reports_empty: bool,
}

/// Which time of a bucket its row has.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum BucketTimestamp {
    /// Its start.
    #[default]
    Start,
    /// Its middle, rounded down.
    Mid,
    /// The start of the next one.
    End,
}

/// Timestamps, each with the same number of values.
#[derive(Debug, Clone, PartialEq)]
pub struct Rows {
    width: usize,
    timestamps: Vec<u64>,
    values: Vec<f64>,
}

/// How many more values a request may hold.
pub(crate) struct Budget {
    left: usize,
    /// That of the most values that it has held at once.
    of_values: Holding,
    /// That of the keys and labels that it holds.
    pub(crate) of_names: Holding,
}

impl Default for Query {
    fn default() -> Self {
        Self {
            from: 0,
            to: TIMESTAMP_MAX,
            is_reversed: false,
            latest: false,
            timestamps: None,
            values: None,
            count: None,
            aggregation: None,
        }
    }
}

impl Query {
    pub(super) fn window(&self) -> RangeInclusive<u64> {
        self.from..=self.to.min(TIMESTAMP_MAX)
    }

    pub(super) fn selection(&self) -> Selection<'_> {
        Selection { timestamps: self.timestamps.as_deref(), values: self.values.as_ref() }
    }

    pub(super) fn first_end(&self) -> End {
        if self.is_reversed { End::Back } else { End::Front }
    }

    pub(crate) fn rows_max(&self) -> usize {
        self.count.unwrap_or(usize::MAX)
    }
}

impl Aggregation {
    pub(crate) const AGGREGATORS_MAX: usize = 16;

    /// One aggregator for each bucket that has samples.
    pub fn new(aggregator: Aggregator, buckets: Buckets) -> Self {
        let timestamp = BucketTimestamp::Start;
        Self { aggregators: vec![aggregator], buckets, timestamp, reports_empty: false }
    }

    pub(super) fn timestamp_of(&self, bucket: Bucket) -> u64 {
        let timestamp = match self.timestamp {
            BucketTimestamp::Start => bucket.start,
            BucketTimestamp::Mid => bucket.end.saturating_sub(self.buckets.duration().div_ceil(2)),
            BucketTimestamp::End => bucket.end,
        };
        timestamp.min(TIMESTAMP_MAX)
    }
}

impl Rows {
    /// `width` must not be 0.
    pub(crate) fn new(width: usize) -> Self {
        Self { width, timestamps: Vec::new(), values: Vec::new() }
    }

    /// `values` must have the width of the rows.
    #[inline]
    pub(crate) fn push(&mut self, timestamp: u64, values: impl IntoIterator<Item = f64>) {
        self.timestamps.push(timestamp);
        self.values.extend(values);
    }

    /// The number of rows.
    pub fn len(&self) -> usize {
        self.timestamps.len()
    }

    /// Whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.timestamps.is_empty()
    }

    /// The number of values in each row.
    pub fn width(&self) -> usize {
        self.width
    }

    /// The timestamp and the values of each row.
    pub fn iter(&self) -> impl Iterator<Item = (u64, &[f64])> {
        self.timestamps.iter().copied().zip(self.values.chunks_exact(self.width))
    }

    /// The timestamp and the first value of each row.
    pub fn samples(&self) -> impl Iterator<Item = Sample> {
        self.iter().map(|(timestamp, values)| Sample::new(timestamp, values[0]))
    }
}

impl Budget {
    pub(crate) fn new() -> Self {
        Self { left: VALUES_MAX, of_values: Holding::default(), of_names: Holding::default() }
    }

    pub(crate) fn check(&self, values: usize) -> Result<()> {
        require(values <= self.left, TOO_MANY_VALUES)
    }

    pub(crate) fn spend(&mut self, values: usize) -> Result<()> {
        self.check(values)?;
        self.left -= values;
        Ok(self.of_values.raise_to(VALUES_MAX.saturating_sub(self.left) * BYTES_PER_VALUE)?)
    }

    pub(crate) fn refund(&mut self, values: usize) {
        self.left += values;
    }
}
