//! Explains why a terminal gets no session although it is online: it cannot open its identity, its storage has failed,
//! or it was reset too often.

use super::DeviceView;
use super::explain::{NextStep, Sentences};
use crate::view::explanation::NextActionKind;
use events::time::Timestamp;
use events::vocabulary::shared::Legitimacy;

impl DeviceView<'_> {
    /// Whether a node should log the terminal's report.
    #[must_use]
    pub fn is_storage_failure_news(&self) -> bool {
        self.state.is_storage_failure_news(self.slot)
    }

    pub(super) fn rekey_allowed_at(&self) -> Option<Timestamp> {
        let is_exempt =
            self.state.rekey_is_demanded(self.slot) || self.state.admits_reset_terminal(self.slot);
        self.state.rekey_cooldown_end(self.slot).filter(|_| !is_exempt && self.is_licensed())
    }

    pub(super) fn with_faults(&self, (sentence, next_step): Sentences) -> Sentences {
        let lost_at = self.state.identity_lost_at(self.slot).filter(|_| self.is_silent());
        let (fault, advice) = if let Some(at) = lost_at {
            let text = format!(
                "`muster-agent boot-check` on the terminal names the cause. If an update has left it without the file of {}, roll out an image that has it",
                self.record.factory.lot
            );
            (
                format!(
                    "its terminal is switched on, and reported at {at} that it cannot open its identity record"
                ),
                Some(NextStep::new(text, &[])),
            )
        } else if let Some(at) = self.state.storage_failure(self.slot) {
            let text = "restart the terminal, and delete recordings. If the failure stays, replace it, and move the license with `muster license transfer`";
            (
                format!("its storage failed at {at}, so it plays only until its lease ends"),
                Some(NextStep::new(text, &[NextActionKind::TransferLicense])),
            )
        } else if let Some(at) = self.rekey_allowed_at() {
            let text = format!(
                "if the customer has reset it, `muster device rekey {}` ends the wait; otherwise check its power and its network connection",
                self.id()
            );
            (
                format!(
                    "it has used up its re-keys, so a terminal that has lost its state, in a reset or on a full partition, waits until {at}, or for `muster device rekey`"
                ),
                self.are_all_terminals_silent().then(|| NextStep::new(text, &[])),
            )
        } else {
            return (sentence, next_step);
        };
        let is_only_problem = self.legitimacy() == Legitimacy::Legitimate && self.service().may_play;
        (format!("{sentence}; {fault}"), if is_only_problem { advice.or(next_step) } else { next_step })
    }
}
