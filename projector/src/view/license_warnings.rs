//! Warnings about license changes whose result the caller may not expect.

use crate::apply::projector::Projector;
use crate::features;
use crate::state::billing::catalog_key;
use crate::state::ledger::{Fact, Ledger};
use crate::state::license::{CodeStatus, LicenseChange, license_id};
use crate::state::subscription::{ChangeDetail, ends_before};
use events::ids::CodeDigest;
use events::span::in_words;
use events::vocabulary::billing::{End, HoldName, LedgerChange};
use events::vocabulary::{Event, LedgerChanged, LicenseCreated};

impl Projector {
    /// Call it before the event is applied.
    #[must_use]
    pub fn license_warning(&self, event: &Event) -> Option<String> {
        match event {
            // The warnings recommend routes that need this level.
            _ if !self.state.has_level(features::BILLING) => None,
            Event::LedgerChanged(event) => self.ledger_warning(event),
            Event::LicenseCreated(event) => self.creation_warning(event),
            Event::SaleVoided(event) => event.codes.iter().find_map(|code| self.refund_warning(code)),
            _ => self.v1_warning(event),
        }
    }

    fn ledger_warning(&self, event: &LedgerChanged) -> Option<String> {
        let at = self.state.license_by_id(&event.license)?;
        let ledger = self.state.ledger_after(at, event).ok()?;
        let status = ledger.status(self.state.stamp);
        let remaining_hold = || {
            let hold = status.active_holds.first().map(|hold| hold.id.name.as_str());
            let hold = hold.or(self.state.is_suspended_by_policy(at).then_some("a policy's suspension"))?;
            Some(format!("the license is still on hold: {hold}"))
        };
        let gap = || {
            status.paid_again_at.map(|start| {
                format!("some time before {start} is not paid for, and the terminal does not play then")
            })
        };
        match &event.change {
            LedgerChange::PayPeriod { reference, .. } | LedgerChange::AddCredit { reference, .. }
                if ledger.is_refunded(reference) =>
            {
                Some("this payment was refunded before it arrived, and adds no time".to_owned())
            }
            LedgerChange::PayPeriod { .. }
            | LedgerChange::AddCredit { .. }
            | LedgerChange::RedeemCode { .. } => {
                let paid = if let LedgerChange::PayPeriod { until, .. } = event.change {
                    Some(until)
                } else {
                    status.paid_until
                };
                let cap = status.cancelled_at.filter(|cap| Some(End::At(*cap)) < paid);
                let capped = cap.map(|cap| format!("the license is cancelled as of {cap}; withdraw the cancellation to use the time after that"));
                capped.or_else(gap).or_else(remaining_hold)
            }
            LedgerChange::Refund { reference } if ledger.payment(reference).is_none() => Some(
                "the license has no payment with this reference; the refund applies if one arrives"
                    .to_owned(),
            ),
            LedgerChange::Refund { reference } if !counts(&ledger, reference) => Some(
                "the end date was set explicitly after this payment, so the refund does not change it"
                    .to_owned(),
            ),
            LedgerChange::Refund { .. } | LedgerChange::Undo { .. } => gap(),
            LedgerChange::LiftHold { .. } => remaining_hold(),
            LedgerChange::PlaceHold { .. }
            | LedgerChange::Cancel { .. }
            | LedgerChange::WithdrawCancellation => None,
        }
    }

    fn creation_warning(&self, event: &LicenseCreated) -> Option<String> {
        let at = self.state.license_by_id(&event.license).filter(|at| !self.state.is_undone_import(*at))?;
        let plan = &self.state.plan_of(self.state.licenses.get(at)?)?.name;
        let device = self.state.attached_slot(at).and_then(|slot| self.state.device_at(slot));
        let attaches = self.state.creation(event).is_ok_and(|creation| creation.attaches.is_some());
        let paid = self.state.ledger(at).status(self.state.stamp).paid_until;
        let kept = [
            (catalog_key(plan) != catalog_key(&event.plan)).then(|| format!("keeps the plan {plan}")),
            (event.device.is_some() && event.device != device && !attaches)
                .then(|| "was not moved to this device".to_owned()),
            (event.paid_until.is_some() && event.paid_until < paid)
                .then(|| "keeps its later end date".to_owned()),
        ];
        let kept: Vec<_> = kept.into_iter().flatten().collect();
        (!kept.is_empty()).then(|| format!("the license exists already, and {}", kept.join(", and ")))
    }

