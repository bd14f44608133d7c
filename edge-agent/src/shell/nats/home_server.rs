//! Moves a connected terminal to a better NATS server. There are two cases:
//!
//! - No node is reachable through the current server, or the server rejects the terminal's requests.
//! - The current server is in another region. A distant server has higher latency, and the terminal would lose its
//!   connection if that region failed.
//!
//! The terminal switches only after a node has replied through the other server. While all nodes are down, no terminal
//! can log in, so one that disconnected could not reconnect.

use super::connection::Connection;
use super::connector::{Connector, PathHints};
use crate::platform::boot_clock::sleep;
use crate::platform::entropy::Entropy;
use crate::shell::config::Config;
use async_nats::ServerAddr;
use events::ids::{DeviceId, RegionName};
use protocol::envelope::ticket::encode_hello;
use rand_core::Rng as _;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tokio::sync::watch;

/// The longest pause between two probes. The shortest is half of this, so that terminals do not all move at once.
const LOOK_EVERY_MILLIS: u64 = 120_000;
/// How many times the pause doubles while probes of other servers fail. Each probe costs that server a login.
const DOUBLINGS_MAX: usize = 2;

/// A list of servers, and perhaps a connection to the one with this index.
pub struct Route {
    pub home: HomeSearch,
    pub connected: Option<(usize, Connection)>,
}

pub struct HomeSearch {
    pub connector: Connector,
    /// Those of the terminal's own region come first.
    pub servers: Vec<ServerAddr>,
    /// The current server last replied that there are no responders, or that it rejects this terminal's requests.
    pub lacks_node: watch::Sender<bool>,
    pub spread_millis: AtomicU32,
    region: RegionName,
    subject_prefix: String,
    device: Option<DeviceId>,
    /// A terminal whose maximum backoff is shorter than the default pause probes more often.
    backoff_max_millis: u64,
}

impl HomeSearch {
    pub fn new(config: &Config, connector: Connector, device: Option<DeviceId>, spread_millis: u32) -> Self {
        HomeSearch {
            connector,
            servers: config.nats.shuffled_servers(),
            lacks_node: watch::Sender::default(),
            spread_millis: spread_millis.into(),
            region: config.region.clone(),
            subject_prefix: config.subject_prefix(),
            device,
            backoff_max_millis: config.settings().backoff_max,
        }
    }

    /// Connects to the first server through which a node answers.
    pub async fn probe(self) -> Option<Route> {
        for at in 0..self.servers.len() {
            if let Some(connection) = Box::pin(self.try_server(&self.servers[at], PathHints::default())).await
            {
                return Some(Route { home: self, connected: Some((at, connection)) });
            }
        }
        None
    }

    /// Waits until a server is better than `current`, which calls itself `name`. Returns its index and a connection.
    pub async fn find_better(&self, current: usize, name: String, hints: PathHints) -> (usize, Connection) {
        let (count, mut failures) = (self.servers.len(), 0);
        loop {
            if current == 0 || !is_abroad(&name, &self.region) {
                let _unchanged =
                    self.lacks_node.subscribe().wait_for(|lacks| *lacks && count > 1).await.is_ok();
            }
            let half = (LOOK_EVERY_MILLIS.min(self.backoff_max_millis) / 2).max(1);
            // Wait at least the login spread, because all terminals of a region may want to switch servers.
            let half = half.max(self.spread_millis.load(Relaxed).into());
            let half = half << (failures / count).min(DOUBLINGS_MAX);
            sleep(Duration::from_millis(half + Entropy.next_u64() % half)).await;
            let lacks_node = count > 1 && *self.lacks_node.borrow();
            let (candidates, why) = if lacks_node {
                failures += 1;
                let next = (current + 1 + (failures - 1) % (count - 1)) % count;
                (vec![next], "no node responds through the current server")
            } else {
                failures = 0;
                // The first server may be reachable only on its other port.
                let is_first = |at: &usize| self.servers[*at].host() == self.servers[0].host();
                let home = (0..current).filter(|at| is_abroad(&name, &self.region) && is_first(at));
                (home.collect(), "the new server is in this terminal's region")
            };
            for at in candidates {
                if let Some(connection) = Box::pin(self.try_server(&self.servers[at], hints)).await {
                    tracing::info!(
                        server = self.servers[at].as_url_str(),
                        why,
                        "switching to another NATS server"
                    );
                    return (at, connection);
                }
            }
        }
    }

    /// Logs in and sends a hello, which adds nothing to the cluster's log. None unless a node answers it. A terminal
    /// without a device id only logs in.
    async fn try_server(&self, server: &ServerAddr, hints: PathHints) -> Option<Connection> {
        let connection = self.connector.connect_with_any_clock(server, hints).await.ok()?;
        if let Some(device) = self.device {
            connection.hello(&self.subject_prefix, device, encode_hello(device)).await?;
        }
        Some(connection)
    }
}

/// Whether a server belongs to another region. Muster names servers `REGION-N`, or `muster-REGION` if there is only
/// one region. False for other names, because their region is unknown.
fn is_abroad(server: &str, region: &RegionName) -> bool {
    let numbered = server.rsplit_once('-').filter(|(_, number)| number.parse::<u16>().is_ok());
    let named = numbered.map(|(name, _)| name).or_else(|| server.strip_prefix("muster-"));
    named.is_some_and(|name| name != region.as_str())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_region_is_derived_from_the_server_name() {
        let region: RegionName = "eu-west".parse().unwrap();
        assert!(is_abroad("us-1", &region) && is_abroad("eu-2", &region) && is_abroad("muster-us", &region));
        assert!(!is_abroad("eu-west-1", &region) && !is_abroad("muster-eu-west", &region));
        assert!(!is_abroad("NDQ7A3", &region), "who knows");
    }
}
