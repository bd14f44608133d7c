//! The simulated fleet and one authorizer with default settings. Usage reports pass through a node's API, and the feed
//! comes from the function behind its route.

use crate::simulated::{Edge, NodeApi};
use anyhow::Result;
use events::batch::{Batch, BatchId, stamped};
use events::ids::{AddressDigest, DeviceId};
use events::time::Timestamp;
use events::vocabulary::Event;
use events::vocabulary::authorizer::UsageEntry;
use ops_simulation::{Chance, DrivenFleet, Identity, Rules};
use projector::Flag;
use projector::view::{FlagSubject, ServiceReason};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::Range;

pub(super) const MINUTE: u32 = 60;
/// The region without outages.
pub(super) const MAIN_REGION: &str = "eu";
/// An authorizer takes neighboring networks for one address pool.
const NETWORK_DISTANCE: u16 = 16;
/// Settled households play on this many evenings before the other terminals are activated.
const EARLIER_DAYS: u32 = 3;
pub(super) const EVENING_SECONDS: u32 = 8 * MINUTE;
/// More than the day after which a network becomes a home.
const STANDBY_SECONDS: u64 = 26 * 3_600;

/// The terminals and addresses that a world needs. Addresses are only values: nothing is sent to them.
#[derive(Default)]
pub(super) struct Layout {
    regions: Vec<&'static str>,
    homes: Vec<IpAddr>,
    settled: Vec<usize>,
    networks: u16,
}

impl Layout {
    /// An address in an IPv4 network of its own.
    pub fn ipv4(&mut self) -> IpAddr {
        self.networks += NETWORK_DISTANCE;
        let [high, low] = self.networks.to_be_bytes();
        Ipv4Addr::new(10, high, low, 1).into()
    }

    /// An address in an IPv6 network of its own.
    pub fn ipv6(&mut self) -> IpAddr {
        self.networks += NETWORK_DISTANCE;
        Ipv6Addr::new(0x2001, 0xdb8, self.networks, 0, 0, 0, 0, 1).into()
    }

    /// Adds a terminal, and returns its number.
    pub fn terminal(&mut self, region: &'static str, home: IpAddr) -> usize {
        self.regions.push(region);
        self.homes.push(home);
        self.homes.len() - 1
    }

    /// Adds terminals that each have a network of their own.
    pub fn households(&mut self, count: usize) -> Range<usize> {
        let first = self.homes.len();
        for _ in 0..count {
            let home = self.ipv4();
            self.terminal(MAIN_REGION, home);
        }
        first..first + count
    }

    /// Adds a terminal that has been in use for days, so that its network is a home.
    pub fn settled_household(&mut self) -> usize {
        let terminal = self.households(1).start;
        self.settled.push(terminal);
        terminal
    }

    pub fn home(&self, terminal: usize) -> IpAddr {
        self.homes[terminal]
    }
}

/// A flag that is not from an experimental rule.
#[derive(Clone)]
pub(super) struct StableFlag {
    pub subject: FlagSubject,
    /// The rule that raised the flag, or the flag kind if a protocol check raised it.
    pub rule: String,
    pub second: u32,
}

pub(super) struct World {
    pub fleet: DrivenFleet,
    pub edge: Edge,
    pub chance: Chance,
    /// Seconds since the players began.
    pub second: u32,
    /// The usage reports in the log, each with its second.
    pub reports: Vec<(u32, Vec<UsageEntry>)>,
    /// Why the API refused a report, for the first one that it refused.
    pub refusal: Option<String>,
    pub api: NodeApi,
    /// All events that were logged with each of `reports`.
    report_events: Vec<Vec<Event>>,
    began: Timestamp,
    bytes_at_start: u64,
    /// The second in which each agent gave its last proof.
    last_proofs: Vec<Option<u32>>,
}

impl World {
    /// `earlier` is called for each second of the settled households' earlier evenings, with the day and that second.
    pub fn new(layout: &Layout, earlier: impl FnMut(&mut World, u32, u32)) -> Result<Self> {
        let fleet = DrivenFleet::new(&layout.regions);
        let mut world = World {
            edge: Edge::new(&fleet)?,
            chance: Chance::new(1),
            second: 0,
            reports: Vec::new(),
            refusal: None,
            api: NodeApi::start(&fleet, "")?,
            report_events: Vec::new(),
            began: fleet.now(),
            bytes_at_start: 0,
            last_proofs: vec![None; layout.homes.len()],
            fleet,
        };
        world.fleet.adopt(&Rules::shipped());
        if !layout.settled.is_empty() {
            world.activate(layout, &layout.settled);
            world.live_earlier_days(earlier);
        }
        let others = (0..layout.homes.len()).filter(|terminal| !layout.settled.contains(terminal));
        world.activate(layout, &Vec::from_iter(others));
        (world.began, world.bytes_at_start) = (world.fleet.now(), world.fleet.logged_bytes());
        world.edge.follow_feed(&world.fleet);
        Ok(world)
    }

    fn activate(&mut self, layout: &Layout, terminals: &[usize]) {
        terminals.iter().for_each(|terminal| self.connect(*terminal, layout.home(*terminal)));
        self.fleet.activate_terminals(terminals);
    }

    /// Afterward, seconds and reports are counted from zero again.
    fn live_earlier_days(&mut self, mut act: impl FnMut(&mut World, u32, u32)) {
        for day in 0..EARLIER_DAYS {
            for second in 0..EVENING_SECONDS {
                self.pass_second();
                act(self, day, second);
            }
            self.fleet.sleep(STANDBY_SECONDS);
            (0..2 * MINUTE).for_each(|_| self.pass_second());
        }
        (self.second, self.reports, self.report_events) = (0, Vec::new(), Vec::new());
        self.last_proofs.fill(None);
    }

