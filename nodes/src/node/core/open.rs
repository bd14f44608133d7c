//! Opens a core in order: storage, the log maintenance tasks, Raft, and the components that use Raft.

use super::{Core, CoreDeps, lost_writes};
use crate::clock_guard::ClockGuard;
use crate::fence::Fence;
use crate::history::PastChanges;
use crate::leader::automation::AutomationSwitch;
use crate::leader::checkpoint_signer::CheckpointSigner;
use crate::leader::home::LeadershipHold;
use crate::leader::levels::{LEVELS_FILE, MemberLevels};
use crate::leader::succession::LeaderHeard;
use crate::node::addresses::ConfiguredTransport;
use crate::node::backfill::BackfillTask;
use crate::node::expiry::ExpiryTask;
use crate::node::history_start::HistoryStartService;
use crate::node::history_verifier::HistoryVerifier;
use crate::node::opening::{archive, log_options, open_disk, segment_keys};
use crate::node::peer_handler::PeerHandler;
use crate::node::peer_ranking::PeerRanking;
use crate::node::replay_snapshots::ReplaySnapshotKeeper;
use crate::node::retention::RetentionTask;
use crate::node::scrubbing::ScrubTask;
use crate::node::segment_repairer::SegmentRepairer;
use crate::node::segment_watch::SegmentWatch;
use crate::node::tree_indexer::TreeIndexer;
use crate::node::{NodeError, replay};
use crate::peers::PeerTransport;
use crate::peers::watch::PeerWatch;
use crate::proposer::{Proposer, ProposerDeps};
use crate::raft::MusterRaft;
use crate::raft::inbound::Inbound;
use crate::raft::leadership::LeadershipWatch;
use crate::raft::log_store::LogStore;
use crate::raft::machine::Machine;
use crate::raft::network::Network;
use crate::raft::older_disk::{DiskGuard, GuardedTransport};
use crate::raft::purging::Transfers;
use crate::raft::settings::settings;
use crate::raft::snapshot::SnapshotStore;
use crate::shared_projector::SharedProjector;
use crate::webhooks::{Cursors, WebhookDeps, Webhooks};
use futures::FutureExt;
use futures::future::BoxFuture;
use nodes_storage::backfill::BackfillLocation;
use nodes_storage::disk_space::{DiskSpace, DiskSpaceWatch};
use nodes_storage::gaps::{BACKFILL_FOLDER, GapTracker};
use nodes_storage::node_history::NodeHistory;
use nodes_storage::replay_snapshots::ReplaySnapshots;
use nodes_storage::scrub::Scrub;
use nodes_storage::{CURSORS_FILE, LOG_FOLDER};
use parking_lot::Mutex;
use projector::Projector;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The minimum timeout for a peer to persist appended entries, in milliseconds, however short the election timeout is.
const APPEND_MS_MIN: u64 = 2_000;

/// Appends are pipelined when the round trip takes at least this long.
const FAR_MS: u64 = 5;
/// The maximum number of pipelined appends in flight. A peer handles twice as many concurrent calls per stream.
const APPENDS_AT_ONCE_FAR: usize = 32;

