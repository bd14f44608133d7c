//! The books: what each customer has bought, and what was done to each device. Times are milliseconds since 1970.

use super::action::{CUSTOMERS, Version};
use super::client::Role;
use super::license::License;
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
    pub has_catalog: bool,
    /// The plans for which codes were issued, by whether they have sports.
    pub sold_plans: BTreeSet<bool>,
    pub plans_have_news: bool,
    pub grace: u64,
    /// The log index up to which the history has expired.
    pub expired_through: u64,
    pub erased: Vec<String>,
    pub reasons: super::erased::Reasons,
    /// When each caller took the service of one customer in a bulk change, without a second approver.
    pub removals: Vec<(Role, u64)>,
}

#[derive(Clone)]
pub struct Customer {
    pub terminal: usize,
    pub license: Option<License>,
    pub undo: Option<LastChange>,
}

#[derive(Clone)]
pub struct LastChange {
    pub version: Version,
    pub index: u64,
    pub at: u64,
    pub before: License,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Dispute {
    #[default]
    None,
    /// One copy has appeared, and the owner and support are following the manual without a disturbance.
    Attended,
    /// The code, support or a hardware key has decided for the owner.
    Decided,
    /// Nobody has decided, or the decision has ended while a copy was still switched on.
    Open,
}

#[derive(Clone, Default)]
pub struct Device {
    pub restricted_until: u64,
    pub is_revoked: bool,
    pub is_stolen: bool,
    pub is_retired: bool,
    pub is_bound: bool,
    /// That looks like a copy.
    pub has_lost_writes: bool,
    /// The cluster knows its terminal and what that supports.
    pub has_played: bool,
    pub has_confirmed_owner: bool,
    /// The confirmed terminal has been reset.
    pub awaits_confirmation: bool,
    pub has_code_from_dispute: bool,
    /// Lost writes count too.
    pub was_copied_since_confirmation: bool,
    pub dispute: Dispute,
    pub home: Option<Home>,
}

/// A network from which the terminal has played on several days.
#[derive(Clone)]
pub struct Home {
    pub network: usize,
    /// The license's ID and customer at that time.
    pub holder: (String, Option<String>),
    pub until: u64,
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
            has_catalog: false,
            sold_plans: BTreeSet::new(),
            plans_have_news: false,
            grace: 0,
            expired_through: 0,
            erased: Vec::new(),
            reasons: Default::default(),
            removals: Vec::new(),
        }
    }

    pub fn plan(&self, has_sports: bool) -> (&'static str, BTreeSet<&'static str>) {
        let name = if has_sports { "sports" } else { "basic" };
        (name, ["tv", "basic", name].into_iter().chain(self.plans_have_news.then_some("news")).collect())
    }

    pub fn license_on(&self, terminal: usize) -> Option<&License> {
        self.customers.iter().find(|it| it.terminal == terminal)?.license.as_ref().filter(|it| it.is_attached)
    }

    pub fn knows_plan(&self, has_sports: bool) -> bool {
        self.has_catalog || self.sold_plans.contains(&has_sports)
    }

    /// The times at which the terminal's service can change without a request.
    pub fn dates(&self, terminal: usize, now: u64) -> impl Iterator<Item = u64> {
        let of_license = self.license_on(terminal).into_iter().flat_map(move |license| license.dates(now));
        of_license.chain(self.devices.get(terminal).map(|device| device.restricted_until))
    }

    /// What a terminal must play at least, if anything.
    pub fn entitlements(&self, terminal: usize, now: u64) -> Option<BTreeSet<&'static str>> {
        Some(self.entitlements_of(self.playing_license(terminal, now)?, now))
    }

    /// What it may play at most.
    pub fn permitted(&self, terminal: usize, now: u64) -> Option<BTreeSet<&'static str>> {
        let license = self.playing_license(terminal, now)?;
        let all = self.named_plans(license).into_iter().flatten();
        Some(all.chain(license.has_add_on_at(now).then_some("kids")).collect())
    }

    fn playing_license(&self, terminal: usize, now: u64) -> Option<&License> {
        self.license_on(terminal).filter(|it| it.plays(now) && self.devices[terminal].is_free(now))
    }

    /// Those that all of its plans have.
    pub fn entitlements_of(&self, license: &License, now: u64) -> BTreeSet<&'static str> {
        let mut all = self.named_plans(license).into_iter().reduce(|one, other| &one & &other).unwrap();
        // Only an explicit plan change ends the extra entitlement of a special order.
        let is_special = license.special_order.as_ref().is_some_and(|all| all.contains("kids"));
        all.extend(
            (license.has_add_on_at(now) || is_special && license.choices.is_empty()).then_some("kids"),
        );
        all
    }

    fn named_plans(&self, license: &License) -> Vec<BTreeSet<&'static str>> {
        let special = license.special_order.clone();
        match license.is_mixed {
            true => {
                [false, true].map(|has_sports| self.plan(has_sports).1).into_iter().chain(special).collect()
            }
            false => vec![special.unwrap_or_else(|| self.plan(license.has_sports).1)],
        }
    }

    pub fn has_timeline(&self) -> bool {
        self.level >= 16
    }
}

impl Device {
    pub fn is_free(&self, now: u64) -> bool {
        self.restricted_until <= now && !self.is_revoked && !self.is_stolen
    }
}

impl LastChange {
    /// Whether a plan change has started since, a suspension has ended with its license, or the history has expired.
    pub fn is_overtaken(&self, license: &License, books: &Books, now: u64) -> bool {
        license.choices.iter().any(|starts| (self.at + 1..=now).contains(starts))
            || license.has_hold("suspension", now) && license.service_ends(now) == now
            || self.index <= books.expired_through
    }
}
