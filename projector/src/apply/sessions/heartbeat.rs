//! Applies heartbeats that are logged as full events, because they contain more than a routine heartbeat.

use super::judgement::Judgement;
use super::legacy;
use crate::apply::clones::holder::Terminal;
use crate::apply::detect::rollback;
use crate::apply::outcome::{HeartbeatStatus, Outcome};
use crate::apply::step::Step;
use crate::rules::signal::{Detail, Signal, SignalKind};
use crate::state::device::UNHEEDED_MAX;
use crate::state::row::{HeardHeader, marks};
use crate::state::session::{Link, Origin};
use crate::state::window::SequenceStatus;
use crate::vocabulary::DirectiveView;
use events::ids::{LogIndex, Sequence, Slot};
use events::vocabulary::HeartbeatObserved;
use events::vocabulary::heartbeat::HeartbeatBody;
use events::vocabulary::operation::Settlement;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{DirectiveId, OperationKind};

impl Step<'_> {
    pub(crate) fn heartbeat_observed(&mut self, event: &HeartbeatObserved) -> Outcome {
        let Some(slot) = self.state.slot_of(&event.device) else {
            return Outcome::Refused(RejectionReason::NotAuthentic);
        };
        let outcome = self.with_sender(slot, event.epoch, |step, sender| step.judge_heartbeat(sender, event));
        self.watch_clone(slot);
        self.review_dispute(slot);
        outcome
    }

    fn judge_heartbeat(&mut self, terminal: Terminal, event: &HeartbeatObserved) -> Outcome {
        let slot = terminal.slot;
        match self.state.judge_regardless(slot, &heard(event)) {
            Judgement::Routine | Judgement::Irregular => self.commit(terminal, event),
            Judgement::CloneEvidence => self.evidence(terminal, event),
            Judgement::Retry => Outcome::Observed(self.answer(slot, HeartbeatStatus::Retried)),
            Judgement::Replay => Outcome::Observed(self.answer(slot, HeartbeatStatus::Replayed)),
            Judgement::AnsweredLongAgo
            | Judgement::Stale
            | Judgement::UnknownEpoch
            | Judgement::BehindSeen => Outcome::Observed(self.answer(slot, HeartbeatStatus::EpochStale)),
        }
    }

    /// The outcome for a heartbeat in a duplicate batch.
    pub(crate) fn repeated_heartbeat(&self, event: &HeartbeatObserved) -> Outcome {
        let Some(slot) = self.state.slot_of(&event.device) else {
            return Outcome::Refused(RejectionReason::NotAuthentic);
        };
        let status = match self.state.judge_regardless(slot, &heard(event)) {
            Judgement::Retry => HeartbeatStatus::Retried,
            Judgement::Replay => HeartbeatStatus::Replayed,
            Judgement::CloneEvidence => HeartbeatStatus::CloneEvidence,
            Judgement::Routine
            | Judgement::Irregular
            | Judgement::AnsweredLongAgo
            | Judgement::Stale
            | Judgement::UnknownEpoch
            | Judgement::BehindSeen => HeartbeatStatus::EpochStale,
        };
        let mut outcome = self.answer(slot, status);
        if let Some((row, _)) = self.state.speaker(slot, event.epoch) {
            outcome.legitimacy = row.legitimacy;
        }
        Outcome::Observed(outcome)
    }

    /// A new heartbeat in the current or a pending epoch; the first one in a pending epoch confirms it.
    fn commit(&mut self, terminal: Terminal, event: &HeartbeatObserved) -> Outcome {
        let slot = terminal.slot;
        let HeartbeatBody { firmware, condition, obeyed, number: _, uptime_seconds: _ } = event.body;
        if self.state.bound_key(slot).is_none() {
            self.hear(terminal, event.epoch, event.seen);
        }
        self.confirm(terminal, event.epoch);
        let source = self.source(&event.source);
        let Some(row) = self.state.rows.get_mut(slot) else {
            return Outcome::Refused(RejectionReason::NotAuthentic);
        };
        let highest = row.window.highest();
        if row.window.accept(event.sequence, event.digest, event.acked) != SequenceStatus::New {
            return Outcome::Observed(self.answer(slot, HeartbeatStatus::EpochStale));
        }
        let source_before = std::mem::replace(&mut row.source, source);
        let heard_before = std::mem::replace(&mut row.last_heard, self.now);
        let firmware_before = std::mem::replace(&mut row.firmware, firmware);
        let condition_before = std::mem::replace(&mut row.condition, condition);
        let lease_is_due = row.has(marks::LICENSED) && row.lease_due <= self.now;
        if (source_before, firmware_before) != (source, firmware) {
            self.device_changed(slot);
        }
        if self.is_new_body(slot, event, highest) {
            self.count_heartbeat(slot, source);
        }
        self.end_silence(slot, heard_before);
        self.note_source(slot, source_before, source, heard_before);
        rollback::runs(self, slot, firmware_before, firmware);
        self.record_condition(slot, condition_before, condition);
        self.settle_obeyed(slot, obeyed);
        self.count_unheeded(slot, event.seen);
        self.count_asked(slot);
        self.hear_update(slot, condition_before, condition);
        let mut outcome = self.answer(slot, HeartbeatStatus::Committed);
        self.offer_update(slot, &mut outcome);
        if lease_is_due {
            outcome.license = self.lease(terminal).map(Box::new);
        }
        Outcome::Observed(outcome)
    }

    /// Handles evidence that two terminals share one secret: the other branch of a fork is in use, or a sequence number
    /// was reused with different content. If the heartbeat is new, it is also committed.
    fn evidence(&mut self, terminal: Terminal, event: &HeartbeatObserved) -> Outcome {
        let slot = terminal.slot;
        if !self.hear(terminal, event.epoch, event.seen) {
            self.flag_clone(terminal, &[self.index]);
        }
        let row = self.state.rows.get(slot);
        if row.is_some_and(|row| {
            row.epoch == event.epoch && row.window.place(event.sequence, event.digest) == SequenceStatus::New
        }) {
            self.commit(terminal, event);
        }
        Outcome::Observed(self.answer(slot, HeartbeatStatus::CloneEvidence))
    }

    /// A body's number stays the same across epochs, so that a body that was sent again under a new epoch counts once
    /// (protocol.md rule 8). `highest` is the highest sequence of the epoch before this one.
    fn is_new_body(&mut self, slot: Slot, event: &HeartbeatObserved, highest: Sequence) -> bool {
        let (Some(row), Some(record)) =
            (self.state.stored.rows.get(slot), self.state.stored.records.get_mut(slot))
        else {
            return false;
        };
        let number = event.body.number;
        number == 0 || record.numbers.take_direct(row.boot_count, event.sequence, number, highest)
    }

    fn count_heartbeat(&mut self, slot: Slot, source: u32) {
        let Some(row) = self.state.rows.get_mut(slot) else { return };
        row.heartbeats += 1;
        let is_licensed = row.is_licensed();
        self.state.count_heartbeat(source, is_licensed);
    }

    /// Completes the directive that a device reports as executed. Directives with lower IDs become void, because the
    /// device accepts only higher ones from then on.
    fn settle_obeyed(&mut self, slot: Slot, obeyed: DirectiveId) {
        let Some(record) = self.state.records.get(slot) else { return };
        let up_to: Vec<_> = record.directives.iter().map(|d| d.view).filter(|it| it.id <= obeyed).collect();
        for DirectiveView { id, kind, .. } in up_to {
            let settlement = match kind {
                _ if id != obeyed => Settlement::Expired,
                OperationKind::Rekey if self.was_rekey_refused(slot, id) => Settlement::Refused,
                _ => Settlement::Obeyed,
            };
            self.settle(slot, id, settlement);
        }
    }

    /// An agent reports a re-key as executed once the cluster has answered it, also with a refusal.
    fn was_rekey_refused(&self, slot: Slot, order: DirectiveId) -> bool {
        if legacy::trusts_reported_rekeys(self.state) {
            return false;
        }
        let at = self.state.index.operations.get(&(order.index, order.ordinal));
        let found = at.and_then(|at| self.state.operations.get(*at)).zip(self.state.records.get(slot));
        found.is_some_and(|(command, record)| {
            let is_new_root =
                |link: &Link| matches!(link.origin, Origin::Activation(_)) && link.granted > order.index;
            record.incidents.rekeyed_at < command.ordered_at
                && !record.session.all().any(|it| is_new_root(it.link()))
        })
    }

    /// Counts heartbeats from a device that verified a verdict with a directive but did not execute it. After several,
    /// the directive counts as refused, so that later ones do not wait forever. `seen` comes from a heartbeat that
    /// reports only lower directives.
    pub(crate) fn count_unheeded(&mut self, slot: Slot, seen: LogIndex) {
        let Some(record) = self.state.records.get_mut(slot) else { return };
        let Some(directed) = record.directives.first_mut() else { return };
        if seen <= directed.named || seen >= self.index {
            return;
        }
        directed.unheeded += 1;
        let (DirectiveView { id, kind, .. }, unheeded) = (directed.view, directed.unheeded);
        if unheeded == UNHEEDED_MAX {
            let told = Detail::Operation(kind);
            if let Some(device) = self.state.device_at(slot) {
                self.signal(Signal::of_device(SignalKind::Disobeyed, device).with(told));
            }
            self.settle(slot, id, Settlement::Refused);
        }
    }
}

fn heard(event: &HeartbeatObserved) -> HeardHeader {
    HeardHeader {
        epoch: event.epoch,
        sequence: event.sequence,
        digest: event.digest,
        acked: event.acked,
        seen: event.seen,
    }
}
