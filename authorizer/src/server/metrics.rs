//! The authorizer's Prometheus metrics.

use crate::config::AuthorizerMode;
use crate::decision::{Authorizer, Refusal};
use events::time::Timestamp;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Counters with one label, whose values are constants.
type Labelled = Family<[(&'static str, &'static str); 1], Counter>;

type ByReason = BTreeMap<&'static str, u64>;

#[derive(Default)]
pub(super) struct Metrics {
    allowed: AtomicU64,
    refused: Mutex<ByReason>,
    would_refuse: Mutex<ByReason>,
    sessions: Labelled,
    reports: Labelled,
    closed_streams: Labelled,
    cache_failures: Arc<AtomicU64>,
    pub open_streams: Gauge,
    pub upstream_failures: Counter,
    pub peer_failures: Counter,
    pub reload_failed: Gauge,
}

/// The requests since the start. `allowed` includes those that only shadow mode allowed.
pub(super) struct Totals {
    pub allowed: u64,
    pub refused: ByReason,
    pub would_refuse: ByReason,
}

/// A series that first appears with its first event has no increase, so an alert would miss that event. The values in
/// `always` therefore start at zero.
fn labelled(
    label: &'static str,
    always: &[&'static str],
    counts: impl IntoIterator<Item = (&'static str, u64)>,
) -> Labelled {
    let family = Labelled::default();
    for (value, count) in always.iter().map(|value| (*value, 0)).chain(counts) {
        family.get_or_create(&[(label, value)]).inc_by(count);
    }
    family
}

impl Metrics {
    pub(super) fn new(cache_failures: Arc<AtomicU64>) -> Self {
        Metrics {
            sessions: labelled(
                "result",
                &["opened", "renewed", "too_many_sessions", "too_many_attempts", "busy"],
                [],
            ),
            reports: labelled("result", &["sent", "failed"], []),
            closed_streams: labelled("reason", &["token_expired", "too_many_streams"], []),
            cache_failures,
            ..Metrics::default()
        }
    }

    pub(super) fn count_allowed(&self) {
        self.allowed.fetch_add(1, Ordering::Relaxed);
    }

    pub(super) fn count_refused(&self, refusal: Refusal) {
        *self.refused.lock().entry(refusal.reason()).or_default() += 1;
    }

    pub(super) fn count_shadow_refusal(&self, refusal: Refusal) {
        *self.would_refuse.lock().entry(refusal.reason()).or_default() += 1;
    }

    pub(super) fn count_closed_stream(&self, reason: Refusal, mode: AuthorizerMode) {
        match mode {
            AuthorizerMode::Enforce => {
                self.closed_streams.get_or_create(&[("reason", reason.reason())]).inc();
            }
            AuthorizerMode::Shadow => self.count_shadow_refusal(reason),
        }
    }

    pub(super) fn totals(&self) -> Totals {
        let (refused, would_refuse) = (self.refused.lock().clone(), self.would_refuse.lock().clone());
        Totals { allowed: self.allowed.load(Ordering::Relaxed), refused, would_refuse }
    }

    pub(super) fn count_session(&self, result: &'static str) {
        self.sessions.get_or_create(&[("result", result)]).inc();
    }

    pub(super) fn count_report(&self, is_sent: bool) {
        self.reports.get_or_create(&[("result", if is_sent { "sent" } else { "failed" })]).inc();
    }

    pub(super) fn render(&self, authorizer: &Authorizer, is_connected: bool, now: Timestamp) -> String {
        let (mut registry, counters) = (Registry::with_prefix("muster_authorizer"), &authorizer.counters);
        let Totals { allowed, refused, would_refuse } = self.totals();
        let always = ["rate_limited", "too_many_sessions", "not_ready", "state_too_old"];
        let checks = labelled("result", &always, refused.into_iter().chain([("allowed", allowed)]));
        registry.register("checks", "Checked requests, by result", checks);
        let would_refuse = labelled("reason", &["no_token"], would_refuse);
        registry.register("shadow_refusals", "Requests that only shadow mode allowed", would_refuse);
        registry.register("open_streams", "Streams that the relay has open", self.open_streams.clone());
        registry.register("closed_streams", "Streams that the relay closed", self.closed_streams.clone());
        registry.register("upstream_failures", "Failed relayed requests", self.upstream_failures.clone());
        registry.register("peer_failures", "Failed queries to peers", self.peer_failures.clone());
        registry.register("reload_failed", "1 if the last reload was incomplete", self.reload_failed.clone());
        registry.register("sessions", "Session requests, by result", self.sessions.clone());
        registry.register("reports", "Usage reports, by result", self.reports.clone());
        let violations = [
            ("requests", &counters.request_violations),
            ("sessions", &counters.session_violations),
            ("failed_attempts", &counters.attempt_violations),
            ("streams", &counters.stream_violations),
        ];
        let violations =
            labelled("limit", &[], violations.map(|(limit, count)| (limit, count.load(Ordering::Relaxed))));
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
            (
                "shadow_mode",
                "1 in shadow mode",
                Some((authorizer.config().mode == AuthorizerMode::Shadow).into()),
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
