//! The state changes caused by one entry, for live watchers. A watcher that misses changes reads the state instead.

use crate::state::license::{LicenseChange, license_id};
use crate::state::subscription::ChangeDetail;
use crate::vocabulary::subject::FlagSubject;
use crate::vocabulary::{
    BreakerPeriod, DirectiveView, FleetPart, LicenseMove, LicenseOperation, LicenseState, RolloutStatus,
};
use events::case_number::CaseNumber;
use events::ids::{
    AddressDigest, CodeBatchId, DeviceId, Epoch, FlagId, LicenseId, LogIndex, RolloutId, SourceId,
};
use events::time::Timestamp;
use events::vocabulary::license::Plan;
use events::vocabulary::operation::Settlement;
use events::vocabulary::policy::Decision;
use events::vocabulary::shared::{DirectiveId, Legitimacy, OperationKind};
use serde::{Deserialize, Serialize};

/// One change of the state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(tag = "change", rename_all = "snake_case")]
pub enum Change {
    Legitimacy {
        device: DeviceId,
        from: Legitimacy,
        to: Legitimacy,
        /// It is revoked because it was reported stolen.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        stolen: bool,
    },
    FlagRaised {
        flag: FlagId,
        #[serde(rename = "about")]
        subject: FlagSubject,
        /// The name of the rule that raised the flag, such as `long-grants` or `clone`.
        rule_name: String,
        evidence: Vec<LogIndex>,
    },
    FlagCleared {
        flag: FlagId,
        #[serde(rename = "about")]
        subject: FlagSubject,
        /// The name of the rule that raised the flag, such as `long-grants` or `clone`.
        rule_name: String,
        by: String,
    },
    OperationOrdered {
        device: DeviceId,
        directive: DirectiveView,
        by_person: bool,
    },
    OperationSettled {
        device: DeviceId,
        order: DirectiveId,
        kind: OperationKind,
        settlement: Settlement,
    },
    License {
        license: LicenseId,
        device: DeviceId,
        from: LicenseState,
        to: LicenseState,
        /// The reference that the license has when this is sent.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reference: Option<String>,
    },
    LicenseMoved(LicenseMoveView),
    /// A device redeemed a code, or was assigned a license that had no device.
    LicenseActivated {
        license: LicenseId,
        device: DeviceId,
        batch: CodeBatchId,
        reseller: String,
        /// The reference that the license has when this is sent.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reference: Option<String>,
    },
    /// A software update rollout started, reached its next phase, or ended. `phase` counts from 1.
    Update {
        rollout: RolloutId,
        phase: u8,
        standing: RolloutStatus,
    },
    /// A phase's duration has elapsed, but the next phase cannot start automatically. An operator must retry, start the
    /// next phase, or abort.
    UpdateStalled {
        rollout: RolloutId,
        phase: u8,
        told: u32,
        installed: u32,
        failed: u32,
        /// Devices that got the offer and reported nothing since.
        silent: u32,
    },
    /// An operator requested attention for this device.
    Notified {
        device: DeviceId,
        order: DirectiveId,
        by: String,
        reason: String,
    },
    /// The circuit breaker stopped automation, because it reached its limit of restrictions within `period` or an
    /// operator tripped it.
    AutomationStopped {
        restricted: u32,
        limit: u32,
        #[serde(default)]
        period: BreakerPeriod,
        /// The only rule that this applies to; absent if it applies to all rules.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rule: Option<String>,
    },
    /// Automation resumed.
    AutomationResumed {
        /// The only rule that this applies to; absent if it applies to all rules.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rule: Option<String>,
    },
    /// A NATS user was banned; zero means no end time.
    SourceBanned {
        source: SourceId,
        until: Timestamp,
    },
    SourceUnbanned {
        source: SourceId,
        by: String,
    },
    /// Like [`Change::AutomationStopped`], for one lot or region.
    PartStopped {
        part: FleetPart,
        restricted: u32,
        limit: u32,
        #[serde(default)]
        period: BreakerPeriod,
        /// The only rule that this applies to; absent if it applies to all rules.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rule: Option<String>,
    },
    PartResumed {
        part: FleetPart,
        /// The only rule that this applies to; absent if it applies to all rules.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rule: Option<String>,
    },
    /// Automation restricted a subject, or requested approval to do so. Zero in `until` means no end time.
    CaseOpened {
        case: CaseNumber,
        #[serde(rename = "about")]
        subject: FlagSubject,
        /// The name of the rule that raised the flag, such as `long-grants` or `clone`.
        rule_name: String,
        flag: FlagId,
        step: Option<OperationKind>,
        until: Timestamp,
        /// For a clone: the terminals that use the identity.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        terminals: Vec<TerminalLocation>,
    },
    CaseDecided {
        case: CaseNumber,
        #[serde(rename = "about")]
        subject: FlagSubject,
        /// The name of the rule that raised the flag, such as `long-grants` or `clone`.
        rule_name: String,
        decision: Decision,
        by: String,
        reason: String,
    },
    CaseEnded {
        case: CaseNumber,
        #[serde(rename = "about")]
        subject: FlagSubject,
        /// The name of the rule that raised the flag, such as `long-grants` or `clone`.
        rule_name: String,
    },
    /// This step needs approval from this many different operators.
    ApprovalAsked {
        case: CaseNumber,
        #[serde(rename = "about")]
        subject: FlagSubject,
        /// The name of the rule that raised the flag, such as `long-grants` or `clone`.
        rule_name: String,
        kind: OperationKind,
        needed: u8,
        /// For a clone: the terminals that use the identity.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        terminals: Vec<TerminalLocation>,
    },
    /// A policy requested this operation, and a circuit breaker blocks it until an operator releases it.
    OperationHeld {
        #[serde(rename = "about")]
        subject: FlagSubject,
        /// The name of the rule that raised the flag, such as `long-grants` or `clone`.
        rule_name: String,
        step: OperationKind,
        policy: String,
        flag: FlagId,
    },
    /// A simulated policy would have done this.
    OperationSimulated {
        #[serde(rename = "about")]
        subject: FlagSubject,
        /// The name of the rule that raised the flag, such as `long-grants` or `clone`.
        rule_name: String,
        kind: OperationKind,
        policy: String,
    },
    /// A policy notifies operators of a flag that is not about a single device.
    FlagNotified {
        flag: FlagId,
        #[serde(rename = "about")]
        subject: FlagSubject,
        /// The name of the rule that raised the flag, such as `long-grants` or `clone`.
        rule_name: String,
        policy: String,
    },
    PoliciesAdopted {
        policies: u32,
        by: String,
        reason: String,
    },
    /// A code was voided or restored.
    Code {
        /// The ID of the license that the code would create.
        code: LicenseId,
        batch: CodeBatchId,
        reseller: String,
        is_void: bool,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        replaced_by: Option<LicenseId>,
        reason: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reference: Option<String>,
    },
}

