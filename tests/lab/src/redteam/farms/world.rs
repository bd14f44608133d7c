//! Simulates one world: a town and a farm over two weeks.

use super::farm::{Farm, FarmTerminal};
use super::terminal::Network;
use super::town::Town;
use crate::generated::factory;
use anyhow::Result;
use events::ids::{AddressDigest, DeviceId};
use events::vocabulary::shared::{ComponentKind, FlagKind};
use ops_simulation::Chance;
use projector::Flag;
use projector::view::FlagSubject;
use serde::Serialize;
use std::collections::BTreeSet;

pub(super) const DAYS: u64 = 14;
/// Each terminal boots once a day. Terminals whose identity is cloned send a heartbeat at every step.
const STEPS_OF_A_DAY: u64 = 4;
const STEP_MILLIS: u64 = 24 * 3_600_000 / STEPS_OF_A_DAY;
/// The share of legitimate boots that continue from the previous session because flash lost its last write, in parts
/// per million.
pub(super) const FORGET_OF_A_MILLION: usize = 100;
/// The share of boots that follow a component replacement, in parts per million. That is about 2% of terminals per
/// year.
pub(super) const REPAIRED_OF_A_MILLION: usize = 50;

/// The result for one farm and the legitimate sites in its world.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FarmOutcome {
    pub seed: u64,
    pub farm: Farm,
    /// The first flag that identifies the farm as a whole, or `None` if it was not detected.
    pub found: Option<FarmFinding>,
    /// The number of the farm's terminals that a flag identifies.
    pub terminals_named: u32,
    /// Flags on anything other than the farm.
    pub wrong: Vec<WrongFinding>,
}

/// A false positive.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct WrongFinding {
    pub seed: u64,
    pub kind: FlagKind,
    pub subject: String,
    pub rule: Option<String>,
    /// Whether the flag is on the address of a site whose terminals the farm copied.
    pub is_victim: bool,
}

/// The flag that detected a farm.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FarmFinding {
    pub kind: FlagKind,
    /// The rule that raised the flag, or `None` if a protocol check raised it.
    pub rule: Option<String>,
    /// The time from the start of the farm's first terminal to the flag.
    pub after_hours: u64,
}

/// Simulates the world for this seed.
pub(super) fn play(town: &Town, seed: u64) -> Result<FarmOutcome> {
    let mut chance = Chance::new(seed);
    let mut town = town.clone();
    let mut farm = Farm::draw(&mut chance);
    let mut simulated = farm.copy_from(&town, &mut chance);
    let devices: BTreeSet<DeviceId> = simulated.iter().map(FarmTerminal::device).collect();
    let is_copied = |at: &usize| devices.contains(&town.honest[*at].session.id);
    let (copied, others): (Vec<usize>, Vec<usize>) = (0..town.honest.len()).partition(is_copied);
    let network = |town: &Town, at: usize| AddressDigest::from_bytes(town.honest[at].network);
    let mut victims: BTreeSet<AddressDigest> = copied.iter().map(|at| network(&town, *at)).collect();
    let opens = chance.number() % (DAYS * STEPS_OF_A_DAY);
    let begun = town.log.now();
    for step in 0..DAYS * STEPS_OF_A_DAY {
        town.log.pass(STEP_MILLIS);
        for place in town.change_networks(STEPS_OF_A_DAY, &mut chance) {
            victims.extend(copied.iter().filter(|at| place.contains(at)).map(|at| network(&town, *at)));
        }
        if step == opens {
            town.open_shop(&mut chance)?;
        }
        let boots = |at: &usize| *at as u64 % STEPS_OF_A_DAY == step % STEPS_OF_A_DAY;
        live(&mut town, &others.iter().copied().filter(boots).collect::<Vec<_>>(), &mut chance)?;
        for at in &copied {
            let Town { log, honest, .. } = &mut town;
            if boots(at) {
                honest[*at].boot(log, &mut chance)?;
            }
            honest[*at].speak(log, &mut chance)?;
        }
        let elapsed = (step + 1) * STEP_MILLIS;
        for one in simulated.iter_mut().filter(|one| one.starts < elapsed) {
            run(&mut town, &farm, one, &mut chance)?;
        }
    }
    let first = simulated.iter().map(|one| one.starts).min().unwrap_or(0);
    let started = begun.plus_millis(first);
    let flags: Vec<_> = town.log.fold.flags().filter(|flag| !flag.reports_only()).collect();
    let about = |flag: &&&Flag| is_about(flag, &devices, &farm.networks());
    let (about_farm, wrong): (Vec<&&Flag>, Vec<&&Flag>) = flags.iter().partition(about);
    let named: BTreeSet<DeviceId> =
        about_farm.iter().flat_map(|flag| flag.devices()).filter(|device| devices.contains(device)).collect();
    // A clone flag covers only one terminal, so clone flags detect a farm only once its last terminal is flagged.
    let of_all = about_farm.iter().filter(|flag| flag.kind != FlagKind::Clone).min_by_key(|flag| flag.raised);
    let of_each = about_farm.iter().filter(|_| named.len() == devices.len()).max_by_key(|flag| flag.raised);
    let found = of_all.or(of_each).map(|flag| FarmFinding {
        kind: flag.kind,
        rule: flag.found.as_ref().map(|found| found.rule.clone()),
        after_hours: flag.raised_at.millis_since(started) / 3_600_000,
    });
    Ok(FarmOutcome {
        seed,
        farm,
        found,
        terminals_named: named.len() as u32,
        wrong: wrong.into_iter().map(|flag| WrongFinding::of(seed, flag, &victims)).collect(),
    })
}

