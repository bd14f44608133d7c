//! The network of a client address.

use serde::{Deserialize, Serialize};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// A /24 of IPv4 or a /48 of IPv6, as the cluster groups addresses. It is compact, because each active device stores four.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(from = "u64", into = "u64")]
pub(super) struct Network {
    is_v6: bool,
    /// Big endian.
    prefix: [u8; 6],
}

/// Tokens and messages between authorizers contain a network as one number: its prefix, and this bit.
const IS_V6: u64 = 1 << 63;
/// The size of an IPv4 address pool, in networks, through which one terminal's connections may leave.
const POOL_NETWORKS: u64 = 8;

impl From<u64> for Network {
    fn from(number: u64) -> Self {
        let [_, _, prefix @ ..] = number.to_be_bytes();
        Network { is_v6: number & IS_V6 != 0, prefix }
    }
}

impl From<Network> for u64 {
    fn from(Network { is_v6, prefix }: Network) -> Self {
        let mut bytes = [0; 8];
        bytes[2..].copy_from_slice(&prefix);
        u64::from_be_bytes(bytes) | if is_v6 { IS_V6 } else { 0 }
    }
}

impl Network {
    pub(super) fn of(address: IpAddr) -> Self {
        Network::from(match address.to_canonical() {
            IpAddr::V4(address) => u64::from(address.to_bits() >> 8),
            IpAddr::V6(address) => IS_V6 | (address.to_bits() >> 80) as u64,
        })
    }

    pub(super) fn is_v6(self) -> bool {
        self.is_v6
    }

    /// Whether both may belong to one address pool. A shorter prefix would split the pools that are not aligned to it.
    pub(super) fn is_near(self, other: Network) -> bool {
        u64::from(self).abs_diff(other.into()) < if self.is_v6() { 1 } else { POOL_NETWORKS }
    }

    /// The network's first address.
    pub(super) fn address(self) -> IpAddr {
        let prefix = u64::from(self) & !IS_V6;
        match self.is_v6() {
            false => Ipv4Addr::from_bits((prefix as u32) << 8).into(),
            true => Ipv6Addr::from_bits(u128::from(prefix) << 80).into(),
        }
    }
}

/// What the devices of one home share: an IPv4 address, or the first address of a /64.
pub(super) fn home_address(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_network_is_sent_as_the_number_that_released_authorizers_use() {
        for (address, number) in [("203.0.113.0", 0xcb_0071), ("ffff:db8:fffe::", 0x8000_ffff_0db8_fffe_u64)]
        {
            let address: IpAddr = address.parse().expect("an address");
            let sent = serde_json::to_string(&Network::of(address)).expect("JSON");
            assert_eq!(sent, number.to_string());
            assert_eq!(serde_json::from_str::<Network>(&sent).expect("a network").address(), address);
        }
    }
}
