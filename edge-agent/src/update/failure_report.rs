//! Decides which update failure the heartbeats report. The cluster counts a failure when a heartbeat reports one and
//! the previous heartbeat did not. The failures of two rollouts must therefore be separated by heartbeats that report
//! none.

use events::ids::RolloutId;
use protocol::update::UpdateFailure;

/// The first verdict may answer a heartbeat from before the change; the second one cannot.
const VERDICTS_BETWEEN: u8 = 2;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct FailureReport {
    failure: Option<(RolloutId, UpdateFailure)>,
    /// The number of verdicts to wait for before `failure` is reported.
    silent_for: u8,
}

impl FailureReport {
    /// After a start, heartbeats go on reporting the earlier failure.
    pub fn after_start(failure: Option<(RolloutId, UpdateFailure)>) -> Self {
        FailureReport { failure: failure.filter(|(_, failure)| is_told(*failure)), silent_for: 0 }
    }

    /// Another rollout was accepted, or one was installed.
    pub fn clear(&mut self) {
        if self.failure.take().is_some() {
            self.silent_for = VERDICTS_BETWEEN;
        }
    }

    pub fn fail(&mut self, rollout: RolloutId, failure: UpdateFailure) {
        if !is_told(failure) {
            return;
        }
        if self.failure.is_some_and(|(before, _)| before != rollout) {
            self.silent_for = VERDICTS_BETWEEN;
        }
        self.failure = Some((rollout, failure));
    }

    /// Records a valid verdict.
    pub fn acknowledged(&mut self) {
        self.silent_for = self.silent_for.saturating_sub(1);
    }

    pub fn now(&self) -> Option<UpdateFailure> {
        self.failure.filter(|_| self.silent_for == 0).map(|(_, failure)| failure)
    }
}

/// An expired offer is not a fault of its image, and must not count as a failure of the rollout.
fn is_told(failure: UpdateFailure) -> bool {
    failure != UpdateFailure::Expired
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_heartbeat_without_a_failure_separates_the_failures_of_two_rollouts() {
        let rollout = |n| RolloutId::from_bytes([n; 16]);
        let mut shown = FailureReport::after_start(None);
        shown.fail(rollout(1), UpdateFailure::Digest);
        assert_eq!(shown.now(), Some(UpdateFailure::Digest));
        shown.clear();
        shown.fail(rollout(2), UpdateFailure::Digest);
        assert_eq!(shown.now(), None);
        shown.acknowledged();
        assert_eq!(shown.now(), None);
        shown.acknowledged();
        assert_eq!(shown.now(), Some(UpdateFailure::Digest));
    }
}
