//! Binds the access tokens of a confined device to the networks from which their session has proved the device key.
//!
//! Every token lists those networks, so a confinement takes effect at once, authorizers need no shared state, and no
//! proof invalidates another token.
//!
//! A player's requests may take another route than its proofs, such as IPv4 instead of IPv6. It then gets a 401, and
//! renews before its token is due. Such a token is also valid where it is first used, in each address family, so the
//! request that the player repeats succeeds.
//!
//! One player always uses its session's newest token, from however many networks. Only requests with older tokens, or
//! more renewals than one terminal can make, show that sharing continues.

use super::network::Network;
use super::rate::{Bucket, Rate};
use super::refusal::Refusal;
use super::seconds;
use super::token::{Claims, SessionId};
use events::time::Timestamp;
use std::net::IpAddr;

/// The maximum number of networks in a token.
const NETWORKS_MAX: usize = 4;
/// The maximum number of sessions that are remembered for one device. Forgetting one costs it at most a renewal.
const SESSIONS_MAX: usize = 16;
/// After a burst, an agent gives a player one proof per second.
const RENEWALS_BURST: u32 = 30;
/// Tokens from the same second have no order. For this many seconds, the one that arrives last counts as the newer.
const TIE_SECONDS: u32 = 5;
/// A second player counts as active for this long after its request, which covers one video segment.
const SHARED_SECONDS: u32 = 10;

/// The state of one confined device.
#[derive(Default)]
pub(super) struct Confinement {
    /// Oldest first.
    sessions: Vec<ConfinedSession>,
    renewals: Bucket,
    /// Until this time, all networks count, because a request has shown a second player.
    shared_until: u32,
}

struct ConfinedSession {
    id: SessionId,
    /// The hash of the token before the newest, which requests in flight still have.
    previous_token: u64,
    /// The time and the hash of the newest token, to which the remaining fields belong.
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
    /// Checks that a verified token, which has this hash, is valid in this network. Returns whether a second player
    /// is active, so that the network counts toward the device's limit.
    pub(super) fn check(
        &mut self,
        claims: &Claims,
        token: u64,
        network: Network,
        now: Timestamp,
    ) -> Result<bool, Refusal> {
        let is_one_player = self.follow(claims, token, now) && !claims.nets.is_empty();
        let newest = self.sessions.iter_mut().find(|session| session.token == token && claims.early);
        let first_used = newest.map(|it| *it.first_used[usize::from(network.is_v6())].get_or_insert(network));
        let is_valid = claims.covers(network) || first_used.is_some_and(|first| first.is_near(network));
        if !is_valid {
            return Err(Refusal::WrongNetwork);
        }
        if !is_one_player {
            self.shared_until = seconds(now).saturating_add(SHARED_SECONDS);
        }
        Ok(seconds(now) < self.shared_until)
    }

    /// The networks of a session's next token, after a proof from `network`. The most recently proved come first.
    pub(super) fn after_proof(&self, id: SessionId, network: Network) -> Vec<IpAddr> {
        let earlier =
            self.sessions.iter().filter(|session| session.id == id).flat_map(|session| &session.proved);
        let earlier = earlier.copied().filter(|proved| Network::of(*proved) != network);
        std::iter::once(network.address()).chain(earlier).take(NETWORKS_MAX).collect()
    }

    /// Remembers each session's newest token. Returns whether a single player would use this token now.
    fn follow(&mut self, claims: &Claims, token: u64, now: Timestamp) -> bool {
        let mut previous_token = token;
        if let Some(at) = self.sessions.iter().position(|session| session.id == claims.sid) {
            let known = &self.sessions[at];
            if [known.token, known.previous_token].contains(&token) {
                return true;
            }
            let wins_tie =
                claims.iat == known.issued && seconds(now) <= claims.iat.saturating_add(TIE_SECONDS);
            if claims.iat <= known.issued && !wins_tie {
                return false;
            }
            previous_token = self.sessions.remove(at).token;
        } else if self.sessions.len() == SESSIONS_MAX {
            self.sessions.remove(0);
        }
        let proved = claims.nets.clone();
        self.sessions.push(ConfinedSession {
            id: claims.sid,
            previous_token,
            issued: claims.iat,
            token,
            proved,
            first_used: [None; 2],
        });
        self.renewals.take(Rate::new(1, 1, RENEWALS_BURST), now)
    }
}
