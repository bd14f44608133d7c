//! `muster status`: asks every node for its state, and summarizes them.

mod watch;

use super::cluster::heartbeat_interval::interval_text;
use crate::cli::shared::options::Global;
use anyhow::{Context, Result};
use events::time::Timestamp;
use nodes_api::health_issues::{PREDECESSOR_RUNNING, RESTORE_WAITS};
use nodes_api::{AuthorizerView, ClockView, DigestAt, Status};
use nodes_client::exit::answered;
use ops_present::output::{Table, counted, or_dash};
use ops_present::views::authorizers::{self, human_authorizers};
use ops_present::views::health_issues::{ClusterHealthIssue, Survey, exit_code};
use ops_present::views::regions::{RegionStatus, human_regions};
use projector::view::RestoreProgress;
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::Duration;

/// One node's status, or the reason why it is unavailable.
#[derive(Serialize)]
struct NodeStatus {
    url: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    status: Option<Status>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<String>,
}

#[derive(Serialize)]
struct ClusterStatus {
    /// The leader that a majority of the voters agrees on, if any.
    leader: Option<u64>,
    /// All nodes that answered have the same digest at the latest common index.
    digests_equal: bool,
    /// All nodes that responded have the same webhook receivers.
    webhooks_equal: bool,
    regions: Vec<RegionStatus>,
    nodes: Vec<NodeStatus>,
    authorizers: Vec<AuthorizerView>,
    /// Health issues, most severe first.
    #[serde(rename = "troubles")]
    health_issues: Vec<ClusterHealthIssue>,
}

/// Show the status of every node: leader, replication lag, state digests and counts
///
/// Exit status 0: a majority agrees on one leader, the nodes' states match, and automation is running.
///
/// Exit status 3: no node responds, all nodes reject the credentials, there is no agreed leader, or the
/// cluster is fenced.
///
/// Exit status 5: state digests differ, automation has stopped, a node is missing keys, an archive mixes
/// different histories, a second cluster is serving, or a whole region does not respond.
///
/// A single unreachable node, mismatched webhook settings and harmful rules are reported, but do not
/// change the exit status.
#[derive(clap::Args)]
pub(crate) struct StatusArguments {
    /// Show a live overview of devices, heartbeats, flags, nodes and health issues. With --json, print one sample
    #[arg(long)]
    watch: bool,
}

pub(crate) async fn run(global: &Global, arguments: StatusArguments) -> Result<()> {
    if arguments.watch {
        return watch::run(global).await;
    }
    let survey = Survey::of(&global.api()?).await;
    let node = |(url, answer): &(String, Result<Status>)| NodeStatus {
        url: url.clone(),
        status: answer.as_ref().ok().cloned(),
        error: answer.as_ref().err().map(|error| format!("{error:#}")),
    };
    let cluster = ClusterStatus {
        leader: survey.leader(),
        digests_equal: digests_agree(&survey.answered()),
        webhooks_equal: survey.by_receivers().len() <= 1,
        regions: survey.regions(),
        nodes: survey.answers.iter().map(node).collect(),
        authorizers: authorizers::most_complete(&survey.answered()),
        health_issues: survey.health_issues(),
    };
    global.print(&cluster, human_status).context("printing the status")?;
    match cluster.health_issues.first().map(|worst| (exit_code(worst.health_issue.severity), worst)) {
        None | Some((0, _)) => Ok(()),
        Some((code, worst)) => Err(answered(code, format!("{}: {}", worst.health_issue.code, worst.cause()))),
    }
}

/// Whether automation is running for all rules, lots and regions.
fn runs(status: &Status) -> bool {
    status.automation.running
        && !status.breaker.open
        && status.stopped_parts.is_empty()
        && status.stopped_rules.is_empty()
}

/// Whether all nodes at the same feature level have the same digest at the latest fixed index that all of them know.
/// Nodes at different levels, which coexist only during a rolling upgrade, are not compared.
fn digests_agree(answered: &[&Status]) -> bool {
    let level = |status: &Status| status.digests.last().map(|at| at.level);
    let levels: BTreeSet<Option<u16>> = answered.iter().map(|status| level(status)).collect();
    let of_level = |wanted| Vec::from_iter(answered.iter().copied().filter(|it| level(it) == wanted));
    !answered.is_empty() && levels.iter().all(|&wanted| level_agrees(&of_level(wanted)))
}

fn level_agrees(nodes: &[&Status]) -> bool {
    let Some((first, others)) = nodes.split_first() else { return true };
    let knows = |status: &&Status, at: &DigestAt| status.digests.iter().any(|other| other.index == at.index);
    let common = first.digests.iter().rev().find(|at| others.iter().all(|status| knows(status, at)));
    let Some(at) = common else { return others.is_empty() };
    others.iter().all(|status| status.digests.contains(at))
}

fn human_status(cluster: &ClusterStatus) -> String {
    let health_issues: String =
        cluster.health_issues.iter().map(|health_issue| format!("{health_issue}\n")).collect();
    let reached: Vec<&Status> = cluster.nodes.iter().filter_map(|node| node.status.as_ref()).collect();
    let Some(first) = reached.iter().max_by_key(|status| status.applied) else { return health_issues };
    let head = match first.stamp {
        Timestamp::ZERO => format!("cluster {}, its log is empty\n", first.cluster),
        stamp => format!("cluster {}, log time {stamp}\n", first.cluster),
    };
    let leader = match cluster.leader {
        Some(leader) => format!("leader: node {leader}\n"),
        None => "leader: no agreed leader\n".to_owned(),
    };
    let (nodes, regions) = (human_nodes(&reached), human_regions(&cluster.regions));
    let archives: String = reached.iter().copied().map(human_archive).collect();
    let health_issues = if health_issues.is_empty() {
        "health issues: none\n".to_owned()
    } else {
        format!("\n{health_issues}")
    };
    format!(
        "{head}{leader}{nodes}{regions}{}{archives}{}{}{}{health_issues}",
        human_upgrade(&reached),
        human_recovery(&reached),
        human_authorizers(&cluster.authorizers),
        human_counts(first)
    )
}

