//! Parses the `Retry-After` header (RFC 9110, section 10.2.3).

use reqwest::header::{DATE, HeaderMap, HeaderName, RETRY_AFTER};
use std::time::{Duration, SystemTime};

/// The header has seconds or a date. The date is compared with the receiver's own, because the clocks may differ; `now` is
/// this node's time.
pub(super) fn retry_after(headers: &HeaderMap, now: SystemTime) -> Option<Duration> {
    let text = |name: HeaderName| headers.get(name)?.to_str().ok().map(str::trim);
    let after = text(RETRY_AFTER)?;
    if let Ok(seconds) = after.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let date = httpdate::parse_http_date(after).ok()?;
    let now = text(DATE).and_then(|now| httpdate::parse_http_date(now).ok()).unwrap_or(now);
    Some(date.duration_since(now).unwrap_or(Duration::ZERO))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_seconds_and_dates_are_interpreted_by_the_receivers_clock() {
        let noon = httpdate::parse_http_date("Tue, 15 Nov 1994 12:00:00 GMT").unwrap();
        for (said, at, seconds) in [
            ("120", None, Some(120)),
            ("Tue, 15 Nov 1994 12:01:00 GMT", None, Some(60)),
            // The same time in the two obsolete date formats.
            ("Tuesday, 15-Nov-94 12:01:00 GMT", None, Some(60)),
            ("Tue Nov 15 12:01:00 1994", None, Some(60)),
            ("Tue, 15 Nov 1994 08:12:32 GMT", Some("Tue, 15 Nov 1994 08:12:31 GMT"), Some(1)),
            ("Tue, 15 Nov 1994 11:00:00 GMT", None, Some(0)),
            ("soon", None, None),
        ] {
            let mut headers = HeaderMap::from_iter([(RETRY_AFTER, said.parse().unwrap())]);
            headers.extend(at.map(|at: &str| (DATE, at.parse().unwrap())));
            assert_eq!(retry_after(&headers, noon), seconds.map(Duration::from_secs), "{said}");
        }
    }
}