impl Core {
    /// Opens storage and recovers the state. Nothing is sent to other members before [`Core::run`].
    pub fn open(deps: CoreDeps) -> BoxFuture<'static, Result<Self, NodeError>> {
        Box::pin(Self::open_parts(deps))
    }

    async fn open_parts(deps: CoreDeps) -> Result<Self, NodeError> {
        let transport: Arc<dyn PeerTransport> =
            Arc::new(ConfiguredTransport::new(deps.transport.clone(), &deps.config.members));
        let deps = CoreDeps { transport, ..deps };
        let (recovered, machine) = recover(&deps).await?;
        let grown = machine.grown();
        let disk_space = watch::Sender::new(DiskSpace::unknown(deps.config.limits.disk_reserve_bytes));
        let point_keeper = point_keeper(&deps, &recovered);
        let history = point_keeper.history.clone();
        let history_start = Arc::new(HistoryStartService {
            history: history.clone(),
            points: recovered.points.clone(),
            index: history.tree_index(&deps.config.storage(), &deps.keyring),
            gaps: recovered.gaps.clone(),
            preparation: Arc::default(),
        });
        let backfilling = backfilling(&deps, &recovered, &disk_space, &history_start)?;
        let scrubbing = scrubbing(&deps, &recovered, &disk_space, &machine)?;
        let segment_watch = SegmentWatch {
            logs: [scrubbing.own.clone(), scrubbing.fetched.clone()],
            measures: deps.measures.clone(),
            scrub_now: scrubbing.wake.clone(),
        };
        let retaining = retaining(&deps, &recovered)?;

        let transfers = Transfers::default();
        let disk_guard = Arc::new(DiskGuard::open(
            (recovered.store.log().clone(), recovered.projector.clone()),
            (deps.transport.clone(), deps.roster.clone()),
            (deps.disk.clone(), deps.config.data_directory.clone()),
        ));
        let raft = build_raft(&deps, &recovered.store, machine, &transfers, &disk_guard).await?;
        let leadership = LeadershipWatch::start(&deps.supervisor, &raft);
        let clock_guard = Arc::new(ClockGuard::new(deps.clock.clone(), deps.roster.voters().len()));
        let proposer = proposer(&deps, &recovered, &raft, &clock_guard);
        let watch = PeerWatch::start(
            &deps.supervisor,
            deps.roster.clone(),
            deps.transport.clone(),
            deps.clock.clone(),
        );
        let past_changes = PastChanges::new(
            history.clone(),
            recovered.shelf.clone(),
            recovered.projector.clone(),
            deps.config.api.limits.whole_story_devices,
        );
        let (webhooks, webhook_cursors) =
            webhooks(&deps, &recovered, (&leadership, proposer.fence()), &past_changes)?;
        let webhook_readings = webhooks.readings();
        let (disk, dir) = (deps.disk.clone(), deps.config.data_directory.clone());
        let serving = watch::Sender::new(false);
        let checkpoint_signer = Arc::new(checkpoint_signer(&deps, &recovered, &proposer, &serving));
        let peers = deps.roster.peers().into_iter().map(|peer| peer.node);
        let levels = Arc::new(MemberLevels::open(peers, disk.clone(), dir.join(LEVELS_FILE))?);
        let expiry = expiry(&deps, &recovered, &backfilling, (&raft, &checkpoint_signer))?;
        let archive_lock = expiry.archive_lock.clone();
        let lost_writes =
            lost_writes::report(disk.clone(), dir.join(LOG_FOLDER), recovered.projector.clone()).await;
        let mut maintenance = vec![
            ("lost writes", lost_writes.boxed()),
            ("expiry", expiry.run().boxed()),
            ("backfill", backfilling.run().boxed()),
            ("webhook cursors", webhooks.keep_cursors().boxed()),
            ("webhooks", webhooks.run().boxed()),
            ("disk space", DiskSpaceWatch { disk, dir, space: disk_space.clone() }.run().boxed()),
            // This task may exit normally.
            ("scrubbing", scrubbing.run().then(|()| std::future::pending()).boxed()),
            ("segment watch", segment_watch.run().boxed()),
            ("replay snapshots", point_keeper.run().boxed()),
            ("Merkle tree index", tree_indexer(&deps, &recovered, &disk_space).run().boxed()),
        ];
        maintenance.extend(retaining.map(|retaining| ("retention", retaining.run(archive_lock).boxed())));
        let (held, heard) = (LeadershipHold::default(), LeaderHeard::default());
        let peer_handler = PeerHandler {
            held: held.clone(),
            heard: heard.clone(),
            raft: raft.clone(),
            proposer: proposer.clone(),
            projector: recovered.projector.clone(),
            clock: deps.clock.clone(),
            clock_guard: clock_guard.clone(),
            reports: watch.reports(),
            disk_guard: disk_guard.clone(),
            inbound: Inbound::new(recovered.shelf),
            log: recovered.store.log().clone(),
            archive: Arc::new(archive(&deps.config, &deps.keyring, deps.disk.clone())?),
            history_start,
            webhook_cursors,
            authorizers: deps.measures.authorizers.clone(),
            disk_space: disk_space.subscribe(),
        };
        Ok(Core {
            held,
            heard,
            disk_space,
            disk: deps.disk,
            roster: deps.roster,
            config: deps.config,
            raft,
            leadership,
            history,
            past_changes,
            store: recovered.store,
            projector: recovered.projector,
            proposer,
            peer_handler: Arc::new(peer_handler),
            watch,
            transport: deps.transport,
            clock_guard,
            disk_guard,
            automation: AutomationSwitch::default(),
            checkpoint_signer,
            levels,
            keyring: deps.keyring,
            entropy: deps.entropy,
            serving,
            transfers,
            grown,
            tasks: Mutex::default(),
            supervisor: deps.supervisor.clone(),
            gaps: recovered.gaps,
            maintenance: Mutex::new(maintenance),
            webhook_readings,
        })
    }
}

