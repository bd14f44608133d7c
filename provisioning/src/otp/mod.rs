//! One-time-programmable memory: a slot that is blank until a station burns it once.
//!
//! ```text
//!   FileOtp    a file, for development: burns once like fuses, but a file can be deleted
//!   NvmemOtp   /sys/bus/nvmem/devices/<name>: real fuses, which can never be changed back
//! ```
//!
//! Fuses belong to a [`Host`]: the station's own machine, or a [`Board`] on which the station has a shell.

mod board;
mod file;
mod host;
mod nvmem;

pub use board::{Board, printable};
pub use file::FileOtp;
pub use host::{Host, ThisMachine};
pub use nvmem::NvmemOtp;

use std::io;
use std::path::PathBuf;

/// A slot of one-time-programmable memory.
pub trait OtpMemory {
    /// Fails if the memory does not exist. [`OtpMemory::read`] may report missing memory as a blank slot.
    fn check_exists(&self) -> Result<(), OtpMemoryError> {
        Ok(())
    }

    /// Reads the whole slot, from the memory itself and never from a cache.
    fn read(&mut self) -> Result<Vec<u8>, OtpMemoryError>;

    /// Burns `bytes` at the start of a slot that is completely blank, and refuses any other slot. After a failure or
    /// a power cut the slot may contain nothing, a part or all of it; call [`OtpMemory::read`] to find out.
    fn burn(&mut self, bytes: &[u8]) -> Result<(), OtpMemoryError>;

    /// The machine that has this memory, and so also the encrypted record of the `seed` profile.
    fn host(&self) -> &dyn Host {
        &ThisMachine
    }

    /// Size of the slot in bytes.
    fn size(&self) -> usize;

    /// The value of every byte that was never burned.
    fn blank(&self) -> u8;

    /// Whether a burn is irreversible.
    fn is_permanent(&self) -> bool;

    /// Where the slot is, for display.
    fn place(&self) -> String;
}

/// An error from reading or writing OTP memory.
#[derive(Debug, thiserror::Error)]
pub enum OtpMemoryError {
    #[error("{place} does not exist: check the path. `muster station burn` creates the file")]
    Missing { place: String },
    #[error("{place} is already burned and cannot be burned again: connect a blank terminal")]
    NotBlank { place: String },
    #[error(
        "{place} is blank for {used} bytes, but other data follows: a terminal reads up to {size} bytes and refuses a record with other data after it. Choose another offset"
    )]
    RestNotBlank { place: String, used: usize, size: usize },
    #[error("{place} has {size} bytes, but {need} are needed: choose another offset or memory")]
    TooSmall { place: String, size: usize, need: usize },
    #[error(
        "{place} is written in words of 4 bytes, but offset {offset} or length {length} is not a multiple of 4"
    )]
    Misaligned { place: String, offset: usize, length: usize },
    #[error(
        "{place} is of type `{found}`, which can be rewritten: burn the seed profile into fuses instead, \
         and store its encrypted record there"
    )]
    Rewritable { place: String, found: String },
    #[error("{place} is not an nvmem device; available devices: {present}")]
    NoDevice { place: String, present: String },
    #[error(
        "could not burn the word at byte {at} of {path}: {source}. {burned} bytes before it are burned; \
         this driver may need a different word size"
    )]
    Word { path: PathBuf, at: usize, burned: usize, source: io::Error },
    #[error("could not {doing} {path}: {source}")]
    Io { doing: &'static str, path: PathBuf, source: io::Error },
}

/// Whether every byte of a slot is blank.
pub(crate) fn is_blank(slot: &[u8], blank: u8) -> bool {
    slot.iter().all(|&byte| byte == blank)
}
