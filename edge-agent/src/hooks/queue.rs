//! Runs hooks one at a time, concurrently with the agent's main loop.
//!
//! Invariants:
//! - A newer service mode replaces an older one whose hook has not run yet.
//! - `full` and `restricted` put the terminal into a state. A failed one is retried with backoff until it succeeds or
//!   the service mode changes. A vendor's hook must therefore be idempotent.
//! - `update` and `notify` run once each. A few can be queued; further ones are dropped and logged.

use super::HooksConfig;
use super::occasion::{Occasion, TerminalStanding};
use super::runner::{HookEnd, HookOutcome, run_hook};
use crate::platform::boot_clock::sleep;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

const WAITING_MAX: usize = 8;
const RETRY_FIRST: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_mins(5);

/// The agent's handle to the queue. Dropping it kills any running hook.
pub struct HookQueue {
    standing: watch::Sender<Option<TerminalStanding>>,
    occasions: mpsc::Sender<Occasion>,
    worker: JoinHandle<()>,
}

impl HookQueue {
    #[must_use]
    pub fn open(hooks: HooksConfig) -> Self {
        let (standing, newest) = watch::channel(None);
        let (occasions, waiting) = mpsc::channel(WAITING_MAX);
        let worker = tokio::spawn(Worker { hooks, newest, waiting, failures: 0 }.work());
        HookQueue { standing, occasions, worker }
    }

    /// Schedules the hook for a new service mode.
    pub fn tell_standing(&self, standing: TerminalStanding) {
        self.standing.send_replace(Some(standing));
    }

    /// Runs `update` or `notify`.
    pub fn tell(&self, occasion: Occasion) {
        if let Err(error) = self.occasions.try_send(occasion) {
            tracing::warn!(%error, "too many hooks are waiting; one was dropped");
        }
    }
}

impl Drop for HookQueue {
    fn drop(&mut self) {
        self.worker.abort();
    }
}

struct Worker {
    hooks: HooksConfig,
    newest: watch::Receiver<Option<TerminalStanding>>,
    waiting: mpsc::Receiver<Occasion>,
    /// Consecutive failures of the service mode's hook.
    failures: u32,
}

impl Worker {
    async fn work(mut self) {
        loop {
            let retry = async {
                match self.failures {
                    0 => std::future::pending().await,
                    failures => sleep(back_off(failures)).await,
                }
            };
            tokio::select! {
                biased;
                changed = self.newest.changed() => match changed {
                    Ok(()) => self.state_standing().await,
                    Err(_closed) => return,
                },
                Some(occasion) = self.waiting.recv() => drop(self.run(&occasion).await),
                () = retry => self.state_standing().await,
            }
        }
    }

    async fn state_standing(&mut self) {
        let Some(standing) = self.newest.borrow_and_update().clone() else { return };
        let outcome = self.run(&Occasion::Standing(standing)).await;
        let done = outcome.is_none_or(|outcome| outcome.end == HookEnd::Done);
        self.failures = if done { 0 } else { self.failures.saturating_add(1) };
    }

    /// Returns `None` if no hook is configured for `occasion`.
    async fn run(&self, occasion: &Occasion) -> Option<HookOutcome> {
        let command = occasion.command(&self.hooks)?;
        let limit = self.hooks.timeout_ms.as_duration();
        let outcome = run_hook(command, &occasion.environment(), limit).await;
        let (hook, output) = (occasion.name(), outcome.output.trim_end());
        match &outcome.end {
            HookEnd::Done => tracing::info!(hook, ?output, "hook finished"),
            end => tracing::error!(hook, ?end, ?output, "hook failed"),
        }
        Some(outcome)
    }
}

fn back_off(failures: u32) -> Duration {
    RETRY_FIRST.saturating_mul(1 << failures.saturating_sub(1).min(16)).min(RETRY_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failing_hook_is_retried_indefinitely_with_increasing_backoff() {
        let waits: Vec<_> = (1..=12).map(|failures| back_off(failures).as_secs()).collect();
        assert_eq!(waits, [1, 2, 4, 8, 16, 32, 64, 128, 256, 300, 300, 300]);
        assert_eq!(back_off(u32::MAX), RETRY_MAX);
    }
}
