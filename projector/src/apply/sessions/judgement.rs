//! Validates a message against the applied state before it is proposed. `apply` validates it again, because the state
//! may have changed.

use super::legacy;
use crate::apply::clones::holder::HolderPosition;
use crate::apply::working_state::WorkingState;
use crate::state::device::Record;
use crate::state::handle::DeviceHandle;
use crate::state::license::CodeStatus;
use crate::state::row::{HeardHeader, Row, marks};
use crate::state::session::{EpochState, Link, Session, SupersededEpoch};
use crate::state::window::SequenceStatus;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{BootId, CodeDigest, Epoch, Generation, LogIndex, Sequence};
use events::limits::{EPOCH_CLAIM_JUMP_MAX, REACTIVATIONS_MAX, REKEY_REST_MILLIS};
use events::time::Timestamp;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{Factors, FlagKind, Legitimacy, OperationKind};
use std::collections::BTreeSet;

/// The number of log indices that are enough as evidence of a clone; further evidence is not logged.
pub const CLONE_EVIDENCE_ENOUGH: usize = 4;

/// The classification of an authentic heartbeat's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Judgement {
    /// Current epoch and new sequence. It becomes a row of the batch if NATS user and body are unchanged too.
    Routine,
    /// New, but it needs an event: it is the first of its epoch, a fork is open, or its numbers do not fit into a
    /// row.
    Irregular,
    /// A duplicate whose reply may have been lost: reply again, and log nothing.
    Retry,
    /// A duplicate that was already answered, or that belongs to an older epoch: attribute it to the NATS user.
    Replay,
    /// Its sequence was answered so long ago that the bytes can no longer be compared. It is a replay, or the first
    /// message of a lagging copy: attribute it to the NATS user, and tell the sender to resume.
    AnsweredLongAgo,
    /// Two terminals hold one secret: propose it as an event.
    CloneEvidence,
    /// A superseded epoch, or too old for the window: the device must resume. Proves nothing.
    Stale,
    /// The sender knows a verdict that this node has not applied yet: wait, and count nothing.
    BehindSeen,
    /// This node has no key for the epoch; if it lags, it may get it later.
    UnknownEpoch,
}

impl WorkingState {
    /// Classifies a heartbeat whose tag has been verified, even if this node has not applied the verdict that the
    /// sender has seen.
    pub(crate) fn judge_regardless(&self, handle: DeviceHandle, heard: &HeardHeader) -> Judgement {
        let (row, session) = self.speaker(handle, heard.epoch);
        let record = self.record(handle);
        let (keys, found) = (&self.additions.keys, session.find(heard.epoch));
        let is_exposed = found.is_some_and(|it| keys.is_exposed(it.link()));
        match found {
            None => Judgement::UnknownEpoch,
            Some(found) if keys.is_revoked(session, found.link()) => Judgement::UnknownEpoch,
            Some(_) if heard.sequence == Sequence::NONE => Judgement::Stale,
            Some(EpochState::Pending(_)) => Judgement::Irregular,
            Some(EpochState::Current(_)) => {
                let judged = judge_current(self.generation, row, session, heard);
                // A routine heartbeat row always belongs to the terminal in the device's row.
                let is_secondary = judged == Judgement::Routine && record.session.find(heard.epoch).is_none();
                let judged = if is_secondary { Judgement::Irregular } else { judged };
                self.unless_shown(record, judged, is_exposed, || {
                    match row.window.place(heard.sequence, heard.digest) {
                        SequenceStatus::New => Judgement::Irregular,
                        SequenceStatus::Repeated
                        | SequenceStatus::Answered
                        | SequenceStatus::AnsweredLongAgo
                        | SequenceStatus::Contradicted
                        | SequenceStatus::TooOld => Judgement::Stale,
                    }
                })
            }
            Some(EpochState::Superseded(old)) => {
                let judged = judge_superseded(self.generation, old, session, heard);
                self.unless_shown(record, judged, is_exposed, || Judgement::Stale)
            }
        }
    }

