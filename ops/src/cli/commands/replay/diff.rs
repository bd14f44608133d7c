//! `muster replay diff`: the differences between two moments, logs or settings, by device, with the entry that caused
//! each.

use super::human_skipped;
use crate::cli::shared::device_text::human_flag;
use crate::cli::shared::log_files::{Files, warn_of_damage};
use crate::cli::shared::moments::{moment, until};
use crate::cli::shared::options::Global;
use crate::cli::shared::time_text::when;
use anyhow::Result;
use clap::Args;
use nodes_client::exit::{CHECK_FAILED, USAGE, answered, coded};
use nodes_client::files::load_toml;
use ops_replay::differences::{Differences, FactChange, StateSummary, between, of_logs};
use ops_replay::what_if::of_settings;
use ops_replay::{Moment, Span};
use projector::settings::Settings;
use std::path::{Path, PathBuf};

#[derive(Args)]
pub(super) struct DiffArguments {
    /// A point in the log, a node's data directory, or projector settings (`default`, or a TOML file in the format of
    /// `muster replay settings`)
    #[arg(allow_hyphen_values = true)]
    from: String,
    /// What to compare it with: another point in the same log, another data directory, or other settings
    #[arg(allow_hyphen_values = true)]
    to: String,
    /// When comparing settings, apply them only from this point, so that earlier entries are not needed [default: the
    /// first entry]
    #[arg(long, value_name = "MOMENT", value_parser = moment, allow_hyphen_values = true)]
    since: Option<Moment>,
    /// When comparing directories or settings, compare at this point [default: the end of the log]
    #[arg(long, value_name = "MOMENT", value_parser = until, allow_hyphen_values = true)]
    until: Option<Moment>,
}

/// What is compared.
enum Comparison {
    Moments(Moment, Moment),
    Folders(PathBuf, PathBuf),
    Settings(Box<Settings>, Box<Settings>),
}

/// The argument for the settings of running nodes.
const DEFAULT_SETTINGS: &str = "default";

pub(super) fn run(global: &Global, files: &Files, arguments: &DiffArguments) -> Result<()> {
    let (comparison, until) = (comparison(arguments)?, arguments.until.unwrap_or(Moment::END));
    if arguments.since.is_some() && !matches!(comparison, Comparison::Settings(..)) {
        return Err(coded(USAGE, "--since applies only when comparing settings"));
    }
    let span = Span { since: arguments.since.unwrap_or(Moment::BEGINNING), until };
    let (differences, folders) = match comparison {
        Comparison::Moments(from, to) => {
            let (mut replay, mut progress) = files.open(global, Span::at(from))?;
            let differences = between(&mut replay, from, to, |replay| {
                progress.read(replay.bytes_passed(), replay.state().applied())
            })?;
            progress.end();
            warn_of_damage(&replay.compensated_damage());
            (differences, false)
        }
        Comparison::Folders(from, to) => {
            let (mut left, mut progress) = files.open_these(global, &[from], span)?;
            let (mut right, _) = files.open_these(global, &[to], span)?;

            let differences = of_logs(&mut left, &mut right, until, |replay| {
                progress.read(replay.bytes_passed(), replay.state().applied())
            })?;
            progress.end();
            (differences, true)
        }
        Comparison::Settings(from, to) => {
            let (mut left, mut progress) = files.open(global, span)?;
            let mut right = left.follower();
            if arguments.since.is_some() || left.started_after.is_some() {
                left.run_before(span, |replay| {
                    progress.read(replay.bytes_passed(), replay.state().applied())
                })?;
                right = right.after(left.state().clone());
            }
            let (mut left, mut right) = (left.under(*from), right.under(*to));
            let differences = of_settings(&mut left, &mut right, until, |replay| {
                progress.read(replay.bytes_passed(), replay.state().applied())
            })?;
            progress.end();
            warn_of_damage(&left.compensated_damage());
            (differences, false)
        }
    };
    global.format().print(&differences, human)?;
    // The state does not contain everything in the log, for example reasons, signatures and leaders.
    let other_entry = differences.first_other_entry.as_ref().map(|other| other.index);
    match (folders && differences.from.digest != differences.to.digest, other_entry.filter(|_| folders)) {
        (true, _) => Err(answered(CHECK_FAILED, "the two logs give different states")),
        (false, Some(index)) => Err(answered(
            CHECK_FAILED,
            format!("the two logs differ from entry {index} on, although both states are equal"),
        )),
        (false, None) => Ok(()),
    }
}

