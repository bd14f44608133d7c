//! Tracks one device's activity at this authorizer: its sessions, its request rate, and the networks that it is used
//! from.

use super::allowance::Allowance;
use super::confinement::Confinement;
use super::network::Network;
use super::network_usage::NetworkUsage;
use super::rotation::{KeyOrigin, Rotation};
use super::segments::Segments;
use super::token::SessionId;
use crate::config::SessionLimit;
use smallvec::SmallVec;

/// After a pause of this many seconds, a terminal may have been switched off and on.
const PAUSE_SECONDS: u32 = 120;
/// A session must be silent for this long before a new one may share its slot.
pub(super) const RESTART_SECONDS: u32 = 2;
/// The maximum number of sessions that share one slot.
const HANDOVER_SESSIONS_MAX: usize = 4;

/// Times are seconds since 1970. A device with one session and one network needs only this allocation.
#[derive(Default)]
pub(super) struct Activity {
    pub allowance: Allowance,
    /// An exposed session was seen since the last report.
    pub was_exposed: bool,
    pub sessions: SmallVec<Session, 1>,
    /// The last use of a session with another proof than its latest. A copy may have continued the owner's session.
    pub earlier_proof: Option<Box<Session>>,
    pub handover: Option<Box<Handover>>,
    /// The time and network of the first session. Copies appear later than their original, so it is probably the owner's.
    pub first_network: Option<(u32, Network)>,
    pub networks: NetworkUsage,
    /// Only for a confined device.
    pub confinement: Option<Box<Confinement>>,
    /// The start of the current period of use without a long pause.
    pub since: u32,
    /// Few devices have any, so this is allocated on demand.
    pub violations: Option<Box<Violations>>,
    pub rare: Option<Box<RareActivity>>,
}

/// Values that few devices ever have.
#[derive(Default)]
pub(super) struct RareActivity {
    /// Exposed sessions have their own allowance, so that a thief cannot use up that of a terminal with new keys.
    pub exposed_allowance: Allowance,
    /// When a new session began to wait for an old one from its network to stop. A handover resets it.
    restart_began: u32,
    /// For a device with a hardware key: the first and the last report window of its current violations.
    pub violating: Option<(u32, u32)>,
    /// Empty until a segment is fetched from another address than the renewing one.
    pub segments: Segments,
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
    pub origin: KeyOrigin,
    pub is_exposed: bool,
    /// When that token was issued, when it expires, and where it was requested (or, for an older token, first seen).
    pub renewed: u32,
    pub expires: u32,
    pub renewed_from: Network,
    pub used: u32,
    pub network: Network,
}

/// A terminal loses its session when it restarts. If no slot is free, its new session shares the slot of an old one from
/// its network. The new session loses the slot if the old one is used again, so nobody is evicted.
pub(super) struct Handover {
    /// The sessions that share the slot, oldest first, each with the time at which it joined.
    sessions: Vec<(SessionId, u32)>,
    /// An older session came back, so no session may join until this time.
    blocked_until: u32,
}

/// Requests above the limits since the last report.
pub(super) struct Violations {
    pub requests: u32,
    pub sessions: u32,
    /// Refused by a queue while the device was far above its share.
    pub over_share: u32,
    /// The highest lease counter among the violating requests, and the network of the last one.
    pub lease: u32,
    pub network: Network,
}

impl Session {
    /// Orders the tokens of one session. A thief can choose the time and the lease counter of an exposed one.
    fn recency(&self) -> impl Ord {
        (!self.is_exposed, self.renewed, self.lease, self.origin)
    }
}

impl Activity {
    /// Marks the sessions of stolen keys, and frees the slots of those whose keys are retired.
    pub(super) fn follow(&mut self, rotation: &Rotation) {
        self.sessions.retain_mut(|session| {
            session.is_exposed = rotation.is_exposed(session.origin);
            self.was_exposed |= session.is_exposed;
            !rotation.is_retired(session.origin)
        });
    }

