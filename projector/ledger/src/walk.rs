//! Walks through time once, and applies the five rules.

use crate::account::{Account, Grant, GrantKind, GrantTime, PlanChange};
use crate::timeline::{Plans, Segment, Source};
use crate::{BRIDGED_MILLIS, NEVER};
use std::collections::VecDeque;
use std::ops::Range;

/// Time that waits until no period covers the license.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Credit<P> {
    pub millis: u64,
    /// `None` continues the time before it.
    pub plans: Option<Plans<P>>,
    /// When it was bought. Zero for paused time, to which every plan change applies.
    bought: u64,
}

/// Things that happen at the same time apply in this order.
#[derive(Clone)]
enum Event<'a, P> {
    WriteOff,
    /// With its end.
    Period(&'a Grant<P>, u64),
    Credit(Credit<P>),
    Change(&'a PlanChange<P>),
}

/// A period that has started.
struct Period<P> {
    time: Range<u64>,
    kind: GrantKind,
    plans: Vec<P>,
    names_plan: bool,
}

pub(crate) struct Walk<'a, P> {
    account: &'a Account<P>,
    now: u64,
    /// The one that started last is at the end. Those below it may have ended.
    paid: Vec<Period<P>>,
    /// Trials, goodwill and add-ons that have not ended.
    gifts: Vec<Period<P>>,
    change: Option<&'a PlanChange<P>>,
    change_applies_to_credit: bool,
    /// The plans of the last paid time or plan change.
    last_paid: Vec<P>,
    /// Whether service has not lapsed since then.
    last_paid_reaches: bool,
    /// What the license had last, without add-ons.
    last: Plans<P>,
    served_until: u64,
    credit_millis: u64,
    pub credit: VecDeque<Credit<P>>,
    pub segments: Vec<Segment<P>>,
}

impl<'a, P: Clone + Ord> Walk<'a, P> {
    pub(crate) fn through(account: &'a Account<P>, stop: u64) -> Self {
        let mut walk = Walk {
            account,
            now: 0,
            paid: Vec::new(),
            gifts: Vec::new(),
            change: None,
            change_applies_to_credit: false,
            last_paid: Vec::new(),
            last_paid_reaches: false,
            last: Plans::of(vec![account.plan.clone()]),
            served_until: 0,
            credit_millis: 0,
            credit: VecDeque::new(),
            segments: Vec::new(),
        };
        let events = events(account);
        let periods = events.iter().filter_map(|(starts, event)| match *event {
            Event::Period(grant, ends) => Some((grant.kind, *starts..ends)),
            _ => None,
        });
        let with_time = periods.clone().filter(|(kind, _)| *kind != GrantKind::AddOn);
        let covered = Times::of(with_time.map(|(_, time)| time), BRIDGED_MILLIS);
        let paused = Times::of(account.pauses.iter().cloned(), 0);
        let canceled = Times::of(account.cancellations.iter().cloned(), 0);

        let ranges = periods.map(|(_, time)| time).chain(paused.0.iter().chain(&canceled.0).cloned());
        let mut edges = Vec::from_iter(ranges.flat_map(|time| [time.start, time.end]));
        edges.extend(events.iter().map(|(time, _)| *time).chain([account.opens, stop]));
        edges.sort_unstable();
        edges.dedup();
        let mut events = events.into_iter().peekable();
        for edge in edges.into_iter().take_while(|edge| *edge <= stop) {
            while walk.now < edge {
                let is_paused = walk.now >= account.opens && paused.contains(walk.now);
                match covered.next(walk.now) {
                    Some(period) if period.contains(&walk.now) => walk.use_period(edge, is_paused),
                    next => {
                        let is_stopped = is_paused || canceled.contains(walk.now);
                        walk.use_credit(edge, is_stopped, next.map(|period| period.start));
                    }
                }
            }
            walk.gifts.retain(|gift| gift.time.end > edge);
            while let Some((_, event)) = events.next_if(|(time, _)| *time == edge) {
                walk.apply(event);
            }
        }
        walk
    }

