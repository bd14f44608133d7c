//! Validates payments, refunds, holds, cancellations and undos, and adds them to a ledger.

use super::legacy;
use super::license_edit::LicenseEdit;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::signal::LicenseChangeKind;
use crate::state::ledger::{Fact, HoldId, LEDGER_ENTRIES_MAX, Ledger, Origin, PeriodTerms};
use crate::state::license::{CodeStatus, code_of};
use crate::text::clip;
use crate::vocabulary::LicenseOperation;
use events::ids::LogIndex;
use events::limits::NAMING_CHARS_MAX;
use events::time::DAY_MILLIS;
use events::time::Timestamp;
use events::vocabulary::LedgerChanged;
use events::vocabulary::billing::{Actor, End, HoldName, LedgerChange, ServicePeriod};

const MALFORMED: Outcome = Outcome::Declined(Decline::Malformed);

impl WorkingState {
    /// The ledger that an event would leave. Dry runs and the impact of bulk changes use it too.
    pub(crate) fn ledger_after(&self, at: u32, event: &LedgerChanged) -> Result<Ledger, Outcome> {
        let mut ledger = self.ledger(at);
        let open_holds = ledger.open_holds(self.stamp).count();
        let mut change = event.change.clone();
        self.conceal_reference(at, &mut change);
        let facts = match &change {
            LedgerChange::PayPeriod { reference, starts, until } => {
                vec![self.period(&ledger, reference, *starts, *until, PeriodTerms::default())?]
            }
            LedgerChange::RecordPeriod(period) => return self.with_period(at, ledger, period),
            LedgerChange::AddCredit { seconds: 0, .. } => return Err(MALFORMED),
            LedgerChange::AddCredit { reference, seconds } => {
                let credit =
                    Fact::Credit { reference: checked(reference)?, millis: seconds.saturating_mul(1_000) };
                require_new(&ledger, reference, |known| *known == credit)?;
                vec![credit]
            }
            LedgerChange::RedeemCode { code } => {
                Vec::from_iter(self.code_payment(self.top_up_code(at, code)?))
            }
            LedgerChange::Refund { reference } if ledger.is_refunded(reference) => Vec::new(),
            LedgerChange::Refund { reference } => vec![Fact::Refund { reference: checked(reference)? }],
            LedgerChange::PlaceHold { name, reference, starts, until } => {
                let id = own_hold(&event.actor, *name, reference.as_deref())?;
                // A customer who changes the dates of a pause may reach another support agent.
                let is_same_pause = |other: &HoldId| {
                    other.name == HoldName::Pause
                        && (other.name, &other.reference) == (id.name, &id.reference)
                        && other.may_be_lifted_by(&event.actor)
                };
                let known = ledger.open_holds(self.stamp).map(|hold| hold.id).find(is_same_pause);
                let id = known
                    .filter(|_| reference.is_some() && !legacy::keeps_pauses_apart_by_owner(self))
                    .unwrap_or(id);
                self.hold(&ledger, &event.actor, id, starts.unwrap_or_default().max(self.stamp), *until)?
            }
            LedgerChange::LiftHold { name, reference } => {
                self.lifts(&ledger, &event.actor, *name, reference.as_deref())?
            }
            LedgerChange::LiftOneHold { name, owner, reference } => {
                let id = HoldId { name: *name, owner: owner.clone(), reference: reference.clone() };
                if !id.may_be_lifted_by(&event.actor) {
                    return Err(Outcome::Declined(Decline::HoldNotOwned));
                }
                Vec::from_iter(
                    ledger.open_holds(self.stamp).any(|hold| hold.id == id).then_some(Fact::Lift { id }),
                )
            }
            LedgerChange::Cancel { ends } => {
                let ends = ends.unwrap_or_default().max(self.stamp);
                let is_new = ledger.cancels_at_period_end()
                    || ledger.cancelled_at().is_none_or(|known| known.max(self.stamp) != ends);
                Vec::from_iter(is_new.then_some(Fact::Cancellation { ends: Some(ends) }))
            }
            LedgerChange::CancelAtPeriodEnd if ledger.cancels_at_period_end() => Vec::new(),
            LedgerChange::CancelAtPeriodEnd => vec![Fact::CancellationAtPeriodEnd],
            LedgerChange::WithdrawCancellation => {
                Vec::from_iter(ledger.cancellation().map(|_| Fact::Cancellation { ends: None }))
            }
            LedgerChange::Undo { change } => return self.undone(at, ledger, &event.actor, *change),
        };
        if facts.is_empty() {
            return Err(Outcome::Duplicate);
        }
        facts.into_iter().for_each(|fact| self.add_entry(&mut ledger, Origin::Stated, fact));
        ledger.take_refund_from_renewals();
        // A full ledger must keep nobody from restoring service.
        let is_exempt = ledger.open_holds(self.stamp).count() < open_holds
            || event.change == LedgerChange::WithdrawCancellation;
        self.admit_ledger(at, ledger, is_exempt)
    }

