//! `muster source auth-callout`: enables NATS auth callout, so that the nodes authenticate connections.

use super::FolderArgument;
use crate::cli::shared::options::{Global, keyring_path};
use anyhow::Result;
use clap::Args;
use ops_install::nats::Registry;
use ops_replay::read_keyring;
use std::path::PathBuf;

/// Enable NATS auth callout, so that terminals log in with their provisioned key
///
/// The NATS server asks the nodes to authenticate every login that is not in its configuration. Terminals then need no
/// source or password, and new sources need no server reload. Existing sources remain static users and keep working.
///
/// First set `gate = true` under `[nats]` in every node's configuration and restart the nodes one at a time. Then
/// restart the NATS server, because a reload does not enable auth callout.
#[derive(Args)]
pub(crate) struct AuthCalloutArguments {
    #[command(flatten)]
    pub(super) place: FolderArgument,
    /// Cluster keyring, from which the auth callout keys are derived [default: the keyring in the context file]
    #[arg(long, value_name = "FILE")]
    pub(super) keyring: Option<PathBuf>,
}

pub(super) fn open(global: &Global, arguments: AuthCalloutArguments) -> Result<()> {
    let keyring = read_keyring(&keyring_path(global, arguments.keyring)?)?;
    let (_lock, mut registry) = Registry::load_to_change(&arguments.place.dir)?;
    registry.open_gate(&keyring)?;
    let said = serde_json::json!({ "config": registry.config_file(), "gate": true });
    global.print(&said, |_| {
        "Terminals need neither `source` nor `user` once every node has `gate = true` in [nats], which `muster \
         cluster init --auth-callout` sets. On a running cluster, restart the nodes one at a time, and then restart the \
         NATS server: a reload does not enable auth callout"
            .to_owned()
    })
}
