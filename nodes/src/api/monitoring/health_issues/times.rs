//! Detects a disk that was rolled back, and clocks that jumped ahead or disagree.

use crate::api::ApiState;
use crate::clock_guard::{
    CLOCK_APART_MILLIS_MAX, ClockJump, ClockVerdict, LOG_AHEAD_MILLIS_MAX, catch_up_millis,
};
use crate::raft::older_disk::DiskState;
use events::ids::NodeId;
use events::span::in_words;
use nodes_api::health_issues::{self, Finding};
use projector::Projector;
use std::collections::BTreeSet;

/// Reports why the node's disk keeps it from participating in the cluster.
pub(super) fn of_disk(state: &ApiState) -> Option<Finding> {
    let older = "it restarted with an older copy of its disk";
    match &*state.deps.disk_guard.state().borrow() {
        DiskState::Unchecked | DiskState::Current => None,
        DiskState::Waits { silent } if !silent.is_empty() => {
            Some(health_issues::OLDER_DISK.because(format!("{older}, and is waiting for {}", named(silent))))
        }
        DiskState::Waits { .. } | DiskState::CatchesUp { .. } => {
            Some(health_issues::OLDER_DISK.because(format!("{older}, and is catching up")))
        }
        DiskState::LeftOut { committed } => Some(health_issues::HISTORY_DIFFERS.because(format!(
            "it has committed entries up to {committed}, but the other members continued without some of them"
        ))),
    }
}

pub(super) fn others(state: &ApiState, ended_early: usize) -> Vec<Finding> {
    let (clock, log_time, mut found) = (&state.deps.clock_guard, state.read(Projector::stamp), Vec::new());
    let without = state.deps.disk_guard.went_on_without();
    if !without.is_empty() {
        let what = format!(
            "it continued from an older disk without {}, which may have later entries",
            named(&without)
        );
        found.push(health_issues::WENT_ON_WITHOUT_VOTER.because(what));
    }
    if let Some(ClockJump { by_millis, believed_in_millis }) = clock.doubted_jump(log_time) {
        let (by, left) = (rounded(by_millis), rounded(believed_in_millis));
        let what = format!(
            "the clocks jumped forward by {by}; log time will follow in {left}, and cannot be moved back"
        );
        found.push(health_issues::CLOCKS_JUMPED.because(what));
    }
    let ahead = clock.log_ahead_millis(log_time);
    if ahead > LOG_AHEAD_MILLIS_MAX {
        let (by, left) = (rounded(ahead), rounded(catch_up_millis(ahead)));
        let what =
            format!("log time is {by} ahead of the clocks; it runs slower until they catch up in {left}");
        found.push(health_issues::LOG_TIME_AHEAD.because(what));
        if ended_early > 0 {
            found.push(health_issues::LICENSES_ENDED_EARLY.because(format!(
                "log time is {by} ahead of the clocks, and has ended paid licenses: {ended_early}"
            )));
        }
    }
    if clock.verdict() == ClockVerdict::Unjudged {
        found.extend(unresolved_skew(state));
    }
    found
}

/// Reports a peer whose clock differs from this node's, unless that peer knows that its own clock is wrong.
fn unresolved_skew(state: &ApiState) -> Option<Finding> {
    state.deps.reports.borrow().iter().find_map(|(peer, report)| {
        let ahead = report.ahead_millis.filter(|ahead| ahead.unsigned_abs() > CLOCK_APART_MILLIS_MAX)?;
        let (by, way) = (rounded(ahead.unsigned_abs()), if ahead < 0 { "ahead of" } else { "behind" });
        let what = format!(
            "its clock is {by} {way} that of node {peer}, and too few members respond to tell which is wrong"
        );
        (!report.status.as_ref()?.clock_verdict.is_off()).then(|| health_issues::CLOCK_OFF.because(what))
    })
}

fn named(nodes: &BTreeSet<NodeId>) -> String {
    nodes.iter().map(|node| format!("node {node}")).collect::<Vec<_>>().join(" and ")
}

/// Rounds to the largest unit that fits at least twice, so that the text rarely changes.
fn rounded(millis: u64) -> String {
    let seconds = millis / 1_000;
    let unit = [86_400, 3_600, 60].into_iter().find(|unit| seconds >= 2 * unit).unwrap_or(1);
    in_words((seconds + unit / 2) / unit * unit)
}
