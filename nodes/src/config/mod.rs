//! The node's configuration: one TOML file, parsed once into types that cannot be wrong.
//!
//! ```text
//! file.rs   the words of the file, as serde reads them      check.rs, nats.rs, timers.rs, webhooks.rs   what must hold between them
//! error.rs  refusals that name file, line, field and what was expected
//! ```
//!
//! Relative paths are relative to the folder of the file. A file with an unknown field, a value out of range or a
//! keyring inside the data directory is refused as a whole.

pub mod access;
mod check;
mod error;
mod file;
mod nats;
mod roles;
mod secret;
mod signing_secret;
mod timers;
mod webhooks;

pub use access::{ApiClient, ApiToken, TokenDigest};
pub use check::{MEMBERS_MAX, check_caller_name, is_address};
pub use error::ConfigError;
pub use nats::nats_server;
pub use roles::{AccessRole, CallerRole, Job, Right};
pub use secret::Secret;
pub use signing_secret::{SigningSecret, UnfitSecret};
pub use timers::Pace;
pub use webhooks::WebhookConfig;

use events::identity::key::PublicKey;
use events::ids::{ClusterId, NodeId, RegionName};
use events::span;
use fileio::text_file::read_text;
use fileio::toml_text;
use serde::Deserialize;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

/// The interval that devices may be granted, in milliseconds.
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
    /// Factory keys whose lots and stations are accepted. If there are none, the operator who imports vouches for the
    /// key.
    pub factory_keys: Vec<PublicKey>,
    /// Update keys that the terminals pin. If there are none, the operator who starts a rollout vouches for the key.
    pub update_keys: Vec<PublicKey>,
    /// All voters, this node among them, by ascending id.
    pub members: Vec<MemberConfig>,
    pub nats: NatsConfig,
    pub api: ApiConfig,
    /// Receivers of changes.
    pub webhooks: Vec<WebhookConfig>,
    pub raft: RaftTimers,
    pub limits: Limits,
    /// None: the whole log stays on the node.
    pub retention: Option<RetentionConfig>,
    pub telemetry: TelemetryConfig,
}

/// Where this node listens for its peers, and the files of its mutual TLS (PEM).
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PeersConfig {
    pub listen: SocketAddr,
    /// The cluster's own authority; no other is trusted.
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
    /// `host:port` under which its peers reach it.
    pub address: String,
}

#[derive(Clone)]
pub struct NatsConfig {
    /// This region's servers. A URL may hold a user and a password.
    pub urls: Vec<String>,
    /// Servers of other regions, the nearest first: used only while none of `urls` serves this node.
    pub far_urls: Vec<String>,
    pub login: NatsLogin,
    /// The authority of the servers' certificates; with it, TLS is always used. Without it, the system's authorities
    /// are used where a server or a URL wants TLS.
    pub ca_file: Option<PathBuf>,
    /// Whether this node answers the servers' auth callout. Without another login it then logs in by the keyring.
    pub gate: bool,
}

impl NatsConfig {
    /// The servers' URLs for people, without user and password.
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
}

/// The operators' HTTPS.
#[derive(Debug, Clone)]
pub struct ApiConfig {
    pub listen: SocketAddr,
    pub certificate: PathBuf,
    pub key: PathBuf,
    /// Callers with a bearer token; only digests are kept.
    pub tokens: Vec<ApiToken>,
    /// The authority of clients' certificates; without it, certificates are not accepted.
    pub client_authority: Option<PathBuf>,
    /// Callers with a certificate whose name does not contain the role.
    pub clients: Vec<ApiClient>,
    pub limits: ApiLimits,
}

/// Limits of the operators' API, so that it never slows down what devices send.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiLimits {
    /// Connections at one time, half of them from one address; a further one replaces the one that was used longest
    /// ago.
    pub connections: usize,
    /// Requests under way at one time; more are refused as `BUSY`, and above a quarter of one caller as `SHARE_TAKEN`.
    pub requests: usize,
    /// Watchers of live changes at one time; the same holds for them.
    pub watchers: usize,
    /// With more devices than this, the log is not folded a second time for requests that need the whole history.
    pub whole_story_devices: usize,
    /// A request is answered or refused within this time, in milliseconds; ten times as long for a manifest.
    pub request_ms_max: u64,
    /// A node whose applied index is further behind is not ready, in entries.
    pub ready_lag_entries: u64,
    /// Terminals and codes that one caller may hit within an hour without a second approver.
    pub second_person_above: u32,
    /// Whether that holds for tokens with a role and for certificates too. For people it always does.
    pub second_person_for_tokens: bool,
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
        }
    }
}

