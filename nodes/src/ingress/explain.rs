//! Explains to agent developers which check rejected a message. It logs a debug line (`muster::refused`) that names the
//! deciding rule in docs/internals/protocol.md. With `limits.danger_explain_refusals`, it also sends that text to the sender, on
//! its reply subject with the suffix `.why`.
//!
//! Rejections themselves deliberately reveal less (protocol.md rule 16), so the message is checked again here, but only
//! if explanations are enabled.

use super::context::IngressContext;
use super::inbound_message::{MessageRefusal, RefusedMessage};
use crate::bus::subject::{Sender, UpKind};
use crate::bus::{Outgoing, Subject};
use events::ids::DeviceId;
use events::vocabulary::rejection::RejectionReason;
use protocol::envelope::{Header, MessageKind, ReceivedActivation, ReceivedResume, Ticket};
use serde_json::json;

/// The log target, which can be switched on alone: `RUST_LOG=muster::refused=debug`.
const TARGET: &str = "muster::refused";

/// The rule that decided, and what it found.
struct Explanation(u8, String);

impl IngressContext {
    /// Explains a refusal if explanations are switched on.
    pub fn explain(&self, refused: &MessageRefusal) {
        let is_logged = tracing::enabled!(target: TARGET, tracing::Level::DEBUG);
        if !is_logged && !self.explains_refusals {
            return;
        }
        let Some(RefusedMessage { kind, sender, payload }) = &refused.about else { return };
        let reason = refused.reason;
        let Explanation(rule, why) = self.why(*kind, sender, payload, reason);
        tracing::debug!(target: TARGET, ?kind, ?sender, %reason, rule, why);
        if let Some(inbox) = refused.inbox.clone().filter(|_| self.explains_refusals) {
            let subject = Subject::from(format!("{}.why", inbox.into_subject()));
            let text = json!({ "reason": reason.to_string(), "rule": rule, "why": why }).to_string();
            self.outbox.offer(Outgoing { subject, payload: text.into() });
        }
    }

    fn why(&self, kind: UpKind, sender: &Sender, payload: &[u8], reason: RejectionReason) -> Explanation {
        let why = |rule, text: &str| Explanation(rule, text.to_owned());
        match reason {
            RejectionReason::Malformed => malformed(kind, sender, payload),
            RejectionReason::TicketRefused => self.ticket(kind, payload),
            RejectionReason::NotAuthentic => self.not_authentic(kind, sender, payload),
            RejectionReason::Replayed => why(
                2,
                "this message was already answered: its sequence is at or below `acked`, or it belongs to \
                 an older epoch",
            ),
            RejectionReason::RateExceeded => {
                why(15, "the rate limit for this device or its source is exceeded")
            }
            RejectionReason::Unavailable => why(
                9,
                "this node cannot process the message now: it is lagging, waiting for a quorum, or overloaded",
            ),
            RejectionReason::Downgrade => why(17, "none of the offered cipher suites is allowed"),
            RejectionReason::EpochStale => {
                why(5, "the epoch is no longer valid: a different successor was confirmed")
            }
            RejectionReason::CodeRefused => why(16, "the code is unknown, void, or used by another device"),
            RejectionReason::NotLicensed => why(6, "the device has no active license, and sent no code"),
            RejectionReason::ReplySubject => why(13, "the reply subject is not under the sender's inbox"),
            RejectionReason::Oversized => why(13, "the message exceeds the protocol's maximum length"),
        }
    }

    fn ticket(&self, kind: UpKind, payload: &[u8]) -> Explanation {
        let ticket: Option<Ticket> = match kind {
            UpKind::Activation => ReceivedActivation::parse(payload).ok().map(|parsed| *parsed.ticket()),
            UpKind::Resume => ReceivedResume::parse(payload).ok().map(|parsed| parsed.head().ticket),
            _ => None,
        };
        let Some(ticket) = ticket else { return Explanation(1, "the message has no ticket".to_owned()) };
        let (generation, stamp) = self.projector.read(|fold| (fold.generation(), fold.stamp()));
        let refused = ticket.verify(&self.ticket_key(&ticket), generation, stamp).err();
        Explanation(
            1,
            refused.map_or_else(
                || "the ticket had expired when it was checked".to_owned(),
                |why| why.to_string(),
            ),
        )
    }

