//! Types for the explanation of a device's state, written for an operator who has not seen the device before.

use super::advice::{Advice, Reason};
use super::api_types::RolloutDeviceState;
use events::case_number::CaseNumber;
use events::identity::hardware_key::HardwareKey;
use events::ids::{Epoch, LicenseId, RolloutId, SourceId};
use events::time::Timestamp;
use events::vocabulary::license::Plan;
use events::vocabulary::shared::{Factor, Legitimacy};
use serde::{Deserialize, Serialize};

/// A device's state, its reason, and what to do next.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Explanation {
    /// `reasons` as one sentence without its subject, such as `restricted since …: two terminals use its identity`.
    pub sentence: String,
    /// `advice` as text; null if no action is needed.
    pub next_step: Option<String>,
    /// Why the device is in its state.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = Vec<super::advice::schema::ReasonSchema>))]
    pub reasons: Vec<Reason>,
    /// What an operator can do, in this order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[cfg_attr(feature = "schema", schema(value_type = Vec<super::advice::schema::AdviceSchema>))]
    pub advice: Vec<Advice>,
    /// Set if the device should be sending heartbeats, but has sent none since this time.
    pub offline_since: Option<Timestamp>,
    /// Refused messages that were authenticated with the device's own key, newest first.
    pub refusals: Vec<RefusedView>,
    /// The terminals with a cloned identity, as far as they can be distinguished; empty if there is only one.
    pub holders: Vec<HolderView>,
    /// The last software update offered to the device, as long as it does not run that version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub update: Option<UnfinishedUpdate>,
    /// What authorizers reported about its use of the service, newest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub usage: Vec<UsageView>,
    /// Its access tokens are valid only in the networks from which their session has proved the device key.
    #[serde(default)]
    pub confined: bool,
    /// Support has confirmed the owner's terminal, so a terminal that was reset needs another confirmation.
    #[serde(default)]
    pub owner_confirmed: bool,
    /// The operations that carry out `advice`, safest first. Nodes before 0.2.0 omit it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub actions: Vec<NextAction>,
    /// A valid code that the terminal refused within the last week, because it has a license.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unused_code: Option<UnusedCode>,
    /// The hardware key that it is bound to, or has proven.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hardware_key: Option<HardwareKeyView>,
    /// When the terminal reported that it cannot save its state, unless it has sent a heartbeat since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storage_failed_at: Option<Timestamp>,
    /// Until this time, a terminal that has lost its state gets no session without its code.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rekey_allowed_at: Option<Timestamp>,
}

/// A P-256 key in a TPM or a secure element.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct HardwareKeyView {
    pub key: HardwareKey,
    /// The device gets no session without a signature of this key.
    pub bound: bool,
    /// When the key was first proven, or last bound or unbound.
    pub since: Timestamp,
    /// A request that was refused after the device's latest session began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refused: Option<KeyRefusalView>,
}

/// A request with the secrets of a bound device, but without the signature of its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct KeyRefusalView {
    /// `unsigned`, `other_key` or `invalid_signature`. Later versions may add more.
    pub cause: String,
    pub at: Timestamp,
    /// The device has sent heartbeats since, so the request came from a copy.
    pub heard_since: bool,
    /// The device has not missed a heartbeat, so the request may have come from a copy.
    #[serde(default)]
    pub may_be_copy: bool,
}

impl std::fmt::Display for HardwareKeyView {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} since {}", if self.bound { "bound" } else { "known and not bound" }, self.since)?;
        match self.refused.as_ref().filter(|refused| refused.heard_since) {
            Some(refused) => write!(f, "; a copy without the key was refused at {}", refused.at),
            None => Ok(()),
        }
    }
}

/// One action that an operator can take for a device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct NextAction {
    /// `unban_source`, `reverse_case`, `approve_step`, `ask_for_code`, `reinstate`, `restrict`, `lift_stolen_mark`,
    /// `retry_update`, `move_license_here`, `transfer_license`, `reissue_code`, `resume_license`, `renew_license`,
    /// `apply_code` or `unbind_key`. Ignore those that you do not know.
    #[cfg_attr(feature = "schema", schema(value_type = String))]
    pub action: NextActionKind,
    /// For `unban_source`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source: Option<SourceId>,
    /// For `reverse_case` and `approve_step`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub case: Option<CaseNumber>,
}

