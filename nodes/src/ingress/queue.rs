//! Collects the next batch, and tracks the heartbeats in progress.
//!
//! ```text
//!   admitted ──▶ filling ──take──▶ in flight ──outcomes──▶ settled ──applied here──▶ forgotten
//!                   ▲                  ▲                      ▲
//!                   └── duplicates join the first message ────┘  (and are logged once)
//! ```
//!
//! Invariants: the queued messages fit in one batch (`events::limits`); a message in progress is not added twice, so
//! that duplicates cannot grow the log; once the queue is half full, only priority messages (`Priority::High`) are
//! added, so that a flood of others cannot displace them.

use super::dispatcher::LARGE_BATCH_EVENTS;
use events::batch::{Batch, BatchId, EncodedEvent, HeartbeatRow};
use events::ids::{LogIndex, Sequence, Slot};
use events::limits::{BATCH_BYTES_MAX, BATCH_EVENTS_MAX, BATCH_HEARTBEATS_MAX};
use events::vocabulary::{Event, EventError};
use std::collections::{HashMap, HashSet, VecDeque};
use std::time::Duration;

/// Bytes that an event takes besides its contents.
const EVENT_OVERHEAD_BYTES: usize = 16;
/// Bytes of a batch that events may take; the rest is for rows and the batch's own structure.
const EVENTS_BYTES_MAX: usize = BATCH_BYTES_MAX - BATCH_HEARTBEATS_MAX * 24;
/// The maximum number of duplicates per batch that wait for an identical message.
const JOINED_MAX: usize = 1024;
/// The maximum number of waiting duplicates per message. A terminal retries only a few times while a batch is being
/// committed.
const JOINED_PER_ROW_MAX: u8 = 4;

/// Identifies an authentic message by its authentication tag, which only its sender can produce.
pub type MessageTag = [u8; 16];

/// The queue's capacity limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueLimits {
    pub rows_max: usize,
    pub events_max: usize,
}

impl QueueLimits {
    /// The configured limits, reduced to what fits into one batch.
    #[must_use]
    pub fn within_batch(rows_max: usize) -> Self {
        QueueLimits { rows_max: rows_max.clamp(1, BATCH_HEARTBEATS_MAX), events_max: BATCH_EVENTS_MAX }
    }
}

/// Which messages are added when the queue is nearly full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    Normal,
    /// Heartbeats of licensed devices, and events of this node itself.
    High,
}

/// The result of adding a row. The waiter is returned if the row was not added.
#[derive(Debug, PartialEq, Eq)]
pub enum RowAdmission<R> {
    Placed,
    /// An identical message is in progress, and this one will get the same reply.
    Joined,
    /// An identical message is committed, but this node has not applied it yet.
    Settling(LogIndex, R),
    /// A message with the same sequence number but different content is in progress.
    Contradicts(R),
    /// An identical message is in progress, and has been repeated too often.
    TooOften(R),
    /// The message is new, but its device has exceeded its rate limit.
    TooFast(R),
    Full(R),
}

/// Charges the rate limits for a queue slot. It is called only if there is space, so that a rejected message costs
/// nothing.
pub struct RateCharge<N, A> {
    /// Takes a token from the device's bucket, for a new message.
    pub new: N,
    /// For a duplicate, takes a token from the sending source's bucket, so that duplicates do not use up the device's
    /// rate limit.
    pub again: A,
}

/// A batch that is being proposed, with the messages that wait for its outcomes.
#[derive(Debug)]
pub struct TakenBatch<R, E> {
    pub batch: Batch,
    pub contents: Contents,
    pub rows: Vec<R>,
    pub events: Vec<E>,
}

/// What a batch contains, kept while it is in progress.
#[derive(Debug, Default)]
pub struct Contents {
    number: u64,
    heartbeats: Vec<(Slot, Sequence)>,
    tags: Vec<MessageTag>,
}

pub struct Queue<R, E> {
    limits: QueueLimits,
    filling: OpenBatch<R, E>,
    /// Number of the next batch.
    number: u64,
    under_way: HashMap<(Slot, Sequence), RowInProgress>,
    tags: HashSet<MessageTag>,
    joined: Vec<(u64, u32, R)>,
    settled: VecDeque<CommittedBatch>,
}

struct OpenBatch<R, E> {
    batch: Batch,
    tags: Vec<MessageTag>,
    events_bytes: usize,
    rows: Vec<R>,
    events: Vec<E>,
    /// The smallest latency budget of its messages.
    budget: Duration,
    /// How long its events may wait for others.
    event_budget: Duration,
}

