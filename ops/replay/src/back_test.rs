//! Back-tests other detection rules and policies on a log. It uses the log's cached signals as far as they reach, and
//! replays the remaining entries.

use super::replay::{Replay, ReplayedEntry, check_reached};
use super::signals::{Coverage, EntryNotes, NeededSignals, SignalStore, SignalWriter};
use anyhow::Result;
use events::ids::LogIndex;
use ops_present::moment::Moment;
use projector::Projector;
use projector::rule::{BackTest, BackTestReport, FleetWatch, RuleSet, TrialRules, TrialStart};
use std::sync::mpsc::sync_channel;

/// Entries are passed between threads in chunks, since a wake-up costs more than most entries.
const CHUNK_ENTRIES: usize = 64;
const CHUNKS_AHEAD: usize = 8;

/// A running back-test.
pub struct LogBackTest {
    test: BackTest,
    rules: Option<RuleSet>,
    until: Moment,
    known: Option<Coverage>,
}

/// Applies the other rules from this moment on.
#[must_use]
pub fn since(moment: Moment) -> TrialStart {
    match moment {
        Moment::Index(index) => TrialStart::Index(index),
        Moment::Time(time) => TrialStart::Time(time),
    }
}

impl LogBackTest {
    #[must_use]
    pub fn new(instead: TrialRules, until: Moment) -> LogBackTest {
        let rules = instead.rules.clone();
        LogBackTest { test: BackTest::new(instead), rules, until, known: None }
    }

    /// Starts from the cluster's actual state, so that earlier entries are not needed.
    #[must_use]
    pub fn after(state: &Projector, rules: TrialRules, until: Moment) -> LogBackTest {
        let known = Some(Coverage { index: state.applied(), stamp: state.stamp(), is_all: false });
        LogBackTest { test: BackTest::after(state, rules), rules: None, until, known }
    }

    /// Evaluates the stored signals. True if they cover the whole log.
    pub fn read(&mut self, store: &SignalStore, adopted_judge: bool) -> Result<bool> {
        let LogBackTest { test, rules, until, .. } = self;
        let counted = NeededSignals { tried: rules.as_ref(), adopted: adopted_judge };
        let reached = store.read(counted, |index, stamp, notes| {
            let is_within = until.covers(index, stamp);
            if is_within {
                test.take(index, stamp, notes);
            }
            is_within
        });
        self.known = reached;
        let Some(reached) = reached.filter(|reached| reached.is_all || self.is_reached(reached)) else {
            return Ok(false);
        };
        check_reached(reached.index, self.until)?;
        Ok(true)
    }

    fn is_reached(&self, reached: &Coverage) -> bool {
        match self.until {
            Moment::Index(until) => reached.index >= until,
            Moment::Time(until) => reached.stamp > until,
        }
    }

    /// The first entry that was not evaluated yet.
    #[must_use]
    pub fn next(&self) -> LogIndex {
        self.known.map_or(0, |known| known.index + 1)
    }

    /// Replays the remaining entries and stores their signals. Returns the reason if they could not be stored.
    pub fn fold(
        &mut self,
        replay: &mut Replay,
        store: Option<&SignalStore>,
        mut on_entry: impl FnMut(&Replay),
    ) -> Result<Option<String>> {
        let next = self.next();
        let mut writer = store.map(|store| SignalWriter::from(store, next));
        let LogBackTest { test, until, .. } = self;
        std::thread::scope(|scope| {
            // One core replays, and another stores and evaluates the notes.
            let (sender, chunks) = sync_channel::<Vec<EntryNotes>>(CHUNKS_AHEAD);
            let writer = &mut writer;
            scope.spawn(move || {
                for entry in chunks.into_iter().flatten() {
                    writer.iter_mut().for_each(|writer| writer.take(&entry));
                    if !entry.notes.is_empty() {
                        test.take(entry.index, entry.stamp, entry.notes);
                    }
                }
            });
            let (mut fleet, mut chunk) = (FleetWatch::default(), Vec::new());
            while let Some(ReplayedEntry { index, noted: mut notes, file, .. }) = replay.next_up_to(*until)? {
                on_entry(replay);
                if index < next {
                    continue;
                }
                fleet.add_to(&mut notes, replay.state());
                chunk.push(EntryNotes { index, stamp: replay.stamp(), file, notes });
                // Sending fails only after a panic of the other thread, which the scope passes on.
                if chunk.len() == CHUNK_ENTRIES && sender.send(std::mem::take(&mut chunk)).is_err() {
                    break;
                }
            }
            let _ = sender.send(chunk);
            anyhow::Ok(())
        })?;
        replay.check_reached(self.until)?;
        let (index, stamp) = (replay.state().applied(), replay.stamp());
        self.known = Some(Coverage { index, stamp, is_all: replay.ended() });
        Ok(writer.and_then(|writer| writer.end(replay.ended())))
    }

    /// The result.
    #[must_use]
    pub fn report(self) -> BackTestReport {
        let LogBackTest { test, until, known, .. } = self;
        let (index, stamp) = known.map_or((LogIndex::default(), Default::default()), |k| (k.index, k.stamp));
        match until {
            Moment::Time(until) if until < stamp => test.report(index, until),
            Moment::Index(until) if until < index => test.report(until, stamp),
            Moment::Index(_) | Moment::Time(_) => test.report(index, stamp),
        }
    }
}
