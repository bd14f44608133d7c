//! The report of a simulation.

use crate::clock::HOUR;
use crate::fault::FaultCounts;
use crate::fleet::Fleet;
use crate::life::{EVENINGS, Life};
use crate::rules::Rules;
use crate::world::Outcome;
use events::vocabulary::shared::OperationKind;
use serde::{Serialize, Serializer};
use std::collections::BTreeMap;

/// What must not happen to a legitimate terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Harm {
    /// It lost a right, its license or its connection.
    Restricted,
    /// A stable rule flagged the terminal, or something that it shares with others.
    Flagged,
    /// It has no service a day after the last fault.
    WithoutService,
}

/// The result of a simulation, as printed by `muster dev simulate --json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    /// The seed of the first world. Each following world has the next number.
    pub seed: u64,
    pub worlds: u64,
    /// Faults by kind.
    pub faults: FaultCounts,
    pub faults_total: u64,
    /// The total over all worlds, like the simulated hours.
    pub terminals: u64,
    pub hours: u64,
    pub heartbeats: u64,
    /// The time for which terminals have played.
    pub played_hours: u64,
    /// The flags of all rules, including experimental ones, that an analyst would get each day for 100,000 terminals.
    pub daily_flags_per_100k: u64,
    /// Terminals that lost a right, their license or their connection.
    pub wrongly_restricted: u64,
    /// Flags of stable rules.
    pub wrongly_flagged: u64,
    /// Terminals without service a day after the last fault.
    pub without_service: u64,
    /// One history for each harmed terminal and each false positive.
    pub stories: Vec<Story>,
    /// Terminals that got a restrictive step, or would have without the circuit breaker.
    pub hit: u64,
    /// The rules that raised a flag, including experimental ones. A rule is keyed by its name, and a protocol proof
    /// by its flag kind.
    pub rules: BTreeMap<String, RuleHits>,
    /// Rules that name a lot, a device or another subject that the legitimate fleet does not have.
    pub not_judged: Vec<String>,
}

/// The terminals that one rule flagged, and the steps that followed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct RuleHits {
    /// False for an experimental rule.
    pub stable: bool,
    pub findings: u64,
    /// The terminals that its flags name, by usage profile.
    #[serde(serialize_with = "with_zero_counts")]
    pub lives: BTreeMap<Life, u64>,
    /// The terminals that each step affected.
    pub steps: BTreeMap<OperationKind, u64>,
    /// Further terminals, for which the circuit breaker blocked a step.
    pub held: u64,
    /// Flags for which a step needed operator approval.
    pub asked: u64,
}

/// Writes every key, so that the fields of a report do not depend on the simulation's random numbers.
fn with_zero_counts<S: Serializer>(counts: &BTreeMap<Life, u64>, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_map(Life::ALL.map(|life| (life, counts.get(&life).copied().unwrap_or(0))))
}

impl RuleHits {
    fn add(&mut self, more: RuleHits) {
        self.stable |= more.stable;
        self.findings += more.findings;
        self.held += more.held;
        self.asked += more.asked;
        more.lives.into_iter().for_each(|(life, count)| *self.lives.entry(life).or_default() += count);
        more.steps.into_iter().for_each(|(step, count)| *self.steps.entry(step).or_default() += count);
    }
}

/// One harmed terminal or false positive, with its history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Story {
    /// `muster dev simulate --faults 1 --seed SEED` repeats exactly this world.
    pub seed: u64,
    pub harm: Harm,
    /// A device, or another subject of a flag.
    pub whom: String,
    pub what: String,
    pub story: Vec<String>,
}

impl Report {
    pub(crate) fn new(fleet: &Fleet, rules: &Rules, seed: u64) -> Self {
        Report { seed, not_judged: rules.naming_others(&fleet.start.fold), ..Report::default() }
    }

    #[must_use]
    pub fn nobody_was_harmed(&self) -> bool {
        self.stories.is_empty()
    }

    pub(crate) fn add(&mut self, world: Outcome) {
        self.worlds += 1;
        self.faults.add(&world.faults);
        self.faults_total = self.faults.total();
        self.terminals += world.terminals;
        self.hours += world.millis / HOUR;
        self.heartbeats += world.heartbeats;
        self.hit += world.hit;
        world.rules.into_iter().for_each(|(rule, hits)| self.rules.entry(rule).or_default().add(hits));
        self.played_hours += world.played_seconds / 3_600;
        let flags: u64 = self.rules.values().map(|hits| hits.findings).sum();
        self.daily_flags_per_100k = (flags * 100_000).div_ceil(self.terminals * EVENINGS as u64);
        for story in world.harmed {
            *match story.harm {
                Harm::Restricted => &mut self.wrongly_restricted,
                Harm::Flagged => &mut self.wrongly_flagged,
                Harm::WithoutService => &mut self.without_service,
            } += 1;
            self.stories.push(story);
        }
    }
}