    /// Classifies a message as clone evidence until enough has been logged, and as `otherwise` after that, because the
    /// holder of a key could produce evidence indefinitely. For a device that is bound to a hardware key, it never
    /// counts as evidence: the sender is told to resume, which only the original can do. Nor does it count in an exposed session.
    fn unless_shown(
        &self,
        record: &Record,
        judged: Judgement,
        is_exposed: bool,
        otherwise: impl FnOnce() -> Judgement,
    ) -> Judgement {
        if judged != Judgement::CloneEvidence {
            return judged;
        }
        let flag = self.open_flag(FlagKind::Clone, &FlagSubject::Device(record.factory.device));
        let is_bound = record.incidents.hardware_key.as_ref().is_some_and(|key| key.is_bound);
        if is_bound || is_exposed || flag.is_some_and(|flag| flag.evidence.len() >= CLONE_EVIDENCE_ENOUGH) {
            otherwise()
        } else {
            judged
        }
    }

    /// Like [`WorkingState::judge_code`], but rate-limits re-keys that have no external reason. Otherwise two holders
    /// of one seed could take the session from each other by re-keys alone, and one who also knows the code, such as
    /// the shop, could evict the legitimate epoch.
    pub(crate) fn judge_root(
        &self,
        handle: DeviceHandle,
        code: Option<&CodeDigest>,
        boot: &BootId,
    ) -> Result<(), RejectionReason> {
        self.judge_code(handle, code)?;
        if code.is_none() && self.is_reserved_for_owner(handle, Some(boot)) {
            return Err(RejectionReason::NotLicensed);
        }
        if code.is_some_and(|code| self.extended_by(handle, code).is_some()) && !self.may_top_up(handle, boot)
        {
            return Err(RejectionReason::CodeRefused);
        }
        let answers_usage_flag = code.is_some() && !self.answerable_usage_flags(handle).is_empty();
        if self.redeems(code)
            || self.rekey_is_demanded(handle)
            || self.is_asked(handle, boot)
            || answers_usage_flag
            || self.admits_reset_terminal(handle)
        {
            return Ok(());
        }
        let record = self.record(handle);
        let is_recent =
            |at: Timestamp| at > Timestamp::ZERO && self.stamp < at.plus_millis(REKEY_REST_MILLIS);
        let rests = match code {
            None => self.rekey_cooldown_end(handle).is_some(),
            Some(_) => {
                // Compared by branch, since a resume after a re-key forgets the re-key's epoch but not its branch.
                let again = |link: &&Link| {
                    link.root != 0 && is_recent(link.granted_at) && !self.predates_cooldown(link.root)
                };
                let roots = record.session.all().map(EpochState::link).filter(again).map(|link| link.root);
                roots.collect::<BTreeSet<_>>().len() >= REACTIVATIONS_MAX
            }
        };
        if rests { Err(RejectionReason::RateExceeded) } else { Ok(()) }
    }

    /// Whether an activation is certainly older than one cooldown. A later resume of its session must not make it count
    /// again. The margin covers the error of the log times.
    fn predates_cooldown(&self, activation: LogIndex) -> bool {
        if legacy::resume_extends_cooldown(self) {
            return false;
        }
        let end =
            self.additions.log_times.of(activation).map(|at| at.plus_millis(REKEY_REST_MILLIS * 31 / 30));
        end.is_some_and(|end| end <= self.stamp)
    }

    pub(crate) fn shows_no_copy(&self, handle: DeviceHandle) -> bool {
        self.legitimacy_at(handle) == Legitimacy::Legitimate
            && self.record(handle).incidents.dispute.holders.is_empty()
    }

