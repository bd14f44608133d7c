//! Handles inconclusive challenges. A challenge cannot tell a copy from the original if either runs software that does
//! not support challenges. The activation code decides instead, and operators are asked to approve the next step. If
//! nobody decides, that step runs automatically.
//!
//! ```text
//!   asked ─┬─ the code is entered, or operators approve ─────▶ the next step, for all but the owner
//!          ├─ a day passed, two terminals are still active ──▶ the same
//!          ├─ operators reject it, or restrict manually ─────▶ no further steps
//!          └─ a week passed without two active terminals ────▶ the flag is closed
//! ```
//!
//! Meanwhile the escalation stays on the challenge step, and its `asks` field names the later step.

use super::asking::ASK_MILLIS;
use super::escalation::is_only_told;
use super::legacy;
use crate::apply::clones::claimants::Claimant;
use crate::apply::clones::holder::HolderPosition;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::policy::EscalationStep;
use crate::state::escalation::{Escalation, EscalationKey, Phase};
use crate::state::handle::DeviceHandle;
use crate::vocabulary::subject::FlagSubject;
use events::time::Timestamp;
use events::vocabulary::shared::{FlagKind, Legitimacy, OperationKind};

/// The time that the customer and operators have to decide, in milliseconds.
const DECIDE_MILLIS: u64 = 24 * 3_600_000;
/// A terminal counts as active if it sent a message within this time, in milliseconds.
const SPEAKS_MILLIS: u64 = 3_600_000;

impl WorkingState {
    /// If an escalation waits for a decision instead of a challenge, the time from which its next step runs
    /// automatically.
    pub(crate) fn undecided_until(&self, key: &EscalationKey, escalation: &Escalation) -> Option<Timestamp> {
        let asks_later = escalation.asks.is_some_and(|asked| asked != escalation.rung);
        let waits = asks_later && self.escalation_step_of(key)?.kind == OperationKind::Challenge;
        waits.then(|| {
            Timestamp::from_millis(escalation.until.as_millis().saturating_sub(ASK_MILLIS - DECIDE_MILLIS))
        })
    }

    /// Like [`WorkingState::undecided_until`], for any escalation of a device.
    pub(crate) fn undecided(&self, subject: &FlagSubject) -> Option<Timestamp> {
        self.escalations_of(subject).find_map(|(key, escalation)| self.undecided_until(key, escalation))
    }

    /// The terminal that keeps its service if no code decides. The software version is no evidence: anybody can claim
    /// to run old software, and a legitimate terminal can fall back to it. The likely owner is the terminal on the NATS
    /// user where the license was activated. Failing that, it is the one that passed the challenge, except at the auth
    /// callout, where every terminal proves the device key.
    pub(crate) fn likely_owner(&self, handle: DeviceHandle) -> Option<HolderPosition> {
        let all = self.claimants(handle);
        let license = self.record(handle).license.and_then(|at| self.licenses.get(at));
        let has_failed = |one: &Claimant<'_>| one.proof.told_at > Timestamp::ZERO && !one.proof.is_complete();
        let is_home = |one: &&Claimant<'_>| {
            license.is_some_and(|license| license.source == Some(one.row.source)) && !has_failed(one)
        };
        let at_gate = |one: &Claimant<'_>| {
            self.sources.get(one.row.source).is_some_and(|source| source.name.at_gate().is_some())
        };
        let mut likely: Vec<_> = all.iter().filter(is_home).collect();
        if likely.is_empty() && !all.iter().all(at_gate) {
            likely.extend(all.iter().filter(|one| one.proof.is_complete()));
        }
        // The other candidates may be earlier sessions of the same terminal.
        let last = *likely.iter().max_by_key(|one| one.row.last_heard)?;
        let is_rival = |other: &&Claimant<'_>| other.place != last.place && last.heard_with(other).is_some();
        (!likely.iter().any(is_rival)).then_some(last.place)
    }
}

