//! The same ingress without tasks, threads and sleep, for simulation. The caller controls time, order and randomness,
//! so that a seed repeats everything. A node runs [`super::Ingress`].
//!
//! ```text
//!   receive ─▶ intake ─▶ queue ─▶ take_batch ─▶ (whatever the driver's log does) ─▶ settle ─▶ answers
//!                └─▶ run_p384 ─▶ queue, answers
//! ```

use super::batcher::{BatchResult, Settle};
use super::dispatcher::{LANES, Lane};
use super::intake::{Intake, Signals};
use super::pool::Pool;
use super::queue::Contents;
use super::settle::{Answers, EventWaiter};
use super::verified_heartbeat::VerifiedHeartbeat;
use super::{IngressCounters, IngressParts, make_context, window};
use crate::bus::{Bus, MemBus, Message, Outgoing};
use crate::egress::Outbox;
use crate::proposer::ProposeError;
use crate::shared_projector::SharedProjector;
use events::ids::LogIndex;
use futures::FutureExt;
use projector::{ApplyError, Outcomes};
use std::sync::Arc;
use tokio::sync::{mpsc, watch};

/// One node's ingress.
pub struct SteppedIngress {
    intake: Intake,
    answers: Answers,
    bursts: mpsc::Receiver<Vec<Outgoing>>,
    sent: Vec<Outgoing>,
    /// Lanes that have nothing in flight. Each numbers its batches under its own boot number.
    idle: Vec<Lane>,
}

/// A batch that is being committed, with the messages that wait for its outcomes.
pub struct BatchUnderWay {
    pub bytes: Vec<u8>,
    begun_millis: u64,
    contents: Contents,
    rows: Vec<VerifiedHeartbeat>,
    events: Vec<EventWaiter>,
    lane: Lane,
}

impl SteppedIngress {
    #[must_use]
    pub fn new(parts: IngressParts) -> Self {
        let (outbox, bursts) = Outbox::channel();
        let boots: [u64; LANES] = std::array::from_fn(|_| parts.entropy.number());
        let limits = parts.limits.clone();
        let context = make_context(parts, outbox, Pool::without_threads(limits.activations_waiting));
        // The caller passes the messages, so the group is never joined.
        let bus = MemBus::new();
        let signals = Signals {
            serving: watch::channel(false).1,
            health: bus.health(),
            applied: context.projector.applied(),
            stop: watch::channel(false).1,
        };
        let is_member = watch::channel(false).0;
        SteppedIngress {
            intake: Intake::new(Arc::clone(&context), Arc::new(bus), &limits, signals, is_member),
            answers: Answers { context },
            bursts,
            sent: Vec::new(),
            idle: boots.into_iter().map(Lane::new).collect(),
        }
    }

    /// Admits messages that arrive now.
    pub fn receive(&mut self, mut messages: Vec<Message>) {
        let admitted = self.intake.admit(&mut messages).now_or_never();
        debug_assert!(admitted.is_some(), "the outbox has room: it is emptied after each step");
        self.fetch();
    }

    /// Milliseconds until [`SteppedIngress::go_on`] has something to do; none if nobody waits.
    #[must_use]
    pub fn due_in_millis(&self) -> Option<u64> {
        self.intake.due_in_millis()
    }

    /// Admits parked messages that may continue. To be called after each applied entry, and when due.
    pub fn go_on(&mut self) {
        let went_on = self.intake.go_on().now_or_never();
        debug_assert!(went_on.is_some(), "the outbox has room: it is emptied after each step");
        self.fetch();
    }

    /// Runs one waiting P-384 job; false if there is none.
    pub fn run_p384(&mut self) -> bool {
        let done = self.answers.context.pool.run_next();
        self.fetch();
        done
    }

    /// Closes the window of refusals, as a node does every two seconds.
    pub fn close_window(&self) {
        window::close(&self.answers.context);
    }

    /// Takes what waits for the log, if there is anything and a lane is free.
    pub fn take_batch(&mut self) -> Option<BatchUnderWay> {
        let inner = self.answers.context.batcher.inner();
        if inner.queue.lock().is_empty() {
            return None;
        }
        let mut lane = self.idle.pop()?;
        let taken = inner.queue.lock().take(lane.next(self.answers.context.node));
        let begun_millis = self.answers.context.now_millis();
        let (contents, rows, events) = (taken.contents, taken.rows, taken.events);
        match taken.batch.encode() {
            Ok(bytes) => Some(BatchUnderWay { bytes, begun_millis, contents, rows, events, lane }),
            Err(error) => {
                let why = error.to_string();
                let empty = BatchUnderWay { bytes: Vec::new(), begun_millis, contents, rows, events, lane };
                self.settle(empty, Err(ProposeError::Malformed { why }));
                None
            }
        }
    }

    /// Answers the messages that waited for a batch.
    pub fn settle(&mut self, batch: BatchUnderWay, result: Result<Outcomes, ProposeError>) {
        let BatchUnderWay { begun_millis, contents, rows, events, lane, .. } = batch;
        let joined = self.answers.context.batcher.inner().note_end(contents, begun_millis, &result);
        self.idle.push(lane);
        let settled = self.answers.settle(BatchResult { result, rows, joined, events }).now_or_never();
        debug_assert!(settled.is_some(), "the outbox has room: it is emptied after each step");
        self.fetch();
    }

    /// The answers that this node sent since the last call.
    pub fn take_answers(&mut self) -> Vec<Outgoing> {
        std::mem::take(&mut self.sent)
    }

    #[must_use]
    pub fn counters(&self) -> IngressCounters {
        self.answers.context.read_counters()
    }

    fn fetch(&mut self) {
        while let Ok(burst) = self.bursts.try_recv() {
            self.sent.extend(burst);
        }
    }
}

/// Applies one committed entry to a node's projector, as its Raft state machine does.
pub fn apply(fold: &SharedProjector, index: LogIndex, payload: &[u8]) -> Result<Outcomes, ApplyError> {
    let outcomes = fold.apply(index, payload)?;
    fold.publish_applied();
    Ok(outcomes)
}
