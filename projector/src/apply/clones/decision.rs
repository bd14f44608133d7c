//! Decides which terminal owns an identity that several terminals use, based on their answers to a challenge.
//!
//! ```text
//!   issued ─▶ sent with each verdict ─▶ an activation proves factors ─┐
//!                   └─ received, but the deadline passed: failed ─────┴─▶ exactly one passed  it keeps the license
//!                                                                        none                escalation continues
//!                                                                        several             the same, after a wait for the code
//!                                                                        some cannot answer  the code or operators decide
//!   the license's own code ─▶ whoever presents it owns the device; from then on only this code starts a new session
//! ```
//!
//! An offline terminal has not failed. It is challenged when it reconnects.

use super::claimants::Claimant;
use super::holder::{HolderPosition, Terminal};
use super::legacy;
use super::ownership::Ownership;
use crate::apply::decide::POLICY;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::signal::{Detail, Signal, SignalKind};
use crate::state::handle::DeviceHandle;
use crate::state::holder::{Basis, Challenge, ChallengeResult, Holder, Proof};
use crate::state::row::Row;
use crate::state::session::Session;
use crate::vocabulary::subject::FlagSubject;
use events::time::Timestamp;
use events::vocabulary::operation::{Cause, Settlement};
use events::vocabulary::shared::{Factor, Factors, Legitimacy, OperationKind};

/// A terminal's progress with a challenge.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Claim {
    Proven,
    Failed,
    /// It was challenged, and its deadline has not passed.
    Asked,
    /// It has sent nothing since the challenge was issued.
    Silent,
    /// Its agent does not support challenges.
    Unable,
}

/// Whether another terminal with the identity is restricted or revoked.
pub(crate) fn is_bound(holder: &Holder) -> bool {
    matches!(holder.row.legitimacy, Legitimacy::Restricted | Legitimacy::Revoked)
}

impl WorkingState {
    fn claim(&self, row: &Row, session: &Session, proof: &Proof, asked: &Challenge) -> Claim {
        if proof.is_complete() {
            return Claim::Proven;
        }
        if row.last_heard < asked.asked_at {
            return Claim::Silent;
        }
        let can_answer_later = session.supports_challenges() && !legacy::ignores_pending_abilities(self);
        if !session.answers_challenges() && !can_answer_later {
            return Claim::Unable;
        }
        match proof.told_at {
            Timestamp::ZERO if self.stamp >= asked.until() => Claim::Silent,
            Timestamp::ZERO => Claim::Asked,
            told if self.stamp >= told.plus_millis(asked.within_ms) => Claim::Failed,
            _ => Claim::Asked,
        }
    }

    /// The progress of all terminals, starting with the one in the device's row.
    fn claims(&self, handle: DeviceHandle, asked: &Challenge) -> Vec<(HolderPosition, Claim)> {
        let claim = |one: Claimant<'_>| (one.place, self.claim(one.row, one.session, one.proof, asked));
        self.claimants(handle).into_iter().map(claim).collect()
    }

    /// Whether a command affects only the other terminals with this identity, because the one in the row proved
    /// ownership. An operator's revocation applies to all of them.
    pub(crate) fn spares_owner(&self, handle: DeviceHandle, kind: OperationKind, cause: &Cause) -> bool {
        let may_spare = match cause {
            Cause::Flag(_) => {
                matches!(kind, OperationKind::Restrict | OperationKind::Throttle | OperationKind::Revoke)
            }
            Cause::Operator { .. } => matches!(kind, OperationKind::Restrict | OperationKind::Throttle),
        };
        may_spare && self.ownership(handle).spares_primary() || self.is_ruled_by_evidence(handle, kind, cause)
    }

    /// Whether the ruling on a dispute selects the terminals that this command affects.
    pub(crate) fn is_ruled_by_evidence(
        &self,
        handle: DeviceHandle,
        kind: OperationKind,
        cause: &Cause,
    ) -> bool {
        let clone = self.open_clone(handle).and_then(|at| self.flags.get(at));
        kind == OperationKind::Restrict
            && clone.is_some_and(|flag| *cause == Cause::Flag(flag.id))
            && self.follows_evidence(handle)
    }

