//! Reads how long an HTTP server wants its client to wait.

#![forbid(unsafe_code)]

use std::time::{Duration, SystemTime};

use http::HeaderMap;
use httpdate::parse_http_date;

/// A longer pause is taken for this.
pub const RETRY_AFTER_MAX: Duration = Duration::from_secs(600);

/// The pause that an answer asks for: by `retry-after-ms`, or by the seconds or the date in
/// `Retry-After`. A date counts from the answer's own `Date`, because the clocks may differ.
pub fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let text = |name: &str| headers.get(name)?.to_str().ok();
    let date = |name: &str| parse_http_date(text(name)?).ok();
    let seconds = |name: &str| Duration::try_from_secs_f64(text(name)?.parse().ok()?).ok();
    let until_date = || {
        #[expect(clippy::disallowed_methods, reason = "the other side lives in real time")]
        let now = date("date").unwrap_or_else(SystemTime::now);
        Some(date("retry-after")?.duration_since(now).unwrap_or_default())
    };
    let precise = seconds("retry-after-ms").map(|it| it / 1000);
    let pause = precise.or_else(|| seconds("retry-after")).or_else(until_date)?;
    Some(pause.min(RETRY_AFTER_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn millis(headers: &[(&'static str, &str)]) -> Option<u128> {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.insert(*name, value.parse().unwrap());
        }
        retry_after(&map).map(|pause| pause.as_millis())
    }

    #[test]
    fn a_number_is_seconds_and_has_a_limit() {
        assert_eq!(millis(&[("retry-after", "7")]), Some(7000));
        assert_eq!(millis(&[("retry-after", "0.5")]), Some(500));
        assert_eq!(millis(&[("retry-after", "1"), ("retry-after-ms", "250")]), Some(250));
        assert_eq!(millis(&[("retry-after", "86400")]), Some(600_000));
        for nonsense in ["", "-1", "NaN", "soon"] {
            assert_eq!(millis(&[("retry-after", nonsense)]), None, "{nonsense}");
        }
    }

    #[test]
    fn a_date_counts_by_the_clock_of_its_sender() {
        let sent = ("date", "Mon, 04 Jan 2021 12:00:00 GMT");
        for later in [
            "Mon, 04 Jan 2021 12:00:09 GMT",
            "Monday, 04-Jan-21 12:00:09 GMT",
            "Mon Jan  4 12:00:09 2021",
        ] {
            assert_eq!(millis(&[sent, ("retry-after", later)]), Some(9000), "{later}");
            assert_eq!(millis(&[("retry-after", later)]), Some(0), "{later}");
        }
        assert_eq!(millis(&[("retry-after", "Fri, 31 Dec 9999 23:59:59 GMT")]), Some(600_000));
    }
}
