//! Buckets of time, and what the aggregators make of their samples.

mod buckets;
mod summary;

pub(crate) use self::buckets::Bucket;
pub use self::buckets::Buckets;
pub(crate) use self::summary::{Neighbours, Statistics, Summary};

/// Makes one value of the samples of a bucket. Only `CountNan` and `CountAll` look at NaN.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Aggregator {
    /// The arithmetic mean.
    Avg = 0,
    /// The sum.
    Sum = 1,
    /// The lowest value.
    Min = 2,
    /// The highest value.
    Max = 3,
    /// The highest value minus the lowest.
    Range = 4,
    /// The number of values.
    Count = 5,
    /// The earliest value.
    First = 6,
    /// The latest value.
    Last = 7,
    /// The standard deviation of a population.
    StdP = 8,
    /// The standard deviation of a sample.
    StdS = 9,
    /// The variance of a population.
    VarP = 10,
    /// The variance of a sample.
    VarS = 11,
    /// The time-weighted average: the mean of the straight lines between the samples.
    Twa = 12,
    /// The number of NaN values.
    CountNan = 13,
    /// The number of all values.
    CountAll = 14,
}

impl Aggregator {
    /// All aggregators, in the order of their stored numbers.
    pub const ALL: [Self; 15] = [
        Self::Avg,
        Self::Sum,
        Self::Min,
        Self::Max,
        Self::Range,
        Self::Count,
        Self::First,
        Self::Last,
        Self::StdP,
        Self::StdS,
        Self::VarP,
        Self::VarS,
        Self::Twa,
        Self::CountNan,
        Self::CountAll,
    ];

    /// The name in commands.
    pub fn name(self) -> &'static str {
        match self {
            Self::Avg => "avg",
            Self::Sum => "sum",
            Self::Min => "min",
            Self::Max => "max",
            Self::Range => "range",
            Self::Count => "count",
            Self::First => "first",
            Self::Last => "last",
            Self::StdP => "std.p",
            Self::StdS => "std.s",
            Self::VarP => "var.p",
            Self::VarS => "var.s",
            Self::Twa => "twa",
            Self::CountNan => "countnan",
            Self::CountAll => "countall",
        }
    }

    /// Whether it looks at timestamps, so that it cannot reduce a group.
    pub(crate) fn needs_time(self) -> bool {
        matches!(self, Self::First | Self::Last | Self::Twa)
    }
}
