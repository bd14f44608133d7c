//! Challenges for flags that come from usage reports. The copies behind such a flag never contact the cluster, so these
//! challenges differ from those of a proven clone:
//!
//! - The activation code must be typed again, even if it opened the current session.
//! - Silence counts as failure, because somebody is using the identity.
//! - A late answer still ends the restriction that followed.
//! - Any answer supersedes the license token that the copies hold.

use crate::apply::decide::POLICY;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::signal::SignalKind;
use crate::state::escalation::Phase;
use crate::state::handle::DeviceHandle;
use crate::state::holder::{Challenge, Proof};
use crate::state::timers::Timer;
use crate::vocabulary::subject::FlagSubject;
use events::ids::Epoch;
use events::vocabulary::operation::{Cause, Settlement};
use events::vocabulary::shared::{Factors, Legitimacy, OperationKind};

/// After a pause of the log of this length, in milliseconds, the cluster was down and no terminal could answer.
const OUTAGE_MILLIS: u64 = 5 * 60_000;

impl WorkingState {
    /// The usage flag that caused this command.
    pub(crate) fn usage_flag_of(&self, order: u32) -> Option<u32> {
        let Cause::Flag(id) = &self.operations.get(order)?.cause else { return None };
        let at = *self.index.flags.get(id)?;
        self.flags.get(at)?.is_about_usage().then_some(at)
    }

    /// The device's open usage flags that an answer to a challenge resolves, according to their policies.
    pub(crate) fn answerable_usage_flags(&self, handle: DeviceHandle) -> Vec<u32> {
        let subject = FlagSubject::Device(self.device_at(handle));
        let challenges = |name: &str| {
            self.policy(name).is_some_and(|policy| {
                !policy.simulate && policy.ladder.iter().any(|step| step.kind == OperationKind::Challenge)
            })
        };
        let running = self
            .escalations_of(&subject)
            .filter(|(key, escalation)| escalation.phase != Phase::Over && challenges(&key.1));
        let is_open = |at: &u32| {
            self.flags.get(*at).is_some_and(|flag| flag.cleared.is_none() && flag.is_about_usage())
        };
        running.map(|(_, escalation)| escalation.flag).filter(is_open).collect()
    }

    /// Whether the activation code has ended this epoch: it was superseded when the owner typed the code.
    pub(crate) fn is_ended_by_code(&self, handle: DeviceHandle, epoch: Epoch) -> bool {
        let has_floor = self.license_at(handle).is_some_and(|license| license.floor.to_continue > 0);
        self.code_branch(handle).is_some_and(|branch| epoch < branch)
            && has_floor
            && !self.is_disputed(handle)
    }
}

impl Step<'_> {
    /// Handles a newly issued challenge. For a usage flag, the terminal's earlier proofs do not count.
    pub(crate) fn ask_anew_for_usage(&mut self, handle: DeviceHandle, order: u32, factors: Factors) {
        if self.state.usage_flag_of(order).is_some() {
            self.state.record_mut(handle).incidents.dispute.proof = Proof::asks(factors);
        }
    }

    /// Whether a challenge that no terminal received counts as failed. After a cluster outage, the wait starts over.
    pub(crate) fn fails_by_silence(&mut self, handle: DeviceHandle, asked: &Challenge) -> bool {
        if self.state.usage_flag_of(asked.order).is_none() {
            return false;
        }
        let round = self.state.round;
        let was_down = self.now.millis_since(round.last_entry) >= OUTAGE_MILLIS;
        let since = if was_down { self.now } else { round.listens_since.max(asked.asked_at) };
        let until = since.plus_millis(asked.within_ms);
        if self.now < until {
            self.state.timers.set(until, Timer::DirectiveExpires, handle.slot());
        }
        self.now >= until
    }

    /// Runs after an activation was granted and evaluated. `flags` are the answerable usage flags from before it.
    /// `typed_code` is true if it presented the code of the device's existing license, and `is_proof` if that code
    /// identifies the owner.
    pub(crate) fn resolve_usage_flags(
        &mut self,
        handle: DeviceHandle,
        flags: &[u32],
        typed_code: bool,
        is_proof: bool,
    ) {
        if typed_code && is_proof {
            self.supersede_now(handle);
        }
        if typed_code && is_proof && !flags.is_empty() {
            self.require_code_from_now(handle);
        }
        if flags.is_empty() {
            return;
        }
        let record = self.state.record(handle);
        let dispute = &record.incidents.dispute;
        let (proof, order) = (dispute.proof, dispute.challenge().map(|challenge| challenge.order));
        let answered =
            order.filter(|_| proof.is_complete()).and_then(|order| self.state.usage_flag_of(order));
        for &flag in flags {
            if self.state.is_open(flag) && (typed_code || answered == Some(flag)) {
                self.accept_late_answer(handle, flag, if typed_code { Factors::CODE } else { proof.asked });
            }
        }
    }

    pub(super) fn accept_late_answer(&mut self, handle: DeviceHandle, flag: u32, factors: Factors) {
        let Some((id, subject)) = self.state.flags.get(flag).map(|flag| (flag.id, flag.subject.clone()))
        else {
            return;
        };
        let bound_by = self.state.record(handle).incidents.bound_by;
        let is_restricted = self.state.legitimacy_at(handle) == Legitimacy::Restricted
            && bound_by.and_then(|order| self.state.usage_flag_of(order)) == Some(flag);
        self.signal_challenge(handle, SignalKind::ChallengePassed, factors);
        self.note_challenge(&subject, true);
        self.forget_escalations(&subject, Some(flag));
        self.give_back_for(handle, id);
        self.end_case(flag);
        self.clear_flag(flag, POLICY, "the terminal proved what it was asked for");
        if is_restricted {
            self.withdraw(handle, |kind| kind == OperationKind::Restrict);
            self.unbind(handle);
            self.supersede_now(handle);
        } else {
            self.supersede_when_renewed(handle);
        }
    }

    /// A flag was closed. If it is the usage flag that the device is challenged for, the challenge ends with it.
    pub(crate) fn end_usage_challenge(&mut self, handle: DeviceHandle, flag: u32) {
        let asked = self.state.challenge_at(handle).and_then(|asked| self.state.usage_flag_of(asked.order));
        if asked != Some(flag) || self.state.open_clone(handle).is_some() {
            return;
        }
        self.end_challenge(handle, Settlement::Expired);
        self.end_dispute(handle);
        if self.state.legitimacy_at(handle) == Legitimacy::Suspect {
            self.set_legitimacy(handle, self.normal_legitimacy(handle));
        }
    }
}
