//! Replays a log's history entry by entry.

use super::erasures::Erasures;
use super::logs::Logs;
use super::rewrite::with_events_replaced;
use anyhow::{Context as _, Result};
use bytes::Bytes;
use events::batch::{BatchError, access, split_stamp};
use events::ids::LogIndex;
use events::log::record::{EntryBody, LogPosition};
use events::time::Timestamp;
use events::vocabulary::signal::CustomerKey;
use events::vocabulary::{Event, EventError, Tick};
use nodes_client::exit::{CHECK_FAILED, coded};
use nodes_storage::log_reader::HistoryEntry;
use ops_present::moment::{Moment, Span};
use projector::rule::Note;
use projector::settings::Settings;
use projector::{AppliedEntry, ApplyError, Change, Effect, Outcomes, Projector};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

/// Replays the logs of one or several nodes through the projector.
pub struct Replay {
    pub logs: Logs,
    /// The index of the last entry in the state from which the replay started.
    pub started_after: Option<LogIndex>,
    /// An entry that was read, but is after the requested moment.
    lookahead: Option<HistoryEntry>,
    projector: Projector,
    /// None for a replay that shows nothing, or has no files.
    erasures: Option<Arc<Erasures>>,
    skip_unknown: bool,
    skipped: BTreeMap<u16, u64>,
    /// Whether an entry was replayed.
    has_entry: bool,
    /// Whether the logs were read to their end.
    ended: bool,
    entries: u64,
    events: u64,
}

/// One entry that was replayed.
pub struct ReplayedEntry {
    pub index: LogIndex,
    pub term: u64,
    /// The batch's bytes and its outcomes; none for an entry without a batch. Output needs [`Replay::shown_events`].
    pub batch: Option<(Bytes, Outcomes)>,
    pub changes: Vec<Change>,
    pub effects: Vec<Effect>,
    /// The entry's detection signals; empty unless the replay was asked to keep them.
    pub noted: Vec<Note>,
    pub file: Arc<Path>,
    /// The offset of its frame, in bytes.
    pub offset: u64,
}

impl Replay {
    #[must_use]
    pub fn new(logs: impl Into<Logs>) -> Self {
        Replay {
            logs: logs.into(),
            started_after: None,
            lookahead: None,
            projector: Projector::new(),
            erasures: None,
            skip_unknown: false,
            skipped: BTreeMap::new(),
            has_entry: false,
            ended: false,
            entries: 0,
            events: 0,
        }
    }

    /// Continues from a stored state of the same log; see [`Logs::starting_at`].
    #[must_use]
    pub fn after(self, state: Projector) -> Self {
        Replay { started_after: Some(state.applied()), projector: state, has_entry: true, ..self }
    }

    #[must_use]
    pub(super) fn concealing(self, erasures: Option<Arc<Erasures>>) -> Self {
        Replay { erasures, ..self }
    }

    /// A replay without logs, to which the caller passes the entries that this one reads.
    #[must_use]
    pub fn follower(&self) -> Self {
        Replay::new(Logs::new(Vec::new()))
            .skipping_unknown(self.skip_unknown)
            .concealing(self.erasures.clone())
    }

    /// From now on a separate thread reads each log.
    pub fn reading_ahead(self) -> Result<Self> {
        Ok(Replay { logs: self.logs.reading_ahead()?, ..self })
    }

    /// Uses these projector settings from now on, instead of those of running nodes.
    #[must_use]
    pub fn under(mut self, settings: Settings) -> Self {
        self.projector = self.projector.under(settings);
        self
    }

    /// Makes the replay return the detection signals of each entry.
    #[must_use]
    pub fn keeping_signals(mut self, key: CustomerKey) -> Self {
        self.projector = self.projector.keeping_signals(key);
        self
    }

    /// Skips and counts events of kinds that this version does not know. A running node would halt. The state then
    /// differs from the cluster's.
    #[must_use]
    pub fn skipping_unknown(mut self, skip: bool) -> Self {
        self.skip_unknown = skip;
        self
    }

