//! `muster log index`: builds the replay snapshots and hashes that let other commands read only part of a log.

use crate::cli::shared::moments::moment;
use crate::cli::shared::options;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use events::ids::LogIndex;
use events::keyring::Keyring;
use events::time::Timestamp;
use nodes::history::{HistoryError, HistoryReader, SnapshotUpkeep};
use nodes_client::exit::{CHECK_FAILED, coded};
use nodes_storage::LOG_FOLDER;
use nodes_storage::disk::{Disk as _, OsDisk};
use nodes_storage::log_reader::LogReader;
use nodes_storage::node_history::NodeHistory;
use nodes_storage::tree_index::{IndexWriter, TreeIndex};
use ops_present::interrupt::Interrupt;
use ops_present::output::Table;
use ops_present::progress::Progress;
use ops_replay::{Moment, open_folders, read_keyring, starting_points, without_empty_archives};
use platform::entropy::OsEntropy;
use serde::Serialize;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// Disk space to leave free, in bytes, for a node that writes its log to the same disk.
const RESERVE_BYTES: u64 = 1 << 30;

/// Create replay snapshots, so that history queries do not have to start at the first log entry
///
/// A replay snapshot is the state at a past log entry. Nodes create these snapshots automatically. Use this
/// command for a copied or generated log, and for the history of a fleet larger than
/// `api.whole_story_devices_max`. It recreates snapshots that are damaged or belong to a different history.
///
/// The command does not modify the log, and the node can keep running. Run it as the node's user. If no node
/// is running, it also computes the missing hashes for proofs.
#[derive(Args)]
pub(crate) struct IndexArguments {
    /// A node's data directory, followed by its archive if it has one
    #[arg(long, value_name = "DIR", required = true, num_args = 1..)]
    data: Vec<PathBuf>,
    /// The cluster's keyring [default: the keyring in the context]
    #[arg(long, value_name = "FILE")]
    keyring: Option<PathBuf>,
    /// Create only a snapshot just before this point, and keep it until that point expires; can be repeated
    #[arg(long, value_name = "MOMENT", value_parser = moment, allow_hyphen_values = true)]
    before: Vec<Moment>,
    /// Show progress even with --json or when the output is not a TTY
    #[arg(long)]
    progress: bool,
}

#[derive(Serialize)]
struct IndexReport {
    starting_points: Vec<Point>,
    /// Total size of the snapshots.
    bytes: u64,
    /// Snapshots that were unusable, with the reason.
    removed: Vec<String>,
}

#[derive(Serialize)]
struct Point {
    index: LogIndex,
    stamp: Timestamp,
    pinned: bool,
    bytes: u64,
    file: PathBuf,
}

pub(super) fn run(global: &Global, arguments: &IndexArguments) -> Result<()> {
    let keyring = read_keyring(&options::keyring_path(global, arguments.keyring.clone())?)?;
    let mut readers = Vec::new();
    for data in &without_empty_archives(&arguments.data) {
        readers.extend(open_folders(data, &keyring)?);
    }
    let through = readers.iter().filter_map(LogReader::last_committed).max().ok_or_else(|| {
        coded(
            CHECK_FAILED,
            "the end of the log cannot be read with this keyring; run `muster log verify` for details",
        )
    })?;
    let points = starting_points(&arguments.data, &keyring, RESERVE_BYTES)?;
    let folders = readers.iter().map(|reader| reader.dir().to_owned()).collect();
    let history = NodeHistory::new(Arc::new(OsDisk), folders, keyring.segment_keys()?)
        .with_starting_points(points.clone());
    let asked = Arc::new(());
    let log = &HistoryReader::new(&history, &asked).without_rest();

    let interrupt =
        Interrupt::watch("completed replay snapshots are kept, and the next run continues from them")?;
    let mut progress = Progress::counting(global.format(), arguments.progress, through);
    let explain = |error| match (interrupt.check(), error) {
        (Err(interrupted), _) => interrupted,
        (Ok(()), cold @ HistoryError::MovedAway { .. }) => {
            coded(CHECK_FAILED, format!("{cold}; restore those files from cold storage"))
        }
        (Ok(()), HistoryError::Incomplete { missing }) => coded(
            CHECK_FAILED,
            format!(
                "entry {missing} is damaged or is not in any of these directories; pass the archive as an \
                 additional --data"
            ),
        ),
        (Ok(()), altered @ HistoryError::Altered { .. }) => {
            coded(CHECK_FAILED, format!("{altered}; run `muster log verify` for details"))
        }
        (Ok(()), other) => other.into(),
    };
    let goes_on = &mut |_| interrupt.check().is_ok();
    let removed =
        SnapshotUpkeep { log, points: &points, through, goes_on }.remove_unusable().map_err(explain)?;
    let goes_on = &mut |index| {
        progress.at(index, || format!("read, log index {index}"));
        interrupt.check().is_ok()
    };
    let mut upkeep = SnapshotUpkeep { log, points: &points, through, goes_on };
    let made = match &arguments.before[..] {
        [] => upkeep.fill(true),
        moments => moments.iter().try_for_each(|it| upkeep.pin(|index, stamp| it.is_after(index, stamp))),
    };
    progress.end();
    made.map_err(explain)?;
    points.thin(through)?;
    if arguments.before.is_empty() {
        index_tree(&arguments.data[0], &keyring, history, through, &mut || interrupt.check().is_ok())?;
        interrupt.check()?;
    }

    let starting_points: Vec<_> = (points.list(through).into_iter())
        .map(|file| {
            let (index, stamp, pinned) = (file.name.index, file.name.stamp, file.name.is_pinned);
            Point { index, stamp, pinned, bytes: file.bytes, file: file.path }
        })
        .collect();
    let bytes = starting_points.iter().map(|point| point.bytes).sum();
    global.format().print(&IndexReport { starting_points, bytes, removed }, human)
}

/// Computes the missing Merkle hashes in a data directory, unless its node is running and does so itself.
fn index_tree(
    data: &Path,
    keyring: &Keyring,
    mut history: NodeHistory,
    through: LogIndex,
    goes_on: &mut dyn FnMut() -> bool,
) -> Result<()> {
    if OsDisk.lock(&data.join(LOG_FOLDER).join("lock")).is_err() {
        return Ok(());
    }
    let index = TreeIndex::new(Arc::new(OsDisk), vec![data.to_owned()], keyring)?;
    let opened = IndexWriter::open(index, Arc::new(OsEntropy), (history.again(), through + 1), goes_on)?;
    let Some(mut writer) = opened else { return Ok(()) };
    writer.extend(&mut history, through + 1, goes_on)?;
    Ok(writer.fill_holes(&mut history, goes_on)?)
}

fn human(report: &IndexReport) -> String {
    let removed: String = report.removed.iter().map(|why| format!("removed {why}\n")).collect();
    if report.starting_points.is_empty() {
        return format!("{removed}no replay snapshots: the log is too short to need any");
    }
    let mut table = Table::with_head(&["log index", "log time", "bytes", ""]);
    for Point { index, stamp, pinned, bytes, .. } in &report.starting_points {
        let pinned = if *pinned { "pinned" } else { "" };
        table.row([index.to_string(), stamp.to_string(), bytes.to_string(), pinned.to_owned()]);
    }
    format!("{removed}{table}{} replay snapshots, {} bytes", report.starting_points.len(), report.bytes)
}
