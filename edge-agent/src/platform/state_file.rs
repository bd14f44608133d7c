//! The state file has two copies, so that one is intact after a power cut at any write.
//!
//! ```text
//! save:  write state.tmp ─▶ fsync it ─▶ rename over the OLDER of state.a, state.b ─▶ fsync the folder
//! open:  of the copies with a right checksum, the one with the higher revision; a copy in a bad sector counts as damaged
//!
//! copy = "MSTA" ‖ format u16 ‖ 0 u16 ‖ revision u64 ‖ length u32 ‖ payload ‖ crc32c u32 (over all before), LE
//! ```
//!
//! In a full partition, a save overwrites the older copy instead, and pads the payload with zeros to that copy's length.
//!
//! After a failed write or fsync, the kernel may have dropped the pages and marked them clean. A retry therefore writes
//! the whole file again, and replaces the same copy.

use super::flash::Flash;
use super::reserve::is_full;
use rustix::io::Errno;
use std::io;
use zeroize::Zeroizing;

const MAGIC: &[u8; 4] = b"MSTA";
const FORMAT: u16 = 1;
const HEAD_BYTES: usize = 20;
const SUM_BYTES: usize = 4;
/// A state has a few hundred bytes. Anything larger than this is not a state.
const PAYLOAD_BYTES_MAX: usize = 64 * 1024;
const NAMES: [&str; 2] = ["state.a", "state.b"];
const TEMPORARY: &str = "state.tmp";

#[derive(Debug, thiserror::Error)]
pub enum StateFileError {
    #[error("cannot {verb} `{file}` in the state directory: {source}")]
    Io { verb: &'static str, file: &'static str, source: io::Error },
    #[error("the state was replaced while it could not be written; restart the agent")]
    Replaced,
    #[error("a state of {0} bytes does not fit into the state file")]
    TooLarge(usize),
}

impl StateFileError {
    #[must_use]
    pub fn lacks_space(&self) -> bool {
        matches!(self, StateFileError::Io { source, .. } if is_full(source))
    }
}

/// The state that was read at startup.
pub struct StoredState {
    /// The payload of the newest intact copy.
    pub payload: Option<Zeroizing<Vec<u8>>>,
    /// File names of copies that exist but are damaged or unreadable.
    pub damaged: Vec<&'static str>,
}

pub struct StateFile<F> {
    flash: F,
    revision: u64,
    /// The index in `NAMES` of the copy that the next save replaces.
    older: usize,
    /// Whether the flash is known to have `revision` durably.
    is_synced: bool,
}

impl<F: Flash> StateFile<F> {
    /// Reads both copies and makes them durable, so that the next power cut cannot undo what was read.
    pub fn open(flash: F) -> Result<(Self, StoredState), StateFileError> {
        let (mut file, found) = StateFile::read(flash)?;
        file.sync()?;
        Ok((file, found))
    }

    /// Like [`StateFile::open`], but leaves the waiting to [`StateFile::sync`] or the first save.
    pub fn read(flash: F) -> Result<(Self, StoredState), StateFileError> {
        let Copies { newest, found, .. } = read_copies(&flash)?;
        let (revision, older) = match newest {
            Some((revision, index)) => (revision, 1 - index),
            None => (0, 0),
        };
        Ok((StateFile { flash, revision, older, is_synced: false }, found))
    }

    /// Whether the flash has no intact copy, not even from a save that has failed.
    pub(crate) fn is_empty(&self) -> bool {
        read_copies(&self.flash).is_ok_and(|copies| copies.newest.is_none())
    }

    /// The last resort in a full partition: gives up the older copy, and overwrites the newer one, whose space no other
    /// program can take. After a power cut or a lack of space, there is no state, but never an outdated one.
    pub(crate) fn save_only_copy(&mut self, payload: &[u8]) -> Result<(), StateFileError> {
        let newer = NAMES[1 - self.older];
        self.erase(TEMPORARY)?;
        self.erase(NAMES[self.older])?;
        let written = self.overwrite(newer, payload);
        match &written {
            Ok(()) => self.revision += 1,
            Err(error) if error.lacks_space() && !self.is_empty() => self.erase(newer)?,
            Err(_) => {}
        }
        written
    }

    fn erase(&mut self, name: &'static str) -> Result<(), StateFileError> {
        if self.flash.read(name).map_err(io_error("read", name))?.is_some() {
            self.flash.write(name, &[]).map_err(io_error("write", name))?;
            self.flash.sync_file(name).map_err(io_error("fsync", name))?;
        }
        Ok(())
    }

    pub fn sync(&mut self) -> Result<(), StateFileError> {
        if !self.is_synced {
            let Copies { newest, readable, .. } = read_copies(&self.flash)?;
            // The data partition may have been mounted only now.
            if newest.is_some_and(|(revision, _)| revision > self.revision + 1) {
                return Err(StateFileError::Replaced);
            }
            for name in readable {
                self.flash.sync_file(name).map_err(io_error("fsync", name))?;
            }
            self.flash.sync_names().map_err(io_error("fsync", "."))?;
            self.is_synced = true;
        }
        Ok(())
    }

