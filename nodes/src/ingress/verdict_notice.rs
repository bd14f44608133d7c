//! Adds a notice to a verdict: what the terminal must prove, its case, and why it may not play.

use super::context::IngressContext;
use super::verified_heartbeat::VerifiedHeartbeat;
use events::ids::Slot;
use events::vocabulary::heartbeat::condition;
use events::vocabulary::shared::{Factors, Legitimacy, OperationKind};
use protocol::envelope::{Directive, VerdictBody, VerdictTrailer};
use std::collections::BTreeSet;

impl IngressContext {
    /// Reads the projection only for terminals that may need a notice. `unlicensed` has those without an active license.
    pub(super) fn complete(
        &self,
        verdict: &mut VerdictBody,
        heartbeat: &VerifiedHeartbeat,
        unlicensed: &BTreeSet<Slot>,
    ) -> VerdictTrailer {
        let (slot, epoch) = (heartbeat.session.slot, heartbeat.heard.epoch);
        let bundle_version = heartbeat.trust.missing_bundle;
        let stands_well = match verdict.legitimacy {
            Legitimacy::Suspect | Legitimacy::Restricted | Legitimacy::Revoked => false,
            Legitimacy::Provisioned | Legitimacy::Legitimate | Legitimacy::Retired => true,
        };
        let has_other_hardware = heartbeat.body.condition & condition::RESTRICTED != 0;
        if stands_well && !has_other_hardware && !unlicensed.contains(&slot) {
            return VerdictTrailer { bundle_version, ..VerdictTrailer::default() };
        }
        let (asks, notice, words, service) = self.projector.read(|fold| {
            let asks = fold.device(slot).map_or(Factors::NONE, |device| device.asks(epoch));
            (
                asks,
                fold.case_notice(slot, epoch),
                fold.case_words(slot, epoch),
                fold.service_notice(slot, epoch),
            )
        });
        verdict.asks = asks;
        // A notice and a command share one field. An update offer is sent for as long as its rollout lasts, so every
        // second verdict carries the notice instead.
        let is_offer = |directive: &Directive| directive.kind == OperationKind::OfferUpdate;
        if notice.is_some() && heartbeat.heard.sequence.0.is_multiple_of(2) {
            verdict.directive = verdict.directive.filter(|directive| !is_offer(directive));
        }
        verdict.notice = notice.filter(|_| verdict.directive.is_none());
        VerdictTrailer { words: verdict.notice.and(words), service, bundle_version }
    }
}
