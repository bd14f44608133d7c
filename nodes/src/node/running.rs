//! Starts and stops a node, in an order that loses no messages.

use super::blocking::blocking;
use super::check::belong_together;
use super::core::{Core, CoreDeps};
use super::fencing::FencingTask;
use super::keyring::LoadedKeyring;
use super::recent_changes::RecentChanges;
use super::rehearsal::effective_config;
use super::repair::Repair;
use super::service_switch::ServiceSwitch;
use super::{NodeError, archive_watch, backup_watch, certificate_watch, disk_forecast, keyring, nats_probe};
use crate::api::{ApiDeps, ApiServer, EarlyHealth};
use crate::auth_callout::{self, AuthCallout, AuthCalloutDeps, Networks};
use crate::authorizers::AuthorizerRegistry;
use crate::bus::{Bus, MemBus, NatsBus, NatsOptions};
use crate::config::NodeConfig;
use crate::ingress::{Ingress, IngressDeps, IngressLimits, IngressParts};
use crate::network_databases::NetworkDatabases;
use crate::peers::tls::PeerTls;
use crate::peers::{PeerCounters, PeerServer, PeerService, Roster, TonicTransport};
use crate::supervisor::Supervisor;
use crate::telemetry::measures::{MeasuredDisk, Measures};
use events::spread::LOGINS_PER_SECOND;
use futures::future::BoxFuture;
use nodes_storage::disk::{Disk, OsDisk};
use nodes_storage::history_record::is_rehearsal;
use nodes_storage::retention::{ArchiveGuard, ArchiveIdentity};
use platform::clock::{Clock, SystemClock};
use platform::entropy::{Entropy, OsEntropy};
use platform::shared_keyring::SharedKeyring;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

/// The system services that a node uses; a simulation passes its own.
#[derive(Clone)]
pub struct NodeDeps {
    pub supervisor: Supervisor,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    pub disk: Arc<dyn Disk>,
    pub bus: Arc<dyn Bus>,
    /// The keyring with which the bus logs in, so that a reload reaches the bus too. Otherwise the node loads it.
    pub keyring: Option<LoadedKeyring>,
}

impl NodeDeps {
    /// Uses the operating system's services and the configured NATS servers. A rehearsal connects to none.
    pub async fn system(config: &NodeConfig) -> Result<Self, NodeError> {
        let name = format!("{}({})", auth_callout::connection_prefix(config.node), config.name);
        // Without the auth callout the keyring is not needed here, and the start reports what is wrong with it.
        let keyring = config.nats.gate.then(|| LoadedKeyring::load(config)).transpose()?;
        let nats = match &keyring {
            Some(loaded) => auth_callout::with_login(&config.nats, &loaded.keyring),
            None => config.nats.clone(),
        };
        let supervisor = Supervisor::default();
        let bus: Arc<dyn Bus> = match is_rehearsal(&OsDisk, &config.data_directory) {
            true => Arc::new(MemBus::new()),
            false => Arc::new(NatsBus::connect(&supervisor, &NatsOptions { config: nats, name }).await?),
        };
        Ok(NodeDeps {
            supervisor,
            clock: Arc::new(SystemClock::new()),
            entropy: Arc::new(OsEntropy),
            disk: Arc::new(OsDisk),
            bus,
            keyring,
        })
    }
}

/// A running node.
pub struct Node {
    core: Core,
    peers: PeerServer,
    transport: Arc<TonicTransport>,
    ingress: Ingress,
    gate: Option<AuthCallout>,
    networks: Networks,
    api: ApiServer,
    api_address: SocketAddr,
    hand_over_within: Duration,
    changes: Arc<RecentChanges>,
    keeping: JoinHandle<()>,
    probing: JoinHandle<()>,
    keyring_reloads: Arc<Notify>,
}

