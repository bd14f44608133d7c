//! The authorizer's Prometheus metrics.

use crate::decision::Authorizer;
use events::time::Timestamp;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Registry;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Counters with one label, whose values are constants.
type Labelled = Family<[(&'static str, &'static str); 1], Counter>;

pub(super) struct Metrics {
    checks: Labelled,
    sessions: Labelled,
    reports: Labelled,
    cache_failures: Arc<AtomicU64>,
}

impl Metrics {
    pub(super) fn new(cache_failures: Arc<AtomicU64>) -> Self {
        // A series that first appears with its first event has no increase, so an alert would miss that event.
        let with = |results: &[&'static str]| {
            let family = Labelled::default();
            results.iter().for_each(|result| drop(family.get_or_create(&[("result", *result)])));
            family
        };
        Metrics {
            checks: with(&["allowed", "rate_limited", "too_many_sessions", "not_ready", "state_too_old"]),
            sessions: with(&["opened", "renewed", "too_many_sessions", "too_many_attempts", "busy"]),
            reports: with(&["sent", "failed"]),
            cache_failures,
        }
    }

    pub(super) fn count_check(&self, result: &'static str) {
        self.checks.get_or_create(&[("result", result)]).inc();
    }

    pub(super) fn count_session(&self, result: &'static str) {
        self.sessions.get_or_create(&[("result", result)]).inc();
    }

    pub(super) fn count_report(&self, is_sent: bool) {
        self.reports.get_or_create(&[("result", if is_sent { "sent" } else { "failed" })]).inc();
    }

    pub(super) fn render(&self, authorizer: &Authorizer, is_connected: bool, now: Timestamp) -> String {
        let (mut registry, counters) = (Registry::with_prefix("muster_authorizer"), &authorizer.counters);
        registry.register("checks", "Checked requests, by result", self.checks.clone());
        registry.register("sessions", "Session requests, by result", self.sessions.clone());
        registry.register("reports", "Usage reports, by result", self.reports.clone());
        let violations = Labelled::default();
        for (limit, count) in [
            ("requests", &counters.request_violations),
            ("sessions", &counters.session_violations),
            ("failed_attempts", &counters.attempt_violations),
        ] {
            violations.get_or_create(&[("limit", limit)]).inc_by(count.load(Ordering::Relaxed));
        }
        registry.register(
            "limit_violations",
            "Requests that exceeded a limit, whether or not it was enforced",
            violations,
        );
        let failures = ConstCounter::new(self.cache_failures.load(Ordering::Relaxed));
        registry.register("cache_write_failures", "Failed writes to the state directory", failures);
        let gauges = [
            (
                "ready",
                "1 if the authorizer is ready to authorize requests",
                Some(authorizer.ready(now).is_ok().into()),
            ),
            ("connected", "1 if the last request to the cluster succeeded", Some(is_connected.into())),
            (
                "state_age_seconds",
                "Time since the state was last known to be current",
                authorizer.state_age(now),
            ),
            (
                "max_state_age_seconds",
                "Value of the max_state_age setting",
                Some(authorizer.config().max_state_age.into()),
            ),
            ("devices", "Devices known to the authorizer", Some(authorizer.device_count() as u64)),
            (
                "active_devices",
                "Devices with a session",
                Some(counters.active_devices.load(Ordering::Relaxed)),
            ),
        ];
        for (name, help, value) in gauges {
            if let Some(value) = value {
                registry.register(name, help, ConstGauge::<u64>::new(value));
            }
        }
        let mut text = String::new();
        // Writing to a string cannot fail.
        let _ = prometheus_client::encoding::text::encode(&mut text, &registry);
        text
    }
}