    pub(super) fn admit_ledger(
        &self,
        at: u32,
        mut ledger: Ledger,
        may_exceed_limit: bool,
    ) -> Result<Ledger, Outcome> {
        if self.converted_to(at).is_some() {
            return Err(Outcome::Declined(Decline::LicenseConverted));
        }
        self.merge_old_entries(&mut ledger);
        if ledger.entries.len() > LEDGER_ENTRIES_MAX && !may_exceed_limit {
            return Err(Outcome::Declined(Decline::LedgerFull));
        }
        Ok(ledger)
    }

    /// Repeating a payment may add the plan that it lacked, so that a shop need not hold it back for an unknown plan.
    fn with_period(&self, at: u32, mut ledger: Ledger, period: &ServicePeriod) -> Result<Ledger, Outcome> {
        let plan = period
            .plan
            .as_ref()
            .map(|name| self.catalog_plan(name).ok_or(Outcome::Declined(Decline::UnknownPlan)));
        let new = PeriodTerms {
            plan: plan.transpose()?.map(|plan| plan.name.clone()),
            is_goodwill: period.goodwill,
        };
        match self.period(&ledger, &period.reference, period.starts, period.until, new.clone()) {
            Err(Outcome::Duplicate) => {
                let mut facts = ledger.entries.iter_mut().map(|entry| &mut entry.fact);
                match facts.find(|fact| fact.payment_reference() == Some(&period.reference)) {
                    Some(Fact::Period { terms, .. }) if *terms == new => return Err(Outcome::Duplicate),
                    Some(Fact::Period { terms, .. }) if terms.plan.is_none() => *terms = new,
                    _ => return Err(Outcome::Declined(Decline::PaymentConflict)),
                }
            }
            fact => self.add_entry(&mut ledger, Origin::Stated, fact?),
        }
        self.admit_ledger(at, ledger, false)
    }

