//! Derives and validates Raft's timeouts for the round-trip time between voters.
//!
//! ```text
//!   round trip ──▶ heartbeat interval: a reply must arrive within three quarters of it
//!              ──▶ silence before an election: election_ms_max, one heartbeat, and two round trips for each member with
//!                  an earlier turn. A candidate that loses retries after a random election_ms_min to election_ms_max
//! ```
//!
//! Configured timeouts are used unchanged. The others are derived from `raft.round_trip_ms` and from the configured
//! ones.

use super::RaftTimers;
use super::check::{Checker, is_region_list};
use super::error::ConfigError;
use super::file::RaftFile;
use std::time::Duration;

/// For a LAN, where a dead leader is replaced within a second.
const LAN_HEARTBEAT_MS: u64 = 60;
const ELECTION_MS_MIN: u64 = 200;
/// Simultaneous candidates split the vote. If taking turns did not prevent that, a random delay with at least this
/// range separates them.
const ELECTION_MS_APART: u64 = 200;
/// The length of one member's turn on a LAN: to receive a vote request, persist the vote, and learn who won.
const TURN_MS_MIN: u64 = 100;
/// Round trips of silence before any member starts an election.
const SILENT_ROUND_TRIPS: u64 = 10;
/// The longest round trip between two places on earth, by satellite.
const ROUND_TRIP_MS_MAX: u64 = 2_000;

/// The timeouts that a round-trip time requires, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RaftTimeouts {
    pub heartbeat_ms: u64,
    pub election_ms_min: u64,
    pub election_ms_max: u64,
}

impl RaftTimeouts {
    /// Returns the timeouts for this longest round trip between voters; 0 means a LAN. All members must use the same
    /// ones. A member that still follows a leader votes for no other, so the longest timeout would dominate.
    #[must_use]
    pub fn for_round_trip(round_trip_ms: u64) -> RaftTimeouts {
        let heartbeat_ms = (round_trip_ms * 5).div_ceil(30).saturating_mul(10).max(LAN_HEARTBEAT_MS);
        let election_ms_min = (heartbeat_ms * 16 / 5).max(ELECTION_MS_MIN);
        let apart = round_trip_ms.max(ELECTION_MS_APART);
        RaftTimeouts { heartbeat_ms, election_ms_min, election_ms_max: election_ms_min + apart }
    }
}

impl RaftTimers {
    /// The timers that follow from this round trip.
    #[cfg(test)]
    pub(crate) fn for_round_trip(round_trip_ms: u64) -> Self {
        let file = RaftFile { round_trip_ms, ..RaftFile::default() };
        Checker { path: "".as_ref(), text: "" }.raft(file).unwrap()
    }

    /// How long after the leader's last message a member starts an election, if `turn` members come before it.
    #[must_use]
    pub fn stands_after(&self, turn: u64) -> Duration {
        // Other members received the last message slightly later, and must have timed out too.
        let all_gave_up = self.election_ms_max + self.heartbeat_ms + TURN_MS_MIN;
        Duration::from_millis(all_gave_up + turn * (2 * self.round_trip_ms).max(TURN_MS_MIN))
    }

    /// Returns the field that is unsuitable for this round trip, if any, and why.
    #[must_use]
    pub fn misfit(&self, round_trip_ms: u64) -> Option<(&'static str, String)> {
        let silence = self.election_ms_min + self.election_ms_max;
        if self.heartbeat_ms * 3 <= round_trip_ms * 4 {
            let needed = RaftTimeouts::for_round_trip(round_trip_ms).heartbeat_ms;
            let why = format!(
                "expected {needed} or more for a round trip of {round_trip_ms} ms, got {}: the leader would \
                 not receive responses in time",
                self.heartbeat_ms
            );
            return Some(("raft.heartbeat_ms", why));
        }
        if silence < SILENT_ROUND_TRIPS * round_trip_ms {
            let needed = RaftTimeouts::for_round_trip(round_trip_ms).election_ms_min;
            let why = format!(
                "expected {needed} or more for a round trip of {round_trip_ms} ms, got {}: members would \
                 start elections while the leader is healthy",
                self.election_ms_min
            );
            return Some(("raft.election_ms_min", why));
        }
        // A measured round trip is a little longer than the planned one.
        if (self.election_ms_max - self.election_ms_min) * 10 < round_trip_ms * 9 {
            let why = format!(
                "expected {} or more for a round trip of {round_trip_ms} ms, got {}: simultaneous \
                 candidates would split the vote",
                self.election_ms_min + 2 * round_trip_ms,
                self.election_ms_max
            );
            return Some(("raft.election_ms_max", why));
        }
        None
    }
}

