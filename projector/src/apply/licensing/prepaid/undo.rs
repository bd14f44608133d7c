//! Undoes one change of a license.
//!
//! The plan, the end time and the suspension are restored independently. An undo is therefore blocked only by a later
//! change to the same part, and only until that change is itself undone.

use super::legacy;
use super::pause::shifted;
use crate::apply::licensing::license_edit::LicenseEdit;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::license::{CodeStatus, LicenseChange};
use crate::state::subscription::{ChangeDetail, Terms};
use crate::vocabulary::{LicenseMove, LicenseState};
use events::ids::LogIndex;
use events::time::Timestamp;
use std::collections::BTreeSet;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum LicenseAspect {
    Plan,
    End,
    Suspension,
}

/// What an undo will do.
pub(crate) struct Reversal {
    pub from: Terms,
    pub to: Terms,
    /// The indices of the affected codes, each with its new status.
    pub(super) codes: Vec<(u32, CodeStatus)>,
}

impl LicenseChange {
    fn part(&self) -> Option<LicenseAspect> {
        match (self.what, &self.detail) {
            (_, ChangeDetail::Ledger(_)) => None,
            (_, ChangeDetail::Plan { context: Some(context), .. }) if context.is_automatic => None,
            (_, ChangeDetail::Plan { .. }) => Some(LicenseAspect::Plan),
            (LicenseMove::Renewed { .. }, _) => Some(LicenseAspect::End),
            (LicenseMove::Suspended | LicenseMove::Resumed, _) => Some(LicenseAspect::Suspension),
            (LicenseMove::Transferred { .. } | LicenseMove::Reissued { .. }, _) => None,
        }
    }

    /// Whether this change is undone by restoring the terms that it recorded.
    pub(crate) fn has_terms(&self) -> bool {
        self.before.is_some() && self.part().is_some()
    }
}

impl WorkingState {
    /// The latest change of a license that has not been undone, if it can be undone.
    pub(crate) fn undoable_change(&self, at: u32) -> Option<LogIndex> {
        let mut undone = BTreeSet::new();
        let mut changes = self.changes_of(at).rev().filter(|change| change.part().is_some());
        let latest = changes.find(|change| {
            let is_undone = undone.contains(&change.index);
            undone.extend(change.undoes.filter(|_| !is_undone));
            !is_undone && change.undoes.is_none()
        });
        let latest = latest.map(|change| change.index);
        let stated = self.stored_ledger(at).and_then(|ledger| ledger.last_stated());
        if stated > latest { stated } else { latest.filter(|index| self.reversal(at, *index).is_ok()) }
    }

    pub(crate) fn reversal(&self, at: u32, entry: LogIndex) -> Result<Reversal, Outcome> {
        let nothing = || Outcome::Declined(Decline::NothingToUndo);
        if self.additions.retention.has_expired(entry) {
            return Err(nothing());
        }
        let own = self.changes_of(at).filter(|change| change.index == entry && change.has_terms());
        let (first, from) = own.clone().next().zip(self.terms(at)).ok_or_else(nothing)?;
        let parts: BTreeSet<_> = own.clone().filter_map(LicenseChange::part).collect();
        self.require_latest(at, entry, &parts)?;
        let stated = self.stored_ledger(at).and_then(|ledger| ledger.last_stated());
        if stated > Some(entry) && parts.contains(&LicenseAspect::End) {
            return Err(Outcome::Declined(Decline::ChangedSince));
        }
        // The code of a change that was undone may be in use elsewhere by now.
        let has_code =
            |change: &LicenseChange| Some(change.index) == first.undoes && change.detail.code().is_some();
        if self.changes_of(at).any(has_code) {
            return Err(nothing());
        }
        let to = self.restored(from, first.before.ok_or_else(nothing)?, &parts, first.stamp);
        let codes = own.filter_map(|change| self.code_after_undo(at, &change.detail).transpose());
        let codes: Vec<_> = codes.collect::<Result<_, _>>()?;
        let license = self.licenses.get(at).ok_or_else(nothing)?;
        if from.state == LicenseState::Expired
            && to.state != from.state
            && let Some(former) = self.handle_of_license(license)
            && !self.is_on_its_device(at)
        {
            self.may_take(former)?;
        }
        // The terms say nothing about a period that has not begun.
        let changes_ledger = || {
            !legacy::ignores_later_periods(self)
                && self.ledger_after_undo(at, entry).is_some_and(|ledger| ledger != self.ledger(at))
        };
        if to == from && codes.is_empty() && !changes_ledger() {
            Err(nothing())
        } else {
            Ok(Reversal { from, to, codes })
        }
    }

    fn require_latest(
        &self,
        at: u32,
        entry: LogIndex,
        parts: &BTreeSet<LicenseAspect>,
    ) -> Result<(), Outcome> {
        let (mut undone, mut result) = (BTreeSet::new(), Ok(()));
        for later in self.changes_of(at).rev().take_while(|later| later.index > entry) {
            match later.undoes {
                _ if undone.contains(&later.index) => {}
                Some(index) if index == entry => return Err(Outcome::Duplicate),
                Some(index) if index > entry => _ = undone.insert(index),
                _ if later.part().is_some_and(|part| parts.contains(&part)) => {
                    result = Err(Outcome::Declined(Decline::ChangedSince));
                }
                _ => {}
            }
        }
        result
    }

