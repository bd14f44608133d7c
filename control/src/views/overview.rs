//! The state of the fleet and its cluster, with problems and what to do about them.

use super::cases;
use super::leader::{agreed_leader, voters};
use super::series::{DAY_MILLIS, HOUR_MILLIS};
use crate::api::Api;
use crate::exit::{UNREACHABLE, refused};
use crate::output::{counted, thousands};
use anyhow::Result;
use events::ids::{ClusterId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::shared::{FlagKind, Legitimacy};
use nodes::api::shapes::{ClockView, NatsView, Role, Status};
use projector::PartView;
use projector::view::{BreakerView, ChartBar, Charts};
use serde::Serialize;
use std::collections::BTreeMap;

/// The least time between two readings for a rate, in milliseconds of log time.
const RATE_OVER_MILLIS_MIN: u64 = 500;

/// What to do when the breaker stopped automation, and holds steps.
const STEPS_WAIT: &str = "look at what waits: `muster operation held`; then `muster operation release` or `drop` it, or let all go on by \
                          `muster operation reset-breaker --reason …`";
/// The same while nothing waits.
const NOTHING_WAITS: &str = "look at what it restricted: `muster case list`; then `muster operation reset-breaker --reason …` lets it go on";

/// Everything that the first screen shows.
#[derive(Clone, Debug, Serialize)]
pub struct Overview {
    pub cluster: ClusterId,
    pub log_time: Timestamp,
    pub applied: LogIndex,
    /// The problems; empty if there are none.
    pub troubles: Vec<Problem>,
    pub devices: u32,
    pub legitimacy: BTreeMap<Legitimacy, u32>,
    pub heartbeats: u64,
    /// Between two readings; of the last minute, if there is only one. None if nothing was counted yet.
    pub heartbeats_per_second: Option<f64>,
    /// Silent devices, by region.
    pub silent: BTreeMap<String, u32>,
    /// Open flags.
    pub flags: BTreeMap<FlagKind, u32>,
    /// Cases that need a person's decision, at most [`cases::COUNTED_MAX`].
    pub undecided: usize,
    pub breaker: BreakerView,
    /// Lots and regions for which the breaker stopped automation.
    pub stopped_parts: Vec<PartView>,
    pub nodes: Vec<NodeState>,
    pub charts: Charts,
}

/// A problem.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Problem {
    pub what: String,
    pub next_step: String,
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
        let (answers, charts, undecided) = tokio::join!(
            self.api.get_from_each::<Status>("/v1/status"),
            self.api.get::<Charts>("/v1/charts"),
            cases::undecided(&self.api)
        );
        let silent_nodes: Vec<(String, String)> = answers
            .iter()
            .filter_map(|(url, answer)| Some((url.clone(), format!("{:#}", answer.as_ref().err()?))))
            .collect();
        let answered: Vec<Status> = answers.into_iter().filter_map(|(_, answer)| answer.ok()).collect();
        let Some(newest) = answered.iter().max_by_key(|status| status.applied) else {
            let why: Vec<_> = silent_nodes.iter().map(|(url, why)| format!("{url}: {why}")).collect();
            return Err(refused(UNREACHABLE, None, format!("no node answers: {}", why.join("; "))));
        };
        self.measure(newest);
        // A node of an earlier version has no charts. The rest can be shown.
        let (charts, undecided) = (charts.unwrap_or_default(), undecided.unwrap_or_default());
        let mut now = now_of(newest, &answered, &silent_nodes, charts, undecided, self.rate);
        if let Some(old) = self.api.old_state() {
            let next_step = "`muster cluster status` shows which nodes reach each other".to_owned();
            now.troubles.insert(0, Problem { what: old.to_string(), next_step });
        }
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
    answered: &[Status],
    silent_nodes: &[(String, String)],
    charts: Charts,
    undecided: usize,
    heartbeats_per_second: Option<f64>,
) -> Overview {
    let counts = &newest.counts;
    Overview {
        cluster: newest.cluster,
        log_time: newest.stamp,
        applied: newest.applied,
        troubles: troubles(newest, answered, silent_nodes, &charts),
        devices: counts.burned,
        legitimacy: counts.legitimacy.clone(),
        heartbeats: counts.heartbeats,
        heartbeats_per_second: heartbeats_per_second.or_else(|| of_one_reading(newest, &charts)),
        silent: charts.silent.clone(),
        flags: counts.flags.clone(),
        undecided,
        breaker: newest.breaker,
        stopped_parts: newest.stopped_parts.clone(),
        nodes: nodes(newest, answered),
        charts,
    }
}

