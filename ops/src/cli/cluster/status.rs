//! `muster cluster status`: asks every node for its state, and summarises them.

use super::regions::{RegionStatus, by_region, human_regions, misfits};
use crate::cli::Global;
use anyhow::{Context, Result};
use control::exit::{CHECK_FAILED, REFUSED, UNREACHABLE, answered, code_of, in_words};
use control::output::{Table, or_dash};
use control::views::leader::{agreed_leader, voters};
use events::time::Timestamp;
use nodes::api::shapes::{ArchiveView, ClockView, DigestAt, KeyUse, Status};
use projector::PartView;
use projector::view::BreakerView;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// One node's answer, or the reason why there is none.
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
    /// The leader that a majority of the voters agrees on; none without one.
    leader: Option<u64>,
    /// All nodes that answered have the same digest at the latest common index.
    digests_equal: bool,
    /// All nodes that answered have the same receivers of webhooks.
    webhooks_equal: bool,
    regions: Vec<RegionStatus>,
    nodes: Vec<NodeStatus>,
}

pub(super) async fn status(global: &Global) -> Result<()> {
    let api = global.api()?;
    let answers = api.get_from_each::<Status>("/v1/status").await;
    let refusal =
        |answer: &Result<Status>| answer.as_ref().err().filter(|why| code_of(why) == REFUSED).map(in_words);
    let refused = answers.iter().find_map(|(_, answer)| refusal(answer));
    let nodes: Vec<NodeStatus> = answers
        .into_iter()
        .map(|(url, answer)| match answer {
            Ok(status) => NodeStatus { url, status: Some(status), error: None },
            Err(error) => NodeStatus { url, status: None, error: Some(format!("{error:#}")) },
        })
        .collect();
    let reached: Vec<&Status> = nodes.iter().filter_map(|node| node.status.as_ref()).collect();
    let (leader, digests_equal) =
        (agreed_leader(&reached, voters(&reached).unwrap_or(nodes.len())), digests_agree(&reached));
    let regions = by_region(&reached, leader);
    let problem = worst_problem(&reached, leader, &regions).map(|(code, why)| {
        // With a wrong token the nodes are there all the same. The exit code stays the one that scripts know.
        answered(code, refused.filter(|_| reached.is_empty()).unwrap_or_else(|| why.to_owned()))
    });
    let webhooks_equal = have_same_receivers(reached.iter().copied().filter_map(receivers_of));
    let cluster = ClusterStatus { leader, digests_equal, webhooks_equal, regions, nodes };
    global.print(&cluster, human_status).context("printing the status")?;
    problem.map_or(Ok(()), Err)
}

/// Its exit code, and a message.
fn worst_problem(
    reached: &[&Status],
    leader: Option<u64>,
    regions: &[RegionStatus],
) -> Option<(i32, &'static str)> {
    let any = |is_so: fn(&Status) -> bool| reached.iter().any(|status| is_so(status));
    let is_mixed = |status: &Status| status.archive.as_ref().is_some_and(|it| it.mixed.is_some());
    let problems = [
        (reached.is_empty(), UNREACHABLE, "no node answered; are they started (`muster node --config …`)?"),
        (leader.is_none(), UNREACHABLE, "there is no agreed leader: the cluster accepts no changes now"),
        (digests_differ(reached), CHECK_FAILED, "state digests differ"),
        (any(|it| !it.lacking_keys.is_empty()), CHECK_FAILED, "a node lacks keys, and rejects terminals"),
        (any(|it| !runs(it)), CHECK_FAILED, "automation stopped"),
        (regions.iter().any(|region| region.dark), CHECK_FAILED, "a region is dark"),
        (any(is_mixed), CHECK_FAILED, "an archive is mixed"),
    ];
    problems.into_iter().find_map(|(exists, code, why)| exists.then_some((code, why)))
}

/// Whether nothing stops automation, not even for one lot or region.
fn runs(status: &Status) -> bool {
    status.automation.running && !status.breaker.open && status.stopped_parts.is_empty()
}

/// Whether all nodes of one state level have the same digest at the latest fixed index that all of them know. Nodes
/// of different levels are not compared, because they exist only during a rolling upgrade.
fn digests_agree(answered: &[&Status]) -> bool {
    let level = |status: &Status| status.digests.last().map(|at| at.level);
    let levels: BTreeSet<Option<u16>> = answered.iter().map(|status| level(status)).collect();
    let of_level = |wanted| Vec::from_iter(answered.iter().copied().filter(|it| level(it) == wanted));
    !answered.is_empty() && levels.iter().all(|&wanted| level_agrees(&of_level(wanted)))
}

/// Whether two nodes of one level have different digests at one index.
fn digests_differ(answered: &[&Status]) -> bool {
    differ(answered.iter().flat_map(|status| &status.digests))
}

