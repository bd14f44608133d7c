//! The shell on a terminal that is being added. Its answers are data: names and paths must be plain words before they
//! reach a command or a file, and any other text is cleaned before it is shown.

use anyhow::{Context as _, Result, bail, ensure};
use nodes_client::exit::{UNREACHABLE, coded};
use ops_present::output::{joined, shell_word};
use provisioning::otp::{Board, Host as _, printable};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;
use zeroize::Zeroizing;

const SCRIPT: &str = include_str!("terminal.sh");
const FILE_BYTES_MAX: usize = 32 * 1024;
const FINDINGS_MAX: usize = 10;
pub(super) const TPM: &str = "/dev/tpmrm0";

pub(super) struct Shell {
    pub board: Board,
    facts: BTreeMap<String, String>,
}

/// Who may read a file, besides root.
#[derive(Clone, Copy)]
pub(super) enum Readers {
    Agent,
    Everybody,
}

/// The service that must restart if a file changes.
#[derive(Clone, Copy)]
pub(super) enum Service {
    Agent,
    Proxy,
}

#[derive(Deserialize)]
pub(super) struct Finding {
    pub code: String,
    pub level: String,
    about: String,
    #[serde(default)]
    advice: String,
}

impl Finding {
    pub fn text(&self) -> String {
        format!("{}: {}; {}", printable(&self.code), printable(&self.about), printable(&self.advice))
    }
}

/// Whether a name or a path needs no quoting in a shell, a unit file or a message.
#[must_use]
pub fn is_plain(word: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "/._-:@+,*".contains(c);
    (1..=255).contains(&word.len()) && !word.starts_with('-') && word.chars().all(is_allowed)
}

/// As [`is_plain`], for one part of a path.
#[must_use]
pub fn is_name(word: &str) -> bool {
    is_plain(word) && word.len() <= 48 && !word.starts_with('.') && !word.contains(['/', '*', ':'])
}

impl Shell {
    pub fn open(command: &str) -> Result<Self> {
        let board = Board::connect(command).map_err(|why| {
            coded(
                UNREACHABLE,
                format!("no root shell ({why}); it needs SSH as root, or sudo without a password"),
            )
        })?;
        let mut shell = Shell { board, facts: BTreeMap::new() };
        shell.facts = shell.pairs("describe")?.into_iter().collect();
        ensure!(shell.fact("uid") == Some("0"), "the shell does not run as root");
        ensure!(shell.has("agent"), "muster-agent is not installed; install its package first");
        ensure!(!shell.has("node"), "it runs a node, whose keys the agent could read; use another machine");
        ensure!(
            shell.has("systemd") || shell.has("busybox"),
            "it has neither systemd nor /etc/init.d/S80muster-agent"
        );
        Ok(shell)
    }

    pub fn has(&self, fact: &str) -> bool {
        self.facts.contains_key(fact)
    }

    pub fn fact(&self, name: &str) -> Option<&str> {
        self.facts.get(name).map(String::as_str).filter(|value| is_name(value))
    }

    /// The text that calls a function of the script, or another command.
    pub fn command(words: &[&str]) -> String {
        format!("{SCRIPT}\n{}", joined(words.iter().map(shell_word), " "))
    }

    pub fn call(&self, words: &[&str]) -> Result<String> {
        Ok(self.board.output_of(&Shell::command(words))?.trim().to_owned())
    }

    /// Whether a command succeeds. It fails only with the connection.
    pub fn test(&self, words: &[&str]) -> Result<bool> {
        Ok(self.board.output_of(&format!("{} && echo yes || echo no", Shell::command(words)))?.trim()
            == "yes")
    }

    /// The first word and the rest of each line of the output.
    pub fn pairs(&self, function: &str) -> Result<Vec<(String, String)>> {
        let pair = |line: &str| {
            line.split_once(' ').map_or((line.into(), String::new()), |(a, b)| (a.into(), b.into()))
        };
        Ok(self.call(&[function])?.lines().map(pair).collect())
    }

    pub fn read(&self, file: &str) -> Result<Option<Zeroizing<Vec<u8>>>> {
        match self.board.read(Path::new(file), 0, FILE_BYTES_MAX + 1) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Ok(bytes) if bytes.len() > FILE_BYTES_MAX => bail!("{file} has more than {FILE_BYTES_MAX} bytes"),
            bytes => Ok(Some(bytes.with_context(|| format!("reading {file}"))?)),
        }
    }

    pub fn store(&self, service: Service, readers: Readers, file: &str, contents: &[u8]) -> Result<()> {
        let service = match service {
            Service::Agent => "agent",
            Service::Proxy => "proxy",
        };
        let (mode, group) = match readers {
            Readers::Agent => ("0640", "muster"),
            Readers::Everybody => ("0644", "root"),
        };
        let command = Shell::command(&["store", service, mode, group, file]);
        self.board.pipe(contents, &command).with_context(|| format!("writing {file}"))
    }

    pub fn uid_of(&self, user: &str) -> Result<u32> {
        let uid = self.call(&["id", "-u", user]).ok().and_then(|uid| uid.parse().ok());
        uid.with_context(|| format!("it has no user {user}"))
    }

    /// What `muster-agent doctor` finds wrong, problems first.
    pub fn diagnose(&self) -> Result<Vec<Finding>> {
        #[derive(Deserialize)]
        struct Report {
            findings: Vec<Finding>,
        }
        let report = serde_json::from_str(&self.call(&["diagnose"])?).ok();
        let Report { mut findings } = report.context("`muster-agent doctor` printed no report")?;
        findings.retain(|finding| finding.level != "fine");
        findings.sort_by_key(|finding| finding.level != "problem");
        findings.truncate(FINDINGS_MAX);
        Ok(findings)
    }
}
