//! Explains what a restore from a backup means for one device.

use super::DeviceView;
use crate::view::restore::SHOWN_MILLIS;
use events::vocabulary::challenge::abilities::HAS_EXTENSIONS;

impl DeviceView<'_> {
    /// Whether a restore lost its activation, and it has had no license since.
    #[must_use]
    pub fn has_lost_activation(&self) -> bool {
        self.state.has_lost_activation(self.slot)
    }

    /// The explanation of a device whose activation a restore has lost, and the next step.
    pub(super) fn lost_activation(&self) -> Option<(String, Option<String>)> {
        let at = self.state.restored_at().filter(|_| self.state.has_lost_activation(self.slot))?;
        Some((
            format!("provisioned: it got its license after the backup from which the cluster was restored at {at}, so it has no license"),
            Some("repeat the transfer if its license came from another terminal; otherwise have the customer enter \
                 the same activation code again. If that is refused, `muster code find` shows whether the code is \
                 unknown or used; then issue a new one".to_owned()),
        ))
    }

    /// The additional explanation for a terminal that has not connected since the last restore, and the next step.
    pub(super) fn missing_since_restore(&self) -> Option<(String, String)> {
        let at = self.state.restored_at().filter(|at| self.state.stamp.millis_since(*at) < SHOWN_MILLIS)?;
        self.state.has_returned(self.state.rows.get(self.slot)?).filter(|has_returned| !has_returned)?;
        let is_recent_agent =
            self.record.session.current.as_ref().is_some_and(|link| link.abilities & HAS_EXTENSIONS != 0);
        let wait = match is_recent_agent {
            _ if self.state.needs_code_after_restore(self.slot) => {
                "it was cloned earlier, so it may ask for its activation code; have the customer enter it before the license token expires"
            }
            true => "if it is switched on, it reconnects automatically, usually within minutes",
            false => {
                "its agent is older than 0.2.0: if it is switched on, it reconnects automatically within 90 minutes"
            }
        };
        Some((
            format!("it has not returned since the cluster was restored from a backup at {at}"),
            wait.to_owned(),
        ))
    }
}
