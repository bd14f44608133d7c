//! Closes leaked connections, which nats-server cannot limit per user, and logs how many each device leaked.
//!
//! ```text
//!   repeated logins of a few users ───▶ list theirs ─┐
//!   of many users, a start, or time ──▶ list all ────┴─▶ excess ─▶ kick ─▶ confirmed ─▶ `ConnectionsLeaked`
//! ```
//!
//! Logins only decide when to look. The servers' own lists decide what is closed, so it does not matter which node
//! admitted a connection, or whether that node has restarted since.

mod excess;
mod listing;

use super::connz;
use super::counters::CalloutCounters;
use crate::proposer::Proposer;
use crate::shared_projector::SharedProjector;
use async_nats::Client;
use events::ids::{DeviceId, LotId};
use events::limits::LEAK_ENTRIES_MAX;
use events::vocabulary::ConnectionsLeaked;
use events::vocabulary::signal::LeakCount;
use excess::{OpenConnection, User, excess};
use futures::StreamExt;
use listing::Lister;
use parking_lot::Mutex;
use platform::ticks;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

const LOOK_EVERY: Duration = Duration::from_secs(1);
const REPORT_EVERY: Duration = Duration::from_secs(5);
/// A user's connections are listed after this many logins through this node.
const SUSPECT_AT_LOGINS: u8 = 3;
/// With more suspects than this, plus one for each page, it is cheaper to list all connections.
const SUSPECTS_MAX: usize = 8;
/// A fast leak is among a server's newest connections. While listing only those closes at least `NEWEST_CLOSED_MIN`, a
/// full sweep, whose cost grows with the square of the server's size, waits for its routine time.
const NEWEST_LISTED: usize = 8 * connz::PAGE;
const NEWEST_CLOSED_MIN: usize = 100;
/// The interval of routine sweeps, which find slow leaks: 20 s for 1,000 connections, and 33 minutes for 100,000.
const SWEEP_PAUSE_PER_CONNECTION: Duration = Duration::from_millis(20);
/// Kicks share a connection with the responses to logins, and must not delay them.
const KICKS_AT_ONCE: usize = 100;
const KICK_PAUSE: Duration = Duration::from_millis(20);

/// The logins since the last sweep. Only admitted devices and lots count, so the fleet's size bounds its memory.
#[derive(Default)]
pub struct LoginCounts {
    counts: HashMap<User, u8>,
    suspects: VecDeque<User>,
}

impl LoginCounts {
    pub fn note(&mut self, name: &str) {
        let Some(user) = User::named(name) else { return };
        let count = self.counts.entry(user).or_default();
        *count = count.saturating_add(1);
        if *count == SUSPECT_AT_LOGINS {
            self.suspects.push_back(user);
        }
    }

    fn next_suspect(&mut self) -> Option<User> {
        let user = self.suspects.pop_front()?;
        self.counts.insert(user, 0);
        Some(user)
    }

    /// A user that has leaked is a suspect again after one login.
    fn distrust(&mut self, user: User) {
        let count = self.counts.entry(user).or_default();
        if *count == 0 {
            *count = SUSPECT_AT_LOGINS - 1;
        } else if *count < SUSPECT_AT_LOGINS {
            *count = SUSPECT_AT_LOGINS;
            self.suspects.push_back(user);
        }
    }
}

pub struct LeakGuard<'a> {
    pub client: Client,
    /// The prefix of the subjects on which the servers respond.
    pub inbox: &'a str,
    pub logins: &'a Mutex<LoginCounts>,
    pub projector: &'a SharedProjector,
    pub proposer: Proposer,
    /// A node that cannot commit may not know the sizes of lots.
    pub serving: watch::Receiver<bool>,
    pub counters: &'a CalloutCounters,
    /// The number of connections of the fullest server.
    pub server_size: AtomicU32,
}

