//! The raw serde types of the configuration file, where they differ from the validated configuration. Unknown fields
//! are rejected. The tables of docs/reference/node-settings.md are generated from the comments on the fields.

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
    /// The cluster that this node belongs to (`clu_…`).
    pub(super) cluster: ClusterId,
    /// This node's ID, which must be a member's ID. Never reuse it after its data is lost.
    pub(super) node: NodeId,
    /// A display name, used in logs and traces.
    pub(super) name: String,
    /// The node's region: up to 32 characters from a-z, 0-9 and `-`.
    pub(super) region: RegionName,
    /// The directory for the log and snapshots.
    pub(super) data_directory: PathBuf,
    /// The file with the cluster's secrets, or a [descriptor](../operate/keys.md#the-keyring-at-rest). It must be
    /// outside the data directory.
    pub(super) keyring: PathBuf,
    /// Trusted factory public keys.
    #[serde(default)]
    pub(super) factory_keys: Vec<PublicKey>,
    /// The update keys that terminals pin, as printed by `muster keys create --update-key`. Offers signed with other
    /// keys are rejected.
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
    /// Every server in the local NATS cluster (2.12.7 or newer), as `nats://host:port` or `tls://host:port`.
    /// [type: list of URLs]
    pub(super) urls: Vec<String>,
    /// Servers in other regions, nearest first. Used only while no server in `nats.urls` is usable.
    /// [type: list of URLs]
    #[serde(default)]
    pub(super) far_urls: Vec<String>,
    /// The user name, used with `nats.password_file`.
    pub(super) user: Option<String>,
    /// The file with the password. It is
    /// [read on each connection attempt](../operate/certificates.md#when-changed-files-take-effect).
    pub(super) password_file: Option<PathBuf>,
    /// The file with an nkey seed, as an alternative to a user name and password.
    pub(super) nkey_file: Option<PathBuf>,
    /// Whether this node answers NATS auth callout requests (see `muster source set --auth-callout`).
    pub(super) gate: Option<bool>,
    /// CA certificates (PEM) to trust instead of the system's. Setting this makes TLS mandatory.
    pub(super) ca_file: Option<PathBuf>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ApiFile {
    /// The listen address for HTTPS.
    pub(super) listen: SocketAddr,
    /// The server certificate (PEM) that clients verify.
    pub(super) certificate: PathBuf,
    /// The certificate's private key (PEM).
    pub(super) key: PathBuf,
    /// A file with an admin token or, preferably, its digest (`sha256:…`).
    pub(super) token_file: Option<PathBuf>,
    #[serde(default)]
    pub(super) tokens: Vec<TokenFile>,
    /// The CA (PEM) for client certificates. A certificate's name sets its role: `<role>.<who>.<cluster>.muster`.
    pub(super) client_authority: Option<PathBuf>,
    #[serde(default)]
    pub(super) clients: Vec<ApiClient>,
    /// Concurrent connections. One address can use half. At the limit, the least recently used connection is closed.
    /// [unit: connections]
    pub(super) connections_max: Option<usize>,
    /// Concurrent requests. One caller can use a quarter. [unit: requests]
    pub(super) requests_max: Option<usize>,
    /// Concurrent event streams. One caller can use a quarter. [unit: streams]
    pub(super) watchers_max: Option<usize>,
    /// The largest fleet for which the node runs `muster device explain --whole` and
    /// [rule tests](../fraud/rules.md#adopting-rules). [unit: devices]
    pub(super) whole_story_devices_max: Option<usize>,
    /// The request timeout. Manifest imports get ten times as long.
    #[serde(default, deserialize_with = "span::millis")]
    pub(super) request_ms_max: Option<u64>,
    /// How far a node can lag behind the leader and still be ready. [unit: entries]
    pub(super) ready_lag_entries: Option<u64>,
    /// How many terminals and codes one caller can affect per hour without a [second approver](../fraud/approvals.md).
    /// [unit: terminals]
    pub(super) second_person_above: Option<u32>,
    /// Whether that limit also applies to tokens with a `role`, and to certificates. It always applies to users.
    pub(super) second_person_for_tokens: Option<bool>,
    /// Whether it applies to them when they
    /// [take entitlements from many licenses](../fraud/approvals.md#plan-changes-by-a-shop). `cluster init` turns it
    /// on.
    pub(super) second_person_for_plans: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TokenFile {
    /// The caller's name, as recorded in the log.
    pub(super) name: String,
    /// For an API client: `viewer`, `operator`, `admin`, `factory`, `seller`, `shop`, `support`, `console` or
    /// `authorizer` ([Roles](roles.md)).
    pub(super) role: Option<AccessRole>,
    /// For a user, instead of `role`: any of `reader`, `support`, `billing`, `analyst`, `operator` and `admin`
    /// ([Roles](roles.md)).
    #[serde(default)]
    pub(super) jobs: Vec<Job>,
    /// `sha256:` followed by 64 hexadecimal digits. `muster node token` generates a token and its digest.
    /// [type: digest]
    pub(super) sha256: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WebhookFile {
    /// The receiver's name: up to 32 characters from a-z, 0-9 and `-`. [type: name]
    pub(super) name: String,
    /// The URL that events are POSTed to: `https://…`, or `http://…` for a receiver on the same host. [type: URL]
    pub(super) url: String,
    /// The file with the signing secret. `muster webhook secret` generates one.
    pub(super) secret_file: PathBuf,
    /// The event types to send, by name or as `noun.*`. By default, all. [type: list of names]
    #[serde(default)]
    pub(super) events: Vec<String>,
    /// CA certificates (PEM) to trust instead of the system's.
    pub(super) ca_file: Option<PathBuf>,
    /// An HTTP proxy, as `http://host:port` or `http://user:password@host:port`. Variables such as `HTTPS_PROXY` are
    /// ignored. [type: URL]
    pub(super) proxy: Option<String>,
    /// The timeout for one delivery attempt.
    #[serde(default, deserialize_with = "span::millis")]
    pub(super) timeout_ms: Option<u64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct RaftFile {
    /// The round-trip time between the two most distant voters. Use 0 on a LAN.
    #[serde(deserialize_with = "span::millis")]
    pub(super) round_trip_ms: u64,
    /// The leader's heartbeat interval. It must exceed 4/3 of the round-trip time. The leader skips a follower that has
    /// just answered. [default: `LAN_HEARTBEAT_MS`]
    #[serde(deserialize_with = "span::millis")]
    pub(super) heartbeat_ms: Option<u64>,
    /// The minimum delay before retrying a failed election. It must be at least three heartbeat intervals.
    /// [default: `ELECTION_MS_MIN`]
    #[serde(deserialize_with = "span::millis")]
    pub(super) election_ms_min: Option<u64>,
    /// The maximum delay before retrying, and how long members trust a leader after its last message.
    /// [default: `ELECTION_MS_MIN + ELECTION_MS_APART`]
    #[serde(deserialize_with = "span::millis")]
    pub(super) election_ms_max: Option<u64>,
    /// The proposal timeout, at least `raft.heartbeat_ms`. After it, the outcome of a proposal is unknown.
    #[serde(deserialize_with = "span::millis")]
    pub(super) proposal_ms_max: u64,
    /// Entries between snapshots. The log must also have grown by a quarter of the last snapshot's size.
    /// Entries that would take over 8 s to replay can cause one sooner.
    /// [unit: entries]
    pub(super) snapshot_entries: u64,
    /// Entries kept for lagging peers after a snapshot, in addition to those needed by a peer that is receiving a
    /// snapshot. [unit: entries]
    pub(super) keep_entries: u64,
    /// Preferred regions for the leader, best first. Use the same list on every node.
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
    /// The archive. Closed segments are copied to `node-<id>/` in it.
    pub(super) archive_directory: PathBuf,
    /// Delete archived segments from the node when their last entry is older than this.
    #[serde(default, deserialize_with = "span::days")]
    pub(super) age_days_max: Option<u64>,
    /// Delete the oldest archived segments from the node while the log is larger than this. [unit: bytes]
    pub(super) bytes_max: Option<u64>,
    /// Delete the oldest archived segments from the node while the log uses over 90% of its available space.
    /// `cluster init --archive` enables this.
    #[serde(default)]
    pub(super) make_room: bool,
    /// How often retention runs.
    #[serde(default = "retention_check_seconds", deserialize_with = "span::seconds")]
    pub(super) check_seconds: u64,
}

fn retention_check_seconds() -> u64 {
    60
}
