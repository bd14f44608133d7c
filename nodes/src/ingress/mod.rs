//! The path of every terminal message through a node: from the bus into a batch, and from its outcome to a reply.
//!
//! ```text
//!   bus ─▶ membership ─▶ intake ─▶ received ─┬─ hello ──────▶ ticket
//!                          ▲                 ├─ heartbeat ──▶ sessions, decide ─┐
//!                          │                 ├─ resume ─────▶ decrypt ──────────┤
//!                        parked ◀─ wait ─────┼─ activation ─▶ checks ─▶ pool ───┼─▶ queue ─▶ batcher ─▶ log
//!                                            └─ tamper ─────▶ MAC ──────────────┤              │
//!                                rejected ──▶ rejections ──▶ window ────────────┘           outcomes
//!   bus ◀─ egress::outbox ◀─────────────────── verdicts, grants, rejections ◀─── settle ◀──────┘
//! ```
//!
//! In this module, a *source* is the NATS user that a message came from. To *open* is to decrypt and authenticate, and
//! to *seal* is to encrypt. A *row* is the compact form of a routine heartbeat in a batch.
//!
//! | File | Purpose |
//! |---|---|
//! | `intake`, `membership` | Read bursts from the queue group, and leave the group when necessary |
//! | `inbound_message` | Validates subject, inbox and size before the payload is read |
//! | `hello`, `activation/`, `resume`, `heartbeat`, `tamper`, `update` | Handle one kind of message each |
//! | `sessions`, `verified_heartbeat` | Cached session keys, and decrypted heartbeats |
//! | `buckets`, `update_budget`, `parking`, `pool` | Rate limits, messages waiting for this node, and P-384 threads |
//! | `rejections`, `window` | Summarize rejected messages for the log |
//! | `in_progress`, `recent_digests` | Track running requests and recent replies, so that duplicates cost no extra work |
//! | `queue`, `batcher`, `settle` | Group commit, and replies built from outcomes |
//! | `spread` | Computes the window over which terminals spread their logins |
//! | `context`, `counters`, `trace` | Shared state |
//! | `stepped` | Ingress without tasks and threads, for the simulation |
//!
//! Invariant: no external input can make a node panic, grow its log by more than summaries, or use unbounded memory.

mod activation;
mod ban_list;
pub mod batcher;
pub mod buckets;
mod context;
mod counters;
mod dispatcher;
mod explain;
mod failures;
mod grant;
mod hardware_key;
mod heartbeat;
mod hello;
mod in_progress;
mod inbound_message;
mod intake;
mod membership;
mod parking;
mod pool;
mod queue;
mod recent_digests;
mod rejections;
mod resume;
mod reused_codes;
mod sessions;
mod settle;
mod spread;
pub mod stepped;
mod tamper;
#[doc(hidden)]
pub mod testing;
mod trace;
mod update;
mod update_budget;
mod verdict_notice;
mod verified_heartbeat;
mod window;

pub use batcher::Propose;
pub use counters::{IngressCounters, IngressLevels};
pub use dispatcher::LANES;

use self::buckets::Rate;
use self::failures::FAILURES;
use crate::auth_callout::Networks;
use crate::bus::{Bus, Outgoing};
use crate::config::Limits;
use crate::egress::Outbox;
use crate::shared_projector::SharedProjector;
use crate::supervisor::Supervisor;
use batcher::{Batcher, LogAccess};
use context::IngressContext;
use counters::Counters;
use events::ids::NodeId;
use events::limits::REJECTION_WINDOW_MILLIS;
use events::spread::LOGINS_PER_SECOND;
use in_progress::RequestsInProgress;
use inbound_message::InboundMessage;
use intake::{Intake, Signals};
use parking::WaitCondition;
use parking_lot::Mutex;
use platform::clock::Clock;
use platform::entropy::Entropy;
use platform::shared_keyring::SharedKeyring;
use pool::Pool;
use queue::QueueLimits;
use recent_digests::RecentDigests;
use rejections::RejectionCounts;
use settle::Answers;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;
use tamper::TamperBook;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// Refused activations that this node remembers, so that each counts as one guess.
const TRANSCRIPTS_KEPT: usize = 8_192;

/// Sealed answers that are kept: at most about 8 MiB.
const ANSWERS_KEPT: usize = 4_096;
/// The timeout for each step of a graceful shutdown. It is longer than a proposal's timeout.
const STEP_WITHIN: Duration = Duration::from_secs(8);

