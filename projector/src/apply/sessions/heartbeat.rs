//! Applies heartbeats that are logged as full events, because they contain more than a routine heartbeat.

use super::judgement::Judgement;
use super::legacy;
use crate::apply::clones::holder::Terminal;
use crate::apply::detect::rollback;
use crate::apply::outcome::{HeartbeatStatus, Outcome};
use crate::apply::step::Step;
use crate::rules::signal::{Detail, Signal, SignalKind};
use crate::state::device::UNHEEDED_MAX;
use crate::state::handle::DeviceHandle;
use crate::state::row::{HeardHeader, marks};
use crate::state::session::{Link, Origin};
use crate::state::window::SequenceStatus;
use crate::vocabulary::DirectiveView;
use events::ids::{LogIndex, Sequence};
use events::vocabulary::HeartbeatObserved;
use events::vocabulary::heartbeat::HeartbeatBody;
use events::vocabulary::operation::Settlement;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{DirectiveId, OperationKind};

impl Step<'_> {
    pub(crate) fn heartbeat_observed(&mut self, event: &HeartbeatObserved) -> Outcome {
        let Some(handle) = self.state.handle_of(&event.device) else {
            return Outcome::Refused(RejectionReason::NotAuthentic);
        };
        let outcome =
            self.with_sender(handle, event.epoch, |step, sender| step.judge_heartbeat(sender, event));
        self.watch_clone(handle);
        self.review_dispute(handle);
        outcome
    }

    fn judge_heartbeat(&mut self, terminal: Terminal, event: &HeartbeatObserved) -> Outcome {
        let handle = terminal.handle;
        match self.state.judge_regardless(handle, &heard(event)) {
            Judgement::Routine | Judgement::Irregular => self.commit(terminal, event),
            Judgement::CloneEvidence => self.evidence(terminal, event),
            Judgement::Retry => Outcome::Observed(self.answer(handle, HeartbeatStatus::Retried)),
            Judgement::Replay => Outcome::Observed(self.answer(handle, HeartbeatStatus::Replayed)),
            Judgement::AnsweredLongAgo
            | Judgement::Stale
            | Judgement::UnknownEpoch
            | Judgement::BehindSeen => Outcome::Observed(self.answer(handle, HeartbeatStatus::EpochStale)),
        }
    }

    /// The outcome for a heartbeat in a duplicate batch.
    pub(crate) fn repeated_heartbeat(&self, event: &HeartbeatObserved) -> Outcome {
        let Some(handle) = self.state.handle_of(&event.device) else {
            return Outcome::Refused(RejectionReason::NotAuthentic);
        };
        let status = match self.state.judge_regardless(handle, &heard(event)) {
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
        let mut outcome = self.answer(handle, status);
        let (row, _) = self.state.speaker(handle, event.epoch);
        outcome.legitimacy = row.legitimacy;

        Outcome::Observed(outcome)
    }

    /// A new heartbeat in the current or a pending epoch; the first one in a pending epoch confirms it.
    fn commit(&mut self, terminal: Terminal, event: &HeartbeatObserved) -> Outcome {
        let handle = terminal.handle;
        let HeartbeatBody { firmware, condition, obeyed, number: _, uptime_seconds: _ } = event.body;
        if self.state.bound_key(handle).is_none() {
            self.hear(terminal, event.epoch, event.seen);
        }
        self.confirm(terminal, event.epoch);
        let source = self.source(&event.source);
        let row = self.state.row_mut(handle);
        let highest = row.window.highest();
        if row.window.accept(event.sequence, event.digest, event.acked) != SequenceStatus::New {
            return Outcome::Observed(self.answer(handle, HeartbeatStatus::EpochStale));
        }
        let source_before = std::mem::replace(&mut row.source, source);
        let heard_before = std::mem::replace(&mut row.last_heard, self.now);
        let firmware_before = std::mem::replace(&mut row.firmware, firmware);
        let condition_before = std::mem::replace(&mut row.condition, condition);
        let lease_is_due = row.has(marks::LICENSED) && row.lease_due <= self.now;
        if (source_before, firmware_before) != (source, firmware) {
            self.device_changed(handle);
        }
        if self.is_new_body(handle, event, highest) {
            self.count_heartbeat(handle, source);
        }
        self.end_silence(handle, heard_before);
        self.note_source(handle, source_before, source, heard_before);
        rollback::runs(self, handle, firmware_before, firmware);
        self.record_condition(handle, condition_before, condition);
        self.settle_obeyed(handle, obeyed);
        self.count_unheeded(handle, event.seen);
        self.count_asked(handle);
        self.hear_update(handle, condition_before, condition);
        let mut outcome = self.answer(handle, HeartbeatStatus::Committed);
        self.offer_update(handle, &mut outcome);
        if lease_is_due {
            outcome.license = self.lease(terminal).map(Box::new);
        }
        Outcome::Observed(outcome)
    }

    /// Handles evidence that two terminals share one secret: the other branch of a fork is in use, or a sequence number
    /// was reused with different content. If the heartbeat is new, it is also committed.
    fn evidence(&mut self, terminal: Terminal, event: &HeartbeatObserved) -> Outcome {
        let handle = terminal.handle;
        if !self.hear(terminal, event.epoch, event.seen) {
            self.flag_clone(terminal, &[self.index]);
        }
        let row = self.state.row(handle);
        if row.epoch == event.epoch && row.window.place(event.sequence, event.digest) == SequenceStatus::New {
            self.commit(terminal, event);
        }
        Outcome::Observed(self.answer(handle, HeartbeatStatus::CloneEvidence))
    }

    /// A body's number stays the same across epochs, so that a body that was sent again under a new epoch counts once
    /// (protocol.md rule 8). `highest` is the highest sequence of the epoch before this one.
    fn is_new_body(&mut self, handle: DeviceHandle, event: &HeartbeatObserved, highest: Sequence) -> bool {
        let row = &self.state.stored.rows[handle];
        let record = &mut self.state.stored.records[handle];
        let number = event.body.number;
        number == 0 || record.numbers.take_direct(row.boot_count, event.sequence, number, highest)
    }

    fn count_heartbeat(&mut self, handle: DeviceHandle, source: u32) {
        let row = self.state.row_mut(handle);
        row.heartbeats += 1;
        let is_licensed = row.is_licensed();
        self.state.count_heartbeat(source, is_licensed);
    }

    /// Completes the directive that a device reports as executed. Directives with lower IDs become void, because the
    /// device accepts only higher ones from then on.
    fn settle_obeyed(&mut self, handle: DeviceHandle, obeyed: DirectiveId) {
        let record = self.state.record(handle);
        let up_to: Vec<_> = record.directives.iter().map(|d| d.view).filter(|it| it.id <= obeyed).collect();
        for DirectiveView { id, kind, .. } in up_to {
            let settlement = match kind {
                _ if id != obeyed => Settlement::Expired,
                OperationKind::Rekey if self.was_rekey_refused(handle, id) => Settlement::Refused,
                _ => Settlement::Obeyed,
            };
            self.settle(handle, id, settlement);
        }
    }

    /// An agent reports a re-key as executed once the cluster has answered it, also with a refusal.
    fn was_rekey_refused(&self, handle: DeviceHandle, order: DirectiveId) -> bool {
        if legacy::trusts_reported_rekeys(self.state) {
            return false;
        }
        let at = self.state.index.operations.get(&(order.index, order.ordinal));
        let record = self.state.record(handle);
        at.and_then(|at| self.state.operations.get(*at)).is_some_and(|command| {
            let is_new_root =
                |link: &Link| matches!(link.origin, Origin::Activation(_)) && link.granted > order.index;
            record.incidents.rekeyed_at < command.ordered_at
                && !record.session.all().any(|it| is_new_root(it.link()))
        })
    }

    /// Counts heartbeats from a device that verified a verdict with a directive but did not execute it. After several,
    /// the directive counts as refused, so that later ones do not wait forever. `seen` comes from a heartbeat that
    /// reports only lower directives.
    pub(crate) fn count_unheeded(&mut self, handle: DeviceHandle, seen: LogIndex) {
        let record = self.state.record_mut(handle);
        let Some(directed) = record.directives.first_mut() else { return };
        if seen <= directed.named || seen >= self.index {
            return;
        }
        directed.unheeded += 1;
        let (DirectiveView { id, kind, .. }, unheeded) = (directed.view, directed.unheeded);
        if unheeded == UNHEEDED_MAX {
            let told = Detail::Operation(kind);
            self.signal(Signal::of_device(SignalKind::Disobeyed, self.state.device_at(handle)).with(told));
            self.settle(handle, id, Settlement::Refused);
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
