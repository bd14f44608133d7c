//! `muster replay`: replays node logs and shows the state at any point in time.

mod at;
mod diff;
mod export;
mod what_if;

use crate::cli::shared::device_text::human_replayed_story;
use crate::cli::shared::log_files::{Files, warn_of_damage};
use crate::cli::shared::moments::{moment, until};
use crate::cli::shared::options::Global;
use crate::cli::shared::time_text::when;
use anyhow::{Context as _, Result};
use clap::{Args, Subcommand};
use events::batch::access;
use events::ids::{DeviceId, LogIndex};
use events::time::Timestamp;
use nodes_client::exit::{USAGE, coded};
use ops_present::spent::{Spent, memory_peak_bytes};
use ops_replay::device_history::{ReplayedHistory, device_story};
use ops_replay::{Moment, Replay, Span};
use projector::settings::Settings;
use projector::view::Counts;
use serde::Serialize;
use std::collections::BTreeMap;

/// Replay a node's log and print the digest of the resulting state
///
/// The command only reads, so the node can keep running. The digest at a log index equals the one that the running
/// nodes reported at that index.
///
/// Without arguments, the replay starts at the first entry. With a MOMENT or a subcommand, it starts at the last
/// replay snapshot before the requested range (see `muster log index`).
///
/// A MOMENT is a log index (4711), a time (2026-11-22T14:34:00Z, 2026-11-22 14:34, yesterday 14:34), a day, or a
/// duration before now (2h, 3d). A day means the start of that day, except that --until includes the whole day. Times
/// without an offset are UTC.
#[derive(Args)]
#[command(subcommand_precedence_over_arg = true)]
pub(crate) struct ReplayArguments {
    #[command(flatten)]
    files: Files,
    #[command(flatten)]
    window: Window,
    #[command(subcommand)]
    command: Option<ReplayCommand>,
}

#[derive(Subcommand)]
enum ReplayCommand {
    /// Show the state of the fleet or of one device at a point in time
    At(at::AtArguments),
    /// Compare two points in time, two data directories, or two sets of projector settings
    ///
    /// Differences are listed by device, each with the log entry that caused it.
    Diff(diff::DiffArguments),
    /// Export events, heartbeats, devices, flags, operations or licenses as JSON Lines, CSV or Parquet
    Export(export::ExportArguments),
    WhatIf(what_if::WhatIfArguments),
    /// Print the default projector settings as TOML, to edit and compare with `diff`
    Settings,
}

#[derive(Args)]
struct Window {
    /// Stop after this moment
    #[arg(long, value_name = "MOMENT", value_parser = until, allow_hyphen_values = true)]
    until: Option<Moment>,
    /// Also show what happened from this moment on
    #[arg(long, value_name = "MOMENT", value_parser = moment, allow_hyphen_values = true)]
    since: Option<Moment>,
    /// Show this device's history (dev_…)
    #[arg(long, value_name = "DEVICE")]
    device: Option<DeviceId>,
}

#[derive(Serialize)]
struct ReplayReport {
    cluster: Option<events::ids::ClusterId>,
    node: Option<u64>,
    applied: LogIndex,
    stamp: Timestamp,
    digest: String,
    /// The index of the replay snapshot. `entries`, `events` and `bytes` count what was read after it.
    #[serde(skip_serializing_if = "Option::is_none")]
    started_after: Option<LogIndex>,
    entries: u64,
    /// The number of events, including heartbeats.
    events: u64,
    heartbeats: u64,
    bytes: u64,
    /// The number of later entries that are not known to be committed; `None` if the log was not read to its end.
    #[serde(skip_serializing_if = "Option::is_none")]
    uncommitted: Option<u64>,
    /// Replay time, excluding the digest.
    seconds: f64,
    events_per_second: f64,
    /// The number of cores available to the replay.
    threads: usize,
    /// CPU time of all cores together, about the time that one core would need.
    cpu_seconds: f64,
    events_per_second_one_core: f64,
    digest_seconds: f64,
    /// The peak of resident memory; none if the kernel does not report it.
    #[serde(skip_serializing_if = "Option::is_none")]
    memory_peak_bytes: Option<u64>,
    counts: Counts,
    /// Skipped events of unknown kinds, by kind.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    skipped: BTreeMap<u16, u64>,
    /// Errors in directories whose entries were read from other directories instead.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    damaged: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    since: Option<EventCounts>,
    #[serde(skip_serializing_if = "Option::is_none")]
    story: Option<ReplayedHistory>,
}

