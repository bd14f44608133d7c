//! Raises, confirms and closes flags. Detectors raise them, and operators clear them.

use super::legacy;
use super::notes::Note;
use crate::apply::changes::Change;
use crate::apply::decide::POLICY;
use crate::apply::effects::Notice;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::signal::{Detail, Signal, SignalKind};
use crate::state::device_history::HistoryEvent;
use crate::state::escalation::Phase;
use crate::state::flag::{Flag, Review, RuleMatch};
use crate::state::handle::DeviceHandle;
use crate::text::clip;
use crate::vocabulary::FlagClass;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{FlagId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::policy::Decision;
use events::vocabulary::shared::{FlagKind, Legitimacy, OperationKind};
use events::vocabulary::{ConfirmationWithdrawn, FlagCleared, FlagConfirmed};
use sha2::{Digest, Sha256};

/// Log indices that a flag lists as its evidence.
const EVIDENCE_KEPT: usize = 16;

impl WorkingState {
    /// Whether this flag has no case in force, and can lead to nothing but notifications.
    pub(crate) fn only_notifies(&self, at: u32) -> bool {
        let Some(flag) = self.flags.get(at) else { return false };
        let active =
            self.escalations_of(&flag.subject).filter(|(_, it)| it.flag == at && it.phase != Phase::Over);
        let policies = active.filter_map(|(key, _)| self.policy(&key.1)).filter(|policy| !policy.simulate);
        let mut steps = policies.flat_map(|policy| &policy.ladder);
        // These kinds have effects without a policy, for as long as they are open.
        !matches!(flag.kind, FlagKind::Clone | FlagKind::CodeBruteforce)
            && self.case_of_flag(at).is_none_or(|(_, case)| !case.is_open())
            && steps.all(|step| {
                step.kind == OperationKind::Notify && !step.confine || !self.fits(&flag.subject, step)
            })
    }

    /// A rule without `raises` that only notifies has no part in a restriction, so its flag needs its own review.
    pub(crate) fn outlasts_reinstatement(&self, at: u32) -> bool {
        self.flags.get(at).is_some_and(|flag| flag.class().rule.is_some())
            && self.case_of_flag(at).is_none()
            && self.only_notifies(at)
    }

    /// The device that automation restricts for this flag, if its owner could lift the restriction with the code or
    /// another challenge answer. Closing the flag ends the challenge, so the restriction must end too.
    fn restricted_until_answer(&self, at: u32) -> Option<DeviceHandle> {
        if legacy::keeps_restriction_of_cleared_flag(self) {
            return None;
        }
        let flag = self.flags.get(at)?;
        let handle = self.handle_of_subject(&flag.subject)?;
        let order = self.operations.get(self.record(handle).incidents.bound_by?)?;
        let is_answerable = flag.kind == FlagKind::Clone || self.answerable_usage_flags(handle).contains(&at);
        let is_restricted = self.legitimacy_at(handle) == Legitimacy::Restricted;
        (is_answerable && is_restricted && order.cause == Cause::Flag(flag.id)).then_some(handle)
    }
}

impl Step<'_> {
    /// Raises a flag, or adds to the open one of the same kind and subject. True if it was raised.
    pub(crate) fn raise(
        &mut self,
        kind: FlagKind,
        subject: FlagSubject,
        evidence: &[LogIndex],
        count: u64,
    ) -> bool {
        self.raise_found(kind.into(), subject, evidence, count, None)
    }

    /// Like [`Step::raise`], with a rule's match. An experimental rule's flag is raised again when a stable
    /// rule, or the protocol, detects the same thing.
    pub(crate) fn raise_found(
        &mut self,
        class: FlagClass,
        subject: FlagSubject,
        evidence: &[LogIndex],
        count: u64,
        found: Option<RuleMatch>,
    ) -> bool {
        let kind = class.kind;
        if matches!(&subject, FlagSubject::Device(device) if self.state.may_be_impersonated(device)) {
            return false;
        }
        if found.is_none() {
            self.note_proof(kind, &subject, evidence, count);
        }
        let found = found.map(Box::new);
        let open = self.state.index.open_flags.get(&(class, subject.clone())).copied();
        if let Some(flag) = open.and_then(|at| self.state.stored.flags.get_mut(at)) {
            flag.count = flag.count.saturating_add(count);
            add_evidence(flag, evidence);
            // An open flag about heartbeats must not exempt a device from the rules about service usage.
            let is_usage = |found: &RuleMatch| found.is_about_usage() && !found.reports_only;
            let takes_over = found.as_deref().is_some_and(is_usage) && !flag.is_about_usage();
            let counts_now =
                takes_over || flag.reports_only() && found.as_ref().is_none_or(|found| !found.reports_only);
            // Evidence that only an experimental rule sees triggers no step for a stable rule's flag.
            let is_seen = flag.reports_only() || found.as_ref().is_none_or(|found| !found.reports_only);
            let is_same_rule = flag.rule() == found.as_ref().map_or(kind.as_str(), |found| &found.rule);
            if let Some(at) = open.filter(|_| counts_now) {
                self.state.index.close_flag(flag);
                flag.found = found;
                self.state.index.open_flag(flag, at);
            }
            if let Some(at) = open.filter(|_| is_seen) {
                self.see_again(at, self.now);
            }
            if let Some(at) = open.filter(|_| is_same_rule) {
                self.escalate_confinement(at);
            }
            if let Some(at) = open.filter(|_| counts_now) {
                self.react(at);
            }
            return counts_now;
        }
        let number = self.state.flags.next_number() as usize;
        let first = evidence.first().copied().unwrap_or(self.index);
        let mut flag = Flag {
            id: flag_id(kind, &subject, first, number),
            kind,
            subject,
            raised: self.index,
            raised_at: self.now,
            seen_again: Timestamp::ZERO,
            evidence: Vec::new(),
            count,
            cleared: None,
            confirmed: None,
            found,
            origin: None,
        };
        add_evidence(&mut flag, evidence);
        flag.origin = self.state.origin_to_keep(&flag);
        if let Some(handle) = self.state.handle_of_subject(&flag.subject) {
            self.add_history(handle, HistoryEvent::Flagged { kind, flag: flag.id });
        }
        self.state.charts.count_flag(kind);
        let at = self.state.flags.push(flag.clone());
        self.state.index.add_flag(at, flag.id, &flag.subject);
        self.state.index.open_flag(&flag, at);
        let (id, subject, evidence) = (flag.id, flag.subject.clone(), flag.evidence.clone());
        let signal = Signal { subject: Some(subject.clone()), ..Signal::new(SignalKind::Flag) };
        self.signal(signal.with(Detail::Flag(kind)));
        self.changed(Change::FlagRaised { flag: id, subject, rule_name: flag.rule().to_owned(), evidence });
        self.notice(Notice::FlagRaised(Box::new(flag)));
        self.react(at);
        true
    }

    pub(crate) fn flag_cleared(&mut self, event: &FlagCleared) -> Outcome {
        let Some(at) = self.state.index.flags.get(&event.flag).copied() else {
            return Outcome::Declined(Decline::UnknownFlag);
        };
        if self.state.flags.get(at).is_none_or(|flag| flag.cleared.is_some()) {
            return Outcome::Duplicate;
        }
        let restricted = self.state.restricted_until_answer(at);
        self.close_finding(at, &event.by, &event.reason);
        if !legacy::keeps_case_of_cleared_flag(self.state)
            && self.state.case_of_flag(at).is_some_and(|(_, case)| case.step.is_none())
        {
            self.end_case(at);
        }
        if let Some(handle) = restricted {
            self.withdraw(handle, |kind| kind == OperationKind::Restrict);
            self.give_back_for(handle, event.flag);
            self.end_case(at);
            self.unbind(handle);
        }
        Outcome::Accepted
    }

    /// Closes a flag for an operator: it causes no further steps, its approval request ends, and its subject gets a
    /// cool-down. Closing a confirmed flag that only notifies is no decision in the subject's favor, so it starts none.
    pub(crate) fn close_finding(&mut self, at: u32, by: &str, reason: &str) {
        let Some(subject) = self.state.subject_of(at) else { return };
        let is_correct = |flag: &&Flag| {
            !legacy::always_starts_cool_down(self.state)
                && flag.confirmed.is_some()
                && self.state.only_notifies(at)
        };
        let correct = self.state.flags.get(at).filter(is_correct).map(Flag::class);
        if let Some(class) = correct.clone() {
            self.note(|| Note::ClosedAsCorrect { class, subject: subject.clone() });
        }
        self.forget_escalations(&subject, Some(at));
        self.end_ask(at);
        self.clear_flag(at, by, reason);
        if correct.is_none() {
            self.leave_alone(&subject);
        }
    }

    /// Records the first confirmation, even if somebody has closed the flag as a false positive. The decision on its
    /// case is unchanged.
    pub(crate) fn flag_confirmed(&mut self, event: &FlagConfirmed) -> Outcome {
        let Some(at) = self.state.index.flags.get(&event.flag).copied() else {
            return Outcome::Declined(Decline::UnknownFlag);
        };
        if self.state.decided(at) == Some(Decision::Reversed) {
            return Outcome::Declined(Decline::CaseWasDecided);
        }
        if self.confirm_flag(at, &event.by, &event.reason) { Outcome::Accepted } else { Outcome::Duplicate }
    }

    /// The flag is treated as unconfirmed again. The decision on its case is unchanged.
    pub(crate) fn confirmation_withdrawn(&mut self, event: &ConfirmationWithdrawn) -> Outcome {
        let Some(flag) =
            self.state.index.flags.get(&event.flag).copied().and_then(|at| self.state.flags.get_mut(at))
        else {
            return Outcome::Declined(Decline::UnknownFlag);
        };
        if flag.confirmed.take().is_some() { Outcome::Accepted } else { Outcome::Duplicate }
    }

    /// Returns true if this is the first confirmation.
    pub(crate) fn confirm_flag(&mut self, at: u32, by: &str, reason: &str) -> bool {
        let (index, stamp) = (self.index, self.now);
        let Some(flag) = self.state.flags.get_mut(at).filter(|flag| flag.confirmed.is_none()) else {
            return false;
        };
        flag.confirmed = Some(Box::new(Review { index, stamp, by: clip(by), reason: clip(reason) }));
        true
    }

    /// Closes a flag. What was counted so far does not count again.
    pub(crate) fn clear_flag(&mut self, at: u32, by: &str, reason: &str) {
        let Some(flag) = self.state.flags.get_mut(at) else { return };
        flag.cleared =
            Some(Review { index: self.index, stamp: self.now, by: clip(by), reason: clip(reason) });
        let (id, kind, subject) = (flag.id, flag.kind, flag.subject.clone());
        let class = flag.class();
        let rule_name = flag.rule().to_owned();
        self.state.buckets.empty(kind, &subject);
        self.empty_rules(&class, &subject);
        if let Some(handle) = self.state.handle_of_subject(&subject) {
            self.add_history(handle, HistoryEvent::FlagCleared { kind, flag: id });
            if kind == FlagKind::Clone {
                self.end_dispute(handle);
                self.forget_forks(handle);
                self.let_suspicion_end(handle);
            }
            self.end_usage_challenge(handle, at);
            self.end_confinement(handle, at);
        }
        if let Some(flag) = self.state.stored.flags.get(at) {
            self.state.index.close_flag(flag);
        }
        self.note_cleared(class, &subject, by);
        if by != POLICY {
            self.rule_was_reviewed(at);
        }
        self.changed(Change::FlagCleared { flag: id, subject, rule_name, by: clip(by) });
    }

    /// Called when a device has no open flags left. It stays suspect for a day.
    fn let_suspicion_end(&mut self, handle: DeviceHandle) {
        if self.state.row(handle).legitimacy != Legitimacy::Suspect {
            return;
        }
        let until = self.now.plus_millis(self.state.settings.suspicion_ms);
        self.suspect_until(handle, until);
    }
}

fn add_evidence(flag: &mut Flag, evidence: &[LogIndex]) {
    for index in evidence {
        if flag.evidence.len() < EVIDENCE_KEPT && !flag.evidence.contains(index) {
            flag.evidence.push(*index);
        }
    }
}

/// The ID includes the number of earlier flags, so that two flags with the same first evidence get different IDs.
fn flag_id(kind: FlagKind, subject: &FlagSubject, first: LogIndex, number: usize) -> FlagId {
    let mut hash = Sha256::new();
    hash.update(b"muster flag v1\0");
    hash.update([kind as u8]);
    hash.update(first.to_le_bytes());
    hash.update((number as u64).to_le_bytes());
    hash.update(subject.to_string());
    let digest: [u8; 32] = hash.finalize().into();
    let mut id = [0; FlagId::BYTES];
    id.copy_from_slice(&digest[..FlagId::BYTES]);
    FlagId::from_bytes(id)
}
