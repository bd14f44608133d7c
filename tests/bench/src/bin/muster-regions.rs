//! `ops/test regions` runs this program: it tests faults in a cluster of three regions on one machine. See
//! `tests_bench::regions`.

use anyhow::{Context as _, Result, bail};
use clap::Parser;
use ops_demo::programs::Programs;
use ops_present::output::Table;
use std::path::PathBuf;
use std::time::Duration;
use tests_bench::regions::faults::{Pace, SCENES, UPGRADE};
use tests_bench::regions::{Plan, SceneReport, World, play};

/// Test faults in three regions that are 30, 80 and 150 ms apart, in separate network namespaces: needs root, `ip`
/// and /dev/net/tun.
///
/// Exit code 0 means that every acknowledged heartbeat is in every log once and that all states are equal. The report
/// has the time that each region was silent.
#[derive(Parser)]
struct Arguments {
    /// Two scenes with short faults, which test behavior but not timing
    #[arg(long)]
    small: bool,
    /// Only these scenes; the rolling upgrade needs --released
    #[arg(long = "scene", value_name = "NAME", value_parser = clap::builder::PossibleValuesParser::new(SCENES.map(|(name, ..)| name)))]
    scenes: Vec<String>,
    /// How long a region is cut off, in seconds
    #[arg(long, value_name = "S")]
    cut: Option<u64>,
    /// Directory with the `muster` and `muster-agent` binaries of a release; a separate cluster starts on that release
    /// and is then upgraded
    #[arg(long, value_name = "DIR")]
    released: Option<PathBuf>,
    /// Print one JSON document instead of tables
    #[arg(long)]
    json: bool,
    /// New folder in which all files are kept
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    let own = std::env::current_exe().context("finding this program")?;
    let nats_server = ops_demo::programs::nats_server(ops_demo::programs::Fetch::Ask)?;
    let programs = Programs::of(own.with_file_name("muster"), nats_server.clone())?;
    let released =
        arguments.released.map(|folder| Programs::of(folder.join("muster"), nats_server)).transpose()?;
    if released.is_none() && arguments.scenes.iter().any(|scene| scene == UPGRADE) {
        bail!("{UPGRADE} needs --released DIR: what it is upgraded from");
    }
    let temporary = tempfile::tempdir()?;
    // Make the path absolute, because configuration files refer to it, and their paths are relative to their own
    // directories.
    let dir = std::path::absolute(arguments.dir.as_deref().unwrap_or(temporary.path()))?;
    std::fs::create_dir_all(&dir)?;

    let seconds = Duration::from_secs;
    let cut = arguments.cut.map(seconds);
    let (each, [before, down, usual_cut, after], heartbeat_ms) = match arguments.small {
        true => (10, [3, 8, 10, 10].map(seconds), 1_000),
        false => (40, [10, 20, 300, 45].map(seconds), 4_000),
    };
    let pace = Pace { each, before, down, cut: cut.unwrap_or(usual_cut), after };
    let small = ["leader-killed", "region-cut"];
    let wanted = |name: &str| match arguments.scenes.as_slice() {
        _ if released.is_some() || name == UPGRADE => released.is_some() && name == UPGRADE,
        [] => !arguments.small || small.contains(&name),
        some => some.iter().any(|scene| scene == name),
    };
    let mut world = World::create(Plan {
        programs: &programs,
        released: released.as_ref(),
        dir: &dir,
        terminals: u32::try_from(3 * pace.each)?,
        heartbeat_ms,
    })?;
    let mut reports = Vec::new();
    for (_, scene, fault) in SCENES.into_iter().filter(|(name, ..)| wanted(name)) {
        let report = play(&mut world, scene, pace, fault)?;
        if !arguments.json {
            ops_present::output::line(&human(&report))?;
        }
        reports.push(report);
    }
    if arguments.json {
        ops_present::output::line(&serde_json::to_string_pretty(&reports)?)?;
    }
    let failed: Vec<&str> =
        reports.iter().filter(|report| !report.passed()).map(|report| report.scene).collect();
    if failed.is_empty() { Ok(()) } else { bail!("failed: {}", failed.join("; ")) }
}

fn human(report: &SceneReport) -> String {
    let or_none = |ms: Option<u128>| ms.map_or_else(|| "-".to_owned(), |ms| ms.to_string());
    let mut table = Table::with_head(&[
        "terminals of",
        "verdicts",
        "p50 ms",
        "p99 ms",
        "longest silence ms",
        "all back after ms",
    ]);
    for seen in &report.regions {
        table.row([
            seen.who.clone(),
            seen.verdicts.to_string(),
            or_none(seen.p50_ms),
            or_none(seen.p99_ms),
            seen.silent_ms.to_string(),
            or_none(seen.all_back_ms),
        ]);
    }
    let SceneReport { scene, acknowledged, lost, twice, digests_equal, .. } = report;
    let digests = if *digests_equal { "equal" } else { "DIFFERENT" };
    format!("{scene}: {acknowledged} acknowledged, {lost} lost, {twice} twice, digests {digests}\n{table}")
}
