//! Handles Ctrl-C in long-running commands, so that they shut down gracefully and leave no incomplete files.

use crate::unfinished;
use anyhow::Result;
use nodes_client::exit::{INTERRUPTED, coded};
use nodes_client::stderr::say;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The grace period after a signal. A command may be blocked on a node, or on the reader of its output.
const END_WITHIN: Duration = Duration::from_secs(3);
const SAY_WITHIN: Duration = Duration::from_millis(200);

/// Records whether the process received a termination signal.
pub struct Interrupt {
    asked: Arc<AtomicBool>,
    left: &'static str,
}

impl Interrupt {
    /// Installs handlers so that SIGINT, SIGTERM and SIGHUP no longer kill the process immediately. The process exits
    /// on a second signal or after a timeout, and removes incomplete files in both cases. `left` describes the state
    /// that an interrupted command leaves behind.
    pub fn watch(left: &'static str) -> Result<Self> {
        let asked = Arc::new(AtomicBool::new(false));
        let hangup = (!ignores_hangup()).then(SignalKind::hangup);
        let kinds = [SignalKind::interrupt(), SignalKind::terminate()].into_iter().chain(hangup);
        let mut signals = kinds.map(signal).collect::<Result<Vec<_>, _>>()?;
        let noted = Arc::clone(&asked);
        tokio::spawn(async move {
            any(&mut signals).await;
            noted.store(true, Ordering::Relaxed);
            let _ = tokio::time::timeout(END_WITHIN, any(&mut signals)).await;
            unfinished::remove_all();
            // Write on another thread, because the write blocks if nothing is reading stderr.
            let said = tokio::task::spawn_blocking(move || say(&format!("muster: interrupted; {left}")));
            let _ = tokio::time::timeout(SAY_WITHIN, said).await;
            std::process::exit(INTERRUPTED);
        });
        Ok(Interrupt { asked, left })
    }

    /// For a command that writes to the cluster, and must tell the user how to continue if it gets no response.
    pub fn watch_write() -> Result<Self> {
        Interrupt::watch("the cluster has not answered yet")
    }

    /// The result of `work`, or an error soon after the first signal.
    pub async fn or_result_of<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let mut work = std::pin::pin!(work);
        loop {
            self.check()?;
            if let Ok(result) = tokio::time::timeout(std::time::Duration::from_millis(50), &mut work).await {
                return result;
            }
        }
    }

    /// Fails if a signal has been received.
    pub fn check(&self) -> Result<()> {
        match self.asked.load(Ordering::Relaxed) {
            true => Err(coded(INTERRUPTED, format!("interrupted; {}", self.left))),
            false => Ok(()),
        }
    }
}

async fn any(signals: &mut [Signal]) {
    futures::future::select_all(signals.iter_mut().map(|signal| Box::pin(signal.recv()))).await;
}

/// Whether the program was started with `nohup`.
fn ignores_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (libc::SIGHUP - 1)) != 0)
}
