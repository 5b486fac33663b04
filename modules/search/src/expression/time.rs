//! Dates in UTC, with the patterns of C's `strftime` and `strptime`.

use std::fmt::Write;
use std::ops::RangeInclusive;

use ferrokit_primitives::calendar;

const SECONDS_PER_DAY: i64 = 86_400;
const TIMESTAMP_MAX: f64 = 1e15;
const PATTERN_BYTES_MAX: usize = 1024;
const DAYS: [&str; 7] =
    ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"];
const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];

#[derive(Clone, Copy)]
pub(super) struct Date {
    pub(super) year: i64,
    /// From 1.
    pub(super) month: i64,
    /// From 1.
    pub(super) day: i64,
    /// Of the day.
    pub(super) second: i64,
}

impl Date {
    const EPOCH: Self = Self { year: 1970, month: 1, day: 1, second: 0 };

    pub(super) fn at(timestamp: f64) -> Option<Self> {
        let timestamp = (timestamp.abs() < TIMESTAMP_MAX).then(|| timestamp.floor() as i64)?;
        let days = timestamp.div_euclid(SECONDS_PER_DAY);
        let calendar::Date { year, month, day } = calendar::Date::from_unix_days(days);
        Some(Self { year, month, day, second: timestamp.rem_euclid(SECONDS_PER_DAY) })
    }

    /// The days since 1970.
    fn days(self) -> i64 {
        calendar::Date { year: self.year, month: self.month, day: self.day }.unix_days()
    }

    pub(super) fn timestamp(self) -> i64 {
        self.days() * SECONDS_PER_DAY + self.second
    }

    /// Sunday is 0.
    pub(super) fn day_of_week(self) -> i64 {
        (self.days() + 4).rem_euclid(7)
    }

    /// From 0.
    pub(super) fn day_of_year(self) -> i64 {
        self.days() - Self { month: 1, day: 1, ..self }.days()
    }

    /// The same time on another day of the year, from 0.
    fn on_day(self, day_of_year: i64) -> Self {
        let days = self.days() - self.day_of_year() + day_of_year;
        let calendar::Date { year, month, day } = calendar::Date::from_unix_days(days);
        Self { year, month, day, ..self }
    }

    /// Week 1 begins on the year's first such day of the week.
    fn week(self, first_day: i64) -> i64 {
        (self.day_of_year() + 7 - (self.day_of_week() - first_day).rem_euclid(7)) / 7
    }

    /// The year and the week by ISO 8601, which are those of the week's Thursday.
    fn iso_week(self) -> (i64, i64) {
        let thursday = self.days() - (self.day_of_week() + 6) % 7 + 3;
        let year = calendar::Date::from_unix_days(thursday).year;
        (year, (thursday - Self { year, ..Self::EPOCH }.days()) / 7 + 1)
    }
}

/// Replaces the conversions that stand for several others.
fn expanded(pattern: &str) -> Option<String> {
    let short = [
        ("%c", "%a %b %e %T %Y"),
        ("%x", "%D"),
        ("%X", "%T"),
        ("%r", "%I:%M:%S %p"),
        ("%F", "%Y-%m-%d"),
        ("%T", "%H:%M:%S"),
        ("%R", "%H:%M"),
        ("%D", "%m/%d/%y"),
        ("%n", "\n"),
        ("%t", "\t"),
    ];
    let expand =
        |part: &str| short.iter().fold(part.to_owned(), |text, (from, to)| text.replace(from, to));
    let parts = pattern.split("%%").map(expand);
    (pattern.len() <= PATTERN_BYTES_MAX).then(|| parts.collect::<Vec<_>>().join("%%"))
}

