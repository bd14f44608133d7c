//! Compares what a host needs with what it has, and lists the steps in between.

use super::service::Service;
use super::step::{FileVersion, Owner, Step, systemctl};
use crate::cluster::bundle::Files;
use anyhow::{Context as _, Result};
use nodes_client::exit::usage;
use nodes_client::files::{read_bytes, read_text};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::Metadata;
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

/// A file as the bundle wants it.
pub(super) struct ManagedFile {
    pub service: Service,
    pub version: FileVersion,
    /// It is the host's own file with the bundle's variables, so an edit is no conflict.
    pub is_merged: bool,
}

pub struct Plan {
    pub(super) root: Option<PathBuf>,
    /// The update writes the files, so they need no steps.
    pub(super) is_update: bool,
    /// The service to which the next files belong.
    pub(super) service: Service,
    pub(super) files: BTreeMap<PathBuf, ManagedFile>,
    /// The keyring, after the encrypted file that it names.
    pub(super) keyring_files: Vec<PathBuf>,
    /// An update skips the first file of each pair if the host keeps its own version of the second.
    pub(super) needed_only_by: Vec<(PathBuf, PathBuf)>,
    pub(super) steps: Vec<Step>,
    /// Units start after all files are in place.
    pub(super) units: Vec<Step>,
    /// Existing files that differ from the bundle's.
    pub kept: Vec<PathBuf>,
    pub warnings: Vec<String>,
}

impl Plan {
    pub(super) fn new(root: Option<&Path>, is_update: bool) -> Self {
        Plan {
            is_update,
            service: Service::Node,
            files: BTreeMap::new(),
            keyring_files: Vec::new(),
            needed_only_by: Vec::new(),
            root: root.map(Path::to_owned),
            steps: Vec::new(),
            units: Vec::new(),
            kept: Vec::new(),
            warnings: Vec::new(),
        }
    }

    pub fn steps(&self) -> Vec<&Step> {
        self.steps.iter().chain(&self.units).collect()
    }

    pub(super) fn on_disk(&self, path: impl AsRef<Path>) -> PathBuf {
        let path = path.as_ref();
        self.root
            .as_ref()
            .map_or_else(|| path.to_owned(), |root| root.join(path.strip_prefix("/").unwrap_or(path)))
    }

    /// Files that only `user` may read.
    pub(super) fn service_files(&mut self, dir: &Path, user: &str, files: &Files) -> Result<()> {
        let (dir, owner) = (self.on_disk(dir), self.owner(user)?);
        for folder in BTreeSet::from_iter(files.keys().flat_map(|path| path.ancestors().skip(1))) {
            self.directory(dir.join(folder).components().collect(), &owner)?;
        }
        for (path, contents) in files {
            self.file(dir.join(path), &contents.0, Some(&owner))?;
        }
        let is_pair = |a: &Path, b: &Path| a.with_extension("pem") == b && b.with_extension("key") == a;
        for missing in files.keys().map(|path| dir.join(path)).filter(|path| !path.exists()) {
            if let Some(kept) =
                self.kept.iter().find(|kept| is_pair(kept, &missing) || is_pair(&missing, kept))
            {
                return Err(usage(format!(
                    "{} is missing, and the bundle's copy does not match {}. Put it back, or move the other file away too",
                    missing.display(),
                    kept.display()
                )));
            }
        }
        Ok(())
    }

    /// A file that everybody may read.
    pub(super) fn system_file(&mut self, path: &Path, text: &str) -> Result<()> {
        self.file(self.on_disk(path), text.as_bytes(), None)
    }

    /// A directory for a service's data. One that holds other files, such as `/srv`, is not taken from its owner.
    pub(super) fn mount_point(&mut self, path: &Path, user: &str) -> Result<()> {
        let (path, owner) = (self.on_disk(path), self.owner(user)?);
        let mut names =
            std::fs::read_dir(&path).into_iter().flatten().flatten().map(|entry| entry.file_name());
        let is_shared =
            names.any(|name| name != "lost+found" && !name.as_encoded_bytes().starts_with(b"node-"));
        if is_shared && inspect(&path)?.is_some_and(|found| found.uid() != owner.uid) {
            return Err(usage(format!(
                "{} has other files, and does not belong to {user}; change its owner first",
                path.display()
            )));
        }
        self.directory(path, &owner)
    }

