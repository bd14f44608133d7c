//! Exchanges announcements over NATS, which two clusters share whenever they compete for the same terminals.

use crate::bus::{Bus, BusHealth, HISTORY_SUBJECT, Message, Outgoing, Subject};
use crate::fence::{Fence, Probe};
use events::keyring::{NumberedKey, TicketKey};
use parking_lot::Mutex;
use platform::shared_keyring::SharedKeyring;
use platform::ticks;
use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const PROBE_EVERY: Duration = Duration::from_secs(1);
/// A later reply may be a replay.
const REPLY_WITHIN_MILLIS: u64 = 3_000;
/// If this many of the node's own probes do not come back, NATS forbids the subject. The node then subscribes again,
/// because the server does not say when the permission is granted.
const ECHOES_MISSED_MAX: u32 = 10;

pub(super) struct Prober {
    pub bus: Arc<dyn Bus>,
    pub fence: Arc<Fence>,
    pub keyring: SharedKeyring,
    /// A queue group of this process alone, so that it gets every message.
    pub group: String,
    /// How long the node waits for replies on a new connection.
    pub listen_for: Duration,
    pub started: Instant,
    pub link: Mutex<ProbeLink>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct ProbeLink {
    /// When the first probe on the current connection was sent.
    pub since: Option<Instant>,
    pub is_forbidden: bool,
}

impl Prober {
    pub async fn run(&self) {
        let mut health = self.bus.health();
        loop {
            let is_connected = *health.borrow_and_update() == BusHealth::Connected;
            self.link.lock().since = is_connected.then(Instant::now);
            let probing = async {
                self.fence.listen_for(self.listen_for);
                loop {
                    self.probe_while_heard().await;
                    tokio::time::sleep(PROBE_EVERY).await;
                }
            };
            tokio::select! {
                () = probing, if is_connected => {}
                Ok(()) = health.changed() => {}
                else => return,
            }
        }
    }

    async fn probe_while_heard(&self) {
        let Ok(mut subscription) = self.bus.subscribe(HISTORY_SUBJECT, &self.group).await else { return };
        let (mut due, mut missed, mut messages) = (ticks::every(PROBE_EVERY), 0, Vec::new());
        while missed <= ECHOES_MISSED_MAX {
            tokio::select! {
                _ = due.tick() => {
                    missed += 1;
                    let sender = self.fence.short_announcement(self.fence.generation());
                    let probe = Probe { asker: self.fence.instance, asked_at_millis: self.uptime(), sender };
                    // Another cluster may have an older or a newer keyring.
                    for ticket in &self.keyring.current().ticket_keys {
                        self.send(&probe, &ticket.key).await;
                    }
                }
                goes_on = poll_fn(|cx| subscription.poll_burst(cx, &mut messages, 64)) => if !goes_on { return },
            }
            for Message { payload, .. } in messages.drain(..) {
                let keyring = self.keyring.current();
                match keyring.ticket_keys.iter().find_map(|it| Some((Probe::open(&payload, &it.key)?, it))) {
                    Some((probe, _)) if probe.sender.instance == self.fence.instance => {
                        (missed, self.link.lock().is_forbidden) = (0, false);
                    }
                    Some((probe, ticket)) => self.receive(probe, ticket).await,
                    None => {}
                }
            }
        }
        self.link.lock().is_forbidden = true;
    }

    /// A probe under a stolen key is not believed. It still gets a reply, which fences a predecessor that has only that key.
    async fn receive(&self, probe: Probe, ticket: &NumberedKey<TicketKey>) {
        let is_trusted = self.fence.keys().trusts_ticket_key(ticket.id);
        if is_trusted {
            self.fence.learn(&probe.sender, false);
        }
        if probe.asker == self.fence.instance {
            if is_trusted && self.uptime().abs_diff(probe.asked_at_millis) <= REPLY_WITHIN_MILLIS {
                self.fence.note_reply(&probe.sender, None);
            }
        } else if probe.asker == probe.sender.instance && !self.fence.sightings.lock().is_member(probe.asker)
        {
            for sender in self.fence.replies(probe.sender.generation) {
                self.send(&Probe { sender, ..probe }, &ticket.key).await;
            }
        }
    }

    async fn send(&self, probe: &Probe, key: &TicketKey) {
        let (subject, payload) = (Subject::from_static(HISTORY_SUBJECT), probe.seal(key));
        let _lost = self.bus.publish(&mut vec![Outgoing { subject, payload }]).await;
    }

    fn uptime(&self) -> u64 {
        u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX)
    }
}
