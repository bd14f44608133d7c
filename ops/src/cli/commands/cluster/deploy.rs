//! `muster cluster bundle --deploy`: updates one host after the other over SSH.

use super::remote::Remote;
use anyhow::Result;
use clap::Args;
use nodes_client::exit::{coded, usage};
use nodes_client::stderr::say;
use ops_install::cluster::bundle::WrittenBundle;
use ops_present::output::{joined, shell_word};
use std::fs::File;
use std::path::Path;

const SKIP_HOST_CHECK: &str = "--skip-host-check";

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
    pub(super) fn run<'a>(&self, dir: &Path, bundles: &'a [WrittenBundle]) -> Result<Vec<&'a str>> {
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
        let remote = Remote::load(dir)?;
        for (at, bundle) in chosen.into_iter().enumerate() {
            let code = install_on(&remote, bundle, &self.options)?;
            if code != 0 {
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

/// Returns the exit status of `muster cluster install --update` on the bundle's host.
pub(super) fn install_on(
    remote: &Remote,
    WrittenBundle { host, file, .. }: &WrittenBundle,
    options: &[String],
) -> Result<i32> {
    say(&format!("== {host}"));
    let mut words = Vec::from_iter(options.iter().map(shell_word));
    // A single server is often behind NAT, and has been reached under this name before.
    if remote.server.as_ref() == Some(host) && !words.iter().any(|word| word == SKIP_HOST_CHECK) {
        words.push(SKIP_HOST_CHECK.to_owned());
    }
    words.insert(0, "muster cluster install --update -".to_owned());
    remote.run_as_root(host, &words.join(" "), File::open(file)?.into())
}
