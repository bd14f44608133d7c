//! The account of one license: what was bought, and what was asked. It follows docs/customers/licenses.md and
//! docs/reference/ledger.md, and uses no code of the product. It knows which plans were named, but not which one applies:
//! the laws in `paid_time` judge that.

use super::client::Role;
use super::customer::{DAY, NEVER};
use std::collections::BTreeSet;
use std::ops::Range;

#[derive(Clone, Debug, Default)]
pub struct License {
    pub id: String,
    /// The customer's name in the shop.
    pub name: Option<String>,
    pub order: Option<String>,
    pub import: Option<String>,
    pub code: Option<String>,
    /// A code has created it.
    pub is_prepaid: bool,
    pub is_attached: bool,
    pub payments: Vec<Payment>,
    pub holds: Vec<Hold>,
    /// [`NEVER`] for a cancellation at the period end.
    pub cancels_at: Option<u64>,
    /// That of its plan.
    pub grace: u64,
    /// The plan that was named last.
    pub has_sports: bool,
    /// Whether both plans were named.
    pub is_mixed: bool,
    /// Whether a period has named a plan.
    pub names_plans: bool,
    /// When each explicit plan change starts.
    pub choices: Vec<u64>,
    /// Whether the cluster has feature level 16.
    pub has_timeline: bool,
    /// When earlier cancellations were in effect.
    pub interruptions: Vec<Range<u64>>,
    /// All periods that were ever paid for.
    pub invoices: Vec<Invoice>,
    /// The entitlements of a sale that has more than its plan.
    pub special_order: Option<BTreeSet<&'static str>>,
    /// When renewals have included the credit in their date.
    pub renewals: Vec<u64>,
    pub has_add_on: bool,
    pub add_on_until: u64,
}

#[derive(Clone, Debug)]
pub struct Invoice {
    pub reference: Option<String>,
    pub period: Range<u64>,
    pub is_recurring: bool,
    pub is_refunded: bool,
}

#[derive(Clone, Debug)]
pub struct Payment {
    /// `None` if the customer cannot ask for a refund of it.
    pub reference: Option<String>,
    pub recorded: u64,
    pub period: Range<u64>,
    pub credit: u64,
    pub kind: PaymentKind,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum PaymentKind {
    /// The code that has created the license.
    FirstCode,
    /// A top-up, which belongs to another order.
    Card,
    /// A grace period follows it.
    Recurring,
    Once,
    Goodwill,
}

#[derive(Clone, Debug)]
pub struct Hold {
    pub name: &'static str,
    /// Holds of API version 1 have none.
    pub owner: Option<Role>,
    pub time: Range<u64>,
    /// The parts of a pause that renewals have included in their date.
    pub included: Vec<Range<u64>>,
    /// The log index of a pause that has a reference.
    pub index: Option<u64>,
}

impl Hold {
    pub fn new(name: &'static str, owner: Option<Role>, time: Range<u64>) -> Self {
        Hold { name, owner, time, included: Vec::new(), index: None }
    }

    pub fn is_v1_pause(&self) -> bool {
        self.name == "pause" && self.owner.is_none()
    }

    pub fn may_be_lifted_by(&self, role: Role) -> bool {
        self.owner.is_none_or(|owner| owner == role)
            || match role {
                Role::Shop => false,
                Role::Billing => self.name != "fraud",
                _ => true,
            }
    }
}

impl License {
    pub fn add_period(&mut self, kind: PaymentKind, reference: Option<String>, now: u64, period: Range<u64>) {
        if kind != PaymentKind::Goodwill {
            self.invoices.push(Invoice {
                reference: reference.clone(),
                period: period.clone(),
                is_recurring: kind == PaymentKind::Recurring,
                is_refunded: false,
            });
        }
        self.payments.push(Payment { reference, recorded: now, period, credit: 0, kind });
    }

    pub fn add_credit(&mut self, kind: PaymentKind, reference: Option<String>, now: u64, credit: u64) {
        self.payments.push(Payment { reference, recorded: now, period: 0..0, credit, kind });
    }

    /// The time of the code that creates the license.
    pub fn add_first_code(&mut self, reference: Option<String>, now: u64, ends: u64) {
        match self.has_timeline && ends != NEVER {
            true => self.add_credit(PaymentKind::FirstCode, reference, now, ends - now),
            false => self.add_period(PaymentKind::FirstCode, reference, now, now..ends),
        }
    }

    /// Returns whether that is `sports`.
    pub fn name_other_plan(&mut self) -> bool {
        self.is_mixed = true;
        self.has_sports ^= true;
        self.has_sports
    }