    fn apply(&mut self, event: Event<'a, P>) {
        match event {
            Event::WriteOff => {
                self.credit.clear();
                self.credit_millis = 0;
            }
            Event::Credit(credit) => self.save(credit),
            Event::Period(_, ends) if ends <= self.now => {}
            Event::Period(Grant { plan, kind, .. }, ends) => {
                let plans = plan.clone().map_or_else(|| self.continued(), |plan| vec![plan]);
                let period = Period { time: self.now..ends, kind: *kind, plans, names_plan: plan.is_some() };
                if *kind == GrantKind::Paid {
                    self.change_applies_to_credit &= plan.is_none();
                    self.paid.push(period);
                } else {
                    self.gifts.push(period);
                }
            }
            Event::Change(change) => {
                let plans = vec![change.plan.clone()];
                let started = self.paid.iter_mut().chain(&mut self.gifts);
                for period in started.filter(|period| period.kind != GrantKind::AddOn) {
                    period.plans.clone_from(&plans);
                }
                self.change = Some(change);
                self.change_applies_to_credit = true;
                self.last_paid.clone_from(&plans);
                self.last = Plans::of(plans);
            }
        }
    }

    /// The plans of a grant that names none, and starts now.
    fn continued(&self) -> Vec<P> {
        match self.last_paid_reaches && !self.has_lapsed() {
            true => self.last_paid.clone(),
            false => vec![self.change.map_or(&self.account.plan, |change| &change.plan).clone()],
        }
    }

    /// The account lacks some of the periods before its opening, so gaps there prove nothing.
    fn has_lapsed(&self) -> bool {
        self.now > self.account.opens && self.now - self.served_until > BRIDGED_MILLIS
    }

    fn use_period(&mut self, until: u64, is_paused: bool) {
        let paid = self.deciding_periods();
        let gifts = || self.gifts.iter().filter(|gift| gift.kind != GrantKind::AddOn);
        let (source, mut plans) = match gifts().next_back() {
            _ if !paid.is_empty() => (Source::Period, Plans::of(paid)),
            None => (Source::Gap, self.last.clone()),
            Some(gift) => {
                let source = if gift.kind == GrantKind::Trial { Source::Trial } else { Source::Goodwill };
                (source, self.next_credit().unwrap_or(Plans::of(Vec::new())))
            }
        };
        for gift in gifts().rev() {
            if gift.names_plan || plans.iter().next().is_none() {
                plans.add(&gift.plans);
            }
        }
        let time = self.now..until;
        self.advance(until, if is_paused { Source::Saved } else { source }, plans);
        if is_paused {
            let plans = self.segments.last().map(|segment| segment.plans.clone());
            self.save(Credit { millis: time.end - time.start, plans, bought: 0 });
        }
    }

    /// The plans of the paid periods that started last, among those that have not ended.
    fn deciding_periods(&mut self) -> Vec<P> {
        while self.paid.pop_if(|period| period.time.end <= self.now).is_some() {}
        let latest = self.paid.last().map(|period| period.time.start);
        let together = self.paid.iter().rev().take_while(|period| Some(period.time.start) == latest);
        let running = together.filter(|period| period.time.end > self.now);
        let mut plans = Vec::from_iter(running.flat_map(|period| &period.plans).cloned());
        // The result must not depend on the order in which they were recorded.
        plans.sort();
        plans.dedup();
        plans
    }

    fn use_credit(&mut self, until: u64, is_stopped: bool, next_period: Option<u64>) {
        let has_run_out = self.segments.last().is_some_and(|last| last.source.is_served());
        let is_gap = has_run_out && next_period.is_some_and(|starts| starts - self.now <= BRIDGED_MILLIS);
        match self.next_credit() {
            None if is_gap && !is_stopped => self.advance(until, Source::Gap, self.last.clone()),
            None if self.last_paid.is_empty() => self.advance(until, Source::Unpaid, self.last.clone()),
            None => self.advance(until, Source::Unpaid, Plans::of(self.last_paid.clone())),
            Some(plans) if is_stopped => self.advance(until, Source::Waiting, plans),
            Some(plans) => {
                let millis = self.credit[0].millis.min(until - self.now);
                self.advance(self.now + millis, Source::Credit, plans);
                self.credit[0].millis -= millis;
                self.credit_millis = self.credit_millis.saturating_sub(millis);
                self.credit.pop_front_if(|credit| credit.millis == 0);
            }
        }
    }

