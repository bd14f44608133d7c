//! Finds the writes in a replaced history that the current history does not have.

use super::affected::{devices_of, in_words};
use super::{Fold, Moment, open_log, open_near};
use crate::exit::usage;
use anyhow::Result;
use events::batch::access;
use events::ids::{DeviceId, LogIndex};
use events::keyring::Keyring;
use events::time::Timestamp;
use events::vocabulary::Event;
use nodes::storage::backup::name_of_change;
use nodes::storage::view::LogEntry;
use projector::Outcome;
use serde::Serialize;
use std::path::PathBuf;

#[derive(Serialize)]
pub struct UnsharedWrite {
    pub index: LogIndex,
    pub at: Timestamp,
    pub devices: Vec<DeviceId>,
    pub summary: String,
    pub event: Event,
}

/// Replays the log, and returns the changes that took effect after the entry `shared`.
pub fn writes_after(fold: &mut Fold, shared: LogIndex) -> Result<Vec<UnsharedWrite>> {
    let mut writes = Vec::new();
    while let Some(entry) = fold.next_up_to(Moment::END)? {
        let Some((payload, outcomes)) = entry.batch.filter(|(_, it)| entry.index > shared && !it.duplicate)
        else {
            continue;
        };
        for (event, outcome) in access(&payload)?.decode_events().zip(&outcomes.events) {
            match outcome {
                Outcome::Accepted
                | Outcome::Activated(_)
                | Outcome::Imported { .. }
                | Outcome::Ordered { .. } => {}
                Outcome::Repeated { .. } => break,
                _ => continue,
            }
            if let Some(event) = event.ok().filter(|event| name_of_change(event).is_some()) {
                let (devices, summary) = (devices_of(&event, fold.state()), in_words(&event));
                writes.push(UnsharedWrite {
                    index: entry.index,
                    at: outcomes.stamp,
                    devices,
                    summary,
                    event,
                });
            }
        }
    }
    Ok(writes)
}

/// The last entry that two logs have in common. The search starts at the end, since old segments may be unavailable.
pub fn last_shared_entry(one: &[PathBuf], other: &[PathBuf], keyring: &Keyring) -> Result<LogIndex> {
    let end = |dirs: &[PathBuf]| {
        let ends = dirs.iter().map(|dir| Ok(open_log(dir, keyring)?.last_committed().unwrap_or(0)));
        ends.collect::<Result<Vec<_>>>().map(|ends| ends.into_iter().max().unwrap_or(0))
    };
    let is_shared = |index| anyhow::Ok(entry_at(one, keyring, index)? == entry_at(other, keyring, index)?);
    let mut low = end(one)?.min(end(other)?);
    let (mut high, mut step) = (low + 1, 1);
    while low > 0 && !is_shared(low)? {
        (low, high, step) = (low.saturating_sub(step), low, 2 * step);
    }
    while high - low > 1 {
        let middle = low.midpoint(high);
        if is_shared(middle)? { low = middle } else { high = middle }
    }
    Ok(low)
}

fn entry_at(dirs: &[PathBuf], keyring: &Keyring, index: LogIndex) -> Result<LogEntry> {
    let mut logs = open_near(dirs, keyring, Moment::Index(index))?;
    while let Some(held) = logs.next_entry()? {
        if held.entry.at.index == index {
            return Ok(held.entry);
        }
    }
    Err(usage(format!("entry {index} is missing from one of the logs; add that node's archive")))
}
