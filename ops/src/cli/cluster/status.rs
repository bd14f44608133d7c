//! `muster cluster status`: asks every node for its state, and summarises them.

use super::regions::{RegionStatus, by_region, human_regions, misfits};
use crate::cli::Global;
use anyhow::{Context, Result};
use control::exit::{CHECK_FAILED, REFUSED, UNREACHABLE, answered, code_of, in_words};
use control::output::Table;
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
    let verdict = Verdict {
        anybody: !reached.is_empty(),
        leader: leader.is_some(),
        differ: digests_differ(&reached),
        runs: reached.iter().all(|status| runs(status)),
        has_keys: reached.iter().all(|status| status.lacking_keys.is_empty()),
        dark: regions.iter().any(|region| region.dark),
        mixed_archive: reached
            .iter()
            .any(|status| status.archive.as_ref().is_some_and(|it| it.mixed.is_some())),
    };
    let webhooks_equal = have_same_receivers(reached.iter().copied().filter_map(receivers_of));
    let said = ClusterStatus { leader, digests_equal, webhooks_equal, regions, nodes };
    global.format().print(&said, human_status).context("printing the status")?;
    let Some((code, why)) = verdict.trouble() else { return Ok(()) };
    // With a wrong token the nodes are there all the same. The exit code stays the one that scripts know.
    Err(answered(code, refused.filter(|_| !verdict.anybody).unwrap_or_else(|| why.to_owned())))
}

/// Whether nothing stops automation, not even for one lot or region.
fn runs(status: &Status) -> bool {
    status.automation.running && !status.breaker.open && status.stopped_parts.is_empty()
}

/// The facts that determine the exit code.
#[derive(Clone, Copy)]
struct Verdict {
    anybody: bool,
    leader: bool,
    differ: bool,
    /// Automation runs at all nodes that answered.
    runs: bool,
    /// All nodes that answered have the keys of all the cluster's secrets.
    has_keys: bool,
    /// A region of which no node answers.
    dark: bool,
    /// A node's archive has segments of two histories.
    mixed_archive: bool,
}

impl Verdict {
    /// The exit code of the worst problem, and a message.
    fn trouble(self) -> Option<(i32, &'static str)> {
        match self {
            Verdict { anybody: false, .. } => {
                Some((UNREACHABLE, "no node answered; are they started (`muster node --config …`)?"))
            }
            Verdict { leader: false, .. } => {
                Some((UNREACHABLE, "there is no agreed leader: the cluster accepts no changes now"))
            }
            Verdict { differ: true, .. } => Some((CHECK_FAILED, "state digests differ")),
            Verdict { has_keys: false, .. } => {
                Some((CHECK_FAILED, "a node lacks keys, and rejects terminals"))
            }
            Verdict { runs: false, .. } => Some((CHECK_FAILED, "automation stopped")),
            Verdict { dark: true, .. } => Some((CHECK_FAILED, "a region is dark")),
            Verdict { mixed_archive: true, .. } => Some((CHECK_FAILED, "an archive is mixed")),
            Verdict {
                anybody: true,
                leader: true,
                differ: false,
                runs: true,
                has_keys: true,
                dark: false,
                mixed_archive: false,
            } => None,
        }
    }
}

