//! Tracks several terminals that use one identity. While a `clone` flag is open, each has its own session and
//! legitimacy, so that none takes the session from another, and each can be challenged.
//!
//! ```text
//!   one session ─ forked, flag `clone` open ─▶ one terminal in the device's row, the others in `holders`
//!                                                 │ the flag is closed
//!            the losers are removed ◀──── settled ┴ not settled ──▶ one session again, until the next fork
//! ```
//!
//! This applies only after policies were adopted. Before that, two terminals take one session from each other.

use super::decision::is_bound;
use super::legacy;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::handle::DeviceHandle;
use crate::state::holder::{Course, Evidence, HOLDERS_KEPT, Holder, Location, OwnershipDispute, Proof};
use crate::state::index::Index;
use crate::state::row::{Row, marks};
use crate::state::session::{Link, OTHER_BRANCHES_KEPT, SUPERSEDED_KEPT, Session, SupersededEpoch};
use crate::state::window::Window;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{BootId, Epoch};
use events::limits::PENDING_SUCCESSORS_MAX;
use events::time::Timestamp;
use events::vocabulary::shared::{Factors, Legitimacy};

/// The most superseded epochs that a session keeps, including those of other terminals.
pub(super) const SUPERSEDED_MAX: usize = SUPERSEDED_KEPT + OTHER_BRANCHES_KEPT;

/// Where the state stores a terminal that uses a device's identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HolderPosition {
    /// In the device's row.
    Primary,
    /// At this index of the holders.
    Secondary(usize),
    /// The terminal is not tracked yet.
    Unknown,
}

/// The terminal that a handler acts on. While the handler runs, its data is in the device's row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Terminal {
    pub handle: DeviceHandle,
    /// Whether it represents the device. The acts of a secondary terminal say nothing about the device.
    pub is_primary: bool,
}

impl Terminal {
    pub(crate) fn primary(handle: DeviceHandle) -> Self {
        Terminal { handle, is_primary: true }
    }
}

impl WorkingState {
    /// Finds the terminal that requests a re-key. Only the terminal knows its agent's random boot ID, so that ID
    /// identifies the terminal that was granted an epoch with it.
    pub(crate) fn place_of(&self, handle: DeviceHandle, boot: &BootId) -> HolderPosition {
        let record = self.record(handle);
        let secondary =
            || record.incidents.dispute.holders.iter().position(|holder| holder.session.is_of(boot));
        if record.session.current.is_none() || record.session.is_of(boot) {
            return HolderPosition::Primary;
        }
        match secondary() {
            Some(at) => HolderPosition::Secondary(at),
            None if self.is_disputed(handle) => HolderPosition::Unknown,
            None => HolderPosition::Primary,
        }
    }

    /// Swaps the terminal at this index with the one in the device's row. A second call swaps them back.
    fn exchange(&mut self, handle: DeviceHandle, at: usize) {
        let (row, record) = self.stored.device_mut(handle);
        let before = row.legitimacy;
        record.exchange(row, at);
        Index::recount(&mut self.index.legitimacy, Some(before), row.legitimacy);
    }
}