fn differ<'a>(digests: impl Iterator<Item = &'a DigestAt> + Clone) -> bool {
    let all = || digests.clone();
    all().any(|one| {
        all().any(|other| (one.level, one.index) == (other.level, other.index) && one.digest != other.digest)
    })
}

fn have_same_receivers<'a>(receivers_of: impl Iterator<Item = (u32, &'a str)>) -> bool {
    receivers_of.map(|(receivers, _)| receivers).collect::<BTreeSet<_>>().len() <= 1
}

fn level_agrees(nodes: &[&Status]) -> bool {
    let Some((first, others)) = nodes.split_first() else { return true };
    let knows = |status: &&Status, at: &DigestAt| status.digests.iter().any(|other| other.index == at.index);
    let common = first.digests.iter().rev().find(|at| others.iter().all(|status| knows(status, at)));
    let Some(at) = common else { return others.is_empty() };
    others.iter().all(|status| status.digests.contains(at))
}

/// Nodes of earlier versions do not say when a breaker closes.
fn stopped_until(until: Timestamp) -> String {
    if until == Timestamp::ZERO { String::new() } else { format!(" until {until}") }
}

fn human_status(cluster: &ClusterStatus) -> String {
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
    let mut trouble = String::new();
    for node in &cluster.nodes {
        let Some(status) = &node.status else {
            let why = node.error.as_deref().unwrap_or_default();
            trouble.push_str(&format!("{} does not answer: {why}\n", node.url));
            continue;
        };
        let digest = status.digest.map_or_else(
            || "none yet".to_owned(),
            |at| format!("{:.12}@{}", at.digest.to_string(), at.index),
        );
        let clock = match status.clock {
            ClockView::Unjudged => "unjudged".to_owned(),
            ClockView::Agrees => "agrees".to_owned(),
            ClockView::Off { by_millis } => {
                // A positive difference of the others means that this clock is behind.
                let way = if by_millis < 0 { "ahead" } else { "behind" };
                let seconds = Duration::from_secs((by_millis.unsigned_abs() + 500) / 1_000);
                format!("{} {way}", humantime::format_duration(seconds))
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
        trouble.extend(remarks(status).iter().map(|what| format!("{}: {what}\n", status.name)));
    }
    let reached: Vec<&Status> = cluster.nodes.iter().filter_map(|node| node.status.as_ref()).collect();
    let head = match reached.first() {
        Some(status) if status.stamp == Timestamp::ZERO => {
            format!("cluster {}, its log is empty\n", status.cluster)
        }
        Some(status) => format!("cluster {}, log time {}\n", status.cluster, status.stamp),
        None => String::new(),
    };
    let leader = match cluster.leader {
        Some(leader) => format!("leader: node {leader}\n"),
        None => "leader: none agreed on\n".to_owned(),
    };
    let digests = match (cluster.digests_equal, digests_differ(&reached)) {
        (_, true) => "STATE DIGESTS DIFFER\n",
        (false, false) => "the nodes' digests have no index in common yet\n",
        (true, false) => "",
    };
    let webhooks = match cluster.webhooks_equal {
        true => String::new(),
        false => human_receivers(reached.iter().copied().filter_map(receivers_of)),
    };
    let counts = reached.first().copied().map_or_else(String::new, human_counts);
    let regions = human_regions(&cluster.regions);
    let timers: String = misfits(&reached)
        .iter()
        .map(|why| {
            format!("TIMERS DO NOT FIT at {why}; `raft.round_trip_ms` in its node.toml sets all of them\n")
        })
        .collect();
    let rules = human_rules(&reached);
    format!("{head}{leader}{table}{regions}{timers}{digests}{webhooks}{rules}{trouble}{counts}")
}

/// What people must know about one node.
fn remarks(status: &Status) -> Vec<String> {
    let mut remarks = Vec::new();
    for KeyUse { purpose, key, secrets, .. } in &status.lacking_keys {
        remarks.push(format!(
            "its keyring lacks {purpose} key {key}, which encrypts {secrets} secrets: it refuses their terminals; give it \
             the keyring that has the key, and restart it"
));
    }
    if status.nats.as_ref().is_some_and(|nats| !nats.connected) {
        let advice = "is nats-server started? The node's log says why";
        remarks.push(format!("it reaches no NATS server, and so no terminal: {advice}"));
    }
    if let Some(ArchiveView { failure, mixed, earlier_histories }) = &status.archive {
        remarks.extend(mixed.clone());
        remarks.extend(failure.iter().map(|why| format!("its archive is not complete: {why}")));
        let earlier = |folder| format!("the history before a restore is kept in {folder}");
        remarks.extend(earlier_histories.iter().map(earlier));
    }
    remarks.extend(status.automation.why.iter().map(|why| format!("automation stopped: {why}")));
    let reset = "`muster operation reset-breaker --reason …`";
    if status.breaker.tripped {
        remarks.push(format!("automation stopped by a person; {reset} lets it go on"));
    } else if status.breaker.open {
        let BreakerView { restricted, limit, period, until, .. } = status.breaker;
        let until = stopped_until(until);
        let count = format!("it restricted {restricted} devices within {period}, and may {limit}");
        remarks.push(format!(
            "automation stopped at the breaker{until}: {count}; look at `muster flag list`, then {reset}"
        ));
    }
    for PartView { part, restricted, limit, period, until, .. } in &status.stopped_parts {
        let count = format!("it restricted {restricted} devices there within {period}, and may {limit}");
        remarks
            .push(format!("automation stopped at the breaker for {part}{}: {count}", stopped_until(*until)));
    }
    if let steps @ 1.. = status.held_steps {
        remarks.push(format!("{steps} steps wait for the breaker: `muster operation held` shows them"));
    }
    remarks
}

/// Whether an upgrade is under way, and the harmful rules that the node with the newest state names.
fn human_rules(reached: &[&Status]) -> String {
    let upgraded = reached.iter().filter(|status| status.level.is_some());
    let Some(newest) = upgraded.max_by_key(|status| status.applied) else { return String::new() };
    let mut text: String =
        newest.harmful_rules.iter().map(|rule| format!("HARMFUL RULE: {rule}\n")).collect();
    if let Some((level, in_force)) =
        newest.level.zip(newest.level_in_force).filter(|(level, in_force)| level > in_force)
    {
        let older: Vec<&str> = reached
            .iter()
            .filter(|status| status.level < Some(level))
            .map(|status| status.name.as_str())
            .collect();
        let older = if older.is_empty() { String::new() } else { format!("; upgrade {}", older.join(", ")) };
        text.push_str(&format!(
            "the rules of state level {in_force} are in force until every member has level {level}{older}\n"
        ));
    }
    text
}

/// A node's receivers and its name; none from an older node, which does not report them.
fn receivers_of(status: &Status) -> Option<(u32, &str)> {
    Some((status.webhook_receivers?, &status.name))
}

/// Groups nodes with the same receivers.
fn human_receivers<'a>(receivers_of: impl Iterator<Item = (u32, &'a str)>) -> String {
    let mut alike: BTreeMap<u32, Vec<&str>> = BTreeMap::new();
    for (receivers, node) in receivers_of {
        alike.entry(receivers).or_default().push(node);
    }
    let groups: Vec<String> = alike.values().map(|names| names.join(", ")).collect();
    format!(
        "WEBHOOKS DIFFER between {}: after a change of leader other receivers would get the events; give every node the same [[webhooks]]\n",
        groups.join(" and ")
    )
}