    /// Replays the next entry; none at the end of the history, or if the next entry's index is above `until`.
    pub fn next_within(&mut self, until: LogIndex) -> Result<Option<ReplayedEntry>> {
        self.next_up_to(Moment::Index(until))
    }

    /// Replays the next entry; none at the end of the history, or if the next entry is after `until`.
    pub fn next_up_to(&mut self, until: Moment) -> Result<Option<ReplayedEntry>> {
        match self.read_up_to(until)? {
            Some(entry) => self.apply(&entry).map(Some),
            None => Ok(None),
        }
    }

    /// Reads the next entry without replaying it. Pass it to [`Replay::apply`].
    pub fn read_up_to(&mut self, until: Moment) -> Result<Option<HistoryEntry>> {
        // Entries after the requested index are not read, because they may be damaged.
        if let Moment::Index(until) = until
            && self.has_entry
            && self.projector.applied() >= until
        {
            return Ok(None);
        }
        let entry = match self.lookahead.take() {
            Some(entry) => entry,
            None => match self.logs.next_entry()? {
                Some(entry) => entry,
                None => {
                    self.ended = true;
                    return Ok(None);
                }
            },
        };
        if !until.includes(&entry, self.projector.stamp()) {
            self.lookahead = Some(entry);
            return Ok(None);
        }
        Ok(Some(entry))
    }

    /// Replays everything up to `until`. It is an error if the log ends before that index.
    pub fn run_to(&mut self, until: Moment) -> Result<()> {
        self.run_showing(until, |_| {})
    }

    /// As [`Replay::run_to`]; `on_entry` is called after each entry.
    pub fn run_showing(&mut self, until: Moment, mut on_entry: impl FnMut(&Replay)) -> Result<()> {
        while self.next_up_to(until)?.is_some() {
            on_entry(self);
        }
        self.check_reached(until)
    }

    /// Replays the entries before a span.
    pub fn run_before(&mut self, span: Span, mut on_entry: impl FnMut(&Replay)) -> Result<()> {
        while let Some(entry) = self.read_up_to(span.until)? {
            if !span.since.previous().includes(&entry, self.stamp()) {
                self.lookahead = Some(entry);
                break;
            }
            self.apply(&entry)?;
            on_entry(self);
        }
        Ok(())
    }

    /// Returns an error if the log ends before the requested index.
    pub fn check_reached(&self, until: Moment) -> Result<()> {
        check_reached(self.projector.applied(), until)
    }

    /// Whether the logs have been read to the end.
    #[must_use]
    pub fn ended(&self) -> bool {
        self.ended
    }

    /// The state so far.
    pub fn projector(&mut self) -> &mut Projector {
        &mut self.projector
    }