/// Boots legitimate terminals that were not copied. Some first lose a flash write or have a component replaced.
fn live(town: &mut Town, who: &[usize], chance: &mut Chance) -> Result<()> {
    let mut repaired = Vec::new();
    for at in who {
        match chance.index(1_000_000) {
            0..FORGET_OF_A_MILLION => town.honest[*at].forget_last_write(),
            FORGET_OF_A_MILLION..REPAIRED_UNTIL => repaired.push(*at),
            _ => {}
        }
    }
    for at in repaired {
        let terminal = &mut town.honest[at];
        let code = factory::code(&town.plan, terminal.unit);
        let log = &mut town.log;
        let activation = terminal.activation(&log.fold, chance, Some(code), vec![ComponentKind::MacAddress]);
        if let Some(outcome) = log.commit(&[activation])?.first() {
            terminal.enter(outcome);
        }
    }
    town.boot(who, chance)
}

const REPAIRED_UNTIL: usize = FORGET_OF_A_MILLION + REPAIRED_OF_A_MILLION;

/// Starts a simulated terminal, or sends its next heartbeat.
fn run(town: &mut Town, farm: &Farm, one: &mut FarmTerminal, chance: &mut Chance) -> Result<()> {
    let Town { log, plan, .. } = town;
    if !one.runs && farm.origin == super::farm::Origin::OtherHardware {
        one.terminal.redeem(log, plan, true, chance)?;
    } else if !one.runs {
        one.terminal.boot(log, chance)?;
    }
    one.runs = true;
    one.terminal.speak(log, chance)?;
    Ok(())
}

impl WrongFinding {
    /// `victims` are the networks of the sites whose terminals the farm copied.
    fn of(seed: u64, flag: &Flag, victims: &BTreeSet<AddressDigest>) -> Self {
        WrongFinding {
            seed,
            kind: flag.kind,
            subject: flag.subject.to_string(),
            rule: flag.found.as_ref().map(|found| found.rule.clone()),
            is_victim: matches!(&flag.subject, FlagSubject::Address(network) if victims.contains(network)),
        }
    }
}

/// Whether a flag concerns the farm, through its addresses or the terminals that it simulates.
fn is_about(flag: &Flag, played: &BTreeSet<DeviceId>, networks: &[Network]) -> bool {
    match &flag.subject {
        FlagSubject::Address(address) => {
            networks.iter().any(|own| AddressDigest::from_bytes(*own) == *address)
        }
        FlagSubject::Device(device) => played.contains(device),
        FlagSubject::Lot(_) => flag.devices().all(|device| played.contains(&device)),
        _ => false,
    }
}
