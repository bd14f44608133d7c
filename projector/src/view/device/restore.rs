//! Explains what a restore from a backup means for one device.

use super::DeviceView;
use crate::view::advice::{Advice, Reason};
use crate::view::restore::SHOWN_MILLIS;
use events::vocabulary::challenge::abilities::HAS_EXTENSIONS;

impl DeviceView<'_> {
    /// Whether a restore lost its activation, and it has had no license since.
    #[must_use]
    pub fn has_lost_activation(&self) -> bool {
        self.state.has_lost_activation(self.handle)
    }

    pub(super) fn lost_activation(&self) -> Option<Reason> {
        let at = self.state.restored_at().filter(|_| self.state.has_lost_activation(self.handle))?;
        Some(Reason::ActivationLost { at })
    }

    /// The reason and the advice for a terminal that has not connected since the last restore.
    pub(super) fn missing_since_restore(&self) -> Option<(Reason, Advice)> {
        let at = self.state.restored_at().filter(|at| self.state.stamp.millis_since(*at) < SHOWN_MILLIS)?;
        self.state.has_returned(self.row).filter(|has_returned| !has_returned)?;
        let is_recent_agent =
            self.record.session.current.as_ref().is_some_and(|link| link.abilities & HAS_EXTENSIONS != 0);
        let advice = match self.state.needs_code_after_restore(self.handle) {
            true => Advice::EnterCodeAfterRestore,
            false => Advice::WaitForReconnect { is_old_agent: !is_recent_agent },
        };
        Some((Reason::MissingSinceRestore { at }, advice))
    }
}
