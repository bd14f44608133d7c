//! Applies session resumes: advances the ratchet, detects forks, and decides what they prove (protocol.md rules 4 and
//! 5).

use super::legacy;
use crate::apply::clones::holder::Terminal;
use crate::apply::detect::rollback;
use crate::apply::outcome::{Grant, Outcome};
use crate::apply::step::Step;
use crate::rules::signal::{Signal, SignalKind};
use crate::state::device::HeldLease;
use crate::state::device_history::HistoryEvent;
use crate::state::handle::DeviceHandle;
use crate::state::row::marks;
use crate::state::session::{EpochState, Fork, Link, Origin};
use crate::state::window::Window;
use crate::vocabulary::SessionStart;
use events::ids::{DeviceId, Epoch, LogIndex};
use events::time::Timestamp;
use events::vocabulary::SessionResumed;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{Legitimacy, OperationKind};

/// The values that the new grant inherits from the resumed epoch.
struct Resumption {
    branch: Epoch,
    /// See [`Link::root`].
    root: LogIndex,
    confirms: bool,
    forks: bool,
    /// The agent's abilities, as far as they are known.
    abilities: u8,
}

impl Resumption {
    /// The first epoch of a new branch.
    fn apart(branch: Epoch, forks: bool, abilities: u8) -> Self {
        Resumption { branch, root: 0, confirms: false, forks, abilities }
    }
}

