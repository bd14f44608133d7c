//! Handles activations and re-keys: cheap checks first, then P-384 work on dedicated threads, then the log.
//!
//! ```text
//!   message ─▶ gates.rs ──▶ │ open.rs, on a P-384 thread │ ──▶ wrap, propose ──▶ batch
//!               ticket      │ signature, HPKE            │                         │
//!               MAC         │ code, fingerprint, suite   │                         ▼
//!               duplicates                                         grant, as stored by the projector
//!               rate limit                                                         │
//!   reply ◀── encrypt, license token (on a P-384 thread) ◀─────────────────────────┘
//! ```
//!
//! Invariants: no P-384 work happens before all checks pass (protocol.md rule 15); once the message is decrypted,
//! rejections are encrypted, and all rejected codes get the same reply (rule 16); a duplicate transcript is neither
//! decrypted while the first is in progress, nor proposed after it was granted.

mod gates;
mod limits;
mod open;

pub(super) use limits::ActivationLimits;

use super::AdmissionOutput;
use super::context::IngressContext;
use super::grant::{AnswerBasis, grant_body, pins_seen};
use super::hardware_key::logged_about;
use super::in_progress::FirstRequest;
use super::inbound_message::InboundMessage;
use super::pool::Work;
use super::settle::{EventWaiter, Moment};
use crate::bus::Outgoing;
use bytes::Bytes;
use events::identity::key::PublicKey;
use events::ids::{CodeDigest, Epoch, LogIndex, Slot};
use events::keyring::Purpose;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{ComponentKind, Suite};
use events::vocabulary::{AbilitiesSeen, DeviceActivated, Event};
use gates::Gates;
use projector::Projector;
use projector::outcome::{Grant, Outcome};
use protocol::envelope::activation::key_set_of;
use protocol::envelope::session::EpochBinding;
use protocol::envelope::{
    ActivationBody, Answer, VerifiedActivation, after_activation, seal_activation_answer,
};
use std::sync::Arc;

/// The maximum number of proposals for one message, if other requests take the epoch first.
pub(super) const ATTEMPTS_MAX: u32 = 3;

pub(super) struct Activations {
    context: Arc<IngressContext>,
    gates: Gates,
}

/// A verified activation that waits to be committed.
pub(super) struct ActivationWaiter {
    received: InboundMessage,
    verified: VerifiedActivation,
    public_key: PublicKey,
    slot: Slot,
    suite: Suite,
    code: Option<CodeDigest>,
    mismatched: Vec<ComponentKind>,
    /// A thief may have attached a new ticket to an old activation, so it is not counted against the device.
    may_be_replayed: bool,
    attempts: u32,
    /// Duplicates with the same transcript, each with a valid MAC and its own ticket.
    first: FirstRequest<[u8; 32], InboundMessage>,
}

impl Activations {
    pub fn new(context: Arc<IngressContext>) -> Self {
        Activations { gates: Gates::new(Arc::clone(&context)), context }
    }

    /// `expired` says that the message has waited long enough for this node to catch up.
    pub fn admit(&mut self, received: InboundMessage, expired: bool, admitted: &mut AdmissionOutput) {
        let Some(gated) = self.gates.pass(received, expired, admitted) else { return };
        // Reserve the pool slot first, since a rejected closure would be dropped with the message that it owns.
        let Ok(place) = self.context.pool.reserve(Work::Open) else {
            return admitted.answers.extend(gated.unavailable(&self.context));
        };
        let context = Arc::clone(&self.context);
        place.submit(move || open::run(&context, gated));
    }
}

impl ActivationWaiter {
    pub fn received(&self) -> &InboundMessage {
        &self.received
    }

    /// The earlier grant for this transcript, and the index and time of this node's projector.
    fn kept(&self, context: &IngressContext) -> Option<(Moment, Box<Grant>)> {
        context.projector.read(|fold| {
            let grant = fold.device(self.slot)?.activated_before(&self.verified.transcript)?;
            Some((Moment { index: fold.applied(), stamp: fold.stamp() }, grant))
        })
    }

