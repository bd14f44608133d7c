//! Checks Raft's timers against the measured round-trip times.

use crate::config::RaftTimers;
use crate::peers::Roster;
use crate::peers::watch::{PeerReport, PeerReports};

/// The measured distance, and the timer that does not fit it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Distance {
    /// Round trip to the furthest voter, in milliseconds; none before one answered.
    pub round_trip_ms: Option<u64>,
    /// The field that does not fit, and why.
    pub misfit: Option<String>,
}

impl Distance {
    #[must_use]
    pub fn measured(timers: &RaftTimers, roster: &Roster, reports: &PeerReports) -> Distance {
        let voters = roster.voters();
        let furthest_ms = |counts: fn(&PeerReport) -> bool| {
            let counted = reports.iter().filter(|(node, report)| voters.contains(node) && counts(report));
            counted.filter_map(|(_, report)| report.distance_micros).max().map(|micros| micros / 1_000)
        };
        let round_trip_ms = furthest_ms(|_| true);
        let misfit = furthest_ms(|report| report.is_distance_sure).and_then(|ms| timers.misfit(ms));
        Distance { round_trip_ms, misfit: misfit.map(|(field, why)| format!("`{field}`: {why}")) }
    }
}
