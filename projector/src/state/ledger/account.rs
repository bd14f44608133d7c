//! Translates a ledger's entries into the input of its timeline.

use super::status::millis;
use super::{Entry, Fact, Ledger, RENEWAL_PREFIX};
use events::ids::LicenseId;
use events::time::Timestamp;
use events::vocabulary::billing::End;
use projector_ledger::{Account, Grant, GrantKind, GrantTime, NEVER};
use std::collections::BTreeSet;

impl Ledger {
    /// Adds the entries to an account that has the license's plan and its plan changes. A cancellation stops credit up to
    /// `now`, so that the timeline shows what its withdrawal would give.
    pub(crate) fn account<P>(
        &self,
        now: Timestamp,
        mut account: Account<P>,
        mut plan_of: impl FnMut(&Entry) -> Option<P>,
    ) -> Account<P> {
        let refunded = BTreeSet::from_iter(self.facts().filter_map(Fact::refund_reference));
        let effective = &self.entries[self.first_effective()..];
        let is_paid = |reference: &str| {
            !refunded.contains(reference)
                && effective.iter().any(|it| it.fact.payment_reference() == Some(reference))
        };
        for entry in effective {
            let recorded = entry.recorded.as_millis();
            let (kind, time) = match &entry.fact {
                fact if fact.payment_reference().is_some_and(|it| refunded.contains(it)) => continue,
                Fact::Period { starts, until: End::Never, .. } if entry.code().is_some() => {
                    (GrantKind::Paid, GrantTime::Credit { from: starts.as_millis(), millis: NEVER })
                }
                Fact::Period { starts, until, terms, reference } => {
                    // A renewal follows the earlier payments, and takes their place if one is refunded.
                    let reaches_back = reference.starts_with(RENEWAL_PREFIX) && self.has_lost_payment(entry);
                    let starts = if reaches_back { entry.recorded.min(*starts) } else { *starts };
                    let kind = match terms.is_goodwill {
                        true if terms.is_trial() => GrantKind::Trial,
                        true => GrantKind::Goodwill,
                        false => GrantKind::Paid,
                    };
                    (kind, GrantTime::Period(starts.as_millis()..millis(*until)))
                }
                Fact::EndSet { until } => (GrantKind::Paid, GrantTime::Period(0..millis(*until))),
                Fact::Credit { millis, .. } => {
                    (GrantKind::Paid, GrantTime::Credit { from: recorded, millis: *millis })
                }
                Fact::Balance { credit_millis, .. } => {
                    account.opens = recorded;
                    account.write_offs.clear();
                    (GrantKind::Paid, GrantTime::Credit { from: 0, millis: *credit_millis })
                }
                Fact::Kept { payment, starts, until, .. } if payment.as_deref().is_none_or(is_paid) => {
                    let change = account.changes.iter().find(|change| change.requested > recorded);
                    let ends = millis(*until).min(change.map_or(NEVER, |change| change.starts));
                    (GrantKind::AddOn, GrantTime::Period(starts.as_millis()..ends))
                }
                Fact::Renewal { .. } if self.is_paid_renewal(entry) => {
                    account
                        .grants
                        .retain(|it| !matches!(it.time, GrantTime::Credit { from, .. } if from == recorded));
                    account.write_offs.push(recorded);
                    continue;
                }
                Fact::Interruption { starts, until } => {
                    account.cancellations.push(starts.as_millis()..until.as_millis());
                    continue;
                }
                _ => continue,
            };
            account.grants.push(Grant { plan: plan_of(entry), kind, time });
        }
        account
            .cancellations
            .extend(self.credit_stops_at().map(|starts| starts.as_millis()..now.as_millis()));
        account.pauses = self.pauses();
        account
    }

    /// Whether a payment from before this entry was refunded after it.
    fn has_lost_payment(&self, entry: &Entry) -> bool {
        let (earlier, later) =
            self.entries.split_at(self.entries.partition_point(|it| it.index < entry.index));
        let mut refunds = later.iter().filter_map(|it| it.fact.refund_reference());
        refunds.any(|reference| earlier.iter().any(|it| it.fact.payment_reference() == Some(reference)))
    }
}

impl Entry {
    /// The ID of the code that made this payment.
    pub(crate) fn code(&self) -> Option<LicenseId> {
        self.fact.payment_reference()?.parse().ok()
    }

    /// The name of the plan that the payment names, or that was assumed for it.
    pub(crate) fn plan(&self) -> Option<&str> {
        match &self.fact {
            Fact::Period { terms, .. } if terms.plan.is_some() => terms.plan.as_deref(),
            _ => self.assumed_plan.as_deref(),
        }
    }
}
