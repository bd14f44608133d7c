//! Runs a single hook, without a shell, and with a clean environment, a timeout and bounded output.
//!
//! Dropping the future kills the hook and every process that it started.

use super::HookCommand;
use rustix::process::{Pid, Signal, kill_process_group};
use std::fs::File;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::process::{Child, Command};
use tokio::time::{Instant, timeout, timeout_at};

/// How many bytes are kept from each of standard output and standard error. The rest is read and discarded.
pub const OUTPUT_BYTES_MAX: usize = 4096;
/// How many bytes are kept from the end of each stream.
const LAST_BYTES_MAX: usize = events::identity::hardware_key::HELPER_OUTPUT_BYTES;
const LAST_LINE_BYTES_MAX: usize = 512;
/// The hook's `PATH`.
const PATH: &str = "/usr/sbin:/usr/bin:/sbin:/bin";
/// A hook may leave a process behind that keeps its output open. The runner does not wait for that process.
const OUTPUT_TIMEOUT: Duration = Duration::from_millis(200);

/// How a hook ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HookEnd {
    Done,
    /// The exit code, or `None` if a signal killed the hook.
    Failed(Option<i32>),
    /// It took too long, and the agent killed its process group.
    TimedOut,
    NotStarted(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HookOutcome {
    pub end: HookEnd,
    /// The start of standard output, followed by the start of standard error.
    pub output: String,
    /// The last bytes of standard output.
    pub stdout: Vec<u8>,
    /// The last line of standard error, or of standard output if standard error is empty.
    pub last_words: String,
}

/// Runs `command` to completion.
pub async fn run_hook(
    command: &HookCommand,
    environment: &[(&'static str, String)],
    limit: Duration,
) -> HookOutcome {
    run_hook_with(command, environment, limit, None).await
}

/// Like [`run_hook`], but the hook keeps `input`, an empty file, open as its standard input until it exits.
pub async fn run_hook_with(
    command: &HookCommand,
    environment: &[(&'static str, String)],
    limit: Duration,
    input: Option<File>,
) -> HookOutcome {
    let mut child = match start(command, environment, input) {
        Ok(child) => HookProcess(child),
        Err(error) => {
            // Include the program's path, because a remote operator reads this message.
            let last_words = format!("{}: {error}", command.program().display());
            return HookOutcome {
                end: HookEnd::NotStarted(last_words.clone()),
                output: String::new(),
                stdout: Vec::new(),
                last_words,
            };
        }
    };
    let deadline = Instant::now() + limit;
    let (stdout, stderr) = (child.0.stdout.take(), child.0.stderr.take());
    let (mut out, mut err) = (OutputExcerpt::default(), OutputExcerpt::default());
    let end = {
        let reading = async { tokio::join!(drain(stdout, &mut out), drain(stderr, &mut err)) };
        tokio::pin!(reading);
        let ended = tokio::select! {
            ended = timeout_at(deadline, child.0.wait()) => Some(ended),
            _ = &mut reading => None,
        };
        match ended {
            Some(ended) => {
                let end = judge(ended, &mut child).await;
                let _held_open = timeout(OUTPUT_TIMEOUT, reading).await;
                end
            }
            // The hook has closed its output but is still running.
            None => {
                let ended = timeout_at(deadline, child.0.wait()).await;
                judge(ended, &mut child).await
            }
        }
    };
    let last_words = Some(err.last_line()).filter(|line| !line.is_empty()).unwrap_or_else(|| out.last_line());
    out.first.extend_from_slice(&err.first);
    HookOutcome {
        end,
        stdout: out.last,
        output: String::from_utf8_lossy(&out.first).into_owned(),
        last_words,
    }
}

/// Dropping this kills the hook with its process group.
struct HookProcess(Child);

impl Drop for HookProcess {
    fn drop(&mut self) {
        self.kill_group();
    }
}

fn start(
    command: &HookCommand,
    environment: &[(&'static str, String)],
    input: Option<File>,
) -> std::io::Result<Child> {
    Command::new(command.program())
        .args(command.arguments())
        .env_clear()
        .env("PATH", PATH)
        .envs(environment.iter().map(|(name, value)| (*name, value)))
        .current_dir("/")
        .stdin(input.map_or_else(Stdio::null, Stdio::from))
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        // The hook gets a process group of its own, so that the agent can kill what it started, too.
        .process_group(0)
        .kill_on_drop(true)
        .spawn()
}

type WaitResult = Result<std::io::Result<ExitStatus>, tokio::time::error::Elapsed>;

async fn judge(waited: WaitResult, child: &mut HookProcess) -> HookEnd {
    match waited {
        Ok(Ok(status)) if status.success() => HookEnd::Done,
        Ok(Ok(status)) => HookEnd::Failed(status.code()),
        Ok(Err(error)) => HookEnd::NotStarted(error.to_string()),
        Err(_elapsed) => {
            child.kill_group();
            let _reaped = child.0.wait().await;
            HookEnd::TimedOut
        }
    }
}

impl HookProcess {
    /// The child was not reaped yet, so no other process can have its id.
    fn kill_group(&mut self) {
        let group = self.0.id().and_then(|id| i32::try_from(id).ok()).and_then(Pid::from_raw);
        if let Some(group) = group {
            let _gone = kill_process_group(group, Signal::KILL);
            let _gone = self.0.start_kill();
        }
    }
}

/// The kept part of one stream.
#[derive(Default)]
struct OutputExcerpt {
    first: Vec<u8>,
    last: Vec<u8>,
}

impl OutputExcerpt {
    fn append(&mut self, bytes: &[u8]) {
        let room = OUTPUT_BYTES_MAX.saturating_sub(self.first.len());
        self.first.extend_from_slice(&bytes[..bytes.len().min(room)]);
        self.last.extend_from_slice(bytes);
        let old = self.last.len().saturating_sub(LAST_BYTES_MAX);
        self.last.drain(..old);
    }

    fn last_line(&self) -> String {
        let text = String::from_utf8_lossy(&self.last[self.last.len().saturating_sub(LAST_LINE_BYTES_MAX)..]);
        text.lines().rev().map(str::trim).find(|line| !line.is_empty()).unwrap_or_default().to_owned()
    }
}

/// Reads the stream to its end, so that a verbose hook does not block on a full pipe.
async fn drain(stream: Option<impl AsyncRead + Unpin>, heard: &mut OutputExcerpt) {
    let Some(mut stream) = stream else { return };
    let mut buffer = [0; 1024];
    while let Ok(read @ 1..) = stream.read(&mut buffer).await {
        heard.append(&buffer[..read]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_mins(1);

    fn command(argv: &[&str]) -> HookCommand {
        argv.iter().map(|argument| (*argument).to_owned()).collect::<Vec<_>>().try_into().unwrap()
    }

    async fn run(argv: &[&str], limit: Duration) -> HookOutcome {
        run_hook(&command(argv), &[("MUSTER_HOOK", "full".to_owned())], limit).await
    }

    #[tokio::test]
    async fn arguments_are_passed_verbatim_without_a_shell() {
        let outcome = run(&["/bin/echo", "$HOME; `id` && 'x'"], LONG).await;
        assert_eq!(outcome.end, HookEnd::Done);
        assert_eq!(outcome.output, "$HOME; `id` && 'x'\n");
    }

    #[tokio::test]
    async fn a_hook_does_not_inherit_the_agent_environment() {
        let outcome = run(&["/usr/bin/env"], LONG).await;
        let mut lines: Vec<_> = outcome.output.lines().collect();
        lines.sort_unstable();
        assert_eq!(lines, ["MUSTER_HOOK=full", &format!("PATH={PATH}")]);
    }

    #[tokio::test]
    async fn a_hook_that_hangs_is_killed_with_everything_it_started() {
        let folder = tempfile::tempdir().unwrap();
        let pids = folder.path().join("pids");
        let script = format!("sleep 1000 & echo $! > {0}; echo begun; wait", pids.display());
        let outcome = run(&["/bin/sh", "-c", &script], Duration::from_millis(500)).await;
        assert_eq!(outcome.end, HookEnd::TimedOut);
        assert_eq!(outcome.output, "begun\n");
        gone(&std::fs::read_to_string(pids).unwrap()).await;
    }

    /// The kernel needs a moment to end a process after the signal. A zombie has ended and was not reaped yet.
    async fn gone(process: &str) {
        let stat = format!("/proc/{}/stat", process.trim());
        while std::fs::read_to_string(&stat).is_ok_and(|stat| !stat.contains(") Z ")) {
            tokio::task::yield_now().await;
        }
    }

    #[tokio::test]
    async fn an_abandoned_hook_is_killed_with_its_child_processes() {
        let folder = tempfile::tempdir().unwrap();
        let pids = folder.path().join("pids");
        let script = format!("sleep 1000 & echo $! > {0}.new; mv {0}.new {0}; wait", pids.display());
        let command = command(&["/bin/sh", "-c", &script]);
        let mut running = Box::pin(run_hook(&command, &[], LONG));
        let sleeper = loop {
            let _runs = timeout(Duration::from_millis(10), &mut running).await;
            if let Ok(sleeper) = std::fs::read_to_string(&pids) {
                break sleeper;
            }
        };
        drop(running);
        gone(&sleeper).await;
    }

    #[tokio::test]
    async fn unbounded_output_is_drained_and_truncated() {
        let outcome = run(&["/bin/sh", "-c", "head -c 1000000 /dev/zero | tr '\\0' x; exit 3"], LONG).await;
        assert_eq!(outcome.end, HookEnd::Failed(Some(3)));
        assert_eq!(outcome.output.len(), OUTPUT_BYTES_MAX);
    }

    #[tokio::test]
    async fn the_last_output_line_comes_from_stderr_even_after_long_output() {
        let script =
            "echo fine; yes | head -c 100000 >&2; echo >&2; echo 'no space on slot B' >&2; echo >&2; exit 1";
        assert_eq!(run(&["/bin/sh", "-c", script], LONG).await.last_words, "no space on slot B");
        assert_eq!(run(&["/bin/sh", "-c", "echo a; echo recording"], LONG).await.last_words, "recording");
    }

    #[tokio::test]
    async fn a_hook_that_leaves_a_daemon_behind_does_not_hold_up_the_next_one() {
        let outcome = run(&["/bin/sh", "-c", "sleep 5 & echo left"], LONG).await;
        let (output, last_words) = ("left\n".into(), "left".into());
        assert_eq!(outcome, HookOutcome { stdout: "left\n".into(), end: HookEnd::Done, output, last_words });
    }

    #[tokio::test]
    async fn a_missing_hook_is_reported_as_missing() {
        let outcome = run(&["/nonexistent/hook"], LONG).await;
        std::assert_matches!(outcome.end, HookEnd::NotStarted(why) if why.starts_with("/nonexistent/hook: No such"));
    }
}
