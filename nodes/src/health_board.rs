//! A registry in which a node's components record the health issues that they detect.

use nodes_api::health_issues::{Finding, HealthIssue};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// The active health issues by code, each with an optional expiry time.
#[derive(Debug, Default)]
pub struct HealthBoard(Mutex<BTreeMap<&'static str, (Finding, Option<Instant>)>>);

impl HealthBoard {
    /// Raises a health issue with this cause, or clears it.
    pub fn set(&self, health_issue: &'static HealthIssue, what: Option<String>) {
        let mut raised = self.0.lock();
        match what {
            Some(what) => raised.insert(health_issue.code, (health_issue.because(what), None)),
            None => raised.remove(health_issue.code),
        };
    }

    /// Raises a health issue that has no explicit end. It clears unless it is raised again within `time`.
    pub fn raise_for(&self, finding: Finding, time: Duration) {
        self.0.lock().insert(finding.health_issue.code, (finding, Some(Instant::now() + time)));
    }

    #[must_use]
    pub fn raised(&self) -> Vec<Finding> {
        let mut raised = self.0.lock();
        raised.retain(|_, (_, until)| until.is_none_or(|until| Instant::now() < until));
        raised.values().map(|(finding, _)| finding.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use nodes_api::health_issues::{GATE_FAILS, NO_ROOM};

    #[tokio::test(start_paused = true)]
    async fn a_health_issue_stays_until_it_is_cleared_or_expires() {
        let board = HealthBoard::default();
        board.set(&NO_ROOM, Some("9 bytes".to_owned()));
        board.set(&NO_ROOM, Some("7 bytes".to_owned()));
        board.raise_for(GATE_FAILS.found(), Duration::from_secs(5));
        assert_eq!(board.raised(), [GATE_FAILS.found(), NO_ROOM.because("7 bytes")]);
        tokio::time::advance(Duration::from_secs(5)).await;
        assert_eq!(board.raised(), [NO_ROOM.because("7 bytes")]);
        board.set(&NO_ROOM, None);
        assert_eq!(board.raised(), []);
    }
}
