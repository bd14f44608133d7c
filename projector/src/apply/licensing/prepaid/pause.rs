//! Pauses. A pause is a suspension that ends automatically and uses no paid time.
//!
//! When a pause begins, the license's end time is extended by its full length, so the license cannot expire during the
//! pause. If the pause ends early, the unused time is subtracted again.

use crate::apply::step::Step;
use crate::state::handle::DeviceHandle;
use crate::state::subscription::ChangeDetail;
use crate::vocabulary::LicenseMove;
use events::time::Timestamp;

impl Step<'_> {
    pub(crate) fn end_pause_when_due(&mut self, handle: DeviceHandle) {
        let at = self.state.record(handle).license;
        let Some(edit) = at.and_then(|at| self.state.edit_by_timer(at, "the pause ended")) else { return };
        if edit.license.is_paused() && edit.license.subscription.paused_until <= self.now {
            self.activate_license(edit.at);
            self.record_move(&edit, LicenseMove::Resumed, None, ChangeDetail::PauseEnd);
        }
    }
}

/// The end of a license whose pause ends at `to` instead of `from`. Zero means no end time.
pub(crate) fn shifted(end: Timestamp, from: Timestamp, to: Timestamp) -> Timestamp {
    if end == Timestamp::ZERO { end } else { to.plus_millis(end.millis_since(from)) }
}
