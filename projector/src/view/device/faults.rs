//! Explains why a terminal gets no session although it is online: it cannot open its identity, its storage has failed,
//! or it was reset too often.

use super::DeviceView;
use super::explain::Diagnosis;
use crate::view::advice::{Advice, Reason};
use events::time::Timestamp;
use events::vocabulary::shared::Legitimacy;

impl DeviceView<'_> {
    /// Whether a node should log the terminal's report.
    #[must_use]
    pub fn is_storage_failure_news(&self) -> bool {
        self.state.is_storage_failure_news(self.handle)
    }

    pub(super) fn rekey_allowed_at(&self) -> Option<Timestamp> {
        let is_exempt =
            self.state.rekey_is_demanded(self.handle) || self.state.admits_reset_terminal(self.handle);
        self.state.rekey_cooldown_end(self.handle).filter(|_| !is_exempt && self.is_licensed())
    }

    pub(super) fn add_fault(&self, diagnosis: &mut Diagnosis) {
        let lost_at = self.state.identity_lost_at(self.handle).filter(|_| self.is_silent());
        let fault = if let Some(at) = lost_at {
            Diagnosis::new(
                Reason::IdentityLost { at },
                Advice::RestoreLotFile { lot: self.record.factory.lot },
            )
        } else if let Some(at) = self.state.storage_failure(self.handle) {
            Diagnosis::new(Reason::StorageFailed { at }, Advice::FreeStorage { license: self.license() })
        } else if let Some(until) = self.rekey_allowed_at() {
            let advice = self.are_all_terminals_silent().then(|| Advice::Rekey { device: self.id() });
            Diagnosis::new(Reason::RekeysExhausted { until }, advice)
        } else {
            return;
        };
        diagnosis.reasons.extend(fault.reasons);
        let is_only_problem = self.legitimacy() == Legitimacy::Legitimate && self.service().may_play;
        if is_only_problem && !fault.advice.is_empty() {
            diagnosis.advice = fault.advice;
        }
    }
}
