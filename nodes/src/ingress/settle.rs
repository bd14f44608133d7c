//! Turns the outcomes of a batch into replies to the messages that waited for it.
//!
//! ```text
//!   committed ─▶ rows ────▶ verdicts, in one pass; rows that are no longer routine are proposed again as events
//!             └▶ events ──▶ verdicts, grants (encrypted on the P-384 threads), acknowledgements
//!   definitely not proposed ─▶ UNAVAILABLE
//!   outcome unknown ─────────▶ no reply; the senders retry
//! ```

use super::activation::ActivationWaiter;
use super::batcher::{BatchResult, Settle};
use super::context::IngressContext;
use super::in_progress::JoinResult;
use super::inbound_message::InboundMessage;
use super::queue::Priority;
use super::resume::ResumeWaiter;
use super::tamper::ACKNOWLEDGEMENT;
use super::verified_heartbeat::VerifiedHeartbeat;
use crate::bus::Outgoing;
use crate::egress::Sealer;
use crate::egress::verdict::verdict;
use crate::proposer::ProposeError;
use bytes::Bytes;
use events::ids::{LogIndex, Slot};
use events::time::Timestamp;
use events::vocabulary::RejectionSummary;
use events::vocabulary::rejection::RejectionReason;
use futures::FutureExt;
use futures::future::BoxFuture;
use projector::outcome::{HeartbeatOutcome, HeartbeatStatus, Outcome, Outcomes};
use std::collections::BTreeSet;
use std::sync::Arc;
use tracing::Span;

/// Answers are sent in groups of this size, so that the first of a large batch do not wait for the last.
const BURST_MAX: usize = 512;

/// What waits for an event's outcome.
pub(super) enum EventWaiter {
    Heartbeat(Box<VerifiedHeartbeat>),
    Activation(Box<ActivationWaiter>),
    Resume(Box<ResumeWaiter>),
    Tamper(Box<InboundMessage>),
    /// Nothing: this node proposed it by itself.
    Nobody,
    /// A summary of refusals. If it was certainly not proposed, its counts are added to the next one.
    Summary(Box<RejectionSummary>),
}

/// The log index and time that answers contain.
#[derive(Clone, Copy)]
pub(super) struct Moment {
    pub index: LogIndex,
    pub stamp: Timestamp,
}

pub(super) struct Answers {
    pub context: Arc<IngressContext>,
}

impl Settle for Answers {
    type Row = VerifiedHeartbeat;
    type Event = EventWaiter;

    fn settle(&self, decided: BatchResult<VerifiedHeartbeat, EventWaiter>) -> BoxFuture<'_, ()> {
        async move {
            let BatchResult { result, rows, joined, events } = decided;
            match result {
                Ok(outcomes) => self.committed(outcomes, rows, joined, events).await,
                Err(error) => {
                    let rows = rows.into_iter().chain(joined.into_iter().map(|(_, row)| row));
                    let rows = rows.map(|row| EventWaiter::Heartbeat(Box::new(row)));
                    self.not_committed(&error, rows.chain(events)).await;
                }
            }
        }
        .boxed()
    }

    /// A batch carries many messages; its proposal is part of the first trace among them.
    fn span(&self, rows: &[VerifiedHeartbeat], events: &[EventWaiter]) -> Span {
        let received =
            rows.iter().map(|row| &row.received).chain(events.iter().filter_map(EventWaiter::received));
        let mut proposals = received.filter_map(|received| received.trace.as_ref()?.proposal());
        proposals.next().cloned().unwrap_or_else(Span::none)
    }
}