/// Timers of raft, in milliseconds. Members follow a leader until `election_ms_max` after its last message; soon
/// after that one of them asks for votes. A candidate that was not elected asks again after a random time from
/// `election_ms_min` to `election_ms_max`. The defaults follow from the longest round trip between voters: on a LAN a
/// dead leader is replaced within a second.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RaftTimers {
    /// The planned round trip between the voters that are furthest apart; 0 is a LAN.
    pub round_trip_ms: u64,
    pub heartbeat_ms: u64,
    pub election_ms_min: u64,
    pub election_ms_max: u64,
    /// A proposal not answered within this time is unknown.
    pub proposal_ms_max: u64,
    /// A snapshot is made after so many entries.
    pub snapshot_entries: u64,
    /// After a snapshot, this many entries are kept for peers that lag.
    pub keep_entries: u64,
    /// Where the leader should be, the best region first; without any, it may be anywhere.
    pub leader_regions: Vec<RegionName>,
}

/// Where history is archived, and how much of it stays on the node. Without a limit everything stays, and the archive is a
/// copy of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RetentionConfig {
    /// Each node writes to a folder of its own in it.
    pub archive_directory: PathBuf,
    /// A segment whose last entry is older than this is removed once it is archived, in milliseconds.
    pub age_millis_max: Option<u64>,
    /// The oldest archived segments are removed while the log is larger than this, in bytes.
    pub bytes_max: Option<u64>,
    /// Whether the oldest archived segments are also removed before the disk is full.
    pub make_room: bool,
    /// How often limits and archive are checked, in seconds.
    pub check_seconds: u64,
}

impl RetentionConfig {
    /// The folder of one node's segments and their manifest.
    #[must_use]
    pub fn archive_of(&self, node: NodeId) -> PathBuf {
        self.archive_directory.join(format!("node-{node}"))
    }
}

/// Limits of what this node accepts, as in the file.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    /// The heartbeat interval that devices are granted, in milliseconds. It is read once, when the cluster is
    /// created.
    #[serde(deserialize_with = "span::millis")]
    pub heartbeat_ms: u32,
    /// Messages that may wait for admission; further ones are refused as `UNAVAILABLE`.
    pub queue_messages: usize,
    /// Messages of one source that wait for this node to catch up (protocol.md rule 9).
    pub parked_per_source: usize,
    /// Sessions whose keys are cached; up to twice as many are in memory.
    pub sessions_kept: usize,
    /// P-384 operations at one time (protocol.md rule 15).
    pub activations_parallel: usize,
    /// With less free disk space than this, in bytes, the node accepts no messages.
    pub disk_reserve_bytes: u64,
    /// How often a leader signs the head of the log, in milliseconds; 0 is never.
    #[serde(deserialize_with = "span::millis")]
    pub checkpoint_ms: u64,
    /// Refusals name the check that failed. It helps to develop an agent, and must not be used where attacks are
    /// possible.
    pub danger_explain_refusals: bool,
    /// A cluster that never adopted policies begins with the shipped ones.
    pub adopt_shipped: bool,
    /// What the NATS servers of this region take together. None is the usual figure for each of `nats.urls`.
    pub logins_per_second: Option<u32>,
}

impl Default for Limits {
    fn default() -> Self {
        Limits {
            heartbeat_ms: 60_000,
            queue_messages: 16_384,
            parked_per_source: 256,
            sessions_kept: 131_072,
            activations_parallel: 2,
            disk_reserve_bytes: 268_435_456,
            checkpoint_ms: 300_000,
            danger_explain_refusals: false,
            adopt_shipped: false,
            logins_per_second: None,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TelemetryConfig {
    /// Where traces go by OTLP over gRPC; none means nowhere.
    pub otlp_endpoint: Option<String>,
    /// The authority of an `https://` endpoint's certificate; without it, the system's authorities are used.
    pub ca_file: Option<PathBuf>,
    /// The share of traces that is exported, 0 to 1. It applies to traces that begin here and to those that a sender
    /// marked as sampled; others are never exported.
    pub trace_ratio: f64,
    pub format: LogFormat,
    /// Directives as in `RUST_LOG`, which is used instead if it is set.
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

impl NodeConfig {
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

    /// The member that this node is.
    #[must_use]
    pub fn own_member(&self) -> &MemberConfig {
        // `check` refused a file whose members lack this node.
        self.members.iter().find(|m| m.id == self.node).unwrap_or(&self.members[0])
    }
}
