//! Counts automated steps against the circuit breakers.
//!
//! Each rule has a breaker for the fleet, and one for each lot and region (a *part*), which stops a rule that restricts
//! a large share of that part. Above them is the fleet's breaker, which all rules share and which operators can trip.

use super::legacy;
use crate::apply::changes::Change;
use crate::apply::outcome::Decline;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::breaker::{Breaker, Limits, PartBreaker, Parts, PeriodCount, RuleBreakers};
use crate::state::escalation::EscalationKey;
use crate::state::handle::DeviceHandle;
use crate::state::row::NO_SOURCE;
use crate::vocabulary::subject::FlagSubject;
use crate::vocabulary::{BreakerPeriod, FleetPart};
use events::ids::SourceId;
use events::time::DAY_MILLIS;
use events::vocabulary::shared::FlagKind;
use std::collections::{BTreeMap, BTreeSet};

/// The limits that all rules share, as a multiple of one rule's limits. Replay depends on this value.
const SHARED_LIMIT_FACTOR: u32 = 3;

/// Whether this is the rule of proven clones, whose steps the shared limit does not hold.
fn is_clone_rule(rule: Option<&str>) -> bool {
    rule == Some(FlagKind::Clone.as_str())
}

/// The open circuit breaker that holds a step.
pub(crate) struct OpenBreaker<'a> {
    /// `None` if all rules share it.
    pub rule: Option<&'a str>,
    pub part: Option<FleetPart>,
    pub breaker: &'a Breaker,
    pub limits: Limits,
}

impl WorkingState {
    fn parts_of(&self, handle: DeviceHandle) -> Vec<FleetPart> {
        let lot = FleetPart::Lot(self.record(handle).factory.lot);
        let source = Some(self.row(handle).source).filter(|&source| source != NO_SOURCE);
        let region =
            source.and_then(|source| self.region_of_source(source)).map(|r| FleetPart::Region(r.to_owned()));
        std::iter::once(lot).chain(region).collect()
    }

    /// The parts that a NATS user belongs to: its region and, for a single terminal behind the auth callout, that
    /// terminal's lot.
    fn parts_of_source(&self, source: &SourceId) -> Vec<FleetPart> {
        let device = FlagSubject::Source(source.clone()).device();
        let handle = device.and_then(|device| self.handle_of(&device));
        let lot = handle.map(|handle| FleetPart::Lot(self.record(handle).factory.lot));
        let region = source.region().map(|region| FleetPart::Region(region.to_owned()));
        lot.into_iter().chain(region).collect()
    }

    fn region_of_source(&self, source: u32) -> Option<&str> {
        self.sources.get(source)?.name.region()
    }

    fn parts_of_subject(&self, subject: &FlagSubject) -> Vec<FleetPart> {
        match subject {
            FlagSubject::Source(source) => self.parts_of_source(source),
            subject => {
                self.handle_of_subject(subject).map(|handle| self.parts_of(handle)).unwrap_or_default()
            }
        }
    }

    /// Without policies, automation only restricts clones, so one breaker is enough.
    pub(crate) fn has_rule_breakers(&self) -> bool {
        if legacy::shares_all_breakers(self) {
            return false;
        }
        self.has_policies()
    }

    /// The rule whose breakers count this escalation's steps, if rules have their own.
    fn counted_rule(&self, key: &EscalationKey) -> Option<&str> {
        let flag = self.flags.get(self.reactions.escalations.get(key)?.flag)?;
        self.has_rule_breakers().then(|| flag.breaker_name())
    }

    fn fleet_breaker_holds(&self, rule: Option<&str>) -> bool {
        let is_exempt = is_clone_rule(rule) && self.breaker.is_at_shared_limit && !self.breaker.is_tripped();
        self.breaker.is_open() && !is_exempt
    }

