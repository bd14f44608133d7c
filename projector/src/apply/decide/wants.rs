//! Computes the operation that an escalation requests, its duration, and the guards that block it.

use super::legacy;
use super::may_step;
use crate::apply::effects::WantOperation;
use crate::apply::working_state::WorkingState;
use crate::rules::policy::{EscalationStep, Finding, Policy, takes};
use crate::state::escalation::{Escalation, EscalationKey};
use crate::state::flag::Flag;
use crate::state::handle::DeviceHandle;
use crate::vocabulary::LicenseState;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{DeviceId, FlagId};
use events::time::Timestamp;
use events::vocabulary::operation::{Cause, OperationOrdered};
use events::vocabulary::shared::OperationKind;

impl WorkingState {
    /// The operation that the leader must issue for one escalation, unless a guard blocks it.
    pub(crate) fn want_of(&self, key: &EscalationKey) -> Option<WantOperation> {
        let (escalation, FlagSubject::Device(device)) = (self.reactions.escalations.get(key)?, &key.0) else {
            return None;
        };
        let rung = self.policy(&key.1)?.ladder.get(usize::from(escalation.rung))?;
        let handle = self.handle_of(device)?;
        let held = takes(rung.kind) && !escalation.approved && self.open_breaker(key).is_some();
        if !self.is_wanted(key, escalation)
            || held
            || self.holds_confinement(key)
            || self.waits_for_software(handle, rung.kind)
            || self.is_let_alone(&key.0)
            || may_step(self, handle, rung.kind, escalation.approved).is_err()
        {
            return None;
        }
        let cause = Cause::Flag(self.flags.get(escalation.flag)?.id);
        Some(WantOperation {
            kind: rung.kind,
            device: *device,
            cause,
            expires: self.end_of(rung, escalation.repeats),
        })
    }

    /// The properties of a flag that policies match on.
    pub(crate) fn finding(&self, flag: &Flag) -> Finding {
        let lot = match &flag.subject {
            FlagSubject::Lot(lot) => Some(*lot),
            FlagSubject::Device(device) => {
                self.handle_of(device).map(|handle| self.record(handle).factory.lot)
            }
            _ => None,
        };
        let rule = flag.found.as_ref().map(|found| found.rule.clone());
        Finding {
            kind: flag.kind,
            lot,
            rule,
            reports_only: flag.reports_only(),
            has_own_flags: flag.class().rule.is_some(),
        }
    }

    /// A terminal is not penalized if its agent does not support challenges. The challenge waits until the software is
    /// updated; `undecided` handles a clone meanwhile.
    pub(crate) fn waits_for_software(&self, handle: DeviceHandle, kind: OperationKind) -> bool {
        kind == OperationKind::Challenge && !self.can_answer_challenge(handle)
    }

    /// The current step of an escalation.
    pub(crate) fn escalation_step_of(&self, key: &EscalationKey) -> Option<&EscalationStep> {
        let escalation = self.reactions.escalations.get(key)?;
        self.policy(&key.1)?.ladder.get(usize::from(escalation.rung))
    }

    /// The end time of a step that starts now. Zero if it has no end or completes immediately.
    fn end_of(&self, rung: &EscalationStep, repeats: u8) -> Timestamp {
        match rung.kind {
            OperationKind::Revoke | OperationKind::Notify => Timestamp::ZERO,
            _ => self.stamp.plus_millis(rung.lasts_at(repeats)),
        }
    }

    /// The heartbeat interval of a device while the step for this flag lasts.
    pub(crate) fn interval_asked(&self, handle: DeviceHandle, flag: &FlagId) -> Option<u32> {
        let device = self.record(handle).factory.device;
        let key = self.wanting(&device, OperationKind::Throttle, *flag)?;
        let rung = self.reactions.escalations.get(&key)?.rung;
        let interval = self.policy(&key.1)?.ladder.get(usize::from(rung))?.interval_ms;
        (interval > 0).then_some(interval)
    }

    /// Whether there is an exception for this subject or, for a device, for its lot or NATS user. If so, flags are
    /// still raised, but automation does nothing.
    pub(crate) fn is_let_alone(&self, subject: &FlagSubject) -> bool {
        let allowed = &self.detection.allowed;
        if allowed.is_empty() {
            return false;
        }
        let of_device = |device: &DeviceId| {
            let handle = self.handle_of(device)?;
            let lot = FlagSubject::Lot(self.record(handle).factory.lot);
            let source = self.sources.get(self.row(handle).source).map(|source| source.name.clone());
            let source = source.is_some_and(|source| allowed.contains_key(&FlagSubject::Source(source)));
            Some(source || allowed.contains_key(&lot))
        };
        let by_others = match subject {
            FlagSubject::Device(device) => of_device(device).unwrap_or(false),
            _ => false,
        };
        by_others || allowed.contains_key(subject)
    }

