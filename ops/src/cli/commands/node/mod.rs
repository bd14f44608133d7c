//! `muster node`: runs one member of the control plane in the foreground, or checks one on the same machine.

pub(super) mod bootstrap;
pub(super) mod token;

use crate::cli::shared::answer::fields;
use crate::cli::shared::options::Global;
use anyhow::{Context as _, Result};
use clap::{Args, Subcommand};
use nodes::config::NodeConfig;
use nodes::node::NodeError;
use nodes_api::{HealthIssueView, Readiness};
use nodes_client::exit::{CHECK_FAILED, DISK_FAILED, LOG_DAMAGED, UNREACHABLE, answered, coded, usage};
use nodes_storage::error::StorageError;
use ops_install::config::read_node_config;
use ops_install::host::node_health::ask;
use ops_present::output::{joined, name_of};

use std::path::PathBuf;

/// Run a cluster node in the foreground until SIGTERM or Ctrl-C
///
/// Create the configuration with `muster cluster init`. On a graceful shutdown, the node transfers
/// leadership, completes the requests that it has accepted, and exits. Acknowledged data is always on the
/// disks of a majority, even after a crash.
#[derive(Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct NodeArguments {
    #[command(flatten)]
    run: Option<RunArguments>,
    #[command(subcommand)]
    ask: Option<NodeCommand>,
}

#[derive(Args)]
pub(crate) struct RunArguments {
    /// Node configuration file (TOML)
    #[arg(long, value_name = "FILE", env = "MUSTER_NODE_CONFIG")]
    config: PathBuf,
    /// Validate the configuration and the files that it references, then exit. The archive directory is
    /// tested by writing an empty file. A failure there is only a warning, because the node can start without
    /// the archive
    #[arg(long)]
    check: bool,
    /// If the node has no data, wait for `muster cluster bootstrap` or a restore instead of failing
    #[arg(long, env = "MUSTER_NODE_AWAIT_BOOTSTRAP")]
    await_bootstrap: bool,
}

#[derive(Subcommand)]
pub(crate) enum NodeCommand {
    /// Check whether the local node is ready to serve terminals and operators
    ///
    /// Exits with status 0 if the node is ready, 5 if it is not, and 3 if it does not respond.
    Health {
        /// Node configuration file (TOML)
        #[arg(long, value_name = "FILE", env = "MUSTER_NODE_CONFIG")]
        config: PathBuf,
        /// Check only liveness, regardless of the state of the cluster. Intended for supervisors that restart
        /// the node; load balancers should check readiness
        #[arg(long, conflicts_with = "api")]
        live: bool,
        /// Check only whether the operator API is ready, even if NATS is down. Intended for load balancers in
        /// front of the API
        #[arg(long)]
        api: bool,
    },
    // The Kubernetes manifests in use call it by its second name.
    #[command(alias = "birth")]
    Bootstrap(bootstrap::BootstrapArguments),
    /// Print the OpenAPI 3.1 document of the operator API
    Openapi,
    /// Create a bearer token, and its digest for the node configuration; see also `muster token create`
    Token(token::TokenArguments),
}

pub(crate) async fn run(global: &Global, arguments: NodeArguments) -> Result<()> {
    match (arguments.ask, arguments.run) {
        (Some(NodeCommand::Health { config, live, api }), _) => {
            let check = match (live, api) {
                (true, _) => ("live", "alive"),
                (false, true) => ("api", "ready for operators"),
                (false, false) => ("ready", "ready"),
            };
            health(global, &read_node_config(&config)?, check).await
        }
        (Some(NodeCommand::Bootstrap(arguments)), _) => bootstrap::run(global, &arguments).await,
        (Some(NodeCommand::Openapi), _) => {
            let document = serde_json::to_string_pretty(&nodes::api::openapi::openapi());
            ops_present::output::line(&document.context("encoding the document")?)
        }
        (Some(NodeCommand::Token(arguments)), _) => token::run(global, arguments),
        (None, Some(RunArguments { config: path, check, await_bootstrap })) => {
            nodes_client::tls::install_provider();
            let config = read_node_config(&path)?;
            let waits = await_bootstrap && is_empty(&config);
            if check {
                let warnings = match waits {
                    true => vec![
                        "the node has no data, so it will wait for `muster cluster bootstrap`".to_owned(),
                    ],
                    false => nodes::node::check(&config).map_err(usage)?,
                };
                // These problems do not prevent the node from starting.
                let but: String = warnings.iter().map(|warning| format!("\nwarning: {warning}")).collect();
                let text = format!("{} and the files that it references are valid{but}", path.display());
                return global.answer(fields! { ok: true, config: path, warnings }, &text);
            }
            nodes::telemetry::queue_log_output();
            if waits && !bootstrap::wait_with_api(&config).await? {
                return Ok(());
            }
            // The wait can take days.
            let config = if waits { read_node_config(&path)? } else { config };
            nodes::node::run(config).await.map_err(with_code)
        }
        (None, None) => Err(usage("specify --config FILE or a subcommand: health, birth, openapi, token")),
    }
}

