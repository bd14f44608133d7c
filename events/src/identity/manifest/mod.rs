//! The manifest, which carries a station's provisioned units to the cluster (protocol.md rule 22).
//!
//! ```text
//! version u8 = 1 or 2 ‖ cluster 16                                                        little endian
//! ‖ length u16 ‖ lot declaration ‖ station certificate 210
//! ‖ length u16 ‖ import key id u32 ‖ encapsulated key 97 ‖ tamper key, encrypted 48
//! ‖ count u32 ‖ count × (length u16 ‖ encrypted entry)                                    see entry.rs
//! ‖ ECDSA P-384 signature 96 of the station, over "muster v1 manifest" ‖ all before it
//! ```
//!
//! To import one: [`Manifest::parse`] → [`Manifest::verify`] (signatures and certificates) →
//! [`VerifiedManifest::open`]. The cluster checks whether the station was revoked, and how much of its quota earlier
//! manifests used.

mod entry;
mod opened;
#[cfg(test)]
mod tests;

pub use entry::{EntryBody, seal_entry};
pub use opened::{OpenEntries, OpenedManifest, VerifiedManifest};

use super::certificate::{CERTIFICATE_BYTES, CertificateError, StationCertificate};
use super::key::{PublicKey, Signature, StationKey};
use super::lot::{DeclarationError, LotDeclaration, LotFirmware};
use crate::ids::{ClusterId, DeviceId, LotId, StationId};
use crate::keyring::{HpkePublicKey, hpke_seal};
use crate::limits::MANIFEST_ENTRIES_MAX;
use crate::reader::{LengthError, Reader};
use crate::time::Timestamp;
use rand_core::CryptoRng;

const VERSION: u8 = 1;
/// Used only if a unit has a hardware key. Older clusters can then import all other manifests, and reject these with a
/// clear error.
const VERSION_WITH_KEYS: u8 = 2;
const LABEL: &[u8] = b"muster v1 manifest";
const TAMPER_INFO: &[u8] = b"muster v1 manifest tamper key";

/// A well-formed manifest; nothing in it is verified yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Manifest {
    cluster: ClusterId,
    declaration: LotDeclaration,
    certificate: StationCertificate,
    sealed_tamper_key: Vec<u8>,
    entries: Vec<Vec<u8>>,
    signature: Signature,
}

/// The inputs to [`Manifest::export`].
#[derive(Debug)]
pub struct ExportParams<'a> {
    pub cluster: ClusterId,
    pub import_key: &'a HpkePublicKey,
    /// Must contain the certificate of the exporting station.
    pub firmware: &'a LotFirmware,
    pub station_key: &'a StationKey,
    /// The results of [`seal_entry`], one per provisioned unit.
    pub entries: Vec<Vec<u8>>,
}

