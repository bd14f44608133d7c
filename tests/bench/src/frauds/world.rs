//! What terminals, shops and staff can do, as the events that nodes would log.

use super::log::Log;
use events::ids::{AddressDigest, ClusterId, CodeDigest, DeviceId, Epoch, Generation, LicenseId, Slot};
use events::time::DAY_MILLIS;
use events::vocabulary::billing::{
    Actor, End, HoldAuthority, HoldName, LedgerChange, PlanSelection, ServicePeriod,
};
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::network::{DescribedNetwork, NetworkFacts};
use events::vocabulary::shared::{ComponentKind, OperationKind};
use events::vocabulary::signal::CustomerKey;
use events::vocabulary::*;
use projector::rule::RuleSet;
use projector::{Outcome, SNAPSHOT_VERSION, policy};
use testkit::factory::{self, LOT, STATION};
use testkit::terminal::Terminal;

pub(super) const CUSTOMER_KEY: CustomerKey = CustomerKey([7; 32]);
const PLANS: [&str; 6] = ["trial", "intro", "basic", "premium", "extra-room", "business"];
pub(super) const LEASE_SECONDS: u32 = 259_200;
/// An event's kind and length in a batch.
const EVENT_OVERHEAD_BYTES: usize = 12;

pub(super) struct World {
    pub log: Log,
    pub units: Vec<Unit>,
    /// What `NetworksDescribed` has added to the log.
    pub fact_bytes: usize,
    pub serial: u32,
}

#[derive(Clone)]
pub(super) struct Unit {
    pub terminal: Terminal,
    pub network: DescribedNetwork,
    pub is_mismatched: bool,
}

/// A change of one license.
pub(super) enum Request<'a> {
    Sell {
        customer: &'a str,
        plan: &'a str,
        reseller: &'a str,
        device: Option<DeviceId>,
    },
    /// The payment's reference is its number.
    Pay {
        number: u32,
        days: u64,
        goodwill: bool,
    },
    Refund {
        number: u32,
    },
    Credit {
        days: u64,
    },
    Hold {
        name: HoldName,
        days: Option<u64>,
    },
    Assign(Option<DeviceId>),
    Plan(&'a str),
    Ledger(LedgerChange),
}