/// Whether the node lacks only its bootstrap file. A node whose segments were deleted must repair its log instead.
fn is_empty(config: &NodeConfig) -> bool {
    !bootstrap::can_start(&config.data_directory)
        && matches!(nodes::node::check(config), Err(NodeError::Storage(StorageError::NoBootstrapFile { .. })))
}

/// A failed disk has its own exit code, so that a supervisor does not restart the node in a loop. Other errors may be
/// gone at the next start: a late mount, a port in use, or damage that a peer can repair.
fn with_code(error: NodeError) -> anyhow::Error {
    match &error {
        NodeError::DiskFailed(_) => coded(DISK_FAILED, error.to_string()),
        NodeError::Condemned(_) => coded(LOG_DAMAGED, error.to_string()),
        NodeError::Storage(
            // Peers could not repair it: there are none, or they do not have this data.
            StorageError::Corrupt(_) | StorageError::SnapshotBelowFloor { .. },
        ) => coded(DISK_FAILED, error.to_string()),
        NodeError::Storage(failed) if failed.is_failed_write() => coded(DISK_FAILED, error.to_string()),
        _ => anyhow::Error::new(error),
    }
}

/// Requests `/health/{path}` on the node's own TLS port. `is` describes a healthy node in the output.
async fn health(global: &Global, config: &NodeConfig, (path, is): (&str, &str)) -> Result<()> {
    let (healthy, body) = ask(config, path).await.map_err(|error| {
        coded(UNREACHABLE, format!("the node at {} does not answer: {error:#}", config.api.listen))
    })?;
    let ready = serde_json::from_slice::<Readiness>(&body).ok().filter(|_| path != "live");
    let head = if healthy { format!("the node is {is}") } else { format!("the node is not {is}") };
    let text = joined([head].into_iter().chain(ready.iter().flat_map(reasons)), "\n");
    // Supervisors rely on the exit status, so it must be correct even if the message cannot be written.
    let _ = global.answer(fields! { healthy, ready }, &text);
    if healthy { Ok(()) } else { Err(answered(CHECK_FAILED, format!("the node is not {is}"))) }
}

/// One line per health issue.
fn reasons(ready: &Readiness) -> Vec<String> {
    let health_issue = |HealthIssueView { code, what, next_step, not_ready, .. }: &HealthIssueView| {
        let reason = not_ready.as_ref().map(name_of).filter(|reason| reason != code);
        format!("  {}{code}: {what}; {next_step}", reason.map_or_else(String::new, |reason| reason + ": "))
    };
    ready.health_issues.iter().map(health_issue).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use nodes_client::exit::FAILED;
    use nodes_storage::error::{Corruption, CorruptionKind};
    use ops_present::exit_code::code_of;
    use std::io::{Error, ErrorKind};

    fn io(doing: &'static str, kind: ErrorKind) -> NodeError {
        let path = PathBuf::from("/var/lib/muster/nodes/1/data/log");
        NodeError::Storage(StorageError::Io { doing, path, source: Error::from(kind) })
    }

    fn code(error: NodeError) -> i32 {
        code_of(&with_code(error))
    }

    #[test]
    fn a_missing_mount_or_denied_permission_is_not_a_disk_failure() {
        for kind in [ErrorKind::NotFound, ErrorKind::PermissionDenied] {
            for doing in ["opening", "creating", "listing", "syncing"] {
                assert_eq!(code(io(doing, kind)), FAILED, "{doing}: {kind}");
            }
        }
    }

    #[test]
    fn failed_writes_and_unrepairable_corruption_wait_for_an_operator() {
        let path = PathBuf::from("segment-0000000000000001.log");
        let write =
            StorageError::Write { path: path.clone(), offset: 0, source: Error::from(ErrorKind::Other) };
        let corrupt = Corruption { path, offset: 8, what: CorruptionKind::Missing };
        for error in [
            NodeError::DiskFailed("a write failed".to_owned()),
            io("syncing", ErrorKind::Other),
            NodeError::Storage(write),
            NodeError::Storage(StorageError::Corrupt(corrupt)),
        ] {
            let said = error.to_string();
            assert_eq!(code(error), DISK_FAILED, "{said}");
        }
    }

    #[test]
    fn the_reason_that_a_node_is_not_ready_uses_the_documented_name() {
        let ready = Readiness {
            ready: false,
            why_not: Vec::new(),
            leader: None,
            applied: 0,
            lag_entries: 0,
            health_issues: vec![nodes_api::health_issues::NATS_UNREACHABLE.because("refused").into()],
        };
        assert!(reasons(&ready)[0].starts_with("  NO_BUS: NATS_UNREACHABLE: refused; check that"));
    }

    #[test]
    fn a_node_is_restarted_if_the_next_start_repairs_its_log() {
        assert_eq!(code(NodeError::Condemned("a check found damage".to_owned())), LOG_DAMAGED);
    }
}
