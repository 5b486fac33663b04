//! Dates and times from maps, such as `{year: 1984, week: 10}` or `{date: other, day: 28}`.

use std::ops::RangeInclusive;

use ferrokit_primitives::calendar::Date;

use super::components::of_date;
use super::{expect_moment, parse};
use crate::functions::expect::{self, invalid};
use crate::value::temporal::calendar::{self, YEAR_MAX, first_day, first_monday};
use crate::value::temporal::{DAY, HOUR, MICROSECOND, MILLISECOND, MINUTE, SECOND};
use crate::value::{Map, Moment, TemporalKind};
use crate::{Result, Value};

/// A unit of the time of day.
pub(super) struct ClockField {
    pub(super) name: &'static str,
    pub(super) nanos: i64,
}

pub(super) const CLOCK: [ClockField; 6] = [
    ClockField { name: "hour", nanos: HOUR },
    ClockField { name: "minute", nanos: MINUTE },
    ClockField { name: "second", nanos: SECOND },
    ClockField { name: "millisecond", nanos: MILLISECOND },
    ClockField { name: "microsecond", nanos: MICROSECOND },
    ClockField { name: "nanosecond", nanos: 1 },
];

/// The moment that a map describes.
pub(super) fn moment(kind: TemporalKind, map: &Map) -> Result<Moment> {
    let mut fields = Fields::new(kind, map);
    let both = fields.take_moment("datetime", |it| it.has_date() && it.has_time())?;
    let both = if both.is_some() { both } else { fields.take_epoch()? };
    let mut date = fields.take_moment("date", TemporalKind::has_date)?.or(both);
    let mut time = fields.take_moment("time", TemporalKind::has_time)?.or(both);
    let zone = fields.take_zone()?;
    if let (Some(old), Some(zone)) = (time, zone)
        && old.kind.has_offset()
    {
        // A time that has an offset keeps its instant in the new zone.
        let days = date.map_or(0, |it| it.days);
        let moved = Moment::at(TemporalKind::DateTime, Moment { days, ..old }.utc_nanos(), zone)?;
        date = date.and(Some(moved));
        time = Some(moved);
    }
    let days = fields.take_date(date.map(|it| it.days))?;
    let nanos = fields.take_time(time.map(|it| it.nanos), 0)?;
    fields.finish(days, nanos, zone.or(time.map(|it| it.offset_seconds)).unwrap_or(0))
}

/// A truncated moment with the fields of a map. A time zone replaces the offset and moves no clock.
pub(super) fn changed(kind: TemporalKind, base: Moment, map: &Map) -> Result<Moment> {
    let mut fields = Fields::new(kind, map);
    let zone = fields.take_zone()?;
    let days = fields.take_date(Some(base.days))?;
    let nanos = fields.take_time(Some(base.nanos), base.nanos % SECOND)?;
    fields.finish(days, nanos, zone.unwrap_or(base.offset_seconds))
}

/// The fields that have not been used yet. Any that is left in the end is an error.
struct Fields<'m> {
    kind: TemporalKind,
    unused: Vec<(&'m str, &'m Value)>,
}

impl<'m> Fields<'m> {
    fn new(kind: TemporalKind, map: &'m Map) -> Self {
        Self { kind, unused: map.entries().iter().map(|(name, value)| (&**name, value)).collect() }
    }

    fn finish(self, days: i64, nanos: i64, offset_seconds: i32) -> Result<Moment> {
        let function = self.kind.function();
        match self.unused.first() {
            Some((name, _)) => {
                Err(invalid(format!("{function}() cannot use the field '{name:.64}' here")))
            }
            None => Moment::new(self.kind, days, nanos, offset_seconds),
        }
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.unused.iter().position(|(it, _)| it.eq_ignore_ascii_case(name))
    }

    fn has(&self, name: &str) -> bool {
        self.position(name).is_some()
    }

