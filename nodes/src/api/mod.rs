//! The HTTPS API that every node serves to operators. Reads use this node's projector; writes are proposed to the
//! leader, like all other events.
//!
//! ```text
//!   TLS (http) ─▶ caller (auth) ─▶ limits (http) ─▶ permission ─▶ handler, in the directory of its topic
//!                                                                   ├─▶ this node's projector
//!                                                                   ├─▶ this node's log (log)
//!                                                                   └─▶ guard ─▶ Proposer ─▶ outcome (writes)
//! ```
//!
//! The OpenAPI document is generated from the same table as the router ([`routes`]), so the two always agree. Only
//! health checks are unauthenticated.

mod admin;
mod auth;
mod authorizer;
mod billing;
pub mod bootstrap;
mod detection;
mod devices;
pub mod enforcement;
mod http;
mod licensing;
mod log;
mod monitoring;
pub mod openapi;
mod rollouts;
mod routes;
mod writes;

pub use auth::write_limits::{FEW_DEVICES_AN_HOUR, FEW_DEVICES_AT_ONCE};
pub use authorizer::feed::{FeedCursor, feed_page};
pub use authorizer::usage::usage_entries;
pub use http::serve::{TlsFiles, serve_https};
pub use log::live::UNBUFFERED;
pub use monitoring::early_health::EarlyHealth;

use crate::bus::{BusHealth, UsedServer};
use crate::clock_guard::ClockGuard;
use crate::config::{ApiConfig, NodeConfig};
use crate::history::PastChanges;
use crate::ingress::IngressLevels;
use crate::leader::automation::AutomationSwitch;
use crate::leader::checkpoint_signer::CheckpointSigner;
use crate::leader::generation::Generations;
use crate::leader::home::LeadershipHold;
use crate::leader::levels::MemberLevels;
use crate::network_databases::NetworkDatabases;
use crate::peers::watch::PeerReports;
use crate::peers::{PeerCounters, PeerTransport, Roster};
use crate::proposer::Proposer;
use crate::raft::MusterRaft;
use crate::raft::older_disk::DiskGuard;
use crate::shared_projector::SharedProjector;
use crate::supervisor::Supervisor;
use crate::telemetry::counters::{NamedCounters, named_counters};
use crate::telemetry::measures::Measures;
use crate::tls::TlsError;
use crate::webhooks::WebhookReadings;
use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use axum_server::Handle;
use events::ids::LogIndex;
use http::limits::PermitPools;
use nodes_api::health_issues::Finding;
use nodes_storage::disk_space::DiskSpace;
use nodes_storage::node_history::NodeHistory;
use openraft::async_runtime::watch::WatchReceiver;
use platform::entropy::Entropy;
use platform::shared_keyring::SharedKeyring;
use projector::Projector;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// When the node stops, requests in progress may finish within this time.
const DRAIN_WITHIN: Duration = Duration::from_secs(5);
/// How long the response to a write waits for this node to apply it.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(2);

/// The API server's dependencies.
#[derive(Clone)]
pub struct ApiDeps {
    pub config: Arc<NodeConfig>,
    pub raft: MusterRaft,
    pub roster: Arc<Roster>,
    pub network_databases: Arc<NetworkDatabases>,
    pub projector: SharedProjector,
    pub proposer: Proposer,
    pub keyring: SharedKeyring,
    pub entropy: Arc<dyn Entropy>,
    pub transport: Arc<dyn PeerTransport>,
    pub reports: watch::Receiver<Arc<PeerReports>>,
    pub automation: AutomationSwitch,
    pub clock_guard: Arc<ClockGuard>,
    pub disk_guard: Arc<DiskGuard>,
    pub held: LeadershipHold,
    pub generations: Generations,
    pub peer_counters: Arc<PeerCounters>,
    /// Whether this node can currently get events committed.
    pub serving: watch::Receiver<bool>,
    pub disk_space: watch::Receiver<DiskSpace>,
    pub bus: watch::Receiver<BusHealth>,
    pub bus_server: Option<watch::Receiver<Option<UsedServer>>>,
    /// Whether this node is in the NATS queue group.
    pub joined: watch::Receiver<bool>,
    pub measures: Arc<Measures>,
    /// Counters of other components, by name.
    pub more_counters: Arc<dyn Fn() -> NamedCounters + Send + Sync>,
    pub gaps: Arc<nodes_storage::gaps::GapTracker>,
    /// Webhook delivery statistics.
    pub webhooks: WebhookReadings,
    /// Signs checkpoints of the log.
    pub checkpoint_signer: Arc<CheckpointSigner>,
    pub levels: Arc<MemberLevels>,
    /// The history on this node's disk, for proofs.
    pub history: Arc<NodeHistory>,
    pub past_changes: PastChanges,
    /// Returns the current depths of the ingress queues.
    pub ingress_levels: Arc<dyn Fn() -> IngressLevels + Send + Sync>,
}

