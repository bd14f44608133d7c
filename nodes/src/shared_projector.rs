//! The projector of this node, shared by one writer (the state machine) and many readers.

use crate::applied_tree::AppliedTree;
use crate::feed::{ChangeFeed, ChangedDevices, LastRestore};
pub use crate::state_digests::LevelDigest;
use crate::state_digests::StateDigests;
use crate::telemetry::measures::Measures;
use crate::telemetry::traced_batches::TracedBatches;
use events::ids::LogIndex;
use events::time::Timestamp;
use parking_lot::RwLock;
use platform::clock::Clock;
pub use projector::StateDigest;
use projector::{ApplyError, Effect, Outcomes, Projector};
use std::sync::{Arc, OnceLock};
use tokio::sync::{broadcast, watch};

/// The number of effects by which a slow reader may lag. The next verdict carries anything that it missed.
const EFFECTS_KEPT: usize = 1024;

/// An effect, and the entry that caused it.
#[derive(Clone, Debug)]
pub struct EntryEffect {
    pub index: LogIndex,
    pub effect: Effect,
}

/// A handle to the projector; clones share it.
#[derive(Clone)]
pub struct SharedProjector(Arc<Inner>);

struct Inner {
    fold: RwLock<Projector>,
    applied: watch::Sender<LogIndex>,
    effects: broadcast::Sender<EntryEffect>,
    feed: ChangeFeed,
    /// Written under the lock of `fold`, so that a reader sees both at the same index.
    changed_devices: ChangedDevices,
    traced: TracedBatches,
    measures: Arc<Measures>,
    /// The node's clock, and its monotonic time at the start.
    started: Option<(Arc<dyn Clock>, u64)>,
    tree: AppliedTree,
    digests: StateDigests,
    /// Whether there are peers that request digests. Computing a digest reads the whole state.
    has_peers: bool,
    /// Why an entry could not be applied.
    halt_cause: OnceLock<String>,
}

impl SharedProjector {
    #[must_use]
    pub fn new(fold: Projector) -> Self {
        SharedProjector::start(fold, Arc::default(), None, true)
    }

    /// Records why an entry could not be applied. Raft may notice only the consequences, such as a closed channel.
    pub fn halt(&self, cause: &impl ToString) {
        self.0.halt_cause.get_or_init(|| cause.to_string());
    }

    #[must_use]
    pub fn halt_cause(&self) -> Option<String> {
        self.0.halt_cause.get().cloned()
    }

    /// As [`SharedProjector::new`]; each entry that is written from now on is recorded in `measures`.
    #[must_use]
    pub fn measured(fold: Projector, measures: Arc<Measures>, clock: Arc<dyn Clock>) -> Self {
        SharedProjector::start(fold, measures, Some(clock), true)
    }

    /// As [`SharedProjector::new`], for a simulated node: it has no peers that compare digests.
    #[must_use]
    pub fn without_peers(fold: Projector) -> Self {
        SharedProjector::start(fold, Arc::default(), None, false)
    }

    fn start(
        fold: Projector,
        measures: Arc<Measures>,
        clock: Option<Arc<dyn Clock>>,
        has_peers: bool,
    ) -> Self {
        let applied = watch::Sender::new(fold.applied());
        let effects = broadcast::Sender::new(EFFECTS_KEPT);
        let changed_devices = ChangedDevices::default();
        changed_devices.restart_at(fold.applied());
        SharedProjector(Arc::new(Inner {
            fold: RwLock::new(fold),
            applied,
            effects,
            feed: ChangeFeed::default(),
            changed_devices,
            traced: TracedBatches::default(),
            measures,
            started: clock.map(|clock| (clock.clone(), clock.monotonic_millis())),
            tree: AppliedTree::default(),
            digests: StateDigests::default(),
            has_peers,
            halt_cause: OnceLock::new(),
        }))
    }

    /// Reads a consistent state. Apply waits meanwhile, so `reader` must be quick and must not block.
    pub fn read<T>(&self, reader: impl FnOnce(&Projector) -> T) -> T {
        reader(&self.0.fold.read())
    }

    /// Watches the applied index.
    #[must_use]
    pub fn applied(&self) -> watch::Receiver<LogIndex> {
        self.0.applied.subscribe()
    }

    /// Effects of what is applied from now on. Subscribe after the log was recovered, so that old ones are not
    /// carried out again.
    #[must_use]
    pub fn effects(&self) -> broadcast::Receiver<EntryEffect> {
        self.0.effects.subscribe()
    }

