//! The types of the operators' API, shared by server and client. Requests refuse unknown fields.
//!
//! Requests and their answers are described in the OpenAPI document (`GET /v1/openapi.json`, `muster node openapi`),
//! which is made from the handlers.
//!
//! Any other answer than 2xx carries a [`Refusal`]. 503 and 504 mean that this node cannot say now; everything that
//! is posted may be posted again, to any node: the fold drops what it has already. With an `Idempotency-Key` the log
//! itself remembers the key, so that a request that comes again is not done again even if the state moved on.

mod access;
mod archive;
mod authorizer;
mod bans;
pub mod calendar;
mod codes;
mod evidence;
mod hardware_keys;
mod headers;
mod health;
mod heartbeat_interval;
mod large_changes;
mod license;
mod live;
mod members;
mod moment;
mod month;
mod naming;
mod pages;
mod reaction;
mod regions;
mod sales;
mod scenarios;
mod search;
mod subscriptions;
mod troubles;
mod update;

pub use access::*;
pub use archive::*;
pub use authorizer::*;
pub use bans::*;
pub use codes::*;
pub use evidence::*;
pub use hardware_keys::{BindDevice, ChangeBindings};
pub use headers::*;
pub use health::*;
pub use heartbeat_interval::SetHeartbeatInterval;
pub use large_changes::*;
pub use license::*;
pub use live::*;
pub use members::*;
pub use month::Month;
pub use naming::*;
pub use pages::*;
pub use reaction::*;
pub use regions::*;
pub use sales::*;
pub use scenarios::*;
pub use search::*;
pub use subscriptions::*;
pub use troubles::*;
pub use update::*;

use events::ids::{ClusterId, DeviceId, LogIndex, LotId, NodeId, StationId};
use events::time::Timestamp;
use events::vocabulary::shared::{Factor, OperationKind};
use projector::view::{
    BreakerView, Counts, DeviceSummary, Explanation, FlagView, LicenseView, OperationView, StoryLine,
};
use projector::{CaseView, DirectiveView, LadderView, PartView, StateDigest};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use utoipa::ToSchema;

/// Why a request was refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Refusal {
    pub code: RefusalCode,
    /// More exactly than `code`, such as `license_ended`. Later versions may add reasons; earlier ones give none.
    #[serde(default)]
    pub reason: String,
    /// The places of the items at fault in the request's list, counted from 0.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rows: Vec<usize>,
    pub message: String,
    pub what_to_do: String,
    /// With the reason `needs_number`: whom the write would hit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub impact: Option<Box<projector::view::Impact>>,
    /// With the reason `needs_second_person`: the change that waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub large_change: Option<Box<projector::view::LargeChangeView>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub enum RefusalCode {
    /// No token, or a wrong one.
    Unauthorized,
    /// The caller is known, but its role does not allow this.
    Forbidden,
    /// Not JSON, an unknown field, a value out of range.
    Malformed,
    /// Larger than this request may be.
    Oversized,
    NotFound,
    /// This path is not for this method.
    MethodNotAllowed,
    /// The request took longer to come, or to be done, than it may.
    TimedOut,
    /// The idempotency key was used for another request.
    KeyReused,
    /// As many requests are under way as may be: try again a little later.
    Busy,
    /// As many requests of this caller are under way as one may have: wait for their answers before you send more.
    ShareTaken,
    /// The log says something else already, or the state does not allow it.
    Declined,
    /// Surely not proposed: no leader, or it cannot stamp.
    Unavailable,
    /// Perhaps committed: post it again to learn it.
    Unknown,
}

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
    /// Some of these are keys.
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

/// What one node says of itself and its cluster.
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
    /// The digest at the last fixed index.
    pub digest: Option<DigestAt>,
    /// Digests at the last fixed indices, ascending.
    pub digests: Vec<DigestAt>,
    pub automation: AutomationView,
    pub breaker: BreakerView,
    /// Lots and regions for which the breaker stopped automation.
    #[serde(default)]
    pub stopped_parts: Vec<PartView>,
    /// Steps that the breaker holds: `GET /v1/operations/held`.
    #[serde(default)]
    pub held_steps: u32,
    pub clock: ClockView,
    /// Rules in force that harm honest customers, each with its remedy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub harmful_rules: Vec<String>,
    /// The state level that this node knows, and the one whose rules are in force. None from an older node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level: Option<u16>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub level_in_force: Option<u16>,
    /// The interval that terminals are granted; none from a node before 0.2.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub heartbeat_ms: Option<u32>,
    pub members: Vec<MemberView>,
    /// A digest of the webhook receivers that this node is configured with; it should be the same on every node. 0
    /// without receivers; none from an older node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub webhook_receivers: Option<u32>,
    /// None without `[retention]`, and from an older node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub archive: Option<ArchiveView>,
    /// None from an older node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub distance: Option<DistanceView>,
    /// None from an older node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nats: Option<NatsView>,
    pub counts: Counts,
    /// None from an older node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recent_heartbeats: Option<RecentHeartbeats>,
    /// Licensed terminals that spoke before and missed more than three heartbeats: switched off, cut off, or refused. None from an
    /// older node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silent: Option<u64>,
    /// Silent terminals and those that were heard lately, by the region in which they spoke last.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub terminals: BTreeMap<String, RegionTerminalsView>,
    /// For three days after a restore from a backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<projector::view::RestoreProgress>,
    /// Of this node's last good backup; none if it has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backup_age_seconds: Option<u64>,
    /// Secrets under keys that this node's keyring lacks: it refuses whoever needs them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub lacking_keys: Vec<KeyUse>,
    /// Counts since this start of the process, by name.
    pub counters: BTreeMap<String, u64>,
    /// What is wrong, as this node sees it. None from an older node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub troubles: Option<Vec<TroubleView>>,
}

