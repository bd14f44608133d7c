//! Child processes that never outlive this process. They are killed on drop, or by the kernel if this process exits
//! first.
//!
//! Each child has its own process group, so that Ctrl-C reaches only this process, which then stops the children in the
//! right order.

use crate::wait;
use anyhow::{Context, Result, bail};
use std::fs::{File, OpenOptions};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

/// A running child with its log file.
pub struct Child {
    name: String,
    process: std::process::Child,
    log: PathBuf,
}

/// Starts a child whose output and log are appended to `log`. Call it only from the main thread, because the kernel
/// sends the parent-death signal when the forking thread exits.
pub fn spawn(name: &str, command: Command, log: &Path) -> Result<Child> {
    spawn_with_output(name, command, log, log)
}

/// As [`spawn`], with standard output in a file of its own.
pub fn spawn_with_output(name: &str, mut command: Command, output: &Path, log: &Path) -> Result<Child> {
    // Logs go to files, so disable colors.
    command.env("NO_COLOR", "1").stdin(Stdio::null()).stdout(append_to(output)?).stderr(append_to(log)?);
    die_with_parent(&mut command);
    let process = command.spawn().with_context(|| format!("starting {name}: {:?}", command.get_program()))?;
    Ok(Child { name: name.to_owned(), process, log: log.to_owned() })
}

fn append_to(path: &Path) -> Result<File> {
    let file = OpenOptions::new().create(true).append(true).open(path);
    file.with_context(|| format!("opening {}", path.display()))
}

#[allow(unsafe_code, reason = "prctl and pre_exec have no safe form; only async-signal-safe calls are made")]
fn die_with_parent(command: &mut Command) {
    use std::os::unix::process::CommandExt;
    command.process_group(0);
    let parent = std::process::id();
    // SAFETY: between fork and exec only `prctl` and `getppid` are called, both async-signal-safe, and no memory is
    // touched but the stack.
    unsafe {
        command.pre_exec(move || {
            if libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) != 0 {
                return Err(std::io::Error::last_os_error());
            }
            let orphaned = libc::getppid().cast_unsigned() != parent;
            if orphaned { Err(std::io::Error::from_raw_os_error(libc::ESRCH)) } else { Ok(()) }
        });
    }
}

impl Child {
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    #[must_use]
    pub fn pid(&self) -> u32 {
        self.process.id()
    }

    /// The log file's path, for messages.
    #[must_use]
    pub fn log(&self) -> String {
        self.log.display().to_string()
    }

    /// Returns an error with the tail of the log if the child has exited unexpectedly.
    pub fn still_running(&mut self) -> Result<()> {
        match self.process.try_wait().with_context(|| format!("waiting for {}", self.name))? {
            None => Ok(()),
            Some(status) => bail!("{} exited ({status}):\n{}", self.name, last_lines(&self.log, 12)),
        }
    }

    /// Sends SIGKILL, so that the child cannot clean up, as after a power cut.
    pub fn kill(&mut self) -> Result<()> {
        self.process.kill().with_context(|| format!("killing {}", self.name))?;
        self.process.wait().with_context(|| format!("waiting for {}", self.name))?;
        Ok(())
    }

    /// Sends SIGTERM, then SIGKILL if the child does not exit within `patience`. Returns the exit status.
    pub async fn stop(&mut self, patience: Duration) -> Result<ExitStatus> {
        // The ID of a child that was reaped may belong to another process by now.
        if self.process.try_wait()?.is_none() {
            self.signal(libc::SIGTERM);
        }
        let ended = wait::poll(patience, wait::POLL, async || Ok(self.process.try_wait()?)).await;
        let Some(status) = ended.with_context(|| format!("waiting for {}", self.name))? else {
            self.kill()?;
            bail!(
                "{} did not exit within {patience:?} of SIGTERM and was killed; see {}",
                self.name,
                self.log()
            );
        };
        Ok(status)
    }

    /// Suspends the child as a debugger would. Its connections stay open, but it does not respond until
    /// [`Child::go_on`].
    pub fn freeze(&self) {
        self.signal(libc::SIGSTOP);
    }

    pub fn go_on(&self) {
        self.signal(libc::SIGCONT);
    }

    #[allow(unsafe_code, reason = "kill(2) has no safe form in std")]
    pub fn signal(&self, signal: libc::c_int) {
        // SAFETY: a plain system call; the pid is ours and not yet reaped, so it names no other process.
        unsafe { libc::kill(self.process.id().cast_signed(), signal) };
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        if matches!(self.process.try_wait(), Ok(None)) {
            let _ = self.process.kill();
            let _ = self.process.wait();
        }
    }
}

fn last_lines(path: &Path, count: usize) -> String {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(count)..].join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_child_that_ends_early_is_reported_with_the_end_of_its_log() {
        let dir = tempfile::tempdir().unwrap();
        let mut command = Command::new("sh");
        command.args(["-c", "echo why it failed >&2; exit 3"]);
        let mut child = spawn("doomed", command, &dir.path().join("log")).unwrap();
        let ended = || child.still_running().map(|()| false);
        let error = wait::until("it ended", Duration::from_secs(10), ended).await.unwrap_err().to_string();
        assert!(error.contains("doomed") && error.contains("why it failed"), "{error}");
    }

    #[test]
    fn dropping_a_child_kills_it() {
        let dir = tempfile::tempdir().unwrap();
        let mut command = Command::new("sleep");
        command.arg("600");
        let child = spawn("sleeper", command, &dir.path().join("log")).unwrap();
        let pid = child.pid();
        drop(child);
        assert!(!Path::new(&format!("/proc/{pid}")).exists());
    }
}
