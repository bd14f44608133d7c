//! Binds the access tokens of a confined device to the networks from which their session has proved the device key.
//!
//! Every token lists those networks, so a confinement takes effect at once, authorizers need no shared state, and no
//! proof invalidates another token.
//!
//! A player's requests may take another route than its proofs, such as IPv4 instead of IPv6. It then gets a 401, and
//! renews before its token is due. Such a token is also valid where it is first used, in each address family, so the
//! request that the player repeats succeeds.

use super::network::Network;
use super::token::{Claims, SessionId};
use std::net::IpAddr;

/// The maximum number of networks in a token.
const NETWORKS_MAX: usize = 4;
/// The maximum number of sessions that are remembered for one device. Forgetting one costs it at most a renewal.
const SESSIONS_MAX: usize = 16;

/// The sessions of one confined device, oldest first.
#[derive(Default)]
pub(super) struct Confinement(Vec<ConfinedSession>);

struct ConfinedSession {
    id: SessionId,
    /// The time and the hash of the newest token, to which the other fields belong.
    issued: u32,
    token: u64,
    proved: Vec<IpAddr>,
    /// For IPv4 and for IPv6.
    first_used: [Option<Network>; 2],
}

impl Claims {
    /// A token of an older authorizer lists no networks, and is valid everywhere.
    pub(super) fn covers(&self, network: Network) -> bool {
        self.nets.is_empty() || self.nets.iter().any(|proved| Network::of(*proved).is_near(network))
    }
}

impl Confinement {
    /// Whether a verified token, which has this hash, is valid in this network.
    pub(super) fn allows(&mut self, claims: &Claims, token: u64, network: Network) -> bool {
        let newest = self.remember(claims, token).filter(|_| claims.early);
        let first_used = newest.map(|it| *it.first_used[usize::from(network.is_v6())].get_or_insert(network));
        claims.covers(network) || first_used.is_some_and(|first| first.is_near(network))
    }

    /// The networks of a session's next token, after a proof from `network`. The most recently proved come first.
    pub(super) fn after_proof(&self, id: SessionId, network: Network) -> Vec<IpAddr> {
        let earlier = self.0.iter().filter(|session| session.id == id).flat_map(|session| &session.proved);
        let earlier = earlier.copied().filter(|proved| Network::of(*proved) != network);
        std::iter::once(network.address()).chain(earlier).take(NETWORKS_MAX).collect()
    }

    /// Returns the token's session, unless that has a newer token.
    fn remember(&mut self, claims: &Claims, token: u64) -> Option<&mut ConfinedSession> {
        match self.0.iter().position(|session| session.id == claims.sid) {
            Some(at) if self.0[at].token == token => return self.0.get_mut(at),
            Some(at) if self.0[at].issued > claims.iat => return None,
            Some(at) => drop(self.0.remove(at)),
            None if self.0.len() == SESSIONS_MAX => drop(self.0.remove(0)),
            None => {}
        }
        let proved = claims.nets.clone();
        self.0.push(ConfinedSession {
            id: claims.sid,
            issued: claims.iat,
            token,
            proved,
            first_used: [None; 2],
        });
        self.0.last_mut()
    }
}
