//! The NATS auth callout (ADR-26), which decides who may connect to NATS and with which permissions. A node answers it
//! from the projector's state, so that a terminal can log in with the key that the factory provisioned.
//!
//! ```text
//!   terminal ──nkey, signature of the server's nonce──▶ nats-server ──encrypted request──▶ any one node
//!                                                           ▲                                │ decrypt ▸ verify ▸ grant
//!                                                           └──────── encrypted grant ───────┘
//!   ban in the log ─▶ every node: rejects new logins ─▶ asks the servers for the connections ─▶ kicks them
//! ```
//!
//! | File | Purpose |
//! |---|---|
//! | `keys`, `accepted_keys` | the auth callout's keys, derived from each ticket key |
//! | `rotation` | reports which ticket keys are in use, and closes the connections of retired ones |
//! | `callout` | the wire format of requests and responses |
//! | `judge`, `permissions` | who is admitted, and what the client may publish and subscribe to |
//! | `source_password` | passwords that nodes verify without storing them |
//! | `login_queue` | the order in which logins are answered |
//! | `admission` | handles one login |
//! | `service` | serves requests while this node can commit |
//! | `cutter`, `lost_nodes` | close the connections of banned sources and unreachable members |
//! | `ban_check` | confirms each ban with each server |
//! | `leaks` | closes the excess connections of devices and lots |
//! | `connz` | the requests that list and close connections |
//! | `networks` | tracks the networks from which terminals connect |
//!
//! Invariants: every grant lists what the client may publish and subscribe to, since an empty list would allow
//! everything; a rejection gives no reason.

mod accepted_keys;
mod admission;
mod ban_check;
mod callout;
mod connz;
mod counters;
mod cutter;
mod judge;
mod keys;
mod leaks;
mod login_queue;
mod lost_nodes;
mod networks;
mod permissions;
mod rotation;
mod service;
mod source_password;

pub use callout::ACCOUNT;

/// The subject on which nodes share from which networks terminals connect. No source may publish on it.
pub const NETWORKS: &str = "muster.v1.networks";
pub use connz::{ConnzResponse, WHO_IS_CONNECTED};
pub use counters::CalloutCounters;
pub use keys::{CalloutKeys, CalloutPublicKeys};
pub(crate) use lost_nodes::connection_prefix;
pub use networks::{Network, Networks};
pub use service::CALLOUT;
pub use source_password::{NoToken, SourcePasswords, SpeaksFor};

use crate::bus::{Bus, BusHealth, NatsBus, NatsOptions, ServerLink};
use crate::config::{NatsConfig, NatsLogin, NodeConfig};
use crate::health_board::HealthBoard;
use crate::network_databases::NetworkDatabases;
use crate::peers::watch::PeerReports;
use crate::proposer::Proposer;
use crate::shared_projector::SharedProjector;
use crate::supervisor::Supervisor;
use accepted_keys::AcceptedKeys;
use admission::Admission;
use cutter::Cutter;
use events::ids::GATE;
use events::limits::REGION_NAME_BYTES_MAX;
use leaks::LeakGuard;
use lost_nodes::LostNodes;
pub use networks::Login;
pub(crate) use networks::NetworkKey;
use networks::RecentLogins;
use nodes_api::health_issues::GATE_FAILS;
use parking_lot::Mutex;
use platform::clock::Clock;
use platform::entropy::Entropy;
use platform::shared_keyring::SharedKeyring;
use platform::ticks;
use service::CalloutService;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::AbortHandle;

const _: () = assert!(REGION_NAME_BYTES_MAX <= 64, "each authorization lists every region of the cluster");

/// The auth callout's dependencies.
pub struct AuthCalloutDeps {
    pub config: Arc<NodeConfig>,
    pub keyring: SharedKeyring,
    pub projector: SharedProjector,
    pub proposer: Proposer,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    /// Whether this node can commit.
    pub serving: watch::Receiver<bool>,
    /// From which networks terminals connect.
    pub networks: Networks,
    pub network_databases: Arc<NetworkDatabases>,
    pub peers: watch::Receiver<Arc<PeerReports>>,
    pub server_links: Arc<[ServerLink]>,
}

/// A running auth callout service, which stops on drop.
pub struct AuthCallout {
    counters: Arc<CalloutCounters>,
    task: AbortHandle,
}

impl AuthCallout {
    /// Starts the service, if it is enabled. It has its own NATS connection, so that a login storm does not delay
    /// heartbeats.
    #[must_use]
    pub fn start(supervisor: &Supervisor, deps: AuthCalloutDeps) -> Option<AuthCallout> {
        deps.config.nats.gate.then(|| {
            let counters = Arc::<CalloutCounters>::default();
            *deps.projector.measures().ticket_keys.lock() = Some(rotation::unknown_use(&deps.config.nats));
            // It returns after reporting unusable NATS options as a health issue.
            let task =
                supervisor.spawn_finite("auth callout", run(supervisor.clone(), deps, counters.clone()));
            AuthCallout { task: task.abort_handle(), counters }
        })
    }

