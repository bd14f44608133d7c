//! Validates payments and refunds. A shop's events can arrive in any order, so they are recorded where staff are refused.

use super::holds::shop_of;
use super::ledger_changes::{MALFORMED, checked};
use super::legacy;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::working_state::WorkingState;
use crate::state::ledger::{Entry, Fact, Ledger, Origin, PeriodTerms, RENEWAL_PREFIX};
use crate::state::license::{License, code_of};
use events::time::{DAY_MILLIS, Timestamp};
use events::vocabulary::billing::{Actor, End, HoldAuthority, LedgerChange, ServicePeriod};
use projector_ledger::{NEVER, Source};

impl WorkingState {
    pub(super) fn with_payment(
        &self,
        at: u32,
        mut ledger: Ledger,
        actor: &Actor,
        fact: Fact,
    ) -> Result<Ledger, Outcome> {
        let mut payment = Entry::new(self.applied, self.stamp, Origin::Stated, fact);
        if legacy::accepts_useless_payments(self) {
            ledger.entries.push(payment);
            return self.admit_ledger(at, ledger, false);
        }
        let license = self.licenses.get(at).ok_or(Outcome::Declined(Decline::UnknownLicense))?;
        let is_card = self.is_code_id(payment.fact.payment_reference().unwrap_or_default());
        let is_staff = actor.authority != HoldAuthority::None;
        // A quota is for one plan. A late invoice continues the plan of its grace period.
        let needs_plan = is_staff
            || shop_of(&actor.name).flatten().is_some()
            || license.grace_until > self.stamp && license.expires <= self.stamp;
        if needs_plan && !is_card && payment.plan().is_none() {
            payment.assumed_plan = self.assumed_plan(license, &ledger, &payment.fact);
        }
        let lifts = self.lifts_by_payment(&ledger, &payment.fact);
        let before = (lifts.is_empty() && (is_staff || is_card)).then(|| ledger.clone());
        lifts.into_iter().for_each(|lift| self.add_entry(&mut ledger, Origin::Stated, lift));
        ledger.entries.push(payment);
        let admitted = self.admit_ledger(at, ledger.clone(), false)?;
        before.map_or(Ok(()), |before| self.require_service(license, &before, &ledger))?;
        Ok(admitted)
    }

    /// Declines a payment that adds no time and no plan.
    fn require_service(&self, license: &License, before: &Ledger, after: &Ledger) -> Result<(), Outcome> {
        let has_same_service = |until| {
            let service = |ledger| {
                let mut outline = self.timeline(license, ledger)?.outline(0..until);
                outline.retain(|segment| !matches!(segment.source, Source::Unpaid | Source::Waiting));
                Some(outline)
            };
            service(before) == service(after)
        };
        match after.cancellation_date() {
            _ if has_same_service(NEVER) => Err(Outcome::Declined(Decline::AddsNothing)),
            Some(ends) if has_same_service(ends.as_millis()) => {
                Err(Outcome::Declined(Decline::LicenseCancelled))
            }
            _ => Ok(()),
        }
    }

    /// Staff who enter a refunded payment again expect its time back.
    pub(super) fn require_unrefunded(
        &self,
        ledger: &Ledger,
        actor: &Actor,
        change: &LedgerChange,
    ) -> Result<(), Outcome> {
        let reference = match change {
            LedgerChange::PayPeriod { reference, .. } | LedgerChange::AddCredit { reference, .. } => {
                reference
            }
            LedgerChange::RecordPeriod(period) => &period.reference,
            _ => return Ok(()),
        };
        let is_recorded = actor.authority == HoldAuthority::None || legacy::accepts_useless_payments(self);
        match ledger.is_refunded(reference) && !is_recorded {
            true => Err(Outcome::Declined(Decline::AddsNothing)),
            false => Ok(()),
        }
    }

    pub(super) fn refund(
        &self,
        ledger: &Ledger,
        actor: &Actor,
        reference: &str,
    ) -> Result<Vec<Fact>, Outcome> {
        if ledger.is_refunded(reference) {
            return Ok(Vec::new());
        }
        let refund = Fact::Refund { reference: checked(reference)? };
        let may_precede_payment =
            actor.authority == HoldAuthority::None || legacy::accepts_useless_payments(self);
        if ledger.payment(reference).is_none() && !may_precede_payment {
            return Err(Outcome::Declined(Decline::UnknownPayment));
        }
        Ok(vec![refund])
    }

