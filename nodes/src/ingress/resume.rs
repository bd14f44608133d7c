//! Handles session resumes. They use only symmetric cryptography and take microseconds, so all terminals in a region
//! can reconnect at once.
//!
//! ```text
//!   message ─▶ ticket ─▶ decrypt with the secret of `from_epoch` ─▶ rate limit ─▶ wrap the next secret ─▶ batch
//!                                     │ in progress, or already granted                                     │
//!   reply ◀── encrypt with the same secret ◀── the grant in the projector, whichever node proposed it ◀─────┘
//! ```
//!
//! Invariants: every node replies from the grant that the projector stored, never from its own proposal (protocol.md
//! rule 5), and a duplicate resume is neither logged nor signed again; an unknown device, an unknown epoch and a bad
//! tag take the same time and get the same reply (rules 9 and 16).

mod commit;

use super::buckets::{Buckets, PairBuckets, Rate};
use super::context::{IngressContext, SUITES_ALLOWED};
use super::grant::AnswerBasis;
use super::hardware_key::KeyCheck;
use super::in_progress::{FirstRequest, JoinResult};
use super::inbound_message::InboundMessage;
use super::parking::WaitCondition;
use super::{AdmissionOutput, WaitState};
use crate::bus::Outgoing;
use commit::answer;
use events::identity::key::PreSharedKey;
use events::ids::{DeviceId, Epoch, Generation, LogIndex, Slot};
use events::limits::RESUME_INTERVAL_MILLIS_MIN;
use events::time::Timestamp;
use events::vocabulary::challenge::extensions::READS_REFUSAL_PROOFS;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{Suite, Wrapped};
use projector::Projector;
use projector::outcome::Grant;
use projector::view::EpochTrust;
use protocol::envelope::refusal::append_proof;
use protocol::envelope::resume::{ReceivedResume, VerifiedResume};
use protocol::envelope::{EnvelopeError, ResumptionSecret};
use std::sync::Arc;

/// The rate limit for authentic resumes of one device, which follow reboots and lost replies.
const RATE: Rate = Rate { burst: 12, every_millis: RESUME_INTERVAL_MILLIS_MIN };
/// The rate limit for duplicates of a resume, which anyone can send while its ticket is valid.
const REPEATED_RATE: Rate = Rate { burst: 8, every_millis: 5_000 };
const DEVICES_MAX: usize = 262_144;

pub(super) struct Resumes {
    context: Arc<IngressContext>,
    /// A device's latest session has its own bucket, so that clones with older sessions cannot use up its tokens.
    buckets: Buckets<(DeviceId, bool)>,
    repeated: PairBuckets,
    keys: KeyCheck,
}

/// The projector's state for the device and epoch of a resume.
struct View {
    generation: Generation,
    stamp: Timestamp,
    applied: LogIndex,
    from: Option<(Slot, Wrapped)>,
    trust: EpochTrust,
    firmware: u32,
}

enum Failure {
    /// Malformed, or its ticket is invalid.
    Refused(RejectionReason),
    /// No such device or epoch, or a bad tag.
    NotAuthentic,
    /// The epoch is revoked, or this node lacks its key.
    NoKey,
    /// The epoch is revoked, but the terminal has other firmware, which may pin the new keys.
    NeedsRekey,
}

/// The first of a set of identical resumes, keyed by device, epoch and client nonce.
type FirstResume = FirstRequest<(Slot, Epoch, [u8; 16]), ResumeWaiter>;

/// A verified resume that waits to be committed.
pub(super) struct ResumeWaiter {
    received: InboundMessage,
    verified: VerifiedResume,
    /// The secret of the epoch that is resumed from.
    secret: ResumptionSecret,
    slot: Slot,
    trust: EpochTrust,
    suite: Suite,
    attempts: u32,
    /// The repetitions that arrived meanwhile, if this is the first.
    first: Option<FirstResume>,
}

impl Resumes {
    pub fn new(context: Arc<IngressContext>) -> Self {
        Resumes {
            buckets: Buckets::new(RATE, DEVICES_MAX),
            repeated: PairBuckets::new(REPEATED_RATE, &*context.entropy),
            keys: KeyCheck::new(Arc::clone(&context)),
            context,
        }
    }

