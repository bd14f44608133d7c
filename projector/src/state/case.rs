//! Cases. Each automated restriction and each approval request opens a case for its flag. A case has a short number,
//! and records what was done and why, when it ends, and what an operator decided.

use super::level::Since;
use events::ids::LogIndex;
use events::time::Timestamp;
use events::vocabulary::policy::Decision;
use events::vocabulary::shared::OperationKind;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Case {
    /// Index of the flag.
    pub flag: u32,
    /// `None` before policies are first adopted.
    pub policy: Option<String>,
    /// The last automated step, or `None` while the case only awaits approval.
    pub step: Option<OperationKind>,
    pub opened: LogIndex,
    pub opened_at: Timestamp,
    /// When the step ends by itself; zero means no end time.
    pub until: Timestamp,
    /// When the reaction was over; zero while it is in force.
    pub ended_at: Timestamp,
    /// The terminals that the step affected when it was executed.
    #[serde(with = "Since::<11>")]
    pub reach: Option<Reach>,
    /// When its first step was executed, or zero while the case only awaits approval.
    #[serde(with = "Since::<11>")]
    pub taken_at: Timestamp,
    /// When the owner of a cloned terminal proved ownership, if a step affected both owner and copy. Otherwise zero.
    #[serde(with = "Since::<11>")]
    pub owner_freed_at: Timestamp,
    pub ask: Option<Ask>,
    pub decided: Option<CaseDecision>,
}

impl Case {
    /// Whether a restriction is in force or an approval is pending.
    pub(crate) fn is_open(&self) -> bool {
        self.ended_at == Timestamp::ZERO
    }
}

/// An approval request for an automated step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ask {
    pub kind: OperationKind,
    pub needed: u8,
    pub until: Timestamp,
    pub given: Vec<Approval>,
    pub settled: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Approval {
    /// The authenticated name.
    pub approver: String,
    pub by: String,
    pub reason: String,
    pub at: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CaseDecision {
    pub decision: Decision,
    pub index: LogIndex,
    pub at: Timestamp,
    pub by: String,
    pub reason: String,
}

/// How many terminals a step affects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reach {
    pub terminals: u32,
    pub licensed: u32,
}
