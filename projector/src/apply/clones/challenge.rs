//! Tracks challenges: what each terminal that uses an identity must prove, and what it has proven. `decision` evaluates
//! the results.

use super::holder::Terminal;
use super::legacy;
use crate::apply::decide::POLICY;
use crate::apply::enforcement::operation::clipped;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;

use crate::state::device_history::HistoryEvent;
use crate::state::handle::DeviceHandle;
use crate::state::holder::{Challenge, ChallengeResult, HEARD_ENOUGH, Proof};
use crate::state::session::Session;
use crate::state::timers::Timer;
use crate::vocabulary::DirectiveView;
use events::ids::Epoch;
use events::time::Timestamp;
use events::vocabulary::operation::{Cause, Settlement};
use events::vocabulary::shared::{DirectiveId, Factor, Factors, Legitimacy, OperationKind};
use events::vocabulary::{AbilitiesSeen, ChallengeOrdered, DeviceActivated, OperationOrdered};

/// After a gap in the log of this length, in milliseconds, a terminal's deadline for answering starts over.
const OUTAGE_MILLIS: u64 = 3 * 3_600_000;
/// A clone flag within this time after the last one counts as a repetition, in milliseconds.
const REPEATED_WITHIN_MILLIS: u64 = 30 * 24 * 3_600_000;
/// A proven clone plays on for at most this long while its owner looks for the activation code.
const CODE_ENTRY_MILLIS_MAX: u64 = 15 * 60_000;

impl WorkingState {
    /// Whether any terminal with this identity supports challenges.
    pub(crate) fn can_answer_challenge(&self, handle: DeviceHandle) -> bool {
        let tried = || self.trial.as_ref().is_some_and(|trial| trial.answers.contains(&handle.slot()));
        let answers = self.record(handle).sessions().any(Session::answers_challenges);
        answers || tried()
    }

    /// The factors of the challenge that a flag triggers.
    pub(crate) fn factors_asked(&self, handle: DeviceHandle, cause: &Cause) -> Factors {
        let Cause::Flag(flag) = cause else { return Factors::NONE };
        let device = self.device_at(handle);
        let rung = self
            .wanting(&device, OperationKind::Challenge, *flag)
            .and_then(|key| self.escalation_step_of(&key));
        let names = rung.map(|rung| rung.factors.as_slice()).unwrap_or_default();
        let named = |factor: &Factor| names.iter().any(|name| name == factor.as_str());
        Factor::ALL.iter().copied().filter(named).collect()
    }

    /// The clone flag that caused this command, if the previous clone flag was recently closed because only one
    /// terminal answered. A copy that alternates with its original passes every other challenge, so only the activation
    /// code can identify the owner.
    fn repeated_clone(&self, handle: DeviceHandle, order: u32) -> Option<u32> {
        if legacy::ignores_earlier_clone_flags(self) {
            return None;
        }
        let at = self.open_clone(handle)?;
        let flag = self.flags.get(at).filter(|flag| {
            self.operations.get(order).is_some_and(|order| order.cause == Cause::Flag(flag.id))
        })?;
        let earlier = self.index.flags_of.get(&flag.subject)?.iter().rev().filter(|earlier| **earlier != at);
        let (last, earlier) = earlier
            .filter_map(|at| Some((*at, self.flags.get(*at)?)))
            .find(|(_, earlier)| earlier.kind == flag.kind)?;
        let closed = earlier.cleared.as_ref().filter(|closed| closed.by == POLICY)?;
        let had_no_step = self.case_of_flag(last).is_none_or(|(_, case)| case.step.is_none());
        (had_no_step && self.stamp.millis_since(closed.stamp) < REPEATED_WITHIN_MILLIS).then_some(at)
    }

    /// Whether a policy challenged a cloned device for other factors than a code that its customer has.
    pub(super) fn code_can_break_tie(&self, handle: DeviceHandle, asked: &Challenge) -> bool {
        if legacy::leaves_ties_undecided(self) {
            return false;
        }
        !asked.factors.has(Factor::Code)
            && !self.lacks_code(handle)
            && self.operations.get(asked.order).is_some_and(|order| matches!(order.cause, Cause::Flag(_)))
    }

    fn policy_on(&self, flag: u32) -> Option<String> {
        let subject = self.subject_of(flag)?;
        self.escalations_of(&subject)
            .find(|(_, escalation)| escalation.flag == flag)
            .map(|(key, _)| key.1.clone())
    }

    /// What the terminal with this epoch must prove now. An agent that cannot answer challenges gets none.
    pub(crate) fn asks(&self, handle: DeviceHandle, epoch: Epoch) -> Factors {
        let record = self.record(handle);
        let incidents = &record.incidents;
        let (session, proof, evidence, bound_by) = match self
            .holder_of(handle, epoch)
            .and_then(|at| incidents.dispute.holders.get(at))
        {
            Some(holder) => (&holder.session, &holder.proof, &holder.evidence, holder.bound_by),
            None => {
                (&record.session, &incidents.dispute.proof, &incidents.dispute.evidence, incidents.bound_by)
            }
        };
        let missing = if session.answers_challenges() {
            self.with_code(handle, proof).missing()
        } else {
            Factors::NONE
        };
        if missing.has(Factor::Code)
            && (self.lacks_code(handle) || bound_by.is_none() && self.withholds_prompt(handle, evidence))
        {
            missing.without(Factors::CODE)
        } else {
            missing
        }
    }

