//! The node's configuration: one TOML file, parsed once into validated types.
//!
//! ```text
//! file.rs                                      the raw serde types
//! check.rs, nats.rs, timers.rs, webhooks.rs    validation
//! error.rs                                     errors with the file, line, field and expected value
//! ```
//!
//! Relative paths are resolved against the file's directory. The whole file is rejected if it has an unknown field, a
//! value out of range or a keyring inside the data directory.

pub mod access;
mod check;
mod error;
mod file;
mod nats;
mod secret;
mod signing_secret;
mod timers;
mod webhooks;

pub use access::{ApiClient, ApiToken, TokenDigest};
pub use check::{MEMBERS_MAX, check_caller_name, is_address};
pub use error::ConfigError;
pub use nats::nats_server;
pub use secret::Secret;
pub use signing_secret::{SigningSecret, UnfitSecret};
pub use timers::RaftTimeouts;
pub use webhooks::WebhookConfig;

use events::identity::key::PublicKey;
use events::ids::{ClusterId, NodeId, RegionName};
use events::span;
use fileio::text_file::read_text;
use fileio::toml_text;
use nodes_storage::config::{RetentionConfig, StorageConfig};
use serde::Deserialize;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

/// The allowed range of the heartbeat interval, in milliseconds.
pub const HEARTBEAT_MS: RangeInclusive<u32> = 100..=86_400_000;

/// The configuration of one node.
#[derive(Debug, Clone)]
pub struct NodeConfig {
    pub cluster: ClusterId,
    pub node: NodeId,
    pub name: String,
    pub region: RegionName,
    pub data_directory: PathBuf,
    pub keyring: PathBuf,
    pub peers: PeersConfig,
    /// Factory keys whose lots and stations are accepted. If empty, the node trusts the key that the importing operator
    /// supplies.
    pub factory_keys: Vec<PublicKey>,
    /// Update keys that the terminals pin. If empty, the node trusts the key supplied by the operator who starts a
    /// rollout.
    pub update_keys: Vec<PublicKey>,
    /// All voters, this node among them, by ascending id.
    pub members: Vec<MemberConfig>,
    pub nats: NatsConfig,
    pub api: ApiConfig,
    /// Webhook receivers.
    pub webhooks: Vec<WebhookConfig>,
    pub raft: RaftTimers,
    pub limits: Limits,
    /// None: the whole log stays on the node.
    pub retention: Option<RetentionConfig>,
    pub telemetry: TelemetryConfig,
    pub networks: NetworksConfig,
}

/// Where this node listens for its peers, and the files of its mutual TLS (PEM).
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PeersConfig {
    pub listen: SocketAddr,
    /// The cluster's own CA; no other is trusted.
    pub authority: PathBuf,
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// One voter.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberConfig {
    pub id: NodeId,
    pub name: String,
    pub region: RegionName,
    /// The `host:port` at which its peers reach it.
    pub address: String,
}

#[derive(Clone)]
pub struct NatsConfig {
    /// This region's servers. A URL may include a user and a password.
    pub urls: Vec<String>,
    /// Servers in other regions, nearest first. They are used only while none of `urls` is usable.
    pub far_urls: Vec<String>,
    pub login: NatsLogin,
    /// The CA of the servers' certificates. If set, TLS is always used. Otherwise the system's CAs are used when a
    /// server or a URL requires TLS.
    pub ca_file: Option<PathBuf>,
    /// Whether this node answers the NATS auth callout. If no other login is configured, it then logs in with a key
    /// from the keyring.
    pub gate: bool,
}

impl NatsConfig {
    /// The servers' URLs for display, without credentials.
    #[must_use]
    pub fn servers(&self) -> String {
        let server = |url: &String| match (url.split_once("://"), url.rsplit_once('@')) {
            (Some((scheme, _)), Some((_, server))) => format!("{scheme}://{server}"),
            (None, Some((_, server))) => server.to_owned(),
            (_, None) => url.clone(),
        };
        self.urls.iter().map(server).collect::<Vec<_>>().join(", ")
    }
}

impl std::fmt::Debug for NatsConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("NatsConfig").field("urls", &self.servers()).field("login", &self.login).finish()
    }
}

