//! A bounded queue of answers. One task sends them to the bus in bursts.

use crate::bus::subject::ReplyInbox;
use crate::bus::{Bus, Outgoing};
use crate::supervisor::Supervisor;
use bytes::Bytes;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::timeout;

/// The maximum number of bursts queued for a saturated connection. Further senders wait.
const BURSTS_MAX: usize = 64;

/// Answers that the bus does not accept within this time are dropped, since terminals ask again by then.
const PUBLISH_WITHIN: Duration = Duration::from_secs(2);

/// A handle for sending; clones share it. The writing task ends when the last is gone.
#[derive(Clone)]
pub struct Outbox(mpsc::Sender<Vec<Outgoing>>);

impl Outbox {
    #[must_use]
    pub fn open(supervisor: &Supervisor, bus: Arc<dyn Bus>) -> (Outbox, JoinHandle<()>) {
        let (outbox, bursts) = Outbox::channel();
        (outbox, supervisor.spawn("outbox", write(bus, bursts)))
    }

    /// An outbox whose bursts the caller receives.
    #[must_use]
    pub fn channel() -> (Outbox, mpsc::Receiver<Vec<Outgoing>>) {
        let (sender, bursts) = mpsc::channel(BURSTS_MAX);
        (Outbox(sender), bursts)
    }

    /// Queues a burst behind the pending ones. An empty burst costs nothing.
    pub async fn send(&self, burst: Vec<Outgoing>) {
        if !burst.is_empty() {
            // The writer outlives every handle.
            let _ = self.0.send(burst).await;
        }
    }

    /// Sends an answer only if there is room now. It is for unimportant answers.
    pub fn offer(&self, outgoing: Outgoing) {
        let _ = self.0.try_send(vec![outgoing]);
    }

    /// Sends one answer from a thread outside of the async runtime.
    pub fn send_blocking(&self, outgoing: Outgoing) {
        let _ = self.0.blocking_send(vec![outgoing]);
    }
}

async fn write(bus: Arc<dyn Bus>, mut bursts: mpsc::Receiver<Vec<Outgoing>>) {
    while let Some(mut burst) = bursts.recv().await {
        let size = burst.len();
        // A terminal that gets no reply retries, and the projector retains the outcome for it.
        match timeout(PUBLISH_WITHIN, bus.publish(&mut burst)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, answers = size, "cannot send replies"),
            Err(_) => tracing::warn!(answers = size, "NATS is not accepting replies"),
        }
    }
}

impl Outgoing {
    #[must_use]
    pub fn to(inbox: ReplyInbox, payload: impl Into<Bytes>) -> Self {
        Outgoing { subject: inbox.into_subject(), payload: payload.into() }
    }
}
