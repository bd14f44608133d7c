//! Ordinary subscribers. Their rates are model-written assumptions, not field data.

use super::world::{Request, World, network};
use events::ids::LicenseId;
use events::vocabulary::Event;
use events::vocabulary::billing::{HoldName, LedgerChange, derived_license_id};
use events::vocabulary::network::{DescribedNetwork, NetworkFacts, NetworkKind};
use ops_simulation::Chance;

const SHOP: (&str, &str) = ("shop", "shop");
const AT_ONCE: usize = 500;
const SUPPORT_AGENTS: u64 = 40;
const DEALERS: u64 = 200;
const VPN_EXITS: u64 = 60;
/// Stories number their networks from here.
pub(super) const NETWORKS: u64 = 1 << 40;

#[derive(Clone, Copy)]
enum Incident {
    NewCustomer,
    Cancels,
    Credit,
    Pause,
    ChangesPlan,
    ReplacesTerminal,
    SellsTerminal,
    MovesHouse,
    Holiday,
}

/// Per hundred subscribers and year.
const INCIDENTS: [(Incident, u64); 9] = [
    (Incident::NewCustomer, 25),
    (Incident::Cancels, 20),
    (Incident::Credit, 10),
    (Incident::Pause, 8),
    (Incident::ChangesPlan, 15),
    (Incident::ReplacesTerminal, 5),
    (Incident::SellsTerminal, 3),
    (Incident::MovesHouse, 10),
    (Incident::Holiday, 5),
];

struct Subscriber {
    unit: usize,
    license: LicenseId,
    home: DescribedNetwork,
    /// `None` after a cancellation.
    invoice_day: Option<u64>,
    is_overdue: bool,
    away_until: u64,
    has_daily_address: bool,
}

pub(super) struct Crowd {
    subscribers: Vec<Subscriber>,
    size: u64,
    chance: Chance,
    restarts_daily: bool,
}

impl Crowd {
    /// The rules are already active, as in a migration.
    pub fn import(world: &mut World, size: usize, restarts_daily: bool) -> Self {
        let mut crowd =
            Crowd { subscribers: Vec::new(), size: size as u64, chance: Chance::new(1), restarts_daily };
        for done in (0..size).step_by(AT_ONCE) {
            let homes = Vec::from_iter((done..size).take(AT_ONCE).map(|_| crowd.home()));
            let units = Vec::from_iter(world.provision(&homes)..world.units.len());
            let sales = units
                .iter()
                .flat_map(|unit| crowd.subscribe(world, *unit, "basic", 0, 1 + *unit as u64 % 30))
                .collect();
            world.write(SHOP, sales);
            assert_eq!(world.start(&units, None), []);
        }
        crowd
    }

    /// About three homes share a network. 8% are mobile, and 0.3% use a VPN.
    fn home(&mut self) -> DescribedNetwork {
        let (kind, asn) = match self.chance.below(1_000) {
            0..3 => (NetworkKind::Hosting, 64_600),
            3..83 => (NetworkKind::Mobile, 64_601),
            other => (NetworkKind::Fixed, 64_610 + other as u32 % 8),
        };
        self.address(NetworkFacts { country: "DE".parse().ok(), asn: Some(asn), kind: Some(kind) })
    }

    fn address(&mut self, facts: NetworkFacts) -> DescribedNetwork {
        let pool = match facts.kind {
            Some(NetworkKind::Hosting) => VPN_EXITS,
            Some(NetworkKind::Mobile) => 1 + self.size / 2_000,
            _ => 1 + self.size / 24,
        };
        network(u64::from(facts.asn.unwrap_or(0)) << 24 | self.chance.below(pool), facts)
    }

    fn subscribe(&mut self, world: &mut World, unit: usize, plan: &str, day: u64, days: u64) -> [Event; 2] {
        let number = world.next_number();
        let license = derived_license_id(&number.to_string());
        // One license in ten is a customer's second.
        let customer = format!("customer-{}", number - u32::from(self.chance.happens(100)));
        let reseller = if self.chance.happens(600) {
            "web".to_owned()
        } else {
            format!("dealer-{}", self.chance.spread(1, DEALERS))
        };
        self.subscribers.push(Subscriber {
            unit,
            license,
            home: world.units[unit].network,
            invoice_day: (plan != "trial" || self.chance.happens(500)).then_some(day + days),
            is_overdue: false,
            away_until: 0,
            has_daily_address: self.chance.happens(300),
        });
        let sale = Request::Sell {
            customer: &customer,
            plan,
            reseller: &reseller,
            device: Some(world.units[unit].terminal.id),
        };
        [sale, Request::Pay { number, days: days + 1, goodwill: false }]
            .map(|request| world.event(license, request))
    }

