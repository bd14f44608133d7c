//! What each customer is owed, by the rules of docs/customers/licenses.md and docs/customers/codes.md. It uses no code of the
//! product. Times are milliseconds since 1970.

use super::action::{CUSTOMERS, Version};
use super::client::Role;
use std::collections::BTreeSet;
use std::ops::Range;

pub const MINUTE: u64 = 60_000;
pub const DAY: u64 = 24 * 60 * MINUTE;
pub const NEVER: u64 = 1 << 60;
/// One for each customer, and some spares.
pub const TERMINALS: usize = CUSTOMERS + 8;

/// All that the cluster should know. A restore rolls it back.
#[derive(Clone)]
pub struct Books {
    pub level: u16,
    pub customers: Vec<Customer>,
    pub devices: Vec<Device>,
    pub spares: Range<usize>,
    pub plans_have_news: bool,
    pub grace: u64,
    /// Level 13 has merged a pause into a balance, so that its time would not postpone a grace period.
    pub has_merged_pause: bool,
    pub erased: Vec<String>,
    /// When each caller took the service of one customer in a bulk change, without a second approver.
    pub removals: Vec<(Role, u64)>,
}

#[derive(Clone)]
pub struct Customer {
    pub terminal: usize,
    pub license: Option<License>,
    /// The last change if it can be undone: its log index, and the license before it.
    pub undo: Option<(Version, u64, License)>,
}

#[derive(Clone, Default)]
pub struct Device {
    pub restricted_until: u64,
    pub is_revoked: bool,
    pub is_stolen: bool,
    pub is_retired: bool,
    pub is_bound: bool,
    pub has_confirmed_owner: bool,
    /// Its owner has won against a clone with the code, which a terminal without a session needs from then on.
    pub has_proven_owner: bool,
}

#[derive(Clone, Debug, Default)]
pub struct License {
    pub id: String,
    /// The customer's name in the shop.
    pub name: Option<String>,
    pub order: Option<String>,
    pub import: Option<String>,
    pub code: Option<String>,
    pub is_attached: bool,
    pub payments: Vec<Payment>,
    pub holds: Vec<Hold>,
    /// [`NEVER`] for a cancellation at the period end.
    pub cancels_at: Option<u64>,
    /// That of its plan.
    pub grace: u64,
    /// The plan of the sale.
    pub has_sports: bool,
    /// When each explicit plan change starts, and whether it is to `sports`.
    pub choices: Vec<(u64, bool)>,
    /// All periods that were ever paid for.
    pub invoices: Vec<Invoice>,
    pub has_add_on: bool,
    pub add_on_until: u64,
}

#[derive(Clone, Debug)]
pub struct Invoice {
    pub reference: Option<String>,
    pub period: Range<u64>,
    pub has_sports: Option<bool>,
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
    /// A grace period follows it.
    pub is_recurring: bool,
}

#[derive(Clone, Debug)]
pub struct Hold {
    pub name: &'static str,
    /// Holds of API version 1 have none.
    pub owner: Option<Role>,
    pub time: Range<u64>,
    pub keeps_paid_time: bool,
    /// The log index of a pause that has a reference.
    pub index: Option<u64>,
}

impl Books {
    pub fn new(level: u16) -> Self {
        Books {
            level,
            customers: (0..CUSTOMERS)
                .map(|terminal| Customer { terminal, license: None, undo: None })
                .collect(),
            devices: vec![Device::default(); TERMINALS],
            spares: CUSTOMERS..TERMINALS,
            plans_have_news: false,
            grace: 0,
            has_merged_pause: false,
            erased: Vec::new(),
            removals: Vec::new(),
        }
    }

    pub fn plan(&self, has_sports: bool) -> (&'static str, BTreeSet<&'static str>) {
        let name = if has_sports { "sports" } else { "basic" };
        (name, ["tv", name].into_iter().chain(self.plans_have_news.then_some("news")).collect())
    }

    pub fn license_on(&self, terminal: usize) -> Option<&License> {
        self.customers.iter().find(|it| it.terminal == terminal)?.license.as_ref().filter(|it| it.is_attached)
    }

    /// Whether a date of the terminal's license or restriction falls into this time.
    pub fn changes_within(&self, terminal: usize, time: Range<u64>) -> bool {
        let mut dates = Vec::from_iter(self.devices.get(terminal).map(|device| device.restricted_until));
        if let Some(license) = self.license_on(terminal) {
            let holds = license.holds.iter().map(|hold| hold.time.clone());
            dates.extend(holds.chain(license.paid_time()).flat_map(|it| [it.start, it.end]));
            dates.extend(license.cancels_at.into_iter().chain(license.choices.iter().map(|(at, _)| *at)));
            dates.extend(license.invoices.iter().flat_map(|it| [it.period.start, it.period.end]));
            dates.extend([license.add_on_until, license.grace_ends(time.start)]);
        }
        dates.iter().any(|date| time.contains(date))
    }

    /// What a terminal may play, if anything.
    pub fn entitlements(&self, terminal: usize, now: u64) -> Option<BTreeSet<&'static str>> {
        let license =
            self.license_on(terminal).filter(|it| it.plays(now) && self.devices[terminal].is_free(now))?;
        let (_, mut entitlements) = self.plan(license.has_sports_at(now));
        entitlements.extend(license.has_add_on_at(now).then_some("kids"));
        Some(entitlements)
    }
}

impl Device {
    pub fn is_free(&self, now: u64) -> bool {
        self.restricted_until <= now && !self.is_revoked && !self.is_stolen
    }
}

impl Hold {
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
    pub fn add_period(&mut self, reference: Option<String>, now: u64, period: Range<u64>) {
        self.add_invoice(reference, now, period, true);
    }

