//! What each customer is owed, by the rules of docs/licenses.md and docs/subscriptions.md. It uses no code of the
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
    pub cancels_at: Option<u64>,
    pub has_sports: bool,
    /// When the license switches to the other plan.
    pub switches_at: Option<u64>,
    pub has_add_on: bool,
}

#[derive(Clone, Debug)]
pub struct Payment {
    /// `None` if the customer cannot ask for a refund of it.
    pub reference: Option<String>,
    pub recorded: u64,
    pub period: Range<u64>,
    pub credit: u64,
}

#[derive(Clone, Debug)]
pub struct Hold {
    pub name: &'static str,
    /// Holds of API version 1 have none.
    pub owner: Option<Role>,
    pub time: Range<u64>,
    pub keeps_paid_time: bool,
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
            dates.extend(license.cancels_at.into_iter().chain(license.switches_at));
        }
        dates.iter().any(|date| time.contains(date))
    }

    /// What a terminal may play, if anything.
    pub fn entitlements(&self, terminal: usize, now: u64) -> Option<BTreeSet<&'static str>> {
        let license =
            self.license_on(terminal).filter(|it| it.plays(now) && self.devices[terminal].is_free(now))?;
        let (_, mut entitlements) = self.plan(license.has_sports_at(now));
        entitlements.extend(license.has_add_on.then_some("kids"));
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
        self.payments.push(Payment { reference, recorded: now, period, credit: 0 });
    }

    pub fn add_credit(&mut self, reference: Option<String>, now: u64, credit: u64) {
        self.payments.push(Payment { reference, recorded: now, period: 0..0, credit });
    }

    /// Replaces all payments, and the time that pauses have added.
    pub fn set_end(&mut self, now: u64, end: u64) {
        self.payments.clear();
        self.add_period(None, now, 0..end);
        self.holds.iter_mut().for_each(|hold| hold.keeps_paid_time = false);
    }

    /// A renewal or a top-up of API version 1 withdraws a cancellation, and restarts an ended license without its suspension.
    pub fn restart(&mut self, now: u64) {
        let has_ended = self.ends(now) == now;
        self.lift(now, |hold| has_ended && hold.name == "suspension");
        self.cancels_at = None;
    }

    pub fn hold(&mut self, name: &'static str, owner: Option<Role>, time: Range<u64>) {
        self.holds.push(Hold { name, owner, time, keeps_paid_time: name == "pause" });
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
        self.has_sports != self.switches_at.is_some_and(|at| at <= now)
    }

    pub fn plays(&self, now: u64) -> bool {
        self.ends(now) > now && !self.holds.iter().any(|hold| hold.time.contains(&now))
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
