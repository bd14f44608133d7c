//! Verifies a provisioned terminal with the same check that it runs at boot, and looks it up in the journal.

use super::Station;
use super::ledger::UnitState;
use super::step::{PlannedUnit, UnitNumber};
use super::terminal::{Terminal, TerminalError};
use events::identity::fingerprint::Fingerprint;
use events::identity::otp::{OtpError, OtpRecord};
use events::ids::{DeviceId, RecordDigest, StationId};
use events::vocabulary::shared::ComponentKind;

/// A terminal whose record verifies and decrypts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifiedUnit {
    pub unit: UnitNumber,
    pub device: DeviceId,
    pub record: RecordDigest,
    /// The station that provisioned it.
    pub station: StationId,
    /// The unit's state in this station's journal; `None` for a unit of another station of the lot.
    pub journal: Option<UnitState>,
    /// Whether its boot check will be `Full`.
    pub passes: bool,
    /// Optional components that have changed since provisioning.
    pub mismatched: Vec<ComponentKind>,
}

/// Why a terminal is not a valid unit.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    #[error(transparent)]
    Terminal(#[from] TerminalError),
    #[error("{place}: {why}")]
    Record { place: String, why: OtpError },
    #[error(
        "record {0} has this station's signature but is not in its journal: if the station was restored from a backup, run `muster station burn` on this terminal to recover its unit. Otherwise, the key was used elsewhere: stop, and report this to the factory"
    )]
    NotInJournal(RecordDigest),
}

impl Station {
    /// The unit that this station provisioned on a terminal with these components.
    #[must_use]
    pub fn unit_of(&self, fingerprint: &Fingerprint) -> Option<&PlannedUnit> {
        let unit = self.ledger().burned_on(&self.hardware_tag(fingerprint))?;
        self.ledger().units().get(&unit).map(|unit| &unit.planned)
    }

    /// Reads the terminal's memory, and decrypts the record with its components. It changes nothing.
    pub fn verify_unit(&self, terminal: &mut Terminal<'_>) -> Result<VerifiedUnit, VerifyError> {
        terminal.memory.otp().check_exists().map_err(TerminalError::from)?;
        let place = terminal.memory.otp().place();
        let refused = |why| VerifyError::Record { place: place.clone(), why };
        if terminal.memory.is_blank().map_err(TerminalError::from)? {
            return Err(refused(OtpError::Blank));
        }
        let contents = terminal.memory.read_back()?;
        let record = OtpRecord::parse(&contents.record).map_err(refused)?;
        let opened = self
            .firmware
            .open_record(&record, contents.fuses.as_ref(), terminal.fingerprint)
            .map_err(refused)?;
        let known = self.ledger().with_record(&record.digest()).map(|(number, unit)| (number, unit.state));
        if record.station() == self.id() && known.is_none() {
            return Err(VerifyError::NotInJournal(record.digest()));
        }
        Ok(VerifiedUnit {
            // A recovered unit has a new number in the journal and the cluster.
            unit: known.map_or(record.unit(), |(number, _)| number),
            device: opened.seed.device_key().public().device_id(),
            record: record.digest(),
            station: record.station(),
            journal: known.map(|(_, state)| state),
            passes: opened.comparison.passes,
            mismatched: opened.comparison.mismatched,
        })
    }
}
