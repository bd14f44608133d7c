//! The leader's background work. It commits a tick when the log is idle, issues the commands that the projector
//! requests, names the cluster in its first event, signs checkpoints periodically, and rewraps secrets under a newer
//! key.
//!
//! All of these are ordinary events. The projector drops duplicates, so a new leader can safely repeat what its
//! predecessor may have done.

use super::automation::AutomationSwitch;
use super::checkpoint_signer::CheckpointSigner;
use super::founding::founding_events;
use super::levels::{MemberLevels, is_served};
use super::rewrap::{self, Rewrapper};
use crate::clock_guard::ClockGuard;
use crate::proposer::Proposer;
use crate::raft::leadership::LeadershipWatch;
use crate::shared_projector::{EntryEffect, SharedProjector};
use events::ids::{ClusterId, Generation, LogIndex, Slot};
use events::keyring::rotation::KeyList;
use events::limits::BATCH_EVENTS_MAX;
use events::vocabulary::{
    ClockJumpDoubted, ClusterCreated, Event, KeyringChanged, OperationOrdered, SegmentBoundary, SourceBanned,
    Tick,
};
use platform::ticks;
use projector::{Effect, Projector, WantBan, WantOperation};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::broadcast;
use tokio::time::Instant;

/// A tick is committed after the log has been idle for this long, so that timers fire.
const TICK_AFTER: Duration = Duration::from_secs(1);
/// How often a leader checks whether anything was committed.
const LOOK_EVERY: Duration = Duration::from_millis(250);

/// A checkpoint that could not be made is tried again after this long.
const CHECKPOINT_AGAIN_AFTER: Duration = Duration::from_secs(1);

pub struct Duties {
    pub leadership: LeadershipWatch,
    pub proposer: Proposer,
    pub projector: SharedProjector,
    pub clock_guard: Arc<ClockGuard>,
    pub automation: AutomationSwitch,
    pub cluster: ClusterId,
    /// The interval that the first event grants, in milliseconds.
    pub heartbeat_millis: u32,
    /// Whether a new cluster begins with the shipped policies.
    pub adopt_shipped: bool,
    pub checkpoint_signer: Arc<CheckpointSigner>,
    pub levels: Arc<MemberLevels>,
    pub rewrapper: Rewrapper,
    /// The checkpoint interval. `None` disables periodic checkpoints.
    pub checkpoint_every: Option<Duration>,
}

impl Duties {
    /// Waits until this node is the leader, performs the leader's duties until it loses leadership, and repeats
    /// forever.
    pub async fn run(mut self) {
        while self.leadership.leads().await {
            tracing::info!("this node is now the leader");
            let mut leadership = self.leadership.clone();
            tokio::select! {
                () = async { loop { self.proposer.fence().while_open(self.lead()).await } } => {}
                _ = leadership.follows() => {}
            }
            tracing::info!("this node is no longer the leader");
        }
    }

    async fn lead(&self) {
        let mut effects = self.projector.effects();
        let mut look = ticks::every(LOOK_EVERY);
        while !self.projector.read(is_served) {
            look.tick().await;
            self.name_the_cluster().await;
            self.found().await;
        }
        self.order(self.projector.read(all_wanted)).await;
        let mut checkpoint_due = self.checkpoint_due();
        let (mut rewrap_from, mut rewrap_at) = (Slot(0), Instant::now());
        let mut device_key = self.rewrapper.active_key();
        // Polled, since a task that waits for the applied index is woken for each entry.
        let (mut applied, mut quiet_since) = (self.applied(), Instant::now());
        let mut founded = false;
        loop {
            tokio::select! {
                () = until(Some(rewrap_at)) => {
                    let (from, rest) = self.rewrap(rewrap_from).await;
                    (rewrap_from, rewrap_at) = (from, Instant::now() + rest);
                }
                () = until(checkpoint_due) => {
                    self.sign().await;
                    checkpoint_due = self.checkpoint_due();
                }
                caused = effects.recv() => self.order(self.wanted(caused)).await,
                now = look.tick() => {
                    if device_key != self.rewrapper.active_key() {
                        (device_key, rewrap_from, rewrap_at) = (self.rewrapper.active_key(), Slot(0), now);
                    }
                    founded = founded || self.found().await;
                    self.log_doubted_jump().await;
                    self.log_keyring().await;
                    if self.projector.read(|state| state.retention().is_boundary_due(state.stamp())) {
                        self.propose(vec![SegmentBoundary {}.into()]).await;
                    }
                    let before = std::mem::replace(&mut applied, self.applied());
                    if before != applied {
                        quiet_since = now;
                    } else if now.duration_since(quiet_since) >= TICK_AFTER {
                        self.tick().await;
                    }
                }
            }
        }
    }

    fn applied(&self) -> LogIndex {
        self.projector.read(|fold| fold.applied())
    }

    /// Proposes the event that names the cluster, which is the first event of every log.
    async fn name_the_cluster(&self) {
        if self.projector.read(|fold| fold.cluster().is_some()) {
            return;
        }
        let created = ClusterCreated {
            cluster: self.cluster,
            generation: Generation::FIRST,
            heartbeat_millis: self.heartbeat_millis,
        };
        self.propose(vec![created.into()]).await;
    }

