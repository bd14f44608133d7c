//! Runs commands as root on a cluster's hosts.

use anyhow::{Context as _, Result};
use fileio::local_address::is_local_host;
use nodes_client::exit::UNREACHABLE;
use nodes_client::files::{load_toml, write_public};
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::process::{Command, Stdio};

const FILE: &str = "deploy.toml";
const SSH_FAILED: i32 = 255;

/// How the hosts are reached. `muster cluster init --server` stores this in the cluster's directory.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Remote {
    /// The first host. It needs no SSH while it is this machine.
    pub server: Option<String>,
    /// The SSH user on all hosts, if it is not that of the SSH configuration.
    pub user: Option<String>,
}

impl Remote {
    pub fn load(dir: &Path) -> Result<Self> {
        let file = dir.join(FILE);
        if file.exists() { load_toml(&file) } else { Ok(Remote::default()) }
    }

    pub fn save(&self, dir: &Path) -> Result<()> {
        write_public(&dir.join(FILE), toml::to_string(self)?.as_bytes())
    }

    pub fn is_this_machine(&self, host: &str) -> bool {
        // With a user, the name may lead elsewhere, such as through a forwarded port.
        self.user.is_none() && self.server.as_deref() == Some(host) && is_local_host(host)
    }

    /// Returns the exit status of a shell command, whose output goes to standard error.
    pub fn run_as_root(&self, host: &str, command: &str, input: Stdio) -> Result<i32> {
        let is_local = self.is_this_machine(host);
        let mut shell = Command::new(if is_local { "sh" } else { "ssh" });
        let is_root = if is_local {
            shell.arg("-c");
            rustix::process::geteuid().is_root()
        } else {
            shell.args(["-o", "ServerAliveInterval=20"]).args(self.user.iter().flat_map(|user| ["-l", user]));
            shell.args(["--", host.trim_matches(['[', ']'])]);
            self.user.as_deref() == Some("root")
        };
        shell.arg(if is_root { command.to_owned() } else { format!("sudo {command}") });
        let status = shell.stdin(input).stdout(std::io::stderr()).status();
        let status = status.with_context(|| format!("running {}", shell.get_program().display()))?;
        Ok(status.code().filter(|code| *code != SSH_FAILED).unwrap_or(UNREACHABLE))
    }
}