/// Counts of events by name, from a given point in the log.
#[derive(Default, Serialize)]
struct EventCounts {
    first: Option<LogIndex>,
    events: BTreeMap<&'static str, u64>,
    heartbeats: u64,
}

pub(crate) fn run(global: &Global, arguments: ReplayArguments) -> Result<()> {
    let ReplayArguments { files, window, command } = arguments;
    let Some(command) = command else { return run_replay(global, &files, &window) };
    if window.until.is_some() || window.since.is_some() || window.device.is_some() {
        let what = "--until, --since and --device must come after the subcommand, if it accepts them";
        return Err(coded(USAGE, what));
    }
    match command {
        ReplayCommand::At(arguments) => at::run(global, &files, &arguments),
        ReplayCommand::Diff(arguments) => diff::run(global, &files, &arguments),
        ReplayCommand::Export(arguments) => export::run(global, &files, arguments),
        ReplayCommand::WhatIf(arguments) => what_if::run(global, &files, &arguments),
        ReplayCommand::Settings => settings(global),
    }
}

fn settings(global: &Global) -> Result<()> {
    let settings = Settings::default();
    let text = toml::to_string(&settings)?;
    global.format().print(&settings, |_| text.trim_end().to_owned())
}

fn run_replay(global: &Global, files: &Files, window: &Window) -> Result<()> {
    let until = window.until.unwrap_or(Moment::END);
    // Replay the entire log if no moment is given, or if a device's complete history is requested.
    let is_whole = window.device.is_some() || window.until.is_none();
    let from = window.since.unwrap_or(if is_whole { Moment::BEGINNING } else { Moment::END });
    let (mut replay, mut progress) = files.open(global, Span { since: from, until })?;
    let started = Spent::mark();
    let (mut since, mut story) = (window.since.map(|_| EventCounts::default()), None);
    match window.device {
        Some(device) => {
            story = Some(device_story(&mut replay, device, from, until, |replay| {
                progress.read(replay.bytes_passed(), replay.state().applied())
            })?);
            since = None;
        }
        None => {
            while let Some(folded) = replay.next_up_to(until)? {
                progress.read(replay.bytes_passed(), replay.state().applied());
                if let Some(count) = &mut since
                    && !from.is_after(folded.index, replay.stamp())
                {
                    count.add(&folded)?;
                }
            }
            replay.check_reached(until)?;
        }
    }
    progress.end();
    let report = replayed(&mut replay, files.threads(), started.since(), since, story);
    warn_of_damage(&report.damaged);
    global.format().print(&report, human)
}

fn replayed(
    replay: &mut Replay,
    threads: usize,
    spent: Spent,
    since: Option<EventCounts>,
    story: Option<ReplayedHistory>,
) -> ReplayReport {
    let (report, started_after) = (replay.logs.report(), replay.started_after);
    let (entries, events) = (replay.entries(), replay.events());
    let (skipped, damaged, uncommitted) =
        (replay.skipped().clone(), replay.compensated_damage(), replay.ended().then_some(report.uncommitted));
    let projector = replay.projector();
    let counts = projector.counts();
    let (digesting, digest) =
        (Spent::mark(), projector.digest_with(&nodes_storage::snapshot_cores::on_all_cores).to_string());
    ReplayReport {
        cluster: report.cluster,
        node: report.node,
        applied: projector.applied(),
        stamp: projector.stamp(),
        digest,
        started_after,
        entries,
        events,
        heartbeats: counts.heartbeats,
        bytes: report.bytes,
        uncommitted,
        seconds: spent.seconds,
        events_per_second: rate(events, spent.seconds),
        threads,
        cpu_seconds: spent.cpu_seconds,
        events_per_second_one_core: rate(events, spent.cpu_seconds),
        digest_seconds: digesting.since().seconds,
        memory_peak_bytes: memory_peak_bytes(),
        counts,
        skipped,
        damaged,
        since,
        story,
    }
}