pub(super) fn network(number: u64, facts: NetworkFacts) -> DescribedNetwork {
    DescribedNetwork {
        address: AddressDigest::from_bytes((number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes()),
        facts,
    }
}

/// Carries out the pending command, if there is one other than a challenge.
fn obeys(terminal: &mut Terminal, log: &Log) -> bool {
    let pending = log.state.device(terminal.slot).and_then(|device| device.directive());
    terminal.directive = pending.filter(|it| it.kind != OperationKind::Challenge);
    terminal.obey();
    terminal.directive.is_some()
}

impl World {
    pub fn new(rules: &RuleSet, heartbeat_millis: u64, compares: bool) -> Self {
        let mut log = Log::new(compares);
        let text = || "benchmark".to_owned();
        let mut events: Vec<Event> = vec![
            ClusterCreated {
                cluster: ClusterId::from_bytes([5; 16]),
                generation: Generation(1),
                heartbeat_millis: heartbeat_millis as u32,
            }
            .into(),
            LevelRaised { level: SNAPSHOT_VERSION }.into(),
            CustomerKeySet { key: CUSTOMER_KEY }.into(),
            PoliciesAdopted { text: policy::SHIPPED.to_owned(), by: text(), reason: text() }.into(),
            factory::lot(LOT).into(),
            factory::station(STATION, u32::MAX).into(),
        ];
        events.extend(PLANS.map(|name| {
            PlanDefined {
                name: name.into(),
                entitlements: vec![name.into()],
                lease_seconds: LEASE_SECONDS,
                by: text(),
                reason: text(),
            }
            .into()
        }));
        log.append(&events, &[]);
        let adopted =
            log.append(&[ScenariosAdopted { text: rules.text(), by: text(), reason: text() }.into()], &[]);
        assert_eq!(adopted, [Outcome::Accepted]);
        World { log, units: Vec::new(), fact_bytes: 0, serial: 0 }
    }

    pub fn next_number(&mut self) -> u32 {
        self.serial += 1;
        self.serial
    }

    /// Returns the index in `units` of the first new terminal.
    pub fn provision(&mut self, networks: &[DescribedNetwork]) -> usize {
        let first = self.units.len();
        let mut events = Vec::new();
        for (slot, network) in (self.log.state.fleet_size()..).zip(networks) {
            let event = factory::device(slot + 1);
            let mut terminal = Terminal::new(event.device, Slot(slot), slot + 1);
            terminal.source = "eu.gate".parse().unwrap_or(terminal.source);
            self.units.push(Unit { terminal, network: *network, is_mismatched: false });
            events.push(event.into());
        }
        self.log.append(&events, &[]);
        first
    }

    pub fn event(&mut self, license: LicenseId, request: Request<'_>) -> Event {
        let (by, reason) = Default::default();
        let after = |days: u64| End::At(self.log.now.plus_millis(days * DAY_MILLIS));
        let change = match request {
            Request::Sell { customer, plan, reseller, device } => {
                let [reference, customer, plan, reseller] = ["", customer, plan, reseller].map(str::to_owned);
                return LicenseCreated {
                    license,
                    reference,
                    customer,
                    plan,
                    reseller,
                    device,
                    paid_until: None,
                    by,
                    reason,
                }
                .into();
            }
            Request::Assign(device) => {
                return LicenseAssigned { license, device, swap: false, code: None, by, reason }.into();
            }
            Request::Plan(name) => {
                let selection =
                    PlanSelection::Plan { name: name.into(), entitlements: vec![name.into()], starts: None };
                return PlanSelected { license, selection, by, reason }.into();
            }
            Request::Pay { number, days, goodwill } => LedgerChange::RecordPeriod(Box::new(ServicePeriod {
                reference: number.to_string(),
                starts: None,
                until: after(days),
                plan: None,
                goodwill,
            })),
            Request::Refund { number } => LedgerChange::Refund { reference: number.to_string() },
            Request::Hold { name, days } => LedgerChange::PlaceHold {
                name,
                reference: None,
                starts: None,
                until: days.map_or(End::Never, after),
            },
            Request::Credit { days } => {
                LedgerChange::AddCredit { reference: self.next_number().to_string(), seconds: days * 86_400 }
            }
            Request::Ledger(change) => change,
        };
        LedgerChanged {
            license,
            change,
            actor: Actor { name: "staff".into(), authority: HoldAuthority::All },
            by,
            reason,
        }
        .into()
    }

    /// Logs an API write.
    pub fn write(&mut self, (role, name): (&str, &str), mut events: Vec<Event>) -> Vec<Outcome> {
        if !events.is_empty() {
            events.push(
                WriteAttributed { name: name.into(), role: role.into(), is_person: role != "shop" }.into(),
            );
        }
        self.log.append(&events, &[])
    }

    pub fn has_moved(&self, unit: usize) -> bool {
        let Unit { terminal, network, .. } = &self.units[unit];
        self.log
            .state
            .device(terminal.slot)
            .is_some_and(|device| device.address() != network.address.as_bytes())
    }

    /// Switches terminals on. Each that gets a session sends one heartbeat. Returns the outcomes of those that get none.
    pub fn start(&mut self, units: &[usize], code: Option<CodeDigest>) -> Vec<Outcome> {
        let mut events = Vec::<Event>::new();
        let mut requests = Vec::new();
        for &unit in units {
            let has_moved = self.has_moved(unit);
            let Unit { terminal, network, is_mismatched } = &mut self.units[unit];
            let device = terminal.id;
            if has_moved {
                let described = NetworksDescribed { entries: vec![*network] }.into();
                self.fact_bytes += events::batch::EncodedEvent::of(&described)
                    .map_or(0, |it| it.bytes.len() + EVENT_OVERHEAD_BYTES);
                events.push(described);
                events.push(
                    ConnectionSeen {
                        device,
                        source: terminal.source.clone(),
                        network: *network.address.as_bytes(),
                    }
                    .into(),
                );
            }
            (terminal.boot, terminal.number) = (terminal.random(), 0);
            terminal.boot_count += 1;
            events.push(
                AbilitiesSeen {
                    device,
                    boot: terminal.boot_id(),
                    abilities: ANSWERS_CHALLENGES,
                    signed_ticket: true,
                }
                .into(),
            );
            requests.push(events.len());
            events.push(match terminal.epoch == Epoch(0) || code.is_some() {
                true => {
                    let mismatched = Vec::from_iter(is_mismatched.then_some(ComponentKind::EmmcCid));
                    DeviceActivated { mismatched, ..terminal.activation(&self.log.state, code) }.into()
                }
                false => terminal.resumption(&self.log.state).into(),
            });
        }
        let outcomes = self.log.append(&events, &[]);
        let mut heartbeats = Vec::new();
        let mut refused = Vec::new();
        for (&unit, request) in units.iter().zip(requests) {
            let terminal = &mut self.units[unit].terminal;
            if let Outcome::Activated(grant) | Outcome::Resumed(grant) = &outcomes[request] {
                terminal.enter(grant);
                obeys(terminal, &self.log);
                let header = terminal.next_header(self.log.state.applied());
                heartbeats.push(terminal.observed(&header).into());
            } else {
                // Like the agent, it re-keys when its session is gone.
                terminal.epoch = if code.is_some() { terminal.epoch } else { Epoch(0) };
                refused.push(outcomes[request].clone());
            }
        }
        self.log.append(&heartbeats, &[]);
        refused
    }

    /// Each terminal that has a session sends one heartbeat.
    pub fn beat(&mut self, units: &[usize]) {
        let mut events = Vec::new();
        let mut rows = Vec::with_capacity(units.len());
        for &unit in units {
            let terminal = &mut self.units[unit].terminal;
            if terminal.epoch != Epoch(0) {
                let header = terminal.next_header(self.log.state.applied());
                match obeys(terminal, &self.log) {
                    true => events.push(terminal.observed(&header).into()),
                    false => rows.push(terminal.row(&header)),
                }
            }
        }
        self.log.append(&events, &rows);
    }
}
