//! Decides when a batch is proposed, and in which lane. A lane is a slot for one proposal in flight.
//!
//! If nothing is in flight, a free lane proposes the pending batch. Otherwise it waits until the batch is large enough
//! or some time has passed since the last proposal, since a small batch costs the cluster as much as a large one. On a
//! LAN, batches therefore follow one another and grow with the load. With high latency, no heartbeat waits for another
//! batch's round trip, and the lanes propose at even intervals, so that one is always about to become free.
//!
//! A batch of only routine heartbeats also waits until their latency budget has passed since the last proposal.
//! Terminals send on their own schedules, so nearly every heartbeat would otherwise become a separate log entry.
//!
//! Invariants: a lane has one proposal in flight at a time, and numbers its batches sequentially under its own boot
//! number, so that the projector recognizes duplicates; a proposal with an unknown outcome gets no reply, never a
//! failure.

use super::batcher::{BatchResult, Inner, LogAccess, Settle};
use super::queue::TakenBatch;
use crate::proposer::ProposeError;
use crate::supervisor::propagate_panic;
use events::batch::BatchId;
use events::ids::NodeId;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use tracing::Instrument;

/// The maximum number of proposals that one node has in flight. The projector tracks each lane as a separate boot of
/// the node.
pub const LANES: usize = 4;
/// The maximum number of batches that are in flight or being answered.
const UNDER_WAY_MAX: usize = 2 * LANES;
/// A batch with at least this many heartbeats is proposed even while others are in flight.
pub(super) const LARGE_BATCH_ROWS: usize = 1024;
/// The equivalent threshold for events, which are larger and more expensive than heartbeats.
pub(super) const LARGE_BATCH_EVENTS: usize = 64;
/// The minimum time between a small batch and the previous one, while that one is in flight.
pub(super) const APART_IN_FLIGHT: Duration = Duration::from_millis(20);
/// The upper limit of that time, which grows with latency. It is capped because a proposal that waited for an election
/// does not predict the next one.
const APART_IN_FLIGHT_MAX: Duration = Duration::from_millis(75);
/// The least time between batches that are not large: under load, a half-full batch costs as much as a full one.
pub(super) const APART: Duration = Duration::from_millis(5);

/// The longest that a routine heartbeat waits for others: a tenth of the time after which agents repeat it by default.
const BUDGET_MAX: Duration = Duration::from_millis(500);

/// A slot that proposes one batch at a time.
pub(super) struct Lane {
    boot: u64,
    counter: u64,
}

impl Lane {
    pub fn new(boot: u64) -> Self {
        Lane { boot, counter: 0 }
    }

    pub fn next(&mut self, node: NodeId) -> BatchId {
        self.counter += 1;
        BatchId { node, boot: self.boot, counter: self.counter }
    }
}

/// A lane whose proposal ended, and how long that took.
type FreedLane = (Lane, Duration);

/// What the batcher and each of its proposals share.
struct Work<S: Settle> {
    inner: Arc<Inner<S>>,
    log: LogAccess,
    settle: Arc<S>,
}

/// When the next batch is proposed.
enum Due {
    Now,
    /// At this time, unless a lane becomes free or the batch becomes large enough first.
    At(Instant),
    /// Nothing waits, or no lane is free.
    Never,
}

/// The task that hands batches to lanes.
pub(super) struct Dispatcher<S: Settle> {
    work: Arc<Work<S>>,
    idle: Vec<Lane>,
    freed: (mpsc::UnboundedSender<FreedLane>, mpsc::UnboundedReceiver<FreedLane>),
    under_way: JoinSet<()>,
    /// When the last batch was proposed.
    proposed_at: Option<Instant>,
    /// The duration of the most recently completed proposal.
    lasted: Duration,
}

impl<S: Settle> Dispatcher<S> {
    pub fn new(inner: Arc<Inner<S>>, log: LogAccess, settle: Arc<S>) -> Self {
        let work = Work { inner, log, settle };
        let idle = work.log.boots.map(Lane::new).into();
        Dispatcher {
            work: Arc::new(work),
            idle,
            freed: mpsc::unbounded_channel(),
            under_way: JoinSet::new(),
            proposed_at: None,
            lasted: Duration::ZERO,
        }
    }

    /// Runs until the batcher was closed and everything that waited is settled.
    pub async fn run(mut self) {
        loop {
            let due_at = match self.due() {
                Due::Now => {
                    self.propose();
                    continue;
                }
                Due::At(at) => Some(at),
                Due::Never => None,
            };
            // Settling may fill the queue again (a resume that lost a race), so the task ends only when both are
            // empty.
            if self.work.inner.closed.load(Ordering::Acquire)
                && self.under_way.is_empty()
                && self.work.inner.queue.lock().is_empty()
            {
                return;
            }
            tokio::select! {
                Some(freed) = self.freed.1.recv() => self.take_back(freed),
                Some(joined) = self.under_way.join_next() => propagate_panic(joined),
                () = self.work.inner.filled.notified() => {}
                () = sleep_until(due_at.unwrap_or_else(Instant::now)), if due_at.is_some() => {}
            }
        }
    }

    fn take_back(&mut self, (lane, lasted): FreedLane) {
        self.idle.push(lane);
        self.lasted = lasted;
    }

    fn due(&mut self) -> Due {
        while let Ok(freed) = self.freed.1.try_recv() {
            self.take_back(freed);
        }
        while let Some(joined) = self.under_way.try_join_next() {
            propagate_panic(joined);
        }
        let queue = self.work.inner.queue.lock();
        let ((rows, events), budget) = (queue.waiting(), queue.budget());
        drop(queue);
        if rows + events == 0 || self.idle.is_empty() || self.under_way.len() >= UNDER_WAY_MAX {
            return Due::Never;
        }
        let is_enough = rows >= LARGE_BATCH_ROWS || events >= LARGE_BATCH_EVENTS;
        let is_last = self.work.inner.closed.load(Ordering::Acquire);
        let apart = match self.idle.len() {
            LANES => APART,
            _ => (self.lasted / LANES as u32).clamp(APART_IN_FLIGHT, APART_IN_FLIGHT_MAX),
        };
        match self
            .proposed_at
            .map(|at| at + apart.max(budget.min(BUDGET_MAX)))
            .filter(|due| *due > Instant::now())
        {
            Some(due) if !is_enough && !is_last => Due::At(due),
            _ => Due::Now,
        }
    }

    fn propose(&mut self) {
        let Some(mut lane) = self.idle.pop() else { return };
        let began = Instant::now();
        self.proposed_at = Some(began);
        let taken = self.work.inner.queue.lock().take(lane.next(self.work.log.node));
        let (work, freed) = (Arc::clone(&self.work), self.freed.0.clone());
        self.under_way.spawn(async move {
            let decided = work.decide(taken).await;
            let _ = freed.send((lane, began.elapsed()));
            work.settle.settle(decided).await;
        });
    }
}

impl<S: Settle> Work<S> {
    async fn decide(&self, taken: TakenBatch<S::Row, S::Event>) -> BatchResult<S::Row, S::Event> {
        let TakenBatch { batch, contents, rows, events } = taken;
        let begun_millis = self.log.clock.monotonic_millis();
        let result = match batch.encode() {
            Ok(bytes) => {
                self.inner.proposed.fetch_add(1, Ordering::Relaxed);
                let span = self.settle.span(&rows, &events);
                self.log.propose.propose(bytes).instrument(span).await
            }
            Err(error) => Err(ProposeError::Malformed { why: error.to_string() }),
        };
        let joined = self.inner.note_end(contents, begun_millis, &result);
        BatchResult { result, rows, joined, events }
    }
}
