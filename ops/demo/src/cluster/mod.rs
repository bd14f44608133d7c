//! A complete cluster on this machine: keys, a nats-server, and nodes.
//!
//! ```text
//!   nats.rs      the server; sources.rs: its users; tap.rs: records the terminals' messages
//!   members.rs   the nodes' files and API; processes.rs runs them; logins.rs: tokens for programs
//!   sales.rs     imports a lot and issues its codes
//!   evidence.rs  reads the nodes' states and logs
//! ```

pub mod evidence;
mod logins;
pub mod members;
pub mod nats;
pub mod processes;
pub mod sales;
pub mod sources;
pub mod tap;

use crate::ports;
use anyhow::{Context as _, Result};
use events::ids::RegionName;
use events::keyring::{CalloutSecret, ClusterPublic, Keyring};
use members::DevCluster;
use nats::{NatsServer, Permissions, User};
use nodes::auth_callout::{CalloutPublicKeys, SourcePasswords, SpeaksFor};
use nodes::config::NodeConfig;
use nodes::node::{Node, NodeDeps};
use nodes_client::files::read_text;
use ops_replay::read_keyring;
use platform::clock::Clock;
use std::path::Path;
use std::sync::Arc;
use tap::Tap;

/// The only region of a local cluster.
pub const REGION: &str = "home";

/// [`REGION`] as a name.
#[must_use]
#[allow(clippy::expect_used, reason = "a fixed name")]
pub fn region() -> RegionName {
    REGION.parse().expect("a good name")
}

pub struct LocalPlan<'a> {
    /// The `muster` program, for nodes that are processes.
    pub muster: &'a Path,
    pub nats_server: &'a Path,
    /// A new folder for this cluster.
    pub dir: &'a Path,
    pub nodes: u64,
    /// Users in the configuration of the nats-server.
    pub users: &'a [User],
    /// Enables NATS auth callout for all other users.
    pub gate: bool,
    /// If set, the server accepts only TLS connections, and at most this many per second.
    pub tls_logins_per_second: Option<u32>,
    /// The cluster adopts the shipped rules and policies.
    pub rules: bool,
    /// The interval of the terminals' heartbeats.
    pub heartbeat_millis: u32,
    /// The OTLP/gRPC endpoint for the nodes' traces.
    pub otlp: Option<&'a str>,
    /// If set, all nodes run in this process and use this clock. Otherwise each node is a separate process that can be
    /// killed.
    pub clock: Option<Arc<dyn Clock>>,
    /// The nodes start with the log of this fleet, whose heartbeat interval replaces `heartbeat_millis`.
    pub fleet: Option<&'a dyn InitialLog>,
    /// The nodes' `limits.sessions_kept`, if it is not the default.
    pub sessions_kept: Option<u32>,
    /// The nodes' `limits.expect_backups`.
    pub expect_backups: bool,
}

/// Entries that the nodes of a new cluster start with.
pub trait InitialLog: Sync {
    /// Writes the same entries into the empty log of each node.
    fn install(&self, keyring: &Keyring, nodes: &[NodeConfig]) -> Result<()>;
}

impl<'a> LocalPlan<'a> {
    /// The default plan: separate processes, auth callout, the shipped rules, and one heartbeat per second.
    #[must_use]
    pub fn new(muster: &'a Path, nats_server: &'a Path, dir: &'a Path, nodes: u64) -> Self {
        LocalPlan {
            muster,
            nats_server,
            dir,
            nodes,
            users: &[],
            gate: true,
            tls_logins_per_second: None,
            rules: true,
            heartbeat_millis: 1_000,
            otlp: None,
            clock: None,
            fleet: None,
            sessions_kept: None,
            expect_backups: true,
        }
    }
}

/// A running cluster, which stops when dropped.
pub struct LocalCluster {
    pub nodes: DevCluster,
    pub in_process: Vec<Node>,
    pub nats: NatsServer,
    pub keyring: Keyring,
    pub public: ClusterPublic,
    tap: User,
}

impl LocalCluster {
    /// Returns once all nodes follow one leader.
    pub async fn start(plan: LocalPlan<'_>) -> Result<Self> {
        let address = *ports::free(1)?.first().context("no free port")?;
        let (own, tap) =
            (sources::user(sources::NODES, Permissions::Nodes), sources::user("tap", Permissions::Tap));
        let dir = plan.dir.join("nats");
        let tls = plan.tls_logins_per_second.map(|limit| nats::certify(&dir, address, limit)).transpose()?;
        let authority = tls.as_ref().map(|tls| read_text(&tls.authority)).transpose()?;
        let mut nodes = DevCluster::lay_out(&plan, format!("nats://{address}"), &own, authority)?;
        let keyring = read_keyring(&nodes.files.keyring)?;
        if let Some(fleet) = plan.fleet {
            let configs = nodes.files.node_configs.iter().map(|config| NodeConfig::load(config));
            fleet.install(&keyring, &configs.collect::<Result<Vec<_>, _>>()?)?;
        }
        let (users, gate) =
            ([&[own, tap.clone()], plan.users].concat(), plan.gate.then(|| CalloutPublicKeys::of(&keyring)));
        let nats = nats::start_with_tls(plan.nats_server, &dir, address, &users, tls, gate.as_ref()).await?;
        let mut in_process = Vec::new();
        for (node, config) in (1..).zip(nodes.files.node_configs.clone()) {
            let Some(clock) = plan.clock.clone() else {
                nodes.start(node)?;
                continue;
            };
            let config = NodeConfig::load(&config)?;
            let deps = NodeDeps { clock, ..NodeDeps::system(&config).await? };
            in_process.push(Node::start(config, deps).await?);
        }
        if plan.fleet.is_some() {
            nodes.wait_for_replay().await?;
        }
        nodes.wait_until_ready().await?;
        Ok(LocalCluster { nodes, in_process, nats, public: keyring.public(), keyring, tap })
    }

    /// Creates a NATS user. The nodes verify its password via auth callout, so it need not be listed anywhere.
    pub fn source(&self, region: &RegionName, name: &str, speaks_for: &SpeaksFor) -> Result<User> {
        let passwords = SourcePasswords::new(self.keyring.gate_secret(CalloutSecret::Passwords));
        Ok(sources::by_gate(&passwords, region, &name.parse()?, speaks_for))
    }

    /// Records the terminals' heartbeats from now on.
    pub async fn tap(&self) -> Result<Tap> {
        Tap::start(nats::connect(&self.nats.url(), &self.tap).await?).await
    }
}