    /// The current terms with `parts` reverted to their values before the change at `changed`, adjusted for the time
    /// since.
    fn restored(
        &self,
        now: Terms,
        before: Terms,
        parts: &BTreeSet<LicenseAspect>,
        changed: Timestamp,
    ) -> Terms {
        let mut to = now;
        let is_paused = |terms: &Terms| terms.subscription.paused_until != Timestamp::ZERO;
        if parts.contains(&LicenseAspect::Plan) {
            (to.subscription.plan, to.subscription.next_plan) =
                (before.subscription.plan, before.subscription.next_plan);
        }
        if parts.contains(&LicenseAspect::End) {
            (to.expires, to.cancelled_from) = (before.expires, before.cancelled_from);
            to.subscription.is_repaid = before.subscription.is_repaid;
            // The time already spent in the pause is still added to the license's end time.
            if parts.contains(&LicenseAspect::Suspension) && is_paused(&now) {
                let resumed = if is_paused(&before) { before.subscription.paused_until } else { changed };
                to.expires = shifted(to.expires, resumed, resumed.max(self.stamp));
            }
        }
        let ends_are_restored = parts.contains(&LicenseAspect::End);
        let has_ended = now.state == LicenseState::Expired;
        // A cancellation also ends a suspension, and shortens a pause.
        let hid_suspension = ends_are_restored && (has_ended || is_paused(&now));
        if parts.contains(&LicenseAspect::Suspension) && !has_ended || hid_suspension {
            (to.state, to.subscription.paused_until) = (before.state, before.subscription.paused_until);
        }
        let stays_in_grace = !has_ended && to.expires == now.expires && !legacy::has_single_end_date(self);
        if to.expires != Timestamp::ZERO && to.expires <= self.stamp && !stays_in_grace {
            (to.state, to.subscription.paused_until) = (LicenseState::Expired, Timestamp::ZERO);
        } else if is_paused(&to) && to.subscription.paused_until <= self.stamp {
            (to.state, to.subscription.paused_until) = (LicenseState::Active, Timestamp::ZERO);
        }
        to
    }

    /// The code of a change, with the status that an undo gives it.
    fn code_after_undo(
        &self,
        license: u32,
        detail: &ChangeDetail,
    ) -> Result<Option<(u32, CodeStatus)>, Outcome> {
        let Some(at) = detail.code().and_then(|code| self.code_at(&code)) else { return Ok(None) };
        let (expected, restored) = match detail {
            ChangeDetail::TopUp(_) => (CodeStatus::ToppedUp(license), CodeStatus::Unused),
            ChangeDetail::TopUpRefund(_) => (CodeStatus::Void, CodeStatus::ToppedUp(license)),
            _ => (CodeStatus::Unused, CodeStatus::Void),
        };
        match self.codes.get(at).map(|code| code.status) {
            Some(status) if status == expected => Ok(Some((at, restored))),
            Some(CodeStatus::Void) => Err(Outcome::Declined(Decline::CodeVoid)),
            _ => Err(Outcome::Declined(Decline::CodeUsed)),
        }
    }
}

impl Step<'_> {
    pub(crate) fn undo_v1_change(&mut self, edit: &LicenseEdit<'_>, change: LogIndex) -> Result<(), Outcome> {
        let reversal = self.state.reversal(edit.at, change)?;
        let undo = LicenseEdit { undoes: Some(change), ..*edit };
        match self.state.ledger_after_undo(edit.at, change) {
            Some(ledger) => self.store_undo(&undo, ledger, &reversal),
            None => legacy::undo_change(self, edit, &undo, &reversal),
        }
        Ok(())
    }

    pub(crate) fn restore_plan(&mut self, edit: &LicenseEdit<'_>, reversal: &Reversal) {
        let old = reversal.from.subscription;
        let new = reversal.to.subscription;
        self.change_subscription(edit.at, |it| (it.plan, it.next_plan) = (new.plan, new.next_plan));
        if (old.plan, old.next_plan) != (new.plan, new.next_plan)
            && let Some(plan) = self.state.plan_with(&edit.license, new).cloned()
        {
            self.record_plan(edit, plan, &[], self.now);
            self.announce_plan(edit);
            self.set_license_timers(edit.at);
        }
    }

    pub(super) fn restore_codes(&mut self, edit: &LicenseEdit<'_>, codes: &[(u32, CodeStatus)]) {
        for &(code, status) in codes {
            match status {
                CodeStatus::Void => self.void_for_good(code, edit.reason),
                CodeStatus::ToppedUp(_) if !legacy::restores_top_ups_silently(self.state) => {
                    self.set_code_status(code, status);
                    self.report_code(code, None, edit.reason);
                }
                _ => self.set_code_status(code, status),
            }
        }
    }
}
