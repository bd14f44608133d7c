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
mod base64;
pub mod billing;
mod bulk_changes;
pub mod calendar;
mod codes;
mod commands;
mod credentials;
pub mod endpoint;
pub mod endpoints;
mod evidence;
mod factory;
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
mod rules;
mod sales;
mod search;
mod status;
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
pub use base64::Base64;
pub use bulk_changes::*;
pub use codes::*;
pub use commands::*;
pub use credentials::*;
pub use evidence::*;
pub use factory::*;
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
pub use rules::*;
pub use sales::*;
pub use search::*;
pub use status::*;
pub use subscriptions::*;
pub use tokens::*;
pub use trust::{
    OutdatedQuery, OutdatedTerminal, OutdatedTerminals, PublishBundle, PublishedBundle, TrustStatus,
};
pub use typed_subject::TypedSubject;
pub use update::*;

use events::ids::{LogIndex, NodeId};
use events::vocabulary::shared::{Factor, OperationKind};
use projector::view::{DeviceHistoryLine, DeviceSummary, Explanation, FlagView, LicenseView, OperationView};
use projector::{CaseView, DirectiveView, EscalationView};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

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
pub struct Reason {
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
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
