//! Detects this node's health issues (listed in `nodes_api::health_issues`), and logs when each begins and ends.
//!
//! | File | Checks |
//! |---|---|
//! | `readiness` | what currently prevents the node from serving, and the `HealthBoard` |
//! | `reported` | the node's status |
//! | `measured` | measurements that are not in the status |
//! | `keyring` | an outdated keyring, and stolen keys |
//! | `banned` | whether a ban explains silent terminals |
//! | `restore` | whether a restore explains silent terminals |
//! | `times` | a rolled-back disk, and clocks that jumped ahead |
//! | `tokens` | API tokens that expire soon |
//! | `authorizers` | authorizers that have stopped reporting |
//! | `trends` | how the status changes over time |

mod authorizers;
mod banned;
mod keyring;
mod measured;
pub(in crate::api) mod readiness;
mod reported;
mod restore;
mod times;
mod tokens;
mod trends;

use reported::health_issues_in;

use super::census::FleetCounts;
use super::status;
use crate::api::ApiState;
use nodes_api::Status;
use nodes_api::health_issues::{
    ARCHIVE_FAILS, ARCHIVE_MISSING, BACKUP_OLD, DEVICES_SILENT, DISK_LOW, Finding, GATE_FAILS,
    HEARTBEATS_FELL, HealthIssue, LAGGING, LOG_STANDS_STILL, NATS_FULL, NATS_SERVER_FAILS, NO_LEADER,
    NO_QUORUM, NO_ROOM, NotReadyCode, RESTORE_WAITS, Severity, TERMINALS_REFUSED, TERMINALS_SILENT,
    UPLOADS_STOPPED, position,
};
use platform::ticks;
use std::collections::BTreeMap;
use std::time::Duration;
use trends::{Sample, Trends};

const LOOK_EVERY: Duration = Duration::from_secs(1);
/// A health issue is logged after this many consecutive checks, so that an election or a reconnect is not logged.
const LOGGED_AT_LOOK: u32 = 3;
/// An issue is logged again after this many checks, if its text changed.
const LOOKS_PER_LINE: u32 = 60;

/// In each pair, the first issue makes the second redundant.
static INCLUDES: [(&HealthIssue, &HealthIssue); 13] = [
    (&BACKUP_OLD, &UPLOADS_STOPPED),
    (&ARCHIVE_MISSING, &ARCHIVE_FAILS),
    (&NATS_FULL, &NATS_SERVER_FAILS),
    (&RESTORE_WAITS, &NO_LEADER),
    (&RESTORE_WAITS, &NO_QUORUM),
    (&RESTORE_WAITS, &LOG_STANDS_STILL),
    (&RESTORE_WAITS, &LAGGING),
    (&NO_ROOM, &DISK_LOW),
    (&TERMINALS_REFUSED, &TERMINALS_SILENT),
    (&TERMINALS_REFUSED, &HEARTBEATS_FELL),
    (&TERMINALS_REFUSED, &DEVICES_SILENT),
    (&TERMINALS_SILENT, &HEARTBEATS_FELL),
    (&TERMINALS_SILENT, &DEVICES_SILENT),
];

/// Returns this node's current health issues, in the order of the list.
pub(in crate::api) fn all(state: &ApiState, status: &Status, counted: &FleetCounts) -> Vec<Finding> {
    let mut found = readiness::health_issues(state);
    found.extend(health_issues_in(status));
    found.extend(measured::health_issues(state, counted));
    found.extend(times::others(state, counted.ended_early));
    found.extend(keyring::others(state));
    found.extend(state.read(|projector| tokens::expiring(projector.api_tokens(), projector.stamp())));
    found.extend(authorizers::silent(&state.deps.measures.authorizers.list()));
    banned::explain_silence(&mut found, counted);
    restore::explain_silence(&mut found, status);
    let has = |health_issue: &HealthIssue| found.iter().any(|finding| finding.health_issue == health_issue);
    let mut included: Vec<_> =
        INCLUDES.iter().filter(|(worse, _)| has(worse)).map(|(_, lesser)| *lesser).collect();
    if found.iter().any(|finding| finding.health_issue.unready == Some(NotReadyCode::NoBus)) {
        included.push(&GATE_FAILS);
    }
    found.retain(|finding| !included.contains(&finding.health_issue));
    found.sort_by_key(|finding| position(finding.health_issue.code));
    found
}

/// Checks for health issues once a second, even if no client asks.
pub(in crate::api) async fn watch(state: ApiState) {
    let (mut trends, mut log) = (Trends::default(), HealthIssueLog::default());
    loop {
        let counted = state.census.now(&state).await;
        let status = status::without_health_issues(&state, &counted);
        for (health_issue, what) in trends.after(Sample::of(&status, &state.deps.measures)) {
            state.deps.measures.health_issues.set(health_issue, what);
        }
        let found = all(&state, &status, &counted);
        log.follow(&found);
        *state.last_health_issues.lock() = found;
        ticks::next(LOOK_EVERY).await;
    }
}

/// For each code, the number of checks that the issue has lasted, and its last log line.
#[derive(Default)]
struct HealthIssueLog(BTreeMap<&'static str, (u32, Option<String>)>);

impl HealthIssueLog {
    fn follow(&mut self, found: &[Finding]) {
        self.0.retain(|code, (_, logged)| {
            let lasts = found.iter().any(|finding| finding.health_issue.code == *code);
            if !lasts && logged.is_some() {
                tracing::info!(trouble = code, "the health issue is resolved");
            }
            lasts
        });
        for same in found.chunk_by(|one, other| one.health_issue == other.health_issue) {
            let HealthIssue { code, severity, next_step, .. } = same[0].health_issue;
            let what = same.iter().map(|finding| finding.what.as_str()).collect::<Vec<_>>().join("; ");
            let (looks, logged) = self.0.entry(code).or_default();
            *looks = (*looks + 1) % LOOKS_PER_LINE;
            if *looks != LOGGED_AT_LOOK || logged.as_ref() == Some(&what) {
                continue;
            }
            let guide = same[0].health_issue.guide();
            match severity {
                Severity::Warning => tracing::warn!(trouble = code, next_step, guide, "{what}"),
                Severity::Failure | Severity::Outage => {
                    tracing::error!(trouble = code, next_step, guide, "{what}")
                }
            }
            *logged = Some(what);
        }
    }
}
