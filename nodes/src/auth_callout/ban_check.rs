//! Confirms each ban with each NATS server, and closes the connections that are left.
//!
//! The [`Cutter`] asks all servers at once, and cannot know who did not respond. It misses a server that has lost its
//! routes, and all servers but one after a reload of a configuration that does not export the list of connections.

use super::connz::{self, ConnzResponse};
use super::cutter::Cutter;
use crate::bus::ServerLink;
use async_nats::Client;
use async_nats::connection::State;
use events::ids::SourceId;
use futures::StreamExt as _;
use futures::future::join_all;
use nodes_api::health_issues::BAN_UNCONFIRMED;
use parking_lot::Mutex;
use platform::ticks;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::{Instant, timeout};

const CHECK_EVERY: Duration = Duration::from_secs(1);
const RESPONSES_WITHIN: Duration = Duration::from_secs(5);
const REPORTED_AFTER: Duration = Duration::from_secs(10);

struct BanCheck<'a> {
    cutter: &'a Cutter,
    /// Numbers the reply subjects, so that a late response is not taken for that of another request.
    requests: AtomicU64,
    /// The description of each server that has an overdue ban, by its address.
    overdue: Mutex<BTreeMap<&'a str, String>>,
}

/// Without `links`, the node has only the server at `address`, to which the cutter is connected.
pub async fn run(cutter: &Cutter, links: &[ServerLink], address: &str) {
    let check = BanCheck { cutter, requests: AtomicU64::new(0), overdue: Mutex::default() };
    if links.is_empty() {
        check.watch(address, &cutter.client).await;
    }
    join_all(links.iter().map(|link| check.watch(&link.address, &link.client))).await;
}

impl<'a> BanCheck<'a> {
    async fn watch(&self, address: &'a str, client: &Client) {
        let projector = &self.cutter.projector;
        let applied = projector.applied();
        let mut seen = *applied.borrow();
        let mut pending = VecDeque::<SourceId>::new();
        let mut failing_since = None::<Instant>;
        loop {
            let before = std::mem::replace(&mut seen, *applied.borrow());
            pending.extend(self.cutter.banned_since(before));
            // The server completes the logins that were granted before these bans.
            ticks::next(CHECK_EVERY).await;
            while let Some(source) = pending.front() {
                let asked = Instant::now();
                if projector.read(|state| state.is_banned(source)) && !self.confirm(client, source).await {
                    failing_since.get_or_insert(asked);
                    break;
                }
                pending.pop_front();
                failing_since = None;
            }
            let is_overdue = failing_since.is_some_and(|since| since.elapsed() >= REPORTED_AFTER);
            self.report(address, pending.front().filter(|_| is_overdue));
        }
    }

    async fn confirm(&self, client: &Client, source: &SourceId) -> bool {
        if client.connection_state() != State::Connected {
            return false;
        }
        let closing = async {
            self.close(client, source.at_gate().unwrap_or(source.as_str()), None).await?;
            if let (None, Some((region, user))) = (source.at_gate(), source.as_str().split_once('.')) {
                self.close(client, user, Some(region)).await?;
            }
            Some(())
        };
        timeout(RESPONSES_WITHIN, closing).await == Ok(Some(()))
    }

    /// Closes the connections of `user` on the client's own server, and returns `None` if some may be left. A static
    /// user has a `region`. It can reconnect, so its list need not become empty.
    async fn close(&self, client: &Client, user: &str, region: Option<&str>) -> Option<()> {
        let own = client.try_server_info()?;
        let reply = format!("{}.ban.{}", self.cutter.inbox, self.requests.fetch_add(1, Ordering::Relaxed));
        let mut responses = client.subscribe(reply.clone()).await.ok()?;
        connz::ask_server(client, &own.server_name, user, reply.clone()).await;
        let ConnzResponse { server, data } = serde_json::from_slice(&responses.next().await?.payload).ok()?;
        if server.id != own.server_id {
            return None;
        }
        if region.is_some_and(|region| !server.is_of(region)) {
            return Some(());
        }
        for connection in &data.connections {
            connz::kick(client, &server.id, connection.cid, reply.clone()).await;
        }
        for _ in &data.connections {
            // An empty response means that nobody handles kicks; an error, that the connection was already closed.
            let response = responses.next().await.filter(|response| !response.payload.is_empty())?;
            self.cutter.counters.cut.inc_by(u64::from(connz::was_kicked(&response.payload)));
        }
        (region.is_some() || data.connections.len() < connz::PAGE).then_some(())
    }

    fn report(&self, address: &'a str, oldest: Option<&SourceId>) {
        let mut overdue = self.overdue.lock();
        match oldest {
            Some(source) => overdue.insert(address, format!("{address}: {source} and later bans")),
            None => overdue.remove(address),
        };
        let each = Vec::from_iter(overdue.values().map(String::as_str));
        let what = (!each.is_empty()).then(|| format!("{} ({})", BAN_UNCONFIRMED.cause, each.join("; ")));
        self.cutter.projector.measures().health_issues.set(&BAN_UNCONFIRMED, what);
    }
}
