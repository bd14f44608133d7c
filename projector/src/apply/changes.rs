//! Changes of the state by one entry, for live watchers. A watcher that misses some reads the state.

use crate::state::license::LicenseChange;
use crate::vocabulary::subject::FlagSubject;
use crate::vocabulary::{
    BreakerPeriod, DirectiveView, FleetPart, LicenseMove, LicenseState, RolloutStanding,
};
use events::case_number::CaseNumber;
use events::ids::{CodeBatchId, DeviceId, FlagId, LicenseId, LogIndex, RolloutId, SourceId};
use events::time::Timestamp;
use events::vocabulary::operation::Settlement;
use events::vocabulary::policy::Decision;
use events::vocabulary::shared::{DirectiveId, FlagKind, Legitimacy, OperationKind};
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
    },
    FlagRaised {
        flag: FlagId,
        kind: FlagKind,
        subject: FlagSubject,
        evidence: Vec<LogIndex>,
    },
    FlagCleared {
        flag: FlagId,
        kind: FlagKind,
        subject: FlagSubject,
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
    /// A code was redeemed, which created a license.
    LicenseActivated {
        license: LicenseId,
        device: DeviceId,
        batch: CodeBatchId,
        reseller: String,
        /// The reference that the license has when this is sent.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reference: Option<String>,
    },
    /// A rollout of software update began, reached its next phase, or ended; `phase` counts from 1.
    Update {
        rollout: RolloutId,
        phase: u8,
        standing: RolloutStanding,
    },
    /// A phase lasted its time, and the next one does not begin by itself. A person must retry, begin the next phase,
    /// or abort.
    UpdateStalled {
        rollout: RolloutId,
        phase: u8,
        told: u32,
        installed: u32,
        failed: u32,
        /// Devices that got the offer and reported nothing since.
        silent: u32,
    },
    /// A person wants this device to be looked at.
    Notified {
        device: DeviceId,
        order: DirectiveId,
        by: String,
        reason: String,
    },
    /// Automation restricted as many devices within `period` as it may and stopped, or a person stopped it.
    AutomationStopped {
        restricted: u32,
        limit: u32,
        #[serde(default)]
        period: BreakerPeriod,
    },
    /// Automation goes on.
    AutomationResumed,
    /// A source was banned; zero is without end.
    SourceBanned {
        source: SourceId,
        until: Timestamp,
    },
    SourceUnbanned {
        source: SourceId,
        by: String,
    },
    /// As [`Change::AutomationStopped`], for one lot or region.
    PartStopped {
        part: FleetPart,
        restricted: u32,
        limit: u32,
        #[serde(default)]
        period: BreakerPeriod,
    },
    PartResumed {
        part: FleetPart,
    },
    /// Automation restricted something, or asks people to allow it. Zero in `until` is without end.
    CaseOpened {
        case: CaseNumber,
        subject: FlagSubject,
        flag: FlagId,
        kind: FlagKind,
        step: Option<OperationKind>,
        until: Timestamp,
    },
    CaseDecided {
        case: CaseNumber,
        subject: FlagSubject,
        decision: Decision,
        by: String,
        reason: String,
    },
    CaseEnded {
        case: CaseNumber,
        subject: FlagSubject,
    },
    /// This many different people must allow this step.
    ApprovalAsked {
        case: CaseNumber,
        subject: FlagSubject,
        kind: OperationKind,
        needed: u8,
    },
    /// A policy wants this, and a breaker holds it until people let it go.
    OperationHeld {
        subject: FlagSubject,
        step: OperationKind,
        policy: String,
        flag: FlagId,
        kind: FlagKind,
    },
    /// A simulated policy would have done this.
    OperationSimulated {
        subject: FlagSubject,
        kind: OperationKind,
        policy: String,
    },
    /// A policy wants people to look at a finding that is about no single device.
    FlagNotified {
        flag: FlagId,
        kind: FlagKind,
        subject: FlagSubject,
        policy: String,
    },
    PoliciesAdopted {
        policies: u32,
        by: String,
        reason: String,
    },
}

impl Change {
    /// The license that it is about.
    pub(crate) fn license(&self) -> Option<LicenseId> {
        match self {
            Change::License { license, .. }
            | Change::LicenseActivated { license, .. }
            | Change::LicenseMoved(LicenseMoveView { license, .. }) => Some(*license),
            _ => None,
        }
    }
}

/// One thing that a person did to a license.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct LicenseMoveView {
    pub index: LogIndex,
    pub stamp: Timestamp,
    pub license: LicenseId,
    pub what: LicenseMove,
    pub by: String,
    pub reason: String,
    /// `what` is `renewed`, with an end that is not later than before: the license was cancelled.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cancelled: bool,
    /// In events: the reference that the license has when this is sent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
}

impl From<&LicenseChange> for LicenseMoveView {
    fn from(change: &LicenseChange) -> Self {
        let LicenseChange { index, stamp, license, what, by, reason, cancelled_from } = change.clone();
        let cancelled = cancelled_from.is_some();
        LicenseMoveView { index, stamp, license, what, by, reason, cancelled, reference: None }
    }
}
