//! The [`Settings`] of a series, and the [`Options`] that change them.

use ferrokit_module::{Result, require};

use crate::errors;
use crate::labels::Labels;
use crate::sample::TIMESTAMP_MAX;

/// How samples are stored.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Encoding {
    /// A few bits for most samples.
    #[default]
    Compressed = 0,
    /// 16 bytes for each sample.
    Uncompressed = 1,
}

impl Encoding {
    /// In the order of their stored numbers.
    pub(crate) const ALL: [Self; 2] = [Self::Compressed, Self::Uncompressed];

    /// The name in commands.
    pub fn name(self) -> &'static str {
        match self {
            Self::Compressed => "compressed",
            Self::Uncompressed => "uncompressed",
        }
    }
}

/// What a sample does to one that has its timestamp.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DuplicatePolicy {
    /// It is refused.
    #[default]
    Block = 0,
    /// The old value stays.
    First = 1,
    /// The new value replaces it.
    Last = 2,
    /// The lower value stays.
    Min = 3,
    /// The higher value stays.
    Max = 4,
    /// The values are added.
    Sum = 5,
}

impl DuplicatePolicy {
    /// In the order of their stored numbers.
    pub(crate) const ALL: [Self; 6] =
        [Self::Block, Self::First, Self::Last, Self::Min, Self::Max, Self::Sum];

    /// The name in commands.
    pub fn name(self) -> &'static str {
        match self {
            Self::Block => "block",
            Self::First => "first",
            Self::Last => "last",
            Self::Min => "min",
            Self::Max => "max",
            Self::Sum => "sum",
        }
    }

    pub(crate) fn resolve(self, old: f64, new: f64) -> Result<f64> {
        match self {
            Self::Block => Err(errors::BLOCKED),
            Self::First => Ok(old),
            Self::Last => Ok(new),
            _ if old.is_nan() != new.is_nan() => Err(errors::MIXED_NAN),
            Self::Min => Ok(old.min(new)),
            Self::Max => Ok(old.max(new)),
            Self::Sum if (old + new).is_infinite() => Err(errors::NOT_FINITE),
            Self::Sum => Ok(old + new),
        }
    }
}

/// With the policy [`Last`](DuplicatePolicy::Last), a sample is dropped if it follows the newest
/// one this closely in time and in value.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Ignore {
    /// In milliseconds.
    pub max_time_diff: u64,
    /// In either direction.
    pub max_value_diff: f64,
}

/// The settings of a series.
#[derive(Debug, Clone, Copy, PartialEq)]
#[non_exhaustive]
pub struct Settings {
    /// How many milliseconds a sample may be older than the newest one. 0 keeps all.
    pub retention: u64,
    /// How samples are stored.
    pub encoding: Encoding,
    /// The most bytes of samples in a chunk. No chunk has more than 480.
    pub chunk_size: u32,
    /// What a sample does to one that has its timestamp. If none was set, it is refused.
    pub duplicate_policy: Option<DuplicatePolicy>,
    /// Which samples are dropped.
    pub ignore: Ignore,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            retention: 0,
            encoding: Encoding::default(),
            chunk_size: 4096,
            duplicate_policy: None,
            ignore: Ignore::default(),
        }
    }
}

impl Settings {
    #[inline]
    pub(crate) fn check(&self) -> Result<()> {
        if self.retention > TIMESTAMP_MAX {
            return Err(errors::BAD_RETENTION);
        }
        if !(48..=1 << 20).contains(&self.chunk_size) || !self.chunk_size.is_multiple_of(8) {
            return Err(errors::BAD_CHUNK_SIZE);
        }
        let Ignore { max_time_diff, max_value_diff } = self.ignore;
        require(max_time_diff <= TIMESTAMP_MAX && max_value_diff >= 0.0, errors::BAD_IGNORE)
    }
}

/// The labels and [`Settings`] that an operation sets. `None` keeps one, or takes its default.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Options {
    /// See [`Settings::retention`].
    pub retention: Option<u64>,
    /// It cannot be changed later.
    pub encoding: Option<Encoding>,
    /// A multiple of 8 from 48 to 1,048,576. See [`Settings::chunk_size`].
    pub chunk_size: Option<u32>,
    /// See [`Settings::duplicate_policy`].
    pub duplicate_policy: Option<DuplicatePolicy>,
    /// See [`Settings::ignore`].
    pub ignore: Option<Ignore>,
    /// They replace all labels.
    pub labels: Option<Labels>,
}

impl Options {
    /// Sets nothing.
    pub const NONE: Self = Self {
        retention: None,
        encoding: None,
        chunk_size: None,
        duplicate_policy: None,
        ignore: None,
        labels: None,
    };

    pub(crate) fn applied_to(&self, old: Settings) -> Result<Settings> {
        let settings = Settings {
            retention: self.retention.unwrap_or(old.retention),
            encoding: self.encoding.unwrap_or(old.encoding),
            chunk_size: self.chunk_size.unwrap_or(old.chunk_size),
            duplicate_policy: self.duplicate_policy.or(old.duplicate_policy),
            ignore: self.ignore.unwrap_or(old.ignore),
        };
        settings.check().map(|()| settings)
    }
}
