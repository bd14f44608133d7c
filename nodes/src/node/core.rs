//! The part of a node that needs no sockets: storage, the projector, Raft and their background tasks. It calls other
//! members through a [`PeerTransport`], and they call it through its [`PeerService`].

mod lost_writes;
mod open;
mod parts;

use super::NodeError;
use super::form::form_cluster;
use super::peer_handler::PeerHandler;
use crate::clock_guard::ClockGuard;
use crate::config::NodeConfig;
use crate::history::PastChanges;
use crate::leader::after_restore::AfterRestore;
use crate::leader::automation::AutomationSwitch;
use crate::leader::checkpoint_signer::CheckpointSigner;
use crate::leader::duties::Duties;
use crate::leader::generation::Generations;
use crate::leader::home::{LeaderHome, LeadershipHold};
use crate::leader::levels::MemberLevels;
use crate::leader::membership::MembershipKeeper;
use crate::leader::report_monitor::ReportMonitor;
use crate::leader::rewrap::Rewrapper;
use crate::leader::room::LeaderRoom;
use crate::leader::serving::ServingMonitor;
use crate::leader::succession::{LeaderHeard, Succession};
use crate::leader::transfer;
use crate::peers::watch::{PeerReports, PeerWatch};
use crate::peers::{PeerService, PeerTransport, Roster};
use crate::proposer::Proposer;
use crate::raft::MusterRaft;
use crate::raft::leadership::LeadershipWatch;
use crate::raft::log_store::LogStore;
use crate::raft::older_disk::{DiskGuard, DiskTask};
use crate::raft::purging::{PurgeTask, Transfers};
use crate::raft::snapshotting::{LogGrowth, SnapshotTask};
use crate::shared_projector::SharedProjector;
use crate::supervisor::{AbortOnDrop, Supervisor};
use crate::telemetry::measures::Measures;
use crate::webhooks::WebhookReadings;
use futures::future::BoxFuture;
use nodes_storage::disk::Disk;
use nodes_storage::disk_space::DiskSpace;
use nodes_storage::error::PoisonError;
use nodes_storage::gaps::GapTracker;
use nodes_storage::node_history::NodeHistory;
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use platform::clock::Clock;
use platform::entropy::Entropy;
use platform::shared_keyring::SharedKeyring;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

#[derive(Clone)]
pub struct CoreDeps {
    pub supervisor: Supervisor,
    pub config: Arc<NodeConfig>,
    pub keyring: SharedKeyring,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    pub disk: Arc<dyn Disk>,
    pub transport: Arc<dyn PeerTransport>,
    pub measures: Arc<Measures>,
    pub roster: Arc<Roster>,
}

pub struct Core {
    config: Arc<NodeConfig>,
    raft: MusterRaft,
    leadership: LeadershipWatch,
    store: LogStore,
    projector: SharedProjector,
    proposer: Proposer,
    peer_handler: Arc<PeerHandler>,
    watch: PeerWatch,
    transport: Arc<dyn PeerTransport>,
    clock_guard: Arc<ClockGuard>,
    disk_guard: Arc<DiskGuard>,
    automation: AutomationSwitch,
    checkpoint_signer: Arc<CheckpointSigner>,
    levels: Arc<MemberLevels>,
    keyring: SharedKeyring,
    entropy: Arc<dyn Entropy>,
    /// Separate from the reader that serves peers, since each reader caches its position in the files.
    history: Arc<NodeHistory>,
    past_changes: PastChanges,
    serving: watch::Sender<bool>,
    transfers: Transfers,
    grown: LogGrowth,
    /// Run until the core is closed or dropped.
    tasks: Mutex<Vec<AbortOnDrop>>,
    supervisor: Supervisor,
    gaps: Arc<GapTracker>,
    /// The tasks that maintain log and webhooks, by name. Taken by [`Core::run`].
    maintenance: Mutex<Vec<(&'static str, BoxFuture<'static, ()>)>>,
    webhook_readings: WebhookReadings,
    disk_space: watch::Sender<DiskSpace>,
    disk: Arc<dyn Disk>,
    roster: Arc<Roster>,
    held: LeadershipHold,
    heard: LeaderHeard,
}

