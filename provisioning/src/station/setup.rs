//! Sets a station up.
//!
//! ```text
//!   at the station      create ──▶ station.key, station.pub      the key never leaves the station
//!   at the factory      Lot::certify(station.pub) ──▶ lot.firmware.json
//!   at the station      equip(lot.firmware.json, cluster.public.json)
//! ```
//!
//! Raising the quota or extending the end date needs only a new certificate ([`renew`]). The lot's secret does not have
//! to be transferred again.

use super::open::{OpenError, load_key};
use crate::armor::{self, ArmorError, Kind};
use crate::ceremony::{CLUSTER_PUBLIC_FILE, CeremonyError, cluster_public_text, load_cluster_public};
use crate::files::{self, FileError};
use crate::lot::{FIRMWARE_FILE, LotError, load_firmware};
use events::identity::certificate::StationCertificate;
use events::identity::key::{PublicKey, SigningKey};
use events::identity::lot::{FirmwareError, LotFirmware};
use events::ids::{ClusterId, LotId, StationId};
use events::keyring::ClusterPublic;
use rand_core::CryptoRng;
use std::path::Path;

pub const KEY_FILE: &str = "station.key";
pub const PUBLIC_FILE: &str = "station.pub";
pub const JOURNAL_FILE: &str = "journal";

/// An error from setting up a station.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Lot(#[from] LotError),
    #[error(transparent)]
    Cluster(#[from] CeremonyError),
    #[error(transparent)]
    Certificate(#[from] FirmwareError),
    #[error(
        "this firmware file of {lot} has no certificate for {station}: have the factory certify \
         `{PUBLIC_FILE}`, and then use the lot's updated `lot.firmware.json`"
    )]
    NotCertified { station: StationId, lot: LotId },
    #[error("this station belongs to {expected}, not to {got}: set up a separate directory for each lot")]
    OtherLot { expected: LotId, got: LotId },
    #[error(
        "this station encrypts for {expected}, not for {got}: set up a separate directory for each cluster"
    )]
    OtherCluster { expected: ClusterId, got: ClusterId },
    #[error("the certificate belongs to {got}, but this station is {expected}")]
    OtherStation { expected: StationId, got: StationId },
}

/// Makes the station's key in a new directory. The returned public key is also in `station.pub`, which the factory
/// certifies.
pub fn create(folder: &Path, rng: &mut impl CryptoRng) -> Result<PublicKey, SetupError> {
    files::secret_folder(folder)?;
    let key = SigningKey::generate(rng);
    let public = key.public();
    let note =
        format!("{} signs OTP records and manifests. Secret: keep this file mode 0600.", public.station_id());
    let text = armor::signing_key_text(Kind::StationKey, &note, &key);
    files::create_secret(&folder.join(KEY_FILE), text.as_bytes())?;
    files::create_public(&folder.join(PUBLIC_FILE), public_text(&public).as_bytes())?;
    Ok(public)
}

/// Text of `station.pub`.
#[must_use]
pub fn public_text(key: &PublicKey) -> String {
    let note = format!("{}: for the factory to certify. Public.", key.station_id());
    armor::public_key_text(Kind::StationPublicKey, &note, key)
}

pub fn load_public(path: &Path) -> Result<PublicKey, SetupError> {
    let read = armor::public_key(Kind::StationPublicKey, path, &files::read_public(path)?);
    Ok(read.map_err(|e: ArmorError| OpenError::from(e))?)
}

/// Configures the station's lot and cluster. It may be repeated with the same lot and cluster.
pub fn equip(folder: &Path, firmware: &LotFirmware, cluster: &ClusterPublic) -> Result<(), SetupError> {
    let station = load_key(folder)?.public().station_id();
    if firmware.station(station).is_none() {
        return Err(SetupError::NotCertified { station, lot: firmware.lot });
    }
    let (firmware_path, cluster_path) = (folder.join(FIRMWARE_FILE), folder.join(CLUSTER_PUBLIC_FILE));
    if firmware_path.exists() {
        let (expected, got) = (load_firmware(&firmware_path)?.lot, firmware.lot);
        if expected != got {
            return Err(SetupError::OtherLot { expected, got });
        }
    }
    if cluster_path.exists() {
        let (expected, got) = (load_cluster_public(&cluster_path)?.cluster, cluster.cluster);
        if expected != got {
            return Err(SetupError::OtherCluster { expected, got });
        }
    }
    files::replace_secret(&firmware_path, firmware.to_json().as_bytes())?;
    Ok(files::replace_public(&cluster_path, cluster_public_text(cluster).as_bytes())?)
}

/// Installs a newer certificate of this station.
pub fn renew(folder: &Path, certificate: StationCertificate) -> Result<(), SetupError> {
    let (expected, got) = (load_key(folder)?.public().station_id(), certificate.station());
    if expected != got {
        return Err(SetupError::OtherStation { expected, got });
    }
    let path = folder.join(FIRMWARE_FILE);
    let mut firmware = load_firmware(&path)?;
    firmware.add_station(certificate)?;
    Ok(files::replace_secret(&path, firmware.to_json().as_bytes())?)
}
