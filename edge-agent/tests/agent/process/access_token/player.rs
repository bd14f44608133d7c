//! The command and the C library behind one interface, so that they pass the same cases.

use crate::process::agent::{Running, Terminal};
use crate::process::bus::Bus;
use crate::process::middleware::clients::compile;
use edge_agent::platform::clock::Clock;
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    Command,
    CWithCallback,
    CWithCurl,
}

/// An activated terminal whose agent runs.
pub struct Setup {
    pub terminal: Terminal,
    pub kind: Kind,
    pub socket: PathBuf,
    pub timeout_seconds: u32,
    pub ca_file: Option<PathBuf>,
    _running: (Running, Bus),
}

/// One session.
pub enum Player {
    Command { arguments: Vec<String>, _directory: tempfile::TempDir },
    C(Child),
}

/// Compiles with libcurl. False if its headers are not installed.
pub fn compile_with_curl(main: &str, program: &std::path::Path) -> bool {
    let Err(why) = compile(main, program, &["-DMUSTER_WITH_CURL", "-lcurl"]) else { return true };
    assert!(
        why.contains("curl/curl.h: No such file") || why.contains("'curl/curl.h' file not found"),
        "{why}"
    );
    testkit::skip("the headers of libcurl are not installed");
    false
}

impl Setup {
    /// `None` if this kind of client cannot be built here.
    pub async fn new(kind: Kind, seed: u64) -> Option<Self> {
        Setup::with_tables(kind, seed, "").await
    }

    pub async fn with_tables(kind: Kind, seed: u64, tables: &str) -> Option<Self> {
        const DRIVER: &str = "tests/agent/process/access_token/driver.c";
        let bus = Bus::start(seed).await;
        // The terminal's wall clock is 30 days behind.
        bus.cluster.lock().unwrap().stamp = Clock::start().now().wall.plus_millis(30 * 86_400_000);
        let terminal = Terminal::new(&bus, seed);
        match kind {
            Kind::CWithCallback => compile(DRIVER, &terminal.path("driver"), &[]).unwrap(),
            Kind::CWithCurl if !compile_with_curl(DRIVER, &terminal.path("driver")) => return None,
            _ => {}
        }
        let uid = rustix::process::getuid().as_raw();
        terminal.configure(&format!(
            "[license]\nsocket = \"license.sock\"\n\n[license.apps]\nplayer = [{uid}]\n{tables}"
        ));
        let mut running = terminal.run();
        running.until("code-needed").await;
        terminal.activate(&bus).await;
        running.until("license-renewed").await;
        let socket = terminal.path("license.sock");
        Some(Setup { terminal, kind, socket, timeout_seconds: 60, ca_file: None, _running: (running, bus) })
    }

    /// The command with its default file, which is in the terminal's directory.
    pub fn command(&self, url: &str) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_muster-agent"));
        command.args(["access-token", "--url", url, "--socket"]).arg(&self.socket);
        command.env_remove("XDG_RUNTIME_DIR").env("TMPDIR", self.terminal.folder.path());
        command
    }

    pub fn player(&self, url: &str) -> Player {
        if self.kind != Kind::Command {
            let mut driver = Command::new(self.terminal.path("driver"));
            driver.arg(&self.socket).arg(format!("{}000", self.timeout_seconds)).arg(url).args(&self.ca_file);
            return Player::C(
                driver.env("no_proxy", "*").stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap(),
            );
        }
        let directory = tempfile::tempdir().unwrap();
        let mut arguments = vec![
            format!("--url={url}"),
            format!("--socket={}", self.socket.display()),
            format!("--timeout={}", self.timeout_seconds),
            format!("--file={}", directory.path().join("token").display()),
        ];
        arguments.extend(self.ca_file.iter().map(|file| format!("--ca-file={}", file.display())));
        Player::Command { arguments, _directory: directory }
    }
}

impl Player {
    /// The token, or the name of the failure.
    pub fn get(&mut self) -> Result<String, String> {
        self.call(false)
    }

    pub fn renew(&mut self) -> Result<String, String> {
        self.call(true)
    }

    fn call(&mut self, renew: bool) -> Result<String, String> {
        let arguments = match self {
            Player::Command { arguments, .. } => arguments,
            Player::C(driver) => {
                writeln!(driver.stdin.as_mut().unwrap(), "{}", if renew { "renew" } else { "get" }).unwrap();
                let line = BufReader::new(driver.stdout.as_mut().unwrap()).lines().next().unwrap().unwrap();
                let (name, text) = line.split_once(' ').unwrap();
                assert!(!text.is_empty(), "{line}");
                return if name == "ok" { Ok(text.to_owned()) } else { Err(name.to_owned()) };
            }
        };
        let mut command = Command::new(env!("CARGO_BIN_EXE_muster-agent"));
        command
            .arg("access-token")
            .args(arguments)
            .args(renew.then_some("--renew"))
            .env("MUSTER_LOG", "trace");
        let output = command.output().unwrap();
        let (stdout, stderr) =
            (String::from_utf8(output.stdout).unwrap(), String::from_utf8(output.stderr).unwrap());
        assert!(!stderr.contains("xxxx"), "a token is in the log: {stderr}");
        if output.status.success() {
            return Ok(stdout.strip_suffix('\n').unwrap().to_owned());
        }
        let (name, code) = match stderr.lines().last().unwrap().split(": ").nth(1).unwrap() {
            "LICENSE_SOCKET" => ("NO_AGENT", 3),
            "ACCESS_TIMEOUT" => ("TIMEOUT", 3),
            "ACCESS_ANSWER" => ("BAD_ANSWER", 1),
            "ACCESS_CONNECTION" => {
                ("NO_SERVER", if stderr.contains("invalid peer certificate") { 1 } else { 3 })
            }
            reason => (reason, if stderr.contains("(HTTP 5") { 3 } else { 4 }),
        };
        assert_eq!((output.status.code(), stdout.as_str()), (Some(code), ""), "{stderr}");
        Err(name.to_owned())
    }
}

impl Drop for Player {
    fn drop(&mut self) {
        if let Player::C(driver) = self {
            // `wait` closes the driver's input, which ends it.
            let _status = driver.wait();
        }
    }
}
