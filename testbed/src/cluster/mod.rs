//! A complete cluster on this machine: keys, a nats-server with the gate, and nodes.

pub mod evidence;
pub mod members;
pub mod nats;
pub mod sources;
pub mod tap;

use crate::cluster::members::{DevCluster, DevClusterPlan};
use crate::cluster::nats::{NatsServer, Permissions, User};
use crate::ports;
use anyhow::{Context as _, Result};
use control::offline::read_keyring;
use events::ids::{RegionName, SourceName};
use events::keyring::{ClusterPublic, GateSecret};
use nodes::clock::Clock;
use nodes::config::NodeConfig;
use nodes::gate::{GatePublic, SourcePasswords, SpeaksFor};
use nodes::node::{Node, NodeDeps};
use provisioning::ceremony::load_cluster_public;
use std::path::Path;
use std::sync::Arc;

/// The plan of a local cluster.
pub struct LocalPlan<'a> {
    /// The `muster` program, for nodes that are processes.
    pub muster: &'a Path,
    pub nats_server: &'a Path,
    /// Users in the configuration of the nats-server, beside those that the nodes let in.
    pub users: Vec<User>,
    /// A new folder for this cluster.
    pub dir: &'a Path,
    pub nodes: u64,
    pub region: &'a RegionName,
    /// The interval of the terminals' heartbeats.
    pub heartbeat_millis: u32,
    /// The endpoint for the nodes' traces by OTLP over gRPC.
    pub otlp: Option<&'a str>,
    /// Where the nodes run.
    pub hosts: Hosts,
}

/// Where nodes run.
pub enum Hosts {
    /// Each node is a process, which can be killed.
    Processes,
    /// All nodes are in this process, and use this clock.
    InProcess(Arc<dyn Clock>),
}

/// A running cluster, which ends when it is dropped.
pub struct LocalCluster {
    pub nodes: DevCluster,
    /// The nodes in this process.
    pub here: Vec<Node>,
    pub nats: NatsServer,
    pub public: ClusterPublic,
    /// A user that receives all messages of terminals, and may not send.
    pub tap: User,
    /// The users of the plan.
    pub users: Vec<User>,
    region: RegionName,
    passwords: SourcePasswords,
}

impl LocalCluster {
    /// Returns once all nodes follow one leader.
    pub async fn start(plan: LocalPlan<'_>) -> Result<Self> {
        let address = *ports::free(1)?.first().context("no free port")?;
        let (own, tap) = (
            sources::user(sources::NODES, Permissions::Nodes),
            sources::user(sources::TAP, Permissions::Tap),
        );
        let mut nodes = DevCluster::lay_out(&DevClusterPlan {
            muster: plan.muster,
            dir: &plan.dir.join("cluster"),
            nodes: plan.nodes,
            region: plan.region,
            nats_url: format!("nats://{address}"),
            nats_user: &own,
            gate: true,
            heartbeat_millis: plan.heartbeat_millis,
            otlp: plan.otlp,
        })?;
        let keyring = read_keyring(&nodes.files.keyring)?;
        let mut users: Vec<User> = [own, tap].into_iter().chain(plan.users).collect();
        let nats = nats::start_with_gate(
            plan.nats_server,
            &plan.dir.join("nats"),
            address,
            plan.region.as_str(),
            &users,
            Some(&GatePublic::of(&keyring)),
        )
        .await?;
        let here = match plan.hosts {
            Hosts::Processes => Vec::new(),
            Hosts::InProcess(clock) => start_here(&nodes, &clock).await?,
        };
        if here.is_empty() {
            nodes.launch().await?;
        } else {
            nodes.wait_until_ready().await?;
        }
        Ok(LocalCluster {
            public: load_cluster_public(&nodes.files.public)?,
            nodes,
            here,
            nats,
            tap: users.remove(1),
            users: users.split_off(1),
            region: plan.region.clone(),
            passwords: SourcePasswords::new(keyring.gate_secret(GateSecret::Passwords)),
        })
    }

    /// A user for this source. The nodes accept its password without a list.
    pub fn source(&self, name: &str, speaks_for: &SpeaksFor) -> Result<User> {
        self.source_in(&self.region, name, speaks_for)
    }

    /// As [`LocalCluster::source`], in another region.
    pub fn source_in(&self, region: &RegionName, name: &str, speaks_for: &SpeaksFor) -> Result<User> {
        let name: SourceName = name.parse()?;
        Ok(sources::by_gate(&self.passwords, region, &name, speaks_for))
    }

    /// Stops the nodes in this process in an orderly way.
    pub async fn stop_here(&mut self) -> Result<()> {
        for node in self.here.drain(..) {
            node.stop().await.context("stopping a node")?;
        }
        Ok(())
    }
}

async fn start_here(nodes: &DevCluster, clock: &Arc<dyn Clock>) -> Result<Vec<Node>> {
    let mut here = Vec::new();
    for config in &nodes.files.node_configs {
        let config = NodeConfig::load(config)?;
        let deps = NodeDeps { clock: clock.clone(), ..NodeDeps::system(&config).await? };
        here.push(Node::start(config, deps).await?);
    }
    Ok(here)
}
