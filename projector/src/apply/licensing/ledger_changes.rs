//! Applies a change to a ledger. `payments` and `holds` validate those changes.

use super::legacy;
use super::license_edit::LicenseEdit;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::signal::LicenseChangeKind;
use crate::state::ledger::{Fact, HoldId, LEDGER_ENTRIES_MAX, Ledger, Origin, PeriodTerms};
use crate::state::license::{CodeStatus, code_of};
use crate::vocabulary::LicenseOperation;
use events::ids::LogIndex;
use events::limits::NAMING_CHARS_MAX;
use events::vocabulary::LedgerChanged;
use events::vocabulary::billing::{Actor, HoldAuthority, HoldName, LedgerChange};

pub(super) const MALFORMED: Outcome = Outcome::Declined(Decline::Malformed);

impl WorkingState {
    /// The ledger that an event would leave. Dry runs and the impact of bulk changes use it too.
    pub(crate) fn ledger_after(&self, at: u32, event: &LedgerChanged) -> Result<Ledger, Outcome> {
        let mut ledger = self.ledger(at);
        let open_holds = ledger.open_holds(self.stamp).count();
        let mut change = event.change.clone();
        self.conceal_reference(at, &mut change);
        let actor = &event.actor;
        let overrides_policy = self.lifts_policy_suspension(at, &change);
        if overrides_policy && actor.authority == HoldAuthority::None {
            return Err(Outcome::Declined(Decline::HoldNotOwned));
        }
        self.require_unrefunded(&ledger, actor, &change)?;
        let facts = match change {
            LedgerChange::PayPeriod { reference, starts, until } => {
                let period = self.period(&ledger, &reference, starts, until, PeriodTerms::default())?;
                return self.with_payment(at, ledger, actor, period);
            }
            LedgerChange::RecordPeriod(period) => return self.with_period(at, ledger, actor, &period),
            LedgerChange::AddCredit { reference, seconds } => {
                let credit = self.credit(&ledger, &reference, seconds)?;
                return self.with_payment(at, ledger, actor, credit);
            }
            LedgerChange::RedeemCode { code } => {
                let card = self.code_payment(self.top_up_code(at, &code)?).ok_or(Outcome::Duplicate)?;
                return self.with_payment(at, ledger, actor, card);
            }
            LedgerChange::Refund { reference } => self.refund(&ledger, actor, &reference)?,
            LedgerChange::PlaceHold { name, reference, starts, until } => {
                let id = self.hold_id(&ledger, actor, name, reference.as_deref())?;
                self.hold(&ledger, actor, id, starts.unwrap_or_default().max(self.stamp), until)?
            }
            LedgerChange::LiftHold { name, reference } => {
                self.lifts(&ledger, actor, name, reference.as_deref())?
            }
            LedgerChange::LiftOneHold { name, owner, reference } => {
                let id = HoldId { name, owner, reference };
                if !self.may_lift(actor, &id) {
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
            LedgerChange::Undo { change } => return self.undone(at, ledger, actor, change),
        };
        if facts.is_empty() && !overrides_policy {
            return Err(Outcome::Duplicate);
        }
        facts.into_iter().for_each(|fact| self.add_entry(&mut ledger, Origin::Stated, fact));
        ledger.take_refund_from_renewals();
        // A full ledger must keep nobody from restoring service.
        let is_exempt = ledger.open_holds(self.stamp).count() < open_holds
            || overrides_policy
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
        self.merge_old_entries(at, &mut ledger);
        if ledger.entries.len() > LEDGER_ENTRIES_MAX && !may_exceed_limit {
            return Err(Outcome::Declined(Decline::LedgerFull));
        }
        Ok(ledger)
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
                Fact::Hold { id, .. } | Fact::Lift { id } if !self.may_lift(actor, id) => {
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
            let overrides_policy = step.state.lifts_policy_suspension(edit.at, &event.change);
            // A shop lifts the hold of every paid invoice, whether or not there is one.
            let lifts_nothing = operation == LicenseOperation::HoldLifted
                && !overrides_policy
                && ledger.open_holds(step.now).count()
                    == step.state.ledger(edit.at).open_holds(step.now).count();
            step.postpone_downgrade(edit, &ledger);
            if matches!(
                event.change,
                LedgerChange::PlaceHold { name: HoldName::Unpaid | HoldName::Fraud, .. }
            ) && !legacy::isolates_holds(step.state)
            {
                step.signal_suspension(&edit.id);
            }
            if overrides_policy {
                step.let_go_of(&edit.license);
                step.leave_owner_alone(&edit.id);
            }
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
        self.postpone_downgrade(edit, &ledger);
        self.store_ledger(edit, ledger, Some(LicenseOperation::Recalculated));
        Ok(())
    }
}

pub(super) fn checked(reference: &str) -> Result<String, Outcome> {
    (1..=NAMING_CHARS_MAX).contains(&reference.chars().count()).then(|| reference.to_owned()).ok_or(MALFORMED)
}