/// The data recovered from disk: the log, the state replayed from it, and the history missing from the log.
struct RecoveredNode {
    store: LogStore,
    projector: SharedProjector,
    history: Arc<NodeHistory>,
    gaps: Arc<GapTracker>,
    shelf: Arc<SnapshotStore>,
    points: ReplaySnapshots,
}

/// Opens the log and snapshots, and replays the state. Entries missing from this node's disk are fetched from peers.
async fn recover(deps: &CoreDeps) -> Result<(RecoveredNode, Machine), NodeError> {
    let CoreDeps { config, keyring, entropy, disk, transport, measures, roster, .. } = deps;
    let projector = SharedProjector::measured(Projector::new(), measures.clone(), deps.clock.clone());
    let history = Arc::new(archive(config, keyring, disk.clone())?);
    let (log, machine, shelf, gaps) = open_disk(
        (config, roster),
        history.clone(),
        segment_keys(config, keyring)?,
        disk.clone(),
        entropy.clone(),
        projector.clone(),
        measures.clone(),
    )
    .await?;
    let archive = config.retention.as_ref().map(|retention| retention.archive_of(config.node));
    let points = ReplaySnapshots::new(
        (disk.clone(), entropy.clone()),
        (&config.data_directory, archive.as_slice()),
        (config.cluster, segment_keys(config, keyring)?),
        config.limits.disk_reserve_bytes,
    );
    let machine =
        replay::from_horizon(machine, (history.clone(), &points), &**transport, &roster.peers()).await?;
    let machine = replay::from_peers(machine, &**transport, roster.peers(), &**entropy).await?;
    let machine = replay::check_state(config, history.clone(), &log, machine, &gaps).await?;
    let store = LogStore::new(log).noting(gaps.clone());
    Ok((RecoveredNode { store, projector, history, gaps, shelf, points }, machine))
}

/// Fetches the history that the log lacks.
fn backfilling(
    deps: &CoreDeps,
    recovered: &RecoveredNode,
    disk_space: &watch::Sender<DiskSpace>,
    history: &Arc<HistoryStartService>,
) -> Result<BackfillTask, NodeError> {
    let own_log = log_options(&deps.config, segment_keys(&deps.config, &deps.keyring)?);
    let dir = deps.config.data_directory.join(BACKFILL_FOLDER);
    Ok(BackfillTask {
        transport: deps.transport.clone(),
        roster: deps.roster.clone(),
        place: BackfillLocation::new(deps.disk.clone(), deps.entropy.clone(), &own_log, dir),
        gaps: recovered.gaps.clone(),
        disk_space: disk_space.subscribe(),
        verifier: verifier(deps, recovered),
        measures: deps.measures.clone(),
        ranking: PeerRanking::default(),
        history: history.clone(),
        stuck_at: None,
    })
}