/// What ingress needs.
pub struct IngressDeps {
    pub parts: IngressParts,
    pub bus: Arc<dyn Bus>,
    pub log: Arc<dyn Propose>,
    /// Whether this node can commit. While it cannot, it is not in the queue group.
    pub serving: watch::Receiver<bool>,
}

/// The components that evaluate messages. A node runs them in tasks, and the simulation calls them directly.
pub struct IngressParts {
    pub projector: SharedProjector,
    pub keyring: SharedKeyring,
    /// The networks that terminals connect from. `None` without the NATS auth callout.
    pub networks: Option<Networks>,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    pub node: NodeId,
    pub limits: IngressLimits,
}

/// Limits of what is accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IngressLimits {
    /// Heartbeats that wait for the next batch.
    pub queue_messages: usize,
    /// Messages of one source that wait for this node to catch up.
    pub parked_per_source: usize,
    /// Threads on which P-384 runs.
    pub activations_parallel: usize,
    /// The maximum number of activations waiting for a P-384 thread. Further ones are rejected as `UNAVAILABLE`.
    pub activations_waiting: usize,
    /// The size of the session key cache; up to twice as many sessions are in memory.
    pub sessions_kept: usize,
    /// How many messages of one source may fail authentication before its messages are not decrypted any more.
    pub failures: Rate,
    /// Refusals are summed up over this time.
    pub window: Duration,
    /// Refusals name the failed check; for development.
    pub explains_refusals: bool,
    /// Terminals connect through the auth callout, so each of them is a source of its own.
    pub gate: bool,
    /// The total login rate that a region's NATS servers accept.
    pub logins_per_second: u32,
}

impl From<&Limits> for IngressLimits {
    fn from(limits: &Limits) -> Self {
        let Limits {
            queue_messages,
            parked_per_source,
            sessions_kept,
            activations_parallel,
            danger_explain_refusals,
            logins_per_second,
            // Ingress does not use these. The node reads them for the leader's duties and the disk.
            heartbeat_ms: _,
            danger_disable_fencing: _,
            expect_backups: _,
            checkpoint_ms: _,
            history_age_min_ms: _,
            expiry_delay_ms: _,
            adopt_shipped: _,
            disk_reserve_bytes: _,
        } = *limits;
        IngressLimits {
            queue_messages,
            parked_per_source,
            activations_parallel,
            activations_waiting: 256 * activations_parallel,
            sessions_kept,
            failures: FAILURES,
            window: Duration::from_millis(REJECTION_WINDOW_MILLIS),
            explains_refusals: danger_explain_refusals,
            gate: false,
            logins_per_second: logins_per_second.unwrap_or(LOGINS_PER_SECOND),
        }
    }
}

/// A running ingress. If it is dropped without [`Ingress::drain`], waiting messages get no answer.
pub struct Ingress {
    context: Arc<IngressContext>,
    joined: watch::Receiver<bool>,
    stop: watch::Sender<bool>,
    intake: JoinHandle<()>,
    window: JoinHandle<()>,
    spread: JoinHandle<()>,
    batcher: JoinHandle<()>,
    outbox: JoinHandle<()>,
}

/// The results of admission besides the batch.
#[derive(Default)]
struct AdmissionOutput {
    answers: Vec<Outgoing>,
    waiting: Vec<(InboundMessage, WaitCondition)>,
}

/// Whether a message that this node cannot evaluate yet must keep waiting (protocol.md rule 9).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WaitState {
    Waits,
    /// This node has applied everything that was committed when the message arrived, so it can evaluate it.
    CaughtUp,
    /// The message has reached its wait limit.
    Over,
}

impl Ingress {
    /// Starts to take messages, in the current tokio runtime.
    #[must_use]
    pub fn start(supervisor: &Supervisor, deps: IngressDeps) -> Ingress {
        let (outbox, writing) = Outbox::open(supervisor, Arc::clone(&deps.bus));
        let (stop, stopped) = watch::channel(false);
        let limits = &deps.parts.limits.clone();
        let pool = Pool::new(limits.activations_parallel, limits.activations_waiting);
        let context = make_context(deps.parts, outbox, pool);
        let boots = std::array::from_fn(|_| context.entropy.number());
        let log =
            LogAccess { propose: deps.log, clock: Arc::clone(&context.clock), node: context.node, boots };
        let batcher =
            context.batcher.run(supervisor, log, Arc::new(Answers { context: Arc::clone(&context) }));
        let (is_member, joined) = watch::channel(false);
        let signals = Signals {
            serving: deps.serving,
            health: deps.bus.health(),
            applied: context.projector.applied(),
            stop: stopped.clone(),
        };
        let intake = Intake::new(Arc::clone(&context), deps.bus, limits, signals, is_member);
        Ingress {
            intake: supervisor.spawn("intake", intake.run()),
            spread: supervisor.spawn(
                "login pacing",
                spread::run(Arc::clone(&context), limits.logins_per_second, stopped.clone()),
            ),
            window: supervisor
                .spawn("rejection summary", window::run(Arc::clone(&context), limits.window, stopped)),
            batcher,
            outbox: writing,
            joined,
            stop,
            context,
        }
    }

