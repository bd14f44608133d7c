//! Group commit: the next batch fills while proposals are in flight, and while routine heartbeats can wait.
//!
//! ```text
//!   admission ──fill──▶ queue ──take──▶ lane 1 ─▶ propose ──outcomes──▶ settle (verdicts, replies)
//!                         ▲       └───▶ lane 2 ─▶ propose                  │
//!                         └── fills ◀──────────────┘ in flight             └── meanwhile the lane proposes the next
//! ```
//!
//! A lane is a slot for one proposal in flight. [`super::dispatcher`] decides when a batch is proposed, and in which
//! lane.

use super::dispatcher::{Dispatcher, LANES, LARGE_BATCH_ROWS};
use super::queue::{Contents, Queue, QueueLimits};
use crate::proposer::{ProposeError, Proposer};
use crate::supervisor::Supervisor;
use events::ids::{LogIndex, NodeId};
use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use platform::clock::Clock;
use projector::outcome::Outcomes;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tracing::Span;

/// Proposes batches of ingress. Proposing the same batch again is harmless.
pub trait Propose: Send + Sync + 'static {
    fn propose(&self, batch: Vec<u8>) -> BoxFuture<'_, Result<Outcomes, ProposeError>>;
}

impl Propose for Proposer {
    fn propose(&self, batch: Vec<u8>) -> BoxFuture<'_, Result<Outcomes, ProposeError>> {
        Proposer::propose(self, batch).boxed()
    }
}

/// Answers the messages of a committed batch.
pub trait Settle: Send + Sync + 'static {
    /// A message that waits for a row's outcome.
    type Row: Send + 'static;
    /// A message that waits for an event's outcome.
    type Event: Send + 'static;

    fn settle(&self, decided: BatchResult<Self::Row, Self::Event>) -> BoxFuture<'_, ()>;

    /// The span in which the batch of these messages is proposed.
    fn span(&self, rows: &[Self::Row], events: &[Self::Event]) -> Span {
        let _ = (rows, events);
        Span::none()
    }
}

/// The result of proposing a batch.
#[derive(Debug)]
pub struct BatchResult<R, E> {
    pub result: Result<Outcomes, ProposeError>,
    /// In the order of the batch's rows.
    pub rows: Vec<R>,
    /// Duplicate heartbeats, by row.
    pub joined: Vec<(u32, R)>,
    /// In the order of the batch's events.
    pub events: Vec<E>,
}

/// A handle to the queue and its task; clones share both.
pub struct Batcher<S: Settle>(Arc<Inner<S>>);

impl<S: Settle> Clone for Batcher<S> {
    fn clone(&self) -> Self {
        Batcher(Arc::clone(&self.0))
    }
}

pub(super) struct Inner<S: Settle> {
    pub queue: Mutex<Queue<S::Row, S::Event>>,
    barrier: Mutex<Option<Barrier>>,
    /// The barrier moved.
    moved: Notify,
    pub filled: Notify,
    pub closed: AtomicBool,
    pub proposed: AtomicU64,
}

/// A read barrier: entries committed before `begun_millis` have an index below `index`, at which the batch that this
/// node started at that time was committed.
#[derive(Clone, Copy)]
pub(super) struct Barrier {
    pub begun_millis: u64,
    pub index: LogIndex,
}

impl<S: Settle> Batcher<S> {
    #[must_use]
    pub fn new(limits: QueueLimits) -> Self {
        Batcher(Arc::new(Inner {
            queue: Mutex::new(Queue::new(limits)),
            barrier: Mutex::new(None),
            moved: Notify::new(),
            filled: Notify::new(),
            closed: AtomicBool::new(false),
            proposed: AtomicU64::new(0),
        }))
    }

    /// Runs until [`Batcher::close`] was called and everything that waited is settled.
    pub fn run(&self, supervisor: &Supervisor, log: LogAccess, settle: Arc<S>) -> JoinHandle<()> {
        supervisor.spawn("batcher", Dispatcher::new(Arc::clone(&self.0), log, settle).run())
    }

    /// Adds to the next batch under one lock. `applied` is this node's applied index.
    pub fn fill<T>(&self, applied: LogIndex, fill: impl FnOnce(&mut Queue<S::Row, S::Event>) -> T) -> T {
        let mut queue = self.0.queue.lock();
        queue.applied(applied);
        let before = (!queue.is_empty()).then(|| queue.budget());
        let filled = fill(&mut queue);
        // Adding a heartbeat to a batch that is already waiting does not affect the dispatcher.
        let budget = queue.budget();
        let is_same = before == Some(budget) && !budget.is_zero() && queue.waiting().0 < LARGE_BATCH_ROWS;
        let wake = !queue.is_empty() && !is_same;
        drop(queue);
        if wake {
            self.0.filled.notify_one();
        }
        filled
    }