#[derive(Clone, Copy)]
struct RowInProgress {
    digest: u32,
    epoch_low: u16,
    batch: u64,
    row: u32,
    /// The number of duplicates that joined this row.
    joined: u8,
    /// Zero until its batch is settled.
    index: LogIndex,
}

struct CommittedBatch {
    index: LogIndex,
    contents: Contents,
}

impl<R, E> Queue<R, E> {
    #[must_use]
    pub fn new(limits: QueueLimits) -> Self {
        Queue {
            limits,
            filling: OpenBatch::new(),
            number: 1,
            under_way: HashMap::new(),
            tags: HashSet::new(),
            joined: Vec::new(),
            settled: VecDeque::new(),
        }
    }

    /// Heartbeats and events that wait for the next batch.
    #[must_use]
    pub fn waiting(&self) -> (usize, usize) {
        (self.filling.rows.len(), self.filling.events.len())
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.filling.batch.is_empty()
    }

    /// How long the next batch may wait for more messages. It is zero if somebody waits for one of them, or the queue is filling up.
    #[must_use]
    pub fn budget(&self) -> Duration {
        let OpenBatch { rows, events, budget, event_budget, .. } = &self.filling;
        match events.len() {
            _ if rows.len() >= self.limits.rows_max / 4 => Duration::ZERO,
            0 => *budget,
            1..LARGE_BATCH_EVENTS => *budget.min(event_budget),
            _ => Duration::ZERO,
        }
    }

    /// Lets the events of the next batch wait for others that are known to follow.
    pub fn set_event_budget(&mut self, budget: Duration) {
        self.filling.event_budget = budget;
    }

    /// Lowers the budget of the next batch to that of a heartbeat in it.
    pub fn limit_budget(&mut self, budget: Duration) {
        if !self.is_empty() {
            self.filling.budget = self.filling.budget.min(budget);
        }
    }

    /// Adds a routine heartbeat to the next batch, or lets it wait for an equal one that is in progress.
    pub fn row(
        &mut self,
        row: HeartbeatRow,
        priority: Priority,
        charge: RateCharge<impl FnOnce() -> bool, impl FnOnce(&R) -> bool>,
        waiter: R,
    ) -> RowAdmission<R> {
        if self.holds(row.slot, row.sequence) {
            return self.again(row, charge.again, waiter);
        }
        let max = match priority {
            Priority::High => self.limits.rows_max,
            Priority::Normal => self.limits.rows_max.div_ceil(2),
        };
        if self.filling.rows.len() >= max {
            return RowAdmission::Full(waiter);
        }
        if !(charge.new)() {
            return RowAdmission::TooFast(waiter);
        }
        let (batch, at) = (self.number, self.filling.rows.len() as u32);
        let first = RowInProgress {
            digest: row.digest,
            epoch_low: row.epoch_low,
            batch,
            row: at,
            joined: 0,
            index: 0,
        };
        self.under_way.insert((row.slot, row.sequence), first);
        self.filling.batch.heartbeats.push(row);
        self.filling.rows.push(waiter);
        RowAdmission::Placed
    }

    /// Whether a row of this sequence is in progress.
    #[must_use]
    pub fn holds(&self, slot: Slot, sequence: Sequence) -> bool {
        self.under_way.contains_key(&(slot, sequence))
    }

    /// Whether there is space for an event of this size.
    #[must_use]
    pub fn has_place(&self, bytes: usize, priority: Priority) -> bool {
        let (events_max, bytes_max) = match priority {
            Priority::High => (self.limits.events_max, EVENTS_BYTES_MAX),
            Priority::Normal => (self.limits.events_max.div_ceil(2), EVENTS_BYTES_MAX / 2),
        };
        let total = self.filling.events_bytes + bytes + EVENT_OVERHEAD_BYTES;
        self.filling.events.len() < events_max && total <= bytes_max
    }

    /// Whether the message with this tag is being committed.
    #[must_use]
    pub fn is_under_way(&self, tag: &MessageTag) -> bool {
        self.tags.contains(tag)
    }

    /// Adds an event to the next batch. Returns the waiter if there is no space, or if the message with this tag is
    /// already in progress.
    pub fn event(
        &mut self,
        event: &Event,
        priority: Priority,
        tag: Option<MessageTag>,
        waiter: E,
    ) -> Result<(), NoPlace<E>> {
        match EncodedEvent::of(event) {
            Ok(event) => self.encoded(event, priority, tag, waiter),
            Err(why) => Err(NoPlace::Malformed(waiter, why)),
        }
    }

