//! Classifies addresses by how private they are. Pure.

use std::net::{IpAddr, Ipv6Addr};

/// The network scope of an address. A redirect must not lead to a more private scope than that of the URL that sent it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    Everywhere,
    /// Within a site or a provider's network.
    Site,
    /// Only on this terminal, or on its own link.
    Link,
}

impl Reach {
    /// Classifies a host by its name alone. Behind a proxy, the terminal does not learn the host's address.
    pub fn of_name(host: &str) -> Self {
        let name = host.trim_end_matches('.').to_ascii_lowercase();
        let last = name.rsplit('.').next().unwrap_or_default();
        match name.parse() {
            Ok(address) => Reach::of(address),
            // Resolvers also read `127.1` and `0x7f000001` as addresses.
            Err(_) if last == "localhost" || last.starts_with(|c: char| c.is_ascii_digit()) => Reach::Link,
            Err(_) if last == name || ["local", "lan", "internal", "arpa"].contains(&last) => Reach::Site,
            Err(_) => Reach::Everywhere,
        }
    }

    pub fn of(address: IpAddr) -> Self {
        match address.to_canonical() {
            IpAddr::V4(v4) => {
                let shared = v4.octets()[0] == 100 && v4.octets()[1] & 0b1100_0000 == 64;
                if v4.is_loopback() || v4.is_link_local() || v4.octets()[0] == 0 || v4.is_broadcast() {
                    Reach::Link
                } else if v4.is_private() || shared {
                    Reach::Site
                } else {
                    Reach::Everywhere
                }
            }
            IpAddr::V6(v6) => {
                if v6.is_loopback() || v6.is_unicast_link_local() || v6 == Ipv6Addr::UNSPECIFIED {
                    Reach::Link
                } else if v6.is_unique_local() {
                    Reach::Site
                } else {
                    Reach::Everywhere
                }
            }
        }
    }
}
