//! Lists the security changes that a restore undoes, selects those to repeat, and exports the others.

use anyhow::Result;
use clap::Args;
use control::dirs::create_dir;
use control::output::{Column, name_of, table};
use nodes_client::exit::usage;
use nodes_client::files::write_public;
use nodes_storage::backup::{UndoneChange, UndoneKind};
use std::path::PathBuf;

const LISTED_OF_A_KIND_MAX: usize = 20;
const EXPORTS: [(UndoneKind, &str); 6] = [
    (UndoneKind::LoginReinstatement, "access-restore.txt"),
    (UndoneKind::StolenMark, "mark-stolen.txt"),
    (UndoneKind::FoundMark, "mark-found.txt"),
    (UndoneKind::DeviceRevocation, "revoke.txt"),
    (UndoneKind::DeviceReinstatement, "reinstate.txt"),
    (UndoneKind::Erasure, "erase.txt"),
];

#[derive(Args)]
pub(super) struct UndoneArguments {
    /// Log these undone token revocations, login revocations and legal holds again: their IDs from --dry-run, or `all`.
    /// Use the same value on every node
    #[arg(long, value_name = "ID", value_delimiter = ',', requires = "until", conflicts_with = "check")]
    repeat: Vec<String>,
    /// Write the IDs for the other undone changes to this directory, in one file for each command; also
    /// with --dry-run
    #[arg(long, value_name = "DIR", requires = "until", conflicts_with = "check")]
    export: Option<PathBuf>,
}

impl UndoneArguments {
    pub(super) fn select(&self, undone: &[UndoneChange]) -> Result<Vec<UndoneChange>> {
        let is_selected_by =
            |change: &UndoneChange, id: &str| id == "all" || change.id.eq_ignore_ascii_case(id.trim());
        let mut repeatable = Vec::from_iter(undone.iter().filter(|change| change.event().is_some()).cloned());
        if let Some(id) = self
            .repeat
            .iter()
            .find(|id| *id != "all" && !repeatable.iter().any(|change| is_selected_by(change, id)))
        {
            return Err(usage(format!(
                "--repeat {id}: this restore undoes no token revocation, login revocation or legal hold with that ID. If the change is newer than the backup, pass the old data directory as --also"
            )));
        }
        repeatable.retain(|change| self.repeat.iter().any(|id| is_selected_by(change, id)));
        Ok(repeatable)
    }

    pub(super) fn export(&self, undone: &[UndoneChange]) -> Result<()> {
        let Some(dir) = &self.export else { return Ok(()) };
        create_dir(dir)?;
        EXPORTS.into_iter().try_for_each(|(kind, file)| {
            let ids: String = undone
                .iter()
                .filter(|change| change.kind == kind)
                .map(|change| format!("{}\n", change.id))
                .collect();
            write_public(&dir.join(file), ids.as_bytes())
        })
    }
}

pub(super) fn describe(undone: &[UndoneChange], repeated: &[String]) -> String {
    let columns: &[Column<UndoneChange>] = &[
        ("change", |change| name_of(&change.kind).replace('_', " ")),
        ("ID", |change| change.id.clone()),
        ("name", |change| change.name.clone().unwrap_or_default()),
        ("time", |change| change.at.to_string()),
        ("author", |change| change.author.clone()),
        ("reason", |change| change.reason.clone()),
    ];
    let mut text = "these security changes. Check their authors, because some may be a thief's\n".to_owned();
    let listed = Vec::from_iter(
        undone
            .chunk_by(|one, other| one.kind == other.kind)
            .flat_map(|kind| kind.iter().take(LISTED_OF_A_KIND_MAX))
            .cloned(),
    );
    text += &table(&listed, columns);
    if undone.len() > listed.len() {
        text += &format!("and {} more; --json lists all\n", undone.len() - listed.len());
    }
    let repeated = if repeated.is_empty() { "none".to_owned() } else { repeated.join(", ") };
    text + &format!(
        "repeat:  {repeated}. Select tokens, logins and holds with --repeat, and save the rest with --export"
    )
}
