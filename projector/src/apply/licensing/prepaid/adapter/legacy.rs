//! The entries of feature level 14, and of the requests of API version 1. Their results must never change.

use super::{Draft, PAUSE};
use crate::apply::licensing::prepaid::legacy::Retired;
pub(super) use crate::apply::licensing::prepaid::legacy::{has_single_end_date, infers_plans};
use crate::apply::working_state::WorkingState;
use crate::features;
use crate::state::ledger::{Fact, HoldId, Ledger, RENEWAL_PREFIX};
use crate::state::license::License;
use events::time::Timestamp;
use events::vocabulary::billing::{End, HoldName};

const SUSPENSION: HoldId = HoldId::without_owner(HoldName::Suspension);

/// Before feature level 15, renewals and repayments set the end, which discarded later periods and pauses.
fn discards_later_entries(state: &WorkingState) -> bool {
    !state.has_level(features::EXACT_PAID_TIME)
}

pub(super) fn repayment(state: &WorkingState, ends: Timestamp) -> Option<Fact> {
    discards_later_entries(state).then_some(Fact::EndSet { until: End::At(ends) })
}

/// The ledger after a request that has passed its checks.
pub(crate) fn ledger_after_retired(
    state: &WorkingState,
    at: u32,
    license: &License,
    request: Retired,
) -> Ledger {
    let now = state.stamp;
    let mut draft = Draft { state, at, license, ledger: state.ledger(at) };
    match request {
        Retired::Renew(expires) if discards_later_entries(state) => {
            draft.add_renewal_period(End::from_expiry(expires));
            draft.restart();
            draft.set_end(End::from_expiry(expires));
        }
        Retired::Renew(expires) => draft.renew(End::from_expiry(expires)),
        Retired::Cancel(ends) => draft.cancel(ends),
        Retired::Pause(until) => draft.add(Fact::Hold { id: PAUSE, starts: now, until: End::At(until) }),
        Retired::Suspend => {
            draft.lift(|hold| *hold == PAUSE);
            draft.add(Fact::Hold { id: SUSPENSION, starts: now, until: End::Never });
        }
        Retired::Resume => draft.lift(HoldId::is_v1),
    }
    draft.ledger
}

impl Draft<'_> {
    /// The date includes the time that the license has. Paid time and pauses after that time stay.
    fn renew(&mut self, until: End) {
        let now = self.state.stamp;
        self.restart();
        let paid = self.ledger.status(now).paid_until.unwrap_or(End::At(now));
        if paid <= until {
            self.add_renewal_period(until);
            if let Some(paid_until) = paid.time().filter(|_| self.ledger.facts().any(Fact::may_give_credit)) {
                self.add(Fact::Renewal { paid_until: paid_until.max(now) });
            }
        }
    }

    fn add_renewal_period(&mut self, until: End) {
        self.add(Fact::period(format!("{RENEWAL_PREFIX}{}", self.state.applied), self.state.stamp, until));
    }
}
