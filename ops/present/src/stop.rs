//! Shutdown handling for commands that serve until Ctrl-C.

use std::io::{self, IsTerminal as _};
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// Installs the signal handlers immediately. The future completes after Ctrl-C, or after SIGHUP once the command's TTY
/// is closed. SIGHUP alone is ignored, because log rotation tools send it.
pub fn asked() -> io::Result<impl Future<Output = ()>> {
    let (mut interrupt, mut hangup) = (signal(SignalKind::interrupt())?, signal(SignalKind::hangup())?);
    let had_terminal = io::stdout().is_terminal();
    let terminal_closed = async move {
        hangup.recv().await;
        // A shell sends the signal before its terminal is closed.
        while io::stdout().is_terminal() {
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    };
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            () = terminal_closed, if had_terminal => {}
        }
    })
}
