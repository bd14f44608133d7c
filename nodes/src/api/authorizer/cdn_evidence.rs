//! Decides whether the viewers in a usage report come through a CDN.
//!
//! The authorizer cannot tell by itself, because a reverse proxy may replace `X-Forwarded-For`. A node can, because it
//! also knows from where the terminals connect to NATS.

use events::ids::DeviceId;
use projector::view::Viewer;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Fewer parties than this prove nothing.
const PARTIES_MIN: usize = 3;
/// Unless most parties change networks, one in this many must exceed the network limit.
const PARTIES_PER_VIOLATION: usize = 100;

/// A /16 of IPv4 or a /32 of IPv6. A CDN's servers are in a few of them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct AddressRange(IpAddr);

impl AddressRange {
    pub(super) fn of(address: IpAddr) -> Self {
        AddressRange(match address.to_canonical() {
            IpAddr::V4(address) => Ipv4Addr::from_bits(address.to_bits() >> 16 << 16).into(),
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 96 << 96).into(),
        })
    }
}

impl std::fmt::Display for AddressRange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.0, if self.0.is_ipv4() { 16 } else { 32 })
    }
}

/// One device in a report.
pub(super) struct Sampled {
    pub device: DeviceId,
    pub range: AddressRange,
    pub viewer: Viewer,
    pub exceeds_limit: bool,
    /// Its previous report named an unrelated network.
    pub has_moved: bool,
}

impl Sampled {
    fn changes_networks(&self) -> bool {
        self.exceeds_limit || self.has_moved
    }

    /// A CDN's address may have been learned as a home, so a home vouches only for a viewer that stays there.
    fn is_away(&self) -> bool {
        !self.viewer.is_at_login_network && (!self.viewer.is_at_home || self.changes_networks())
    }
}

/// The sample of a report, in which each party counts once, however many devices it has.
pub(super) struct Parties<'a>(Vec<Vec<&'a Sampled>>);

impl<'a> Parties<'a> {
    pub(super) fn devices(sample: &'a [Sampled]) -> Self {
        Parties(sample.iter().map(|device| vec![device]).collect())
    }

    /// Omits possible copies, because one pirate can have those of many customers.
    pub(super) fn customers(sample: &'a [Sampled]) -> Self {
        let mut customers = BTreeMap::<_, Vec<_>>::new();
        for device in sample {
            if let Some(payer) = &device.viewer.payer {
                customers.entry(payer).or_default().push(device);
            }
        }
        Parties(customers.into_values().collect())
    }

    /// The CDN's ranges, each with its number of parties. Most parties must be away in ranges that they share with
    /// others, and enough must change networks. Without the latter, they may be the subscribers of one carrier.
    pub(super) fn cdn_ranges(&self) -> Option<BTreeMap<AddressRange, usize>> {
        let mut ranges = BTreeMap::<_, usize>::new();
        for devices in &self.0 {
            for range in BTreeSet::from_iter(devices.iter().filter(|it| it.is_away()).map(|it| it.range)) {
                *ranges.entry(range).or_default() += 1;
            }
        }
        ranges.retain(|_, parties| *parties > 1);
        let violating = self.count(|it| it.exceeds_limit);
        let changing = self.count(Sampled::changes_networks);
        let many_violate = violating >= PARTIES_MIN && violating * PARTIES_PER_VIOLATION >= self.0.len();
        let most_change = changing >= PARTIES_MIN && 2 * changing > self.0.len();
        ((many_violate || most_change) && self.are_mostly_in(|range| ranges.contains_key(range)))
            .then_some(ranges)
    }

    pub(super) fn are_mostly_in(&self, is_cdn: impl Fn(&AddressRange) -> bool) -> bool {
        2 * self.count(|it| it.is_away() && is_cdn(&it.range)) > self.0.len()
    }

    pub(super) fn are_representative(&self) -> bool {
        self.0.len() >= PARTIES_MIN
    }

    fn count(&self, applies: impl Fn(&Sampled) -> bool) -> usize {
        self.0.iter().filter(|devices| devices.iter().any(|device| applies(device))).count()
    }
}
