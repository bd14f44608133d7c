//! Follows a rotation of the ticket key: reports which keys the NATS servers and the passwords of sources use, and
//! closes the connections whose password belongs to a retired key.

use super::cutter::Cutter;
use crate::bus::{Trust, accepts_nkey, nodes_key};
use crate::config::NatsConfig;
use crate::telemetry::measures::Measures;
use async_nats::ServerAddr;
use events::keyring::Keyring;
use events::time::{DAY_MILLIS, Timestamp};
use futures::future::join_all;
use nodes_api::{PasswordTicketKey, ServerTicketKey, TicketKeyUse};
use parking_lot::Mutex;
use platform::clock::Clock;
use platform::shared_keyring::SharedKeyring;
use platform::ticks;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

const PROBE_INTERVAL: Duration = Duration::from_secs(5);
const PASSWORDS_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of remembered sources, and of connections per key. Other connections end with their grants.
const REMEMBERED_MAX: usize = 16_384;
const REPORTED_MAX: usize = 200;

/// A server's ID, and its number for a connection.
type Connection = (String, u64);

/// The password logins that this node admitted while it had several ticket keys.
#[derive(Default)]
pub struct PasswordLogins {
    latest: BTreeMap<String, (u32, Timestamp)>,
    connections: BTreeMap<u32, VecDeque<Connection>>,
}

impl PasswordLogins {
    pub fn note(&mut self, source: &str, key: u32, connection: Connection, now: Timestamp) {
        if self.latest.len() < REMEMBERED_MAX || self.latest.contains_key(source) {
            self.latest.insert(source.to_owned(), (key, now));
        }
        let connections = self.connections.entry(key).or_default();
        connections.push_front(connection);
        connections.truncate(REMEMBERED_MAX);
    }

    /// Forgets old logins and retired keys, and returns the connections of those keys.
    fn expire(&mut self, keyring: &Keyring, now: Timestamp) -> Vec<Connection> {
        let is_accepted = |key: u32| keyring.ticket_keys.iter().any(|ticket| ticket.id == key);
        self.latest.retain(|_, (key, at)| is_accepted(*key) && now.millis_since(*at) < DAY_MILLIS);
        self.connections
            .extract_if(.., |key, _| !is_accepted(*key))
            .flat_map(|(_, retired)| retired)
            .collect()
    }

    fn report(&self) -> Vec<PasswordTicketKey> {
        let mut logins = Vec::from_iter(&self.latest);
        logins.sort_by_key(|(_, (key, _))| *key);
        let logins = logins.into_iter().take(REPORTED_MAX);
        logins
            .map(|(source, &(key, last_login))| PasswordTicketKey { source: source.clone(), key, last_login })
            .collect()
    }
}

pub async fn watch_passwords(logins: &Mutex<PasswordLogins>, cutter: &Cutter, clock: &dyn Clock) {
    loop {
        let retired = logins.lock().expire(&cutter.keyring.current(), clock.now());
        for (server, connection) in retired {
            cutter.kick(&server, connection).await;
        }
        let report = logins.lock().report();
        cutter.projector.measures().ticket_keys.lock().get_or_insert_default().passwords = report;
        ticks::next(PASSWORDS_INTERVAL).await;
    }
}

fn servers(config: &NatsConfig) -> Vec<ServerAddr> {
    config.urls.iter().chain(&config.far_urls).filter_map(|url| url.parse().ok()).collect()
}

fn report(server: &ServerAddr, key: Option<u32>) -> ServerTicketKey {
    ServerTicketKey { server: format!("{}:{}", server.host(), server.port()), key }
}

/// The status before the first probe.
pub fn unknown_use(config: &NatsConfig) -> TicketKeyUse {
    TicketKeyUse {
        servers: servers(config).iter().map(|server| report(server, None)).collect(),
        passwords: Vec::new(),
    }
}

pub async fn watch_servers(config: &NatsConfig, keyring: &SharedKeyring, measures: &Measures) {
    // The node's own connection reports an unusable CA file.
    let Ok(trust) = Trust::of(config) else { return };
    let servers = servers(config);
    let mut keys = vec![None; servers.len()];
    loop {
        let probes = servers.iter().zip(keys).map(|(server, last)| key_of(server, &trust, keyring, last));
        keys = join_all(probes).await;
        let reports = servers.iter().zip(&keys).map(|(server, key)| report(server, *key)).collect();
        measures.ticket_keys.lock().get_or_insert_default().servers = reports;
        tokio::time::sleep(PROBE_INTERVAL).await;
    }
}

/// A server's configuration lists the nodes' nkey of its ticket key, so a login reveals the key even of an idle server.
async fn key_of(
    server: &ServerAddr,
    trust: &Trust,
    keyring: &SharedKeyring,
    last: Option<u32>,
) -> Option<u32> {
    let mut tickets = keyring.current().ticket_keys.clone();
    if let [only] = &tickets[..] {
        return Some(only.id);
    }
    // The server logs each rejected login.
    tickets.sort_by_key(|ticket| Some(ticket.id) != last);
    for ticket in tickets {
        match accepts_nkey(server, trust, &nodes_key(&ticket.key)).await {
            Ok(true) => return Some(ticket.id),
            Ok(false) => {}
            Err(_) => return last,
        }
    }
    None
}
