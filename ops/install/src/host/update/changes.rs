//! Compares each file in three versions: the host's, the bundle's, and that of the previous bundle.

use super::UpdateOptions;
use super::diff::differences;
use crate::cluster::bundle::digest;
use crate::host::plan::Plan;
use crate::host::service::Service;
use crate::host::state::{HostState, InstalledFile};
use crate::host::step::FileVersion;
use anyhow::Result;
use nodes_client::exit::usage;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

#[derive(Serialize)]
pub(super) struct Change {
    pub action: &'static str,
    pub path: PathBuf,
    pub service: Service,
    /// Without secrets.
    pub differences: Vec<String>,
    #[serde(skip)]
    pub old: Option<FileVersion>,
    #[serde(skip)]
    pub new: Option<FileVersion>,
}

impl Change {
    fn new(path: &Path, service: Service, old: Option<FileVersion>, new: Option<FileVersion>) -> Self {
        let (action, differences) = match (&old, &new) {
            (Some(old), Some(new)) => ("replace", differences(path, &old.contents.0, &new.contents.0)),
            (None, _) => ("create", Vec::new()),
            (_, None) => ("delete", Vec::new()),
        };
        Change { action, path: path.to_owned(), service, differences, old, new }
    }

    /// Before and after.
    pub fn contents(&self) -> [&[u8]; 2] {
        [&self.old, &self.new].map(|version| version.as_ref().map_or(&[][..], |it| &it.contents.0))
    }
}

#[derive(Default, Serialize)]
pub(super) struct Changes {
    pub changes: Vec<Change>,
    pub kept: Vec<PathBuf>,
    /// Changes to edited files, about which the operator has not decided.
    pub conflicts: Vec<PathBuf>,
    /// The record after the update.
    #[serde(skip)]
    pub installed: BTreeMap<PathBuf, InstalledFile>,
}

impl Changes {
    pub fn find(plan: &Plan, state: &HostState, options: &UpdateOptions) -> Result<Self> {
        let mut found = Changes::default();
        for (path, file) in &plan.files {
            if path.is_symlink() && !file.is_merged {
                found.kept.push(path.clone());
                continue;
            }
            let old = FileVersion::read(path)?;
            let on_host = old.as_ref().map(|old| digest(&old.contents.0));
            let mut record =
                InstalledFile { service: file.service, digest: digest(&file.version.contents.0), kept: None };
            let last = state.files.get(&state.relative(path));
            let differs = on_host.as_ref() != Some(&record.digest);
            if differs
                && old.is_some()
                && !file.is_merged
                && on_host.as_ref() != last.map(|last| &last.digest)
            {
                let was_kept = last.is_some_and(|last| last.digest == record.digest && last.kept == on_host);
                match options.keeps(&Path::new("/").join(state.relative(path)))?.or(was_kept.then_some(true))
                {
                    Some(true) => record.kept = on_host,
                    Some(false) => {}
                    None => found.conflicts.push(path.clone()),
                }
            }
            if record.kept.is_some() {
                found.kept.push(path.clone());
            } else if differs {
                found.changes.push(Change::new(path, file.service, old, Some(file.version.clone())));
            }
            found.installed.extend((!file.is_merged).then(|| (state.relative(path), record)));
        }
        for (unused, _) in plan.needed_only_by.iter().filter(|(_, config)| found.kept.contains(config)) {
            found.changes.retain(|change| change.path != *unused);
            found.conflicts.retain(|path| path != unused);
            found.installed.remove(&state.relative(unused));
        }
        found.delete_obsolete(plan, state)?;
        // The keyring is never rolled back, so its files come last, and in an order that is valid at each step.
        found.changes.sort_by_key(|change| plan.keyring_files.iter().position(|file| *file == change.path));
        Ok(found)
    }

    /// A service that has left the bundle keeps its files, and so does a node whose kept configuration may name them.
    fn delete_obsolete(&mut self, plan: &Plan, state: &HostState) -> Result<()> {
        for (relative, last) in &state.files {
            let path = state.root.join(relative);
            let mut others = plan.files.iter().filter(|(_, file)| file.service == last.service).peekable();
            let is_managed = others.peek().is_some() && others.all(|(path, _)| !self.kept.contains(path));
            if plan.files.contains_key(&path) || path.is_symlink() {
                continue;
            }
            let old = FileVersion::read(&path)?.filter(|old| digest(&old.contents.0) == last.digest);
            if is_managed && old.is_some() {
                self.changes.push(Change::new(&path, last.service, old, None));
            } else if old.is_some() {
                self.installed.insert(relative.clone(), last.clone());
            }
        }
        Ok(())
    }
}

impl UpdateOptions {
    /// A named file overrides `all`.
    fn keeps(&self, path: &Path) -> Result<Option<bool>> {
        for name in [path, Path::new("all")] {
            match [&self.keep, &self.replace].map(|files| files.iter().any(|file| name.ends_with(file))) {
                [true, true] => {
                    return Err(usage(format!("both --keep and --replace name {}", name.display())));
                }
                [false, false] => {}
                [keeps, _] => return Ok(Some(keeps)),
            }
        }
        Ok(None)
    }
}
