//! What follows from a ledger's periods apart from paid time: the grace period, and the gaps between them.

use super::{Entry, Fact, Ledger, LedgerStatus, Origin};
use events::limits::GRACE_SECONDS_MAX;
use events::time::Timestamp;
use events::vocabulary::billing::End;
use projector_ledger::BRIDGED_MILLIS;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The reference of a renewal is this prefix and its log index.
pub(crate) const RENEWAL_PREFIX: &str = "renewal-";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PeriodTerms {
    /// As the catalog spells it.
    pub plan: Option<String>,
    pub is_goodwill: bool,
}

impl PeriodTerms {
    pub(crate) fn is_trial(&self) -> bool {
        self.is_goodwill && self.plan.is_some()
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Period<'a> {
    pub position: usize,
    pub starts: Timestamp,
    pub until: End,
    pub terms: &'a PeriodTerms,
    pub is_refunded: bool,
    /// An invoice, an import or a renewal, after which another one is expected. A code or goodwill is not.
    is_recurring: bool,
}

impl Ledger {
    pub(crate) fn periods(&self) -> impl Iterator<Item = Period<'_>> {
        let refunded: BTreeSet<_> = self.facts().filter_map(Fact::refund_reference).collect();
        let repaid = self.entries.iter().rposition(|entry| matches!(entry.fact, Fact::Repaid { .. }));
        self.entries.iter().enumerate().filter_map(move |(position, entry)| {
            let Fact::Period { reference, starts, until, terms } = &entry.fact else { return None };
            let is_billed = entry.origin == Origin::Stated || reference.starts_with(RENEWAL_PREFIX);
            Some(Period {
                position,
                starts: *starts,
                until: *until,
                terms,
                is_refunded: Some(position) < repaid || refunded.contains(reference.as_str()),
                is_recurring: is_billed && !terms.is_goodwill,
            })
        })
    }

    /// Like [`Ledger::status`], for a plan with a grace period.
    pub(crate) fn status_with_grace(&self, now: Timestamp, grace_seconds: u32) -> LedgerStatus {
        let mut status = self.status(now);
        if grace_seconds > 0
            && !self.cancels_at_period_end()
            && let Some(End::At(ends)) = status.ends
            && let Some(due) = self.payment_due(ends)
        {
            let until = due.plus_millis(u64::from(grace_seconds) * 1_000);
            let until = status.cancelled_at.map_or(until, |cap| cap.min(until));
            if until > ends.max(now) {
                status.grace_until = Some(until);
                status.is_running = true;
                status.next_change = Some(status.next_change.map_or(until, |next| next.min(until)));
            }
        }
        status
    }

    /// Whether it could play without a further payment: now, in a later period, or after its cancellation is withdrawn or
    /// its grace period is extended.
    pub(crate) fn could_play(mut self, now: Timestamp) -> bool {
        let has_waiting_credit = self.credit_stops_at().is_some() && self.status(now).credit_millis > 0;
        self.entries.retain(|entry| !entry.fact.sets_cancellation());
        let status = self.status_with_grace(now, GRACE_SECONDS_MAX);
        has_waiting_credit || status.is_running || status.paid_again_at.is_some()
    }

    pub(crate) fn has_only_trials(&self) -> bool {
        let payments = self.facts().filter_map(Fact::payment_reference).count();
        payments > 0 && self.periods().filter(|it| it.terms.is_trial()).count() == payments
    }

    /// Whether an invoice is expected after this time, or was until a grace period before it.
    pub(crate) fn is_billed(&self, now: Timestamp) -> bool {
        let is_recent = |end: Timestamp| now.millis_since(end) < u64::from(GRACE_SECONDS_MAX) * 1_000;
        let mut billed =
            self.periods().filter(|it| (it.is_recurring || it.terms.is_trial()) && !it.is_refunded);
        billed.any(|it| it.until.time().is_some_and(is_recent))
    }

    /// All paid time, past and future, with a grace period after each stretch of recurring periods.
    pub(crate) fn total_service_millis(&self, grace_seconds: u32) -> i128 {
        let graces = self.recurring().coverage(u64::MAX).stretches.len() as i128;
        i128::from(self.coverage(u64::MAX).unpaused_millis) + graces * i128::from(grace_seconds) * 1_000
    }

