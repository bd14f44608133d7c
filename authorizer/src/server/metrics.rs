//! The authorizer's Prometheus metrics. Their table in `docs/reference/metrics.md` is generated from this file.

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

type ByReason = BTreeMap<&'static str, u64>;

#[derive(Default)]
pub(super) struct Metrics {
    allowed: AtomicU64,
    refused: Mutex<ByReason>,
    would_refuse: Mutex<ByReason>,
    sessions: Mutex<ByReason>,
    reports: Mutex<ByReason>,
    closed_streams: Mutex<ByReason>,
    cache_failures: Arc<AtomicU64>,
    pub open_streams: Gauge,
    pub queued_requests: Gauge,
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

/// The values of one scrape.
struct Page(Registry);

impl Page {
    fn gauge(&mut self, name: &str, help: &str, value: impl TryInto<u64>) {
        self.0.register(name, help, ConstGauge::<u64>::new(value.try_into().unwrap_or(0)));
    }

    fn counter(&mut self, name: &str, help: &str, count: u64) {
        self.0.register(name, help, ConstCounter::new(count));
    }

    /// A series that first appears with its first event has no increase, so an alert would miss that event. The values
    /// in `always` therefore start at zero.
    fn counters(
        &mut self,
        name: &str,
        help: &str,
        label: &'static str,
        always: &[&'static str],
        counts: ByReason,
    ) {
        let family = Family::<[(&'static str, &'static str); 1], Counter>::default();
        for (value, count) in always.iter().map(|value| (*value, 0)).chain(counts) {
            family.get_or_create(&[(label, value)]).inc_by(count);
        }
        self.0.register(name, help, family);
    }
}

impl Metrics {
    pub(super) fn new(cache_failures: Arc<AtomicU64>) -> Self {
        Metrics { cache_failures, ..Metrics::default() }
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
                *self.closed_streams.lock().entry(reason.reason()).or_default() += 1;
            }
            AuthorizerMode::Shadow => self.count_shadow_refusal(reason),
        }
    }

    pub(super) fn totals(&self) -> Totals {
        let (refused, would_refuse) = (self.refused.lock().clone(), self.would_refuse.lock().clone());
        Totals { allowed: self.allowed.load(Ordering::Relaxed), refused, would_refuse }
    }

    pub(super) fn count_session(&self, result: &'static str) {
        *self.sessions.lock().entry(result).or_default() += 1;
    }

    pub(super) fn count_report(&self, is_sent: bool) {
        *self.reports.lock().entry(if is_sent { "sent" } else { "failed" }).or_default() += 1;
    }

    pub(super) fn render(&self, authorizer: &Authorizer, is_connected: bool, now: Timestamp) -> String {
        let mut page = Page(Registry::with_prefix("muster_authorizer"));
        let counters = &authorizer.counters;
        let Totals { allowed, refused: mut checks, would_refuse } = self.totals();
        checks.insert("allowed", allowed);
        let always = [
            "rate_limited",
            "path_limited",
            "too_many_channels",
            "over_capacity",
            "too_many_sessions",
            "not_ready",
            "state_too_old",
        ];
        let help =
            "Request checks: `allowed`, or the denial reason; `over_capacity` also counts as `allowed`";
        page.counters("checks", help, "result", &always, checks);
        let help = "Session requests: `opened`, `renewed`, or the denial reason";
        let always = ["opened", "renewed", "too_many_sessions", "too_many_attempts", "busy"];
        page.counters("sessions", help, "result", &always, self.sessions.lock().clone());
        let violations = [
            ("requests", &counters.request_violations),
            ("paths", &counters.path_violations),
            ("channels", &counters.channel_violations),
            ("share", &counters.share_violations),
            ("sessions", &counters.session_violations),
            ("failed_attempts", &counters.attempt_violations),
            ("streams", &counters.stream_violations),
        ];
        let violations = violations.map(|(limit, count)| (limit, count.load(Ordering::Relaxed)));
        let help = "Violations of `requests`, `paths`, `channels`, `share`, `sessions`, `streams` or `failed_attempts`, counted in both modes";
        page.counters("limit_violations", help, "limit", &[], violations.into());
        let help = "Usage reports: `sent` or `failed`";
        page.counters("reports", help, "result", &["sent", "failed"], self.reports.lock().clone());
        page.gauge("shadow_mode", "1 in shadow mode", authorizer.config().mode == AuthorizerMode::Shadow);
        let help = "Requests that would have been refused, and streams that would have been closed; \
            they also count as `allowed`";
        page.counters("shadow_refusals", help, "reason", &["no_token"], would_refuse);
        page.gauge("open_streams", "Streams that the relay has open", self.open_streams.get());
        page.gauge(
            "queued_requests",
            "Requests that are waiting for a route's `capacity`",
            self.queued_requests.get(),
        );
        let help = "Streams that the relay closed; see docs/reference/authorizer.md#when-a-stream-ends";
        let always = ["token_expired", "too_many_streams"];
        page.counters("closed_streams", help, "reason", &always, self.closed_streams.lock().clone());
        let help = "Relayed requests without a response from the service";
        page.counter("upstream_failures", help, self.upstream_failures.get());
        page.counter("peer_failures", "Failed queries to `relay.peers`", self.peer_failures.get());
        let help = "1 if the last reload did not apply every setting";
        page.gauge("reload_failed", help, self.reload_failed.get());
        page.gauge("ready", "1 while the authorizer can make decisions", authorizer.ready(now).is_ok());
        page.gauge("connected", "1 if the last request to the cluster succeeded", is_connected);
        if let Some(age) = authorizer.state_age(now) {
            page.gauge("state_age_seconds", "Time since the state was last known to be current", age);
        }
        page.gauge("max_state_age_seconds", "The `max_state_age` setting", authorizer.config().max_state_age);
        page.gauge("devices", "Devices known to the authorizer", authorizer.device_count());
        let active = counters.active_devices.load(Ordering::Relaxed);
        page.gauge("active_devices", "Devices with a session, as of the last report", active);
        let failures = self.cache_failures.load(Ordering::Relaxed);
        page.counter("cache_write_failures", "Failed writes to `state_dir`", failures);
        let help = "Log lines that were dropped, because standard error was blocked or could not be written";
        page.counter("log_lines_dropped", help, fileio::log_output::dropped_lines());
        let mut text = String::new();
        // Writing to a string cannot fail.
        let _ = prometheus_client::encoding::text::encode(&mut text, &page.0);
        text
    }
}
