//! A test fixture for the NATS auth callout: nodes, one nats-server that delegates logins to them, and newly
//! provisioned terminals.

use anyhow::{Context as _, Result};
use async_nats::Auth;
use events::identity::nkey::NatsKey;
use events::ids::DeviceId;
use events::keyring::Keyring;
use ops_demo::cluster::members::DevCluster;
use ops_demo::cluster::nats::{NatsServer, User};
use ops_demo::cluster::sales::import;
use ops_demo::cluster::{LocalCluster, LocalPlan, sources};
use ops_demo::factory::{BurnedLot, burn};
use std::path::Path;

/// The running fixture. Dropping it stops all processes.
pub struct CalloutStage {
    pub cluster: DevCluster,
    pub nats: NatsServer,
    pub keyring: Keyring,
    pub burned: BurnedLot,
    /// A static NATS user, which the server authenticates without the callout.
    pub shop: User,
}

/// The identity derived from a terminal's record and hardware.
pub struct Terminal {
    pub device: DeviceId,
    pub key: NatsKey,
}

impl CalloutStage {
    pub async fn set_up(
        muster: &Path,
        nats_server: &Path,
        dir: &Path,
        nodes: u64,
        terminals: u32,
    ) -> Result<Self> {
        CalloutStage::of(LocalPlan::new(muster, nats_server, dir, nodes), terminals).await
    }

    pub async fn of(plan: LocalPlan<'_>, terminals: u32) -> Result<Self> {
        let (shop, dir) = (sources::crowd_user("shop", "crowd"), plan.dir);
        let plan = LocalPlan { users: std::slice::from_ref(&shop), ..plan };
        let LocalCluster { nodes: cluster, nats, keyring, public, .. } = LocalCluster::start(plan).await?;
        let burned = burn(dir, &public, terminals, &|_| {}).await?;
        import(&cluster.api, &burned).await?;
        Ok(CalloutStage { cluster, nats, keyring, burned, shop })
    }

    /// Opens the record of a terminal, as its agent does at boot.
    pub fn terminal(&self, number: usize) -> Result<Terminal> {
        let terminal = self.burned.terminals.get(number).context("so many were not burned")?;
        let (opened, _) = terminal.open(&self.burned.lot_firmware)?;
        Ok(Terminal { device: terminal.device, key: opened.seed.nats_key() })
    }
}

/// Builds the login described in docs/internals/protocol.md: the user, its public key, and a signature of the connection's nonce.
#[must_use]
pub fn signed(user: &str, key: &NatsKey, nonce: &[u8]) -> Auth {
    let mut auth = Auth::new();
    auth.username = Some(user.to_owned());
    auth.nkey = Some(key.public_text());
    auth.signature = Some(key.sign(nonce).to_vec());
    auth
}