/// `None` for an unknown conversion.
pub(super) fn format(date: Date, pattern: &str) -> Option<String> {
    let pattern = expanded(pattern)?;
    let mut pattern = pattern.chars();
    let hour = date.second / 3600;
    let day = DAYS[date.day_of_week() as usize];
    let month = MONTHS[date.month as usize - 1];
    let mut text = String::new();
    while let Some(character) = pattern.next() {
        if character != '%' {
            text.push(character);
            continue;
        }
        let written = match pattern.next()? {
            'Y' => write!(text, "{}", date.year),
            'y' => write!(text, "{:02}", date.year.rem_euclid(100)),
            'C' => write!(text, "{:02}", date.year.div_euclid(100)),
            'G' => write!(text, "{}", date.iso_week().0),
            'g' => write!(text, "{:02}", date.iso_week().0.rem_euclid(100)),
            'V' => write!(text, "{:02}", date.iso_week().1),
            'U' => write!(text, "{:02}", date.week(0)),
            'W' => write!(text, "{:02}", date.week(1)),
            'm' => write!(text, "{:02}", date.month),
            'd' => write!(text, "{:02}", date.day),
            'e' => write!(text, "{:2}", date.day),
            'j' => write!(text, "{:03}", date.day_of_year() + 1),
            'H' => write!(text, "{hour:02}"),
            'I' => write!(text, "{:02}", (hour + 11) % 12 + 1),
            'M' => write!(text, "{:02}", date.second / 60 % 60),
            'S' => write!(text, "{:02}", date.second % 60),
            's' => write!(text, "{}", date.timestamp()),
            'w' => write!(text, "{}", date.day_of_week()),
            'u' => write!(text, "{}", (date.day_of_week() + 6) % 7 + 1),
            'p' => text.write_str(if hour < 12 { "AM" } else { "PM" }),
            'A' => text.write_str(day),
            'a' => text.write_str(&day[..3]),
            'B' => text.write_str(month),
            'b' | 'h' => text.write_str(&month[..3]),
            'Z' => text.write_str("GMT"),
            'z' => text.write_str("+0000"),
            '%' => text.write_char('%'),
            _ => return None,
        };
        written.ok()?;
    }
    Some(text)
}

/// The timestamp of a text. `None` if the text does not fit the pattern.
pub(super) fn parse(mut text: &str, pattern: &str) -> Option<i64> {
    let pattern = expanded(pattern)?;
    let has_half_days = pattern.contains("%I");
    let mut pattern = pattern.chars();
    let mut date = Date::EPOCH;
    let mut afternoon = 0;
    let text = &mut text;
    while let Some(character) = pattern.next() {
        match character {
            '%' => match pattern.next()? {
                'Y' => date.year = take_number(text, 4, 0..=9999)?,
                'y' => date.year = 1969 + (take_number(text, 2, 0..=99)? + 31) % 100,
                'm' => date.month = take_number(text, 2, 1..=12)?,
                'd' | 'e' => date.day = take_number(text, 2, 1..=31)?,
                'H' => date.second += 3600 * take_number(text, 2, 0..=23)?,
                'j' => date = date.on_day(take_number(text, 3, 1..=366)? - 1),
                's' => date = Date::at(take_number(text, 15, 0..=i64::MAX)? as f64)?,
                'I' => date.second += 3600 * (take_number(text, 2, 1..=12)? % 12),
                'p' => afternoon = take_name(text, &["AM", "PM"])?,
                'z' => date.second -= take_zone(text)?,
                'Z' => _ = take_name(text, &["GMT", "UTC"])?,
                'M' => date.second += 60 * take_number(text, 2, 0..=59)?,
                'S' => date.second += take_number(text, 2, 0..=60)?,
                'B' | 'b' | 'h' => date.month = 1 + take_name(text, &MONTHS)?,
                'A' | 'a' => _ = take_name(text, &DAYS)?,
                '%' => *text = text.strip_prefix('%')?,
                _ => return None,
            },
            ' ' | '\n' | '\t' => *text = text.trim_start(),
            _ => *text = text.strip_prefix(character)?,
        }
    }
    Some(date.timestamp() + if has_half_days { afternoon * 12 * 3600 } else { 0 })
}

/// Takes `Z`, `+hh`, `+hhmm` or `+hh:mm`, and returns the seconds that the zone is ahead of UTC.
fn take_zone(text: &mut &str) -> Option<i64> {
    let sign = take_name(text, &["-", "Z", "+"])? - 1;
    if sign == 0 {
        return Some(0);
    }
    let hours = take_number(text, 2, 0..=24)?;
    *text = text.strip_prefix(':').unwrap_or(text);
    let has_minutes = text.starts_with(|next: char| next.is_ascii_digit());
    let minutes = if has_minutes { take_number(text, 2, 0..=59)? } else { 0 };
    Some(sign * (3600 * hours + 60 * minutes))
}

fn take_number(text: &mut &str, digits_max: usize, range: RangeInclusive<i64>) -> Option<i64> {
    let trimmed = text.trim_start();
    let len = trimmed.bytes().take(digits_max).take_while(u8::is_ascii_digit).count();
    *text = &trimmed[len..];
    trimmed[..len].parse().ok().filter(|number| range.contains(number))
}

/// Takes one of the names, or its first three letters, and returns its index.
fn take_name(text: &mut &str, names: &[&str]) -> Option<i64> {
    let mut forms = names
        .iter()
        .zip(0..)
        .flat_map(|(name, at)| [(*name, at), (name.get(..3).unwrap_or(name), at)]);
    let (form, index) = forms
        .find(|(form, _)| text.get(..form.len()).is_some_and(|it| it.eq_ignore_ascii_case(form)))?;
    *text = &text[form.len()..];
    Some(index)
}
