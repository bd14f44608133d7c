//! The cheap checks that precede P-384 work, in this order: ticket, MAC, hardware key, duplicate detection, and the
//! per-device rate limit (protocol.md rule 15).
//!
//! Invariants: an unknown device takes the same time and gets the same reply as a bad MAC (rule 16); a duplicate costs
//! its source one rate-limit token, but no P-384 operation and none of the device's tokens.

use super::limits::{self, Allowance};
use crate::bus::Outgoing;
use crate::ingress::buckets::{PairBuckets, Rate};
use crate::ingress::context::IngressContext;
use crate::ingress::grant::AnswerBasis;
use crate::ingress::hardware_key::KeyCheck;
use crate::ingress::in_progress::{FirstRequest, JoinResult};
use crate::ingress::inbound_message::InboundMessage;
use crate::ingress::parking::WaitCondition;
use crate::ingress::{AdmissionOutput, WaitState};
use events::identity::key::PreSharedKey;
use events::ids::{DeviceId, Generation, LogIndex, Slot};
use events::keyring::KeyNumbers;
use events::time::Timestamp;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::Wrapped;
use projector::Projector;
use projector::outcome::Grant;
use protocol::envelope::ReceivedActivation;
use protocol::envelope::activation::key_set_of;
use sha2::{Digest, Sha256};
use std::sync::Arc;

/// The rate limit for duplicates of an activation, which anyone can send while its ticket is valid.
const REPEATED_RATE: Rate = Rate { burst: 8, every_millis: 5_000 };

pub struct Gates {
    context: Arc<IngressContext>,
    /// When the next warning about an unusable key set may be logged.
    warns_at_millis: u64,
    repeated: PairBuckets,
    keys: KeyCheck,
}

/// An activation that passed all checks.
pub struct CheckedActivation {
    pub received: InboundMessage,
    pub slot: Slot,
    pub pre_shared: PreSharedKey,
    /// Uncompressed point, as the log has it.
    pub public_key: Vec<u8>,
    /// The generation against which the ticket was checked.
    pub generation: Generation,
    pub stamp: Timestamp,
    /// Collects duplicates with the same transcript that arrive in the meantime.
    pub first: FirstActivation,
    pub allowance: Allowance,
    /// A thief has the pre-shared key, and the NATS login does not identify the device.
    pub may_be_forged: bool,
}

type FirstActivation = FirstRequest<[u8; 32], InboundMessage>;

/// The projector's state for the device of an activation.
struct View {
    generation: Generation,
    stamp: Timestamp,
    applied: LogIndex,
    known: Option<KnownDevice>,
    key_sets: KeyNumbers,
}

struct KnownDevice {
    slot: Slot,
    public_key: Vec<u8>,
    pre_shared: Wrapped,
}

enum Failure {
    Refused(RejectionReason),
    /// The device is unknown, or the MAC is wrong. The ticket proves that the sender contacted the cluster after this
    /// index.
    NotAuthentic {
        heard_after: LogIndex,
    },
    /// This node's keyring lacks the key of the device's secret: another node may have it.
    NoKey,
}

impl Gates {
    pub fn new(context: Arc<IngressContext>) -> Self {
        let repeated = PairBuckets::new(REPEATED_RATE, &*context.entropy);
        Gates { keys: KeyCheck::new(Arc::clone(&context)), context, warns_at_millis: 0, repeated }
    }

