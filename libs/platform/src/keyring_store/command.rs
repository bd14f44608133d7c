//! Runs the commands of a keyring descriptor. Keys pass only through pipes.

use events::limits::FILE_BYTES_MAX;
use events::text::read_whole;
use std::io::{Error, ErrorKind, Result, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use zeroize::Zeroizing;

const POLL_INTERVAL: Duration = Duration::from_millis(5);

pub(super) struct KeyCommand {
    pub program: String,
    pub arguments: Vec<String>,
    pub dir: PathBuf,
    pub timeout: Duration,
    /// The user and group to which root switches.
    pub run_as: Option<(u32, u32)>,
}

impl KeyCommand {
    /// Returns the standard output. Errors contain neither arguments nor output, which may be secret.
    pub fn run(&self, input: &[u8]) -> Result<Zeroizing<Vec<u8>>> {
        let failed = |error| Error::other(format!("the command `{}` failed: {error}", self.program));
        let mut command = Command::new(&self.program);
        if let Some((user, group)) = self.run_as {
            // In a session of its own, the command cannot type into root's terminal.
            command = Command::new("setsid");
            command.arg("--").arg(&self.program).uid(user).gid(group);
        }
        command.args(&self.arguments).current_dir(&self.dir).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().map_err(failed)?;
        let output = self.exchange(&mut child, Zeroizing::new(input.to_vec()));
        if output.is_err() && child.kill().is_ok() {
            let _ = child.wait();
        }
        output.map_err(failed)
    }

    fn exchange(&self, child: &mut Child, input: Zeroizing<Vec<u8>>) -> Result<Zeroizing<Vec<u8>>> {
        let started = Instant::now();
        let late = || Error::other(format!("it did not finish within {} s", self.timeout.as_secs()));
        let (mut stdin, mut stdout) =
            child.stdin.take().zip(child.stdout.take()).ok_or(ErrorKind::BrokenPipe)?;
        let (sender, output) = std::sync::mpsc::channel();
        // The threads are not joined, because a child of the command may keep the pipes open.
        std::thread::Builder::new().spawn(move || stdin.write_all(&input))?;
        std::thread::Builder::new().spawn(move || sender.send(read_whole(&mut stdout, 0, FILE_BYTES_MAX)))?;
        let output = output.recv_timeout(self.timeout).map_err(|_| late())??;
        loop {
            match child.try_wait()? {
                Some(status) if !status.success() => return Err(Error::other(status.to_string())),
                Some(_) if output.is_empty() => {
                    return Err(Error::other("it wrote nothing to standard output"));
                }
                Some(_) => return Ok(output),
                None if started.elapsed() > self.timeout => return Err(late()),
                None => std::thread::sleep(POLL_INTERVAL),
            }
        }
    }
}