    /// `expired` says that the message has waited long enough for this node to catch up.
    pub fn admit(&mut self, received: InboundMessage, expired: bool, admitted: &mut AdmissionOutput) {
        let span = received.trace.as_ref().map(|trace| trace.admission());
        let _entered = span.as_ref().map(tracing::Span::enter);
        let Some((device, from_epoch)) = named(&received) else {
            return self.refuse(received, RejectionReason::Malformed, admitted);
        };
        if self.context.failures.are_too_many(&received, self.context.now_millis()) {
            return self.refuse(received, RejectionReason::RateExceeded, admitted);
        }
        let view = self.context.projector.read(|fold| View::of(fold, device, from_epoch));
        match self.open(&received, device, from_epoch, &view) {
            Ok((verified, secret, slot)) => {
                self.pass(received, verified, secret, (slot, view.trust), admitted)
            }
            Err(Failure::NotAuthentic) => self.fail(received, view.applied, expired, admitted),
            Err(Failure::Refused(reason)) => self.refuse(received, reason, admitted),
            Err(Failure::NeedsRekey) => {
                let prove = self.prover(&received, true);
                admitted.answers.extend(
                    self.context.refuse_unjudged(received.refused(RejectionReason::NotAuthentic)).map(prove),
                );
            }
            Err(Failure::NoKey) => {
                let refused = received.refused(RejectionReason::NotAuthentic);
                admitted.answers.extend(self.context.refuse_unjudged(refused));
            }
        }
    }

    fn open(
        &self,
        received: &InboundMessage,
        device: DeviceId,
        from_epoch: Epoch,
        view: &View,
    ) -> Result<(VerifiedResume, ResumptionSecret, Slot), Failure> {
        let refused = |error: EnvelopeError| Failure::Refused(error.reason());

        let parsed = ReceivedResume::parse(&received.payload).map_err(refused)?;
        self.context.note_foreign_ticket(&parsed.head().ticket, view.generation);
        let ticketed = parsed
            .check_ticket(&self.context.ticket_key(&parsed.head().ticket), view.generation, view.stamp)
            .map_err(refused)?;
        let secret =
            self.context.resumption_secret(&device, from_epoch, view.from.as_ref().map(|from| &from.1));
        let secret = secret.or(Err(Failure::NoKey))?;
        match (ticketed.open(&secret), &view.from) {
            (Ok(verified), _) if view.trust.is_revoked && verified.body.firmware != view.firmware => {
                Err(Failure::NeedsRekey)
            }
            _ if view.trust.is_revoked => Err(Failure::NoKey),
            (Ok(verified), Some((slot, _))) => Ok((verified, secret, *slot)),
            (Ok(_), None) | (Err(_), _) => Err(Failure::NotAuthentic),
        }
    }

    fn pass(
        &mut self,
        received: InboundMessage,
        verified: VerifiedResume,
        secret: ResumptionSecret,
        (slot, trust): (Slot, EpochTrust),
        admitted: &mut AdmissionOutput,
    ) {
        let Some(received) =
            self.keys.pass(received, (slot, verified.head.offered), trust.is_exposed, admitted)
        else {
            return;
        };
        let device = verified.head.device;
        let key = (slot, verified.head.from_epoch, verified.head.client_nonce);
        let suite = verified.head.offered.choose(SUITES_ALLOWED);
        let chosen = suite.unwrap_or(SUITES_ALLOWED[0]);
        let waiter =
            ResumeWaiter { received, verified, secret, slot, trust, suite: chosen, attempts: 0, first: None };
        if self.context.resumes_under_way.contains(&key) && !self.may_repeat(&waiter) {
            return self.refuse(waiter.received, RejectionReason::RateExceeded, admitted);
        }
        let mut waiter = match self.context.resumes_under_way.join(key, waiter) {
            JoinResult::First(first, waiter) => ResumeWaiter { first: Some(first), ..waiter },
            JoinResult::Companion => return,
            JoinResult::Full(waiter) => {
                return self.refuse(waiter.received, RejectionReason::RateExceeded, admitted);
            }
        };
        // Committed but not applied here, so the grant is not known yet.
        if self.context.is_under_way(&waiter.received.tag()) {
            return;
        }
        if let Some((stamp, grant)) = waiter.kept(&self.context) {
            waiter.first = None;
            return admitted.answers.extend(self.repeat(waiter, stamp, grant));
        }
        let now = self.context.now_millis();
        let is_latest = |fold: &Projector| fold.device(slot).is_some_and(|device| device.is_latest(key.1));
        if !self.buckets.take((device, !trust.is_exposed && self.context.projector.read(is_latest)), now) {
            // The decryption was wasted, so it counts against the source.
            self.context.failures.note(&waiter.received, now);
            let refused = waiter.received.refused(RejectionReason::RateExceeded);
            return admitted.answers.extend(self.context.refuse_in_session(refused, device, trust));
        }
        admitted.answers.extend(match suite {
            Ok(_) => waiter.propose(&self.context, None),
            Err(error) => waiter.refuse(&self.context, error.reason()),
        });
    }

