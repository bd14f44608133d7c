//! Runs the commands of a guide as they are written.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::process::{Child, ChildStdout, Command, Stdio};

/// The code blocks of a guide that are in this language.
pub fn blocks(guide: &str, language: &str) -> Vec<String> {
    let text = std::fs::read_to_string(tests::root().join(guide)).unwrap();
    let fence = format!("```{language}\n");
    text.split(&fence).skip(1).map(|rest| rest.split("```").next().unwrap().to_owned()).collect()
}

/// One shell session. Dropping it stops its jobs.
pub struct Shell {
    process: Child,
    output: BufReader<ChildStdout>,
    dir: tempfile::TempDir,
}

impl Shell {
    pub fn start() -> Self {
        Shell::with_time_limit(240)
    }

    pub fn with_time_limit(seconds: u64) -> Self {
        let dir = tempfile::tempdir().unwrap();
        // The workers of an nginx that root starts run as another user.
        std::fs::set_permissions(dir.path(), std::fs::Permissions::from_mode(0o755)).unwrap();
        let [muster, nats] =
            [tests::muster(), tests::nats_server()].map(|it| it.parent().unwrap().to_owned());
        let path =
            format!("{}:{}:{}:/usr/sbin", muster.display(), nats.display(), std::env::var("PATH").unwrap());
        let mut command = Command::new("timeout");
        command.args([&seconds.to_string(), "bash", "-eu"]).current_dir(&dir).env("PATH", path);
        let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let output = BufReader::new(process.stdout.take().unwrap());
        let mut shell = Shell { process, output, dir };
        shell.run("trap 'kill $(jobs -p) 2>/dev/null || true; wait' EXIT");
        shell
    }

    /// Returns the output of the commands, and panics if one fails.
    #[track_caller]
    pub fn run(&mut self, commands: &str) -> String {
        let input = self.process.stdin.as_mut().unwrap();
        let output = self.dir.path().join("output");
        writeln!(input, "{{\n{commands}\n}} </dev/null >'{}' 2>&1\necho done", output.display()).unwrap();
        let finished = self.output.read_line(&mut String::new()).unwrap() > 0;
        let output = std::fs::read_to_string(output).unwrap();
        assert!(finished, "{commands}\nfailed:\n{output}");
        output
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        drop(self.process.stdin.take());
        let _ = self.process.wait();
        if std::thread::panicking() {
            // A command that waits for a program does not show why that program failed.
            let logs = Command::new("sh").args(["-c", "tail -n 15 -- *.log"]).current_dir(&self.dir).output();
            logs.iter().for_each(|logs| eprintln!("{}", String::from_utf8_lossy(&logs.stdout)));
        }
    }
}
