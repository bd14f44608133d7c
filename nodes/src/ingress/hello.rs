//! Hello: answered with a ticket, stateless and unlogged (protocol.md rule 1).

use super::context::IngressContext;
use super::inbound_message::InboundMessage;
use crate::bus::Outgoing;
use bytes::Bytes;
use events::envelope::Ticket;
use events::envelope::ticket::parse_hello;
use events::ids::{Generation, LogIndex};
use events::time::Timestamp;
use events::vocabulary::rejection::RejectionReason;
use std::sync::Arc;

/// Gives tickets. A ticket is equal for everybody, so one ticket answers all hellos until the log moves on.
pub(super) struct Hellos {
    context: Arc<IngressContext>,
    last: Option<(Moment, Bytes)>,
}

type Moment = (Generation, LogIndex, Timestamp);

impl Hellos {
    pub fn new(context: Arc<IngressContext>) -> Self {
        Hellos { context, last: None }
    }

    pub fn admit(&mut self, received: InboundMessage) -> Option<Outgoing> {
        let header = parse_hello(&received.payload).ok();
        if header.is_none_or(|header| Some(header.device) != received.device()) {
            return self.context.refuse(received.refused(RejectionReason::Malformed));
        }
        self.context.counters.tickets.add(1);
        Some(Outgoing::to(received.inbox, self.ticket()))
    }

    fn ticket(&mut self) -> Bytes {
        let moment = self.context.projector.read(|fold| (fold.generation(), fold.applied(), fold.stamp()));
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
