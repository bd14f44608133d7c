//! `muster cluster bundle --deploy`: updates one host after the other over SSH.

use anyhow::{Context as _, Result};
use clap::Args;
use control::cluster::bundle::WrittenBundle;
use control::output::{joined, shell_word};
use nodes_client::exit::{UNREACHABLE, coded, usage};
use nodes_client::stderr::say;
use std::fs::File;
use std::process::Command;

const SSH_FAILED: i32 = 255;

#[derive(Args)]
pub(super) struct DeployArguments {
    /// Run `ssh HOST sudo muster cluster install --update` for one host after the other, and stop at the first failure
    #[arg(long)]
    pub(super) deploy: bool,
    /// Deploy only to this host; can be repeated
    #[arg(long, value_name = "HOST", requires = "deploy", value_parser = super::bundle::host)]
    only: Vec<String>,
    /// Do not deploy to this host; can be repeated
    #[arg(long, value_name = "HOST", requires = "deploy", value_parser = super::bundle::host)]
    skip: Vec<String>,
    /// Options for `muster cluster install`, such as --dry-run
    #[arg(last = true, value_name = "OPTION", requires = "deploy")]
    options: Vec<String>,
}

impl DeployArguments {
    /// Returns the hosts.
    pub(super) fn run<'a>(&self, bundles: &'a [WrittenBundle]) -> Result<Vec<&'a str>> {
        if let Some(host) =
            self.only.iter().chain(&self.skip).find(|host| bundles.iter().all(|it| it.host != **host))
        {
            return Err(usage(format!(
                "{host} has no bundle; the hosts are {}",
                joined(bundles.iter().map(|it| &it.host), ", ")
            )));
        }
        let is_chosen =
            |host| (self.only.is_empty() || self.only.contains(host)) && !self.skip.contains(host);
        let mut chosen = Vec::from_iter(bundles.iter().filter(|bundle| is_chosen(&bundle.host)));
        // Nodes need new NATS credentials before the servers demand them.
        chosen.sort_by_key(|bundle| (bundle.node.is_none(), bundle.services.contains(&"nats")));
        let hosts = Vec::from_iter(chosen.iter().map(|bundle| bundle.host.as_str()));
        for (at, WrittenBundle { host, file, .. }) in chosen.into_iter().enumerate() {
            say(&format!("== {host}"));
            let mut ssh = Command::new("ssh");
            ssh.args([
                "-o",
                "ServerAliveInterval=20",
                "--",
                host.trim_matches(['[', ']']),
                "sudo muster cluster install --update -",
            ]);
            ssh.args(self.options.iter().map(shell_word)).stdin(File::open(file)?).stdout(std::io::stderr());
            let status = ssh.status().context("running ssh")?;
            if !status.success() {
                let code = status.code().filter(|code| *code != SSH_FAILED).unwrap_or(UNREACHABLE);
                return Err(coded(
                    code,
                    format!(
                        "not updated: {}. Fix the cause, and repeat this command. Options for the hosts follow `--`",
                        hosts[at..].join(", ")
                    ),
                ));
            }
        }
        Ok(hosts)
    }
}
