//! Serves auth callout requests while this node can commit.
//!
//! ```text
//!   subscription ─▶ queue, newest first ─▶ small groups, on crypto threads ─▶ responses ─▶ server
//!                                                  ▲                                         │
//!                                                  └── next group, once these are consumed ──┘
//! ```
//!
//! A server in a login storm reads responses slowly. Without this backpressure, responses would pile up and reach the
//! server after it had timed out.

use super::admission::Admission;
use super::login_queue::LoginQueue;
use async_nats::{Client, Message, Subscriber};
use bytes::Bytes;
use events::ids::GATE;
use futures::StreamExt;
use futures::future::{FutureExt as _, join_all};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

/// The subject of the servers' requests.
pub const CALLOUT: &str = "$SYS.REQ.USER.AUTH";
const QUEUE_GROUP: &str = "muster-gate";

/// Groups of logins in flight at once: one on this node, one at the server.
const GROUPS: usize = 2;
/// Logins per group. The server needs a few milliseconds for this many.
const GROUP_MAX: usize = 32;
/// If a server is silent for this long, the connection is broken.
const TAKES_WITHIN: Duration = Duration::from_secs(2);

pub struct CalloutService {
    pub client: Client,
    pub admission: Arc<Admission>,
    /// Whether this node can commit. A node that cannot commit leaves the queue group, since it may not know the latest
    /// bans.
    pub serving: watch::Receiver<bool>,
}

impl CalloutService {
    /// Answers requests while this node can commit, until the NATS client is closed.
    pub async fn run(mut self) {
        while self.serving.wait_for(|serves| *serves).await.is_ok() {
            let Ok(subscriber) = self.client.queue_subscribe(CALLOUT, QUEUE_GROUP.to_owned()).await else {
                return;
            };
            let Admission { clock, counters, .. } = &*self.admission;
            let waiting = LoginQueue::new(clock.clone(), counters.clone());
            let receiving = async {
                receive(subscriber, &waiting, self.serving.clone()).await;
                waiting.close();
            };
            tokio::join!(receiving, join_all((0..GROUPS).map(|_| self.answer_groups(&waiting))));
        }
    }

    async fn answer_groups(&self, waiting: &LoginQueue<Message>) {
        // The server processes a connection's messages in order, so a message that this node sends to itself returns
        // only after the earlier responses were consumed.
        let own = format!("_INBOX_{GATE}.{:016x}.taken", self.admission.entropy.number());
        let Ok(mut taken) = self.client.subscribe(own.clone()).await else { return };
        while let Some(group) = waiting.newest(GROUP_MAX).await {
            let admission = self.admission.clone();
            let answering = spawn_blocking(move || {
                group.iter().filter_map(|request| admission.answer(request)).collect::<Vec<_>>()
            });
            for (subject, answer) in answering.await.unwrap_or_default() {
                let _lost = self.client.publish(subject, answer).await;
            }
            // Discard late echoes from an earlier group.
            while taken.next().now_or_never().flatten().is_some() {}
            let _lost = self.client.publish(own.clone(), Bytes::new()).await;
            let _silent = timeout(TAKES_WITHIN, taken.next()).await;
        }
    }
}

/// Receives requests until this node has left the queue group and drained what was already delivered.
async fn receive(
    mut subscriber: Subscriber,
    waiting: &LoginQueue<Message>,
    mut serving: watch::Receiver<bool>,
) {
    let mut leaving = false;
    loop {
        let stopped = async {
            let _ended = serving.wait_for(|serves| !*serves).await.map(drop);
        };
        let message = tokio::select! {
            message = subscriber.next() => message,
            () = stopped, if !leaving => {
                leaving = true;
                // Without a connection there is nothing to leave.
                let _ = subscriber.drain().await;
                continue;
            }
        };
        match message {
            Some(message) => waiting.push(message),
            None => return,
        }
    }
}