/// An error from exporting or importing a manifest.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ManifestError {
    #[error("the manifest is malformed: {0}")]
    Malformed(&'static str),
    #[error("a manifest of version {0} is not supported by this version of muster")]
    Version(u8),
    #[error("a manifest has at most {MANIFEST_ENTRIES_MAX} entries, got {0}: export in parts")]
    TooMany(usize),
    #[error(transparent)]
    Declaration(#[from] DeclarationError),
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    #[error("the lot has no certificate for station {0}: ask the factory for one")]
    NotCertified(StationId),
    #[error("the station is certified for {certified}, but the manifest is for {declared}")]
    OtherLot { certified: LotId, declared: LotId },
    #[error("the station's signature on the manifest is invalid")]
    Signature,
    #[error("{got} entries exceed the quota of {quota} units for station {station}")]
    Quota { station: StationId, quota: u32, got: usize },
    #[error("unit {0} is in the manifest twice")]
    UnitTwice(u32),
    #[error("{0} is in the manifest twice")]
    DeviceTwice(DeviceId),
    #[error("the manifest is for cluster {got}, but this cluster is {expected}")]
    OtherCluster { expected: ClusterId, got: ClusterId },
    #[error("the manifest is encrypted for import key {0}, which is not in this keyring")]
    ImportKey(u32),
    #[error("the tamper key cannot be decrypted, or is not the one that the factory declared")]
    TamperKey,
    #[error("the entry of unit {unit} cannot be decrypted, or is malformed")]
    Entry { unit: u32 },
    #[error("unit {unit} lacks a component that the lot's policy names")]
    Components { unit: u32 },
    #[error("unit {unit} was provisioned at {burned_at}, after the station certificate expired at {until}")]
    Late { unit: u32, burned_at: Timestamp, until: Timestamp },
    #[error("cannot encrypt for the import key: the key is invalid")]
    Seal,
}

impl Manifest {
    /// Collects encrypted entries and signs them with the station's key.
    pub fn export(rng: &mut impl CryptoRng, params: ExportParams<'_>) -> Result<Self, ManifestError> {
        let ExportParams { cluster, import_key, firmware, station_key, entries } = params;
        let station = station_key.public().station_id();
        let certified = firmware.station(station).ok_or(ManifestError::NotCertified(station))?;
        check_count(entries.len())?;
        let mut manifest = Manifest {
            cluster,
            declaration: firmware.declaration.clone(),
            certificate: certified.certificate().clone(),
            sealed_tamper_key: seal_tamper_key(rng, cluster, import_key, firmware)?,
            entries,
            signature: Signature::from_bytes([0; Signature::BYTES]),
        };
        manifest.signature = station_key.sign(&manifest.signed_message());
        Ok(manifest)
    }

    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = self.body();
        bytes.extend_from_slice(self.signature.as_bytes());
        bytes
    }

    pub fn parse(bytes: &[u8]) -> Result<Self, ManifestError> {
        let signed = bytes.split_last_chunk::<{ Signature::BYTES }>();
        let (body, signature) = signed.ok_or(ManifestError::Malformed("it is too short"))?;
        let mut reader = Reader::new(body);
        let [version] = reader.array().map_err(malformed("it is empty"))?;
        if ![VERSION, VERSION_WITH_KEYS].contains(&version) {
            return Err(ManifestError::Version(version));
        }
        let cluster = reader.array().map_err(malformed("cluster"))?;
        let declaration = reader.counted_u16().map_err(malformed("lot declaration"))?;
        let certificate = reader.slice(CERTIFICATE_BYTES).map_err(malformed("station certificate"))?;
        let sealed_tamper_key = reader.counted_u16().map_err(malformed("tamper key"))?.to_vec();
        let entries = parse_entries(&mut reader)?;
        reader.end().map_err(malformed("bytes after the last entry"))?;
        if version != version_of(&entries) {
            return Err(ManifestError::Malformed("its version does not match its entries"));
        }
        Ok(Manifest {
            cluster: ClusterId::from_bytes(cluster),
            declaration: LotDeclaration::parse(declaration)?,
            certificate: StationCertificate::parse(certificate)?,
            sealed_tamper_key,
            entries,
            signature: Signature::from_bytes(*signature),
        })
    }

    /// Checks the signatures of factory and station, and that no unit is repeated or above the quota.
    pub fn verify(self, factory: &PublicKey) -> Result<VerifiedManifest, ManifestError> {
        self.declaration.verify(factory)?;
        let station = self.certificate.clone().verify(factory)?;
        let (certified, declared) = (station.lot(), self.declaration.lot());
        if certified != declared {
            return Err(ManifestError::OtherLot { certified, declared });
        }
        let signed = station.public_key().verify(&self.signed_message(), &self.signature);
        signed.map_err(|_| ManifestError::Signature)?;
        if self.entries.len() > station.quota() as usize {
            let (station, quota) = (station.station(), station.quota());
            return Err(ManifestError::Quota { station, quota, got: self.entries.len() });
        }
        self.check_units()?;
        Ok(VerifiedManifest::new(self, station))
    }

    fn check_units(&self) -> Result<(), ManifestError> {
        let mut units: Vec<u32> = self.entries.iter().filter_map(|entry| entry::unit_of(entry)).collect();
        units.sort_unstable();
        match units.windows(2).find(|pair| pair[0] == pair[1]) {
            Some(twice) => Err(ManifestError::UnitTwice(twice[0])),
            None => Ok(()),
        }
    }

    /// The cluster that the manifest names.
    #[must_use]
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    #[must_use]
    pub fn lot(&self) -> LotId {
        self.declaration.lot()
    }

    #[must_use]
    pub fn station(&self) -> StationId {
        self.certificate.station()
    }

    #[must_use]
    pub fn units(&self) -> usize {
        self.entries.len()
    }

    /// The oldest import key to which a part of the manifest is encrypted.
    #[must_use]
    pub fn oldest_import_key(&self) -> Option<u32> {
        let after_units = self.entries.iter().filter_map(|entry| entry.get(size_of::<u32>()..));
        after_units
            .chain([&self.sealed_tamper_key[..]])
            .filter_map(|sealed| Reader::new(sealed).u32().ok())
            .min()
    }

    fn body(&self) -> Vec<u8> {
        let mut body = vec![version_of(&self.entries)];
        body.extend_from_slice(self.cluster.as_bytes());
        push_counted(&mut body, &self.declaration.encode());
        body.extend_from_slice(&self.certificate.encode());
        push_counted(&mut body, &self.sealed_tamper_key);
        // At most `MANIFEST_ENTRIES_MAX`.
        body.extend_from_slice(&(self.entries.len() as u32).to_le_bytes());
        for entry in &self.entries {
            push_counted(&mut body, entry);
        }
        body
    }

    fn signed_message(&self) -> Vec<u8> {
        [LABEL, &self.body()].concat()
    }
}