    /// Whether this node, which applied `applied`, knows everything that was committed when a message arrived at
    /// `arrived_millis`.
    #[must_use]
    pub fn has_caught_up(&self, arrived_millis: u64, applied: LogIndex) -> bool {
        let barrier = *self.0.barrier.lock();
        barrier.is_some_and(|b| b.begun_millis > arrived_millis && applied >= b.index)
    }

    /// Resolves when one of this node's batches has revealed the log's current length.
    pub async fn knows_more(&self) {
        self.0.moved.notified().await;
    }

    /// Heartbeats and events that wait for the next batch.
    #[must_use]
    pub fn waiting(&self) -> (usize, usize) {
        self.0.queue.lock().waiting()
    }

    /// Batches proposed since the node started.
    #[must_use]
    pub fn proposed(&self) -> u64 {
        self.0.proposed.load(Ordering::Relaxed)
    }

    /// Lets the task end once nothing waits any more.
    pub fn close(&self) {
        self.0.closed.store(true, Ordering::Release);
        self.0.filled.notify_one();
    }
}

/// How the batcher reaches the log.
pub struct LogAccess {
    pub propose: Arc<dyn Propose>,
    pub clock: Arc<dyn Clock>,
    pub node: NodeId,
    /// A random boot number for each lane, regenerated at every start. They must be unique, since the projector treats
    /// a batch as a duplicate unless its counter is the highest so far for its boot number.
    pub boots: [u64; LANES],
}

impl<S: Settle> Batcher<S> {
    pub(super) fn inner(&self) -> &Inner<S> {
        &self.0
    }
}

impl<S: Settle> Inner<S> {
    /// Records the completion of a batch with this start time, and returns the duplicates that joined its rows
    /// meanwhile.
    pub fn note_end(
        &self,
        contents: Contents,
        begun_millis: u64,
        result: &Result<Outcomes, ProposeError>,
    ) -> Vec<(u32, S::Row)> {
        let mut queue = self.queue.lock();
        match result {
            Ok(outcomes) => {
                self.note_barrier(Barrier { begun_millis, index: outcomes.index });
                queue.committed(contents, outcomes.index)
            }
            Err(_) => queue.failed(&contents),
        }
    }

    /// Batches of several lanes end in any order; the one that was begun last counts.
    pub fn note_barrier(&self, barrier: Barrier) {
        let mut known = self.barrier.lock();
        if known.is_none_or(|known| known.begun_millis <= barrier.begun_millis) {
            *known = Some(barrier);
            self.moved.notify_one();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ingress::dispatcher::{APART, APART_IN_FLIGHT, LARGE_BATCH_EVENTS};
    use crate::ingress::queue::{Priority, RateCharge};
    use events::batch::{BatchId, HeartbeatRow, access};
    use events::ids::{Sequence, Slot};
    use events::vocabulary::{Event, Tick};
    use std::time::Duration;
    use tokio::sync::mpsc;
    use tokio::time::Instant;

    type Sent = (Vec<u8>, tokio::sync::oneshot::Sender<Result<Outcomes, ProposeError>>);

    /// A log that answers when the test tells it to.
    struct ManualLog(mpsc::UnboundedSender<Sent>);

    impl Propose for ManualLog {
        fn propose(&self, batch: Vec<u8>) -> BoxFuture<'_, Result<Outcomes, ProposeError>> {
            let (answer, answered) = tokio::sync::oneshot::channel();
            self.0.send((batch, answer)).unwrap();
            async move { answered.await.unwrap() }.boxed()
        }
    }

    struct RecordedResults(mpsc::UnboundedSender<BatchResult<(), u32>>);

    impl Settle for RecordedResults {
        type Row = ();
        type Event = u32;
        fn settle(&self, decided: BatchResult<(), u32>) -> BoxFuture<'_, ()> {
            self.0.send(decided).unwrap();
            async {}.boxed()
        }
    }

    struct Bench {
        batcher: Batcher<RecordedResults>,
        proposals: mpsc::UnboundedReceiver<Sent>,
        decided: mpsc::UnboundedReceiver<BatchResult<(), u32>>,
        task: JoinHandle<()>,
        supervisor: Supervisor,
    }

