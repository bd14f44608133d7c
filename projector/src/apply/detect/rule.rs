//! Applies the rules in force to the signals of an entry, in the same way live, in replays and in tests.

use super::legacy;
use crate::apply::detect::trial::DeviceFacts;
use crate::apply::step::Step;
use crate::rules::rule::limits::DISTINCT_MAX;
use crate::rules::rule::{Rule, Status};
use crate::rules::signal::{Field, Signal};
use crate::state::counts::Counted;
use crate::state::flag::{Participant, RuleMatch};
use crate::state::observations::{OBSERVATIONS_KEPT, Observation, keep_latest};
use crate::vocabulary::FlagClass;
use crate::vocabulary::subject::FlagSubject;
use std::collections::BTreeMap;

impl Step<'_> {
    /// Flags raised here are signals too. Rules never depend on themselves, so the loop terminates.
    pub(crate) fn judge_signals(&mut self) {
        let has_work = !self.signals.is_empty() || !self.state.detection.awaited.is_empty();
        let Some(set) = self.state.index.rules.clone().filter(|_| has_work) else { return };
        self.pass_awaited(&set);
        let mut judged = Vec::new();
        while !self.signals.is_empty() {
            let mut signals = std::mem::take(&mut self.signals);
            let mut listeners = BTreeMap::new();
            for signal in &signals {
                listeners.entry(signal.kind).or_insert_with(|| Vec::from_iter(set.listening_to(signal.kind)));
            }
            if let Some(trial) = &mut self.state.trial {
                signals.iter_mut().for_each(|signal| trial.fill_lot(signal));
                signals.iter().for_each(|signal| trial.note_missing_facts(&listeners[&signal.kind], signal));
            }
            for signal in &signals {
                let rules = &listeners[&signal.kind];
                if rules.is_empty() || self.is_allowed(signal) {
                    continue;
                }
                for rule in rules.iter().filter(|rule| rule.is_about(signal)) {
                    if let Some(counted) = self.counted(rule, signal) {
                        self.count_in_order(rule, signal, counted);
                    }
                }
            }
            // Done last, so that the order of signals within an entry does not matter.
            for signal in &signals {
                listeners[&signal.kind].iter().for_each(|rule| self.note_other_signal(rule, signal));
            }
            judged.extend(signals);
        }
        self.signals = judged;
    }

    fn is_allowed(&self, signal: &Signal) -> bool {
        let allowed = &self.state.detection.allowed;
        let names =
            |field: &Field| signal.subject(*field).is_some_and(|subject| allowed.contains_key(&subject));
        !allowed.is_empty() && Field::ALL.iter().any(names)
    }

    /// The parts of a signal that the rule counts, or `None` if its group or its distinct value is unknown.
    fn counted(&mut self, rule: &Rule, signal: &Signal) -> Option<Counted> {
        let group = signal.subject(rule.group_by)?;
        if let Some(trial) = &mut self.state.trial {
            trial.licensed.extend(signal.device.filter(|_| signal.licensed));
            trial.sizes = signal.sizes;
        }
        let distinct = match rule.distinct {
            Some(field) => Some(rule.value(signal, field)?),
            None => None,
        };
        let others = [Field::Device, Field::Source].into_iter().filter(|field| *field != rule.group_by);
        let with = others.filter_map(|field| signal.value(field)).next();
        let (active, count) = (signal.sizes.of(rule.group_by), signal.count);
        Some(Counted { group, active, count, distinct, with, index: self.index, earlier: None })
    }

    /// A back-test learns about devices only from their signals.
    pub(super) fn learn_on_trial(&mut self, signal: &Signal) {
        if let (true, Some(known)) = (self.state.trial.is_some(), DeviceFacts::from_signal(signal)) {
            self.learn_device(&known);
        }
    }

    /// `signal` is `None` if the signal occurred in an earlier entry.
    pub(super) fn count(&mut self, rule: &Rule, counted: Counted, signal: Option<&Signal>) {
        let slots_max = self.state.slots_max(rule);
        let observation = signal
            .filter(|_| !legacy::stores_no_observations(self.state) && Observation::is_kept_by(rule))
            .map(|signal| Observation::of(rule, signal, self.index, self.now));
        let groups = self.state.stored.detection.counts.entry(rule.name.clone()).or_default();
        let overflow = groups.pour(rule, &counted, observation, slots_max, self.now);
        let Counted { group, active, count, earlier, .. } = counted;
        if let Some(trial) = &mut self.state.trial {
            let held =
                overflow.as_ref().map_or_else(|| groups.held(&group, self.now, rule), |over| over.count);
            trial.tally(rule).count(count, held, &group);
        }
        let Some(overflow) = overflow else { return };
        let is_on_trial = rule.status == Status::Experimental;
        let open = self.state.open_flag(rule.flag_class(), &group);
        // A flag that is full, or that another rule raised, does not list later participants. In that case only the
        // last participant counts as new.
        let names_all = open
            .and_then(|open| open.found.as_deref())
            .is_some_and(|found| found.rule == rule.name && found.members.len() < DISTINCT_MAX as usize);
        // An open flag keeps its details, unless it was experimental until now.
        let keeps = open.is_some_and(|open| is_on_trial || !open.reports_only());
        let is_last_enough = keeps && !names_all && rule.distinct.is_some();
        let skipped = if is_last_enough { overflow.members.len().saturating_sub(1) } else { 0 };
        let members = overflow.members.iter().skip(skipped);
        let members: Vec<_> =
            members.map(|(value, index)| Participant { who: value.to_string(), index: *index }).collect();
        let (count, more) = match open {
            None => (overflow.count, Vec::new()),
            Some(open) if rule.distinct.is_some() => {
                let perhaps_new = if names_all { members.len() } else { members.len().min(1) };
                let new = open.not_named(&members[members.len() - perhaps_new..]);
                (new.len() as u64, if names_all { new } else { Vec::new() })
            }
            Some(_) => (overflow.new, Vec::new()),
        };
        let says = match rule.share.is_some() && active > 0 && !rule.says.is_empty() {
            true => {
                format!("{} (active devices of that {} then: {active})", rule.says, rule.group_by)
            }
            false => rule.says.clone(),
        };
        let forgotten = self.state.detection.awaited.get(&rule.name).map_or(0, |awaited| awaited.gave_way);
        let latest = overflow.observations.last().cloned();
        let found = RuleMatch {
            rule: rule.name.clone(),
            version: rule.version,
            reports_only: is_on_trial,
            says,
            tell_customer: rule.tell_customer.clone(),
            signal: legacy::signal_name(self.state).unwrap_or_else(|| rule.on.to_string()),
            members,
            honest: rule.honest.clone(),
            gave_way: overflow.gave_way + forgotten,
            has_own_flags: rule.has_own_flags,
            observations: overflow.observations,
        };
        if let Some(signal) = signal {
            self.learn_on_trial(signal);
        }
        if let Some(trial) = &mut self.state.trial {
            trial.cause = signal.cloned();
        }
        let evidence: Vec<_> = earlier.into_iter().chain(overflow.evidence).collect();
        self.extend_open_flag(rule, &group, more, latest);
        self.raise_found(rule.flag_class(), group, &evidence, count, Some(found));
    }

    /// Adds later participants to the open flag, up to its capacity, and the latest observation of its own rule.
    fn extend_open_flag(
        &mut self,
        rule: &Rule,
        group: &FlagSubject,
        more: Vec<Participant>,
        latest: Option<Observation>,
    ) {
        if more.is_empty() && latest.is_none() {
            return;
        }
        let open = self.state.index.open_flags.get(&(rule.flag_class(), group.clone())).copied();
        let flag = open.and_then(|at| self.state.flags.get_mut(at));
        if let Some(found) = flag.and_then(|flag| flag.found.as_mut()) {
            let room = (DISTINCT_MAX as usize).saturating_sub(found.members.len());
            found.members.extend(more.into_iter().take(room));
            found.observations.extend(latest.filter(|_| found.rule == rule.name));
            keep_latest(&mut found.observations, OBSERVATIONS_KEPT);
        }
    }

    /// Empties the buckets after an operator closed a flag, so that its signals do not count again.
    pub(crate) fn empty_rules(&mut self, class: &FlagClass, subject: &FlagSubject) {
        let Some(set) = self.state.index.rules.clone() else { return };
        for rule in set.iter().filter(|rule| rule.flag_class() == *class) {
            if let Some(groups) = self.state.detection.counts.get_mut(&rule.name) {
                groups.empty(subject);
            }
        }
    }
}
