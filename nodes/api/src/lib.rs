//! The API's request and response types, shared by server and client. Request types reject unknown fields.
//!
//! The OpenAPI document (`GET /v1/openapi.json`, `muster node openapi`), which is generated from [`endpoints`],
//! describes all requests and responses.
//!
//! Every non-2xx response carries a [`Refusal`]. 503 and 504 mean that this node cannot answer right now. Any POST can
//! be retried on any node, because the projector ignores duplicates. With an `Idempotency-Key`, the log records the
//! key, so a retry is not applied again even if the state has changed since.

#![warn(clippy::print_stderr, reason = "it panics on a full disk")]

mod access;
mod archive;
mod authorizer;
pub mod authorizer_status;
mod bans;
pub mod billing;
mod bulk_changes;
pub mod calendar;
mod codes;
mod commands;
mod credentials;
pub mod endpoint;
pub mod endpoints;
mod evidence;
mod hardware_keys;
mod headers;
mod health;
mod health_issue_view;
pub mod health_issues;
mod heartbeat_interval;
mod key_derivation;
mod lease;
mod license;
mod live;
mod members;
mod moment;
mod month;
mod naming;
mod pages;
mod reaction;
mod refusal;
mod regions;
mod retention;
pub mod roles;
mod sales;
mod scenarios;
mod search;
mod subscriptions;
mod tokens;
mod trust;
mod typed_subject;
mod update;

pub use crate::authorizer_status::{
    AuthorizerRequests, AuthorizerStatus, AuthorizerView, RequestMinute, StreamKeys,
};
pub use access::*;
pub use archive::*;
pub use authorizer::*;
pub use bans::*;
pub use bulk_changes::*;
pub use codes::*;
pub use commands::*;
pub use credentials::*;
pub use evidence::*;
pub use hardware_keys::{BindDevice, ChangeBindings};
pub use headers::*;
pub use health::*;
pub use health_issue_view::*;
pub use heartbeat_interval::SetHeartbeatInterval;
pub use key_derivation::authorizer_keys;
pub use lease::check_lease;
pub use license::*;
pub use live::*;
pub use members::*;
pub use month::Month;
pub use naming::*;
pub use pages::*;
pub use reaction::*;
pub use refusal::*;
pub use regions::*;
pub use retention::*;
pub use sales::*;
pub use scenarios::*;
pub use search::*;
pub use subscriptions::*;
pub use tokens::*;
pub use trust::{
    OutdatedQuery, OutdatedTerminal, OutdatedTerminals, PublishBundle, PublishedBundle, TrustStatus,
};
pub use typed_subject::TypedSubject;
pub use update::*;

use events::ids::{ClusterId, DeviceId, LogIndex, LotId, NodeId, StationId};
use events::time::Timestamp;
use events::vocabulary::shared::{Factor, OperationKind};
use projector::view::{
    BreakerView, Counts, DeviceHistoryLine, DeviceSummary, Explanation, FlagView, LicenseView, OperationView,
    RuleBreakerView,
};
use projector::{CaseView, DirectiveView, EscalationView, PartView, StateDigest};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// Bytes, as base64 in JSON.
#[derive(Clone, PartialEq, Eq)]
pub struct Base64(pub Vec<u8>);

impl utoipa::PartialSchema for Base64 {
    fn schema() -> utoipa::openapi::RefOr<utoipa::openapi::schema::Schema> {
        events::schema::text("^[A-Za-z0-9+/]*={0,2}$".to_owned())
    }
}

impl ToSchema for Base64 {}

impl std::fmt::Debug for Base64 {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Base64({} bytes)", self.0.len())
    }
}

impl Drop for Base64 {
    /// Zeroizes the bytes, since some values are keys.
    fn drop(&mut self) {
        zeroize::Zeroize::zeroize(&mut self.0);
    }
}

impl Serialize for Base64 {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&data_encoding::BASE64.encode_display(&self.0))
    }
}

impl<'de> Deserialize<'de> for Base64 {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = zeroize::Zeroizing::new(String::deserialize(deserializer)?);
        let bytes = data_encoding::BASE64.decode(text.as_bytes()).map_err(serde::de::Error::custom)?;
        Ok(Base64(bytes))
    }
}

