//! `muster log verify`: checks that logs contain what was committed.
//!
//! ```text
//!   each folder's frames ─▶ checksums, seals, order, batches      each folder's snapshots ─▶ seals, state
//!   the folders as one history ─▶ equal entries, root at every checkpoint and snapshot (audit.rs)
//!                              ─▶ with --cluster: the state's digests at the indices that running nodes report
//! ```

mod comparison;
mod folder;
mod human;

use crate::cli::commands::log::evidence::open_checkpoint;
use crate::cli::shared::options;
use crate::cli::shared::options::Global;
use anyhow::Result;
use clap::Args;
use comparison::{NodeComparison, compare, statuses_with_digests};
use data_encoding::BASE64;
use events::ids::LogIndex;
use events::keyring::Keyring;
use events::keyring::rotation::KeyList;
use events::log::checkpoint::Checkpoint;
use events::log::checkpoint_keys::CheckpointKeys;
use folder::Folder;
use nodes_api::Status;
use nodes_client::exit::{CHECK_FAILED, FAILED, answered, coded};
use nodes_storage::LOG_FOLDER;
use nodes_storage::backup::RESTORED_FILE;
use nodes_storage::disk::OsDisk;
use nodes_storage::error::StorageError;
use nodes_storage::gaps::{BACKFILL_FOLDER, read_skipped};
use nodes_storage::horizon::read_record;
use nodes_storage::replay_snapshots::OpenPoint;
use nodes_storage::retention::{MANIFEST_FILE, MissingSegments, check_archive};
use ops_present::progress::Progress;
use ops_replay::audit::{Audit, ExpectedHead, HeadCheck};
use ops_replay::{
    Logs, Moment, Replay, Span, horizon_of, open_after_point, open_folders, read_keyring, starting_points,
    without_empty_archives,
};
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// Verify every frame and entry of a log, and check the log against all signed checkpoints
///
/// Each error gives a file and an offset. If someone with the keys altered the log, the error gives the range
/// of entries that contains the change.
///
/// Signed checkpoints can be verified only against all history that has not expired. If the start of the log
/// is archived, pass the archive as an additional --data, or use --since to verify only new entries.
#[derive(Args)]
pub(crate) struct VerifyArguments {
    /// A node's data directory; directories of several nodes in one cluster are verified separately and
    /// against each other
    #[arg(long, value_name = "DIR", required = true, num_args = 1..)]
    data: Vec<PathBuf>,
    /// The cluster's keyring [default: the keyring in the context]
    #[arg(long, value_name = "FILE")]
    keyring: Option<PathBuf>,
    /// A checkpoint kept outside the log, which the log must match; can be repeated
    #[arg(long, value_name = "FILE")]
    checkpoint: Vec<PathBuf>,
    /// Verify only the entries after this checkpoint, which an earlier run verified. Older segments are not
    /// read, so they can be in cold storage, but new damage in them is not detected
    #[arg(long, value_name = "CHECKPOINT")]
    since: Option<PathBuf>,
    /// Also replay the log, and compare the state digests with those that the cluster's nodes currently
    /// report. Waits up to two minutes for a digest, and fails if a node cannot be compared
    #[arg(long)]
    cluster: bool,
    /// Show progress even with --json or when the output is not a TTY
    #[arg(long)]
    progress: bool,
}

