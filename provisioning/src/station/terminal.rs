//! The connected terminal: its components and the memory for its record.

use super::step::{PlannedUnit, Tag};
use crate::files::FileError;
use crate::otp::{OtpMemory, OtpMemoryError, is_blank};
use events::identity::fingerprint::Fingerprint;
use events::identity::otp::{FuseSecret, OtpProfile, OtpRecord, RECORD_BYTES, SLOT_BYTES, record_digest};
use sha2::{Digest, Sha384};
use std::path::Path;
use zeroize::Zeroizing;

/// The terminal that a station provisions.
pub struct Terminal<'a> {
    /// Its hardware components, with the values that the terminal itself will read.
    pub fingerprint: &'a Fingerprint,
    pub memory: Memory<'a>,
}

/// The memory for the record, by profile.
pub enum Memory<'a> {
    /// The whole record in OTP: a slot of at least 240 bytes.
    Full(&'a mut dyn OtpMemory),
    /// A 32-byte secret in fuses, the encrypted record in a file of ordinary storage.
    Seed { fuses: &'a mut dyn OtpMemory, record: &'a Path },
}

/// The result of comparing a terminal's memory with the planned contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MemoryMatch {
    Blank,
    Expected,
    Other,
}

/// The planned contents: the record and, in the `seed` profile, the secret that decrypts it.
pub(super) struct PlannedContents {
    pub(super) record: Zeroizing<Vec<u8>>,
    pub(super) fuses: Option<FuseSecret>,
}

/// Why a terminal's memory cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum TerminalError {
    #[error(transparent)]
    Memory(#[from] OtpMemoryError),
    #[error("the encrypted record: {0}")]
    Record(#[from] FileError),
    #[error("the unfinished unit has the profile `{expected}`: connect its terminal with that profile")]
    Profile { expected: &'static str },
}

impl Memory<'_> {
    pub(super) fn profile(&self) -> OtpProfile {
        match self {
            Memory::Full(_) => OtpProfile::Full,
            Memory::Seed { .. } => OtpProfile::Seed,
        }
    }

    pub(super) fn otp(&mut self) -> &mut dyn OtpMemory {
        match self {
            Memory::Full(otp) => *otp,
            Memory::Seed { fuses, .. } => *fuses,
        }
    }

    /// The number of bytes to burn.
    fn need(&self) -> usize {
        match self.profile() {
            OtpProfile::Full => RECORD_BYTES,
            OtpProfile::Seed => FuseSecret::BYTES,
        }
    }

    /// Refuses a slot that is too small, before a unit is planned.
    pub(super) fn check_size(&mut self) -> Result<(), OtpMemoryError> {
        let need = self.need();
        let (place, size) = (self.otp().place(), self.otp().size());
        if size < need { Err(OtpMemoryError::TooSmall { place, size, need }) } else { Ok(()) }
    }

    pub(super) fn is_blank(&mut self) -> Result<bool, OtpMemoryError> {
        let blank = self.otp().blank();
        Ok(is_blank(&Zeroizing::new(self.otp().read()?), blank))
    }

    /// The error if the slot has enough blank space but other data after it.
    pub(super) fn rest_in_use(&mut self) -> Result<Option<OtpMemoryError>, OtpMemoryError> {
        let (used, blank) = (self.need(), self.otp().blank());
        let slot = Zeroizing::new(self.otp().read()?);
        let (room, rest) = slot.split_at(used.min(slot.len()));
        if !is_blank(room, blank) || is_blank(rest, blank) {
            return Ok(None);
        }
        Ok(Some(OtpMemoryError::RestNotBlank { place: self.otp().place(), used, size: slot.len() }))
    }

    /// Performs all rewritable writes first, so that the burn is the last step and the only irreversible one.
    pub(super) fn prepare(&mut self, contents: &PlannedContents) -> Result<(), FileError> {
        match self {
            Memory::Full(_) => Ok(()),
            Memory::Seed { fuses, record } => fuses.host().store_record(record, &contents.record),
        }
    }

    /// The one step that cannot be undone.
    pub(super) fn burn(&mut self, contents: &PlannedContents) -> Result<(), OtpMemoryError> {
        self.otp().burn(contents.burned())
    }

    /// Reads everything back and compares it with the planned contents.
    pub(super) fn compare(&mut self, unit: &PlannedUnit) -> Result<MemoryMatch, TerminalError> {
        match (self.profile(), unit.fuses) {
            (OtpProfile::Full, Some(_)) => return Err(TerminalError::Profile { expected: "seed" }),
            (OtpProfile::Seed, None) => return Err(TerminalError::Profile { expected: "full" }),
            (OtpProfile::Full, None) | (OtpProfile::Seed, Some(_)) => {}
        }
        let blank = self.otp().blank();
        let slot = Zeroizing::new(self.otp().read()?);
        if is_blank(&slot, blank) {
            return Ok(MemoryMatch::Blank);
        }
        let used = unit.fuses.map_or(RECORD_BYTES, |_| FuseSecret::BYTES).min(slot.len());
        let (burned, rest) = slot.split_at(used);
        let as_burned = match unit.fuses {
            None => record_digest(burned) == unit.record,
            Some(secret) => fuse_tag(burned) == secret,
        };
        if !as_burned || !is_blank(rest, blank) {
            return Ok(MemoryMatch::Other);
        }
        // The stored record matters only if the fuses are right.
        let stored = self.stored_record()?.is_none_or(|record| record_digest(&record) == unit.record);
        Ok(if stored { MemoryMatch::Expected } else { MemoryMatch::Other })
    }

    /// The record, and the fuse secret that it needs in the `seed` profile.
    pub(super) fn read_back(&mut self) -> Result<PlannedContents, TerminalError> {
        let mut slot = Zeroizing::new(self.otp().read()?);
        match self.stored_record()? {
            Some(record) => {
                let fuses = slot.first_chunk().map(|secret| FuseSecret::from_bytes(*secret));
                Ok(PlannedContents { record, fuses })
            }
            // Reads the slot as the terminal's agent does, with the bytes after the record.
            None => {
                slot.truncate(SLOT_BYTES);
                Ok(PlannedContents { record: slot, fuses: None })
            }
        }
    }

    /// The record in ordinary storage, for the `seed` profile. It is encrypted, so others may read it.
    fn stored_record(&self) -> Result<Option<Zeroizing<Vec<u8>>>, FileError> {
        match self {
            Memory::Full(_) => Ok(None),
            Memory::Seed { fuses, record } => fuses.host().stored_record(record).map(Some),
        }
    }
}

impl PlannedContents {
    pub(super) fn new(record: &OtpRecord, fuses: Option<FuseSecret>) -> Self {
        PlannedContents { record: Zeroizing::new(record.as_bytes().to_vec()), fuses }
    }

    /// The bytes for the OTP.
    fn burned(&self) -> &[u8] {
        self.fuses.as_ref().map_or(&self.record, |secret| secret.as_bytes())
    }

    pub(super) fn fuse_tag(&self) -> Option<Tag> {
        self.fuses.as_ref().map(|secret| fuse_tag(secret.as_bytes()))
    }
}

/// A digest of a fuse secret, for the journal. The secret is random, so nobody can derive it from the digest.
fn fuse_tag(secret: &[u8]) -> Tag {
    let digest = Sha384::new().chain_update(b"muster v1 fuse secret").chain_update(secret).finalize();
    Tag(std::array::from_fn(|i| digest[i]))
}
