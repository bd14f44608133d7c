//! Runs the escalation steps of policies. A flag triggers a step. After that step ends, a new flag triggers the next
//! step, and a quiet period de-escalates by one step. A policy lists its steps in the field `ladder`.
//!
//! ```text
//!   flag raised ─▶ Wanted ─▶ leader issues ─▶ Running ─┬─ restrictive: ends, the flag closes ─▶ Over ─▶ down, removed
//!                    ▲  (guards: breaker, cool-down)   └─ only challenges or notifies, flag stays open ─▶ next step
//!                    └────────── operators approve ◀─ Asking (the previous step stays in force meanwhile)
//! ```
//!
//! A step closes its flag when it ends, so a repeated attack raises a new flag and triggers the next step. If a
//! challenge precedes that step, the terminals are challenged again first, because a different one may be the copy this
//! time. Steps of a simulated policy are only counted and reported.

use super::POLICY;
use crate::apply::changes::Change;
use crate::apply::effects::Effect;
use crate::apply::step::Step;
use crate::rules::policy::{EscalationStep, Policy, answering};
use crate::state::device_history::HistoryEvent;
use crate::state::escalation::{Escalation, EscalationKey, Phase};
use crate::vocabulary::subject::FlagSubject;
use events::time::Timestamp;
use events::vocabulary::shared::OperationKind;

