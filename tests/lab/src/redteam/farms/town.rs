//! The legitimate sites that every simulated world starts with, and the terminals that farms obtain.

use super::log::Log;
use super::terminal::{Network, Terminal};
use crate::generated::factory::{self, LOT_UNITS};
use crate::generated::{BEGIN, LogPlan};
use anyhow::{Result, ensure};
use events::ids::{GATE, SourceId};
use events::time::DAY_MILLIS;
use events::vocabulary::{Event, PoliciesAdopted, ScenariosAdopted};
use ops_simulation::Chance;
use projector::{Outcome, policy, rule};
use std::ops::Range;

/// The number of sites of each type, and the range of terminals per site. Each site has one address.
const PLACES: [(u32, Range<u32>); 3] = [(120, HOUSEHOLD), (12, CAFE), (4, SHOP)];
const HOUSEHOLD: Range<u32> = 1..4;
const CAFE: Range<u32> = 4..20;
/// Showrooms, hotels and clinics.
const SHOP: Range<u32> = 40..250;
/// Terminals in vans and at market stalls. They use a mobile carrier, and connect from a different network each time.
const MOBILE: u32 = 100;
const CARRIER_NETWORKS: usize = 4;
/// The first network numbers for the carrier, for the terminals that farms copy, and for sites that change networks.
const CARRIER: u64 = 1 << 16;
const OTHER_HOMES: u64 = 1 << 17;
const LATER_NETWORKS: u64 = 1 << 18;
/// The daily probability that a site changes its network, in parts per million.
const OTHER_NETWORK_OF_A_MILLION: usize = 10_000;
/// The share of new terminals that had a component replaced after provisioning, in parts per million.
const REWORKED_OF_A_MILLION: usize = 500;
/// How long the town has been running before the simulation starts.
const LIVED_FOR_DAYS: u32 = 30;
/// The number of lots that the terminals come from.
const LOTS: u32 = 4;
/// The maximum number of terminals in a farm.
pub(super) const FARM_MAX: u32 = 200;
/// Events per log entry.
const AT_ONCE: usize = 500;
const BY: &str = "the suite";

#[derive(Clone)]
pub(super) struct Town {
    pub log: Log,
    /// The legitimate terminals, grouped by site.
    pub honest: Vec<Terminal>,
    /// The range of `honest` that belongs to each site.
    pub places: Vec<Range<usize>>,
    /// The part of `honest` that connects through a carrier.
    mobile: Range<usize>,
    /// Copies of terminals that were later switched off, taken before their last boot.
    pub old_copies: Vec<Terminal>,
    /// Provisioned terminals that have not been activated.
    pub unsold: Vec<Terminal>,
    /// More unactivated terminals, reserved for a shop that opens.
    pub stock: Vec<Terminal>,
    pub plan: LogPlan,
}

impl Town {
    /// Creates the town, with every legitimate terminal activated and rebooted.
    pub fn found() -> Result<Self> {
        let mut chance = Chance::new(1);
        let mut sizes = Vec::new();
        for (count, size) in PLACES {
            let some = (0..count).map(|_| size.start + chance.index(size.len()) as u32);
            sizes.extend(some);
        }
        let at_places: u32 = sizes.iter().sum();
        let inhabitants = at_places + MOBILE;
        let devices = inhabitants + 2 * FARM_MAX + SHOP.end;
        let plan = LogPlan {
            max_age_days: None,
            devices,
            heartbeats: 0,
            batch: 1,
            interval_seconds: 60,
            incidents: u32::MAX,
            copied: 0,
            begin: BEGIN,
            seed: 1,
            segment_bytes: events::limits::SEGMENT_BYTES_TARGET,
        };
        let mut log = Log::begin(plan.begin);
        let mut all = burn(&mut log, &plan)?;
        let mut unsold = all.split_off((inhabitants + FARM_MAX) as usize);
        let stock = unsold.split_off(FARM_MAX as usize);
        let mut places = Vec::new();
        for size in sizes {
            let first = places.last().map_or(0, |before: &Range<usize>| before.end);
            places.push(first..first + size as usize);
        }
        for (number, place) in places.iter().enumerate() {
            let network = network(number as u64);
            all[place.clone()].iter_mut().for_each(|terminal| terminal.network = network);
        }
        let mobile = at_places as usize..inhabitants as usize;
        for (number, terminal) in all[mobile.end..].iter_mut().enumerate() {
            terminal.network = network(OTHER_HOMES + number as u64);
        }
        let old_copies = Vec::new();
        let mut town = Town { log, honest: all, places, mobile, old_copies, unsold, stock, plan };
        town.activate(&mut chance)?;
        town.old_copies = town.honest[inhabitants as usize..].to_vec();
        let everybody: Vec<_> = (0..town.honest.len()).collect();
        town.boot(&everybody, &mut chance)?;
        town.honest.truncate(inhabitants as usize);
        for _ in 0..LIVED_FOR_DAYS {
            town.log.pass(DAY_MILLIS);
            town.move_mobile(&mut chance);
            town.boot(&town.mobile.clone().collect::<Vec<_>>(), &mut chance)?;
        }
        Ok(town)
    }

