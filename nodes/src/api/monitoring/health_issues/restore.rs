//! Attributes silent terminals to a restore, which loses their sessions, rather than to NATS or the network.

use nodes_api::Status;
use nodes_api::health_issues::{
    BACKUP_OLD, DEVICES_SILENT, FENCED, FLEET_RETURNING, Finding, HEARTBEATS_FELL, LAGGING, LOG_STANDS_STILL,
    NO_QUORUM, PREDECESSOR_RUNNING, REHEARSAL, RESTORE_WAITS, RESTORED_WITH_STOLEN_KEYS, TERMINALS_REFUSED,
    TERMINALS_SILENT, UPLOADS_STOPPED,
};
use projector::view::RestoreProgress;

/// After this time, part of any fleet has reconnected, so a completely silent fleet has another problem.
const ALL_SILENT_MILLIS: u64 = 30 * 60_000;
/// After this time, even the slowest agents have reconnected.
const SOME_SILENT_MILLIS: u64 = 2 * 3_600_000;

/// Removes the health issues that a restore or a fence explains, and reports the returning fleet instead.
pub(super) fn explain_silence(found: &mut Vec<Finding>, status: &Status) {
    let has = |health_issue| found.iter().any(|finding| finding.health_issue == health_issue);
    let is_stopped = has(&FENCED) || has(&PREDECESSOR_RUNNING);
    let is_waiting = is_stopped || has(&RESTORE_WAITS) || has(&REHEARSAL);
    let has_stolen_keys = has(&RESTORED_WITH_STOLEN_KEYS);
    let effects = [&RESTORE_WAITS, &NO_QUORUM, &LAGGING, &LOG_STANDS_STILL, &BACKUP_OLD, &UPLOADS_STOPPED];
    found.retain(|finding| !(is_stopped && effects.contains(&finding.health_issue)));
    let returning = status.restore.as_ref().filter(|_| !is_waiting).and_then(|restore| {
        let RestoreProgress { restored_at, returned, not_returned, awaiting_code, .. } = restore;
        let all = returned + not_returned;
        let what = format!(
            "the cluster was restored at {restored_at}; {not_returned} of {all} terminals have not \
             reconnected, and {awaiting_code} are waiting for their activation code"
        );
        (not_returned * 100 > all || *awaiting_code > 0)
            .then(|| (status.stamp.millis_since(*restored_at), what))
    });
    let since = returning.as_ref().map(|(since, _)| *since).or(is_waiting.then_some(0)).unwrap_or(u64::MAX);
    found.retain(|finding| {
        let is_one_of = |health_issues: [&_; 2]| health_issues.contains(&finding.health_issue);
        !(is_one_of([&TERMINALS_SILENT, &TERMINALS_REFUSED]) && since < ALL_SILENT_MILLIS
            || is_one_of([&DEVICES_SILENT, &HEARTBEATS_FELL]) && since < SOME_SILENT_MILLIS)
    });
    found.retain(|finding| finding.health_issue != &RESTORED_WITH_STOLEN_KEYS || status.restore.is_some());
    found.extend(returning.filter(|_| !has_stolen_keys).map(|(_, what)| FLEET_RETURNING.because(what)));
}
