//! JSON views of the state, shared by the server and clients of the operator API.

use super::device::service::Service;
use super::rule::RuleFinding;
use crate::apply::changes::{LicenseMoveView, PlanChange};
use crate::vocabulary::subject::FlagSubject;
use crate::vocabulary::{CodeKind, DirectiveView, LicenseState, RolloutEnding, RolloutStatus};
use events::ids::{
    CodeBatchId, DeviceId, Epoch, FlagId, LicenseId, LogIndex, LotId, RecordDigest, RolloutId, Slot,
    SourceId, StationId,
};
use events::time::Timestamp;
use events::vocabulary::license::Plan;
use events::vocabulary::operation::{Cause, Settlement};
use events::vocabulary::rollout::RolloutPlan;
use events::vocabulary::shared::{ComponentKind, FlagKind, Legitimacy, OperationKind, Suite};
use events::vocabulary::update::RolloutRules;
use protocol::update::UpdateScope;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// One device, for lists and `device show`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct DeviceSummary {
    pub device: DeviceId,
    pub slot: Slot,
    pub lot: LotId,
    pub station: StationId,
    pub unit: u32,
    pub record: RecordDigest,
    pub burned_at: Timestamp,
    pub imported: LogIndex,
    pub legitimacy: Legitimacy,
    /// The confirmed epoch; 0 if there was none yet.
    pub epoch: Epoch,
    pub pending: Vec<Epoch>,
    pub superseded: Vec<Epoch>,
    pub suite: Option<Suite>,
    pub source: Option<SourceId>,
    pub license: Option<LicenseId>,
    pub firmware: u32,
    pub boot_count: u32,
    /// Bit set of `events::vocabulary::heartbeat::condition`.
    pub condition: u8,
    pub heartbeats: u64,
    /// Heartbeats that arrived late, from the terminal's spool.
    pub spooled: u64,
    /// Zero if the device has never been seen.
    pub last_heard: Timestamp,
    pub directive: Option<DirectiveView>,
    /// Open flags on this device.
    pub flags: Vec<FlagId>,
    /// The label on the terminal's housing, as an operator entered it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<String>,
    /// Missing from nodes of earlier versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub service: Option<Service>,
    /// When its legitimacy, license, service, flags, label, source or firmware changed last; missing before feature level 11.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed_at: Option<Timestamp>,
}

/// A flag: a detected attack, with its evidence.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct FlagView {
    pub id: FlagId,
    /// The name of the rule that raised the flag, such as `long-grants` or `clone`.
    pub rule_name: String,
    #[serde(rename = "about")]
    pub subject: FlagSubject,
    /// The kind by which policies select the flag: the `raises` of its rule, or the name of a protocol check. Null if the
    /// rule has no `raises`.
    // Nodes of 0.5.0 send `kind`.
    #[serde(alias = "kind")]
    pub raises: Option<FlagKind>,
    /// The log index at which it was raised.
    pub raised: LogIndex,
    pub raised_at: Timestamp,
    /// The time of its latest evidence; zero from nodes of earlier versions.
    #[serde(default)]
    pub last_seen: Timestamp,
    /// Log indices of its evidence: the first ones, at most 16.
    pub evidence: Vec<LogIndex>,
    /// The amount of evidence, unlisted entries included.
    pub count: u64,
    pub cleared: Option<FlagDecision>,
    /// Set if an operator confirmed the flag.
    #[serde(default)]
    pub confirmed: Option<Box<FlagDecision>>,
    /// The match of the rule that raised the flag; null if the protocol proved it.
    #[serde(default)]
    pub found: Option<Box<RuleFinding>>,
}

/// An operator's decision to clear or confirm a flag.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = Cleared))]
pub struct FlagDecision {
    pub index: LogIndex,
    pub stamp: Timestamp,
    pub by: String,
    pub reason: String,
}

/// A command and its outcome.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct OperationView {
    /// The directive's id contains the log index of the command.
    pub directive: DirectiveView,
    pub device: DeviceId,
    pub cause: Cause,
    pub ordered_at: Timestamp,
    pub settled: Option<OrderEnd>,
}

/// The outcome of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = Settled))]
pub struct OrderEnd {
    pub index: LogIndex,
    pub stamp: Timestamp,
    pub settlement: Settlement,
}