    /// `expired` says that the message has waited long enough for this node to catch up.
    pub fn pass(
        &mut self,
        received: InboundMessage,
        expired: bool,
        admitted: &mut AdmissionOutput,
    ) -> Option<CheckedActivation> {
        let Some(device) = device_of(&received) else {
            return self.refuse(received, RejectionReason::Malformed, admitted);
        };
        if self.context.failures.are_too_many(&received, self.context.now_millis()) {
            return self.refuse(received, RejectionReason::RateExceeded, admitted);
        }
        let view = self.context.projector.read(|fold| View::of(fold, &device));
        let ((pre_shared, heard_after), known) = match self.check(&received, device, &view) {
            Ok(checked) => (checked, view.known?),
            Err(Failure::Refused(reason)) => return self.refuse(received, reason, admitted),
            Err(Failure::NotAuthentic { heard_after }) => {
                self.fail(received, heard_after, view.applied, expired, admitted);
                return None;
            }
            Err(Failure::NoKey) => {
                let refused = received.refused(RejectionReason::Unavailable);
                admitted.answers.extend(self.context.refuse_unjudged(refused));
                return None;
            }
        };
        let View { generation, stamp, applied, key_sets, .. } = view;
        // The sender's code or license may be in an entry that this node has not applied.
        let patience = self.context.patience(received.arrived_millis, applied, expired);
        if heard_after > applied && matches!(patience, WaitState::Waits) {
            admitted.waiting.push((received, WaitCondition::Applied(heard_after)));
            return None;
        }
        let KnownDevice { slot, public_key, .. } = known;
        let offered = ReceivedActivation::parse(&received.payload).ok()?.header().offered();
        let may_be_forged = key_sets.stolen_through > 0 && received.terminal().is_none();
        let key_set = key_set_of(&received.payload)?;
        let is_logged = (key_sets.oldest..=key_sets.newest).contains(&key_set);
        if !is_logged || self.context.keyring.current().key_set(key_set).is_none() {
            if self.warns_at_millis <= self.context.now_millis() {
                self.warns_at_millis = self.context.now_millis() + 60_000;
                tracing::warn!(%device, key_set, "a terminal pins a retired or unknown key set, and cannot activate");
            }
            admitted
                .answers
                .extend(self.context.refuse_unjudged(received.refused(RejectionReason::Unavailable)));
            return None;
        }
        let received = self.keys.pass(received, (slot, offered), may_be_forged, admitted)?;
        let (received, first, allowance) = self.once(received, (slot, device), may_be_forged, admitted)?;
        Some(CheckedActivation {
            received,
            slot,
            pre_shared,
            public_key,
            generation,
            stamp,
            first,
            allowance,
            may_be_forged,
        })
    }

    /// Passes only new activations. Duplicates get the cached reply, or wait for the one in progress.
    fn once(
        &mut self,
        received: InboundMessage,
        (slot, device): (Slot, DeviceId),
        may_be_forged: bool,
        admitted: &mut AdmissionOutput,
    ) -> Option<(InboundMessage, FirstActivation, Allowance)> {
        let transcript = ReceivedActivation::parse(&received.payload).ok()?.transcript().to_vec();
        let key: [u8; 32] = Sha256::digest(&transcript).into();
        let under_way = self.context.activations_under_way.contains(&key);
        let kept = self.context.projector.read(|fold| fold.device(slot)?.activated_before(&transcript));
        let answered = self.context.answered.lock().find(&received.payload);
        let answered =
            answered.filter(|(said, _)| self.still_holds(said, slot, kept.as_deref(), &transcript));
        let now = self.context.now_millis();
        // Anybody can repeat a message, so the source is charged, not the device.
        let repeats = under_way || kept.is_some() || answered.is_some();
        if repeats && !self.repeated.take(slot, received.source(), now) {
            self.context.failures.note(&received, now);
            return self.refuse(received, RejectionReason::RateExceeded, admitted);
        }
        if let Some((_, sealed)) = answered {
            admitted.answers.push(Outgoing::to(received.inbox, sealed));
            return None;
        }
        let (first, received) = match self.context.activations_under_way.join(key, received) {
            JoinResult::First(first, received) => (first, received),
            JoinResult::Companion => return None,
            JoinResult::Full(received) => {
                return self.refuse(received, RejectionReason::RateExceeded, admitted);
            }
        };
        if self.context.is_under_way(&received.tag()) {
            return None;
        }
        let allowance = match (repeats, may_be_forged) {
            (true, _) => Allowance::Granted,
            (false, true) => Allowance::Deferred,
            (false, false) => limits::charge(&self.context, slot, device),
        };
        if allowance == Allowance::Exceeded {
            // The decryption was wasted, so it counts against the source.
            self.context.failures.note(&received, now);
            let refused = received.refused(RejectionReason::RateExceeded);
            admitted.answers.extend(self.context.refuse_device(refused, device));
            return None;
        }
        Some((received, first, allowance))
    }

