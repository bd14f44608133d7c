//! Finds the erasures of a log, and removes their text from what offline commands show.
//!
//! An erasure may be long after the range that a command reads. The newest replay snapshot lists all erasures before it,
//! so only the entries after that snapshot are searched.

use super::rewrite::with_events_replaced;
use super::start::{after_horizon, horizon_of, starting_points};
use super::{Logs, Moment, Replay, log_folder, open_segments};
use anyhow::Result;
use events::batch::{access, split_stamp};
use events::ids::LogIndex;
use events::keyring::Keyring;
use events::log::record::EntryBody;
use events::vocabulary::{CustomerErased, Event};
use nodes_client::exit::{CHECK_FAILED, coded};
use nodes_storage::backup::{TERMS_APART, events_of};
use nodes_storage::disk::OsDisk;
use nodes_storage::gaps::BACKFILL_FOLDER;
use nodes_storage::log_reader::{History, HistoryEntry, LogReader};
use nodes_storage::replay_snapshots::{OpenPoint, PointError};
use projector::Projector;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

/// The erasures that cover the entries from some index on. They are read at first use.
pub struct Erasures {
    data: Vec<PathBuf>,
    keyring: Keyring,
    from: LogIndex,
    found: OnceLock<Found>,
}

#[derive(Default)]
struct Found {
    /// A state that has applied the last erasure.
    state: Projector,
    /// Entries that precede an erasure, but cannot be replayed. It is unknown which of their devices it covers.
    unresolved: Range<LogIndex>,
}

impl Erasures {
    /// For a command that shows no entry before `from`.
    #[must_use]
    pub fn of(data: &[PathBuf], keyring: &Keyring, from: LogIndex) -> Self {
        Erasures { data: data.to_vec(), keyring: keyring.clone(), from, found: OnceLock::new() }
    }

    /// A state that knows the erasures.
    pub fn state(&self) -> Result<&Projector> {
        Ok(&self.found()?.state)
    }

    /// The events of an entry that have erased text, without that text, by their ordinal.
    pub fn erased_events(&self, index: LogIndex, payload: &[u8]) -> Result<BTreeMap<usize, Event>> {
        let Found { state, unresolved } = self.found()?;
        if unresolved.contains(&index) {
            let why = format!(
                "entry {index} may contain text that entry {} has erased, but the log cannot be replayed past entry \
                 {}. Run `muster log index` with the archive or another node's directory as an additional --data",
                unresolved.end,
                unresolved.start - 1,
            );
            return Err(coded(CHECK_FAILED, why));
        }
        Ok(state.erased_events(index, payload))
    }