    /// A device that shows no sign of a copy, or has logged in at a home, may re-key as often as the session keeps
    /// superseded epochs, and any other device once.
    pub(crate) fn rekey_cooldown_end(&self, handle: DeviceHandle) -> Option<Timestamp> {
        let incidents = &self.record(handle).incidents;
        let burst_limit = legacy::rekey_burst_limit(self, handle).unwrap_or_else(|| {
            if self.shows_no_copy(handle) || self.has_logged_in_at_home(handle) {
                REACTIVATIONS_MAX
            } else {
                1
            }
        });
        let may_burst = usize::from(incidents.rekey_burst) < burst_limit
            || self.login_ends_cooldown(handle, self.row(handle).places.here());
        let end = incidents.rekeyed_at.plus_millis(REKEY_REST_MILLIS);
        (incidents.rekeyed_at > Timestamp::ZERO && self.stamp < end && !may_burst).then_some(end)
    }

    /// Whether a re-key has a reason external to the device: a redeemed code, an outside request, or an epoch that a
    /// restore may have lost.
    pub(crate) fn root_is_demanded(
        &self,
        handle: DeviceHandle,
        code: Option<&CodeDigest>,
        boot: &BootId,
    ) -> bool {
        self.redeems(code)
            || self.rekey_is_demanded(handle)
            || self.is_asked(handle, boot)
            || self.spoke_before_restore(handle)
    }

    /// Whether the agent with this boot ID must re-key to answer a challenge. It may present the code later.
    pub(super) fn is_asked(&self, handle: DeviceHandle, boot: &BootId) -> bool {
        let record = self.record(handle);
        let proof = match self.place_of(handle, boot) {
            HolderPosition::Primary => Some(&record.incidents.dispute.proof),
            HolderPosition::Secondary(at) => {
                record.incidents.dispute.holders.get(at).map(|holder| &holder.proof)
            }
            HolderPosition::Unknown => None,
        };
        proof.is_some_and(|proof| !proof.missing().without(Factors::CODE).is_empty())
    }

    pub(crate) fn redeems(&self, code: Option<&CodeDigest>) -> bool {
        code.is_some_and(|digest| {
            self.code(digest).is_some_and(|code| code.status == CodeStatus::Unused)
                || self.license_attached_by(digest).is_some()
        })
    }

    /// Whether a re-key was requested externally: by a directive that is open or was just executed, or by a restore,
    /// which lost epochs.
    pub(crate) fn rekey_is_demanded(&self, handle: DeviceHandle) -> bool {
        let record = self.record(handle);
        let restored =
            record.incidents.rekeyed_at > Timestamp::ZERO && record.incidents.rekeyed_in != self.generation;
        let directed = record.directives.iter().any(|directed| directed.view.kind == OperationKind::Rekey);
        restored || directed || self.stamp < record.incidents.rekey_demanded_until
    }

    /// Whether the device has not used any epoch of this generation yet, in which case a restore may have lost its
    /// epoch.
    pub(crate) fn spoke_before_restore(&self, handle: DeviceHandle) -> bool {
        let row = self.row(handle);
        row.epoch != Epoch::NONE && row.generation != self.generation
    }