    /// Returns when `payload` is durable. The earlier copy stays unchanged until then.
    pub fn save(&mut self, payload: &[u8]) -> Result<(), StateFileError> {
        self.sync()?;
        if payload.len() > PAYLOAD_BYTES_MAX {
            return Err(StateFileError::TooLarge(payload.len()));
        }
        let bytes = encode(self.revision + 1, payload);
        let written = match self.replace_older(&bytes) {
            Err(error) if error.lacks_space() => self.overwrite(NAMES[self.older], payload),
            written => written,
        };
        self.is_synced = written.is_ok();
        written?;
        self.revision += 1;
        self.older = 1 - self.older;
        Ok(())
    }

    fn overwrite(&mut self, name: &'static str, payload: &[u8]) -> Result<(), StateFileError> {
        let length = self.flash.read(name).ok().flatten().map_or(0, |old| Zeroizing::new(old).len());
        let padding = vec![0; length.saturating_sub(HEAD_BYTES + payload.len() + SUM_BYTES)];
        let bytes = encode(self.revision + 1, &Zeroizing::new([payload, &padding].concat()));
        self.flash.write(name, &bytes).map_err(io_error("write", name))?;
        self.flash.sync_file(name).map_err(io_error("fsync", name))?;
        self.flash.sync_names().map_err(io_error("fsync", "."))
    }

    fn replace_older(&mut self, bytes: &[u8]) -> Result<(), StateFileError> {
        let name = NAMES[self.older];
        self.flash.write(TEMPORARY, bytes).map_err(io_error("write", TEMPORARY))?;
        self.flash.sync_file(TEMPORARY).map_err(io_error("fsync", TEMPORARY))?;
        self.flash.rename(TEMPORARY, name).map_err(io_error("rename", name))?;
        self.flash.sync_names().map_err(io_error("fsync", "."))
    }
}

/// Reads without writing or locking, so that `status` can run alongside an agent.
pub fn read_only<F: Flash>(flash: &F) -> Result<StoredState, StateFileError> {
    read_copies(flash).map(|copies| copies.found)
}

struct Copies {
    /// The newest intact copy as (revision, index in `NAMES`).
    newest: Option<(u64, usize)>,
    found: StoredState,
    /// The copies that could be read, intact or not.
    readable: Vec<&'static str>,
}

fn read_copies<F: Flash>(flash: &F) -> Result<Copies, StateFileError> {
    let mut copies = Copies {
        newest: None,
        found: StoredState { payload: None, damaged: Vec::new() },
        readable: Vec::new(),
    };
    for (index, name) in NAMES.into_iter().enumerate() {
        let bytes = match flash.read(name) {
            Ok(None) => continue,
            Ok(Some(bytes)) => Zeroizing::new(bytes),
            // With one bad sector, the terminal must continue from the other copy. The next save writes to different
            // sectors.
            Err(error) if is_damage(&error) => {
                copies.found.damaged.push(name);
                continue;
            }
            Err(error) => return Err(io_error("read", name)(error)),
        };
        copies.readable.push(name);
        match decode(&bytes) {
            Some((revision, payload)) if copies.newest.is_none_or(|(newer, _)| revision > newer) => {
                copies.newest = Some((revision, index));
                copies.found.payload = Some(Zeroizing::new(payload.to_vec()));
            }
            Some(_) => {}
            None => copies.found.damaged.push(name),
        }
    }
    Ok(copies)
}

/// Whether the error indicates a damaged sector or inode, rather than a fixable problem such as missing permissions.
fn is_damage(error: &io::Error) -> bool {
    let damage = [Errno::IO, Errno::UCLEAN, Errno::BADMSG, Errno::NODATA, Errno::ILSEQ];
    damage.iter().any(|errno| error.raw_os_error() == Some(errno.raw_os_error()))
}

fn encode(revision: u64, payload: &[u8]) -> Zeroizing<Vec<u8>> {
    // The capacity is exact, because a vector that grows leaves copies of secrets in memory.
    let mut bytes = Zeroizing::new(Vec::with_capacity(HEAD_BYTES + payload.len() + SUM_BYTES));
    bytes.extend_from_slice(MAGIC);
    bytes.extend_from_slice(&FORMAT.to_le_bytes());
    bytes.extend_from_slice(&[0, 0]);
    bytes.extend_from_slice(&revision.to_le_bytes());
    bytes.extend_from_slice(&(payload.len() as u32).to_le_bytes());
    bytes.extend_from_slice(payload);
    let sum = crc32c::crc32c(&bytes);
    bytes.extend_from_slice(&sum.to_le_bytes());
    bytes
}

fn decode(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (body, sum) = bytes.split_last_chunk::<SUM_BYTES>()?;
    if crc32c::crc32c(body) != u32::from_le_bytes(*sum) {
        return None;
    }
    let (magic, rest) = body.split_first_chunk::<4>()?;
    let (format, rest) = rest.split_first_chunk::<2>()?;
    let (_reserved, rest) = rest.split_first_chunk::<2>()?;
    let (revision, rest) = rest.split_first_chunk::<8>()?;
    let (length, payload) = rest.split_first_chunk::<4>()?;
    let whole = magic == MAGIC
        && u16::from_le_bytes(*format) == FORMAT
        && u32::from_le_bytes(*length) as usize == payload.len();
    whole.then(|| (u64::from_le_bytes(*revision), payload))
}

fn io_error(verb: &'static str, file: &'static str) -> impl FnOnce(io::Error) -> StateFileError {
    move |source| StateFileError::Io { verb, file, source }
}

#[cfg(test)]
mod tests;
