//! `muster backup`: backups, restores, and the fence of a cluster that a restore has replaced.

pub(crate) mod create;
mod fence;
mod replace;
pub(crate) mod restore;
mod restore_losses;
mod restore_members;
mod restore_preview;
mod restore_steps;
mod restore_theft;
mod restore_undone;
mod upload_program;

use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Subcommand;
use nodes_api::TakeOver;

#[derive(Subcommand)]
pub(crate) enum BackupCommand {
    Create(create::BackupArguments),
    Restore(restore::RestoreArguments),
    Replace(replace::ReplaceArguments),
    AdoptArchive(create::AdoptArchiveArguments),
    /// Make this cluster the current one, and fence every other cluster with the same ID
    ///
    /// Use it on a restored cluster that reports PREDECESSOR_RUNNING, or on the cluster that you want to keep
    /// after TWO_CLUSTERS. The other cluster stops serving, and keeps its data. See docs/reference/restore.md.
    TakeOver(fence::TakeOverArguments),
    /// Inspect or lift the fence of a cluster that a restore has replaced
    #[command(subcommand)]
    Fence(fence::FenceCommand),
}

pub(crate) async fn run(global: &Global, command: BackupCommand) -> Result<()> {
    match command {
        BackupCommand::Create(arguments) => create::run_backup(global, &arguments),
        BackupCommand::Restore(arguments) => restore::run(global, arguments).await,
        BackupCommand::Replace(arguments) => replace::run(global, &arguments),
        BackupCommand::AdoptArchive(arguments) => create::run_adopt_archive(global, &arguments),
        BackupCommand::TakeOver(arguments) => {
            fence::take_over(global, TakeOver { force: true, replace: arguments.replace }).await
        }
        BackupCommand::Fence(command) => fence::run(global, command).await,
    }
}
