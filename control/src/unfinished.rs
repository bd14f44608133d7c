//! Files and folders that are written under a temporary name. Code that exits the process at once removes them first,
//! because no destructors run then.

use parking_lot::Mutex;
use std::path::PathBuf;

static BEGUN: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

/// A file or folder under a temporary name. Drop this after it was renamed or removed.
pub struct Begun(PathBuf);

impl Begun {
    pub fn at(path: PathBuf) -> Begun {
        BEGUN.lock().push(path.clone());
        Begun(path)
    }
}

impl Drop for Begun {
    fn drop(&mut self) {
        BEGUN.lock().retain(|path| *path != self.0);
    }
}

/// Removes all unfinished files. Errors are ignored, because the program ends anyway.
pub fn remove_all() {
    for path in BEGUN.lock().iter() {
        let _ = if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) };
    }
}
