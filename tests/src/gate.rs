//! Nodes, one nats-server that asks them who may connect, and terminals fresh from the factory.

use anyhow::{Context as _, Result};
use async_nats::Auth;
use control::offline::read_keyring;
use events::identity::nkey::NatsKey;
use events::ids::{DeviceId, RegionName};
use events::keyring::Keyring;
use nodes::gate::GatePublic;
use provisioning::ceremony::load_cluster_public;
use provisioning::lot::load_firmware;
use std::path::Path;
use testbed::cluster::members::{DevCluster, DevClusterPlan};
use testbed::cluster::nats::{NatsServer, Permissions, User, start_with_gate};
use testbed::cluster::sources;
use testbed::dev::stage::import;
use testbed::factory::{BurnedLot, burn_lot};
use testbed::ports;

pub const REGION: &str = "home";

/// What [`GateStage::set_up`] starts.
pub struct GatePlan<'a> {
    pub muster: &'a Path,
    pub nats_server: &'a Path,
    pub dir: &'a Path,
    pub nodes: u64,
    pub terminals: u32,
}

/// Everything ends when it is dropped.
pub struct GateStage {
    pub cluster: DevCluster,
    pub nats: NatsServer,
    pub keyring: Keyring,
    pub burned: BurnedLot,
    /// A source that the server knows by itself.
    pub shop: User,
}

/// What a terminal's record and hardware give.
pub struct Terminal {
    pub device: DeviceId,
    pub key: NatsKey,
}

impl GateStage {
    pub async fn set_up(plan: &GatePlan<'_>) -> Result<GateStage> {
        let region: RegionName = REGION.parse().context("a fixed name")?;
        let address = *ports::free(1)?.first().context("no free port")?;
        let nodes = sources::user(sources::NODES, Permissions::Nodes);
        let mut cluster = DevCluster::lay_out(&DevClusterPlan {
            muster: plan.muster,
            dir: &plan.dir.join("cluster"),
            nodes: plan.nodes,
            region: &region,
            nats_url: format!("nats://{address}"),
            nats_user: &nodes,
            gate: true,
            heartbeat_millis: 1_000,
            otlp: None,
        })?;
        let keyring = read_keyring(&cluster.files.keyring)?;
        let public = load_cluster_public(&cluster.files.public)?;
        let (factory, terminals) = (plan.dir.to_owned(), plan.terminals);
        let burning = tokio::task::spawn_blocking(move || burn_lot(&factory, &public, terminals, |_| {}));
        let burned = burning.await.context("burning")??;
        let users = [nodes, sources::crowd_user("shop", "crowd")];
        let (home, gate) = (plan.dir.join("nats"), GatePublic::of(&keyring));
        let nats = start_with_gate(plan.nats_server, &home, address, REGION, &users, Some(&gate)).await?;
        cluster.launch().await?;
        import(&cluster.api, &burned).await?;
        let [_nodes, shop] = users;
        Ok(GateStage { cluster, nats, keyring, burned, shop })
    }

    /// Opens the record of a terminal, as its agent does at boot.
    pub fn terminal(&self, number: usize) -> Result<Terminal> {
        let terminal = self.burned.terminals.get(number).context("so many were not burned")?;
        let (opened, _) = terminal.open(&load_firmware(&self.burned.firmware)?)?;
        Ok(Terminal { device: terminal.device, key: opened.seed.nats_key() })
    }
}

/// The login of docs/protocol.md: who, under which key, and the signature of this connection's nonce.
#[must_use]
pub fn signed(user: &str, key: &NatsKey, nonce: &[u8]) -> Auth {
    let mut auth = Auth::new();
    auth.username = Some(user.to_owned());
    auth.nkey = Some(key.public_text());
    auth.signature = Some(key.sign(nonce).to_vec());
    auth
}