    /// Each tick plays the whole day of an equal share of the subscribers.
    pub fn live(&mut self, world: &mut World, tick: u64, ticks_a_day: u64) {
        let day = tick / ticks_a_day;
        let due = Vec::from_iter(
            ((tick % ticks_a_day) as usize..self.subscribers.len()).step_by(ticks_a_day as usize),
        );
        for part in due.chunks(AT_ONCE) {
            let mut invoices = Vec::new();
            let mut starting = Vec::new();
            let mut watching = Vec::new();
            for &at in part {
                let Some(invoice_day) = self.subscribers[at].invoice_day else { continue };
                if invoice_day <= day {
                    invoices.extend(self.invoice(world, at, day));
                }
                if self.restarts_daily || self.chance.happens(700) {
                    let Subscriber { unit, home, away_until, has_daily_address, .. } = self.subscribers[at];
                    let before = world.units[unit].network.address;
                    if away_until <= day {
                        world.units[unit].network =
                            if has_daily_address { self.address(home.facts) } else { home };
                    }
                    if self.restarts_daily
                        || before != world.units[unit].network.address
                        || self.chance.happens(50)
                    {
                        starting.push(unit);
                    }
                    watching.push(unit);
                }
            }
            world.write(SHOP, invoices);
            world.start(&starting, None);
            (0..2).for_each(|_| world.beat(&watching));
            for (incident, rate) in INCIDENTS {
                if self.chance.below(36_500) < rate * part.len() as u64 {
                    let at = part[self.chance.index(part.len())];
                    self.happens(world, at, incident, day);
                }
            }
        }
    }

    /// 4% of the payments fail, and a fifth of these are never made. 0.7% are refunded.
    fn invoice(&mut self, world: &mut World, at: usize, day: u64) -> Vec<Event> {
        let one = &mut self.subscribers[at];
        let number = world.next_number();
        let mut requests = vec![Request::Pay { number, days: 31, goodwill: false }];
        one.invoice_day = Some(day + 30);
        if std::mem::take(&mut one.is_overdue) {
            requests.push(Request::Ledger(LedgerChange::LiftHold {
                name: Some(HoldName::Unpaid),
                reference: None,
            }));
        } else if self.chance.happens(40) {
            one.is_overdue = true;
            one.invoice_day = self.chance.happens(800).then_some(day + 4);
            requests = vec![Request::Hold { name: HoldName::Unpaid, days: None }];
        } else if self.chance.happens(7) {
            requests.push(Request::Refund { number });
        }
        requests.into_iter().map(|request| world.event(one.license, request)).collect()
    }

    fn happens(&mut self, world: &mut World, at: usize, incident: Incident, day: u64) {
        let Subscriber { mut unit, license, home, invoice_day: Some(_), .. } = self.subscribers[at] else {
            return;
        };
        let agent = format!("agent-{}", self.chance.below(SUPPORT_AGENTS));
        let by_support = |world: &mut World, request| {
            let event = world.event(license, request);
            world.write(("support", &agent), vec![event]);
        };
        match incident {
            Incident::Credit => by_support(world, Request::Credit { days: self.chance.spread(2, 60) }),
            Incident::Pause => by_support(world, Request::Hold { name: HoldName::Pause, days: Some(21) }),
            Incident::ChangesPlan => {
                by_support(world, Request::Plan(["premium", "basic"][self.chance.index(2)]))
            }
            Incident::Cancels => {
                self.subscribers[at].invoice_day = None;
                by_support(world, Request::Ledger(LedgerChange::CancelAtPeriodEnd));
            }
            Incident::ReplacesTerminal => {
                unit = world.provision(&[home]);
                self.subscribers[at].unit = unit;
                by_support(world, Request::Assign(Some(world.units[unit].terminal.id)));
            }
            Incident::NewCustomer => {
                unit = world.provision(&[self.home()]);
                let plan = if self.chance.happens(400) { "trial" } else { "basic" };
                let sale = self.subscribe(world, unit, plan, day, 30);
                world.write(SHOP, sale.into());
            }
            Incident::SellsTerminal => {
                self.subscribers[at].invoice_day = None;
                by_support(world, Request::Assign(None));
                world.units[unit].network = self.home();
                let sale = self.subscribe(world, unit, "basic", day, 30);
                world.write(SHOP, sale.into());
            }
            Incident::MovesHouse => self.subscribers[at].home = self.home(),
            Incident::Holiday => {
                self.subscribers[at].away_until = day + 14;
                world.units[unit].network = self.address(NetworkFacts {
                    country: "ES".parse().ok(),
                    asn: Some(64_700),
                    kind: Some(NetworkKind::Fixed),
                });
            }
        }
        world.start(&[unit], None);
    }
}