impl Node {
    /// Starts a node; everything it needs is checked before anything is served.
    pub fn start(config: NodeConfig, deps: NodeDeps) -> BoxFuture<'static, Result<Self, NodeError>> {
        Box::pin(Self::start_parts(config, deps))
    }

    async fn start_parts(config: NodeConfig, deps: NodeDeps) -> Result<Self, NodeError> {
        let config = Arc::new(effective_config(config));
        let LoadedKeyring { keyring, files: keyring_files } =
            deps.keyring.clone().map_or_else(|| LoadedKeyring::load(&config), Ok)?;
        let roster = Arc::new(Roster::open(&config, deps.disk.clone()));
        // The newest segment has the newest key. The log reads the others when it opens.
        for warning in belong_together(&config, &keyring, (&*deps.disk, &roster), 1)? {
            tracing::warn!("{warning}");
        }
        let tls = match roster.peers().is_empty() {
            true => PeerTls::load(&config.peers)?,
            false => PeerTls::of_member(&config.peers, config.cluster, config.node)?,
        };
        let peers_listener = listen("peers", config.peers.listen).await?;
        let api_listener = listen("operators", config.api.listen).await?.into_std().map_err(NodeError::io)?;
        let api_address = api_listener.local_addr().map_err(NodeError::io)?;
        let early = EarlyHealth::start(
            &deps.supervisor,
            api_listener.try_clone().map_err(NodeError::io)?,
            &config.api,
        )?;

        let (bus_health, bus_server) = (deps.bus.health(), deps.bus.server());
        let peer_counters = Arc::new(PeerCounters::default());
        let connect_within = Duration::from_millis(config.raft.election_ms_max);
        let transport =
            Arc::new(TonicTransport::new(config.cluster, config.node, tls.client, connect_within));
        let core_deps = core_deps(&config, &keyring, &deps, roster.clone(), transport.clone());
        let measures = core_deps.measures.clone();
        let serve_peers = |service| {
            let ids = (config.cluster, config.node);
            PeerServer::start(
                &deps.supervisor,
                peers_listener,
                tls.server,
                ids,
                roster,
                peer_counters.clone(),
                service,
            )
        };
        let (core, peers) = open_core(core_deps.clone(), serve_peers).await?;
        let keyring_reloads = watch_keyring(&core, core_deps, keyring_files);
        let changes = blocking({
            let (config, keyring, deps) = (config.clone(), keyring.clone(), deps.clone());
            let projector = core.projector().clone();
            move || {
                let changes = RecentChanges::open(&config, &keyring, &deps, projector)?;
                changes.recall();
                Ok::<_, NodeError>(Arc::new(changes))
            }
        })
        .await?;
        let fencing = FencingTask::new(
            (core.generations(), core.raft().clone()),
            transport.clone(),
            keyring.clone(),
            &deps,
        );
        core.add_task("fencing", Box::pin(fencing.run()));
        let network_databases = Arc::new(NetworkDatabases::new(&config.networks));
        core.add_task("network databases", Box::pin(network_databases.clone().watch(measures.clone())));
        core.run();
        let keeping = deps.supervisor.spawn("recent changes", changes.clone().run(core.raft().clone()));

        let (networks, gate, ingress) = serve_terminals(&config, &keyring, &deps, &core, &network_databases);
        let (counters, levels) = (ingress.counters_reader(), ingress.levels_reader());
        let at_gate = gate.as_ref().map(AuthCallout::counters);
        early.stop().await;
        let api = ApiServer::start(
            &deps.supervisor,
            api_listener,
            ApiDeps {
                keyring,
                entropy: deps.entropy.clone(),
                peer_counters,
                bus_server,
                network_databases,
                joined: ingress.joined(),
                measures: measures.clone(),
                more_counters: Arc::new(move || {
                    let mut all = counters().by_name();
                    all.extend(at_gate.iter().flat_map(|gate| gate.by_name()));
                    all
                }),
                ingress_levels: Arc::new(levels),
                ..core.api_deps(config.clone(), bus_health)
            },
        )?;
        let probing = spawn_health_checks(&config, deps, measures);
        let hand_over_within = Duration::from_millis(2 * config.raft.election_ms_max);
        tracing::info!(node = config.node, cluster = %config.cluster, %api_address, "the node is running");
        if config.limits.danger_explain_refusals {
            tracing::warn!(
                "`limits.danger_explain_refusals` is set: refusals reveal details that help attackers"
            );
        }
        Ok(Node {
            core,
            transport,
            peers,
            ingress,
            gate,
            networks,
            api,
            api_address,
            hand_over_within,
            changes,
            keeping,
            probing,
            keyring_reloads,
        })
    }

    /// Where the operators' API listens.
    #[must_use]
    pub fn api_address(&self) -> SocketAddr {
        self.api_address
    }

    /// The part of the node that needs no sockets.
    #[must_use]
    pub fn core(&self) -> &Core {
        &self.core
    }

    /// The networks from which terminals connect, as reported to this node.
    #[must_use]
    pub fn networks(&self) -> &Networks {
        &self.networks
    }

    /// Reads the keyring again in the background, even if its files are unchanged.
    pub fn reload_keyring(&self) {
        self.keyring_reloads.notify_one();
    }

    /// Resolves when the node fails.
    pub async fn failed(&self) -> NodeError {
        self.core.failed().await
    }

    /// Replies to accepted messages, transfers leadership, and closes storage.
    pub async fn stop(self) -> Result<(), NodeError> {
        self.api.drain();
        drop(self.gate);
        self.probing.abort();
        self.ingress.drain().await;
        self.core.step_down(self.hand_over_within).await;
        self.api.stop().await;
        self.keeping.abort();
        self.changes.keep_now().await;
        let closed = self.core.close().await;
        self.transport.close().await;
        self.peers.stop().await;
        closed
    }
}