    /// Whether a restriction is meant only for copies: the clone flag has caused it, or an operator's has spared a terminal.
    pub(super) fn is_for_clone(&self, handle: DeviceHandle, order: u32) -> bool {
        let flag = self.open_clone(handle).and_then(|at| self.flags.get(at));
        let command = self.operations.get(order).filter(|it| it.directive.kind == OperationKind::Restrict);
        let incidents = &self.record(handle).incidents;
        let others = incidents.dispute.holders.iter().map(|it| it.bound_by);
        let spares_one = others.chain([incidents.bound_by]).any(|bound_by| bound_by != Some(order));
        flag.zip(command).is_some_and(|(flag, command)| match command.cause {
            Cause::Flag(cause) => cause == flag.id,
            Cause::Operator { .. } => spares_one && !legacy::keeps_operator_restrictions(self),
        })
    }

    /// Whether another terminal with this identity is restricted or revoked.
    pub(crate) fn others_are_bound(&self, handle: DeviceHandle) -> bool {
        self.record(handle).incidents.dispute.holders.iter().any(is_bound)
    }

    /// The command that restricts or revokes one of the terminals with this identity.
    fn binding_order(&self, handle: DeviceHandle) -> Option<u32> {
        let incidents = &self.record(handle).incidents;
        incidents
            .bound_by
            .or_else(|| incidents.dispute.holders.iter().find_map(|holder| holder.bound_by))
            .or_else(|| self.clone_restriction(handle))
    }
}

