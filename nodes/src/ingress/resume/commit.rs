//! Proposes a verified resume, and answers it with the outcome.

use super::ResumeWaiter;
use crate::bus::Outgoing;
use crate::ingress::activation::ATTEMPTS_MAX;
use crate::ingress::context::IngressContext;
use crate::ingress::grant::{AnswerBasis, grant_body, pins_seen};
use crate::ingress::hardware_key::logged_about;
use crate::ingress::in_progress::FirstRequest;
use crate::ingress::inbound_message::InboundMessage;
use crate::ingress::pool::Work;
use crate::ingress::settle::{EventWaiter, Moment};
use crate::ingress::trace::Trace;
use crate::telemetry::is_exporting;
use bytes::Bytes;
use events::identity::key::PublicKey;
use events::ids::{Epoch, LogIndex};
use events::keyring::Purpose;
use events::time::Timestamp;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::{AbilitiesSeen, Event, SessionResumed};
use projector::outcome::{Grant, Outcome};
use protocol::envelope::resume::{ResumeBody, VerifiedResume};
use protocol::envelope::session::EpochBinding;
use protocol::envelope::{Answer, after_resume, seal_resume_answer};
use std::sync::Arc;

impl ResumeWaiter {
    pub fn received(&self) -> &InboundMessage {
        &self.received
    }

    /// The earlier grant for the same message, and the log time.
    pub(super) fn kept(&self, context: &IngressContext) -> Option<(Timestamp, Box<Grant>)> {
        let head = &self.verified.head;
        context.projector.read(|fold| {
            let grant = fold.device(self.slot)?.resumed_before(head.from_epoch, &head.client_nonce)?;
            Some((fold.stamp(), grant))
        })
    }

    /// Proposes the next epoch: the one that this node expects, or the one that the projector returned.
    pub(super) fn propose(mut self, context: &Arc<IngressContext>, expected: Option<Epoch>) -> Vec<Outgoing> {
        if let Some(trace) = &mut self.received.trace {
            trace.propose();
        }
        let known = context.projector.read(|fold| Some(fold.device(self.slot)?.next_epoch()));
        let Some(epoch) = expected.or(known) else {
            return self.unavailable(context);
        };
        let event = Event::from(self.event(context, epoch));
        // If the message lost a race, the queue still remembers its first proposal.
        let tag = (self.attempts == 0).then(|| self.received.tag());
        if self.attempts == 0 {
            context.tell_connection(self.slot, self.verified.head.device, &self.received);
        }
        let seen = self.abilities(context);
        self.attempts += 1;
        context.propose(seen, event, tag, EventWaiter::Resume(Box::new(self)))
    }

    /// The agent's capabilities and hardware key, if they differ from those in the log. This happens once per version.
    fn abilities(&self, context: &IngressContext) -> Vec<Event> {
        let VerifiedResume { head, body } = &self.verified;
        let (device, boot, signed_ticket) = (head.device, body.boot, false);
        context.projector.read(|fold| {
            let (abilities, key) = logged_about(fold, &self.received, (self.slot, boot), head.offered);
            let known = fold.device(self.slot).and_then(|device| device.epoch_view(head.from_epoch));
            let is_news = known.is_some_and(|known| known.abilities != abilities);
            let seen = is_news.then(|| AbilitiesSeen { device, boot, abilities, signed_ticket }.into());
            let pins = pins_seen((device, boot), head.offered, self.trust);
            key.into_iter().chain(seen).chain(pins).collect()
        })
    }

    fn event(&self, context: &IngressContext, epoch: Epoch) -> SessionResumed {
        let VerifiedResume { head, body } = &self.verified;
        let ResumeBody { boot, boot_count, firmware } = *body;
        let server_nonce = context.random();
        let binding = EpochBinding { device: head.device, epoch, offered: head.offered, suite: self.suite };
        let secret = after_resume(&self.secret, &head.client_nonce, &server_nonce, &binding);
        let subject = head.device.as_bytes();
        let wrapped = context.keyring.current().wrap(
            &mut context.rng(),
            Purpose::Resumption,
            subject,
            epoch,
            secret.as_bytes(),
        );
        SessionResumed {
            device: head.device,
            from_epoch: head.from_epoch,
            epoch,
            client_nonce: head.client_nonce,
            server_nonce,
            ticket_generation: head.ticket.generation,
            ticket_applied: head.ticket.applied,
            boot,
            boot_count,
            firmware,
            suite: self.suite,
            resumption: wrapped,
            source: self.received.source_id(),
        }
    }