fn rate(events: u64, seconds: f64) -> f64 {
    if seconds > 0.0 { events as f64 / seconds } else { 0.0 }
}

/// A line about skipped events; empty if there are none.
fn human_skipped(skipped: &BTreeMap<u16, u64>) -> String {
    skipped_in_words(skipped).map_or_else(String::new, |words| format!("\nSKIPPED     {words}"))
}

/// Describes the skipped events; `None` if there are none.
fn skipped_in_words(skipped: &BTreeMap<u16, u64>) -> Option<String> {
    let kinds: Vec<_> = skipped.iter().map(|(kind, count)| format!("{count} of kind {kind}")).collect();
    let kinds = (!kinds.is_empty()).then(|| kinds.join(", "))?;
    Some(format!("{kinds}: this version does not know them, so the state differs from the cluster's"))
}

impl EventCounts {
    fn add(&mut self, folded: &ops_replay::ReplayedEntry) -> Result<()> {
        self.first = self.first.or(Some(folded.index));
        let Some((bytes, _)) = &folded.batch else { return Ok(()) };
        let batch = access(bytes).with_context(|| format!("entry {}", folded.index))?;
        for event in batch.decode_events() {
            let event = event.with_context(|| format!("entry {}", folded.index))?;
            *self.events.entry(event.name()).or_default() += 1;
        }
        self.heartbeats += batch.heartbeats.len() as u64;
        Ok(())
    }
}

fn human(report: &ReplayReport) -> String {
    let mut text = format!(
        "applied     {} (log time {})\n\
         digest      {}\n\
         {}\n\
         read        {} entries, {} events, {} bytes in {:.2} s: {:.0} events/s, {:.0} on one core",
        report.applied,
        when(report.stamp),
        report.digest,
        human_counts(&report.counts),
        report.entries,
        report.events,
        report.bytes,
        report.seconds,
        report.events_per_second,
        report.events_per_second_one_core,
    );
    if let Some(index) = report.started_after {
        text.push_str(&format!("; from the replay snapshot at {index}"));
    }
    if let Some(uncommitted) = report.uncommitted.filter(|uncommitted| *uncommitted > 0) {
        text.push_str(&format!("; {uncommitted} later entries may not be committed yet"));
    }
    if let Some(EventCounts { first, events, heartbeats }) = &report.since {
        let named: Vec<_> = events.iter().map(|(name, count)| format!("{count} {name}")).collect();
        let first = first.map_or_else(|| "nothing".to_owned(), |first| format!("log index {first} on"));
        text.push_str(&format!(
            "\nsince       {first}: {heartbeats} routine heartbeats {}",
            named.join(", ")
        ));
    }
    text.push_str(&human_skipped(&report.skipped));
    if let Some(story) = &report.story {
        text.push_str(&format!("\n\n{}", human_replayed_story(story)));
    }
    text
}

fn human_counts(counts: &Counts) -> String {
    let legitimacy: Vec<_> =
        counts.legitimacy.iter().map(|(state, count)| format!("{count} {state}")).collect();
    let flags: Vec<_> = counts.flags_by_rule.iter().map(|(rule, count)| format!("{count} {rule}")).collect();
    format!(
        "devices     {} ({})\n\
         heartbeats  {}\n\
         open flags  {}",
        counts.burned,
        legitimacy.join(", "),
        counts.heartbeats,
        if flags.is_empty() { "none".to_owned() } else { flags.join(", ") },
    )
}