fn human_nodes(reached: &[&Status]) -> Table {
    let mut table = Table::with_head(&[
        "node",
        "role",
        "term",
        "committed",
        "applied",
        "digest",
        "clock",
        "automation",
        "version",
    ]);
    for status in reached {
        let digest = status.digest.map_or_else(
            || "none yet".to_owned(),
            |at| format!("{:.12}@{}", at.digest.to_string(), at.index),
        );
        let clock = match status.clock {
            ClockView::Unjudged => "not checked".to_owned(),
            ClockView::Agrees => "agrees".to_owned(),
            ClockView::Off { by_millis } => {
                // If the other clocks are ahead (a positive difference), this clock is behind.
                let way = if by_millis < 0 { "ahead" } else { "behind" };
                let seconds = Duration::from_secs((by_millis.unsigned_abs() + 500) / 1_000);
                format!("{} {way}", events::span::in_words(seconds.as_secs()))
            }
        };
        let automation = if runs(status) { "running" } else { "stopped" };
        table.row([
            format!("{} ({})", status.name, status.region),
            format!("{:?}", status.role).to_lowercase(),
            status.term.to_string(),
            or_dash(status.committed),
            status.applied.to_string(),
            digest,
            clock,
            automation.to_owned(),
            status.version.clone(),
        ]);
    }
    table
}

/// Informational notes about a node's archive that are not health issues.
fn human_archive(status: &Status) -> String {
    let (name, Some(archive)) = (&status.name, &status.archive) else { return String::new() };
    let earlier = |folder| format!("{name}: the history from before a restore is kept in {folder}\n");
    let mut text: String = archive.earlier_histories.iter().map(earlier).collect();
    if archive.waiting_segments > 0 {
        text.push_str(&format!(
            "{name}: not archived yet: {}. The node needs a segment at startup until a snapshot is \
             `raft.keep_entries` past its end and a new segment has been started\n",
            counted(archive.waiting_segments, "sealed segment")
        ));
    }
    text
}

/// The newest backup, and the progress after a recent restore.
fn human_recovery(reached: &[&Status]) -> String {
    let backups = reached.iter().filter_map(|status| Some((status.backup_age_seconds?, &status.name)));
    let backup = backups
        .min()
        .map(|(age, name)| format!("last backup: {} ago ({name})\n", events::span::in_words(age)));
    // While a restore waits, members that were not restored still report the previous one.
    let mut issues = reached.iter().flat_map(|status| status.health_issues.iter());
    let is_waiting =
        issues.any(|issue| [RESTORE_WAITS.code, PREDECESSOR_RUNNING.code].contains(&issue.code.as_str()));
    let newest = reached.iter().filter(|_| !is_waiting).max_by_key(|status| status.applied);
    let restore = newest.and_then(|status| status.restore.as_ref()).map(|restore| {
        let RestoreProgress { restored_at, recovery_point, returned, not_returned, awaiting_code, .. } =
            restore;
        let point =
            recovery_point.map(|point| format!(", to the recovery point {point}")).unwrap_or_default();
        format!(
            "restored: at {restored_at}{point}\nterminals since the restore: {returned} reconnected, \
             {not_returned} not reconnected yet, {awaiting_code} waiting for their activation code\n"
        )
    });
    backup.into_iter().chain(restore).collect()
}

/// Describes the upgrade in progress, if any.
fn human_upgrade(reached: &[&Status]) -> String {
    let newest = reached.iter().max_by_key(|status| status.applied);
    let Some(Status { level, level_in_force, .. }) = newest.filter(|it| it.level > it.level_in_force) else {
        return String::new();
    };
    let older = Vec::from_iter(reached.iter().filter(|it| it.level < *level).map(|it| it.name.as_str()));
    let older = if older.is_empty() { String::new() } else { format!("; upgrade {}", older.join(", ")) };
    format!(
        "the cluster stays at feature level {level_in_force} until every member supports level {level}{older}\n"
    )
}

fn human_counts(status: &Status) -> String {
    let counts = &status.counts;
    let legitimacy: Vec<_> =
        counts.legitimacy.iter().map(|(state, count)| format!("{count} {state}")).collect();
    let flags: Vec<_> = counts.flags_by_rule.iter().map(|(rule, count)| format!("{count} {rule}")).collect();
    let of_them = if legitimacy.is_empty() { String::new() } else { format!(" ({})", legitimacy.join(", ")) };
    let silent = match status.silent {
        0 => String::new(),
        silent => {
            format!("silent: {silent} (missed more than 3 heartbeats); see muster device list --silent\n")
        }
    };
    let interval = interval_text(status.heartbeat_ms);
    format!(
        "devices: {}{of_them}\n{silent}heartbeats: {}\nheartbeat interval: {interval}\nopen flags: {}\n",
        counts.burned,
        counts.heartbeats,
        if flags.is_empty() { "none".to_owned() } else { flags.join(", ") }
    )
}
