//! Runs the program of `backup create --upload`, and passes SIGTERM on to all of its processes.
//!
//! The program stays in the command's process group, so that it can prompt on the TTY and receives Ctrl-C.

use rustix::process::{Pid, Signal, kill_process};
use std::io;
use std::path::Path;
use std::process::ExitStatus;
use std::time::Duration;
use tokio::process::Command;
use tokio::signal::unix::{SignalKind, signal};

/// The status that a shell reports for a process that SIGTERM has ended.
const TERMINATED: i32 = 143;
/// How long the program gets to clean up, while the command still holds the upload lock.
const ENDS_WITHIN: Duration = Duration::from_secs(5);

/// Exits the process on SIGTERM.
pub(super) async fn run(program: &Path, backup: &Path) -> io::Result<ExitStatus> {
    let mut terminate = signal(SignalKind::terminate())?;
    // Redirect the program's output to stderr, because stdout is reserved for the report.
    let mut child = Command::new(program).arg(backup).stdout(io::stderr()).spawn()?;
    tokio::select! {
        status = child.wait() => {
            // The signal's default action cannot be restored.
            tokio::spawn(async move {
                if terminate.recv().await.is_some() {
                    std::process::exit(TERMINATED);
                }
            });
            status
        }
        _ = terminate.recv() => {
            if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?)) {
                terminate_with_descendants(pid);
            }
            let _still_running = tokio::time::timeout(ENDS_WITHIN, child.wait()).await;
            std::process::exit(TERMINATED)
        }
    }
}

fn terminate_with_descendants(pid: Pid) {
    // A stopped process starts no further children.
    let _gone = kill_process(pid, Signal::STOP);
    children_of(pid).into_iter().for_each(terminate_with_descendants);
    for signal in [Signal::TERM, Signal::CONT] {
        let _gone = kill_process(pid, signal);
    }
}

fn children_of(parent: Pid) -> Vec<Pid> {
    let parse = |text: &str| Pid::from_raw(text.trim().parse().ok()?);
    let child = |entry: std::fs::DirEntry| {
        let pid = parse(entry.file_name().to_str()?)?;
        let status = std::fs::read_to_string(entry.path().join("status")).ok()?;
        (parse(status.lines().find_map(|line| line.strip_prefix("PPid:"))?)? == parent).then_some(pid)
    };
    std::fs::read_dir("/proc").into_iter().flatten().flatten().filter_map(child).collect()
}