    /// The end time of an escalation's requested step, if it starts now.
    pub(crate) fn step_ends(&self, key: &EscalationKey) -> Option<Timestamp> {
        let escalation = self.reactions.escalations.get(key)?;
        let rung = self.policy(&key.1)?.ladder.get(usize::from(escalation.rung))?;
        Some(self.end_of(rung, escalation.repeats))
    }

    /// The escalation that requests this step for this flag.
    pub(crate) fn wanting(
        &self,
        device: &DeviceId,
        kind: OperationKind,
        flag: FlagId,
    ) -> Option<EscalationKey> {
        let subject = FlagSubject::Device(*device);
        let wants = |(key, escalation): &(&EscalationKey, &Escalation)| {
            let rung = self.policy(&key.1).and_then(|policy| policy.ladder.get(usize::from(escalation.rung)));
            self.is_wanted(key, escalation)
                && rung.is_some_and(|rung| rung.kind == kind)
                && self.flags.get(escalation.flag).is_some_and(|found| found.id == flag)
        };
        self.escalations_of(&subject).find(wants).map(|(key, _)| key.clone())
    }

    /// Whether an operator has issued or approved a command that is being carried out.
    pub(crate) fn is_decided_by_person(&self, command: &OperationOrdered) -> bool {
        let Cause::Flag(flag) = command.cause else { return true };
        let key = self.wanting(&command.device, command.kind, flag);
        key.and_then(|key| self.reactions.escalations.get(&key)).is_some_and(|escalation| escalation.approved)
    }

    /// Whether a step applies to this kind of subject.
    pub(crate) fn fits(&self, subject: &FlagSubject, rung: &EscalationStep) -> bool {
        let handle = self.handle_of_subject(subject);
        match rung.kind {
            _ if rung.confine => handle.is_some() && !legacy::skips_confinement(self),
            OperationKind::Notify => true,
            OperationKind::Challenge
            | OperationKind::Restrict
            | OperationKind::Throttle
            | OperationKind::Revoke => handle.is_some(),
            // The license is not suspended for the behavior of other terminals with the same identity.
            OperationKind::SuspendLicense => handle.is_some_and(|handle| {
                self.license_of(handle, LicenseState::Active) && !self.is_spared(handle)
            }),
            // The auth callout's own NATS user represents every terminal in the region.
            OperationKind::BanSource => {
                matches!(subject, FlagSubject::Source(source) if !source.is_gate())
            }
            OperationKind::Rekey | OperationKind::OfferUpdate | OperationKind::Reinstate => false,
        }
    }

    /// Whether one of these steps is skipped only because the license's owner proved ownership.
    pub(crate) fn spares_license(&self, subject: &FlagSubject, steps: &[EscalationStep]) -> bool {
        let FlagSubject::Device(device) = subject else { return false };
        steps.iter().any(|rung| rung.kind == OperationKind::SuspendLicense)
            && self.handle_of(device).is_some_and(|handle| self.is_spared(handle))
    }

    /// Whether the device has a license that has not ended.
    pub(crate) fn has_customer(&self, handle: DeviceHandle) -> bool {
        self.license_at(handle).is_some_and(|license| !license.has_ended())
    }

    fn license_of(&self, handle: DeviceHandle, state: LicenseState) -> bool {
        self.license_at(handle).is_some_and(|license| license.v1_state() == state)
    }

    /// The only function that changes an escalation.
    pub(crate) fn set_escalation(&mut self, key: EscalationKey, escalation: Option<Escalation>) {
        if let Some(before) = self.stored.reactions.escalations.get(&key) {
            self.index.reactions.remove(&key, before);
        }
        match escalation {
            Some(escalation) => {
                self.index.reactions.add(&key, &escalation);
                self.reactions.escalations.insert(key, escalation);
            }
            None => {
                self.reactions.escalations.remove(&key);
            }
        }
    }

    /// The escalations of one subject, by policy.
    pub(crate) fn escalations_of<'a>(
        &'a self,
        subject: &'a FlagSubject,
    ) -> impl Iterator<Item = (&'a EscalationKey, &'a Escalation)> + 'a {
        let all = self.reactions.escalations.range((subject.clone(), String::new())..);
        all.take_while(move |((of, _), _)| of == subject)
    }

    /// Whether a policy reacts to this flag. A simulated policy only keeps counts.
    pub(crate) fn is_on_ladder(&self, flag: u32) -> bool {
        let Some(found) = self.flags.get(flag) else { return false };
        let acts = |name: &str| self.policy(name).is_some_and(|policy| !policy.simulate);
        self.escalations_of(&found.subject)
            .any(|((_, policy), escalation)| escalation.flag == flag && acts(policy))
    }

    pub(crate) fn policy(&self, name: &str) -> Option<&Policy> {
        self.index.reactions.policies.as_ref()?.iter().find(|policy| policy.name == name)
    }

    /// Whether policies were adopted. Before that the projector restricts proven clones.
    pub(crate) fn has_policies(&self) -> bool {
        self.index.reactions.policies.is_some()
    }
}
