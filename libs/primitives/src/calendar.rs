//! [`Date`]: a day of the proleptic Gregorian calendar.
//!
//! The conversions follow Hinnant, "chrono-compatible low-level date algorithms". They count years
//! from March, so that a leap day ends its year.

/// The calendar repeats after an era of 400 years.
const DAYS_PER_ERA: i64 = 146_097;
/// From 1 March of the year 0 to 1 January 1970.
const DAYS_BEFORE_1970: i64 = 719_468;

/// A year, a month and a day.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Date {
    /// The year. The one before 1 is 0.
    pub year: i64,
    /// From 1 to 12.
    pub month: i64,
    /// From 1.
    pub day: i64,
}

impl Date {
    /// Returns the date so many days after 1 January 1970.
    pub fn from_unix_days(days: i64) -> Self {
        let era = (days + DAYS_BEFORE_1970).div_euclid(DAYS_PER_ERA);
        let day_of_era = (days + DAYS_BEFORE_1970).rem_euclid(DAYS_PER_ERA);
        let leap_days = day_of_era / 1460 - day_of_era / 36_524 + day_of_era / (DAYS_PER_ERA - 1);
        let year_of_era = (day_of_era - leap_days) / 365;
        let day_of_year = day_of_era - days_of_years(year_of_era);
        let months_since_march = (5 * day_of_year + 2) / 153;
        let month = (months_since_march + 2) % 12 + 1;
        Self {
            year: era * 400 + year_of_era + i64::from(month < 3),
            month,
            day: day_of_year - days_of_months(months_since_march) + 1,
        }
    }

    /// Returns the days since 1 January 1970. A day beyond the month's end counts into the next month.
    pub fn unix_days(self) -> i64 {
        let years = self.year - i64::from(self.month < 3);
        let months_since_march = (self.month + 9) % 12;
        days_of_years(years) + days_of_months(months_since_march) + self.day - 1 - DAYS_BEFORE_1970
    }

    /// Returns whether the calendar has this date.
    pub fn exists(self) -> bool {
        Self::from_unix_days(self.unix_days()) == self
    }
}

fn days_of_years(years: i64) -> i64 {
    years * 365 + years.div_euclid(4) - years.div_euclid(100) + years.div_euclid(400)
}

fn days_of_months(months_since_march: i64) -> i64 {
    (153 * months_since_march + 2) / 5
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_day_around_the_year_zero_follows_the_one_before() {
        let mut days = Date { year: -101, month: 1, day: 1 }.unix_days();
        for year in -101..=301 {
            let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
            let lengths = [31, 28 + i64::from(is_leap), 31, 30, 31, 30, 31, 31, 30, 31, 30, 31];
            for (month, length) in (1..).zip(lengths) {
                for day in 1..=length {
                    let date = Date { year, month, day };
                    assert_eq!((Date::from_unix_days(days), date.unix_days()), (date, days));
                    days += 1;
                }
                assert!(!Date { year, month, day: length + 1 }.exists());
            }
        }
    }

    #[test]
    fn days_count_from_1970() {
        assert_eq!(Date::from_unix_days(0), Date { year: 1970, month: 1, day: 1 });
        assert_eq!(Date::from_unix_days(11_016), Date { year: 2000, month: 2, day: 29 });
    }
}