/// A node's view of itself and its cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Status {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub name: String,
    pub region: String,
    pub version: String,
    pub role: Role,
    pub leader: Option<NodeId>,
    pub term: u64,
    pub last_log: Option<LogIndex>,
    pub committed: Option<LogIndex>,
    pub applied: LogIndex,
    /// Log time.
    pub stamp: Timestamp,
    pub snapshot: Option<LogIndex>,
    /// The state digest at the latest comparison index.
    pub digest: Option<DigestAt>,
    /// State digests at the latest comparison indexes, in ascending order.
    pub digests: Vec<DigestAt>,
    pub automation: AutomationView,
    pub breaker: BreakerView,
    /// Lots and regions for which the circuit breaker stopped automation.
    #[serde(default)]
    pub stopped_parts: Vec<PartView>,
    /// Rules that their circuit breaker has stopped in the whole fleet.
    #[serde(default)]
    pub stopped_rules: Vec<RuleBreakerView>,
    /// Number of steps that the circuit breaker is holding; see `GET /v1/operations/held`.
    #[serde(default)]
    pub held_steps: u32,
    pub clock: ClockView,
    /// Active rules that harm legitimate customers, each with its remedy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub harmful_rules: Vec<String>,
    /// The feature level that this node supports, and the level that is active.
    pub level: u16,
    pub level_in_force: u16,
    /// The heartbeat interval assigned to terminals.
    pub heartbeat_ms: u32,
    pub members: Vec<MemberView>,
    /// A digest of this node's configured webhook receivers, which should be the same on every node. 0 if
    /// there are no receivers.
    pub webhook_receivers: u32,
    /// Null if `[retention]` is not configured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchiveView>,
    /// The last horizon for which this node has finished deleting since it started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted_through: Option<LogIndex>,
    /// The last entry that has not expired, and that this node has never received.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_missing_entry: Option<LogIndex>,
    pub distance: DistanceView,
    pub nats: NatsView,
    pub counts: Counts,
    pub recent_heartbeats: RecentHeartbeats,
    /// Previously seen licensed terminals that missed more than three heartbeats because they are off,
    /// disconnected or rejected.
    pub silent: u64,
    /// Counts of silent and recently seen terminals, by the region in which they were last seen.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub terminals: BTreeMap<String, RegionTerminalsView>,
    /// Present for three days after a restore from a backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<projector::view::RestoreProgress>,
    /// Age of this node's last successful backup; null if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_age_seconds: Option<u64>,
    /// The cluster has terminals, but this node has no current backup outside its own disk.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub backup_missing: bool,
    /// Secrets encrypted with keys that are missing from this node's keyring. It rejects terminals that need them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lacking_keys: Vec<KeyUse>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificates: Option<InstalledCertificates>,
    /// The keys that this node has loaded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub keys: Vec<LoadedKey>,
    /// The authorizers of the whole cluster. Omitted if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub authorizers: Vec<AuthorizerView>,
    /// Their requests in the last hour, oldest first. Omits minutes without a report, and those before this node started.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recent_requests: Vec<RequestMinute>,
    /// Counters since the process started, by name.
    pub counters: BTreeMap<String, u64>,
    /// Health issues that this node has detected.
    pub troubles: Vec<HealthIssueView>,
}

/// Heartbeats in the last minute or heartbeat interval, whichever is longer. The window is shorter after startup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RecentHeartbeats {
    pub count: u64,
    pub within_millis: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    Leader,
    Follower,
    Candidate,
    Learner,
    Stopped,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DigestAt {
    /// Digests of different feature levels, as during a rolling upgrade, cannot be compared.
    pub level: u16,
    pub index: LogIndex,
    #[serde(with = "digest_text")]
    #[schema(value_type = StateDigest)]
    pub digest: StateDigest,
}

/// Whether policies issue commands automatically.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AutomationView {
    pub running: bool,
    pub why: Option<String>,
}

/// How this node's clock compares with a majority of the members' clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(tag = "verdict", rename_all = "snake_case")]
pub enum ClockView {
    Unjudged,
    Agrees,
    Off { by_millis: i64 },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct DeviceDetail {
    pub summary: DeviceSummary,
    pub license: Option<LicenseView>,
    pub flags: Vec<FlagView>,
    pub operations: Vec<OperationView>,
    /// Why the device is in this state, and what to do next.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub explanation: Option<Explanation>,
    /// Restrictions that automation imposed, by case.
    #[serde(default)]
    pub cases: Vec<CaseView>,
    /// The device's position in each policy's escalation steps, and the next step.
    #[serde(default)]
    pub ladders: Vec<EscalationView>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Story)]
