//! Events for non-routine heartbeats. Routine ones are stored in the batch's columns.

use super::shared::DirectiveId;
use crate::ids::{DeviceId, Epoch, LogIndex, Sequence, SourceId};
use crate::time::Timestamp;
use rkyv::{Archive, Deserialize, Serialize};

/// An authenticated heartbeat that is not routine: the first of an epoch, or one with a stale epoch, a reused sequence
/// number with different content, a different NATS user, new firmware, or a newly executed command.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct HeartbeatObserved {
    pub device: DeviceId,
    pub epoch: Epoch,
    pub sequence: Sequence,
    /// Log index of the last verdict that the sender verified.
    pub seen: LogIndex,
    /// Every sequence up to this one was answered.
    pub acked: Sequence,
    /// First 4 bytes of SHA-384 of the encrypted message.
    pub digest: u32,
    pub source: SourceId,
    pub body: HeartbeatBody,
}

/// The encrypted part of a heartbeat.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
#[derive(serde::Serialize, serde::Deserialize)]
pub struct HeartbeatBody {
    /// Number of the body within its boot; the spool keeps it across epochs (protocol.md rule 8).
    pub number: u32,
    /// Seconds since this start of the agent process.
    pub uptime_seconds: u32,
    pub firmware: u32,
    /// Bit set of `condition::*`.
    pub condition: u8,
    /// The highest command that the device has executed; zero if none.
    pub obeyed: DirectiveId,
}

/// A heartbeat with bodies from the spool, which the terminal could not send when they were made.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct SpoolDrained {
    pub heartbeat: HeartbeatObserved,
    /// At most `limits::SPOOLED_BODIES_MAX`.
    pub spooled: Vec<SpooledBody>,
}

/// A heartbeat that was queued during an outage, and delivered with a later one.
#[derive(Archive, Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
#[derive(serde::Serialize, serde::Deserialize)]
pub struct SpooledBody {
    /// The agent's boot count when it created this body.
    pub boot_count: u32,
    /// The body's number within that boot. Boot and number identify a body, even if it is resent or sent under another
    /// epoch.
    pub number: u32,
    pub uptime_seconds: u32,
    pub firmware: u32,
    /// A lower bound on the creation time: that boot's time floor plus the elapsed monotonic time. This is the
    /// terminal's claim, and is used only for display.
    pub made: Timestamp,
    /// Bit set of `condition::*`, as it was then.
    pub condition: u8,
}

/// Bits of a heartbeat's condition.
pub mod condition {
    /// The boot check says `Restricted`.
    pub const RESTRICTED: u8 = 1;
    /// The agent saw its clock go back.
    pub const CLOCK_ROLLBACK: u8 = 2;
    /// Heartbeats were dropped from a full spool.
    pub const SPOOL_DROPPED: u8 = 4;
    /// The agent supports update replies with a plan, and sends its own reports of update results.
    pub const KNOWS_PLANS: u8 = 8;
}
