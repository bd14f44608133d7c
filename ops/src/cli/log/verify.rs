//! `muster log verify`: checks that logs contain what was committed.
//!
//! ```text
//!   each folder's frames ─▶ checksums, seals, order, batches      each folder's snapshots ─▶ seals, state
//!   the folders as one history ─▶ equal entries, root at every checkpoint and snapshot (audit.rs)
//!                              ─▶ with --cluster: the state's digests at the indices that running nodes report
//! ```

mod human;

use super::Line;
use crate::cli::Global;
use crate::cli::evidence::open_checkpoint;
use crate::cli::progress::Progress;
use anyhow::Result;
use clap::Args;
use control::exit::{CHECK_FAILED, answered, coded};
use control::offline::audit::{Audit, ExpectedHead, HeadCheck, sizes_in};
use control::offline::{BytesRead, Fold, Moment, open_folders, open_logs, read_keyring};
use data_encoding::BASE64;
use events::ids::{ClusterId, LogIndex, NodeId};
use events::keyring::Keyring;
use events::log::checkpoint::Checkpoint;
use nodes::api::shapes::Status;
use nodes::storage::LOG_FOLDER;
use nodes::storage::disk::OsDisk;
use nodes::storage::error::StorageError;
use nodes::storage::gaps::BACKFILL_FOLDER;
use nodes::storage::log_reader::{History, LogReader};
use nodes::storage::notes;
use nodes::storage::retention::{MissingSegments, check_archive};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// Check logs frame by frame, entry by entry, and against all signed heads
///
/// An error has a file and an offset. If somebody with the keys altered the log, the error has the range of entries
/// that contains the change. Signed heads are checked only on the whole history: if retention removed its beginning, name the
/// archive as one more --data.
#[derive(Args)]
pub(crate) struct VerifyArguments {
    /// A node's data directory; several nodes' of one cluster are checked one by one and against each other
    #[arg(long, value_name = "DIR", required = true, num_args = 1..)]
    data: Vec<PathBuf>,
    /// The cluster's keyring [default: the one that the context names]
    #[arg(long, value_name = "FILE")]
    keyring: Option<PathBuf>,
    /// A checkpoint from outside the log, which the log must match; may be given again
    #[arg(long, value_name = "FILE")]
    checkpoint: Vec<PathBuf>,
    /// Fold the log too, and compare the state's digests with those that the cluster's nodes report now
    #[arg(long)]
    cluster: bool,
    /// Show the progress, also with --json and without a terminal
    #[arg(long)]
    progress: bool,
}

#[derive(Serialize)]
struct VerifyReport {
    ok: bool,
    /// The first folder.
    #[serde(flatten)]
    folder: Folder,
    /// The other folders.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    others: Vec<Folder>,
    /// The number of entries in the Merkle tree and its root in base64, as in a checkpoint; none if the history has a
    /// gap.
    tree: Option<(u64, String)>,
    /// The heads from checkpoints in the log, given checkpoints, and snapshots.
    heads: Vec<HeadCheck>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    nodes: Vec<NodeComparison>,
    /// Entries up to this one are archived, and in none of the folders.
    #[serde(skip_serializing_if = "Option::is_none")]
    archived_through: Option<LogIndex>,
    /// What could not be checked without them.
    #[serde(skip_serializing_if = "Option::is_none")]
    unchecked: Option<String>,
    /// Those of the errors that say that an archive has segments of two histories.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    mixed: Vec<String>,
    /// The first error.
    fault: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    faults: Vec<String>,
    /// Errors in snapshots. The log may still be intact.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    snapshot_faults: Vec<String>,
}

/// The contents of one data directory.
#[derive(Default, Serialize)]
struct Folder {
    data: PathBuf,
    cluster: Option<ClusterId>,
    node: Option<NodeId>,
    segments: u64,
    frames: u64,
    bytes: u64,
    entries: u64,
    first: Option<LogIndex>,
    last: Option<LogIndex>,
    uncommitted: u64,
    gaps: Vec<(LogIndex, LogIndex)>,
    torn_tail_bytes: u64,
    /// Where the incomplete end begins.
    #[serde(skip_serializing_if = "Option::is_none")]
    torn_tail: Option<String>,
    snapshots: u64,
    /// Events of unknown kinds, by kind. A newer version wrote them, and their contents are not checked.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    unknown: BTreeMap<u16, u64>,
    /// The last entry that retention removed from it, or that was moved out of this archive.
    #[serde(skip)]
    archived_through: Option<LogIndex>,
    /// The oldest files of this archive, if they were moved.
    #[serde(skip)]
    absent: Option<MissingSegments>,
    /// The sizes of the signed heads in it.
    #[serde(skip)]
    sizes: BTreeSet<u64>,
    #[serde(skip)]
    faults: Vec<String>,
    /// How the reader of the whole history describes the same errors.
    #[serde(skip)]
    fault_places: Vec<String>,
    #[serde(skip)]
    snapshot_faults: Vec<String>,
}