/// How this node logs in to NATS.
#[derive(Debug, Clone)]
pub enum NatsLogin {
    Anonymous,
    Password {
        user: String,
        password: Secret,
    },
    /// The seed of an nkey user.
    Nkey {
        seed: Secret,
    },
    /// The nkey user that is derived from a ticket key.
    Keyring(nodes_common::shared_keyring::SharedKeyring),
}

/// The configuration of the HTTPS API.
#[derive(Debug, Clone)]
pub struct ApiConfig {
    pub listen: SocketAddr,
    pub certificate: PathBuf,
    pub key: PathBuf,
    /// Callers with a bearer token; only digests are kept.
    pub tokens: Vec<ApiToken>,
    /// The files from which a running node reloads `tokens`: its configuration file, followed by any `token_file`.
    pub token_sources: Vec<PathBuf>,
    /// The CA for client certificates. If unset, certificates are not accepted.
    pub client_authority: Option<PathBuf>,
    /// Callers with a certificate whose name does not contain the role.
    pub clients: Vec<ApiClient>,
    pub limits: ApiLimits,
}

/// API limits, which keep it from slowing down device traffic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiLimits {
    /// The maximum number of connections, at most half of them from one address. A further connection evicts the least
    /// recently used one.
    pub connections: usize,
    /// The maximum number of concurrent requests. More are rejected as `BUSY`, or as `SHARE_TAKEN` if one caller
    /// exceeds a quarter of the limit.
    pub requests: usize,
    /// The maximum number of event streams, enforced in the same way.
    pub watchers: usize,
    /// With more devices than this, the node does not replay the log for requests that need the whole history.
    pub whole_story_devices: usize,
    /// The request timeout, in milliseconds. A manifest import gets ten times as long.
    pub request_ms_max: u64,
    /// A node that lags by more than this many entries is not ready.
    pub ready_lag_entries: u64,
    /// How many terminals and codes one caller may affect per hour without a second approver.
    pub second_person_above: u32,
    /// Whether that limit also applies to tokens and certificates. It always applies to users.
    pub second_person_for_tokens: bool,
    /// Whether it applies to tokens and certificates other than admins when they take entitlements from many licenses.
    pub second_person_for_plans: bool,
}

impl Default for ApiLimits {
    fn default() -> Self {
        ApiLimits {
            connections: 512,
            requests: 64,
            watchers: 32,
            whole_story_devices: 250_000,
            request_ms_max: 15_000,
            ready_lag_entries: 1_000,
            second_person_above: 50,
            second_person_for_tokens: false,
            second_person_for_plans: false,
        }
    }
}

/// Raft timeouts, in milliseconds. Members follow a leader until `election_ms_max` after its last message; soon after
/// that, one of them starts an election. A candidate that loses retries after a random time between `election_ms_min`
/// and `election_ms_max`. The defaults are derived from the longest round trip between voters. On a LAN, a dead leader
/// is replaced within a second.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftTimers {
    /// The planned round trip between the voters that are furthest apart; 0 is a LAN.
    pub round_trip_ms: u64,
    pub heartbeat_ms: u64,
    pub election_ms_min: u64,
    pub election_ms_max: u64,
    /// The proposal timeout, after which the outcome is unknown.
    pub proposal_ms_max: u64,
    /// The number of entries between snapshots.
    pub snapshot_entries: u64,
    /// After a snapshot, this many entries are kept for peers that lag.
    pub keep_entries: u64,
    /// Preferred regions for the leader, in order of preference. If empty, any region will do.
    pub leader_regions: Vec<RegionName>,
}