    fn take(&mut self, name: &str) -> Option<&'m Value> {
        self.position(name).map(|position| self.unused.remove(position).1)
    }

    fn take_integer(&mut self, name: &str, range: RangeInclusive<i64>) -> Result<Option<i64>> {
        match self.take(name).map(expect::integer).transpose()? {
            Some(number) if !range.contains(&number) => Err(invalid(format!(
                "Invalid value for {name} (valid values {} - {}): {number}",
                range.start(),
                range.end()
            ))),
            number => Ok(number),
        }
    }

    fn take_moment(
        &mut self,
        name: &str,
        fits: fn(TemporalKind) -> bool,
    ) -> Result<Option<Moment>> {
        if !fits(self.kind) {
            return Ok(None);
        }
        match self.take(name).map(expect_moment).transpose()? {
            Some(it) if !fits(it.kind) => {
                Err(invalid(format!("Cannot take a {name} from a {}", it.kind.function())))
            }
            moment => Ok(moment),
        }
    }

    fn take_epoch(&mut self) -> Result<Option<Moment>> {
        for (name, unit) in [("epochSeconds", SECOND), ("epochMillis", MILLISECOND)] {
            if self.kind == TemporalKind::DateTime
                && let Some(count) = self.take(name)
            {
                let nanos = i128::from(expect::integer(count)?) * i128::from(unit);
                return Moment::at(self.kind, nanos, 0).map(Some);
            }
        }
        Ok(None)
    }

    fn take_zone(&mut self) -> Result<Option<i32>> {
        if !self.kind.has_offset() {
            return Ok(None);
        }
        self.take("timezone").map(|zone| parse::zone(expect::string(zone)?)).transpose()
    }

    /// Which of `count` parts a field names, from 0. The base's part is the default, or else the first.
    fn take_part(&mut self, name: &str, count: i64, base: Option<i64>) -> Result<i64> {
        let inherited = || of_date(base?, &name.to_ascii_lowercase());
        Ok(self.take_integer(name, 1..=count)?.or_else(inherited).unwrap_or(1).min(count) - 1)
    }

    fn require(&self, larger: &str, smaller: &str) -> Result<()> {
        if self.has(smaller) && !self.has(larger) {
            return Err(invalid(format!("{smaller} cannot be specified without {larger}")));
        }
        Ok(())
    }

    fn take_date(&mut self, base: Option<i64>) -> Result<i64> {
        if !self.kind.has_date() {
            return Ok(0);
        }
        if base.is_none() {
            self.require("month", "day")?;
            self.require("week", "dayOfWeek")?;
            self.require("quarter", "dayOfQuarter")?;
        }
        let is_by_week = self.has("week") || self.has("dayOfWeek");
        let inherited = base.map(|days| {
            if is_by_week { calendar::week_year(days) } else { Date::from_unix_days(days).year }
        });
        let year = self.take_integer("year", -YEAR_MAX..=YEAR_MAX)?.or(inherited);
        let year = year.ok_or_else(|| invalid("year must be specified"))?;
        if is_by_week {
            let weeks = (first_monday(year + 1) - first_monday(year)) / 7;
            let week = self.take_part("week", weeks, base)?;
            return Ok(first_monday(year) + 7 * week + self.take_part("dayOfWeek", 7, base)?);
        }
        let (day_name, months, period) = if self.has("ordinalDay") {
            ("ordinalDay", 12, 0)
        } else if self.has("quarter") || self.has("dayOfQuarter") {
            ("dayOfQuarter", 3, self.take_part("quarter", 4, base)?)
        } else {
            ("day", 1, self.take_part("month", 12, base)?)
        };
        let start = first_day(year, 1 + period * months);
        let end = first_day(year, 1 + (period + 1) * months);
        Ok(start + self.take_part(day_name, end - start, base)?)
    }

    /// A fraction of a second in the map replaces that of the base, and is added to `kept_fraction`.
    fn take_time(&mut self, base: Option<i64>, kept_fraction: i64) -> Result<i64> {
        if !self.kind.has_time() {
            return Ok(0);
        }
        if base.is_none() {
            self.require("hour", "minute")?;
            self.require("minute", "second")?;
            if !self.kind.has_date() && !self.has("hour") {
                return Err(invalid("hour must be specified"));
            }
        }
        let base = base.unwrap_or(0);
        let mut nanos = 0;
        let mut larger = DAY;
        for field in &CLOCK[..3] {
            let count = self.take_integer(field.name, 0..=larger / field.nanos - 1)?;
            nanos += count.unwrap_or(base % larger / field.nanos) * field.nanos;
            larger = field.nanos;
        }
        let mut fraction = None;
        for field in &CLOCK[3..] {
            if let Some(count) = self.take_integer(field.name, 0..=larger / field.nanos - 1)? {
                *fraction.get_or_insert(kept_fraction) += count * field.nanos;
                larger = field.nanos;
            }
        }
        Ok(nanos + fraction.unwrap_or(base % SECOND))
    }
}
