//! Polls for a condition, with a timeout.

use anyhow::{Context as _, Result};
use std::num::NonZero;
use std::thread::available_parallelism;
use std::time::{Duration, Instant};

/// The default polling interval.
pub const POLL: Duration = Duration::from_millis(25);
/// The load average per core above which a cluster and its terminals make hardly any progress.
const BUSY: f64 = 2.0;

/// Polls until there is a result. Returns `None` on timeout.
pub async fn poll<T>(
    patience: Duration,
    pause: Duration,
    mut ask: impl AsyncFnMut() -> Result<Option<T>>,
) -> Result<Option<T>> {
    let deadline = Instant::now() + patience;
    loop {
        let answer = ask().await?;
        if answer.is_some() || Instant::now() > deadline {
            return Ok(answer);
        }
        tokio::time::sleep(pause).await;
    }
}

/// Like [`poll`], but returns an error on timeout. `what` describes the awaited condition, for the error message.
pub async fn answer<T>(
    what: &str,
    patience: Duration,
    ask: impl AsyncFnMut() -> Result<Option<T>>,
) -> Result<T> {
    let answer = poll(patience, POLL, ask).await?;
    answer.with_context(|| format!("timed out after {patience:?} waiting until: {what}{}", load_note()))
}

/// As [`answer`], for a condition.
pub async fn until(what: &str, patience: Duration, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
    answer(what, patience, async || Ok(holds()?.then_some(()))).await
}

/// A line to append to a timeout error if machine load may be the cause, or else an empty string.
#[must_use]
pub fn load_note() -> String {
    let load = std::fs::read_to_string("/proc/loadavg").unwrap_or_default();
    let load = load.split(' ').next().and_then(|load| load.parse().ok());
    load.and_then(|load| of(load, available_parallelism().map_or(1, NonZero::get))).unwrap_or_default()
}

#[allow(clippy::cast_precision_loss, reason = "a number of cores")]
fn of(load: f64, cores: usize) -> Option<String> {
    (load > BUSY * cores as f64).then(|| {
        format!(
            "\nThis machine is busy: its load is {load:.0} on {}. Try again when the load is lower, or with fewer terminals \
             (--devices)",
            ops_present::output::counted(cores, "core")
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_machine_with_more_work_than_cores_is_called_busy() {
        assert_eq!(of(3.9, 2), None);
        assert!(of(44.2, 2).unwrap().contains("load is 44 on 2 cores"));
        assert!(of(9.0, 1).unwrap().contains("on 1 core."));
    }
}