impl Core {
    /// Starts Raft and the tasks around it.
    pub fn run(&self) {
        let keep = |task| self.tasks.lock().push(AbortOnDrop(task));
        let after_restore = self.after_restore();
        self.raft.run();
        if let Some(task) = after_restore {
            keep(self.supervisor.spawn_finite("restore", task.run()));
        }
        let bootstrap = form_cluster(self.raft.clone(), self.config.clone(), self.reports());
        keep(self.supervisor.spawn_finite("bootstrap", bootstrap));
        let disk =
            DiskTask { guard: self.disk_guard.clone(), raft: self.raft.clone(), reports: self.reports() };
        keep(self.supervisor.spawn("stale disk check", disk.run()));
        let report_monitor = ReportMonitor {
            raft: self.raft.clone(),
            projector: self.projector.clone(),
            clock_guard: self.clock_guard.clone(),
            automation: self.automation.clone(),
            reports: self.reports(),
            levels: self.levels.clone(),
            roster: self.roster.clone(),
            cluster: self.config.cluster,
            keyring: self.checkpoint_signer.keyring.clone(),
            fence: self.proposer.fence().clone(),
        };
        keep(self.supervisor.spawn("report monitor", report_monitor.run()));
        let keeper = MembershipKeeper {
            raft: self.raft.clone(),
            projector: self.projector.clone(),
            reports: self.reports(),
            roster: self.roster.clone(),
            fence: self.proposer.fence().clone(),
        };
        keep(self.supervisor.spawn("membership", keeper.run()));
        let serving = ServingMonitor {
            keyring: self.keyring.clone(),
            projector: self.projector.clone(),
            fence: self.proposer.fence().clone(),
            raft: self.raft.clone(),
            leadership: self.leadership.clone(),
            clock_guard: self.clock_guard.clone(),
            reports: self.reports(),
            disk_space: self.disk_space(),
            disk_state: self.disk_guard.state(),
            applied: self.projector.applied(),
            quorum_within: Duration::from_millis(2 * self.config.raft.election_ms_max),
        };
        keep(self.supervisor.spawn("serving", serving.run(self.serving.clone())));
        let home = LeaderHome {
            raft: self.raft.clone(),
            reports: self.reports(),
            roster: self.roster.clone(),
            region: self.config.region.clone(),
            order: self.config.raft.leader_regions.clone(),
            held: self.held.clone(),
            transport: self.transport.clone(),
        };
        keep(self.supervisor.spawn("leader placement", home.run()));
        let room = LeaderRoom {
            raft: self.raft.clone(),
            reports: self.reports(),
            disk_space: self.disk_space(),
            roster: self.roster.clone(),
            transport: self.transport.clone(),
        };
        keep(self.supervisor.spawn("leader disk space", room.run()));
        let succession = Succession {
            raft: self.raft.clone(),
            heard: self.heard.clone(),
            roster: self.roster.clone(),
            timers: self.config.raft.clone(),
            clock_guard: self.clock_guard.clone(),
        };
        keep(self.supervisor.spawn("succession", succession.run()));
        let purging = PurgeTask {
            raft: self.raft.clone(),
            transfers: self.transfers.clone(),
            keep_entries: self.config.raft.keep_entries,
        };
        keep(self.supervisor.spawn("purging", purging.run()));
        let snapshotting = SnapshotTask {
            raft: self.raft.clone(),
            grown: self.grown.clone(),
            entries: self.config.raft.snapshot_entries,
        };
        keep(self.supervisor.spawn("snapshots", snapshotting.run()));
        let duties = Duties {
            leadership: self.leadership.clone(),
            proposer: self.proposer.clone(),
            projector: self.projector.clone(),
            clock_guard: self.clock_guard.clone(),
            automation: self.automation.clone(),
            cluster: self.config.cluster,
            heartbeat_millis: self.config.limits.heartbeat_ms,
            adopt_shipped: self.config.limits.adopt_shipped,
            checkpoint_signer: self.checkpoint_signer.clone(),
            levels: self.levels.clone(),
            rewrapper: Rewrapper {
                keyring: self.keyring.clone(),
                entropy: self.entropy.clone(),
                projector: self.projector.clone(),
                proposer: self.proposer.clone(),
            },
            checkpoint_every: (self.config.limits.checkpoint_ms > 0)
                .then(|| Duration::from_millis(self.config.limits.checkpoint_ms)),
        };
        keep(self.supervisor.spawn("duties", duties.run()));
        for (name, task) in self.maintenance.lock().drain(..) {
            keep(self.supervisor.spawn(name, task));
        }
    }