impl Answers {
    async fn committed(
        &self,
        outcomes: Outcomes,
        mut rows: Vec<VerifiedHeartbeat>,
        joined: Vec<(u32, VerifiedHeartbeat)>,
        events: Vec<EventWaiter>,
    ) {
        for (at, again) in joined {
            if let Some(row) = rows.get_mut(at as usize) {
                row.companions.push(again);
            }
        }
        let moment = Moment { index: outcomes.index, stamp: outcomes.stamp };
        let as_events = events.iter().filter_map(EventWaiter::heartbeat);
        let slots = rows.iter().chain(as_events).map(|heartbeat| heartbeat.session.slot);
        let unlicensed = self.context.projector.read(|fold| fold.without_active_license(slots));
        let mut sealing = AnswerPass::new(&self.context, moment, unlicensed);
        for (row, outcome) in rows.into_iter().zip(outcomes.heartbeats.iter()) {
            sealing.heartbeat(row, outcome);
            sealing.hand_on(BURST_MAX).await;
        }
        for (waiter, outcome) in events.into_iter().zip(outcomes.events) {
            sealing.event(waiter, outcome);
            sealing.hand_on(BURST_MAX).await;
        }
        sealing.propose_again();
        sealing.hand_on(1).await;
    }

    async fn not_committed(&self, error: &ProposeError, waiters: impl Iterator<Item = EventWaiter>) {
        match error {
            // They may have been committed, so a refusal could be wrong. Without an answer the senders ask again.
            ProposeError::Unknown { .. } => self.context.counters.unanswered.add(waiters.count()),
            ProposeError::NotLeader | ProposeError::Unavailable { .. } | ProposeError::Malformed { .. } => {
                let refuse = |waiter: EventWaiter| waiter.refuse(&self.context, RejectionReason::Unavailable);
                self.context.outbox.send(waiters.flat_map(refuse).collect()).await;
            }
        }
        match error {
            ProposeError::Malformed { .. } => tracing::error!(%error, "a batch from this node was rejected"),
            ProposeError::NotLeader | ProposeError::Unavailable { .. } | ProposeError::Unknown { .. } => {
                tracing::warn!(%error, "a batch was not committed");
            }
        }
    }
}

/// One pass over the waiters of a batch.
struct AnswerPass<'a> {
    context: &'a Arc<IngressContext>,
    moment: Moment,
    now_millis: u64,
    sealer: Sealer,
    burst: Vec<Outgoing>,
    again: Vec<VerifiedHeartbeat>,
    /// Devices of the batch that have no active license.
    unlicensed: BTreeSet<Slot>,
}

impl<'a> AnswerPass<'a> {
    fn new(context: &'a Arc<IngressContext>, moment: Moment, unlicensed: BTreeSet<Slot>) -> Self {
        let sealer = Sealer::new(Arc::clone(&context.entropy));
        AnswerPass {
            context,
            moment,
            now_millis: context.now_millis(),
            sealer,
            burst: Vec::new(),
            again: Vec::new(),
            unlicensed,
        }
    }

    fn heartbeat(&mut self, mut heartbeat: VerifiedHeartbeat, outcome: &HeartbeatOutcome) {
        if outcome.status == HeartbeatStatus::Again {
            // The heartbeat is proposed once, on behalf of itself and its duplicates.
            return self.again.push(heartbeat);
        }
        for companion in std::mem::take(&mut heartbeat.companions) {
            self.heartbeat(companion, outcome);
        }
        if let Some(mut verdict) = verdict(self.moment.index, self.moment.stamp, outcome) {
            let trailer = self.context.complete(&mut verdict, &heartbeat, &self.unlicensed);
            self.context.counters.verdicts.add(1);
            let waited = self.now_millis.saturating_sub(heartbeat.received.arrived_millis);
            self.context.projector.measures().note_verdict(waited);
            return self.burst.push(heartbeat.answer(&mut self.sealer, &verdict, &trailer));
        }
        // It was new when this node evaluated it, but another node answered it meanwhile. No one is charged for this
        // race.
        if outcome.status == HeartbeatStatus::Replayed {
            let refused = heartbeat.received.refused(RejectionReason::Replayed);
            self.burst.extend(self.context.refuse_unjudged(refused));
        }
    }