impl Checker<'_> {
    pub(super) fn raft(&self, file: RaftFile) -> Result<RaftTimers, ConfigError> {
        self.within("raft.round_trip_ms", file.round_trip_ms, 0, ROUND_TRIP_MS_MAX)?;
        let pace = RaftTimeouts::for_round_trip(file.round_trip_ms);
        let heartbeat_ms =
            file.heartbeat_ms.unwrap_or(pace.heartbeat_ms.max(file.election_ms_min.unwrap_or(0) / 6));
        self.within("raft.heartbeat_ms", heartbeat_ms, 10, 10_000)?;
        let election_ms_min = file.election_ms_min.unwrap_or(pace.election_ms_min.max(heartbeat_ms * 16 / 5));
        self.within("raft.election_ms_min", election_ms_min, 3 * heartbeat_ms, 100_000)?;
        let apart = ELECTION_MS_APART.max(2 * file.round_trip_ms).max(election_ms_min / 3);
        let derived_max = match election_ms_min {
            derived if derived == pace.election_ms_min => pace.election_ms_max,
            on_a_lan if file.round_trip_ms == 0 && on_a_lan < pace.election_ms_max => pace.election_ms_max,
            written => written + apart,
        };
        let election_ms_max = file.election_ms_max.unwrap_or(derived_max);
        self.within("raft.election_ms_max", election_ms_max, election_ms_min + 1, 200_000)?;
        let proposal_ms_max = file.proposal_ms_max;
        self.within("raft.proposal_ms_max", proposal_ms_max, heartbeat_ms, 60_000)?;
        self.within("raft.snapshot_entries", file.snapshot_entries, 1, 10_000_000)?;
        self.within("raft.keep_entries", file.keep_entries, 0, 10_000_000)?;
        if let Err(why) = is_region_list(&file.leader_regions) {
            return Err(self.refuse("raft.leader_regions", why));
        }
        let timers = RaftTimers {
            round_trip_ms: file.round_trip_ms,
            heartbeat_ms,
            election_ms_min,
            election_ms_max,
            proposal_ms_max,
            snapshot_entries: file.snapshot_entries,
            keep_entries: file.keep_entries,
            leader_regions: file.leader_regions,
        };
        match timers.misfit(timers.round_trip_ms) {
            Some((field, why)) => Err(self.refuse(field, why)),
            None => Ok(timers),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timers_derived_from_a_round_trip_fit_it_and_lan_timers_do_not() {
        for round_trip in 0..=ROUND_TRIP_MS_MAX {
            assert_eq!(RaftTimers::for_round_trip(round_trip).misfit(round_trip), None, "{round_trip} ms");
        }
        let lan = RaftTimers::for_round_trip(0);
        assert_eq!((lan.heartbeat_ms, lan.election_ms_min, lan.election_ms_max), (60, 200, 400));
        assert_eq!(lan.misfit(30), None);
        assert_eq!(lan.misfit(150).unwrap().0, "raft.heartbeat_ms");
    }

    #[test]
    fn a_dead_leader_150_ms_away_is_replaced_within_two_seconds() {
        let timers = RaftTimers::for_round_trip(150);
        // Pre-votes, votes, and the first entry of the term.
        let elections = Duration::from_millis(3 * 150);
        assert!(timers.stands_after(0) + elections < Duration::from_secs(2), "{timers:?}");
    }

    #[test]
    fn members_campaign_in_turn_after_the_leader_times_out_and_before_their_random_timers_fire() {
        for round_trip_ms in [0, 5, 30, 80, 150, 300] {
            let timers = RaftTimers::for_round_trip(round_trip_ms);
            let RaftTimers { election_ms_min, election_ms_max, .. } = timers;
            let [first, second] = [0, 1].map(|turn| timers.stands_after(turn));
            assert!(first > Duration::from_millis(election_ms_max + round_trip_ms), "{timers:?}");
            assert!(first <= Duration::from_millis(election_ms_max + election_ms_min), "{timers:?}");
            // One and a half round trips: request, vote, and result.
            assert!(second >= first + Duration::from_millis(round_trip_ms * 3 / 2), "{timers:?}");
        }
    }

    #[test]
    fn an_invalid_timer_field_is_named() {
        let fits = RaftTimers::for_round_trip(150);
        let impatient = RaftTimers { election_ms_min: 600, election_ms_max: 800, ..fits.clone() };
        assert_eq!(impatient.misfit(150).unwrap().0, "raft.election_ms_min");
        let together = RaftTimers { election_ms_max: fits.election_ms_min + 20, ..fits };
        assert_eq!(together.misfit(150).unwrap().0, "raft.election_ms_max");
    }
}
