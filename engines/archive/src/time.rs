//! Moments as RFC 3339 text, such as `2027-01-05T10:00:00Z`.

use ferrokit_engine::{Error, Result, UnixMillis};
use ferrokit_primitives::calendar::Date;

const DAY_MS: i64 = 86_400_000;
/// The last millisecond of the year 9999.
const LAST_MS: i64 = 253_402_300_799_999;

/// Parses a time with its offset: `2027-01-05T10:00:00Z`, `2027-01-05 11:00:00.250+01:00`. Digits
/// beyond milliseconds are cut off.
///
/// # Errors
/// `InvalidArgument` for any other text, for a date that does not exist, and for one before 1970.
pub fn parse(text: &str) -> Result<UnixMillis> {
    let millis = parse_millis(&mut text.as_bytes()).and_then(|it| u64::try_from(it).ok());
    millis.map(UnixMillis).ok_or_else(|| {
        let shown: String = text.chars().take(64).collect();
        let message = format!(
            "{shown:?} is not a time from 1970 on with its offset, such as 2027-01-05T10:00:00Z \
             or 2027-01-05T11:00:00.250+01:00"
        );
        Error::invalid("time", message)
    })
}

/// Formats a time in UTC, with milliseconds: `2027-01-05T10:00:00.000Z`.
pub fn format(time: UnixMillis) -> String {
    let millis = i64::try_from(time.0).unwrap_or(LAST_MS).min(LAST_MS);
    let Date { year, month, day } = Date::from_unix_days(millis / DAY_MS);
    let seconds = millis % DAY_MS / 1000;
    format!(
        "{year}-{month:02}-{day:02}T{:02}:{:02}:{:02}.{:03}Z",
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60,
        millis % 1000
    )
}

fn parse_millis(rest: &mut &[u8]) -> Option<i64> {
    let year = take_number(rest, 4, 9999)?;
    take_one_of(rest, b"-")?;
    let month = take_number(rest, 2, 12)?;
    take_one_of(rest, b"-")?;
    let day = take_number(rest, 2, 31)?;
    let date = Date { year, month, day };
    take_one_of(rest, b"Tt ")?;
    let minutes = take_minutes(rest)?;
    take_one_of(rest, b":")?;
    // A leap second counts as the first one of the next minute.
    let seconds = take_number(rest, 2, 60)?;
    let fraction_ms = match take_one_of(rest, b".") {
        Some(_) => take_fraction_ms(rest)?,
        None => 0,
    };
    let offset_minutes = match take_one_of(rest, b"Zz+-")? {
        b'+' => take_minutes(rest)?,
        b'-' => -take_minutes(rest)?,
        _ => 0,
    };
    let days = date.exists().then(|| date.unix_days())?;
    let seconds = (minutes - offset_minutes) * 60 + seconds;
    rest.is_empty().then_some(days * DAY_MS + seconds * 1000 + fraction_ms)
}

/// Takes `HH:MM`.
fn take_minutes(rest: &mut &[u8]) -> Option<i64> {
    let hours = take_number(rest, 2, 23)?;
    take_one_of(rest, b":")?;
    Some(hours * 60 + take_number(rest, 2, 59)?)
}

fn take_fraction_ms(rest: &mut &[u8]) -> Option<i64> {
    let count = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let digits = rest.split_off(..count).filter(|digits| !digits.is_empty())?;
    let weighted = digits.iter().zip([100, 10, 1]);
    Some(weighted.map(|(digit, weight)| i64::from(digit - b'0') * weight).sum())
}

fn take_number(rest: &mut &[u8], digits: usize, max: i64) -> Option<i64> {
    let digits = rest.split_off(..digits).filter(|it| it.iter().all(u8::is_ascii_digit))?;
    let number = digits.iter().fold(0, |number, digit| number * 10 + i64::from(digit - b'0'));
    (number <= max).then_some(number)
}

fn take_one_of(rest: &mut &[u8], choices: &[u8]) -> Option<u8> {
    let first = *rest.first().filter(|first| choices.contains(first))?;
    *rest = &rest[1..];
    Some(first)
}