    /// Answers the resume and its repetitions with the outcome.
    pub fn settle(
        mut self,
        context: &Arc<IngressContext>,
        moment: Moment,
        outcome: Outcome,
    ) -> Vec<Outgoing> {
        match outcome {
            Outcome::Resumed(grant) => {
                let mut waiters = self.companions();
                waiters.insert(0, self);
                answer(waiters, context, moment.stamp, grant)
            }
            Outcome::Raced { expected } if self.attempts < ATTEMPTS_MAX => {
                self.propose(context, Some(expected))
            }
            Outcome::Refused(reason) => self.refuse(context, reason),
            _ => self.unavailable(context),
        }
    }

    fn companions(&mut self) -> Vec<ResumeWaiter> {
        self.first.take().map(FirstRequest::companions).unwrap_or_default()
    }

    /// Rejects all waiting messages with an unencrypted reply.
    pub fn unavailable(mut self, context: &IngressContext) -> Vec<Outgoing> {
        let companions = self.companions();
        let all = std::iter::once(self).chain(companions);
        all.filter_map(|waiter| context.refuse(waiter.received.refused(RejectionReason::Unavailable)))
            .collect()
    }

    /// Refuses all waiting messages with a sealed answer. Anybody can repeat the message, so the source is charged,
    /// not the device.
    pub(super) fn refuse(mut self, context: &IngressContext, reason: RejectionReason) -> Vec<Outgoing> {
        let index = context.applied();
        let companions = self.companions();
        let refuse = |waiter: ResumeWaiter| {
            context.charge(waiter.received.charged_id(), reason, None);
            let (request, sealed) = waiter.seal(context, index, &Answer::Refused(reason));
            Outgoing::to(request.inbox, sealed)
        };
        std::iter::once(self).chain(companions).map(refuse).collect()
    }

    /// Seals the answer to the request.
    fn seal(mut self, context: &IngressContext, index: LogIndex, answer: &Answer) -> (InboundMessage, Bytes) {
        let cause = is_exporting().then(|| context.hidden_cause(self.slot, answer)).flatten();
        let InboundMessage { trace, kind, sender, .. } = &mut self.received;
        // Such a terminal asks no authorizer, so this is its only span.
        if cause.is_some() && trace.is_none() && context.spans.allows(self.slot, context.clock.now()) {
            *trace = Some(Trace::begin(None, *kind, sender));
        }
        let span = trace.as_mut().map(|trace| {
            let span = trace.verdict("granted");
            if let Answer::Refused(reason) = answer {
                trace.refused(reason);
            }
            if let Some(cause) = cause {
                trace.no_service(cause);
            }
            span
        });
        let _entered = span.as_ref().map(tracing::Span::enter);
        let head = &self.verified.head;
        let request = &self.received.payload;
        let sealed = seal_resume_answer(&self.secret, head, request, index, context.random(), answer);
        (self.received, sealed.into())
    }
}

/// A license token needs a P-384 signature, so it is made on those threads, once for all waiting messages. If they
/// are busy, the grant is not answered: the projector assumes that the device has its token once it uses the new epoch, so
/// no grant may lack its token. A repetition of the message finds the grant.
pub(super) fn answer(
    waiters: Vec<ResumeWaiter>,
    context: &Arc<IngressContext>,
    stamp: Timestamp,
    grant: Box<Grant>,
) -> Vec<Outgoing> {
    // All waiters sent the same message.
    let spread = waiters
        .first()
        .and_then(|first| context.spread_for(first.verified.head.offered, &first.received.source_id()));
    let extensions = waiters.first().map_or(0, |first| first.verified.head.offered.extensions());
    if grant.license.is_none() {
        context.counters.resumes.add(waiters.len());
        let answer = Answer::Granted(grant_body(context, stamp, &grant, None, spread, extensions));
        let seal = |waiter: ResumeWaiter| {
            let (request, sealed) = waiter.seal(context, grant.granted, &answer);
            Outgoing::to(request.inbox, sealed)
        };
        return waiters.into_iter().map(seal).collect();
    }
    let Ok(place) = context.pool.reserve(Work::Answer) else {
        return waiters.into_iter().flat_map(|waiter| waiter.unavailable(context)).collect();
    };
    context.counters.resumes.add(waiters.len());
    let context = Arc::clone(context);
    place.submit(move || {
        let key = context.projector.read(|fold| fold.device(grant.slot).map(|d| d.public_key().to_vec()));
        let key = key.and_then(|key| PublicKey::from_bytes(&key).ok());
        let answer = Answer::Granted(grant_body(
            &context,
            stamp,
            &grant,
            key.as_ref().zip(waiters.first().map(|first| first.trust.key_set)),
            spread,
            extensions,
        ));
        for waiter in waiters {
            let (request, sealed) = waiter.seal(&context, grant.granted, &answer);
            context
                .answered
                .lock()
                .insert(&request.payload, (AnswerBasis::Granted(grant.epoch), sealed.clone()));
            context.outbox.send_blocking(Outgoing::to(request.inbox, sealed));
        }
    });
    Vec::new()
}