/// The heartbeats of the last minute, or of the last heartbeat interval if that is longer; after a start, of a shorter time.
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
    /// Digests of two levels cannot be compared: a rolling upgrade is under way.
    pub level: u16,
    pub index: LogIndex,
    #[serde(with = "digest_text")]
    #[schema(value_type = StateDigest)]
    pub digest: StateDigest,
}

impl From<crate::shared_projector::LevelDigest> for DigestAt {
    fn from(at: crate::shared_projector::LevelDigest) -> Self {
        let crate::shared_projector::LevelDigest { level, index, digest } = at;
        DigestAt { level, index, digest }
    }
}

/// Whether operations are ordered by policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AutomationView {
    pub running: bool,
    pub why: Option<String>,
}

/// What a majority of the members' clocks says of this node's.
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
    /// Why it stands so, and what to do next.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub explanation: Option<Explanation>,
    /// What automation restricted, by case.
    #[serde(default)]
    pub cases: Vec<CaseView>,
    /// Where it stands on the policies' ladders, and what comes next.
    #[serde(default)]
    pub ladders: Vec<LadderView>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Story {
    pub summary: DeviceSummary,
    pub lines: Vec<StoryLine>,
    /// Why it stands so, and what to do next.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub explanation: Option<Explanation>,
    #[serde(default)]
    pub cases: Vec<CaseView>,
    /// Where it stands on the policies' ladders, why, and what comes next.
    #[serde(default)]
    pub ladders: Vec<LadderView>,
}

/// Something was posted and is committed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Done {
    /// The entry of the log that holds this request; of one that came before with the same `Idempotency-Key`, the first one.
    pub index: LogIndex,
    /// It was so already: nothing was changed.
    pub duplicate: bool,
    /// Why this may not do what was meant, such as the ban of an unknown source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateLot {
    /// `LotDeclaration::encode`.
    pub declaration: Base64,
    /// `LotSecret::tamper_key`, 32 bytes; the lot secret itself never leaves the factory.
    pub tamper_key: Base64,
    /// The factory's public key that signed it (see [`ImportManifest::factory_key`]).
    pub factory_key: Base64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CertifyStation {
    /// `StationCertificate::encode`.
    pub certificate: Base64,
    /// The factory's public key that signed it (see [`ImportManifest::factory_key`]).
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
    /// The manifest's bytes as the station exported them: lot, station and units.
    pub manifest: Base64,
    /// The factory's public key that signed lot and station: uncompressed SEC1 point, 97 bytes. The operator vouches
    /// for it, unless the node's configuration names the factory keys; then it must be one of those.
    pub factory_key: Base64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ImportReport {
    pub lot: LotId,
    pub station: StationId,
    pub imported: u32,
    /// In the log already, with the same properties.
    pub duplicate: u32,
    pub refused: Vec<RefusedUnit>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RefusedUnit {
    pub unit: u32,
    pub device: DeviceId,
    pub why: String,
}

/// An order by a person.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct OrderOperation {
    pub kind: OperationKind,
    /// Who orders it.
    #[schema(min_length = 1, max_length = 200)]
    pub by: String,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
    /// Void after so many seconds; without end if left out.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "events::span::seconds")]
    #[schema(minimum = 1)]
    pub for_seconds: Option<u64>,
    /// Of a challenge: what the terminal is to prove; `otp` and `signature` if left out.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub factors: Vec<Factor>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Ordered)]
pub struct OrderAnswer {
    pub index: LogIndex,
    /// What the device is to obey, if the operation is of that kind. A request that comes again is not told it: the list of
    /// operations has it.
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
    /// The voter whose log is furthest if left out.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<NodeId>,
    /// The leadership stays there for this time. If left out, it returns to the home region once that is healthy.
    #[serde(default, skip_serializing_if = "Option::is_none", deserialize_with = "events::span::seconds")]
    #[schema(maximum = 604_800)]
    pub hold_seconds: Option<u32>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Transferring)]
pub struct LeaderTransfer {
    pub from: NodeId,
    pub to: NodeId,
    /// Why the new leader may hand over before `hold_seconds` have passed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// The work has begun; the status shows when it is done.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[schema(as = Triggered)]
pub struct SnapshotAnswer {
    pub node: NodeId,
}

/// A digest as hexadecimal digits.
mod digest_text {
    use projector::StateDigest;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(super) fn serialize<S: Serializer>(digest: &StateDigest, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(digest)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<StateDigest, D::Error> {
        let text = String::deserialize(deserializer)?;
        let bytes = data_encoding::HEXLOWER.decode(text.as_bytes()).map_err(serde::de::Error::custom)?;
        let got = bytes.len();
        let bytes = bytes.try_into().map_err(|_| serde::de::Error::invalid_length(got, &"32 bytes"))?;
        Ok(StateDigest(bytes))
    }
}