    fn a_bench() -> Bench {
        let (propose, proposals) = mpsc::unbounded_channel();
        let (settle, decided) = mpsc::unbounded_channel();
        let batcher = Batcher::new(QueueLimits::within_batch(100));
        let clock = Arc::new(platform::clock::SystemClock::new());
        let log =
            LogAccess { propose: Arc::new(ManualLog(propose)), clock, node: 7, boots: [96, 97, 98, 99] };
        let supervisor = Supervisor::default();
        let task = batcher.run(&supervisor, log, Arc::new(RecordedResults(settle)));
        Bench { batcher, proposals, decided, task, supervisor }
    }

    impl Bench {
        fn put(&self, name: u32) {
            let tick = Event::from(Tick {});
            self.batcher.fill(0, |queue| queue.event(&tick, Priority::High, None, name).unwrap());
        }
    }

    fn committed() -> Outcomes {
        let mut fold = projector::Projector::new();
        let batch = events::batch::Batch::new(BatchId { node: 1, boot: 1, counter: 1 }).encode().unwrap();
        let payload = events::batch::stamped(events::time::Timestamp::from_millis(1), &batch);
        fold.apply(1, &payload).unwrap().outcomes
    }

    #[tokio::test(start_paused = true)]
    async fn a_panic_in_one_proposal_reaches_the_supervisor() {
        let mut bench = a_bench();
        bench.put(1);
        // The log panics if it gets no answer.
        drop(bench.proposals.recv().await);
        let failure = tokio::time::timeout(Duration::from_mins(1), bench.supervisor.failed()).await;
        assert_eq!(failure, Ok(crate::supervisor::TaskFailure::Panicked("batcher")));
    }