impl Step<'_> {
    /// First commit wins per (device, from epoch, client nonce).
    pub(crate) fn session_resumed(&mut self, ordinal: u16, event: SessionResumed) -> Outcome {
        let Some(handle) = self.state.handle_of(&event.device) else {
            return Outcome::Refused(RejectionReason::NotAuthentic);
        };
        if let Some(kept) = self.resumed_before(handle, &event) {
            return Outcome::Resumed(kept);
        }
        let seen = self.take_seen(&event.device, &event.boot).map(|seen| seen.abilities);
        let outcome = self.with_sender(handle, event.from_epoch, |step, sender| {
            step.resume_from(sender, ordinal, event, seen)
        });
        self.review_dispute(handle);
        outcome
    }

    fn resume_from(
        &mut self,
        terminal: Terminal,
        ordinal: u16,
        event: SessionResumed,
        seen: Option<u8>,
    ) -> Outcome {
        let handle = terminal.handle;
        if let Err(reason) = self.check_ticket(event.ticket_generation, event.ticket_applied) {
            return Outcome::Refused(reason);
        }
        let resumption = match self.judge_resume(handle, &event) {
            Ok(resumption) => resumption,
            Err(reason) => return Outcome::Refused(reason),
        };
        if self.lacks_hardware_key(handle, &event.boot, seen.unwrap_or(resumption.abilities)) {
            return Outcome::Refused(RejectionReason::Unavailable);
        }
        let expected = self.state.row(handle).next_epoch;
        if expected == Epoch::MAX {
            return Outcome::Refused(RejectionReason::EpochStale);
        }
        if event.epoch != expected {
            return Outcome::Raced { expected };
        }
        self.hear(terminal, event.from_epoch, event.ticket_applied);
        if resumption.confirms {
            self.confirm(terminal, event.from_epoch);
        }
        // The owner's flash may have lost a write. If this is a new copy instead, `hear` finds out.
        let is_owner = terminal.is_primary && self.state.is_owners_epoch(handle, event.from_epoch);
        if resumption.forks && self.state.is_disputed(handle) && !is_owner {
            let Some(at) = self.part(terminal, event.from_epoch) else {
                return Outcome::Refused(RejectionReason::EpochStale);
            };
            return self
                .with_holder(handle, at, |step, parted| step.resume_from(parted, ordinal, event, seen));
        }
        if resumption.forks {
            self.fork(terminal, event.from_epoch);
            let source = self.source(&event.source);
            self.signal_session(SignalKind::Fork, event.device, source, (event.firmware, event.boot_count));
        }
        let resumption = Resumption { abilities: seen.unwrap_or(resumption.abilities), ..resumption };
        if terminal.is_primary {
            self.rekey_after_firmware_change(handle, ordinal, &event, resumption.abilities);
        }
        self.locate_again(terminal, &event.boot);
        self.resume(terminal, event, &resumption)
    }

    /// The answer to a repeated resume; none if it is new.
    pub(crate) fn resumed_before(&self, handle: DeviceHandle, event: &SessionResumed) -> Option<Box<Grant>> {
        let (_, session) = self.state.speaker(handle, event.from_epoch);
        let link = session.resumed_before(event.from_epoch, &event.client_nonce)?;
        Some(self.state.grant(handle, link))
    }

    /// A resume from a superseded epoch is a fork if its ticket was issued after the successor was confirmed; with an
    /// older ticket it is late or replayed. Across generations it is neither, since a restore lost the epochs in
    /// between. A pending epoch has no successors, so that successors of a newly confirmed one always fit.
    fn judge_resume(
        &self,
        handle: DeviceHandle,
        event: &SessionResumed,
    ) -> Result<Resumption, RejectionReason> {
        let record = self.state.record(handle);
        let epoch_state = record.session.find(event.from_epoch).ok_or(RejectionReason::EpochStale)?;
        let Link { branch, root, abilities, .. } = *epoch_state.link();
        let awaits_owner = !legacy::lets_copy_resume_before_owner(self.state)
            && self.state.code_branch(handle).is_some_and(|coded| {
                event.from_epoch < coded && record.session.pending.iter().any(|link| link.branch == coded)
            });
        let keys = &self.state.additions.keys;
        match epoch_state {
            _ if keys.is_revoked(&record.session, epoch_state.link()) => Err(RejectionReason::EpochStale),
            // The owner has typed the code, and has not used the new epoch yet. A copy may hold the current one.
            EpochState::Current(_) if awaits_owner => Err(RejectionReason::EpochStale),
            EpochState::Pending(_) => {
                Ok(Resumption { branch, root, confirms: true, forks: false, abilities })
            }
            _ if !record.session.has_place(event.from_epoch, event.ticket_applied) => {
                Err(RejectionReason::EpochStale)
            }
            EpochState::Current(_) => {
                Ok(Resumption { branch, root, confirms: false, forks: false, abilities })
            }
            EpochState::Superseded(_) if self.state.is_ended_by_code(handle, event.from_epoch) => {
                Err(RejectionReason::EpochStale)
            }
            EpochState::Superseded(old) if old.generation != self.state.generation => {
                Ok(Resumption::apart(event.epoch, false, abilities))
            }
            EpochState::Superseded(old) if event.ticket_applied >= old.at => {
                let forks = !self.state.session_predates_binding(handle) && !keys.is_exposed(&old.link);
                Ok(Resumption::apart(event.epoch, forks, abilities))
            }
            EpochState::Superseded(_) => Err(RejectionReason::EpochStale),
        }
    }

    fn resume(&mut self, terminal: Terminal, event: SessionResumed, resumption: &Resumption) -> Outcome {
        let handle = terminal.handle;
        // A terminal that returns to a superseded epoch may have lost what it received in later epochs.
        let went_back = resumption.branch == event.epoch;
        let wanted = went_back || self.lease_is_wanted(handle);
        let lease = if wanted { self.lease(terminal).map_or(0, |lease| lease.lease) } else { 0 };
        let source = self.source(&event.source);
        self.signal_session(SignalKind::Resumed, event.device, source, (event.firmware, event.boot_count));
        let history_event = HistoryEvent::Resumed { from: event.from_epoch, epoch: event.epoch };
        let link = Link {
            pins: self.pins_after_resume(handle, &event),
            epoch: event.epoch,
            parent: event.from_epoch,
            branch: resumption.branch,
            root: resumption.root,
            ticket: event.ticket_applied,
            origin: Origin::Resume(event.client_nonce),
            server_nonce: event.server_nonce,
            resumption: event.resumption.into(),
            suite: event.suite,
            generation: self.state.generation,
            granted: self.index,
            granted_at: self.now,
            boot: event.boot,
            boot_count: event.boot_count,
            firmware: event.firmware,
            source,
            lease,
            abilities: resumption.abilities,
        };
        self.keep_grant(terminal, link, history_event, Outcome::Resumed)
    }

    /// Signals that a session began or forked; `runs` is firmware and boot count.
    pub(crate) fn signal_session(
        &mut self,
        kind: SignalKind,
        device: DeviceId,
        source: u32,
        runs: (u32, u32),
    ) {
        if self.state.listens_to(kind) {
            let source = self.state.sources.get(source).map(|source| source.name.clone());
            let (firmware, boot_count) = (Some(runs.0), Some(runs.1));
            self.signal(Signal { source, firmware, boot_count, ..Signal::of_device(kind, device) });
        }
    }

    /// Keeps a granted epoch as pending and answers with it.
    pub(crate) fn keep_grant(
        &mut self,
        terminal: Terminal,
        link: Link,
        history_event: HistoryEvent,
        outcome: fn(Box<Grant>) -> Outcome,
    ) -> Outcome {
        let handle = terminal.handle;
        let answer = self.state.grant(handle, &link);
        if link.lease > 0 && !legacy::keeps_recall_after_grant(self.state) {
            // This token replaces a recalled one, and the recall would delete it instead.
            self.withdraw(handle, |kind| kind == OperationKind::SuspendLicense);
        }
        self.note_hardware_key(terminal, &link);
        let (row, record) = self.state.device_mut(handle);
        row.next_epoch = link.epoch + 1;
        record.session.grant(link);
        let start = match history_event {
            HistoryEvent::Activated { .. } => SessionStart::Activation,
            HistoryEvent::Rekeyed { .. } => SessionStart::Rekey,
            _ => SessionStart::Resume,
        };
        self.state.charts.count_session(start);
        self.add_history(handle, history_event);
        outcome(answer)
    }

    /// The first message in a pending epoch makes it the current one.
    pub(crate) fn confirm(&mut self, terminal: Terminal, epoch: Epoch) {
        let handle = terminal.handle;
        let generation = self.state.generation;
        let was_exposed = self.state.is_epoch_exposed(handle, self.state.row(handle).epoch);
        // A running terminal sends a heartbeat within this time, even with jitter.
        let short_millis = legacy::short_epoch_millis(self.state)
            .unwrap_or_else(|| u64::from(self.state.interval_of(handle)) * 5 / 4);
        let (row, record) = self.state.device_mut(handle);
        let before = record.session.current.as_ref().map(|link| (link.boot, link.boot_count));
        let others = record.session.other_starts(epoch);
        let is_other_terminal = record.session.current.is_some()
            && record.session.pending.iter().any(|link| link.epoch == epoch && link.parent != row.epoch);
        let answered_challenges = record.session.answers_challenges();
        if !record.confirm(epoch, row.window, self.index, generation, short_millis) {
            return;
        }
        let Some(link) = &record.session.current else { return };
        if let Some((_, boot_count)) = before {
            record.numbers.end_epoch(boot_count, row.window.highest());
        }
        let is_same_boot = before.map(|(boot, _)| boot) == Some(link.boot);
        if !is_same_boot {
            record.numbers.begin_boot(link.boot_count);
        }
        if link.lease > 0 {
            record.held = HeldLease { license: record.license, lease: link.lease, given: link.granted_at };
        }
        row.window = Window::default();
        row.epoch = epoch;
        row.generation = generation;
        let (source, firmware, lease, heard) = (link.source, link.firmware, link.lease, row.last_heard);
        let source_before = std::mem::replace(&mut row.source, source);
        row.boot_count = link.boot_count;
        let firmware_before = std::mem::replace(&mut row.firmware, firmware);
        if record.session.answers_challenges() != answered_challenges {
            self.proof_changed(terminal);
        }
        if (source_before, firmware_before) != (source, firmware) {
            self.device_changed(handle);
        }
        self.add_history(handle, HistoryEvent::Confirmed { epoch });
        if is_other_terminal && self.state.is_disputed(handle) {
            self.reset_evidence(handle, self.state.course(handle).began);
        }
        if terminal.is_primary && self.state.needs_locations(handle) {
            self.device_changed(handle);
        }
        if terminal.is_primary && !is_same_boot {
            self.delay_floor_after_restart(handle);
        }
        if firmware > firmware_before && heard != Timestamp::ZERO {
            self.count_unannounced_update(handle, firmware_before);
        }
        self.lease_arrived(terminal, lease);
        self.keep_other_starts(terminal, others);
        if is_same_boot {
            self.forget_copied_epochs(terminal);
        } else {
            self.note_start(handle);
        }
        // A thief may have made up the previous values.
        if !was_exposed {
            self.note_source(handle, source_before, source, heard);
            rollback::runs(self, handle, firmware_before, firmware);
        }
    }

    /// Pending epochs that were granted to other agent boots may belong to other terminals. If the identity is
    /// disputed, those terminals are tracked. Otherwise their next resume is a fork. So it is if they continue the
    /// identified owner's session, because the owner and a new copy of it have then resumed at the same time.
    fn keep_other_starts(&mut self, terminal: Terminal, others: Vec<Link>) {
        let handle = terminal.handle;
        let may_be_owner = |link: &Link| {
            terminal.is_primary
                && !legacy::tracks_every_start_as_rival(self.state)
                && self.state.is_owners_epoch(handle, link.parent)
        };
        if self.state.is_disputed(handle) && !others.iter().all(may_be_owner) {
            return self.part_pending(terminal, others);
        }
        let (has_policies, generation) = (self.state.has_policies(), self.state.generation);
        let record = self.state.record_mut(handle);
        record.session.forget_unconfirmed(self.now);
        if has_policies {
            record.session.keep_unconfirmed(others, self.index, generation);
        }
    }

    /// A single fork only makes the device suspect, since flash that loses writes can cause it. If a re-key and a
    /// resume take the session from each other a second time, it is a clone.
    fn fork(&mut self, terminal: Terminal, from: Epoch) {
        let handle = terminal.handle;
        let record = self.state.record(handle);
        let Some(current) = &record.session.current else { return };
        let Some(EpochState::Superseded(resumed)) = record.session.find(from) else { return };
        let fork = Fork {
            index: self.index,
            stamp: self.now,
            generation: self.state.generation,
            from: resumed.left_at(),
            other: current.branch,
            root: current.root,
            healed: false,
        };
        let epoch = current.epoch;
        let first = record.session.alternates(&resumed.link, &fork);
        let until = self.now.plus_millis(self.state.settings.suspicion_ms);
        self.count_fork(handle);
        let (row, record) = self.state.device_mut(handle);
        record.session.remember_fork(from, fork);
        row.set(marks::FORKED, true);
        self.suspect_until(handle, until);
        self.restart_new_homes(handle);
        self.add_history(handle, HistoryEvent::Forked { from, current: epoch });
        match first {
            Some(first) => self.flag_clone(terminal, &[first.root, first.index, fork.root, fork.index]),
            None => self.suspect(terminal),
        }
    }

    /// Counts the forks since the device was marked as forked. It runs before the mark is set.
    fn count_fork(&mut self, handle: DeviceHandle) {
        if legacy::counts_no_forks(self.state) {
            return;
        }
        let (row, record) = self.state.device_mut(handle);
        let before = if row.has(marks::FORKED) { record.incidents.forks } else { 0 };
        record.incidents.forks = before.saturating_add(1);
    }

    /// Makes a legitimate device suspect. Restricted or revoked devices stay as they are.
    pub(crate) fn suspect(&mut self, terminal: Terminal) {
        match self.state.legitimacy_at(terminal.handle) {
            Legitimacy::Provisioned | Legitimacy::Legitimate => {
                self.set_legitimacy_of(terminal, Legitimacy::Suspect);
            }
            Legitimacy::Suspect | Legitimacy::Restricted | Legitimacy::Revoked | Legitimacy::Retired => {}
        }
    }

    /// Handles a message under `epoch` whose sender knows the log up to `fresh`. If it comes from the other branch of a
    /// fork, and was sent after the fork, two terminals share one secret. Returns true in that case.
    pub(crate) fn hear(&mut self, terminal: Terminal, epoch: Epoch, fresh: LogIndex) -> bool {
        let handle = terminal.handle;
        let record = self.state.record(handle);
        let Some(epoch_state) = record.session.find(epoch) else { return false };
        if self.state.additions.keys.is_exposed(epoch_state.link()) {
            return false;
        }
        let fresh = if fresh < self.index { fresh } else { 0 };
        let Some(fork) = record.session.clone_proof(epoch_state.link(), fresh, self.state.generation) else {
            return false;
        };
        if terminal.is_primary && self.state.is_owners_epoch(handle, epoch) {
            self.close_outdated_decision(handle);
        }
        self.flag_clone(terminal, &[fork.index, self.index]);
        true
    }
}
