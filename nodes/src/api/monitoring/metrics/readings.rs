//! Renders metrics as OpenMetrics text. Names include their unit. Labels have bounded cardinality, and none identifies
//! a device, a license or a source.
//!
//! The tables in `docs/reference/metrics.md` are generated from the names, labels and help texts in this file.

use crate::api::monitoring::census::FleetCounts;
use crate::api::monitoring::health_issues::readiness::hanging_disk;
use crate::api::monitoring::status::is_backup_missing;
use crate::api::monitoring::{health_issues, status};
use crate::api::{ApiDeps, ApiState};
use crate::bus::BusHealth;
use crate::ingress::IngressLevels;
use crate::leader::automation::Automation;
use crate::leader::distance::Distance;
use crate::telemetry::counters::CounterReading;
use crate::telemetry::measures::Measures;
use crate::webhooks::{WebhookReading, receivers_digest};
use nodes_api::health_issues::{ALL, Finding, HealthIssue, Seen};
use nodes_storage::{LOG_FOLDER, SNAPSHOT_FOLDER};
use openraft::async_runtime::watch::WatchReceiver;
use projector::Projector;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeLabelSet, EncodeMetric, MetricEncoder, text};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::{Registry, Unit};
use std::fmt;
use std::path::Path;

/// Renders one scrape. Blocking: it accesses the disk.
///
/// Each `watch` value is borrowed for one statement only. A longer borrow would block its writer, and the next borrow
/// of the same value would then deadlock with that writer.
pub(super) fn text(state: &ApiState, counted: &FleetCounts) -> Result<String, fmt::Error> {
    let mut page = Page::default();
    raft(&state.deps, &mut page);
    projector(&state.deps, counted, &mut page);
    // Otherwise the scrape could hang with the disk.
    if hanging_disk(state).is_none() {
        disk(&state.deps.config.data_directory, &mut page);
    }
    let age = state.deps.measures.backup_age_seconds.lock().map_or(-1, i128::from);
    let help = "Age of this node's last successful backup, or -1 if there is none";
    page.gauge("backup_age_seconds", help, age);
    let help = "1 if the cluster has terminals, but this node has no current backup outside its own disk";
    page.gauge("backup_missing", help, u8::from(is_backup_missing(&state.deps)));
    let waiting = state.deps.measures.archive.lock().as_ref().map_or(0, |archive| archive.waiting_segments);
    let help = "Closed segments that are not archived yet, because Raft still needs them";
    page.gauge("archive_waiting_segments", help, waiting);
    serving(state, &mut page);
    webhooks(&state.deps, &mut page);
    counters(state, &mut page);
    let (mut registry, mut text) = (measured(&state.deps.measures), String::new());
    let found = health_issues::all(state, &status::without_health_issues(state, counted), counted);
    present(&found, &mut page, &mut registry);
    registry.register_collector(Box::new(page));
    text::encode(&mut text, &registry)?;
    Ok(text)
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct AdviceLabels {
    code: Text,
    severity: Text,
    next_step: Text,
}

fn present(found: &[Finding], page: &mut Page, registry: &mut Registry) {
    let is_ready = found.iter().all(|finding| finding.health_issue.unready.is_none());
    page.gauge("node_ready", "1 if `/health/ready` passes", is_ready);
    let of_nodes = ALL.iter().filter(|health_issue| health_issue.seen != Seen::FromOutside);
    let each = of_nodes.map(|health_issue| {
        (health_issue.code, found.iter().any(|finding| finding.health_issue == *health_issue))
    });
    page.gauges("trouble", "1 if this node has the given health issue; see docs/troubles.md", "code", each);
    let advice: Family<AdviceLabels, Gauge> = Family::default();
    for HealthIssue { code, severity, next_step, .. } in found.iter().map(|finding| finding.health_issue) {
        advice.get_or_create(&AdviceLabels { code, severity: severity.as_str(), next_step }).set(1);
    }
    registry.register("trouble_advice", "1 for each current health issue, with its next step", advice);
}

fn measured(measures: &Measures) -> Registry {
    let mut registry = Registry::with_prefix("muster");
    let help = "Latency of `fdatasync`";
    registry.register_with_unit("disk_fsync", help, Unit::Seconds, measures.fsync_seconds.clone());
    let help = "Bytes written to the log and to snapshots";
    registry.register_with_unit("disk_written", help, Unit::Bytes, measures.written_bytes.clone());
    let help = "Time to apply one log entry";
    registry.register_with_unit("fold_apply", help, Unit::Seconds, measures.apply_seconds.clone());
    registry.register("fold_entries", "Log entries applied", measures.entries.clone());
    registry.register("fold_events", "Events applied", measures.events.clone());
    let help = "Heartbeats applied as rows of a batch";
    registry.register("fold_heartbeats", help, measures.heartbeats.clone());
    let help = "Commands to devices, as applied on this node, by kind and outcome: `ordered`, `obeyed`, \
        `refused` or `expired`";
    registry.register("operations", help, measures.operations.clone());
    let help = "Latency from a heartbeat's arrival to its encrypted verdict, including admission, commit and \
        apply; excludes retries";
    registry.register_with_unit("ingress_verdict", help, Unit::Seconds, measures.verdict_seconds.clone());
    let help = "Terms that have started since this node started";
    registry.register("raft_elections", help, measures.elections.clone());
    let help = "Corrupt segments found by the last check; 1 if only the startup check found damage";
    registry.register("log_damaged", help, measures.damaged_segments.clone());
    let help = "Segments in this node's archive; 0 without `[retention]`";
    registry.register("archive_segments", help, measures.archived_segments.clone());
    let help = "Size of this node's archive";
    registry.register_with_unit("archive", help, Unit::Bytes, measures.archived_bytes.clone());
    let help = "Index of the last archived entry of this node's own log";
    registry.register("archive_log_index", help, measures.archived_through.clone());
    let help = "Failed archiving attempts: the archive is not writable or mixes two histories, or a segment \
        is corrupt; see docs/troubles.md#archive_fails";
    registry.register("archive_failures", help, measures.archive_failures.clone());
    let help = "Snapshots skipped for lack of disk space; see docs/troubles.md#snapshots-are-skipped";
    registry.register("snapshots_skipped", help, measures.snapshots_skipped.clone());
    let help = "Backfills that did not match a signed checkpoint, and were fetched again from other peers";
    registry.register("log_histories_disbelieved", help, measures.histories_disbelieved.clone());
    registry
}

fn raft(deps: &ApiDeps, page: &mut Page) {
    let raft = deps.raft.metrics().borrow_watched().clone();
    let distance = Distance::measured(&deps.config.raft, &deps.roster, &deps.reports.borrow());
    let (applied, checkpoint_entries) = deps.projector.read(|projector| {
        (projector.applied(), projector.checkpoints().next_back().map_or(0, |last| last.size))
    });
    let leads = raft.current_leader == Some(raft.id);
    let committed = raft.cluster_committed.map_or(0, |log_id| log_id.index).max(applied);
    page.gauge("raft_term", "The current Raft term", raft.current_term);
    page.gauge("raft_leads", "1 if this node is the leader", leads);
    let help = "The leader's node ID, or 0 if no leader is known";
    page.gauge("raft_leader_node", help, raft.current_leader.unwrap_or(0));
    page.gauge("raft_last_index", "The last index in the log", raft.last_log_index.unwrap_or(0));
    page.gauge("raft_committed_index", "The highest index known to be committed", committed);
    page.gauge("raft_applied_index", "The highest applied index", applied);
    let help = "Entries that arrived as part of a snapshot, and have not been backfilled from a peer yet";
    page.gauge("log_missing_entries", help, *deps.gaps.missing().borrow());
    let help = "Entries that arrived as part of a snapshot, backfilled or not, and have not been verified \
        against a signed checkpoint";
    page.gauge("log_unproven_entries", help, *deps.gaps.unproven().borrow());
    let help = "Entries covered by the last signed and committed checkpoint; grows at least every \
        `limits.checkpoint_ms`";
    page.gauge("log_checkpoint_entries", help, checkpoint_entries);
    let help = "1 if the timeouts in `[raft]` suit the round-trip time to the farthest voter";
    page.gauge("raft_timers_fit", help, distance.misfit.is_none());
    let help = "Round-trip time to the farthest voter, as the minimum over five minutes; 0 until one \
        responds";
    page.gauge("raft_round_trip_milliseconds", help, distance.round_trip_ms.unwrap_or(0));
    let last = raft.last_log_index.unwrap_or(0);
    let lags = raft.replication.iter().flatten().filter(|(peer, _)| **peer != raft.id);
    let lags = lags.map(|(peer, matched)| {
        let matched = matched.map_or(0, |log_id| log_id.index);
        (peer.to_string(), last.saturating_sub(matched))
    });
    page.gauges("raft_peer_lag_entries", "Replication lag of each peer; leader only", "peer", lags);
}

fn projector(deps: &ApiDeps, counted: &FleetCounts, page: &mut Page) {
    let (counts, breaker, updates_stalled) = deps
        .projector
        .read(|projector| (projector.counts(), projector.tightest_breaker(), projector.stalled_rollouts()));
    let automation = deps.automation.now();
    let legitimacy = counts.legitimacy.iter().map(|(key, count)| (key.to_string(), *count));
    page.gauges("devices", "Devices by legitimacy", "legitimacy", legitimacy);
    let help = "Previously seen devices that have missed more than three heartbeats: powered off, \
        disconnected or rejected";
    page.gauge("devices_silent", help, counted.silent);
    let help = "Secrets encrypted with keys that this node's keyring lacks; the node rejects their \
        terminals; see docs/troubles.md#keys_lacking";
    page.gauge("secrets_without_key", help, counted.lacking.iter().map(|one| one.secrets).sum::<u64>());
    let licenses = counts.licenses.iter().map(|(key, count)| (format!("{key:?}").to_lowercase(), *count));
    page.gauges("licenses", "Licenses by state", "state", licenses);
    let help =
        "Open flags of each active rule and protocol check; `(removed)` counts those of all other rules";
    page.gauges(
        "flags_open_by_rule",
        help,
        "rule",
        deps.projector.read(Projector::open_flags_by_active_rule),
    );
    let unsettled = counts.unsettled.iter().map(|(key, count)| (key.to_string(), *count));
    page.gauges("operations_unsettled", "Commands that have not completed", "kind", unsettled);
    let help = "1 if this node's state differs from another node's, which stops automation";
    page.gauge("fold_digest_mismatch", help, matches!(automation, Automation::Stopped { .. }));
    let runs = matches!(automation, Automation::Running) && !breaker.open;
    let help = "0 if automation has stopped because of a state or checkpoint mismatch, or because a \
        fleet-wide circuit breaker is open, even for one rule";
    page.gauge("automation_runs", help, runs);
    let (rules, parts) =
        deps.projector.read(|projector| (projector.rule_breakers(), projector.breaker_parts()));
    let is_open_in_part = |rule| parts.iter().any(|part| part.open && part.rule.as_ref() == Some(rule));
    let stopped: Vec<_> =
        rules.iter().map(|it| (&it.rule, it.breaker.open || is_open_in_part(&it.rule))).collect();
    let help = "1 if the circuit breaker has stopped one rule or all rules in the whole fleet; see \
        docs/troubles.md#breaker_open";
    page.gauge("breaker_open", help, breaker.open);
    let help = "1 if this rule is stopped in the fleet, a lot or a region. Lists the rules that restricted \
        devices within a week";
    page.gauges("rule_breaker_open", help, "rule", stopped);
    let help = "Devices restricted by automation in the window of the circuit breaker that is nearest to its \
        limit";
    page.gauge("breaker_restricted_devices", help, breaker.restricted);
    let help = "The limit of the circuit breaker that is nearest to its limit";
    page.gauge("breaker_limit_devices", help, breaker.limit);
    let help = "Stalled software rollouts; `muster rollout status` shows what to do";
    page.gauge("updates_stalled", help, updates_stalled);
}

fn disk(data: &Path, page: &mut Page) {
    let sizes = [("log", LOG_FOLDER), ("snapshots", SNAPSHOT_FOLDER)];
    let sizes = sizes.map(|(name, folder)| (name, size_of(&data.join(folder))));
    let help = "Size of the files in the data directory: `log` or `snapshots`";
    page.gauges("disk_used_bytes", help, "folder", sizes);
    // If the directory is gone, the metric is missing.
    if let Ok(stat) = rustix::fs::statvfs(data) {
        let free = stat.f_bavail.saturating_mul(stat.f_frsize);
        page.gauge("disk_free_bytes", "Free space available to the data directory", free);
    }
}

fn serving(state: &ApiState, page: &mut Page) {
    let bus = state.deps.bus.borrow().clone();
    let states = [
        ("connected", matches!(bus, BusHealth::Connected)),
        ("disconnected", matches!(bus, BusHealth::Disconnected)),
        ("refused", matches!(bus, BusHealth::Refused(_))),
    ];
    let help = "1 for the current state of the NATS connection: `connected`, `disconnected` or `refused`";
    page.gauges("nats_state", help, "state", states);
    let help = "1 if this node is in the NATS queue group, and so receives messages from terminals";
    page.gauge("ingress_joined", help, *state.deps.joined.borrow());
    let under_way = state.places.requests.taken() + state.places.changes.taken();
    let help = "Requests in flight, including writes that are waiting to commit";
    page.gauge("api_requests_under_way", help, under_way);
    page.gauge("api_watchers", "Open `/v1/events` streams", state.places.watchers.taken());
    let IngressLevels { queued_heartbeats, queued_events, p384_running, p384_waiting } =
        (state.deps.ingress_levels)();
    page.gauge("ingress_queued_heartbeats", "Heartbeats waiting for the next batch", queued_heartbeats);
    page.gauge("ingress_queued_events", "Events waiting for the next batch", queued_events);
    page.gauge("ingress_p384_running", "Jobs running on the P-384 worker threads", p384_running);
    page.gauge("ingress_p384_waiting", "Jobs waiting for a P-384 worker thread", p384_waiting);
}

fn webhooks(deps: &ApiDeps, page: &mut Page) {
    let help = "A hash of the names, URLs and filters in this node's `[[webhooks]]`; 0 if there are none";
    page.gauge("webhook_receivers_digest", help, receivers_digest(&deps.config.webhooks));
    let webhooks = (deps.webhooks)();
    let of = |count: fn(&WebhookReading) -> u64| webhooks.iter().map(move |one| (&one.name, count(one)));
    let help = "Log entries with undelivered changes; leader only. At 8192, the oldest are evicted from \
        memory";
    page.gauges("webhook_waiting_entries", help, "webhook", of(|one| one.waiting));
    let now = deps.projector.read(projector::Projector::stamp);
    let age = |one: &WebhookReading| one.oldest_waiting.map_or(0, |since| now.millis_since(since) / 1_000);
    let ages = webhooks.iter().map(|one| (&one.name, age(one)));
    let help = "Age of the oldest undelivered event; leader only";
    page.gauges("webhook_oldest_waiting_seconds", help, "webhook", ages);
    let help = "Events that the receiver accepted";
    page.counters("webhook_delivered", help, "webhook", of(|one| one.delivered));
    let help = "Events that the receiver rejected permanently";
    page.counters("webhook_refused", help, "webhook", of(|one| one.refused));
    let help = "Delivery attempts that failed and were retried";
    page.counters("webhook_failed", help, "webhook", of(|one| one.failed));
    let help = "Log ranges that became unreadable before their changes were delivered";
    page.counters("webhook_gaps", help, "webhook", of(|one| one.gaps));
}

/// Exports rejections as one metric labeled by reason, and every other counter under its own name.
fn counters(state: &ApiState, page: &mut Page) {
    let mut refused = Vec::new();
    for (name, CounterReading { help, count }) in state.counters_by_name() {
        match name.strip_prefix("ingress_refused_") {
            Some(reason) => refused.push((reason.to_lowercase(), count)),
            None => page.named_counter(&name, help, count),
        }
    }
    let help = "Rejected messages, by reason; see docs/internals/protocol.md";
    page.counters("ingress_refused", help, "reason", refused);
    let help = "Log lines that were dropped, because standard error was blocked or could not be written";
    page.counter("node_log_lines_dropped", help, fileio::log_output::dropped_lines());
}

/// The label of a metric that has one value.
const UNLABELLED: &str = "";
/// A name, a help text or a label.
type Text = &'static str;

/// The values that are read at a scrape.
#[derive(Debug, Default)]
struct Page(Vec<Metric>);

#[derive(Debug)]
struct Metric {
    kind: MetricType,
    name: String,
    help: Text,
    label: Text,
    values: Vec<(String, i128)>,
}

impl Page {
    fn gauge(&mut self, name: &str, help: Text, value: impl TryInto<i128>) {
        self.gauges(name, help, UNLABELLED, [("", value)]);
    }

    fn gauges(
        &mut self,
        name: &str,
        help: Text,
        label: Text,
        values: impl IntoIterator<Item = (impl ToString, impl TryInto<i128>)>,
    ) {
        let values =
            values.into_iter().map(|(key, count)| (key.to_string(), count.try_into().unwrap_or(0))).collect();
        self.0.push(Metric { kind: MetricType::Gauge, name: name.to_owned(), help, label, values });
    }

    fn counter(&mut self, name: &str, help: Text, count: u64) {
        self.named_counter(name, help, count);
    }

    fn named_counter(&mut self, name: &str, help: Text, count: u64) {
        self.counters(name, help, UNLABELLED, [("", count)]);
    }

    fn counters(
        &mut self,
        name: &str,
        help: Text,
        label: Text,
        values: impl IntoIterator<Item = (impl ToString, u64)>,
    ) {
        let values = values.into_iter().map(|(key, count)| (key.to_string(), count.into())).collect();
        self.0.push(Metric { kind: MetricType::Counter, name: name.to_owned(), help, label, values });
    }
}

impl Collector for Page {
    fn encode(&self, mut encoder: DescriptorEncoder) -> fmt::Result {
        for Metric { kind, name, help, label, values } in &self.0 {
            let mut metric = encoder.encode_descriptor(name, help, None, *kind)?;
            let encode = |count: i128, into: MetricEncoder| match kind {
                MetricType::Counter => ConstCounter::new(count as u64).encode(into),
                _ => ConstGauge::new(i64::try_from(count).unwrap_or(i64::MAX)).encode(into),
            };
            match &values[..] {
                [(_, count)] if *label == UNLABELLED => encode(*count, metric)?,
                _ => {
                    for (key, count) in values {
                        encode(*count, metric.encode_family(&[(*label, key.as_str())])?)?;
                    }
                }
            }
        }
        Ok(())
    }
}

/// The total size of the files in a directory, or 0 if it cannot be read.
fn size_of(folder: &Path) -> u64 {
    let Ok(entries) = std::fs::read_dir(folder) else { return 0 };
    entries
        .flatten()
        .filter_map(|entry| entry.metadata().ok())
        .filter(|meta| meta.is_file())
        .map(|meta| meta.len())
        .sum()
}
