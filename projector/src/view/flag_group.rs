//! Flag groups: everything of one rule that awaits a decision, so that an operator can settle it at once.
//!
//! A group has the rule's undecided flags with their cases and held steps. It also has the flags that other rules raised
//! on the same subjects from the same signal, because those describe the same behavior. Rules without `raises` are never
//! combined, because one signal, such as a license change, covers unrelated behavior.

use crate::apply::decide::POLICY;
use crate::apply::projector::Projector;
use crate::apply::working_state::WorkingState;
use crate::state::flag::Flag;
use crate::state::license::License;
use crate::vocabulary::subject::FlagSubject;
use events::case_number::CaseNumber;
use events::ids::{FlagId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::policy::Decision;
use events::vocabulary::{CaseDecided, Event, FlagCleared, FlagConfirmed, HeldStepAllowed};
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// A stable rule with more undecided flags than this is listed as a group, even if its breakers are closed.
const UNGROUPED_MAX: usize = 50;
const EXAMPLES_MAX: usize = 3;

/// The undecided flags, cases and held steps of one rule, and of other rules that count the same signal of the same
/// subjects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct FlagGroup {
    /// A rule, or the kind of flag that a protocol check raises.
    pub rule: String,
    /// The rule's own `title`; null if it has none.
    #[serde(default)]
    pub title: Option<String>,
    /// A circuit breaker of the rule is open.
    pub stopped: bool,
    /// The number of flags, by the rule that raised them.
    pub flags: BTreeMap<String, u32>,
    /// The number of flagged devices, sources and other subjects.
    pub subjects: u32,
    /// Those of them that have a license, or that a device with a license uses.
    pub licensed: u32,
    /// The number of open cases.
    pub cases: u32,
    /// The number of held steps.
    pub held: u32,
    /// When the latest flag was raised.
    pub latest: Timestamp,
    /// The rule's latest flags.
    pub examples: Vec<FlagId>,
    /// Cases that are left out, because reversing them would also undo something else: a proven or confirmed flag,
    /// another case, or an operator's restriction or suspension.
    pub separate_cases: Vec<CaseNumber>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct FlagGroups {
    /// The log index at which the groups were read.
    pub through: LogIndex,
    pub groups: Vec<FlagGroup>,
    /// The number of open flags that are in none of these groups, by rule.
    pub other_flags: BTreeMap<String, u32>,
}

/// Flags by their number.
type Flags<'a> = BTreeMap<u32, &'a Flag>;

impl WorkingState {
    fn has_open_case(&self, at: u32) -> bool {
        self.case_of_flag(at).is_some_and(|(_, case)| case.is_open())
    }

    /// The flag's case, if it is in force and undecided.
    fn case_to_decide(&self, at: u32) -> Option<u32> {
        let (number, case) = self.case_of_flag(at)?;
        (case.is_open() && case.step.is_some() && case.decided.is_none()).then_some(number)
    }

    fn awaits_decision(&self, at: u32, flag: &Flag) -> bool {
        let is_active = flag.cleared.is_none() || self.has_open_case(at);
        is_active && flag.confirmed.is_none() && self.decided(at).is_none()
            || self.held_for(at, None).is_some()
    }

    fn undecided_flags(&self) -> Flags<'_> {
        let of_cases = self.cases.iter().filter(|case| case.is_open()).map(|case| case.flag);
        let all = self.index.open_flags.values().copied().chain(of_cases);
        all.filter_map(|at| Some((at, self.flags.get(at)?)))
            .filter(|(at, flag)| self.awaits_decision(*at, flag))
            .collect()
    }

    fn flags_on(&self, subject: &FlagSubject) -> impl Iterator<Item = (u32, &Flag)> {
        self.index
            .flags_of
            .get(subject)
            .into_iter()
            .flatten()
            .filter_map(|at| Some((*at, self.flags.get(*at)?)))
    }

    /// Whether the rule raised this flag or, by log index `through`, one about the same behavior.
    fn belongs_to_rule(&self, flag: &Flag, rule: &str, through: LogIndex) -> bool {
        let is_same_behavior = |(_, own): (u32, &Flag)| {
            let found = own.found.as_ref().zip(flag.found.as_ref());
            own.breaker_name() == rule
                && own.raised <= through
                && own.class().rule.or(flag.class().rule).is_none()
                && found.is_some_and(|(own, other)| !own.signal.is_empty() && own.signal == other.signal)
                // A step closes its flag when it ends, and leaves the other flags open.
                && own.cleared.as_ref().is_none_or(|cleared| cleared.by == POLICY && cleared.index >= flag.raised)
        };
        flag.raised <= through
            && (flag.breaker_name() == rule || self.flags_on(&flag.subject).any(is_same_behavior))
    }

    /// The flag's case, if reversing it would undo more than the rule did. A reversal reinstates the whole device.
    fn separate_case(&self, at: u32, flag: &Flag, rule: &str) -> Option<CaseNumber> {
        let case = self.case_to_decide(at)?;
        let is_other_reason = |(other_at, other): (u32, &Flag)| {
            let is_certain = other.cleared.is_none() && (other.found.is_none() || other.confirmed.is_some());
            let is_member =
                self.awaits_decision(other_at, other) && self.belongs_to_rule(other, rule, LogIndex::MAX);
            (is_certain || self.has_open_case(other_at))
                && !is_member
                && !self.outlasts_reinstatement(other_at)
        };
        let is_automated =
            |order| self.operations.get(order).is_some_and(|order| matches!(order.cause, Cause::Flag(_)));
        let is_by_operator = |handle| {
            let incidents = &self.record(handle).incidents;
            let is_suspended = self.license_at(handle).is_some_and(License::is_withheld);
            !incidents.bound_by.is_none_or(is_automated)
                || is_suspended && !incidents.license_held_by.is_some_and(is_automated)
        };
        let is_separate = self.flags_on(&flag.subject).any(is_other_reason)
            || self.handle_of_subject(&flag.subject).is_some_and(is_by_operator);
        is_separate.then(|| CaseNumber::of(case))
    }

    fn rule_is_stopped(&self, rule: &str) -> bool {
        self.reactions.rules.get(rule).is_some_and(|breakers| breakers.any_is_open())
    }

    fn flag_group<'a>(&self, undecided: &Flags<'a>, rule: &str, through: LogIndex) -> (FlagGroup, Flags<'a>) {
        let mut group =
            FlagGroup { rule: rule.to_owned(), stopped: self.rule_is_stopped(rule), ..FlagGroup::default() };
        group.title = self.index.rules.as_ref().and_then(|rules| rules.get(rule)?.title.clone());
        let mut members = Flags::new();
        for (&at, &flag) in
            undecided.iter().rev().filter(|(_, flag)| self.belongs_to_rule(flag, rule, through))
        {
            if let Some(case) = self.separate_case(at, flag, rule) {
                group.separate_cases.push(case);
                continue;
            }
            *group.flags.entry(flag.breaker_name().to_owned()).or_default() += 1;
            group.cases += u32::from(self.has_open_case(at));
            group.held += u32::from(self.held_for(at, None).is_some());
            group.latest = group.latest.max(flag.raised_at);
            if group.examples.len() < EXAMPLES_MAX && flag.breaker_name() == rule {
                group.examples.push(flag.id);
            }
            members.insert(at, flag);
        }
        let subjects: BTreeSet<_> = members.values().map(|flag| &flag.subject).collect();
        group.subjects = u32::try_from(subjects.len()).unwrap_or(u32::MAX);
        group.licensed =
            u32::try_from(self.with_customers(&Vec::from_iter(subjects)).len()).unwrap_or(u32::MAX);
        (group, members)
    }

    /// The rule that most needs a group for these flags.
    fn next_grouped_rule<'a>(&self, flags: &Flags<'a>, only_stopped: bool) -> Option<&'a str> {
        let mut counts = BTreeMap::<&str, usize>::new();
        for flag in flags.values() {
            *counts.entry(flag.breaker_name()).or_default() +=
                usize::from(flag.found.is_some() && !flag.reports_only());
        }
        let rules = counts.into_iter().map(|(rule, count)| (self.rule_is_stopped(rule), count, rule));
        let rules =
            rules.filter(|(is_stopped, count, _)| *is_stopped || !only_stopped && *count > UNGROUPED_MAX);
        rules.max().map(|(.., rule)| rule)
    }

    fn decision_events(
        &self,
        at: u32,
        flag: FlagId,
        decision: Decision,
        by: &str,
        reason: &str,
    ) -> Vec<Event> {
        let decided = self
            .case_to_decide(at)
            .map(|case| CaseDecided { case, decision, by: by.to_owned(), reason: reason.to_owned() }.into());
        let confirmed = || FlagConfirmed { flag, by: by.to_owned(), reason: reason.to_owned() }.into();
        let cleared = || FlagCleared { flag, by: by.to_owned(), reason: reason.to_owned() }.into();
        if decision == Decision::Reversed {
            return vec![decided.unwrap_or_else(cleared)];
        }
        let mut events = vec![decided.unwrap_or_else(confirmed)];
        if self.held_for(at, None).is_some() {
            events.push(
                HeldStepAllowed { flag, policy: None, by: by.to_owned(), reason: reason.to_owned() }.into(),
            );
        } else if self.only_notifies(at) {
            // No step would ever close it.
            events.push(cleared());
        }
        events
    }
}