    /// Replies with the grant that the projector stored. Excess duplicates are charged to the source, since anyone can
    /// replay a message.
    fn repeat(&mut self, waiter: ResumeWaiter, stamp: Timestamp, grant: Box<Grant>) -> Vec<Outgoing> {
        if !self.may_repeat(&waiter) {
            let refused = waiter.received.refused(RejectionReason::RateExceeded);
            return self.context.refuse(refused).into_iter().collect();
        }
        let answered = self.context.answered.lock().find(&waiter.received.payload);
        match answered {
            Some((AnswerBasis::Granted(epoch), sealed))
                if epoch == grant.epoch && grant.license.is_some() =>
            {
                self.context.counters.resumes.add(1);
                vec![Outgoing::to(waiter.received.inbox, sealed)]
            }
            Some(_) | None => answer(vec![waiter], &self.context, stamp, grant),
        }
    }

    /// A repetition costs the source a token, and the device none. Too many repetitions count like messages that are
    /// not authentic.
    fn may_repeat(&mut self, waiter: &ResumeWaiter) -> bool {
        let now = self.context.now_millis();
        let may = self.repeated.take(waiter.slot, waiter.received.source(), now);
        if !may {
            self.context.failures.note(&waiter.received, now);
        }
        may
    }

    /// Refuses a message that is not authentic as far as this node knows. It may not know the epoch yet (protocol.md
    /// rule 9).
    fn fail(
        &self,
        received: InboundMessage,
        applied: LogIndex,
        expired: bool,
        admitted: &mut AdmissionOutput,
    ) {
        let patience = self.context.patience(received.arrived_millis, applied, expired);
        let is_caught_up = matches!(patience, WaitState::CaughtUp);
        let reason = match patience {
            WaitState::Waits => return admitted.waiting.push((received, WaitCondition::CaughtUp)),
            // The sender has seen entries that this node has not applied, so this node cannot evaluate the message.
            WaitState::Over if ticket_applied(&received).is_some_and(|ticket| ticket > applied) => {
                RejectionReason::Unavailable
            }
            WaitState::CaughtUp | WaitState::Over => RejectionReason::NotAuthentic,
        };
        self.context.failures.note(&received, self.context.now_millis());
        let prove = self.prover(&received, is_caught_up);
        admitted.answers.extend(self.context.refuse(received.refused(reason)).map(prove));
    }

    /// Returns a function that appends the proof to this request's refusal, so that the agent re-keys without delay.
    fn prover(
        &self,
        received: &InboundMessage,
        is_caught_up: bool,
    ) -> impl FnOnce(Outgoing) -> Outgoing + use<> {
        let (key, request) = (self.key_for_proof(received, is_caught_up), received.payload.clone());
        move |answer| match key {
            Some(key) => Outgoing { payload: append_proof(&answer.payload, &key, &request).into(), ..answer },
            None => answer,
        }
    }

    /// Returns `None` if the agent does not support proofs. Returns a decoy key if the device is unknown (protocol.md
    /// rule 16), or if an entry that this node lacks may grant the epoch. An epoch that was granted and then dropped
    /// never returns.
    fn key_for_proof(&self, received: &InboundMessage, is_caught_up: bool) -> Option<PreSharedKey> {
        let head = *ReceivedResume::parse(&received.payload).ok()?.head();
        (head.offered.extensions() & READS_REFUSAL_PROOFS != 0).then_some(())?;
        let wrapped = self.context.projector.read(|fold| {
            let device = fold.device(fold.slot_of(&head.device)?)?;
            (is_caught_up || head.from_epoch < device.next_epoch()).then(|| device.pre_shared_key())?
        });
        self.context.pre_shared_key(&head.device, wrapped.as_ref()).ok()
    }

    fn refuse(&self, received: InboundMessage, reason: RejectionReason, admitted: &mut AdmissionOutput) {
        admitted.answers.extend(self.context.refuse(received.refused(reason)));
    }
}

/// The applied index of the resume's ticket.
fn ticket_applied(received: &InboundMessage) -> Option<LogIndex> {
    Some(ReceivedResume::parse(&received.payload).ok()?.head().ticket.applied)
}

/// Device and epoch, if header and subject name the same device (protocol.md rule 13).
fn named(received: &InboundMessage) -> Option<(DeviceId, Epoch)> {
    let parsed = ReceivedResume::parse(&received.payload).ok()?;
    let head = parsed.head();
    (Some(head.device) == received.device()).then_some((head.device, head.from_epoch))
}

impl View {
    fn of(fold: &Projector, device: DeviceId, from_epoch: Epoch) -> Self {
        let from = fold.slot_of(&device).and_then(|slot| {
            let epoch = fold.device(slot)?.epoch_view(from_epoch)?;
            Some((slot, epoch.resumption()))
        });
        let known = from.as_ref().and_then(|(slot, _)| fold.device(*slot));
        let (trust, firmware) =
            known.map(|it| (it.epoch_trust(from_epoch), it.firmware())).unwrap_or_default();
        View {
            generation: fold.generation(),
            stamp: fold.stamp(),
            applied: fold.applied(),
            from,
            trust,
            firmware,
        }
    }
}
