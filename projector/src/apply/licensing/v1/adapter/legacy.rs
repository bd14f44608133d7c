//! The entries of feature level 14, which also discard later periods and pauses. Their results must never change.

use super::Draft;
use crate::state::ledger::Fact;
use events::time::Timestamp;
use events::vocabulary::billing::End;

pub(super) fn repayment(ends: Timestamp) -> Fact {
    Fact::EndSet { until: End::At(ends) }
}

impl Draft<'_> {
    pub(super) fn renew_by_setting_end(&mut self, until: End) {
        self.add_renewal_period(until);
        self.restart();
        self.set_end(until);
    }
}
