//! Access to the free text of events, so that an erasure can remove it from what is shown.

use super::billing::LedgerChange;
use super::operation::Cause;
use super::{Event, OperationOrdered, SourceBanned};

/// Matches the listed events, which all have a field `reason`.
macro_rules! reason_of {
    ($event:expr, [$($name:ident),+ $(,)?]) => {
        match $event {
            $(Event::$name(event) => Some(&mut event.reason),)+
            _ => None,
        }
    };
}

impl Event {
    /// The reason of an event that can concern a customer. A test checks that every event with a subject is listed.
    pub fn reason_mut(&mut self) -> Option<&mut String> {
        match self {
            Event::OperationOrdered(OperationOrdered { cause, .. })
            | Event::SourceBanned(SourceBanned { cause, .. }) => match cause {
                Cause::Operator { reason, .. } => Some(reason),
                Cause::Flag(_) => None,
            },
            other => reason_of! { other, [
                CodeVoided, CodeReplaced, CodeRestored, SaleVoided,
                LicenseTransferred, LicenseRenewed, LicenseSuspended, LicenseResumed, LicenseReissued,
                LicenseCancelled, LicenseToppedUp, LicensePaused, LicenseConvertedToCode, LicenseChangeUndone,
                LicenseCreated, LicenseAssigned, LicenseCodeIssued, LicenseTokenRecalled,
                LedgerChanged, PlanChanged, PlanSelected,
                OwnerConfirmed, ChallengeOrdered, DeviceMarkedStolen, StolenMarkLifted, DeviceRetired,
                DeviceGroupChanged, TerminalReinstalled, SourceUnbanned,
                HardwareKeyBound, HardwareKeyReplaced, HardwareKeyUnbound, BindingChangeUndone,
                FlagCleared, FlagConfirmed, ConfirmationWithdrawn, SubjectAllowed, AllowanceEnded,
                CaseDecided, StepApproved, StepRejected, HeldStepAllowed, HeldStepDropped,
                WriteGuarded, LargeChangeConfirmed, LargeChangeRejected, LargeChangeUndone,
            ] },
        }
    }
}

impl LedgerChange {
    /// The reference of the payment or the hold.
    #[deny(clippy::wildcard_enum_match_arm)]
    pub fn reference_mut(&mut self) -> Option<&mut String> {
        match self {
            LedgerChange::RecordPeriod(period) => Some(&mut period.reference),
            LedgerChange::PayPeriod { reference, .. }
            | LedgerChange::AddCredit { reference, .. }
            | LedgerChange::Refund { reference } => Some(reference),
            LedgerChange::PlaceHold { reference, .. }
            | LedgerChange::LiftHold { reference, .. }
            | LedgerChange::LiftOneHold { reference, .. } => reference.as_mut(),
            LedgerChange::RedeemCode { .. }
            | LedgerChange::Cancel { .. }
            | LedgerChange::CancelAtPeriodEnd
            | LedgerChange::WithdrawCancellation
            | LedgerChange::Undo { .. } => None,
        }
    }
}