    fn event(&mut self, waiter: EventWaiter, outcome: Outcome) {
        match (waiter, outcome) {
            (EventWaiter::Heartbeat(heartbeat), Outcome::Observed(outcome)) => {
                self.heartbeat(*heartbeat, &outcome);
            }
            (EventWaiter::Heartbeat(heartbeat), Outcome::Refused(reason)) => {
                self.refuse(heartbeat.received, reason);
            }
            (EventWaiter::Activation(waiter), outcome) => {
                self.burst.extend(waiter.settle(self.context, self.moment, outcome));
            }
            (EventWaiter::Resume(waiter), outcome) => {
                self.burst.extend(waiter.settle(self.context, self.moment, outcome));
            }
            (EventWaiter::Tamper(received), Outcome::Accepted | Outcome::Duplicate) => {
                self.context.counters.tamper_reports.add(1);
                self.burst.push(Outgoing::to(received.inbox, Bytes::from_static(ACKNOWLEDGEMENT)));
            }
            (EventWaiter::Tamper(received), _) => self.refuse(*received, RejectionReason::NotAuthentic),
            (EventWaiter::Summary(_) | EventWaiter::Nobody, _) => {}
            (EventWaiter::Heartbeat(heartbeat), outcome) => {
                tracing::error!(?outcome, "a heartbeat received the outcome of a different kind of event");
                self.refuse(heartbeat.received, RejectionReason::Unavailable);
            }
        }
    }

    /// Proposes rows that stopped being routine once more, as complete events.
    fn propose_again(&mut self) {
        for mut heartbeat in std::mem::take(&mut self.again) {
            let key = (heartbeat.session.slot, heartbeat.heard.epoch, heartbeat.heard.sequence);
            match self.context.heartbeats_under_way.join(key, ()) {
                JoinResult::First(first, ()) => heartbeat.under_way = Some(first),
                // A heartbeat with the same sequence number but different content is in progress, so the sender must
                // retry.
                JoinResult::Companion | JoinResult::Full(()) => continue,
            }
            let (event, tag) = (heartbeat.event(), heartbeat.received.tag());
            let waiter = EventWaiter::Heartbeat(Box::new(heartbeat));
            let placed = self
                .context
                .batcher
                .fill(self.context.applied(), |queue| queue.event(&event, Priority::High, Some(tag), waiter));
            self.burst.extend(self.context.refuse_unplaced(placed));
        }
    }

    fn refuse(&mut self, received: InboundMessage, reason: RejectionReason) {
        self.burst.extend(self.context.refuse(received.refused(reason)));
    }

    /// Sends the answers once there are `enough`.
    async fn hand_on(&mut self, enough: usize) {
        if self.burst.len() >= enough {
            self.context.outbox.send(std::mem::take(&mut self.burst)).await;
        }
    }
}

impl EventWaiter {
    /// Refuses the waiting message, or adds a summary's counts to the next one.
    pub fn refuse(self, context: &IngressContext, reason: RejectionReason) -> Vec<Outgoing> {
        let received = match self {
            EventWaiter::Summary(summary) => {
                context.rejections.lock().restore(*summary);
                return Vec::new();
            }
            EventWaiter::Nobody => return Vec::new(),
            EventWaiter::Activation(waiter) => return waiter.unavailable(context),
            EventWaiter::Resume(waiter) => return waiter.unavailable(context),
            EventWaiter::Heartbeat(waiter) => {
                let again = waiter.companions.into_iter().map(|companion| companion.received);
                let all = std::iter::once(waiter.received).chain(again);
                return all.filter_map(|received| context.refuse(received.refused(reason))).collect();
            }
            EventWaiter::Tamper(received) => *received,
        };
        context.refuse(received.refused(reason)).into_iter().collect()
    }

    fn heartbeat(&self) -> Option<&VerifiedHeartbeat> {
        match self {
            EventWaiter::Heartbeat(waiter) => Some(waiter),
            _ => None,
        }
    }

    fn received(&self) -> Option<&InboundMessage> {
        match self {
            EventWaiter::Heartbeat(waiter) => Some(&waiter.received),
            EventWaiter::Activation(waiter) => Some(waiter.received()),
            EventWaiter::Resume(waiter) => Some(waiter.received()),
            EventWaiter::Tamper(received) => Some(received),
            EventWaiter::Summary(_) | EventWaiter::Nobody => None,
        }
    }
}
