//! Applies activations with a code, and re-keys without one (protocol.md rules 6 and 16).

use super::judgement::epoch_after;
use super::legacy;
use crate::apply::changes::Change;
use crate::apply::clones::holder::{HolderPosition, Terminal};
use crate::apply::outcome::{LicenseGrant, Outcome};
use crate::apply::step::Step;
use crate::rules::signal::{LicenseChangeKind, Signal, SignalKind, minutes_between};
use crate::state::device_history::HistoryEvent;
use crate::state::handle::DeviceHandle;
use crate::state::index::Index;
use crate::state::license::{CodeStatus, License, license_id};
use crate::state::networks::network_tag;
use crate::state::row::marks;
use crate::state::session::{Link, Origin};
use crate::state::timers::Timer;
use crate::vocabulary::LicenseState;
use events::ids::{CodeDigest, Epoch, Generation, LicenseId, LogIndex};
use events::limits::REKEY_REST_MILLIS;
use events::time::Timestamp;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{Legitimacy, OperationKind};
use events::vocabulary::{AbilitiesSeen, DeviceActivated};
use sha2::{Digest, Sha256};

impl Step<'_> {
    /// A repeated transcript gets its original grant, so a license is created at most once.
    pub(crate) fn device_activated(&mut self, event: DeviceActivated) -> Outcome {
        let Some(handle) = self.state.handle_of(&event.device) else {
            return Outcome::Refused(RejectionReason::NotAuthentic);
        };
        let transcript = transcript_digest(&event);
        if let Some(answer) = self.activated_before(handle, &transcript) {
            return answer;
        }
        let seen = self.take_seen(&event.device, &event.boot);
        if self.lacks_hardware_key(handle, &event.boot, seen.as_ref().map_or(0, |seen| seen.abilities)) {
            return Outcome::Refused(RejectionReason::Unavailable);
        }
        self.end_confirmation_after_restore(handle, &event.boot);
        // Anybody can buy a top-up code, so it proves no ownership.
        let brings_code = event.code.is_some_and(|code| self.state.extended_by(handle, &code).is_none());
        let license = self.state.record(handle).license;
        let usage_flags = self.state.answerable_usage_flags(handle);
        let position = match self.state.place_of(handle, &event.boot) {
            // The terminal was off, and would have resumed this session under the previous keys.
            HolderPosition::Unknown
                if self.state.is_move(handle, &event)
                    && self.state.record(handle).session.current_epoch() == event.epoch_claimed =>
            {
                HolderPosition::Primary
            }
            HolderPosition::Unknown if event.code.is_none() && self.state.awaits_reset_terminal(handle) => {
                HolderPosition::Primary
            }
            // Once it is swapped into the row, a copy would pass for the confirmed owner.
            HolderPosition::Secondary(_)
                if !brings_code && self.state.is_reserved_for_owner(handle, Some(&event.boot)) =>
            {
                return Outcome::Refused(RejectionReason::NotLicensed);
            }
            position => position,
        };
        let (position, outcome) = match position {
            HolderPosition::Primary => {
                (HolderPosition::Primary, self.begin_root(Terminal::primary(handle), event, transcript, seen))
            }
            HolderPosition::Secondary(at) => {
                let begin = |step: &mut Self, terminal| step.begin_root(terminal, event, transcript, seen);
                (HolderPosition::Secondary(at), self.with_holder(handle, at, begin))
            }
            HolderPosition::Unknown => {
                if let Err(reason) = self.state.judge_root(handle, event.code.as_ref(), &event.boot) {
                    return Outcome::Refused(reason);
                }
                let Some(at) = self.add_unknown(handle) else {
                    return Outcome::Refused(RejectionReason::RateExceeded);
                };
                let begin = |step: &mut Self, terminal| step.begin_root(terminal, event, transcript, seen);
                let outcome = self.with_holder(handle, at, begin);
                if !matches!(outcome, Outcome::Activated(_)) {
                    self.remove_holder(handle, at);
                    return outcome;
                }
                (HolderPosition::Secondary(at), outcome)
            }
        };
        let Outcome::Activated(mut grant) = outcome else { return outcome };
        let has_same_license = self.state.record(handle).license == license;
        let was_disputed = self.state.is_disputed(handle);
        let code_decides = brings_code && self.enter_code(handle, position, !has_same_license);
        if !(code_decides && was_disputed) {
            self.weigh_answer(handle, position);
        }
        self.review_dispute(handle);
        // A terminal that is still a secondary holder (not in the device's row) has not been recognized as the
        // identity's owner.
        if self.state.holder_of(handle, grant.epoch).is_none() {
            if brings_code && !legacy::leaves_owner_without_token(self.state) {
                self.forget_lost_activation(handle);
                grant.license = grant.license.take().or_else(|| self.add_lease(handle, grant.epoch));
            }
            self.resolve_usage_flags(handle, &usage_flags, brings_code && has_same_license, code_decides);
        }
        // This proof may have changed the terminal's legitimacy.
        let (row, _) = self.state.speaker(handle, grant.epoch);
        grant.legitimacy = row.legitimacy;

        // A terminal that was just recognized as the owner needs a new license token, and learns that from the first
        // verdict.
        if !legacy::keeps_interval_of_grant(self.state)
            && let Some(Outcome::Activated(now)) = self.activated_before(handle, &transcript)
        {
            grant.interval_millis = now.interval_millis;
        }
        Outcome::Activated(grant)
    }

    /// The code supersedes all earlier tokens, so a terminal that it has just identified as the owner's needs one at once.
    fn add_lease(&mut self, handle: DeviceHandle, epoch: Epoch) -> Option<LicenseGrant> {
        let lease = self.lease(Terminal::primary(handle))?;
        let pending = &mut self.state.record_mut(handle).session.pending;
        pending.iter_mut().find(|link| link.epoch == epoch)?.lease = lease.lease;
        self.withdraw(handle, |kind| kind == OperationKind::SuspendLicense);
        Some(lease)
    }

    fn begin_root(
        &mut self,
        terminal: Terminal,
        event: DeviceActivated,
        transcript: [u8; 32],
        seen: Option<AbilitiesSeen>,
    ) -> Outcome {
        let handle = terminal.handle;
        if let Err(reason) = self.check_ticket(event.ticket_generation, event.ticket_applied) {
            return Outcome::Refused(reason);
        }
        if let Err(reason) = self.state.judge_root(handle, event.code.as_ref(), &event.boot)
            && !self.is_own_move(terminal, &event)
        {
            return Outcome::Refused(reason);
        }
        if !self.has_place(handle, event.ticket_applied) {
            // The sealed message is still valid, and is accepted with a fresh ticket.
            return Outcome::Refused(RejectionReason::TicketRefused);
        }
        let next_epoch = self.state.row(handle).next_epoch;
        let expected = epoch_after(next_epoch, event.epoch_claimed);
        if expected == Epoch::MAX {
            return Outcome::Refused(RejectionReason::EpochStale);
        }
        if event.epoch != expected {
            return Outcome::Raced { expected };
        }
        self.activate(terminal, event, transcript, seen.as_ref())
    }

    /// The outcome for a transcript that was already applied, or `None` if it is new.
    pub(crate) fn activated_before(&self, handle: DeviceHandle, transcript: &[u8; 32]) -> Option<Outcome> {
        let record = self.state.record(handle);
        if let Some(link) = record.activated_before(transcript) {
            return Some(Outcome::Activated(self.state.grant(handle, link)));
        }
        let died = record.transcripts().contains(transcript);
        died.then_some(Outcome::Refused(RejectionReason::EpochStale))
    }

    /// Runs the ticket checks that depend on the log. The node has already verified the ticket's MAC and age.
    pub(crate) fn check_ticket(
        &self,
        generation: Generation,
        applied: LogIndex,
    ) -> Result<(), RejectionReason> {
        if generation != self.state.generation || applied >= self.index {
            return Err(RejectionReason::TicketRefused);
        }
        Ok(())
    }

    /// A terminal that has lost the identity to its owner cannot move.
    fn is_own_move(&self, Terminal { handle, is_primary }: Terminal, event: &DeviceActivated) -> bool {
        self.state.is_move(handle, event) && (is_primary || !self.state.ownership(handle).is_decided())
    }

    fn has_place(&self, handle: DeviceHandle, ticket: LogIndex) -> bool {
        let session = &self.state.record(handle).session;
        session.has_place(session.current_epoch(), ticket)
    }

    fn activate(
        &mut self,
        terminal: Terminal,
        mut event: DeviceActivated,
        transcript: [u8; 32],
        seen: Option<&AbilitiesSeen>,
    ) -> Outcome {
        let handle = terminal.handle;
        let (is_move, pins) = (self.is_own_move(terminal, &event), self.pins_after_activation(&event));
        let demanded = is_move || self.state.root_is_demanded(handle, event.code.as_ref(), &event.boot);
        // After a restore, every re-key counts as demanded until one is confirmed, which must not lift the limit.
        // A terminal that appears during a challenge was not asked for its first session.
        let is_new = !legacy::first_session_answers_challenge(self.state)
            && self.state.record(handle).session.all().next().is_none();
        let is_requested =
            self.state.rekey_is_demanded(handle) || !is_new && self.state.is_asked(handle, &event.boot);
        let is_top_up = event.code.take_if(|code| self.top_up_at_terminal(terminal, *code)).is_some();
        self.review_confirmation(handle);
        self.prove(handle, &event, seen.is_some_and(|seen| seen.signed_ticket));
        let source = self.source(&event.source);
        let redeemed = event.code.and_then(|code| self.redeem(terminal, &code, source));
        self.note_first_source(terminal, source);
        let history_event = match redeemed {
            Some(license) => HistoryEvent::Activated { epoch: event.epoch, license },
            None => HistoryEvent::Rekeyed { epoch: event.epoch },
        };
        let lease = self.lease(terminal).map_or(0, |lease| lease.lease);
        let (firmware, boot_count) = (Some(event.firmware), Some(event.boot_count));
        let kind = if event.code.is_some() { SignalKind::Activated } else { SignalKind::Rekeyed };
        let record = self.state.record(handle);
        let first = terminal.is_primary && record.session.all().next().is_none();
        let signal = Signal {
            source: Some(event.source.clone()),
            minutes: Some(minutes_between(record.factory.burned_at, self.now)),
            first,
            firmware,
            boot_count,
            mismatched: !event.mismatched.is_empty(),
            ..Signal::of_device(kind, event.device)
        };
        // Top-ups raise no signal, because a customer may enter a dozen cards in a row.
        if !is_top_up && !is_move {
            self.signal(signal);
        }
        self.compare_parts(terminal, &event, first);
        let record = &mut self.state.stored.records[handle];
        record.remember_transcript(transcript);
        // Any activation, with or without a code, counts as the re-key that a restore requires. Only a re-key delays
        // further re-keys.
        let generation = self.state.stored.generation;
        let is_first_in_generation =
            std::mem::replace(&mut record.incidents.rekeyed_in, generation) != generation;
        let parent = record.session.current_epoch();
        if event.code.is_none() && !is_top_up && !is_move {
            let adds_to_burst = !is_requested && !first && !legacy::counts_no_bursts(self.state);
            self.count_rekey(handle, adds_to_burst, is_first_in_generation);
        }
        if is_move && terminal.is_primary && self.state.code_branch(handle).is_some() {
            self.state.set_code_branch(handle, Some(event.epoch));
        }
        let link = Link {
            pins,
            epoch: event.epoch,
            parent,
            branch: event.epoch,
            root: if demanded { 0 } else { self.index },
            ticket: event.ticket_applied,
            origin: Origin::Activation(transcript),
            server_nonce: event.server_nonce,
            resumption: event.resumption.into(),
            suite: event.suite,
            generation: self.state.stored.generation,
            granted: self.index,
            granted_at: self.now,
            boot: event.boot,
            boot_count: event.boot_count,
            firmware: event.firmware,
            source,
            lease,
            abilities: seen.map_or(0, |seen| seen.abilities),
        };
        self.keep_grant(terminal, link, history_event, Outcome::Activated)
    }

    /// Records a granted re-key, for the cooldown of the next one.
    fn count_rekey(&mut self, handle: DeviceHandle, adds_to_burst: bool, is_first_in_generation: bool) {
        let is_away = self.state.has_home(handle) && !self.state.has_logged_in_at_home(handle);
        let network = legacy::rekey_network(self.state)
            .unwrap_or_else(|| network_tag(self.state.row(handle).places.here()));
        // The first terminal to return after a restore may be a copy, which must not make the owner wait.
        let skips_cooldown = is_first_in_generation
            && self.state.restored_at().is_some()
            && self.state.confirmed_owner(handle).is_none()
            && !legacy::starts_cooldown_after_restore(self.state);
        let record = self.state.record_mut(handle);
        let incidents = &mut *record.incidents;
        let is_in_burst = self.now < incidents.rekeyed_at.plus_millis(REKEY_REST_MILLIS);
        // A copy's re-keys do not count against a terminal at a home.
        let follows_copy = incidents.has_rekeyed_away && !is_away;
        let burst = if is_in_burst && !follows_copy { incidents.rekey_burst } else { 0 };
        incidents.rekey_burst = burst.saturating_add(adds_to_burst.into());
        incidents.has_rekeyed_away = is_away;
        if std::mem::replace(&mut incidents.rekey_network, network) != network {
            incidents.rekeyed_elsewhere_at = incidents.rekeyed_at;
        }
        incidents.rekeyed_at = if skips_cooldown { Timestamp::ZERO } else { self.now };
    }

    /// Turns an unused code into the device's license. Returns `None` if there was nothing to redeem.
    fn redeem(&mut self, terminal: Terminal, digest: &CodeDigest, source: u32) -> Option<LicenseId> {
        let handle = terminal.handle;
        if let Some(license) = self.state.license_attached_by(digest) {
            self.attach_first(license, terminal);
            return self.state.id_of_license(license);
        }
        let at = self.state.code_at(digest)?;
        let code = self.state.stored.codes.get(at).filter(|code| code.status == CodeStatus::Unused)?;
        let batch = self.state.stored.code_batches.get_mut(code.batch)?;
        batch.used += 1;
        let (batch_id, reseller) = (batch.batch, batch.reseller.clone());
        let expires = match batch.plan.term_seconds {
            0 => Timestamp::ZERO,
            seconds => self.now.plus_millis(seconds.saturating_mul(1000)),
        };
        self.withdraw_recall(handle);
        self.release_ended_license(handle);
        self.forget_lost_activation(handle);
        let source = (!legacy::stores_no_license_source(self.state)).then_some(source);
        let license = self.state.licenses.push(License {
            expires,
            source,
            ..License::new(at, handle.slot(), self.index, self.now)
        });
        Index::recount(&mut self.state.index.licenses, None, LicenseState::Active);
        self.state.timers.set(expires, Timer::LicenseExpires, handle.slot());
        self.state.codes.get_mut(at)?.status = CodeStatus::Used(license);
        self.state.record_mut(handle).license = Some(license);
        self.begin_license(handle);
        if !legacy::new_license_requests_no_token(self.state) {
            // A restricted device gets no token with this grant.
            self.refresh_token(license);
        }
        let row = self.state.row_mut(handle);
        row.set(marks::LICENSED, true);
        if row.legitimacy == Legitimacy::Provisioned {
            self.set_legitimacy_of(terminal, Legitimacy::Legitimate);
        }
        self.signal_license(license, LicenseChangeKind::Created);
        self.signal_license(license, LicenseChangeKind::Attached);
        let license = license_id(digest);
        let device = self.state.device_at(handle);
        self.changed(Change::LicenseActivated {
            license,
            device,
            batch: batch_id,
            reseller,
            reference: None,
        });
        Some(license)
    }
}

/// The identity of an activation. It excludes the signature's bytes, which can differ (protocol.md rule 17).
pub(crate) fn transcript_digest(event: &DeviceActivated) -> [u8; 32] {
    Sha256::digest(&event.transcript).into()
}