    pub fn cancel(&mut self, now: u64, ends: Option<u64>) {
        self.interruptions.extend(self.interruption(now));
        self.cancels_at = ends;
    }

    /// How long the cancellation has stopped the credit.
    pub fn interruption(&self, now: u64) -> Option<Range<u64>> {
        self.cancels_at.filter(|_| self.has_timeline).map(|starts| starts..now)
    }

    /// A customer who cancels on the last paid day keeps the days of a pause.
    pub fn pause(&mut self, now: u64, pause: Hold, is_replaced: impl Fn(&Hold) -> bool) {
        let before = self.last_paid(now);
        self.lift(now, is_replaced);
        self.holds.push(pause);
        let is_on_last_day = |ends: &u64| *ends > now && before < ends + DAY;
        let ends = self.cancels_at.filter(|ends| self.has_timeline && is_on_last_day(ends));
        if ends.is_some_and(|ends| ends.max(before) < self.last_paid(now)) {
            self.cancels_at = Some(NEVER);
        }
    }

    pub fn refund(&mut self, is_meant: impl Fn(&Payment) -> bool) {
        for payment in self.payments.extract_if(.., |it| is_meant(it)) {
            let is_its = |it: &&mut Invoice| it.reference == payment.reference && it.period == payment.period;
            self.invoices.iter_mut().filter(is_its).for_each(|it| it.is_refunded = true);
            if self.renewals.contains(&payment.recorded) && payment.reference.is_none() {
                self.renewals.retain(|at| *at != payment.recorded);
                self.holds
                    .iter_mut()
                    .for_each(|hold| hold.included.retain(|it| it.start != payment.recorded));
            }
        }
    }

    /// Refunded credit is also taken from each renewal whose date has included it.
    pub fn refund_one(&mut self, reference: &Option<String>) {
        let before = self.clone();
        self.refund(|it| it.reference == *reference);
        let is_credit = before.payments.iter().any(|it| it.reference == *reference && it.credit > 0);
        for &at in before.renewals.iter().filter(|_| is_credit) {
            let included = before.just_before(at).unused(at).saturating_sub(self.just_before(at).unused(at));
            let paid = self.payments.iter_mut().map(|it| (&it.reference, &mut it.period));
            let billed = self.invoices.iter_mut().map(|it| (&it.reference, &mut it.period));
            for (_, period) in
                paid.chain(billed).filter(|(name, period)| name.is_none() && period.start == at)
            {
                period.end = (period.end - included).max(at);
            }
        }
    }

    fn just_before(&self, at: u64) -> License {
        let mut earlier = self.clone();
        earlier.payments.retain(|it| it.recorded < at);
        earlier.renewals.retain(|it| *it < at);
        earlier.interruptions.retain(|it| it.end <= at);
        earlier.cancels_at = None;
        earlier.holds.iter_mut().for_each(|hold| hold.included.retain(|it| it.start < at));
        earlier
    }

    /// A renewal names the new end, so it buys the time between the present end and that date. Before
    /// feature level 15, it keeps no record of paused time.
    pub fn renew(&mut self, kind: PaymentKind, now: u64, end: u64, includes_pauses: bool) {
        let paid = self.paid_until(now);
        if paid <= end {
            self.renewals.push(now);
            self.holds.iter_mut().for_each(|hold| hold.included.extend(includes_pauses.then_some(now..paid)));
            self.add_period(kind, None, now, now..end);
        }
    }

    /// Returns the order, which ends a license without other payments.
    pub fn void(&mut self, now: u64) {
        let is_prepaid = self.is_prepaid;
        let is_own = |it: &Payment| match is_prepaid {
            true => it.kind == PaymentKind::FirstCode,
            false => it.kind != PaymentKind::Card,
        };
        let mut rest = self.clone();
        self.payments
            .iter()
            .filter(|it| is_own(it) && it.credit > 0)
            .for_each(|it| rest.refund_one(&it.reference));
        rest.refund(is_own);
        if rest.payments.iter().any(|it| it.kind != PaymentKind::Goodwill) {
            *self = rest;
        } else if self.could_play(now) {
            let is_running = self.service_ends(now) > now;
            self.refund(|_| true);
            self.lift(now, |hold| is_running && hold.is_v1_pause());
            self.cancel(now, Some(now));
        }
    }

    /// Whether it would play without a further payment, if it were not canceled and had the longest grace period.
    pub fn could_play(&self, now: u64) -> bool {
        self.last_paid(now) > now
            || License { grace: 30 * DAY, cancels_at: None, ..self.clone() }.grace_ends(now) > now
    }

