//! `muster cluster bundle`, and the options that `muster cluster init` shares with it.

use crate::cli::shared::answer::fields;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use nodes_client::context::Context;
use nodes_client::exit::usage;
use ops_install::cluster::ClusterPlan;
use ops_install::cluster::bundle::{
    AuthorizerPlan, BUNDLES_FOLDER, WrittenBundle, add_authorizers, add_console, check_archive, write_bundles,
};
use ops_present::output::{joined, shell_word};
use ops_present::times::this_year;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// Write one bundle for each host, from the cluster directory's current files
///
/// A bundle has the files of the host's node, nats-server, authorizer and console, including the node's
/// keyring. It has no CA key and no bootstrap file. Run this command with --deploy after every change
/// to the directory. See docs/operate/installation.md.
#[derive(Args)]
pub(crate) struct BundleArguments {
    /// Directory from `muster cluster init`; the bundles are written to DIR/bundles
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    #[command(flatten)]
    services: ServiceArguments,
    #[command(flatten)]
    deploy: super::deploy::DeployArguments,
}

#[derive(Args)]
#[command(group(clap::ArgGroup::new("authorizers").arg("authorizer").multiple(true)))]
pub(super) struct ServiceArguments {
    /// Add an authorizer to the bundle of this host, which runs your reverse proxy; can be repeated
    #[arg(long, value_name = "HOST", value_parser = host)]
    authorizer: Vec<String>,
    /// Your service's URL, such as http://127.0.0.1:8081; turns on the stream relay of these authorizers
    #[arg(long, value_name = "URL", requires = "authorizers", value_parser = upstream)]
    upstream: Option<String>,
    /// Start these authorizers in shadow mode, which allows every request and only counts refusals
    #[arg(long, requires = "authorizers")]
    shadow: bool,
    /// Add a team console on port 8443 to the bundle of this host; can be repeated
    #[arg(long, value_name = "HOST", value_parser = host)]
    console: Vec<String>,
}

pub(super) fn host(text: &str) -> Result<String, String> {
    let is_valid = |host: &String| {
        !host.starts_with('.')
            && reqwest::Url::parse(&format!("https://{host}")).is_ok_and(|url| url.host_str() == Some(host))
    };
    let host = super::host_and_region(text).ok().map(|(host, _)| host.to_ascii_lowercase());
    host.filter(|host| is_valid(host) && !host.contains([',', '"']))
        .ok_or_else(|| "expected one host name or IP address, without a port".to_owned())
}

fn upstream(text: &str) -> Result<String, &'static str> {
    authorizer::config::HttpServer::try_from(text.to_owned()).map(|_| text.to_owned())
}

pub(crate) fn run(
    global: &Global,
    BundleArguments { dir, services, deploy }: &BundleArguments,
) -> Result<()> {
    Context::load(Some(&dir.join("context.json")))?;
    // Two deployments could each restart a node.
    let _lock = Some(dir.join("nodes"))
        .filter(|it| it.is_dir())
        .as_deref()
        .map(provisioning::files::lock_folder)
        .transpose()?;
    let bundles = services.write(dir)?;
    if deploy.deploy {
        let deployed = deploy.run(dir, &bundles)?;
        return global.answer(
            fields! { bundles, deployed },
            &format!(
                "Finished on {}. Keep the off-site copy of {} current",
                deployed.join(", "),
                dir.display()
            ),
        );
    }
    global.answer(fields! { bundles }, &instructions(&bundles))
}

impl ServiceArguments {
    pub(super) fn is_empty(&self) -> bool {
        self.authorizer.is_empty() && self.console.is_empty()
    }

    pub(super) fn add_host(&mut self, host: &str) {
        self.authorizer.push(host.to_owned());
        self.console.push(host.to_owned());
    }

    pub(super) fn write(&self, dir: &Path) -> Result<Vec<WrittenBundle>> {
        let plan = AuthorizerPlan {
            hosts: &self.authorizer,
            upstream: self.upstream.as_deref(),
            is_shadow: self.shadow,
        };
        add_authorizers(dir, &plan)?;
        self.console.iter().try_for_each(|host| add_console(dir, host))?;
        write_bundles(dir, this_year())
    }
}

/// Rejects a plan that bundles cannot express, before any key is created.
pub(super) fn check(plan: &ClusterPlan) -> Result<()> {
    let nodes = plan.nodes.iter().map(|node| ("--host", &node.host));
    let mut seen = BTreeSet::new();
    for (flag, host) in
        nodes.chain(plan.regions.nats_servers.iter().map(|server| ("--nats-host", &server.host)))
    {
        if !seen.insert((flag, host.to_ascii_lowercase())) {
            return Err(usage(format!(
                "with bundles, each {flag} must be a different host, but {host} is used twice"
            )));
        }
    }
    plan.archive.iter().try_for_each(|archive| check_archive(archive.as_ref()).map_err(usage))
}

pub(super) fn instructions(bundles: &[WrittenBundle]) -> String {
    let line = |WrittenBundle { host, file, node, services, .. }: &WrittenBundle| {
        let services = services.join(", ").replace("node", &format!("node {}", node.unwrap_or_default()));
        format!(
            "  ssh {} sudo muster cluster install - < {}    # {services}",
            shell_word(host.trim_matches(['[', ']'])),
            shell_word(file)
        )
    };
    format!(
        "Install each bundle on its host, with --update if it has an earlier one:\n{}",
        joined(bundles.iter().map(line), "\n")
    )
}

/// For a cluster in `dir` that uses bundles, how to install the new nodes in `new_dir`.
pub(crate) fn install_hint(dir: &Path, new_dir: &Path) -> Option<String> {
    let hint = format!(
        "Write the bundles, and install them on the new hosts:\n  muster cluster bundle --dir {} --deploy",
        shell_word(new_dir)
    );
    dir.join(BUNDLES_FOLDER).exists().then_some(hint)
}