    /// Proposes the activation with the epoch that this node expects, or with the one that the projector returned.
    fn propose(mut self, context: &Arc<IngressContext>, expected: Option<Epoch>) -> Vec<Outgoing> {
        if let Some(trace) = &mut self.received.trace {
            trace.propose();
        }
        let claimed = self.verified.body.epoch_claimed;
        let known =
            context.projector.read(|fold| Some(fold.device(self.slot)?.epoch_for_activation(claimed)));
        let Some(epoch) = expected.or(known) else {
            return self.unavailable(context);
        };
        let event = Event::from(self.event(context, epoch));
        // If the message lost a race, the queue still remembers its first proposal.
        let tag = (self.attempts == 0).then(|| self.received.tag());
        if self.attempts == 0 {
            context.tell_connection(self.slot, self.verified.device, &self.received);
        }
        let seen = self.abilities(context);
        self.attempts += 1;
        context.propose(seen, event, tag, EventWaiter::Activation(Box::new(self)))
    }

    /// The events that log the agent's capabilities and hardware key, once all members support them.
    fn abilities(&self, context: &IngressContext) -> Vec<Event> {
        let VerifiedActivation { device, offered, ticket, body, .. } = &self.verified;
        let (device, boot) = (*device, body.boot);
        let (abilities, key) =
            context.projector.read(|fold| logged_about(fold, &self.received, (self.slot, boot), *offered));
        let signed_ticket = body.is_signed_over(ticket);
        let says_something = abilities != 0 || signed_ticket;
        let seen = says_something.then(|| AbilitiesSeen { device, boot, abilities, signed_ticket }.into());
        let pins = pins_seen((device, boot), *offered, Default::default());
        key.into_iter().chain(seen).chain(pins).collect()
    }

    /// A fresh server nonce for every proposal; the resumption secret of the new epoch goes into the event, wrapped.
    fn event(&self, context: &IngressContext, epoch: Epoch) -> DeviceActivated {
        let VerifiedActivation { device, offered, ticket, body, exporter, transcript, signature } =
            &self.verified;
        // The code, the record and the components have already been checked.
        let ActivationBody {
            boot,
            boot_count,
            firmware,
            epoch_claimed,
            code: _,
            record: _,
            random: _,
            components: _,
        } = *body;
        let server_nonce = context.random();
        let binding = EpochBinding { device: *device, epoch, offered: *offered, suite: self.suite };
        let secret = after_activation(exporter, &server_nonce, &binding);
        let wrap = |secret| {
            context.keyring.current().wrap(
                &mut context.rng(),
                Purpose::Resumption,
                device.as_bytes(),
                epoch,
                secret,
            )
        };
        DeviceActivated {
            device: *device,
            code: self.code,
            transcript: transcript.clone(),
            signature: signature.as_bytes().to_vec(),
            mismatched: self.mismatched.clone(),
            ticket_generation: ticket.generation,
            ticket_applied: ticket.applied,
            boot,
            boot_count,
            firmware,
            suite: self.suite,
            epoch,
            epoch_claimed,
            server_nonce,
            resumption: wrap(secret.as_bytes()),
            source: self.received.source_id(),
        }
    }

    /// Replies with the outcome. A grant is encrypted on a P-384 thread, since it includes a license token.
    pub fn settle(self, context: &Arc<IngressContext>, moment: Moment, outcome: Outcome) -> Vec<Outgoing> {
        match outcome {
            Outcome::Activated(grant) => {
                let Ok(place) = context.pool.reserve(Work::Answer) else {
                    // The projector keeps the grant, so a retry of the message will find it.
                    return self.unavailable(context);
                };
                let context = Arc::clone(context);
                place.submit(move || {
                    for answer in self.seal_grant(&context, moment, &grant) {
                        context.outbox.send_blocking(answer);
                    }
                });
                Vec::new()
            }
            Outcome::Raced { expected } if self.attempts < ATTEMPTS_MAX => {
                self.propose(context, Some(expected))
            }
            Outcome::Refused(reason) => self.refuse(context, reason),
            _ => self.unavailable(context),
        }
    }