fn comparison(arguments: &DiffArguments) -> Result<Comparison> {
    let wrong = |why: String| coded(USAGE, why);
    let (from, to) = (PathBuf::from(&arguments.from), PathBuf::from(&arguments.to));
    let is_settings = |named: &str, path: &Path| named == DEFAULT_SETTINGS || path.is_file();
    // Report a path that does not exist as an error, instead of parsing it as a point in the log.
    for (named, path) in [(&arguments.from, &from), (&arguments.to, &to)] {
        if !is_settings(named, path) && !path.is_dir() && moment(named).is_err() {
            let why = match looks_like_a_file(named) {
                true => {
                    format!("{named} does not exist; expected a file of settings or a node's data directory")
                }
                false => moment(named).err().unwrap_or_default(),
            };
            return Err(wrong(why));
        }
    }
    match (is_settings(&arguments.from, &from), is_settings(&arguments.to, &to)) {
        (true, true) => {
            return Ok(Comparison::Settings(Box::new(settings(&from)?), Box::new(settings(&to)?)));
        }
        (true, false) | (false, true) => {
            return Err(wrong("settings can only be compared with other settings".into()));
        }
        (false, false) => {}
    }
    match (from.is_dir(), to.is_dir()) {
        (true, true) => Ok(Comparison::Folders(from, to)),
        (true, false) | (false, true) => Err(wrong(
            "cannot compare a moment with a directory; specify two moments or two data directories".into(),
        )),
        (false, false) => {
            if arguments.until.is_some() {
                return Err(wrong("--until applies only when comparing directories or settings".into()));
            }
            let (from, to) = (moment(&arguments.from).map_err(wrong)?, moment(&arguments.to).map_err(wrong)?);
            match (from, to) {
                (Moment::Index(a), Moment::Index(b)) if b < a => {
                    Err(wrong(format!("{b} is before {a}; give the earlier moment first")))
                }
                (Moment::Time(a), Moment::Time(b)) if b < a => {
                    Err(wrong(format!("{b} is before {a}; give the earlier moment first")))
                }
                _ => Ok(Comparison::Moments(from, to)),
            }
        }
    }
}

fn looks_like_a_file(text: &str) -> bool {
    text.contains('/')
        || Path::new(text).extension().is_some_and(|ending| ending.eq_ignore_ascii_case("toml"))
}

/// The settings in a file, with the running nodes' values for missing fields.
fn settings(path: &Path) -> Result<Settings> {
    if path == Path::new(DEFAULT_SETTINGS) && !path.exists() {
        return Ok(Settings::default());
    }
    load_toml(path)
}

fn human(report: &Differences) -> String {
    let mut text = format!("from  {}\nto    {}\n", human_summary(&report.from), human_summary(&report.to));
    if let Some(other) = &report.first_other_entry {
        text.push_str(&format!(
            "THE LOGS DIFFER from entry {}: {} and {}\n",
            other.index, other.from, other.to
        ));
    }
    for device in &report.devices {
        text.push_str(&format!("{}\n", device.device));
        device.changes.iter().for_each(|change| text.push_str(&human_change(change)));
    }
    for flag in &report.flags {
        text.push_str(&format!("{}\n", human_flag(flag)));
    }
    let only = report
        .flags_only
        .as_ref()
        .map(|only| [(&only.from, "only with the first"), (&only.to, "only with the second")]);
    for (flags, whose) in only.iter().flatten() {
        flags.iter().for_each(|flag| text.push_str(&format!("{whose}: {}\n", human_flag(flag))));
    }
    let no_flag = only.iter().flatten().all(|(flags, _)| flags.is_empty());
    if report.devices.is_empty() && report.flags.is_empty() && no_flag {
        text.push_str("No differences in devices or flags.\n");
    }
    text
}

fn human_summary(at: &StateSummary) -> String {
    format!(
        "log index {} (log time {}): {} devices, {} heartbeats, digest {}",
        at.index,
        when(at.stamp),
        at.devices,
        at.heartbeats,
        at.digest
    ) + &human_skipped(&at.skipped)
}

fn human_change(change: &FactChange) -> String {
    let FactChange { what, from, to, index, cause } = change;
    let why = match (index, cause) {
        (Some(index), Some(cause)) => format!("   log index {index}: {cause}"),
        _ => String::new(),
    };
    format!("  {what:<12}{from} → {to}{why}\n")
}
