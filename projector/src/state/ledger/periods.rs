//! What follows from a ledger's periods apart from paid time: the plan, the grace period, and the gaps between them.

use super::status::BRIDGED_MILLIS;
use super::{Entry, Fact, Ledger, LedgerStatus, Origin};
use events::limits::GRACE_SECONDS_MAX;
use events::time::Timestamp;
use events::vocabulary::billing::End;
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

impl Period<'_> {
    fn affects_plan(&self) -> bool {
        !self.is_refunded && (!self.terms.is_goodwill || self.terms.is_trial())
    }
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

    /// Of the periods that cover the present and name a plan, the one that started last. Time
    /// without such a period continues the plan before it. `rank` orders the plans of periods that start together.
    /// `None` means the plan of the sale, whose rank is `sold`. A first import names that plan, and ties with all earlier periods,
    /// because the age of its export is unknown.
    pub(crate) fn latest_period(
        &self,
        now: Timestamp,
        sold: usize,
        rank: impl Fn(&str) -> usize,
    ) -> Option<Period<'_>> {
        self.latest_period_before(self.entries.len(), now, sold, rank)
    }

    /// Considers only the periods that were recorded before this position.
    fn latest_period_before(
        &self,
        position: usize,
        now: Timestamp,
        sold: usize,
        rank: impl Fn(&str) -> usize,
    ) -> Option<Period<'_>> {
        self.periods().find(|it| it.terms.plan.is_some())?;
        let mut begun =
            Vec::from_iter(self.periods().filter(|it| it.position < position && it.affects_plan()));
        let mut before = now.plus_millis(1);
        loop {
            begun.retain(|it| it.starts < before);
            let covered_until = begun.iter().map(|it| it.until).max()?.min(End::At(before));
            let covering = begun.iter().filter(|it| it.until >= covered_until);
            let named = covering.clone().filter_map(|it| Some((it, it.terms.plan.as_deref()?)));
            let latest = named.max_by_key(|(it, plan)| (it.starts, rank(plan), *plan));
            let import = covering.clone().find(|it| self.is_first_import(it));
            match (latest, import) {
                (Some((period, plan)), Some(import))
                    if period.starts < import.starts && rank(plan) < sold =>
                {
                    return None;
                }
                (None, Some(_)) if covering.clone().count() == 1 => return None,
                (Some((period, _)), _) => return Some(*period),
                (None, _) => {}
            }
            before = covering.map(|it| it.starts).max()?;
        }
    }

    /// If several periods cover the present and none names a plan, the plan that each continues, as in [`Ledger::latest_period`].
    /// Goodwill continues the plan that it had before those periods were recorded.
    pub(crate) fn continued_periods(
        &self,
        now: Timestamp,
        sold: usize,
        rank: impl Fn(&str) -> usize,
    ) -> Vec<Option<Period<'_>>> {
        let covering =
            self.periods().filter(|it| !it.is_refunded && it.starts <= now && End::At(now) < it.until);
        let (covering, goodwill): (Vec<_>, Vec<_>) = covering.partition(Period::affects_plan);
        let first = covering.first().map(|it| it.position);
        let after_goodwill = first.filter(|first| goodwill.iter().any(|it| it.position < *first));
        if covering.len() < 2 && after_goodwill.is_none() || covering.iter().any(|it| it.terms.plan.is_some())
        {
            return Vec::new();
        }
        let continued = |it: &Period<'_>| {
            let before = Timestamp::from_millis(it.starts.as_millis().saturating_sub(1));
            self.latest_period(before, sold, &rank).filter(|_| !self.is_first_import(it))
        };
        let of_goodwill = after_goodwill.and_then(|end| self.latest_period_before(end, now, sold, &rank));
        covering.iter().map(continued).chain(of_goodwill.map(Some)).collect()
    }

    fn is_first_import(&self, period: &Period<'_>) -> bool {
        period.position == 0 && self.entries[0].fact.payment_reference().is_some_and(is_import)
    }

    /// When the time that was paused in the period before `starts` is used up, if it is used from `starts` on.
    pub(super) fn after_saved_time(&self, starts: Timestamp) -> Timestamp {
        let pauses = self.pauses();
        let before = pauses.first().and_then(|_| {
            let paid = self.periods().filter(|it| !it.is_refunded && !it.terms.is_goodwill);
            paid.map(|it| it.starts).filter(|it| *it < starts).max()
        });
        let mut end = starts.as_millis();
        for pause in pauses {
            let from = pause.start.max(before.unwrap_or(starts).as_millis());
            if from < end {
                end = end.saturating_add(pause.end.saturating_sub(from));
            }
        }
        Timestamp::from_millis(end)
    }

    /// The next time at which another period may decide the plan.
    pub(super) fn next_plan_change(&self, now: Timestamp) -> Option<Timestamp> {
        self.periods().find(|it| it.terms.plan.is_some())?;
        let begun = self
            .periods()
            .filter(|it| it.terms.plan.is_some() && !it.is_refunded && it.starts <= now)
            .map(|it| it.starts)
            .max();
        self.periods()
            .flat_map(|it| [Some(it.starts), it.until.time()])
            .flatten()
            .chain(begun.map(|starts| self.after_saved_time(starts)))
            .filter(|it| *it > now)
            .min()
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
        self.entries.retain(|entry| !entry.fact.sets_cancellation());
        let status = self.status_with_grace(now, GRACE_SECONDS_MAX);
        status.is_running || status.paid_again_at.is_some()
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
        let mut recurring = Ledger::default();
        for (position, entry) in self.entries.iter().enumerate() {
            let is_renewal = || paid.iter().any(|it| self.entries[it.position].index == entry.index);
            match entry.fact {
                Fact::Credit { .. } | Fact::Balance { .. } => {}
                Fact::SavedTime { millis } => {
                    let fact = Fact::Balance { credit_millis: millis, paid_until: None };
                    recurring.entries.push(Entry { fact, ..*entry });
                }
                Fact::Period { .. } if !is_paid(position) => {}
                Fact::EndSet { .. } if !is_renewal() => recurring.entries.clear(),
                Fact::Repaid { .. } => {
                    recurring.entries.push(Entry { fact: Fact::Repaid { ends: Timestamp::ZERO }, ..*entry })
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
