//! Opens a station's directory, after checking each file against the others.

use super::journal::{Journal, JournalError};
use super::medium::{FileMedium, Medium};
use super::setup::{JOURNAL_FILE, KEY_FILE};
use super::step::Step;
use super::{Station, hmac_sha384};
use crate::armor::{self, ArmorError, Kind};
use crate::ceremony::{CLUSTER_PUBLIC_FILE, CeremonyError, load_cluster_public};
use crate::files::{self, FileError};
use crate::lot::{FIRMWARE_FILE, LotError, load_firmware};
use events::identity::key::StationKey;
use events::identity::lot::LotFirmware;
use events::ids::{LotId, StationId};
use events::keyring::ClusterPublic;
use events::time::Timestamp;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// The parts of a station, without its journal.
#[derive(Debug)]
pub struct StationParts {
    pub key: StationKey,
    /// Must contain the certificate of the key.
    pub firmware: LotFirmware,
    pub cluster: ClusterPublic,
}

/// An error from opening a station.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Armor(#[from] ArmorError),
    #[error(transparent)]
    Firmware(#[from] LotError),
    #[error(transparent)]
    Cluster(#[from] CeremonyError),
    #[error(
        "{lot} has no certificate for {station}: this is another station's key, or the factory has not \
         certified it yet"
    )]
    NotCertified { station: StationId, lot: LotId },
    #[error(
        "the journal belongs to {got} and {got_lot}, but the key belongs to {expected} and \
         {expected_lot}: restore the correct files"
    )]
    OtherJournal { expected: StationId, expected_lot: LotId, got: StationId, got_lot: LotId },
    #[error("{path} is in use by another process")]
    Busy { path: PathBuf },
    #[error(transparent)]
    Journal(#[from] JournalError),
}

impl Station {
    /// Opens a directory that [`super::setup`] made. `now` is the time of the journal's first line.
    pub fn open(folder: &Path, now: Timestamp) -> Result<Self, OpenError> {
        files::secret_folder(folder)?;
        let parts = StationParts {
            key: load_key(folder)?,
            firmware: load_firmware(&folder.join(FIRMWARE_FILE))?,
            cluster: load_cluster_public(&folder.join(CLUSTER_PUBLIC_FILE))?,
        };
        let path = folder.join(JOURNAL_FILE);
        let medium = FileMedium::open(&path)?.ok_or(OpenError::Busy { path })?;
        Station::assemble(parts, Box::new(medium), now)
    }

    /// Makes a station from its parts and any medium.
    pub fn assemble(parts: StationParts, medium: Box<dyn Medium>, now: Timestamp) -> Result<Self, OpenError> {
        let StationParts { key, firmware, cluster } = parts;
        let (station, lot) = (key.public().station_id(), firmware.lot);
        let certified = firmware
            .station(station)
            .filter(|certified| *certified.public_key() == key.public())
            .ok_or(OpenError::NotCertified { station, lot })?
            .clone();
        let mut journal = Journal::open(medium)?;
        match journal.ledger().owner() {
            None => journal.record(now, Step::Opened { station, lot })?,
            Some(owner) if owner == (station, lot) => {}
            Some((got, got_lot)) => {
                let (expected, expected_lot) = (station, lot);
                return Err(OpenError::OtherJournal { expected, expected_lot, got, got_lot });
            }
        }
        let hardware_key =
            Zeroizing::new(hmac_sha384(&key.to_bytes()[..], b"muster v1 station hardware tag"));
        Ok(Station { key, certified, firmware, cluster, hardware_key, journal })
    }
}

pub(super) fn load_key(folder: &Path) -> Result<StationKey, OpenError> {
    let path = folder.join(KEY_FILE);
    files::load_secret(&path, |text| Ok(armor::signing_key(Kind::StationKey, &path, text)?))
}
