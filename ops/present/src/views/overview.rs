//! The state of the fleet and its cluster, with problems and what to do about them.

use super::health_issues::{ClusterHealthIssue, Survey};
use super::{authorizers, cases};
use crate::output::{joined, thousands};
use anyhow::Result;
use events::ids::{ClusterId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::shared::Legitimacy;
use nodes_api::health_issues::OLD_STATE;
use nodes_api::{AuthorizerView, RequestMinute, Role, Status, endpoints};
use nodes_client::Api;
use nodes_client::exit::{UNREACHABLE, refused};
use projector::PartView;
use projector::view::{BreakerView, Charts, RuleBreakerView};
use serde::Serialize;
use std::collections::BTreeMap;

/// The minimum time between two readings for computing a rate, in milliseconds of log time.
const RATE_OVER_MILLIS_MIN: u64 = 500;

/// Everything that the first screen shows.
#[derive(Clone, Debug, Serialize)]
pub struct Overview {
    pub cluster: ClusterId,
    pub log_time: Timestamp,
    pub applied: LogIndex,
    /// Health issues, worst first.
    #[serde(rename = "troubles")]
    pub health_issues: Vec<ClusterHealthIssue>,
    pub devices: u32,
    pub legitimacy: BTreeMap<Legitimacy, u32>,
    pub heartbeats: u64,
    /// The throughput between two readings, or over the last minute if there is only one. `None` if nothing has been
    /// counted yet.
    pub heartbeats_per_second: Option<f64>,
    /// Silent devices, by region.
    pub silent: BTreeMap<String, u32>,
    pub flags_by_rule: BTreeMap<String, u32>,
    /// Cases that need an operator's decision.
    pub undecided: usize,
    /// Not all cases were read, so `undecided` is a lower bound.
    pub undecided_is_partial: bool,
    pub breaker: BreakerView,
    /// Lots and regions for which the circuit breaker stopped automation.
    pub stopped_parts: Vec<PartView>,
    /// Rules that are stopped in the whole fleet.
    pub stopped_rules: Vec<RuleBreakerView>,
    pub nodes: Vec<NodeState>,
    pub authorizers: Vec<AuthorizerView>,
    pub recent_requests: Vec<RequestMinute>,
    pub charts: Charts,
}

/// The state of one node.
#[derive(Clone, Debug, Serialize)]
pub struct NodeState {
    pub name: String,
    pub region: String,
    /// None while it does not answer.
    pub role: Option<Role>,
    pub applied: Option<LogIndex>,
    pub version: Option<String>,
}

/// Reads one cluster repeatedly, and remembers the previous reading.
pub struct OverviewReader {
    api: Api,
    last: Option<(Timestamp, u64)>,
    rate: Option<f64>,
}

impl OverviewReader {
    #[must_use]
    pub fn new(api: Api) -> Self {
        OverviewReader { api, last: None, rate: None }
    }

    pub async fn read(&mut self) -> Result<Overview> {
        let (survey, charts, undecided) =
            tokio::join!(Survey::of(&self.api), self.api.get(endpoints::CHARTS), cases::undecided(&self.api));
        let Some(newest) = survey.newest() else {
            return Err(refused(UNREACHABLE, None, joined(survey.health_issues(), "\n")));
        };
        self.measure(newest);
        // A node that serves only its status still has an overview.
        let (charts, undecided) = (charts.unwrap_or_default(), undecided.unwrap_or_default());
        let mut now = now_of(newest, &survey, charts, undecided, self.rate);
        now.health_issues.extend(self.api.old_state().map(|old| OLD_STATE.because(old.to_string()).into()));
        Ok(now)
    }

    fn measure(&mut self, newest: &Status) {
        let now = (newest.stamp, newest.counts.heartbeats);
        match self.last {
            Some((before, counted)) if now.0.millis_since(before) >= RATE_OVER_MILLIS_MIN => {
                self.rate = Some(per_second(now.1.saturating_sub(counted), now.0.millis_since(before)));
                self.last = Some(now);
            }
            Some(_) => {}
            None => self.last = Some(now),
        }
    }
}

#[allow(clippy::cast_precision_loss, reason = "a rate for people")]
fn per_second(count: u64, millis: u64) -> f64 {
    count as f64 * 1000.0 / millis as f64
}

fn now_of(
    newest: &Status,
    survey: &Survey,
    charts: Charts,
    undecided: cases::CaseCount,
    heartbeats_per_second: Option<f64>,
) -> Overview {
    let counts = &newest.counts;
    Overview {
        cluster: newest.cluster,
        log_time: newest.stamp,
        applied: newest.applied,
        health_issues: survey.health_issues(),
        devices: counts.burned,
        legitimacy: counts.legitimacy.clone(),
        heartbeats: counts.heartbeats,
        heartbeats_per_second: heartbeats_per_second.or_else(|| of_one_reading(newest)),
        silent: charts.silent.clone(),
        flags_by_rule: counts.flags_by_rule.clone(),
        undecided: undecided.count,
        undecided_is_partial: undecided.is_partial,
        breaker: newest.breaker,
        stopped_parts: newest.stopped_parts.clone(),
        stopped_rules: newest.stopped_rules.clone(),
        nodes: nodes(newest, &survey.answered()),
        authorizers: authorizers::most_complete(&survey.answered()),
        recent_requests: authorizers::recent_requests(&survey.answered()),
        charts,
    }
}

/// All members, from the node with the newest state, with the statuses of those that answered.
fn nodes(newest: &Status, answered: &[&Status]) -> Vec<NodeState> {
    let members = newest.members.iter().map(|member| {
        let own = answered.iter().find(|status| status.node == member.id);
        NodeState {
            name: member.name.clone(),
            region: member.region.clone(),
            role: own.map(|status| status.role),
            applied: own.map(|status| status.applied).or(member.applied),
            version: own.map(|status| status.version.clone()).or_else(|| member.version.clone()),
        }
    });
    members.collect()
}

/// The rate that the node measured.
fn of_one_reading(status: &Status) -> Option<f64> {
    let recent = status.recent_heartbeats;
    (recent.within_millis >= RATE_OVER_MILLIS_MIN).then(|| per_second(recent.count, recent.within_millis))
}

impl Overview {
    /// A sentence that says how many cases need a decision; `None` if no case does.
    #[must_use]
    pub fn work(&self) -> Option<String> {
        match (self.undecided, self.undecided_is_partial) {
            (0, _) => None,
            (count, true) => Some(format!("{} or more cases need a decision", thousands(count))),
            (1, false) => Some("1 case needs a decision".to_owned()),
            (count, false) => Some(format!("{} cases need a decision", thousands(count))),
        }
    }
}

/// Terminals of an earlier version have no region.
#[must_use]
pub fn region_name(region: &str) -> &str {
    if region.is_empty() { "no region" } else { region }
}