    /// Forgets the violations to which a thief may have contributed.
    pub(super) fn discard_exposed_evidence(&mut self) {
        if std::mem::take(&mut self.was_exposed) || self.sessions.iter().any(|session| session.is_exposed) {
            (self.violations, self.networks) = Default::default();
            self.rare.iter_mut().for_each(|rare| (rare.violating, rare.segments) = Default::default());
        }
    }

    pub(super) fn has_verified(&self, token: u64) -> bool {
        self.sessions.iter().any(|session| session.token == token || session.previous_token == token)
    }

    /// Records the use of a session. A new session needs a free slot, or evicts a session that is idle or whose license
    /// token is superseded, or begins a [`Handover`]. Returns false if no slot is available.
    pub(super) fn admit(&mut self, session: Session, limit: SessionLimit, min_lease: u32) -> bool {
        let now = session.used;
        self.was_exposed |= session.is_exposed;
        if self.sessions.iter().all(|known| known.used.abs_diff(now) > PAUSE_SECONDS) {
            self.since = now;
        }
        let gives_way = |known: &Session| {
            known.used.abs_diff(now) > limit.idle_after
                || (known.lease < min_lease || known.is_exposed && !session.is_exposed)
                    && session.lease >= min_lease
        };
        self.first_network.get_or_insert((now, session.network));
        self.settle_handover(&session, limit, gives_way);
        let of_app = || self.sessions.iter().enumerate().filter(|(_, known)| known.app == session.app);
        if let Some((at, known)) = of_app().find(|(_, known)| known.id == session.id) {
            // Requests with the previous token may still arrive after a renewal.
            let (latest, other) = if session.recency() >= known.recency() && session.token != known.token {
                (session, *known)
            } else {
                (*known, session)
            };
            let previous_token = if other.token == latest.token { known.previous_token } else { other.token };
            if (other.lease, other.renewed_from) != (latest.lease, latest.renewed_from) {
                **self.earlier_proof.get_or_insert_with(|| Box::new(other)) = other;
            }
            self.sessions[at] = Session { used: now, network: session.network, previous_token, ..latest };
        } else if of_app().count() < limit.per_app as usize {
            self.sessions.reserve_exact(1);
            self.sessions.push(session);
        } else if let Some((at, _)) =
            of_app().filter(|(_, known)| gives_way(known)).min_by_key(|(_, known)| known.used)
        {
            if of_app().count() > limit.per_app as usize {
                // A slot above the limit is not passed on.
                self.sessions.remove(at);
                return self.admit(session, limit, min_lease);
            }
            self.sessions[at] = session;
        } else {
            return self.begin_handover(session);
        }
        true
    }

    /// Admits a session above the limit, up to twice that, while other terminals hold slots. It must have the token of the
    /// recognized owner, or come from the first network. Otherwise copies that keep retrying would take every slot as
    /// soon as the owner's terminal is off.
    pub(super) fn admit_above_limit(&mut self, new: Session, limit: SessionLimit, owner_lease: u32) -> bool {
        let is_owners = |session: &Session| {
            owner_lease != 0 && session.lease == owner_lease
                || self.first_network.is_some_and(|(_, it)| it.is_near(session.network))
        };
        let of_app = || self.sessions.iter().filter(|known| known.app == new.app);
        let is_admitted = !new.is_exposed
            && is_owners(&new)
            && !of_app().all(is_owners)
            && of_app().count() < 2 * limit.per_app as usize;
        self.sessions.extend(is_admitted.then_some(new));
        is_admitted
    }

    /// Whether a session without a slot may belong to a terminal that has only just restarted. If the old session is still
    /// in use at the next attempt, it does not.
    pub(super) fn may_have_restarted(&mut self, new: &Session, limit: SessionLimit) -> bool {
        let mut nearby =
            self.sessions.iter().filter(|it| it.app == new.app && it.network.is_near(new.network));
        if new.is_exposed || !nearby.any(|old| new.used.saturating_sub(old.used) < RESTART_SECONDS) {
            return false;
        }
        let began = &mut self.rare.get_or_insert_default().restart_began;
        if new.used.abs_diff(*began) > limit.idle_after {
            *began = new.used;
        }
        new.used.abs_diff(*began) < RESTART_SECONDS
    }