    /// The task that runs after a restore. A restored node does not stand for election at first.
    fn after_restore(&self) -> Option<AfterRestore> {
        self.proposer.fence().is_restoring().then(|| {
            self.raft.runtime_config().elect(false);
            AfterRestore {
                generations: self.generations(),
                raft: self.raft.clone(),
                leadership: self.leadership.clone(),
                proposer: self.proposer.clone(),
            }
        })
    }

    #[must_use]
    pub fn generations(&self) -> Generations {
        Generations {
            config: self.config.clone(),
            fence: self.proposer.fence().clone(),
            roster: self.roster.clone(),
            transport: self.transport.clone(),
            reports: self.reports(),
            projector: self.projector.clone(),
            clock_guard: self.clock_guard.clone(),
            disk: self.disk.clone(),
            history: self.history.clone(),
            entropy: self.entropy.clone(),
        }
    }

    /// Adds a task that [`Core::run`] starts, and that must run as long as the core.
    pub(super) fn add_task(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        self.maintenance.lock().push((name, task));
    }

    /// The service that answers the other members.
    #[must_use]
    pub fn receiver(&self) -> Arc<dyn PeerService> {
        self.peer_handler.clone()
    }

    #[must_use]
    pub fn raft(&self) -> &MusterRaft {
        &self.raft
    }

    #[must_use]
    pub fn projector(&self) -> &SharedProjector {
        &self.projector
    }

    #[must_use]
    pub fn proposer(&self) -> &Proposer {
        &self.proposer
    }

    /// The transport to the other members, at their configured addresses.
    #[must_use]
    pub fn transport(&self) -> Arc<dyn PeerTransport> {
        self.transport.clone()
    }

    /// The members of the cluster.
    #[must_use]
    pub fn roster(&self) -> &Arc<Roster> {
        &self.roster
    }

    #[must_use]
    pub fn reports(&self) -> watch::Receiver<Arc<PeerReports>> {
        self.watch.reports()
    }

    /// Whether messages that this node accepts can currently be committed.
    #[must_use]
    pub fn serving(&self) -> watch::Receiver<bool> {
        self.serving.subscribe()
    }

    /// The disk space available to the log.
    #[must_use]
    pub fn disk_space(&self) -> watch::Receiver<DiskSpace> {
        self.disk_space.subscribe()
    }

    /// Resolves once storage, Raft or a supervised task has failed.
    pub async fn failed(&self) -> NodeError {
        let mut leadership = self.leadership.clone();
        // Report the root cause first: a disk failure stops Raft, which in turn ends the tasks.
        let failed = |consequence| NodeError::Failed(self.projector.halt_cause().unwrap_or(consequence));
        tokio::select! {
            biased;
            poisoned = self.store.log().poison().failed() => match &poisoned {
                PoisonError::Failed(_) => NodeError::DiskFailed(poisoned.to_string()),
                PoisonError::Condemned(_) => NodeError::Condemned(poisoned.to_string()),
            },
            () = leadership.ended() => {
                let task_end = self.raft.metrics().borrow_watched().running_state.clone();
                failed(task_end.map_or_else(|e| e.to_string(), |()| "raft stopped".to_owned()))
            }
            failure = self.supervisor.failed() => failed(format!("{failure}; see the log above")),
        }
    }

    /// Transfers leadership to another voter if this node is the leader. Does nothing if this node is the only voter.
    pub async fn step_down(&self, within: Duration) {
        let own = *self.raft.node_id();
        let is_only_voter =
            self.raft.metrics().borrow_watched().membership_config.voter_ids().all(|node| node == own);
        if is_only_voter {
            return;
        }
        let reports = self.reports().borrow().clone();
        if self.raft.is_leader() && !transfer::step_down(&self.raft, &reports, within).await {
            tracing::warn!("stopping while still the leader: no other node took over in time");
        }
    }

    /// Stops Raft and closes the disk.
    pub async fn close(self) -> Result<(), NodeError> {
        self.tasks.lock().clear();
        let stopped = self.raft.shutdown().await;
        self.store.close().await.map_err(NodeError::io)?;
        stopped.map_err(|e| NodeError::Failed(e.to_string()))
    }
}