    /// The ledger without the payments after which no invoice is expected.
    pub(super) fn recurring(&self) -> Ledger {
        let paid = Vec::from_iter(self.periods().filter(|it| it.is_recurring && !it.is_refunded));
        let is_paid = |position: usize| paid.binary_search_by_key(&position, |it| it.position).is_ok();
        let mut recurring = self.with_entries([]);
        for (position, entry) in self.entries.iter().enumerate() {
            let restated = |fact| Entry::new(entry.index, entry.recorded, entry.origin, fact);
            let is_renewal = || paid.iter().any(|it| self.entries[it.position].index == entry.index);
            match entry.fact {
                Fact::Credit { .. } | Fact::Balance { .. } => {}
                Fact::SavedTime { millis } => {
                    let fact = Fact::Balance { credit_millis: millis, paid_until: None };
                    recurring.entries.push(restated(fact));
                }
                Fact::Period { .. } if !is_paid(position) => {}
                Fact::EndSet { .. } if !is_renewal() => recurring.entries.clear(),
                Fact::Repaid { .. } => {
                    recurring.entries.push(restated(Fact::Repaid { ends: Timestamp::ZERO }))
                }
                _ => recurring.entries.push(entry.clone()),
            }
        }
        recurring
    }

    /// When the recurring periods before `ends` run out, pauses included. `None` if the period after them was refunded.
    fn payment_due(&self, ends: Timestamp) -> Option<Timestamp> {
        let paid = self.periods().filter(|it| it.is_recurring && !it.is_refunded);
        let last_start = paid.map(|it| it.starts).filter(|start| *start < ends).max();
        let due = Timestamp::from_millis(self.recurring().coverage(ends.as_millis()).stretches.last()?.end);
        let is_refunded = self.periods().any(|it| {
            it.is_recurring
                && it.is_refunded
                && Some(it.starts) > last_start
                && it.until > End::At(due.plus_millis(BRIDGED_MILLIS))
        });
        (!is_refunded).then_some(due)
    }

    /// Whether an invoice or an earlier import has recorded this row of a later subscription.
    pub(crate) fn has_subscription(&self, plan: &str, until: End) -> bool {
        self.periods().filter(|it| bridged(it.until) >= until).any(|it| {
            let is_imported = || self.entries[it.position].fact.payment_reference().is_some_and(is_import);
            it.terms.plan.as_ref().is_some_and(|named| named == plan || is_imported())
        })
    }

    /// The parts of an imported period that no payment covers. An export rounds the end of an invoice up to a whole day,
    /// and still has that end after a refund.
    pub(crate) fn uncovered(&self, mut starts: Timestamp, until: End) -> Vec<(Timestamp, End)> {
        let is_exported = |period: &Period<'_>| {
            !self.entries[period.position].fact.payment_reference().is_some_and(is_import)
                && (period.until..=bridged(period.until)).contains(&until)
        };
        let first = self.first_effective();
        // A renewal's period comes just before the end that it sets.
        let counts =
            |position: usize| self.entries[position].index >= self.entries[first].index || position >= first;
        let mut payments = Vec::from_iter(self.periods().filter(|it| {
            counts(it.position) && !it.terms.is_goodwill && (!it.is_refunded || is_exported(it))
        }));
        payments.sort_by_key(|it| it.starts);
        let mut gaps = Vec::new();
        let mut covered = End::At(starts);
        for payment in payments.iter().filter(|it| End::At(it.starts) < until) {
            if covered < End::At(payment.starts) {
                gaps.push((starts, End::At(payment.starts)));
            }
            covered = covered.max(bridged(payment.until));
            match payment.until {
                End::At(end) if payment.until < until && !is_exported(payment) => starts = starts.max(end),
                _ => return gaps,
            }
        }
        gaps.push((starts, until));
        gaps
    }
}

fn bridged(end: End) -> End {
    end.time().map_or(end, |end| End::At(end.plus_millis(BRIDGED_MILLIS)))
}

/// Whether the projector made up this reference for an imported period.
pub(crate) fn is_import(reference: &str) -> bool {
    reference.strip_prefix("import-").is_some_and(|end| end.parse::<u64>().is_ok())
}
