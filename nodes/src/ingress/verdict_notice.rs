//! What a verdict says besides the outcome of its heartbeat: what the terminal must prove, and the case for its screen.

use super::context::IngressContext;
use super::verified_heartbeat::VerifiedHeartbeat;
use events::envelope::{Directive, VerdictBody};
use events::ids::Slot;
use events::vocabulary::shared::{Factors, Legitimacy, OperationKind};
use std::collections::BTreeSet;

impl IngressContext {
    /// Reads the fold only for terminals that may have to be told something: those that do not stand well, and those
    /// in `with_held_license`, whose license automation suspended. Returns the words of the notice, if it needs some.
    pub(super) fn complete(
        &self,
        verdict: &mut VerdictBody,
        heartbeat: &VerifiedHeartbeat,
        with_held_license: &BTreeSet<Slot>,
    ) -> Option<String> {
        let (slot, epoch) = (heartbeat.session.slot, heartbeat.heard.epoch);
        let stands_well = match verdict.legitimacy {
            Legitimacy::Suspect | Legitimacy::Restricted | Legitimacy::Revoked => false,
            Legitimacy::Provisioned | Legitimacy::Legitimate | Legitimacy::Retired => true,
        };
        if stands_well && !with_held_license.contains(&slot) {
            return None;
        }
        let (asks, notice, words) = self.projector.read(|fold| {
            let asks = fold.device(slot).map_or(Factors::NONE, |device| device.asks(epoch));
            (asks, fold.case_notice(slot, epoch), fold.case_words(slot, epoch))
        });
        verdict.asks = asks;
        // The notice has the place of the directive. An offer is named for as long as its rollout lasts, so every
        // second verdict leaves the place to the notice.
        let is_offer = |directive: &Directive| directive.kind == OperationKind::OfferUpdate;
        if notice.is_some() && heartbeat.heard.sequence.is_multiple_of(2) {
            verdict.directive = verdict.directive.filter(|directive| !is_offer(directive));
        }
        verdict.notice = notice.filter(|_| verdict.directive.is_none());
        verdict.notice.and(words)
    }
}