#[derive(Serialize)]
struct VerifyReport {
    ok: bool,
    /// With --since: the first entry that was read.
    #[serde(skip_serializing_if = "Option::is_none")]
    checked_from: Option<LogIndex>,
    /// Entries up to this index have expired.
    #[serde(skip_serializing_if = "Option::is_none")]
    expired_through: Option<LogIndex>,
    /// The first directory.
    #[serde(flatten)]
    folder: Folder,
    /// The other directories.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    others: Vec<Folder>,
    /// The number of entries in the Merkle tree and its root in base64, as in a checkpoint; none if the history has a
    /// gap.
    tree: Option<(u64, String)>,
    /// The checks of the tree heads from logged checkpoints, checkpoint files and snapshots.
    heads: Vec<HeadCheck>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    nodes: Vec<NodeComparison>,
    /// Entries up to this index are archived, and are in none of the given directories.
    #[serde(skip_serializing_if = "Option::is_none")]
    archived_through: Option<LogIndex>,
    /// What could not be checked without the archived or expired entries.
    #[serde(skip_serializing_if = "Option::is_none")]
    unchecked: Option<String>,
    /// The errors that report an archive with segments from two different histories.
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

pub(super) async fn run(global: &Global, arguments: VerifyArguments) -> Result<()> {
    let keyring = read_keyring(&options::keyring_path(global, arguments.keyring.clone())?)?;
    // Files that expire during an attempt look like damage.
    let horizons = || Vec::from_iter(arguments.data.iter().map(|dir| read_record(&OsDisk, dir).ok()));
    for _ in 0..ATTEMPTS {
        let (before, result) = (horizons(), verify(global, &arguments, &keyring).await);
        if result.as_ref().is_ok_and(|report| report.ok) || horizons() == before {
            let result = result?;
            global.format().print(&result, human::human)?;
            return result.fault.map_or(Ok(()), |why| Err(answered(CHECK_FAILED, why)));
        }
    }
    Err(coded(
        FAILED,
        "history expires while it is being verified; verify a backup, or run `muster retention hold` first",
    ))
}

const ATTEMPTS: usize = 3;

async fn verify(global: &Global, arguments: &VerifyArguments, keyring: &Keyring) -> Result<VerifyReport> {
    let (mut expected, horizon) = (kept_checkpoints(arguments, keyring)?, horizon_of(&arguments.data));
    let expired_through = horizon.as_ref().map(|it| it.index);
    let expired_checkpoint = horizon.as_ref().and_then(|horizon| {
        let head = expected.iter().find(|head| head.size <= horizon.index)?;
        Some(format!("{} cannot be compared, because {}", head.from, horizon.expired()))
    });
    // Every given checkpoint is compared, so reading begins before the oldest.
    let verified = arguments.since.as_ref().and(expected.iter().map(|head| head.size).min()).unwrap_or(0);
    // The nodes are asked first, because a log is read only up to the newest file that it had when it was opened.
    let statuses = match arguments.cluster {
        true => statuses_with_digests(global, verified.max(expired_through.unwrap_or(0))).await?,
        false => Vec::new(),
    };
    // The state says which key sets the skipped entries have retired.
    let needs_state = arguments.cluster || keyring.progress(KeyList::Cluster).oldest > 1;
    let read = |point: OpenPoint| {
        let binding = point.binding.clone();
        let state = if needs_state { point.load(|_, _| true)? } else { None };
        Ok(Some((binding, state.map(|start| start.state))))
    };
    let span = Span { since: Moment::Index(verified), until: Moment::END };
    let (mut logs, point) = open_after_point(&arguments.data, keyring, span, read)?;
    let (binding, mut state) = point.unzip();
    let checked_from = binding.as_ref().map(|binding| binding.tree.size());
    let from = checked_from.or(expired_through.map(|last| last + 1)).unwrap_or(0);
    let hint = binding.as_ref().and_then(|binding| binding.place);
    let horizons = starting_points(&arguments.data, keyring, 0)?.horizons();
    let bytes = logs.bytes_total()?;
    let mut progress = Progress::new(global.format(), arguments.progress, PASSES * bytes);
    let mut folders = Vec::new();
    for data in &without_empty_archives(&arguments.data) {
        let mut folder = Folder { data: data.clone(), ..Folder::default() };
        for reader in open_folders(data, keyring)? {
            let reader = if from > 0 { reader.with_hint(hint).starting_near(from) } else { reader };
            let bytes = reader.bytes_total()?;
            folder.read(reader, from, &mut progress);
            progress.pass_done(bytes);
        }
        folder.merge_gaps();
        folder.read_notes(keyring)?;
        folder.read_horizon(&horizons);
        folder.absent = MissingSegments::at_beginning(&OsDisk, data);
        folder.archived_through = folder.archived_through.max(folder.absent.as_ref().map(|it| it.through));
        let skipped = read_skipped(&OsDisk, &data.join(BACKFILL_FOLDER)).filter(|(first, _)| *first <= from);
        folder.unavailable_through = skipped.and_then(|(_, tree)| tree.size().checked_sub(1));
        expected.extend(super::snapshots::heads(
            &mut folder.snapshot_faults,
            &mut folder.snapshots,
            data,
            keyring,
        )?);
        folders.push(folder);
    }
    let sizes = folders.iter().flat_map(|folder| folder.sizes.iter().copied());
    expected.retain(|head| head.size >= from);
    let mut audit = Audit::new(keyring.cluster, CheckpointKeys::of(keyring), expected).keeping(sizes);
    if let Some(binding) = binding {
        audit = audit.after(binding.tree, verified);
    } else if let Some(horizon) = horizon {
        let start = needs_state.then(|| horizons.load(&horizon)).transpose();
        state = Some(start.map_err(|why| coded(CHECK_FAILED, why.to_string()))?.map(|start| start.state));
        (logs, audit) = (logs.starting_at(from, None), audit.after_horizon(horizon, verified));
    }
    let archived_through = folders.iter().map(|folder| folder.archived_through).min().flatten();
    let has_start = folders.iter().any(|folder| folder.first == Some(from));
    let unavailable =
        folders.iter().filter_map(|folder| folder.unavailable_through).min().filter(|_| !has_start);
    let archived_through = archived_through.max(unavailable).filter(|through| *through >= from);
    let history = match archived_through {
        None => {
            let replay = match state.flatten() {
                Some(state) => Replay::new(logs).after(state),
                None => Replay::new(logs),
            };
            read_history(replay, audit, &statuses, &mut progress)?
        }
        Some(through) => read_rest(logs.starting_at(through + 1, None)),
    };
    let unchecked = archived_through.map(|through| unchecked(from, through, &folders)).or(expired_checkpoint);
    progress.end();

    // The per-directory check may already have reported why reading stopped, unless the cause is a difference between
    // directories.
    let is_reported = |broken: &String| {
        folders.iter().flat_map(|folder| &folder.fault_places).any(|place| broken.starts_with(place.as_str()))
    };
    let mixed = mixed_archives(&arguments.data);
    let mut faults = mixed.clone();
    faults.extend(folders.iter().flat_map(|folder| &folder.faults).filter(|it| !mixed.contains(it)).cloned());
    faults.extend(history.broken.filter(|broken| !is_reported(broken)));
    // These end before the present, and so possibly before the entry that logged the horizon.
    let ends_early =
        |dir: &PathBuf| [MANIFEST_FILE, RESTORED_FILE].iter().any(|file| dir.join(file).exists());
    if history.is_horizon_unconfirmed && !arguments.data.iter().all(ends_early) {
        faults.push(format!(
            "the entries before {from} are marked as expired, but the log has no record of that expiry"
        ));
    }
    let snapshot_faults: Vec<_> = folders.iter().flat_map(|folder| folder.snapshot_faults.clone()).collect();
    let folder = folders.remove(0);
    faults.extend(history.heads.iter().filter(|head| !head.holds && !head.unknown).map(described));
    faults.extend(history.nodes.iter().filter_map(NodeComparison::fault));
    // A requested comparison that could not be made must not look like a success.
    let compares = arguments.cluster || arguments.since.is_some() || !arguments.checkpoint.is_empty();
    let not_compared = unchecked.clone().filter(|_| compares);
    let fault = faults.first().or(snapshot_faults.first()).cloned().or(not_compared);
    Ok(VerifyReport {
        ok: fault.is_none(),
        checked_from,
        expired_through,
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
    })
}

/// Where the oldest entries are, and what could not be checked without them.
fn unchecked(from: LogIndex, through: LogIndex, folders: &[Folder]) -> String {
    let what_to_do = match folders.iter().find_map(|folder| folder.absent.as_ref()) {
        Some(absent) => format!("{absent}; restore any files that were moved to cold storage"),
        None if folders.iter().any(|folder| folder.unavailable_through == Some(through)) => {
            "this node has never had them (HISTORY_INCOMPLETE); verify the node whose archive they came from"
                .to_owned()
        }
        None => "pass the archive as an additional --data (`node-<id>` in `retention.archive_directory`)"
            .to_owned(),
    };
    format!(
        "Entries {from} to {through} are archived. Signed checkpoints and digests cannot be verified without \
         them: {what_to_do}"
    )
}

/// The archives that contain two histories, or a history that differs from their node's log.
fn mixed_archives(data: &[PathBuf]) -> Vec<String> {
    let mixed = |archive: &PathBuf| {
        let checked = data.iter().map(|node| check_archive(&OsDisk, archive, &node.join(LOG_FOLDER)));
        checked.filter_map(Result::err).find(|error| matches!(error, StorageError::MixedArchive { .. }))
    };
    data.iter().filter_map(mixed).map(|error| error.to_string()).collect()
}

/// Each log is read separately, and then as a part of the whole history.
const PASSES: u64 = 2;

/// Reads checkpoint files, and fails immediately on an invalid signature.
fn kept_checkpoints(arguments: &VerifyArguments, keyring: &Keyring) -> Result<Vec<ExpectedHead>> {
    let open = |path: &PathBuf| {
        let from = path.display().to_string();
        let Checkpoint { cluster, size, root, .. } =
            open_checkpoint(path, keyring.checkpoint_keys().values())?;
        match cluster == keyring.cluster {
            true => Ok(ExpectedHead { from, size, root }),
            false => Err(coded(CHECK_FAILED, format!("{from} is a checkpoint of cluster {cluster}"))),
        }
    };
    arguments.since.iter().chain(&arguments.checkpoint).map(open).collect()
}

/// The result of reading all directories as one history.
struct WholeHistory {
    tree: Option<(u64, String)>,
    heads: Vec<HeadCheck>,
    nodes: Vec<NodeComparison>,
    /// Why the history could not be read to its end.
    broken: Option<String>,
    is_horizon_unconfirmed: bool,
}

/// Reads a history whose beginning is archived: the directories must agree, and nothing else may be missing.
fn read_rest(mut logs: Logs) -> WholeHistory {
    let broken = std::iter::from_fn(|| logs.next_entry().transpose()).find_map(Result::err);
    let broken = broken.map(|error| format!("{error:#}"));
    WholeHistory { tree: None, heads: Vec::new(), nodes: Vec::new(), broken, is_horizon_unconfirmed: false }
}

fn read_history(
    mut replay: Replay,
    mut audit: Audit,
    statuses: &[(String, Result<Status>)],
    progress: &mut Progress,
) -> Result<WholeHistory> {
    let mut digests: BTreeMap<LogIndex, String> = BTreeMap::new();
    let asked = |status: &Result<Status>| {
        let digests = status.as_ref().map(|status| status.digests.clone()).unwrap_or_default();
        digests.into_iter().map(|at| (at.index, String::new()))
    };
    digests.extend(statuses.iter().flat_map(|(_, status)| asked(status)));
    audit.retire_before(replay.projector().key_rotation().key_sets.oldest);
    let (mut broken, mut next) = (None, audit.tree().size());
    loop {
        let entry = match replay.read_up_to(Moment::END) {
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
                "the history begins with entry {index}; earlier entries are not in these directories"
            ));
            break;
        }
        next += 1;
        progress.read(replay.bytes_passed(), index);
        if let Err(error) = audit.take(&entry) {
            broken = Some(format!("{error:#}"));
            break;
        }
        if !statuses.is_empty() {
            replay.apply(&entry)?;
            if let Some(digest) = digests.get_mut(&index) {
                *digest = replay.projector().digest().to_string();
            }
        }
    }
    let tree = audit.tree();
    Ok(WholeHistory {
        tree: broken.is_none().then(|| (tree.size(), BASE64.encode(&tree.root()))),
        is_horizon_unconfirmed: broken.is_none() && audit.is_horizon_unconfirmed(),
        heads: audit.checks(),
        nodes: statuses.iter().map(|(url, status)| compare(url, status, &digests)).collect(),
        broken,
    })
}

fn described(head: &HeadCheck) -> String {
    let HeadCheck { from, size, why, altered_among, .. } = head;
    let why = why.as_deref().unwrap_or("verification failed");
    match altered_among {
        Some((first, last)) => format!(
            "the checkpoint of {size} entries in {from} does not match the log: {why}. The alteration is \
             in entries {first} to {last}; to find the exact entry, pass another node's directory as an \
             additional --data"
        ),
        None => format!("the checkpoint of {size} entries in {from} is not valid: {why}"),
    }
}
