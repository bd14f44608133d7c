//! Bounded summaries of refusals, so that an attack cannot grow the log.

use super::shared::plain_enum;
use crate::ids::{DeviceId, LotId, NodeId, RecordDigest, SourceId};
use crate::time::Timestamp;
use rkyv::{Archive, Deserialize, Serialize};

plain_enum! {
    /// Why a message was refused.
    RejectionReason {
        /// Unknown kind or version, wrong length, or a mismatch between header and subject.
        Malformed = 1 => "MALFORMED",
        /// Unknown device or bad tag. One reason for both, so that an attacker cannot distinguish them.
        NotAuthentic = 2 => "NOT_AUTHENTIC",
        /// The message is authentic, but its sequence number was already answered or its epoch is stale.
        Replayed = 3 => "REPLAYED",
        /// The ticket is missing, forged, expired or of another generation.
        TicketRefused = 4 => "TICKET_REFUSED",
        /// The code is unknown, void, or used by another device. All three cases share this reason.
        CodeRefused = 5 => "CODE_REFUSED",
        /// More than the granted rate.
        RateExceeded = 6 => "RATE_EXCEEDED",
        /// The suite or protocol version was retired.
        Downgrade = 7 => "DOWNGRADE",
        /// The reply subject is not below the device's own inbox.
        ReplySubject = 8 => "REPLY_SUBJECT",
        /// Larger than any message may be.
        Oversized = 9 => "OVERSIZED",
        /// The node could not decide now (no leader, queue full); says nothing about the sender.
        Unavailable = 10 => "UNAVAILABLE",
        /// The epoch was superseded, or the sequence is too old: resume.
        EpochStale = 11 => "EPOCH_STALE",
        /// The device has no license that allows this.
        NotLicensed = 12 => "NOT_LICENSED",
    }
}

/// The messages that one node rejected in one window, bounded by `limits::REJECTION_ENTRIES_MAX`.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct RejectionSummary {
    pub node: NodeId,
    pub from: Timestamp,
    pub until: Timestamp,
    pub entries: Vec<RejectionCount>,
    /// Rejections for NATS users that did not fit into `entries`.
    pub overflow: u64,
}

/// Rejections count against the NATS user, never against the device that a message names (protocol.md rule 3).
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct RejectionCount {
    pub source: SourceId,
    pub reason: RejectionReason,
    /// Set only if the device's own signature or tag was verified (`CODE_REFUSED`, `RATE_EXCEEDED`).
    pub device: Option<DeviceId>,
    pub count: u32,
}

plain_enum! {
    /// Why a boot check failed.
    TamperReason {
        RequiredHardware = 1 => "REQUIRED_HARDWARE",
        ComponentMismatch = 2 => "COMPONENT_MISMATCH",
        RecordInvalid = 3 => "RECORD_INVALID",
        RecordMissing = 4 => "RECORD_MISSING",
    }
}

/// A terminal's boot check returned `Restricted`. Only a lot-wide key authenticates the report, so it raises `tamper`
/// on the record, the lot and the NATS user, never on the named device (protocol.md rule 25).
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct TamperReported {
    pub lot: LotId,
    pub record: RecordDigest,
    pub reason: TamperReason,
    /// Bit `n` set: the component of `ComponentKind` number `n` differs.
    pub mismatched: u16,
    pub source: SourceId,
}