    fn not_authentic(&self, kind: UpKind, sender: &Sender, payload: &[u8]) -> Explanation {
        let Sender::Device(device) = sender else {
            return Explanation(
                25,
                "the MAC does not match this lot's tamper key, or the lot is unknown".to_owned(),
            );
        };
        let is_known = self.projector.read(|fold| fold.slot_of(device).is_some());
        if !is_known {
            return Explanation(16, format!("{device} is unknown: it is not in any imported manifest"));
        }
        match kind {
            UpKind::Activation => self.activation(device, payload),
            _ => self.epoch(device, payload),
        }
    }

    fn activation(&self, device: &DeviceId, payload: &[u8]) -> Explanation {
        let wrapped = self.projector.read(|fold| fold.device(fold.slot_of(device)?)?.pre_shared_key());
        let secret = wrapped.map(|wrapped| self.pre_shared_key(device, Some(&wrapped)));
        let Some(Ok(secret)) = secret else {
            return Explanation(19, "this node has no key for the device's secret".to_owned());
        };
        let (generation, stamp) = self.projector.read(|fold| (fold.generation(), fold.stamp()));
        let ticketed = ReceivedActivation::parse(payload)
            .and_then(|parsed| parsed.check_ticket(&self.ticket_key(parsed.ticket()), generation, stamp));
        match ticketed.and_then(|ticketed| ticketed.check_mac(&secret).map(drop)) {
            Err(_) => Explanation(15, "the MAC does not match the gate key".to_owned()),
            Ok(()) => Explanation(
                17,
                "the MAC is valid, but the signature check, the decryption, or the comparison of the record \
                 and hardware with the manifest failed"
                    .to_owned(),
            ),
        }
    }

    fn epoch(&self, device: &DeviceId, payload: &[u8]) -> Explanation {
        let header =
            [MessageKind::Heartbeat, MessageKind::Resume].map(|kind| Header::parse(payload, kind).ok());
        let Some(header) = header.into_iter().flatten().next() else {
            return Explanation(17, "no header".to_owned());
        };
        let epoch = header.epoch;
        let kept: Vec<_> = self.projector.read(|fold| {
            let view = fold.slot_of(device).and_then(|slot| fold.device(slot));
            view.iter().flat_map(|view| view.epochs()).map(|epoch| epoch.epoch).collect()
        });
        match kept.contains(&epoch) {
            true => {
                Explanation(17, format!("the authentication tag does not match the key of epoch {epoch}"))
            }
            false => {
                Explanation(5, format!("epoch {epoch} is not retained; the retained epochs are {kept:?}"))
            }
        }
    }
}

fn malformed(kind: UpKind, sender: &Sender, payload: &[u8]) -> Explanation {
    let expected = match kind {
        UpKind::Hello => MessageKind::Hello,
        UpKind::Activation => MessageKind::Activation,
        UpKind::Resume => MessageKind::Resume,
        UpKind::Heartbeat => MessageKind::Heartbeat,
        UpKind::Tamper => MessageKind::Tamper,
        UpKind::Update => MessageKind::Update,
    };
    match (Header::parse(payload, expected), sender) {
        (Err(_), _) => {
            Explanation(17, format!("the first 40 bytes are not a header of kind {}", expected as u8))
        }
        (Ok(header), Sender::Device(device)) if header.device != *device => {
            Explanation(13, format!("the header names {}, but the subject names {device}", header.device))
        }
        (Ok(_), _) => Explanation(
            17,
            format!("{} bytes are not a valid {} in this version", payload.len(), expected.as_str()),
        ),
    }
}
