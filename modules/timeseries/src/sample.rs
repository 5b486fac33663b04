//! [`Sample`]: a value at a time.

use crate::fields::{Fields, Put};

/// The highest timestamp. The protocol's integers have a sign.
pub const TIMESTAMP_MAX: u64 = i64::MAX as u64;

/// A value at a time.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Sample {
    /// Milliseconds, usually since the Unix epoch. At most [`TIMESTAMP_MAX`].
    pub timestamp: u64,
    /// NaN stands for a missing measurement.
    pub value: f64,
}

impl Sample {
    /// Stands for no sample in a record.
    const ABSENT: Self = Self::new(u64::MAX, 0.0);

    /// A sample.
    pub const fn new(timestamp: u64, value: f64) -> Self {
        Self { timestamp, value }
    }

    pub(crate) fn is_number(&self) -> bool {
        !self.value.is_nan()
    }

    /// The outer `None` is for a damaged record.
    #[inline]
    pub(crate) fn take_optional(fields: &mut Fields<'_>) -> Option<Option<Self>> {
        let sample = Self::new(fields.u64()?, fields.f64()?);
        Some(Some(sample).filter(|it| it.timestamp <= TIMESTAMP_MAX))
    }

    #[inline]
    pub(crate) fn put_optional(sample: Option<Self>, out: &mut impl Put) {
        let sample = sample.unwrap_or(Self::ABSENT);
        out.put_u64(sample.timestamp);
        out.put_f64(sample.value);
    }
}
