//! One world: a town and a farm for two weeks.

use super::farm::{Farm, FarmTerminal};
use super::terminal::Network;
use super::town::Town;
use crate::generated::factory;
use anyhow::Result;
use events::ids::{AddressDigest, DeviceId};
use events::vocabulary::shared::{ComponentKind, FlagKind};
use projector::Flag;
use projector::view::FlagSubject;
use serde::Serialize;
use simulation::Chance;
use std::collections::BTreeSet;

pub(super) const DAYS: u64 = 14;
/// Each terminal boots once a day. Those whose identity is used twice speak at each of these steps.
const STEPS_OF_A_DAY: u64 = 4;
const STEP_MILLIS: u64 = 24 * 3_600_000 / STEPS_OF_A_DAY;
/// So many of a million boots of legitimate terminals go on from the session before, since the flash lost its last write.
pub(super) const FORGET_OF_A_MILLION: usize = 100;
/// So many of a million boots follow a repair that exchanged a part: about two of a hundred terminals a year.
pub(super) const REPAIRED_OF_A_MILLION: usize = 50;

/// What came of one farm, and of the honest places beside it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FarmOutcome {
    pub seed: u64,
    pub farm: Farm,
    /// The first finding that names the farm as a whole; none if it was not found.
    pub found: Option<FarmFinding>,
    /// Terminals of the farm that a finding names.
    pub terminals_named: u32,
    /// Findings about anybody else.
    pub wrong: Vec<WrongFinding>,
}

/// A finding about somebody honest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct WrongFinding {
    pub seed: u64,
    pub kind: FlagKind,
    pub subject: String,
    pub scenario: Option<String>,
    /// It is the address of a place whose own terminals the farm copied.
    pub is_victim: bool,
}

/// The finding that names a farm.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FarmFinding {
    pub kind: FlagKind,
    /// None if the protocol proved it.
    pub scenario: Option<String>,
    /// Since the farm's first terminal started.
    pub after_hours: u64,
}

/// Plays the world of this seed.
pub(super) fn play(town: &Town, seed: u64) -> Result<FarmOutcome> {
    let mut chance = Chance::new(seed);
    let mut town = town.clone();
    let mut farm = Farm::draw(&mut chance);
    let mut simulated = farm.copy_from(&town, &mut chance);
    let devices: BTreeSet<DeviceId> = simulated.iter().map(FarmTerminal::device).collect();
    let is_copied = |at: &usize| devices.contains(&town.honest[*at].device);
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
    // A clone accuses one terminal only, so that a farm is found by the last one.
    let of_all = about_farm.iter().filter(|flag| flag.kind != FlagKind::Clone).min_by_key(|flag| flag.raised);
    let of_each = about_farm.iter().filter(|_| named.len() == devices.len()).max_by_key(|flag| flag.raised);
    let found = of_all.or(of_each).map(|flag| FarmFinding {
        kind: flag.kind,
        scenario: flag.found.as_ref().map(|found| found.scenario.clone()),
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

/// Legitimate terminals that nobody copied boot, and some have trouble before.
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

/// A simulated terminal starts, or speaks again.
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
    /// `victims`: the networks of places whose terminals the farm copied.
    fn of(seed: u64, flag: &Flag, victims: &BTreeSet<AddressDigest>) -> Self {
        WrongFinding {
            seed,
            kind: flag.kind,
            subject: flag.subject.to_string(),
            scenario: flag.found.as_ref().map(|found| found.scenario.clone()),
            is_victim: matches!(&flag.subject, FlagSubject::Address(network) if victims.contains(network)),
        }
    }
}

/// Whether a finding accuses the farm: by its addresses, or by terminals that it plays.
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
