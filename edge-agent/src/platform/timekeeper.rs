//! Decides which time applies to a lease, and which to a certificate. It reads no clock: callers pass [`Now`].
//!
//! The two times differ, because they have different sources:
//! - The machine derives the lease time from sealed replies. They carry log time, which can jump ahead.
//! - A response to a time request carries a node's own clock. It comes without a license token, so it never ends a lease.

use crate::machine::{EARLIEST_SET_CLOCK, Now, StateSummary};
use events::time::Timestamp;

/// A smaller correction of the lease time wakes nobody.
const JUMP_MILLIS_MIN: u64 = 1_000;

/// All that the shell knows about the time. The default knows nothing, and answers with the wall clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct Timekeeper {
    lease: LeaseTime,
    /// The lease time comes from replaced keys, whose thief could have advanced it until no certificate is valid.
    is_suspect: bool,
    response: Option<NodeResponse>,
    /// Replaces a node's time while there is no response.
    presumed: Option<Reading>,
    /// The earliest end of the certificates that were accepted before the lease time was authenticated.
    accepted_until: Option<Timestamp>,
    /// When the image was written; zero if unknown.
    image_written: Timestamp,
}

/// A certificate is accepted if it is valid at either of these times.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CertificateTime {
    pub primary: Timestamp,
    /// For a lease time that may have jumped ahead.
    pub alternative: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug, Default)]
enum LeaseTime {
    #[default]
    WallClock,
    Estimated(Reading),
    /// A sealed reply has confirmed it in this boot.
    Authenticated(Reading),
}

#[derive(Clone, Copy, Debug)]
struct NodeResponse {
    time: Reading,
    /// Certificates are validated against this time alone.
    is_enforced: bool,
}

/// A time that advances with the monotonic clock.
#[derive(Clone, Copy, Debug)]
struct Reading {
    time: Timestamp,
    monotonic_millis: u64,
}

impl Reading {
    fn new(time: Timestamp, now: Now) -> Self {
        Reading { time, monotonic_millis: now.monotonic_millis }
    }

    fn at(self, now: Now) -> Timestamp {
        self.time.plus_millis(self.age_millis(now))
    }

    fn age_millis(self, now: Now) -> u64 {
        now.monotonic_millis.saturating_sub(self.monotonic_millis)
    }
}

impl Timekeeper {
    /// The times of a boot that has had no reply yet.
    #[must_use]
    pub fn at_boot(state: Option<&StateSummary>, image_written: Timestamp, now: Now) -> Self {
        let blank = Timekeeper { image_written, ..Timekeeper::default() };
        let Some(state) = state else { return blank };
        Timekeeper {
            lease: LeaseTime::Estimated(Reading::new(state.known_time(now.wall), now)),
            is_suspect: state.is_time_suspect,
            presumed: state.time_without_jump().map(|time| Reading::new(time, now)),
            ..blank
        }
    }

    /// The time at which leases and update offers are checked.
    #[must_use]
    pub fn for_lease(&self, now: Now) -> Timestamp {
        match self.lease {
            LeaseTime::WallClock => now.wall,
            LeaseTime::Estimated(time) | LeaseTime::Authenticated(time) => time.at(now),
        }
    }

    /// The times at which a server's certificate is checked.
    #[must_use]
    pub fn for_certificate(&self, now: Now) -> CertificateTime {
        let alternative = if self.is_suspect {
            // The time that a terminal without a state would use.
            Some(now.wall)
        } else {
            // A node that lags reports an early time, so the wall clock must not contradict it.
            self.node_time(now).map(|time| time.max(now.wall))
        };
        let corrected = |time: Timestamp| match self.enforced() {
            Some(enforced) => enforced.at(now),
            // The date of the image helps a terminal whose cluster answers no time request.
            None if time < EARLIEST_SET_CLOCK => time.max(self.image_written),
            None => time,
        };
        CertificateTime { primary: corrected(self.for_lease(now)), alternative: alternative.map(corrected) }
    }

    /// Follows the machine's known time.
    pub fn set_lease_time(&mut self, time: Timestamp, is_authenticated: bool, now: Now) {
        let time = Reading::new(time, now);
        self.lease =
            if is_authenticated { LeaseTime::Authenticated(time) } else { LeaseTime::Estimated(time) };
    }

    pub fn set_suspect(&mut self, is_suspect: bool) {
        self.is_suspect = is_suspect;
    }

    /// Whether a sealed reply has confirmed the lease time in this boot.
    #[must_use]
    pub fn is_authenticated(&self) -> bool {
        matches!(self.lease, LeaseTime::Authenticated(_))
    }

    /// Whether work that was scheduled by the `earlier` lease time must be scheduled again.
    #[must_use]
    pub fn has_jumped_since(&self, earlier: &Timekeeper, now: Now) -> bool {
        self.for_lease(now).as_millis().abs_diff(earlier.for_lease(now).as_millis()) > JUMP_MILLIS_MIN
            || self.is_authenticated() != earlier.is_authenticated()
            || self.is_suspect != earlier.is_suspect
    }

    /// Notes the end of a certificate that was accepted before the lease time was authenticated.
    pub fn note_accepted_certificate(&mut self, end: Timestamp) {
        self.accepted_until = Some(self.accepted_until.map_or(end, |earliest| earliest.min(end)));
    }

    /// Whether the first authenticated `time` shows that an accepted certificate has expired. A certificate is valid
    /// throughout its last second.
    #[must_use]
    pub fn has_accepted_expired(&self, time: Timestamp) -> bool {
        !self.is_authenticated() && self.accepted_until.is_some_and(|end| time.millis_since(end) >= 1_000)
    }

    /// Whether a TLS connection must start with a time request, because its certificate may have expired unnoticed.
    #[must_use]
    pub fn needs_node_time(&self) -> bool {
        self.enforced().is_none() && (!self.is_authenticated() || self.is_node_time_presumed())
    }

    /// The time on the nodes' clocks, as reported or else as presumed.
    #[must_use]
    pub fn node_time(&self, now: Now) -> Option<Timestamp> {
        self.response.map(|response| response.time).or(self.presumed).map(|time| time.at(now))
    }

    #[must_use]
    pub fn is_node_time_presumed(&self) -> bool {
        self.response.is_none() && self.presumed.is_some()
    }

    /// Records the response to a time request. If the previous one is enforced, so is this one.
    pub fn set_node_time(&mut self, time: Timestamp, now: Now) {
        let is_enforced = self.enforced().is_some();
        self.response = Some(NodeResponse { time: Reading::new(time, now), is_enforced });
    }

    /// Presumes that the nodes' clocks show the lease time. Only the first call counts, because a later lease time may
    /// include a jump of log time.
    pub fn presume_node_time(&mut self, now: Now) {
        self.presumed = self.presumed.or(Some(Reading::new(self.for_lease(now), now)));
    }

    /// Starts or stops validating certificates against the last response alone.
    pub fn enforce_node_time(&mut self, is_enforced: bool) {
        if let Some(response) = &mut self.response {
            response.is_enforced = is_enforced;
        }
    }

    /// Drops an enforced response, which may have come from a node with a wrong clock.
    pub fn discard_enforced(&mut self) {
        self.response.take_if(|response| response.is_enforced);
    }

    /// The age of the response, while it is enforced.
    #[must_use]
    pub fn enforced_age_millis(&self, now: Now) -> Option<u64> {
        self.enforced().map(|time| time.age_millis(now))
    }

    fn enforced(&self) -> Option<Reading> {
        self.response.filter(|response| response.is_enforced).map(|response| response.time)
    }
}
