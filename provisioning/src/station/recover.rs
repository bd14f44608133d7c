//! Recovers a unit that was provisioned after the backup from which the station was restored.
//!
//! The journal has lost the unit's manifest entry, but the terminal's record contains everything that is needed to
//! create it again. The unit gets the journal's next number, because its original number may be in use by now. If the
//! cluster already has the device, it reports a duplicate.

use super::Station;
use super::burn::{BurnError, BurnedUnit};
use super::step::Step;
use super::terminal::{MemoryMatch, Terminal};
use events::identity::hardware_key::HardwareKey;
use events::identity::manifest::EntryBody;
use events::identity::otp::OtpRecord;
use events::time::Timestamp;
use rand_core::CryptoRng;

impl Station {
    /// Adds the terminal's unit to the journal, without writing to the terminal. Returns `None` unless its record has
    /// this station's signature, is not in the journal, and matches every component.
    pub(super) fn recover(
        &mut self,
        terminal: &mut Terminal<'_>,
        hardware_key: Option<HardwareKey>,
        rng: &mut impl CryptoRng,
        now: Timestamp,
    ) -> Result<Option<BurnedUnit>, BurnError> {
        let Ok(contents) = terminal.memory.read_back() else { return Ok(None) };
        let Ok(record) = OtpRecord::parse(&contents.record) else { return Ok(None) };
        if record.station() != self.id() || self.ledger().with_record(&record.digest()).is_some() {
            return Ok(None);
        }
        // The entry must have the same components as the record.
        let opened = self.firmware.open_record(&record, contents.fuses.as_ref(), terminal.fingerprint);
        let Some(opened) = opened.ok().filter(|opened| opened.comparison.mismatched.is_empty()) else {
            return Ok(None);
        };
        self.check_new_hardware(terminal)?;
        let unit = self.ledger().next_unit();
        let body = EntryBody::new(&opened.seed, terminal.fingerprint, &record, now);
        let planned =
            self.planned_unit(&EntryBody { unit, hardware_key, ..body }, &contents, terminal, rng)?;
        if terminal.memory.compare(&planned)? != MemoryMatch::Expected {
            return Ok(None);
        }
        self.journal.record(now, Step::Planned(planned))?;
        let settled = self.settle(unit, terminal, now, false)?;
        Ok(settled.map(|unit| BurnedUnit { recovered: true, ..unit }))
    }
}