    pub fn dates(&self, now: u64) -> Vec<u64> {
        let holds = self.holds.iter().map(|hold| hold.time.clone());
        let periods = self.invoices.iter().map(|it| it.period.clone());
        let times = holds.chain(periods).chain(self.paid_time(now));
        let mut dates = Vec::from_iter(times.flat_map(|it| [it.start, it.end]));
        dates.extend(self.cancels_at.into_iter().chain(self.choices.iter().copied()));
        dates.extend([self.add_on_until, self.grace_ends(now), self.grace_ends(self.last_paid(now))]);
        dates
    }

    /// Whether somebody has set a date at which the service, the plan or an add-on ends.
    pub fn has_set_dates(&self, now: u64) -> bool {
        let mut dates = self.choices.iter().copied().chain(self.cancels_at).chain([self.add_on_until]);
        dates.any(|date| (now..NEVER).contains(&date))
    }

    pub fn loses_add_on_within_paid_time(&self, now: u64) -> bool {
        let loses = |at| self.has_add_on_at(at) != self.has_add_on_at(now);
        self.dates(now).into_iter().any(|at| at > now && self.paid_until(at) > at && loses(at))
    }

    pub fn may_change_within_paid_time(&self, now: u64) -> bool {
        self.is_mixed || self.loses_add_on_within_paid_time(now)
    }

    /// The paid time that is left.
    pub fn unused(&self, now: u64) -> u64 {
        let paid = self.paid_time(now).into_iter().filter(|it| !self.is_paused_at(it.start));
        paid.map(|it| if it.end == NEVER { NEVER } else { it.end.saturating_sub(it.start.max(now)) }).sum()
    }

    fn is_paused_at(&self, at: u64) -> bool {
        self.holds.iter().any(|hold| hold.name == "pause" && hold.time.contains(&at))
    }

    /// A renewal or a top-up of API version 1 withdraws a cancellation, and restarts an ended license without the
    /// suspension and the pause of that version.
    pub fn restart(&mut self, now: u64) {
        let has_ended = self.service_ends(now) == now;
        self.lift(now, |hold| has_ended && (hold.name == "suspension" || hold.is_v1_pause()));
        self.cancel(now, None);
    }

    pub fn hold(&mut self, name: &'static str, owner: Option<Role>, time: Range<u64>) {
        self.holds.push(Hold::new(name, owner, time));
    }

    pub fn lift(&mut self, now: u64, is_meant: impl Fn(&Hold) -> bool) {
        for hold in self.holds.iter_mut().filter(|hold| is_meant(hold)) {
            hold.time.end = hold.time.end.min(now);
        }
    }

    /// The holds that are active or scheduled.
    pub fn open_holds(&self, now: u64) -> impl Iterator<Item = &Hold> {
        self.holds.iter().filter(move |hold| hold.time.end > now)
    }

    pub fn has_hold(&self, name: &str, now: u64) -> bool {
        self.open_holds(now).any(|hold| hold.name == name)
    }

    /// Whether a hold would let the time of a card run down without service.
    pub fn blocks_cards(&self, now: u64) -> bool {
        let restarts = |hold: &Hold| hold.owner.is_none() && self.service_ends(now) == now;
        let blocks = |hold: &Hold| hold.name != "pause" && hold.time.contains(&now) && !restarts(hold);
        self.has_timeline && self.holds.iter().any(blocks)
    }

    pub fn has_add_on_at(&self, now: u64) -> bool {
        self.has_add_on || now < self.add_on_until
    }

    pub fn service_ends(&self, now: u64) -> u64 {
        self.ends(now).max(self.grace_ends(now))
    }

    /// Grace counts from the time at which the next invoice is due, unless that invoice was refunded.
    fn grace_ends(&self, now: u64) -> u64 {
        let ends = self.ends(now);
        let mut billed = self.clone();
        billed.payments.retain(|it| it.kind == PaymentKind::Recurring);
        let Some(due) = billed.paid_time(0).iter().rfind(|it| it.start < ends).map(|it| it.end.min(ends))
        else {
            return 0;
        };
        let last = billed.payments.iter().map(|it| it.period.start).filter(|start| *start < ends).max();
        let is_next =
            |it: &Invoice| it.is_recurring && Some(it.period.start) > last && it.period.end > due + DAY;
        match self.cancels_at == Some(NEVER) || self.invoices.iter().any(|it| it.is_refunded && is_next(it)) {
            true => 0,
            false => (due + self.grace).min(self.cancels_at.unwrap_or(NEVER)),
        }
    }

