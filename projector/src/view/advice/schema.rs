//! The OpenAPI schemas of advice and reasons. Each is one object with optional arguments, because a generated client
//! would reject a new variant of a `oneOf`.

use super::Measure;
use events::case_number::CaseNumber;
use events::ids::{DeviceId, Epoch, LicenseId, LotId, RolloutId, SourceId};
use events::time::Timestamp;
use utoipa::ToSchema;

/// A recommended action with its arguments.
#[derive(ToSchema)]
#[schema(as = Advice)]
pub struct AdviceSchema {
    /// Such as `renew_license`; docs/reference/advice.md lists the arguments of each. Later versions may add more.
    pub action: String,
    pub device: Option<DeviceId>,
    pub license: Option<LicenseId>,
    pub case: Option<CaseNumber>,
    pub source: Option<SourceId>,
    pub lot: Option<LotId>,
    pub rollout: Option<RolloutId>,
    /// The ID of an unused activation code.
    pub code: Option<LicenseId>,
    /// The name of a hold, such as `unpaid`.
    pub hold: Option<String>,
    /// When the policy continues without a decision.
    pub until: Option<Timestamp>,
    /// The time of a recent restore, which may have lost a payment.
    pub restored_at: Option<Timestamp>,
    /// The epoch of the terminal that an approval spares.
    pub epoch: Option<Epoch>,
    /// Whether that terminal is at one of the device's homes.
    pub at_home: Option<bool>,
    /// The terminal does not prompt for the activation code yet.
    pub needs_challenge: Option<bool>,
    /// The challenge asks for the activation code.
    pub needs_code: Option<bool>,
    /// Several terminals use the identity, so a confirmation must name one.
    pub needs_epoch: Option<bool>,
    /// The customer has an activation code.
    pub has_code: Option<bool>,
    /// A restriction would spare one terminal.
    pub spares_owner: Option<bool>,
    /// The agent is older than 0.2.0.
    pub is_old_agent: Option<bool>,
}

/// One fact about a device, with its arguments.
#[derive(ToSchema)]
#[schema(as = DeviceReason)]
pub struct ReasonSchema {
    /// Such as `license_expired`; docs/reference/advice.md lists the arguments of each. Later versions may add more.
    pub reason: String,
    pub at: Option<Timestamp>,
    pub until: Option<Timestamp>,
    pub measure: Option<Measure>,
    pub source: Option<SourceId>,
    /// The name of a hold, such as `unpaid`.
    pub hold: Option<String>,
    /// The owner of the hold.
    pub by: Option<String>,
    pub count: Option<u32>,
    pub firmware: Option<u32>,
    /// What a challenge asks for, such as `code`.
    pub factors: Option<Vec<String>>,
    /// The outcome of a challenge: `proven`, `pending`, `unsupported` or `failed`.
    pub outcome: Option<String>,
    /// Why a signature was refused: `unsigned`, `other_key` or `invalid_signature`.
    pub failure: Option<String>,
    /// The device has not missed a heartbeat, so the refused request may have come from a copy.
    pub may_be_copy: Option<bool>,
}
