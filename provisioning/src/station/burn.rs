//! Provisions one unit.
//!
//! ```text
//!   allowed? ─▶ seed, record, encrypted entry in memory
//!            ─▶ journal: planned, burning     the entry is stored; from here on the OTP may contain anything
//!            ─▶ write the OTP, delete the seed
//!            ─▶ reconcile (settle.rs): read back ─▶ burned, or voided
//! ```
//!
//! The manifest entry is on disk before the fuses are written, so no provisioned unit can be lost. The journal has a
//! digest of the record, so after a power cut at any moment the station can read the OTP to find out what happened.

use super::Station;
use super::journal::JournalError;
use super::ledger::UnitState;
use super::step::{Bytes, PlannedUnit, Step, UnitNumber, VoidReason};
use super::terminal::{PlannedContents, Terminal, TerminalError};
use crate::files::FileError;
use crate::otp::OtpMemoryError;
use events::identity::hardware_key::HardwareKey;
use events::identity::key::DeviceSeed;
use events::identity::manifest::{EntryBody, ManifestError, seal_entry};
use events::identity::otp::{FuseSecret, OtpProfile, OtpRecord, SealError, SealParams};
use events::ids::{DeviceId, RecordDigest};
use events::time::Timestamp;
use rand_core::CryptoRng;

/// The total number of attempts if the OTP stays blank. Each attempt has a new unit number, salt and seed.
const ATTEMPTS_MAX: u32 = 3;

/// The kinds of memory that the station's operator has agreed to write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BurnConsent {
    /// Only memory that can be changed again.
    DevelopmentOnly,
    /// Also real fuses (`--burn-permanently`).
    Permanently,
}

/// A successfully provisioned unit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BurnedUnit {
    pub unit: UnitNumber,
    pub device: DeviceId,
    pub record: RecordDigest,
    pub at: Timestamp,
    /// The unit was written before a power cut or failure, and the station has only now confirmed that.
    pub resumed: bool,
}

