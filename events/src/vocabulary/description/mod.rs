//! One description of each event, for the audit log, approvals, exports and proofs.
//!
//! Audit records and the impact of bulk changes are replicated state. For a released event, only `action` may change
//! without a new feature level.

mod ledger;
mod retention;
mod table;
mod tokens;

use super::operation::Cause;
use crate::ids::{CodeDigest, DeviceId, FlagId, LicenseId, RecordDigest, SourceId};

#[derive(Debug)]
pub struct Description<'a> {
    /// What the event does, such as `suspend a license`.
    pub action: &'static str,
    pub subjects: Vec<Subject<'a>>,
    pub guard: GuardClass<'a>,
    /// The operator's name as written in the event. `WriteAttributed` has the authenticated caller.
    pub author: Option<&'a str>,
    pub reason: Option<&'a str>,
    pub audit: Audit,
}

/// Something that an event names, and that the projector can resolve to a device or a license.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject<'a> {
    Device(DeviceId),
    /// The device that receives a license. The license's present device is affected too.
    Recipient(DeviceId),
    License(LicenseId),
    Code(&'a CodeDigest),
    Flag(FlagId),
    Case(u32),
    Source(&'a SourceId),
    OtpRecord(&'a RecordDigest),
}

/// How an event counts toward a bulk change.
#[derive(Clone, Copy, Debug)]
pub enum GuardClass<'a> {
    /// It can remove service or rights, so many of them need a second approver.
    Removes(Guarded<'a>),
    /// It grants service. Many of them are recorded so that they can be undone, but need no approval.
    Grants(Guarded<'a>),
    /// It does not count.
    Unguarded,
    /// It only accompanies other events, so it neither counts nor is shown to an approver.
    Auxiliary,
}

impl<'a> GuardClass<'a> {
    #[must_use]
    pub const fn event(self) -> Option<Guarded<'a>> {
        match self {
            GuardClass::Removes(event) | GuardClass::Grants(event) => Some(event),
            GuardClass::Unguarded | GuardClass::Auxiliary => None,
        }
    }
}

/// An event that counts toward a bulk change. Every `match` on it is exhaustive, so a new one does not compile until
/// its impact, its terms and its text for the approver are defined.
#[derive(Clone, Copy, Debug)]
pub enum Guarded<'a> {
    StationRevoked(&'a super::StationRevoked),
    CodeVoided(&'a super::CodeVoided),
    CodeReplaced(&'a super::CodeReplaced),
    SaleVoided(&'a super::SaleVoided),
    LicenseTransferred(&'a super::LicenseTransferred),
    LicenseRenewed(&'a super::LicenseRenewed),
    LicenseSuspended(&'a super::LicenseSuspended),
    LicenseResumed(&'a super::LicenseResumed),
    LicenseCancelled(&'a super::LicenseCancelled),
    LicensePaused(&'a super::LicensePaused),
    PlanChanged(&'a super::PlanChanged),
    LicenseConvertedToCode(&'a super::LicenseConvertedToCode),
    LicenseChangeUndone(&'a super::LicenseChangeUndone),
    LicenseCreated(&'a super::LicenseCreated),
    LedgerChanged(&'a super::LedgerChanged),
    LicenseAssigned(&'a super::LicenseAssigned),
    PlanDefined(&'a super::PlanDefined),
    GracePeriodSet(&'a super::GracePeriodSet),
    PlanSelected(&'a super::PlanSelected),
    HardwareKeyBound(&'a super::HardwareKeyBound),
    HardwareKeyReplaced(&'a super::HardwareKeyReplaced),
    HardwareKeyUnbound(&'a super::HardwareKeyUnbound),
    BindingChangeUndone(&'a super::BindingChangeUndone),
    ScenariosAdopted(&'a super::ScenariosAdopted),
    PoliciesAdopted(&'a super::PoliciesAdopted),
    StepApproved(&'a super::StepApproved),
    HeldStepAllowed(&'a super::HeldStepAllowed),
    BreakerReset(&'a super::BreakerReset),
    OperationOrdered(&'a super::OperationOrdered),
    ChallengeOrdered(&'a super::ChallengeOrdered),
    SourceBanned(&'a super::SourceBanned),
    DeviceMarkedStolen(&'a super::DeviceMarkedStolen),
    DeviceRetired(&'a super::DeviceRetired),
    UpdateCreated(&'a super::UpdateCreated),
    UpdatePlanned(&'a super::UpdatePlanned),
    UpdatePushed(&'a super::UpdatePushed),
}

/// What the audit log stores if an API write contains the event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Audit {
    /// Nothing: the event changes nothing by itself, or is a routine report that would push out operators' changes.
    Omitted,
    /// Only its kind, for events that describe no decision of an operator.
    Kind,
    /// Its kind and devices. Labels and references can be erased, so the audit log must not copy them.
    Devices,
    /// Its kind, devices and reason, and a name for what it changes.
    Full { about: String },
}

fn describe<'a>(
    action: &'static str,
    subjects: impl IntoIterator<Item = Subject<'a>>,
    guard: GuardClass<'a>,
) -> Description<'a> {
    let audit = Audit::Full { about: String::new() };
    Description { action, subjects: Vec::from_iter(subjects), guard, author: None, reason: None, audit }
}

impl<'a> Description<'a> {
    fn author(self, author: &'a str) -> Self {
        Self { author: Some(author), ..self }
    }

    fn reason(self, reason: &'a str) -> Self {
        Self { reason: Some(reason), ..self }
    }

    fn by(self, author: &'a str, reason: &'a str) -> Self {
        self.author(author).reason(reason)
    }

    fn cause(self, cause: &'a Cause) -> Self {
        match cause {
            Cause::Operator { name, reason } => self.by(name, reason),
            Cause::Flag(_) => self,
        }
    }

    fn audit(self, audit: Audit) -> Self {
        Self { audit, ..self }
    }

    fn about(self, about: impl ToString) -> Self {
        self.audit(Audit::Full { about: about.to_string() })
    }
}