impl LeakGuard<'_> {
    pub async fn run(&self) {
        let closed = Mutex::default();
        tokio::join!(self.count_closed(&closed), self.report(&closed), self.sweep(), self.check_suspects());
    }

    async fn lister(&self, name: &str) -> Option<Lister<'_>> {
        Lister::new(&self.client, format!("{}.{name}", self.inbox), &self.server_size).await
    }

    fn has_many_suspects(&self) -> bool {
        let pages = self.server_size.load(Ordering::Relaxed) as usize / connz::PAGE;
        self.logins.lock().suspects.len() > SUSPECTS_MAX + pages
    }

    async fn sweep(&self) {
        let Some(mut lister) = self.lister("all").await else { return };
        let mut due = Instant::now();
        let mut is_outdated = true;
        loop {
            ticks::next(LOOK_EVERY).await;
            is_outdated |= !self.logins.lock().counts.is_empty();
            let is_needed = is_outdated && due <= Instant::now() || self.has_many_suspects();
            if !is_needed || !*self.serving.borrow() {
                continue;
            }
            let logins = std::mem::take(&mut *self.logins.lock());
            if Instant::now() < due {
                let newest = lister.list(None, NEWEST_LISTED).await;
                let closed = newest.len() - self.close_excess(newest).await;
                let saw_all = self.server_size.load(Ordering::Relaxed) as usize <= NEWEST_LISTED;
                if saw_all || closed >= NEWEST_CLOSED_MIN {
                    continue;
                }
            }
            let open = lister.list(None, usize::MAX).await;
            // A server may still have been completing the last logins.
            is_outdated = lister.is_incomplete || !logins.counts.is_empty();
            let kept = self.close_excess(open).await;
            due = Instant::now() + SWEEP_PAUSE_PER_CONNECTION * u32::try_from(kept).unwrap_or(u32::MAX);
        }
    }

    /// Runs beside the sweep, which takes minutes in a large fleet.
    async fn check_suspects(&self) {
        let Some(mut lister) = self.lister("user").await else { return };
        loop {
            ticks::next(LOOK_EVERY).await;
            let suspects = self.logins.lock().suspects.len();
            for _ in (0..suspects).take_while(|_| !self.has_many_suspects()) {
                let Some(user) = self.logins.lock().next_suspect() else { break };
                self.close_excess(lister.list(Some(user), usize::MAX).await).await;
            }
        }
    }

    /// Returns the number of listed connections that stay open.
    async fn close_excess(&self, open: Vec<OpenConnection>) -> usize {
        let listed = open.len();
        let projector = self.projector.clone();
        let lot_size =
            move |lot: &LotId| projector.read(|state| state.lot(lot).map_or(0, |lot| lot.devices as usize));
        let excess = tokio::task::spawn_blocking(move || excess(open, lot_size)).await.unwrap_or_default();
        for of_user in excess.chunk_by(|one, other| one.user == other.user) {
            self.logins.lock().distrust(of_user[0].user);
        }
        for connections in excess.chunks(KICKS_AT_ONCE) {
            for OpenConnection { user, server, cid, .. } in connections {
                connz::kick(&self.client, server, *cid, format!("{}.closed.{}", self.inbox, user.name()))
                    .await;
            }
            sleep(KICK_PAUSE).await;
        }
        listed - excess.len()
    }

    /// Counts only the kicks that a server confirms, because several nodes may kick one connection. Anybody can log in
    /// by lot, so a lot is not reported.
    async fn count_closed(&self, closed: &Mutex<BTreeMap<DeviceId, u32>>) {
        let Ok(mut responses) = self.client.subscribe(format!("{}.closed.*", self.inbox)).await else {
            return;
        };
        while let Some(response) = responses.next().await {
            if !connz::was_kicked(&response.payload) {
                continue;
            }
            self.counters.excess_closed.inc();
            if let Some(User::Device(device)) = response.subject.rsplit('.').next().and_then(User::named) {
                closed.lock().entry(device).and_modify(|count| *count = count.saturating_add(1)).or_insert(1);
            }
        }
    }

    /// Logs one bounded event per interval, with the highest counts. It is not retried, since it could count twice.
    async fn report(&self, closed: &Mutex<BTreeMap<DeviceId, u32>>) {
        loop {
            ticks::next(REPORT_EVERY).await;
            let mut counts = Vec::from_iter(std::mem::take(&mut *closed.lock()));
            if counts.is_empty() {
                continue;
            }
            counts.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
            closed.lock().extend(counts.split_off(counts.len().min(LEAK_ENTRIES_MAX)));
            let entries = counts.into_iter().map(|(device, closed)| LeakCount { device, closed }).collect();
            let _lost = self.proposer.propose_alongside(&[ConnectionsLeaked { entries }.into()]).await;
        }
    }
}
