//! `muster source gate`: makes the NATS servers ask the nodes who may connect.

use super::FolderArgument;
use crate::cli::{Global, keyring_path};
use anyhow::Result;
use clap::Args;
use control::nats::Registry;
use control::offline::read_keyring;
use std::path::PathBuf;

/// Let terminals log in with the key that the factory burned, and add new sources without a reload of the server
///
/// The server asks the nodes about every login that is not in its configuration. Terminals then log in with the key that
/// the factory burned, without a source and a password, and new sources need no reload of the server. Sources in the list
/// stay static users and work as before.
///
/// First set `gate = true` in `[nats]` of every node's configuration and restart the nodes one after the other; then
/// restart the server, which does not open a gate by a reload.
#[derive(Args)]
pub(crate) struct GateArguments {
    #[command(flatten)]
    place: FolderArgument,
    /// The cluster's keyring, from which the gate's keys are derived [default: that of the context]
    #[arg(long, value_name = "FILE")]
    keyring: Option<PathBuf>,
}

pub(super) fn open(global: &Global, arguments: GateArguments) -> Result<()> {
    let keyring = read_keyring(&keyring_path(global, arguments.keyring)?)?;
    let (_lock, mut registry) = Registry::load_to_change(&arguments.place.dir)?;
    registry.open_gate(&keyring)?;
    let said = serde_json::json!({ "config": registry.config_file(), "gate": true });
    global.print(&said, |_| {
        "Terminals need neither `source` nor `user` once every node has `gate = true` in [nats], as `muster cluster init --gate` \
         writes it. On a cluster that runs already, restart the nodes one after the other, and then the server: a reload opens no gate"
            .to_owned()
    })
}
