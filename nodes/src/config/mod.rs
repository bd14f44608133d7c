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
    /// The listen address for connections from other members.
    pub listen: SocketAddr,
    /// The cluster's CA certificate (PEM). No other CA is trusted for peers.
    pub authority: PathBuf,
    /// This node's certificate (PEM), issued for `node-<id>.<cluster>.muster`.
    pub certificate: PathBuf,
    /// The certificate's private key (PEM).
    pub key: PathBuf,
}

/// One voter.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberConfig {
    /// The member's node ID. It cannot change.
    pub id: NodeId,
    /// A display name.
    pub name: String,
    /// The member's region.
    pub region: RegionName,
    /// The address that peers connect to. To change it, see [Moving a node](../operate/nodes.md#moving-a-node).
    /// [type: host:port]
    pub address: String,
}

#[derive(Clone)]
pub struct NatsConfig {
    /// This region's servers. A URL may include a user and a password.
    pub urls: Vec<String>,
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
    Keyring(platform::shared_keyring::SharedKeyring),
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

/// API limits, which keep it from slowing down device traffic. `ApiFile` describes the fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiLimits {
    pub connections: usize,
    pub requests: usize,
    pub watchers: usize,
    pub whole_story_devices: usize,
    pub request_ms_max: u64,
    pub ready_lag_entries: u64,
    pub second_person_above: u32,
    pub second_person_for_tokens: bool,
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
/// is replaced within a second. `RaftFile` describes the fields.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftTimers {
    pub round_trip_ms: u64,
    pub heartbeat_ms: u64,
    pub election_ms_min: u64,
    pub election_ms_max: u64,
    pub proposal_ms_max: u64,
    pub snapshot_entries: u64,
    pub keep_entries: u64,
    pub leader_regions: Vec<RegionName>,
}

/// Limits of what this node accepts, as in the file.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// The terminals' heartbeat interval. Read only at cluster creation; later, use
    /// [`cluster set-heartbeat`](../operate/planning.md#changing-the-heartbeat-interval).
    #[serde(deserialize_with = "span::millis")]
    pub heartbeat_ms: u32,
    /// Heartbeats that can wait for admission; more are rejected with `UNAVAILABLE`. The maximum is one full batch.
    /// [unit: messages]
    pub queue_messages: usize,
    /// Messages per NATS user that can wait for this node to catch up. [unit: messages]
    // See protocol.md rule 9.
    pub parked_per_source: usize,
    /// The session key cache size. It holds up to twice this many, at 110 to 210 bytes each. See
    /// [Large fleets](../operate/planning.md#large-fleets). [unit: sessions]
    pub sessions_kept: usize,
    /// Concurrent P-384 operations for activations, and separately for each manifest import. [unit: operations]
    // See protocol.md rule 15.
    pub activations_parallel: usize,
    /// Free space below which the node rejects new requests and is not ready, so that the disk never fills completely.
    /// [unit: bytes]
    pub disk_reserve_bytes: u64,
    /// How often the leader commits a signed checkpoint of the log. 0 disables periodic checkpoints.
    #[serde(deserialize_with = "span::millis")]
    pub checkpoint_ms: u64,
    /// The shortest [maximum age](../operate/retention.md) that an administrator can set through this node (30 days).
    #[serde(deserialize_with = "span::millis")]
    pub history_age_min_ms: u64,
    /// How long a new or shorter maximum age can be canceled before it takes effect (3 days).
    #[serde(deserialize_with = "span::millis")]
    pub expiry_delay_ms: u64,
    /// Whether a cluster without backups has the health issue [NO_BACKUP](../troubles.md#no_backup).
    pub expect_backups: bool,
    /// Whether to tell terminals why a message was rejected. **For development only**.
    pub danger_explain_refusals: bool,
    /// Whether to keep serving after a restore has [replaced this history](restore.md). **For tests only**.
    pub danger_disable_fencing: bool,
    /// Whether a cluster that has never adopted [policies](../fraud/policies.md) starts with the built-in ones.
    /// `cluster init` enables this.
    pub adopt_shipped: bool,
    /// The total login rate of the region's NATS servers, which sets the
    /// [login spread](nats.md#reconnecting-after-an-outage) and the threshold of `NATS_LOGIN_FLOOD`. If unset, 250 per
    /// entry in `nats.urls`. [unit: logins/s]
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
            expect_backups: true,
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
    /// The OTLP/gRPC endpoint for [traces](../operate/monitoring.md), such as `http://127.0.0.1:4317` or
    /// `https://collector.example.net:4317`. [type: URL]
    pub otlp_endpoint: Option<String>,
    /// CA certificates (PEM) to trust for an `https://` endpoint instead of the system's.
    pub ca_file: Option<PathBuf>,
    /// The fraction of traces to sample. [unit: fraction] [range: 0 to 1]
    pub trace_ratio: f64,
    /// The format of log lines on standard error.
    pub format: LogFormat,
    /// The log filter, in `RUST_LOG` syntax.
    pub filter: String,
}

impl Default for TelemetryConfig {
    fn default() -> Self {
        let format = LogFormat::default();
        let filter = "info".to_owned();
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
    /// MMDB files of at most 2 GiB. Each fact comes from the first file that has it, but any file can mark an address
    /// as hosting.
    pub databases: Vec<PathBuf>,
    /// Providers whose addresses are `hosting`, whatever the files say.
    pub hosting_asns: Vec<u32>,
    /// The same for `mobile`.
    pub mobile_asns: Vec<u32>,
    /// The same for `fixed`.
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
