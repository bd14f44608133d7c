//! A message whose subject was parsed: its sender, its source, and the inbox for answers.

use super::queue::MessageTag;
use super::trace::Trace;
use crate::bus::subject::{ReplyInbox, Sender, UpKind, UpSubject, source_of, terminal_of};
use crate::bus::{Message, Subject};
use bytes::Bytes;
use events::identity::hardware_key::HardwareKey;
use events::ids::{DeviceId, SourceId};
use events::limits::MESSAGE_BYTES_MAX;
use events::vocabulary::rejection::RejectionReason;
use protocol::envelope::signed_request::SignedRequest;
use std::ops::Range;

/// The payload is neither trusted nor read yet.
#[derive(Debug)]
pub struct InboundMessage {
    pub kind: UpKind,
    pub sender: Sender,
    /// For a signed request, the activation or resume inside it.
    pub payload: Bytes,
    pub signed: Option<Box<SignedMessage>>,
    pub inbox: ReplyInbox,
    pub trace: Option<Box<Trace>>,
    /// The time of its arrival, by this node's monotonic clock.
    pub arrived_millis: u64,
    subject: Subject,
    region: Range<usize>,
    source: Range<usize>,
    /// The position of the sender's id in the subject. It is set only for connections that logged in through the auth
    /// callout, which can publish under no other id.
    terminal: Option<Range<usize>>,
}

/// A request with the signature of a hardware key, as it arrived.
#[derive(Debug)]
pub struct SignedMessage {
    pub bytes: Bytes,
    /// Whether the CPU time to verify its signature has already been spent.
    pub was_checked: bool,
    /// The key, once its signature is verified.
    pub proven: Option<HardwareKey>,
}

/// A refused message, with what the refusal needs.
#[derive(Debug)]
pub struct MessageRefusal {
    pub reason: RejectionReason,
    /// None if the subject names none.
    pub source: Option<SourceId>,
    /// None if the reply subject is not one that a node may answer on.
    pub inbox: Option<ReplyInbox>,
    /// What was refused, for explanations; none if the subject could not be parsed.
    pub about: Option<RefusedMessage>,
}

#[derive(Debug)]
pub struct RefusedMessage {
    pub kind: UpKind,
    pub sender: Sender,
    pub payload: Bytes,
}

impl InboundMessage {
    /// `gate` is true if terminals connect through the NATS auth callout. `traced` returns whether another message from
    /// this source may be traced.
    pub fn read(
        message: Message,
        arrived_millis: u64,
        gate: bool,
        traced: impl FnOnce(&str) -> bool,
    ) -> Result<Self, MessageRefusal> {
        let Ok(subject) = UpSubject::parse(message.subject.as_str()) else {
            let text = message.subject.as_str();
            let source = terminal_of(text).filter(|_| gate).or_else(|| source_of(text));
            return Err(MessageRefusal {
                reason: RejectionReason::Malformed,
                source,
                inbox: None,
                about: None,
            });
        };
        let terminal = subject.terminal().filter(|_| gate);
        // Only rejections need the source id, so a valid message costs no allocation.
        let refuse = |reason, inbox| {
            let source = match &terminal {
                Some(_) => terminal_of(message.subject.as_str()),
                None => Some(subject.source_id()),
            };
            MessageRefusal { reason, source, inbox, about: None }
        };
        let Some(inbox) = subject.reply_inbox(message.reply.as_ref()) else {
            return Err(refuse(RejectionReason::ReplySubject, None));
        };
        if message.payload.len() > MESSAGE_BYTES_MAX {
            return Err(refuse(RejectionReason::Oversized, Some(inbox)));
        }
        // A span costs more than the message, and anybody may write a trace header, so traces are limited by source.
        let (region, source) = subject.ranges();
        let whose = region.start..terminal.as_ref().map_or(source.end, |terminal| terminal.end);
        let is_wanted =
            message.trace.is_some() || subject.kind == UpKind::Activation && crate::telemetry::is_exporting();
        let trace = (is_wanted && traced(&message.subject[whose]))
            .then(|| Trace::begin(message.trace.as_deref(), subject.kind, &subject.sender));
        let may_be_signed = matches!(subject.kind, UpKind::Activation | UpKind::Resume);
        let (payload, signed) = match may_be_signed.then(|| SignedRequest::parse(&message.payload)).flatten()
        {
            Some(signed) => (
                message.payload.slice_ref(signed.request),
                Some(Box::new(SignedMessage { bytes: message.payload, was_checked: false, proven: None })),
            ),
            None => (message.payload, None),
        };
        Ok(InboundMessage {
            kind: subject.kind,
            sender: subject.sender,
            inbox,
            trace,
            arrived_millis,
            region,
            source,
            terminal,
            payload,
            signed,
            subject: message.subject,
        })
    }

    /// The part of the subject that the server confined the sender's connection to. It identifies a source of a
    /// region, or a terminal that came through the auth callout, without an allocation.
    #[must_use]
    pub fn source(&self) -> &str {
        let end = self.terminal.as_ref().map_or(self.source.end, |terminal| terminal.end);
        &self.subject.as_str()[self.region.start..end]
    }