/// State shared by all requests. When extracted as a handler argument, it also contains the caller.
#[derive(Clone)]
struct ApiState {
    shared: Arc<StateInner>,
    caller: Option<auth::access::Caller>,
    write_request: Option<Arc<writes::write_request::WriteRequest>>,
    place: Option<http::limits::RequestPermit>,
}

struct StateInner {
    deps: ApiDeps,
    tokens: auth::tokens::Tokens,
    counters: ApiCounters,
    places: PermitPools,
    census: monitoring::census::Census,
    usage_budgets: authorizer::LogBudgets,
    client_addresses: authorizer::ClientAddresses,
    last_read: log::past_events::PastChangesCache,
    /// The health issues from the last check, at most a second ago.
    last_health_issues: parking_lot::Mutex<Vec<Finding>>,
    /// The node is about to stop, so health checks say that it is not ready.
    draining: Arc<AtomicBool>,
    /// Canceled when the node stops, to end open-ended streams.
    stopping: CancellationToken,
}

#[derive(Default)]
struct ApiCounters {
    requests: AtomicU64,
    unauthorized: AtomicU64,
    forbidden: AtomicU64,
    busy: AtomicU64,
    share_taken: AtomicU64,
    timed_out: AtomicU64,
}

impl std::ops::Deref for ApiState {
    type Target = StateInner;

    fn deref(&self) -> &StateInner {
        &self.shared
    }
}

impl FromRequestParts<ApiState> for ApiState {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, state: &ApiState) -> Result<Self, Infallible> {
        Ok(ApiState {
            shared: state.shared.clone(),
            caller: parts.extensions.get().cloned(),
            write_request: parts.extensions.get().cloned(),
            place: parts.extensions.get().cloned(),
        })
    }
}

impl ApiState {
    fn caller(&self) -> Option<&auth::access::Caller> {
        self.caller.as_ref()
    }

    fn write_request(&self) -> Option<&writes::write_request::WriteRequest> {
        self.write_request.as_deref()
    }

    /// Reads this node's state. This blocks the projector, so `reader` must be quick.
    fn read<T>(&self, reader: impl FnOnce(&Projector) -> T) -> T {
        self.deps.projector.read(reader)
    }

    /// The counters of all components, by their names in status and metrics.
    fn counters_by_name(&self) -> NamedCounters {
        let ApiCounters { requests, unauthorized, forbidden, busy, share_taken, timed_out } = &self.counters;
        let read = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        let own = named_counters([
            ("api_requests", "Authenticated requests", read(requests)),
            ("api_unauthorized", "Requests without valid credentials", read(unauthorized)),
            ("api_forbidden", "Requests that the caller's role does not allow", read(forbidden)),
            ("api_busy", "Requests rejected by the overall concurrency limit", read(busy)),
            ("api_share_taken", "Requests rejected by the per-caller concurrency limit", read(share_taken)),
            ("api_timed_out", "Requests that timed out", read(timed_out)),
        ]);
        own.into_iter().chain(self.deps.peer_counters.by_name()).chain((self.deps.more_counters)()).collect()
    }

    /// Waits briefly for this node to apply `index`, so that the response reflects the write.
    async fn caught_up(&self, index: LogIndex) {
        let mut applied = self.deps.projector.applied();
        let reached = applied.wait_for(|applied| *applied >= index);
        let _ = tokio::time::timeout(CATCH_UP_WITHIN, reached).await;
    }
}

/// Validates the API's TLS files.
pub fn check_tls(config: &ApiConfig) -> Result<(), ApiError> {
    http::serve::tls(config).map(drop)
}

