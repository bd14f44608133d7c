//! Limits the writes of a reseller's token to that reseller's codes and licenses. Anything else is declined as unknown.

use super::quota::Charge;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::billing::catalog_key;
use crate::state::ledger::Fact;
use crate::state::license::code_of;
use events::ids::{CodeDigest, DeviceId, LicenseId};
use events::vocabulary::billing::{HoldName, LedgerChange};
use events::vocabulary::{CodesIssued, Event, WriteScoped, WriteSubject};

/// The state as one reseller's token may change it.
#[derive(Clone, Copy)]
pub(crate) struct Scope<'a> {
    pub state: &'a WorkingState,
    pub reseller: &'a str,
}

impl Scope<'_> {
    fn is_named(self, reseller: &str) -> bool {
        catalog_key(reseller) == catalog_key(self.reseller)
    }

    /// A license belongs to the reseller of its first code.
    pub(crate) fn owns(self, code: &CodeDigest) -> bool {
        let batch = self.state.code(code).and_then(|code| self.state.code_batches.get(code.batch));
        batch.is_some_and(|batch| self.is_named(&batch.reseller))
    }

    /// Another reseller's license keeps its device after it has ended, because its customer may only be late.
    pub(crate) fn may_use(self, device: &DeviceId) -> bool {
        let license = self.state.handle_of(device).and_then(|handle| self.state.license_at(handle));
        license.and_then(|it| self.state.batch_of(it)).is_none_or(|batch| self.is_named(&batch.reseller))
    }

    /// What the event takes from the quota.
    pub(crate) fn admit(self, event: &Event) -> Result<Option<Charge>, Decline> {
        match event {
            Event::WriteGuarded(_) | Event::WriteListed(_) | Event::WriteAttributed(_) => {}
            Event::WriteConditioned(event) if let WriteSubject::License(license) = &event.subject => {
                self.require_license(license)?;
            }
            Event::CodesIssued(event) => self.admit_codes(event, true)?,
            Event::TopUpCodesIssued(event) => self.admit_codes(&event.codes, event.same_plan)?,
            Event::OwnPlanTopUpsIssued(event) => self.admit_codes(&event.codes, true)?,
            Event::ReferenceSet(event) => event.codes.iter().try_for_each(|code| self.require_code(code))?,
            Event::SaleVoided(event) => {
                for code in &event.codes {
                    self.require_code(code)?;
                    self.require_only_own_time(&LicenseId::from_bytes(*code.as_bytes()))?;
                }
            }
            Event::CodeVoided(event) => self.require_code(&event.code)?,
            Event::CodeReplaced(event) => self.require_code(&event.code)?,
            Event::CodeRestored(event) => {
                self.require_code(&event.code)?;
                self.check_restoration(&event.code)?;
            }
            Event::LicenseCreated(event) => {
                let code = code_of(&event.license);
                require(self.is_named(&event.reseller) && event.paid_until.is_none(), Decline::Unsupported)?;
                require(self.state.code(&code).is_none() || self.owns(&code), Decline::CodeConflict)?;
                self.require_device(event.device)?;
            }
            Event::LicenseAssigned(event) => {
                self.require_license(&event.license)?;
                self.require_device(event.device)?;
                if self.state.license_by_id(&event.license).is_some_and(|at| self.state.is_on_its_device(at))
                {
                    self.require_only_own_time(&event.license)?;
                }
            }
            Event::LicenseCodeIssued(event) => self.require_license(&event.license)?,
            Event::CustomerSet(event) => self.require_license(&event.license)?,
            Event::LedgerChanged(event) => {
                self.require_license(&event.license)?;
                match &event.change {
                    LedgerChange::RedeemCode { code } => self.require_code(code)?,
                    LedgerChange::Refund { reference } => {
                        require(!self.is_foreign_card(reference), Decline::PaidElsewhere)?;
                    }
                    LedgerChange::PlaceHold { name: HoldName::Pause, .. } => {}
                    LedgerChange::PlaceHold { .. } | LedgerChange::Cancel { .. } => {
                        self.require_only_own_time(&event.license)?;
                    }
                    LedgerChange::Undo { .. } => return Err(Decline::Unsupported),
                    _ => {}
                }
                return self.charge_of(event);
            }
            _ => return Err(Decline::Unsupported),
        }
        Ok(None)
    }

    fn admit_codes(self, event: &CodesIssued, keeps_to_plan: bool) -> Result<(), Decline> {
        require(self.is_named(&event.reseller), Decline::Unsupported)?;
        self.check_issue(event, keeps_to_plan)
    }

    fn require_code(self, code: &CodeDigest) -> Result<(), Decline> {
        require(self.owns(code), Decline::UnknownCode)
    }

    fn require_license(self, license: &LicenseId) -> Result<(), Decline> {
        require(self.owns(&code_of(license)), Decline::UnknownLicense)
    }

    /// A refund may precede its payment, so the card need not have been used yet.
    fn is_foreign_card(self, reference: &str) -> bool {
        let code = reference.parse().ok().map(|id| code_of(&id));
        code.is_some_and(|code| self.state.code(&code).is_some() && !self.owns(&code))
    }

    /// A customer can enter any seller's top-up card, whose time this reseller must not stop.
    fn require_only_own_time(self, license: &LicenseId) -> Result<(), Decline> {
        let Some(ledger) = self.state.license_by_id(license).map(|at| self.state.ledger(at)) else {
            return Ok(());
        };
        let mut payments = ledger.facts().filter_map(Fact::payment_reference);
        let has_card = payments.any(|it| self.is_foreign_card(it) && !ledger.is_refunded(it));
        require(!has_card || ledger.status(self.state.stamp).credit_millis == 0, Decline::PaidElsewhere)
    }

    fn require_device(self, device: Option<DeviceId>) -> Result<(), Decline> {
        require(device.is_none_or(|device| self.may_use(&device)), Decline::UnknownDevice)
    }
}

pub(super) fn require(condition: bool, otherwise: Decline) -> Result<(), Decline> {
    condition.then_some(()).ok_or(otherwise)
}

impl Step<'_> {
    pub(crate) fn write_scoped(&mut self, event: WriteScoped) -> Outcome {
        self.reseller = Some(event.reseller);
        Outcome::Accepted
    }

    /// Runs `apply` unless the batch is a reseller's, and that reseller may not write the event.
    pub(crate) fn within_scope(
        &mut self,
        event: Event,
        apply: impl FnOnce(&mut Self, Event) -> Outcome,
    ) -> Outcome {
        let Some(reseller) = self.reseller.clone() else { return apply(self, event) };
        let charge = match (Scope { state: self.state, reseller: &reseller }).admit(&event) {
            Ok(charge) => charge,
            Err(decline) => return Outcome::Declined(decline),
        };
        let outcome = apply(self, event);
        if let Some(Charge { plan, millis }) = charge.filter(|_| outcome == Outcome::Accepted) {
            self.state.charge_quota(&reseller, &plan, millis);
        }
        outcome
    }
}