    #[tokio::test(start_paused = true)]
    async fn while_one_proposal_is_in_flight_the_next_batch_fills() {
        let mut bench = a_bench();
        bench.put(1);
        let (first, answer) = bench.proposals.recv().await.unwrap();
        assert_eq!(access(&first).unwrap().batch_id(), BatchId { node: 7, boot: 99, counter: 1 });
        (2..10).for_each(|name| bench.put(name));
        tokio::task::yield_now().await;
        assert!(bench.proposals.try_recv().is_err(), "little does not go while another is in flight");
        answer.send(Ok(committed())).unwrap();
        let (second, _answer) = bench.proposals.recv().await.unwrap();
        assert_eq!(access(&second).unwrap().batch_id().counter, 2, "the lane goes on counting");
        assert_eq!(access(&second).unwrap().events.len(), 8);
        assert_eq!(bench.decided.recv().await.unwrap().events, [1]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_large_or_later_batch_is_proposed_concurrently_with_the_one_in_flight() {
        let mut bench = a_bench();
        bench.put(1);
        let (_, _first) = bench.proposals.recv().await.unwrap();
        bench.put(2);
        let began = Instant::now();
        let (waited, _second) = bench.proposals.recv().await.unwrap();
        assert_eq!(began.elapsed(), APART_IN_FLIGHT);
        (0..LARGE_BATCH_EVENTS as u32).for_each(|name| bench.put(10 + name));
        let (much, _third) = bench.proposals.recv().await.unwrap();
        assert_eq!(began.elapsed(), APART_IN_FLIGHT, "enough does not wait");
        let boots = [&waited, &much].map(|bytes| access(bytes).unwrap().batch_id().boot);
        assert_eq!(boots, [98, 97], "each lane numbers under its own boot");
    }

    #[tokio::test(start_paused = true)]
    async fn between_distant_regions_a_lone_heartbeat_does_not_wait_for_the_batch_in_flight() {
        let mut bench = a_bench();
        let round_trip = Duration::from_millis(160);
        bench.put(1);
        let (_, answer) = bench.proposals.recv().await.unwrap();
        tokio::time::sleep(round_trip).await;
        answer.send(Ok(committed())).unwrap();
        bench.decided.recv().await.unwrap();
        let mut held = Vec::new();
        for (pause, waits) in [(0, 0), (50, 0), (10, 30)].map(|(a, b)| (Duration::from_millis(a), b)) {
            tokio::time::sleep(pause).await;
            let began = Instant::now();
            bench.put(2);
            held.push(bench.proposals.recv().await.unwrap());
            assert_eq!(began.elapsed(), Duration::from_millis(waits), "after a pause of {pause:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_small_batch_right_after_another_waits_briefly_and_a_lone_one_does_not() {
        let mut bench = a_bench();
        let mut began = Instant::now();
        for pause in [Duration::ZERO, APART, APART / 2] {
            tokio::time::sleep(pause).await;
            bench.put(1);
            let (_, answer) = bench.proposals.recv().await.unwrap();
            let expected = if began == Instant::now() { Duration::ZERO } else { APART };
            assert_eq!(began.elapsed(), expected, "after a pause of {pause:?}");
            began = Instant::now();
            answer.send(Ok(committed())).unwrap();
            bench.decided.recv().await.unwrap();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn routine_heartbeats_wait_within_their_budget_and_any_other_message_flushes_them() {
        const BUDGET: Duration = Duration::from_millis(500);
        let mut bench = a_bench();
        let put_rows = |bench: &Bench, slots: std::ops::Range<u32>, budget| {
            for slot in slots {
                let row = HeartbeatRow {
                    slot: Slot(slot),
                    epoch_low: 1,
                    sequence: Sequence(1),
                    digest: 0,
                    seen_low: 0,
                    unacked: 1,
                    condition: 0,
                };
                bench.batcher.fill(0, |queue| {
                    queue.row(row, Priority::High, RateCharge { new: || true, again: |(): &()| true }, ());
                    queue.limit_budget(budget);
                });
            }
        };
        // Returns the wait in milliseconds, and the number of heartbeats in the batch.
        let next = async |bench: &mut Bench| {
            let began = Instant::now();
            let (batch, answer) = bench.proposals.recv().await.unwrap();
            answer.send(Ok(committed())).unwrap();
            let rows = bench.decided.recv().await.unwrap().rows.len();
            assert!(access(&batch).is_ok());
            (began.elapsed().as_millis(), rows)
        };
        put_rows(&bench, 0..1, BUDGET);
        assert_eq!(next(&mut bench).await, (0, 1), "after a quiet time nothing waits");
        put_rows(&bench, 1..9, BUDGET);
        assert_eq!(next(&mut bench).await, (500, 8));

        type Add<'a> = &'a dyn Fn(&Bench);
        let urgent: [(Add, usize); 3] = [
            (&|bench| bench.put(1), 3),
            (&|bench| put_rows(bench, 20..21, Duration::ZERO), 4),
            // A quarter of the queue.
            (&|bench| put_rows(bench, 30..52, BUDGET), 25),
        ];
        for ((add, rows), first) in urgent.into_iter().zip([100, 200, 300]) {
            put_rows(&bench, first..first + 3, BUDGET);
            tokio::time::sleep(BUDGET / 5).await;
            add(&bench);
            assert_eq!(next(&mut bench).await, (0, rows));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn batches_in_flight_never_exceed_the_number_of_lanes() {
        let mut bench = a_bench();
        let mut held = Vec::new();
        for name in 0..LANES as u32 {
            bench.put(name);
            held.push(bench.proposals.recv().await.unwrap());
        }
        (0..LARGE_BATCH_EVENTS as u32).for_each(|name| bench.put(10 + name));
        tokio::time::sleep(2 * APART_IN_FLIGHT).await;
        assert!(bench.proposals.try_recv().is_err());
        held.pop().unwrap().1.send(Ok(committed())).unwrap();
        let (next, _answer) = bench.proposals.recv().await.unwrap();
        assert_eq!(access(&next).unwrap().events.len(), LARGE_BATCH_EVENTS);
    }

    #[tokio::test]
    async fn the_barrier_is_the_last_batch_started_regardless_of_completion_order() {
        let bench = a_bench();
        bench.batcher.0.note_barrier(Barrier { begun_millis: 20, index: 9 });
        bench.batcher.0.note_barrier(Barrier { begun_millis: 10, index: 12 });
        assert!(bench.batcher.has_caught_up(15, 9));
        assert!(!bench.batcher.has_caught_up(15, 8));
        assert!(!bench.batcher.has_caught_up(20, 12));
    }

    #[tokio::test]
    async fn closing_completes_pending_work_and_then_exits() {
        let mut bench = a_bench();
        bench.put(1);
        bench.batcher.close();
        let (_, answer) = bench.proposals.recv().await.unwrap();
        answer.send(Err(ProposeError::Unknown { why: "test".into() })).unwrap();
        bench.task.await.unwrap();
        let decided = bench.decided.recv().await.unwrap();
        std::assert_matches!(decided.result, Err(ProposeError::Unknown { .. }));
        assert_eq!(decided.events, [1]);
    }
}
