//! A manifest with verified signatures, and its contents after decryption with the import key.

use super::entry::open_entry;
use super::{EntryBody, Manifest, ManifestError, tamper_info};
use crate::identity::certificate::CertifiedStation;
use crate::identity::lot::{LotDeclaration, TamperKey};
use crate::keyring::engine::{P384Engine, PureEngine};
use crate::keyring::{Keyring, hpke_open};
use crate::reader::Reader;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A manifest with valid signatures.
#[derive(Clone, Debug)]
#[must_use]
pub struct VerifiedManifest {
    manifest: Manifest,
    station: CertifiedStation,
}

/// Everything that an import proposes: a lot, a station, and its units.
#[derive(Clone, Debug)]
pub struct OpenedManifest {
    pub declaration: LotDeclaration,
    pub station: CertifiedStation,
    pub tamper_key: TamperKey,
    pub entries: Vec<EntryBody>,
}

/// Decrypts a slice of a manifest's entries.
pub type OpenEntries<'a> = dyn Fn(&[Vec<u8>]) -> Result<Vec<EntryBody>, ManifestError> + Sync + 'a;

impl VerifiedManifest {
    pub(super) fn new(manifest: Manifest, station: CertifiedStation) -> Self {
        VerifiedManifest { manifest, station }
    }

    #[must_use]
    pub fn declaration(&self) -> &LotDeclaration {
        &self.manifest.declaration
    }

    #[must_use]
    pub fn station(&self) -> &CertifiedStation {
        &self.station
    }

    /// Decrypts all entries, or fails as a whole. Costs one P-384 operation per entry, about a millisecond.
    pub fn open(&self, keyring: &Keyring) -> Result<OpenedManifest, ManifestError> {
        self.open_with(&(Arc::new(PureEngine) as _), keyring, |sealed, open| open(sealed))
    }

    /// Like [`VerifiedManifest::open`], but uses the given P-384 engine. `open_all` must return all entries in order,
    /// and may use several threads.
    pub fn open_with(
        &self,
        engine: &Arc<dyn P384Engine>,
        keyring: &Keyring,
        open_all: impl FnOnce(&[Vec<u8>], &OpenEntries<'_>) -> Result<Vec<EntryBody>, ManifestError>,
    ) -> Result<OpenedManifest, ManifestError> {
        let (expected, got) = (keyring.cluster, self.manifest.cluster);
        if expected != got {
            return Err(ManifestError::OtherCluster { expected, got });
        }
        let tamper_key = self.open_tamper_key(keyring)?;
        let entries = open_all(&self.manifest.entries, &|sealed| self.open_entries(engine, keyring, sealed))?;
        let mut devices = BTreeSet::new();
        if let Some(twice) = entries.iter().map(EntryBody::device).find(|device| !devices.insert(*device)) {
            return Err(ManifestError::DeviceTwice(twice));
        }
        let (declaration, station) = (self.manifest.declaration.clone(), self.station.clone());
        Ok(OpenedManifest { declaration, station, tamper_key, entries })
    }

    fn open_entries(
        &self,
        engine: &Arc<dyn P384Engine>,
        keyring: &Keyring,
        sealed: &[Vec<u8>],
    ) -> Result<Vec<EntryBody>, ManifestError> {
        let (lot, station) = (self.station.lot(), self.station.station());
        let opened = sealed.iter().map(|sealed| {
            let body = open_entry(engine, keyring, lot, station, sealed)?;
            self.check(&body)?;
            Ok(body)
        });
        opened.collect()
    }

    fn check(&self, body: &EntryBody) -> Result<(), ManifestError> {
        let (unit, burned_at, until) = (body.unit, body.burned_at, self.station.until());
        if burned_at > until {
            return Err(ManifestError::Late { unit, burned_at, until });
        }
        let shown = |kind| body.components.iter().any(|component| component.kind == kind);
        if self.manifest.declaration.policy().slots().all(shown) {
            Ok(())
        } else {
            Err(ManifestError::Components { unit })
        }
    }

    fn open_tamper_key(&self, keyring: &Keyring) -> Result<TamperKey, ManifestError> {
        let mut reader = Reader::new(&self.manifest.sealed_tamper_key);
        let id = reader.u32().map_err(|_| ManifestError::TamperKey)?;
        let key = keyring.import_key(id).ok_or(ManifestError::ImportKey(id))?;
        let lot = self.station.lot();
        let plain = hpke_open(key, &tamper_info(keyring.cluster), lot.as_bytes(), reader.rest())
            .map_err(|_| ManifestError::TamperKey)?;
        let tamper_key = TamperKey::try_from(&plain[..]).map_err(|_| ManifestError::TamperKey)?;
        if self.manifest.declaration.names_tamper_key(&tamper_key) {
            Ok(tamper_key)
        } else {
            Err(ManifestError::TamperKey)
        }
    }
}
