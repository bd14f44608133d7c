//! Selects the connections to close. Pure. All nodes sort connections in the same way, so that even together they never
//! close the newest ones at an address.

use events::ids::{DeviceId, LotId};
use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};

/// The connections that a device or a lot always keeps at each address.
pub const KEPT: usize = 4;
/// A lot may have terminals whose manifest is not imported yet.
const LOT_CONNECTIONS_MIN: usize = 512;

/// A NATS user whose connections are limited.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum User {
    Device(DeviceId),
    Lot(LotId),
}

impl User {
    pub fn named(name: &str) -> Option<User> {
        let user = name.parse().map(User::Device).or_else(|_| name.parse().map(User::Lot)).ok()?;
        (user.name() == name).then_some(user)
    }

    pub fn name(self) -> String {
        match self {
            User::Device(device) => device.to_string(),
            User::Lot(lot) => lot.to_string(),
        }
    }
}

/// The fields are in sort order.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OpenConnection {
    pub user: User,
    /// See [`client_address`].
    pub address: IpAddr,
    pub opened: i64,
    pub server: std::sync::Arc<str>,
    pub cid: u64,
    pub has_published: bool,
    /// A hash of the client's name. Each agent process chooses a random name.
    pub client: u64,
}

/// An IPv6 client can choose any address of its /64, so they count as one.
pub fn client_address(address: IpAddr) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
        address @ IpAddr::V4(_) => address,
    }
}

/// `lot_size` returns the number of a lot's devices.
pub fn excess(mut open: Vec<OpenConnection>, lot_size: impl Fn(&LotId) -> usize) -> Vec<OpenConnection> {
    open.sort_unstable();
    open.dedup_by(|one, other| (&one.server, one.cid) == (&other.server, other.cid));
    let mut excess = Vec::new();
    for of_user in open.chunk_by(|one, other| one.user == other.user).filter(|all| all.len() > KEPT) {
        let addresses = Vec::from_iter(of_user.chunk_by(|one, other| one.address == other.address));
        let kept = match &of_user[0].user {
            User::Device(_) => KEPT,
            User::Lot(lot) => fair_share(&addresses, lot_size(lot).max(LOT_CONNECTIONS_MIN)).max(KEPT),
        };
        for connections in addresses.into_iter().filter(|connections| connections.len() > kept) {
            // Up to two older ones are kept too. One is the original's, if a copy leaks behind the same carrier address.
            let mut of_client = HashMap::<u64, usize>::new();
            connections.iter().for_each(|connection| *of_client.entry(connection.client).or_default() += 1);
            let leaks = |connection: &OpenConnection| of_client[&connection.client] > 2;
            let mut older = connections[..=connections.len() - kept].to_vec();
            older.sort_by_key(|connection| (leaks(connection), !connection.has_published));
            let keeps_second =
                matches!(of_user[0].user, User::Device(_)) && (older[1].has_published || !leaks(&older[1]));
            excess.extend(older.drain(1 + usize::from(keeps_second)..));
        }
    }
    excess
}

/// The highest limit per address with which all addresses together stay within `budget` (max-min fairness).
fn fair_share(addresses: &[&[OpenConnection]], mut budget: usize) -> usize {
    let mut counts = Vec::from_iter(addresses.iter().map(|connections| connections.len()));
    counts.sort_unstable();
    for (served, &count) in counts.iter().enumerate() {
        let share = budget / (counts.len() - served);
        if count > share {
            return share;
        }
        budget -= count;
    }
    usize::MAX
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ops::Range;

    fn device() -> User {
        User::Device(DeviceId::from_bytes([1; 16]))
    }

    fn open(user: User, address: &str, cids: Range<u64>) -> Vec<OpenConnection> {
        let address = client_address(address.parse().unwrap());
        let connection = |cid: u64| OpenConnection {
            user,
            address,
            opened: cid as i64,
            server: format!("server-{}", cid % 2).into(),
            cid,
            has_published: cid == 2,
            client: 0,
        };
        cids.map(connection).collect()
    }

    fn closed(open: &[Vec<OpenConnection>]) -> Vec<u64> {
        excess(open.concat(), |_| 1_000).iter().map(|connection| connection.cid).collect()
    }

    #[test]
    fn a_device_keeps_its_newest_connections_and_the_oldest_one_in_use() {
        assert_eq!(
            closed(&[open(device(), "192.0.2.2", 1..9), open(device(), "192.0.2.1", 0..1)]),
            [1, 3, 4, 5]
        );
    }

    #[test]
    fn an_original_stays_connected_behind_the_address_of_a_leaking_copy_that_came_first() {
        let mut connections = open(device(), "192.0.2.1", 2..12);
        connections[3].has_published = true;
        assert_eq!(closed(&[connections]), [3, 4, 6, 7, 8]);
    }

    #[test]
    fn an_original_that_has_sent_nothing_stays_connected_among_leaked_connections_in_use() {
        let mut connections = open(device(), "192.0.2.1", 0..10);
        connections.iter_mut().for_each(|connection| connection.has_published = connection.cid != 4);
        connections[4].client = 1;
        assert_eq!(closed(&[connections]), [1, 2, 3, 5, 6]);
    }

    #[test]
    fn a_repeated_response_closes_nothing() {
        assert!(closed(&vec![open(device(), "192.0.2.1", 0..4); 9]).is_empty());
    }

    #[test]
    fn ipv6_addresses_count_by_their_64_bit_prefix_unless_they_are_mapped_ipv4_addresses() {
        let count = |one, other| closed(&[open(device(), one, 0..4), open(device(), other, 4..8)]).len();
        assert_eq!(count("2001:db8::1", "2001:db8::2"), 4);
        assert_eq!(count("2001:db8::1", "2001:db8:0:1::1"), 0);
        assert_eq!(count("::ffff:192.0.2.1", "::ffff:192.0.2.2"), 0);
    }

    #[test]
    fn a_lot_with_more_connections_than_devices_loses_them_at_the_fullest_address() {
        let lot = User::Lot(LotId::from_bytes([1; LotId::BYTES]));
        assert!(closed(&[open(lot, "192.0.2.1", 0..1_000)]).is_empty());
        let closed = closed(&[open(lot, "192.0.2.1", 0..300), open(lot, "192.0.2.2", 300..5_000)]);
        assert!(closed.len() == 4_000 && closed.iter().all(|cid| *cid >= 300));
    }
}