    /// The entry without its erased text. It must not be replayed or hashed.
    pub fn shown<'a>(&self, entry: &'a HistoryEntry) -> Result<Cow<'a, HistoryEntry>> {
        let EntryBody::Batch(payload) = &entry.entry.body else { return Ok(Cow::Borrowed(entry)) };
        let mut erased = self.erased_events(entry.entry.at.index, payload)?;
        if erased.is_empty() {
            return Ok(Cow::Borrowed(entry));
        }
        let mut ordinals = 0..;
        let payload = with_events_replaced(payload, |_, _| erased.remove(&ordinals.next()?))?;
        let mut shown = entry.clone();
        shown.entry.body = EntryBody::Batch(payload);
        Ok(Cow::Owned(shown))
    }

    fn found(&self) -> Result<&Found> {
        if let Some(found) = self.found.get() {
            return Ok(found);
        }
        let found = self.find()?;
        Ok(self.found.get_or_init(|| found))
    }

    fn find(&self) -> Result<Found> {
        let newest = self.newest_snapshot(|point| point.check().map(|()| Some(point.file.index())))?;
        let after_snapshot = newest.map_or(0, |(_, index)| index + 1);
        let (later, last_return) = self.search(after_snapshot.max(self.from))?;
        let last = later.keys().next_back().copied();
        if last.or(last_return).is_none() && after_snapshot <= self.from {
            return Ok(Found::default());
        }
        let mut replay = self.replay()?;
        // The command itself reports damage, if it needs those entries.
        let is_complete =
            last.is_none_or(|last| replay.run_to(Moment::Index(last)).is_ok() || replay.ended());
        if let Some(index) = last_return.filter(|index| is_complete && Some(*index) > last) {
            let _reported_by_the_command = replay.run_to(Moment::Index(index));
        }
        let mut state = std::mem::take(replay.projector());
        let next = state.applied() + 1;
        later.range(next..).for_each(|(index, erasure)| state.danger_erase(*index, erasure));
        let unresolved = last.filter(|_| !is_complete).map_or(0..0, |last| next..last);
        // A state can take gigabytes.
        Ok(if state.last_erasure() < self.from.max(1) {
            Found::default()
        } else {
            Found { state, unresolved }
        })
    }

    /// The newest usable replay snapshot as `read` returns it, and the entries after it.
    fn newest_snapshot<T>(
        &self,
        read: impl Fn(OpenPoint) -> Result<Option<T>, PointError>,
    ) -> Result<Option<(Logs, T)>> {
        let mut rest = None;
        let entry_at = |index, hint| {
            let logs = rest.insert(open_segments(&self.data, &self.keyring)?.starting_at(index, hint));
            anyhow::Ok(logs.next_entry().ok().flatten().map(|first| first.entry))
        };
        let points = starting_points(&self.data, &self.keyring, 0)?;
        let found = points.newest(|_, _| true, entry_at, read, |_, _| {})?;
        Ok(rest.zip(found))
    }

    fn replay(&self) -> Result<Replay> {
        let replay = match self.newest_snapshot(|point| point.load(|_, _| true))? {
            Some((logs, start)) => Replay::new(logs).after(start.state),
            None => {
                let horizon = horizon_of(&self.data);
                let logs = after_horizon(open_segments(&self.data, &self.keyring)?, horizon.as_ref());
                let horizons = starting_points(&self.data, &self.keyring, 0)?.horizons();
                match horizon.and_then(|horizon| horizons.load(&horizon).ok()) {
                    Some(start) => Replay::new(logs).after(start.state),
                    None => Replay::new(logs),
                }
            }
        };
        Ok(replay.skipping_unknown(true))
    }

    /// The erasures from an index on, by their index. It reads past damage, and includes the last entries, which a node
    /// acknowledges before it records that they are committed. Also returns the last entry that may apply a deferred erasure.
    fn search(&self, from: LogIndex) -> Result<(BTreeMap<LogIndex, CustomerErased>, Option<LogIndex>)> {
        let (mut found, mut last_return) = (BTreeMap::new(), None);
        let dirs = self.data.iter().flat_map(|dir| [dir.clone(), dir.join(BACKFILL_FOLDER)]);
        for folder in dirs.filter_map(|dir| log_folder(&dir).ok()) {
            let reader = LogReader::open_past_damage(Arc::new(OsDisk), folder, self.keyring.segment_keys()?)?;
            let mut reader = reader.starting_near(from);
            for history in reader.by_ref().map_while(Result::ok) {
                if let History::Entry(entry) = history {
                    found.extend(erasures_in(&entry));
                    last_return = last_return.max(may_return_license(&entry).then_some(entry.entry.at.index));
                }
            }
            reader.into_uncommitted().for_each(|entry| found.extend(erasures_in(&entry)));
        }
        Ok((found.split_off(&from), last_return.filter(|index| *index >= from)))
    }
}

/// A rollback defers the erasure of a license that it has lost, until an entry creates that license again.
fn may_return_license(entry: &HistoryEntry) -> bool {
    let returns = |event: &Event| {
        matches!(event, Event::LicenseCreated(_) | Event::CustomerSet(_) | Event::ReferenceSet(_))
    };
    entry.entry.at.term >= TERMS_APART && events_of(&entry.entry).iter().any(returns)
}

/// All erasures of an entry, as one.
fn erasures_in(entry: &HistoryEntry) -> Option<(LogIndex, CustomerErased)> {
    let EntryBody::Batch(payload) = &entry.entry.body else { return None };
    let events = split_stamp(payload).and_then(|(_, batch)| access(batch)).ok()?.events.iter();
    let erasures = events.filter(|event| event.kind.to_native() == CustomerErased::KIND);
    let erasures = erasures.filter_map(|event| match Event::decode(CustomerErased::KIND, &event.bytes) {
        Ok(Event::CustomerErased(erasure)) => Some(erasure),
        _ => None,
    });
    let all = erasures.reduce(|mut all, erasure| {
        all.licenses.extend(erasure.licenses);
        all.devices.extend(erasure.devices);
        all
    });
    Some((entry.entry.at.index, all?))
}
