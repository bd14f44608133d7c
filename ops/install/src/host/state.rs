//! What bundles have installed on this host, and the previous files during an update.
//!
//! It is one file, so that one rename ends an update. If an update is killed, the next one or the next start of a
//! service puts the previous files back. No service therefore starts with a new key and an old certificate.

use super::plan::{Plan, inspect};
use super::service::{Action, Service};
use super::step::FileVersion;
use crate::cluster::bundle::{Bundle, Serial, digest};
use anyhow::{Context as _, Result};
use fileio::atomic_file::sync_folder_of;
use nodes_client::exit::{REFUSED, coded, usage};
use nodes_client::files::write_secret;
use nodes_client::stderr::say;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::{Path, PathBuf};

/// Outside the services' directories, because root acts on it.
const STATE_FILE: &str = "var/lib/muster-host.json";

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct InstalledFile {
    pub service: Service,
    /// Of the bundle's version.
    pub digest: String,
    /// Of the host's version, if the operator chose that instead.
    pub kept: Option<String>,
}

/// Its paths are relative to the root directory.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct HostState {
    pub(super) serial: Serial,
    /// The digest of a NATS certificate that was rolled back, because the terminals stayed away.
    pub(super) rejected_certificate: Option<String>,
    pub(super) files: BTreeMap<PathBuf, InstalledFile>,
    /// The auth callout keys that updates have replaced.
    pub(super) former_issuers: BTreeSet<String>,
    /// `None` for a file that did not exist.
    pub(super) previous: BTreeMap<PathBuf, Option<FileVersion>>,
    /// Services that may have read the files of an unfinished update.
    pub(super) pending: BTreeMap<Service, Action>,
    #[serde(skip)]
    pub(super) root: PathBuf,
    #[serde(skip)]
    lock: Option<File>,
}

impl HostState {
    /// Locks out other installations, and undoes an interrupted update.
    pub fn open(root: Option<&Path>, is_dry_run: bool) -> Result<Self> {
        if root.is_none() && !rustix::process::geteuid().is_root() {
            return Err(usage("only root can read and write the services' files; use sudo"));
        }
        if root.is_none() && !Path::new("/run/systemd/system").is_dir() {
            return Err(usage(
                "systemd is not running; to install into a system that has not booted, pass --root DIR",
            ));
        }
        let root = root.unwrap_or(Path::new("/"));
        let lock =
            (!is_dry_run && root.join("etc").is_dir()).then(|| lock_file(root, "update")).transpose()?;
        if lock.as_ref().is_some_and(|lock| lock.try_lock().is_err()) {
            return Err(coded(
                REFUSED,
                "another `muster cluster install` is running on this host; wait for it",
            ));
        }
        let mut state = HostState { lock, ..HostState::read(root)? };
        if !is_dry_run {
            state.roll_back()?;
        } else if !state.previous.is_empty() {
            say("muster: warning: an update is unfinished, so some files are already replaced");
        }
        Ok(state)
    }

    /// Runs before each start of a service, also during an update.
    pub fn recover(root: Option<&Path>) -> Result<()> {
        let root = root.unwrap_or(Path::new("/"));
        if HostState::read(root)?.previous.is_empty() {
            return Ok(());
        }
        let turn = lock_file(root, "recovery")?;
        turn.lock()?;
        let lock = lock_file(root, "update")?;
        if lock.try_lock().is_ok() {
            HostState::read(root)?.roll_back()?;
        }
        Ok(())
    }

    fn read(root: &Path) -> Result<Self> {
        let file = root.join(STATE_FILE);
        let read = || anyhow::Ok(serde_json::from_slice(&std::fs::read(&file)?)?);
        let state =
            file.exists().then(read).transpose().with_context(|| format!("reading {}", file.display()))?;
        Ok(HostState { root: root.to_owned(), ..state.unwrap_or_default() })
    }

    pub(super) fn save(&self) -> Result<()> {
        write_secret(&self.root.join(STATE_FILE), &serde_json::to_vec_pretty(self)?)
    }

    pub(super) fn relative(&self, path: &Path) -> PathBuf {
        path.strip_prefix(&self.root).unwrap_or(path).to_owned()
    }

    /// Records an installation without `--update`.
    pub fn record(&mut self, bundle: &Bundle, plan: &Plan) -> Result<()> {
        for (path, file) in plan.files.iter().filter(|(path, _)| !plan.kept.contains(path)) {
            self.files.insert(
                self.relative(path),
                InstalledFile { service: file.service, digest: digest(&file.version.contents.0), kept: None },
            );
        }
        if plan.kept.is_empty() && bundle.serial.follows(&self.serial) {
            self.serial = bundle.serial.clone();
        }
        self.save()
    }

    pub(super) fn roll_back(&mut self) -> Result<()> {
        if self.previous.is_empty() {
            return Ok(());
        }
        say("putting back the files from before the update");
        for (path, version) in &self.previous {
            self.write(path, version.as_ref())?;
        }
        self.previous.clear();
        self.save()
    }

    /// Replaces or deletes a file.
    pub(super) fn write(&self, path: &Path, version: Option<&FileVersion>) -> Result<()> {
        path.ancestors().skip(1).try_for_each(|dir| inspect(&self.root.join(dir)).map(drop))?;
        let path = self.root.join(path);
        let write = || match version {
            Some(version) => anyhow::Ok(version.stage(&path)?.replace()?),
            None if path.exists() => Ok(std::fs::remove_file(&path).and_then(|()| sync_folder_of(&path))?),
            None => Ok(()),
        };
        write().with_context(|| format!("writing {}", path.display()))
    }
}

fn lock_file(root: &Path, name: &str) -> Result<File> {
    use std::os::unix::fs::OpenOptionsExt as _;
    let file = root.join(STATE_FILE).with_extension(format!("{name}.lock"));
    std::fs::create_dir_all(fileio::atomic_file::folder_of(&file))?;
    File::options()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(&file)
        .with_context(|| format!("opening {}", file.display()))
}
