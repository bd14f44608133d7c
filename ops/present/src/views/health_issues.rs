//! The health issues of a whole cluster: those that its nodes report, and those that are visible only by comparing all
//! nodes. `nodes_api::health_issues` has the list.

use super::leader::{agreed_leader, voters};
use super::regions::{RegionStatus, by_region};
use crate::exit_code::code_of;
use anyhow::Result;
use nodes_api::health_issues::{self, Finding, Severity, position};
use nodes_api::{DigestAt, HealthIssueView, Role, Status, endpoints};
use nodes_client::Api;
use nodes_client::exit::{CHECK_FAILED, REFUSED, UNREACHABLE, in_words, refusal_of};
use serde::Serialize;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

/// A health issue, with the nodes that have it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ClusterHealthIssue {
    #[serde(flatten)]
    pub health_issue: HealthIssueView,
    /// The names of those nodes; empty for a health issue of the whole cluster.
    pub nodes: Vec<String>,
}

impl ClusterHealthIssue {
    /// The cause, prefixed with the affected nodes.
    #[must_use]
    pub fn cause(&self) -> String {
        match self.nodes.is_empty() {
            true => self.health_issue.what.clone(),
            false => format!("{}: {}", self.nodes.join(", "), self.health_issue.what),
        }
    }
}

impl From<Finding> for ClusterHealthIssue {
    fn from(finding: Finding) -> Self {
        ClusterHealthIssue { health_issue: finding.into(), nodes: Vec::new() }
    }
}

impl fmt::Display for ClusterHealthIssue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let HealthIssueView { code, severity, next_step, guide, .. } = &self.health_issue;
        write!(f, "{} {code}: {}\n  → {next_step} ({guide})", severity.as_str(), self.cause())
    }
}

/// The exit code of `muster status` with a health issue of this severity.
#[must_use]
pub const fn exit_code(severity: Severity) -> i32 {
    match severity {
        Severity::Warning => 0,
        Severity::Failure => CHECK_FAILED,
        Severity::Outage => UNREACHABLE,
    }
}

/// The responses of all nodes in a context to one status request.
pub struct Survey {
    /// By URL.
    pub answers: Vec<(String, Result<Status>)>,
}

impl Survey {
    /// Leaves out removed nodes, whose state is stale.
    pub async fn of(api: &Api) -> Self {
        let mut survey = Survey { answers: api.get_from_each(endpoints::STATUS).await };
        if let Some(newest) = survey.newest().cloned() {
            survey
                .answers
                .retain(|(_, answer)| !answer.as_ref().is_ok_and(|status| was_removed(status, &newest)));
        }
        survey
    }

    #[must_use]
    pub fn answered(&self) -> Vec<&Status> {
        self.answers.iter().filter_map(|(_, answer)| answer.as_ref().ok()).collect()
    }

    /// The status of the node with the newest state.
    #[must_use]
    pub fn newest(&self) -> Option<&Status> {
        self.answered().into_iter().max_by_key(|status| status.applied)
    }

    /// The leader that a majority of the voters agrees on.
    #[must_use]
    pub fn leader(&self) -> Option<u64> {
        let answered = self.answered();
        agreed_leader(&answered, voters(&answered)?)
    }

    #[must_use]
    pub fn regions(&self) -> Vec<RegionStatus> {
        by_region(&self.answered(), self.leader())
    }

