//! Derives a license's end date and service status from its ledger.

use super::{Fact, Hold, Ledger};
use events::time::{DAY_MILLIS, Timestamp};
use events::vocabulary::billing::{End, HoldName};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Service continues through a gap of this length between two periods, because many shops end a period on the day or
/// the second before the next one starts.
pub(super) const BRIDGED_MILLIS: u64 = DAY_MILLIS;
const NEVER: u64 = u64::MAX;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LedgerStatus {
    /// The end of the present stretch of paid time, or else of the last one. `None` if there was none.
    pub paid_until: Option<End>,
    /// Like `paid_until`, but capped by the cancellation.
    pub ends: Option<End>,
    pub cancelled_at: Option<Timestamp>,
    /// The end of a grace period that follows `ends`, and is not over.
    pub grace_until: Option<Timestamp>,
    /// Whether `ends` or `grace_until` is in the future.
    pub is_running: bool,
    /// The start of a later stretch of paid time.
    pub paid_again_at: Option<Timestamp>,
    pub credit_millis: u64,
    /// All paid time that is left, without pauses.
    pub unused_millis: u64,
    /// The most important first.
    pub active_holds: Vec<Hold>,
    /// When the status changes without a new entry.
    pub next_change: Option<Timestamp>,
}

/// The paid time up to some moment.
#[derive(Default)]
pub(super) struct Coverage {
    /// Ascending, and separated by unpaid time.
    pub stretches: Vec<Range<u64>>,
    pub credit_millis: u64,
    pub unpaused_millis: u64,
}

/// A time in which the credit stays, or changes at a constant rate.
pub(super) struct Span {
    pub time: Range<u64>,
    pub is_paused: bool,
    /// At its end.
    pub credit_millis: u64,
}

impl LedgerStatus {
    pub(crate) fn service_ends(&self) -> Option<End> {
        self.grace_until.map(End::At).or(self.ends)
    }

    pub(crate) fn may_play(&self) -> bool {
        self.is_running && self.active_holds.is_empty()
    }
}

impl Ledger {
    pub(crate) fn status(&self, now: Timestamp) -> LedgerStatus {
        let past = self.coverage(now.as_millis());
        let all = self.coverage(NEVER);
        let (begun, later) =
            all.stretches.split_at(all.stretches.partition_point(|it| it.start <= now.as_millis()));
        let paid_until = begun.last().map(|stretch| match stretch.end {
            NEVER => End::Never,
            end => End::At(Timestamp::from_millis(end)),
        });
        let cancelled_at = self.cancelled_at();
        let cap = cancelled_at.map_or(End::Never, End::At);
        let ends = paid_until.map(|paid| paid.min(cap));
        let next_stretch = later.first().map(|stretch| Timestamp::from_millis(stretch.start));
        let paid_again_at = next_stretch.filter(|start| End::At(*start) < cap);

        let mut holds: Vec<_> = self.open_holds(now).collect();
        let hold_changes = holds.iter().flat_map(|hold| [Some(hold.starts), hold.until.time()]);
        let changes = hold_changes.chain([
            ends.and_then(End::time),
            next_stretch,
            cancelled_at,
            self.next_plan_change(now),
        ]);
        let next_change = changes.flatten().filter(|time| *time > now).min();
        holds.retain(|hold| hold.is_active(now));
        holds.sort_by_key(|hold| hold.id.name);
        LedgerStatus {
            paid_until,
            ends,
            cancelled_at,
            grace_until: None,
            is_running: ends > Some(End::At(now)),
            paid_again_at,
            credit_millis: past.credit_millis,
            unused_millis: all.unpaused_millis.saturating_sub(past.unpaused_millis),
            active_holds: holds,
            next_change,
        }
    }

    pub(crate) fn cancelled_at(&self) -> Option<Timestamp> {
        let entry = self.cancellation()?;
        if let Fact::Cancellation { ends } = entry.fact {
            return ends;
        }
        let paid = self.coverage(NEVER).stretches.last().map_or(0, |stretch| stretch.end);
        (paid != NEVER).then(|| Timestamp::from_millis(paid).max(entry.recorded))
    }

    /// The times in which pauses save paid time. Ascending, and without overlaps.
    pub(super) fn pauses(&self) -> Vec<Range<u64>> {
        let first = self.first_effective();
        let mut pauses = Vec::new();
        let mut renewed = Vec::new();
        for pause in self.holds().into_iter().filter(|it| it.id.name == HoldName::Pause) {
            let mut time = pause.starts.as_millis()..millis(pause.until);
            for entry in self.entries.iter().skip(first.max(pause.position)) {
                let rest = time.start.max(entry.recorded.as_millis())..time.end;
                match entry.fact {
                    Fact::EndSet { .. } => time.end = 0,
                    Fact::Renewal { paid_until } if !rest.is_empty() && self.is_paid_renewal(entry) => {
                        renewed.push(rest.start..rest.end.min(paid_until.as_millis()))
                    }
                    _ => {}
                }
            }
            pauses.push(time);
        }
        union(renewed, 0).iter().fold(union(pauses, 0), |pauses, cut| {
            let around = |it: &Range<u64>| [it.start..it.end.min(cut.start), it.start.max(cut.end)..it.end];
            pauses.iter().flat_map(around).filter(|it| !it.is_empty()).collect()
        })
    }

    pub(super) fn coverage(&self, stop: u64) -> Coverage {
        self.walk(stop, &mut drop)
    }

    /// Walks through time up to `stop`.
    pub(super) fn walk(&self, stop: u64, visit: &mut dyn FnMut(Span)) -> Coverage {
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
                | Fact::SavedTime { .. } => {}
            }
        }
        let periods = union(periods, BRIDGED_MILLIS);
        let pauses = self.pauses();

        let edges = periods.iter().chain(&pauses).flat_map(|range| [range.start, range.end]);
        let edges: BTreeSet<_> = edges.chain(credits.keys().copied()).chain([stop]).collect();
        for &end in edges.range(start.min(stop)..=stop) {
            let is_paused = covers(&pauses, start);
            coverage.advance(start..end, covers(&periods, start), is_paused);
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
    fn advance(&mut self, time: Range<u64>, has_period: bool, is_paused: bool) {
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

fn millis(end: End) -> u64 {
    end.time().map_or(NEVER, Timestamp::as_millis)
}

fn covers(ascending: &[Range<u64>], time: u64) -> bool {
    ascending
        .get(ascending.partition_point(|range| range.end <= time))
        .is_some_and(|range| range.contains(&time))
}

/// Joins ranges that are at most `gap` apart.
fn union(mut ranges: Vec<Range<u64>>, gap: u64) -> Vec<Range<u64>> {
    ranges.sort_by_key(|range| range.start);
    let mut joined = Vec::new();
    ranges.into_iter().for_each(|range| extend(&mut joined, range, gap));
    joined
}

fn extend(ascending: &mut Vec<Range<u64>>, next: Range<u64>, gap: u64) {
    match ascending.last_mut() {
        _ if next.is_empty() => {}
        Some(last) if next.start <= last.end.saturating_add(gap) => last.end = last.end.max(next.end),
        _ => ascending.push(next),
    }
}