    fn period(
        &self,
        ledger: &Ledger,
        reference: &str,
        starts: Option<Timestamp>,
        until: End,
        terms: PeriodTerms,
    ) -> Result<Fact, Outcome> {
        require_new(ledger, reference, |known| {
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

    fn hold(
        &self,
        ledger: &Ledger,
        actor: &Actor,
        id: HoldId,
        starts: Timestamp,
        until: End,
    ) -> Result<Vec<Fact>, Outcome> {
        let is_outdated = id.reference.is_some() && (ledger.was_lifted(&id) || until <= End::At(self.stamp));
        let mut open = ledger.open_holds(self.stamp);
        if is_outdated
            || open.any(|hold| hold.id == id && hold.until == until && hold.starts.max(self.stamp) == starts)
        {
            return Ok(Vec::new());
        }
        let is_pause = id.name == HoldName::Pause;
        if until <= End::At(starts) || is_pause && until == End::Never || id.name == HoldName::Suspension {
            return Err(MALFORMED);
        }
        // A pause without a reference replaces that of another owner.
        let is_plain_pause = |hold: &HoldId| hold.name == HoldName::Pause && hold.reference.is_none();
        let is_replaced = |other: &HoldId| {
            is_plain_pause(&id) && is_plain_pause(other) && *other != id && other.may_be_lifted_by(actor)
        };
        let replaced = ledger.open_holds(self.stamp).map(|hold| hold.id).filter(is_replaced);
        Ok(replaced
            .map(|id| Fact::Lift { id })
            .chain([Fact::Hold { id: id.clone(), starts, until }])
            .collect())
    }

    fn lifts(
        &self,
        ledger: &Ledger,
        actor: &Actor,
        name: Option<HoldName>,
        reference: Option<&str>,
    ) -> Result<Vec<Fact>, Outcome> {
        let meant = ledger.open_holds(self.stamp).filter(|hold| {
            name.map_or(hold.is_active(self.stamp), |name| hold.id.name == name)
                && (reference.is_none() || hold.id.reference.as_deref() == reference)
        });
        let (mut lifted, foreign): (Vec<_>, Vec<_>) =
            meant.map(|hold| hold.id).partition(|hold| hold.may_be_lifted_by(actor));
        if lifted.is_empty() && !foreign.is_empty() {
            return Err(Outcome::Declined(Decline::HoldNotOwned));
        }
        if let Some(name) = name.filter(|_| lifted.is_empty() && reference.is_some()) {
            lifted.extend(Some(own_hold(actor, name, reference)?).filter(|id| !ledger.was_lifted(id)));
        }
        Ok(lifted.into_iter().map(|id| Fact::Lift { id }).collect())
    }

    fn undone(
        &self,
        at: u32,
        mut ledger: Ledger,
        actor: &Actor,
        change: LogIndex,
    ) -> Result<Ledger, Outcome> {
        if !ledger.has_stated(change) {
            let is_repeated = self.changes_of(at).any(|later| later.undoes == Some(change));
            return Err(if is_repeated {
                Outcome::Duplicate
            } else {
                Outcome::Declined(Decline::NothingToUndo)
            });
        }
        for (position, entry) in ledger.entries.iter().enumerate().filter(|(_, entry)| entry.index == change)
        {
            match &entry.fact {
                Fact::Hold { id, .. } | Fact::Lift { id } if !id.may_be_lifted_by(actor) => {
                    return Err(Outcome::Declined(Decline::HoldNotOwned));
                }
                Fact::Period { .. } | Fact::Credit { .. } | Fact::Refund { .. }
                    if ledger.is_superseded(position)
                        || !legacy::isolates_imports(self) && ledger.is_continued_import(position) =>
                {
                    return Err(Outcome::Declined(Decline::ChangedSince));
                }
                _ => {}
            }
        }
        ledger.remove_change(change, self.stamp);
        self.admit_ledger(at, ledger, true)
    }

    /// Whether this log entry has a change that is undone by the rules of API version 1.
    pub(crate) fn is_v1_change(&self, at: u32, index: LogIndex) -> bool {
        self.changes_of(at).any(|change| change.index == index && change.has_terms())
            && !self.ledger(at).has_stated(index)
    }
}

impl Step<'_> {
    pub(crate) fn ledger_changed(&mut self, ordinal: u16, event: &LedgerChanged) -> Outcome {
        self.edit_any_license((&event.license, &event.by, &event.reason), |step, edit| {
            let operation = match event.change {
                LedgerChange::Undo { change } => return step.undo(ordinal, edit, event, change),
                LedgerChange::PayPeriod { .. }
                | LedgerChange::RecordPeriod(_)
                | LedgerChange::AddCredit { .. } => LicenseOperation::Paid,
                LedgerChange::RedeemCode { .. } => LicenseOperation::ToppedUp,
                LedgerChange::Refund { .. } => LicenseOperation::PaymentRefunded,
                LedgerChange::PlaceHold { .. } => LicenseOperation::HoldPlaced,
                LedgerChange::LiftHold { .. } | LedgerChange::LiftOneHold { .. } => {
                    LicenseOperation::HoldLifted
                }
                LedgerChange::Cancel { .. } | LedgerChange::CancelAtPeriodEnd => LicenseOperation::Cancelled,
                LedgerChange::WithdrawCancellation => LicenseOperation::CancellationWithdrawn,
            };
            let ledger = step.state.ledger_after(edit.at, event)?;
            if let LedgerChange::RedeemCode { code } = &event.change
                && let Some(code) = step.state.code_at(code)
            {
                step.set_code_status(code, CodeStatus::ToppedUp(edit.at));
                step.continue_trial(edit, code);
            }
            // The license was created before it was known to be a trial.
            if operation == LicenseOperation::Paid && ledger.entries.len() == 1 && ledger.has_only_trials() {
                step.signal_license(edit.at, LicenseChangeKind::Created);
            }
            // A shop lifts the hold of every paid invoice, whether or not there is one.
            let lifts_nothing = operation == LicenseOperation::HoldLifted
                && ledger.open_holds(step.now).count()
                    == step.state.ledger(edit.at).open_holds(step.now).count();
            step.store_ledger(edit, ledger, (!lifts_nothing).then_some(operation));
            Ok(())
        })
    }

    fn undo(
        &mut self,
        ordinal: u16,
        edit: &LicenseEdit<'_>,
        event: &LedgerChanged,
        change: LogIndex,
    ) -> Result<(), Outcome> {
        if self.state.is_v1_change(edit.at, change) {
            return self.undo_v1_change(edit, change);
        }
        let edit = &LicenseEdit { undoes: Some(change), ..*edit };
        let ledger = self.state.ledger_after(edit.at, event)?;
        for entry in self.state.ledger(edit.at).entries.iter().filter(|entry| entry.index == change) {
            let unrefunded =
                entry.fact.payment_reference().filter(|reference| !ledger.is_refunded(reference));
            if let Some(digest) = unrefunded.and_then(|reference| Some(code_of(&reference.parse().ok()?)))
                && self.state.code(&digest).is_some_and(|code| code.status == CodeStatus::ToppedUp(edit.at))
                && let Some(code) = self.state.code_at(&digest)
            {
                self.set_code_status(code, CodeStatus::Unused);
                self.withdraw_plan_after_trial(edit, change);
            }
        }
        // Undoing an import frees the device for a corrected one.
        if ledger.entries.is_empty() && self.state.account(edit.at).is_some_and(|it| it.attached == change) {
            self.detach(ordinal, edit);
        }
        self.store_ledger(edit, ledger, Some(LicenseOperation::Recalculated));
        Ok(())
    }
}

fn checked(reference: &str) -> Result<String, Outcome> {
    (1..=NAMING_CHARS_MAX).contains(&reference.chars().count()).then(|| reference.to_owned()).ok_or(MALFORMED)
}

fn own_hold(actor: &Actor, name: HoldName, reference: Option<&str>) -> Result<HoldId, Outcome> {
    Ok(HoldId { name, owner: Some(clip(&actor.name)), reference: reference.map(checked).transpose()? })
}

fn require_new(ledger: &Ledger, reference: &str, is_same: impl Fn(&Fact) -> bool) -> Result<(), Outcome> {
    match ledger.payment(reference) {
        None => Ok(()),
        Some(known) if is_same(known) => Err(Outcome::Duplicate),
        Some(_) => Err(Outcome::Declined(Decline::PaymentConflict)),
    }
}