    #[must_use]
    pub fn counters(&self) -> Arc<CalloutCounters> {
        self.counters.clone()
    }
}

impl Drop for AuthCallout {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn run(supervisor: Supervisor, deps: AuthCalloutDeps, counters: Arc<CalloutCounters>) {
    let AuthCalloutDeps {
        config,
        keyring,
        projector,
        proposer,
        clock,
        entropy,
        serving,
        networks,
        network_databases,
        peers,
        server_links,
    } = deps;
    let measures = projector.measures().clone();
    let network_key = Arc::new(NetworkKey::of(&keyring.current()));
    let recent_logins = Arc::<RecentLogins>::default();
    let name = format!("{}({}), gate", connection_prefix(config.node), config.name);
    let options = NatsOptions { config: with_login(&config.nats, &keyring), name };
    // The bus monitors the connection for as long as it exists.
    let link = match NatsBus::connect_to_servers(&supervisor, &options).await {
        Ok(link) => link,
        Err(error) => {
            return measures
                .health_issues
                .set(&GATE_FAILS, Some(format!("NATS auth callout cannot connect: {error}")));
        }
    };
    let lost_nodes = LostNodes::new(peers, serving.clone());
    let cutter = Cutter {
        login: config.nats.login.clone(),
        keyring: keyring.clone(),
        client: link.client(),
        projector: projector.clone(),
        inbox: format!("_INBOX_{GATE}.{:016x}", entropy.number()),
        counters: counters.clone(),
    };
    let login_counts = Arc::<Mutex<_>>::default();
    let leak_guard = LeakGuard {
        client: link.client(),
        inbox: &cutter.inbox,
        logins: &login_counts,
        projector: &cutter.projector,
        proposer,
        serving: serving.clone(),
        counters: &cutter.counters,
        server_size: 0.into(),
    };
    let password_logins = Arc::default();
    let admission = Admission {
        spans: Default::default(),
        skewed_server: Default::default(),
        keyring: keyring.clone(),
        keys: Mutex::new(Arc::new(AcceptedKeys::of(keyring.current()))),
        projector,
        clock: clock.clone(),
        entropy,
        regions: config.members.iter().map(|member| member.region.clone()).collect(),
        counters,
        network_key: network_key.clone(),
        network_databases,
        networks: networks.clone(),
        recent_logins: recent_logins.clone(),
        login_counts: login_counts.clone(),
        password_logins: Arc::clone(&password_logins),
    };
    let service = CalloutService { client: link.client(), admission: Arc::new(admission), serving };
    let exchange = networks::exchange(link.client(), &network_key, &recent_logins, &networks);
    let address = config.nats.servers();
    tokio::join!(
        service.run(),
        cutter.run(lost_nodes),
        ban_check::run(&cutter, &server_links, &address),
        leak_guard.run(),
        exchange,
        report_link(&link, &measures.health_issues),
        rotation::watch_servers(&config.nats, &keyring, &measures),
        rotation::watch_passwords(&password_logins, &cutter, &*clock)
    );
}

/// The auth callout's connection can fail while the node's other one works.
async fn report_link(link: &NatsBus, health_issues: &HealthBoard) {
    const LOOK_EVERY: Duration = Duration::from_secs(1);
    // Allow time for the first connection.
    tokio::time::sleep(LOOK_EVERY).await;
    loop {
        ticks::next(LOOK_EVERY).await;
        let what = match link.health().borrow().clone() {
            BusHealth::Connected => continue,
            BusHealth::Disconnected => "NATS auth callout is not connected to NATS".to_owned(),
            BusHealth::Refused(why) => format!("NATS auth callout cannot use NATS: {why}"),
        };
        health_issues.raise_for(GATE_FAILS.because(what), 2 * LOOK_EVERY);
    }
}

/// Returns the node's NATS login: the configured one or, if there is none and the auth callout is enabled, a key from
/// the keyring.
#[must_use]
pub fn with_login(config: &NatsConfig, keyring: &SharedKeyring) -> NatsConfig {
    let has_login = config.urls.iter().any(|url| url.contains('@'));
    match config.login {
        NatsLogin::Anonymous if config.gate && !has_login => {
            NatsConfig { login: NatsLogin::Keyring(keyring.clone()), ..config.clone() }
        }
        NatsLogin::Anonymous
        | NatsLogin::Password { .. }
        | NatsLogin::Nkey { .. }
        | NatsLogin::Keyring(_) => config.clone(),
    }
}
