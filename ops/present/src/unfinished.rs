//! Files and directories that are written under a temporary name. Code that exits the process at once removes them first,
//! because no destructors run then.

use parking_lot::Mutex;
use std::path::PathBuf;

static UNFINISHED: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

/// A file or directory under a temporary name. Drop this after it was renamed or removed.
pub struct UnfinishedPath(PathBuf);

impl UnfinishedPath {
    pub fn at(path: PathBuf) -> UnfinishedPath {
        UNFINISHED.lock().push(path.clone());
        UnfinishedPath(path)
    }
}

impl Drop for UnfinishedPath {
    fn drop(&mut self) {
        UNFINISHED.lock().retain(|path| *path != self.0);
    }
}

/// Removes all unfinished files. Errors are ignored, because the program ends anyway.
pub fn remove_all() {
    for path in UNFINISHED.lock().iter() {
        let _ = if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) };
    }
}