/// A comparison of a running node with the logs.
#[derive(Serialize)]
struct NodeComparison {
    url: String,
    node: Option<NodeId>,
    /// The number of digests that both know.
    compared: u64,
    /// The first index at which they differ.
    differs_at: Option<LogIndex>,
    why: Option<String>,
}

pub(super) async fn run(global: &Global, arguments: VerifyArguments) -> Result<()> {
    let keyring = read_keyring(&crate::cli::keyring_path(global, arguments.keyring.clone())?)?;
    let mut expected = kept_checkpoints(&arguments, &keyring)?;
    let bytes = open_logs(&arguments.data, &keyring)?.bytes_total()?;
    let mut progress = Progress::new(global, arguments.progress, PASSES * bytes);
    let mut folders = Vec::new();
    for data in &arguments.data {
        let mut folder = Folder { data: data.clone(), ..Folder::default() };
        for reader in open_folders(data, &keyring)? {
            let bytes = reader.bytes_total()?;
            folder.read(reader, &mut progress);
            progress.pass_done(bytes);
        }
        folder.read_notes(&keyring)?;
        folder.absent = MissingSegments::at_beginning(&OsDisk, data);
        folder.archived_through = folder.archived_through.max(folder.absent.as_ref().map(|it| it.through));
        expected.extend(super::snapshots::heads(
            &mut folder.snapshot_faults,
            &mut folder.snapshots,
            data,
            &keyring,
        )?);
        folders.push(folder);
    }
    let statuses = match arguments.cluster {
        true => global.api()?.get_from_each::<Status>("/v1/status").await,
        false => Vec::new(),
    };
    let sizes = folders.iter().flat_map(|folder| folder.sizes.iter().copied());
    let audit = Audit::new(keyring.cluster, keyring.checkpoint_key.public(), expected).keeping(sizes);
    let archived_through = folders.iter().map(|folder| folder.archived_through).min().flatten();
    let history = match archived_through {
        None => read_history(&arguments.data, &keyring, audit, &statuses, &mut progress)?,
        Some(through) => read_rest(&arguments.data, &keyring, through + 1)?,
    };
    let unchecked = archived_through.map(|through| unchecked(through, &folders));
    progress.end();

    // The folder's own check may already have reported why the history ended. It has not if the cause is a difference
    // between folders.
    let is_reported = |broken: &String| {
        folders.iter().flat_map(|folder| &folder.fault_places).any(|place| broken.starts_with(place.as_str()))
    };
    let mixed = mixed_archives(&arguments.data);
    let mut faults = mixed.clone();
    faults.extend(folders.iter().flat_map(|folder| &folder.faults).filter(|it| !mixed.contains(it)).cloned());
    faults.extend(history.broken.filter(|broken| !is_reported(broken)));
    let snapshot_faults: Vec<_> = folders.iter().flat_map(|folder| folder.snapshot_faults.clone()).collect();
    let folder = folders.remove(0);
    faults.extend(history.heads.iter().filter(|head| !head.holds && !head.unknown).map(described));
    faults.extend(history.nodes.iter().filter_map(NodeComparison::fault));
    // Whoever asks for a comparison must not take it for done.
    let not_compared = unchecked.clone().filter(|_| arguments.cluster || !arguments.checkpoint.is_empty());
    let fault = faults.first().or(snapshot_faults.first()).cloned().or(not_compared);
    let result = VerifyReport {
        ok: fault.is_none(),
        folder,
        others: folders,
        tree: history.tree,
        heads: history.heads,
        nodes: history.nodes,
        archived_through,
        unchecked,
        mixed,
        fault,
        faults,
        snapshot_faults,
    };
    global.format().print(&result, human::human)?;
    result.fault.map_or(Ok(()), |why| Err(answered(CHECK_FAILED, why)))
}

/// Where the oldest entries are, and what could not be checked without them.
fn unchecked(through: LogIndex, folders: &[Folder]) -> String {
    let what_to_do = match folders.iter().find_map(|folder| folder.absent.as_ref()) {
        Some(absent) => format!("{absent}; put back what was moved to colder storage"),
        None => {
            "name the archive as one more --data (`node-<id>` in `retention.archive_directory`)".to_owned()
        }
    };
    format!(
        "Entries 0 to {through} are archived. No signed head and no digest was checked without them: {what_to_do}"
    )
}