impl Step<'_> {
    /// Handles an escalation whose challenge cannot resolve its flag. For a clone, requests approval for the next step
    /// that affects a terminal.
    pub(crate) fn ask_in_place_of_challenge(&mut self, key: &EscalationKey) {
        if legacy::leaves_challenges_undecided(self.state) {
            return;
        }
        let state = &*self.state;
        let (Some(policy), Some(escalation)) = (state.policy(&key.1), state.reactions.escalations.get(key))
        else {
            return;
        };
        let is_clone = state.flags.get(escalation.flag).is_some_and(|flag| flag.kind == FlagKind::Clone);
        if !is_clone || escalation.asks.is_some() {
            return;
        }
        let mut later = policy.ladder.iter().enumerate().skip(escalation.next(policy).0);
        let next = later.find(|(_, rung)| !is_only_told(rung.kind) && state.fits(&key.0, rung));
        let Some((at, rung)) = next else { return };
        let rung = EscalationStep { approvals: rung.approvals.max(1), ..rung.clone() };
        let escalation = Escalation {
            asks: Some(at as u8),
            until: self.now.plus_millis(ASK_MILLIS),
            ..escalation.clone()
        };
        self.open_ask(escalation.flag, &key.1, &rung, escalation.until);
        self.state.set_escalation(key.clone(), Some(escalation));
    }

    /// Handles a message from a terminal with a cloned identity. A challenge may be possible now, or the decision
    /// deadline may have passed.
    pub(crate) fn review_challenge(&mut self, handle: DeviceHandle, flag: u32) {
        if legacy::leaves_challenges_undecided(self.state) {
            return;
        }
        let Some(subject) = self.state.subject_of(flag) else { return };
        let is_suspect = self.state.legitimacy_at(handle) == Legitimacy::Suspect;
        if !is_suspect || self.state.is_let_alone(&subject) {
            return;
        }
        let mut escalations = self.on_step(&subject, OperationKind::Challenge).into_iter();
        let Some((key, escalation)) = escalations.find(|(_, escalation)| escalation.flag == flag) else {
            return;
        };
        match escalation.phase {
            Phase::Wanted if self.state.can_answer_challenge(handle) => return self.want(&key),
            Phase::Wanted => {}
            Phase::Running if self.state.ownership(handle).is_left_to_people() => {}
            Phase::Running | Phase::Asking | Phase::Over => return,
        }
        let Some(until) = self.state.undecided_until(&key, &escalation) else {
            return self.ask_in_place_of_challenge(&key);
        };
        let together =
            self.state.heard_together(handle).filter(|heard| self.now.millis_since(*heard) < SPEAKS_MILLIS);
        if together.is_some_and(|heard| heard >= until) {
            self.spare_likely_owner(handle);
            self.challenge_settled(&subject, false);
        }
    }

    /// Handles approval of the step that was requested instead of a challenge. Returns the escalation as if it had
    /// reached that step, and the step's repetitions.
    pub(crate) fn decide_by_approval(
        &mut self,
        key: &EscalationKey,
        escalation: Escalation,
    ) -> (Escalation, u8) {
        let (Some(_), Some(handle)) =
            (self.state.undecided_until(key, &escalation), self.state.handle_of_subject(&key.0))
        else {
            return (escalation, 0);
        };
        self.spare_likely_owner(handle);
        self.note_challenge(&key.0, false);
        let next = self.state.policy(&key.1).map(|policy| escalation.next(policy));
        let repeats =
            next.filter(|(at, _)| escalation.asks.map(usize::from) == Some(*at)).map_or(0, |next| next.1);
        (Escalation { reached: None, ..escalation }, repeats)
    }

    /// Handles a different decision by an operator: ends the approval request, and no step runs automatically.
    pub(crate) fn end_undecided(&mut self, subject: &FlagSubject) {
        for (key, escalation) in self.on_step(subject, OperationKind::Challenge) {
            let policy = self.state.policy(&key.1).cloned();
            if let (Some(policy), Some(_)) = (policy, self.state.undecided_until(&key, &escalation)) {
                self.end_ask(escalation.flag);
                self.rest(&policy, key);
            }
        }
    }

    /// Closes the flag because nobody decided, and no second terminal was active concurrently when the deadline passed.
    pub(crate) fn close_undecided(&mut self, key: EscalationKey) {
        if let Some(handle) = self.state.handle_of_subject(&key.0) {
            self.close_clone(handle, "for days no two terminals spoke side by side");
        }
        self.state.set_escalation(key, None);
    }
}