/// All members, from the node with the newest state, with the statuses of those that answered.
fn nodes(newest: &Status, answered: &[Status]) -> Vec<NodeState> {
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

fn troubles(
    newest: &Status,
    answered: &[Status],
    silent_nodes: &[(String, String)],
    charts: &Charts,
) -> Vec<Problem> {
    let mut found = Vec::new();
    let mut say = |what: String, next_step: &str| {
        let trouble = Problem { what, next_step: next_step.to_owned() };
        if !found.contains(&trouble) {
            found.push(trouble);
        }
    };
    if !has_leader(answered) {
        let next_step = match silent_nodes {
            [] => {
                "`muster cluster status` shows whether the timers fit; look at the load of the nodes and their network"
            }
            _ => "start the nodes that are missing; a majority must run",
        };
        say("the nodes agree on no leader: the cluster accepts no changes".to_owned(), next_step);
    }
    for (url, why) in silent_nodes {
        let address = url.trim_start_matches("https://");
        say(format!("node {address} does not answer: {why}"), "check that machine and the node's log");
    }
    for part in crate::unknown_kinds::left_out().into_values() {
        say(part, "upgrade this program, which leaves out what has this kind");
    }
    for status in answered {
        if let Some(why) = &status.automation.why {
            say(
                format!("automation stopped: {why}"),
                "`muster cluster status`, then `muster log verify` on each node",
            );
        }
        let mut peers = status.members.iter().filter(|member| member.id != status.node).peekable();
        if answered.len() > 1
            && peers.peek().is_some()
            && peers.all(|peer| !peer.reachable && peer.why.is_some())
        {
            say(format!("{} is cut off from the other nodes", status.name), "check the network of that node");
        }
        if let ClockView::Off { by_millis } = status.clock {
            say(format!("the clock of {} is off by {by_millis} ms", status.name), "repair its time service");
        }
        if status.archive.as_ref().is_some_and(|archive| archive.mixed.is_some() || archive.failure.is_some())
        {
            say(
                format!("the archive of {} is mixed or not complete", status.name),
                "`muster cluster status` says why",
            );
        }
        if !status.lacking_keys.is_empty() {
            say(
                format!("{} lacks keys and refuses the devices that need them", status.name),
                "give it the complete keyring, and restart it",
            );
        }
        match &status.nats {
            Some(NatsView { refused: Some(why), .. }) => say(
                format!("{} cannot use its NATS server: {why}", status.name),
                "`muster node health` on that machine says what to do",
            ),
            Some(NatsView { connected: false, .. }) => say(
                format!("{} is not connected to NATS", status.name),
                "check the NATS server and the network of that node",
            ),
            Some(_) | None => {}
        }
    }
    let at_the_breaker = if newest.held_steps == 0 { NOTHING_WAITS } else { STEPS_WAIT };
    match newest.breaker {
        BreakerView { tripped: true, .. } => {
            say(
                "a person stopped automation".to_owned(),
                "`muster operation reset-breaker --reason …` lets it go on",
            );
        }
        BreakerView { open: true, restricted, period, .. } => say(
            format!(
                "automation stopped after it restricted {} within {period}{}",
                counted(restricted, "device"),
                held(newest)
            ),
            at_the_breaker,
        ),
        BreakerView { .. } if !newest.stopped_parts.is_empty() => {
            let part = |PartView { part, restricted, period, .. }: &PartView| {
                format!("{part} after it restricted {} there within {period}", counted(*restricted, "device"))
            };
            let parts: Vec<_> = newest.stopped_parts.iter().map(part).collect();
            say(
                format!("automation stopped for {}{}", parts.join(", and for "), held(newest)),
                at_the_breaker,
            );
        }
        BreakerView { .. } => {}
    }
    let unusual = unusually_silent(charts);
    let count: u64 = unusual.values().sum();
    // One in a hundred is normal, because people unplug terminals.
    if count * 100 > u64::from(newest.counts.burned).max(100) {
        let places: Vec<_> = unusual.keys().map(|region| region_name(region)).collect();
        say(
            format!("{} more devices than usual are silent ({})", thousands(count), places.join(", ")),
            "check NATS and the network of these regions; `muster device list --silent` names the devices",
        );
    }
    found
}

fn has_leader(answered: &[Status]) -> bool {
    let answered: Vec<_> = answered.iter().collect();
    voters(&answered).is_some_and(|voters| agreed_leader(&answered, voters).is_some())
}

/// How many steps automation would have taken since it stopped.
fn held(newest: &Status) -> String {
    match newest.held_steps {
        0 => String::new(),
        1 => "; 1 more step waits".to_owned(),
        steps => format!("; {} more steps wait", thousands(steps)),
    }
}

/// The rate that the node measured; a node of an earlier version has only its charts.
fn of_one_reading(status: &Status, charts: &Charts) -> Option<f64> {
    let Some(recent) = status.recent_heartbeats else { return of_the_hour(charts, status.stamp) };
    (recent.within_millis >= RATE_OVER_MILLIS_MIN).then(|| per_second(recent.count, recent.within_millis))
}

/// The mean rate of the present hour, or of the last one if this one has just begun.
fn of_the_hour(charts: &Charts, now: Timestamp) -> Option<f64> {
    let mut hours = charts.hours.iter().rev();
    let present = hours.next()?;
    let count = |hour: &ChartBar| hour.regions.values().map(|region| region.heartbeats).sum();
    match (now.millis_since(present.began), hours.next()) {
        (0..60_000, Some(last)) => Some(per_second(count(last), HOUR_MILLIS)),
        (0, None) => None,
        (millis, _) => Some(per_second(count(present), millis)),
    }
}

/// By region, how many more devices are silent than twice the number of a day ago. In many fleets people switch a large
/// part of the devices off every night.
fn unusually_silent(charts: &Charts) -> BTreeMap<&str, u64> {
    let this_hour = charts.hours.last().map(|hour| hour.began).unwrap_or_default();
    let a_day_ago = charts.hours.iter().find(|hour| this_hour.millis_since(hour.began) == DAY_MILLIS);
    let before =
        |region: &str| a_day_ago.and_then(|hour| hour.regions.get(region)).map_or(0, |then| then.silent);
    let more = charts.silent.iter().map(|(region, &now)| {
        (region.as_str(), u64::from(now).saturating_sub(2 * u64::from(before(region))))
    });
    more.filter(|(_, count)| *count > 0).collect()
}

impl Overview {
    /// How many cases need a decision; none if there are no such cases.
    #[must_use]
    pub fn work(&self) -> Option<String> {
        match self.undecided {
            0 => None,
            1 => Some("1 case needs a decision".to_owned()),
            cases::COUNTED_MAX.. => Some(format!("{} or more cases need a decision", cases::COUNTED_MAX)),
            count => Some(format!("{count} cases need a decision")),
        }
    }
}

/// Terminals of an earlier version have no region.
#[must_use]
pub fn region_name(region: &str) -> &str {
    if region.is_empty() { "no region" } else { region }
}

#[cfg(test)]
mod tests {
    use super::*;
    use projector::view::RegionBar;

    #[test]
    fn devices_that_are_silent_every_night_are_no_problem() {
        let hour = |began: u64, silent: u32| ChartBar {
            began: Timestamp::from_millis(began),
            regions: [("eu".to_owned(), RegionBar { heartbeats: 0, silent })].into(),
            ..ChartBar::default()
        };
        let charts = |silent| Charts {
            hours: vec![hour(0, 400), hour(DAY_MILLIS, 0)],
            days: Vec::new(),
            silent: [("eu".to_owned(), silent), ("us".to_owned(), 3)].into(),
        };
        assert_eq!(unusually_silent(&charts(500)), [("us", 3)].into());
        assert_eq!(unusually_silent(&charts(1_000)), [("eu", 200), ("us", 3)].into());
    }
}
