//! The fast path for routine heartbeats, which make up nearly all of the log. It looks devices up by slot, without
//! hashing, without the cold record, and mostly without allocation.
//!
//! ```text
//!   rows ─▶ prefetch devices in chunks ─▶ apply in order ─┬─▶ common case: record it ─▶ the usual outcome
//!           (cache misses overlap)                        └─▶ full validation ─▶ an individual outcome
//! ```

use crate::apply::clones::holder::Terminal;
use crate::apply::outcome::{HeartbeatOutcome, HeartbeatOutcomes, HeartbeatStatus};
use crate::apply::step::Step;
use crate::state::device_history::HistoryEvent;
use crate::state::handle::DeviceHandle;
use crate::state::row::{Row, marks};
use crate::state::window::SequenceStatus;
use events::batch::{ArchivedHeartbeatColumns, HeartbeatRow};
use events::ids::{Epoch, LogIndex, Sequence, Slot};
use events::vocabulary::heartbeat::condition;
use events::vocabulary::shared::Legitimacy;

/// How many rows are prefetched before the first one is changed: about as many as the cache misses that a core can
/// have in flight.
const PREFETCH_ROWS: usize = 32;

/// Marks that require full validation.
const UNUSUAL: u8 = marks::FORKED | marks::DIRECTED | marks::THROTTLED | marks::SILENT;

impl Step<'_> {
    /// Applies the rows of a batch in their order.
    pub(crate) fn routine_rows(
        &mut self,
        heartbeats: &ArchivedHeartbeatColumns,
        outcomes: &mut HeartbeatOutcomes,
    ) {
        // Rows cannot start a rollout. If rows end one, the next batch notices; until then, rows get full validation.
        let told_of_updates = !self.state.index.active_rollouts.is_empty();
        for part in heartbeats.parts(PREFETCH_ROWS) {
            self.prefetch(part.slots());
            for heard in part.rows() {
                if !told_of_updates && self.apply_next_heartbeat(&heard) {
                    outcomes.push_usual();
                } else {
                    let outcome = self.routine(&heard);
                    outcomes.push(outcome);
                }
            }
        }
    }

    /// Prefetches all rows at once. With a million devices, each row is a cache miss, and sequential misses would cost
    /// more than all other work.
    fn prefetch(&self, slots: impl Iterator<Item = Slot>) {
        let rows = &self.state.rows;
        let touch = |(row, is_own): (&Row, bool)| row.touch() ^ u8::from(is_own);
        let seen = slots.fold(0, |seen, slot| seen ^ rows.prefetch(slot).map_or(0, touch));
        std::hint::black_box(seen);
    }

    /// Applies the common case, a row that is the next heartbeat of its device's session. Returns false without a
    /// change if the row may be anything else.
    fn apply_next_heartbeat(&mut self, heard: &HeartbeatRow) -> bool {
        let Some(row) = self.state.rows.get_mut(heard.slot) else { return false };
        let usual = row.epoch.low_bits() == heard.epoch_low
            && row.epoch != Epoch::NONE
            && row.condition == heard.condition
            && row.legitimacy == Legitimacy::Legitimate
            && !row.has(UNUSUAL)
            && !(row.has(marks::LICENSED) && row.lease_due <= self.now);
        let acked = heard.acked();
        if !usual || !row.window.advance(heard.sequence, heard.digest, acked) {
            return false;
        }
        row.heartbeats += 1;
        row.last_heard = self.now;
        let (source, is_licensed) = (row.source, row.is_licensed());
        self.state.count_heartbeat(source, is_licensed);
        true
    }

    /// Validates one row again, because the state may have changed since a node admitted it.
    fn routine(&mut self, heard: &HeartbeatRow) -> HeartbeatOutcome {
        let Some(handle) = self.state.handle(heard.slot) else { return self.unknown_slot() };
        let row = self.state.row_mut(handle);
        if !is_routine(row, heard) {
            return self.answer(handle, HeartbeatStatus::Again);
        }
        let acked = heard.acked();
        let place = row.window.accept(heard.sequence, heard.digest, acked);
        if place != SequenceStatus::New {
            return self.answer(handle, status_of_row(place));
        }
        row.heartbeats += 1;
        let heard_before = std::mem::replace(&mut row.last_heard, self.now);
        let condition_before = std::mem::replace(&mut row.condition, heard.condition);
        let (source, lease_is_due) = (row.source, row.has(marks::LICENSED) && row.lease_due <= self.now);
        let (directed, was_silent) = (row.has(marks::DIRECTED), row.has(marks::SILENT));
        let (legitimacy, is_licensed) = (row.legitimacy, row.is_licensed());
        self.state.count_heartbeat(source, is_licensed);
        if was_silent {
            self.end_silence(handle, heard_before);
        }
        if condition_before != heard.condition {
            self.record_condition(handle, condition_before, heard.condition);
        }
        if directed {
            // While a directive is open, a heartbeat that reports it as executed arrives as an event. This row
            // therefore does not report it.
            self.count_unheeded(handle, seen_of_row(self.index, heard.seen_low));
        }
        if legitimacy != Legitimacy::Legitimate {
            self.count_asked(handle);
        }
        if condition_before != heard.condition {
            self.hear_update(handle, condition_before, heard.condition);
        } else {
            self.review_result(handle);
        }
        let mut outcome = self.answer(handle, HeartbeatStatus::Committed);
        self.offer_update(handle, &mut outcome);
        if lease_is_due {
            outcome.license = self.lease(Terminal::primary(handle)).map(Box::new);
        }
        outcome
    }

    /// The outcome for a row of a duplicate batch, derived from the sequence window.
    pub(crate) fn repeated_row(&self, heard: &HeartbeatRow) -> HeartbeatOutcome {
        let Some(handle) = self.state.handle(heard.slot) else { return self.unknown_slot() };
        let row = self.state.row(handle);
        if row.epoch == Epoch::NONE || row.epoch.low_bits() != heard.epoch_low {
            return self.answer(handle, HeartbeatStatus::EpochStale);
        }
        self.answer(handle, status_of_row(row.window.place(heard.sequence, heard.digest)))
    }

    /// Nodes admit only slots that the log assigned, so this answer is never used.
    fn unknown_slot(&self) -> HeartbeatOutcome {
        HeartbeatOutcome {
            status: HeartbeatStatus::EpochStale,
            ..HeartbeatOutcome::usual(self.state.heartbeat_millis)
        }
    }

    pub(crate) fn record_condition(&mut self, handle: DeviceHandle, before: u8, after: u8) {
        let restricted = after & condition::RESTRICTED != 0;
        if restricted != (before & condition::RESTRICTED != 0) {
            self.add_history(handle, HistoryEvent::BootCheck { restricted });
        }
    }
}