    fn begin_handover(&mut self, new: Session) -> bool {
        let nearby =
            || self.sessions.iter().filter(|it| it.app == new.app && it.network.is_near(new.network));
        let has_stopped =
            |old: &Session| old.lease <= new.lease && new.used.saturating_sub(old.used) >= RESTART_SECONDS;
        let Some(first) =
            nearby().min_by_key(|it| it.used).filter(|_| !new.is_exposed && nearby().all(has_stopped))
        else {
            return false;
        };
        let handover = self
            .handover
            .get_or_insert_with(|| Box::new(Handover { sessions: vec![(first.id, 0)], blocked_until: 0 }));
        let may_join = nearby().any(|old| handover.sessions.iter().any(|(id, _)| *id == old.id))
            && handover.sessions.len() < HANDOVER_SESSIONS_MAX
            && handover.blocked_until <= new.used;
        if may_join {
            handover.sessions.push((new.id, new.used));
            self.sessions.push(new);
            self.rare.iter_mut().for_each(|rare| rare.restart_began = 0);
        }
        may_join
    }

    /// Removes the sessions that have lost their share of a slot.
    fn settle_handover(&mut self, used: &Session, limit: SessionLimit, gives_way: impl Fn(&Session) -> bool) {
        let Some(handover) = &mut self.handover else { return };
        let find = |id| self.sessions.iter().find(|known| known.id == id);
        let is_back = |pair: &[(SessionId, u32)]| {
            find(pair[0].0).is_some_and(|old| old.id == used.id || old.used >= pair[1].1)
        };
        let mut losers = Vec::new();
        if let Some(back) = handover.sessions.windows(2).position(is_back) {
            losers = handover.sessions.split_off(back + 1);
            handover.blocked_until = used.used.saturating_add(limit.idle_after);
        }
        losers.extend(
            handover.sessions.extract_if(.., |(id, _)| *id != used.id && find(*id).is_none_or(&gives_way)),
        );
        self.sessions.retain(|known| losers.iter().all(|(id, _)| *id != known.id));
        if handover.sessions.len() < 2 && handover.blocked_until <= used.used {
            self.handover = None;
        }
    }

    pub(super) fn violations(&mut self, session: &Session) -> &mut Violations {
        let Session { lease, network, .. } = *session;
        let violations = self.violations.get_or_insert_with(|| {
            Box::new(Violations { requests: 0, sessions: 0, over_share: 0, lease, network })
        });
        (violations.lease, violations.network) = (violations.lease.max(lease), network);
        violations
    }

    /// Records traffic on an open stream of a session.
    pub(super) fn keep_in_use(&mut self, id: SessionId, now: u32) {
        self.sessions.iter_mut().filter(|session| session.id == id).for_each(|session| session.used = now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_activity_fits_the_allocation_that_the_sizing_guide_assumes() {
        assert!(size_of::<Activity>() <= 192, "{}", size_of::<Activity>());
    }

    #[test]
    fn the_tokens_before_and_after_a_renewal_are_verified_once() {
        let (mut activity, network) = (Activity::default(), Network::of([192, 0, 2, 1].into()));
        for token in [1, 2, 3, 3, 2, 3] {
            let renewed = 100 * u32::try_from(token).expect("a small number");
            let (id, previous_token) = (SessionId(7), token);
            let session = Session {
                origin: KeyOrigin::default(),
                is_exposed: false,
                id,
                app: 0,
                token,
                previous_token,
                lease: 1,
                renewed,
                expires: renewed + 300,
                renewed_from: network,
                used: 400,
                network,
            };
            assert!(activity.admit(session, SessionLimit::default(), 0));
        }
        assert_eq!([1, 2, 3].map(|token| activity.has_verified(token)), [false, true, true]);
    }
}
