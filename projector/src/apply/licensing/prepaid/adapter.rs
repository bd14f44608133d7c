//! Maps requests to ledger entries.

pub(super) mod legacy;

use super::pause::shifted;
use super::request::Request;
use crate::apply::working_state::WorkingState;
use crate::state::ledger::{Entry, Fact, HoldId, Ledger, Origin};
use crate::state::license::{License, license_id};
use crate::state::subscription::ChangeDetail;
use events::ids::{CodeDigest, LogIndex};
use events::time::Timestamp;
use events::vocabulary::billing::{End, HoldName};

const PAUSE: HoldId = HoldId::without_owner(HoldName::Pause);

struct Draft<'a> {
    state: &'a WorkingState,
    at: u32,
    license: &'a License,
    ledger: Ledger,
}

impl WorkingState {
    /// The ledger after a request that has passed its checks.
    pub(crate) fn ledger_after_request(&self, at: u32, license: &License, request: Request) -> Ledger {
        let now = self.stamp;
        let mut draft = Draft { state: self, at, license, ledger: self.ledger(at) };
        match request {
            Request::TopUp(code) => {
                self.code_at(&code)
                    .and_then(|code| self.code_payment(code))
                    .into_iter()
                    .for_each(|it| draft.add(it));
                draft.restart();
            }
            Request::RefundTopUp(code) => draft.refund_top_up(code),
            Request::Repay(_) => {
                let ends = if license.has_ended() { license.expires } else { now };
                draft.add(legacy::repayment(self, ends).unwrap_or(Fact::Repaid { ends }));
                draft.cancel(ends);
            }
        }
        draft.ledger
    }

    /// The ledger without a change. `None` if removing entries does not undo it: the change is itself an undo, has no
    /// entries of its own, refunded a payment that was merged since, or is overlaid by entries that were derived later.
    pub(crate) fn ledger_after_undo(&self, at: u32, change: LogIndex) -> Option<Ledger> {
        if legacy::has_single_end_date(self) {
            return None;
        }
        let mut ledger = self.ledger(at);
        let mut own = self.changes_of(at).filter(|it| it.index == change && it.has_terms());
        if own.all(|it| matches!(it.detail, ChangeDetail::Plan { .. })) {
            return Some(ledger);
        }
        let first =
            ledger.entries.iter().position(|it| it.index == change && it.origin == Origin::Adapted)?;
        if let Some(reference) = ledger.entries[first].fact.refund_reference() {
            ledger.payment(reference)?;
        }
        let is_spent = |entry: &Entry| match &entry.fact {
            Fact::Hold { id, .. } => id.reference.is_some(),
            fact => matches!(fact, Fact::Interruption { .. } | Fact::Kept { .. }),
        };
        if ledger.entries[first..].iter().any(|it| it.origin == Origin::Derived && !is_spent(it)) {
            return None;
        }
        ledger.remove_change(change, self.stamp);
        Some(ledger)
    }
}

impl Draft<'_> {
    fn add(&mut self, fact: Fact) {
        self.state.add_entry(&mut self.ledger, Origin::Adapted, fact);
    }

    fn lift(&mut self, is_meant: impl Fn(&HoldId) -> bool) {
        for hold in self.ledger.open_holds(self.state.stamp).filter(|hold| is_meant(&hold.id)) {
            self.add(Fact::Lift { id: hold.id });
        }
    }

    fn is_paid_until(&self, until: End) -> bool {
        self.ledger.status(self.state.stamp).paid_until == Some(until)
    }

    fn set_end(&mut self, until: End) {
        if !self.is_paid_until(until) {
            self.add(Fact::EndSet { until });
        }
    }

    /// A payment withdraws a cancellation, and a license that has ended starts again without its suspension.
    fn restart(&mut self) {
        if self.license.has_ended() {
            self.lift(|hold| hold.owner.is_none());
        }
        if self.ledger.cancellation().is_some() {
            self.add(Fact::Cancellation { ends: None });
        }
    }

    /// The rest of a pause does not count as paid time.
    fn cancel(&mut self, ends: Timestamp) {
        if self.license.subscription.paused_until > ends {
            self.add(Fact::HoldShortened { id: PAUSE, until: ends });
        }
        self.add(Fact::Cancellation { ends: Some(ends) });
    }

    /// Without invoices, the end moves by the code's whole term, even if its credit was used up or replaced by a renewal.
    fn refund_top_up(&mut self, code: CodeDigest) {
        let Draft { state, at, license, .. } = *self;
        self.add(Fact::Refund { reference: license_id(&code).to_string() });
        self.ledger.take_refund_from_renewals();
        let paid = state.end_without_top_up(at, license, code, state.paid_until(at));
        // An end date would replace the plans of the other payments.
        let has_other_plans = !legacy::infers_plans(state) && state.has_other_plans(license, &self.ledger);
        if self.ledger.last_stated().is_some()
            || self.is_paid_until(End::from_expiry(paid))
            || has_other_plans
        {
            return;
        }
        let resumes = license.subscription.paused_until;
        if license.is_paused() && resumes < paid {
            self.add(Fact::EndSet { until: End::At(shifted(paid, resumes, state.stamp)) });
            self.add(Fact::Hold { id: PAUSE, starts: state.stamp, until: End::At(resumes) });
        } else {
            self.set_end(End::from_expiry(paid));
        }
    }
}
