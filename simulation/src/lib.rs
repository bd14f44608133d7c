//! Simulates an honest fleet with many faults: the agent's machine, the real ingress and the fold, in virtual time and
//! without a network. Nobody in it attacks, so every terminal that is restricted, flagged or without service shows a
//! defect of muster.
//!
//! ```text
//!   factory ─▶ fleet (made once) ─┬─▶ world of seed S      ─┐
//!                                 ├─▶ world of seed S + 1   ├─▶ report
//!                                 └─▶ …, on all cores      ─┘
//! ```
//!
//! Each world has the same size. As many worlds are simulated as are needed for the number of faults.

mod chance;
mod clock;
mod cluster;
mod factory;
mod fault;
mod flash;
mod fleet;
pub mod parallel;
mod report;
mod terminal;
mod world;

pub use chance::Chance;
pub use fault::{Fault, FaultCounts};
pub use report::{Harm, Report, Story};

use fleet::{Fleet, Size};
use world::World;

/// The default number of terminals in a world.
pub const TERMINALS: usize = 2_000;
/// One terminal in this many is new.
const NEW_ONE_IN: usize = 20;

/// Simulates worlds with the seeds from `seed` on, until they had `faults` faults together. `progress` gets the sum after
/// each world.
#[must_use]
pub fn simulate(terminals: usize, faults: u64, seed: u64, progress: impl FnMut(u64)) -> Report {
    let size = Size { terminals, new: terminals / NEW_ONE_IN };
    simulate_worlds(&Fleet::new(size), faults, seed, progress)
}

fn simulate_worlds(fleet: &Fleet, faults: u64, seed: u64, mut progress: impl FnMut(u64)) -> Report {
    let mut report = Report { seed, ..Report::default() };
    parallel::in_order(
        |number, stop| World::new(&fleet.base, &fleet.start, seed.wrapping_add(number)).live(stop),
        |outcome| {
            report.add(outcome);
            progress(report.faults_total);
            report.faults_total < faults
        },
    );
    report
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::AtomicBool;

    #[test]
    fn a_seed_repeats_every_byte_of_the_log_and_another_one_does_not() {
        let fleet = Fleet::new(Size { terminals: 60, new: 6 });
        let live = |seed| World::new(&fleet.base, &fleet.start, seed).live(&AtomicBool::new(false)).unwrap();
        let (first, again, other) = (live(7), live(7), live(8));
        assert_eq!(first, again);
        assert_ne!(first.digest, other.digest);
        assert!(first.faults.total() > 500, "{:?}", first.faults);
    }

    #[test]
    fn a_report_is_the_same_however_many_threads_made_it() {
        let fleet = Fleet::new(Size { terminals: 20, new: 2 });
        let report = || simulate_worlds(&fleet, 1_000, 3, |_| ());
        let first = report();
        assert_eq!(first, report());
        assert!(first.faults_total >= 1_000 && first.worlds > 1);
    }
}