    /// The widest open circuit breaker that applies to this escalation.
    pub(crate) fn open_breaker(&self, key: &EscalationKey) -> Option<OpenBreaker<'_>> {
        let rule = self.counted_rule(key);
        if self.fleet_breaker_holds(rule) {
            return Some(OpenBreaker {
                rule: None,
                part: None,
                breaker: &self.breaker,
                limits: self.limits(),
            });
        }
        self.open_part(None, &self.reactions.parts, &key.0).or_else(|| {
            let RuleBreakers { fleet, parts } = self.reactions.rules.get(rule?)?;
            match fleet.is_open() {
                true => Some(OpenBreaker { rule, part: None, breaker: fleet, limits: self.rule_limits() }),
                false => self.open_part(rule, parts, &key.0),
            }
        })
    }

    fn open_part<'a>(
        &self,
        rule: Option<&'a str>,
        parts: &'a Parts,
        subject: &FlagSubject,
    ) -> Option<OpenBreaker<'a>> {
        if parts.is_empty() {
            return None;
        }
        self.parts_of_subject(subject).into_iter().find_map(|part| {
            let PartBreaker { breaker, devices } = parts.get(&part).filter(|part| part.breaker.is_open())?;
            Some(OpenBreaker { rule, part: Some(part), breaker, limits: self.limits_of(*devices) })
        })
    }

    /// Whether any breaker is open.
    pub(crate) fn is_stopped(&self) -> bool {
        self.breaker.is_open()
            || self.reactions.parts.values().any(|part| part.breaker.is_open())
            || self.reactions.rules.values().any(RuleBreakers::any_is_open)
    }

    fn part_breakers_mut(&mut self, rule: Option<&str>) -> &mut Parts {
        match rule {
            Some(rule) => &mut self.reactions.rules.entry(rule.to_owned()).or_default().parts,
            None => &mut self.reactions.parts,
        }
    }

    /// Counts the devices of a part. For a region this scans the whole fleet, once per window.
    fn devices_of(&self, part: &FleetPart) -> u32 {
        if let Some(trial) = &self.trial {
            return trial.fleet.part(part);
        }
        match part {
            FleetPart::Lot(lot) => self.lots.get(lot).map_or(0, |lot| lot.devices),
            FleetPart::Region(region) => {
                let sources = 0..u32::try_from(self.sources.len()).unwrap_or(u32::MAX);
                let of_region: Vec<bool> =
                    sources.map(|source| self.region_of_source(source) == Some(region)).collect();
                let is_there = |source: u32| of_region.get(source as usize).copied().unwrap_or(false);
                u32::try_from(self.rows.iter().filter(|row| is_there(row.source)).count()).unwrap_or(u32::MAX)
            }
        }
    }

    /// The limits for this number of devices.
    pub(crate) fn limits_of(&self, devices: u32) -> Limits {
        use BreakerPeriod::{Day, Hour, Week};
        let settings = &self.settings.breaker;
        let hourly = settings.limit(devices);
        Limits {
            periods: legacy::breaker_periods(self).unwrap_or(&[Hour, Day, Week]),
            windows: [0, DAY_MILLIS, 7 * DAY_MILLIS].map(|millis| settings.window_ms.max(millis)),
            most: [1, settings.day_factor, settings.week_factor].map(|factor| hourly.saturating_mul(factor)),
        }
    }

    /// The limits of one rule in the whole fleet.
    pub(crate) fn rule_limits(&self) -> Limits {
        self.limits_of(self.fleet_size())
    }

    /// The limits of all rules together.
    fn shared_limits(&self) -> Limits {
        let limits = self.rule_limits();
        let factor = if self.has_rule_breakers() { SHARED_LIMIT_FACTOR } else { 1 };
        Limits { most: limits.most.map(|most| most.saturating_mul(factor)), ..limits }
    }

    /// The limits of the fleet's breaker. One that opened before rules had their own keeps its limits until it closes.
    pub(crate) fn limits(&self) -> Limits {
        match self.breaker {
            Breaker { open: true, tripped: false, is_at_shared_limit: false, .. } => self.rule_limits(),
            Breaker { .. } => self.shared_limits(),
        }
    }
}

/// Predicts which steps the circuit breakers would allow. It ignores lots and regions, so it never predicts too few.
pub(crate) struct StepBudget<'a> {
    state: &'a WorkingState,
    shared: u32,
    /// The steps left for each rule that [`StepBudget::take`] was called for.
    rules: BTreeMap<&'a str, u32>,
    is_reset: bool,
}

impl<'a> StepBudget<'a> {
    pub(crate) fn now(state: &'a WorkingState) -> Self {
        let shared = state.breaker.left(state.stamp, &state.limits());
        StepBudget { state, shared, rules: BTreeMap::new(), is_reset: false }
    }

    pub(crate) fn after_reset(state: &'a WorkingState) -> Self {
        let shared = Breaker::default().left(state.stamp, &state.shared_limits());
        StepBudget { state, shared, rules: BTreeMap::new(), is_reset: true }
    }

