//! The networks from which a device most recently connected.

use events::ids::AddressDigest;
use events::time::{HOUR_MILLIS, Timestamp};
use serde::{Deserialize, Serialize};

/// The digest of a network; zero if it is unknown.
pub(crate) type Network = [u8; AddressDigest::BYTES];

const UNKNOWN: Network = [0; AddressDigest::BYTES];
/// A device that returns to a network within this time is using both. If it stays longer, the new network is its home.
const RETURNS_WITHIN_HOURS: u32 = 7 * 24;
/// From this score on, a device is roaming: it connects through a carrier's many networks. A network that is neither of
/// the last two adds [`NEW_PLACE`], and a return subtracts one.
const ROAMS_FROM: u8 = 4;
const ROAMS_MAX: u8 = 8;
const NEW_PLACE: u8 = 2;
/// For this long after its arrival, a device counts as new to a network.
const ARRIVES_WITHIN_HOURS: u32 = 1;

/// A device's current and previous networks. If a terminal was copied, its identity is used on both, and the copy is on
/// the network where the identity appeared later.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RecentNetworks {
    here: Network,
    other: Network,
    /// Hours since 1970.
    left_other: u32,
    /// When the device arrived here, in hours since 1970.
    arrived: u32,
    /// The device was seen here before it was seen at the other place.
    here_is_older: bool,
    /// It came from its home network.
    left_home: bool,
    /// See [`ROAMS_FROM`].
    roams: u8,
}

impl RecentNetworks {
    pub(crate) fn at(here: Network) -> Self {
        RecentNetworks { here, ..RecentNetworks::default() }
    }

    /// The network from which the device connected last.
    pub(crate) fn here(&self) -> &Network {
        &self.here
    }

    /// The current network, and a time by which the device had arrived there.
    pub(crate) fn stay(&self) -> Option<(Network, Timestamp)> {
        (self.here != UNKNOWN)
            .then(|| (self.here, Timestamp::from_millis((u64::from(self.arrived) + 1) * HOUR_MILLIS)))
    }

    /// Whether this is the device's current or previous network. Returns `None` if no network is known.
    pub(crate) fn includes(&self, network: &Network) -> Option<bool> {
        (self.here != UNKNOWN).then(|| *network == self.here || *network == self.other)
    }

    /// The network that the device has just left, if that was its home.
    pub(crate) fn just_left(&self, now: Timestamp) -> Option<&Network> {
        self.has_just_moved(now).then_some(&self.other)
    }

    /// Of the networks in use, the one where the device first appeared later. Unknown for a device that roams through a
    /// carrier's networks, where the order means nothing.
    pub(crate) fn newer(&self, now: Timestamp) -> &Network {
        match self.here_is_older && self.uses_other(now) {
            _ if self.roams >= ROAMS_FROM => &UNKNOWN,
            true => &self.other,
            false => &self.here,
        }
    }

    /// Whether the device has just arrived from its home network. This is never true for terminals that change networks
    /// constantly, and is true for those that return after a week.
    pub(crate) fn has_just_moved(&self, now: Timestamp) -> bool {
        self.left_home && hours(now).saturating_sub(self.arrived) <= ARRIVES_WITHIN_HOURS
    }

    /// The device connects from this network.
    pub(crate) fn arrive(&mut self, network: Network, now: Timestamp) {
        if network == self.here {
            return;
        }
        let returns = network == self.other;
        // Of three places in use, the oldest and the current one are kept.
        let keeps_other = !returns && !self.here_is_older && self.uses_other(now);
        if !keeps_other {
            (self.other, self.left_other) = (self.here, hours(now));
        }
        self.here_is_older = returns && !self.here_is_older;
        let lived_here = hours(now).saturating_sub(self.arrived) >= RETURNS_WITHIN_HOURS;
        self.left_home = self.here != Network::default() && lived_here;
        self.roams = match (lived_here, returns) {
            (true, _) => 0,
            (false, true) => self.roams.saturating_sub(1),
            (false, false) => (self.roams + NEW_PLACE).min(ROAMS_MAX),
        };
        (self.here, self.arrived) = (network, hours(now));
    }

