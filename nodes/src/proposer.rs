//! Proposes batches to Raft. This is the only path into the log.
//!
//! ```text
//!   batch ─▶ propose ─┬─ this node leads ───▶ timestamp ─▶ Raft ─▶ committed and applied ─▶ outcomes
//!                     └─ another node leads ─▶ peer transport ─▶ its propose_here ────────────▲
//! ```
//!
//! Proposing a batch is idempotent: the projector recognizes a duplicate by its [`BatchId`], and answers from the
//! outcomes it retained. The proposer therefore retries across a leader change, until the proposal times out.
//!
//! Invariants:
//! - A leader timestamps only after applying the first entry of its term, and its entry is dropped if it loses
//!   leadership.
//! - Only a node whose clock agrees with a majority timestamps entries (protocol.md rule 10).
//! - No event is committed before its feature level is active, whatever proposed it, because older members would halt
//!   on it. Once no member proposes a retired kind of event, none is committed.
//! - While the fence is closed, only the start of a generation is proposed.
//! - A batch with an [`Authorization`] is authorized again before it goes to another leader, or into another term of this
//!   node. A deposed leader's own entry can be committed only ahead of everything that its successor writes.
//! - `Unavailable` means that the batch was certainly not proposed, `Unknown` that it may have been.
//! - Batches in one sequence are proposed one at a time, since the projector treats a lower number as a duplicate.

use crate::clock_guard::ClockGuard;
use crate::fence::{Closed, Fence};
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
use events::limits::LOG_PAUSE_MILLIS;
use events::vocabulary::Event;
use futures::future::BoxFuture;
use openraft::async_runtime::watch::WatchReceiver;
use openraft::errors::ClientWriteError;
use openraft::impls::ProgressResponder;
use platform::entropy::Entropy;
use projector::Projector;
use projector::outcome::Outcomes;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::Instant;
use tracing::{Instrument, Span};

/// The number of operator writes that one node can have in flight, each in its own batch sequence (lane). The projector
/// remembers the lanes of three processes.
const LANES: usize = 128;

/// The proposer's dependencies.
pub struct ProposerDeps {
    pub node: NodeId,
    pub raft: MusterRaft,
    pub projector: SharedProjector,
    pub transport: Arc<dyn PeerTransport>,
    pub clock_guard: Arc<ClockGuard>,
    pub fence: Arc<Fence>,
    /// The timeout of a proposal.
    pub within: Duration,
    /// The timeout of one attempt to reach the leader.
    pub attempt_within: Duration,
}

/// A handle for proposing; clones share it.
#[derive(Clone)]
pub struct Proposer(Arc<Inner>, Option<mpsc::UnboundedSender<SimulatedProposal>>);

/// A batch for the log of a simulation, and the channel for its outcomes.
pub struct SimulatedProposal {
    pub batch: Vec<u8>,
    pub reply: oneshot::Sender<Result<Outcomes, ProposeError>>,
}

/// The permission for a write, which lasts until the leadership changes.
pub(crate) struct Authorization<'a, E> {
    pub(crate) leadership: Leadership,
    /// Authorizes the write against current state, and returns the leadership under which that is valid.
    pub(crate) renew: Box<dyn Fn() -> BoxFuture<'a, Result<Leadership, E>> + Send + 'a>,
}

