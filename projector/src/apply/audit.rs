//! Maintains the audit log: records each write that changed something under its caller's name. Logins are revoked by
//! the same name.

use super::outcome::{Decline, Outcome};
use super::step::Step;
use super::working_state::WorkingState;
use crate::features;
use crate::state::audit::AuditRecord;
use events::case_number::CaseNumber;
use events::ids::DeviceId;
use events::vocabulary::operation::Cause;
use events::vocabulary::{AccountNamed, Event, LoginRestored, LoginRevoked, WriteAttributed};
use std::collections::BTreeSet;

/// A write before it is applied: its caller, and what each event would change.
pub(super) struct AttributedWrite {
    caller: WriteAttributed,
    events: Vec<Option<Summary>>,
}

struct Summary {
    kind: u16,
    is_guard: bool,
    about: String,
    reason: String,
    devices: Vec<DeviceId>,
}

impl AttributedWrite {
    /// Returns `None` for a batch that is not an API write.
    pub(super) fn of(state: &WorkingState, events: &[Event]) -> Option<Self> {
        let (Event::WriteAttributed(caller), events) = events.split_last()? else { return None };
        let summary = |event: &Event| {
            let (about, reason) = about_and_reason(event)?;
            Some(Summary {
                kind: event.kind(),
                is_guard: matches!(event, Event::WriteGuarded(_)),
                about,
                reason: reason.to_owned(),
                devices: state.devices_of_event(event),
            })
        };
        state
            .has_level(features::AUDIT_LOG)
            .then(|| Self { caller: caller.clone(), events: events.iter().map(summary).collect() })
    }
}

impl Step<'_> {
    /// Omits rejected and duplicate events, which changed nothing. A write that waits for a second approver is recorded
    /// as pending.
    pub(super) fn record_write(&mut self, write: AttributedWrite, outcomes: &[Outcome]) {
        let changed = |summary: &Summary, outcome: &Outcome| match summary.is_guard {
            true => *outcome == Outcome::Declined(Decline::NeedsSecondPerson),
            false => {
                matches!(outcome, Outcome::Accepted | Outcome::Imported { .. } | Outcome::Ordered { .. })
            }
        };
        let events = write.events.into_iter().zip(outcomes);
        let mut done =
            events.filter_map(|(summary, outcome)| summary.filter(|summary| changed(summary, outcome)));
        let Some(Summary { kind, about, reason, devices, .. }) = done.next() else { return };
        let devices: BTreeSet<_> = devices.into_iter().chain(done.flat_map(|more| more.devices)).collect();
        let WriteAttributed { name, role, is_person } = write.caller;
        self.state.additions.audit.login_mut(&name).add(AuditRecord {
            index: self.index,
            stamp: self.now,
            role: role.into(),
            is_person,
            kind,
            about: about.into(),
            reason: reason.into(),
            devices: devices.into_iter().collect(),
        });
    }

    pub(super) fn login_revoked(&mut self, event: &LoginRevoked) -> Outcome {
        self.set_revoked(&event.name, true)
    }

    pub(super) fn login_restored(&mut self, event: &LoginRestored) -> Outcome {
        self.set_revoked(&event.name, false)
    }

    pub(super) fn account_named(&mut self, AccountNamed { account, name }: &AccountNamed) -> Outcome {
        match self.state.has_level(features::ACCOUNT_NAMES)
            && self.state.additions.accounts.add(account, name)
        {
            true => Outcome::Accepted,
            false => Outcome::Duplicate,
        }
    }

    fn set_revoked(&mut self, name: &str, is_revoked: bool) -> Outcome {
        let was_revoked = self.state.additions.audit.login(name).is_some_and(|login| login.is_revoked);
        if was_revoked == is_revoked || !self.state.has_level(features::AUDIT_LOG) {
            return Outcome::Duplicate;
        }
        let login = self.state.additions.audit.login_mut(name);
        login.is_revoked = is_revoked;
        if is_revoked {
            login.last_revoked = self.index;
        }
        Outcome::Accepted
    }
}

