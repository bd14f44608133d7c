//! The auth callout: who may connect to NATS, and as what. A node answers the servers' auth callout (ADR-26) from the state
//! of the log, so that a terminal can log in with the key that the factory burned.
//!
//! ```text
//!   terminal ──nkey, signature of the server's nonce──▶ nats-server ──sealed request──▶ one node of all
//!                                                           ▲                             │ open ▸ judge ▸ grant
//!                                                           └──────── sealed grant ───────┘
//!   ban in the log ─▶ every node: refuses from now on ─▶ asks the servers for the connections ─▶ has them cut
//! ```
//!
//! | file | its one thing |
//! |---|---|
//! | `keys` | everything secret of the auth callout, derived from the keyring |
//! | `callout` | the server's request and the answer to it, as bytes |
//! | `judge`, `permissions` | who is admitted, and what he may publish and subscribe to |
//! | `source_password` | passwords that nodes check without a list |
//! | `login_queue` | the order in which logins are answered |
//! | `admission` | the answer to one login |
//! | `service` | answers while this node can commit |
//! | `cutter` | cuts connections of banned sources |
//! | `networks` | from where terminals connect |
//!
//! Invariants: every grant lists what the client may publish and subscribe to, since an empty list would allow
//! everything; a refusal gives no reason.

mod admission;
mod callout;
mod counters;
mod cutter;
mod judge;
mod keys;
mod login_queue;
mod networks;
mod permissions;
mod service;
mod source_password;

pub use callout::ACCOUNT;

/// The subject on which nodes share from which networks terminals connect. No source may publish on it.
pub const NETWORKS: &str = "muster.v1.networks";
pub use counters::GateCounters;
pub use cutter::WHO_IS_CONNECTED;
pub use keys::{GateKeys, GatePublic, nodes_seed};
pub use networks::{Network, Networks};
pub use service::CALLOUT;
pub use source_password::{NoToken, SourcePasswords, SpeaksFor};

use crate::bus::{Bus, BusHealth, NatsBus, NatsOptions};
use crate::clock::Clock;
use crate::config::{NatsConfig, NatsLogin, NodeConfig, Secret};
use crate::entropy::Entropy;
use crate::shared_projector::SharedProjector;
use crate::troubles::{GATE_FAILS, TroubleBoard};
use admission::Admission;
use cutter::Cutter;
use events::keyring::{GateSecret, Keyring};
use events::limits::REGION_NAME_BYTES_MAX;
pub(crate) use networks::NetworkKey;
use networks::RecentLogins;
use parking_lot::Mutex;
use service::GateService;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::AbortHandle;

const _: () = assert!(REGION_NAME_BYTES_MAX <= 64, "each authorization lists every region of the cluster");

/// What the auth callout needs.
pub struct GateDeps {
    pub config: Arc<NodeConfig>,
    pub keyring: Arc<Keyring>,
    pub projector: SharedProjector,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    /// Whether this node can commit.
    pub serving: watch::Receiver<bool>,
    /// From which networks terminals connect.
    pub networks: Networks,
}

/// A running gate. Dropping it ends it.
pub struct Gate {
    counters: Arc<GateCounters>,
    task: AbortHandle,
}

impl Gate {
    /// Starts to answer, if the configuration says so. It has a connection of its own, so that a storm of logins delays no
    /// heartbeat.
    #[must_use]
    pub fn start(deps: GateDeps) -> Option<Gate> {
        deps.config.nats.gate.then(|| {
            let counters = Arc::<GateCounters>::default();
            Gate { task: tokio::spawn(run(deps, counters.clone())).abort_handle(), counters }
        })
    }

    #[must_use]
    pub fn counters(&self) -> Arc<GateCounters> {
        self.counters.clone()
    }
}

impl Drop for Gate {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn run(deps: GateDeps, counters: Arc<GateCounters>) {
    let GateDeps { config, keyring, projector, clock, entropy, serving, networks } = deps;
    let measures = projector.measures().clone();
    let network_key = Arc::new(NetworkKey::of(&keyring));
    let recent_logins = Arc::<RecentLogins>::default();
    let name = format!("muster node {} ({}), gate", config.node, config.name);
    let options = NatsOptions { config: with_login(&config.nats, &keyring), name };
    // Watches the connection as long as it lives.
    let link = match NatsBus::connect_to_servers(&options).await {
        Ok(link) => link,
        Err(error) => {
            return measures
                .troubles
                .set(&GATE_FAILS, Some(format!("NATS auth callout cannot connect: {error}")));
        }
    };
    let cutter = Cutter {
        client: link.client(),
        projector: projector.clone(),
        entropy: entropy.clone(),
        counters: counters.clone(),
    };
    let admission = Admission {
        keys: GateKeys::of(&keyring),
        passwords: SourcePasswords::new(keyring.gate_secret(GateSecret::Passwords)),
        projector,
        clock,
        entropy,
        regions: config.members.iter().map(|member| member.region.clone()).collect(),
        counters,
        network_key: network_key.clone(),
        recent_logins: recent_logins.clone(),
        servers: Mutex::default(),
    };
    let service = GateService { client: link.client(), admission: Arc::new(admission), serving };
    let exchange = networks::exchange(link.client(), &network_key, &recent_logins, &networks);
    tokio::join!(service.run(), cutter.run(), exchange, report_link(&link, &measures.troubles));
}

/// The auth callout's connection can fail while the node's other one works.
async fn report_link(link: &NatsBus, troubles: &TroubleBoard) {
    const LOOK_EVERY: Duration = Duration::from_secs(1);
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let what = match link.health().borrow().clone() {
            BusHealth::Connected => continue,
            BusHealth::Disconnected => "NATS auth callout is not connected to NATS".to_owned(),
            BusHealth::Refused(why) => format!("NATS auth callout cannot use NATS: {why}"),
        };
        troubles.raise_for(GATE_FAILS.because(what), 2 * LOOK_EVERY);
    }
}

/// How a node logs in: as its configuration says, and where that says nothing and the auth callout is on, by the keyring.
#[must_use]
pub fn with_login(config: &NatsConfig, keyring: &Keyring) -> NatsConfig {
    let has_login = config.urls.iter().any(|url| url.contains('@'));
    match config.login {
        NatsLogin::Anonymous if config.gate && !has_login => {
            let seed = Secret::new(nodes_seed(keyring).to_string());
            NatsConfig { login: NatsLogin::Nkey { seed }, ..config.clone() }
        }
        NatsLogin::Anonymous | NatsLogin::Password { .. } | NatsLogin::Nkey { .. } => config.clone(),
    }
}
