//! Reconciles (settles) a unit: the contents of the OTP decide the unit's state.
//!
//! | OTP contents | State of the unit |
//! |---|---|
//! | the record, which decrypts on this terminal | provisioned (`Burned`) |
//! | blank | voided; the terminal can be provisioned as another unit |
//! | anything else | voided; the terminal is scrap |

use super::Station;
use super::burn::{BurnError, BurnedUnit};
use super::ledger::{Unit, UnitState};
use super::step::{PlannedUnit, Step, UnitNumber, VoidReason};
use super::terminal::{MemoryMatch, Terminal, TerminalError};
use events::identity::otp::OtpRecord;
use events::time::Timestamp;

impl Station {
    /// The unit that an earlier power cut or failure left unfinished. Only its terminal shows whether it was
    /// provisioned.
    #[must_use]
    pub fn unfinished(&self) -> Option<(UnitNumber, &Unit)> {
        self.ledger().unfinished()
    }

    /// Reconciles the unfinished unit, whose terminal must be connected. Returns `Some` if it is provisioned, and
    /// `None` if there is no such unit, or if it was voided because its terminal is still blank.
    pub fn settle_unfinished(
        &mut self,
        terminal: &mut Terminal<'_>,
        now: Timestamp,
    ) -> Result<Option<BurnedUnit>, BurnError> {
        let Some((number, unit)) = self.ledger().unfinished() else { return Ok(None) };
        let planned = unit.planned.clone();
        self.check_is_its_terminal(&planned, terminal)?;
        self.settle(number, terminal, now, true)
    }

    /// Voids the unfinished unit without its terminal, and returns its number. The terminal must be scrapped if it is
    /// found later.
    pub fn give_up(&mut self, now: Timestamp) -> Result<Option<UnitNumber>, BurnError> {
        let Some((unit, _)) = self.ledger().unfinished() else { return Ok(None) };
        self.journal.record(now, Step::Voided { unit, reason: VoidReason::GivenUp })?;
        Ok(Some(unit))
    }

    /// The terminal is recognized by its components, or by what was already burned.
    fn check_is_its_terminal(
        &self,
        planned: &PlannedUnit,
        terminal: &mut Terminal<'_>,
    ) -> Result<(), BurnError> {
        if self.hardware_tag(terminal.fingerprint) == planned.hardware {
            return Ok(());
        }
        match terminal.memory.compare(planned) {
            Ok(MemoryMatch::Expected) => Ok(()),
            Ok(MemoryMatch::Blank | MemoryMatch::Other) | Err(TerminalError::Profile { .. }) => {
                Err(BurnError::OtherTerminal { unit: planned.unit })
            }
            Err(unreadable) => Err(unreadable.into()),
        }
    }

    /// Reads the OTP back and writes the unit's final state to the journal.
    pub(super) fn settle(
        &mut self,
        number: UnitNumber,
        terminal: &mut Terminal<'_>,
        now: Timestamp,
        resumed: bool,
    ) -> Result<Option<BurnedUnit>, BurnError> {
        let Some((_, unit)) = self.ledger().unfinished() else { return Ok(None) };
        let (planned, state) = (unit.planned.clone(), unit.state);
        let void = |reason| Step::Voided { unit: number, reason };
        match terminal.memory.compare(&planned)? {
            MemoryMatch::Blank => {
                self.journal.record(now, void(VoidReason::Blank))?;
                Ok(None)
            }
            MemoryMatch::Other => {
                self.journal.record(now, void(VoidReason::Partial))?;
                Err(BurnError::Scrap { unit: number, reason: VoidReason::Partial })
            }
            MemoryMatch::Expected => {
                let opens = self.opens_on(&planned, terminal)?;
                let mut steps = until_read_back(number, state);
                steps.push(if opens { Step::Burned { unit: number } } else { void(VoidReason::Unsound) });
                self.journal.record_all(now, &steps)?;
                if !opens {
                    return Err(BurnError::Scrap { unit: number, reason: VoidReason::Unsound });
                }
                let (device, record) = (planned.device, planned.record);
                Ok(Some(BurnedUnit { unit: number, device, record, at: now, resumed, recovered: false }))
            }
        }
    }

    /// Whether the record verifies, decrypts as at boot, and contains the planned device.
    fn opens_on(&self, planned: &PlannedUnit, terminal: &mut Terminal<'_>) -> Result<bool, TerminalError> {
        let contents = terminal.memory.read_back()?;
        let opened = OtpRecord::parse(&contents.record).and_then(|record| {
            self.firmware.open_record(&record, contents.fuses.as_ref(), terminal.fingerprint)
        });
        Ok(opened.is_ok_and(|opened| {
            opened.comparison.passes && opened.seed.device_key().public().device_id() == planned.device
        }))
    }
}

/// The missing steps up to `ReadBack`, for a unit whose OTP has the right contents.
fn until_read_back(unit: UnitNumber, state: UnitState) -> Vec<Step> {
    match state {
        UnitState::Planned => vec![Step::Burning { unit }, Step::ReadBack { unit }],
        UnitState::Burning => vec![Step::ReadBack { unit }],
        UnitState::ReadBack | UnitState::Burned | UnitState::Voided(_) => vec![],
    }
}
