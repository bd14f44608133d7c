//! Tracks the network from which each terminal connects, as a keyed digest of the address prefix. The log shows whether
//! two terminals share a network, but not which network it is.
//!
//! ```text
//!   login ─▶ admitting node ─▶ every node: (device, network, facts) ─▶ logged with the device's next resume or activation
//! ```
//!
//! A message carries up to 64 logins. It is authenticated with a MAC key from the keyring, since a forged one would
//! place a terminal on another network. Lost or duplicated messages are harmless.

use super::NETWORKS;
use crate::shared_projector::SharedProjector;
use async_nats::Client;
use bytes::Bytes;
use events::ids::{DeviceId, Slot};
use events::keyring::{CalloutSecret, Keyring};
use events::vocabulary::network::NetworkFacts;
use futures::StreamExt;
use hmac::{Hmac, KeyInit, Mac};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sha2::Sha384;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use subtle::ConstantTimeEq;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};
use zeroize::Zeroizing;

/// The digest of a network.
pub type Network = [u8; 8];

/// Where a terminal has logged in from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    pub device: DeviceId,
    pub network: Network,
    pub facts: NetworkFacts,
}

/// The label that the MAC of a message covers.
const LABEL: &[u8] = b"fact";
const ENTRIES_MAX: usize = 64;
const TAG_BYTES: usize = 16;
const GATHERS_FOR: Duration = Duration::from_millis(10);

/// The key for digests of networks, and for the messages that share them.
pub(crate) struct NetworkKey(Zeroizing<[u8; 32]>);

impl NetworkKey {
    pub fn of(keyring: &Keyring) -> Self {
        NetworkKey(keyring.gate_secret(CalloutSecret::Networks))
    }

    /// Addresses with the same /24 (IPv4) or /48 (IPv6) are one network.
    pub fn digest(&self, address: IpAddr) -> Network {
        let tag = match address.to_canonical() {
            IpAddr::V4(address) => self.tag(b"v4", &address.octets()[..3]),
            IpAddr::V6(address) => self.tag(b"v6", &address.octets()[..6]),
        };
        std::array::from_fn(|at| tag[at])
    }

    pub fn seal(&self, logins: &[Login]) -> Vec<u8> {
        let mut message = postcard::to_vec(logins).unwrap_or_default();
        let tag = self.tag(LABEL, &message);
        message.extend_from_slice(&tag[..TAG_BYTES]);
        message
    }

    pub fn open(&self, message: &[u8]) -> Option<Vec<Login>> {
        let (body, tag) = message.split_at_checked(message.len().checked_sub(TAG_BYTES)?)?;
        let is_authentic = bool::from(self.tag(LABEL, body)[..TAG_BYTES].ct_eq(tag));
        is_authentic.then(|| postcard::from_bytes(body).ok())?
    }

    fn tag(&self, what: &[u8], text: &[u8]) -> [u8; 48] {
        #[allow(clippy::expect_used, reason = "HMAC takes a key of any length")]
        let mut mac = Hmac::<Sha384>::new_from_slice(&self.0[..]).expect("HMAC takes any key");
        mac.update(what);
        mac.update(text);
        mac.finalize().into_bytes().into()
    }
}

/// The networks known to this node: 20 bytes per device, however often it connects.
#[derive(Clone)]
pub struct Networks {
    known: Arc<Mutex<Vec<(Network, NetworkFacts)>>>,
    /// The login before the last one, of devices for which the log has no network yet. The last one may be a copy's.
    earlier: Arc<Mutex<BTreeMap<Slot, Network>>>,
    projector: SharedProjector,
}

impl Networks {
    #[must_use]
    pub fn new(projector: SharedProjector) -> Self {
        Networks { known: Arc::default(), earlier: Arc::default(), projector }
    }

    /// Records the networks from which these devices now connect.
    pub fn note(&self, logins: &[Login]) {
        for login in logins {
            let Some(slot) = self.projector.read(|state| state.slot_of(&login.device)) else { continue };
            let is_unlogged = self.is_unlogged(slot);
            let mut known = self.known.lock();
            if slot.index() >= known.len() {
                known.resize(slot.index() + 1, Default::default());
            }
            let (before, _) = std::mem::replace(&mut known[slot.index()], (login.network, login.facts));
            if !is_unlogged {
                self.earlier.lock().remove(&slot);
            } else if ![Network::default(), login.network].contains(&before) {
                self.earlier.lock().insert(slot, before);
            }
        }
    }

