//! The one way into the log.
//!
//! ```text
//!   batch ─▶ propose ─┬─ this node leads ───▶ stamp ─▶ raft ─▶ committed and applied ─▶ outcomes
//!                     └─ another node leads ─▶ peers' wire ─▶ its propose_here ───────────▲
//! ```
//!
//! A batch that was perhaps proposed may be proposed again: its [`BatchId`] makes the projector drop the second one and
//! answer from what it kept. So the proposer tries again during a change of leader, until the time for a proposal is
//! over.
//!
//! Invariants:
//! - Only a leader that applied the first entry of its term stamps, and its entry is dropped if it leads no more.
//! - Only a node whose clock a majority agrees with stamps (protocol.md rule 10).
//! - No event is committed before its level is in force, whatever proposed it: older members would halt at it.
//! - `Unavailable` means that the batch was certainly not proposed, `Unknown` that it may have been.
//! - Batches of one numbering are proposed one after the other, since the projector takes a lower number for a
//!   repetition.

use crate::clock_guard::ClockGuard;
use crate::entropy::Entropy;
pub use crate::peers::ProposeError;
use crate::peers::message::ForwardedBatch;
use crate::peers::{PeerAddress, PeerError, PeerReply, PeerRequest, PeerTransport};
use crate::raft::MusterRaft;
use crate::raft::leadership::Leadership;
use crate::raft_types::{Payload, TypeConfig};
use crate::shared_projector::SharedProjector;
use crate::telemetry::trace::traceparent_of;
use bytes::Bytes;
use events::batch::{self, Batch, BatchId};
use events::ids::NodeId;
use events::vocabulary::Event;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;
use projector::outcome::Outcomes;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;
use tracing::{Instrument, Span};

/// Changes of operators that one node has in flight. The projector remembers the lanes of three processes.
const LANES: usize = 128;
/// Before this level the projector remembers too few lanes.
const LEVEL_OF_LANES: u16 = 11;

/// What a proposer needs.
pub struct ProposerDeps {
    pub node: NodeId,
    pub raft: MusterRaft,
    pub projector: SharedProjector,
    pub transport: Arc<dyn PeerTransport>,
    pub clock_guard: Arc<ClockGuard>,
    /// A proposal is given up after this time.
    pub within: Duration,
    /// One attempt at a leader that does not answer is given up after this time.
    pub attempt_within: Duration,
}

/// A handle for proposing; clones share it.
#[derive(Clone)]
pub struct Proposer(Arc<Inner>);

struct Inner {
    deps: ProposerDeps,
    /// The last batch of [`Proposer::propose_events`]. Held while one is under way.
    in_turn: tokio::sync::Mutex<BatchId>,
    /// The last batch of each lane of [`Proposer::propose_alongside`], likewise.
    lanes: Vec<tokio::sync::Mutex<BatchId>>,
    free_lanes: Semaphore,
}

impl Proposer {
    pub fn new(deps: ProposerDeps, entropy: &dyn Entropy) -> Self {
        let boot = entropy.number();
        let lane = |number: usize| {
            tokio::sync::Mutex::new(BatchId {
                node: deps.node,
                boot: boot.wrapping_add(number as u64),
                counter: 0,
            })
        };
        let (in_turn, lanes) = (lane(0), (1..=LANES).map(lane).collect());
        Proposer(Arc::new(Inner { deps, in_turn, lanes, free_lanes: Semaphore::new(LANES) }))
    }

    /// Commits events of this node itself in one batch, such as those that a leader must propose. Only one such batch is in
    /// flight at a time.
    pub async fn propose_events(&self, events: &[Event]) -> Result<Outcomes, ProposeError> {
        self.propose_in_turn(|| Ok(events.to_vec())).await
    }

    /// As [`Proposer::propose_events`], but the events are made when the earlier batches are done, so that they
    /// describe the state at the time of their own proposal.
    pub async fn propose_in_turn<E: From<ProposeError>>(
        &self,
        make: impl FnOnce() -> Result<Vec<Event>, E>,
    ) -> Result<Outcomes, E> {
        let mut last = self.wait_for(self.0.in_turn.lock()).await?;
        Ok(self.propose_after(&mut last, &make()?).await?)
    }