fn core_deps(
    config: &Arc<NodeConfig>,
    keyring: &SharedKeyring,
    deps: &NodeDeps,
    roster: Arc<Roster>,
    transport: Arc<TonicTransport>,
) -> CoreDeps {
    let authorizers = Arc::new(AuthorizerRegistry::new(deps.clock.clone()));
    let measures = Arc::new(Measures { authorizers, ..Measures::default() });
    let mut disk: Arc<dyn Disk> =
        Arc::new(MeasuredDisk { disk: deps.disk.clone(), measures: measures.clone() });
    if let Some(archive) = ArchiveIdentity::of(&config.storage(), disk.clone()) {
        disk = Arc::new(ArchiveGuard::new(archive, deps.entropy.clone()));
    }
    CoreDeps {
        supervisor: deps.supervisor.clone(),
        roster,
        config: config.clone(),
        keyring: keyring.clone(),
        clock: deps.clock.clone(),
        entropy: deps.entropy.clone(),
        disk,
        measures,
        transport,
    }
}

/// Starts the NATS auth callout, if it is configured, and the handling of terminals' messages.
fn serve_terminals(
    config: &Arc<NodeConfig>,
    keyring: &SharedKeyring,
    deps: &NodeDeps,
    core: &Core,
    network_databases: &Arc<NetworkDatabases>,
) -> (Networks, Option<AuthCallout>, Ingress) {
    let networks = Networks::new(core.projector().clone());
    let gate = AuthCallout::start(
        &deps.supervisor,
        AuthCalloutDeps {
            peers: core.reports(),
            server_links: deps.bus.server_links(),
            proposer: core.proposer().clone(),
            networks: networks.clone(),
            network_databases: network_databases.clone(),
            config: config.clone(),
            keyring: keyring.clone(),
            projector: core.projector().clone(),
            clock: deps.clock.clone(),
            entropy: deps.entropy.clone(),
            serving: core.serving(),
        },
    );
    let parts = IngressParts {
        networks: gate.is_some().then(|| networks.clone()),
        projector: core.projector().clone(),
        keyring: keyring.clone(),
        clock: deps.clock.clone(),
        entropy: deps.entropy.clone(),
        node: config.node,
        limits: IngressLimits {
            gate: config.nats.gate,
            logins_per_second: (config.limits.logins_per_second)
                .unwrap_or(LOGINS_PER_SECOND * config.nats.urls.len() as u32),
            ..IngressLimits::from(&config.limits)
        },
    };
    let ingress = Ingress::start(
        &deps.supervisor,
        IngressDeps {
            parts,
            bus: deps.bus.clone(),
            log: Arc::new(core.proposer().clone()),
            serving: core.serving(),
        },
    );
    (networks, gate, ingress)
}

