//! Hello: answered with a ticket, stateless and unlogged (protocol.md rule 1). A status request also gets the
//! device's status.

use super::context::IngressContext;
use super::inbound_message::InboundMessage;
use crate::bus::Outgoing;
use bytes::Bytes;
use events::envelope::signed_request::{announce_support, is_support_requested};
use events::envelope::ticket::parse_hello;
use events::envelope::{DeviceStatus, RestoreNotice, Ticket};
use events::ids::{DeviceId, Generation, LogIndex};
use events::time::Timestamp;
use events::vocabulary::rejection::RejectionReason;
use projector::features;
use std::sync::Arc;

/// Issues tickets. A ticket is the same for all senders, so one ticket answers all hellos until the log advances.
pub(super) struct Hellos {
    context: Arc<IngressContext>,
    last: Option<(Moment, Bytes)>,
    /// Signed once for each generation.
    notice: Option<(Generation, RestoreNotice)>,
}

type Moment = (Generation, LogIndex, Timestamp);

impl Hellos {
    pub fn new(context: Arc<IngressContext>) -> Self {
        Hellos { context, last: None, notice: None }
    }

    pub fn admit(&mut self, received: InboundMessage) -> Option<Outgoing> {
        let header = parse_hello(&received.payload).ok();
        let Some(header) = header.filter(|header| Some(header.device) == received.device()) else {
            return self.context.refuse(received.refused(RejectionReason::Malformed));
        };
        self.context.counters.tickets.add(1);
        let moment = self.context.projector.read(|fold| (fold.generation(), fold.applied(), fold.stamp()));
        let (generation, ticket) = (moment.0, self.ticket(moment));
        let answer = if DeviceStatus::is_requested(&header) {
            self.with_status(&ticket, &header.device, &received.payload).unwrap_or(ticket)
        } else if RestoreNotice::is_wanted(&header, generation) {
            self.notice(generation).append_to(&ticket).into()
        } else {
            ticket
        };
        let announces = is_support_requested(&header)
            && self.context.projector.read(|fold| fold.has_level(features::AGENT_EXTENSIONS));
        Some(Outgoing::to(received.inbox, if announces { announce_support(&answer).into() } else { answer }))
    }

    /// An unknown device gets an answer of the same length under a decoy key (protocol.md rule 16).
    fn with_status(&self, ticket: &[u8], device: &DeviceId, request: &[u8]) -> Option<Bytes> {
        let known = self.context.projector.read(|fold| {
            let view = fold.device(fold.slot_of(device)?)?;
            let status = DeviceStatus {
                may_rekey: fold.judge_code(view.slot(), None).is_ok(),
                interval_millis: view.interval_millis(),
                service: view.service().notice(),
            };
            Some((view.pre_shared_key(), status))
        });
        let (wrapped, status) = known.unzip();
        let key = self.context.pre_shared_key(device, wrapped.as_ref()).ok()?;
        Some(status.unwrap_or_default().append_to(ticket, &key, request, self.context.random()).into())
    }

    fn notice(&mut self, generation: Generation) -> RestoreNotice {
        let keyring = &self.context.keyring;
        let sign = || (generation, RestoreNotice::sign(&keyring.checkpoint_key, keyring.cluster, generation));
        self.notice.take_if(|(signed, _)| *signed != generation);
        self.notice.get_or_insert_with(sign).1
    }

    fn ticket(&mut self, moment: Moment) -> Bytes {
        if let Some((at, ticket)) = &self.last
            && *at == moment
        {
            return ticket.clone();
        }
        let (generation, applied, stamp) = moment;
        let key = &self.context.keyring.ticket_key;
        let ticket = Ticket::issue(key, generation, self.context.random(), applied, stamp);
        let bytes = Bytes::from(ticket.encode_answer());
        self.last = Some((moment, bytes.clone()));
        bytes
    }
}
