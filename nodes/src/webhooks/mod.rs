//! Webhooks: delivers changes to other systems over HTTP as signed CloudEvents, in log order, at least once.
//!
//! ```text
//!   feed (buffer, then live) ─▶ delivery_worker, one per webhook, on the leader ──▶ outbox ──POST──▶ receiver
//!   past_changes (the log) ───▶   │
//!                                 │ last delivered log index
//!                                 ▼
//!                              cursors ──▶ a local file and the peers' copies, where the next leader resumes
//! ```
//!
//! Invariants:
//! - The projector never blocks on the feed, so a slow receiver delays only its own worker.
//! - Changes that the feed no longer retains are read from the log. If that fails, one event reports the gap.
//! - An event has the same id on every retry and from every node.

mod counters;
mod cursor_exchange;
mod cursors;
mod delivery_worker;
pub mod event;
mod outbox;
mod receiver;
mod receivers_digest;
mod retry_after;
#[cfg(test)]
mod tests;

pub use crate::config::{SigningSecret, UnfitSecret};
pub use counters::{WebhookCounters, WebhookReading, WebhookReadings};
pub use cursors::Cursors;
pub use receiver::{AttemptResult, Receiver, ReceiverError};
pub use receivers_digest::receivers_digest;

use crate::config::WebhookConfig;
use crate::fence::Fence;
use crate::history::PastChanges;
use crate::peers::{PeerTransport, Roster};
use crate::raft::leadership::LeadershipWatch;
use crate::shared_projector::SharedProjector;
use crate::supervisor::propagate_panic;
use cursor_exchange::CursorExchange;
use delivery_worker::DeliveryWorker;
use events::ids::ClusterId;
use events::log::takeover::Lineage;
use outbox::Destination;
use platform::clock::Clock;
use platform::entropy::Entropy;
use std::sync::Arc;
use tokio::task::JoinSet;

/// The dependencies of [`Webhooks`].
pub struct WebhookDeps {
    pub cluster: ClusterId,
    pub hooks: Vec<WebhookConfig>,
    pub leadership: LeadershipWatch,
    pub fence: Arc<Fence>,
    pub projector: SharedProjector,
    pub past_changes: PastChanges,
    pub cursors: Arc<Cursors>,
    pub transport: Arc<dyn PeerTransport>,
    pub roster: Arc<Roster>,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
}

/// All webhooks of one node; they run while it leads.
pub struct Webhooks {
    fence: Arc<Fence>,
    leadership: LeadershipWatch,
    projector: SharedProjector,
    cursors: Arc<Cursors>,
    sharing: CursorExchange,
    workers: Vec<DeliveryWorker>,
}

impl Webhooks {
    /// Refuses receivers with an invalid configuration.
    pub fn new(deps: WebhookDeps) -> Result<Self, ReceiverError> {
        let WebhookDeps { cluster, hooks, leadership, projector, past_changes, cursors, .. } = deps;
        let WebhookDeps { transport, roster, clock, entropy, fence, .. } = deps;
        let workers = hooks.into_iter().map(|hook| {
            let to = Destination {
                cluster,
                receiver: Arc::new(Receiver::open(&hook)?),
                counters: Arc::new(WebhookCounters::new(&hook.name)),
                cursors: cursors.clone(),
                clock: clock.clone(),
                entropy: entropy.clone(),
            };
            Ok(DeliveryWorker {
                hook: Arc::new(hook),
                to,
                projector: projector.clone(),
                past_changes: past_changes.clone(),
                lineage: Lineage::default(),
            })
        });
        let workers = workers.collect::<Result<_, ReceiverError>>()?;
        let sharing = CursorExchange { cursors: cursors.clone(), transport, roster };
        Ok(Webhooks { fence, leadership, projector, cursors, sharing, workers })
    }

    /// Delivers while this node is the leader. Runs forever.
    pub async fn run(mut self) {
        while self.leadership.leads().await && self.lead(self.leadership.clone()).await {}
    }

    /// Delivers until this node loses leadership. Returns false if Raft has stopped.
    async fn lead(&self, mut leadership: LeadershipWatch) -> bool {
        // The former leader may have delivered more than it reported to this node.
        self.sharing.exchange().await;
        let mut tasks = JoinSet::new();
        tasks.spawn(self.sharing.clone().run());
        for delivery_worker in &self.workers {
            tasks.spawn(deliver_while_open(delivery_worker.clone(), self.fence.clone()));
        }
        let raft_runs = loop {
            tokio::select! {
                raft_runs = leadership.follows() => break raft_runs,
                Some(joined) = tasks.join_next() => propagate_panic(joined),
            }
        };
        tasks.shutdown().await;
        self.sharing.exchange().await;
        raft_runs
    }

    /// Persists the cursors, whichever node leads. Runs forever.
    pub fn keep_cursors(&self) -> impl Future<Output = ()> + Send + use<> {
        self.cursors.clone().keep()
    }

    /// Returns a function that reads the counters while this runs.
    #[must_use]
    pub fn readings(&self) -> WebhookReadings {
        let (leadership, projector, cursors) =
            (self.leadership.clone(), self.projector.clone(), self.cursors.clone());
        let counters: Vec<_> =
            self.workers.iter().map(|delivery_worker| delivery_worker.to.counters.clone()).collect();
        Arc::new(move || {
            let leads = leadership.is_here();
            let waiting = |name: &str| match cursors.all().get(name) {
                Some(&cursor) if leads => projector.feed().kept_after(cursor),
                _ => 0,
            };
            counters.iter().map(|counters| counters.read(waiting(counters.name()), leads)).collect()
        })
    }
}

async fn deliver_while_open(worker: DeliveryWorker, fence: Arc<Fence>) {
    worker.prepare();
    loop {
        let deliver = async {
            let lineage = fence.record().lineage_of(fence.generation());
            DeliveryWorker { lineage, ..worker.clone() }.run().await;
            // The feed has ended, so the node is stopping.
            std::future::pending().await
        };
        fence.while_open(deliver).await;
    }
}
