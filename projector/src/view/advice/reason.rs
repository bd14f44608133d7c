//! The facts that explain a device's state.

use events::case_number::CaseNumber;
use events::ids::SourceId;
use events::time::Timestamp;
use events::vocabulary::billing::HoldName;
use events::vocabulary::hardware_key::KeyFailure;
use events::vocabulary::shared::Factor;
use serde::{Deserialize, Serialize};

/// One fact about a device, with its arguments. docs/reference/advice.md describes each one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, strum::VariantNames)]
#[serde(tag = "reason", rename_all = "snake_case")]
#[strum(serialize_all = "snake_case")]
#[rustfmt::skip]
pub enum Reason {
    /// The reasons after this one describe the device without the ban.
    Banned { source: SourceId, measure: Measure },

    // The device's legitimacy.
    Licensed { until: Option<Timestamp>, at: Option<Timestamp> },
    LicenseNotFetched,
    Silent { at: Timestamp },
    NeverConnected,
    NoLicense,
    ActivationLost { at: Timestamp },
    Restricted { measure: Option<Measure> },
    Revoked { measure: Option<Measure> },
    Stolen { measure: Measure },
    Retired,
    BootCheckFailed,
    HardwareChanged,

    // Why it is suspect. `until` is the end of the suspicion, or of the wait for the activation code.
    Cloned,
    ClonedWithoutChallenges,
    ClonedUndecided,
    ClonedAwaitingCode { until: Timestamp },
    ClonedAskedForCode { until: Timestamp },
    SessionTakenBack { count: usize, until: Option<Timestamp> },
    Challenged { measure: Measure, factors: Vec<Factor>, outcome: ChallengeOutcome, until: Option<Timestamp> },
    CloneCleared { measure: Measure, until: Option<Timestamp> },
    FlagsClosed { until: Option<Timestamp> },

    // Why its license grants no service.
    LicenseHeld { hold: HoldName, by: String, until: Option<Timestamp> },
    LicensePaused { until: Timestamp },
    LicensePausedToEnd { until: Timestamp },
    LicenseSuspended { measure: Option<Measure> },
    LicenseSuspendedByCommand { measure: Measure },
    LicenseNotStarted { until: Timestamp },
    LicenseCancelled { measure: Measure },
    LicenseExpired { at: Timestamp },

    // Further facts.
    CodesThrottled { until: Timestamp },
    CopyRestricted,
    UpdateFailed { firmware: u32 },
    MissingSinceRestore { at: Timestamp },
    IdentityLost { at: Timestamp },
    StorageFailed { at: Timestamp },
    RekeysExhausted { until: Timestamp },
    KeyRefused { at: Timestamp, failure: KeyFailure, may_be_copy: bool },
    Confined,
    OwnerAtHome,
    OwnerConfirmed,
    CodeNotNeeded { at: Timestamp },

    /// A reason of a later version.
    #[serde(other)]
    Other,
}

impl Reason {
    /// The names of all reasons, and `other`.
    pub const NAMES: &[&str] = <Self as strum::VariantNames>::VARIANTS;
}

/// Something that an operator or automation did to a device or its license.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Measure {
    pub since: Timestamp,
    /// Null if it does not end by itself.
    pub until: Option<Timestamp>,
    pub case: Option<CaseNumber>,
    /// The operator; null for automation.
    pub by: Option<String>,
    /// The operator's reason, or the description of the flag.
    pub why: String,
}

impl Measure {
    pub(in crate::view) fn by_operator(since: Timestamp, by: &str, why: &str) -> Self {
        Measure { since, until: None, case: None, by: Some(by.to_owned()), why: why.to_owned() }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ChallengeOutcome {
    Proven,
    Pending,
    Unsupported,
    Failed,
}
