//! `muster license`: manages licenses.

mod assignment;
pub(crate) mod change_list;
mod date_column;
mod import;
mod import_file;
mod import_layout;
mod ledger;
mod list;
pub(crate) mod new_code;
mod set;
pub(crate) mod statement;
mod undo;

use crate::cli::shared::naming::{self, LicenseReferenceArguments};
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Subcommand;

#[derive(Subcommand)]
pub(crate) enum LicenseCommand {
    /// List licenses in order of creation
    List(list::ListArguments),
    Statement(statement::StatementArguments),
    Import(import::ImportArguments),
    #[command(flatten)]
    Assignment(assignment::AssignmentCommand),
    #[command(flatten)]
    Ledger(ledger::LedgerCommand),
    Set(set::SetArguments),
    Cancel(new_code::ConvertArguments),
    Undo(undo::UndoArguments),
    Reissue(new_code::ReissueArguments),
    Reference(LicenseReferenceArguments),
    Change(change_list::ChangeArguments),
}

pub(crate) async fn run(global: &Global, command: LicenseCommand) -> Result<()> {
    let api = global.api()?;
    match command {
        LicenseCommand::List(arguments) => list::run(global, &api, &arguments).await,
        LicenseCommand::Statement(arguments) => statement::run(global, &api, arguments).await,
        LicenseCommand::Import(arguments) => import::run(global, &api, arguments).await,
        LicenseCommand::Assignment(command) => assignment::run(global, &api, command).await,
        LicenseCommand::Ledger(command) => ledger::run(global, &api, command).await,
        LicenseCommand::Set(arguments) => set::run(global, &api, arguments).await,
        LicenseCommand::Undo(arguments) => undo::run(global, &api, arguments).await,
        LicenseCommand::Cancel(arguments) => new_code::convert(global, &api, arguments).await,
        LicenseCommand::Change(arguments) => change_list::run(global, &api, arguments).await,
        LicenseCommand::Reissue(arguments) => new_code::reissue(global, &api, arguments).await,
        LicenseCommand::Reference(arguments) => naming::refer_to_license(global, arguments).await,
    }
}
