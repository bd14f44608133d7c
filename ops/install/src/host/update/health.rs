//! Checks a service's files before it uses them, and its health afterwards.

use super::terminals::NatsServer;
use crate::host::layout::{AUTHORIZER_CONFIG, NATS_SERVER, installed_node_config};
use crate::host::node_health::{HEALTH_WITHIN, ask, reachable};
use crate::host::service::Service;
use crate::host::step::{output_of, systemctl};
use anyhow::{Context as _, Result, bail, ensure};
use nodes::config::NodeConfig;
use nodes::node::other_voters;
use nodes_api::Readiness;
use nodes_api::health_issues::KEYRING_REFUSED;
use std::process::Command;

/// The settings of a unit that decide which files its program reads, and whether it may.
const INHERITED: [&str; 13] = [
    "User=",
    "Group=",
    "SupplementaryGroups=",
    "WorkingDirectory=",
    "Environment=",
    "EnvironmentFile=",
    "LoadCredential=",
    "LoadCredentialEncrypted=",
    "SetCredentialEncrypted=",
    "ProtectHome=",
    "PrivateTmp=",
    "BindPaths=",
    "BindReadOnlyPaths=",
];

/// Runs the service's own check as its user. That of the authorizer needs the cluster.
pub(super) fn check_files(service: Service, was_ready: bool) -> Result<()> {
    let command: &[&str] = match service {
        Service::Nats => &[NATS_SERVER, "--config", "${NATS_CONFIG}", "-t"],
        Service::Node => &["/usr/bin/muster", "node", "--check"],
        Service::Authorizer if was_ready => &["/usr/bin/muster", "authorizer", "--check"],
        Service::Authorizer => return authorizer::Config::load(AUTHORIZER_CONFIG.as_ref()).map(drop),
        Service::Nginx if was_ready => &["nginx", "-t"],
        _ => return Ok(()),
    };
    output_of(in_unit(service)?.args(command))
        .map(drop)
        .with_context(|| format!("{} cannot use the new files", service.unit()))
}

/// `systemd-run` with the service's user, variables and credentials.
pub(super) fn in_unit(service: Service) -> Result<Command> {
    let unit = systemctl(None, &["cat", service.unit()])?;
    let settings = unit.lines().filter(|line| INHERITED.iter().any(|name| line.starts_with(name)));
    let mut command = Command::new("systemd-run");
    command
        .args(["--quiet", "--pipe", "--wait", "--collect"])
        .args(settings.flat_map(|line| ["--property", line]));
    Ok(command)
}

/// A relay must not be switched to a service that accepts no connections.
pub(super) async fn check_upstreams(old_and_new: [&[u8]; 2]) -> Result<()> {
    let [old, new] = old_and_new.map(|contents| {
        let relay = super::actions::authorizer_settings(contents).unwrap_or_default().relay;
        Vec::from_iter(relay.upstreams().cloned())
    });
    for server in
        new.iter().filter(|server| !old.is_empty() && !old.contains(server)).map(|it| it.host_and_port())
    {
        let connected = tokio::time::timeout(HEALTH_WITHIN, tokio::net::TcpStream::connect(server)).await;
        ensure!(matches!(connected, Ok(Ok(_))), "the relay's new service {server} accepts no connections");
    }
    Ok(())
}

/// Whether the service runs, and with `must_be_ready`, whether it serves.
pub(super) async fn probe(service: Service, must_be_ready: bool) -> Result<()> {
    ensure!(service.is_active(), "it is not running; `journalctl --unit {}` shows why", service.unit());
    match service {
        Service::Nats => NatsServer::installed()?.probe().await,
        Service::Node if must_be_ready => probe_node().await,
        Service::Node => ask(&node_config()?, "live").await.map(drop),
        Service::Authorizer => {
            let address = reachable(authorizer::Config::load(AUTHORIZER_CONFIG.as_ref())?.listen);
            let http =
                reqwest::Client::builder().no_proxy().tls_certs_only([]).timeout(HEALTH_WITHIN).build()?;
            let health: serde_json::Value =
                http.get(format!("http://{address}/health/ready")).send().await?.json().await?;
            ensure!(
                !must_be_ready || health["ready"] == true && health["connected"] == true,
                "it has no connection to the cluster: {}",
                health["problem"]
            );
            Ok(())
        }
        _ => Ok(()),
    }
}

async fn probe_node() -> Result<()> {
    let config = node_config()?;
    let readiness: Readiness = serde_json::from_slice(&ask(&config, "ready").await?.1)?;
    if let Some(issue) =
        readiness.health_issues.iter().find(|it| it.not_ready.is_some() || it.code == KEYRING_REFUSED.code)
    {
        bail!("{}: {}", issue.code, issue.what);
    }
    ensure!(readiness.ready, "it is not ready");
    // Open connections keep working with certificates that the peers would reject.
    let (others, majority) = other_voters(&config).await?;
    ensure!(others + 1 >= majority, "too few members accept a new connection with its certificates");
    Ok(())
}

/// Whether the cluster has a majority only while this node runs.
pub(super) async fn is_needed_for_majority() -> bool {
    let Ok(config) = node_config() else { return Service::Node.is_active() };
    let lacks_quorum =
        ask(&config, "api").await.map_or_else(|_| !Service::Node.is_active(), |(is_ready, _)| !is_ready);
    !lacks_quorum && !other_voters(&config).await.is_ok_and(|(others, majority)| others >= majority)
}

fn node_config() -> Result<NodeConfig> {
    Ok(NodeConfig::load(&installed_node_config().context("no node is installed")?)?)
}