fn expiry(
    deps: &CoreDeps,
    recovered: &RecoveredNode,
    backfill: &BackfillTask,
    (raft, signer): (&MusterRaft, &Arc<CheckpointSigner>),
) -> Result<ExpiryTask, NodeError> {
    Ok(ExpiryTask {
        config: deps.config.storage(),
        store: recovered.points.horizons(),
        history: backfill.history.clone(),
        log: recovered.store.log().clone(),
        log_options: log_options(&deps.config, segment_keys(&deps.config, &deps.keyring)?),
        backfill: backfill.place.clone(),
        snapshots: recovered.shelf.clone(),
        archive_lock: Arc::default(),
        raft: raft.clone(),
        projector: recovered.projector.clone(),
        signer: signer.clone(),
        transport: deps.transport.clone(),
        roster: deps.roster.clone(),
        measures: deps.measures.clone(),
    })
}

/// Periodically scrubs the log, fetched history and snapshots, and repairs any damage.
fn scrubbing(
    deps: &CoreDeps,
    recovered: &RecoveredNode,
    disk_space: &watch::Sender<DiskSpace>,
    machine: &Machine,
) -> Result<ScrubTask, NodeError> {
    let scrub = |folder| {
        let (disk, dir) = (deps.disk.clone(), deps.config.data_directory.join(folder));
        let keys = segment_keys(&deps.config, &deps.keyring)?;
        Ok::<_, NodeError>(Arc::new(Scrub { disk, dir, keys }))
    };
    let own = scrub(LOG_FOLDER)?;
    let repairer = SegmentRepairer {
        own: own.clone(),
        log: recovered.store.log().clone(),
        transport: deps.transport.clone(),
        roster: deps.roster.clone(),
        entropy: deps.entropy.clone(),
        disk_space: disk_space.subscribe(),
        verifier: verifier(deps, recovered),
        ranking: PeerRanking::default(),
    };
    Ok(ScrubTask {
        fetched: scrub(BACKFILL_FOLDER)?,
        own,
        log: recovered.store.log().clone(),
        gaps: recovered.gaps.clone(),
        measures: deps.measures.clone(),
        repairer,
        snapshots: recovered.shelf.clone(),
        grown: machine.grown(),
        wake: Arc::default(),
    })
}

fn verifier(deps: &CoreDeps, recovered: &RecoveredNode) -> HistoryVerifier {
    HistoryVerifier {
        index: recovered.history.tree_index(&deps.config.storage(), &deps.keyring),
        gaps: recovered.gaps.clone(),
        history: recovered.history.clone(),
        projector: recovered.projector.clone(),
    }
}

fn tree_indexer(
    deps: &CoreDeps,
    recovered: &RecoveredNode,
    disk_space: &watch::Sender<DiskSpace>,
) -> TreeIndexer {
    TreeIndexer {
        index: recovered.history.tree_index(&deps.config.storage(), &deps.keyring),
        history: recovered.history.clone(),
        log: recovered.store.log().clone(),
        projector: recovered.projector.clone(),
        entropy: deps.entropy.clone(),
        unproven: recovered.gaps.unproven(),
        gaps: recovered.gaps.clone(),
        disk_space: disk_space.subscribe(),
    }
}

fn retaining(deps: &CoreDeps, recovered: &RecoveredNode) -> Result<Option<RetentionTask>, NodeError> {
    let CoreDeps { config, keyring, disk, measures, .. } = deps;
    let keys = segment_keys(config, keyring)?;
    Ok(RetentionTask::of(config, &keys, disk, &recovered.projector, measures, &recovered.gaps))
}

