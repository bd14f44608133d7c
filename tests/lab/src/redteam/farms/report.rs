//! The results of `muster-lab redteam farms`, as JSON or as a table.

use super::farm::Origin;
use super::town::Town;
use super::world::{DAYS, FarmOutcome, WrongFinding};
use ops_present::output::Table;
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;

/// The required detection rate.
const GOAL: f64 = 0.95;

/// The results of all worlds.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct FarmsReport {
    pub seed: u64,
    pub days: u64,
    pub farms: u64,
    /// Farms that were detected as a whole.
    pub found: u64,
    pub share: f64,
    /// The fraction of all simulated terminals that a flag identifies.
    pub share_of_terminals: f64,
    pub by_origin: BTreeMap<Origin, Share>,
    /// Farm counts by the rule that detected them first.
    pub by_rule: BTreeMap<String, u64>,
    /// The median time to detection, in hours since the farm's first terminal started. Missed farms are excluded.
    pub median_hours: Option<u64>,
    /// The number of legitimate sites in each world. `terminals` is the number of their terminals.
    pub places: usize,
    pub terminals: usize,
    /// False positives: flags on anything other than the farms.
    pub wrong: Vec<WrongFinding>,
    pub goal: f64,
    /// Whether the detection goal was met with no false positives.
    pub met: bool,
    /// The maximum number of terminals that a missed farm had behind one address.
    pub missed_behind_one_address: u32,
    /// The farms that were not detected. `--farms 1 --seed SEED` reproduces one.
    pub missed: Vec<FarmOutcome>,
}

/// Farms of one kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Share {
    pub farms: u64,
    pub found: u64,
    /// The total number of their simulated terminals. `terminals_named` counts those that a flag identifies.
    pub terminals: u64,
    pub terminals_named: u64,
}

impl FarmsReport {
    #[allow(clippy::cast_precision_loss, reason = "nobody plays 2^52 farms")]
    pub(super) fn of(seed: u64, town: &Town, worlds: Vec<FarmOutcome>) -> Self {
        let (mut by_origin, mut by_rule) = (BTreeMap::<Origin, Share>::new(), BTreeMap::new());
        let (mut hours, mut wrong) = (Vec::new(), Vec::new());
        let (mut terminals, mut named) = (0, 0);
        for world in &worlds {
            terminals += u64::from(world.farm.terminals);
            named += u64::from(world.terminals_named);
            let share = by_origin.entry(world.farm.origin).or_default();
            share.farms += 1;
            share.terminals += u64::from(world.farm.terminals);
            share.terminals_named += u64::from(world.terminals_named);
            if let Some(found) = &world.found {
                share.found += 1;
                hours.push(found.after_hours);
                let by = found.rule.clone().unwrap_or_else(|| "the protocol".to_owned());
                *by_rule.entry(by).or_default() += 1;
            }
            wrong.extend(world.wrong.iter().cloned());
        }
        hours.sort_unstable();
        let (farms, found) = (worlds.len() as u64, hours.len() as u64);
        let part = |some: u64, all: u64| some as f64 / (all as f64).max(1.0);
        let share = part(found, farms);
        let missed: Vec<_> = worlds.into_iter().filter(|world| world.found.is_none()).collect();
        let behind_one = missed.iter().map(|world| world.farm.terminals.div_ceil(world.farm.addresses));
        FarmsReport {
            seed,
            days: DAYS,
            farms,
            found,
            share,
            share_of_terminals: part(named, terminals),
            by_origin,
            by_rule,
            median_hours: hours.get(hours.len() / 2).copied(),
            places: town.places.len(),
            terminals: town.honest.len(),
            goal: GOAL,
            met: share >= GOAL && wrong.is_empty(),
            wrong,
            missed_behind_one_address: behind_one.max().unwrap_or(0),
            missed,
        }
    }
}

impl fmt::Display for FarmsReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut table = Table::with_head(&["farm type", "farms", "detected", "terminals", "identified"]);
        for (origin, share) in &self.by_origin {
            let numbers = [share.farms, share.found, share.terminals, share.terminals_named];
            table.row(
                [origin.as_str().to_owned()].into_iter().chain(numbers.map(|number| number.to_string())),
            );
        }
        write!(f, "{table}")?;
        for (rule, farms) in &self.by_rule {
            writeln!(f, "first detected by {rule}: {farms}")?;
        }
        let mut wrong = BTreeMap::<_, u64>::new();
        for WrongFinding { kind, rule, is_victim, .. } in &self.wrong {
            let whom = if *is_victim { "sites whose terminals were copied" } else { "other subjects" };
            *wrong.entry((kind, rule.as_deref().unwrap_or("the protocol"), whom)).or_default() += 1;
        }
        for ((kind, by, whom), findings) in wrong {
            writeln!(f, "false positives: {findings} {kind} flags by {by} on {whom}")?;
        }
        writeln!(
            f,
            "{} of {} farms detected ({:.1} %), and {:.1} % of all farm terminals identified; the missed farms had \
             at most {} terminals behind one address",
            self.found,
            self.farms,
            self.share * 100.0,
            self.share_of_terminals * 100.0,
            self.missed_behind_one_address,
        )?;
        writeln!(
            f,
            "{} false positives among {} legitimate sites with {} terminals, over {} days per farm",
            self.wrong.len(),
            self.places,
            self.terminals,
            self.days,
        )?;
        let met = if self.met { "met" } else { "NOT met" };
        write!(f, "the goal of {:.0} % detection with no false positives is {met}", self.goal * 100.0)
    }
}