impl Step<'_> {
    /// Runs `act` for the terminal that was granted this epoch.
    pub(crate) fn with_sender<T>(
        &mut self,
        handle: DeviceHandle,
        epoch: Epoch,
        act: impl FnOnce(&mut Self, Terminal) -> T,
    ) -> T {
        match self.state.holder_of(handle, epoch) {
            Some(at) => self.with_holder(handle, at, act),
            None => act(self, Terminal::primary(handle)),
        }
    }

    pub(crate) fn with_terminal(
        &mut self,
        handle: DeviceHandle,
        position: HolderPosition,
        act: impl FnOnce(&mut Self, Terminal),
    ) {
        match position {
            HolderPosition::Primary => act(self, Terminal::primary(handle)),
            HolderPosition::Secondary(at) => self.with_holder(handle, at, act),
            HolderPosition::Unknown => {}
        }
    }

    pub(crate) fn with_holder<T>(
        &mut self,
        handle: DeviceHandle,
        at: usize,
        act: impl FnOnce(&mut Self, Terminal) -> T,
    ) -> T {
        self.state.exchange(handle, at);
        let result = act(self, Terminal { handle, is_primary: false });
        self.state.exchange(handle, at);
        result
    }

    /// Runs `act` for every secondary terminal.
    pub(crate) fn for_others(&mut self, handle: DeviceHandle, mut act: impl FnMut(&mut Self, Terminal)) {
        let others = self.state.record(handle).incidents.dispute.holders.len();
        (0..others).for_each(|at| self.with_holder(handle, at, &mut act));
    }

    /// Gives a terminal its own session when it resumes from an epoch that another terminal continued. Returns `None`
    /// if there is no room.
    pub(crate) fn part(&mut self, terminal: Terminal, from: Epoch) -> Option<usize> {
        let handle = terminal.handle;
        let record = self.state.record_mut(handle);
        let at = record.session.superseded.iter().position(|old| old.link.epoch == from)?;
        let SupersededEpoch { link, window, generation, .. } = record.session.superseded.remove(at);
        record.session.evicted.retain(|evicted| evicted.parent != from);
        let is_his = |link: &Link| link.parent == from;
        let asked: Vec<Link> = record.session.pending.iter().filter(|link| is_his(link)).cloned().collect();
        record.session.pending.retain(|link| !is_his(link));
        if terminal.is_primary {
            self.forget_owners_moves(handle, link.granted_at);
        }
        let row = Row {
            epoch: link.epoch,
            window,
            generation,
            source: link.source,
            firmware: link.firmware,
            boot_count: link.boot_count,
            last_heard: link.granted_at,
            ..self.state.row(handle).clone()
        };
        let session = Session { current: Some(link), pending: asked.into(), ..Session::default() };
        // The clone flag is already open, so the recorded forks are no longer needed.
        self.forget_forks(handle);
        let at = self.add_holder(terminal, row, session);
        // Either branch may be the terminal that was located. A refused terminal gains nothing by forking.
        let record = self.state.record(handle);
        if record.incidents.bound_by.is_none() {
            let since = record.session.current.as_ref().map_or(self.now, |link| link.granted_at);
            self.reset_evidence(handle, since.max(record.incidents.dispute.evidence.since));
        }
        at
    }

    /// While several terminals are known, pending epochs of different agent starts belong to different terminals.
    pub(crate) fn part_pending(&mut self, terminal: Terminal, links: Vec<Link>) {
        for link in links {
            let row = self.state.row(terminal.handle);
            let row = Row {
                epoch: Epoch::NONE,
                window: Window::default(),
                last_heard: link.granted_at,
                ..row.clone()
            };
            let session = Session { pending: vec![link].into(), ..Session::default() };
            self.add_holder(terminal, row, session);
        }
    }

    /// Reserves an entry for a terminal that requests its first session.
    pub(crate) fn add_unknown(&mut self, handle: DeviceHandle) -> Option<usize> {
        let row = self.state.row(handle);
        let row = Row { epoch: Epoch::NONE, window: Window::default(), last_heard: self.now, ..row.clone() };
        self.add_holder(Terminal::primary(handle), row, Session::default())
    }

    /// Tracks another terminal. If the list is full, drops the terminal that has been silent longest. `origin` is the one
    /// that it was found at.
    fn add_holder(&mut self, origin: Terminal, row: Row, session: Session) -> Option<usize> {
        let incidents = &self.state.record(origin.handle).incidents;
        let (bound, throttled) = (incidents.bound_by, incidents.throttle.is_some());
        // A terminal that returns to an epoch from before the refused one was located is independent of it.
        let is_of_refused =
            !origin.is_primary && bound.is_some() && row.last_heard >= incidents.dispute.evidence.since;
        let may_play = !is_of_refused && self.state.admits_unlocated(origin.handle, bound);
        let evidence = self.initial_evidence(&incidents.dispute, &row, &session, is_of_refused);
        let inherited = bound.filter(|_| is_of_refused && !legacy::inherits_no_restriction(self.state));
        let record = self.state.record_mut(origin.handle);
        let dispute = &mut *record.incidents.dispute;
        let lost = dispute.holders.iter().find(|holder| is_bound(holder));
        let (legitimacy, bound_by) = match (dispute.decision(), lost) {
            _ if may_play => (Legitimacy::Suspect, None),
            _ if inherited.is_some() => (row.legitimacy, inherited),
            (Some(_), Some(lost)) => (lost.row.legitimacy, lost.bound_by),
            (Some(_), None) => (Legitimacy::Suspect, None),
            (None, _) if matches!(row.legitimacy, Legitimacy::Restricted | Legitimacy::Revoked) => {
                (row.legitimacy, bound)
            }
            (None, _) => (Legitimacy::Suspect, None),
        };
        let asked = dispute.demand().map_or(Factors::NONE, |demand| demand.factors);
        let asked = if may_play && dispute.decision().is_some() { Factors::NONE } else { asked };
        let asked = if legitimacy == Legitimacy::Restricted { asked.and(Factors::CODE) } else { asked };
        let mut row = Row { legitimacy, ..row };
        row.set(marks::FORKED | marks::DIRECTED | marks::SILENT, false);
        row.set(marks::THROTTLED, throttled);
        let holder = Holder {
            row,
            session,
            numbers: record.numbers.clone(),
            held: Default::default(),
            directives: Default::default(),
            bound_by,
            proof: Proof::asks(asked),
            evidence,
        };
        let holders = &mut dispute.holders;
        if holders.len() < HOLDERS_KEPT {
            holders.push(holder);
            return Some(holders.len() - 1);
        }
        if !origin.is_primary {
            return None;
        }
        // Terminals that are known to be elsewhere go first, so that copies cannot push their original out.
        let rank = |holder: &Holder| match holder.evidence.location() {
            Location::Away if holder.evidence.code_entered_at == Timestamp::ZERO => 0,
            Location::Away | Location::Unknown => 1,
            Location::Home => 2,
        };
        let silent = (0..holders.len()).min_by_key(|&at| (rank(&holders[at]), holders[at].row.last_heard))?;
        holders[silent] = holder;
        Some(silent)
    }

    /// What is known about a terminal that was just found. If it continues a refused terminal, it gets that one's location.
    fn initial_evidence(
        &self,
        dispute: &OwnershipDispute,
        row: &Row,
        session: &Session,
        is_of_refused: bool,
    ) -> Evidence {
        if legacy::keeps_no_evidence(self.state) {
            return Evidence::NONE;
        }
        let evidence = match is_of_refused {
            true => Evidence { code_entered_at: Timestamp::ZERO, ..dispute.evidence },
            false => Evidence::since(row.last_heard.max(dispute.course.began)),
        };
        // The tokens of the epoch that it returns to are not its own.
        match session.current.is_some() && evidence != Evidence::NONE {
            true => Evidence { since: self.now, ..evidence },
            false => evidence,
        }
    }

    pub(crate) fn remove_holder(&mut self, handle: DeviceHandle, at: usize) {
        self.state.record_mut(handle).incidents.dispute.holders.remove(at);
    }

    /// Permanently moves this terminal into the device's row.
    pub(crate) fn give_place_to(&mut self, handle: DeviceHandle, at: usize) {
        self.device_changed(handle);
        self.state.exchange(handle, at);
        let (row, record) = self.state.device_mut(handle);
        record.keep_directives(row, at);
    }

    /// Ends the dispute when its flag is closed. Terminals that lost are removed; all others share one session again.
    pub(crate) fn end_dispute(&mut self, handle: DeviceHandle) {
        if let Some(trial) = &mut self.state.trial {
            trial.settled.remove(&handle.slot());
        }
        let record = self.state.record(handle);
        let dispute = &record.incidents.dispute;
        if dispute.holders.is_empty()
            && dispute.demand().is_none()
            && dispute.proof == Proof::NONE
            && dispute.course == Course::NONE
        {
            return;
        }
        self.challenge_changed(handle);
        let is_confirmed = self.state.confirmed_owner(handle).is_some();
        let coded = self.state.code_branch(handle);
        let record = self.state.record_mut(handle);
        let dispute = &mut *record.incidents.dispute;
        let settled = dispute.decision().is_some();
        let others = dispute.close();
        let is_decided_by_code = record.session.has_branch(coded) && !legacy::keeps_rival_epochs(self.state);
        let has_lost = |holder: &Holder| {
            (settled && (is_confirmed || is_bound(holder)))
                || (is_decided_by_code && !holder.session.has_branch(coded))
        };
        for holder in others.iter().filter(|holder| !has_lost(holder)) {
            self.merge_session(handle, holder);
        }
        let record = self.state.record(handle);
        let subject = FlagSubject::Device(record.factory.device);
        if record.incidents.bound_by.is_none() {
            // Any restriction applied to another terminal, which has now been removed or shares the session, so its
            // cases end.
            self.state.bound_for(&subject).into_iter().for_each(|flag| self.end_case(flag));
        }
    }

    /// Adds another terminal's epochs to the device's session, as far as there is room.
    fn merge_session(&mut self, handle: DeviceHandle, holder: &Holder) {
        let generation = self.state.generation;
        let current = holder.session.current.clone().filter(|_| self.make_room_for_epoch(handle));
        let record = self.state.record_mut(handle);
        if let Some(link) = current {
            let window = holder.row.window;
            record.session.superseded.push(SupersededEpoch {
                link,
                window,
                at: self.index,
                generation,
                confirmed: true,
            });
        }
        // Epochs that were granted just now may be used with the next message.
        let pending = &mut record.session.pending;
        let room = PENDING_SUCCESSORS_MAX.saturating_sub(pending.len());
        holder.session.pending.iter().rev().take(room).for_each(|link| pending.push(link.clone()));
    }

    /// Returns whether one more epoch of another terminal can be kept. An unused epoch is evicted first. Failing that, the
    /// oldest is evicted, because a running terminal has priority.
    fn make_room_for_epoch(&mut self, handle: DeviceHandle) -> bool {
        if let Some(has_room) = legacy::evict_only_unused_epoch(self.state, handle) {
            return has_room;
        }
        let record = self.state.record_mut(handle);
        let session = &mut record.session;
        if session.superseded.len() == SUPERSEDED_MAX {
            session.drop_unused();
        }
        if session.superseded.len() == SUPERSEDED_MAX {
            session.drop_oldest();
        }
        session.superseded.len() < SUPERSEDED_MAX
    }
}
