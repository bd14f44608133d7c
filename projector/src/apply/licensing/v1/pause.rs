//! Pauses. A pause is a suspension that ends automatically and uses no paid time.
//!
//! When a pause begins, the license's end time is extended by its full length, so the license cannot expire during the
//! pause. If the pause ends early, the unused time is subtracted again.

use crate::apply::licensing::license_edit::LicenseEdit;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::state::subscription::ChangeDetail;
use crate::vocabulary::{LicenseMove, LicenseState};
use events::ids::Slot;
use events::time::Timestamp;
use events::vocabulary::LicensePaused;

impl Step<'_> {
    pub(crate) fn license_paused(&mut self, event: &LicensePaused) -> Outcome {
        self.edit_license((&event.license, &event.by, &event.reason), |step, edit| {
            let (license, until) = (edit.license, event.until);
            if until <= step.now {
                return Err(Outcome::Declined(Decline::Malformed));
            }
            if license.subscription.paused_until == until {
                return Err(Outcome::Duplicate);
            }
            // A pause would end a suspension, and would move the date of a cancellation.
            let obstacles = [
                (license.has_ended(), Decline::LicenseEnded),
                (license.is_withheld(), Decline::LicenseSuspended),
                (step.state.cancellation(edit.at).is_some(), Decline::LicenseCancelled),
            ];
            if let Some((_, decline)) = obstacles.into_iter().find(|(applies, _)| *applies) {
                return Err(Outcome::Declined(decline));
            }
            step.suspend_until(edit, until);
            step.shift_end(edit, license.subscription.paused_until.max(step.now), until);
            Ok(())
        })
    }

    /// Suspends the license and recalls its token. With `until` it is a pause; the caller moves the end.
    pub(crate) fn suspend_until(&mut self, edit: &LicenseEdit<'_>, until: Timestamp) {
        self.let_license_go(edit.license.slot);
        self.change_subscription(edit.at, |subscription| subscription.paused_until = until);
        self.set_license_state(edit.at, LicenseState::Suspended);
        self.device_changed(edit.license.slot);
        self.set_license_timers(edit.at);
        let detail =
            if until == Timestamp::ZERO { ChangeDetail::None } else { ChangeDetail::Pause { until } };
        self.record_move(edit, LicenseMove::Suspended, None, detail);
        self.recalls.push(edit.at);
    }

    /// Ends a pause before its time. The license stays suspended.
    pub(crate) fn cut_pause(&mut self, edit: &LicenseEdit<'_>) {
        self.change_subscription(edit.at, |subscription| subscription.paused_until = Timestamp::ZERO);
        self.device_changed(edit.license.slot);
        self.shift_end(edit, edit.license.subscription.paused_until, self.now);
    }

    pub(crate) fn end_pause_when_due(&mut self, slot: Slot) {
        let at = self.state.records.get(slot).and_then(|record| record.license);
        let Some(edit) = at.and_then(|at| self.state.edit_by_timer(at, "the pause ended")) else { return };
        if edit.license.is_paused() && edit.license.subscription.paused_until <= self.now {
            self.activate_license(edit.at);
            self.record_move(&edit, LicenseMove::Resumed, None, ChangeDetail::PauseEnd);
        }
    }

    /// Adjusts the license's end time because its pause ends at `to` instead of `from`. A cancellation date is
    /// unchanged, unless the paid time ends before it.
    fn shift_end(&mut self, edit: &LicenseEdit<'_>, from: Timestamp, to: Timestamp) {
        let expires = edit.license.expires;
        let Some(cancellation) = self.state.cancellation(edit.at).cloned() else {
            if expires != Timestamp::ZERO {
                self.move_end(edit, (shifted(expires, from, to), None), ChangeDetail::PauseShift);
            }
            return;
        };
        if let Some(paid) = cancellation.cancelled_from.filter(|paid| *paid != Timestamp::ZERO) {
            let paid = shifted(paid, from, to);
            let edit = LicenseEdit { by: &cancellation.by, reason: &cancellation.reason, ..*edit };
            self.move_end(&edit, (expires.min(paid), Some(paid)), ChangeDetail::PauseShift);
        }
    }
}

/// The end of a license whose pause ends at `to` instead of `from`. Zero means no end time.
pub(crate) fn shifted(end: Timestamp, from: Timestamp, to: Timestamp) -> Timestamp {
    if end == Timestamp::ZERO { end } else { to.plus_millis(end.millis_since(from)) }
}
