//! The networks from which a device uses the service. A device that has only ever used its login network has none.
//!
//! An address starts as a candidate. It is confirmed once it presents a license token that was issued after the address
//! was recorded, which a one-time copy of the terminal cannot do. It becomes a home if it does so a day after it was first
//! used. Only expiry removes a home.

mod legacy;

use super::level::Since;
use super::networks::Network;
use super::rare_list::RareList;
use events::time::{DAY_MILLIS, MINUTE_MILLIS, Timestamp};
use serde::{Deserialize, Serialize};

const ADDRESSES_MAX: usize = 4;
/// An address is not replaced sooner than this, which bounds the log entries of a device that keeps changing networks.
const KEPT_MILLIS_MIN: u64 = DAY_MILLIS;
/// An address is confirmed again with a token that is this much newer.
const RECONFIRM_MILLIS: u64 = 7 * DAY_MILLIS;
const EXPIRY_MILLIS: u64 = 60 * DAY_MILLIS;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ServiceAddress {
    network: Network,
    /// When it was first seen, or last confirmed.
    recorded: Timestamp,
    is_confirmed: bool,
    /// Its first use since the device's last fork, in minutes since 1970; zero if there was none.
    #[serde(with = "Since::<15>")]
    first_used: u32,
    #[serde(with = "Since::<15>")]
    is_home: bool,
    /// The terminal that a home has identified as the owner's has moved here.
    #[serde(with = "Since::<15>")]
    is_owners: bool,
}

impl ServiceAddress {
    fn candidate(network: Network, recorded: Timestamp) -> Self {
        ServiceAddress {
            network,
            recorded,
            is_confirmed: false,
            first_used: 0,
            is_home: false,
            is_owners: false,
        }
    }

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

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    fn current(&self, now: Timestamp) -> impl Iterator<Item = &ServiceAddress> {
        self.0.iter().filter(move |address| !address.is_expired(now))
    }

    pub(crate) fn contains(&self, network: &Network, now: Timestamp) -> bool {
        self.current(now).any(|address| address.network == *network)
    }

    pub(crate) fn is_confirmed(&self, network: &Network, now: Timestamp) -> bool {
        self.current(now).any(|address| address.is_confirmed && address.network == *network)
    }

    pub(crate) fn homes(&self, now: Timestamp) -> impl Iterator<Item = &Network> {
        self.current(now).filter(|address| address.is_home).map(|address| &address.network)
    }

    pub(crate) fn is_owners(&self, network: &Network, now: Timestamp) -> bool {
        self.current(now).any(|address| address.is_owners && address.network == *network)
    }

    /// Whether the device has used as many networks as are kept. Those of the last day do not count, because a copy may
    /// have added them.
    pub(crate) fn roams(&self, now: Timestamp) -> bool {
        let counts =
            |it: &&ServiceAddress| it.is_confirmed || now.millis_since(it.recorded) >= KEPT_MILLIS_MIN;
        self.current(now).filter(counts).count() >= ADDRESSES_MAX - 1
            && self.current(now).count() == ADDRESSES_MAX
    }

    /// The best guess at where the device plays: its latest confirmed address, or else the first candidate.
    pub(crate) fn usual(&self, now: Timestamp) -> Option<&Network> {
        let confirmed = self.current(now).filter(|address| address.is_confirmed).last();
        confirmed.or_else(|| self.current(now).next()).map(|address| &address.network)
    }

    /// Adds the network from which the device was logged in for this time.
    pub(crate) fn with_login(&self, network: Network, since: Timestamp, until: Timestamp) -> Self {
        let is_home = until.millis_since(since) >= DAY_MILLIS;
        let login = ServiceAddress {
            is_confirmed: is_home,
            is_home,
            ..ServiceAddress::candidate(network, until.max(since))
        };
        let mut all = self.0.to_vec();
        if all.len() < ADDRESSES_MAX && all.iter().all(|it| it.network != network) {
            all.push(ServiceAddress { first_used: minutes(since), ..login });
            all.sort_by_key(|it| it.recorded);
        }
        ServiceAddresses(all.into())
    }

    pub(crate) fn restart_candidates(&mut self) {
        self.0.iter_mut().filter(|it| !it.is_home).for_each(|it| it.first_used = 0);
    }

    /// What changes if this network presents a token that was issued at `issued`.
    pub(crate) fn update_for(
        &self,
        network: Network,
        issued: Timestamp,
        now: Timestamp,
    ) -> Option<AddressUpdate> {
        let Some(known) = self.current(now).find(|address| address.network == network) else {
            // Candidates go first, so that a copy cannot displace the owner's addresses by changing networks.
            let oldest =
                self.current(now).filter(|it| !it.is_home).min_by_key(|it| it.is_confirmed || it.is_owners);
            let replaced = match self.current(now).count() < ADDRESSES_MAX {
                true => None,
                false => Some(oldest.filter(|it| now.millis_since(it.recorded) >= KEPT_MILLIS_MIN)?.network),
            };
            let address =
                ServiceAddress { first_used: minutes(now), ..ServiceAddress::candidate(network, now) };
            return Some(AddressUpdate { replaced, address });
        };
        let first_used = Timestamp::from_millis(u64::from(known.first_used) * MINUTE_MILLIS);
        let is_second_day =
            known.first_used != 0 && now.millis_since(first_used) >= DAY_MILLIS && issued > first_used;
        let is_home = known.is_home || is_second_day;
        let address = ServiceAddress {
            is_confirmed: known.is_confirmed || is_home || issued > known.recorded,
            first_used: if known.first_used == 0 { minutes(now) } else { known.first_used },
            is_home,
            ..*known
        };
        let is_due = address != *known || issued > known.recorded.plus_millis(RECONFIRM_MILLIS);
        is_due.then_some(AddressUpdate {
            replaced: Some(network),
            address: ServiceAddress { recorded: now, ..address },
        })
    }

    /// What changes if the recognized owner plays from this network.
    pub(crate) fn update_for_owner(&self, network: Network, now: Timestamp) -> Option<AddressUpdate> {
        let AddressUpdate { replaced, address } = match self.current(now).find(|it| it.network == network) {
            Some(known) if known.is_home || known.is_owners => return None,
            Some(known) => AddressUpdate { replaced: Some(network), address: *known },
            None => self.update_for(network, now, now)?,
        };
        Some(AddressUpdate {
            replaced,
            address: ServiceAddress { recorded: now, is_owners: true, ..address },
        })
    }

    pub(crate) fn forget_owners_moves(&mut self, since: Timestamp) {
        self.0.iter_mut().filter(|it| it.recorded >= since).for_each(|it| it.is_owners = false);
    }

    pub(crate) fn apply(&mut self, update: &AddressUpdate) {
        let now = update.address.recorded;
        self.0.retain(|address| !address.is_expired(now) && Some(address.network) != update.replaced);
        self.0.push(update.address);
    }
}

/// Rounded up, so that a token of the same minute is not taken for a later one.
fn minutes(time: Timestamp) -> u32 {
    u32::try_from(time.as_millis().div_ceil(MINUTE_MILLIS)).unwrap_or(u32::MAX)
}