    /// Adds a variable to a unit's environment file. Another value would start another node or server, so only an update replaces it.
    pub(super) fn variable(&mut self, file: &str, name: &str, value: &str) -> Result<()> {
        let path = self.on_disk(file);
        let text = inspect(&path)?.map(|_| read_text(&path)).transpose()?.unwrap_or_default();
        match variable_in(&text, name) {
            set if self.is_update && set != Some(value) => {
                let planned = self.files.remove(&path).map(|file| file.version);
                let mut version =
                    planned.or(FileVersion::read(&path)?).unwrap_or_else(|| FileVersion::new(b"", None));
                let text = String::from_utf8_lossy(&version.contents.0);
                let others: String = text
                    .lines()
                    .filter(|line| variable_in(line, name).is_none())
                    .flat_map(|line| [line, "\n"])
                    .collect();
                version.contents.0 = format!("{others}{name}={value}\n").into_bytes();
                self.files.insert(path, ManagedFile { service: self.service, version, is_merged: true });
            }
            None => self.steps.push(Step::AddVariable { path, line: format!("{name}={value}") }),
            Some(set) if set == value => {}
            Some(set) => {
                return Err(usage(format!(
                    "{} sets {name} to {set}, but the bundle needs {value}. If this is the right bundle, delete that line",
                    path.display()
                )));
            }
        }
        Ok(())
    }

    pub(super) fn nats_server(&mut self, path: &str) {
        let path = self.on_disk(path);
        if path.symlink_metadata().is_err() {
            self.steps.push(Step::DownloadNatsServer { path });
        }
    }

    /// A running unit is never restarted, since the operator must choose the time for that.
    pub(super) fn unit(&mut self, unit: &str) {
        if systemctl(self.root.as_deref(), &["is-enabled", unit]).is_err() {
            self.units.push(Step::Enable { unit: unit.to_owned(), root: self.root.clone() });
        }
        if self.root.is_none() && systemctl(None, &["is-active", unit]).is_err() {
            self.units.push(Step::Start { unit: unit.to_owned() });
        }
    }

    fn directory(&mut self, path: PathBuf, owner: &Owner) -> Result<()> {
        match inspect(&path)? {
            None => self.steps.push(Step::CreateDirectory { path, owner: owner.clone() }),
            Some(found) if !found.is_dir() => {
                return Err(usage(format!("{} is not a directory", path.display())));
            }
            Some(found) if found.uid() != owner.uid => {
                self.steps.push(Step::SetOwner { path: path.canonicalize()?, owner: owner.clone() })
            }
            Some(_) => {}
        }
        Ok(())
    }

    pub(super) fn file(&mut self, path: PathBuf, contents: &[u8], owner: Option<&Owner>) -> Result<()> {
        self.files.insert(
            path.clone(),
            ManagedFile {
                service: self.service,
                version: FileVersion::new(contents, owner),
                is_merged: false,
            },
        );
        // Another program, such as an ACME client, manages the target of a link.
        let found = if path.is_symlink() { path.symlink_metadata().ok() } else { inspect(&path)? };
        let Some(found) = found else {
            if !self.is_update {
                self.steps.push(Step::CreateFile {
                    path,
                    owner: owner.cloned(),
                    contents: contents.to_vec(),
                });
            }
            return Ok(());
        };
        if !self.is_update && (!found.is_file() || *read_bytes(&path)? != contents) {
            self.kept.push(path.clone());
        }
        if let Some(owner) =
            owner.filter(|owner| found.is_file() && found.nlink() == 1 && !owner.can_read(&found))
        {
            self.steps.push(Step::SetOwner { path, owner: owner.clone() });
        }
        Ok(())
    }

    fn owner(&self, name: &str) -> Result<Owner> {
        let users = read_text(&self.on_disk("/etc/passwd"))?;
        let found = users.lines().find_map(|line| {
            let mut ids = line.strip_prefix(name)?.strip_prefix(':')?.split(':').skip(1).map(str::parse);
            Some(Owner { name: name.to_owned(), uid: ids.next()?.ok()?, gid: ids.next()?.ok()? })
        });
        found.ok_or_else(|| usage(format!("there is no user {name}; install the muster package first")))
    }
}

pub(super) fn variable_in<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let set =
        text.lines().rev().find_map(|line| line.trim().strip_prefix(name)?.trim_start().strip_prefix('='));
    set.map(|set| set.trim().trim_matches(['"', '\'']))
}

/// Follows only root's own links, because a compromised service could otherwise direct root to another directory.
pub(super) fn inspect(path: &Path) -> Result<Option<Metadata>> {
    match path.symlink_metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Ok(link) if link.is_symlink() && link.uid() != 0 => {
            Err(usage(format!("{} is a symbolic link that does not belong to root", path.display())))
        }
        _ => path.metadata().map(Some).with_context(|| format!("reading {}", path.display())),
    }
}