/// A license.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct LicenseView {
    pub license: LicenseId,
    /// If the license is `unassigned`, an ID of all zeros that no device has.
    pub device: DeviceId,
    /// True if the license has no device.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unassigned: bool,
    pub state: LicenseState,
    /// The present plan. `term_seconds` is that of its code.
    pub plan: Plan,
    pub reseller: String,
    pub batch: CodeBatchId,
    pub created: LogIndex,
    pub created_at: Timestamp,
    /// When the license expires; zero means never.
    pub expires: Timestamp,
    /// Service continues after `expires` until this time, because the plan has a grace period.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grace_until: Option<Timestamp>,
    /// The license is `expired`, but paid for a period that starts at this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub starts_at: Option<Timestamp>,
    /// The sequence number of the latest license token. A restore or a transfer can skip numbers.
    pub leases: u32,
    /// The changes made to the license, in order.
    pub moves: Vec<LicenseMoveView>,
    /// Its reference, such as an order number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
    /// It was cancelled, and not renewed since. It ends, or ended, at `expires`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cancellation: Option<Cancellation>,
    /// When anything but `leases` changed last; missing before feature level 11.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub changed_at: Option<Timestamp>,
    /// Set if the license is `suspended` by a pause; it resumes automatically at this time. `expires` includes the
    /// whole pause.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub paused_until: Option<Timestamp>,
    /// A scheduled plan change.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_plan: Option<PlanChange>,
    /// The `index` of the move that an undo would revert. It also depends on codes and on the device, so it can change
    /// without `changed_at`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undoable: Option<LogIndex>,
}

/// Who cancelled a license, when and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Cancellation {
    pub index: LogIndex,
    pub stamp: Timestamp,
    pub by: String,
    pub reason: String,
    /// The previous expiry of the license; zero means never. A renewal to this time undoes the cancellation.
    pub former_expires: Timestamp,
    /// The latest time until which a device that stays offline after the cancellation can keep playing.
    pub offline_until: Timestamp,
    /// The time until `former_expires` was refunded or converted to a code, so the customer has no claim to it. Also
    /// true for a cancellation with immediate effect from before level 12, which may have been a refund.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub repaid: bool,
}

/// When, how and by whom a rollout was ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema), schema(as = RolloutEnd))]
pub struct RolloutEndView {
    pub index: LogIndex,
    pub at: Timestamp,
    pub how: RolloutEnding,
    pub by: String,
    pub reason: String,
}

/// A software update rollout.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct RolloutView {
    pub rollout: RolloutId,
    pub standing: RolloutStatus,
    pub scope: UpdateScope,
    pub firmware: u32,
    pub floor: u32,
    pub kind: String,
    pub size: u64,
    pub not_after: Timestamp,
    pub urls: Vec<String>,
    pub rules: RolloutRules,
    /// Counted from 1; 0 while only the chosen devices get the offer.
    pub phase: u8,
    pub phase_began: Timestamp,
    /// The phase's duration has passed, but too few of its devices run the new version yet.
    pub awaits_results: bool,
    /// Devices that got the offer.
    pub offered: u32,
    /// Devices that run the new version. Until the rollout ends, `silent` ones are not among them.
    pub installed: u32,
    /// Devices that failed, by code of `UpdateFailure`, or `BOOT_CHECK`.
    pub failed: BTreeMap<String, u32>,
    pub created: LogIndex,
    pub created_at: Timestamp,
    /// Who started, paused or resumed it last, and why.
    pub by: String,
    pub reason: String,
    pub end: Option<RolloutEndView>,
    /// The SHA-384 digest of the artifact, in hexadecimal.
    #[serde(default)]
    pub sha384: String,
    /// Lots that another rollout has taken over.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub without: Vec<LotId>,
    /// The operator's plan; null for a rollout that was created before plans existed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub plan: Option<RolloutPlan>,
    /// Counts up with each retry, from 1.
    #[serde(default)]
    pub attempt: u16,
    /// When the rollout stalled. It needs an operator's decision to continue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stalled: Option<Timestamp>,
    /// Why pending devices do not get the artifact: the ten most frequent reasons, the most frequent first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cannot_download: Vec<DownloadFault>,
    /// The last phase has begun or the offer has expired, and every targeted terminal in use ran this version or a later
    /// one when it was last heard. Silence does not change this; a fallback, a failed boot check or a lost identity does.
    /// While the rollout runs, it still offers the update to new terminals.
    #[serde(default)]
    pub complete: bool,
    /// It starts at `plan.not_before`, which has not come yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub scheduled: bool,
    /// The lowest running version that gets the offer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requires: Option<u32>,
    /// Why devices in use have no result; absent if all counts are 0, or the rollout has ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacles: Option<RolloutObstacles>,
}

