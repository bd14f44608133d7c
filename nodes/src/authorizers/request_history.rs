//! The requests of all authorizers by minute, derived from the counters in their reports.

use events::time::{HOUR_MILLIS, Timestamp};
use nodes_api::{AuthorizerStatus, RequestMinute};
use std::collections::BTreeMap;

const MINUTE_MILLIS: u64 = 60_000;

/// The minutes of the last hour, by their start.
#[derive(Default)]
pub(super) struct RequestHistory(BTreeMap<Timestamp, RequestMinute>);

impl RequestHistory {
    /// Adds the requests between two reports of one process to the minute of `at`. If the reports are more than a
    /// minute apart, the time of those requests is unknown, so they are left out.
    pub(super) fn record(
        &mut self,
        at: Timestamp,
        previous: Option<&AuthorizerStatus>,
        new: &AuthorizerStatus,
    ) {
        if new.uptime_ms.saturating_sub(previous.map_or(0, |it| it.uptime_ms)) > MINUTE_MILLIS {
            return;
        }
        let allowed = new.requests.allowed.saturating_sub(previous.map_or(0, |it| it.requests.allowed));
        let refused =
            new.requests.refused_total().saturating_sub(previous.map_or(0, |it| it.requests.refused_total()));
        let began = Timestamp::from_millis(at.as_millis() - at.as_millis() % MINUTE_MILLIS);
        let minute = self.0.entry(began).or_insert(RequestMinute { began, allowed: 0, refused: 0 });
        minute.allowed = minute.allowed.saturating_add(allowed);
        minute.refused = minute.refused.saturating_add(refused);
        self.0.retain(|began, _| at.millis_since(*began) < HOUR_MILLIS);
    }

    /// Omits later minutes, which exist after the clock was set back.
    pub(super) fn hour_until(&self, now: Timestamp) -> Vec<RequestMinute> {
        let past = self.0.range(..=now).map(|(_, minute)| *minute);
        past.filter(|minute| now.millis_since(minute.began) < HOUR_MILLIS).collect()
    }
}
