//! Turns the fold's outcome of a heartbeat into the verdict of the protocol.

use events::envelope::{Directive, HeartbeatStatus, VerdictBody};
use events::ids::LogIndex;
use events::time::Timestamp;
use events::vocabulary::shared::{Factors, Legitimacy, OperationKind};
use projector::DirectiveView;
use projector::outcome::{HeartbeatOutcome, HeartbeatStatus as Judged};

/// The verdict of an outcome at (`index`, `stamp`) of the log; none for what is not answered by a verdict: a replay
/// (charged to its source) and a row that must be proposed again.
#[must_use]
pub fn verdict(index: LogIndex, stamp: Timestamp, outcome: &HeartbeatOutcome) -> Option<VerdictBody> {
    let status = match outcome.status {
        Judged::Committed => HeartbeatStatus::Committed,
        Judged::Retried => HeartbeatStatus::Retried,
        // Two terminals hold this epoch's key. The honest one gets a new key by a resume.
        Judged::EpochStale | Judged::CloneEvidence => HeartbeatStatus::EpochStale,
        Judged::Replayed | Judged::Again => return None,
    };
    Some(VerdictBody {
        index,
        stamp,
        status,
        legitimacy: outcome.legitimacy,
        asks: Factors::NONE,
        interval_millis: match outcome.directive {
            // It reports that it obeyed with the next heartbeat, and gets the case for its screen.
            Some(directive) if directive.kind == OperationKind::Revoke => outcome.interval_millis,
            _ => interval_millis(outcome.legitimacy, outcome.interval_millis),
        },
        lease: outcome.license.as_ref().map_or(0, |license| license.lease),
        directive: outcome.directive.map(directive),
        notice: None,
    })
}

/// A revoked terminal may be reinstated, so it keeps sending heartbeats, but seldom.
const REVOKED_MILLIS_MIN: u32 = 900_000;

/// How long a device of this legitimacy waits between heartbeats, where all others wait for `granted`.
#[must_use]
pub fn interval_millis(legitimacy: Legitimacy, granted: u32) -> u32 {
    match legitimacy {
        Legitimacy::Revoked => granted.max(REVOKED_MILLIS_MIN),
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
    use events::vocabulary::shared::DirectiveId;

    #[test]
    fn a_revoked_terminal_sends_heartbeats_seldom_once_it_obeyed() {
        let revoked = HeartbeatOutcome { legitimacy: Legitimacy::Revoked, ..HeartbeatOutcome::usual(60_000) };
        let id = DirectiveId { generation: 1, index: 5, ordinal: 0 };
        let order = DirectiveView { id, kind: OperationKind::Revoke, expires: Timestamp::ZERO };
        let told = HeartbeatOutcome { directive: Some(order), ..revoked.clone() };
        let interval = |outcome| verdict(9, Timestamp::from_millis(5), &outcome).unwrap().interval_millis;
        let usual = interval(HeartbeatOutcome::usual(60_000));
        assert_eq!((interval(told), interval(revoked), usual), (60_000, 900_000, 60_000));
    }

    #[test]
    fn a_replay_and_a_row_to_propose_again_get_no_verdict() {
        let at = Timestamp::from_millis(5);
        for status in [Judged::Replayed, Judged::Again] {
            let outcome = HeartbeatOutcome { status, ..HeartbeatOutcome::usual(1_000) };
            assert_eq!(verdict(9, at, &outcome), None);
        }
        let usual = verdict(9, at, &HeartbeatOutcome::usual(1_000)).unwrap();
        assert_eq!((usual.index, usual.stamp, usual.status), (9, at, HeartbeatStatus::Committed));
    }
}
