//! Adopts policies, and applies those effects of their steps that go beyond a device's legitimacy.

use super::legacy;
use crate::apply::changes::Change;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::projector::Projector;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::policy;
use crate::state::detection::Adoption;
use crate::state::escalation::EscalationKey;
use crate::state::handle::DeviceHandle;
use crate::state::incidents::Throttle;
use crate::state::row::marks;
use crate::text::clip;
use crate::vocabulary::LicenseState;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{Epoch, FlagId, Slot};
use events::limits::RENEWALS_PER_LEASE;
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::OperationKind;
use events::vocabulary::{OperationOrdered, PoliciesAdopted};

/// The interval of a throttled device is multiplied by this, unless its policy names an interval.
const THROTTLE_FACTOR: u32 = 10;

impl WorkingState {
    /// The heartbeat interval of a throttled device. It is never shorter than the regular interval, and never so long
    /// that the license expires before a verdict delivers the next token.
    fn throttled_millis(&self, handle: DeviceHandle, asked: Option<u32>) -> u32 {
        let usual = self.heartbeat_millis;
        let wanted = match asked {
            Some(asked) => asked.min(policy::INTERVAL_MS_MAX),
            None => usual.saturating_mul(THROTTLE_FACTOR),
        };
        wanted.min(self.lease_renewal_millis(handle).unwrap_or(u32::MAX)).max(usual)
    }

    /// The time after which a lease of the device's license is renewed, or `None` without a license.
    fn lease_renewal_millis(&self, handle: DeviceHandle) -> Option<u32> {
        let batch = self.batch_of(self.license_at(handle)?)?;
        let millis = u64::from(batch.plan.lease_seconds) * 1000 / RENEWALS_PER_LEASE;
        (millis > 0).then(|| u32::try_from(millis).unwrap_or(u32::MAX))
    }
}

impl Projector {
    /// The heartbeat interval of the terminal that uses this epoch, in milliseconds.
    #[must_use]
    pub fn interval_under(&self, slot: Slot, epoch: Epoch) -> u32 {
        let Some(handle) = self.state.handle(slot) else { return self.state.heartbeat_millis };
        let (row, _) = self.state.speaker(handle, epoch);
        self.state.interval_in(handle, row)
    }
}

