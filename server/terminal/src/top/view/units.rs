//! Numbers in few columns: three digits and a unit.

use ferrokit_primitives::calendar::Date;

const SECS_PER_DAY: u64 = 86_400;

pub(super) fn count(value: f64) -> String {
    scaled(value, 1000.0, &["", "k", "M", "G", "T"])
}

pub(super) fn bytes(value: f64) -> String {
    scaled(value, 1024.0, &[" B", " KiB", " MiB", " GiB", " TiB", " PiB"])
}

pub(super) fn micros(value: f64) -> String {
    scaled(value, 1000.0, &[" µs", " ms", " s"])
}

pub(super) fn percent(share: f64) -> String {
    scaled(share * 100.0, 1000.0, &["%"])
}

/// Its two largest units, such as `3h 05m`.
pub(super) fn span(secs: u64) -> String {
    match secs {
        0..60 => format!("{secs}s"),
        60..3600 => format!("{}m {:02}s", secs / 60, secs % 60),
        3600..SECS_PER_DAY => format!("{}h {:02}m", secs / 3600, secs / 60 % 60),
        _ => format!("{}d {:02}h", secs / SECS_PER_DAY, secs / 3600 % 24),
    }
}

/// Such as `Mar 07 18:02:59`, in UTC.
pub(super) fn moment(unix_secs: u64) -> String {
    const MONTHS: [&str; 12] =
        ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];
    let Date { month, day, .. } = Date::from_unix_days((unix_secs / SECS_PER_DAY).cast_signed());
    let month = MONTHS[month as usize - 1];
    let secs = unix_secs % SECS_PER_DAY;
    format!("{month} {day:02} {:02}:{:02}:{:02}", secs / 3600, secs / 60 % 60, secs % 60)
}

pub(super) fn or_dash(figure: Option<String>) -> String {
    figure.unwrap_or_else(|| "–".to_owned())
}

fn scaled(mut value: f64, step: f64, units: &[&str]) -> String {
    for (index, unit) in units.iter().enumerate() {
        // The limits allow for rounding, which would give a fourth digit.
        if value < 999.5 || index + 1 == units.len() && value < 1e6 {
            let is_whole = index == 0 && (value - value.round()).abs() < 0.05;
            let decimals = match value {
                _ if is_whole || value >= 99.95 => 0,
                _ if index == 0 || value >= 9.995 => 1,
                _ => 2,
            };
            return format!("{value:.decimals$}{unit}");
        }
        value /= step;
    }
    "∞".to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_has_at_most_three_digits() {
        let counts = [0.0, 7.0, 0.4, 99.96, 999.4, 999.6, 12_345.0, 9_996.0, 2.5e6, 1e300];
        let expected = ["0", "7", "0.4", "100", "999", "1.00k", "12.3k", "10.0k", "2.50M", "∞"];
        assert_eq!(counts.map(count), expected);
        assert_eq!([1000.0, 4_194_304.0].map(bytes), ["0.98 KiB", "4.00 MiB"]);
        assert_eq!([66.0, 2e9].map(micros), ["66 µs", "2000 s"]);
        assert_eq!([0.991, 12.0].map(percent), ["99.1%", "1200%"]);
    }

    #[test]
    fn times_are_short() {
        assert_eq!([59, 61, 3_900, 90_000].map(span), ["59s", "1m 01s", "1h 05m", "1d 01h"]);
        assert_eq!(moment(951_827_696), "Feb 29 12:34:56");
    }
}
