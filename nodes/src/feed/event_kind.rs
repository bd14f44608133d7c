//! Webhook event types for state changes, named `noun.participle`.

use events::vocabulary::shared::Legitimacy;
use projector::Change;
use projector::view::{FlagSubject, LicenseState, RolloutEnding, RolloutStatus};
use serde::Serialize;

/// All kinds and their names. `docs/reference/webhooks.md` lists them; a test compares the two.
macro_rules! event_kinds {
    ($($kind:ident = $name:literal,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum EventKind { $($kind,)* }

        impl EventKind {
            pub const ALL: &[EventKind] = &[$(EventKind::$kind,)*];

            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $(EventKind::$kind => $name,)* }
            }
        }
    };
}

event_kinds! {
    DeviceProvisioned = "device.provisioned",
    DeviceLegitimate = "device.legitimate",
    DeviceSuspect = "device.suspect",
    DeviceRestricted = "device.restricted",
    DeviceRevoked = "device.revoked",
    DeviceRetired = "device.retired",
    DeviceFlagged = "device.flagged",
    DeviceCleared = "device.cleared",
    DeviceNotified = "device.notified",
    SourceFlagged = "source.flagged",
    SourceCleared = "source.cleared",
    SourceBanned = "source.banned",
    SourceUnbanned = "source.unbanned",
    RecordFlagged = "record.flagged",
    RecordCleared = "record.cleared",
    LotFlagged = "lot.flagged",
    LotCleared = "lot.cleared",
    GroupFlagged = "group.flagged",
    GroupCleared = "group.cleared",
    OperationOrdered = "operation.ordered",
    OperationSettled = "operation.settled",
    LicenseActivated = "license.activated",
    LicenseActive = "license.active",
    LicenseSuspended = "license.suspended",
    LicenseExpired = "license.expired",
    LicenseMoved = "license.moved",
    CodeVoided = "code.voided",
    CodeRestored = "code.restored",
    UpdateRunning = "update.running",
    UpdatePaused = "update.paused",
    UpdateAborted = "update.aborted",
    UpdateReplaced = "update.replaced",
    UpdateExpired = "update.expired",
    UpdateStalled = "update.stalled",
    CaseOpened = "case.opened",
    CaseDecided = "case.decided",
    CaseEnded = "case.ended",
    OperationAsked = "operation.asked",
    OperationHeld = "operation.held",
    OperationSimulated = "operation.simulated",
    FlagNotified = "flag.notified",
    PolicyAdopted = "policy.adopted",
    AutomationStopped = "automation.stopped",
    AutomationResumed = "automation.resumed",
}

impl EventKind {
    #[must_use]
    pub fn of(change: &Change) -> Self {
        match change {
            Change::Legitimacy { to, .. } => match to {
                Legitimacy::Provisioned => EventKind::DeviceProvisioned,
                Legitimacy::Legitimate => EventKind::DeviceLegitimate,
                Legitimacy::Suspect => EventKind::DeviceSuspect,
                Legitimacy::Restricted => EventKind::DeviceRestricted,
                Legitimacy::Revoked => EventKind::DeviceRevoked,
                Legitimacy::Retired => EventKind::DeviceRetired,
            },
            Change::FlagRaised { subject, .. } => match subject {
                FlagSubject::Device(_) => EventKind::DeviceFlagged,
                FlagSubject::Source(_) => EventKind::SourceFlagged,
                FlagSubject::Record(_) => EventKind::RecordFlagged,
                FlagSubject::Lot(_) => EventKind::LotFlagged,
                _ => EventKind::GroupFlagged,
            },
            Change::FlagCleared { subject, .. } => match subject {
                FlagSubject::Device(_) => EventKind::DeviceCleared,
                FlagSubject::Source(_) => EventKind::SourceCleared,
                FlagSubject::Record(_) => EventKind::RecordCleared,
                FlagSubject::Lot(_) => EventKind::LotCleared,
                _ => EventKind::GroupCleared,
            },
            Change::OperationOrdered { .. } => EventKind::OperationOrdered,
            Change::OperationSettled { .. } => EventKind::OperationSettled,
            Change::License { to, .. } => match to {
                LicenseState::Active => EventKind::LicenseActive,
                LicenseState::Suspended => EventKind::LicenseSuspended,
                LicenseState::Expired => EventKind::LicenseExpired,
            },
            Change::LicenseMoved(_) => EventKind::LicenseMoved,
            Change::LicenseActivated { .. } => EventKind::LicenseActivated,
            Change::Code { is_void: true, .. } => EventKind::CodeVoided,
            Change::Code { is_void: false, .. } => EventKind::CodeRestored,
            Change::Update { standing, .. } => match standing {
                RolloutStatus::Running => EventKind::UpdateRunning,
                RolloutStatus::Paused => EventKind::UpdatePaused,
                RolloutStatus::Ended(RolloutEnding::Aborted) => EventKind::UpdateAborted,
                RolloutStatus::Ended(RolloutEnding::Replaced) => EventKind::UpdateReplaced,
                RolloutStatus::Ended(RolloutEnding::Expired) => EventKind::UpdateExpired,
            },
            Change::UpdateStalled { .. } => EventKind::UpdateStalled,
            Change::Notified { .. } => EventKind::DeviceNotified,
            Change::AutomationStopped { .. } | Change::PartStopped { .. } => EventKind::AutomationStopped,
            Change::AutomationResumed { .. } | Change::PartResumed { .. } => EventKind::AutomationResumed,
            Change::CaseOpened { .. } => EventKind::CaseOpened,
            Change::CaseDecided { .. } => EventKind::CaseDecided,
            Change::CaseEnded { .. } => EventKind::CaseEnded,
            Change::ApprovalAsked { .. } => EventKind::OperationAsked,
            Change::OperationHeld { .. } => EventKind::OperationHeld,
            Change::OperationSimulated { .. } => EventKind::OperationSimulated,
            Change::FlagNotified { .. } => EventKind::FlagNotified,
            Change::PoliciesAdopted { .. } => EventKind::PolicyAdopted,
            Change::SourceBanned { .. } => EventKind::SourceBanned,
            Change::SourceUnbanned { .. } => EventKind::SourceUnbanned,
        }
    }

    /// Whether a filter matches: a whole name, or `noun.*`.
    #[must_use]
    pub fn matches(self, filter: &str) -> bool {
        match filter.strip_suffix(".*") {
            Some(noun) => self.as_str().split_once('.').is_some_and(|(own, _)| own == noun),
            None => self.as_str() == filter,
        }
    }
}

impl Serialize for EventKind {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}