    /// The measures in which apply is recorded.
    #[must_use]
    pub fn measures(&self) -> &Arc<Measures> {
        &self.0.measures
    }

    #[must_use]
    pub fn feed(&self) -> &ChangeFeed {
        &self.0.feed
    }

    #[must_use]
    pub fn changed_devices(&self) -> &ChangedDevices {
        &self.0.changed_devices
    }

    /// Batches that came with a trace.
    #[must_use]
    pub fn traced(&self) -> &TracedBatches {
        &self.0.traced
    }

    /// The Merkle tree of what was applied.
    #[must_use]
    pub fn tree(&self) -> &AppliedTree {
        &self.0.tree
    }

    /// State digests at the last fixed indices, ascending. The latest appears some time after its entry was applied.
    #[must_use]
    pub fn digests(&self) -> Vec<LevelDigest> {
        self.0.digests.finished()
    }

    /// Applies one committed entry. Only the state machine calls this.
    pub(crate) fn apply(&self, index: LogIndex, payload: &[u8]) -> Result<Outcomes, ApplyError> {
        let span = self.0.traced.apply(index, payload);
        let _entered = span.enter();
        let began = std::time::Instant::now();
        let mut fold = self.0.fold.write();
        let applied = fold.apply(index, payload)?;
        self.0.changed_devices.add(index, &applied.changed_devices);
        let (restore, now) = (LastRestore::of(&fold), fold.stamp());
        let (heartbeats, interval) = (fold.heartbeats(), fold.heartbeat_millis());
        drop(fold);
        for effect in applied.effects {
            // Compared here and not in a task, so that no checkpoint is missed and the roots of recent sizes are
            // still known.
            if let Effect::Compare(checkpoint) = &effect {
                self.0.tree.compare(checkpoint.clone());
            }
            // Nobody listens on a node without egress.
            let _ = self.0.effects.send(EntryEffect { index, effect });
        }
        self.start_digest();
        let measures = &self.0.measures;
        measures.heartbeat_rate.lock().note(now, heartbeats, interval);
        if self.is_since_start(now) {
            measures.entries.inc();
            measures.events.inc_by(applied.outcomes.events.len() as u64);
            measures.heartbeats.inc_by(applied.outcomes.heartbeats.len() as u64);
            measures.note_operations(&applied.changes);
            measures.apply_seconds.observe(began.elapsed().as_secs_f64());
        }
        self.0.feed.tell(index, applied.outcomes.stamp, applied.changes);
        self.0.feed.tell_restore(restore);
        Ok(applied.outcomes)
    }

    /// Older entries are being replayed or caught up on, and counting them would look like a traffic spike. This uses
    /// the age of the process, since the wall clock may have been set after startup.
    fn is_since_start(&self, stamp: Timestamp) -> bool {
        self.0.started.as_ref().is_none_or(|(clock, started)| {
            clock.now().millis_since(stamp) <= clock.monotonic_millis().saturating_sub(*started)
        })
    }

    /// Skips an entry that carries no batch (a new term or a membership change).
    pub(crate) fn skip(&self, index: LogIndex) -> Result<(), ApplyError> {
        self.0.fold.write().skip(index)?;
        self.start_digest();
        Ok(())
    }

    /// Publishes the applied index to those who wait for it.
    pub(crate) fn publish_applied(&self) {
        let applied = self.0.fold.read().applied();
        self.0.applied.send_if_modified(|published| {
            let moved = *published != applied;
            *published = applied;
            moved
        });
    }

    /// Replaces the state by that of an installed snapshot.
    pub(crate) fn replace(&self, fold: Projector) {
        self.0.digests.clear();
        let mut own = self.0.fold.write();
        self.0.feed.stand_at(fold.applied());
        self.0.changed_devices.restart_at(fold.applied());
        self.0.feed.tell_restore(LastRestore::of(&fold));
        let before = std::mem::replace(&mut *own, fold);
        drop(own);
        self.publish_applied();
        // Freeing a million devices takes long, so it is done after the lock is released.
        drop(before);
    }

    /// Starts a digest of the current state, if one is due.
    fn start_digest(&self) {
        if self.0.has_peers && self.read(Projector::digest_is_due) {
            let (level, index, state) = self.read(|fold| (fold.level(), fold.applied(), fold.freeze()));
            self.0.digests.start(move || LevelDigest { level, index, digest: state.into_digest() });
        }
    }
}
