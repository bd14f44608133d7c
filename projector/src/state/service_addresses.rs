//! The networks from which a device uses the service, where they differ from those of its heartbeats.
//!
//! An address starts as a candidate. It is confirmed as a home once it presents a license token that was issued after
//! the address was recorded, which a one-time copy of the terminal cannot do.

use super::networks::Network;
use super::rare_list::RareList;
use events::time::{HOUR_MILLIS, Timestamp};
use serde::{Deserialize, Serialize};

const ADDRESSES_MAX: usize = 4;
/// An address is not replaced sooner than this, which bounds the log entries of a device that keeps changing networks.
const KEPT_MILLIS_MIN: u64 = 24 * HOUR_MILLIS;
/// A home is confirmed again with a token that is this much newer.
const RECONFIRM_MILLIS: u64 = 7 * 24 * HOUR_MILLIS;
const EXPIRY_MILLIS: u64 = 60 * 24 * HOUR_MILLIS;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ServiceAddress {
    network: Network,
    /// When it was first seen, or last confirmed.
    recorded: Timestamp,
    is_confirmed: bool,
}

impl ServiceAddress {
    fn is_expired(&self, now: Timestamp) -> bool {
        now.millis_since(self.recorded) >= EXPIRY_MILLIS
    }
}

/// Ordered by `recorded`, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ServiceAddresses(RareList<ServiceAddress>);

/// The result of a session that adds or confirms an address.
pub(crate) struct AddressUpdate {
    replaced: Option<Network>,
    address: ServiceAddress,
}

impl ServiceAddresses {
    pub(crate) const EMPTY: Self = ServiceAddresses(RareList::EMPTY);

    fn current(&self, now: Timestamp) -> impl Iterator<Item = &ServiceAddress> {
        self.0.iter().filter(move |address| !address.is_expired(now))
    }

    pub(crate) fn contains(&self, network: &Network, now: Timestamp) -> bool {
        self.current(now).any(|address| address.network == *network)
    }

    pub(crate) fn is_home(&self, network: &Network, now: Timestamp) -> bool {
        self.current(now).any(|address| address.is_confirmed && address.network == *network)
    }

    /// The best guess at where the device plays: its latest home, or else the first candidate.
    pub(crate) fn usual(&self, now: Timestamp) -> Option<&Network> {
        let home = self.current(now).filter(|address| address.is_confirmed).last();
        home.or_else(|| self.current(now).next()).map(|address| &address.network)
    }

    /// What changes if this network presents a token that was issued at `issued`.
    pub(crate) fn update_for(
        &self,
        network: Network,
        issued: Timestamp,
        now: Timestamp,
    ) -> Option<AddressUpdate> {
        let known = self.current(now).find(|address| address.network == network);
        let replaced = match known {
            Some(known) => {
                let wait = if known.is_confirmed { RECONFIRM_MILLIS } else { 0 };
                Some((issued > known.recorded.plus_millis(wait)).then_some(network)?)
            }
            None if self.current(now).count() < ADDRESSES_MAX => None,
            None => {
                // Candidates go first, so that a copy cannot displace the owner's homes by changing networks.
                let oldest = self.current(now).min_by_key(|address| address.is_confirmed)?;
                Some((now.millis_since(oldest.recorded) >= KEPT_MILLIS_MIN).then_some(oldest.network)?)
            }
        };
        Some(AddressUpdate {
            replaced,
            address: ServiceAddress { network, recorded: now, is_confirmed: known.is_some() },
        })
    }

    pub(crate) fn apply(&mut self, update: &AddressUpdate) {
        let now = update.address.recorded;
        self.0.retain(|address| !address.is_expired(now) && Some(address.network) != update.replaced);
        self.0.push(update.address);
    }
}
