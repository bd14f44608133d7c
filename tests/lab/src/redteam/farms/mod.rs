//! Measures the detection rate for simulator farms, and checks for false positives. No cluster runs: the events that
//! nodes would propose go directly into a projector with the shipped rules, in virtual time.
//!
//! ```text
//!   town.rs (made once): households, cafés, shops ─┬─▶ world of seed S:     the town and a farm, two weeks ────┐
//!                                                  └─▶ world of seed S + 1: another farm                       ├─▶ report.rs
//!                                                      …, on all cores                                        ─┘
//!   farm.rs      a farm's size, addresses, and the origin of its identities
//!   world.rs     schedules boots and heartbeats, and evaluates the flags
//!   terminal.rs, log.rs   a terminal as the projector sees it, and the log
//! ```

mod farm;
mod log;
mod report;
mod terminal;
mod town;
mod world;

pub use farm::{Farm, Origin};
pub use report::FarmsReport;
pub use world::{FarmFinding, FarmOutcome, WrongFinding};

use anyhow::{Context as _, Result};
use ops_simulation::parallel;
use town::Town;

/// Simulates one world per farm, with consecutive seeds from `seed`. `progress` receives the number of finished worlds.
pub fn measure(farms: u64, seed: u64, progress: impl FnMut(u64)) -> Result<FarmsReport> {
    let town = Town::found().context("creating the legitimate fleet")?;
    let worlds = parallel::map(farms, |number| world::play(&town, seed.wrapping_add(number)), progress);
    Ok(FarmsReport::of(seed, &town, worlds.into_iter().collect::<Result<_>>().context("simulating a farm")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_gives_the_same_report_with_no_false_positives() {
        let measure = || measure(3, 3, |_| ()).unwrap();
        let report = measure();
        assert_eq!(report, measure());
        assert_eq!(report.wrong, []);
        assert!(report.farms == 3 && report.found > 0, "{report:?}");
    }
}
