//! Decides whether this node's history may serve (docs/reference/restore.md). `node::fencing` feeds it with messages.
//!
//! ```text
//!   Restoring ── new generation ──▶ open, takeover pending ── confirmed, see `claim` ──▶ open, statement signed
//!       └────────── a predecessor serves ───┴──▶ AwaitsOperator ── `backup take-over` ───────────▲
//!
//!   open ── a statement names this generation ──▶ Replaced ── `backup fence lift` ───▶ open, in a new generation
//! ```
//!
//! Invariants:
//! - While the fence is closed, the only batches that can be proposed start a generation or complete a restore. Raft keeps running.
//! - The fence depends on the generation that the node has applied, so it opens for a member that was only lagging.
//! - A statement is signed only after its generation is committed.

mod announcement;
mod claim;
mod keys;
mod selections;
mod sightings;

pub use announcement::{Announcement, Probe};
pub use keys::FenceKeys;
pub use selections::{SelectionPiece, Selections};
pub use sightings::{Rival, Sightings};

use crate::config::NodeConfig;
use crate::shared_projector::SharedProjector;
use events::ids::Generation;
use events::log::takeover::{Takeover, TakeoverStatement};
use events::time::Timestamp;
use nodes_storage::backup::RESTORED_FILE;
use nodes_storage::disk::Disk;
use nodes_storage::history_record::{HistoryRecord, is_rehearsal};
use parking_lot::Mutex;
use platform::entropy::Entropy;
use platform::shared_keyring::SharedKeyring;
use projector::Projector;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// Why a node does not serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Closed {
    #[error("the cluster was restored from a backup, and has not started its new generation")]
    Restoring,
    #[error(
        "the restored cluster found its predecessor running, and is waiting for `muster backup take-over`"
    )]
    AwaitsOperator,
    #[error(
        "this node is fenced: a restore has replaced its history (generation {own}) with generation {by}"
    )]
    Replaced { own: Generation, by: Generation },
    #[error("a cluster was restored while this node was down, and is about to fence it")]
    Yielding,
}

pub struct Fence {
    config: Arc<NodeConfig>,
    keyring: SharedKeyring,
    projector: SharedProjector,
    disk: Arc<dyn Disk>,
    started_at: Timestamp,
    pub instance: u64,
    pub is_rehearsal: bool,
    pub sightings: Mutex<Sightings>,
    pub selections: Selections,
    state: watch::Sender<FenceState>,
    /// The record on disk. Locked during a write.
    saved: Arc<Mutex<HistoryRecord>>,
}

#[derive(Default)]
struct FenceState {
    record: HistoryRecord,
    is_restoring: bool,
    survey: Survey,
    has_majority: bool,
    /// Until then, replies to the first probe on a new connection may arrive.
    listens_until: Option<Instant>,
    /// The generation whose pending takeover this node has yielded to, and until when.
    yields_to: Option<(Generation, Instant)>,
    /// The statements after their last review, which is repeated only if they or the keys change.
    reviewed: Option<(FenceKeys, Generation, Vec<TakeoverStatement>)>,
}

impl FenceState {
    /// Applies the keys to the stored statements. Returns true if a theft was declared since the last call.
    fn review(&mut self, keys: FenceKeys) -> bool {
        let HistoryRecord { generation, statements, .. } = &mut self.record;
        if self
            .reviewed
            .as_ref()
            .is_some_and(|last| (&last.0, last.1, &last.2) == (&keys, *generation, &*statements))
        {
            return false;
        }
        keys.review(statements, *generation);
        let stolen = keys.ticket_keys.stolen_through;
        let last = self.reviewed.replace((keys, *generation, statements.clone()));
        last.is_some_and(|(keys, ..)| keys.ticket_keys.stolen_through < stolen)
    }
}

/// The result of the search for a running predecessor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Survey {
    #[default]
    Undecided,
    /// None replied, but NATS is unreachable.
    WithoutNats,
    Clear,
    /// None has replied since this generation's takeover got a witness.
    Confirmed(Generation),
    Found,
}

