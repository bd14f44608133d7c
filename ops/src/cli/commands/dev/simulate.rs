//! `muster dev simulate`: injects faults into a simulated legitimate fleet to test for false positives.

use crate::cli::shared::options::Global;
use crate::cli::shared::rule_files::{policies_at, refuse_idle_among, rules_at};
use anyhow::{Context as _, Result};
use clap::Args;
use nodes_client::exit;
use ops_present::honest_fleet::HonestFleet;
use ops_present::output::{Table, counted};
use ops_present::progress::Progress;
use ops_simulation::{Fault, Report, Rules};
use projector::policy::PolicyTargets;
use std::fmt::Write as _;
use std::path::PathBuf;
use std::time::Instant;

/// How many device histories the text output shows; `--json` has all of them.
const STORIES_SHOWN: usize = 3;

/// Test for false positives by injecting faults into a simulated legitimate fleet
///
/// Faults include reboots, power cuts, bad networks, failovers, hotels, ferries and repairs. Any terminal that is
/// restricted, flagged or left without service indicates a bug in muster or a rule that is too strict.
#[derive(Args)]
#[command(
    after_help = "Each run (world) injects tens of thousands of faults. The command uses all cores and runs \
        seeds S, S + 1 and so on until it reaches --faults.\n`--faults 1 --seed S` repeats the run with seed S.\n\n\
    Exits with status 5 if a legitimate terminal was affected."
)]
pub(crate) struct SimulateArguments {
    /// Minimum number of faults to inject
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = clap::value_parser!(u64).range(1..))]
    faults: u64,
    /// Random seed of the first run
    #[arg(long, value_name = "S", default_value_t = 1)]
    seed: u64,
    /// Terminals per run; half of them share one address
    #[arg(long, value_name = "N", default_value_t = ops_simulation::TERMINALS as u32, value_parser = clap::value_parser!(u32).range(20..=100_000))]
    terminals: u32,
    /// Rules to use: a file or a directory [default: the shipped rules]
    #[arg(long = "rules", value_name = "PATH")]
    rules: Option<PathBuf>,
    /// Policies to use [default: the shipped policies]
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
}

pub(crate) async fn run(global: &Global, arguments: &SimulateArguments) -> Result<()> {
    let (faults, seed, began) = (arguments.faults, arguments.seed, Instant::now());
    let terminals = arguments.terminals as usize;
    let mut rules = Rules::shipped();
    if let Some(path) = &arguments.rules {
        rules.rules = rules_at(path)?;
    }
    if let Some(file) = &arguments.policy {
        let text = policies_at(file)?;
        refuse_idle_among(PolicyTargets::rules_of(&rules.rules), file, &text)?;
        rules.policies = Some(text);
    }
    let is_shipped = arguments.rules.is_none() && arguments.policy.is_none();
    let mut progress = Progress::counting(global.format(), true, faults);
    let simulated = tokio::task::spawn_blocking(move || {
        let report = ops_simulation::simulate(terminals, &rules, faults, seed, |done| {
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
    let cause = if is_shipped { "this is a bug in muster" } else { "these rules are too strict" };
    Err(exit::answered(
        exit::CHECK_FAILED,
        format!("legitimate terminals were affected {}: {cause}", counted(harmed, "time")),
    ))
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
    let _ = writeln!(
        text,
        "hours played        {}\nflags a day         {} for 100,000 terminals",
        report.played_hours, report.daily_flags_per_100k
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