impl Projector {
    /// The group of `rule`. Without one, the groups of rules that a circuit breaker has stopped and, unless
    /// `only_stopped` is set, of rules with many flags.
    #[must_use]
    pub fn flag_groups(&self, rule: Option<&str>, only_stopped: bool) -> FlagGroups {
        let state = &self.state;
        let mut found = FlagGroups {
            through: state.applied,
            groups: Vec::new(),
            other_flags: state.index.open_flags_by_rule.clone(),
        };
        if rule.is_none() && (!state.has_rule_breakers() || only_stopped && !state.is_stopped()) {
            return found;
        }
        let undecided = state.undecided_flags();
        let mut rest = undecided.clone();
        let mut next = rule.or_else(|| state.next_grouped_rule(&rest, only_stopped));
        while let Some(name) = next {
            let (group, members) = state.flag_group(&undecided, name, found.through);
            for flag in members.keys().filter_map(|at| rest.remove(at)).filter(|flag| flag.cleared.is_none())
            {
                found
                    .other_flags
                    .entry(flag.rule().to_owned())
                    .and_modify(|count| *count = count.saturating_sub(1));
            }
            rest.retain(|_, flag| flag.breaker_name() != name);
            found.groups.extend((rule.is_some() || !members.is_empty()).then_some(group));
            next = state.next_grouped_rule(&rest, only_stopped).filter(|_| rule.is_none());
        }
        found
    }