/// Limits of what this node accepts, as in the file.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// The heartbeat interval assigned to devices, in milliseconds. It is read once, when the cluster is created.
    #[serde(deserialize_with = "span::millis")]
    pub heartbeat_ms: u32,
    /// Messages that may wait for admission; further ones are refused as `UNAVAILABLE`.
    pub queue_messages: usize,
    /// How many messages per source may wait for this node to catch up (protocol.md rule 9).
    pub parked_per_source: usize,
    /// Sessions whose keys are cached; up to twice as many are in memory.
    pub sessions_kept: usize,
    /// The maximum number of concurrent P-384 operations (protocol.md rule 15).
    pub activations_parallel: usize,
    /// With less free disk space than this, in bytes, the node accepts no messages.
    pub disk_reserve_bytes: u64,
    /// How often the leader signs a checkpoint, in milliseconds; 0 disables checkpoints.
    #[serde(deserialize_with = "span::millis")]
    pub checkpoint_ms: u64,
    /// The shortest maximum age of history that the API accepts, in milliseconds.
    #[serde(deserialize_with = "span::millis")]
    pub history_age_min_ms: u64,
    /// How long a shorter maximum age waits before it takes effect, in milliseconds.
    #[serde(deserialize_with = "span::millis")]
    pub expiry_delay_ms: u64,
    /// Makes rejections name the check that failed. This helps when developing an agent, and must not be used where
    /// attacks are possible.
    pub danger_explain_refusals: bool,
    /// Keeps the node serving after a restore has replaced its history. Two clusters then confirm conflicting changes.
    pub danger_disable_fencing: bool,
    /// Whether a cluster that has never adopted policies starts with the shipped defaults.
    pub adopt_shipped: bool,
    /// The combined login throughput of this region's NATS servers. Defaults to the typical rate for each server in
    /// `nats.urls`.
    pub logins_per_second: Option<u32>,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            heartbeat_ms: 60_000,
            queue_messages: 16_384,
            parked_per_source: 256,
            sessions_kept: 1_800_000,
            activations_parallel: 2,
            disk_reserve_bytes: 268_435_456,
            checkpoint_ms: 300_000,
            history_age_min_ms: 2_592_000_000,
            expiry_delay_ms: 259_200_000,
            danger_explain_refusals: false,
            danger_disable_fencing: false,
            adopt_shipped: false,
            logins_per_second: None,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TelemetryConfig {
    /// The OTLP/gRPC endpoint for traces. If unset, traces are not exported.
    pub otlp_endpoint: Option<String>,
    /// The CA of an `https://` endpoint's certificate. Defaults to the system's CAs.
    pub ca_file: Option<PathBuf>,
    /// The share of traces that is exported, 0 to 1. It applies to traces that begin here and to those that a sender
    /// marked as sampled; others are never exported.
    pub trace_ratio: f64,
    pub format: LogFormat,
    /// Log filter directives as in `RUST_LOG`, which takes precedence if it is set.
    pub filter: String,
}

impl Default for TelemetryConfig {
    fn default() -> Self {
        let (format, filter) = (LogFormat::default(), "info".to_owned());
        TelemetryConfig { otlp_endpoint: None, ca_file: None, trace_ratio: 1.0, format, filter }
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    #[default]
    Human,
    Json,
}

/// Where facts about addresses come from.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct NetworksConfig {
    /// MMDB files. A missing one does not stop the node.
    pub databases: Vec<PathBuf>,
    /// These override the kind of network that the files give.
    pub hosting_asns: Vec<u32>,
    pub mobile_asns: Vec<u32>,
    pub fixed_asns: Vec<u32>,
}

impl NodeConfig {
    #[must_use]
    pub fn storage(&self) -> StorageConfig {
        StorageConfig {
            cluster: self.cluster,
            node: self.node,
            data_directory: self.data_directory.clone(),
            retention: self.retention.clone(),
            disk_reserve_bytes: self.limits.disk_reserve_bytes,
            keep_entries: self.raft.keep_entries,
        }
    }

    /// Reads, parses and checks the file and the secrets that it names.
    pub fn load(path: &Path) -> Result<Self, ConfigError> {
        let text = read_text(path)
            .map_err(|e| ConfigError::Unreadable { file: path.to_owned(), why: e.to_string() })?;
        NodeConfig::parse(path, &text)
    }

    /// Parses the text of the file at `path`; secrets are read from the files that it names.
    pub fn parse(path: &Path, text: &str) -> Result<Self, ConfigError> {
        let file = toml_text::parse(text).map_err(|error| ConfigError::from_toml(path, error))?;
        check::Checker { path, text }.check(file)
    }

    /// This node's entry in `members`.
    #[must_use]
    pub fn own_member(&self) -> &MemberConfig {
        // `check` rejects a file whose members do not include this node.
        self.members.iter().find(|m| m.id == self.node).unwrap_or(&self.members[0])
    }
}