    /// Sorted by severity, worst first. At equal severity, causes come before their effects.
    #[must_use]
    pub fn health_issues(&self) -> Vec<ClusterHealthIssue> {
        let mut found: Vec<ClusterHealthIssue> =
            self.seen_from_outside().into_iter().map(Into::into).collect();
        let (newest, limit) = (self.newest().map(|status| status.node), self.limit_of_unready());
        if newest.is_some() {
            // If any node responds, its status determines how serious another node's absence is.
            found.iter_mut().for_each(|one| one.health_issue.severity = Severity::Warning);
        }
        found.extend(self.between_nodes().into_iter().map(Into::into));
        let has_no_leader = found.iter().any(|one| one.health_issue.code == health_issues::NO_LEADER.code);
        for status in self.answered() {
            for mut health_issue in status.health_issues.clone() {
                let is_said = has_no_leader && health_issue.code == health_issues::NO_LEADER.code;
                if is_said || (health_issue.of_cluster && Some(status.node) != newest) {
                    continue;
                }
                let definition = health_issues::ALL.get(position(&health_issue.code));
                if health_issue.not_ready.is_some() && !definition.is_some_and(|it| it.is_data_loss) {
                    health_issue.severity = health_issue.severity.min(limit);
                }
                let node = (!health_issue.of_cluster).then(|| status.name.clone());
                match found.iter_mut().find(|one| one.health_issue == health_issue) {
                    Some(same) => same.nodes.extend(node),
                    None => {
                        found.push(ClusterHealthIssue { health_issue, nodes: node.into_iter().collect() })
                    }
                }
            }
        }
        if found.iter().any(|one| one.health_issue.code == health_issues::RESTORE_WAITS.code) {
            // Members that were not restored report only the symptoms, so replace those with the cause.
            let effects =
                [&health_issues::NO_LEADER, &health_issues::NO_QUORUM, &health_issues::LOG_STANDS_STILL];
            let worst = found.iter().map(|one| one.health_issue.severity).max().unwrap_or(Severity::Outage);
            found.retain(|one| effects.iter().all(|effect| one.health_issue.code != effect.code));
            let waiting =
                found.iter_mut().filter(|one| one.health_issue.code == health_issues::RESTORE_WAITS.code);
            waiting.for_each(|one| one.health_issue.severity = worst);
        }
        found.sort_by_key(|one| (Reverse(one.health_issue.severity), position(&one.health_issue.code)));
        found
    }

    /// The upper limit on the severity of readiness issues: the severity of the healthiest node.
    fn limit_of_unready(&self) -> Severity {
        let answered = self.answered();
        let worst = |status: &&Status| {
            let unready = status.health_issues.iter().filter(|health_issue| health_issue.not_ready.is_some());
            unready.map(|health_issue| health_issue.severity).max().unwrap_or(Severity::Warning)
        };
        let was_asked = |id| answered.iter().any(|status| status.node == id);
        let mut members = answered.iter().flat_map(|status| &status.members);
        let another_may_serve = members.any(|member| member.reachable && !was_asked(member.id));
        let has_terminals = answered.iter().any(|status| status.counts.burned > 0);
        match answered.iter().map(worst).min() {
            Some(Severity::Outage) if !another_may_serve => Severity::Outage,
            Some(Severity::Failure) if !another_may_serve && has_terminals => Severity::Failure,
            _ => Severity::Warning,
        }
    }

    fn seen_from_outside(&self) -> Vec<Finding> {
        let failed =
            self.answers.iter().filter_map(|(url, answer)| Some(without_answer(url, answer.as_ref().err()?)));
        let unknown = nodes_client::unknown_kinds::left_out().into_values();
        failed.chain(unknown.map(|part| health_issues::PROGRAM_OLDER.because(part))).collect()
    }

    fn between_nodes(&self) -> Vec<Finding> {
        let answered = self.answered();
        let mut found = Vec::from_iter(self.without_leader());
        let is_reported = answered.iter().any(|status| !status.automation.running);
        if !is_reported && differ(answered.iter().flat_map(|status| &status.digests)) {
            found.push(health_issues::STATE_DIFFERS.because("the state digests of the nodes differ"));
        }
        for RegionStatus { region, others_go_on, .. } in self.regions().iter().filter(|region| region.dark) {
            let effect = match others_go_on {
                true => {
                    "the other regions continue, and its terminals buffer their heartbeats until it recovers"
                }
                false => {
                    "the other regions have no quorum, so the cluster accepts no changes until it recovers"
                }
            };
            found.push(
                health_issues::REGION_DARK.because(format!("no node of region {region} answers; {effect}")),
            );
        }
        let groups = self.by_receivers();
        if groups.len() > 1 {
            let what = format!("the webhook receivers differ between {}", groups.join(" and "));
            found.push(health_issues::WEBHOOKS_DIFFER.because(what));
        }
        found.extend(self.without_backup());
        found
    }

