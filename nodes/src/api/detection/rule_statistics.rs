//! Flag statistics for each rule and for each kind of detection that the protocol proves: the number of flags, the
//! licensed devices affected, and how often operators confirmed them.

use events::case_notice::reason;
use events::ids::DeviceId;
use events::time::{DAY_MILLIS, Timestamp};
use events::vocabulary::shared::FlagKind;
use nodes_api::{RuleStanding, RulesInForce};
use projector::policy::PROVEN;
use projector::rule::{AvailableFacts, Rule, RuleSet, Status, default_summary, default_title};
use projector::{Flag, Projector};
use std::collections::{BTreeMap, BTreeSet};

/// Flags are counted over this window, however often the rule set changed during it.
const COUNTED_MILLIS: u64 = 30 * DAY_MILLIS;
/// The name of the built-in response to a clone, before policies are first adopted. No policy can have this name.
const BUILT_IN: &str = "built in";

/// What raised a flag.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Origin<'a> {
    /// A rule's name and version.
    Rule(&'a str, u32),
    Protocol(FlagKind),
}

impl<'a> Origin<'a> {
    fn of(flag: &'a Flag) -> Self {
        match &flag.found {
            Some(found) => Origin::Rule(&found.rule, found.version),
            None => Origin::Protocol(flag.kind),
        }
    }
}

/// The outcomes of the flags from one origin.
#[derive(Default)]
struct Tally {
    raised: u32,
    open: u32,
    cleared: u32,
    confirmed: u32,
    last: Option<Timestamp>,
    /// The devices named by open flags.
    devices: BTreeSet<DeviceId>,
}

impl Tally {
    /// Counts a flag. `is_right` is the result of its review, if any.
    fn take(&mut self, flag: &Flag, is_right: Option<bool>) {
        self.raised += 1;
        self.last = self.last.max(Some(flag.raised_at));
        self.confirmed += u32::from(is_right == Some(true));
        self.cleared += u32::from(is_right == Some(false));
        if flag.cleared.is_none() {
            self.open += 1;
            self.devices.extend(flag.devices());
        }
    }
}

/// The tallies of one state.
struct RuleStatistics<'a> {
    projector: &'a Projector,
    available: &'a AvailableFacts,
    tallies: BTreeMap<Origin<'a>, Tally>,
}

pub(in crate::api) fn standings(projector: &Projector, available: &AvailableFacts) -> RulesInForce {
    let mut standings = RuleStatistics { projector, available, tallies: BTreeMap::new() };
    let (adopted, now) = (projector.adoption(), projector.stamp());
    let mut since = adopted.as_ref().map_or(now, |adopted| adopted.at);
    for flag in projector.flags().filter(|flag| now.millis_since(flag.raised_at) < COUNTED_MILLIS) {
        if flag.found.is_some() {
            since = since.min(flag.raised_at);
        }
        standings.tallies.entry(Origin::of(flag)).or_default().take(flag, projector.is_right(flag));
    }
    // Protocol detections have run since the cluster was created. The first flag gives a lower bound on its age.
    let began = projector.flags().next().map_or(now, |flag| flag.raised_at);
    // Before rules were first adopted, the built-in rules raised other kinds too.
    let mut proven: BTreeSet<FlagKind> = PROVEN.into();
    proven.extend(standings.tallies.keys().filter_map(|origin| match origin {
        Origin::Protocol(kind) => Some(*kind),
        Origin::Rule(..) => None,
    }));
    let rules = projector.rules().into_iter().flat_map(RuleSet::iter);
    RulesInForce {
        rules: rules.map(|rule| standings.of_rule(rule, since)).collect(),
        proven: proven.into_iter().map(|kind| standings.of_proof(kind, began)).collect(),
        adopted,
        allowed: projector.allowances().collect(),
    }
}

impl RuleStatistics<'_> {
    fn of_rule(&self, rule: &Rule, since: Timestamp) -> RuleStanding {
        RuleStanding {
            name: rule.name.clone(),
            title: rule.shown_title(),
            summary: rule.shown_summary(),
            version: rule.version,
            status: rule.status,
            raises: rule.raises,
            says: rule.says.clone(),
            answered_by: self.projector.policies_for(rule),
            memory: self.projector.rule_memory(&rule.name),
            missing_facts: rule.unavailable_facts(self.available).iter().map(ToString::to_string).collect(),
            ..self.of(Origin::Rule(&rule.name, rule.version), since)
        }
    }

    fn of_proof(&self, kind: FlagKind, since: Timestamp) -> RuleStanding {
        let is_restricted = kind == FlagKind::Clone && self.projector.policies().is_none();
        RuleStanding {
            name: kind.to_string(),
            title: default_title(kind.as_str()),
            summary: default_summary(kind.as_str()).unwrap_or_default().to_owned(),
            raises: kind,
            says: reason(kind).to_owned(),
            answered_by: match is_restricted {
                true => vec![BUILT_IN.to_owned()],
                false => self.projector.policies_for_proof(kind),
            },
            ..self.of(Origin::Protocol(kind), since)
        }
    }

    /// Fills in the counts; the caller fills in the rest.
    fn of(&self, origin: Origin<'_>, since: Timestamp) -> RuleStanding {
        let none = Tally::default();
        let tally = self.tallies.get(&origin).unwrap_or(&none);
        let judged = tally.confirmed + tally.cleared;
        let since_then = self.projector.stamp().millis_since(since).min(COUNTED_MILLIS);
        let days = (since_then as f64 / DAY_MILLIS as f64).max(1.0);
        let pays = |device: &&DeviceId| {
            let view = self.projector.slot_of(device).and_then(|slot| self.projector.device(slot));
            view.is_some_and(|device| device.has_customer())
        };
        RuleStanding {
            name: String::new(),
            title: String::new(),
            summary: String::new(),
            version: 1,
            status: Status::Stable,
            raises: FlagKind::Clone,
            says: String::new(),
            raised: tally.raised,
            raised_per_day: f64::from(tally.raised) / days,
            last: tally.last,
            open: tally.open,
            devices: u32::try_from(tally.devices.len()).unwrap_or(u32::MAX),
            licensed: u32::try_from(tally.devices.iter().filter(pays).count()).unwrap_or(u32::MAX),
            confirmed: tally.confirmed,
            cleared: tally.cleared,
            answered_by: Vec::new(),
            memory: Default::default(),
            missing_facts: Vec::new(),
            precision: (judged > 0).then(|| f64::from(tally.confirmed) / f64::from(judged)),
        }
    }
}