/// Adds the tasks that reload the keyring and record a theft. Returns the trigger of a reload.
fn watch_keyring(core: &Core, deps: CoreDeps, files: Option<[u8; 32]>) -> Arc<Notify> {
    let CoreDeps { config, keyring, disk, measures, .. } = deps;
    let (projector, requests) = (core.projector().clone(), Arc::new(Notify::new()));
    let archive = config.retention.as_ref().map(|retention| retention.archive_of(config.node));
    for dir in [config.data_directory.clone()].into_iter().chain(archive) {
        let task = keyring::record_theft(disk.clone(), dir, keyring.clone(), projector.clone());
        core.add_task("theft record", Box::pin(task));
    }
    let task = keyring::report_stolen(
        disk.clone(),
        config.data_directory.clone(),
        keyring.clone(),
        projector.clone(),
    );
    core.add_task("stolen keyring", Box::pin(task));
    let reloader = keyring::Reloader { config, keyring, projector, measures, requests: requests.clone() };
    core.add_task("keyring reload", Box::pin(reloader.run(files)));
    requests
}

/// Watches NATS, certificates, disk space, backups and the archive.
fn spawn_health_checks(config: &Arc<NodeConfig>, deps: NodeDeps, measures: Arc<Measures>) -> JoinHandle<()> {
    let certificates = certificate_watch::run(config.clone(), deps.clock.clone(), measures.clone());
    let disks = disk_forecast::run(config.clone(), deps.disk.clone(), measures.clone());
    let backups = backup_watch::run(config.clone(), deps.disk.clone(), deps.clock, measures.clone());
    let archive = archive_watch::run(ArchiveIdentity::of(&config.storage(), deps.disk), measures.clone());
    let servers = config.nats.urls.len().max(1) as u32;
    let logins_per_second =
        config.limits.logins_per_second.map_or(LOGINS_PER_SECOND, |total| total / servers);
    let nats = nats_probe::run(deps.bus, measures, logins_per_second);
    deps.supervisor.spawn_finite("health check", async move {
        tokio::join!(nats, certificates, disks, backups, archive);
    })
}

/// Opens the core, after repairing the log if necessary. During a repair, peers are served the intact part of the log.
async fn open_core(
    deps: CoreDeps,
    serve_peers: impl FnOnce(Arc<dyn PeerService>) -> PeerServer,
) -> Result<(Core, PeerServer), NodeError> {
    let failed = match Core::open(deps.clone()).await {
        Ok(core) => {
            let peers = serve_peers(core.receiver());
            return Ok((core, peers));
        }
        Err(failed) => failed,
    };
    let Some(repair) = Repair::after(failed, &deps).await? else {
        // An earlier process had finished all but the last step of the repair.
        let core = Core::open(deps).await?;
        let peers = serve_peers(core.receiver());
        return Ok((core, peers));
    };
    let service = Arc::new(ServiceSwitch::new(repair.service()?));
    let peers = serve_peers(service.clone());
    repair.run().await?;
    let core = Core::open(deps).await?;
    service.hand_over(core.receiver());
    Ok((core, peers))
}

async fn listen(what: &'static str, address: SocketAddr) -> Result<TcpListener, NodeError> {
    TcpListener::bind(address).await.map_err(|e| NodeError::Listen { what, address, why: e.to_string() })
}
