//! A challenge cannot tell a copy from the original if the software of one answers no challenges. Then the activation code
//! decides, and people are asked for the next step. If nobody decides, that step comes by itself.
//!
//! ```text
//!   asked ─┬─ the code, or people allow it ───────────────▶ the next step, for all but the owner
//!          ├─ a day passed, and two terminals still speak ─▶ the same
//!          ├─ people refuse it, or restrict by hand ───────▶ nothing more
//!          └─ a week passed without two terminals ─────────▶ the finding is closed
//! ```
//!
//! Meanwhile the position stays on the challenge, and its `asks` names the later step.

use super::asking::ASK_MILLIS;
use super::ladder::is_only_told;
use crate::apply::claimants::Claimant;
use crate::apply::holder::HolderPlace;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::features;
use crate::rules::policy::Rung;
use crate::state::climb::{Climb, ClimbKey, Phase};
use crate::vocabulary::subject::FlagSubject;
use events::ids::Slot;
use events::time::Timestamp;
use events::vocabulary::shared::{FlagKind, Legitimacy, OperationKind};

/// The time that the customer and people have to decide, in milliseconds.
const DECIDE_MILLIS: u64 = 24 * 3_600_000;
/// Terminals that were heard within this time still speak, in milliseconds.
const SPEAKS_MILLIS: u64 = 3_600_000;

impl WorkingState {
    /// If a position waits for a decision in place of a challenge: the time from which its next step comes by itself.
    pub(crate) fn undecided_until(&self, key: &ClimbKey, climb: &Climb) -> Option<Timestamp> {
        let asks_later = climb.asks.is_some_and(|asked| asked != climb.rung);
        let waits = asks_later && self.rung_of(key)?.kind == OperationKind::Challenge;
        waits.then(|| {
            Timestamp::from_millis(climb.until.as_millis().saturating_sub(ASK_MILLIS - DECIDE_MILLIS))
        })
    }

    /// As [`WorkingState::undecided_until`], for any position of a device.
    pub(crate) fn undecided(&self, subject: &FlagSubject) -> Option<Timestamp> {
        self.climbs_of(subject).find_map(|(key, climb)| self.undecided_until(key, climb))
    }

    /// The terminal that keeps its service if no code decides. Anybody can claim to run old software, and a legitimate terminal
    /// can fall back to it, so the software says nothing. It is the one on the source where the license was activated. If none
    /// is there, it is the one that proved itself; but not at the auth callout, where each one shows the device key.
    pub(crate) fn likely_owner(&self, slot: Slot) -> Option<HolderPlace> {
        let all = self.claimants(slot);
        let license = self.records.get(slot)?.license.and_then(|at| self.licenses.get(at));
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
        // The others may be earlier sessions of the same terminal.
        let last = *likely.iter().max_by_key(|one| one.row.last_heard)?;
        let is_rival = |other: &&Claimant<'_>| other.place != last.place && last.heard_with(other).is_some();
        (!likely.iter().any(is_rival)).then_some(last.place)
    }
}

impl Step<'_> {
    /// The challenge of a position cannot decide its finding. For a clone people are asked for the next step that hits a
    /// terminal.
    pub(crate) fn ask_in_place_of_challenge(&mut self, key: &ClimbKey) {
        let state = &*self.state;
        let (Some(policy), Some(climb)) = (state.policy(&key.1), state.reactions.climbs.get(key)) else {
            return;
        };
        let is_clone = state.flags.get(climb.flag).is_some_and(|flag| flag.kind == FlagKind::Clone);
        if !state.has_level(features::CODE_CHALLENGES) || !is_clone || climb.asks.is_some() {
            return;
        }
        let mut later = policy.ladder.iter().enumerate().skip(climb.next(policy).0);
        let next = later.find(|(_, rung)| !is_only_told(rung.kind) && state.fits(&key.0, rung));
        let Some((at, rung)) = next else { return };
        let rung = Rung { approvals: rung.approvals.max(1), ..rung.clone() };
        let climb = Climb { asks: Some(at as u8), until: self.now.plus_millis(ASK_MILLIS), ..climb.clone() };
        self.open_ask(climb.flag, &key.1, &rung, climb.until);
        self.state.set_climb(key.clone(), Some(climb));
    }

    /// A terminal with a cloned identity spoke. Its challenge may be possible now, or the time to decide may be over.
    pub(crate) fn review_challenge(&mut self, slot: Slot, flag: u32) {
        let Some(subject) = self.state.subject_of(flag) else { return };
        let is_suspect = self.state.legitimacy_at(slot) == Some(Legitimacy::Suspect);
        if !self.state.has_level(features::CODE_CHALLENGES)
            || !is_suspect
            || self.state.is_let_alone(&subject)
        {
            return;
        }
        let mut climbs = self.on_step(&subject, OperationKind::Challenge).into_iter();
        let Some((key, climb)) = climbs.find(|(_, climb)| climb.flag == flag) else { return };
        match climb.phase {
            Phase::Wanted if self.state.can_answer_challenge(slot) => return self.want(&key),
            Phase::Wanted => {}
            Phase::Running if self.state.is_left_to_people(slot) => {}
            Phase::Running | Phase::Asking | Phase::Over => return,
        }
        let Some(until) = self.state.undecided_until(&key, &climb) else {
            return self.ask_in_place_of_challenge(&key);
        };
        let together =
            self.state.heard_together(slot).filter(|heard| self.now.millis_since(*heard) < SPEAKS_MILLIS);
        if together.is_some_and(|heard| heard >= until) {
            self.spare_likely_owner(slot);
            self.challenge_settled(&subject, false);
        }
    }

    /// People allowed the step that was asked for in place of a challenge. Returns the position as if it had reached that
    /// step, and the step's repetitions.
    pub(crate) fn decide_by_approval(&mut self, key: &ClimbKey, climb: Climb) -> (Climb, u8) {
        let (Some(_), Some(slot)) =
            (self.state.undecided_until(key, &climb), self.state.slot_of_subject(&key.0))
        else {
            return (climb, 0);
        };
        self.spare_likely_owner(slot);
        self.note_challenge(&key.0, false);
        let next = self.state.policy(&key.1).map(|policy| climb.next(policy));
        let repeats =
            next.filter(|(at, _)| climb.asks.map(usize::from) == Some(*at)).map_or(0, |next| next.1);
        (Climb { reached: None, ..climb }, repeats)
    }

    /// A person decided otherwise, so nobody is asked any more, and no step comes by itself.
    pub(crate) fn end_undecided(&mut self, subject: &FlagSubject) {
        for (key, climb) in self.on_step(subject, OperationKind::Challenge) {
            let policy = self.state.policy(&key.1).cloned();
            if let (Some(policy), Some(_)) = (policy, self.state.undecided_until(&key, &climb)) {
                self.end_ask(climb.flag);
                self.rest(&policy, key);
            }
        }
    }

    /// Nobody decided, and no second terminal spoke beside the first when the time for that was over.
    pub(crate) fn close_undecided(&mut self, key: ClimbKey) {
        if let Some(slot) = self.state.slot_of_subject(&key.0) {
            self.close_clone(slot, "for days no two terminals spoke side by side");
        }
        self.state.set_climb(key, None);
    }
}