/// None for an event that changes nothing by itself. Labels and references are left out, since they can be erased.
fn about_and_reason(event: &Event) -> Option<(String, &str)> {
    let none = String::new;
    Some(match event {
        Event::RequestKeyed(_)
        | Event::WriteKeyed(_)
        | Event::WriteConditioned(_)
        | Event::WriteListed(_)
        | Event::AccountNamed(_) => return None,
        // Routine reports from programs would push operators' changes out of the audit log.
        Event::UsageReported(_) | Event::ServiceAddressesSeen(_) => return None,
        Event::AuthorizerKeysRotated(event) => (none(), &event.reason),
        Event::HeartbeatIntervalSet(event) => (format!("{} ms", event.heartbeat_millis), &event.reason),
        Event::MemberAdded(event) => (format!("node {}", event.node), &event.reason),
        Event::MemberRemoved(event) => (format!("node {}", event.node), &event.reason),
        Event::LotCreated(event) => (event.lot.to_string(), ""),
        Event::StationCertified(event) => (event.station.to_string(), ""),
        Event::StationRevoked(event) => (event.station.to_string(), &event.reason),
        Event::DeviceProvisioned(event) => (event.lot.to_string(), ""),
        Event::CodesIssued(event) => (format!("{} in {}", event.codes.len(), event.batch), ""),
        Event::CodeVoided(event) => (none(), &event.reason),
        Event::CodeReplaced(event) => (none(), &event.reason),
        Event::SaleVoided(event) => (none(), &event.reason),
        Event::LicenseCancelled(event) => (event.license.to_string(), &event.reason),
        Event::LicenseTransferred(event) => (event.license.to_string(), &event.reason),
        Event::LicenseRenewed(event) => (event.license.to_string(), &event.reason),
        Event::LicenseSuspended(event) => (event.license.to_string(), &event.reason),
        Event::LicenseResumed(event) => (event.license.to_string(), &event.reason),
        Event::LicenseReissued(event) => (event.license.to_string(), &event.reason),
        Event::PlanChanged(event) => (event.license.to_string(), &event.reason),
        Event::LicenseToppedUp(event) => (event.license.to_string(), &event.reason),
        Event::LicensePaused(event) => (event.license.to_string(), &event.reason),
        Event::LicenseConvertedToCode(event) => (event.license.to_string(), &event.reason),
        Event::LicenseChangeUndone(event) => (event.license.to_string(), &event.reason),
        Event::CodeRestored(event) => (none(), &event.reason),
        Event::DeviceMarkedStolen(event) => (none(), &event.reason),
        Event::HardwareKeyBound(event) => (none(), &event.reason),
        Event::HardwareKeyUnbound(event) => (none(), &event.reason),
        Event::BindingChangeUndone(event) => (none(), &event.reason),
        Event::StolenMarkLifted(event) => (none(), &event.reason),
        Event::TopUpCodesIssued(event) => {
            (format!("{} in {}", event.codes.codes.len(), event.codes.batch), "")
        }
        Event::ChallengeOrdered(event) => (none(), &event.reason),
        Event::FlagCleared(event) => (event.flag.to_string(), &event.reason),
        Event::FlagConfirmed(event) => (event.flag.to_string(), &event.reason),
        Event::ConfirmationWithdrawn(event) => (event.flag.to_string(), &event.reason),
        Event::HeldStepAllowed(event) => (event.flag.to_string(), &event.reason),
        Event::HeldStepDropped(event) => (event.flag.to_string(), &event.reason),
        Event::ScenariosAdopted(event) => (none(), &event.reason),
        Event::PoliciesAdopted(event) => (none(), &event.reason),
        Event::SubjectAllowed(event) => (event.subject.clone(), &event.reason),
        Event::AllowanceEnded(event) => (event.subject.clone(), &event.reason),
        Event::CaseDecided(event) => {
            (format!("{} {}", CaseNumber::of(event.case), event.decision), &event.reason)
        }
        Event::StepApproved(event) => (CaseNumber::of(event.case).to_string(), &event.reason),
        Event::StepRejected(event) => (CaseNumber::of(event.case).to_string(), &event.reason),
        Event::OperationOrdered(event) => (event.kind.to_string(), reason_of(&event.cause)),
        Event::BreakerReset(event) => (none(), &event.reason),
        Event::BreakerTripped(event) => (none(), &event.reason),
        Event::SourceBanned(event) => (event.source.to_string(), reason_of(&event.cause)),
        Event::SourceUnbanned(event) => (event.source.to_string(), &event.reason),
        Event::UpdateCreated(event) => (none(), &event.reason),
        Event::UpdatePlanned(event) => (none(), &event.reason),
        Event::UpdatePaused(event) => (event.rollout.to_string(), &event.reason),
        Event::UpdateResumed(event) => (event.rollout.to_string(), &event.reason),
        Event::UpdateAborted(event) => (event.rollout.to_string(), &event.reason),
        Event::UpdateRetried(event) => (event.rollout.to_string(), &event.reason),
        Event::UpdatePushed(event) => (event.rollout.to_string(), &event.reason),
        Event::DeviceGroupChanged(event) => (event.group.clone(), &event.reason),
        Event::WriteGuarded(event) => (event.what.clone(), &event.reason),
        Event::LargeChangeConfirmed(event) => (event.large_change.to_string(), &event.reason),
        Event::LargeChangeRejected(event) => (event.large_change.to_string(), &event.reason),
        Event::LargeChangeUndone(event) => (event.large_change.to_string(), &event.reason),
        Event::LoginRevoked(event) => (event.name.clone(), &event.reason),
        Event::LoginRestored(event) => (event.name.clone(), &event.reason),
        _ => (none(), ""),
    })
}

fn reason_of(cause: &Cause) -> &str {
    match cause {
        Cause::Operator { reason, .. } => reason,
        Cause::Flag(_) => "",
    }
}