    /// If a challenge cannot decide between several terminals, each is also asked for the activation code.
    pub(crate) fn with_code(&self, handle: DeviceHandle, proof: &Proof) -> Proof {
        match self.asks_all_for_code(handle) {
            true => Proof {
                asked: proof.asked.and(Factors::CODE),
                proven: proof.proven.without(Factors::CODE),
                ..*proof
            },
            false => *proof,
        }
    }

    /// Whether the terminal in the row is the only one that continues the session opened by the license's code. A copy of
    /// its flash would continue that session too. The row also keeps superseded epochs, whichever terminal is in it, so they
    /// do not count against a rival.
    fn brought_code(&self, handle: DeviceHandle) -> bool {
        let record = self.record(handle);
        let coded = self.code_branch(handle);
        let session = &record.session;
        let is_live =
            session.current.iter().chain(session.pending.iter()).any(|link| Some(link.branch) == coded);
        let has_rival = !record.incidents.dispute.holders.is_empty();
        session.has_branch(coded)
            && (is_live || !has_rival || legacy::superseded_epoch_proves_code(self))
            && record.sessions().filter(|other| other.has_branch(coded)).count() == 1
    }
}

impl Step<'_> {
    /// Precedes the resume or the activation to which it belongs.
    pub(crate) fn abilities_seen(&mut self, event: AbilitiesSeen) -> Outcome {
        if self.state.handle_of(&event.device).is_none() {
            return Outcome::Declined(Decline::UnknownDevice);
        }
        self.seen = Some(event);
        Outcome::Accepted
    }

    /// Applies a challenge that an operator requested.
    pub(crate) fn challenge_ordered(&mut self, ordinal: u16, event: ChallengeOrdered) -> Outcome {
        let ChallengeOrdered { device, factors, expires, by, reason } = event;
        let Some(handle) = self.state.handle_of(&device) else {
            return Outcome::Declined(Decline::UnknownDevice);
        };
        let factors: Factors = factors.into_iter().collect();
        if factors.is_empty() || expires <= self.now {
            return Outcome::Declined(Decline::Malformed);
        }
        if matches!(self.state.legitimacy_at(handle), Legitimacy::Revoked | Legitimacy::Retired)
            || factors.has(Factor::Code) && self.state.lacks_code(handle)
        {
            return Outcome::Declined(Decline::NotApplicable);
        }
        // A copy can answer any challenge, which would reopen what support has decided.
        if self.state.confirmed_owner(handle).is_some()
            && self.state.is_disputed(handle)
            && !factors.has(Factor::Code)
        {
            return Outcome::Declined(Decline::NotApplicable);
        }
        if !self.state.has_policies() || !self.state.can_answer_challenge(handle) {
            return Outcome::Declined(Decline::NoAnswer);
        }
        let cause = clipped(Cause::Operator { name: by, reason });
        let (kind, id) = (
            OperationKind::Challenge,
            DirectiveId { generation: self.state.generation, index: self.index, ordinal },
        );
        let order = OperationOrdered { kind, device, cause, expires };
        if self.was_ordered(&order) {
            return Outcome::Duplicate;
        }
        let at = self.record_order(handle, DirectiveView { id, kind, expires }, &order);
        self.challenge(handle, at, factors, expires);
        Outcome::Ordered { directive: None }
    }

    /// Challenges every terminal with this identity. Once the license's code has decided ownership, only the code is
    /// requested.
    pub(crate) fn challenge(&mut self, handle: DeviceHandle, order: u32, factors: Factors, until: Timestamp) {
        let (now, since) = (self.now, self.index);
        self.end_challenge(handle, Settlement::Expired);
        let repeated = self.state.repeated_clone(handle, order);
        if let Some(flag) = repeated.filter(|flag| self.state.case_of_flag(*flag).is_none()) {
            let policy = self.state.policy_on(flag);
            self.add_case(flag, policy, None, Timestamp::ZERO, None);
        }
        let repeated = repeated.filter(|_| !self.state.lacks_code(handle));
        let needs_code = self.state.code_branch(handle).is_some() || repeated.is_some();
        let factors = if needs_code { Factors::CODE } else { factors };
        let record = self.state.record_mut(handle);
        let within_ms = until.millis_since(now);
        let judged = ChallengeResult::NotYet;
        record.incidents.dispute.set_challenge(Challenge {
            order,
            factors,
            asked_at: now,
            since,
            within_ms,
            judged,
            code_deadline: None,
        });
        self.require_proof(Terminal::primary(handle), factors);
        self.ask_anew_for_usage(handle, order, factors);
        self.for_others(handle, |step, other| step.require_proof(other, factors));
        self.forget_forks(handle);
        self.suspect(Terminal::primary(handle));
        self.suspect_until(handle, until.plus_millis(self.state.settings.suspicion_ms));
        self.state.timers.set(until, Timer::DirectiveExpires, handle.slot());
    }

    pub(crate) fn require_proof(&mut self, terminal: Terminal, factors: Factors) {
        let handle = terminal.handle;
        self.proof_changed(terminal);
        let proven = if self.state.brought_code(handle) { Factors::CODE } else { Factors::NONE };
        let record = self.state.record_mut(handle);
        record.incidents.dispute.proof = Proof { proven, ..Proof::asks(factors) };
    }

    /// A terminal that is restricted because others use its identity can always present the code. An earlier activation
    /// with the code does not count as proof.
    pub(crate) fn ask_for_code(&mut self, terminal: Terminal) {
        self.proof_changed(terminal);
        let record = self.state.record_mut(terminal.handle);
        let proof = &mut record.incidents.dispute.proof;
        proof.asked = proof.asked.and(Factors::CODE);
        proof.proven = proof.proven.without(Factors::CODE);
    }

    /// Gives the owner time to enter the code before a step affects all terminals that have passed the challenge.
    pub(super) fn set_code_deadline(&mut self, handle: DeviceHandle, asked: Challenge) {
        let deadline = self.now.plus_millis(asked.within_ms.min(CODE_ENTRY_MILLIS_MAX));
        self.state
            .record_mut(handle)
            .incidents
            .dispute
            .set_challenge(Challenge { code_deadline: Some(deadline), ..asked });
        self.state.timers.set(deadline, Timer::DirectiveExpires, handle.slot());
        self.challenge_changed(handle);
    }

    /// Counts heartbeats whose verdicts contain the challenge. The next heartbeat shows that the terminal received it.
    pub(crate) fn count_asked(&mut self, handle: DeviceHandle) {
        let record = self.state.record(handle);
        let proof = record.incidents.dispute.proof;
        let Some(demand) = record.incidents.dispute.demand().filter(|_| !proof.missing().is_empty()) else {
            return;
        };
        if proof.told_at > Timestamp::ZERO || !record.session.answers_challenges() {
            return;
        }
        let now = self.now;
        let record = self.state.record_mut(handle);
        let proof = &mut record.incidents.dispute.proof;
        proof.heard += 1;
        if proof.heard >= HEARD_ENOUGH {
            proof.told_at = now;
            self.state.timers.set(now.plus_millis(demand.within_ms), Timer::DirectiveExpires, handle.slot());
        }
    }

    /// A terminal whose deadline expired while the cluster was down has not failed the challenge. It is challenged
    /// again.
    pub(crate) fn ask_again_after_outage(&mut self, handle: DeviceHandle) {
        if legacy::ignores_outages(self.state) {
            return;
        }
        let before = self.state.round.last_entry;
        if self.now.millis_since(before) < OUTAGE_MILLIS {
            return;
        }
        let Some(asked) =
            self.state.challenge_at(handle).filter(|asked| asked.judged == ChallengeResult::NotYet)
        else {
            return;
        };
        if asked.code_deadline.is_some() {
            self.set_code_deadline(handle, asked);
        }
        let ask_again = |step: &mut Self| {
            let record = step.state.record_mut(handle);
            let proof = &mut record.incidents.dispute.proof;
            if proof.told_at.plus_millis(asked.within_ms) > before {
                (proof.heard, proof.told_at) = (0, Timestamp::ZERO);
            }
        };
        ask_again(self);
        self.for_others(handle, |step, _| ask_again(step));
    }

    /// Records what a granted activation proves for the terminal in the device's row.
    pub(crate) fn prove(&mut self, handle: DeviceHandle, event: &DeviceActivated, signed_ticket: bool) {
        let record = self.state.record_mut(handle);
        let since = record.incidents.dispute.demand().map_or(0, |demand| demand.since);
        if record.incidents.dispute.proof.asked.is_empty() && event.code.is_none() {
            return;
        }
        // The node verified pre-shared key and signature, and compared the hardware.
        let hardware = event.mismatched.is_empty().then_some(Factor::Hardware);
        let signature = (signed_ticket && event.ticket_applied >= since).then_some(Factor::Signature);
        let code = event.code.map(|_| Factor::Code);
        let shown: Factors = [Some(Factor::Otp), hardware, signature, code].into_iter().flatten().collect();
        let proof = &mut record.incidents.dispute.proof;
        proof.proven = proof.proven.and(shown);
        let factors = shown.without(shown.without(proof.asked));
        if !factors.is_empty() {
            self.add_history(handle, HistoryEvent::Proved { epoch: event.epoch, factors });
        }
    }

    /// Completes the challenge command. Missing proofs are still requested.
    pub(crate) fn end_challenge(&mut self, handle: DeviceHandle, settlement: Settlement) {
        if let Some(asked) =
            self.state.challenge_at(handle).filter(|asked| asked.judged == ChallengeResult::NotYet)
        {
            self.settle_operation(handle, asked.order, settlement);
        }
    }
}