/// `RetryUpdate` refers to the explanation's `update`, and `ApplyCode` to its `unused_code`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NextActionKind {
    UnbanSource,
    ReverseCase,
    ApproveStep,
    AskForCode,
    Reinstate,
    Restrict,
    LiftStolenMark,
    RetryUpdate,
    MoveLicenseHere,
    TransferLicense,
    ReissueCode,
    ResumeLicense,
    RenewLicense,
    ApplyCode,
    UnbindKey,
    /// An action added in a later version.
    #[serde(other)]
    Other,
}

impl From<NextActionKind> for NextAction {
    fn from(action: NextActionKind) -> Self {
        NextAction { action, source: None, case: None }
    }
}

/// A code that is valid and unused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct UnusedCode {
    /// The id of the license that it would create.
    pub code: LicenseId,
    pub plan: Plan,
    /// When it was typed.
    pub at: Timestamp,
}

/// The reports of one kind about a device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct UsageView {
    /// Such as `rate_limited`. Later versions may add more.
    pub kind: String,
    /// A human-readable summary of the last report.
    pub summary: String,
    pub reports: u32,
    pub last: Timestamp,
}

/// A software update that failed on a device, or that the device has not installed yet.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct UnfinishedUpdate {
    pub rollout: RolloutId,
    /// The version that was offered.
    pub firmware: u32,
    pub state: RolloutDeviceState,
    /// Code of `UpdateFailure`, if it failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub failure: Option<String>,
    /// The last output of its install hook, or its agent's message about the download.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub words: Option<String>,
    /// The time of that output.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub said_at: Option<Timestamp>,
}

/// Messages that were refused for one reason at one source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct RefusedView {
    /// As in docs/internals/protocol.md, such as `CODE_REFUSED`.
    pub reason: String,
    pub source: SourceId,
    pub count: u64,
    pub last: Timestamp,
}

/// One of several terminals that use one identity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct HolderView {
    /// The last epoch that it was granted.
    pub epoch: Epoch,
    pub source: Option<SourceId>,
    /// When it was granted that epoch.
    pub since: Timestamp,
    /// The grant times of this epoch and of the earlier epochs that are still kept, ascending.
    pub sessions: Vec<Timestamp>,
    /// When it was last seen; for a superseded terminal, when its epoch was granted.
    pub last_heard: Timestamp,
    /// How often its agent has started, as reported by the agent.
    pub boot_count: u32,
    pub firmware: u32,
    /// Whether this terminal has the current session.
    pub is_current: bool,
    /// Its own legitimacy, once it is distinguished from the others.
    #[serde(default)]
    pub legitimacy: Option<Legitimacy>,
    /// What it was asked to prove, and what it has proven.
    #[serde(default)]
    pub asked: Vec<Factor>,
    #[serde(default)]
    pub proven: Vec<Factor>,
    /// Whether its software has reported support for challenges.
    #[serde(default)]
    pub answers: bool,
    /// Whether it has played from one of the device's home networks. Null while that is unknown.
    #[serde(default)]
    pub at_home: Option<bool>,
    /// The keyed digest of the network from which it has played.
    #[serde(default)]
    pub network: Option<events::ids::AddressDigest>,
    /// The autonomous system number of that network's provider, if the nodes have an ASN database.
    #[serde(default)]
    pub asn: Option<u32>,
    /// The ISO 3166-1 code of that network's country, if the nodes have a country database.
    #[serde(default)]
    pub country: Option<String>,
}

impl HolderView {
    #[must_use]
    pub fn has_lost_service(&self) -> bool {
        matches!(self.legitimacy, Some(Legitimacy::Restricted | Legitimacy::Revoked))
    }
}