fn point_keeper(deps: &CoreDeps, recovered: &RecoveredNode) -> ReplaySnapshotKeeper {
    let (config, points) = (&deps.config, recovered.points.clone());
    let history = recovered.history.beside(recovered.store.log()).with_starting_points(points.clone());
    ReplaySnapshotKeeper {
        points,
        history: Arc::new(history),
        snapshots: recovered.shelf.clone(),
        projector: recovered.projector.clone(),
        devices_max: config.api.limits.whole_story_devices,
        unproven: recovered.gaps.unproven(),
    }
}

async fn build_raft(
    deps: &CoreDeps,
    store: &LogStore,
    machine: Machine,
    transfers: &Transfers,
    disk_guard: &Arc<DiskGuard>,
) -> Result<MusterRaft, NodeError> {
    let timers = &deps.config.raft;
    let network = Network {
        own: deps.config.node,
        transport: Arc::new(GuardedTransport(disk_guard.clone())),
        append_within: Duration::from_millis(timers.election_ms_max.max(APPEND_MS_MIN)),
        appends_at_once: if timers.round_trip_ms >= FAR_MS { APPENDS_AT_ONCE_FAR } else { 1 },
        transfers: transfers.clone(),
    };
    let settings = settings(deps.config.cluster, timers).map_err(|e| NodeError::Timers(e.to_string()))?;
    MusterRaft::build(deps.config.node, settings, network, store.clone(), machine)
        .await
        .map_err(|e| NodeError::Recovery(e.to_string()))
}

fn proposer(
    deps: &CoreDeps,
    recovered: &RecoveredNode,
    raft: &MusterRaft,
    clock_guard: &Arc<ClockGuard>,
) -> Proposer {
    let timers = &deps.config.raft;
    let services = (deps.disk.clone(), &*deps.entropy);
    let fence = Fence::open(
        deps.config.clone(),
        deps.keyring.clone(),
        recovered.projector.clone(),
        services,
        deps.clock.now(),
    );
    let proposer = ProposerDeps {
        fence: Arc::new(fence),
        node: deps.config.node,
        raft: raft.clone(),
        projector: recovered.projector.clone(),
        transport: deps.transport.clone(),
        clock_guard: clock_guard.clone(),
        within: Duration::from_millis(timers.proposal_ms_max),
        attempt_within: Duration::from_millis(timers.election_ms_max.max(timers.proposal_ms_max / 5)),
    };
    Proposer::new(proposer, deps.entropy.as_ref())
}

/// Webhooks and their delivery cursors.
fn webhooks(
    deps: &CoreDeps,
    recovered: &RecoveredNode,
    (leadership, fence): (&LeadershipWatch, &Arc<Fence>),
    past_changes: &PastChanges,
) -> Result<(Webhooks, Arc<Cursors>), NodeError> {
    let last = recovered.store.log().standing().last.map_or(0, |last| last.index);
    let file = deps.config.data_directory.join(CURSORS_FILE);
    let cursors = Arc::new(Cursors::open(deps.disk.clone(), file, last));
    let webhooks = Webhooks::new(WebhookDeps {
        cluster: deps.config.cluster,
        hooks: deps.config.webhooks.clone(),
        leadership: leadership.clone(),
        fence: fence.clone(),
        projector: recovered.projector.clone(),
        past_changes: past_changes.clone(),
        cursors: cursors.clone(),
        transport: deps.transport.clone(),
        roster: deps.roster.clone(),
        clock: deps.clock.clone(),
        entropy: deps.entropy.clone(),
    })?;
    Ok((webhooks, cursors))
}

fn checkpoint_signer(
    deps: &CoreDeps,
    recovered: &RecoveredNode,
    proposer: &Proposer,
    serving: &watch::Sender<bool>,
) -> CheckpointSigner {
    CheckpointSigner {
        cluster: deps.config.cluster,
        keyring: deps.keyring.clone(),
        projector: recovered.projector.clone(),
        proposer: proposer.clone(),
        serving: serving.subscribe(),
    }
}