    /// Whether a cached reply is still consistent with the current state.
    fn still_holds(&self, said: &AnswerBasis, slot: Slot, kept: Option<&Grant>, transcript: &[u8]) -> bool {
        match said {
            AnswerBasis::Granted(epoch) => kept.is_some_and(|grant| grant.epoch == *epoch),
            AnswerBasis::Refused(code, boot, judged) => {
                let judge = |fold: &Projector| fold.judge_activation(slot, code.as_ref(), boot, transcript);
                kept.is_none() && self.context.projector.read(judge) == *judged
            }
        }
    }

    /// Checks the ticket and MAC. Returns the device's key, and the index after which the sender contacted the cluster.
    fn check(
        &self,
        received: &InboundMessage,
        device: DeviceId,
        view: &View,
    ) -> Result<(PreSharedKey, LogIndex), Failure> {
        let refused = |error: protocol::envelope::EnvelopeError| Failure::Refused(error.reason());
        let parsed = ReceivedActivation::parse(&received.payload).map_err(refused)?;
        let heard_after = parsed.ticket().applied;
        self.context.note_foreign_ticket(parsed.ticket(), view.generation);
        let ticket_key = &self.context.ticket_key(parsed.ticket());
        let ticketed = parsed.check_ticket(ticket_key, view.generation, view.stamp).map_err(refused)?;
        let pre_shared =
            self.context.pre_shared_key(&device, view.known.as_ref().map(|known| &known.pre_shared));
        let pre_shared = pre_shared.or(Err(Failure::NoKey))?;
        match ticketed.check_mac(&pre_shared) {
            Ok(_) if view.known.is_some() => Ok((pre_shared, heard_after)),
            _ => Err(Failure::NotAuthentic { heard_after }),
        }
    }

    /// A failure counts only if this node applied the log as far as the sender knows it (protocol.md rule 9): a later
    /// entry may have imported the device.
    fn fail(
        &self,
        received: InboundMessage,
        heard_after: LogIndex,
        applied: LogIndex,
        expired: bool,
        admitted: &mut AdmissionOutput,
    ) {
        let patience = self.context.patience(received.arrived_millis, applied, expired);
        let reason = match patience {
            WaitState::Waits if heard_after > applied => {
                return admitted.waiting.push((received, WaitCondition::Applied(heard_after)));
            }
            WaitState::Over if heard_after > applied => RejectionReason::Unavailable,
            WaitState::Waits | WaitState::Over | WaitState::CaughtUp => RejectionReason::NotAuthentic,
        };
        self.context.failures.note(&received, self.context.now_millis());
        self.refuse::<()>(received, reason, admitted);
    }

    fn refuse<T>(
        &self,
        received: InboundMessage,
        reason: RejectionReason,
        admitted: &mut AdmissionOutput,
    ) -> Option<T> {
        let answer: Option<Outgoing> = self.context.refuse(received.refused(reason));
        admitted.answers.extend(answer);
        None
    }
}

/// The device, if header and subject name the same one (protocol.md rule 13).
fn device_of(received: &InboundMessage) -> Option<DeviceId> {
    let device = ReceivedActivation::parse(&received.payload).ok()?.header().device;
    (Some(device) == received.device()).then_some(device)
}

impl CheckedActivation {
    /// Rejects all waiting messages with an unencrypted reply.
    pub fn unavailable(self, context: &IngressContext) -> Vec<Outgoing> {
        let all = std::iter::once(self.received).chain(self.first.companions());
        all.filter_map(|received| context.refuse(received.refused(RejectionReason::Unavailable))).collect()
    }
}

impl View {
    fn of(fold: &Projector, device: &DeviceId) -> Self {
        let known = fold.slot_of(device).and_then(|slot| fold.device(slot)).and_then(|known| {
            Some(KnownDevice {
                slot: known.slot(),
                public_key: known.public_key().to_vec(),
                pre_shared: known.pre_shared_key()?,
            })
        });
        View {
            generation: fold.generation(),
            stamp: fold.stamp(),
            applied: fold.applied(),
            known,
            key_sets: fold.key_rotation().key_sets,
        }
    }
}