    /// Seals the grant. It needs P-384 operations, so it runs on their threads.
    fn seal_grant(mut self, context: &IngressContext, moment: Moment, grant: &Grant) -> Vec<Outgoing> {
        context.counters.activations.add(1);
        let span = self.received.trace.as_mut().map(|trace| trace.verdict("granted"));
        let _entered = span.as_ref().map(tracing::Span::enter);
        let spread = context.spread_for(self.verified.offered, &self.received.source_id());
        let answer = Answer::Granted(grant_body(
            context,
            moment.stamp,
            grant,
            Some(&self.public_key).zip(key_set_of(&self.verified.transcript)),
            spread,
            self.verified.offered.extensions(),
        ));
        self.seal(context, grant.granted, &answer, &AnswerBasis::Granted(grant.epoch))
    }

    /// Rejects all waiting messages with an unencrypted reply.
    pub fn unavailable(self, context: &IngressContext) -> Vec<Outgoing> {
        let all = std::iter::once(self.received).chain(self.first.companions());
        all.filter_map(|received| context.refuse(received.refused(RejectionReason::Unavailable))).collect()
    }

    /// Rejects with an encrypted reply. This counts against both source and device, since the device signed the
    /// request.
    fn refuse(mut self, context: &IngressContext, reason: RejectionReason) -> Vec<Outgoing> {
        if let Some(trace) = &mut self.received.trace {
            trace.refused(reason);
            if let Some(code) = &self.code {
                trace.refused_code(context.projector.read(|projector| projector.code(code)));
            }
        }
        // The transcript identifies an activation (rule 17), so a repetition, by the agent or by an attacker who
        // captured it, does not count as another guess. A guess that had to wait first still counts once.
        let refusal = [&self.verified.transcript[..], &[reason as u8]].concat();
        if context.refused_transcripts.lock().insert(&refusal, ()) {
            let (source, device) = (self.received.charged_id(), self.verified.device);
            match self.code.filter(|_| reason == RejectionReason::CodeRefused) {
                _ if self.may_be_replayed => context.charge(source, reason, None),
                Some(code) => context.charge_code(code, device, source),
                None => context.charge(source, reason, Some(device)),
            }
        } else {
            context.counters.refuse(reason);
        }
        // The former device of a transferred license gets the same answer as for any refused code (rule 16), but is
        // not counted as guessing.
        let told = match reason {
            RejectionReason::NotLicensed if self.code.is_some() => RejectionReason::CodeRefused,
            other => other,
        };
        let (index, code, boot) = (context.applied(), self.code, self.verified.body.boot);
        let transcript = &self.verified.transcript;
        let judge = |fold: &Projector| fold.judge_activation(self.slot, code.as_ref(), &boot, transcript);
        let judged = context.projector.read(judge);
        self.seal(context, index, &Answer::Refused(told), &AnswerBasis::Refused(code, boot, judged))
    }

    /// Replies to all waiting messages, binding each reply to its own request, and caches the replies.
    fn seal(
        mut self,
        context: &IngressContext,
        index: LogIndex,
        answer: &Answer,
        said: &AnswerBasis,
    ) -> Vec<Outgoing> {
        if let Some(trace) = &mut self.received.trace
            && let Some(cause) = context.hidden_cause(self.slot, answer)
        {
            trace.no_service(cause);
        }
        let exporter = &self.verified.exporter;
        let seal = |received: InboundMessage| {
            let request = &received.payload;
            let sealed: Bytes =
                seal_activation_answer(exporter, request, index, context.random(), answer).into();
            context.answered.lock().insert(request, (said.clone(), sealed.clone()));
            Outgoing::to(received.inbox, sealed)
        };
        std::iter::once(self.received).chain(self.first.companions()).map(seal).collect()
    }
}
