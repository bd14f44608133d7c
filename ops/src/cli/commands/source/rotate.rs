//! `muster source rotate`: switches NATS to the active ticket key, and replaces its passwords.

use crate::cli::shared::options::{Global, keyring_path};
use anyhow::Result;
use clap::Args;
use nodes_client::context::Context;
use ops_install::cluster::{RotatedNats, instructions, rotate_nats};
use ops_present::output::joined;
use ops_replay::read_keyring;
use platform::entropy::OsEntropy;
use std::path::PathBuf;

/// The maximum number of static users that the text names.
const NAMED_MAX: usize = 10;

/// Switch NATS to the active ticket key, and replace its passwords
///
/// Run this command once every node has the keyring from `muster keys promote`. It replaces the auth callout keys, the
/// nodes' password, and the passwords that nodes verify, and prints which files to install where. Nodes need no
/// restart. See docs/operate/nats.md.
#[derive(Args)]
pub(crate) struct RotateArguments {
    /// Directory from `muster cluster init --nats-host`, or from `muster source init`
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Cluster keyring; needed only with auth callout [default: the keyring in the context file]
    #[arg(long, value_name = "FILE")]
    keyring: Option<PathBuf>,
    /// Also replace the passwords of static users, which NATS hosts know but nodes do not. There is no overlap: their
    /// terminals are disconnected until they have the new password
    #[arg(long)]
    static_users: bool,
}

pub(super) fn run(global: &Global, arguments: RotateArguments) -> Result<()> {
    let RotateArguments { dir, keyring, static_users } = arguments;
    let keyring = |context: Option<&Context>| {
        read_keyring(&keyring_path(global, keyring.or_else(|| context?.keyring.clone()))?)
    };
    global.print(&rotate_nats(&dir, keyring, static_users, &OsEntropy)?, |RotatedNats { ticket_key, install, kept }| {
        let mut text = instructions(&dir, install);
        if let Some(key) = ticket_key {
            text += &format!("The configuration uses ticket key {key}. Passwords from an older ticket key work until you retire that key\n");
        }
        if static_users {
            text += "The old passwords of static users stop working as each server loads the new configuration\n";
        }
        if !kept.is_empty() {
            let (named, more) = (joined(kept.iter().take(NAMED_MAX), ", "), if kept.len() > NAMED_MAX { ", …" } else { "" });
            text += &format!("Static users keep their passwords: {named}{more}. If a NATS host was compromised, add --static-users");
        }
        text.trim_end().to_owned()
    })
}
