//! Detection rules and their exceptions.

use crate::time::Timestamp;
use rkyv::{Archive, Deserialize, Serialize};

/// Replaces all detection rules (rules) from this entry on.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct ScenariosAdopted {
    /// The canonical text of the whole set, at most `limits::SCENARIOS_BYTES_MAX`.
    pub text: String,
    pub by: String,
    pub reason: String,
}

/// Detection rules ignore this subject until the given time. Flags that the protocol itself proves are still raised.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct SubjectAllowed {
    /// As a flag names it: `source eu.shop-7`, `address adr_…`.
    pub subject: String,
    pub until: Timestamp,
    pub by: String,
    pub reason: String,
}

/// An exception ended early, so detection rules apply to this subject again.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct AllowanceEnded {
    pub subject: String,
    pub by: String,
    pub reason: String,
}
