//! `muster source set`: changes one setting of a region's NATS servers.

use super::{FolderArgument, Tls, server_tls};
use crate::cli::shared::options::{Global, keyring_path};
use anyhow::Result;
use clap::{ArgGroup, Args};
use events::span::{self, Unit};
use nodes_client::exit::usage;
use ops_install::nats::Registry;
use ops_replay::read_keyring;
use std::path::{Path, PathBuf};

/// Change one setting of a region's NATS servers
///
/// The command rewrites their configuration, and says whether they need a reload or a restart.
///
/// Before you set the first certificate, configure its CA on the nodes (`nats.ca_file`) and the agents
/// (`[nats] ca_file`).
#[derive(Args)]
#[command(mut_arg("tls_key", |it| it.conflicts_with_all(["logins_per_second", "keepalive", "websocket", "auth_callout"])))]
#[command(group(
    ArgGroup::new("setting").required(true).args(["logins_per_second", "keepalive", "websocket", "auth_callout", "tls_cert"])
))]
pub(crate) struct SetArguments {
    #[command(flatten)]
    folder: FolderArgument,
    /// Login rate limit of each server. Allow 125 per core
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(10..=100_000))]
    logins_per_second: Option<u32>,
    /// How long a connection may be idle before the server pings it, from 5s to 1h
    #[arg(long, value_name = "DURATION", value_parser = ping_interval)]
    keepalive: Option<u32>,
    /// Address for WebSocket connections, such as 0.0.0.0:443, or `off`
    #[arg(long, value_name = "HOST:PORT")]
    websocket: Option<String>,
    /// Let terminals log in with their provisioned key. First set `gate = true` under `[nats]` on every node
    #[arg(long)]
    auth_callout: bool,
    /// With --auth-callout: the cluster's keyring [default: the keyring in the context file]
    #[arg(long, value_name = "FILE")]
    keyring: Option<PathBuf>,
    #[command(flatten)]
    tls: Tls,
}

pub(super) fn run(global: &Global, arguments: SetArguments) -> Result<()> {
    let dir = &arguments.folder.dir;
    if let Some(logins_per_second) = arguments.logins_per_second {
        limit(global, dir, logins_per_second)
    } else if let Some(seconds) = arguments.keepalive {
        keepalive(global, dir, seconds)
    } else if let Some(listen) = arguments.websocket {
        websocket(global, dir, Some(listen).filter(|listen| !listen.eq_ignore_ascii_case("off")))
    } else if arguments.auth_callout {
        auth_callout(global, dir, arguments.keyring)
    } else {
        certify(global, dir, &arguments.tls)
    }
}

fn limit(global: &Global, dir: &Path, limit: u32) -> Result<()> {
    let (_lock, mut registry) = Registry::load_to_change(dir)?;
    registry.limit(limit)?;
    let output = serde_json::json!({ "config": registry.config_file(), "logins_per_second": limit });
    global.print(&output, |_| {
        format!(
            "Restart the servers, one at a time: they reject a reload until they are restarted.\n\
             Install and reload the new `logins.nft` on their hosts (\"Login floods\" in docs/operate/nats.md).\n\
             On the region's nodes, set `logins_per_second` in `[limits]` to {limit} times the number of its servers"
        )
    })
}

fn ping_interval(text: &str) -> Result<u32, &'static str> {
    match span::count(text, Unit::Seconds, Unit::Seconds) {
        Ok(seconds @ 5..=3_600) => Ok(seconds as u32),
        _ => Err("expected a duration from 5s to 1h, such as 70s"),
    }
}

fn keepalive(global: &Global, dir: &Path, seconds: u32) -> Result<()> {
    let (_lock, mut registry) = Registry::load_to_change(dir)?;
    registry.set_ping_interval(seconds)?;
    let output = serde_json::json!({ "config": registry.config_file(), "interval_seconds": seconds });
    global.print(&output, |_| format!("The ping interval is {seconds} s. Reload the servers, one at a time"))
}

fn websocket(global: &Global, dir: &Path, listen: Option<String>) -> Result<()> {
    let (_lock, mut registry) = Registry::load_to_change(dir)?;
    registry.set_websocket(listen.clone())?;
    let said = serde_json::json!({ "config": registry.config_file(), "websocket": listen });
    global.print(&said, |_| match listen.as_deref().and_then(|listen| listen.rsplit_once(':')) {
        Some((_, port)) => format!(
            "Restart the server: a reload does not open the port. A port below 1024 requires CAP_NET_BIND_SERVICE. Terminals connect with\n  \
             [nats]\n  url = \"wss://HOST:{port}\"  # a name in the server's certificate"
        ),
        None => "Restart the server: a reload does not close the port".to_owned(),
    })
}

fn auth_callout(global: &Global, dir: &Path, keyring: Option<PathBuf>) -> Result<()> {
    let keyring = read_keyring(&keyring_path(global, keyring)?)?;
    let (_lock, mut registry) = Registry::load_to_change(dir)?;
    registry.open_gate(&keyring)?;
    let said = serde_json::json!({ "config": registry.config_file(), "gate": true });
    global.print(&said, |_| {
        "Terminals need neither `source` nor `user` once every node has `gate = true` in [nats], which `muster \
         cluster init --auth-callout` sets. On a running cluster, restart the nodes one at a time, and then restart the \
         NATS server: a reload does not enable auth callout"
            .to_owned()
    })
}

fn certify(global: &Global, dir: &Path, tls: &Tls) -> Result<()> {
    let tls = server_tls(tls)?;
    let tls = tls.ok_or_else(|| usage("specify the certificate with --tls-cert and --tls-key"))?;
    let (_lock, mut registry) = Registry::load_to_change(dir)?;
    let is_first = !registry.is_encrypted();
    registry.certify(tls)?;
    let output = serde_json::json!({ "config": registry.config_file(), "encrypted": true });
    global.print(&output, |_| match is_first {
        // A reload cannot enable the login rate limit.
        true => "Restart the server: from then on it accepts only encrypted connections".to_owned(),
        false => "Reload the servers, one at a time".to_owned(),
    })
}