/// Why a unit was not provisioned.
#[derive(Debug, thiserror::Error)]
pub enum BurnError {
    #[error("{place} is permanent: burning it can never be undone. Pass --burn-permanently to proceed")]
    NeedsConsent { place: String },
    #[error(
        "this station's certificate expired at {until}, and it is now {now}: ask the factory to certify a new station"
    )]
    TermOver { until: Timestamp, now: Timestamp },
    #[error("this station has used its quota of {quota} units: ask the factory to certify a new station")]
    QuotaUsed { quota: u32 },
    #[error("this terminal is unit {unit}, which is {state}: it cannot be provisioned again")]
    AlreadyUnit { unit: UnitNumber, state: UnitState },
    #[error(
        "unit {unit} was provisioned on a terminal with the same components: check how components are \
         read, because they differ on real hardware"
    )]
    SameHardware { unit: UnitNumber },
    #[error(
        "unit {unit} is unfinished and belongs to a different terminal: connect that terminal, or run \
         `muster station give-up` if it is no longer available"
    )]
    OtherTerminal { unit: UnitNumber },
    #[error("unit {unit} is void, because {reason}: scrap this terminal")]
    Scrap { unit: UnitNumber, reason: VoidReason },
    #[error("{place} is still blank after {attempts} burns{}: check power and write protection", last(.why))]
    StaysBlank { place: String, attempts: u32, why: Option<String> },
    #[error("could not encrypt the record: {0}")]
    Seal(#[from] SealError),
    #[error("could not encrypt the manifest entry: {0}")]
    Entry(#[from] ManifestError),
    #[error(transparent)]
    Terminal(#[from] TerminalError),
    #[error(transparent)]
    Journal(#[from] JournalError),
}

/// Why the last of several attempts left the memory blank.
#[derive(Debug, thiserror::Error)]
enum BlankCause {
    #[error(transparent)]
    Storage(#[from] FileError),
    #[error(transparent)]
    Memory(#[from] OtpMemoryError),
}

impl Station {
    /// Provisions a blank terminal as the next unit. Returns once the unit has been read back, verified and journaled.
    ///
    /// If a power cut left a unit unfinished, this reconciles that unit first, and returns it if it was provisioned.
    /// `now` is the station's clock, which dates the unit and is compared with the certificate's expiry. It is clamped
    /// to the time of the journal's last line; an offline station cannot detect other clock errors.
    pub fn burn_unit(
        &mut self,
        terminal: &mut Terminal<'_>,
        consent: BurnConsent,
        rng: &mut impl CryptoRng,
        now: Timestamp,
    ) -> Result<BurnedUnit, BurnError> {
        self.burn_bound_unit(terminal, None, consent, rng, now)
    }

    /// As [`Station::burn_unit`]. The manifest binds the unit to `key`, which [`Station::read_hardware_key`] returned.
    pub fn burn_bound_unit(
        &mut self,
        terminal: &mut Terminal<'_>,
        key: Option<HardwareKey>,
        consent: BurnConsent,
        rng: &mut impl CryptoRng,
        now: Timestamp,
    ) -> Result<BurnedUnit, BurnError> {
        self.check_consent(terminal, consent)?;
        if let Some(burned) = self.settle_unfinished(terminal, now)? {
            return Ok(burned);
        }
        self.check_allowed(terminal, now)?;
        let mut why = None;
        for _ in 0..ATTEMPTS_MAX {
            let (unit, failed) = self.attempt(terminal, key, rng, now)?;
            why = failed;
            if let Some(burned) = self.settle(unit, terminal, now, false)? {
                return Ok(burned);
            }
        }
        let why = why.map(|e| e.to_string());
        Err(BurnError::StaysBlank { place: terminal.memory.otp().place(), attempts: ATTEMPTS_MAX, why })
    }

    fn check_consent(&self, terminal: &mut Terminal<'_>, consent: BurnConsent) -> Result<(), BurnError> {
        let otp = terminal.memory.otp();
        match consent {
            BurnConsent::DevelopmentOnly if otp.is_permanent() => {
                Err(BurnError::NeedsConsent { place: otp.place() })
            }
            BurnConsent::DevelopmentOnly | BurnConsent::Permanently => Ok(()),
        }
    }

    /// Checks the end date and the quota, that the slot is blank and large enough, and that this hardware has not been
    /// provisioned yet.
    fn check_allowed(&self, terminal: &mut Terminal<'_>, now: Timestamp) -> Result<(), BurnError> {
        let now = self.ledger().not_before_last(now);
        if now > self.until() {
            return Err(BurnError::TermOver { until: self.until(), now });
        }
        if self.ledger().burned() >= self.quota() {
            return Err(BurnError::QuotaUsed { quota: self.quota() });
        }
        terminal.memory.check_size().map_err(TerminalError::from)?;
        if let Some(in_use) = terminal.memory.rest_in_use().map_err(TerminalError::from)? {
            return Err(TerminalError::from(in_use).into());
        }
        if !terminal.memory.is_blank().map_err(TerminalError::from)? {
            return Err(self.not_blank(terminal));
        }
        match self.ledger().burned_on(&self.hardware_tag(terminal.fingerprint)) {
            Some(unit) => Err(BurnError::SameHardware { unit }),
            None => Ok(()),
        }
    }

    /// The error for a terminal that is not blank. It names the unit if this station provisioned it.
    fn not_blank(&self, terminal: &mut Terminal<'_>) -> BurnError {
        let known = terminal.memory.read_back().ok().and_then(|contents| {
            let record = OtpRecord::parse(&contents.record).ok()?;
            let (unit, found) = self.ledger().with_record(&record.digest())?;
            Some(BurnError::AlreadyUnit { unit, state: found.state })
        });
        let place = terminal.memory.otp().place();
        known.unwrap_or_else(|| TerminalError::from(OtpMemoryError::NotBlank { place }).into())
    }

    /// Plans a unit and writes it once. The write's result is only a hint, because reconciliation reads the OTP back.
    fn attempt(
        &mut self,
        terminal: &mut Terminal<'_>,
        key: Option<HardwareKey>,
        rng: &mut impl CryptoRng,
        now: Timestamp,
    ) -> Result<(UnitNumber, Option<BlankCause>), BurnError> {
        let (planned, contents) = self.plan(terminal, key, rng, now)?;
        let unit = planned.unit;
        self.journal.record_all(now, &[Step::Planned(planned), Step::Burning { unit }])?;
        let failed = match terminal.memory.prepare(&contents) {
            Ok(()) => terminal.memory.burn(&contents).err().map(BlankCause::from),
            Err(e) => Some(e.into()),
        };
        Ok((unit, failed))
    }

    /// Generates a unit's random values. The seed exists only in this function: the record carries it to the terminal
    /// in encrypted form, and the manifest entry has what the cluster needs. Both are created before the OTP is
    /// written.
    fn plan(
        &self,
        terminal: &mut Terminal<'_>,
        hardware_key: Option<HardwareKey>,
        rng: &mut impl CryptoRng,
        now: Timestamp,
    ) -> Result<(PlannedUnit, PlannedContents), BurnError> {
        let unit = self.ledger().next_unit();
        let profile = terminal.memory.profile();
        let mut salt = [0; 16];
        rng.fill_bytes(&mut salt);
        let fuses = match profile {
            OtpProfile::Full => None,
            OtpProfile::Seed => Some(FuseSecret::generate(rng)),
        };
        let seed = DeviceSeed::generate(rng);
        let params = SealParams {
            profile,
            unit,
            salt,
            lot: self.firmware.lot,
            policy: &self.firmware.policy,
            lot_secret: &self.firmware.lot_secret,
            fuse_secret: fuses.as_ref(),
        };
        let record = OtpRecord::seal(&params, &seed, terminal.fingerprint, &self.key)?;
        let body = EntryBody::new(&seed, terminal.fingerprint, &record, self.ledger().not_before_last(now));
        let body = EntryBody { hardware_key, ..body };
        let entry = seal_entry(rng, self.cluster.cluster, &self.cluster.import_key, &body)?;
        let contents = PlannedContents::new(&record, fuses);
        let planned = PlannedUnit {
            unit,
            device: body.device(),
            record: record.digest(),
            fuses: contents.fuse_tag(),
            hardware: self.hardware_tag(terminal.fingerprint),
            entry: Bytes(entry),
        };
        Ok((planned, contents))
    }
}

fn last(why: &Option<String>) -> String {
    why.as_ref().map(|why| format!(" (last attempt: {why})")).unwrap_or_default()
}
