//! The network of a client address.

use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// A /24 of IPv4 or a /48 of IPv6, as the cluster groups addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(super) struct Network(pub u64);

const IS_V6: u64 = 1 << 63;
/// The size of an IPv4 address pool, in networks, through which one terminal's connections may leave.
const POOL_NETWORKS: u64 = 8;

impl Network {
    pub(super) fn of(address: IpAddr) -> Self {
        match address.to_canonical() {
            IpAddr::V4(address) => Network(u64::from(address.to_bits() >> 8)),
            IpAddr::V6(address) => Network(IS_V6 | (address.to_bits() >> 80) as u64),
        }
    }

    pub(super) fn is_v6(self) -> bool {
        self.0 & IS_V6 != 0
    }

    /// Whether both may belong to one address pool. A shorter prefix would split the pools that are not aligned to it.
    pub(super) fn is_near(self, other: Network) -> bool {
        self.0.abs_diff(other.0) < if self.is_v6() { 1 } else { POOL_NETWORKS }
    }

    /// The network's first address.
    pub(super) fn address(self) -> IpAddr {
        match self.0 & IS_V6 {
            0 => Ipv4Addr::from_bits((self.0 as u32) << 8).into(),
            _ => Ipv6Addr::from_bits(u128::from(self.0 & !IS_V6) << 80).into(),
        }
    }
}