    fn refund_warning(&self, code: &CodeDigest) -> Option<String> {
        let own = license_id(code).to_string();
        let (at, what) = match self.state.code(code)?.status {
            CodeStatus::Used(at) | CodeStatus::Replaced(at) => {
                let ledger = self.state.ledger(at);
                let is_other = |fact: &Fact| {
                    matches!(fact, Fact::Period { reference, until, .. }
                        if *reference != own && *until > End::At(self.state.stamp) && !ledger.is_refunded(reference))
                };
                (ledger.facts().any(is_other) && !self.state.is_repaid(at))
                    .then_some((at, "ends although it has later payments"))?
            }
            CodeStatus::ToppedUp(at) => self
                .was_renewed_after(at, |change| change.detail == ChangeDetail::TopUp(*code))
                .then_some((at, "loses the top-up's term, although it was renewed to a date since"))?,
            CodeStatus::Unused | CodeStatus::Void => return None,
        };
        let license = self.state.id_of_license(at)?;
        Some(format!("{license} {what}; to refund only one payment, use /v2/licenses/{license}/refunds"))
    }

    /// Also false if the license has stated payments, which the arithmetic of API version 1 does not override.
    fn was_renewed_after(&self, at: u32, is_start: impl Fn(&LicenseChange) -> bool) -> bool {
        self.state.changes_of(at).rev().take_while(|change| !is_start(change)).any(LicenseChange::is_renewal)
            && self.state.ledger(at).last_stated().is_none()
    }

    fn v1_warning(&self, event: &Event) -> Option<String> {
        let state = &self.state;
        let at = state.resolve_license(*event.description().subjects.first()?)?;
        let license = state.licenses.get(at)?;
        let is_pause = |change: &LicenseChange| matches!(change.detail, ChangeDetail::Pause { .. });
        let (what, route) = match event {
            Event::LicenseRenewed(event) if event.expires != license.expires => {
                (self.renewal_warning(at)?, "payments")
            }
            Event::LicenseResumed(_) if license.is_paused() && self.was_renewed_after(at, is_pause) => (
                "the unused part of the pause is subtracted from the date of the last renewal".to_owned(),
                "holds/lift",
            ),
            Event::LicenseSuspended(_) if license.is_paused() => {
                ("this ends the customer's pause".to_owned(), "holds")
            }
            Event::LicenseCancelled(event)
                if state.cancellation(at).is_some()
                    && ends_before(license.expires, event.ends.max(state.stamp))
                    && !license.has_ended() =>
            {
                (format!("the cancellation stays at {}", license.expires), "cancellation")
            }
            Event::PlanChanged(event) if event.starts <= state.stamp => {
                let current = state.plan_of(license)?;
                let (next, _) = state.plan_in(license.subscription.next_plan)?;
                (event.name == current.name && event.entitlements != current.entitlements).then(|| {
                    (format!("this drops the scheduled change to the plan {}", next.name), "add-ons")
                })?
            }
            Event::LicenseChangeUndone(event) => {
                let reversal = state.reversal(at, event.change).ok()?;
                (reversal.to.cancelled_from.is_some() && reversal.to.expires == reversal.from.expires).then(
                    || {
                        (
                            "this undoes another change, and the license stays cancelled".to_owned(),
                            "cancellation/withdraw",
                        )
                    },
                )?
            }
            _ => return None,
        };
        Some(format!("{what}; consider /v2/licenses/{}/{route}", state.id_of_license(at)?))
    }

    fn renewal_warning(&self, at: u32) -> Option<String> {
        let ledger = self.state.ledger(at);
        let status = ledger.status(self.state.stamp);
        Some(match self.state.converted_to(at) {
            Some(successor) => {
                format!("this license was converted to {successor}, and its former terminal now plays again")
            }
            None if self.state.is_repaid(at) => {
                "this license was refunded, and its terminal now plays again".to_owned()
            }
            None if ledger.open_holds(self.state.stamp).any(|hold| hold.id.name == HoldName::Pause) => {
                "the new end date includes the pause, which is no longer added to it".to_owned()
            }
            None if status.credit_millis >= 60_000 => {
                format!(
                    "{} of unused credit is no longer added after the new end date",
                    in_words(status.credit_millis / 60_000 * 60)
                )
            }
            None => return None,
        })
    }
}

/// Whether no `EndSet` has replaced this payment.
fn counts(ledger: &Ledger, reference: &str) -> bool {
    ledger.facts().skip(ledger.first_effective()).any(|fact| fact.payment_reference() == Some(reference))
}
