//! Makes requests wait for a slot at a service of limited capacity.

use crate::config::Route;
use crate::decision::{FairQueue, QueueLimits};
use events::ids::DeviceId;
use parking_lot::{Mutex, MutexGuard};
use prometheus_client::metrics::gauge::Gauge;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

/// The queue of each route, by its prefix.
#[derive(Default)]
pub(super) struct Queues(Mutex<HashMap<String, Arc<Queue>>>);

pub(super) struct Queue {
    /// A request gets a message when its turn comes. Dropping the sender refuses it.
    requests: Mutex<FairQueue<oneshot::Sender<()>>>,
    created: Instant,
}

/// A request's claim on the service. Dropping it lets the next request go.
pub(super) struct Claim {
    queue: Arc<Queue>,
    device: DeviceId,
    state: State,
}

enum State {
    Waiting { turn: oneshot::Receiver<()>, gauge: Gauge },
    InService { since: Instant },
}

impl Queues {
    /// `None` for a route without a capacity. A queue follows the settings when they are reloaded.
    pub(super) fn of(&self, prefix: &str, route: &Route) -> Option<Arc<Queue>> {
        let limits = QueueLimits {
            capacity: route.capacity?,
            waiting: route.max_waiting,
            waiting_per_device: route.max_waiting_per_device,
        };
        let mut queues = self.0.lock();
        if let Some(queue) = queues.get(prefix) {
            queue.requests.lock().limits = limits;
            return Some(queue.clone());
        }
        let queue = Arc::new(Queue { requests: Mutex::new(FairQueue::new(limits)), created: Instant::now() });
        queues.insert(prefix.to_owned(), queue.clone());
        Some(queue)
    }

    pub(super) fn are_empty(&self) -> bool {
        self.0.lock().values().all(|queue| queue.requests.lock().is_empty())
    }
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, FairQueue<oneshot::Sender<()>>> {
        let mut requests = self.requests.lock();
        requests.advance(self.created.elapsed());
        requests
    }

    pub(super) fn is_far_above_share(&self, device: DeviceId) -> bool {
        self.lock().is_far_above_share(device)
    }

    /// Lets a request pass at once. Also returns whether it exceeds the capacity while its device is far above its share.
    pub(super) fn bypass(self: &Arc<Self>, device: DeviceId) -> (Claim, bool) {
        let mut requests = self.lock();
        let is_excess = !requests.has_room_for(device) && requests.is_far_above_share(device);
        requests.start(device);
        (Claim { queue: self.clone(), device, state: State::InService { since: Instant::now() } }, is_excess)
    }

    /// `None` if the request is refused, or if its turn does not come in time.
    pub(super) async fn wait(
        self: &Arc<Self>,
        device: DeviceId,
        within: Duration,
        gauge: &Gauge,
    ) -> Option<Claim> {
        let mut claim = {
            let mut requests = self.lock();
            dispatch(&mut requests);
            let state = if requests.has_room_for(device) {
                requests.start(device);
                State::InService { since: Instant::now() }
            } else {
                let (sender, turn) = oneshot::channel();
                drop(requests.push(device, sender));
                gauge.inc();
                State::Waiting { turn, gauge: gauge.clone() }
            };
            Claim { queue: self.clone(), device, state }
        };
        if let State::Waiting { turn, gauge } = &mut claim.state {
            tokio::time::timeout(within, turn).await.ok()?.ok()?;
            gauge.dec();
            claim.state = State::InService { since: Instant::now() };
        }
        Some(claim)
    }
}

impl Claim {
    pub(super) fn device(&self) -> DeviceId {
        self.device
    }

    /// Whether other requests are waiting.
    pub(super) fn has_backlog(&self) -> bool {
        self.queue.lock().has_backlog()
    }
}

/// A claim withdraws its request under the lock before it drops the receiver, so every message arrives.
fn dispatch(requests: &mut FairQueue<oneshot::Sender<()>>) {
    while let Some(next) = requests.pop() {
        let _ = next.send(());
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let mut requests = self.queue.lock();
        match &mut self.state {
            State::InService { since } => requests.finish(self.device, Some(since.elapsed())),
            State::Waiting { turn, gauge } => {
                gauge.dec();
                turn.close();
                match turn.try_recv() {
                    Ok(()) => requests.finish(self.device, None),
                    Err(_) => requests.withdraw(self.device, oneshot::Sender::is_closed),
                }
            }
        }
        dispatch(&mut requests);
    }
}
