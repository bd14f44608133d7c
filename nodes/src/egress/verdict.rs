//! Turns the projector's outcome of a heartbeat into the verdict of the protocol.

use events::ids::LogIndex;
use events::time::Timestamp;
use events::vocabulary::shared::{Factors, Legitimacy};
use projector::DirectiveView;
use projector::outcome::{HeartbeatOutcome, HeartbeatStatus as Judged};
use protocol::envelope::{Directive, HeartbeatStatus, VerdictBody};

/// Builds the verdict for an outcome at (`index`, `stamp`) in the log. Returns `None` for outcomes that get no verdict:
/// a replay (counted against its source), and a row that must be proposed again.
#[must_use]
pub fn verdict(index: LogIndex, stamp: Timestamp, outcome: &HeartbeatOutcome) -> Option<VerdictBody> {
    let status = match outcome.status {
        Judged::Committed => HeartbeatStatus::Committed,
        Judged::Retried => HeartbeatStatus::Retried,
        // Two terminals have this epoch's key. The legitimate one gets a new key by resuming.
        Judged::EpochStale | Judged::CloneEvidence => HeartbeatStatus::EpochStale,
        Judged::Replayed | Judged::Again => return None,
    };
    Some(VerdictBody {
        index,
        stamp,
        status,
        legitimacy: outcome.legitimacy,
        asks: Factors::NONE,
        interval_millis: interval_millis(outcome.legitimacy, outcome.interval_millis),
        lease: outcome.license.as_ref().map_or(0, |license| license.lease),
        directive: outcome.directive.map(directive),
        notice: None,
    })
}

/// A revoked terminal keeps sending heartbeats, and learns within this time that it was reinstated.
const REVOKED_MILLIS_MAX: u32 = 60_000;

/// The heartbeat interval for a device with this legitimacy, given the normal interval `granted`.
#[must_use]
pub fn interval_millis(legitimacy: Legitimacy, granted: u32) -> u32 {
    match legitimacy {
        Legitimacy::Revoked => granted.min(REVOKED_MILLIS_MAX),
        Legitimacy::Provisioned
        | Legitimacy::Legitimate
        | Legitimacy::Suspect
        | Legitimacy::Restricted
        | Legitimacy::Retired => granted,
    }
}

/// A directive as the protocol encodes it.
#[must_use]
pub fn directive(view: DirectiveView) -> Directive {
    Directive { id: view.id, kind: view.kind, expires: view.expires }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revoked_terminal_polls_at_least_once_a_minute() {
        let interval = |legitimacy, granted| {
            let outcome = HeartbeatOutcome { legitimacy, ..HeartbeatOutcome::usual(granted) };
            verdict(9, Timestamp::from_millis(5), &outcome).unwrap().interval_millis
        };
        assert_eq!(interval(Legitimacy::Revoked, 5_000), 5_000);
        assert_eq!(interval(Legitimacy::Revoked, 300_000), 60_000);
        assert_eq!(interval(Legitimacy::Legitimate, 300_000), 300_000);
    }

    #[test]
    fn a_replay_and_a_row_that_must_be_proposed_again_get_no_verdict() {
        let at = Timestamp::from_millis(5);
        for status in [Judged::Replayed, Judged::Again] {
            let outcome = HeartbeatOutcome { status, ..HeartbeatOutcome::usual(1_000) };
            assert_eq!(verdict(9, at, &outcome), None);
        }
        let usual = verdict(9, at, &HeartbeatOutcome::usual(1_000)).unwrap();
        assert_eq!((usual.index, usual.stamp, usual.status), (9, at, HeartbeatStatus::Committed));
    }
}