    /// Counts an escalation's step. Returns false if a breaker would hold it.
    pub(crate) fn take(&mut self, key: &EscalationKey) -> bool {
        let state = self.state;
        let rule = state.counted_rule(key);
        if self.shared == 0 && !is_clone_rule(rule) || !self.is_reset && state.fleet_breaker_holds(rule) {
            return false;
        }
        if let Some(rule) = rule {
            let unused = Breaker::default();
            let known = state.reactions.rules.get(rule).filter(|_| !self.is_reset);
            let breaker = known.map_or(&unused, |known| &known.fleet);
            let left =
                self.rules.entry(rule).or_insert_with(|| breaker.left(state.stamp, &state.rule_limits()));
            let Some(fewer) = left.checked_sub(1) else { return false };
            *left = fewer;
        }
        self.shared = self.shared.saturating_sub(1);
        true
    }

    /// How many more steps any of the counted rules could take.
    pub(crate) fn left(&self) -> u32 {
        let of_unused_rule = Breaker::default().left(self.state.stamp, &self.state.rule_limits());
        self.rules.values().copied().fold(self.shared.min(of_unused_rule), u32::min)
    }
}

fn resumed(rule: Option<&str>, part: Option<&FleetPart>) -> Change {
    let rule = rule.map(ToOwned::to_owned);
    match part {
        Some(part) => Change::PartResumed { part: part.clone(), rule },
        None => Change::AutomationResumed { rule },
    }
}

impl Step<'_> {
    /// Whether each of these parts allows one more restriction. If not, opens the circuit breaker of the part that is
    /// at its limit.
    fn parts_allow(&mut self, rule: Option<&str>, parts: &[FleetPart]) -> bool {
        let now = self.now;
        let limits = self.state.limits();
        let is_idle = |PartBreaker { breaker, .. }: &PartBreaker| {
            !breaker.is_open() && breaker.deciding_count(now, &limits).restricted == 0
        };
        for part in parts {
            if legacy::keeps_first_device_count(self.state, part) {
                continue;
            }
            if self.state.part_breakers_mut(rule).get(part).is_none_or(is_idle) {
                let devices = self.state.devices_of(part);
                self.state.part_breakers_mut(rule).entry(part.clone()).or_default().devices = devices;
            }
        }
        !parts.iter().any(|part| self.stop_if_full(rule, part))
    }

    /// Opens this part's circuit breaker if it is at its limit. Returns true if automation is now stopped for the part.
    fn stop_if_full(&mut self, rule: Option<&str>, part: &FleetPart) -> bool {
        let devices = self.state.part_breakers_mut(rule).get(part).map_or(0, |part| part.devices);
        let limits = self.state.limits_of(devices);
        let Some(PartBreaker { breaker, .. }) = self.state.part_breakers_mut(rule).get_mut(part) else {
            return false;
        };
        if !breaker.open_if_full(self.now, &limits) {
            return breaker.is_open();
        }
        let PeriodCount { period, restricted, limit } = breaker.deciding_count(self.now, &limits);
        let rule = rule.map(ToOwned::to_owned);
        self.changed(Change::PartStopped { part: part.clone(), restricted, limit, period, rule });
        true
    }

    /// Whether the rule may restrict one more device in the fleet. If not, opens its circuit breaker.
    fn rule_allows(&mut self, rule: &str) -> bool {
        let limits = self.state.rule_limits();
        let breaker = &mut self.state.reactions.rules.entry(rule.to_owned()).or_default().fleet;
        if !breaker.open_if_full(self.now, &limits) {
            return !breaker.is_open();
        }
        let PeriodCount { period, restricted, limit } = breaker.deciding_count(self.now, &limits);
        self.changed(Change::AutomationStopped { restricted, limit, period, rule: Some(rule.to_owned()) });
        false
    }

    fn count_step(&mut self, rule: Option<&str>, parts: &[FleetPart]) {
        for part in parts {
            if let Some(part) = self.state.part_breakers_mut(rule).get_mut(part) {
                part.breaker.restricted(self.now);
            }
        }
        if let Some(breakers) = rule.and_then(|rule| self.state.reactions.rules.get_mut(rule)) {
            breakers.fleet.restricted(self.now);
        }
    }

    /// Calls `closes` for each breaker of a part or a rule, reports those that it closed, and removes unused ones.
    /// Returns true if any was closed.
    fn update_breakers(&mut self, closes: impl Fn(Option<&str>, &mut Breaker) -> bool) -> bool {
        let mut changes = Vec::new();
        self.state.reactions.parts.retain(|part, PartBreaker { breaker, .. }| {
            changes.extend(closes(None, breaker).then(|| resumed(None, Some(part))));
            !breaker.is_unused()
        });
        self.state.reactions.rules.retain(|rule, breakers| {
            for (part, breaker) in breakers.all_mut() {
                changes.extend(closes(Some(rule), breaker).then(|| resumed(Some(rule), part)));
            }
            breakers.parts.retain(|_, part| !part.breaker.is_unused());
            !(breakers.fleet.is_unused() && breakers.parts.is_empty())
        });
        let any = !changes.is_empty();
        changes.into_iter().for_each(|change| self.changed(change));
        any
    }

    /// Drops restrictions older than the longest period. Returns true if automation resumes for a part or a rule.
    pub(crate) fn pass_breaker_windows(&mut self) -> bool {
        if self.state.reactions.parts.is_empty() && self.state.reactions.rules.is_empty() {
            return false;
        }
        // All breakers have the same windows.
        let limits = self.state.limits();
        let now = self.now;
        self.update_breakers(|_, breaker| breaker.pass_time(now, &limits))
    }

    /// Resets the breakers of all parts and rules, after an operator checked them.
    pub(crate) fn reset_parts_and_rules(&mut self) -> bool {
        self.update_breakers(|_, breaker| breaker.reset())
    }

    /// Notes that an operator closed this flag or released its step.
    pub(crate) fn rule_was_reviewed(&mut self, flag: u32) {
        let Some(rule) = self.state.flags.get(flag).map(|flag| flag.breaker_name()) else { return };
        if self.state.reactions.rules.get(rule).is_some_and(RuleBreakers::any_is_open) {
            self.reviewed_rules.insert(rule.to_owned());
        }
    }

    /// Closes the breakers of each rule whose last held step an operator decided in this entry. Their counts remain, so
    /// a rule that is still faulty trips again before it exceeds a limit.
    pub(crate) fn close_reviewed_breakers(&mut self) {
        let mut rules: BTreeSet<String> = std::mem::take(&mut self.reviewed_rules);
        rules.retain(|rule| !self.state.held().any(|(key, _)| self.state.counted_rule(key) == Some(rule)));
        if rules.is_empty() {
            return;
        }
        self.update_breakers(|rule, breaker| {
            let closes = breaker.is_open() && rule.is_some_and(|rule| rules.contains(rule));
            if closes {
                breaker.close();
            }
            closes
        });
    }
}

