//! A value that is loaded from files, such as certificates, and reloaded when they change while the process runs.

use fileio::text_file::read_bytes;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};
use std::fmt::Display;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A digest that no files have.
const NOT_READ: [u8; 32] = [0; 32];
/// Slightly less than a second, so that a caller that checks once a second always gets the current value.
const RECENT: Duration = Duration::from_millis(900);

/// The value is rebuilt when the content of one of its files changes. While the files are unusable, for example between
/// writing a certificate and writing its key, the last value is kept.
#[derive(Clone)]
pub struct Reloadable<T> {
    files: Arc<[PathBuf]>,
    make: Arc<dyn Fn() -> Result<T, String> + Send + Sync>,
    /// The digest of the files at the last check, and the last value.
    last: Arc<Mutex<([u8; 32], T)>>,
    checked: Arc<Mutex<Instant>>,
}

impl<T: Clone> Reloadable<T> {
    /// `make` reads `files`. Its first error is returned; later ones are logged.
    pub fn load<E: Display>(
        files: impl IntoIterator<Item = PathBuf>,
        make: impl Fn() -> Result<T, E> + Send + Sync + 'static,
    ) -> Result<Self, E> {
        let files: Arc<[PathBuf]> = files.into_iter().collect();
        // Compute the digest first, so that a change between the two steps is detected at the next check.
        let last = (digest_of(&files), make()?);
        Ok(Reloadable::new(files, last, make))
    }

    /// For a value that was read earlier. The files may have changed since, so the first check reads them again.
    pub fn starting_with<E: Display>(
        value: T,
        files: Vec<PathBuf>,
        make: impl Fn() -> Result<T, E> + Send + Sync + 'static,
    ) -> Self {
        Reloadable::new(files.into(), (NOT_READ, value), make)
    }

    fn new<E: Display>(
        files: Arc<[PathBuf]>,
        last: ([u8; 32], T),
        make: impl Fn() -> Result<T, E> + Send + Sync + 'static,
    ) -> Self {
        Reloadable {
            files,
            make: Arc::new(move || make().map_err(|error| format!("{error:#}"))),
            last: Arc::new(Mutex::new(last)),
            checked: Arc::new(Mutex::new(Instant::now())),
        }
    }

    /// Like [`Reloadable::current`], for frequent callers: it reads the files about once a second.
    #[must_use]
    pub fn recent(&self) -> T {
        let mut checked = self.checked.lock();
        if checked.elapsed() < RECENT {
            return self.last.lock().1.clone();
        }
        *checked = Instant::now();
        drop(checked);
        self.current()
    }

    /// The value as the files are now.
    #[must_use]
    pub fn current(&self) -> T {
        let digest = digest_of(&self.files);
        let mut last = self.last.lock();
        if last.0 != digest {
            let before = std::mem::replace(&mut last.0, digest);
            match (self.make)() {
                Ok(value) if before == NOT_READ => last.1 = value,
                Ok(value) => {
                    tracing::info!(files = ?self.files, "reloaded the changed files");
                    last.1 = value;
                }
                Err(why) => {
                    tracing::warn!(why, "cannot use the changed files; keeping their previous contents")
                }
            }
        }
        last.1.clone()
    }
}

/// A file that cannot be read counts as empty.
fn digest_of(files: &[PathBuf]) -> [u8; 32] {
    let mut digest = Sha256::new();
    for file in files {
        digest.update(&*read_bytes(file).unwrap_or_default());
    }
    digest.finalize().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_changed_file_takes_effect_immediately_and_an_invalid_one_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("number");
        let write = |text: &str| std::fs::write(&file, text).unwrap();
        let read = file.clone();
        let make = move || std::fs::read_to_string(&read).unwrap_or_default().parse::<u8>();
        assert!(Reloadable::load([file.clone()], make.clone()).is_err());
        write("1");
        let number = Reloadable::load([file.clone()], make).unwrap();
        write("2");
        assert_eq!(number.current(), 2);
        write("half written");
        assert_eq!(number.current(), 2);
        std::fs::remove_file(&file).unwrap();
        assert_eq!(number.current(), 2);
        write("3");
        assert_eq!(number.current(), 3);
    }
}
