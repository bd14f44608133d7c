//! Tracks one device's activity at this authorizer: its sessions, its request rate, and the networks that it is used
//! from.

use super::network::Network;
use super::rate::Bucket;
use super::token::SessionId;
use crate::config::SessionLimit;

/// A network is forgotten after this many seconds without a request.
const NETWORK_SECONDS: u32 = 120;
/// After a pause of this many seconds, a terminal may have been switched off and on.
const PAUSE_SECONDS: u32 = 120;
/// The number of networks that are tracked above the limit. Tracking more would add nothing to a report.
const NETWORKS_BEYOND_LIMIT: usize = 8;

/// Times are seconds since 1970.
#[derive(Default)]
pub(super) struct Activity {
    pub requests: Bucket,
    pub sessions: Vec<Session>,
    networks: Vec<NetworkUse>,
    /// The start of the current period of use without a long pause.
    pub since: u32,
    /// Few devices have any, so this is allocated on demand.
    pub violations: Option<Box<Violations>>,
    /// For a device with a hardware key: the first and the last report window of its current violations.
    pub violating: Option<(u32, u32)>,
}

#[derive(Clone, Copy)]
pub(super) struct Session {
    pub id: SessionId,
    /// An index into the setting `apps`.
    pub app: u8,
    /// A keyed hash of the last access token whose signature was verified, so that it is verified only once.
    pub token: u64,
    /// The hash of the previous token, which a player keeps using for URLs that it already has.
    pub previous_token: u64,
    pub lease: u32,
    /// When that token was issued.
    pub renewed: u32,
    pub used: u32,
    pub network: Network,
}

struct NetworkUse {
    network: Network,
    first: u32,
    last: u32,
}

/// Requests above the limits since the last report.
pub(super) struct Violations {
    pub requests: u32,
    pub sessions: u32,
    /// The highest lease counter among the violating requests, and the network of the last one.
    pub lease: u32,
    pub network: Network,
}

impl Activity {
    pub(super) fn has_verified(&self, token: u64) -> bool {
        self.sessions.iter().any(|session| session.token == token || session.previous_token == token)
    }

    /// Records the use of a session. A new session needs a free slot, or evicts a session that is idle or whose license
    /// token is superseded. Returns false if no slot is available.
    pub(super) fn admit(&mut self, session: Session, limit: SessionLimit, min_lease: u32) -> bool {
        let now = session.used;
        if self.sessions.iter().all(|known| known.used.abs_diff(now) > PAUSE_SECONDS) {
            self.since = now;
        }
        let of_app = || self.sessions.iter().enumerate().filter(|(_, known)| known.app == session.app);
        let gives_way = |known: &Session| {
            known.used.abs_diff(now) > limit.idle_after
                || known.lease < min_lease && session.lease >= min_lease
        };
        if let Some((at, known)) = of_app().find(|(_, known)| known.id == session.id) {
            // Requests with the previous token may still arrive after a renewal.
            let (latest, other) =
                if session.renewed >= known.renewed { (session, *known) } else { (*known, session) };
            let previous_token = if other.token == latest.token { known.previous_token } else { other.token };
            self.sessions[at] = Session { used: now, network: session.network, previous_token, ..latest };
        } else if of_app().count() < limit.per_app as usize {
            self.sessions.reserve_exact(1);
            self.sessions.push(session);
        } else if let Some((at, _)) =
            of_app().filter(|(_, known)| gives_way(known)).min_by_key(|(_, known)| known.used)
        {
            self.sessions[at] = session;
        } else {
            return false;
        }
        true
    }

    pub(super) fn violations(&mut self, session: &Session) -> &mut Violations {
        let Session { lease, network, .. } = *session;
        let violations = self
            .violations
            .get_or_insert_with(|| Box::new(Violations { requests: 0, sessions: 0, lease, network }));
        (violations.lease, violations.network) = (violations.lease.max(lease), network);
        violations
    }

    pub(super) fn use_network(&mut self, network: Network, now: u32, limit: u32) {
        self.networks.retain(|known| known.last.abs_diff(now) <= NETWORK_SECONDS);
        if let Some(known) = self.networks.iter_mut().find(|known| known.network == network) {
            known.last = now;
        } else if self.networks.len() < limit as usize + NETWORKS_BEYOND_LIMIT {
            self.networks.reserve_exact(1);
            self.networks.push(NetworkUse { network, first: now, last: now });
        }
    }

    /// The most networks that were in use at the same moment, among those that were used since `since`. A terminal that moves
    /// from network to network uses one at a time.
    pub(super) fn concurrent_networks(&self, since: u32) -> u32 {
        let recent = || self.networks.iter().filter(|known| known.last >= since && known.first < known.last);
        let in_use_at = |moment| recent().filter(|known| (known.first..known.last).contains(&moment)).count();
        recent()
            .map(|known| in_use_at(known.first))
            .max()
            .map_or(0, |count| u32::try_from(count).unwrap_or(u32::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tokens_before_and_after_a_renewal_are_verified_once() {
        let (mut activity, network) = (Activity::default(), Network::of([192, 0, 2, 1].into()));
        for token in [1, 2, 3, 3, 2, 3] {
            let renewed = 100 * u32::try_from(token).expect("a small number");
            let (id, previous_token) = (SessionId(7), token);
            let session =
                Session { id, app: 0, token, previous_token, lease: 1, renewed, used: 400, network };
            assert!(activity.admit(session, SessionLimit::default(), 0));
        }
        assert_eq!([1, 2, 3].map(|token| activity.has_verified(token)), [false, true, true]);
    }
}