/// A row carries only the low bits of the epoch. A device never has two epochs that share them.
fn is_routine(row: &Row, heard: &HeartbeatRow) -> bool {
    row.epoch != Epoch::NONE
        && row.epoch.low_bits() == heard.epoch_low
        && heard.sequence != Sequence::NONE
        && !row.has(marks::FORKED)
}

/// Reconstructs `seen` from the low bits that a row contains: the highest index with these low bits, up to this entry's
/// index. If there is none, the row is invalid, and so is the result.
fn seen_of_row(index: LogIndex, seen_low: u32) -> LogIndex {
    index.wrapping_sub(u64::from((index as u32).wrapping_sub(seen_low)))
}

/// A row contains too little to prove a clone, so a contradiction must be proposed again as a complete event.
fn status_of_row(place: SequenceStatus) -> HeartbeatStatus {
    match place {
        SequenceStatus::New | SequenceStatus::Contradicted => HeartbeatStatus::Again,
        SequenceStatus::Repeated => HeartbeatStatus::Retried,
        SequenceStatus::Answered => HeartbeatStatus::Replayed,
        SequenceStatus::AnsweredLongAgo | SequenceStatus::TooOld => HeartbeatStatus::EpochStale,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::apply::working_state::WorkingState;
    use crate::history::frozen::tests::record;
    use crate::state::source::Source;
    use events::batch::{Batch, BatchId, access};
    use events::ids::Generation;
    use events::time::Timestamp;
    use proptest::prelude::*;

    const NOW: Timestamp = Timestamp::from_millis(50);

    /// Generates devices in every state that affects the validation of a row.
    fn state() -> impl Strategy<Value = WorkingState> {
        let row = (0u32..3, any::<bool>(), prop::sample::select(Legitimacy::ALL), 0u8..8, 0u64..100, 0u32..4);
        prop::collection::vec(row, 1..80).prop_map(|rows| {
            let mut state = WorkingState::default();
            (state.stamp, state.heartbeat_millis) = (NOW, 60_000);
            for name in ["shop-1", "shop-2", "shop-3"] {
                state.sources.push(Source::new(name.parse().unwrap(), Timestamp::ZERO));
            }
            for (epoch, condition, legitimacy, marks, lease_due, source) in rows {
                state.rows.push(Row {
                    epoch: Epoch(epoch),
                    condition: u8::from(condition),
                    legitimacy,
                    marks,
                    lease_due: Timestamp::from_millis(lease_due),
                    source,
                    ..Row::new(Generation(1))
                });
                let number = state.records.end().0;
                state.records.push(record(number));
            }
            state
        })
    }

    fn rows() -> impl Strategy<Value = Vec<HeartbeatRow>> {
        let row = (0u32..90, 0u16..3, 0u32..80, 0u32..3, any::<u32>(), 0u8..4, 0u8..2);
        prop::collection::vec(row, 0..300).prop_map(|rows| {
            let row = |(slot, epoch_low, sequence, digest, seen_low, unacked, condition)| HeartbeatRow {
                slot: Slot(slot),
                epoch_low,
                sequence: Sequence(sequence),
                digest,
                seen_low,
                unacked,
                condition,
            };
            rows.into_iter().map(row).collect()
        })
    }

    #[test]
    fn the_seen_index_of_a_row_is_the_last_with_its_low_bits_and_an_invalid_one_does_not_panic() {
        assert_eq!([seen_of_row(5, 5), seen_of_row(5, 3)], [5, 3]);
        let round = 1 << 32;
        assert_eq!([seen_of_row(round + 5, 3), seen_of_row(round + 5, 9)], [round + 3, 9]);
        assert!(seen_of_row(5, 9) > 5, "no entry has these bits");
    }

    proptest! {
        #[test]
        fn the_fast_path_gives_the_same_state_as_the_full_evaluation(before in state(), rows in rows()) {
            let (mut short, mut long) = (before.clone(), before);
            let mut batch = Batch::new(BatchId { node: 1, boot: 1, counter: 1 });
            rows.iter().for_each(|row| batch.heartbeats.push(*row));
            let bytes = batch.encode().unwrap();

            let mut outcomes = HeartbeatOutcomes::new(60_000);
            Step::begin(&mut short, 1, NOW).routine_rows(&access(&bytes).unwrap().heartbeats, &mut outcomes);
            let mut step = Step::begin(&mut long, 1, NOW);
            let expected: Vec<_> = rows.iter().map(|row| step.routine(row)).collect();

            prop_assert_eq!(short, long);
            prop_assert!(outcomes.iter().eq(&expected));
        }
    }
}
