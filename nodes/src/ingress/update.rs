//! Answers update requests with the lot's signed offer, from the applied state, without encryption or logging. Offers
//! are public, and terminals without a key request them too. Requests are rate limited per source.
//!
//! Update reports arrive the same way, encrypted under their device's epoch. A report with no new information is
//! acknowledged but not logged, so that a terminal's owner cannot fill the log.

use super::context::IngressContext;
use super::heartbeat::wrapped_session;
use super::inbound_message::InboundMessage;
use super::update_budget::UpdateBudget;
use crate::bus::Outgoing;
use crate::bus::subject::Sender;
use bytes::Bytes;
use events::vocabulary::UpdateReported;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::rollout::RolloutPlan;
use protocol::envelope::header::message_kind;
use protocol::envelope::{Header, MessageKind, UpdateReport};
use protocol::update::{REPORT_ACKNOWLEDGEMENT, TerminalPlan, UpdateAnswer, UpdateRequest};
use std::sync::Arc;

/// A terminal that got an offer asks again only if it did not accept it.
const AFTER_OFFER_MILLIS: u32 = 3_600_000;
/// A terminal that got none may be in the next phase of the rollout.
const AFTER_NOTHING_MILLIS: u32 = 900_000;

pub(super) struct Updates {
    context: Arc<IngressContext>,
    budget: UpdateBudget,
}

impl Updates {
    pub fn new(context: Arc<IngressContext>) -> Self {
        Updates { context, budget: UpdateBudget::new() }
    }

    pub fn admit(&mut self, received: InboundMessage) -> Option<Outgoing> {
        if message_kind(&received.payload) == Ok(MessageKind::UpdateReport) {
            return self.hear(received);
        }
        let Some(request) =
            UpdateRequest::parse(&received.payload).ok().filter(|asked| speaks(asked, &received))
        else {
            return self.context.refuse(received.refused(RejectionReason::Malformed));
        };
        let known =
            request.device.and_then(|device| self.context.projector.read(|fold| fold.slot_of(&device)));
        if !self.budget.take(&received.charged_id(), known, self.context.now_millis()) {
            return self.context.refuse(received.refused(RejectionReason::RateExceeded));
        }
        self.context.counters.update_requests.add(1);
        Some(Outgoing::to(received.inbox, self.answer(&request).encode()))
    }

    /// Handles a report. An unknown device or epoch takes the same time and gets the same answer as a bad tag
    /// (protocol.md rule 16).
    fn hear(&mut self, received: InboundMessage) -> Option<Outgoing> {
        let header = Header::parse(&received.payload, MessageKind::UpdateReport).ok();
        let Some(header) = header.filter(|header| received.device() == Some(header.device)) else {
            return self.context.refuse(received.refused(RejectionReason::Malformed));
        };
        let (known, wrapped) = self
            .context
            .projector
            .read(|fold| (fold.slot_of(&header.device), wrapped_session(fold, &header).map(|found| found.2)));
        if !self.budget.take(&received.source_id(), known, self.context.now_millis()) {
            return self.context.refuse(received.refused(RejectionReason::RateExceeded));
        }
        let secret = self.context.resumption_secret(&header.device, header.epoch, wrapped.as_ref());
        let Ok(secret) = secret else {
            return self.context.refuse_unjudged(received.refused(RejectionReason::Unavailable));
        };
        let report = UpdateReport::open(&received.payload, &secret).ok().filter(|_| wrapped.is_some());
        let Some(UpdateReport { rollout, attempt, result, words }) = report else {
            return self.context.refuse(received.refused(RejectionReason::NotAuthentic));
        };
        let trust = self
            .context
            .projector
            .read(|projector| Some(projector.device(known?)?.epoch_trust(header.epoch)));
        if trust.is_some_and(|trust| trust.is_revoked) {
            return self.context.refuse_unjudged(received.refused(RejectionReason::NotAuthentic));
        }
        let event = UpdateReported { device: header.device, rollout, attempt, result, words };
        if self.context.projector.read(|fold| fold.is_news(&event)) {
            if self.context.projector.read(|fold| fold.awaits_report(&event)) {
                let tag = Some(received.tag());
                self.context.propose_for_nobody(&event.into(), tag);
            }
            // Without an answer the terminal repeats it until it is in the log.
            return None;
        }
        Some(Outgoing::to(received.inbox, Bytes::from_static(REPORT_ACKNOWLEDGEMENT)))
    }

    fn answer(&self, asked: &UpdateRequest) -> UpdateAnswer {
        self.context.projector.read(|fold| match fold.offer_for(&asked.lot, &asked.subject, asked.firmware) {
            Some(offered) => {
                let plan = |(plan, attempt): (&RolloutPlan, u16)| TerminalPlan {
                    attempt,
                    windows: plan.windows.clone(),
                };
                let (offer, plan) = (offered.signed.to_vec(), offered.plan.map(plan));
                UpdateAnswer { ask_after_millis: AFTER_OFFER_MILLIS, offer, plan }
            }
            None => UpdateAnswer { ask_after_millis: AFTER_NOTHING_MILLIS, offer: Vec::new(), plan: None },
        })
    }
}

/// Whether the subject's sender is the device that the request names, or its lot for a terminal without a key.
fn speaks(asked: &UpdateRequest, received: &InboundMessage) -> bool {
    match received.sender {
        Sender::Device(device) => asked.device == Some(device),
        Sender::Lot(lot) => asked.device.is_none() && asked.lot == lot,
    }
}
