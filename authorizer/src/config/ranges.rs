//! Checks the values of settings.

use super::route::MAX_BODY;
use super::{ChannelLimit, Config, Limits, PathLimit, PathPrefix};
use events::limits::{ACCESS_TOKEN_SECONDS_MAX, USAGE_WINDOW_SECONDS_MAX};
use std::ops::RangeInclusive;

/// A setting, and what it must be.
type Invalid = (String, String);

impl Config {
    /// Returns the first setting that is out of range, together with its allowed values.
    pub(super) fn check(&self) -> Result<(), Invalid> {
        let Limits { requests, paths, channels, sessions, failed_attempts, networks, streams } = &self.limits;
        let relay = &self.relay;
        if let Some(prefix) =
            relay.routes.keys().map(PathPrefix::as_str).find(|prefix| !prefix.starts_with('/'))
        {
            return Err((
                "relay.routes".to_owned(),
                format!("a table of paths that start with a slash; got {prefix:?}"),
            ));
        }
        if self
            .telemetry
            .otlp_endpoint
            .as_ref()
            .is_some_and(|url| !url.starts_with("http://") && !url.starts_with("https://"))
        {
            return Err((
                "telemetry.otlp_endpoint".to_owned(),
                "a URL such as http://127.0.0.1:4317".to_owned(),
            ));
        }
        let mut queued = relay.routes.iter().filter(|(_, route)| route.capacity.is_some());
        if let Some((prefix, _)) = queued.find(|(prefix, _)| !prefix.is_plain()) {
            let expected =
                "in a route whose name is a path prefix without a wildcard or query, such as \"/api/\"";
            return Err(in_table("relay.routes", prefix.as_str())((
                "capacity".to_owned(),
                expected.to_owned(),
            )));
        }
        if let Some(prefix) = paths.keys().find(|prefix| !prefix.is_plain()) {
            let expected = "in a limit whose name is a path prefix without a host, wildcard or query, such as \"/api/search\"";
            let invalid = ("per_minute".to_owned(), expected.to_owned());
            return Err(in_table("limits.paths", prefix.as_str())(invalid));
        }
        if channels.paths.is_empty() && *channels != ChannelLimit::default() {
            let expected =
                "set together with the other settings of the limit, such as [\"/live/{channel}/\"]";
            return Err(("limits.channels.paths".to_owned(), expected.to_owned()));
        }
        let own = relay.listen.to_string();
        if relay.upstreams().any(|server| server.host_and_port() == own) {
            return Err(("relay.upstream".to_owned(), format!("the service, but {own} is the relay itself")));
        }
        let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let lifetime_max = u32::try_from(ACCESS_TOKEN_SECONDS_MAX).unwrap_or(u32::MAX);
        check_ranges([
            ("apps", count(self.apps.len()), 1..=16, " names"),
            ("audience", count(self.audience.trim().len()), 1..=128, " bytes"),
            ("token_lifetime", self.token_lifetime, 2..=lifetime_max, " seconds"),
            ("max_state_age", self.max_state_age, 5..=366 * 86_400, " seconds"),
            ("report_interval", self.report_interval, 1..=USAGE_WINDOW_SECONDS_MAX, " seconds"),
            ("limits.requests.per_second", requests.per_second, 1..=1_000_000, ""),
            ("limits.requests.burst", requests.burst, 1..=1_000_000, ""),
            ("limits.paths", count(paths.len()), 0..=64, " prefixes"),
            ("limits.channels.paths", count(channels.paths.len()), 0..=64, " patterns"),
            ("limits.channels.per_device", channels.per_device, 1..=1_000, ""),
            ("limits.channels.burst", channels.burst, 0..=1_000, ""),
            ("limits.sessions.per_app", sessions.per_app, 1..=64, ""),
            ("limits.sessions.idle_after", sessions.idle_after, 1..=3_600, " seconds"),
            ("limits.failed_attempts.per_minute", failed_attempts.per_minute, 1..=1_000_000, ""),
            ("limits.failed_attempts.burst", failed_attempts.burst, 1..=1_000_000, ""),
            ("limits.networks.per_device", networks.per_device, 1..=32, ""),
            ("limits.streams.per_device", streams.per_device, 1..=4_096, ""),
            ("relay.peers", count(relay.peers.len()), 0..=64, " addresses"),
            ("relay.grace", relay.grace, 1..=3_600, " seconds"),
            ("relay.drain", relay.drain, 0..=86_400, " seconds"),
            ("relay.max_streams", relay.max_streams, 1..=1_000_000, ""),
        ])?;
        for count in channels.plans.values() {
            check_ranges([("limits.channels.plans", *count, 1..=1_000, " for each plan")])?;
        }
        for (prefix, PathLimit { per_minute, burst, .. }) in paths {
            // The authorizer forgets a device after ten idle minutes, so its bucket must be full by then.
            let burst = (
                "burst",
                burst.unwrap_or(*per_minute),
                1..=per_minute.saturating_mul(10),
                " (ten minutes' worth)",
            );
            check_ranges([("per_minute", *per_minute, 1..=1_000_000, ""), burst])
                .map_err(in_table("limits.paths", prefix.as_str()))?;
        }
        for (prefix, route) in &relay.routes {
            check_ranges([
                ("capacity", route.capacity.unwrap_or(1), 1..=100_000, ""),
                ("wait", route.wait, 1..=300, " seconds"),
                ("timeout", route.timeout, 1..=3_600, " seconds"),
                ("max_body", route.max_body, 0..=MAX_BODY, " bytes"),
                ("max_waiting", route.max_waiting, 1..=100_000, ""),
                ("max_waiting_per_device", route.max_waiting_per_device, 1..=128, ""),
            ])
            .map_err(in_table("relay.routes", prefix.as_str()))?;
        }
        Ok(())
    }
}

fn check_ranges<const N: usize>(
    ranges: [(&'static str, u32, RangeInclusive<u32>, &str); N],
) -> Result<(), Invalid> {
    match ranges.into_iter().find(|(_, value, range, _)| !range.contains(value)) {
        Some((field, value, range, unit)) => {
            Err((field.to_owned(), format!("from {} to {}{unit}; got {value}", range.start(), range.end())))
        }
        None => Ok(()),
    }
}

/// For a setting below a key that the operator has chosen.
fn in_table(table: &'static str, key: &str) -> impl FnOnce(Invalid) -> Invalid {
    move |(field, expected)| (format!("{table}.{key:?}.{field}"), expected)
}
