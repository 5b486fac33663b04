//! [`Buckets`]: a division of time into equal parts.

use std::ops::RangeInclusive;

use ferrokit_module::{Result, require};

use crate::errors;
use crate::sample::TIMESTAMP_MAX;

/// A division of time into equal parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Buckets {
    duration: u64,
    alignment: u64,
}

/// One of the [`Buckets`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Bucket {
    /// The first bucket is cut off at 0.
    pub(crate) start: u64,
    /// The start of the next bucket. It may exceed [`TIMESTAMP_MAX`].
    pub(crate) end: u64,
}

impl Buckets {
    /// Buckets of so many milliseconds, one of which starts at `alignment`.
    ///
    /// # Errors
    /// The duration is 0; a number exceeds [`TIMESTAMP_MAX`].
    pub fn new(duration: u64, alignment: u64) -> Result<Self> {
        require((1..=TIMESTAMP_MAX).contains(&duration), errors::BAD_DURATION)?;
        require(alignment <= TIMESTAMP_MAX, errors::BAD_TIMESTAMP)?;
        Ok(Self { duration, alignment })
    }

    /// The milliseconds of each bucket.
    pub fn duration(self) -> u64 {
        self.duration
    }

    /// The start of one of the buckets.
    pub fn alignment(self) -> u64 {
        self.alignment
    }

    /// The bucket of a timestamp, which must not exceed [`TIMESTAMP_MAX`].
    pub(crate) fn of(self, timestamp: u64) -> Bucket {
        let distance = timestamp.cast_signed() - self.alignment.cast_signed();
        let offset = distance.rem_euclid(self.duration.cast_signed()).cast_unsigned();
        Bucket {
            start: timestamp.saturating_sub(offset),
            end: timestamp + (self.duration - offset),
        }
    }
}

impl Bucket {
    pub(crate) fn contains(self, timestamp: u64) -> bool {
        (self.start..self.end).contains(&timestamp)
    }

    pub(crate) fn timestamps(self) -> RangeInclusive<u64> {
        self.start..=self.end - 1
    }
}