impl Step<'_> {
    /// Replaces the former policies. Running restrictions of removed policies end as planned.
    pub(crate) fn policies_adopted(&mut self, event: PoliciesAdopted) -> Outcome {
        let Ok(policies) = policy::read_adopted(&event.text) else {
            return Outcome::Declined(Decline::Malformed);
        };
        if self.state.reactions.adopted.as_ref().is_some_and(|adopted| adopted.text == event.text) {
            return Outcome::Duplicate;
        }
        let (by, reason) = (clip(&event.by), clip(&event.reason));
        let count = u32::try_from(policies.len()).unwrap_or(u32::MAX);
        let adopted = Adoption {
            text: event.text,
            index: self.index,
            at: self.now,
            by: by.clone(),
            reason: reason.clone(),
        };
        self.state.reactions.adopted = Some(adopted);
        self.changed(Change::PoliciesAdopted { policies: count, by, reason });
        self.replace_policies(policies);
        Outcome::Accepted
    }

    /// Records an executed command: an automated one in a case, and an operator's as the decision on open cases.
    pub(crate) fn keep_case(
        &mut self,
        event: &OperationOrdered,
        by_policy: Option<(EscalationKey, Timestamp)>,
    ) {
        let flag = match &event.cause {
            Cause::Flag(flag) => self.state.index.flags.get(flag).copied(),
            Cause::Operator { name, reason } => {
                if matches!(event.kind, OperationKind::Restrict | OperationKind::Revoke) {
                    let subject = FlagSubject::Device(event.device);
                    self.uphold_cases(&subject, name, reason);
                    self.end_undecided(&subject);
                    self.take_over(&subject, event.expires);
                }
                None
            }
        };
        let policy = by_policy.as_ref().map(|(key, _)| key.1.clone());
        if let Some((key, expires)) = by_policy {
            self.step_taken(key, expires);
        }
        if let Some(flag) = flag.filter(|_| policy::takes(event.kind)) {
            self.open_case(flag, policy, event.kind, event.expires);
        }
    }

    /// Replaces an automated restriction with an operator's command. Its cases and escalations now last until the
    /// operator's end time.
    fn take_over(&mut self, subject: &FlagSubject, until: Timestamp) {
        self.prolong_restriction(subject, until);
        for flag in self.state.bound_for(subject) {
            let case = self.state.index.reactions.cases.get(&flag).copied();
            if let Some(case) = case.and_then(|at| self.state.cases.get_mut(at)) {
                case.until = until;
            }
        }
    }

    /// Suspends a license for automation until the command ends. An operator's suspension has no end time, and replaces
    /// an automated one.
    pub(crate) fn hold_license(&mut self, handle: DeviceHandle, order: u32, cause: &Cause) {
        self.let_license_go(handle);
        if let Cause::Flag(_) = cause {
            self.state.record_mut(handle).incidents.license_held_by = Some(order);
        }
    }

    /// Releases a license that automation suspended.
    pub(crate) fn release_license(&mut self, handle: DeviceHandle) {
        self.release_ended_license(handle);
        let record = self.state.record(handle);
        if let (Some(license), Some(_)) = (record.license, record.incidents.license_held_by) {
            self.set_license_state(license, LicenseState::Active);
        }
    }

    /// Ends automation's suspension of a license that has ended meanwhile.
    pub(crate) fn release_ended_license(&mut self, handle: DeviceHandle) {
        if legacy::holds_ended_licenses(self.state) {
            return;
        }
        if !self.state.has_customer(handle) {
            self.let_license_go(handle);
        }
    }

    /// Reverts this flag's effects that do not end with the restriction: a license suspension and a throttle.
    pub(crate) fn give_back_for(&mut self, handle: DeviceHandle, flag: FlagId) {
        let record = self.state.record(handle);
        let is_for_it = |order: u32| {
            self.state.operations.get(order).is_some_and(|order| order.cause == Cause::Flag(flag))
        };
        let license = record.incidents.license_held_by.is_some_and(is_for_it);
        let interval = record.incidents.throttle.is_some_and(|throttle| is_for_it(throttle.by));
        if license {
            self.release_license(handle);
        }
        if interval {
            self.end_throttle(handle);
        }
    }

    /// Throttles a device, or only the other terminals with its identity if its owner proved ownership.
    pub(crate) fn throttle(&mut self, handle: DeviceHandle, order: u32, cause: &Cause) {
        let asked = match cause {
            Cause::Flag(flag) => self.state.interval_asked(handle, flag),
            Cause::Operator { .. } => None,
        };
        let interval_millis = self.state.throttled_millis(handle, asked);
        let spares_owner = self.state.spares_owner(handle, OperationKind::Throttle, cause);
        let (row, record) = self.state.device_mut(handle);
        record.incidents.throttle = Some(Throttle { by: order, interval_millis });
        row.set(marks::THROTTLED, !spares_owner);
        self.for_others(handle, |step, _| step.mark_throttled(handle, true));
    }

    pub(crate) fn end_throttle(&mut self, handle: DeviceHandle) {
        let record = self.state.record_mut(handle);
        if record.incidents.throttle.is_none() {
            return;
        }
        record.incidents.throttle = None;
        self.mark_throttled(handle, false);
        self.for_others(handle, |step, _| step.mark_throttled(handle, false));
    }

    pub(crate) fn mark_throttled(&mut self, handle: DeviceHandle, on: bool) {
        self.state.row_mut(handle).set(marks::THROTTLED, on);
    }
}
