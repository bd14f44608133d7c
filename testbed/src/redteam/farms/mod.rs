//! Measures which part of simulator farms is found, and that nobody honest is accused. There is no cluster: the events
//! that nodes would propose go into a projector with the shipped rules, in virtual time.
//!
//! ```text
//!   town.rs (made once): households, cafés, shops ─┬─▶ world of seed S:     the town beside a farm, two weeks ─┐
//!                                                  └─▶ world of seed S + 1: another farm                       ├─▶ report.rs
//!                                                      …, on all cores                                        ─┘
//!   farm.rs      size, addresses, and where its terminals are from
//!   world.rs     who boots and speaks when, and what the findings say
//!   terminal.rs, log.rs   a terminal as the fold sees it, and the log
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
use simulation::parallel;
use town::Town;

/// Plays one world for each farm, with the seeds from `seed` on. `progress` gets the number of worlds that are done.
pub fn measure(farms: u64, seed: u64, progress: impl FnMut(u64)) -> Result<FarmsReport> {
    let town = Town::found().context("creating the legitimate fleet")?;
    let worlds = parallel::map(farms, |number| world::play(&town, seed.wrapping_add(number)), progress);
    Ok(FarmsReport::of(seed, &town, worlds.into_iter().collect::<Result<_>>().context("simulating a farm")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_gives_the_same_report_and_accuses_nobody_honest() {
        let measure = || measure(3, 3, |_| ()).unwrap();
        let report = measure();
        assert_eq!(report, measure());
        assert_eq!(report.wrong, []);
        assert!(report.farms == 3 && report.found > 0, "{report:?}");
    }
}