/// Each archive among the folders that has two histories, or another one than its node's log.
fn mixed_archives(data: &[PathBuf]) -> Vec<String> {
    let mixed = |archive: &PathBuf| {
        let checked = data.iter().map(|node| check_archive(&OsDisk, archive, &node.join(LOG_FOLDER)));
        checked.filter_map(Result::err).find(|error| matches!(error, StorageError::MixedArchive { .. }))
    };
    data.iter().filter_map(mixed).map(|error| error.to_string()).collect()
}

/// Each log is read separately, and then as a part of the whole history.
const PASSES: u64 = 2;

/// Reads checkpoints from files, and refuses one with a wrong signature at once.
fn kept_checkpoints(arguments: &VerifyArguments, keyring: &Keyring) -> Result<Vec<ExpectedHead>> {
    let open = |path: &PathBuf| {
        let from = path.display().to_string();
        let Checkpoint { cluster, size, root, .. } = open_checkpoint(path, &keyring.checkpoint_key.public())?;
        match cluster == keyring.cluster {
            true => Ok(ExpectedHead { from, size, root }),
            false => Err(coded(CHECK_FAILED, format!("{from} is a checkpoint of cluster {cluster}"))),
        }
    };
    arguments.checkpoint.iter().map(open).collect()
}

impl Folder {
    /// The small files beside the segments of both logs.
    fn read_notes(&mut self, keyring: &Keyring) -> Result<()> {
        let keys = keyring.segment_keys()?;
        for folder in [LOG_FOLDER, BACKFILL_FOLDER] {
            let faults = notes::examine(&OsDisk, &self.data.join(folder), &keys)?;
            self.faults.extend(faults.iter().map(ToString::to_string));
        }
        Ok(())
    }

    /// Checks the order of the entries, and that each batch and event can be read.
    fn read(&mut self, mut reader: LogReader, progress: &mut Progress) {
        let (mut last, mut passed) = (None, BytesRead::default());
        for history in reader.by_ref() {
            history.iter().for_each(|history| passed.note(history));
            if let Ok(History::Entry(entry)) = &history {
                self.sizes.extend(sizes_in(entry));
            }
            let checked = history.map_err(Fault::of).and_then(|history| check(history, last));
            match checked {
                Ok(CheckedItem::Entry(index, unknown)) => {
                    progress.read(passed.bytes(), index);
                    unknown
                        .into_iter()
                        .for_each(|(kind, count)| *self.unknown.entry(kind).or_default() += count);
                    self.first = Some(self.first.map_or(index, |first| first.min(index)));
                    last = Some(index);
                }
                Ok(CheckedItem::Gap(from, through)) => {
                    self.gaps.push((from, through));
                    last = Some(through);
                }
                Err(Fault { why, place }) => {
                    self.faults.push(why);
                    self.fault_places.push(place);
                    break;
                }
            }
        }
        let report = reader.report();
        if report.standing.last.map(|last| last.index) > self.last.max(last) {
            self.uncommitted = report.uncommitted;
        }
        self.last = self.last.max(last);
        self.archived_through = self.archived_through.max(report.retired_through);
        (self.cluster, self.node) = (report.cluster.or(self.cluster), report.node.or(self.node));
        self.segments += report.segments;
        self.frames += report.frames;
        self.bytes += report.bytes;
        self.entries += report.entries;
        if let Some(tail) = report.torn_tail {
            self.torn_tail_bytes += tail.bytes;
            self.torn_tail = Some(format!("{} at offset {}", tail.file.display(), tail.offset));
        }
    }
}

/// An error, and how the reader of the whole history begins its message about it.
struct Fault {
    why: String,
    place: String,
}

impl Fault {
    #[allow(clippy::needless_pass_by_value, reason = "it is given to `map_err`")]
    fn of(error: StorageError) -> Self {
        let why = error.to_string();
        let place = match &error {
            StorageError::Corrupt(damage) => {
                format!("{} is corrupt at offset {}:", damage.path.display(), damage.offset)
            }
            _ => why.clone(),
        };
        Fault { why, place }
    }
}

enum CheckedItem {
    /// With its events of unknown kinds.
    Entry(LogIndex, BTreeMap<u16, u64>),
    Gap(LogIndex, LogIndex),
}

fn check(history: History, last: Option<LogIndex>) -> Result<CheckedItem, Fault> {
    let entry = match history {
        History::Gap { from, through } => return Ok(CheckedItem::Gap(from, through)),
        History::Entry(entry) => entry,
    };
    let index = entry.entry.at.index;
    let place = format!("{} at offset {}", entry.file.display(), entry.offset);
    if let Some(last) = last
        && index != last + 1
    {
        return Err(Fault { why: format!("{place}: entry {index} follows entry {last}"), place });
    }
    match Line::of(&entry) {
        Ok(line) => Ok(CheckedItem::Entry(index, line.into_unknown())),
        Err(why) => Err(Fault { why: format!("{place}: entry {index}: {why}"), place }),
    }
}