    pub fn plays(&self, now: u64) -> bool {
        self.service_ends(now) > now && !self.holds.iter().any(|hold| hold.time.contains(&now))
    }

    pub fn ends(&self, now: u64) -> u64 {
        self.paid_until(now).min(self.cancels_at.unwrap_or(NEVER)).max(now)
    }

    /// The first unpaid moment from `now` on.
    pub fn paid_until(&self, now: u64) -> u64 {
        self.paid_time(now).iter().fold(now, |at, paid| if paid.contains(&at) { paid.end } else { at })
    }

    /// The start of the paid time after the next gap.
    pub fn paid_again_at(&self, now: u64) -> Option<u64> {
        let gap = self.paid_until(now);
        self.paid_time(now).iter().map(|paid| paid.start).find(|start| *start > gap)
    }

    /// Like [`License::paid_again_at`], unless a cancellation comes first.
    pub fn resumes_at(&self, now: u64) -> Option<u64> {
        self.paid_again_at(now).filter(|at| *at < self.cancels_at.unwrap_or(NEVER))
    }

    /// The end of all paid time.
    pub fn last_paid(&self, now: u64) -> u64 {
        self.paid_time(now).last().map_or(now, |paid| paid.end.max(now))
    }

    /// Whether a payment covers this moment. A bridged gap after credit is a gift.
    pub fn is_bought_at(&self, at: u64) -> bool {
        self.spend(at).iter().any(|(time, is_gift)| time.contains(&at) && !is_gift)
    }

    fn paid_time(&self, now: u64) -> Vec<Range<u64>> {
        self.spend(now).into_iter().map(|(time, _)| time).collect()
    }

    /// Spends what was bought, in order. Each millisecond of it is served once: a pause moves it to the credit, and
    /// credit is spent only where no period pays and no cancellation was in effect until `now`. Each time says whether it is a gift.
    fn spend(&self, now: u64) -> Vec<(Range<u64>, bool)> {
        let canceled = Vec::from_iter(self.interruptions.iter().cloned().chain(self.interruption(now)));
        let pauses = || self.holds.iter().filter(|hold| hold.name == "pause");
        let mut moments = BTreeSet::from_iter(self.renewals.iter().copied().chain([NEVER]));
        moments.extend(self.payments.iter().flat_map(|it| [it.recorded, it.period.start, it.period.end]));
        moments.extend(
            pauses().flat_map(|it| it.included.iter().chain([&it.time])).flat_map(|it| [it.start, it.end]),
        );
        moments.extend(canceled.iter().flat_map(|it| [it.start, it.end]));
        let mut credit = 0;
        let mut paid = Vec::new();
        let mut gap_ends = 0;
        for (&from, &to) in moments.iter().zip(moments.iter().skip(1)) {
            if self.renewals.contains(&from) {
                credit = 0;
            }
            credit += self.payments.iter().filter(|it| it.recorded == from).map(|it| it.credit).sum::<u64>();
            credit += if self.has_period_at(from) { to - from } else { 0 };
            let is_included =
                |it: &Hold| it.time.contains(&from) && it.included.iter().any(|part| part.contains(&from));
            let is_paused = self.is_paused_at(from) && !pauses().any(is_included);
            if is_paused || !self.has_period_at(from) && canceled.iter().any(|time| time.contains(&from)) {
                paid.extend((credit > 0).then_some((from..to, false)));
                gap_ends = 0;
                continue;
            }
            let served = credit.min(to - from);
            credit -= served;
            // A gap of up to one day after credit is free too.
            let starts = self.payments.iter().filter(|it| !it.period.is_empty()).map(|it| it.period.start);
            if served > 0 && credit == 0 && self.has_timeline {
                gap_ends =
                    starts.filter(|at| (from + served..=from + served + DAY).contains(at)).min().unwrap_or(0);
            }
            let ends = if from < gap_ends { to } else { from + served };
            let parts = [(from..from + served, false), (from + served..ends, true)];
            paid.extend(parts.into_iter().filter(|(time, _)| !time.is_empty()));
        }
        paid
    }

    /// Overlapping periods count once, and a gap of up to one day between two is free.
    fn has_period_at(&self, at: u64) -> bool {
        let periods = || self.payments.iter().map(|it| &it.period).filter(|period| !period.is_empty());
        let mut ends = periods().map(|it| it.end);
        periods().any(|it| it.contains(&at))
            || ends.any(|end| end <= at && periods().any(|next| at < next.start && next.start <= end + DAY))
    }
}
