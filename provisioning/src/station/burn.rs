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
use events::time::{MINUTE_MILLIS, Timestamp};
use rand_core::CryptoRng;

/// The total number of attempts if the OTP stays blank. Each attempt has a new unit number, salt and seed.
const ATTEMPTS_MAX: u32 = 3;
/// The largest backward step of the clock, such as one by NTP, across which units keep their order in time.
const CLOCK_STEP_MILLIS_MAX: u64 = MINUTE_MILLIS;
/// 2024-01-01. A clock that shows an earlier time has not been set, as after the failure of its battery.
const EARLIEST_SET_CLOCK: Timestamp = Timestamp::from_millis(1_704_067_200_000);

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
    /// The terminal already had this station's record, which the journal lacked. Nothing was written to it.
    pub recovered: bool,
}

/// Why a unit was not provisioned.
#[derive(Debug, thiserror::Error)]
pub enum BurnError {
    #[error("{place} is permanent: burning it can never be undone. Pass --burn-permanently to proceed")]
    NeedsConsent { place: String },
    #[error(
        "this station's certificate expired at {until}, and its clock shows {now}: correct the clock if it is wrong, or ask the factory to certify the station again"
    )]
    TermOver { until: Timestamp, now: Timestamp },
    #[error(
        "this station has used its quota of {quota} units: ask the factory to certify it again with a larger quota"
    )]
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
    /// If the terminal has a record of this station that the journal lacks, this recovers its unit.
    /// `now` is the station's clock, which dates the unit and is compared with the certificate's expiry.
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
        let now = self.unit_date(now);
        if let Some(burned) = self.settle_unfinished(terminal, now)? {
            return Ok(burned);
        }
        self.check_allowed(terminal, now)?;
        if !terminal.memory.is_blank().map_err(TerminalError::from)? {
            return self.recover(terminal, key, rng, now)?.ok_or_else(|| self.not_blank(terminal));
        }
        self.check_new_hardware(terminal)?;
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

    /// The station's clock dates a unit, so that a unit with a wrong date does not pass it on. The previous unit's date is
    /// used only if the clock has just been stepped back, or has not been set.
    fn unit_date(&self, now: Timestamp) -> Timestamp {
        let is_better = |previous: &Timestamp| {
            *previous <= self.until()
                && (previous.millis_since(now) <= CLOCK_STEP_MILLIS_MAX || now < EARLIEST_SET_CLOCK)
        };
        self.previous_date().filter(is_better).map_or(now, |previous| previous.max(now))
    }

    fn previous_date(&self) -> Option<Timestamp> {
        self.ledger().units().values().rfind(|unit| unit.state == UnitState::Burned).map(|unit| unit.at)
    }

    /// The previous unit's date, if it is so far ahead of `now` that one of the two must be wrong.
    #[must_use]
    pub fn date_ahead_of(&self, now: Timestamp) -> Option<Timestamp> {
        self.previous_date().filter(|previous| previous.millis_since(now) > CLOCK_STEP_MILLIS_MAX)
    }

    /// Checks that the certificate's end date and quota allow another unit.
    pub fn check_certificate(&self, now: Timestamp) -> Result<(), BurnError> {
        if now > self.until() {
            return Err(BurnError::TermOver { until: self.until(), now });
        }
        if self.ledger().burned() >= self.quota() {
            return Err(BurnError::QuotaUsed { quota: self.quota() });
        }
        Ok(())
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

    /// Checks the certificate, and that the slot is large enough.
    fn check_allowed(&self, terminal: &mut Terminal<'_>, now: Timestamp) -> Result<(), BurnError> {
        self.check_certificate(now)?;
        terminal.memory.check_size().map_err(TerminalError::from)?;
        if let Some(in_use) = terminal.memory.rest_in_use().map_err(TerminalError::from)? {
            return Err(TerminalError::from(in_use).into());
        }
        Ok(())
    }

    /// Checks that this hardware has not been provisioned yet.
    pub(super) fn check_new_hardware(&self, terminal: &Terminal<'_>) -> Result<(), BurnError> {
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
        let body = EntryBody { hardware_key, ..EntryBody::new(&seed, terminal.fingerprint, &record, now) };
        let contents = PlannedContents::new(&record, fuses);
        Ok((self.planned_unit(&body, &contents, terminal, rng)?, contents))
    }

    /// What the journal stores of a unit, with its encrypted manifest entry.
    pub(super) fn planned_unit(
        &self,
        body: &EntryBody,
        contents: &PlannedContents,
        terminal: &Terminal<'_>,
        rng: &mut impl CryptoRng,
    ) -> Result<PlannedUnit, ManifestError> {
        Ok(PlannedUnit {
            unit: body.unit,
            device: body.device(),
            record: body.record,
            fuses: contents.fuse_tag(),
            hardware: self.hardware_tag(terminal.fingerprint),
            entry: Bytes(seal_entry(rng, self.cluster.cluster, &self.cluster.import_key, body)?),
        })
    }
}

fn last(why: &Option<String>) -> String {
    why.as_ref().map(|why| format!(" (last attempt: {why})")).unwrap_or_default()
}