    pub fn add_prepaid(&mut self, reference: Option<String>, now: u64, period: Range<u64>) {
        self.add_invoice(reference, now, period, false);
    }

    pub fn add_invoice(
        &mut self,
        reference: Option<String>,
        now: u64,
        period: Range<u64>,
        is_recurring: bool,
    ) -> &mut Invoice {
        self.payments.push(Payment {
            reference: reference.clone(),
            recorded: now,
            period: period.clone(),
            credit: 0,
            is_recurring,
        });
        self.invoices.push_mut(Invoice {
            reference,
            period,
            has_sports: None,
            is_recurring,
            is_refunded: false,
        })
    }

    pub fn add_goodwill(&mut self, now: u64, period: Range<u64>) {
        self.payments.push(Payment {
            reference: None,
            recorded: now,
            period,
            credit: 0,
            is_recurring: false,
        });
    }

    pub fn add_credit(&mut self, reference: Option<String>, now: u64, credit: u64) {
        self.payments.push(Payment { reference, recorded: now, period: 0..0, credit, is_recurring: false });
    }

    /// Replaces all payments, and the time that pauses have added.
    pub fn set_end(&mut self, now: u64, end: u64) {
        self.payments.clear();
        self.add_goodwill(now, 0..end);
        self.holds.iter_mut().for_each(|hold| hold.keeps_paid_time = false);
    }

    /// Like [`License::set_end`]. If nothing would have moved that end, a pause after it still saves later payments.
    pub fn renew(&mut self, now: u64, end: u64) {
        self.add_goodwill(now, now..end);
        let is_unmoved = self.paid_until(now) == end;
        let later = Vec::from_iter(self.holds.extract_if(.., |hold| is_unmoved && hold.time.start >= end));
        self.set_end(now, end);
        self.holds.extend(later);
    }

    /// A renewal or a top-up of API version 1 withdraws a cancellation, and restarts an ended license without the
    /// suspension and the pause of that version.
    pub fn restart(&mut self, now: u64) {
        let has_ended = self.service_ends(now) == now;
        self.lift(now, |hold| has_ended && (hold.name == "suspension" || hold.is_v1_pause()));
        self.cancels_at = None;
    }

    pub fn hold(&mut self, name: &'static str, owner: Option<Role>, time: Range<u64>) {
        self.holds.push(Hold { name, owner, time, keeps_paid_time: name == "pause", index: None });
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

    pub fn has_sports_at(&self, now: u64) -> bool {
        let choice = self.choices.iter().copied().rfind(|(at, _)| *at <= now);
        let latest = self.paid_plan(now).into_iter().chain(choice).max_by_key(|(starts, _)| *starts);
        latest.map_or(self.has_sports, |(_, has_sports)| has_sports)
    }

    /// The plan that the periods name for this time, and since when. Where none does, the plan before continues.
    fn paid_plan(&self, at: u64) -> Option<(u64, bool)> {
        let begun = || self.invoices.iter().filter(|it| !it.is_refunded && it.period.start <= at);
        let covering = || begun().filter(|it| it.period.contains(&at));
        covering().filter_map(|it| Some((it.period.start, it.has_sports?))).max().or_else(|| {
            let edge =
                covering().map(|it| it.period.start).max().or(begun().map(|it| it.period.end).max())?;
            self.paid_plan(edge - 1)
        })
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
        billed.payments.retain(|it| it.is_recurring);
        let Some(due) = billed.paid_time().iter().rfind(|it| it.start < ends).map(|it| it.end.min(ends))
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
        self.paid_time().iter().fold(now, |at, paid| if paid.contains(&at) { paid.end } else { at })
    }

    /// The start of the paid time after the next gap.
    pub fn paid_again_at(&self, now: u64) -> Option<u64> {
        let gap = self.paid_until(now);
        self.paid_time().iter().map(|paid| paid.start).find(|start| *start > gap)
    }

    /// The end of all paid time.
    pub fn last_paid(&self, now: u64) -> u64 {
        self.paid_time().last().map_or(now, |paid| paid.end.max(now))
    }

    /// Spends what was bought, in order. Each millisecond of it is served once: a pause moves it to the credit, and
    /// credit is spent only where no period pays.
    fn paid_time(&self) -> Vec<Range<u64>> {
        let pauses = || self.holds.iter().filter(|hold| hold.keeps_paid_time).map(|hold| &hold.time);
        let mut moments = BTreeSet::from([NEVER]);
        moments.extend(self.payments.iter().flat_map(|it| [it.recorded, it.period.start, it.period.end]));
        moments.extend(pauses().flat_map(|pause| [pause.start, pause.end]));
        let mut credit = 0;
        let mut paid = Vec::new();
        for (&from, &to) in moments.iter().zip(moments.iter().skip(1)) {
            credit += self.payments.iter().filter(|it| it.recorded == from).map(|it| it.credit).sum::<u64>();
            credit += if self.has_period_at(from) { to - from } else { 0 };
            if credit > 0 && pauses().any(|pause| pause.contains(&from)) {
                paid.push(from..to);
            } else if credit > 0 {
                let served = credit.min(to - from);
                credit -= served;
                paid.push(from..from + served);
            }
        }
        paid
    }

    /// Overlapping periods count once, and a gap of up to one day between two is free.
    fn has_period_at(&self, at: u64) -> bool {
        let periods = || self.payments.iter().map(|it| &it.period).filter(|period| !period.is_empty());
        periods().any(|it| {
            it.contains(&at)
                || it.end <= at && periods().any(|next| at < next.start && next.start <= it.end + DAY)
        })
    }
}
