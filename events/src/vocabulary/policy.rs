//! Policies, which map flags to escalation steps, and operator decisions about cases and steps.

use super::shared::plain_enum;
use crate::ids::FlagId;
use rkyv::{Archive, Deserialize, Serialize};

/// Replaces all policies from this entry on. They are stored as the text that the operator wrote.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct PoliciesAdopted {
    pub text: String,
    pub by: String,
    pub reason: String,
}

plain_enum! {
    /// An operator's decision about a case.
    Decision {
        /// The response was justified, and continues until it ends.
        Upheld = 1 => "upheld",
        /// The response was unjustified, and the terminal's access is restored.
        Reversed = 2 => "reversed",
    }
}

/// An operator decided a case. `case` counts from 0 in the order in which cases were opened.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct CaseDecided {
    pub case: u32,
    pub decision: Decision,
    pub by: String,
    pub reason: String,
}

/// An operator approved a step that automation requested. `approver` is the authenticated name. Two approvals under one
/// name count as one, regardless of `by`.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct StepApproved {
    pub case: u32,
    pub approver: String,
    pub by: String,
    pub reason: String,
}

/// An operator allowed the step for this flag, although a circuit breaker blocks it.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct HeldStepAllowed {
    pub flag: FlagId,
    /// Allows only a step of this policy; `None` means any policy.
    pub policy: Option<String>,
    pub by: String,
    pub reason: String,
}

/// An operator closed this flag, so that automation drops the step that a circuit breaker blocks.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct HeldStepDropped {
    pub flag: FlagId,
    pub by: String,
    pub reason: String,
}

/// An operator rejected a step that automation requested.
#[derive(Archive, Serialize, Deserialize, serde::Serialize, Clone, Debug, PartialEq, Eq)]
pub struct StepRejected {
    pub case: u32,
    pub by: String,
    pub reason: String,
}
