//! Finds the writes in a replaced history that the current history does not have.

use super::affected::{devices_by_event, in_words};
use super::{Moment, Replay, Span, entries_end, horizon_of, open_log, open_near, refusal};
use anyhow::Result;
use events::ids::{DeviceId, LogIndex};
use events::keyring::Keyring;
use events::time::Timestamp;
use events::vocabulary::Event;
use nodes_client::exit::usage;
use nodes_storage::backup::name_of_change;
use nodes_storage::log_reader::{History, HistoryEntry};
use nodes_storage::view::LogEntry;
use projector::Outcome;
use serde::Serialize;
use serde_json::Value;
use std::path::{Path, PathBuf};

#[derive(Serialize)]
pub struct UnsharedWrite {
    pub index: LogIndex,
    pub at: Timestamp,
    pub devices: Vec<DeviceId>,
    pub summary: String,
    pub event: Event,
    /// False if the nodes stopped before they recorded the commit. The write may still have been acknowledged.
    pub known_committed: bool,
}

/// Replays the logs in `data`, and returns the changes that took effect after the entry `shared`.
pub fn writes_after(
    replay: &mut Replay,
    shared: LogIndex,
    data: &[PathBuf],
    keyring: &Keyring,
) -> Result<Vec<UnsharedWrite>> {
    let mut writes = Vec::new();
    while let Some(entry) = replay.read_up_to(Moment::END)? {
        writes.extend(apply(replay, &entry, shared)?);
    }
    for entry in uncommitted_tail(data, keyring, replay.state().applied())? {
        let found = apply(replay, &entry, shared)?.into_iter();
        writes.extend(found.map(|write| UnsharedWrite { known_committed: false, ..write }));
    }
    Ok(writes)
}

fn apply(replay: &mut Replay, entry: &HistoryEntry, shared: LogIndex) -> Result<Vec<UnsharedWrite>> {
    let mut writes = Vec::new();
    let is_shared = entry.entry.at.index <= shared;
    let devices = if is_shared { Vec::new() } else { devices_by_event(entry, replay.state()) };
    let replayed = replay.apply(entry)?;
    let Some((_, outcomes)) = replayed.batch.filter(|(_, it)| !is_shared && !it.duplicate) else {
        return Ok(writes);
    };
    let events = replay.shown_events(entry)?;
    if events.iter().flatten().any(|event| matches!(event, Event::ClusterCreated(_))) {
        return Ok(writes);
    }
    for ((event, outcome), devices) in events.into_iter().zip(&outcomes.events).zip(devices) {
        match outcome {
            Outcome::Accepted
            | Outcome::Activated(_)
            | Outcome::Imported { .. }
            | Outcome::Ordered { .. } => {}
            Outcome::Repeated { .. } => break,
            _ => continue,
        }
        if let Some(event) = event.filter(|event| name_of_change(event).is_some()) {
            let (index, at, summary) = (replayed.index, outcomes.stamp, summary_of(&event));
            writes.push(UnsharedWrite { index, at, devices, summary, event, known_committed: true });
        }
    }
    Ok(writes)
}

/// The entries after `committed` in the most up-to-date log, which is the one that would win a Raft election.
///
/// A node acknowledges a write before its record of the commit is durable, so a power cut leaves acknowledged writes here.
fn uncommitted_tail(data: &[PathBuf], keyring: &Keyring, committed: LogIndex) -> Result<Vec<HistoryEntry>> {
    let mut newest = (None, Vec::new());
    for dir in data {
        let mut reader = open_log(dir, keyring)?.starting_near(committed + 1);
        let is_later = |held: &HistoryEntry| held.entry.at.index > committed;
        // The replay reports any damage. A running node may have committed more since then.
        let read = reader.by_ref().map_while(Result::ok).filter_map(|history| match history {
            History::Entry(held) => Some(held),
            History::Gap { .. } => None,
        });
        let mut tail: Vec<_> = read.filter(is_later).collect();
        let last = reader.report().standing.last.map(|last| (last.term, last.index));
        tail.extend(reader.into_uncommitted().filter(is_later));
        if last > newest.0 {
            newest = (last, tail);
        }
    }
    Ok(newest.1)
}

/// The event's description, and the fields that an operator needs to find or repeat it.
fn summary_of(event: &Event) -> String {
    const FIELDS: [&str; 10] =
        ["license", "batch", "codes", "plan", "reseller", "reference", "lot", "station", "until", "expires"];
    let event_json = serde_json::to_value(event).unwrap_or_default();
    let field = |name: &str| match &event_json["data"][name] {
        Value::Null => None,
        Value::Array(items) => Some(format!("; {name} {}", items.len())),
        Value::Number(millis) if matches!(name, "until" | "expires") => {
            Some(format!("; {name} {}", Timestamp::from_millis(millis.as_u64().filter(|it| *it > 0)?)))
        }
        value => Some(format!("; {name} {}", value.get("name").unwrap_or(value))),
    };
    std::iter::once(in_words(event)).chain(FIELDS.into_iter().filter_map(field)).collect()
}

/// The last entry that two logs have in common. The search starts at the end, since old segments may be unavailable.
pub fn last_shared_entry(one: &[PathBuf], other: &[PathBuf], keyring: &Keyring) -> Result<LogIndex> {
    let end = |dirs: &[PathBuf]| {
        let ends = dirs.iter().map(|dir| last_index(dir, keyring));
        ends.collect::<Result<Vec<_>>>().map(|ends| ends.into_iter().max().unwrap_or(0))
    };
    let is_shared = |index| anyhow::Ok(entry_at(one, keyring, index)? == entry_at(other, keyring, index)?);
    let (own_end, other_end) = (end(one)?, end(other)?);
    let mut low = own_end.min(other_end);
    let (mut high, mut step) = (low + 1, 1);
    let first_kept =
        [one, other].into_iter().filter_map(horizon_of).map(|it| it.index + 1).max().unwrap_or(0);
    while low > 0 && !is_shared(low)? {
        (low, high, step) = (low.saturating_sub(step).max(first_kept.min(low - 1)), low, 2 * step);
    }
    while high - low > 1 {
        let middle = low.midpoint(high);
        if is_shared(middle)? { low = middle } else { high = middle }
    }
    if low == own_end {
        for held in uncommitted_tail(one, keyring, own_end)? {
            if low == other_end || held.entry != entry_at(other, keyring, low + 1)? {
                break;
            }
            low += 1;
        }
    }
    Ok(low)
}

fn last_index(dir: &Path, keyring: &Keyring) -> Result<LogIndex> {
    let mut reader = open_log(dir, keyring)?;
    match reader.last_committed() {
        Some(last) => Ok(last),
        // Reading the log reveals why its end is unknown.
        None => {
            reader.try_fold(0, |_, history| Ok(entries_end(&history.map_err(|error| refusal(error, None))?)))
        }
    }
}

fn entry_at(dirs: &[PathBuf], keyring: &Keyring, index: LogIndex) -> Result<LogEntry> {
    let mut logs =
        open_near(dirs, keyring, Span { since: Moment::Index(index), until: Moment::Index(index) })?;
    while let Some(held) = logs.next_entry()? {
        if held.entry.at.index == index {
            return Ok(held.entry);
        }
    }
    Err(usage(format!("entry {index} is missing from one of the logs; add that node's archive")))
}
