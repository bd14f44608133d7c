//! `muster replay export`: exports tables for other programs.

use super::{human_skipped, skipped_in_words};
use crate::cli::shared::log_files::{Files, warn_of_damage};
use crate::cli::shared::moments::{moment, until};
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use events::ids::{DeviceId, LogIndex};
use events::vocabulary::Event;
use events::vocabulary::shared::{FlagKind, OperationKind};
use nodes_client::exit::{USAGE, coded};
use nodes_client::stderr::say;
use ops_present::interrupt::Interrupt;
use ops_present::times::DAY_MILLIS;
use ops_replay::export::{Export, FileFormat, Filter, Table};
use ops_replay::{Moment, Replay, Span};
use serde::Serialize;
use std::collections::BTreeMap;
use std::io::BufWriter;
use std::path::{Path, PathBuf};

#[derive(Args)]
pub(super) struct ExportArguments {
    /// Table to export
    #[arg(long, value_enum, default_value_t = Table::Events)]
    table: Table,
    /// Output format [default: inferred from the file extension, otherwise jsonl]
    #[arg(long, value_enum)]
    format: Option<FileFormat>,
    /// Write CSV for spreadsheets: add a byte-order mark, and truncate lists to the cell limit of 32,767 characters
    #[arg(long)]
    spreadsheet: bool,
    /// Output file. It appears only when complete and replaces any existing file [default: stdout]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Exclude everything before this point
    #[arg(long, value_name = "MOMENT", value_parser = moment, allow_hyphen_values = true)]
    since: Option<Moment>,
    /// Exclude everything after this point, and export the state as of this point. A day is included in full
    #[arg(long, value_name = "MOMENT", value_parser = until, allow_hyphen_values = true)]
    until: Option<Moment>,
    /// Only rows for this device; can be repeated
    #[arg(long, value_name = "DEVICE")]
    device: Vec<DeviceId>,
    /// Only events with this name (DeviceActivated), or flags or operations of this kind (clone); can be repeated
    #[arg(long, value_name = "KIND")]
    kind: Vec<String>,
    /// Only flags of this rule; can be repeated
    #[arg(long, value_name = "NAME")]
    rule: Vec<String>,
}

#[derive(Serialize)]
struct ExportReport {
    file: PathBuf,
    rows: u64,
    applied: LogIndex,
    bytes: u64,
    /// Skipped events of unknown kinds, by kind.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    skipped: BTreeMap<u16, u64>,
}

pub(super) fn run(global: &Global, files: &Files, arguments: ExportArguments) -> Result<()> {
    let format = format_of(&arguments)?;
    check_kinds(&arguments)?;
    if !arguments.rule.is_empty() && !matches!(arguments.table, Table::Flags) {
        return Err(coded(USAGE, "--rule applies only to the flags table; pass --table flags"));
    }
    if let Some(period) = period_in_words(arguments.since, arguments.until) {
        say(&format!("muster: {period}"));
    }
    let (since, until) =
        (arguments.since.unwrap_or(Moment::BEGINNING), arguments.until.unwrap_or(Moment::END));
    let (mut replay, mut progress) = files.open(global, arguments.table.needs(Span { since, until }))?;
    let interrupt = Interrupt::watch(match arguments.out {
        Some(_) => "nothing was written",
        None => "the output is incomplete",
    })?;
    let mut go_on = |replay: &Replay| {
        progress.read(replay.bytes_passed(), replay.state().applied());
        interrupt.check()
    };
    let filter = Filter { since, devices: arguments.device, kinds: arguments.kind, rules: arguments.rule };
    let export = Export {
        table: arguments.table,
        format,
        for_spreadsheet: arguments.spreadsheet,
        filter: filter.clone(),
        until,
        go_on: &mut go_on,
    };
    let Some(file) = arguments.out else {
        let out = BufWriter::new(std::io::stdout());
        return match export.to_writer(&mut replay, Box::new(out)) {
            // A closed pipe is not an error, so that `| head` works.
            Err(error) if is_broken_pipe(&error) => Ok(()),
            other => other.map(|_| {
                warn_of_damage(&replay.compensated_damage());
                warn_of_unknown(&replay, &filter);
                // stdout gets only the rows.
                if let Some(words) = skipped_in_words(replay.skipped()) {
                    say(&format!("muster: warning: skipped {words}"));
                }
            }),
        };
    };
    let rows = export.to_file(&mut replay, &file)?;
    progress.end();
    warn_of_damage(&replay.compensated_damage());
    warn_of_unknown(&replay, &filter);
    let bytes = std::fs::metadata(&file)?.len();
    let (applied, skipped) = (replay.state().applied(), replay.skipped().clone());
    let report = ExportReport { file, rows, applied, bytes, skipped };
    global.format().print(&report, |report| {
        format!(
            "{} rows, up to log index {}: {} ({} bytes){}",
            report.rows,
            report.applied,
            report.file.display(),
            report.bytes,
            human_skipped(&report.skipped)
        )
    })
}