/// Whether all nodes of one state level have the same digest at the latest fixed index that all of them know. Nodes
/// of different levels are not compared, because they exist only during a rolling upgrade.
fn digests_agree(answered: &[&Status]) -> bool {
    let level = |status: &Status| status.digests.last().map(|at| at.level);
    let levels: BTreeSet<Option<u16>> = answered.iter().map(|status| level(status)).collect();
    let of_level = |wanted| answered.iter().copied().filter(move |status| level(status) == wanted).collect();
    !answered.is_empty()
        && levels.iter().all(|&wanted| {
            let nodes: Vec<&Status> = of_level(wanted);
            level_agrees(&nodes)
        })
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

fn human_status(said: &ClusterStatus) -> String {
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
    for node in &said.nodes {
        let Some(status) = &node.status else {
            trouble.push_str(&format!(
                "{} does not answer: {}\n",
                node.url,
                node.error.as_deref().unwrap_or("")
            ));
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
        let runs = runs(status);
        let automation = if runs { "running" } else { "stopped" };
        table.row([
            format!("{} ({})", status.name, status.region),
            format!("{:?}", status.role).to_lowercase(),
            status.term.to_string(),
            status.committed.map_or_else(|| "-".to_owned(), |index| index.to_string()),
            status.applied.to_string(),
            digest,
            clock,
            automation.to_owned(),
            status.version.clone(),
        ]);
        for KeyUse { purpose, key, secrets, .. } in &status.lacking_keys {
            trouble.push_str(&format!(
                "{}: its keyring lacks {purpose} key {key}, which encrypts {secrets} secrets: it refuses their terminals; give it \
                 the keyring that has the key, and restart it\n",
                status.name
            ));
        }
        if status.nats.as_ref().is_some_and(|nats| !nats.connected) {
            trouble.push_str(&format!(
                "{}: it reaches no NATS server, and so no terminal: is nats-server started? The node's log says why\n",
                status.name
            ));
        }
        if let Some(ArchiveView { failure, mixed, earlier_histories }) = &status.archive {
            let failure = failure.iter().map(|why| format!("its archive is not complete: {why}"));
            let earlier =
                earlier_histories.iter().map(|it| format!("the history before a restore is kept in {it}"));
            for what in mixed.iter().cloned().chain(failure).chain(earlier) {
                trouble.push_str(&format!("{}: {what}\n", status.name));
            }
        }
        if let Some(why) = &status.automation.why {
            trouble.push_str(&format!("{}: automation stopped: {why}\n", status.name));
        }
        if status.breaker.tripped {
            trouble.push_str(&format!(
                "{}: automation stopped by a person; `muster operation reset-breaker --reason …` lets it go on\n",
                status.name
            ));
        } else if status.breaker.open {
            let BreakerView { restricted, limit, period, until, .. } = status.breaker;
            trouble.push_str(&format!(
                "{}: automation stopped at the breaker{}: it restricted {restricted} devices within {period}, and may \
                 {limit}; look at `muster flag list`, then `muster operation reset-breaker --reason …`\n",
                status.name,
                stopped_until(until)
            ));
        }
        for PartView { part, restricted, limit, period, until, .. } in &status.stopped_parts {
            trouble.push_str(&format!(
                "{}: automation stopped at the breaker for {part}{}: it restricted {restricted} devices there within {period}, \
                 and may {limit}\n",
                status.name,
                stopped_until(*until)
            ));
        }
        if status.held_steps > 0 {
            trouble.push_str(&format!(
                "{}: {} steps wait for the breaker: `muster operation held` shows them\n",
                status.name, status.held_steps
            ));
        }
    }
    let head = match said.nodes.iter().find_map(|node| node.status.as_ref()) {
        Some(status) if status.stamp == Timestamp::ZERO => {
            format!("cluster {}, its log is empty\n", status.cluster)
        }
        Some(status) => format!("cluster {}, log time {}\n", status.cluster, status.stamp),
        None => String::new(),
    };
    let leader = match said.leader {
        Some(leader) => format!("leader: node {leader}\n"),
        None => "leader: none agreed on\n".to_owned(),
    };
    let reached: Vec<&Status> = said.nodes.iter().filter_map(|node| node.status.as_ref()).collect();
    let digests = match (said.digests_equal, digests_differ(&reached)) {
        (_, true) => "STATE DIGESTS DIFFER\n",
        (false, false) => "the nodes' digests have no index in common yet\n",
        (true, false) => "",
    };
    let webhooks = match said.webhooks_equal {
        true => String::new(),
        false => human_receivers(
            said.nodes.iter().filter_map(|node| node.status.as_ref()).filter_map(receivers_of),
        ),
    };
    let counts =
        said.nodes.iter().find_map(|node| node.status.as_ref()).map_or_else(String::new, human_counts);
    let regions = human_regions(&said.regions);
    let timers: String = misfits(&reached)
        .iter()
        .map(|why| {
            format!("TIMERS DO NOT FIT at {why}; `raft.round_trip_ms` in its node.toml sets all of them\n")
        })
        .collect();
    let rules = human_rules(&reached);
    format!("{head}{leader}{table}{regions}{timers}{digests}{webhooks}{rules}{trouble}{counts}")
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
    fn the_exit_code_tells_a_cluster_that_cannot_decide_from_one_that_must_be_looked_at() {
        let well = Verdict {
            anybody: true,
            leader: true,
            differ: false,
            runs: true,
            has_keys: true,
            dark: false,
            mixed_archive: false,
        };
        let code = |verdict: Verdict| verdict.trouble().map(|(code, _)| code);
        assert_eq!(code(well), None);
        assert_eq!(code(Verdict { differ: true, ..well }), Some(CHECK_FAILED));
        assert_eq!(code(Verdict { runs: false, ..well }), Some(CHECK_FAILED));
        assert_eq!(code(Verdict { has_keys: false, ..well }), Some(CHECK_FAILED));
        assert_eq!(code(Verdict { dark: true, ..well }), Some(CHECK_FAILED));
        assert_eq!(code(Verdict { mixed_archive: true, ..well }), Some(CHECK_FAILED));
        assert_eq!(code(Verdict { leader: false, runs: false, ..well }), Some(UNREACHABLE));
        assert_eq!(code(Verdict { anybody: false, leader: false, ..well }), Some(UNREACHABLE));
    }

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