    /// Like [`Queue::event`], for an event that is already encoded.
    pub fn encoded(
        &mut self,
        event: EncodedEvent,
        priority: Priority,
        tag: Option<MessageTag>,
        waiter: E,
    ) -> Result<(), NoPlace<E>> {
        if tag.is_some_and(|tag| self.tags.contains(&tag)) {
            return Err(NoPlace::UnderWay(waiter));
        }
        if !self.has_place(event.bytes.len(), priority) {
            return Err(NoPlace::Full(waiter));
        }
        self.filling.events_bytes += event.bytes.len() + EVENT_OVERHEAD_BYTES;
        self.filling.batch.events.push(event);
        self.filling.events.push(waiter);
        self.filling.tags.extend(tag);
        self.tags.extend(tag);
        Ok(())
    }

    /// Takes the current batch, and starts the next one.
    pub fn take(&mut self, id: BatchId) -> TakenBatch<R, E> {
        let filled = std::mem::replace(&mut self.filling, OpenBatch::new());
        let columns = &filled.batch.heartbeats;
        let heartbeats = columns
            .slot
            .iter()
            .copied()
            .map(Slot)
            .zip(columns.sequence.iter().copied().map(Sequence))
            .collect();
        let contents = Contents { number: self.number, heartbeats, tags: filled.tags };
        self.number += 1;
        TakenBatch { batch: Batch { id, ..filled.batch }, contents, rows: filled.rows, events: filled.events }
    }

    /// Records that a batch was committed at `index`, and returns the duplicates that joined its rows. Its messages
    /// stay tracked until this node has applied them, since until then the projector would treat duplicates as new.
    pub fn committed(&mut self, contents: Contents, index: LogIndex) -> Vec<(u32, R)> {
        for key in &contents.heartbeats {
            if let Some(under_way) = self.under_way.get_mut(key) {
                under_way.index = index;
            }
        }
        let joined = self.joined_of(contents.number);
        self.settled.push_back(CommittedBatch { index, contents });
        joined
    }

    /// Forgets a batch that was not committed, or whose outcome is unknown.
    pub fn failed(&mut self, contents: &Contents) -> Vec<(u32, R)> {
        self.forget(contents);
        self.joined_of(contents.number)
    }

    /// Forgets messages that this node has applied, since the projector recognizes their duplicates from then on.
    pub fn applied(&mut self, applied: LogIndex) {
        while self.settled.front().is_some_and(|settled| settled.index <= applied) {
            if let Some(settled) = self.settled.pop_front() {
                self.forget(&settled.contents);
            }
        }
    }

    fn forget(&mut self, contents: &Contents) {
        for heartbeat in &contents.heartbeats {
            self.under_way.remove(heartbeat);
        }
        for tag in &contents.tags {
            self.tags.remove(tag);
        }
    }

    fn again(&mut self, row: HeartbeatRow, token: impl FnOnce(&R) -> bool, waiter: R) -> RowAdmission<R> {
        let Some(first) = self.under_way.get_mut(&(row.slot, row.sequence)) else {
            return RowAdmission::Full(waiter);
        };
        if first.digest != row.digest || first.epoch_low != row.epoch_low {
            return RowAdmission::Contradicts(waiter);
        }
        if first.index > 0 {
            return RowAdmission::Settling(first.index, waiter);
        }
        if self.joined.len() >= JOINED_MAX {
            return RowAdmission::Full(waiter);
        }
        if first.joined >= JOINED_PER_ROW_MAX || !token(&waiter) {
            return RowAdmission::TooOften(waiter);
        }
        first.joined += 1;
        self.joined.push((first.batch, first.row, waiter));
        RowAdmission::Joined
    }

    fn joined_of(&mut self, number: u64) -> Vec<(u32, R)> {
        let theirs = self.joined.extract_if(.., |(batch, _, _)| *batch == number);
        theirs.map(|(_, row, waiter)| (row, waiter)).collect()
    }
}

impl<R, E> OpenBatch<R, E> {
    fn new() -> Self {
        let unnamed = BatchId { node: 0, boot: 0, counter: 0 };
        let batch = Batch::new(unnamed);
        OpenBatch {
            batch,
            tags: Vec::new(),
            events_bytes: 0,
            rows: Vec::new(),
            events: Vec::new(),
            event_budget: Duration::ZERO,
            budget: Duration::MAX,
        }
    }
}

/// Why an event was not added.
#[derive(Debug)]
pub enum NoPlace<E> {
    Full(E),
    UnderWay(E),
    Malformed(E, EventError),
}

#[cfg(test)]
mod tests;
