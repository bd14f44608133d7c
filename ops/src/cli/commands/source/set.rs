//! `muster source set`: changes one setting of a region's NATS servers.

use super::auth_callout::{self, AuthCalloutArguments};
use super::keepalive::{self, KeepaliveArguments};
use super::websocket::{self, WebsocketArguments};
use super::{CertifyArguments, FolderArgument, LimitArguments, Tls, certify, limit};
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::{ArgGroup, Args};
use std::path::PathBuf;

/// Change one setting of a region's NATS servers
///
/// The command rewrites their configuration, and says whether they need a reload or a restart.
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
    #[arg(long, value_name = "DURATION", value_parser = keepalive::seconds)]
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
    let place = arguments.folder;
    if let Some(logins_per_second) = arguments.logins_per_second {
        limit(global, &LimitArguments { place, logins_per_second })
    } else if let Some(interval) = arguments.keepalive {
        keepalive::set(global, &KeepaliveArguments { place, interval })
    } else if let Some(listen) = arguments.websocket {
        websocket::set(global, WebsocketArguments { place, off: listen.eq_ignore_ascii_case("off"), listen })
    } else if arguments.auth_callout {
        auth_callout::open(global, AuthCalloutArguments { place, keyring: arguments.keyring })
    } else {
        certify(global, &CertifyArguments { place, tls: arguments.tls })
    }
}