/// Counts an escalation's step against all breakers that apply to it, unless one of them blocks it.
pub(crate) fn pass_breakers(step: &mut Step<'_>, key: &EscalationKey) -> Result<(), Decline> {
    let parts = step.state.parts_of_subject(&key.0);
    let rule = step.state.counted_rule(key).map(ToOwned::to_owned);
    let rule = rule.as_deref();
    let is_allowed = match rule {
        Some(name) => {
            step.state.open_breaker(key).is_none() && step.parts_allow(rule, &parts) && step.rule_allows(name)
        }
        None => !step.state.breaker.is_open() && step.parts_allow(None, &parts),
    };
    // A proven clone counts toward the shared limit until that is reached, and then passes without being counted.
    let is_exempt = is_clone_rule(rule) && step.state.breaker.left(step.now, &step.state.limits()) == 0;
    if !is_allowed || !is_exempt && pass_breaker(step).is_err() {
        step.report_if_held(key);
        return Err(Decline::BreakerOpen);
    }
    step.count_step(rule, &parts);
    Ok(())
}

/// A command that exceeds a limit opens the fleet's circuit breaker: automation stops and operators are notified.
pub(crate) fn pass_breaker(step: &mut Step<'_>) -> Result<(), Decline> {
    let limits = step.state.limits();
    if step.state.breaker.open_if_full(step.now, &limits) {
        step.state.breaker.is_at_shared_limit = step.state.has_rule_breakers();
        step.breaker_opened();
    }
    if step.state.breaker.is_open() {
        return Err(Decline::BreakerOpen);
    }
    step.state.breaker.restricted(step.now);
    Ok(())
}