fn version_of(entries: &[Vec<u8>]) -> u8 {
    if entries.iter().any(|sealed| entry::has_hardware_key(sealed)) { VERSION_WITH_KEYS } else { VERSION }
}

fn parse_entries(reader: &mut Reader<'_>) -> Result<Vec<Vec<u8>>, ManifestError> {
    let count = reader.u32().map_err(malformed("count"))? as usize;
    check_count(count)?;
    let mut entries = Vec::new();
    for _ in 0..count {
        let entry = reader.counted_u16().map_err(malformed("entry"))?;
        if entry::unit_of(entry).is_none() || entry.len() > entry::SEALED_BYTES_MAX {
            return Err(ManifestError::Malformed("entry"));
        }
        entries.push(entry.to_vec());
    }
    Ok(entries)
}

fn malformed(part: &'static str) -> impl Fn(LengthError) -> ManifestError {
    move |_| ManifestError::Malformed(part)
}

fn check_count(count: usize) -> Result<(), ManifestError> {
    if count > MANIFEST_ENTRIES_MAX { Err(ManifestError::TooMany(count)) } else { Ok(()) }
}

fn seal_tamper_key(
    rng: &mut impl CryptoRng,
    cluster: ClusterId,
    import_key: &HpkePublicKey,
    firmware: &LotFirmware,
) -> Result<Vec<u8>, ManifestError> {
    let key = firmware.lot_secret.tamper_key(firmware.lot);
    let info = tamper_info(cluster);
    let sealed = hpke_seal(rng, import_key, &info, firmware.lot.as_bytes(), key.as_bytes());
    let sealed = sealed.map_err(|_| ManifestError::Seal)?;
    Ok([&import_key.id.to_le_bytes()[..], &sealed].concat())
}

fn tamper_info(cluster: ClusterId) -> Vec<u8> {
    [TAMPER_INFO, cluster.as_bytes()].concat()
}

/// Length u16 ‖ bytes. Nothing in a manifest is longer than a few hundred bytes.
fn push_counted(body: &mut Vec<u8>, part: &[u8]) {
    body.extend_from_slice(&(part.len() as u16).to_le_bytes());
    body.extend_from_slice(part);
}
