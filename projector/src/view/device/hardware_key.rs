//! The hardware key of a device, for nodes and for support.

use super::DeviceView;
use super::explain::Diagnosis;
use crate::view::advice::{Advice, Reason};
use crate::view::explanation::{HardwareKeyView, KeyRefusalView};
use events::identity::hardware_key::HardwareKey;
use events::vocabulary::shared::Legitimacy;

impl DeviceView<'_> {
    /// The key that must sign the device's session requests.
    #[must_use]
    pub fn bound_key(&self) -> Option<HardwareKey> {
        self.state.bound_key(self.handle)
    }

    /// The bound key, or else the last one that signed a granted request.
    #[must_use]
    pub fn known_key(&self) -> Option<HardwareKey> {
        self.state.key_record(self.handle).map(|known| known.key)
    }

    /// Whether the terminal must sign another request before its key can be bound as part of a list.
    #[must_use]
    pub fn needs_new_key_proof(&self) -> bool {
        self.state.needs_new_key_proof(self.handle)
    }

    /// Whether a node should log that it refused a request because of its signature.
    #[must_use]
    pub fn is_key_refusal_news(&self) -> bool {
        self.state.is_key_refusal_news(self.handle)
    }

    #[must_use]
    pub fn hardware_key(&self) -> Option<HardwareKeyView> {
        let known = self.state.key_record(self.handle)?;
        let refused = known.refused.map(|(cause, at)| KeyRefusalView {
            cause: cause.to_string(),
            at,
            heard_since: self.last_heard() > at,
            may_be_copy: !self.state.has_missed_heartbeat(self.handle),
        });
        Some(HardwareKeyView { key: known.key, bound: known.is_bound, since: known.since, refused })
    }

    /// Adds a refusal that no heartbeat has followed. The cluster cannot distinguish a failed chip from a copy of a
    /// terminal that is switched off.
    pub(super) fn add_key_refusal(&self, diagnosis: &mut Diagnosis) {
        let refused = self.state.key_record(self.handle).and_then(|known| known.refused);
        let Some((failure, at)) = refused.filter(|(_, at)| self.last_heard() <= *at) else { return };
        let may_be_copy = !self.state.has_missed_heartbeat(self.handle);
        diagnosis.reasons.push(Reason::KeyRefused { at, failure, may_be_copy });
        let is_stopped =
            matches!(self.legitimacy(), Legitimacy::Restricted | Legitimacy::Revoked) || self.ban().is_some();
        if !is_stopped {
            diagnosis.advice.clear();
        }
        diagnosis.advise_if_none(Advice::UnbindKey { device: self.id() });
    }
}