    fn move_mobile(&mut self, chance: &mut Chance) {
        for terminal in &mut self.honest[self.mobile.clone()] {
            terminal.network = network(CARRIER + chance.index(CARRIER_NETWORKS) as u64);
        }
    }

    /// Applies the network changes of one step, in a day of `steps` steps. Returns the sites whose network changed.
    pub fn change_networks(&mut self, steps: u64, chance: &mut Chance) -> Vec<Range<usize>> {
        let mut changed = Vec::new();
        for place in self.places.clone() {
            if chance.index(1_000_000 * steps as usize) < OTHER_NETWORK_OF_A_MILLION {
                let other = network(LATER_NETWORKS + chance.number() % LATER_NETWORKS);
                self.honest[place.clone()].iter_mut().for_each(|terminal| terminal.network = other);
                changed.push(place);
            }
        }
        self.move_mobile(chance);
        changed
    }

    /// Opens a shop and activates its new terminals. Some had a component replaced after provisioning.
    pub fn open_shop(&mut self, chance: &mut Chance) -> Result<()> {
        let terminals = SHOP.start as usize + chance.index(SHOP.len());
        for mut terminal in std::mem::take(&mut self.stock).into_iter().take(terminals) {
            terminal.network = network(OTHER_HOMES - 1);
            let differs = chance.index(1_000_000) < REWORKED_OF_A_MILLION;
            ensure!(
                terminal.redeem(&mut self.log, &self.plan, differs, chance)?,
                "a new terminal was refused"
            );
            self.log.commit(&[terminal.heartbeat(chance).into()])?;
        }
        Ok(())
    }

    fn activate(&mut self, chance: &mut Chance) -> Result<()> {
        for some in self.honest.chunks_mut(AT_ONCE) {
            let fold = &self.log.fold;
            let activate = |terminal: &mut Terminal| {
                let code = factory::code(&self.plan, terminal.unit);
                terminal.activation(fold, chance, Some(code), Vec::new())
            };
            let activations: Vec<_> = some.iter_mut().map(activate).collect();
            for (terminal, outcome) in some.iter_mut().zip(self.log.commit(&activations)?) {
                ensure!(terminal.enter(&outcome), "a legitimate terminal was refused: {outcome:?}");
            }
            let heartbeats: Vec<_> = some.iter_mut().map(|one| one.heartbeat(chance).into()).collect();
            self.log.commit(&heartbeats)?;
        }
        Ok(())
    }

    /// Boots these legitimate terminals and sends their first heartbeats. Assumes that nobody else uses their
    /// identities.
    pub fn boot(&mut self, who: &[usize], chance: &mut Chance) -> Result<()> {
        for some in who.chunks(AT_ONCE) {
            let known = some.iter().filter_map(|at| self.honest[*at].connection(&self.log.fold));
            let known: Vec<_> = known.collect();
            if !known.is_empty() {
                self.log.commit(&known)?;
            }
            let mut resumptions = Vec::new();
            for at in some {
                resumptions.push(self.honest[*at].resumption(&self.log.fold, chance));
            }
            let outcomes = self.log.commit(&resumptions)?;
            for (at, outcome) in some.iter().zip(&outcomes) {
                ensure!(self.honest[*at].enter(outcome), "a legitimate terminal was refused: {outcome:?}");
            }
            let heartbeats = some.iter().map(|at| self.honest[*at].heartbeat(chance).into());
            let heartbeats: Vec<Event> = heartbeats.collect();
            self.log.commit(&heartbeats)?;
        }
        Ok(())
    }
}

/// The digest of the network with this number.
pub(super) fn network(number: u64) -> Network {
    (number + 1).to_le_bytes()
}

/// Creates a cluster with the shipped rules, and provisions terminals with one code each.
fn burn(log: &mut Log, plan: &LogPlan) -> Result<Vec<Terminal>> {
    let (by, reason) = (BY.to_owned(), "as a new cluster does".to_owned());
    let policies =
        PoliciesAdopted { text: policy::SHIPPED.to_owned(), by: by.clone(), reason: reason.clone() };
    let rules = ScenariosAdopted { text: rule::shipped().text(), by, reason };
    let level = events::vocabulary::LevelRaised { level: projector::SNAPSHOT_VERSION };
    log.commit(&[factory::cluster(plan).into(), level.into()])?;
    log.commit(&[policies.into(), rules.into()])?;
    for lot in 0..LOTS {
        log.commit(&factory::lot_and_station(plan, lot))?;
    }
    let units: Vec<u32> = (0..plan.devices).map(|number| number % LOTS * LOT_UNITS + number / LOTS).collect();
    log.commit(&[factory::codes(plan, units.iter().copied()).into()])?;
    let source: SourceId = format!("home.{GATE}").parse()?;
    let mut terminals = Vec::new();
    for units in units.chunks(AT_ONCE) {
        let at = log.now();
        let burned: Vec<_> = units.iter().map(|unit| factory::provisioned(plan, *unit, at)).collect();
        let events: Vec<Event> = burned.iter().cloned().map(Into::into).collect();
        for (burned, outcome) in burned.iter().zip(log.commit(&events)?) {
            let Outcome::Imported { slot } = outcome else { anyhow::bail!("not imported: {outcome:?}") };
            terminals.push(Terminal::new(burned.device, slot, burned.unit, source.clone()));
        }
    }
    Ok(terminals)
}
