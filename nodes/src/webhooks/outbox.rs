//! Sends events to one receiver in order, and works out what a 400 response means.
//!
//! A receiver may return 400 for one event type that it does not know, or for everything because its secret is wrong.
//! An event that gets a 400 therefore waits until the receiver accepts a probe. It is then sent once more, and only a
//! second 400 rejects it permanently.
//!
//! | Probe | When it is tried |
//! |---|---|
//! | a `webhook.test` | always |
//! | the last accepted event, again | if the receiver accepted this type before, or nothing else worked for minutes |
//! | the first waiting event of each other type | if the receiver never accepted this type |

use super::counters::WebhookCounters;
use super::cursors::Cursors;
use super::event::CloudEvent;
use super::receiver::{AttemptResult, Receiver};
use events::ids::{ClusterId, LogIndex};
use events::time::Timestamp;
use platform::clock::Clock;
use platform::entropy::Entropy;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The initial and maximum delays of the exponential backoff.
const RETRY_FIRST: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_mins(5);
/// A receiver that returned 410 is retried after this time.
const GONE_FOR: Duration = Duration::from_hours(24);
/// The maximum number of pending events in memory. Later ones wait in the feed or the log.
const WAITING_MAX: usize = 65_536;
/// The maximum number of events of one type to try when nothing else worked, since the receiver may reject only the
/// first.
const OF_ONE_TYPE_MAX: usize = 8;

/// A receiver, and what is needed to send to it.
#[derive(Clone)]
pub(super) struct Destination {
    pub cluster: ClusterId,
    pub receiver: Arc<Receiver>,
    pub cursors: Arc<Cursors>,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    pub counters: Arc<WebhookCounters>,
}

struct Outgoing {
    id: String,
    kind: &'static str,
    /// Builds the event for each attempt, because a customer may be erased while it waits.
    build: Box<dyn Fn() -> CloudEvent + Send + Sync>,
    happened: Timestamp,
    /// The cursor from which the next leader would resume while this event is pending.
    after: LogIndex,
}

pub(super) struct Outbox {
    to: Destination,
    /// All events of the entries up to this one were given to [`Outbox::send`].
    read: LogIndex,
    /// Pending events, oldest first. The receiver has accepted no later event.
    waiting: VecDeque<Arc<Outgoing>>,
    /// For each type, whether the receiver ever accepted one. False if it only rejected them while accepting other
    /// types.
    takes: BTreeMap<&'static str, bool>,
    last_taken: Option<Arc<Outgoing>>,
    pause: Duration,
    /// When the waiting events are tried again.
    due: Instant,
}

impl Outbox {
    pub(super) fn new(to: Destination, read: LogIndex) -> Self {
        *to.counters.oldest_waiting.lock() = None;
        let (waiting, takes) = (VecDeque::new(), BTreeMap::new());
        Outbox { to, read, waiting, takes, last_taken: None, pause: RETRY_FIRST, due: Instant::now() }
    }

    pub(super) fn read(&self) -> LogIndex {
        self.read
    }

    /// Records that all events up to this entry were passed to [`Outbox::send`].
    pub(super) fn came_to(&mut self, index: LogIndex) {
        self.read = index;
        self.store_cursor();
    }

    fn store_cursor(&self) {
        let cursor = self.waiting.front().map_or(self.read, |event| event.after);
        self.to.cursors.delivered(self.to.counters.name(), cursor);
    }

    fn publish_oldest(&self) {
        *self.to.counters.oldest_waiting.lock() = self.waiting.front().map(|event| event.happened);
    }

    /// When [`Outbox::retry`] has work; none if nothing waits.
    pub(super) fn due(&self) -> Option<Instant> {
        self.waiting.front().map(|_| self.due)
    }

    /// Returns once the event is accepted, rejected, or queued after a 400.
    pub(super) async fn send(&mut self, event: &CloudEvent) {
        let event = event.clone();
        self.send_current(move || event.clone()).await;
    }

    /// Like [`Outbox::send`], for an event whose data depends on the present state.
    pub(super) async fn send_current(&mut self, build: impl Fn() -> CloudEvent + Send + Sync + 'static) {
        let event = self.outgoing(build);
        let is_other_type = self.waiting.iter().rev().all(|waiting| waiting.kind != event.kind);
        self.waiting.push_back(Arc::new(event));
        self.publish_oldest();
        if is_other_type {
            self.try_waiting().await;
        }
        while self.waiting.len() >= WAITING_MAX {
            tokio::time::sleep_until(self.due).await;
            self.retry().await;
        }
    }

    /// Tries the waiting events again, if that is due.
    pub(super) async fn retry(&mut self) {
        if self.due().is_some_and(|due| due <= Instant::now()) {
            self.pause = (2 * self.pause).min(RETRY_MAX);
            self.try_waiting().await;
        }
    }

    fn outgoing(&self, build: impl Fn() -> CloudEvent + Send + Sync + 'static) -> Outgoing {
        let CloudEvent { id, kind, at, .. } = build();
        Outgoing { id, kind, build: Box::new(build), happened: at, after: self.read }
    }

