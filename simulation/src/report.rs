//! The report of a simulation.

use crate::clock::HOUR;
use crate::fault::FaultCounts;
use crate::world::Outcome;
use serde::Serialize;

/// What must not happen to an honest terminal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Harm {
    /// It lost a right, its license or its connection.
    Restricted,
    /// A finding of a stable rule, about the terminal or about something that it shares with others.
    Flagged,
    /// It has no service a day after the last fault.
    WithoutService,
}

/// `muster simulate --json` prints it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Report {
    /// The seed of the first world. Each following world has the next number.
    pub seed: u64,
    pub worlds: u64,
    /// Faults by kind.
    pub faults: FaultCounts,
    pub faults_total: u64,
    /// In all worlds together, like the simulated hours.
    pub terminals: u64,
    pub hours: u64,
    pub heartbeats: u64,
    /// Terminals that lost a right, their license or their connection.
    pub wrongly_restricted: u64,
    /// Findings of stable rules.
    pub wrongly_flagged: u64,
    /// Terminals without service a day after the last fault.
    pub without_service: u64,
    /// One for each of these terminals and findings.
    pub stories: Vec<Story>,
}

/// One harmed terminal or wrong finding, with its history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Story {
    /// `muster simulate --faults 1 --seed SEED` repeats exactly this world.
    pub seed: u64,
    pub harm: Harm,
    /// A device, or another subject of a finding.
    pub whom: String,
    pub what: String,
    pub story: Vec<String>,
}

impl Report {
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