    /// As [`Proposer::propose_events`], for the changes of operators: many are in flight, in any order.
    pub async fn propose_alongside(&self, events: &[Event]) -> Result<Outcomes, ProposeError> {
        if !self.0.deps.projector.read(|fold| fold.has_level(LEVEL_OF_LANES)) {
            return self.propose_events(events).await;
        }
        let _one_is_free = self.wait_for(self.0.free_lanes.acquire()).await?;
        // The first free lane, so that a change that was given up cannot be applied after the next one of a quiet node.
        match self.0.lanes.iter().find_map(|lane| lane.try_lock().ok()) {
            Some(mut last) => self.propose_after(&mut last, events).await,
            // Others took the lanes ahead while those behind became free.
            None => self.propose_events(events).await,
        }
    }

    async fn wait_for<T>(&self, lane: impl Future<Output = T>) -> Result<T, ProposeError> {
        tokio::time::timeout(self.0.deps.within, lane).await.map_err(|_| ProposeError::Unavailable {
            why: "earlier proposals from this node are still waiting for a quorum".to_owned(),
        })
    }

    async fn propose_after(&self, last: &mut BatchId, events: &[Event]) -> Result<Outcomes, ProposeError> {
        last.counter += 1;
        let malformed = |why: String| ProposeError::Malformed { why };
        let mut batch = Batch::new(*last);
        events.iter().try_for_each(|event| batch.push(event)).map_err(|e| malformed(e.to_string()))?;
        let bytes = batch.encode().map_err(|e| malformed(e.to_string()))?;
        let outcomes = self.propose(bytes).await?;
        // The batch was applied before, and its first answer is lost. It may have been a refusal, so the caller must
        // look at the state or ask again.
        if outcomes.duplicate {
            let why = "it was committed, but the original response was lost".to_owned();
            return Err(ProposeError::Unknown { why });
        }
        Ok(outcomes)
    }

    /// Gets a batch (the bytes of `Batch::encode`) committed, wherever the leader is. Every outcome is as this
    /// batch's own apply, or its first apply, gave it.
    pub async fn propose(&self, batch: Vec<u8>) -> Result<Outcomes, ProposeError> {
        let batch = Bytes::from(batch);
        let deadline = Instant::now() + self.0.deps.within;
        let mut perhaps_proposed = None;
        loop {
            let error = match self.attempt(batch.clone(), deadline).await {
                Ok(outcomes) => return decode(&outcomes),
                Err(error) => error,
            };
            match &error {
                ProposeError::Malformed { .. } => return Err(error),
                ProposeError::Unknown { .. } => perhaps_proposed = Some(error.clone()),
                ProposeError::NotLeader | ProposeError::Unavailable { .. } => {}
            }
            if Instant::now() >= deadline || self.has_stopped() {
                return Err(perhaps_proposed.unwrap_or(match error {
                    ProposeError::NotLeader => ProposeError::Unavailable { why: "no leader".to_owned() },
                    other => other,
                }));
            }
            self.await_change(deadline).await;
        }
    }

    /// Stamps and proposes as leader; for batches of this node and those that peers forward. Returns the encoded
    /// outcomes.
    pub async fn propose_here(&self, batch: Bytes) -> Result<Bytes, ProposeError> {
        let deps = &self.0.deps;
        let within = deps.within;
        match tokio::time::timeout(within, self.stamp_and_write(&batch)).await {
            Ok(result) => result,
            Err(_) => {
                Err(ProposeError::Unknown { why: format!("no response within {} ms", within.as_millis()) })
            }
        }
    }

    async fn attempt(&self, batch: Bytes, deadline: Instant) -> Result<Bytes, ProposeError> {
        match Leadership::now(&self.0.deps.raft) {
            Leadership::Here { .. } | Leadership::HereSoon => {
                match tokio::time::timeout_at(deadline, self.propose_here(batch)).await {
                    Ok(result) => result,
                    Err(_) => Err(ProposeError::Unknown { why: "timed out waiting for a quorum".to_owned() }),
                }
            }
            Leadership::Elsewhere(leader) => self.forward(&leader, batch, deadline).await,
            Leadership::Nobody => Err(ProposeError::Unavailable { why: "no leader".to_owned() }),
        }
    }