/// The API of one node, serving until [`ApiServer::stop`].
pub struct ApiServer {
    handle: Handle<SocketAddr>,
    task: JoinHandle<()>,
    leadership: JoinHandle<()>,
    health_issues: JoinHandle<()>,
    draining: Arc<AtomicBool>,
    stopping: CancellationToken,
}

impl ApiServer {
    /// Serves on a socket that is bound already.
    pub fn start(
        supervisor: &Supervisor,
        listener: std::net::TcpListener,
        deps: ApiDeps,
    ) -> Result<Self, ApiError> {
        let limits = &deps.config.api.limits;
        let door = http::serve::ApiAcceptor::new(http::serve::tls(&deps.config.api)?, limits.connections);
        let places = PermitPools::new(limits);
        let leadership = supervisor.spawn(
            "leadership feed",
            tell_leadership(deps.raft.clone(), deps.projector.clone(), deps.measures.clone()),
        );
        let stopping = CancellationToken::new();
        let (counters, draining) = (ApiCounters::default(), Arc::<AtomicBool>::default());
        let inner = StateInner {
            tokens: auth::tokens::Tokens::of(&deps.config.api),
            deps,
            counters,
            places,
            census: monitoring::census::Census::default(),
            usage_budgets: authorizer::LogBudgets::default(),
            client_addresses: authorizer::ClientAddresses::default(),
            last_read: log::past_events::PastChangesCache::default(),
            last_health_issues: parking_lot::Mutex::default(),
            draining: draining.clone(),
            stopping: stopping.clone(),
        };
        let state = ApiState { shared: Arc::new(inner), caller: None, write_request: None, place: None };
        let app = routes::router(state.clone());
        let handle = Handle::new();
        let served = http::serve::serve(listener, door, handle.clone(), app)?;
        let task = supervisor.spawn("API server", async move {
            if let Err(error) = served.await {
                tracing::error!(%error, "the operator API stopped");
            }
        });
        supervisor.spawn("authorizer status", authorizer::presence::share(state.clone()));
        let health_issues = supervisor.spawn("health monitor", monitoring::health_issues::watch(state));
        Ok(ApiServer { handle, task, leadership, health_issues, draining, stopping })
    }

    /// Makes health checks report that the node is not ready. All other requests are still served.
    pub fn drain(&self) {
        self.draining.store(true, Ordering::Relaxed);
    }

    /// Accepts no new requests and waits for those in progress.
    pub async fn stop(self) {
        self.leadership.abort();
        self.health_issues.abort();
        self.stopping.cancel();
        self.handle.graceful_shutdown(Some(DRAIN_WITHIN));
        let _ = self.task.await;
    }
}

/// Publishes leader changes to watchers, and counts them.
async fn tell_leadership(raft: MusterRaft, projector: SharedProjector, measures: Arc<Measures>) {
    let mut server = raft.server_metrics();
    let mut last = (None, 0);
    loop {
        let now = {
            let metrics = raft.metrics();
            let metrics = metrics.borrow_watched();
            (metrics.current_leader, metrics.current_term)
        };
        // Do not count the first term that this process sees, or earlier ones: they began before the process started.
        if last.1 > 0 {
            measures.elections.inc_by(now.1.saturating_sub(last.1));
        }
        if now != last {
            projector.feed().tell_leadership(now.0, now.1);
            last = now;
        }
        if server.changed().await.is_err() {
            return;
        }
    }
}

/// Why the API server could not start.
#[derive(Debug, thiserror::Error)]
pub enum ApiError {
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("cannot listen: {0}")]
    Listen(#[from] std::io::Error),
}

/// Whether a server that presented the certificate `shown` is the node whose certificate is in `file`. The file may be
/// renewed while the node runs, so a shared host name is enough.
pub fn is_same_host(shown: &[u8], file: &std::path::Path) -> Result<bool, TlsError> {
    let names = |certificate: &[u8]| -> Vec<String> {
        let certificate = rustls::pki_types::CertificateDer::from(certificate);
        let leaf = webpki::EndEntityCert::try_from(&certificate);
        leaf.map(|leaf| leaf.valid_dns_names().map(ToOwned::to_owned).collect()).unwrap_or_default()
    };
    let own = crate::tls::certificates(file)?.first().map(|leaf| names(leaf)).unwrap_or_default();
    let shown = names(shown);
    Ok(shown == own || shown.iter().any(|name| own.contains(name)))
}
