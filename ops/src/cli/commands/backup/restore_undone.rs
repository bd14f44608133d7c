//! Lists the security changes that a restore undoes, and makes the operator select those to repeat.

use anyhow::Result;
use clap::Args;
use nodes::node::RestoreOutlook;
use nodes_client::exit::usage;
use nodes_client::files::write_public;
use nodes_storage::backup::UndoneKind::{
    DeviceReinstatement, DeviceRevocation, Erasure, FoundMark, LoginReinstatement, LoginRevocation,
    StolenMark,
};
use nodes_storage::backup::{Selection, UndoneChange, UndoneKind};
use ops_present::dirs::create_dir;
use ops_present::output::{Column, joined, name_of, table};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

const LISTED_OF_A_KIND_MAX: usize = 20;
/// Each file has the IDs whose net change is of the first kind. The second kind reverses it.
const EXPORTS: [(&str, UndoneKind, Option<UndoneKind>); 6] = [
    ("access-restore.txt", LoginReinstatement, Some(LoginRevocation)),
    ("mark-stolen.txt", StolenMark, Some(FoundMark)),
    ("mark-found.txt", FoundMark, Some(StolenMark)),
    ("revoke.txt", DeviceRevocation, Some(DeviceReinstatement)),
    ("reinstate.txt", DeviceReinstatement, Some(DeviceRevocation)),
    ("erase.txt", Erasure, None),
];

#[derive(Args)]
pub(super) struct UndoneArguments {
    /// The undone security changes to log again: `all`, `none`, IDs and entry numbers from --dry-run, or `possible`,
    /// which omits those that cannot be read or repeated. Required if the restore lists any, or its list is incomplete
    #[arg(long, value_name = "ID", value_delimiter = ',', conflicts_with = "check")]
    repeat: Vec<String>,
    /// Write the IDs for undone changes of devices and logins, and for erasures, to this directory, in one file for
    /// each command; also with --dry-run
    #[arg(long, value_name = "DIR", requires = "until", conflicts_with = "check")]
    export: Option<PathBuf>,
}

impl UndoneArguments {
    fn words(&self) -> BTreeSet<String> {
        self.repeat.iter().map(|word| word.trim().to_ascii_lowercase()).collect()
    }

    /// The refusal of a restore that would undo changes without the operator's decision, or repeat less than was asked.
    pub(super) fn require_decision(&self, outlook: &RestoreOutlook, selection: &Selection) -> Result<()> {
        let mut lost =
            selection.changes.iter().filter(|it| outlook.lost_owners.contains(&it.origin)).peekable();
        let incomplete =
            outlook.incomplete.as_ref().filter(|_| self.repeat.is_empty() || self.words().contains("all"));
        let mut obstacles = Vec::from_iter(incomplete.map(|why| {
            format!(
                "the list of undone security changes is incomplete: {why}. Add an intact copy with --also"
            )
        }));
        if lost.peek().is_some() {
            obstacles.push(format!(
                "the confirmed owner of {} cannot be repeated, because the restore loses that session. Confirm the \
                 owner again afterwards",
                joined(lost.map(|change| &change.id), ", ")
            ));
        }
        if !obstacles.is_empty() {
            return Err(usage(format!(
                "{}.\nTo go on without those changes, pass `--repeat possible`, `--repeat none`, or other IDs and \
                 entry numbers",
                obstacles.join(".\n")
            )));
        }
        if outlook.undone.is_empty() || !self.repeat.is_empty() {
            return Ok(());
        }
        Err(usage(
            "the restore would undo security changes. Choose those to log again with `--repeat all`, `--repeat \
             none` or `--repeat ID,…`",
        ))
    }

    pub(super) fn select(&self, outlook: &RestoreOutlook) -> Result<Selection> {
        let (undone, words) = (&outlook.undone, self.words());
        let ids = BTreeSet::from_iter(undone.iter().map(|change| change.id.to_ascii_lowercase()));
        let entries = BTreeSet::from_iter(undone.iter().map(|change| change.origin.index.to_string()));
        if words.contains("none") && words.len() > 1 {
            return Err(usage("--repeat none cannot be combined with other values"));
        }
        let keywords = ["all", "possible", "none"];
        let is_known =
            |it: &String| keywords.contains(&it.as_str()) || ids.contains(it) || entries.contains(it);
        if let Some(word) = words.iter().find(|word| !is_known(word)) {
            return Err(usage(format!(
                "--repeat {word}: this restore lists no change with that ID or entry. If it is on another disk, pass \
                 that data directory as --also, or select it only on the node that has the disk"
            )));
        }
        let is_selected = |change: &&UndoneChange| {
            // A hold can have a number as its name, which then does not mean an entry.
            let entry = change.origin.index.to_string();
            words.contains("all")
                || words.contains("possible") && !outlook.lost_owners.contains(&change.origin)
                || words.contains(&change.id.to_ascii_lowercase())
                || words.contains(&entry) && !ids.contains(&entry)
        };
        Ok(Selection {
            changes: undone.iter().filter(|_| !words.contains("none")).filter(is_selected).cloned().collect(),
            reviewed: undone.first().zip(undone.last()).map(|(first, last)| first.origin..=last.origin),
        })
    }

    pub(super) fn export(&self, undone: &[UndoneChange]) -> Result<()> {
        let Some(dir) = &self.export else { return Ok(()) };
        create_dir(dir)?;
        EXPORTS.into_iter().try_for_each(|(file, kind, reversal)| {
            let mut first_and_last = BTreeMap::new();
            for change in undone.iter().filter(|it| it.kind == kind || Some(it.kind) == reversal) {
                first_and_last.entry(&change.id).or_insert([change.kind; 2])[1] = change.kind;
            }
            first_and_last.retain(|_, kinds| *kinds == [kind; 2]);
            let ids: String = first_and_last.keys().map(|id| format!("{id}\n")).collect();
            write_public(&dir.join(file), ids.as_bytes())
        })
    }
}

pub(super) fn describe(undone: &[UndoneChange], repeated: &[String]) -> String {
    let columns: &[Column<UndoneChange>] = &[
        ("entry", |change| change.origin.index.to_string()),
        ("change", |change| name_of(&change.kind).replace('_', " ")),
        ("ID", |change| change.id.clone()),
        ("name", |change| change.name.clone().unwrap_or_default()),
        ("time", |change| change.at.to_string()),
        ("author", |change| change.author.clone()),
        ("reason", |change| change.reason.clone()),
    ];
    let mut text = "these security changes. Check their authors, because some may be a thief's\n".to_owned();
    // One author's bulk change must not hide the changes of another.
    let mut counts = BTreeMap::new();
    let mut listed = Vec::new();
    for change in undone {
        let count = counts.entry((change.kind, &change.author)).or_insert(0);
        *count += 1;
        if *count <= LISTED_OF_A_KIND_MAX {
            listed.push(change.clone());
        }
    }
    text += &table(&listed, columns);
    if undone.len() > listed.len() {
        text += &format!("and {} more; --dry-run --json lists all\n", undone.len() - listed.len());
    }
    text + &format!("repeat:  {} of {}", repeated.len(), undone.len())
}