    async fn forward(
        &self,
        leader: &PeerAddress,
        batch: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, ProposeError> {
        let deps = &self.0.deps;
        let within = deadline.saturating_duration_since(Instant::now()).min(deps.attempt_within);
        let request = ForwardedBatch { batch, trace: traceparent_of(&tracing::Span::current()) };
        let call = deps.transport.call(leader, PeerRequest::Forward(request), within);
        let answer = tokio::select! {
            answer = call => answer,
            // A leader that was cut off would be waited for until the time for this attempt is over. One that handed over may
            // still answer.
            () = self.another_leads_for(deps.attempt_within / 5, leader.node) => {
                return Err(ProposeError::Unknown { why: "another node is now the leader".to_owned() });
            }
        };
        match answer {
            Ok(PeerReply::Forward(result)) => result,
            Ok(PeerReply::Stopped(why) | PeerReply::Refused(why)) => Err(ProposeError::Unknown { why }),
            Ok(_) => {
                Err(ProposeError::Unknown { why: "the leader's reply has an unexpected type".to_owned() })
            }
            Err(error @ PeerError::Refused { .. }) => {
                Err(ProposeError::Unavailable { why: error.to_string() })
            }
            Err(error) => Err(ProposeError::Unknown { why: error.to_string() }),
        }
    }

    /// A batch with a trace continues it: span `commit` lasts from the stamp until the entry is applied, span `apply`
    /// is in the projector.
    async fn stamp_and_write(&self, batch: &[u8]) -> Result<Bytes, ProposeError> {
        if traceparent_of(&Span::current()).is_none() {
            return self.stamp_and_write_plain(batch).await;
        }
        let span = tracing::info_span!("commit", bytes = batch.len());
        let _traced = batch::access(batch)
            .ok()
            .map(|found| self.0.deps.projector.traced().follow(found.batch_id(), span.clone()));
        self.stamp_and_write_plain(batch).instrument(span).await
    }

    async fn stamp_and_write_plain(&self, batch: &[u8]) -> Result<Bytes, ProposeError> {
        let deps = &self.0.deps;
        // An event that the projector cannot read must not be committed: it would halt every node, again at each start.
        let level = batch::validate(batch).map_err(|e| ProposeError::Malformed { why: e.to_string() })?;
        let Leadership::Here { leader } = Leadership::now(&deps.raft) else {
            return Err(ProposeError::NotLeader);
        };
        if !deps.projector.read(|fold| fold.has_level(level)) {
            let why = format!(
                "an event requires feature level {level}, which not every member is known to support"
            );
            return Err(ProposeError::Unavailable { why });
        }
        deps.clock_guard.judged().await;
        let stamp = deps.clock_guard.stamp(deps.projector.read(|fold| fold.stamp()));
        let stamp = stamp.map_err(|e| ProposeError::Unavailable { why: e.to_string() })?;
        let payload = Payload(Bytes::from(batch::stamped(stamp, batch)));
        let (responder, answer) = ProgressResponder::<TypeConfig, _>::complete_only();
        let stopped = |why: String| ProposeError::Unknown { why };
        let write = deps.raft.write(payload).responder(responder).with_leader(leader);
        write.await.map_err(|e| stopped(e.to_string()))?;
        match answer.await {
            Ok(Ok(written)) => Ok(written.data.0),
            Ok(Err(ClientWriteError::ForwardToLeader(_))) => Err(ProposeError::NotLeader),
            Ok(Err(ClientWriteError::LogEntryDiscarded(_))) => {
                Err(stopped("the leader changed while the request was in progress".to_owned()))
            }
            Ok(Err(error)) => Err(ProposeError::Unavailable { why: error.to_string() }),
            Err(_) => Err(stopped("Raft has stopped on this node".to_owned())),
        }
    }

    /// Resolves `time` after another node began to lead.
    async fn another_leads_for(&self, time: Duration, before: NodeId) {
        let mut metrics = self.0.deps.raft.server_metrics();
        let is_another = |now: Option<NodeId>| now.is_some_and(|now| now != before);
        while !is_another(metrics.borrow_and_update().current_leader) {
            if metrics.changed().await.is_err() {
                // Raft ended, so the call ends by itself.
                return std::future::pending().await;
            }
        }
        tokio::time::sleep(time).await;
    }

    fn has_stopped(&self) -> bool {
        self.0.deps.raft.metrics().borrow_watched().running_state.is_err()
    }

    /// Waits a little, or less if the leadership becomes clear meanwhile.
    async fn await_change(&self, deadline: Instant) {
        let pause = self.0.deps.attempt_within / 20;
        let pause = deadline.saturating_duration_since(Instant::now()).min(pause);
        let mut metrics = self.0.deps.raft.server_metrics();
        let _ = tokio::time::timeout(pause, metrics.changed()).await;
    }
}

fn decode(outcomes: &[u8]) -> Result<Outcomes, ProposeError> {
    postcard::from_bytes(outcomes).map_err(|e| ProposeError::Unknown {
        why: format!("committed, but its outcomes are unreadable: {e}"),
    })
}
