//! Derives a license's end date and service status from its ledger.

use super::{Fact, Hold, Ledger};
use events::time::Timestamp;
use events::vocabulary::billing::{End, HoldName};
use projector_ledger::{Account, NEVER, Source, Timeline};
use std::ops::Range;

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
        let [past, all] = self.coverages(now);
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
        let plan_change = if self.lacks_timeline() { self.next_plan_change(now) } else { None };
        let changes = hold_changes.chain([ends.and_then(End::time), next_stretch, cancelled_at, plan_change]);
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

    /// Ascending, and separated by unpaid time.
    pub(crate) fn paid_stretches(&self) -> Vec<Range<u64>> {
        self.coverage(NEVER).stretches
    }

    /// The times in which pauses save paid time. Ascending, and without overlaps.
    pub(crate) fn pauses(&self) -> Vec<Range<u64>> {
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

    /// The paid time up to `stop`.
    pub(super) fn coverage(&self, stop: u64) -> Coverage {
        if self.lacks_timeline() {
            return self.walk(stop, &mut drop);
        }
        self.coverage_in(&self.paid_time(Timestamp::ZERO), stop)
    }

    /// The paid time up to `now`, and all of it.
    fn coverages(&self, now: Timestamp) -> [Coverage; 2] {
        let stops = [now.as_millis(), NEVER];
        if self.lacks_timeline() {
            return stops.map(|stop| self.coverage(stop));
        }
        let timeline = self.paid_time(now);
        stops.map(|stop| self.coverage_in(&timeline, stop))
    }

    /// The timeline without plans.
    fn paid_time(&self, now: Timestamp) -> Timeline<()> {
        self.account(now, Account::new(()), |_| None).timeline()
    }

    fn coverage_in(&self, timeline: &Timeline<()>, stop: u64) -> Coverage {
        let mut coverage = Coverage { credit_millis: timeline.credit_millis(stop), ..Coverage::default() };
        // The time of merged and repaid entries is shown as past service, but is no payment that a pause could save.
        let served = self.facts().skip(self.first_effective()).filter_map(|fact| match *fact {
            Fact::Balance { paid_until, .. } => paid_until,
            Fact::Repaid { ends } => Some(ends),
            _ => None,
        });
        coverage.stretches.extend(served.max().map(|end| 0..end.as_millis().min(stop)));
        for segment in
            timeline.since(0).iter().filter(|it| it.source != Source::Unpaid && it.time.start < stop)
        {
            let time = segment.time.start..segment.time.end.min(stop);
            if segment.source.is_served() {
                coverage.unpaused_millis += time.end - time.start;
            }
            extend(&mut coverage.stretches, time, 0);
        }
        coverage
    }
}

pub(super) fn millis(end: End) -> u64 {
    end.time().map_or(NEVER, Timestamp::as_millis)
}

/// Joins ranges that are at most `gap` apart.
pub(super) fn union(mut ranges: Vec<Range<u64>>, gap: u64) -> Vec<Range<u64>> {
    ranges.sort_by_key(|range| range.start);
    let mut joined = Vec::new();
    ranges.into_iter().for_each(|range| extend(&mut joined, range, gap));
    joined
}

pub(super) fn extend(ascending: &mut Vec<Range<u64>>, next: Range<u64>, gap: u64) {
    match ascending.last_mut() {
        _ if next.is_empty() => {}
        Some(last) if next.start <= last.end.saturating_add(gap) => last.end = last.end.max(next.end),
        _ => ascending.push(next),
    }
}