    async fn try_waiting(&mut self) {
        // Events that got a 400 in this pass, by type.
        let (mut at, mut doubted) = (0, BTreeMap::<&str, usize>::new());
        while let Some(event) = self.waiting.get(at).cloned() {
            let is_last_resort = self.pause == RETRY_MAX;
            let tries = if is_last_resort { OF_ONE_TYPE_MAX } else { 1 };
            if doubted.get(event.kind).is_some_and(|count| *count >= tries) {
                at += 1;
                continue;
            }
            let takes = self.takes.get(event.kind).copied();
            match self.attempt(&event).await {
                None => {}
                Some(AttemptResult::Doubted) if takes != Some(false) => {
                    let repeats = takes == Some(true) || is_last_resort && at == 0;
                    if (at == 0 || repeats) && self.takes_another(repeats).await {
                        self.settle_first(at + 1).await;
                    } else if takes == Some(true) {
                        // The receiver is probably rejecting everything. If it recovered now, a later event would
                        // overtake this one.
                        break;
                    } else {
                        *doubted.entry(event.kind).or_default() += 1;
                        at += 1;
                        continue;
                    }
                }
                Some(AttemptResult::Taken) => {
                    self.settle(at, &AttemptResult::Taken);
                    for kind in self.settle_first(at).await {
                        self.takes.entry(kind).or_insert(false);
                    }
                }
                Some(refused) => {
                    self.settle(at, &refused);
                    continue;
                }
            }
            at = 0;
            doubted.clear();
        }
        if let Some(first) = self.waiting.front() {
            self.to.counters.failed.inc();
            tracing::warn!(
                webhook = self.to.counters.name(),
                event = first.id,
                "type" = first.kind,
                waiting = self.waiting.len(),
                "the receiver responds with 400 and accepts no other event, so this event stays queued. If \
                 the receiver supports this event type, check that it verifies signatures with this secret"
            );
            self.due = Instant::now() + self.jittered();
        }
    }

    /// Whether the receiver accepts a test event or, if `repeats`, the last event that it accepted.
    async fn takes_another(&self, repeats: bool) -> bool {
        let (cluster, now) = (self.to.cluster, self.to.clock.now());
        let test = self.outgoing(move || CloudEvent::test(cluster, now));
        if self.post(&test).await == AttemptResult::Taken {
            return true;
        }
        match self.last_taken.as_ref().filter(|_| repeats) {
            Some(taken) => self.post(taken).await == AttemptResult::Taken,
            None => false,
        }
    }

    /// Resends the first `number` pending events. The receiver is accepting events now, so its responses are final.
    /// Returns the types for which it returned 400.
    async fn settle_first(&mut self, number: usize) -> BTreeSet<&'static str> {
        let (mut refused, left) = (BTreeSet::new(), self.waiting.len() - number);
        while let Some(event) = self.waiting.front().filter(|_| self.waiting.len() > left).cloned() {
            // After a failure, a different receiver instance with a different secret may respond.
            let Some(answer) = self.attempt(&event).await else { break };
            if answer == AttemptResult::Doubted {
                refused.insert(event.kind);
            }
            self.settle(0, &answer);
        }
        refused
    }

    /// Counts a pending event as accepted or rejected.
    fn settle(&mut self, at: usize, answer: &AttemptResult) {
        let Some(event) = self.waiting.remove(at) else { return };
        self.pause = RETRY_FIRST;
        self.store_cursor();
        self.publish_oldest();
        if *answer == AttemptResult::Taken {
            self.to.counters.delivered.inc();
            self.takes.insert(event.kind, true);
            self.last_taken = Some(event);
            return;
        }
        self.to.counters.refused.inc();
        let status = if let AttemptResult::Refused(status) = answer { *status } else { 400 };
        let webhook = self.to.counters.name();
        tracing::warn!(
            webhook,
            event = event.id,
            "type" = event.kind,
            status,
            "the receiver rejected an event; skipping it"
        );
    }

    /// Makes one delivery attempt. If it gets no answer about this event, it backs off and returns `None`.
    async fn attempt(&mut self, event: &Outgoing) -> Option<AttemptResult> {
        let (why, wait) = match self.post(event).await {
            AttemptResult::Gone => {
                ("the receiver responded with 410 Gone; retrying once a day".to_owned(), GONE_FOR)
            }
            AttemptResult::Failed { why, retry_after } => {
                (why, self.jittered().max(retry_after.unwrap_or_default().min(RETRY_MAX)))
            }
            answer @ (AttemptResult::Taken | AttemptResult::Refused(_) | AttemptResult::Doubted) => {
                return Some(answer);
            }
        };
        self.to.counters.failed.inc();
        let (webhook, retry_ms) =
            (self.to.counters.name(), u64::try_from(wait.as_millis()).unwrap_or(u64::MAX));
        tracing::warn!(webhook, event = event.id, why, retry_ms, "delivery failed; retrying");
        tokio::time::sleep(wait).await;
        self.pause = (2 * self.pause).min(RETRY_MAX);
        None
    }

    async fn post(&self, event: &Outgoing) -> AttemptResult {
        let body = (event.build)().body();
        self.to.receiver.post(&event.id, self.to.clock.now().as_millis() / 1000, &body).await
    }

    /// Returns between 50% and 100% of the backoff delay, so that attempts do not coincide.
    fn jittered(&self) -> Duration {
        let half = u64::try_from(self.pause.as_millis() / 2).unwrap_or(u64::MAX);
        Duration::from_millis(half + self.to.entropy.number() % (half + 1))
    }
}
