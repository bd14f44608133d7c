//! Limits a log line to one a second or one a minute, so that a flood of connections does not flood the log.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

pub(crate) struct RareLog {
    every: Duration,
    state: Mutex<State>,
}

impl Default for RareLog {
    fn default() -> Self {
        RareLog { every: Duration::from_secs(1), state: Mutex::default() }
    }
}

#[derive(Default)]
struct State {
    spoke: Option<Instant>,
    silent: u64,
}

impl RareLog {
    /// For a fault that persists until an operator fixes it.
    pub(crate) fn once_a_minute() -> Self {
        RareLog { every: Duration::from_mins(1), ..RareLog::default() }
    }

    /// Whether the line may be logged now; if so, how many were suppressed since the last one.
    pub(crate) fn may_speak(&self) -> Option<u64> {
        self.may_speak_at(Instant::now())
    }

    fn may_speak_at(&self, now: Instant) -> Option<u64> {
        let mut state = self.state.lock();
        if state.spoke.is_some_and(|spoke| now.duration_since(spoke) < self.every) {
            state.silent += 1;
            return None;
        }
        state.spoke = Some(now);
        Some(std::mem::take(&mut state.silent))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_is_logged_once_a_second_with_its_count() {
        let log = RareLog::default();
        let now = Instant::now();
        assert_eq!(log.may_speak_at(now), Some(0));
        assert!((0..999).all(|_| log.may_speak_at(now).is_none()));
        assert_eq!(log.may_speak_at(now + Duration::from_secs(1)), Some(999));
    }
}