pub struct DeviceHistory {
    pub summary: DeviceSummary,
    pub lines: Vec<DeviceHistoryLine>,
    /// Why the device is in this state, and what to do next.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub explanation: Option<Explanation>,
    #[serde(default)]
    pub cases: Vec<CaseView>,
    /// The device's position in each policy's escalation steps, the reason, and the next step.
    #[serde(default)]
    pub ladders: Vec<EscalationView>,
}

/// The result of a committed write.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Done {
    /// The log index of this request. For a retry with the same `Idempotency-Key`, the index of the original request.
    pub index: LogIndex,
    /// True if the requested state already existed, so nothing was changed.
    pub duplicate: bool,
    /// Why the write may not have the intended effect, such as a ban on an unknown source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateLot {
    /// The lot declaration, as encoded by `LotDeclaration::encode`.
    pub declaration: Base64,
    /// The lot's 32-byte tamper key (`LotSecret::tamper_key`). The lot secret itself never leaves the factory.
    pub tamper_key: Base64,
    /// The factory public key that signed the declaration (see [`ImportManifest::factory_key`]).
    pub factory_key: Base64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CertifyStation {
    /// The station certificate, as encoded by `StationCertificate::encode`.
    pub certificate: Base64,
    /// The factory public key that signed the certificate (see [`ImportManifest::factory_key`]).
    pub factory_key: Base64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Certified)]
pub struct StationAnswer {
    pub station: StationId,
    pub lot: LotId,
    pub index: LogIndex,
    pub duplicate: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Reason {
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ImportManifest {
    /// The manifest as the station exported it, containing the lot, station and units.
    pub manifest: Base64,
    /// The factory public key that signed the lot and station: an uncompressed SEC1 point of 97 bytes. If the
    /// node's configuration lists factory keys, it must be one of them. Otherwise the node trusts the caller.
    pub factory_key: Base64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImportReport {
    pub lot: LotId,
    pub station: StationId,
    pub imported: u32,
    /// Units that are already in the log with the same properties.
    pub duplicate: u32,
    pub refused: Vec<RefusedUnit>,
    /// Set if the manifest is encrypted to a stolen import key, or if the station has used unit numbers again.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RefusedUnit {
    pub unit: u32,
    pub device: DeviceId,
    pub why: String,
}

/// A command issued by an operator.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct OrderOperation {
    pub kind: OperationKind,
    /// Who issues the command.
    #[schema(min_length = 1, max_length = 200)]
    pub by: String,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
    /// The command expires after this many seconds. If omitted, it does not expire.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "events::span::seconds")]
    #[schema(minimum = 1)]
    pub for_seconds: Option<u64>,
    /// For a challenge: what the terminal must prove. Defaults to `otp` and `signature`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub factors: Vec<Factor>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Ordered)]
pub struct OrderAnswer {
    pub index: LogIndex,
    /// The directive sent to the terminal, if this kind of operation has one. The response to a retry omits
    /// it; find it in the list of operations.
    pub directive: Option<DirectiveView>,
    pub duplicate: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ClearFlag {
    #[schema(min_length = 1, max_length = 200)]
    pub by: String,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetBreaker {
    #[schema(min_length = 1, max_length = 200)]
    pub by: String,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TransferLeader {
    /// Defaults to the voter with the most up-to-date log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<NodeId>,
    /// How long the new leader keeps leadership. If omitted, leadership returns to the preferred region once it is healthy.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "events::span::seconds")]
    #[schema(maximum = 604_800)]
    pub hold_seconds: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Transferring)]
pub struct LeaderTransfer {
    pub from: NodeId,
    pub to: NodeId,
    /// Why the new leader may transfer leadership before `hold_seconds` have passed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// The snapshot has started. The node's status shows when it is complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Triggered)]
pub struct SnapshotAnswer {
    pub node: NodeId,
}

/// A digest as hexadecimal digits.
mod digest_text {
    use projector::StateDigest;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(digest: &StateDigest, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(digest)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<StateDigest, D::Error> {
        let text = String::deserialize(deserializer)?;
        let bytes = data_encoding::HEXLOWER.decode(text.as_bytes()).map_err(serde::de::Error::custom)?;
        let got = bytes.len();
        let bytes = bytes.try_into().map_err(|_| serde::de::Error::invalid_length(got, &"32 bytes"))?;
        Ok(StateDigest(bytes))
    }
}
