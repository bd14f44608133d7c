//! `muster log checkpoint`: asks the cluster to sign a checkpoint, or signs one offline from a data directory.

use super::history::{FolderHistory, not_proven};
use super::put;
use crate::cli::shared::options;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use nodes_api::{SignCheckpoint, endpoints};
use nodes_client::exit::{REFUSED, coded};
use ops_replay::read_keyring;
use std::path::PathBuf;

/// Sign a checkpoint: the number of committed entries and their Merkle root
///
/// Without --data, the cluster signs a checkpoint now and commits it as an event, so that every node compares
/// it with its own root. With --data, this command signs the log in the given directories with the checkpoint
/// key from the keyring.
#[derive(Args)]
pub(crate) struct CheckpointArguments {
    /// A node's data directory; directories of several nodes in one cluster are read as one history
    #[arg(long, value_name = "DIR", num_args = 1..)]
    data: Vec<PathBuf>,
    /// The cluster's keyring, for --data [default: the keyring in the context]
    #[arg(long, value_name = "FILE", requires = "data")]
    keyring: Option<PathBuf>,
    /// Show the cluster's last checkpoint instead of signing a new one
    #[arg(long, conflicts_with = "data")]
    last: bool,
    /// Write to this file instead of standard output
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Show progress even with --json or when the output is not a TTY
    #[arg(long, requires = "data")]
    progress: bool,
}

pub(crate) async fn checkpoint(global: &Global, arguments: CheckpointArguments) -> Result<()> {
    let (note, size) = match (arguments.data.is_empty(), arguments.last) {
        (false, _) => from_files(global, &arguments)?,
        (true, false) => {
            let signed = global.api()?.post(endpoints::SIGN_CHECKPOINT, &SignCheckpoint {}).await?;
            (signed.note, signed.size)
        }
        (true, true) => {
            let kept = global.api()?.get(endpoints::CHECKPOINTS).await?;
            let last = kept.checkpoints.into_iter().next();
            let last =
                last.ok_or_else(|| coded(REFUSED, "the log has no checkpoint yet; omit --last to sign one"))?;
            (last.note, last.size)
        }
    };
    put(global, arguments.out.as_deref(), &note, size)
}

fn from_files(global: &Global, arguments: &CheckpointArguments) -> Result<(String, u64)> {
    let keyring = read_keyring(&options::keyring_path(global, arguments.keyring.clone())?)?;
    let history = FolderHistory::new(global, arguments.progress, &arguments.data, &keyring)?;
    let head = history.tree().head().map_err(not_proven)?;
    Ok((head.sign(keyring.checkpoint_key()), head.size))
}
