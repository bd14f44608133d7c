//! Exports provisioned units in signed, numbered manifests (protocol.md rule 22).
//!
//! The journal records a manifest's units before the file is written, so a lost manifest can be exported again with the
//! same units and number. Importing a manifest is idempotent.

use super::Station;
use super::journal::JournalError;
use super::step::{ManifestNumber, Step, UnitNumber};
use crate::files::{self, FileError};
use crate::manifest;
use events::identity::manifest::{ExportParams, Manifest, ManifestError};
use events::limits::MANIFEST_ENTRIES_MAX;
use events::time::Timestamp;
use rand_core::CryptoRng;
use std::path::Path;

/// A manifest and its units.
#[derive(Clone, Debug)]
pub struct ExportedUnits {
    pub number: ManifestNumber,
    pub units: Vec<UnitNumber>,
    /// When the units were first exported.
    pub at: Timestamp,
    pub manifest: Manifest,
    /// The number of provisioned units that did not fit, and need another export.
    pub left: usize,
}

/// An error from exporting a manifest.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    #[error("no units have been provisioned yet: run `muster station burn` first")]
    NothingBurned,
    #[error("this station has manifests 1 to {last}; there is no manifest {number}")]
    NoSuchManifest { number: ManifestNumber, last: ManifestNumber },
    #[error("nothing was exported: {0}")]
    Unwritable(FileError),
    #[error(
        "manifest {number} is in the journal, but its file was not written: {source}. Correct this, then run `muster station export --manifest {number}`"
    )]
    Lost { number: ManifestNumber, source: FileError },
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    #[error(transparent)]
    Journal(#[from] JournalError),
}

impl Station {
    /// Exports the provisioned units that are not in a manifest yet. If there are none, exports the last manifest
    /// again.
    pub fn export(&mut self, rng: &mut impl CryptoRng, now: Timestamp) -> Result<ExportedUnits, ExportError> {
        let mut units = self.ledger().unexported();
        if units.is_empty() {
            let last = self.ledger().next_manifest() - 1;
            return if last == 0 { Err(ExportError::NothingBurned) } else { self.export_again(last, rng) };
        }
        units.truncate(MANIFEST_ENTRIES_MAX);
        let number = self.ledger().next_manifest();
        self.journal.record(now, Step::Exported { manifest: number, units })?;
        self.export_again(number, rng)
    }

    /// Exports the next or an earlier manifest to a new file. It checks that the file can be written before it
    /// changes the journal. If writing fails all the same, the error says how to export the units again.
    pub fn export_into(
        &mut self,
        out: &Path,
        again: Option<ManifestNumber>,
        rng: &mut impl CryptoRng,
        now: Timestamp,
    ) -> Result<ExportedUnits, ExportError> {
        files::check_new_public(out).map_err(ExportError::Unwritable)?;
        let exported = match again {
            Some(number) => self.export_again(number, rng)?,
            None => self.export(rng, now)?,
        };
        let (number, text) = (exported.number, manifest::text(exported.number, &exported.manifest));
        files::create_public(out, text.as_bytes()).map_err(|source| ExportError::Lost { number, source })?;
        Ok(exported)
    }

    /// Makes an earlier manifest again.
    pub fn export_again(
        &mut self,
        number: ManifestNumber,
        rng: &mut impl CryptoRng,
    ) -> Result<ExportedUnits, ExportError> {
        let ledger = self.journal.ledger_with_entries()?;
        let last = ledger.next_manifest() - 1;
        let known = ledger.manifests().get(&number).ok_or(ExportError::NoSuchManifest { number, last })?;
        let units = ledger.units();
        let entries = known.units.iter().filter_map(|unit| units.get(unit));
        let manifest = Manifest::export(
            rng,
            ExportParams {
                cluster: self.cluster.cluster,
                import_key: &self.cluster.import_key,
                firmware: &self.firmware,
                station_key: &self.key,
                entries: entries.map(|unit| unit.planned.entry.0.clone()).collect(),
            },
        )?;
        let left = ledger.unexported().len();
        Ok(ExportedUnits { number, units: known.units.clone(), at: known.at, manifest, left })
    }
}
