//! Code batches, activation codes, and the licenses that they created.
//!
//! Invariant: a license and the code that created it refer to each other, and so do a license and its device.

use super::level::Since;
use super::subscription::{ChangeDetail, Subscription, Terms};
use super::usage::LeaseFloor;
use crate::vocabulary::{CodeKind, LicenseMove, LicenseState};
use events::ids::{CodeBatchId, CodeDigest, DeviceId, LicenseId, LogIndex, Slot};
use events::time::Timestamp;
use events::vocabulary::license::Plan;
use serde::{Deserialize, Serialize};

/// The slot of a license that has no device. Since feature level 13.
pub(crate) const NO_DEVICE: Slot = Slot::MAX;
/// The device that API version 1 shows for such a license, because its clients require one.
pub(crate) const UNASSIGNED: DeviceId = DeviceId::from_bytes([0; 16]);

/// One batch of issued codes. It may be split across several events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CodeBatch {
    pub batch: CodeBatchId,
    pub plan: Plan,
    pub reseller: String,
    pub issued: u32,
    pub used: u32,
    pub void: u32,
    #[serde(with = "Since::<12>")]
    pub kind: CodeKind,
    /// Its codes count against the reseller's quota, unless they are void.
    #[serde(with = "Since::<15>")]
    pub is_charged: bool,
    #[serde(with = "Since::<15>")]
    pub issued_at: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Code {
    pub digest: CodeDigest,
    /// Index of its batch.
    pub batch: u32,
    pub status: CodeStatus,
}

/// The state of a code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum CodeStatus {
    Unused,
    /// Index of the license that it created.
    Used(u32),
    Void,
    /// Another code now activates this license.
    Replaced(u32),
    /// Its term was added to this license. Since feature level 12.
    ToppedUp(u32),
}

/// If the license has a ledger, `state` and `expires` are derived from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct License {
    /// Index of the code that created it.
    pub code: u32,
    pub slot: Slot,
    pub state: LicenseState,
    pub created: LogIndex,
    pub created_at: Timestamp,
    /// Zero means no end time.
    pub expires: Timestamp,
    pub leases: u32,
    /// Index of the NATS user on which its code was redeemed. For a code that was redeemed before feature level 11,
    /// that of the oldest session that was kept when the level was raised.
    #[serde(with = "Since::<11>")]
    pub source: Option<u32>,
    #[serde(with = "Since::<12>")]
    pub floor: LeaseFloor,
    #[serde(with = "Since::<12>")]
    pub subscription: Subscription,
    /// It is suspended only by holds that the operations of API version 1 leave alone.
    #[serde(with = "Since::<13>")]
    pub has_only_v2_holds: bool,
    /// Zero unless a grace period follows `expires`, and is not over.
    #[serde(with = "Since::<14>")]
    pub grace_until: Timestamp,
}

/// One change that an operator made to a license.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LicenseChange {
    pub index: LogIndex,
    pub stamp: Timestamp,
    pub license: LicenseId,
    pub what: LicenseMove,
    pub by: String,
    pub reason: String,
    /// The license's end time before it was cancelled. A cancellation is stored as `Renewed` with an earlier end,
    /// because released clients know no other kind of change for it.
    #[serde(with = "Since::<11>")]
    pub cancelled_from: Option<Timestamp>,
    #[serde(with = "Since::<12>")]
    pub detail: ChangeDetail,
    /// What an undo restores. None for a change that a timer made.
    #[serde(with = "Since::<12>")]
    pub before: Option<Terms>,
    /// The log entry whose change this one undoes.
    #[serde(with = "Since::<12>")]
    pub undoes: Option<LogIndex>,
}

/// A license is named by the code that created it.
pub(crate) fn license_id(code: &CodeDigest) -> LicenseId {
    LicenseId::from_bytes(*code.as_bytes())
}

/// The code that created a license.
pub(crate) fn code_of(license: &LicenseId) -> CodeDigest {
    CodeDigest::from_bytes(*license.as_bytes())
}

impl License {
    pub(crate) fn new(code: u32, slot: Slot, created: LogIndex, created_at: Timestamp) -> Self {
        License {
            code,
            slot,
            state: LicenseState::Active,
            created,
            created_at,
            expires: Timestamp::ZERO,
            leases: 0,
            source: None,
            floor: LeaseFloor::default(),
            subscription: Subscription::default(),
            has_only_v2_holds: false,
            grace_until: Timestamp::ZERO,
        }
    }

    /// Like `expires`, but with the grace period.
    pub(crate) fn service_ends(&self) -> Timestamp {
        if self.expires == Timestamp::ZERO { self.expires } else { self.expires.max(self.grace_until) }
    }

    /// Whether the license ended, so that its device may redeem another code.
    pub(crate) fn has_ended(&self) -> bool {
        self.state == LicenseState::Expired
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.subscription.paused_until != Timestamp::ZERO
    }

    /// False if a cancellation ends the license during its pause.
    pub(crate) fn outlasts_its_pause(&self) -> bool {
        self.expires == Timestamp::ZERO || self.subscription.paused_until < self.service_ends()
    }

    /// Suspended by an operator or by automation, and not by a pause.
    pub(crate) fn is_withheld(&self) -> bool {
        self.v1_state() == LicenseState::Suspended && !self.is_paused()
    }

    /// The state that the operations of API version 1 act on.
    pub(crate) fn v1_state(&self) -> LicenseState {
        if self.has_only_v2_holds { LicenseState::Active } else { self.state }
    }
}

impl LicenseChange {
    /// Whether it is a `LicenseRenewed` event.
    pub(crate) fn is_renewal(&self) -> bool {
        self.new_end().is_some()
            && self.detail == ChangeDetail::None
            && self.cancelled_from.is_none()
            && self.undoes.is_none()
    }

    /// The end time that this change set. A plan change is also stored as a renewal, but sets no end time.
    pub(crate) fn new_end(&self) -> Option<Timestamp> {
        match (self.what, &self.detail) {
            (_, ChangeDetail::Plan { .. }) => None,
            (LicenseMove::Renewed { expires }, _) => Some(expires),
            _ => None,
        }
    }
}
