//! Handles Ctrl-C in long commands: they end in an orderly way, and leave no incomplete files.

use crate::exit::{INTERRUPTED, coded};
use crate::unfinished;
use anyhow::Result;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::signal::unix::{SignalKind, signal};

/// Whether a signal asked the program to end.
pub(super) struct Interrupt {
    asked: Arc<AtomicBool>,
    left: &'static str,
}

impl Interrupt {
    /// From now on SIGINT, SIGTERM and SIGHUP do not end the program at once. A second signal does, and also leaves
    /// no incomplete files. `left` describes what an interrupted command leaves.
    pub(super) fn watch(left: &'static str) -> Result<Self> {
        let asked = Arc::new(AtomicBool::new(false));
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut hangup = signal(SignalKind::hangup())?;
        let noted = Arc::clone(&asked);
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    _ = interrupt.recv() => {}
                    _ = terminate.recv() => {}
                    _ = hangup.recv() => {}
                }
                if noted.swap(true, Ordering::Relaxed) {
                    unfinished::remove_all();
                    std::process::exit(INTERRUPTED);
                }
            }
        });
        Ok(Interrupt { asked, left })
    }

    /// For a command that writes to the cluster, and must say how to go on if it gets no answer.
    pub(super) fn watch_write() -> Result<Self> {
        Interrupt::watch("the cluster has not answered yet")
    }

    /// The result of `work`, or an error soon after the first signal.
    pub(super) async fn or_result_of<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let mut work = std::pin::pin!(work);
        loop {
            self.check()?;
            if let Ok(result) = tokio::time::timeout(std::time::Duration::from_millis(50), &mut work).await {
                return result;
            }
        }
    }

    /// An error after the first signal.
    pub(super) fn check(&self) -> Result<()> {
        match self.asked.load(Ordering::Relaxed) {
            true => Err(coded(INTERRUPTED, format!("interrupted; {}", self.left))),
            false => Ok(()),
        }
    }
}
