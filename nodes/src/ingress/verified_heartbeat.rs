//! A heartbeat whose tag was verified. It becomes a row or an event, and then an answer.

use super::in_progress::FirstRequest;
use super::inbound_message::InboundMessage;
use super::sessions::Session;
use crate::bus::Outgoing;
use crate::egress::Sealer;
use events::batch::HeartbeatRow;
use events::ids::{Epoch, Sequence, Slot};
use events::vocabulary::heartbeat::{HeartbeatBody, SpooledBody};
use events::vocabulary::{Event, HeartbeatObserved, SpoolDrained};
use projector::HeardHeader;
use projector::view::EpochTrust;
use protocol::envelope::{Header, RequestDigest, VerdictBody, VerdictTrailer};

#[derive(Debug)]
pub struct VerifiedHeartbeat {
    pub session: Session,
    pub heard: HeardHeader,
    pub body: HeartbeatBody,
    /// The heartbeat bodies that it carries from the terminal's spool.
    pub spooled: Vec<SpooledBody>,
    pub received: InboundMessage,
    pub trust: EpochTrust,
    /// Held while this is being committed as an event.
    pub under_way: Option<FirstRequest<(Slot, Epoch, Sequence), ()>>,
    /// Repetitions that arrived while it was in progress. They get the same answer.
    pub companions: Vec<VerifiedHeartbeat>,
    request: RequestDigest,
}

impl VerifiedHeartbeat {
    #[must_use]
    pub fn new(
        session: Session,
        (header, body, spooled): (Header, HeartbeatBody, Vec<SpooledBody>),
        received: InboundMessage,
    ) -> Self {
        let Header { epoch, sequence, acked, seen, kind: _, suite: _, device: _ } = header;
        let request = RequestDigest::of(&received.payload);
        let heard = HeardHeader { epoch, sequence, digest: request.content(), acked, seen };
        VerifiedHeartbeat {
            session,
            heard,
            body,
            spooled,
            received,
            under_way: None,
            trust: EpochTrust::default(),
            companions: Vec::new(),
            request,
        }
    }

    /// The batch row for a routine heartbeat. Being routine implies that `acked` is at most 255 below the sequence.
    #[must_use]
    pub fn row(&self) -> HeartbeatRow {
        let unacked = self.heard.sequence.0.saturating_sub(self.heard.acked.0);
        HeartbeatRow {
            slot: self.session.slot,
            epoch_low: self.heard.epoch.low_bits(),
            sequence: self.heard.sequence,
            digest: self.heard.digest,
            seen_low: self.heard.seen as u32,
            unacked: u8::try_from(unacked).unwrap_or(u8::MAX),
            condition: self.body.condition,
        }
    }

    #[must_use]
    pub fn event(&self) -> Event {
        let heartbeat = self.observed();
        if self.spooled.is_empty() {
            return heartbeat.into();
        }
        SpoolDrained { heartbeat, spooled: self.spooled.clone() }.into()
    }

    fn observed(&self) -> HeartbeatObserved {
        HeartbeatObserved {
            device: self.session.device,
            epoch: self.heard.epoch,
            sequence: self.heard.sequence,
            seen: self.heard.seen,
            acked: self.heard.acked,
            digest: self.heard.digest,
            source: self.received.source_id(),
            body: self.body,
        }
    }

    /// Marks the start of the heartbeat's wait for the log.
    pub fn wait_for_the_log(&mut self) {
        if let Some(trace) = &mut self.received.trace {
            trace.propose();
        }
    }

    #[must_use]
    pub fn answer(
        mut self,
        sealer: &mut Sealer,
        verdict: &VerdictBody,
        trailer: &VerdictTrailer,
    ) -> Outgoing {
        let span = self.received.trace.as_mut().map(|trace| trace.verdict(verdict.status.as_str()));
        let _entered = span.as_ref().map(tracing::Span::enter);
        let sealed = sealer.verdict_with(&self.session.keys, &self.request, verdict, trailer);
        Outgoing::to(self.received.inbox, sealed)
    }
}