/// The history from all folders together.
struct WholeHistory {
    tree: Option<(u64, String)>,
    heads: Vec<HeadCheck>,
    nodes: Vec<NodeComparison>,
    /// Why it could not be read to its end.
    broken: Option<String>,
}

/// Reads a history whose beginning is archived: the folders must agree, and nothing else may be missing.
fn read_rest(data: &[PathBuf], keyring: &Keyring, from: LogIndex) -> Result<WholeHistory> {
    let mut logs = open_logs(data, keyring)?.starting_at(from);
    let broken = std::iter::from_fn(|| logs.next_entry().transpose()).find_map(Result::err);
    let broken = broken.map(|error| format!("{error:#}"));
    Ok(WholeHistory { tree: None, heads: Vec::new(), nodes: Vec::new(), broken })
}

fn read_history(
    data: &[PathBuf],
    keyring: &Keyring,
    mut audit: Audit,
    statuses: &[(String, Result<Status>)],
    progress: &mut Progress,
) -> Result<WholeHistory> {
    let mut fold = Fold::new(open_logs(data, keyring)?);
    let mut digests: BTreeMap<LogIndex, String> = BTreeMap::new();
    let asked = |status: &Result<Status>| {
        let digests = status.as_ref().map(|status| status.digests.clone()).unwrap_or_default();
        digests.into_iter().map(|at| (at.index, String::new()))
    };
    digests.extend(statuses.iter().flat_map(|(_, status)| asked(status)));
    let (mut broken, mut next) = (None, 0);
    loop {
        let entry = match fold.read_up_to(Moment::END) {
            Ok(Some(entry)) => entry,
            Ok(None) => break,
            Err(error) => {
                broken = Some(format!("{error:#}"));
                break;
            }
        };
        let index = entry.entry.at.index;
        if index != next {
            broken = Some(format!(
                "the history begins with entry {index}; earlier entries are not in these folders"
            ));
            break;
        }
        next += 1;
        progress.read(fold.bytes_passed(), index);
        if let Err(error) = audit.take(&entry) {
            broken = Some(format!("{error:#}"));
            break;
        }
        if !statuses.is_empty() {
            fold.apply(&entry)?;
            if let Some(digest) = digests.get_mut(&index) {
                *digest = fold.projector().digest().to_string();
            }
        }
    }
    let level = fold.projector().level();
    let head = audit.head();
    Ok(WholeHistory {
        tree: broken.is_none().then(|| (head.size, BASE64.encode(&head.root))),
        heads: audit.checks(),
        nodes: statuses.iter().map(|(url, status)| compare(url, status, level, &digests)).collect(),
        broken,
    })
}

fn compare(
    url: &str,
    status: &Result<Status>,
    level: u16,
    digests: &BTreeMap<LogIndex, String>,
) -> NodeComparison {
    let url = url.to_owned();
    let status = match status {
        Ok(status) => status,
        Err(error) => {
            let why = Some(format!("it did not answer: {error:#}"));
            return NodeComparison { url, node: None, compared: 0, differs_at: None, why };
        }
    };
    let known = |index: LogIndex| digests.get(&index).filter(|digest| !digest.is_empty());
    let both = status.digests.iter().filter(|at| at.level == level);
    let both: Vec<_> = both.filter_map(|at| Some((at, known(at.index)?))).collect();
    let differs = both.iter().find(|(at, own)| at.digest.to_string() != **own);
    let differs_at = differs.map(|(at, _)| at.index);
    let why = differs.map(|(at, own)| {
        format!("at log index {} its state has the digest {}, but the log gives {own}", at.index, at.digest)
    });
    NodeComparison { url, node: Some(status.node), compared: both.len() as u64, differs_at, why }
}

impl NodeComparison {
    fn fault(&self) -> Option<String> {
        let why = self.why.as_ref()?;
        Some(match self.node {
            Some(node) => format!("node {node} at {}: {why}", self.url),
            None => format!("the node at {}: {why}", self.url),
        })
    }
}

fn described(head: &HeadCheck) -> String {
    let HeadCheck { from, size, why, altered_among, .. } = head;
    let why = why.as_deref().unwrap_or("it does not hold");
    match altered_among {
        Some((first, last)) => format!(
            "the head of {size} entries in {from} is wrong: {why}. What was altered lies among entries \
             {first} to {last}; another node's folder beside this one (--data) names the entry"
        ),
        None => format!("the head of {size} entries that {from} carries does not hold: {why}"),
    }
}