    pub(crate) fn uses_other(&self, now: Timestamp) -> bool {
        self.other != Network::default() && hours(now).saturating_sub(self.left_other) < RETURNS_WITHIN_HOURS
    }
}

/// Enough of a network's digest to tell two networks apart, and too little to recognize one.
pub(crate) fn network_tag(network: &Network) -> u16 {
    u16::from_le_bytes([network[0], network[1]])
}

fn hours(time: Timestamp) -> u32 {
    u32::try_from(time.as_millis() / HOUR_MILLIS).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const SHOP: Network = [1; 8];
    const FARM: Network = [2; 8];
    const ANOTHER: Network = [3; 8];

    fn after(visits: &[(Network, u64)]) -> (RecentNetworks, Timestamp) {
        let (mut places, mut now) = (RecentNetworks::default(), Timestamp::from_millis(1_800_000_000_000));
        for (network, days_later) in visits {
            now = now.plus_millis(days_later * 24 * HOUR_MILLIS);
            places.arrive(*network, now);
        }
        (places, now)
    }

    #[test]
    fn when_two_networks_alternate_the_one_first_seen_later_is_the_newer() {
        for turns in 1..6 {
            let visits = [(SHOP, 0), (FARM, 30), (SHOP, 1), (FARM, 1), (SHOP, 1), (FARM, 1)];
            let (places, now) = after(&visits[..=turns]);
            assert_eq!((places.here(), places.newer(now)), (&visits[turns].0, &FARM));
        }
    }

    #[test]
    fn a_third_network_does_not_make_the_first_one_newer() {
        let (places, now) = after(&[(SHOP, 0), (FARM, 30), (ANOTHER, 1), (SHOP, 1)]);
        assert_eq!(places.newer(now), &ANOTHER);
    }

    #[test]
    fn a_device_that_moved_permanently_has_only_its_current_network() {
        let (places, now) = after(&[(SHOP, 0), (ANOTHER, 30), (SHOP, 1)]);
        assert_eq!(places.newer(now.plus_millis(8 * 24 * HOUR_MILLIS)), &SHOP);
        let (places, now) = after(&[(SHOP, 0), (ANOTHER, 30), (FARM, 30), (ANOTHER, 1)]);
        assert_eq!(places.newer(now), &FARM);
    }

    #[test]
    fn a_device_with_an_unknown_network_has_no_location() {
        let (places, now) = after(&[]);
        assert_eq!(places.newer(now), &Network::default());
        let hours = hours(now);
        let places =
            RecentNetworks { here: SHOP, left_other: hours, arrived: hours, ..RecentNetworks::default() };
        assert_eq!(after(&[(SHOP, 0)]).0, places);
    }

    #[test]
    fn a_mobile_terminal_implicates_none_of_its_carrier_networks() {
        let van: Vec<_> = (10..16).map(|network| ([network; 8], 1)).collect();
        let (places, now) = after(&van);
        assert_eq!((places.here(), places.newer(now)), (&[15; 8], &UNKNOWN));
        let with_copy: Vec<_> = van.iter().flat_map(|at| [*at, (FARM, 0)]).collect();
        assert_eq!(after(&[van, with_copy].concat()).0.newer(now), &UNKNOWN);
        let (places, now) = after(&[(SHOP, 0), (ANOTHER, 30), (SHOP, 1), (FARM, 1)]);
        assert_eq!(places.newer(now), &FARM, "one journey is none");
    }

    #[test]
    fn a_move_counts_only_after_a_long_stay_on_the_previous_network() {
        let has_moved = |visits: &[(Network, u64)], hours_later: u64| {
            let (places, now) = after(visits);
            places.has_just_moved(now.plus_millis(hours_later * HOUR_MILLIS))
        };
        assert!(!has_moved(&[(SHOP, 0)], 0), "nobody knows where it was before");
        assert!(has_moved(&[(SHOP, 0), (FARM, 30)], 0));
        assert!(!has_moved(&[(SHOP, 0), (FARM, 30)], 2), "it lives there meanwhile");
        assert!(!has_moved(&[(SHOP, 0), (FARM, 30), (ANOTHER, 1)], 0), "it changes its network all the time");
        assert!(!has_moved(&[(SHOP, 0), (FARM, 30), (SHOP, 1)], 0));
    }
}
