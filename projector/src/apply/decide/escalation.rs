//! Runs the escalation steps of policies. A flag triggers a step. After that step ends, a new flag triggers the next
//! step, and a quiet period de-escalates by one step. In identifiers, a `ladder` is a policy's list of steps, a `Rung`
//! is one step, and a `Climb` is one subject's escalation.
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
use crate::rules::policy::{Policy, Rung, answering};
use crate::state::device_history::HistoryEvent;
use crate::state::escalation::{Climb, ClimbKey, Phase};
use crate::vocabulary::subject::FlagSubject;
use events::time::Timestamp;
use events::vocabulary::shared::OperationKind;

impl Step<'_> {
    /// Starts an escalation for a flag, or advances it to the next step. A flag from an experimental scenario triggers
    /// only simulated policies.
    pub(crate) fn react(&mut self, at: u32) {
        let Some(policies) = self.state.index.reactions.policies.clone() else { return };
        let Some(flag) = self.state.flags.get(at) else { return };
        let (subject, finding) = (flag.subject.clone(), self.state.finding(flag));
        if self.state.is_let_alone(&subject) {
            return;
        }
        for policy in answering(&policies, &finding) {
            self.climb(policy, (subject.clone(), policy.name.clone()), at);
        }
    }

    fn climb(&mut self, policy: &Policy, key: ClimbKey, flag: u32) {
        let Some(climb) = self.state.reactions.climbs.get(&key) else {
            return self.enter(policy, key, flag, (0, 0));
        };
        // A flag triggers each step at most once.
        if climb.phase != Phase::Over || climb.flag == flag {
            return;
        }
        let reached = (climb.rung, climb.repeats);
        let next = policy.step_after(climb.rung, climb.repeats);
        let is_device = matches!(key.0, FlagSubject::Device(_));
        match policy.challenge_before(next.0).filter(|_| is_device) {
            Some(challenge) => self.enter_again(policy, key, flag, (challenge, 0), Some(reached)),
            None => self.enter(policy, key, flag, next),
        }
    }

    /// Enters a step, or the next one that applies to the subject.
    pub(crate) fn enter(&mut self, policy: &Policy, key: ClimbKey, flag: u32, from: (usize, u8)) {
        self.enter_again(policy, key, flag, from, None);
    }

    /// Like [`Step::enter`], when an earlier flag already escalated to the step `reached`.
    fn enter_again(
        &mut self,
        policy: &Policy,
        key: ClimbKey,
        flag: u32,
        (from, repeats): (usize, u8),
        reached: Option<(u8, u8)>,
    ) {
        let may_be_framed = self.state.may_be_framed(flag);
        let is_unsafe =
            |rung: &Rung| may_be_framed && rung.kind != OperationKind::Notify && rung.approvals == 0;
        let mut steps = policy.ladder.iter().enumerate().skip(from);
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
        let climb = Climb {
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
            return self.simulate_step(policy, key, climb);
        }
        if rung.approvals > 0 {
            return self.ask(policy, key, climb);
        }
        match (&key.0, rung.kind) {
            (FlagSubject::Device(device), kind) => {
                let slot = self.state.slot_of(device);
                self.state.set_climb(key.clone(), Some(climb));
                if slot.is_some_and(|slot| self.state.waits_for_software(slot, kind)) {
                    self.notify_of(policy, flag);
                    self.ask_in_place_of_challenge(&key);
                }
                self.want(&key);
            }
            (FlagSubject::Source(_), OperationKind::BanSource) => {
                self.state.set_climb(key.clone(), Some(climb));
                self.want(&key);
            }
            (_, _) => {
                self.notify_of(policy, flag);
                let until = self.now.plus_millis(rung.lasts_ms);
                self.state.set_climb(key, Some(Climb { phase: Phase::Running, until, ..climb }));
            }
        }
    }

    pub(crate) fn want(&mut self, key: &ClimbKey) {
        self.effects.extend(self.state.want_of(key).map(Effect::Want));
        self.effects.extend(self.state.want_ban_of(key).map(Effect::WantBan));
        self.report_if_held(key);
    }

    /// Notifies operators of a flag for which automation has no step.
    fn notify_of(&mut self, policy: &Policy, flag: u32) {
        let Some(found) = self.state.flags.get(flag) else { return };
        let (flag, kind, subject) = (found.id, found.kind, found.subject.clone());
        self.changed(Change::FlagNotified { flag, kind, subject, policy: policy.name.clone() });
    }

    /// Records what a simulated policy would do, and waits for the step's duration.
    fn simulate_step(&mut self, policy: &Policy, key: ClimbKey, climb: Climb) {
        let Some(rung) = policy.ladder.get(usize::from(climb.rung)) else { return };
        if self.state.is_outdated(&key, &climb) {
            return self.rest(policy, key);
        }
        let counts = self.state.reactions.simulated.entry(policy.name.clone()).or_default();
        *counts.entry(rung.kind).or_default() += 1;
        if let FlagSubject::Device(device) = &key.0
            && let Some(slot) = self.state.slot_of(device)
        {
            self.add_history(slot, HistoryEvent::Simulated { kind: rung.kind });
        }
        let (kind, subject, policy) = (rung.kind, key.0.clone(), policy.name.clone());
        self.changed(Change::OperationSimulated { subject, kind, policy });
        let until = self.now.plus_millis(rung.lasts_at(climb.repeats));
        self.state.set_climb(key, Some(Climb { phase: Phase::Running, until, ..climb }));
    }

    /// Handles the leader's command for the requested step.
    pub(crate) fn step_taken(&mut self, key: ClimbKey, expires: Timestamp) {
        let Some(climb) = self.state.reactions.climbs.get(&key).cloned() else { return };
        let Some(rung) =
            self.state.policy(&key.1).and_then(|policy| policy.ladder.get(usize::from(climb.rung)))
        else {
            return;
        };
        let until = match rung.kind {
            _ if self.state.undecided_until(&key, &climb).is_some() => climb.until,
            OperationKind::Revoke => Timestamp::ZERO,
            OperationKind::Notify => self.now.plus_millis(rung.lasts_ms),
            // A challenge ends when the terminal answers. A back-test gets no answers, so there it times out.
            OperationKind::Challenge if self.state.trial.is_none() => Timestamp::ZERO,
            _ => expires,
        };
        self.state.set_climb(key, Some(Climb { phase: Phase::Running, until, approved: false, ..climb }));
    }

    /// Handles the end of a challenge, answered or not. If the terminal passed, the flag causes no further steps.
    pub(crate) fn challenge_settled(&mut self, subject: &FlagSubject, is_proven: bool) {
        self.note_challenge(subject, is_proven);
        for (key, climb) in self.challenged(subject) {
            let Some(policy) = self.state.policy(&key.1).cloned() else { continue };
            if self.state.undecided_until(&key, &climb).is_some() {
                self.end_ask(climb.flag);
            }
            if !is_proven {
                self.see_again(climb.flag, self.now);
                self.enter(&policy, key, climb.flag, climb.next(&policy));
                continue;
            }
            match climb.reached {
                Some(_) => self.rest(&policy, key),
                None => self.state.set_climb(key, None),
            }
            if self.state.is_open(climb.flag) {
                self.clear_flag(climb.flag, POLICY, "the terminal proved what it was asked for");
            }
        }
    }

    /// Handles terminals that do not support challenges: notifies operators and, for a clone, requests their approval.
    pub(crate) fn leave_challenge_to_people(&mut self, subject: &FlagSubject) {
        for (key, climb) in self.challenged(subject) {
            if let Some(policy) = self.state.policy(&key.1).cloned() {
                self.notify_of(&policy, climb.flag);
            }
            self.ask_in_place_of_challenge(&key);
        }
    }

    fn challenged(&self, subject: &FlagSubject) -> Vec<(ClimbKey, Climb)> {
        let mut climbs = self.on_step(subject, OperationKind::Challenge);
        climbs.retain(|(key, climb)| {
            climb.phase == Phase::Running || self.state.undecided_until(key, climb).is_some()
        });
        climbs
    }

    /// The escalations that are on a step of this kind. Simulated policies execute nothing, so theirs are excluded.
    pub(crate) fn on_step(&self, subject: &FlagSubject, kind: OperationKind) -> Vec<(ClimbKey, Climb)> {
        let is_there = |(key, _): &(&ClimbKey, &Climb)| {
            self.state.rung_of(key).is_some_and(|rung| rung.kind == kind)
                && self.state.policy(&key.1).is_some_and(|policy| !policy.simulate)
        };
        let climbs = self.state.climbs_of(subject).filter(is_there);
        climbs.map(|(key, climb)| (key.clone(), climb.clone())).collect()
    }

    /// Skips license suspension because the owner proved ownership, and must not lose the license for another
    /// terminal's behavior. Escalations continue with the next step.
    pub(crate) fn pass_over_license(&mut self, subject: &FlagSubject) {
        for (key, climb) in self.on_step(subject, OperationKind::SuspendLicense) {
            if climb.phase == Phase::Over {
                continue;
            }
            let Some(policy) = self.state.policy(&key.1).cloned() else { continue };
            let next = climb.asks.unwrap_or(climb.rung + 1);
            self.enter(&policy, key, climb.flag, (usize::from(next), 0));
        }
    }

    /// Handles an operator restricting or revoking a device that is under an automated step. That step now lasts until
    /// the operator's end time; zero means no end time.
    pub(crate) fn prolong_restriction(&mut self, subject: &FlagSubject, until: Timestamp) {
        for kind in [OperationKind::Restrict, OperationKind::Revoke] {
            for (key, climb) in self.on_step(subject, kind) {
                if climb.phase == Phase::Running {
                    self.state.set_climb(key, Some(Climb { until, ..climb }));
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

    fn end_phase(&mut self, key: ClimbKey) {
        let policy = self.state.policy(&key.1).cloned();
        let (Some(policy), Some(climb)) = (policy, self.state.reactions.climbs.get(&key).cloned()) else {
            return self.state.set_climb(key, None);
        };
        let rung = policy.ladder.get(usize::from(climb.rung));
        let is_open = self.state.is_open(climb.flag);
        match climb.phase {
            _ if self.state.undecided_until(&key, &climb).is_some() => self.close_undecided(key),
            Phase::Over => self.come_down(&policy, key, climb),
            Phase::Wanted => self.state.set_climb(key, Some(Climb { until: Timestamp::ZERO, ..climb })),
            Phase::Asking => {
                self.end_case(climb.flag);
                self.rest(&policy, key);
            }
            Phase::Running => {
                let only_told = rung.is_some_and(|rung| is_only_told(rung.kind));
                let next = climb.next(&policy);
                if only_told && is_open && next.0 < policy.ladder.len() {
                    return self.enter(&policy, key, climb.flag, next);
                }
                if !only_told && !policy.simulate {
                    self.end_case(climb.flag);
                    if is_open {
                        let took = rung.map_or("step", |rung| rung.kind.as_str());
                        self.clear_flag(climb.flag, POLICY, &format!("its {took} ended"));
                    }
                }
                self.rest(&policy, key);
            }
        }
    }

    /// Marks an escalation as having no running step. Its position is kept for a while.
    pub(crate) fn rest(&mut self, policy: &Policy, key: ClimbKey) {
        let Some(climb) = self.state.reactions.climbs.get(&key).cloned() else { return };
        let (rung, repeats) = climb.reached.unwrap_or((climb.rung, climb.repeats));
        let climb = Climb {
            rung,
            repeats,
            phase: Phase::Over,
            until: self.now.plus_millis(policy.quiet_ms),
            asks: None,
            approved: false,
            reached: None,
            ..climb
        };
        self.state.set_climb(key, Some(climb));
    }

    fn come_down(&mut self, policy: &Policy, key: ClimbKey, climb: Climb) {
        let until = self.now.plus_millis(policy.quiet_ms);
        let lower = match (climb.rung, climb.repeats) {
            (0, 0) => None,
            (rung, 0) => {
                let repeats = policy.ladder.get(usize::from(rung) - 1).map_or(0, Rung::longest);
                Some(Climb { rung: rung - 1, repeats, until, ..climb })
            }
            (_, repeats) => Some(Climb { repeats: repeats - 1, until, ..climb }),
        };
        self.state.set_climb(key, lower);
    }

    /// Removes escalations after an operator's decision, so that the flag causes no further steps.
    pub(crate) fn forget_climbs(&mut self, subject: &FlagSubject, flag: Option<u32>) {
        let meant = |(_, climb): &(&ClimbKey, &Climb)| flag.is_none_or(|flag| climb.flag == flag);
        let keys: Vec<_> = self.state.climbs_of(subject).filter(meant).map(|(key, _)| key.clone()).collect();
        keys.into_iter().for_each(|key| self.state.set_climb(key, None));
    }

    /// Starts escalations for open flags that have none, and requests blocked steps again.
    pub(crate) fn react_anew(&mut self, subject: &FlagSubject) {
        for at in self.state.open_flags_of(subject) {
            if !self.state.is_on_ladder(at) && !self.state.is_answered(at) {
                self.react(at);
            }
        }
        let wanted: Vec<_> = self.state.climbs_of(subject).map(|(key, _)| key.clone()).collect();
        for key in wanted {
            self.want(&key);
        }
    }
}

/// Whether a step only notifies or challenges. If so, the next step follows while the flag is open.
pub(crate) fn is_only_told(kind: OperationKind) -> bool {
    matches!(kind, OperationKind::Notify | OperationKind::Challenge)
}
