//! Before feature level 16, paid time had no plans, and credit ran during a cancellation.

use crate::state::ledger::status::{Coverage, extend, millis, union};
use crate::state::ledger::{Fact, Ledger};
use projector_ledger::BRIDGED_MILLIS;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// A time in which the credit stays, or changes at a constant rate.
pub(crate) struct Span {
    pub time: Range<u64>,
    pub is_paused: bool,
    /// At its end.
    pub credit_millis: u64,
}

impl Ledger {
    /// Walks through time up to `stop`.
    pub(in crate::state::ledger) fn walk(&self, stop: u64, visit: &mut dyn FnMut(Span)) -> Coverage {
        let first = self.first_effective();
        let refunded: BTreeSet<_> = self.facts().filter_map(Fact::refund_reference).collect();
        let mut coverage = Coverage::default();
        let mut start = 0;
        let mut periods = Vec::new();
        let mut credits = BTreeMap::<u64, u64>::new();
        let mut repaid = None;
        let mut renewals = BTreeSet::new();
        for entry in self.entries.iter().skip(first) {
            match entry.fact {
                _ if entry.fact.payment_reference().is_some_and(|it| refunded.contains(it)) => {}
                Fact::Period { starts, until, .. } => periods.push(starts.as_millis()..millis(until)),
                Fact::EndSet { until } => periods.push(0..millis(until)),
                Fact::Repaid { ends } => repaid = Some(0..ends.as_millis().min(stop)),
                Fact::Renewal { .. } if self.is_paid_renewal(entry) => {
                    renewals.insert(entry.recorded.as_millis());
                    credits.insert(entry.recorded.as_millis(), 0);
                }
                Fact::Credit { millis, .. } => {
                    let sum = credits.entry(entry.recorded.as_millis()).or_default();
                    *sum = sum.saturating_add(millis);
                }
                Fact::Balance { credit_millis, paid_until } => {
                    renewals.clear();
                    start = entry.recorded.as_millis();
                    coverage.credit_millis = credit_millis;
                    coverage.stretches.extend(paid_until.map(|end| 0..end.as_millis()));
                }
                Fact::Refund { .. }
                | Fact::Renewal { .. }
                | Fact::RenewalShortened { .. }
                | Fact::Hold { .. }
                | Fact::Lift { .. }
                | Fact::HoldShortened { .. }
                | Fact::Cancellation { .. }
                | Fact::CancellationAtPeriodEnd
                | Fact::SavedTime { .. }
                | Fact::Interruption { .. }
                | Fact::Kept { .. } => {}
            }
        }
        let periods = union(periods, BRIDGED_MILLIS);
        let pauses = self.pauses();

        let edges = periods.iter().chain(&pauses).flat_map(|range| [range.start, range.end]);
        let edges: BTreeSet<_> = edges.chain(credits.keys().copied()).chain([stop]).collect();
        for &end in edges.range(start.min(stop)..=stop) {
            let is_paused = covers(&pauses, start);
            coverage.advance_by(start..end, covers(&periods, start), is_paused);
            visit(Span { time: start..end, is_paused, credit_millis: coverage.credit_millis });
            if renewals.contains(&end) {
                coverage.credit_millis = 0;
            }
            coverage.credit_millis = coverage.credit_millis.saturating_add(credits.remove(&end).unwrap_or(0));
            start = end;
        }
        // That time is shown as past service, but is no payment that a pause could save.
        if let Some(served) = repaid {
            coverage.stretches.push(served);
            coverage.stretches = union(coverage.stretches, 0);
        }
        coverage
    }
}

impl Coverage {
    fn advance_by(&mut self, time: Range<u64>, has_period: bool, is_paused: bool) {
        let length = time.end.saturating_sub(time.start);
        let paid = match (has_period, is_paused) {
            (true, false) => length,
            (true, true) => {
                self.credit_millis = self.credit_millis.saturating_add(length);
                length
            }
            (false, true) if self.credit_millis > 0 => length,
            (false, _) => {
                let used = length.min(self.credit_millis);
                self.credit_millis -= used;
                used
            }
        };
        if !is_paused {
            self.unpaused_millis += paid;
        }
        extend(&mut self.stretches, time.start..time.start + paid, 0);
    }
}

fn covers(ascending: &[Range<u64>], time: u64) -> bool {
    ascending
        .get(ascending.partition_point(|range| range.end <= time))
        .is_some_and(|range| range.contains(&time))
}