    /// Raises the feature level, and adopts the shipped rules in a new cluster. Returns true once there is nothing left
    /// to do.
    async fn found(&self) -> bool {
        // The second batch has the events that need the new level.
        for _ in 0..2 {
            let events = self.projector.read(|fold| {
                founding_events(fold, &self.levels, &self.rewrapper.keyring.current(), self.adopt_shipped)
            });
            if !events.is_empty() {
                self.propose(events).await;
            }
        }
        self.projector.read(|fold| {
            fold.has_level(projector::SNAPSHOT_VERSION)
                && fold.customer_key().is_some()
                && (!self.adopt_shipped || fold.policies().is_some())
        })
    }

    /// Logs a long jump of the clock that log time has not followed, and its correction.
    async fn log_doubted_jump(&self) {
        let Ok(jump) = self.clock_guard.jump_to_log(self.projector.read(Projector::stamp)) else { return };
        let is_new = self.projector.read(|projector| {
            projector.has_level(projector::features::DOUBTED_JUMPS)
                && jump.by_millis.abs_diff(projector.doubted_jump_millis()) > ClockJumpDoubted::MILLIS_MIN
        });
        if is_new {
            self.propose(vec![jump.into()]).await;
        }
    }

    /// Logs the keyring's progress if it is ahead of the log: after a rotation step, or after a restore.
    async fn log_keyring(&self) {
        let keyring = self.rewrapper.keyring.current();
        let [key_sets, ticket_keys] = [KeyList::Cluster, KeyList::Ticket].map(|list| keyring.progress(list));
        let is_ahead = self.projector.read(|projector| {
            let logged = projector.key_rotation();
            logged.key_sets.merged(key_sets) != logged.key_sets
                || logged.ticket_keys.merged(ticket_keys) != logged.ticket_keys
        });
        if is_ahead {
            self.propose(vec![KeyringChanged { key_sets, ticket_keys }.into()]).await;
        }
    }

    async fn tick(&self) {
        // Retries requested commands whose proposal was lost.
        let wanted = self.projector.read(all_wanted);
        if wanted.is_empty() || !self.automation.is_running() {
            self.propose(vec![Tick {}.into()]).await;
        } else {
            self.order(wanted).await;
        }
    }

    /// When the next checkpoint is due. It is never due immediately, so that a failure is not retried without a pause.
    fn checkpoint_due(&self) -> Option<Instant> {
        let every = self.checkpoint_every?;
        Some(Instant::now() + self.checkpoint_signer.due_within(every).max(every.min(CHECKPOINT_AGAIN_AFTER)))
    }

    /// Rewraps secrets from this slot on. Returns where the next step begins, and after which time.
    async fn rewrap(&self, from: Slot) -> (Slot, Duration) {
        match self.rewrapper.step(from).await {
            Ok(Some(next)) => (next, rewrap::REST),
            Ok(None) => (Slot(0), rewrap::FROM_THE_FIRST_AFTER),
            Err(error) => {
                tracing::warn!(%error, "secrets were not re-encrypted");
                (from, rewrap::AGAIN_AFTER)
            }
        }
    }

    async fn sign(&self) {
        match self.checkpoint_signer.checkpoint().await {
            Ok(signed) => tracing::debug!(size = signed.size, index = signed.index, "signed a checkpoint"),
            Err(error) => tracing::warn!(%error, "no checkpoint was signed"),
        }
    }

    fn wanted(&self, caused: Result<EntryEffect, broadcast::error::RecvError>) -> Vec<Event> {
        match caused {
            Ok(EntryEffect { effect: Effect::Want(wanted), .. }) => vec![order_of(wanted)],
            Ok(EntryEffect { effect: Effect::WantBan(wanted), .. }) => vec![ban_of(wanted)],
            Ok(EntryEffect {
                effect: Effect::Dispatch { .. } | Effect::Notice(_) | Effect::Compare(_),
                ..
            }) => Vec::new(),
            // Some effects were missed, so ask the projector for all requested commands.
            Err(_) => self.projector.read(all_wanted),
        }
    }

    async fn order(&self, wanted: Vec<Event>) {
        if !self.automation.is_running() {
            return;
        }
        for some in wanted.chunks(BATCH_EVENTS_MAX) {
            self.propose(some.to_vec()).await;
        }
    }

    async fn propose(&self, events: Vec<Event>) {
        if let Err(error) = self.proposer.propose_events(&events).await {
            tracing::warn!(%error, "a batch proposed by the leader itself was not committed");
        }
    }
}

/// The events for all commands that the policies currently request.
fn all_wanted(fold: &Projector) -> Vec<Event> {
    let orders = fold.wanted_operations().into_iter().map(order_of);
    orders.chain(fold.wanted_bans().into_iter().map(ban_of)).collect()
}

fn order_of(want: WantOperation) -> Event {
    let WantOperation { kind, device, cause, expires } = want;
    OperationOrdered { kind, device, cause, expires }.into()
}

fn ban_of(want: WantBan) -> Event {
    let WantBan { source, cause, until } = want;
    SourceBanned { source, until, cause }.into()
}

/// Sleeps until `due`, or forever if it is `None`.
async fn until(due: Option<Instant>) {
    match due {
        Some(due) => tokio::time::sleep_until(due).await,
        None => std::future::pending().await,
    }
}