impl Step<'_> {
    /// Starts an escalation for a flag, or advances it to the next step. A flag from an experimental rule triggers
    /// only simulated policies.
    pub(crate) fn react(&mut self, at: u32) {
        let Some(policies) = self.state.index.reactions.policies.clone() else { return };
        let Some(flag) = self.state.flags.get(at) else { return };
        let (subject, finding) = (flag.subject.clone(), self.state.finding(flag));
        if self.state.is_let_alone(&subject) {
            return;
        }
        for policy in answering(&policies, &finding) {
            self.escalation(policy, (subject.clone(), policy.name.clone()), at);
        }
    }

    fn escalation(&mut self, policy: &Policy, key: EscalationKey, flag: u32) {
        let Some(escalation) = self.state.reactions.escalations.get(&key) else {
            return self.enter(policy, key, flag, (0, 0));
        };
        // A flag triggers each step at most once.
        if escalation.phase != Phase::Over || escalation.flag == flag {
            return;
        }
        let reached = (escalation.rung, escalation.repeats);
        match policy.ladder.first().is_some_and(|step| step.confine && self.state.fits(&key.0, step)) {
            true => self.enter_again(policy, key, flag, (0, 0), Some(reached)),
            false => self.continue_from(policy, key, flag, reached),
        }
    }

    /// Enters the step after `reached`, or first the challenge that precedes it.
    pub(super) fn continue_from(
        &mut self,
        policy: &Policy,
        key: EscalationKey,
        flag: u32,
        reached: (u8, u8),
    ) {
        let next = policy.step_after(reached.0, reached.1);
        let is_device = matches!(key.0, FlagSubject::Device(_));
        match policy.challenge_before(next.0).filter(|_| is_device) {
            Some(challenge) => self.enter_again(policy, key, flag, (challenge, 0), Some(reached)),
            None => self.enter(policy, key, flag, next),
        }
    }

    /// Enters a step, or the next one that applies to the subject.
    pub(crate) fn enter(&mut self, policy: &Policy, key: EscalationKey, flag: u32, from: (usize, u8)) {
        self.enter_again(policy, key, flag, from, None);
    }

    /// Like [`Step::enter`], when an earlier flag already escalated to the step `reached`.
    fn enter_again(
        &mut self,
        policy: &Policy,
        key: EscalationKey,
        flag: u32,
        (from, repeats): (usize, u8),
        reached: Option<(u8, u8)>,
    ) {
        let may_be_framed = self.state.may_be_framed(flag);
        let is_unsafe = |rung: &EscalationStep| {
            may_be_framed && rung.kind != OperationKind::Notify && rung.approvals == 0
        };
        // A copy can answer any challenge, which would reopen what support has decided.
        let is_confirmed = self.state.handle_of_subject(&key.0).is_some_and(|handle| {
            self.state.open_clone(handle) == Some(flag)
                && self.state.confirmed_owner(handle).is_some()
                && self.state.ownership(handle).spares_primary()
        });
        let steps = policy.ladder.iter().enumerate().skip(from);
        let mut steps = steps.filter(|(_, rung)| !is_confirmed || rung.kind != OperationKind::Challenge);
        let Some((at, _)) = steps.find(|(_, rung)| !is_unsafe(rung) && self.may_enter(&key.0, rung)) else {
            let left_out = policy.ladder.get(from..).unwrap_or_default();
            if left_out.iter().any(|rung| is_unsafe(rung) || self.needs_person(&key.0, rung))
                || self.state.spares_license(&key.0, left_out)
            {
                self.notify_of(policy, flag);
            }
            return self.rest(policy, key);
        };
        let Some(rung) = policy.ladder.get(at) else { return };
        let repeats = if at == from { repeats } else { 0 };
        let escalation = Escalation {
            flag,
            rung: at as u8,
            repeats,
            phase: Phase::Wanted,
            until: Timestamp::ZERO,
            asks: None,
            approved: false,
            reached,
            resumed_at: Timestamp::ZERO,
        };
        if policy.simulate {
            return self.simulate_step(policy, key, escalation);
        }
        if let Some(handle) = self.state.handle_of_subject(&key.0)
            && (self.state.needs_missing_code(handle, flag, rung)
                || self.state.is_premature(handle, flag, policy, rung))
        {
            return self.refer_to_support(handle, policy, key, escalation);
        }
        if rung.approvals > 0 {
            return self.ask(policy, key, escalation);
        }
        match (&key.0, rung.kind) {
            (FlagSubject::Device(device), kind) => {
                let handle = self.state.handle_of(device);
                self.state.set_escalation(key.clone(), Some(escalation));
                if handle.is_some_and(|handle| self.state.waits_for_software(handle, kind)) {
                    self.notify_of(policy, flag);
                    self.ask_in_place_of_challenge(&key);
                }
                self.want(&key);
            }
            (FlagSubject::Source(_), OperationKind::BanSource) => {
                self.state.set_escalation(key.clone(), Some(escalation));
                self.want(&key);
            }
            (_, _) => {
                self.notify_of(policy, flag);
                let until = self.now.plus_millis(rung.lasts_ms);
                self.state
                    .set_escalation(key, Some(Escalation { phase: Phase::Running, until, ..escalation }));
            }
        }
    }

    pub(crate) fn want(&mut self, key: &EscalationKey) {
        self.effects.extend(self.state.want_of(key).map(Effect::Want));
        self.effects.extend(self.state.want_ban_of(key).map(Effect::WantBan));
        self.report_if_held(key);
    }

    /// Notifies operators of a flag for which automation has no step.
    fn notify_of(&mut self, policy: &Policy, flag: u32) {
        let Some(found) = self.state.flags.get(flag) else { return };
        self.changed(Change::FlagNotified {
            flag: found.id,
            subject: found.subject.clone(),
            rule_name: found.rule().to_owned(),
            policy: policy.name.clone(),
        });
    }

    /// Records what a simulated policy would do, and waits for the step's duration.
    fn simulate_step(&mut self, policy: &Policy, key: EscalationKey, escalation: Escalation) {
        let Some(rung) = policy.ladder.get(usize::from(escalation.rung)) else { return };
        if self.state.is_outdated(&key, &escalation) {
            return self.rest(policy, key);
        }
        let counts = self.state.reactions.simulated.entry(policy.name.clone()).or_default();
        *counts.entry(rung.kind).or_default() += 1;
        if let FlagSubject::Device(device) = &key.0
            && let Some(handle) = self.state.handle_of(device)
        {
            self.add_history(handle, HistoryEvent::Simulated { kind: rung.kind });
        }
        self.changed(Change::OperationSimulated {
            subject: key.0.clone(),
            rule_name: self
                .state
                .flags
                .get(escalation.flag)
                .map(|flag| flag.rule().to_owned())
                .unwrap_or_default(),
            kind: rung.kind,
            policy: policy.name.clone(),
        });
        let until = self.now.plus_millis(rung.lasts_at(escalation.repeats));
        self.state.set_escalation(key, Some(Escalation { phase: Phase::Running, until, ..escalation }));
    }

    /// Handles the leader's command for the requested step.
    pub(crate) fn step_taken(&mut self, key: EscalationKey, expires: Timestamp) {
        let Some(escalation) = self.state.reactions.escalations.get(&key).cloned() else { return };
        let Some(rung) =
            self.state.policy(&key.1).and_then(|policy| policy.ladder.get(usize::from(escalation.rung)))
        else {
            return;
        };
        let until = match rung.kind {
            _ if self.state.undecided_until(&key, &escalation).is_some() => escalation.until,
            OperationKind::Revoke => Timestamp::ZERO,
            OperationKind::Notify => self.now.plus_millis(rung.lasts_ms),
            // A challenge ends when the terminal answers. A back-test gets no answers, so there it times out.
            OperationKind::Challenge if self.state.trial.is_none() => Timestamp::ZERO,
            _ => expires,
        };
        let confines = rung.confine;
        self.state.set_escalation(
            key,
            Some(Escalation { phase: Phase::Running, until, approved: false, ..escalation }),
        );
        if confines {
            self.confine(escalation.flag);
        }
    }

    /// Handles the end of a challenge, answered or not. If the terminal passed, the flag causes no further steps.
    pub(crate) fn challenge_settled(&mut self, subject: &FlagSubject, is_proven: bool) {
        self.note_challenge(subject, is_proven);
        for (key, escalation) in self.challenged(subject) {
            let Some(policy) = self.state.policy(&key.1).cloned() else { continue };
            if self.state.undecided_until(&key, &escalation).is_some() {
                self.end_ask(escalation.flag);
            }
            if !is_proven {
                self.see_again(escalation.flag, self.now);
                self.enter(&policy, key, escalation.flag, escalation.next(&policy));
                continue;
            }
            match escalation.reached {
                Some(_) => self.rest(&policy, key),
                None => self.state.set_escalation(key, None),
            }
            if self.state.is_open(escalation.flag) {
                self.clear_flag(escalation.flag, POLICY, "the terminal proved what it was asked for");
            }
        }
    }

    /// Handles terminals that do not support challenges: notifies operators and, for a clone, requests their approval.
    pub(crate) fn leave_challenge_to_people(&mut self, subject: &FlagSubject) {
        for (key, escalation) in self.challenged(subject) {
            if let Some(policy) = self.state.policy(&key.1).cloned() {
                self.notify_of(&policy, escalation.flag);
            }
            self.ask_in_place_of_challenge(&key);
        }
    }

    fn challenged(&self, subject: &FlagSubject) -> Vec<(EscalationKey, Escalation)> {
        let mut escalations = self.on_step(subject, OperationKind::Challenge);
        escalations.retain(|(key, escalation)| {
            escalation.phase == Phase::Running || self.state.undecided_until(key, escalation).is_some()
        });
        escalations
    }

    /// The escalations that are on a step of this kind. Simulated policies execute nothing, so theirs are excluded.
    pub(crate) fn on_step(
        &self,
        subject: &FlagSubject,
        kind: OperationKind,
    ) -> Vec<(EscalationKey, Escalation)> {
        let is_there = |(key, _): &(&EscalationKey, &Escalation)| {
            self.state.escalation_step_of(key).is_some_and(|rung| rung.kind == kind)
                && self.state.policy(&key.1).is_some_and(|policy| !policy.simulate)
        };
        let escalations = self.state.escalations_of(subject).filter(is_there);
        escalations.map(|(key, escalation)| (key.clone(), escalation.clone())).collect()
    }

    /// Skips license suspension because the owner proved ownership, and must not lose the license for another
    /// terminal's behavior. Escalations continue with the next step.
    pub(crate) fn pass_over_license(&mut self, subject: &FlagSubject) {
        for (key, escalation) in self.on_step(subject, OperationKind::SuspendLicense) {
            if escalation.phase == Phase::Over {
                continue;
            }
            let Some(policy) = self.state.policy(&key.1).cloned() else { continue };
            let next = escalation.asks.unwrap_or(escalation.rung + 1);
            self.enter(&policy, key, escalation.flag, (usize::from(next), 0));
        }
    }

    /// Handles an operator restricting or revoking a device that is under an automated step. That step now lasts until
    /// the operator's end time; zero means no end time.
    pub(crate) fn prolong_restriction(&mut self, subject: &FlagSubject, until: Timestamp) {
        for kind in [OperationKind::Restrict, OperationKind::Revoke] {
            for (key, escalation) in self.on_step(subject, kind) {
                if escalation.phase == Phase::Running {
                    self.state.set_escalation(key, Some(Escalation { until, ..escalation }));
                }
            }
        }
    }

    /// Advances all escalations to the current time.
    pub(crate) fn pass_ladders(&mut self) {
        while let Some((until, key)) = self.state.index.reactions.due.first().cloned() {
            if until > self.now {
                return;
            }
            self.end_phase(key);
        }
    }

    fn end_phase(&mut self, key: EscalationKey) {
        let policy = self.state.policy(&key.1).cloned();
        let (Some(policy), Some(escalation)) = (policy, self.state.reactions.escalations.get(&key).cloned())
        else {
            return self.state.set_escalation(key, None);
        };
        let rung = policy.ladder.get(usize::from(escalation.rung));
        let is_open = self.state.is_open(escalation.flag);
        match escalation.phase {
            _ if self.state.undecided_until(&key, &escalation).is_some() => self.close_undecided(key),
            Phase::Over => self.come_down(&policy, key, escalation),
            Phase::Wanted => {
                self.state.set_escalation(key, Some(Escalation { until: Timestamp::ZERO, ..escalation }))
            }
            Phase::Asking if self.state.is_referred(&key, &escalation) => {
                self.close_referral(&key, escalation.flag)
            }
            Phase::Asking => {
                self.end_case(escalation.flag);
                self.rest(&policy, key);
            }
            Phase::Running => {
                let only_told = rung.is_some_and(|rung| is_only_told(rung.kind) && !rung.confine);
                let next = escalation.next(&policy);
                if only_told && is_open && next.0 < policy.ladder.len() {
                    return self.enter(&policy, key, escalation.flag, next);
                }
                if !only_told && !policy.simulate {
                    self.end_case(escalation.flag);
                    if is_open {
                        let took = rung.map_or("step", EscalationStep::name);
                        self.clear_flag(escalation.flag, POLICY, &format!("its {took} ended"));
                    }
                }
                self.rest(&policy, key);
            }
        }
    }

    /// Marks an escalation as having no running step. Its position is kept for a while.
    pub(crate) fn rest(&mut self, policy: &Policy, key: EscalationKey) {
        let Some(escalation) = self.state.reactions.escalations.get(&key).cloned() else { return };
        let (rung, repeats) = escalation.reached.unwrap_or((escalation.rung, escalation.repeats));
        let escalation = Escalation {
            rung,
            repeats,
            phase: Phase::Over,
            until: self.now.plus_millis(policy.quiet_ms),
            asks: None,
            approved: false,
            reached: None,
            ..escalation
        };
        self.state.set_escalation(key, Some(escalation));
    }

    fn come_down(&mut self, policy: &Policy, key: EscalationKey, escalation: Escalation) {
        let until = self.now.plus_millis(policy.quiet_ms);
        let lower = match (escalation.rung, escalation.repeats) {
            (0, 0) => None,
            (rung, 0) => {
                let repeats = policy.ladder.get(usize::from(rung) - 1).map_or(0, EscalationStep::longest);
                Some(Escalation { rung: rung - 1, repeats, until, ..escalation })
            }
            (_, repeats) => Some(Escalation { repeats: repeats - 1, until, ..escalation }),
        };
        self.state.set_escalation(key, lower);
    }

    /// Removes escalations after an operator's decision, so that the flag causes no further steps.
    pub(crate) fn forget_escalations(&mut self, subject: &FlagSubject, flag: Option<u32>) {
        let meant =
            |(_, escalation): &(&EscalationKey, &Escalation)| flag.is_none_or(|flag| escalation.flag == flag);
        let keys: Vec<_> =
            self.state.escalations_of(subject).filter(meant).map(|(key, _)| key.clone()).collect();
        keys.into_iter().for_each(|key| self.state.set_escalation(key, None));
    }

    /// Starts escalations for open flags that have none, and requests blocked steps again.
    pub(crate) fn react_anew(&mut self, subject: &FlagSubject) {
        for at in self.state.open_flags_of(subject) {
            if !self.state.is_on_ladder(at) && !self.state.is_answered(at) {
                self.react(at);
            }
        }
        let wanted: Vec<_> = self.state.escalations_of(subject).map(|(key, _)| key.clone()).collect();
        for key in wanted {
            self.want(&key);
        }
    }
}

/// Whether a step only notifies or challenges. If so, the next step follows while the flag is open.
pub(crate) fn is_only_told(kind: OperationKind) -> bool {
    matches!(kind, OperationKind::Notify | OperationKind::Challenge)
}