    pub(super) fn credit(&self, ledger: &Ledger, reference: &str, seconds: u64) -> Result<Fact, Outcome> {
        if seconds == 0 {
            return Err(MALFORMED);
        }
        let credit = Fact::Credit { reference: checked(reference)?, millis: seconds.saturating_mul(1_000) };
        self.require_new(ledger, reference, |known| *known == credit)?;
        Ok(credit)
    }

    /// Repeating a payment may add the plan that it lacked, so that a shop need not hold it back for an unknown plan.
    pub(super) fn with_period(
        &self,
        at: u32,
        mut ledger: Ledger,
        actor: &Actor,
        period: &ServicePeriod,
    ) -> Result<Ledger, Outcome> {
        let plan = period
            .plan
            .as_ref()
            .map(|name| self.catalog_plan(name).ok_or(Outcome::Declined(Decline::UnknownPlan)));
        let new = PeriodTerms {
            plan: plan.transpose()?.map(|plan| plan.name.clone()),
            is_goodwill: period.goodwill,
        };
        match self.period(&ledger, &period.reference, period.starts, period.until, new.clone()) {
            Err(Outcome::Duplicate) => {}
            fact => return self.with_payment(at, ledger, actor, fact?),
        }
        let known =
            ledger.entries.iter_mut().find(|it| it.fact.payment_reference() == Some(&period.reference));
        let Entry { fact, assumed_plan, .. } = known.ok_or(Outcome::Duplicate)?;
        match fact {
            Fact::Period { terms, .. } if *terms == new => return Err(Outcome::Duplicate),
            Fact::Period { terms, .. } if terms.plan.is_none() => *terms = new,
            _ => return Err(Outcome::Declined(Decline::PaymentConflict)),
        }
        *assumed_plan = None;
        self.admit_ledger(at, ledger, false)
    }

    pub(super) fn period(
        &self,
        ledger: &Ledger,
        reference: &str,
        starts: Option<Timestamp>,
        until: End,
        terms: PeriodTerms,
    ) -> Result<Fact, Outcome> {
        self.require_new(ledger, reference, |known| {
            let Fact::Period { starts: start, until: end, terms: known, .. } = known else { return false };
            // Staff enter whole days, which end a second before midnight in their time zone. The shop may send the exact times later.
            let is_near =
                |one: Timestamp, other: Timestamp| one.as_millis().abs_diff(other.as_millis()) < DAY_MILLIS;
            let is_rounded = !legacy::requires_exact_period_times(self)
                && end.time().zip(until.time()).is_some_and(|(day, exact)| {
                    day.as_millis() / 1_000 % 900 == 899 && day != exact && is_near(day, exact)
                })
                && starts.is_none_or(|it| is_near(it, *start) || *start <= it.max(self.stamp));
            (is_rounded || *end == until && starts.is_none_or(|it| it == *start))
                && known.is_goodwill == terms.is_goodwill
        })?;
        // Goodwill and a renewal name the new end of the license, so the credit that it has runs first.
        let is_extension =
            terms.plan.is_none() && (terms.is_goodwill || reference.starts_with(RENEWAL_PREFIX));
        let paid_until = || ledger.status(self.stamp).paid_until.filter(|end| *end > End::At(self.stamp));
        let starts = match starts {
            None if is_extension && !legacy::infers_plans(self) => match paid_until() {
                Some(end) if end >= until => return Err(Outcome::Duplicate),
                end => end.and_then(End::time),
            },
            starts => starts,
        };
        Ok(Fact::Period {
            reference: checked(reference)?,
            starts: self.period_start(starts, until)?,
            until,
            terms,
        })
    }

    pub(super) fn period_start(&self, starts: Option<Timestamp>, until: End) -> Result<Timestamp, Outcome> {
        // A period that has ended already keeps its last moment, so that its end date is shown.
        let last_moment = until.time().map(|end| Timestamp::from_millis(end.as_millis().saturating_sub(1)));
        let starts = starts.unwrap_or(last_moment.map_or(self.stamp, |last| last.min(self.stamp)));
        if End::At(starts) >= until {
            return Err(MALFORMED);
        }
        Ok(starts)
    }

    fn require_new(
        &self,
        ledger: &Ledger,
        reference: &str,
        is_same: impl Fn(&Fact) -> bool,
    ) -> Result<(), Outcome> {
        match ledger.payment(reference) {
            Some(known) if is_same(known) => Err(Outcome::Duplicate),
            // The payment of a code has that code's plan.
            None if legacy::infers_plans(self) || !self.is_code_id(reference) => Ok(()),
            _ => Err(Outcome::Declined(Decline::PaymentConflict)),
        }
    }

    fn is_code_id(&self, reference: &str) -> bool {
        reference.parse().is_ok_and(|id| self.code_at(&code_of(&id)).is_some())
    }
}
