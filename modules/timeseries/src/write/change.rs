//! [`Change`]: what a write asks for, and [`Step`]: what that means for a series.

use ferrokit_module::{Result, require};

use crate::aggregate::Aggregator;
use crate::errors;
use crate::options::{DuplicatePolicy, Options};
use crate::sample::{Sample, TIMESTAMP_MAX};
use crate::stored::{Header, Links, Rule};

/// A change of the samples of a series.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Change {
    /// Adds a sample. The result is its timestamp, or the newest one if the sample is
    /// [ignored](crate::Ignore).
    Add {
        /// `None` is the time of the store's clock.
        timestamp: Option<u64>,
        /// A finite number, or NaN.
        value: f64,
        /// It overrides the policy of the series.
        on_duplicate: Option<DuplicatePolicy>,
    },
    /// Adds a sample whose value is that of the newest plus an addend. The result is as for `Add`.
    Increment {
        /// Not before the newest sample. `None` is the time of the store's clock.
        timestamp: Option<u64>,
        /// A finite number.
        addend: f64,
    },
    /// Like `Increment`, but subtracts.
    Decrement {
        /// Not before the newest sample. `None` is the time of the store's clock.
        timestamp: Option<u64>,
        /// A finite number.
        subtrahend: f64,
    },
    /// Removes samples. The result is their number.
    Delete {
        /// The first timestamp.
        from: u64,
        /// The last timestamp.
        to: u64,
    },
}

/// A change of the series under a key.
#[derive(Debug, Clone, Copy)]
pub struct Write<'a> {
    /// The key.
    pub key: &'a [u8],
    /// The change.
    pub change: Change,
    /// The options of the series that is made if the key is absent. With `None` that is an error.
    pub if_absent: Option<&'a Options>,
}

/// What a change does to a series.
#[derive(Clone, Copy)]
pub(super) enum Step {
    /// Nothing. The result is this timestamp.
    Ignore(u64),
    Append(Sample),
    ReplaceNewest(Sample),
    /// A sample before the newest one.
    Upsert(Sample, DuplicatePolicy),
    Delete {
        from: u64,
        to: u64,
    },
}

impl Change {
    pub(super) fn event(&self) -> &'static str {
        match self {
            Self::Add { .. } => "ts.add",
            Self::Increment { .. } => "ts.incrby",
            Self::Decrement { .. } => "ts.decrby",
            Self::Delete { .. } => "ts.del",
        }
    }

    /// The key must be locked. Otherwise two writers could read the clock in one order, and write in
    /// the other.
    #[inline]
    pub(super) fn plan(
        self,
        header: &Header,
        links: &Links,
        now: impl FnOnce() -> u64,
    ) -> Result<Step> {
        let (sample, policy) = match self {
            Self::Add { timestamp, value, on_duplicate } => {
                let policy = on_duplicate.or(header.settings.duplicate_policy).unwrap_or_default();
                (Sample::new(timestamp.unwrap_or_else(now), value), policy)
            }
            Self::Increment { timestamp, addend } => {
                (sum(header, timestamp.unwrap_or_else(now), addend)?, DuplicatePolicy::Last)
            }
            Self::Decrement { timestamp, subtrahend } => {
                (sum(header, timestamp.unwrap_or_else(now), -subtrahend)?, DuplicatePolicy::Last)
            }
            Self::Delete { from, to } => return Ok(Step::Delete { from, to }),
        };
        if sample.timestamp > TIMESTAMP_MAX {
            return Err(errors::BAD_TIMESTAMP);
        }
        if sample.value.is_infinite() {
            return Err(errors::BAD_VALUE);
        }
        let may_ignore = policy == DuplicatePolicy::Last && links.source.is_none();
        match header.newest {
            Some(newest) if may_ignore && is_repetition(header, newest, sample) => {
                Ok(Step::Ignore(newest.timestamp))
            }
            _ => Step::of_sample(header, sample, policy),
        }
    }
}

impl Step {
    #[inline]
    pub(super) fn of_sample(
        header: &Header,
        sample: Sample,
        policy: DuplicatePolicy,
    ) -> Result<Self> {
        match header.newest.filter(|newest| newest.timestamp >= sample.timestamp) {
            None => Ok(Self::Append(sample)),
            Some(newest) if newest.timestamp == sample.timestamp => {
                let value = policy.resolve(newest.value, sample.value)?;
                Ok(match value.to_bits() == newest.value.to_bits() {
                    true => Self::Ignore(newest.timestamp),
                    false => Self::ReplaceNewest(Sample { value, ..sample }),
                })
            }
            Some(_) if sample.timestamp < header.cutoff() => Err(errors::TOO_OLD),
            Some(_) => Ok(Self::Upsert(sample, policy)),
        }
    }

    /// Whether the step may change the destination of a rule.
    pub(super) fn may_reach(self, rule: &Rule, header: &Header) -> bool {
        let Some(newest) = header.newest else { return false };
        let open = rule.buckets.of(newest.timestamp);
        match self {
            Self::Ignore(_) => false,
            Self::Append(sample) => !open.contains(sample.timestamp),
            Self::ReplaceNewest(_) => !rule.ignores_replacement(newest),
            Self::Upsert(sample, _) => {
                !open.contains(sample.timestamp) || rule.aggregator == Aggregator::Twa
            }
            Self::Delete { .. } => true,
        }
    }
}

fn sum(header: &Header, timestamp: u64, addend: f64) -> Result<Sample> {
    let newest = header.newest.unwrap_or_default();
    require(timestamp >= newest.timestamp, errors::NOT_NEWEST)?;
    require(newest.is_number() && !addend.is_nan(), errors::NAN_INCREMENT)?;
    require((newest.value + addend).is_finite(), errors::NOT_FINITE)?;
    Ok(Sample::new(timestamp, newest.value + addend))
}

#[inline]
pub(super) fn is_repetition(header: &Header, newest: Sample, sample: Sample) -> bool {
    let ignore = header.settings.ignore;
    let elapsed = sample.timestamp.checked_sub(newest.timestamp);
    header.settings.duplicate_policy == Some(DuplicatePolicy::Last)
        && elapsed.is_some_and(|elapsed| elapsed <= ignore.max_time_diff)
        && (sample.value - newest.value).abs() <= ignore.max_value_diff
}