struct Inner {
    deps: ProposerDeps,
    /// The last batch of [`Proposer::propose_events`]. Locked while a batch is in flight.
    in_turn: tokio::sync::Mutex<BatchId>,
    /// The last batch of each lane of [`Proposer::propose_alongside`]. Each is locked while its batch is in flight.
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
        Proposer(Arc::new(Inner { deps, in_turn, lanes, free_lanes: Semaphore::new(LANES) }), None)
    }

    /// A handle that sends its batches to a simulation instead of Raft, so that the real API can write in virtual time.
    #[must_use]
    pub fn for_simulation(&self, log: mpsc::UnboundedSender<SimulatedProposal>) -> Self {
        Proposer(self.0.clone(), Some(log))
    }

    pub(crate) fn is_simulated(&self) -> bool {
        self.1.is_some()
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.0.deps.within
    }

    #[must_use]
    pub fn fence(&self) -> &Arc<Fence> {
        &self.0.deps.fence
    }

    fn blocking_fence(&self, batch: &[u8]) -> Option<Closed> {
        let closed = self.fence().closed()?;
        let may_pass = |event| match event {
            Ok(Event::ClusterCreated(_)) => true,
            Ok(Event::ChangesRepeated(_) | Event::LevelRaised(_)) => self.fence().is_restoring(),
            _ => false,
        };
        (!batch::access(batch).is_ok_and(|batch| batch.decode_events().any(may_pass))).then_some(closed)
    }

    /// Commits events of this node itself in one batch, such as those that a leader must propose. Only one such batch is in
    /// flight at a time.
    pub async fn propose_events(&self, events: &[Event]) -> Result<Outcomes, ProposeError> {
        self.propose_in_turn(|| Ok(events.to_vec())).await
    }

    /// Like [`Proposer::propose_events`], but builds the events only after the earlier batches complete, so that they
    /// reflect the state at the time of their own proposal.
    pub async fn propose_in_turn<E: From<ProposeError>>(
        &self,
        make: impl FnOnce() -> Result<Vec<Event>, E>,
    ) -> Result<Outcomes, E> {
        let mut last = self.wait_for(self.0.in_turn.lock()).await?;
        let events = make()?;
        Ok(self.propose_after::<ProposeError>(&mut last, &events, None).await?)
    }

    /// Like [`Proposer::propose_events`], for operator writes: many can be in flight, and commit in any order.
    pub async fn propose_alongside(&self, events: &[Event]) -> Result<Outcomes, ProposeError> {
        self.propose_authorized(events, None).await
    }

    /// Like [`Proposer::propose_alongside`], but gives up once the authorization cannot be renewed.
    pub(crate) async fn propose_authorized<E: From<ProposeError>>(
        &self,
        events: &[Event],
        authorization: Option<Authorization<'_, E>>,
    ) -> Result<Outcomes, E> {
        let _one_is_free = self.wait_for(self.0.free_lanes.acquire()).await?;
        // Use the first free lane, so that on an idle node a write that timed out cannot be applied after the next
        // one. The scan finds none if other writes take the later lanes while earlier ones become free.
        if let Some(mut last) = self.0.lanes.iter().find_map(|lane| lane.try_lock().ok()) {
            return self.propose_after(&mut last, events, authorization).await;
        }
        let mut last = self.wait_for(self.0.in_turn.lock()).await?;
        self.propose_after(&mut last, events, authorization).await
    }

    async fn wait_for<T>(&self, lane: impl Future<Output = T>) -> Result<T, ProposeError> {
        tokio::time::timeout(self.0.deps.within, lane).await.map_err(|_| ProposeError::Unavailable {
            why: "earlier proposals from this node are still waiting for a quorum".to_owned(),
        })
    }

    async fn propose_after<E: From<ProposeError>>(
        &self,
        last: &mut BatchId,
        events: &[Event],
        authorization: Option<Authorization<'_, E>>,
    ) -> Result<Outcomes, E> {
        last.counter += 1;
        let malformed = |why: String| ProposeError::Malformed { why };
        let mut batch = Batch::new(*last);
        events.iter().try_for_each(|event| batch.push(event)).map_err(|e| malformed(e.to_string()))?;
        let bytes = batch.encode().map_err(|e| malformed(e.to_string()))?;
        let outcomes = self.commit(bytes, authorization).await?;
        // The batch was already applied, and its original outcome is lost. It may have been declined, so the caller
        // must check the state or retry.
        if outcomes.duplicate {
            let why = "it was committed, but the original response was lost".to_owned();
            return Err(ProposeError::Unknown { why }.into());
        }
        Ok(outcomes)
    }

    /// Commits a batch (the bytes of `Batch::encode`), wherever the leader is. Returns the outcomes from the first time
    /// that the batch was applied.
    pub async fn propose(&self, batch: Vec<u8>) -> Result<Outcomes, ProposeError> {
        self.commit(batch, None).await
    }

    async fn commit<E: From<ProposeError>>(
        &self,
        batch: Vec<u8>,
        mut authorization: Option<Authorization<'_, E>>,
    ) -> Result<Outcomes, E> {
        if let Some(log) = &self.1 {
            let (reply, outcomes) = oneshot::channel();
            let _ended = log.send(SimulatedProposal { batch, reply });
            return Ok(outcomes.await.unwrap_or(Err(ProposeError::NotLeader))?);
        }
        let batch = Bytes::from(batch);
        let deadline = Instant::now() + self.0.deps.within;
        let mut perhaps_proposed: Option<ProposeError> = None;
        self.fence().listened().await;
        loop {
            // A restore ends by itself, so the batch waits for that as it does for an election.
            if let Some(why) = self.blocking_fence(&batch).filter(|why| *why != Closed::Restoring) {
                return Err(perhaps_proposed
                    .unwrap_or(ProposeError::Unavailable { why: why.to_string() })
                    .into());
            }
            let leadership = Leadership::now(&self.0.deps.raft);
            if let Some(authorization) = &mut authorization
                && leadership != Leadership::Nobody
                && leadership != authorization.leadership
            {
                let why = "the leader changed, and this node has not caught up".to_owned();
                let renewed = tokio::time::timeout_at(deadline, (authorization.renew)()).await;
                match renewed.unwrap_or_else(|_| Err(ProposeError::Unavailable { why }.into())) {
                    Ok(leadership) => authorization.leadership = leadership,
                    Err(refusal) => return Err(perhaps_proposed.map_or(refusal, E::from)),
                }
                continue;
            }
            let error = match self.attempt(leadership, batch.clone(), deadline).await {
                Ok(outcomes) => return Ok(decode(&outcomes)?),
                Err(error) => error,
            };
            match &error {
                ProposeError::Malformed { .. } => return Err(error.into()),
                ProposeError::Unknown { .. } => perhaps_proposed = Some(error.clone()),
                ProposeError::NotLeader | ProposeError::Unavailable { .. } => {}
            }
            if Instant::now() >= deadline || self.has_stopped() {
                return Err(perhaps_proposed
                    .unwrap_or(match error {
                        ProposeError::NotLeader => ProposeError::Unavailable { why: "no leader".to_owned() },
                        other => other,
                    })
                    .into());
            }
            self.await_change(deadline).await;
        }
    }

    /// Timestamps and proposes a batch as the leader, whether it is local or forwarded by a peer. Returns the encoded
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

    async fn attempt(
        &self,
        leadership: Leadership,
        batch: Bytes,
        deadline: Instant,
    ) -> Result<Bytes, ProposeError> {
        match leadership {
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
            // Otherwise this would wait for a partitioned leader until the attempt times out. A leader that transferred
            // leadership may still respond.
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

    /// Continues the batch's trace, if any. The `commit` span lasts from timestamping until the entry is applied, and
    /// the projector adds the `apply` span.
    async fn stamp_and_write(&self, batch: &[u8]) -> Result<Bytes, ProposeError> {
        if traceparent_of(&Span::current()).is_none() {
            return self.stamp_and_write_plain(batch).await;
        }
        let span = tracing::info_span!("commit", bytes = batch.len(), outcome = tracing::field::Empty);
        let _traced = batch::access(batch)
            .ok()
            .map(|found| self.0.deps.projector.traced().follow(found.batch_id(), span.clone()));
        let result = self.stamp_and_write_plain(batch).instrument(span.clone()).await;
        span.record("outcome", result.as_ref().map_or_else(ToString::to_string, |_| "committed".to_owned()));
        result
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
        if let Some(name) = deps.projector.read(|projector| retired_event(projector, batch)) {
            return Err(ProposeError::Malformed {
                why: format!("the event `{name}` is only replayed from old logs"),
            });
        }
        deps.clock_guard.judged().await;
        if let Some(why) = self.blocking_fence(batch) {
            return Err(ProposeError::Unavailable { why: why.to_string() });
        }
        let log_time = deps.projector.read(|fold| fold.stamp());
        // A gap in the log marks the recovery point, and a clock that is behind would leave none.
        let needs_gap = self.fence().is_restoring() && log_time > deps.clock_guard.now();
        let stamp =
            deps.clock_guard.stamp(log_time.plus_millis(if needs_gap { LOG_PAUSE_MILLIS } else { 0 }));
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

    /// Resolves `time` after another node becomes the leader.
    async fn another_leads_for(&self, time: Duration, before: NodeId) {
        let mut metrics = self.0.deps.raft.server_metrics();
        let is_another = |now: Option<NodeId>| now.is_some_and(|now| now != before);
        while !is_another(metrics.borrow_and_update().current_leader) {
            if metrics.changed().await.is_err() {
                // Raft has stopped, so the call will end by itself.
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

/// The name of an event in the batch that may no longer enter the log.
fn retired_event(projector: &Projector, batch: &[u8]) -> Option<&'static str> {
    batch::access(batch).ok()?.kinds().filter_map(Event::name_of).find(|name| projector.is_retired(name))
}

fn decode(outcomes: &[u8]) -> Result<Outcomes, ProposeError> {
    postcard::from_bytes(outcomes).map_err(|e| ProposeError::Unknown {
        why: format!("committed, but its outcomes are unreadable: {e}"),
    })
}
