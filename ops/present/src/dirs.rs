//! Creates, copies and protects directories.

use anyhow::{Context, Result};
use std::ffi::OsStr;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

/// Creates a directory and its parents. Errors contain its path.
pub fn create_dir(path: &Path) -> Result<()> {
    std::fs::create_dir_all(path).with_context(|| format!("creating {}", path.display()))
}

/// Unless `path` exists, lets `fill` write a new directory (mode 0700), which appears there only when it is complete.
/// Two processes must not create the same directory at once.
pub fn create_once(path: &Path, fill: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    if path.exists() {
        return Ok(());
    }
    let unfinished =
        path.with_file_name(format!(".{}.unfinished", path.file_name().unwrap_or_default().display()));
    if unfinished.exists() {
        std::fs::remove_dir_all(&unfinished).with_context(|| format!("deleting {}", unfinished.display()))?;
    }
    provisioning::files::secret_folder(&unfinished)?;
    fill(&unfinished)?;
    let renamed = std::fs::rename(&unfinished, path).and_then(|()| fileio::atomic_file::sync_folder_of(path));
    renamed.with_context(|| format!("creating {}", path.display()))
}

/// Copies a directory recursively with its permissions, skipping files for which `leaves_out` returns true. Other programs may write to it
/// concurrently: a file that is renamed or removed after the listing is skipped.
pub fn copy_dir(from: &Path, to: &Path, leaves_out: fn(&OsStr) -> bool) -> Result<()> {
    create_dir(to)?;
    if let Ok(source) = from.metadata() {
        std::fs::set_permissions(to, source.permissions())
            .with_context(|| format!("creating {}", to.display()))?;
    }
    for entry in std::fs::read_dir(from).with_context(|| format!("reading {}", from.display()))? {
        let entry = entry.with_context(|| format!("reading {}", from.display()))?;
        let (path, target) = (entry.path(), to.join(entry.file_name()));
        let kind = entry.file_type().with_context(|| format!("reading {}", path.display()))?;
        if kind.is_dir() {
            copy_dir(&path, &target, leaves_out)?;
        } else if kind.is_file() && !leaves_out(&entry.file_name()) {
            match std::fs::copy(&path, &target) {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                copied => drop(copied.with_context(|| format!("copying {}", path.display()))?),
            }
        }
    }
    Ok(())
}

/// Allows only the owner to use a directory (mode 0700).
pub fn close_dir(path: &Path) -> Result<()> {
    let closed = std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o700));
    closed.with_context(|| format!("restricting the permissions of {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use nodes_client::files::read_text;
    use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

    #[test]
    fn a_directory_appears_only_once_it_is_complete() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("keys");
        let write = |name| move |new: &Path| Ok(std::fs::write(new.join(name), "")?);
        create_once(&dir, |new| write("partial")(new).and(Err(anyhow::anyhow!("interrupted")))).unwrap_err();
        assert!(!dir.exists());
        create_once(&dir, write("first")).unwrap();
        create_once(&dir, write("second")).unwrap();
        assert_eq!(["partial", "first", "second"].map(|name| dir.join(name).exists()), [false, true, false]);
    }

    #[test]
    fn a_folder_can_be_copied_while_a_program_replaces_its_files() {
        let dir = tempfile::tempdir().unwrap();
        let (from, to) = (dir.path().join("from"), dir.path().join("to"));
        create_dir(&from).unwrap();
        std::fs::write(from.join("state"), "whole").unwrap();
        let copied = AtomicBool::new(false);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                while !copied.load(Relaxed) {
                    std::fs::write(from.join("state.new"), "whole").unwrap();
                    std::fs::rename(from.join("state.new"), from.join("state")).unwrap();
                }
            });
            let all = (0..500).try_for_each(|_| copy_dir(&from, &to, |_| false));
            copied.store(true, Relaxed);
            all.unwrap();
        });
        assert_eq!(read_text(&to.join("state")).unwrap(), "whole");
    }
}
