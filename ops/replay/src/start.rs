//! Finds where to start reading for a range of the log: at a replay snapshot, at the horizon, or at the segment that
//! contains a moment.

use super::erasures::Erasures;
use super::errors::expired;
use super::logs::Logs;
use super::open_segments;
use super::replay::Replay;
use anyhow::Result;
use events::ids::LogIndex;
use events::keyring::Keyring;
use events::log::horizon::Horizon;
use events::time::Timestamp;
use nodes_client::exit::{CHECK_FAILED, coded};
use nodes_client::stderr::say;
use nodes_storage::disk::OsDisk;
use nodes_storage::error::StorageError;
use nodes_storage::log_reader::EntryLocation;
use nodes_storage::replay_snapshots::{OpenPoint, PointError, ReplaySnapshots};
use ops_present::moment::{Moment, Span};
use platform::entropy::OsEntropy;
use std::path::PathBuf;
use std::sync::Arc;

/// The replay snapshots in these directories. New ones are written to the first.
pub fn starting_points(data: &[PathBuf], keyring: &Keyring, reserve_bytes: u64) -> Result<ReplaySnapshots> {
    let (first, others) = data.split_first().ok_or_else(|| anyhow::anyhow!("no directory was specified"))?;
    let owner = (keyring.cluster, keyring.segment_keys()?);
    Ok(ReplaySnapshots::new((Arc::new(OsDisk), Arc::new(OsEntropy)), (first, others), owner, reserve_bytes))
}

/// The last expired entry of these directories.
#[must_use]
pub fn horizon_of(data: &[PathBuf]) -> Option<Horizon> {
    nodes_storage::horizon::horizon_of(&OsDisk, data)
}

pub(super) fn after_horizon(logs: Logs, horizon: Option<&Horizon>) -> Logs {
    match horizon {
        Some(horizon) => logs.starting_at(horizon.index + 1, None),
        None => logs,
    }
}

/// The horizon, unless the span needs expired entries. A span without a start begins there, with a note.
fn horizon_before(data: &[PathBuf], span: Span) -> Result<Option<Horizon>> {
    let Some(horizon) = horizon_of(data) else { return Ok(None) };
    if span.since == Moment::BEGINNING && span.until.covers(horizon.index, horizon.stamp) {
        say(&format!("muster: {}; starting after it", horizon.expired()));
    } else if !span.can_begin_after(horizon.index, horizon.stamp) {
        return Err(expired(&horizon));
    }
    Ok(Some(horizon))
}

/// A projector positioned at the last replay snapshot before `span`, or before the first kept entry.
pub fn open_replay(data: &[PathBuf], keyring: &Keyring, span: Span) -> Result<Replay> {
    let horizon = horizon_before(data, span)?;
    let load = |point: OpenPoint| point.load(|index, stamp| span.can_begin_after(index, stamp));
    let (logs, start) = open_after_point(data, keyring, span, load)?;
    let replay = match (start, horizon) {
        (Some(start), _) => Replay::new(logs).after(start.state),
        (None, Some(horizon)) => {
            let start = starting_points(data, keyring, 0)?.horizons().load(&horizon).map_err(|why| {
                let why = match why {
                    PointError::Unreadable(StorageError::Corrupt(it)) => {
                        format!("{}: {}", it.path.display(), it.what)
                    }
                    other => other.to_string(),
                };
                let advice =
                    "A running node repairs it; or pass another node's directory as an additional --data";
                coded(CHECK_FAILED, format!("cannot read the horizon's snapshot: {why}. {advice}"))
            })?;
            Replay::new(after_horizon(logs, Some(&horizon))).after(start.state)
        }
        (None, None) => Replay::new(logs),
    };
    let first = replay.started_after.map_or(0, |index| index + 1);
    Ok(replay.concealing(Some(Arc::new(Erasures::of(data, keyring, first)))))
}

/// The entries after the last replay snapshot before `span`, and what `read` extracts from that snapshot. Without a
/// snapshot, returns all entries, and the caller must skip to the horizon.
pub fn open_after_point<T>(
    data: &[PathBuf],
    keyring: &Keyring,
    span: Span,
    read: impl Fn(OpenPoint) -> Result<Option<T>, PointError>,
) -> Result<(Logs, Option<T>)> {
    let open = || anyhow::Ok(open_segments(data, keyring)?.needed_until(span.until));
    let (whole, mut after_point) = (open()?, None);
    let found = starting_points(data, keyring, 0)?.newest(
        |index, stamp| span.can_begin_after(index, stamp),
        |index, place| {
            let logs = after_point.insert(open()?.starting_at(index, place));
            anyhow::Ok(logs.next_entry()?.map(|first| first.entry))
        },
        read,
        |point, why| {
            let file = point.path.display();
            say(&format!(
                "muster: warning: ignoring the replay snapshot {file}, which only makes this command \
                 slower: {why}. Run `muster log index` to recreate it"
            ));
        },
    )?;
    Ok((after_point.filter(|_| found.is_some()).unwrap_or(whole), found))
}

/// The entries of a span, and possibly some before it. Nothing is replayed, so no replay snapshot is required; if
/// one exists, it is only used to locate an entry within its segment.
pub fn open_near(data: &[PathBuf], keyring: &Keyring, span: Span) -> Result<Logs> {
    let (from, horizon) = (span.since, horizon_before(data, span)?);
    if let Some(horizon) = horizon.as_ref().filter(|it| span.until == Moment::Index(it.index)) {
        return Err(expired(horizon));
    }
    let points = starting_points(data, keyring, 0)?;
    let mut files = points.list(LogIndex::MAX).into_iter().rev();
    let before = files.find(|point| from.is_after(point.name.index, point.name.stamp));
    let place = before.and_then(|point| points.open(&point).ok()?.binding.place);
    let logs = open_segments(data, keyring)?.needed_until(span.until);
    let index = match from {
        Moment::Index(index) => Some(index),
        Moment::Time(time) => {
            let is_earlier =
                |place: &EntryLocation| stamp_at(data, keyring, *place).is_some_and(|it| it < time);
            logs.index_before(time).max(place.filter(is_earlier).map(|place| place.index))
        }
    };
    Ok(match index.max(horizon.map(|it| it.index + 1)).filter(|index| *index > 0) {
        Some(index) => logs.starting_at(index, place),
        None => logs,
    })
}

fn stamp_at(data: &[PathBuf], keyring: &Keyring, place: EntryLocation) -> Option<Timestamp> {
    open_segments(data, keyring).ok()?.starting_at(place.index, Some(place)).next_entry().ok()??.entry.stamp()
}
