//! The proleptic Gregorian calendar, and the weeks of ISO 8601. Days count from 1 January 1970.

use ferrokit_primitives::calendar::Date;

pub(crate) const YEAR_MAX: i64 = 999_999_999;

pub(crate) fn quarter(date: Date) -> i64 {
    (date.month + 2) / 3
}

/// The first day of a month. Months outside 1 to 12 lie in other years.
pub(crate) const fn first_day(year: i64, month: i64) -> i64 {
    // In a year that begins with March, the leap day comes last.
    const DAYS_SINCE_MARCH: [i64; 12] = [0, 31, 61, 92, 122, 153, 184, 214, 245, 275, 306, 337];
    const DAYS_BEFORE_1970: i64 = 719_468;
    let year = year + (month - 3).div_euclid(12);
    let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    year * 365 + leap_days + DAYS_SINCE_MARCH[(month - 3).rem_euclid(12) as usize]
        - DAYS_BEFORE_1970
}

pub(crate) fn first_day_of_quarter(year: i64, quarter: i64) -> i64 {
    first_day(year, 3 * quarter - 2)
}

/// The Monday that begins the week of a day.
pub(crate) fn monday(days: i64) -> i64 {
    days - (days + 3).rem_euclid(7)
}

/// The first day of the first week, which is the week of 4 January.
pub(crate) fn first_monday(year: i64) -> i64 {
    monday(first_day(year, 1) + 3)
}

/// A week belongs to the year of its Thursday.
pub(crate) fn week_year(days: i64) -> i64 {
    Date::from_unix_days(monday(days) + 3).year
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn days_agree_with_counting() {
        assert_eq!(first_day(1970, 1), 0);
        for first_year in [-YEAR_MAX, -200, 1800, YEAR_MAX - 400] {
            let mut days = first_day(first_year, 1);
            for year in first_year..=first_year + 400 {
                let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
                let lengths = [31, 28 + i64::from(is_leap), 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
                for (month, length) in (1..).zip(lengths) {
                    for day in [1, length] {
                        let date = Date::from_unix_days(days + day - 1);
                        assert_eq!((date.year, date.month, date.day), (year, month, day));
                    }
                    days += length;
                }
            }
        }
    }
}