    /// One member's backup can rebuild the cluster, and a member that does not respond may have it.
    fn without_backup(&self) -> Option<Finding> {
        let (answered, members) = (self.answered(), &self.newest()?.members);
        let lacks_backup = |id| answered.iter().any(|status| status.node == id && status.backup_missing);
        (!members.is_empty() && members.iter().all(|member| lacks_backup(member.id)))
            .then(|| health_issues::NO_BACKUP.found())
    }

    fn without_leader(&self) -> Option<Finding> {
        let answered = self.answered();
        let voters = voters(&answered).filter(|_| self.leader().is_none())?;
        let count = answered.iter().filter(|status| status.role != Role::Learner).count();
        let sees_a_cluster = |status: &&Status| {
            let reached =
                status.members.iter().filter(|member| member.reachable && super::leader::votes(member));
            status.leader.is_some() && 2 * reached.count() > voters
        };
        Some(match 2 * count <= voters && answered.iter().any(sees_a_cluster) {
            true => health_issues::TOO_FEW_ANSWER.because(format!(
                "only {count} of {voters} voters respond to this client, although the nodes can reach each other"
            )),
            false => {
                health_issues::NO_LEADER.because("the nodes do not agree on a leader: the cluster accepts no changes")
            }
        })
    }

    /// The node names, grouped by their webhook receivers.
    #[must_use]
    pub fn by_receivers(&self) -> Vec<String> {
        let mut alike: BTreeMap<u32, Vec<&str>> = BTreeMap::new();
        for status in self.answered() {
            alike.entry(status.webhook_receivers).or_default().push(&status.name);
        }
        alike.values().map(|names| names.join(", ")).collect()
    }
}

/// A new node has no log yet, and a node of another history knows none of the members.
fn was_removed(node: &Status, newest: &Status) -> bool {
    let is_member = |id| newest.members.iter().any(|member| member.id == id);
    node.last_log.is_some()
        && node.health_issues.iter().all(|issue| issue.code != health_issues::RESTORE_WAITS.code)
        && node.node != newest.node
        && !is_member(node.node)
        && node.members.iter().any(|member| is_member(member.id))
}

/// The TLS library's errors are available only as text.
fn without_answer(url: &str, error: &anyhow::Error) -> Finding {
    let why = in_words(error);
    let says = |words: &[&str]| words.iter().any(|words| why.contains(words));
    let is_refusal = code_of(error) == REFUSED;
    let address = url.trim_start_matches("https://");
    let (health_issue, what) = if says(&["invalid peer certificate"]) {
        (
            &health_issues::API_UNTRUSTED,
            format!("node {address} presents a certificate that this context cannot verify"),
        )
    } else if (is_refusal && refusal_of(error).is_some())
        || says(&["alert: UnknownCA", "Certificate", "DecryptError"])
    {
        (&health_issues::ACCESS_REFUSED, format!("node {address} rejects the credentials of this context"))
    } else if is_refusal || says(&["corrupt message", "unexpected response"]) {
        (&health_issues::NOT_A_NODE, format!("the server at {address} is not the API of a node"))
    } else {
        (&health_issues::NODE_AWAY, format!("node {address} does not answer"))
    };
    health_issue.because(format!("{what}: {why}"))
}

/// Whether two nodes at the same feature level have different digests at the same index.
fn differ<'a>(digests: impl Iterator<Item = &'a DigestAt> + Clone) -> bool {
    let all = || digests.clone();
    all().any(|one| {
        all().any(|other| (one.level, one.index) == (other.level, other.index) && one.digest != other.digest)
    })
}

#[cfg(test)]
mod tests;