    /// The plans that the oldest credit would have if it ran now.
    fn next_credit(&self) -> Option<Plans<P>> {
        let credit = self.credit.front()?;
        let change = self.change.filter(|it| self.change_applies_to_credit && credit.bought <= it.requested);
        Some(match (change, &credit.plans) {
            (Some(change), _) => Plans::of(vec![change.plan.clone()]),
            (None, Some(plans)) => plans.clone(),
            (None, None) => Plans::of(self.continued()),
        })
    }

    fn save(&mut self, credit: Credit<P>) {
        self.credit_millis = self.credit_millis.saturating_add(credit.millis);
        self.credit.extend((credit.millis > 0).then_some(credit));
    }

    fn advance(&mut self, until: u64, source: Source, mut plans: Plans<P>) {
        if source != Source::Unpaid {
            self.last_paid_reaches = !plans.paid.is_empty() || self.last_paid_reaches && !self.has_lapsed();
            self.served_until = until;
            self.last.clone_from(&plans);
            if !plans.paid.is_empty() {
                self.last_paid.clone_from(&plans.paid);
            }
        }
        for add_on in self.gifts.iter().filter(|gift| gift.kind == GrantKind::AddOn) {
            plans.add(&add_on.plans);
        }
        let time = std::mem::replace(&mut self.now, until)..until;
        if time.start >= self.account.opens {
            self.segments.push(Segment { time, plans, source, credit_millis: self.credit_millis });
        }
    }
}

impl<P: Clone + Ord> Plans<P> {
    fn of(paid: Vec<P>) -> Self {
        Plans { paid, added: Vec::new() }
    }

    fn add(&mut self, plans: &[P]) {
        for plan in plans {
            if self.iter().all(|known| known != plan) {
                self.added.push(plan.clone());
            }
        }
    }
}

fn events<P: Clone + Ord>(account: &Account<P>) -> Vec<(u64, Event<'_, P>)> {
    let write_offs = account.write_offs.iter().map(|time| (*time, Event::WriteOff));
    let grants = account.grants.iter().map(|grant| match grant.time {
        GrantTime::Period(Range { start, end }) => (start, Event::Period(grant, end)),
        GrantTime::Credit { from, millis } => {
            let plans = grant.plan.clone().map(|plan| Plans::of(vec![plan]));
            (account.opens.max(from), Event::Credit(Credit { millis, plans, bought: from }))
        }
    });
    let changes = account.changes.iter().map(|change| (change.starts, Event::Change(change)));
    let mut events =
        Vec::from_iter(write_offs.chain(grants).chain(changes).filter(|(time, _)| *time < NEVER));
    events.sort_by_key(|(time, _)| *time);
    joined(&events)
}

/// Makes one period of those that renew a plan while nothing else happens, so that a long account is quick to walk.
fn joined<'a, P: Clone + Ord>(events: &[(u64, Event<'a, P>)]) -> Vec<(u64, Event<'a, P>)> {
    let mut joined = Vec::new();
    let mut follows_one = false;
    for together in events.chunk_by(|one, other| one.0 == other.0) {
        match (joined.last_mut(), together) {
            (Some((_, Event::Period(last, ends))), [(starts, Event::Period(next, until))])
                if follows_one
                    && (*ends, last.kind, next.kind) == (*starts, GrantKind::Paid, GrantKind::Paid)
                    && starts < until
                    && last.plan == next.plan =>
            {
                *ends = *until;
            }
            _ => joined.extend_from_slice(together),
        }
        follows_one = together.len() == 1;
    }
    joined
}

/// Ascending ranges without overlaps.
struct Times(Vec<Range<u64>>);

impl Times {
    /// Joins the ranges that are at most `gap` apart.
    fn of(ranges: impl Iterator<Item = Range<u64>>, gap: u64) -> Self {
        let mut ranges = Vec::from_iter(ranges.filter(|range| !range.is_empty()));
        ranges.sort_by_key(|range| range.start);
        ranges.dedup_by(|next, last| {
            let joins = next.start <= last.end.saturating_add(gap);
            last.end = if joins { last.end.max(next.end) } else { last.end };
            joins
        });
        Times(ranges)
    }

    /// The first range that ends after this time.
    fn next(&self, time: u64) -> Option<&Range<u64>> {
        self.0.get(self.0.partition_point(|range| range.end <= time))
    }

    fn contains(&self, time: u64) -> bool {
        self.next(time).is_some_and(|range| range.contains(&time))
    }
}
