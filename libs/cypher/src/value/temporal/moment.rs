//! [`Moment`]: a date, a time, or both.

use std::fmt;
use std::ops::Range;

use ferrokit_primitives::calendar::Date;

use super::calendar::{YEAR_MAX, first_day};
use super::{
    DAY, Duration, HOUR, MICROSECOND, MILLISECOND, MINUTE, SECOND, TemporalKind, narrow,
    out_of_range,
};
use crate::Result;

const DAYS: Range<i64> = first_day(-YEAR_MAX, 1)..first_day(YEAR_MAX + 1, 1);
const OFFSET_SECONDS_MAX: u32 = 18 * 3_600;

/// What a calendar and a clock show. The parts that its kind lacks are zero.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Moment {
    pub(crate) kind: TemporalKind,
    pub(crate) days: i64,
    pub(crate) nanos: i64,
    pub(crate) offset_seconds: i32,
}

impl Moment {
    pub(crate) const EPOCH: Self =
        Self { kind: TemporalKind::DateTime, days: 0, nanos: 0, offset_seconds: 0 };

    /// A moment of the parts that its kind has.
    ///
    /// # Errors
    /// If a part is out of its range, or the kind is that of durations.
    pub fn new(kind: TemporalKind, days: i64, nanos: i64, offset_seconds: i32) -> Result<Self> {
        let days = if kind.has_date() { days } else { 0 };
        let is_valid = kind != TemporalKind::Duration
            && DAYS.contains(&days)
            && (0..DAY).contains(&nanos)
            && offset_seconds.unsigned_abs() <= OFFSET_SECONDS_MAX;
        if !is_valid {
            return Err(out_of_range());
        }
        let nanos = if kind.has_time() { nanos } else { 0 };
        let offset_seconds = if kind.has_offset() { offset_seconds } else { 0 };
        Ok(Self { kind, days, nanos, offset_seconds })
    }

    /// Days since 1 January 1970.
    pub fn days(&self) -> i64 {
        self.days
    }

    /// Nanoseconds since midnight.
    pub fn nanos(&self) -> i64 {
        self.nanos
    }

    /// How far its clock is ahead of UTC.
    pub fn offset_seconds(&self) -> i32 {
        self.offset_seconds
    }

    /// What the clocks at an offset show, so many nanoseconds after 1970 began in UTC.
    pub(crate) fn at(kind: TemporalKind, utc_nanos: i128, offset_seconds: i32) -> Result<Self> {
        let local = utc_nanos + i128::from(offset_seconds) * i128::from(SECOND);
        let days = narrow(local.div_euclid(DAY.into()))?;
        Self::new(kind, days, local.rem_euclid(DAY.into()) as i64, offset_seconds)
    }

    pub(crate) fn utc_nanos(&self) -> i128 {
        let nanos = self.nanos - i64::from(self.offset_seconds) * SECOND;
        i128::from(self.days) * i128::from(DAY) + i128::from(nanos)
    }

    /// Adds the months first. A day that the new month lacks becomes its last day.
    pub(crate) fn plus(self, duration: &Duration) -> Result<Self> {
        if duration.months.unsigned_abs() > 25 * YEAR_MAX as u64 {
            return Err(out_of_range());
        }
        let date = Date::from_unix_days(self.days);
        let month = date.month + duration.months;
        let days =
            (first_day(date.year, month) + date.day).min(first_day(date.year, month + 1)) - 1;
        let mut nanos = i128::from(duration.days) * i128::from(DAY) + duration.nanos;
        if !self.kind.has_time() {
            nanos -= duration.nanos % i128::from(DAY);
        }
        Self::at(self.kind, Self { days, ..self }.utc_nanos() + nanos, self.offset_seconds)
    }

    pub(crate) fn offset_text(&self) -> String {
        let sign = if self.offset_seconds < 0 { '-' } else { '+' };
        match i64::from(self.offset_seconds).abs() {
            0 => "Z".to_owned(),
            seconds => format!("{sign}{}", clock_text(seconds * SECOND)),
        }
    }
}

impl fmt::Display for Moment {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.kind.has_date() {
            let date = Date::from_unix_days(self.days);
            match date.year {
                0..=9999 => write!(out, "{:04}", date.year)?,
                _ => write!(out, "{:+05}", date.year)?,
            }
            write!(out, "-{:02}-{:02}", date.month, date.day)?;
        }
        if self.kind.has_time() {
            out.write_str(if self.kind.has_date() { "T" } else { "" })?;
            out.write_str(&clock_text(self.nanos))?;
        }
        if self.kind.has_offset() {
            out.write_str(&self.offset_text())?;
        }
        Ok(())
    }
}

/// Hours and minutes, and as many further groups of digits as are needed.
fn clock_text(nanos: i64) -> String {
    let minutes = nanos / MINUTE % 60;
    let seconds = nanos / SECOND % 60;
    let mut text = format!("{:02}:{minutes:02}:{seconds:02}.{:09}", nanos / HOUR, nanos % SECOND);
    for (unit, length) in [(MINUTE, 5), (SECOND, 8), (MILLISECOND, 12), (MICROSECOND, 15)] {
        if nanos % unit == 0 {
            text.truncate(length);
        }
    }
    text
}
