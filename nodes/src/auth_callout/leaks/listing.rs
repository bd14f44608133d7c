//! Lists the connections of all NATS servers, page by page. A lost or late response only makes the list shorter.

use super::excess::{OpenConnection, User, client_address};
use crate::auth_callout::connz::{self, ConnzResponse, PAGE};
use async_nats::{Client, Subscriber};
use futures::StreamExt;
use std::collections::BTreeSet;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// How long to wait for a server that has responded before, and for any other one.
const KNOWN_SERVER_WITHIN: Duration = Duration::from_secs(5);
const OTHER_SERVER_WITHIN: Duration = Duration::from_millis(100);
/// A server scans all of its connections for each request, so the pause before a request grows with their number.
const PAUSE_PER_CONNECTION: Duration = Duration::from_micros(20);

pub struct Lister<'a> {
    client: &'a Client,
    inbox: String,
    responses: Subscriber,
    requests: u64,
    servers: BTreeSet<String>,
    /// The number of connections of the fullest server.
    server_size: &'a AtomicU32,
    /// Whether a response to the last listing is known to be missing.
    pub is_incomplete: bool,
}

impl<'a> Lister<'a> {
    pub async fn new(client: &'a Client, inbox: String, server_size: &'a AtomicU32) -> Option<Self> {
        let responses = client.subscribe(format!("{inbox}.*")).await.ok()?;
        Some(Lister {
            client,
            inbox,
            responses,
            requests: 0,
            servers: BTreeSet::new(),
            server_size,
            is_incomplete: false,
        })
    }

    /// The connections of one user, or of all devices and lots, among the newest `limit` of each server.
    pub async fn list(&mut self, user: Option<User>, limit: usize) -> Vec<OpenConnection> {
        let name = user.map(User::name).unwrap_or_default();
        let mut open = Vec::new();
        self.is_incomplete = false;
        let mut first_size = None;
        for offset in (0..limit).step_by(PAGE) {
            sleep(PAUSE_PER_CONNECTION * self.server_size.load(Ordering::Relaxed)).await;
            let pages = self.pages(&name, offset).await;
            if let (None, Some(size)) = (user, pages.iter().map(|page| page.data.total).max()) {
                self.server_size.store(size, Ordering::Relaxed);
            }
            open.extend(pages.iter().flat_map(open_connections));
            // New connections shift the pages, so a flood could otherwise prolong the listing forever.
            let size = pages.iter().map(|page| page.data.total as usize).max().unwrap_or(0);
            let is_overrun = offset > 2 * *first_size.get_or_insert(size);
            self.is_incomplete |= is_overrun;
            if is_overrun || pages.iter().all(|page| page.data.connections.len() < PAGE) {
                break;
            }
        }
        open
    }

    /// One page from each server.
    async fn pages(&mut self, user: &str, offset: usize) -> Vec<ConnzResponse> {
        self.requests += 1;
        let reply = format!("{}.{}", self.inbox, self.requests);
        connz::ask(self.client, user, offset, reply.clone()).await;
        let mut awaited = std::mem::take(&mut self.servers);
        let mut pages = Vec::new();
        loop {
            let is_waiting = pages.is_empty() || !awaited.is_empty();
            // The first request cannot know how many servers there are.
            let patience =
                if is_waiting || self.requests == 1 { KNOWN_SERVER_WITHIN } else { OTHER_SERVER_WITHIN };
            let Ok(Some(response)) = timeout(patience, self.responses.next()).await else {
                self.is_incomplete |= is_waiting;
                return pages;
            };
            let Ok(page) = serde_json::from_slice::<ConnzResponse>(&response.payload) else { continue };
            if response.subject.as_str() == reply {
                awaited.remove(&page.server.id);
                self.servers.insert(page.server.id.clone());
                pages.push(page);
            } else if !self.servers.contains(&page.server.id) {
                // A late response is outdated, but it reveals a slow server.
                awaited.insert(page.server.id);
            }
        }
    }
}

fn open_connections(page: &ConnzResponse) -> impl Iterator<Item = OpenConnection> {
    let server = Arc::<str>::from(page.server.id.as_str());
    page.data.connections.iter().filter_map(move |connection| {
        Some(OpenConnection {
            user: User::named(&connection.authorized_user)?,
            address: client_address(connection.ip.parse().ok()?),
            opened: connection.opened()?,
            server: server.clone(),
            cid: connection.cid,
            has_published: connection.in_msgs > 0,
            client: BuildHasherDefault::<DefaultHasher>::default().hash_one(&connection.name),
        })
    })
}