    fn is_unlogged(&self, slot: Slot) -> bool {
        self.projector
            .read(|state| state.device(slot).is_some_and(|device| *device.address() == Network::default()))
    }

    /// A network that must be logged before that of the last login, so that the log shows that there were two.
    #[must_use]
    pub fn take_earlier(&self, slot: Slot) -> Option<Network> {
        let earlier = self.earlier.lock().remove(&slot);
        earlier.filter(|_| self.is_unlogged(slot))
    }

    /// The network from which the device last connected.
    #[must_use]
    pub fn of(&self, slot: Slot) -> Option<(Network, NetworkFacts)> {
        let (network, facts) = self.known.lock().get(slot.index()).copied()?;
        (network != Network::default()).then_some((network, facts))
    }
}

/// Recently admitted terminals that have not been announced to the other nodes yet.
#[derive(Default)]
pub(super) struct RecentLogins {
    waiting: Mutex<Vec<Login>>,
    news: Notify,
}

impl RecentLogins {
    /// If the list is full, later ones are dropped; the next login reports again.
    pub fn note(&self, login: Login) {
        let mut waiting = self.waiting.lock();
        if waiting.len() < 64 * ENTRIES_MAX {
            waiting.push(login);
            self.news.notify_one();
        }
    }

    fn take(&self, key: &NetworkKey) -> Option<Bytes> {
        let mut waiting = self.waiting.lock();
        let some = waiting.len().min(ENTRIES_MAX);
        let entries: Vec<_> = waiting.drain(..some).collect();
        (!entries.is_empty()).then(|| key.seal(&entries).into())
    }
}

/// Announces this node's logins to all nodes, and receives the announcements of all nodes, including its own.
pub(super) async fn exchange(
    client: Client,
    key: &NetworkKey,
    recent_logins: &RecentLogins,
    networks: &Networks,
) {
    let Ok(mut told) = client.subscribe(NETWORKS).await else { return };
    let mut last_sent = Instant::now();
    loop {
        tokio::select! {
            () = recent_logins.news.notified() => {
                // Under load, one message carries many devices. The first login after an idle period is sent
                // immediately, since the terminal resumes within milliseconds.
                sleep_until(last_sent + GATHERS_FOR).await;
                last_sent = Instant::now();
                while let Some(message) = recent_logins.take(key) {
                    let _lost = client.publish(NETWORKS, message).await;
                }
            }
            message = told.next() => match message {
                Some(message) => networks.note(&key.open(&message.payload).unwrap_or_default()),
                None => return,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(byte: u8) -> NetworkKey {
        NetworkKey(Zeroizing::new([byte; 32]))
    }

    #[test]
    fn neighbours_share_a_digest_that_does_not_reveal_the_network() {
        let digest = |key: &NetworkKey, address: &str| key.digest(address.parse().unwrap());
        let own = key(1);
        assert_eq!(digest(&own, "192.0.2.1"), digest(&own, "192.0.2.254"));
        assert_eq!(digest(&own, "192.0.2.1"), digest(&own, "::ffff:192.0.2.9"));
        assert_ne!(digest(&own, "192.0.2.1"), digest(&own, "192.0.3.1"));
        assert_eq!(digest(&own, "2001:db8:1::1"), digest(&own, "2001:db8:1:ffff::9"));
        assert_ne!(digest(&own, "2001:db8:1::1"), digest(&own, "2001:db8:2::1"));
        assert_ne!(
            digest(&own, "192.0.2.1"),
            digest(&key(2), "192.0.2.1"),
            "another cluster sees another digest"
        );
    }

    #[test]
    fn only_nodes_of_this_cluster_can_report_a_terminals_network() {
        for asn in [None, Some(64_500)] {
            let facts = NetworkFacts { asn, ..NetworkFacts::default() };
            let told = [7, 8]
                .map(|byte| Login { device: DeviceId::from_bytes([byte; 16]), network: [byte; 8], facts })
                .to_vec();
            let sealed = key(1).seal(&told);
            assert_eq!(key(1).open(&sealed), Some(told));
            assert_eq!(key(2).open(&sealed), None);
            for cut in 0..sealed.len() {
                assert_eq!(key(1).open(&sealed[..cut]), None, "{cut}");
            }
            let mut altered = sealed;
            altered[3] ^= 1;
            assert_eq!(key(1).open(&altered), None);
        }
    }
}
