//! The file that tells the player the proxy's URL. `PATH` exists while the proxy listens. `PATH.secret` keeps the
//! secret and the port for the next start, and is locked against a second proxy.

use super::StartError;
use crate::access::AccessError;
use crate::platform::entropy::Entropy;
use data_encoding::HEXLOWER;
use fileio::atomic_file;
use rand_core::Rng;
use rustix::fs::OFlags;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read};
use std::net::SocketAddr;
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

const MODE: u32 = 0o600;
const SECRET_BYTES: usize = 16;

pub struct UrlFile {
    path: PathBuf,
    store: File,
    secret: String,
    previous_port: u16,
}

impl UrlFile {
    pub fn open(path: PathBuf) -> Result<Self, StartError> {
        if fs::symlink_metadata(&path).is_ok_and(|found| !found.is_file()) {
            return Err(file_error(&path, io::Error::other("it is not a regular file")));
        }
        let store_path = path.with_added_extension("secret");
        let store = open_private(&store_path).map_err(|error| file_error(&store_path, error))?;
        match store.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(StartError::Locked(path)),
            Err(TryLockError::Error(error)) => return Err(file_error(&store_path, error)),
        }
        // A replacement would keep the owner of a file that another user left here.
        let _ = fs::remove_file(&path);
        let (secret, previous_port) = read_stored(&store).unwrap_or_else(|| (new_secret(), 0));
        Ok(UrlFile { path, store, secret, previous_port })
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn secret(&self) -> &str {
        &self.secret
    }

    /// Zero at the first start.
    pub fn previous_port(&self) -> u16 {
        self.previous_port
    }

    pub fn publish(&self, address: SocketAddr) -> Result<(), StartError> {
        let stored = format!("{} {:05}\n", self.secret, address.port());
        let write = || {
            self.store.write_all_at(stored.as_bytes(), 0)?;
            self.store.set_len(stored.len() as u64)?;
            atomic_file::replace(&self.path, format!("http://{address}/{}\n", self.secret).as_bytes(), MODE)
        };
        write().map_err(|error| file_error(&self.path, error))
    }
}

impl Drop for UrlFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

fn open_private(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).create(true).truncate(false);
    let file = options.mode(MODE).custom_flags(OFlags::NOFOLLOW.bits() as i32).open(path)?;
    let found = file.metadata()?;
    if !found.is_file() || found.uid() != rustix::process::geteuid().as_raw() || found.mode() & 0o077 != 0 {
        return Err(io::Error::other("it is not a private file of this user; remove it"));
    }
    Ok(file)
}

fn read_stored(store: &File) -> Option<(String, u16)> {
    let text = io::read_to_string(store.take(128)).ok()?;
    let (secret, port) = text.trim_end().split_once(' ')?;
    let is_valid = HEXLOWER.decode(secret.as_bytes()).ok()?.len() == SECRET_BYTES;
    is_valid.then_some((secret.to_owned(), port.parse().ok()?))
}

pub fn new_secret() -> String {
    let mut bytes = [0; SECRET_BYTES];
    Entropy.fill_bytes(&mut bytes);
    HEXLOWER.encode(&bytes)
}

fn file_error(path: &Path, source: io::Error) -> StartError {
    AccessError::File { path: path.to_owned(), source }.into()
}