    /// The state so far without erased text, for output. Its digest is not that of the log.
    pub fn shown_state(&self) -> Result<Cow<'_, Projector>> {
        Ok(match &self.erasures {
            Some(erasures) => erasures.state()?.shown_state(&self.projector),
            None => Cow::Borrowed(&self.projector),
        })
    }

    /// An entry's events without erased text, for output. Unknown kinds are `None`.
    pub fn shown_events(&self, entry: &HistoryEntry) -> Result<Vec<Option<Event>>> {
        let EntryBody::Batch(payload) = &entry.entry.body else { return Ok(Vec::new()) };
        let at = || format!("{} at offset {}", entry.file.display(), entry.offset);
        let batch = split_stamp(payload).and_then(|(_, batch)| access(batch)).with_context(at)?;
        let mut erased = match &self.erasures {
            Some(erasures) => erasures.erased_events(entry.entry.at.index, payload)?,
            None => BTreeMap::new(),
        };
        Ok(batch.decode_events().enumerate().map(|(at, event)| erased.remove(&at).or(event.ok())).collect())
    }

    /// The state so far. It may contain erased text, so output needs [`Replay::shown_state`].
    #[must_use]
    pub fn state(&self) -> &Projector {
        &self.projector
    }

    /// Log time so far.
    #[must_use]
    pub fn stamp(&self) -> Timestamp {
        self.projector.stamp()
    }

    /// Skipped events, by kind.
    #[must_use]
    pub fn skipped(&self) -> &BTreeMap<u16, u64> {
        &self.skipped
    }

    /// Entries replayed so far.
    #[must_use]
    pub fn entries(&self) -> u64 {
        self.entries
    }

    /// Events replayed so far, heartbeats included.
    #[must_use]
    pub fn events(&self) -> u64 {
        self.events
    }

    /// Bytes of all logs' files that were read so far, out of [`Logs::bytes_total`].
    #[must_use]
    pub fn bytes_passed(&self) -> u64 {
        self.logs.bytes_passed()
    }

    /// Describes corruption in one log whose entries were read from another log instead.
    #[must_use]
    pub fn compensated_damage(&self) -> Vec<String> {
        self.logs.compensated_damage()
    }

    /// Replays the entry from [`Replay::read_up_to`].
    pub fn apply(&mut self, entry: &HistoryEntry) -> Result<ReplayedEntry> {
        let LogPosition { term, index } = entry.entry.at;
        let at = || format!("{} at offset {}", entry.file.display(), entry.offset);
        self.has_entry = true;
        let folded = |batch, changes, effects, noted| ReplayedEntry {
            index,
            term,
            batch,
            changes,
            effects,
            noted,
            file: Arc::clone(&entry.file),
            offset: entry.offset,
        };
        let payload = match &entry.entry.body {
            EntryBody::Blank | EntryBody::Membership(_) => {
                self.projector.skip(index).with_context(at)?;
                self.entries += 1;
                return Ok(folded(None, Vec::new(), Vec::new(), Vec::new()));
            }
            EntryBody::Batch(payload) => payload,
        };
        let (applied, payload) =
            self.apply_batch(index, payload).map_err(|error| unreadable(&error, at()))?;
        let (stamp, _) = split_stamp(&payload).with_context(at)?;
        self.entries += 1;
        self.events += (applied.outcomes.events.len() + applied.outcomes.heartbeats.len()) as u64;
        Ok(folded(
            Some((payload.slice(size_of_val(&stamp)..), applied.outcomes)),
            applied.changes,
            applied.effects,
            applied.noted,
        ))
    }

    fn apply_batch(&mut self, index: LogIndex, payload: &Bytes) -> Result<(AppliedEntry, Bytes), ApplyError> {
        match self.projector.apply(index, payload) {
            Err(ApplyError::Entry { source: BatchError::Event(EventError::UnknownKind(_)), .. })
                if self.skip_unknown =>
            {
                let known = with_events_replaced(payload, |kind, _| {
                    Event::name_of(kind).is_none().then(|| {
                        *self.skipped.entry(kind).or_default() += 1;
                        Tick {}.into()
                    })
                });
                let known = known.map_err(|source| ApplyError::Entry { index, source })?;
                Ok((self.projector.apply(index, &known)?, known))
            }
            other => Ok((other?, payload.clone())),
        }
    }
}

/// Returns an error if a log that ends at `applied` does not have the requested entry.
pub(super) fn check_reached(applied: LogIndex, until: Moment) -> Result<()> {
    match until {
        Moment::Index(asked) if asked != LogIndex::MAX && applied < asked => Err(coded(
            CHECK_FAILED,
            format!("the committed part of the log ends at entry {applied}; there is no entry {asked}"),
        )),
        Moment::Index(_) | Moment::Time(_) => Ok(()),
    }
}

fn unreadable(error: &ApplyError, at: String) -> anyhow::Error {
    let readable = match error {
        ApplyError::OutOfOrder { applied, .. } | ApplyError::Gap { applied, .. } => *applied,
        ApplyError::Entry { index, .. } => index.saturating_sub(1),
    };
    coded(CHECK_FAILED, format!("{at}: {error}. Earlier entries can be read with --until {readable}"))
}