/// Describes how the time arguments were interpreted. Release 0.1.0 read a day in `--until` as the start of that day,
/// so scripts written for it now get one more day.
fn period_in_words(since: Option<Moment>, until: Option<Moment>) -> Option<String> {
    [since, until].iter().find(|moment| matches!(moment, Some(Moment::Time(_))))?;
    let from = since.map_or_else(|| "the first entry".to_owned(), |since| since.to_string());
    let through = until.map_or_else(|| "the last entry".to_owned(), |until| until.to_string());
    let is_whole_day =
        matches!(until, Some(Moment::Time(time)) if time.as_millis() % DAY_MILLIS == DAY_MILLIS - 1);
    let hint = if is_whole_day { "; --until includes its whole day" } else { "" };
    Some(format!("exporting from {from} through {through}{hint}"))
}

/// Warns about devices and rules that are not in the log, which would otherwise look like ones without activity.
fn warn_of_unknown(replay: &Replay, filter: &Filter) {
    for warning in filter.rules.iter().filter_map(|rule| replay.state().unknown_rule(rule)) {
        say(&format!("muster: warning: {warning}"));
    }
    for device in filter.devices.iter().filter(|device| replay.state().slot_of(device).is_none()) {
        say(&format!(
            "muster: warning: the log has no device {device} up to index {}",
            replay.state().applied()
        ));
    }
}

fn format_of(arguments: &ExportArguments) -> Result<FileFormat> {
    let ending = arguments.out.as_deref().and_then(Path::extension).and_then(|ending| ending.to_str());
    let ending = ending.map(str::to_ascii_lowercase);
    let format = arguments.format.unwrap_or(match ending.as_deref() {
        Some("parquet") => FileFormat::Parquet,
        Some("csv") => FileFormat::Csv,
        Some("jsonl") => FileFormat::Jsonl,
        _ if arguments.spreadsheet => FileFormat::Csv,
        _ => FileFormat::Jsonl,
    });
    if arguments.spreadsheet && format != FileFormat::Csv {
        return Err(coded(
            USAGE,
            "--spreadsheet requires CSV; pass --format csv, or a file name that ends in .csv",
        ));
    }
    match (format, &arguments.out) {
        (FileFormat::Parquet, None) => Err(coded(USAGE, "Parquet needs a file; pass --out FILE")),
        _ => Ok(format),
    }
}

/// Rejects unknown kinds, because a typo would otherwise produce an empty table.
fn check_kinds(arguments: &ExportArguments) -> Result<()> {
    let known: Vec<&str> = match arguments.table {
        Table::Events => Event::NAMES.to_vec(),
        Table::Flags => FlagKind::ALL.iter().map(|kind| kind.as_str()).collect(),
        Table::Operations => OperationKind::ALL.iter().map(|kind| kind.as_str()).collect(),
        Table::Heartbeats | Table::Devices | Table::Licenses => Vec::new(),
    };
    match arguments.kind.iter().find(|kind| !known.iter().any(|known| known.eq_ignore_ascii_case(kind))) {
        Some(_) if !arguments.table.has_kinds() => {
            Err(coded(USAGE, "--kind applies only to the events, flags and operations tables"))
        }
        Some(kind) => {
            Err(coded(USAGE, format!("`{kind}` is not a kind; expected one of {}", known.join(", "))))
        }
        None => Ok(()),
    }
}

fn is_broken_pipe(error: &anyhow::Error) -> bool {
    let broken = |kind: std::io::ErrorKind| kind == std::io::ErrorKind::BrokenPipe;
    error.chain().any(|cause| {
        let io = cause.downcast_ref::<std::io::Error>().map(std::io::Error::kind);
        let json = cause.downcast_ref::<serde_json::Error>().and_then(serde_json::Error::io_error_kind);
        let csv = cause.downcast_ref::<csv::Error>().and_then(|error| match error.kind() {
            csv::ErrorKind::Io(error) => Some(error.kind()),
            _ => None,
        });
        io.or(json).or(csv).is_some_and(broken)
    })
}
