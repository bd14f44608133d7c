//! The first ledger of a license that a code created. It is stored at the license's first change, so raising the
//! feature level changes no license.

use super::legacy;
use super::pause::shifted;
use crate::apply::working_state::WorkingState;
use crate::state::ledger::{Entry, Fact, HoldId, Ledger, Origin};
use crate::state::license::{CodeStatus, License, LicenseChange, license_id};
use crate::state::subscription::ChangeDetail;
use crate::vocabulary::LicenseMove;
use events::time::Timestamp;
use events::vocabulary::billing::{End, HoldName};
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::OperationKind;

/// The reference of earlier paid time that is not just the term of one code.
const OPENING_REFERENCE: &str = "opening-balance";

impl WorkingState {
    pub(crate) fn ledger(&self, at: u32) -> Ledger {
        self.stored_ledger(at).or_else(|| self.opening_ledger(at)).unwrap_or_else(|| self.new_ledger([]))
    }

    /// The cause of the command that has suspended a license. Such a command records no license change. In contrast,
    /// suspending the license itself records one, and recalls its token with a command in the same entry.
    pub(crate) fn suspending_command(&self, at: u32) -> Option<&Cause> {
        let license = self.licenses.get(at).filter(|license| license.is_withheld())?;
        let commands = self.index.operations_of.get(&self.device_at(self.handle_of_license(license)?))?;
        let mut commands = commands.iter().filter_map(|at| self.operations.get(*at));
        let command = commands.rfind(|command| command.directive.kind == OperationKind::SuspendLicense)?;
        let change = self.changes_of(at).rfind(|change| change.what == LicenseMove::Suspended);
        change.is_none_or(|change| change.index < command.directive.id.index).then_some(&command.cause)
    }

    /// The payment that a code makes as a top-up.
    pub(crate) fn code_payment(&self, code: u32) -> Option<Fact> {
        let reference = license_id(&self.code_digest_at(code)?).to_string();
        Some(match self.term_millis(code) {
            0 => Fact::period(reference, self.stamp, End::Never),
            millis => Fact::Credit { reference, millis },
        })
    }

    fn opening_ledger(&self, at: u32) -> Option<Ledger> {
        let license = self.licenses.get(at)?;
        let paid = self.paid_until(at);
        let paused_until = license.subscription.paused_until.max(self.stamp);
        let unpaused = if license.is_paused() { shifted(paid, paused_until, self.stamp) } else { paid };
        let until = End::from_expiry(unpaused);
        let payments = [self.spent_pauses(at), Vec::new()]
            .into_iter()
            .find_map(|pauses| self.opening_payments(at, license, until, pauses));
        let mut ledger = payments.unwrap_or_else(|| {
            let fact = Fact::period(OPENING_REFERENCE.to_owned(), license.created_at, until);
            self.new_ledger([Entry::new(license.created, license.created_at, Origin::Derived, fact)])
        });
        let mut add =
            |fact| ledger.entries.push(Entry::new(license.created, self.stamp, Origin::Derived, fact));
        if license.is_paused() {
            add(Fact::Hold {
                id: HoldId::without_owner(HoldName::Pause),
                starts: self.stamp,
                until: End::At(paused_until),
            });
        }
        if license.is_withheld() && !self.is_suspended_by_policy(at) {
            let owner = match self.suspending_command(at) {
                Some(Cause::Operator { name, .. }) => Some(name.clone()),
                Some(Cause::Flag(_)) | None => None,
            };
            add(Fact::Hold {
                id: HoldId { name: HoldName::Suspension, owner, reference: None },
                starts: self.stamp,
                until: End::Never,
            });
        }
        if self.cancellation(at).is_some() {
            add(Fact::Cancellation { ends: Some(license.expires) });
        }
        Some(ledger)
    }

    /// The time that was spent in pauses since the last renewal.
    fn spent_pauses(&self, at: u32) -> Vec<Entry> {
        if legacy::has_single_end_date(self) {
            return Vec::new();
        }
        let mut pauses = Vec::new();
        let mut ended = self.stamp;
        for change in self.changes_of(at).rev().take_while(|it| !it.is_renewal()) {
            if let ChangeDetail::Pause { until } = change.detail {
                let fact = Fact::Hold {
                    id: HoldId::without_owner(HoldName::Pause),
                    starts: change.stamp,
                    until: End::At(until.min(ended)),
                };
                pauses.push(Entry::new(change.index, change.stamp, Origin::Derived, fact));
            }
            match change.what {
                LicenseMove::Suspended | LicenseMove::Resumed => ended = change.stamp,
                LicenseMove::Renewed { expires } if change.cancelled_from.is_some() => {
                    ended = ended.min(expires)
                }
                _ => {}
            }
        }
        pauses
    }

    /// Top-ups since the last renewal and `pauses` become credit, so that an invoice does not swallow them. `None` if that
    /// does not give exactly the paid end.
    fn opening_payments(&self, at: u32, license: &License, paid: End, pauses: Vec<Entry>) -> Option<Ledger> {
        let first = |fact| Entry::new(license.created, license.created_at, Origin::Derived, fact);
        let period = |reference, until| first(Fact::period(reference, license.created_at, until));
        let credit = |change: &LicenseChange| {
            let ChangeDetail::TopUp(digest) = &change.detail else { return None };
            self.code(digest).filter(|code| code.status == CodeStatus::ToppedUp(at))?;
            let fact = self.code_payment(self.code_at(digest)?)?;
            Some(Entry::new(change.index, change.stamp, Origin::Derived, fact))
        };
        let mut credits: Vec<_> =
            self.changes_of(at).rev().take_while(|it| !it.is_renewal()).filter_map(credit).collect();
        credits.reverse();
        credits.extend(pauses);
        credits.sort_by_key(|entry| entry.index);
        let amounts = credits.iter().map(|entry| match entry.fact {
            Fact::Credit { millis, .. } => millis,
            Fact::Hold { starts, until, .. } => until.to_expiry().millis_since(starts),
            _ => 0,
        });
        let total = amounts.fold(0, u64::saturating_add);
        let until = paid
            .time()
            .map_or(paid, |end| End::At(Timestamp::from_millis(end.as_millis().saturating_sub(total))));
        let reference = match self.changes_of(at).any(LicenseChange::is_renewal) {
            true => OPENING_REFERENCE.to_owned(),
            false => self.id_of_license(at)?.to_string(),
        };
        let is_credit = |card: &Fact| matches!(card, Fact::Credit { .. }) && !legacy::infers_plans(self);
        let card = self
            .code_payment(license.code)
            .filter(|card| is_credit(card) || self.batch_of(license).is_some_and(|it| it.kind.is_top_up()));
        let with_credits = |first| self.new_ledger([first].into_iter().chain(credits.iter().cloned()));
        let mut candidates = card.map(first).into_iter().chain([period(reference, until)]).map(with_credits);
        candidates.find(|ledger| ledger.status(self.stamp).paid_until == Some(paid))
    }
}