    /// Whether a flag is in the group of one of these rules, which are separated by commas.
    #[must_use]
    pub fn is_in_flag_groups(&self, flag: &FlagId, rules: Option<&str>) -> bool {
        let state = &self.state;
        let Some(rules) = rules else { return false };
        let Some((at, flag)) = state.index.flags.get(flag).and_then(|at| Some((*at, state.flags.get(*at)?)))
        else {
            return false;
        };
        let is_member = |rule| {
            state.belongs_to_rule(flag, rule, LogIndex::MAX) && state.separate_case(at, flag, rule).is_none()
        };
        state.awaits_decision(at, flag) && rules.split(',').any(is_member)
    }

    /// A rule's group without the flags raised after `through`, and for each subject the events that decide it. Subjects
    /// with a held step come first.
    #[must_use]
    pub fn flag_group_decision(
        &self,
        rule: &str,
        through: LogIndex,
        decision: Decision,
        by: &str,
        reason: &str,
    ) -> (FlagGroup, Vec<Vec<Event>>) {
        let (group, members) = self.state.flag_group(&self.state.undecided_flags(), rule, through);
        let mut by_subject = BTreeMap::<&FlagSubject, (bool, Vec<Event>)>::new();
        for (at, flag) in members {
            let (is_held, events) = by_subject.entry(&flag.subject).or_default();
            *is_held |= self.state.held_for(at, None).is_some();
            events.extend(self.state.decision_events(at, flag.id, decision, by, reason));
        }
        let mut subjects: Vec<_> = by_subject.into_values().collect();
        subjects.sort_by_key(|(is_held, _)| Reverse(*is_held));
        (group, subjects.into_iter().map(|(_, events)| events).collect())
    }
}