    /// The device or lot that came through the auth callout.
    #[must_use]
    pub fn terminal(&self) -> Option<&str> {
        self.terminal.clone().map(|terminal| &self.subject.as_str()[terminal])
    }

    /// Whether it came from this source.
    #[must_use]
    pub fn is_from(&self, source: &SourceId) -> bool {
        let subject = self.subject.as_str();
        source.is(&subject[self.region.clone()], &subject[self.source.clone()])
    }

    /// The source that is charged for this message. Behind the auth callout, it is the single terminal.
    #[must_use]
    pub fn charged_id(&self) -> SourceId {
        let terminal = self.terminal.as_ref().and_then(|_| terminal_of(self.subject.as_str()));
        terminal.unwrap_or_else(|| self.source_id())
    }

    /// The source as an id of the log. Behind the auth callout, all terminals of a region share one.
    #[must_use]
    pub fn source_id(&self) -> SourceId {
        #[allow(clippy::expect_used, reason = "checked when the subject was parsed")]
        source_of(self.subject.as_str()).expect("both were checked when the subject was parsed")
    }

    /// The tag at the end of its bytes.
    pub fn tag(&self) -> MessageTag {
        self.payload.last_chunk().copied().unwrap_or_default()
    }

    /// The device that the subject names, for kinds of messages that devices send.
    #[must_use]
    pub fn device(&self) -> Option<DeviceId> {
        match self.sender {
            Sender::Device(device) => Some(device),
            Sender::Lot(_) => None,
        }
    }

    #[must_use]
    pub fn refused(mut self, reason: RejectionReason) -> MessageRefusal {
        if let Some(trace) = &mut self.trace {
            trace.refused(reason);
        }
        let source = Some(self.charged_id());
        let about = Some(RefusedMessage { kind: self.kind, sender: self.sender, payload: self.payload });
        MessageRefusal { reason, source, inbox: Some(self.inbox), about }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(subject: &str, reply: &str, payload: Vec<u8>) -> Result<InboundMessage, MessageRefusal> {
        InboundMessage::read(Message::new(subject.to_owned(), reply.to_owned(), payload), 0, false, |_| true)
    }

    #[test]
    fn with_auth_callout_each_terminal_is_charged_separately_and_its_session_names_the_callout_user() {
        let device = DeviceId::from_bytes([7; 16]);
        let read = |subject: &str, gate| {
            let message = Message::new(subject.to_owned(), format!("_INBOX_{device}.1"), vec![]);
            InboundMessage::read(message, 0, gate, |_| true)
        };
        let subject = format!("muster.v1.eu.up.gate.{device}.heartbeat");
        let received = read(&subject, true).unwrap();
        assert_eq!(received.source_id().as_str(), "eu.gate");
        assert!(received.is_from(&received.source_id()));
        assert_eq!(received.charged_id().as_str(), format!("eu.gate.{device}"));
        assert_eq!(received.source(), format!("eu.up.gate.{device}"));
        let refused = read(&format!("muster.v1.eu.up.gate.{device}.shout"), true).unwrap_err();
        assert_eq!(refused.source.unwrap().at_gate(), Some(&*device.to_string()));
        // Without the auth callout, this is a shop with that name, which may claim any device.
        let shop = read(&subject, false).unwrap();
        assert_eq!((shop.charged_id().as_str(), shop.source()), ("eu.gate", "eu.up.gate"));
    }

    #[test]
    fn a_message_is_answered_only_under_its_senders_inbox() {
        let device = DeviceId::from_bytes([7; 16]);
        let subject = format!("muster.v1.eu.up.shop-7.{device}.heartbeat");
        let received = read(&subject, &format!("_INBOX_{device}.1"), vec![]).unwrap();
        assert_eq!((received.source(), received.device()), ("eu.up.shop-7", Some(device)));
        assert!(received.is_from(&received.source_id()));
        let namesake = subject.replace(".eu.", ".us.");
        let namesake = read(&namesake, &format!("_INBOX_{device}.1"), vec![]).unwrap();
        assert!(
            !namesake.is_from(&received.source_id()),
            "a shop of the same name in another region is another"
        );
        assert_ne!((namesake.source(), namesake.source_id()), (received.source(), received.source_id()));
        let refused = read(&subject, "_INBOX_other.1", vec![]).unwrap_err();
        assert_eq!(refused.reason, RejectionReason::ReplySubject);
        assert!(refused.inbox.is_none());
    }

    #[test]
    fn an_oversized_message_is_refused_unread() {
        let device = DeviceId::from_bytes([7; 16]);
        let subject = format!("muster.v1.eu.up.shop-7.{device}.heartbeat");
        let refused =
            read(&subject, &format!("_INBOX_{device}.1"), vec![0; MESSAGE_BYTES_MAX + 1]).unwrap_err();
        assert_eq!(refused.reason, RejectionReason::Oversized);
        assert!(refused.inbox.is_some());
    }

    #[test]
    fn a_malformed_subject_is_charged_to_the_nats_user_that_it_names() {
        let refused = read("muster.v1.eu.up.shop-7.nobody.heartbeat", "_INBOX_nobody.1", vec![]).unwrap_err();
        assert_eq!(refused.source.unwrap().as_str(), "eu.shop-7");
        assert!(refused.inbox.is_none());
    }
}
