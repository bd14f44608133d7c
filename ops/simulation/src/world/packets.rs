//! The network between terminals and nodes, which loses, delays and doubles packets.

use super::{Event, World};
use crate::clock::{MINUTE, SECOND};
use crate::cluster::NODES;
use crate::fault::Fault;
use ::nodes::bus::{Message, Outgoing};
use edge_agent::machine::{RequestId, Transmit};

/// The delay of a late packet.
const LATE: [u64; 2] = [SECOND, 10 * MINUTE];
/// Names of the regions.
const REGIONS: [&str; NODES] = ["eu", "us"];
/// The usual delay, in milliseconds.
const USUAL: [u64; 2] = [5, 150];

/// How many packets in a thousand have each fault.
#[derive(Clone, Copy, Default)]
pub(super) struct PacketFaults {
    pub lost: u64,
    pub late: u64,
    pub doubled: u64,
}

impl World<'_> {
    pub(super) fn send(&mut self, terminal: usize, transmit: &Transmit) {
        let (region, message) = (self.terminals[terminal].place.region, self.message(terminal, transmit));
        for delay in self.delays(terminal).into_iter().flatten() {
            self.plan(delay, Event::Up { region, message: message.clone() });
        }
    }

    /// The message that the terminal publishes.
    pub(super) fn message(&self, terminal: usize, transmit: &Transmit) -> Message {
        let one = &self.terminals[terminal];
        let (name, boot, place) = (&one.name, one.boots(), &one.place);
        let (kind, request) = (transmit.kind.as_str(), transmit.request);
        let subject = format!("muster.v1.{}.up.{}.{name}.{kind}", REGIONS[place.region], place.source);
        Message::new(subject, format!("_INBOX_{name}.{terminal}.{boot}.{request}"), transmit.payload.clone())
    }

    /// The delay of each copy of a packet from or to this terminal; no copy if it is lost.
    fn delays(&mut self, terminal: usize) -> [Option<u64>; 2] {
        if self.now() < self.terminals[terminal].blocked_until {
            return [None, None];
        }
        let PacketFaults { lost, late, doubled } = self.packet_faults;
        let usual = self.chance.between(USUAL[0], USUAL[1]);
        let fate = self.chance.below(1_000);
        if fate < lost {
            self.fault(terminal, Fault::LostPacket);
            [None, None]
        } else if fate < lost + late {
            self.fault(terminal, Fault::LatePacket);
            [Some(self.chance.spread(LATE[0], LATE[1])), None]
        } else if fate < lost + late + doubled {
            self.fault(terminal, Fault::DoubledPacket);
            let second = match self.chance.happens(500) {
                true => self.chance.between(0, USUAL[1]),
                false => self.chance.spread(LATE[0], LATE[1]),
            };
            [Some(usual), Some(usual + second)]
        } else {
            [Some(usual), None]
        }
    }

    /// Delivers the message to the region's node or to another node. It is dropped if no node is serving.
    pub(super) fn arrives(&mut self, region: usize, message: Message) {
        if self.cut_off[region] {
            return;
        }
        let nodes = &self.cluster.nodes;
        let doubled_elsewhere = self.packet_faults.doubled > 0 && self.chance.happens(50);
        let nearest = (region + usize::from(doubled_elsewhere)) % nodes.len();
        let mut nearby = (0..nodes.len()).map(|hop| (nearest + hop) % nodes.len());
        let Some(node) = nearby.find(|node| nodes[*node].serves) else { return };
        self.cluster.nodes[node].ingress.receive(vec![message]);
        self.after_step(node);
    }

    /// Sends a node's answers.
    pub(super) fn answer(&mut self, answers: Vec<Outgoing>) {
        for Outgoing { subject, payload } in answers {
            let Some((terminal, boot, request)) = read_inbox(subject.as_str()) else { continue };
            for delay in self.delays(terminal).into_iter().flatten() {
                self.plan(delay, Event::Down { terminal, boot, request, answer: payload.clone() });
            }
        }
    }

    pub(super) fn answered(&mut self, terminal: usize, boot: u32, request: RequestId, answer: &[u8]) {
        let now = self.now();
        let one = &mut self.terminals[terminal];
        if !one.is_on() || one.boots() != boot || self.cut_off[one.place.region] {
            return;
        }
        one.answer(request, answer, now, &mut self.chance);
        self.settle(terminal);
    }
}

/// `_INBOX_<device>.<terminal>.<boot>.<request>`
pub(super) fn read_inbox(subject: &str) -> Option<(usize, u32, RequestId)> {
    let mut tokens = subject.rsplit('.');
    let (request, boot, terminal) = (tokens.next()?, tokens.next()?, tokens.next()?);
    Some((terminal.parse().ok()?, boot.parse().ok()?, request.parse().ok()?))
}
