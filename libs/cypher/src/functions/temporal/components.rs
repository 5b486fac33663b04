//! The components of temporal values, such as `date.year`. Their names may have any case.

use ferrokit_primitives::calendar::Date;

use crate::functions::expect::invalid;
use crate::value::temporal::calendar;
use crate::value::temporal::{HOUR, MICROSECOND, MILLISECOND, MINUTE, SECOND, narrow};
use crate::value::{Duration, Moment, Temporal, TemporalKind};
use crate::{Result, Value};

pub(in crate::functions) fn component(temporal: &Temporal, key: &str) -> Result<Value> {
    let name = key.to_ascii_lowercase();
    let number = match temporal {
        Temporal::Moment(it) if it.kind.has_offset() && matches!(&*name, "timezone" | "offset") => {
            return Ok(it.offset_text().into());
        }
        Temporal::Moment(moment) => of_moment(moment, &name),
        Temporal::Duration(duration) => of_duration(duration, &name),
    };
    let kind = temporal.kind().function();
    let number = number.ok_or_else(|| invalid(format!("unknown {kind} component {key:.64}")))?;
    Ok(narrow(number)?.into())
}

/// A component of a day, by its name in lower case.
pub(super) fn of_date(days: i64, name: &str) -> Option<i64> {
    let date = Date::from_unix_days(days);
    Some(match name {
        "year" => date.year,
        "quarter" => calendar::quarter(date),
        "month" => date.month,
        "day" => date.day,
        "weekyear" => calendar::week_year(days),
        "week" => (days - calendar::first_monday(calendar::week_year(days))) / 7 + 1,
        "weekday" | "dayofweek" => days - calendar::monday(days) + 1,
        "ordinalday" => days - calendar::first_day(date.year, 1) + 1,
        "dayofquarter" | "quarterday" => {
            days - calendar::first_day_of_quarter(date.year, calendar::quarter(date)) + 1
        }
        _ => return None,
    })
}

fn of_moment(moment: &Moment, name: &str) -> Option<i128> {
    let kind = moment.kind;
    let of_time = |number: i64| kind.has_time().then_some(number.into());
    let of_offset = |number: i32| kind.has_offset().then_some(number.into());
    let since_epoch = |unit: i64| {
        (kind == TemporalKind::DateTime).then(|| moment.utc_nanos().div_euclid(unit.into()))
    };
    match name {
        "hour" => of_time(moment.nanos / HOUR),
        "minute" => of_time(moment.nanos / MINUTE % 60),
        "second" => of_time(moment.nanos / SECOND % 60),
        "millisecond" => of_time(moment.nanos % SECOND / MILLISECOND),
        "microsecond" => of_time(moment.nanos % SECOND / MICROSECOND),
        "nanosecond" => of_time(moment.nanos % SECOND),
        "offsetminutes" => of_offset(moment.offset_seconds / 60),
        "offsetseconds" => of_offset(moment.offset_seconds),
        "epochseconds" => since_epoch(SECOND),
        "epochmillis" => since_epoch(MILLISECOND),
        _ if kind.has_date() => of_date(moment.days, name).map(i128::from),
        _ => None,
    }
}

fn of_duration(duration: &Duration, name: &str) -> Option<i128> {
    let [months, days, nanos] = duration.parts();
    let seconds = nanos.div_euclid(SECOND.into());
    let fraction = nanos.rem_euclid(SECOND.into());
    Some(match name {
        "years" => months / 12,
        "quarters" => months / 3,
        "months" => months,
        "weeks" => days / 7,
        "days" => days,
        "hours" => seconds / 3_600,
        "minutes" => seconds / 60,
        "seconds" => seconds,
        "milliseconds" => nanos.div_euclid(MILLISECOND.into()),
        "microseconds" => nanos.div_euclid(MICROSECOND.into()),
        "nanoseconds" => nanos,
        "quartersofyear" => months / 3 % 4,
        "monthsofquarter" => months % 3,
        "monthsofyear" => months % 12,
        "daysofweek" => days % 7,
        "minutesofhour" => seconds / 60 % 60,
        "secondsofminute" => seconds % 60,
        "millisecondsofsecond" => fraction / i128::from(MILLISECOND),
        "microsecondsofsecond" => fraction / i128::from(MICROSECOND),
        "nanosecondsofsecond" => fraction,
        _ => return None,
    })
}
