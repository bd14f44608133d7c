//! Commands to devices (operations). The projector decides on them, the leader proposes them, nodes dispatch them once
//! committed, and a later event records their completion.

use super::shared::{OperationKind, plain_enum};
use crate::ids::{DeviceId, FlagId, LogIndex};
use crate::time::Timestamp;
use rkyv::{Archive, Deserialize, Serialize};

/// The origin of a command: a flag, for an automated command, or an operator.
#[derive(Archive, Serialize, Deserialize, Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[derive(serde::Serialize, serde::Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub enum Cause {
    Flag(FlagId),
    Operator { name: String, reason: String },
}

impl std::fmt::Display for Cause {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Cause::Flag(flag) => write!(f, "because of flag {flag}"),
            Cause::Operator { name, reason } => write!(f, "by {name}: {reason}"),
        }
    }
}

/// A committed command. Its log index is a fencing token against older commands.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct OperationOrdered {
    pub kind: OperationKind,
    pub device: DeviceId,
    pub cause: Cause,
    /// When the command expires; zero means never.
    pub expires: Timestamp,
}

plain_enum! {
    /// How an operation ended.
    Settlement {
        Obeyed = 1 => "obeyed",
        Refused = 2 => "refused",
        Expired = 3 => "expired",
    }
}

/// An operator reviewed the automated restrictions and let automation continue. This resets the blast-radius circuit
/// breaker's count, and closes the breaker if it is open.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct BreakerReset {
    pub by: String,
    pub reason: String,
}

/// An operator stopped automation. The circuit breaker stays open until an operator resets it.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct BreakerTripped {
    pub by: String,
    pub reason: String,
}

/// The command at the log index `ordered` is complete.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct OperationSettled {
    pub device: DeviceId,
    pub ordered: LogIndex,
    pub settlement: Settlement,
}
