//! Erases a former customer from a license, whose present customer keeps their name and their references.

use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::erasures::Owner;
use crate::state::tenure::{ReferenceHash, Tenure, tenure_id};
use events::ids::CustomerDigest;
use events::vocabulary::billing::LedgerChange;
use events::vocabulary::retention::ReferenceKey;
use std::collections::BTreeSet;

impl WorkingState {
    /// Gives a change the digest under which the ledger has a former customer's payment or hold.
    pub(super) fn conceal_former_reference(&self, at: u32, change: &mut LedgerChange) {
        let is_erased = |license| self.additions.erasures.covers(Owner::License(license), 0);
        if let Some(key) = self.additions.retention.reference_key
            && self.id_of_license(at).is_some_and(is_erased)
            && let Some(reference) = change.reference_mut()
        {
            let mut digest = reference.clone();
            key.conceal(&mut digest);
            if self.ledger(at).entries.iter_mut().any(|it| it.fact.reference_mut() == Some(&mut digest)) {
                *reference = digest;
            }
        }
    }
}

impl Step<'_> {
    /// Runs after the license's customer has changed.
    pub(crate) fn end_tenure(&mut self, at: u32, customer: CustomerDigest) {
        let state = &mut *self.state;
        if let Some((id, license)) = state.id_of_license(at).zip(state.licenses.get(at))
            && state.customer_of(at) != Some(customer)
            && !super::legacy::forgets_former_customers(state)
        {
            let reference = ReferenceHash::of(state.references.get(license.code).unwrap_or_default());
            let tenure = Tenure { license: at, customer, ended: self.index, reference };
            state.additions.tenures.insert(tenure_id(id, customer), tenure);
        }
    }

    pub(super) fn take_tenures(&mut self, customers: &BTreeSet<CustomerDigest>) -> Vec<Tenure> {
        let taken = self.state.additions.tenures.extract_if(.., |_, it| customers.contains(&it.customer));
        taken.map(|(_, tenure)| tenure).collect()
    }

    pub(super) fn erase_tenure(&mut self, tenure: &Tenure, key: &ReferenceKey) {
        let (state, at) = (&*self.state, tenure.license);
        let is_unchanged =
            |code: &u32| state.references.get(*code).map(ReferenceHash::of) == Some(tenure.reference);
        let order = state.licenses.get(at).map(|license| license.code).filter(is_unchanged);
        let changes = state.changes_of(at).filter(|change| change.index <= tenure.ended);
        let cards = changes.filter_map(|change| state.code_at(&change.detail.code()?));
        for code in Vec::from_iter(cards.chain(order)) {
            self.conceal_order_reference(code, key);
        }
        self.erase_license_text(at, tenure.ended, key);
    }
}