    /// The counters since startup.
    #[must_use]
    pub fn counters(&self) -> IngressCounters {
        self.context.read_counters()
    }

    /// Whether this node is in the queue group for every kind of message.
    #[must_use]
    pub fn joined(&self) -> watch::Receiver<bool> {
        self.joined.clone()
    }

    /// A reader of the counters that outlives this handle's borrow.
    pub fn counters_reader(&self) -> impl Fn() -> IngressCounters + Send + Sync + 'static {
        let context = Arc::downgrade(&self.context);
        move || context.upgrade().map(|context| context.read_counters()).unwrap_or_default()
    }

    /// A reader of the queue depths that outlives this handle's borrow.
    pub fn levels_reader(&self) -> impl Fn() -> IngressLevels + Send + Sync + 'static {
        let context = Arc::downgrade(&self.context);
        move || context.upgrade().map(|context| context.read_levels()).unwrap_or_default()
    }

    /// Leaves the queue group, answers all accepted messages, and ends; in bounded time even if bus or log hang.
    pub async fn drain(self) {
        self.stop.send_replace(true);
        let Ingress { context, intake, window, spread, batcher, outbox, stop: _stop, joined: _joined } = self;
        for task in [intake, window, spread] {
            ended(task).await;
        }
        // Activations that are running on the P-384 threads are still added to a batch, and their grants then return to
        // those threads.
        idle(&context).await;
        context.batcher.close();
        ended(batcher).await;
        idle(&context).await;
        // Drops the last handle of the outbox, which ends its task.
        drop(context);
        ended(outbox).await;
    }
}

fn make_context(parts: IngressParts, outbox: Outbox, pool: Pool) -> Arc<IngressContext> {
    let IngressParts { projector, keyring, networks, clock, entropy, node, limits } = parts;
    Arc::new(IngressContext {
        node,
        applied: projector.applied(),
        projector,
        activation_limits: Mutex::default(),
        decoy: context::make_decoy(keyring.current(), &*entropy),
        failures: failures::Failures::new(limits.failures),
        lacking: Mutex::default(),
        spreads: Mutex::default(),
        looks_ahead_at: AtomicU64::new(0),
        looks: AtomicBool::new(false),
        explains_refusals: limits.explains_refusals,
        spans: Default::default(),
        keyring,
        networks,
        reused: Mutex::default(),
        rejections: Mutex::new(RejectionCounts::new(clock.now())),
        answered: Mutex::new(RecentDigests::new(ANSWERS_KEPT)),
        activations_under_way: RequestsInProgress::new(),
        resumes_under_way: RequestsInProgress::new(),
        heartbeats_under_way: RequestsInProgress::new(),
        tamper: Mutex::new(TamperBook::new()),
        refused_transcripts: Mutex::new(RecentDigests::new(TRANSCRIPTS_KEPT)),
        clock,
        entropy,
        outbox,
        batcher: Batcher::new(QueueLimits::within_batch(limits.queue_messages)),
        engine: platform::crypto_engine::node_engine(),
        pool,
        counters: Counters::default(),
    })
}

async fn idle(context: &Arc<IngressContext>) {
    let context = Arc::clone(context);
    let waiting = tokio::task::spawn_blocking(move || context.pool.wait_until_idle(STEP_WITHIN));
    if !waiting.await.unwrap_or(false) {
        tracing::warn!("timed out waiting for P-384 jobs to finish");
    }
}

async fn ended(mut task: JoinHandle<()>) {
    match timeout(STEP_WITHIN, &mut task).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::error!(%error, "an ingress task did not stop cleanly"),
        Err(_) => {
            task.abort();
            tracing::warn!("an ingress task did not stop in time");
        }
    }
}
