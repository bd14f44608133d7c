//! One change to a host. Each is atomic, so an interrupted installation can be run again.

use anyhow::{Context as _, Result, ensure};
use fileio::atomic_file::{NewFile, folder_of, replace};
use nodes_api::Base64;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::fs::{DirBuilder, Metadata};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, fchown, lchown};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

const GET_NATS_SERVER: &str = "/usr/share/muster/get-nats-server";
/// A service with an invalid file or a port that is in use exits within this time.
const FAILS_WITHIN: Duration = Duration::from_secs(2);

#[derive(Clone, Serialize)]
pub struct Owner {
    pub(super) name: String,
    pub(super) uid: u32,
    pub(super) gid: u32,
}

impl Owner {
    pub(super) fn root() -> Self {
        Owner {
            name: "root".to_owned(),
            uid: rustix::process::geteuid().as_raw(),
            gid: rustix::process::getegid().as_raw(),
        }
    }

    pub(super) fn can_read(&self, file: &Metadata) -> bool {
        file.uid() == self.uid || file.mode() & if file.gid() == self.gid { 0o040 } else { 0o004 } != 0
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct FileVersion {
    pub contents: Base64,
    pub uid: u32,
    pub gid: u32,
    pub mode: u32,
}

impl FileVersion {
    /// Everybody may read a file without an owner.
    pub(super) fn new(contents: &[u8], owner: Option<&Owner>) -> Self {
        let Owner { uid, gid, .. } = owner.cloned().unwrap_or_else(Owner::root);
        FileVersion {
            contents: Base64(contents.to_vec()),
            uid,
            gid,
            mode: if owner.is_some() { 0o600 } else { 0o644 },
        }
    }

    pub(super) fn read(path: &Path) -> Result<Option<Self>> {
        let Ok(found) = path.metadata() else { return Ok(None) };
        let contents = Base64(nodes_client::files::read_bytes(path)?.to_vec());
        Ok(Some(FileVersion { contents, uid: found.uid(), gid: found.gid(), mode: found.mode() & 0o777 }))
    }

    pub(super) fn stage(&self, path: &Path) -> Result<NewFile> {
        std::fs::create_dir_all(folder_of(path))?;
        let new = NewFile::beside(path, self.mode)?;
        fchown(new.file(), Some(self.uid), Some(self.gid))?;
        Ok(new.with(&self.contents.0)?)
    }
}

#[derive(Serialize)]
#[serde(tag = "action", rename_all = "snake_case")]
pub enum Step {
    DownloadNatsServer {
        path: PathBuf,
    },
    CreateDirectory {
        path: PathBuf,
        owner: Owner,
    },
    CreateFile {
        path: PathBuf,
        owner: Option<Owner>,
        #[serde(skip)]
        contents: Vec<u8>,
    },
    SetOwner {
        path: PathBuf,
        owner: Owner,
    },
    AddVariable {
        path: PathBuf,
        line: String,
    },
    Enable {
        unit: String,
        #[serde(skip)]
        root: Option<PathBuf>,
    },
    Start {
        unit: String,
    },
}

impl Step {
    /// Succeeds only if the units that it started keep running.
    pub fn apply_all(steps: &[&Step]) -> Result<()> {
        // Parent directories must be accessible to the services, whatever root's umask is.
        rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
        for step in steps {
            step.apply().with_context(|| format!("cannot {step}"))?;
        }
        let (mut wait, mut stopped) = (FAILS_WITHIN, Vec::new());
        for step in steps {
            if let Step::Start { unit } = step {
                std::thread::sleep(std::mem::take(&mut wait));
                stopped.extend(systemctl(None, &["is-active", unit]).is_err().then_some(unit.as_str()));
            }
        }
        ensure!(
            stopped.is_empty(),
            "{} did not keep running; `journalctl --unit 'muster-*'` shows why",
            stopped.join(" and ")
        );
        Ok(())
    }

    fn apply(&self) -> Result<()> {
        match self {
            Step::DownloadNatsServer { path } => drop(output_of(Command::new(GET_NATS_SERVER).arg(path))?),
            Step::CreateDirectory { path, owner } => {
                std::fs::create_dir_all(folder_of(path))?;
                DirBuilder::new().mode(0o700).recursive(true).create(path)?;
                lchown(path, Some(owner.uid), Some(owner.gid))?;
            }
            Step::CreateFile { path, owner, contents } => {
                FileVersion::new(contents, owner.as_ref()).stage(path)?.create()?;
            }
            Step::SetOwner { path, owner } => lchown(path, Some(owner.uid), Some(owner.gid))?,
            Step::AddVariable { path, line } => {
                std::fs::create_dir_all(folder_of(path))?;
                let (old, mode) = match path.exists() {
                    true => (std::fs::read_to_string(path)?, path.metadata()?.mode() & 0o777),
                    false => (String::new(), 0o644),
                };
                let separator = if old.is_empty() || old.ends_with('\n') { "" } else { "\n" };
                replace(path, format!("{old}{separator}{line}\n").as_bytes(), mode)?;
            }
            Step::Enable { unit, root } => drop(systemctl(root.as_deref(), &["enable", unit])?),
            Step::Start { unit } => {
                // systemd restarts these services after any exit, except when a node reports a failed disk.
                let is_held = systemctl(None, &["is-failed", unit]).is_ok()
                    && systemctl(None, &["show", "--value", "--property", "ExecMainStatus", unit])?
                        == nodes_client::exit::DISK_FAILED.to_string();
                ensure!(
                    !is_held,
                    "it stopped after a disk failure; inspect the disk, and then start it yourself"
                );
                systemctl(None, &["daemon-reload"])?;
                systemctl(None, &["start", unit])?;
            }
        }
        Ok(())
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::DownloadNatsServer { path } => write!(f, "download {}", path.display()),
            Step::CreateDirectory { path, owner } | Step::CreateFile { path, owner: Some(owner), .. } => {
                write!(f, "create {} for {}", path.display(), owner.name)
            }
            Step::CreateFile { path, .. } => write!(f, "create {}", path.display()),
            Step::SetOwner { path, owner } => {
                write!(f, "change the owner of {} to {}", path.display(), owner.name)
            }
            Step::AddVariable { path, line } => write!(f, "add {line} to {}", path.display()),
            Step::Enable { unit, .. } => write!(f, "enable {unit}"),
            Step::Start { unit } => write!(f, "start {unit}"),
        }
    }
}

pub(super) fn systemctl(root: Option<&Path>, arguments: &[&str]) -> Result<String> {
    output_of(
        Command::new("systemctl")
            .args(root.into_iter().flat_map(|root| ["--root".as_ref(), root]))
            .args(arguments),
    )
}

pub(super) fn output_of(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| format!("running {}", command.get_program().display()))?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim());
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
