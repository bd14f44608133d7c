//! `muster simulate`: an honest fleet with many faults, to test that no terminal in it is harmed.

use super::Global;
use super::progress::Progress;
use super::rule_files::{policies_at, refuse_idle_among, scenarios_at};
use crate::honest_fleet::HonestFleet;
use anyhow::{Context as _, Result};
use clap::Args;
use control::exit;
use control::output::Table;
use projector::policy::PolicyTargets;
use simulation::{Fault, Report, Rules};
use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Instant;

/// Stories that are shown to people; `--json` has all of them.
const STORIES_SHOWN: usize = 3;

/// Simulate an honest fleet in trouble: reboots, power cuts, bad networks, fail-overs, hotels, ferries, repairs. Whoever is
/// restricted, flagged or left without service shows a defect of muster, or a rule that is too strict
#[derive(Args)]
#[command(
    after_help = "A world has tens of thousands of faults; there are as many worlds as it takes, of the seeds S, S + 1 and \
    so on, on all cores.\n`--faults 1 --seed S` plays the world of seed S again.\n\n\
    Exit code 5: somebody was harmed."
)]
pub(super) struct SimulateArguments {
    /// At least so many faults
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..))]
    faults: u64,
    /// Where chance begins
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// Terminals of each world; half of them share one address
    #[arg(long, value_name = "N", default_value_t = simulation::TERMINALS as u32, value_parser = clap::value_parser!(u32).range(20..=100_000))]
    terminals: u32,
    /// Judge by these scenarios: a file or a folder [default: the shipped ones]
    #[arg(long, value_name = "PATH")]
    scenarios: Option<PathBuf>,
    /// React by these policies [default: the shipped ones]
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
}

pub(super) async fn run(global: &Global, arguments: &SimulateArguments) -> Result<()> {
    let (faults, seed, began) = (arguments.faults, arguments.seed, Instant::now());
    let terminals = arguments.terminals as usize;
    let mut rules = Rules::shipped();
    if let Some(path) = &arguments.scenarios {
        rules.scenarios = scenarios_at(path)?;
    }
    if let Some(file) = &arguments.policy {
        let text = policies_at(file)?;
        refuse_idle_among(PolicyTargets::scenarios_of(&rules.scenarios), file, &text)?;
        rules.policies = Some(text);
    }
    let is_shipped = arguments.scenarios.is_none() && arguments.policy.is_none();
    let mut progress = Progress::counting(global, true, faults);
    let simulated = tokio::task::spawn_blocking(move || {
        let report = simulation::simulate(terminals, &rules, faults, seed, |done| {
            progress.at(done.min(faults), || format!("{done} faults"));
        });
        progress.end();
        report
    });
    let report = simulated.await.context("the simulation ended without a report")?;
    let seconds = began.elapsed().as_secs_f64();
    global.format().print(&report, |report| in_words(report, seconds))?;
    if report.nobody_was_harmed() {
        return Ok(());
    }
    let harmed = report.stories.len();
    let cause = if is_shipped { "a defect of muster" } else { "these rules are too strict" };
    Err(exit::answered(exit::CHECK_FAILED, format!("{harmed} times an honest fleet was harmed: {cause}")))
}

fn in_words(report: &Report, seconds: f64) -> String {
    let mut table = Table::default();
    for kind in Fault::ALL {
        table.row([kind.as_str().replace('_', " "), report.faults.of(*kind).to_string()]);
    }
    let Report { seed, worlds, faults_total, terminals, hours, .. } = report;
    let mut text = format!(
        "{table}\n{faults_total} faults in {worlds} worlds (seeds {seed} to {}), {terminals} terminals, {hours} hours, simulated in \
         {seconds:.0} s\nwrongly restricted  {}\nwrongly flagged     {}\nwithout service     {}\n",
        seed.wrapping_add(worlds.saturating_sub(1)),
        report.wrongly_restricted,
        report.wrongly_flagged,
        report.without_service,
    );
    let _ = write!(text, "\n{}", HonestFleet::of(report).in_words(|_| true));
    for story in report.stories.iter().take(STORIES_SHOWN) {
        let _ = write!(text, "\nseed {}: {}, {}\n", story.seed, story.whom, story.what);
        for line in &story.story {
            let _ = writeln!(text, "  {line}");
        }
    }
    text
}