fn human_counts(status: &Status) -> String {
    let counts = &status.counts;
    let legitimacy: Vec<_> =
        counts.legitimacy.iter().map(|(state, count)| format!("{count} {state}")).collect();
    let flags: Vec<_> = counts.flags.iter().map(|(kind, count)| format!("{count} {kind}")).collect();
    let of_them = if legitimacy.is_empty() { String::new() } else { format!(" ({})", legitimacy.join(", ")) };
    let silent = match status.silent {
        None | Some(0) => String::new(),
        Some(silent) => {
            format!("silent: {silent}, which missed more than 3 heartbeats: muster device list --silent\n")
        }
    };
    format!(
        "devices: {}{of_them}\n{silent}heartbeats: {}\nopen flags: {}\n",
        counts.burned,
        counts.heartbeats,
        if flags.is_empty() { "none".to_owned() } else { flags.join(", ") }
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digests_differ_at_one_index_of_one_level_and_not_because_none_is_in_common() {
        let at = |level, index, byte| DigestAt { level, index, digest: projector::StateDigest([byte; 32]) };
        assert!(!differ([at(6, 64, 1), at(6, 64, 1), at(6, 128, 2)].iter()));
        assert!(!differ([at(5, 64, 1), at(6, 64, 2)].iter()), "an upgrade is under way");
        assert!(differ([at(6, 64, 1), at(6, 128, 2), at(6, 128, 3)].iter()));
    }

    #[test]
    fn nodes_that_would_tell_other_receivers_are_named_by_whom_they_agree_with() {
        let alike = [(7, "node-1"), (7, "node-2")];
        assert!(have_same_receivers(alike.into_iter()) && have_same_receivers(std::iter::empty()));
        let differing = [(7, "node-1"), (0, "node-2"), (7, "node-3")];
        assert!(!have_same_receivers(differing.into_iter()));
        let said = human_receivers(differing.into_iter());
        assert!(said.starts_with("WEBHOOKS DIFFER between node-2 and node-1, node-3:"), "{said}");
    }
}
