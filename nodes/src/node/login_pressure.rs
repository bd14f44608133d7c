//! Detects a NATS server at its login rate limit. The login rules keep a flood just below that limit, so the server's
//! connection rate counts as well as a throttled probe.

use crate::bus::ServerProbe;
use nodes_api::health_issues::{Finding, NATS_LOGIN_FLOOD};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The login rules admit 85% of the limit.
const NEAR_LIMIT: f64 = 0.7;
/// The rate over a shorter time would report a burst.
const MEASURED_OVER: Duration = Duration::from_secs(4);

pub(super) struct LoginPressure {
    /// Of one server.
    logins_per_second: u32,
    /// By server ID, because several servers may share one address.
    samples: BTreeMap<String, Sample>,
}

struct Sample {
    at: Instant,
    accepted: u64,
    is_high: bool,
}

impl LoginPressure {
    pub fn new(logins_per_second: u32) -> Self {
        LoginPressure { logins_per_second, samples: BTreeMap::new() }
    }

    /// Returns a finding if this probe and the previous one both show pressure.
    pub fn observe(&mut self, server: &ServerProbe, now: Instant) -> Option<Finding> {
        const KEPT_FOR: Duration = Duration::from_mins(1);
        self.samples.retain(|_, sample| now - sample.at < KEPT_FOR);
        let (id, accepted) = server.accepted.clone()?;
        let last =
            self.samples.entry(id).or_insert(Sample { at: now, accepted, is_high: server.is_throttled() });
        if now - last.at < MEASURED_OVER {
            return None;
        }
        let rate = accepted.saturating_sub(last.accepted) as f64 / (now - last.at).as_secs_f64();
        let is_high = server.is_throttled() || rate >= NEAR_LIMIT * f64::from(self.logins_per_second);
        let was_high = std::mem::replace(last, Sample { at: now, accepted, is_high }).is_high;
        let effect = if server.is_throttled() {
            "refuses some, even this node's"
        } else {
            "still accepts this node's"
        };
        (is_high && was_high).then(|| {
            let cause = NATS_LOGIN_FLOOD.cause;
            NATS_LOGIN_FLOOD.because(format!(
                "{cause} ({} gets {rate:.0} connections per second, and {effect})",
                server.address
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_rate_near_the_limit_is_reported() {
        let mut pressure = LoginPressure::new(250);
        let mut now = Instant::now();
        let found = [("a", 9_000), ("a", 10_050), ("a", 10_100), ("a", 11_150), ("a", 12_200), ("b", 90_000)]
            .map(|(id, accepted)| {
                now += Duration::from_secs(5);
                let accepted = Some((id.to_owned(), accepted));
                pressure
                    .observe(&ServerProbe { address: String::new(), outcome: Ok(Vec::new()), accepted }, now)
                    .is_some()
            });
        assert_eq!(found, [false, false, false, false, true, false]);
    }
}