    /// Whether a device may activate with this code, or re-key without one. Every refused code gets the same answer
    /// (protocol.md rule 16); `NotLicensed`, for a former code of its own, is answered like the others but not
    /// counted as a guess.
    pub(crate) fn judge_code(
        &self,
        handle: DeviceHandle,
        code: Option<&CodeDigest>,
    ) -> Result<(), RejectionReason> {
        let row = self.row(handle);
        let record = self.record(handle);
        let license = record.license.and_then(|at| self.licenses.get(at));
        let Some(digest) = code else {
            // Once the license's code has decided who owns the identity, only that code is accepted, because a copy has
            // all other credentials.
            let may = license.is_some() && self.code_branch(handle).is_none();
            return may.then_some(()).ok_or(RejectionReason::NotLicensed);
        };
        let is_free =
            || license.is_none_or(|license| license.has_ended() && !self.awaits_paid_period(handle));
        match self.code(digest).map(|code| code.status) {
            // A code that is entered on a stolen device must not count against the code's owner.
            Some(_) if record.incidents.theft.is_some() => Err(RejectionReason::NotLicensed),
            Some(CodeStatus::Used(at)) if Some(at) == record.license => Ok(()),
            Some(_) if self.license_attached_by(digest).is_some() && self.may_take(handle).is_ok() => Ok(()),
            Some(CodeStatus::Unused)
                if may_redeem(row.legitimacy)
                    && (is_free() || self.extended_by(handle, digest).is_some()) =>
            {
                Ok(())
            }
            // These are neither guesses nor stolen codes: a code from the former device of a transferred license, the
            // former code of a reissued license, and a top-up code that is entered again.
            Some(CodeStatus::Used(at) | CodeStatus::Replaced(at) | CodeStatus::ToppedUp(at))
                if self.was_its_own(handle, at) =>
            {
                Err(RejectionReason::NotLicensed)
            }
            Some(_) | None => Err(RejectionReason::CodeRefused),
        }
    }
}

/// A revoked or retired device must not use up a paid code.
pub(crate) fn may_redeem(legitimacy: Legitimacy) -> bool {
    match legitimacy {
        Legitimacy::Provisioned | Legitimacy::Legitimate | Legitimacy::Suspect | Legitimacy::Restricted => {
            true
        }
        Legitimacy::Revoked | Legitimacy::Retired => false,
    }
}

fn judge_current(generation: Generation, row: &Row, session: &Session, heard: &HeardHeader) -> Judgement {
    match row.window.place(heard.sequence, heard.digest) {
        SequenceStatus::New if proves_clone(session, heard, generation) => Judgement::CloneEvidence,
        SequenceStatus::New if row.has(marks::FORKED) || !fits_a_row(heard) => Judgement::Irregular,
        SequenceStatus::New => Judgement::Routine,
        SequenceStatus::Repeated => Judgement::Retry,
        SequenceStatus::Answered => Judgement::Replay,
        SequenceStatus::AnsweredLongAgo => Judgement::AnsweredLongAgo,
        SequenceStatus::Contradicted if row.generation == generation => Judgement::CloneEvidence,
        SequenceStatus::Contradicted | SequenceStatus::TooOld => Judgement::Stale,
    }
}

fn judge_superseded(
    generation: Generation,
    old: &SupersededEpoch,
    session: &Session,
    heard: &HeardHeader,
) -> Judgement {
    if proves_clone(session, heard, generation) {
        return Judgement::CloneEvidence;
    }
    match old.window.place(heard.sequence, heard.digest) {
        SequenceStatus::Repeated | SequenceStatus::Answered => Judgement::Replay,
        SequenceStatus::AnsweredLongAgo => Judgement::AnsweredLongAgo,
        SequenceStatus::Contradicted if old.generation == generation => Judgement::CloneEvidence,
        SequenceStatus::Contradicted | SequenceStatus::New | SequenceStatus::TooOld => Judgement::Stale,
    }
}

fn proves_clone(session: &Session, heard: &HeardHeader, generation: Generation) -> bool {
    let standing = session.find(heard.epoch);
    standing.is_some_and(|s| session.clone_proof(s.link(), heard.seen, generation).is_some())
}

/// A row holds `sequence - acked` in one byte.
fn fits_a_row(heard: &HeardHeader) -> bool {
    heard.sequence.0.checked_sub(heard.acked.0).is_some_and(|unacked| (1..=255).contains(&unacked))
}

/// The epoch that an activation gets: above all epochs that the cluster knows or the device claims. A claim counts
/// only within a bounded jump (protocol.md rule 6).
pub(crate) fn epoch_after(next_epoch: Epoch, claimed: Epoch) -> Epoch {
    let known = next_epoch.saturating_sub(1);
    known.max(claimed.min(known.saturating_add(EPOCH_CLAIM_JUMP_MAX))).saturating_add(1)
}