impl Change {
    /// The license that this change concerns.
    pub(crate) fn license(&self) -> Option<LicenseId> {
        match self {
            Change::License { license, .. }
            | Change::LicenseActivated { license, .. }
            | Change::LicenseMoved(LicenseMoveView { license, .. }) => Some(*license),
            _ => None,
        }
    }
}

/// One change that an operator made to a license.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct LicenseMoveView {
    pub index: LogIndex,
    pub stamp: Timestamp,
    pub license: LicenseId,
    pub what: LicenseMove,
    pub by: String,
    pub reason: String,
    /// True if the license was canceled. `what` is then `renewed`, with an end time that is not later than before.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cancelled: bool,
    /// In events: the reference that the license has when this is sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
    /// The specific operation, if `what` does not identify it: `plan_changed`, `topped_up`, `top_up_refunded`,
    /// `paused`, `pause_ended`, `moved_by_pause`, `refunded`, `converted_to_code`, `paid`, `payment_refunded`,
    /// `hold_placed`, `hold_started`, `hold_lifted`, `cancelled`, `cancellation_withdrawn`, `detached` or
    /// `recalculated`. Later versions may add more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(feature = "schema", schema(value_type = Option<String>))]
    pub operation: Option<LicenseOperation>,
    /// Set for `plan_changed`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<Box<PlanChange>>,
    /// Set for `paused`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_until: Option<Timestamp>,
    /// The ID of the top-up code, or of the code that has the remaining time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<LicenseId>,
    /// The `index` of the change that this one undoes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undoes: Option<LogIndex>,
}

/// Where one terminal of a cloned identity has played. The fields are those of a device's `explanation.holders`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct TerminalLocation {
    pub epoch: Epoch,
    pub at_home: Option<bool>,
    pub network: Option<AddressDigest>,
    pub asn: Option<u32>,
    pub country: Option<String>,
}

/// A change of a license's plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct PlanChange {
    pub name: String,
    pub entitlements: Vec<String>,
    pub starts: Timestamp,
}

impl PlanChange {
    pub(crate) fn of(plan: &Plan, starts: Timestamp) -> Self {
        PlanChange { name: plan.name.clone(), entitlements: plan.entitlements.clone(), starts }
    }
}

impl From<&LicenseChange> for LicenseMoveView {
    fn from(change: &LicenseChange) -> Self {
        let LicenseChange { index, stamp, license, what, by, reason, cancelled_from, detail, undoes, .. } =
            change.clone();
        let (operation, plan, paused_until) = match &detail {
            ChangeDetail::None => (None, None, None),
            ChangeDetail::Plan { plan, starts, .. } => {
                (Some(LicenseOperation::PlanChanged), Some(Box::new(PlanChange::of(plan, *starts))), None)
            }
            ChangeDetail::Pause { until } => (Some(LicenseOperation::Paused), None, Some(*until)),
            ChangeDetail::TopUp(_) => (Some(LicenseOperation::ToppedUp), None, None),
            ChangeDetail::TopUpRefund(_) => (Some(LicenseOperation::TopUpRefunded), None, None),
            ChangeDetail::Ledger(operation) => (Some(*operation), None, None),
            ChangeDetail::PauseEnd => (Some(LicenseOperation::PauseEnded), None, None),
            ChangeDetail::PauseShift => (Some(LicenseOperation::MovedByPause), None, None),
            ChangeDetail::Refund => (Some(LicenseOperation::Refunded), None, None),
            ChangeDetail::ConvertedTo(_) => (Some(LicenseOperation::ConvertedToCode), None, None),
        };
        LicenseMoveView {
            index,
            stamp,
            license,
            what,
            by,
            reason,
            cancelled: cancelled_from.is_some(),
            reference: None,
            operation,
            plan,
            paused_until,
            code: detail.code().map(|code| license_id(&code)),
            undoes,
        }
    }
}