/// Counts of a rollout's devices, by `RolloutObstacle`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(default)]
pub struct RolloutObstacles {
    pub silent: u32,
    pub identity_lost: u32,
    pub disputed: u32,
    pub below_required: u32,
    /// By lot. Until the rollout is complete, a lot with a later station is listed even if its count is 0.
    pub held_back: BTreeMap<LotId, u32>,
    /// Devices of `plan.first` that need the update and have not received the offer. They may be switched off.
    pub waiting_canaries: u32,
    /// The first ten of those devices.
    pub waiting_canary_ids: Vec<DeviceId>,
}

/// Why a device has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum RolloutObstacle {
    /// It has run the new version, and sends no heartbeats now. It may be switched off.
    Silent,
    /// Its terminal reports that it cannot open its identity record.
    IdentityLost,
    /// Another terminal may be using its identity.
    Disputed,
    /// It runs a version below `requires`.
    BelowRequired,
    /// Its station was registered after the rollout began, and it may not find its lot file in the new version.
    HeldBack,
    /// A reason that a later version has added.
    #[serde(other)]
    Other,
}

/// A reason why devices cannot download an artifact now. They keep trying.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct DownloadFault {
    /// The reason as their agents report it.
    pub reason: String,
    pub devices: u32,
}

/// The result of a rollout on one device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct RolloutDeviceView {
    pub device: DeviceId,
    pub lot: LotId,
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
    /// The version that it runs.
    pub firmware: u32,
    pub last_heard: Timestamp,
    /// Its agent supports rollout plans: it retries a failed rollout, respects windows, and reports the output of its
    /// hook.
    pub knows_plans: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<RolloutObstacle>,
}

/// The state of a rollout on a device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum RolloutDeviceState {
    /// The device is in scope and did not get the offer yet.
    Waiting,
    /// It got the offer; there is no result yet.
    Pending,
    /// Its hook deferred the installation, and will be run again.
    NotNow,
    Installed,
    Failed,
}

/// The state of an activation code.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum CodeState {
    Unknown,
    Unused,
    /// Redeemed by the device in this slot.
    Used {
        license: LicenseId,
        slot: Slot,
    },
    Void,
}

/// A batch of codes that were issued together. It may span several events.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct CodeBatchView {
    pub batch: CodeBatchId,
    pub plan: Plan,
    pub reseller: String,
    /// A reissued code counts once, here and in `used`.
    pub issued: u32,
    pub used: u32,
    pub void: u32,
    /// `top_up`, `own_plan_top_up`, `same_plan_top_up`, or `remainder` for the paid time of a license that was ended early. Left out for
    /// activation codes. Later versions may add more.
    #[serde(default, skip_serializing_if = "CodeKind::is_activation")]
    #[cfg_attr(feature = "schema", schema(value_type = String))]
    pub kind: CodeKind,
    /// Left out for batches from before feature level 15.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub issued_at: Option<Timestamp>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct LotView {
    pub lot: LotId,
    pub sku: String,
    pub required: Vec<ComponentKind>,
    pub optional: Vec<ComponentKind>,
    pub threshold: u8,
    pub devices: u32,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct StationView {
    pub station: StationId,
    pub lot: LotId,
    pub quota: u32,
    pub used: u32,
    pub until: Timestamp,
    pub revoked: bool,
}

/// A source: the NATS user to which the NATS server confines a connection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct SourceView {
    pub source: SourceId,
    pub first_heard: Timestamp,
    pub last_heard: Timestamp,
    pub heartbeats: u64,
    /// Refusals by reason; reasons that never occurred are left out.
    pub refused: BTreeMap<String, u64>,
}

/// A banned source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct BanView {
    pub source: SourceId,
    /// When the ban expires; zero means never.
    pub until: Timestamp,
    pub cause: Cause,
    /// The log index of the ban.
    pub index: LogIndex,
    pub at: Timestamp,
}

/// Fleet totals.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct Counts {
    /// Devices imported.
    pub burned: u32,
    pub legitimacy: BTreeMap<Legitimacy, u32>,
    pub licenses: BTreeMap<LicenseState, u32>,
    /// Open flags by rule.
    #[serde(default)]
    pub flags_by_rule: BTreeMap<String, u32>,
    /// Commands that are not complete, by kind.
    pub unsettled: BTreeMap<OperationKind, u32>,
    /// Heartbeats committed.
    pub heartbeats: u64,
}