impl Fence {
    #[must_use]
    pub fn open(
        config: Arc<NodeConfig>,
        keyring: SharedKeyring,
        projector: SharedProjector,
        (disk, entropy): (Arc<dyn Disk>, &dyn Entropy),
        started_at: Timestamp,
    ) -> Self {
        let data = &config.data_directory;
        let mut record = HistoryRecord::read(&*disk, data).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the takeover statements; the other nodes will send them again");
            HistoryRecord::default()
        });
        let saved = Arc::new(Mutex::new(record.clone()));
        let (own, logged) =
            projector.read(|projector| (projector.generation(), projector.key_rotation().clone()));
        FenceKeys::new(keyring.current(), &logged).review(&mut record.statements, own.max(record.generation));
        let is_restoring = disk.open_read(&data.join(RESTORED_FILE)).is_ok();
        Fence {
            instance: entropy.number(),
            is_rehearsal: is_rehearsal(&*disk, data),
            sightings: Mutex::default(),
            selections: Selections::new(
                nodes_storage::json_file::read(&*disk, &data.join(RESTORED_FILE)).ok().flatten(),
                &keyring.current(),
            ),
            state: watch::Sender::new(FenceState { record, is_restoring, ..FenceState::default() }),
            saved,
            started_at,
            config,
            keyring,
            projector,
            disk,
        }
    }

    #[must_use]
    pub fn generation(&self) -> Generation {
        self.projector.read(Projector::generation)
    }

    #[must_use]
    pub fn keys(&self) -> FenceKeys {
        self.projector.read(|projector| FenceKeys::new(self.keyring.current(), projector.key_rotation()))
    }

    /// Returns `None` if the node may serve.
    #[must_use]
    pub fn closed(&self) -> Option<Closed> {
        let own = self.generation();
        let state = self.state.borrow();
        let replacing = state.record.replacing(own).filter(|_| !self.config.limits.danger_disable_fencing);
        match replacing.filter(|_| !state.is_restoring) {
            Some(statement) => Some(Closed::Replaced { own, by: statement.takeover.generation() }),
            None if state.record.awaits_operator => Some(Closed::AwaitsOperator),
            None if state.is_restoring => Some(Closed::Restoring),
            None => state.is_yielding(own).then_some(Closed::Yielding),
        }
    }

    pub async fn until_closed(&self) {
        self.until(|closed| closed.is_some()).await;
    }

    async fn until(&self, is_reached: fn(Option<Closed>) -> bool) {
        let mut changes = self.state.subscribe();
        while !is_reached(self.closed()) {
            let _ = changes.changed().await;
        }
    }

    /// Runs `work` once the fence is open, and cancels it when the fence closes.
    pub async fn while_open(&self, work: impl Future<Output = ()>) {
        self.until(|closed| closed.is_none()).await;
        self.listened().await;
        tokio::select! {
            biased;
            () = self.until_closed() => {}
            () = work => {}
        }
    }

    /// Delays new work for `time`, so that a statement can arrive first.
    pub fn listen_for(&self, time: Duration) {
        self.update(|state| state.listens_until = Some(Instant::now() + time));
    }

    #[must_use]
    pub fn is_listening(&self) -> bool {
        self.state.borrow().listens_until.is_some_and(|until| Instant::now() < until)
    }

    pub async fn listened(&self) {
        let until = self.state.borrow().listens_until;
        if let Some(until) = until.filter(|until| Instant::now() < *until) {
            tokio::time::sleep_until(until).await;
        }
    }

    /// Resolves when the record differs from `before`.
    pub async fn differs_from(&self, before: &HistoryRecord) {
        let _ = self.state.subscribe().wait_for(|state| state.record != *before).await;
    }

    #[must_use]
    pub fn record(&self) -> HistoryRecord {
        self.state.borrow().record.clone()
    }

    #[must_use]
    pub fn is_restoring(&self) -> bool {
        self.state.borrow().is_restoring
    }

    /// The reply to a member that asks which changes this node's restore has selected.
    #[must_use]
    pub fn selection_piece(&self, offset: u64) -> SelectionPiece {
        let (total, data) = self.selections.piece(offset);
        // In this order, the index of a node that has finished includes its repeated changes.
        let is_restoring = self.is_restoring();
        let (generation, applied) = self.projector.read(|state| (state.generation(), state.applied()));
        SelectionPiece { instance: self.instance, total, data, is_restoring, generation, applied }
    }

    /// Whether a restored cluster may start its generation without an operator.
    #[must_use]
    pub fn may_start_generation(&self) -> bool {
        let state = self.state.borrow();
        let has_looked = self.is_rehearsal || matches!(state.survey, Survey::WithoutNats | Survey::Clear);
        has_looked && !state.record.awaits_operator
    }

    /// Every generation that this node has stored or heard of.
    #[must_use]
    pub fn known_generations(&self) -> BTreeSet<Generation> {
        let mut known = self.record().generations();
        known.insert(self.generation());
        known.extend(self.sightings.lock().generations.keys());
        known
    }

    pub fn set_survey(&self, survey: Survey, has_majority: bool) {
        self.update(|state| {
            (state.survey, state.has_majority) = (survey, has_majority);
            state.record.awaits_operator |= survey == Survey::Found;
        });
    }

    /// Records that this cluster has started a generation. Its statement is signed once it is confirmed.
    pub fn propose_takeover(&self, takeover: Takeover) {
        self.update(|state| {
            state.is_restoring = false;
            state.record.pending = Some(takeover).filter(|it| !self.is_rehearsal && !it.replaces.is_empty());
        });
    }

    /// Signs the statement on an operator's request, even if a predecessor is running.
    pub fn force_takeover(&self, takeover: Takeover) {
        let statement = self.sign(takeover);
        self.update(|state| state.record.add(statement));
    }

    /// The announcement for the peer transport.
    #[must_use]
    pub fn announcement(&self) -> Announcement {
        let (generation, closed) = (self.generation(), self.closed());
        let state = self.state.borrow();
        Announcement {
            instance: self.instance,
            node: self.config.node,
            generation,
            is_active: closed.is_none()
                && state.has_majority
                && generation > Generation(0)
                && !self.is_rehearsal,
            is_fenced: matches!(closed, Some(Closed::Replaced { .. } | Closed::Yielding)),
            is_restoring: state.is_restoring,
            awaits_operator: state.record.awaits_operator,
            pending: state.record.pending.clone(),
            statements: state.record.statements.clone(),
        }
    }

    /// An announcement that fits into a NATS message, for a node of the generation `reader`.
    #[must_use]
    pub fn short_announcement(&self, reader: Generation) -> Announcement {
        let (whole, record) = (self.announcement(), self.record());
        let wanted = [record.statement_of(whole.generation), record.replacing(reader)];
        let mut statements: Vec<_> = wanted.into_iter().flatten().cloned().collect();
        statements.dedup();
        Announcement { statements, ..whole }
    }

    /// The replies to a node of the generation `reader`. Its keyring is unknown, so it gets every signature of the statement
    /// that replaces it.
    #[must_use]
    pub fn replies(&self, reader: Generation) -> Vec<Announcement> {
        let (first, record) = (self.short_announcement(reader), self.record());
        let replacing = record.replacing(reader).map(|statement| &statement.takeover);
        let others = record
            .statements
            .iter()
            .filter(|it| Some(&it.takeover) == replacing && !first.statements.contains(it));
        let others =
            others.map(|statement| Announcement { statements: vec![statement.clone()], ..first.clone() });
        std::iter::once(first.clone()).chain(others).collect()
    }

    /// Takes the valid statements from an authenticated announcement. Members also share an unfinished takeover.
    pub fn learn(&self, other: &Announcement, is_member: bool) {
        let (own, record, keys) = (self.generation(), self.record(), self.keys());
        let new = other.statements.iter().filter(|it| !record.covers(&it.takeover) && keys.accepts(it));
        let new: Vec<_> = new.cloned().collect();
        self.sightings.lock().generations.insert(other.generation, Instant::now());
        if is_member {
            self.sightings.lock().note_member(other);
        } else {
            self.consider_claim(other);
        }
        self.update(|state| {
            new.into_iter().for_each(|statement| state.record.add(statement));
            if is_member && other.generation == own && other.is_restoring == state.is_restoring {
                state.record.pending = state.record.pending.take().or_else(|| other.pending.clone());
                state.record.awaits_operator |= other.awaits_operator;
            }
        });
    }

    /// Makes the record durable. A node that has never met a restore writes no file.
    pub async fn save(&self) -> std::io::Result<()> {
        let (state, saved) = (self.state.subscribe(), self.saved.clone());
        let record = self.record();
        if saved.try_lock().is_some_and(|saved| is_stored(&saved, &record)) {
            return Ok(());
        }
        let (disk, config) = (self.disk.clone(), self.config.clone());
        let write = move || {
            let mut saved = saved.lock();
            let record = state.borrow().record.clone();
            if !is_stored(&saved, &record) {
                record.write(&*disk, &config.data_directory)?;
                *saved = record;
            }
            Ok(())
        };
        tokio::task::spawn_blocking(write).await?
    }

    /// Applies a change, and then completes or discards the pending takeover if the new state allows it.
    fn update(&self, change: impl FnOnce(&mut FenceState)) {
        let (own, keys, mut has_new_theft) = (self.generation(), self.keys(), false);
        self.state.send_modify(|state| {
            change(state);
            let record = &mut state.record;
            record.generation = record.generation.max(own);
            if record.awaits_operator && record.pending.as_ref().is_some_and(|it| it.generation() < own) {
                record.completed_by = Some(own);
            }
            if let Some(pending) =
                record.pending.take().filter(|it| it.generation() >= own && !record.covers(it))
            {
                let has_taken_over = record.statement_of(pending.generation()).is_some();
                let is_confirmed = state.survey == Survey::Confirmed(pending.generation());
                match has_taken_over || (is_confirmed && !record.awaits_operator) {
                    true => record.add(self.sign(pending)),
                    false => record.pending = Some(pending),
                }
            }
            record.awaits_operator &= state.is_restoring || record.pending.is_some();
            record.is_unopposed |= state.survey == Survey::Clear;
            record.is_unopposed &= record.pending.is_some() && !record.awaits_operator;
            has_new_theft = state.review(keys);
        });
        if has_new_theft {
            // The thief may have announced a generation that no later one could exceed.
            self.sightings.lock().generations.clear();
        }
    }

    fn sign(&self, takeover: Takeover) -> TakeoverStatement {
        tracing::info!(generation = takeover.generation().0, replaces = ?takeover.replaces, "signing a takeover statement");
        takeover.sign(self.keyring.current().checkpoint_key(), self.config.cluster)
    }
}

fn is_stored(saved: &HistoryRecord, record: &HistoryRecord) -> bool {
    let is_trivial = |it: &HistoryRecord| {
        *it == HistoryRecord { generation: it.generation.min(Generation::FIRST), ..HistoryRecord::default() }
    };
    saved == record || is_trivial(saved) && is_trivial(record)
}
