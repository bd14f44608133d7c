//! The raw serde types of the configuration file, where they differ from the validated configuration. Unknown fields
//! are rejected.

use super::{ApiClient, Limits, MemberConfig, NetworksConfig, PeersConfig, TelemetryConfig};
use events::identity::key::PublicKey;
use events::ids::{ClusterId, NodeId, RegionName};
use events::span;
use nodes_api::roles::{AccessRole, Job};
use serde::Deserialize;
use std::net::SocketAddr;
use std::path::PathBuf;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NodeFile {
    pub(super) cluster: ClusterId,
    pub(super) node: NodeId,
    pub(super) name: String,
    pub(super) region: RegionName,
    pub(super) data_directory: PathBuf,
    pub(super) keyring: PathBuf,
    #[serde(default)]
    pub(super) factory_keys: Vec<PublicKey>,
    #[serde(default)]
    pub(super) update_keys: Vec<PublicKey>,
    pub(super) peers: PeersConfig,
    pub(super) members: Vec<MemberConfig>,
    pub(super) nats: NatsFile,
    pub(super) api: ApiFile,
    #[serde(default)]
    pub(super) webhooks: Vec<WebhookFile>,
    #[serde(default)]
    pub(super) raft: RaftFile,
    #[serde(default)]
    pub(super) limits: Limits,
    pub(super) retention: Option<RetentionFile>,
    #[serde(default)]
    pub(super) telemetry: TelemetryConfig,
    #[serde(default)]
    pub(super) networks: NetworksConfig,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NatsFile {
    pub(super) urls: Vec<String>,
    #[serde(default)]
    pub(super) far_urls: Vec<String>,
    pub(super) user: Option<String>,
    pub(super) password_file: Option<PathBuf>,
    pub(super) nkey_file: Option<PathBuf>,
    pub(super) gate: Option<bool>,
    pub(super) ca_file: Option<PathBuf>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ApiFile {
    pub(super) listen: SocketAddr,
    pub(super) certificate: PathBuf,
    pub(super) key: PathBuf,
    pub(super) token_file: Option<PathBuf>,
    #[serde(default)]
    pub(super) tokens: Vec<TokenFile>,
    pub(super) client_authority: Option<PathBuf>,
    #[serde(default)]
    pub(super) clients: Vec<ApiClient>,
    pub(super) connections_max: Option<usize>,
    pub(super) requests_max: Option<usize>,
    pub(super) watchers_max: Option<usize>,
    pub(super) whole_story_devices_max: Option<usize>,
    #[serde(default, deserialize_with = "span::millis")]
    pub(super) request_ms_max: Option<u64>,
    pub(super) ready_lag_entries: Option<u64>,
    pub(super) second_person_above: Option<u32>,
    pub(super) second_person_for_tokens: Option<bool>,
    pub(super) second_person_for_plans: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TokenFile {
    pub(super) name: String,
    pub(super) role: Option<AccessRole>,
    #[serde(default)]
    pub(super) jobs: Vec<Job>,
    pub(super) sha256: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WebhookFile {
    pub(super) name: String,
    pub(super) url: String,
    pub(super) secret_file: PathBuf,
    #[serde(default)]
    pub(super) events: Vec<String>,
    pub(super) ca_file: Option<PathBuf>,
    pub(super) proxy: Option<String>,
    #[serde(default, deserialize_with = "span::millis")]
    pub(super) timeout_ms: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct RaftFile {
    #[serde(deserialize_with = "span::millis")]
    pub(super) round_trip_ms: u64,
    #[serde(deserialize_with = "span::millis")]
    pub(super) heartbeat_ms: Option<u64>,
    #[serde(deserialize_with = "span::millis")]
    pub(super) election_ms_min: Option<u64>,
    #[serde(deserialize_with = "span::millis")]
    pub(super) election_ms_max: Option<u64>,
    #[serde(deserialize_with = "span::millis")]
    pub(super) proposal_ms_max: u64,
    pub(super) snapshot_entries: u64,
    pub(super) keep_entries: u64,
    pub(super) leader_regions: Vec<RegionName>,
}

impl Default for RaftFile {
    fn default() -> Self {
        RaftFile {
            round_trip_ms: 0,
            heartbeat_ms: None,
            election_ms_min: None,
            election_ms_max: None,
            proposal_ms_max: 5_000,
            snapshot_entries: 5_000,
            keep_entries: 10_000,
            leader_regions: Vec::new(),
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct RetentionFile {
    pub(super) archive_directory: PathBuf,
    #[serde(default, deserialize_with = "span::days")]
    pub(super) age_days_max: Option<u64>,
    pub(super) bytes_max: Option<u64>,
    #[serde(default)]
    pub(super) make_room: bool,
    #[serde(default = "retention_check_seconds", deserialize_with = "span::seconds")]
    pub(super) check_seconds: u64,
}

fn retention_check_seconds() -> u64 {
    60
}