    pub fn pass_second(&mut self) {
        self.second += 1;
        self.fleet.pass_second();
        if self.second.is_multiple_of(self.edge.authorizer.config().report_interval) {
            self.report();
        }
        self.edge.follow_feed(&self.fleet);
    }

    fn report(&mut self) {
        let report = self.edge.authorizer.take_report("redteam", self.fleet.now());
        match self.api.report(&mut self.fleet, &report) {
            Ok(events) if events.is_empty() => {}
            Ok(events) => {
                let entries = events.iter().flat_map(|event| match event {
                    Event::UsageReported(usage) => usage.entries.clone(),
                    _ => Vec::new(),
                });
                self.reports.push((self.second, entries.collect()));
                self.report_events.push(events);
            }
            Err(error) => {
                self.refusal.get_or_insert(format!("after {} s: {error:#}", self.second));
            }
        }
    }

    /// The bytes that were logged since the players began.
    pub fn logged_bytes(&self) -> u64 {
        self.fleet.logged_bytes() - self.bytes_at_start
    }

    /// The second of each logged report, and the size that it would have with only the `wanted` devices.
    pub fn report_sizes(
        &self,
        with_addresses: bool,
        wanted: impl Fn(&DeviceId) -> bool,
    ) -> Result<Vec<(u32, u64)>> {
        let mut sizes = Vec::new();
        for ((second, _), events) in self.reports.iter().zip(&self.report_events) {
            let mut events = events.clone();
            events.retain_mut(|event| match event {
                Event::UsageReported(usage) => {
                    usage.entries.retain(|entry| wanted(&entry.device));
                    !usage.entries.is_empty()
                }
                Event::ServiceAddressesSeen(seen) => {
                    seen.entries.retain(|seen| with_addresses && wanted(&seen.device));
                    !seen.entries.is_empty()
                }
                _ => true,
            });
            if events
                .iter()
                .any(|event| matches!(event, Event::UsageReported(_) | Event::ServiceAddressesSeen(_)))
            {
                let mut batch = Batch::new(BatchId { node: 1, boot: 1, counter: 1 });
                events.iter().try_for_each(|event| batch.push(event))?;
                sizes.push((*second, stamped(self.began, &batch.encode()?).len() as u64));
            }
        }
        Ok(sizes)
    }

    /// The terminal logs in to NATS from this address.
    pub fn connect(&mut self, terminal: usize, address: IpAddr) {
        let network = self.digest(address);
        self.fleet.connect(terminal, network);
    }

    pub fn digest(&self, address: IpAddr) -> AddressDigest {
        crate::simulated::network_digest(&self.fleet, address)
    }

    pub fn subject(&self, terminal: usize) -> FlagSubject {
        FlagSubject::Device(self.fleet.device(terminal))
    }

    /// Asks an agent for a proof. An agent provides at most one per second.
    pub fn ask_agent(&mut self, terminal: usize) -> Option<Identity> {
        let is_too_soon = self.last_proofs[terminal].replace(self.second) == Some(self.second);
        if is_too_soon { None } else { self.copy(terminal) }
    }

    /// The key and the license token that the terminal has now.
    pub fn copy(&mut self, terminal: usize) -> Option<Identity> {
        self.fleet.identity(terminal, &self.edge.app).cloned()
    }

    pub fn is_restricted(&self, terminal: usize) -> bool {
        let device = self.fleet.device(terminal);
        let reason =
            self.fleet.projector().read(|fold| fold.device(fold.slot_of(&device)?)?.service().reason);
        reason == Some(ServiceReason::Restricted)
    }

    pub fn is_confined(&self, terminal: usize) -> bool {
        let device = self.fleet.device(terminal);
        self.fleet.projector().read(|projector| {
            let view = projector.slot_of(&device).and_then(|slot| projector.device(slot));
            view.is_some_and(|view| view.authorization().confined)
        })
    }

    /// Whether the cluster has located this terminal at one of its device's homes; `None` if it has not located it.
    pub fn is_at_home(&self, terminal: usize) -> Option<bool> {
        let (device, epoch) = (self.fleet.device(terminal), self.fleet.epoch(terminal)?);
        self.fleet.projector().read(|projector| {
            let terminals = projector.device(projector.slot_of(&device)?)?.explain().holders;
            terminals.iter().find(|it| it.epoch == epoch)?.at_home
        })
    }

    /// All stable flags so far, including cleared ones.
    pub fn flags(&self) -> Vec<StableFlag> {
        let stable = |flag: &Flag| StableFlag {
            subject: flag.subject.clone(),
            rule: flag.found.as_ref().map_or_else(|| flag.kind.to_string(), |found| found.rule.clone()),
            second: u32::try_from(flag.raised_at.millis_since(self.began) / 1_000).unwrap_or(u32::MAX),
        };
        self.fleet
            .projector()
            .read(|fold| fold.flags().filter(|flag| !flag.reports_only()).map(stable).collect())
    }

    /// The second by which `rule` had flagged all of `subjects`.
    pub fn flagged_at(&self, rule: &str, subjects: &[FlagSubject]) -> Option<u32> {
        let flags = self.flags();
        let first =
            |subject: &FlagSubject| flags.iter().find(|flag| flag.rule == rule && flag.subject == *subject);
        subjects.iter().try_fold(0, |latest, subject| Some(first(subject)?.second.max(latest)))
    }
}
