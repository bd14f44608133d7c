//! Moves a connected terminal to a better NATS server. There are two cases:
//!
//! - No node is reachable through the current server, or the server rejects the terminal's requests.
//! - The current server is in another region. A distant server has higher latency, and the terminal would lose its
//!   connection if that region failed.
//!
//! The terminal switches only after a node has replied through the other server. While all nodes are down, no terminal
//! can log in, so one that disconnected could not reconnect.

use super::connector::{Connector, LastLogin};
use super::server_order::ServerOrder;
use crate::platform::entropy::Entropy;
use async_nats::connection::State;
use async_nats::{Client, Request, ServerAddr};
use events::envelope::ticket::encode_hello;
use events::ids::{DeviceId, RegionName};
use rand_core::Rng as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::task::AbortHandle;
use tokio::time::sleep;

/// The longest pause between two probes. The shortest is half of this, so that terminals do not all move at once.
const LOOK_EVERY_MILLIS: u64 = 120_000;
/// How many times the pause doubles while probes of other servers fail. Each probe costs that server a login.
const DOUBLINGS_MAX: u32 = 2;

/// The task ends with its connection.
pub(super) struct HomeServer(AbortHandle);

/// What the task needs.
pub(super) struct HomeSearch {
    pub client: Client,
    pub connector: Arc<Connector>,
    pub order: Arc<ServerOrder>,
    /// The first server is in the terminal's own region.
    pub servers: Vec<ServerAddr>,
    pub region: RegionName,
    /// The subject, up to the device ID.
    pub subject_prefix: String,
    pub device: Option<DeviceId>,
    /// The server last replied that there are no responders.
    pub unheard: Arc<AtomicBool>,
    /// A terminal whose maximum backoff is shorter than the default pause probes more often.
    pub backoff_max_millis: u64,
}

impl HomeServer {
    /// Starts the task; none if there is only one server.
    pub fn look_for(search: HomeSearch) -> Option<HomeServer> {
        (search.servers.len() > 1).then(|| HomeServer(tokio::spawn(search.run()).abort_handle()))
    }
}

impl Drop for HomeServer {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl HomeSearch {
    async fn run(self) {
        let (count, mut in_vain) = (self.servers.len(), 0_u32);
        loop {
            let half = (LOOK_EVERY_MILLIS.min(self.backoff_max_millis) / 2).max(1);
            // Wait at least the login spread, because all terminals of a region may want to switch servers.
            let half = half.max(self.order.spread_millis().into());
            let half = half << (in_vain / count as u32).min(DOUBLINGS_MAX);
            sleep(Duration::from_millis(half + Entropy.next_u64() % half)).await;
            let (current, unheard) = (self.order.current(), self.unheard.load(Ordering::Relaxed));
            let is_abroad =
                || current != 0 && is_abroad(&self.client.server_info().server_name, &self.region);
            if self.client.connection_state() != State::Connected || !(unheard || is_abroad()) {
                in_vain = 0;
                continue;
            }
            let other = if unheard { (current + 1 + in_vain as usize % (count - 1)) % count } else { 0 };
            if self.try_server(&self.servers[other]).await.is_none() {
                in_vain = if unheard { in_vain.saturating_add(1) } else { 0 };
                continue;
            }
            let why = if unheard {
                "no node responds through the current server"
            } else {
                "the new server is in this terminal's region"
            };
            tracing::info!(
                server = self.servers[other].as_url_str(),
                why,
                "switching to another NATS server"
            );
            self.unheard.store(false, Ordering::Relaxed);
            self.order.want(other);
            let _closed = self.client.force_reconnect().await;
        }
    }

    /// Logs in and sends a hello, which adds nothing to the cluster's log. None unless a node answers it. A terminal
    /// without a device id only logs in.
    async fn try_server(&self, server: &ServerAddr) -> Option<()> {
        let client = self.connector.options(&LastLogin::default()).connect(server).await.ok()?;
        let Some(device) = self.device else { return Some(()) };
        let inbox = format!("_INBOX_{device}.{:016x}.1", Entropy.next_u64());
        let hello = Request::new().inbox(inbox).payload(encode_hello(device).into());
        client.send_request(format!("{}{device}.hello", self.subject_prefix), hello).await.ok().map(drop)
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