impl Step<'_> {
    /// Checks whether a new proof decides who owns the identity.
    pub(crate) fn weigh_answer(&mut self, handle: DeviceHandle, position: HolderPosition) {
        let record = self.state.record(handle);
        let late = |at: usize| {
            let proof = record.incidents.dispute.holders.get(at).map(|holder| holder.proof);
            let missing = proof.map_or(Factors::CODE, |proof| proof.missing().without(Factors::CODE));
            missing.is_empty() && proof.is_some_and(|proof| proof.asked != Factors::CODE)
        };
        let may_reopen = match self.state.ownership(handle) {
            Ownership::Decided(basis) => {
                basis == Basis::Challenge || legacy::reopens_any_decision(self.state)
            }
            _ => false,
        };
        match position {
            // The first terminal was accepted too early, so the decision is made again.
            HolderPosition::Secondary(at) if may_reopen && late(at) => {
                self.judge(handle, ChallengeResult::Undecided);
                self.close_clone(handle, "another terminal proved the same");
            }
            _ => self.weigh_claims(handle),
        }
    }

    /// Checks the claims again after time passed or a terminal proved something.
    pub(crate) fn weigh_claims(&mut self, handle: DeviceHandle) {
        let Some(asked) =
            self.state.challenge_at(handle).filter(|asked| asked.judged == ChallengeResult::NotYet)
        else {
            return;
        };
        let claims = self.state.claims(handle, &asked);
        let count = |claim: Claim| claims.iter().filter(|(_, other)| *other == claim).count();
        let first = claims.iter().find(|(_, claim)| *claim == Claim::Proven).map(|(position, _)| *position);
        let has_rival =
            claims.iter().any(|(position, claim)| Some(*position) != first && *claim != Claim::Silent);
        let may_show_up = self.state.open_clone(handle).is_some() && self.now < asked.until();
        self.note_failures(handle, &claims);
        match (count(Claim::Proven), count(Claim::Failed), count(Claim::Unable)) {
            _ if asked.code_deadline.is_some_and(|deadline| self.now < deadline) => {}
            _ if asked.code_deadline.is_some() => self.leave_undecided(handle),
            (2.., _, _) if self.state.code_can_break_tie(handle, &asked) => {
                self.set_code_deadline(handle, asked)
            }
            (2.., _, _) => self.leave_undecided(handle),
            _ if count(Claim::Asked) > 0 => {}
            (0, 0, 0) if self.fails_by_silence(handle, &asked) => self.leave_undecided(handle),
            (0, 0, _) => {}
            (1, 0, 0) if may_show_up => {}
            (1, _, 0) => {
                self.settle_for(
                    handle,
                    first.unwrap_or(HolderPosition::Primary),
                    asked.factors,
                    has_rival.then_some(Basis::Challenge),
                );
            }
            (1, _, _) if legacy::old_agent_prevents_decision(self.state) => {
                self.leave_to_people(handle, first)
            }
            // Old software can also present the code.
            (1, _, _) if asked.factors.has(Factor::Code) => {
                self.settle_for(
                    handle,
                    first.unwrap_or(HolderPosition::Primary),
                    asked.factors,
                    has_rival.then_some(Basis::Challenge),
                );
            }
            (0, _, 0) => self.leave_undecided(handle),
            (_, _, _) => self.leave_to_people(handle, first),
        }
    }

    fn note_failures(&mut self, handle: DeviceHandle, claims: &[(HolderPosition, Claim)]) {
        if legacy::keeps_no_evidence(self.state) {
            return;
        }
        if claims.iter().any(|(_, claim)| *claim == Claim::Proven) {
            let asks_code =
                self.state.challenge_at(handle).is_some_and(|asked| asked.factors.has(Factor::Code));
            // An owner may be away from the screen, so a missing code is no sign of a copy.
            for (position, _) in claims.iter().filter(|(_, claim)| *claim == Claim::Failed && !asks_code) {
                self.state.evidence_mut(handle, *position).into_iter().for_each(|it| it.has_failed = true);
            }
        }
    }

    /// Records that the primary terminal is the owner's.
    pub(super) fn decide(&mut self, handle: DeviceHandle, basis: Basis) {
        self.judge(handle, ChallengeResult::ForOne);
        if legacy::stores_no_basis(self.state) {
            return;
        }
        self.state.record_mut(handle).incidents.dispute.set_decision(basis);
    }

    /// Ends what the dispute has done to the owner. After a new decision, the policy continues against the others.
    pub(super) fn free_owner(&mut self, handle: DeviceHandle, is_new_decision: bool) {
        self.clear_name(handle);
        self.free_owner_in_case(handle);
        if is_new_decision {
            let device = self.state.device_at(handle);
            self.challenge_settled(&FlagSubject::Device(device), false);
            self.relieve_owner(handle);
            self.resume_referral(handle);
        }
    }

    pub(super) fn judge(&mut self, handle: DeviceHandle, judged: ChallengeResult) {
        self.challenge_changed(handle);
        self.state.record_mut(handle).incidents.dispute.set_result(judged);
    }

    /// One terminal proved what no other could: it owns the identity. Without a rival there is nothing to decide, and
    /// no `basis`.
    fn settle_for(
        &mut self,
        handle: DeviceHandle,
        winner: HolderPosition,
        factors: Factors,
        basis: Option<Basis>,
    ) {
        if let HolderPosition::Secondary(at) = winner {
            self.give_place_to(handle, at);
        }
        // This applies even without a rival, because a copy may use the service without ever contacting the cluster.
        self.supersede_when_renewed(handle);
        self.signal_challenge(handle, SignalKind::ChallengePassed, factors);
        self.end_challenge(handle, Settlement::Obeyed);
        if let Some(basis) = basis {
            self.decide(handle, basis);
            if self.state.is_provisional(handle) {
                self.renew_playing_terminals(handle);
            }
            return self.free_owner(handle, true);
        }
        self.judge(handle, ChallengeResult::Undecided);
        self.free_owner(handle, false);
        let device = self.state.device_at(handle);
        self.challenge_settled(&FlagSubject::Device(device), true);
        self.close_clone(handle, "the terminal proved what it was asked for, and no other spoke");
        self.end_dispute(handle);
    }

    /// The terminal in the row owns the identity, so flags caused by the others are closed.
    fn clear_name(&mut self, handle: DeviceHandle) {
        self.forget_forks(handle);
        let record = self.state.record_mut(handle);
        record.incidents.dispute.proof = Proof::NONE;
        record.incidents.suspect_until = Timestamp::ZERO;
        let bound_by = record.incidents.bound_by;
        let order = bound_by.and_then(|at| self.state.operations.get(at));
        let by_person = order.is_some_and(|order| matches!(order.cause, Cause::Operator { .. }))
            && bound_by.is_some_and(|order| !self.state.is_for_clone(handle, order));
        // Owning the identity does not excuse a flood, so such a restriction ends only with its own flag.
        let for_usage = bound_by.is_some_and(|order| self.state.usage_flag_of(order).is_some());
        // Each revocation was approved by an operator.
        if by_person || for_usage || self.state.legitimacy_at(handle) == Legitimacy::Revoked {
            return;
        }
        self.state.record_mut(handle).incidents.bound_by = None;
        self.set_legitimacy(handle, self.normal_legitimacy(handle));
    }

    /// Limits running automated steps to the other terminals, and releases the license, which belongs to the owner.
    fn relieve_owner(&mut self, handle: DeviceHandle) {
        self.mark_throttled(handle, false);
        self.release_license(handle);
        self.pass_over_license(&FlagSubject::Device(self.state.device_at(handle)));
    }

    /// The terminal that presents the license's own code, or that support confirms, owns it. The last one counts, so
    /// that the buyer is never locked out. `protect` runs once that terminal is in the device's row.
    pub(super) fn settle_for_customer(
        &mut self,
        handle: DeviceHandle,
        position: HolderPosition,
        basis: Basis,
        protect: impl FnOnce(&mut Self),
    ) {
        let Some(at) = self.state.open_clone(handle) else { return };
        if let HolderPosition::Secondary(holder) = position {
            self.give_place_to(handle, holder);
        }
        let flagged_at = self.state.flags.get(at).map_or(self.now, |flag| flag.raised_at);
        protect(self);
        let asked_at = legacy::encode_customer_decision(self, handle, flagged_at).unwrap_or(flagged_at);
        let record = self.state.record_mut(handle);
        let factors = Factors::CODE;
        // Other terminals count as rivals, regardless of how long ago they failed the challenge.
        let has_rival =
            record.incidents.dispute.holders.iter().any(|holder| holder.row.last_heard >= asked_at);
        record.incidents.dispute.proof = Proof { proven: factors, ..Proof::asks(factors) };
        self.for_others(handle, |step, other| step.require_proof(other, factors));
        let order = self.state.binding_order(handle);
        self.settle_for(handle, HolderPosition::Primary, factors, has_rival.then_some(basis));
        if let Some(order) = order {
            self.for_others(handle, |step, other| step.bind_too(other, order));
        }
    }

    /// Handles a granted activation that presented the code. From now on, only the code can open a session without a
    /// predecessor, because a copy has all other credentials.
    pub(crate) fn require_code_from_now(&mut self, handle: DeviceHandle) {
        let record = self.state.record(handle);
        let coded = record.session.pending.last().map(|link| link.branch);
        if !legacy::keeps_rival_epochs(self.state) {
            let record = self.state.record_mut(handle);
            // A copy that used its pending epoch first would displace the owner's.
            record.session.pending.retain(|link| Some(link.branch) == coded);
        }
        self.reserve_for_code(handle, coded);
    }

    /// Restricts a terminal that was considered the owner until now, in the same way as the others.
    fn bind_too(&mut self, terminal: Terminal, order: u32) {
        if self.state.record(terminal.handle).incidents.bound_by.is_none() {
            self.bind_one(terminal, order, Legitimacy::Restricted);
        }
    }

    /// Applies the restriction to the other terminals only.
    pub(crate) fn spare(&mut self, handle: DeviceHandle) {
        let basis =
            if let Ownership::Decided(basis) = self.state.ownership(handle) { basis } else { Basis::Likely };
        self.decide(handle, basis);
        self.supersede_when_renewed(handle);
        self.clear_name(handle);
        self.relieve_owner(handle);
    }

    /// Handles a dispute that no code decided. The next steps exempt the likely owner, or affect all terminals if there
    /// is none. An affected owner can recover the device with the code.
    pub(crate) fn spare_likely_owner(&mut self, handle: DeviceHandle) {
        let owner = self.state.likely_owner(handle).filter(|_| self.state.claimants(handle).len() > 1);
        self.end_challenge(handle, Settlement::Expired);
        let Some(owner) = owner else { return self.judge(handle, ChallengeResult::Undecided) };
        if let HolderPosition::Secondary(at) = owner {
            self.give_place_to(handle, at);
        }
        if legacy::stores_no_basis(self.state) {
            legacy::encode_likely_owner(self, handle);
        } else {
            self.decide(handle, Basis::Likely);
        }
        self.for_others(handle, |step, other| step.require_proof(other, Factors::CODE));
        self.spare(handle);
    }

    /// Handles an operator's reinstatement of all terminals with this identity.
    pub(crate) fn forgive_others(&mut self, handle: DeviceHandle) {
        self.judge(handle, ChallengeResult::Undecided);
        self.forget_confirmation(handle);
        self.state.set_code_branch(handle, None);
    }

    /// Handles the end of a command that restricted the other terminals. Those that lost to the owner are removed if
    /// the flag closes too.
    pub(crate) fn lift_others(&mut self, handle: DeviceHandle) {
        let subject = FlagSubject::Device(self.state.device_at(handle));
        if self.state.ownership(handle).spares_primary() && !self.state.bound_for(&subject).is_empty() {
            return;
        }
        self.for_others(handle, |step, other| {
            let order = step.state.record(handle).incidents.bound_by;
            let ends =
                order.and_then(|at| step.state.operations.get(at)).map(|order| order.directive.expires);
            if ends.is_some_and(|ends| ends > Timestamp::ZERO && ends <= step.now) {
                step.state.record_mut(handle).incidents.bound_by = None;
                step.set_legitimacy_of(other, Legitimacy::Suspect);
            }
        });
    }

    /// Handles a challenge that no terminal passed, or that several passed.
    fn leave_undecided(&mut self, handle: DeviceHandle) {
        let challenge = self.state.challenge_at(handle);
        let nobody = challenge.is_some_and(|asked| {
            self.state.claims(handle, &asked).iter().all(|(_, claim)| *claim != Claim::Proven)
        });
        // If a terminal passed, the others are evaluated separately from the device.
        if let Some(asked) = challenge.filter(|_| nobody) {
            self.signal_challenge(handle, SignalKind::ChallengeFailed, asked.factors);
        }
        self.end_challenge(handle, if nobody { Settlement::Refused } else { Settlement::Obeyed });
        self.judge(handle, ChallengeResult::Undecided);
        self.challenge_settled(&FlagSubject::Device(self.state.device_at(handle)), false);
    }

    /// A terminal whose agent cannot answer challenges is not punished for that.
    fn leave_to_people(&mut self, handle: DeviceHandle, proven: Option<HolderPosition>) {
        if let Some(HolderPosition::Secondary(at)) = proven {
            self.give_place_to(handle, at);
        }
        self.end_challenge(handle, Settlement::Refused);
        self.judge(handle, ChallengeResult::ForPeople);
        self.leave_challenge_to_people(&FlagSubject::Device(self.state.device_at(handle)));
    }

    /// Closes the flag, since the owner is known.
    pub(crate) fn close_clone(&mut self, handle: DeviceHandle, why: &str) {
        let Some(at) = self.state.open_clone(handle) else { return };
        let Some((flag, subject)) = self.state.flags.get(at).map(|flag| (flag.id, flag.subject.clone()))
        else {
            return;
        };
        self.forget_escalations(&subject, Some(at));
        self.give_back_for(handle, flag);
        self.end_case(at);
        self.clear_flag(at, POLICY, why);
    }

    /// The owner's terminal was copied again, so the decision no longer identifies one terminal. The next flag continues
    /// the escalation.
    pub(crate) fn close_outdated_decision(&mut self, handle: DeviceHandle) {
        let Some(flag) = self.state.open_clone(handle) else { return };
        let Some(subject) = self.state.subject_of(flag) else { return };
        let escalations = self.state.escalations_of(&subject).filter(|(_, it)| it.flag == flag);
        for key in Vec::from_iter(escalations.map(|(key, _)| key.clone())) {
            if let Some(policy) = self.state.policy(&key.1).cloned() {
                self.rest(&policy, key);
            }
        }
        self.end_case(flag);
        self.clear_flag(flag, POLICY, "the owner's terminal was copied again");
    }

    pub(crate) fn signal_challenge(&mut self, handle: DeviceHandle, kind: SignalKind, factors: Factors) {
        let device = self.state.device_at(handle);
        for factor in factors.iter() {
            self.signal(Signal::of_device(kind, device).with(Detail::Factor(factor)));
        }
    }
}
