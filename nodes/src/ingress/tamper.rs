//! Handles tamper reports from terminals that cannot decrypt their record. The reports are encrypted with a key that
//! every terminal in the lot knows, so they are rate limited per source and per record, and count against no device
//! (protocol.md rule 25).

use super::AdmissionOutput;
use super::buckets::{Buckets, Rate};
use super::context::{IngressContext, NoKey};
use super::inbound_message::InboundMessage;
use super::settle::EventWaiter;
use crate::bus::Outgoing;
use crate::bus::subject::Sender;
use bytes::Bytes;
use events::ids::{LotId, RecordDigest, SourceId};
use events::vocabulary::rejection::{RejectionReason, TamperReason};
use events::vocabulary::{Event, TamperReported};
use protocol::envelope::header::PROTOCOL_VERSION;
use protocol::envelope::{MessageKind, TamperReport};
use std::sync::Arc;

/// The answer to a report. It is not sealed and says only that a node received it.
pub(super) const ACKNOWLEDGEMENT: &[u8] = &[PROTOCOL_VERSION, MessageKind::Tamper as u8];

/// The rate limit per source. An attacker with a lot's firmware can invent records, so this is the only bound on what
/// they can log. A rejected terminal reports again at its next boot.
const SOURCE_RATE: Rate = Rate { burst: 16, every_millis: 60_000 };
/// The rate limit per record. Reports about one record hardly change, so a few per day are enough.
const RECORD_RATE: Rate = Rate { burst: 4, every_millis: 3_600_000 };
const SOURCES_MAX: usize = 4_096;
const RECORDS_MAX: usize = 16_384;

pub(super) struct TamperReports {
    context: Arc<IngressContext>,
}

/// The limits of tamper reports on this node, whether they are sealed under the lot's key or the device's own.
pub(super) struct TamperBook {
    sources: Buckets<SourceId>,
    records: Buckets<(LotId, RecordDigest, TamperReason)>,
}

impl TamperBook {
    pub fn new() -> Self {
        TamperBook {
            sources: Buckets::new(SOURCE_RATE, SOURCES_MAX),
            records: Buckets::new(RECORD_RATE, RECORDS_MAX),
        }
    }

    /// Whether one more report of this source may be logged.
    pub fn hear_source(&mut self, source: SourceId, now: u64) -> bool {
        self.sources.take(source, now)
    }

    /// Whether one more report of this record may be logged.
    pub fn hear_record(&mut self, lot: LotId, record: RecordDigest, reason: TamperReason, now: u64) -> bool {
        self.records.take((lot, record, reason), now)
    }
}

impl TamperReports {
    pub fn new(context: Arc<IngressContext>) -> Self {
        TamperReports { context }
    }

    pub fn admit(&mut self, received: InboundMessage, admitted: &mut AdmissionOutput) {
        let refuse = |received: InboundMessage, reason| self.context.refuse(received.refused(reason));
        // A device with a key reports about itself, so the lot is its own.
        let lot = match received.sender {
            Sender::Lot(lot) => Some(lot),
            Sender::Device(device) => self.context.projector.read(|fold| {
                fold.slot_of(&device).and_then(|slot| fold.device(slot)).map(|device| device.lot())
            }),
        };
        let says = TamperReport::parse(&received.payload).ok().map(|report| report.lot);
        let Some(lot) = lot.filter(|lot| says == Some(*lot)) else {
            return admitted.answers.extend(refuse(received, RejectionReason::Malformed));
        };
        let now = self.context.now_millis();
        if !self.context.tamper.lock().hear_source(received.charged_id(), now) {
            return admitted.answers.extend(refuse(received, RejectionReason::RateExceeded));
        }
        let hear = |report: &TamperReport| {
            self.context.tamper.lock().hear_record(lot, report.record, report.reason, now)
        };
        match self.verify(&received, lot) {
            Ok(Some(report)) if hear(&report) => self.propose(received, &report, admitted),
            Ok(Some(_)) => admitted.answers.push(acknowledge(received)),
            Ok(None) => admitted.answers.extend(refuse(received, RejectionReason::NotAuthentic)),
            Err(NoKey) => {
                let refused = received.refused(RejectionReason::Unavailable);
                admitted.answers.extend(self.context.refuse_unjudged(refused));
            }
        }
    }

    /// None if it is not authentic. An unknown lot takes the same time and gets the same answer as a bad MAC.
    fn verify(&self, received: &InboundMessage, lot: LotId) -> Result<Option<TamperReport>, NoKey> {
        let wrapped =
            self.context.projector.read(|fold| fold.lot(&lot).map(|known| known.tamper_key.clone()));
        let key = self.context.tamper_key(lot, wrapped.as_ref());
        let report = TamperReport::verify(&received.payload, &key?).ok();
        Ok(report.filter(|_| wrapped.is_some()))
    }

    fn propose(&self, received: InboundMessage, report: &TamperReport, admitted: &mut AdmissionOutput) {
        let TamperReport { lot, record, reason, mismatched, random: _ } = *report;
        let event =
            Event::from(TamperReported { lot, record, reason, mismatched, source: received.charged_id() });
        let (tag, waiter) = (received.tag(), EventWaiter::Tamper(Box::new(received)));
        admitted.answers.extend(self.context.propose(Vec::new(), event, Some(tag), waiter));
    }
}

fn acknowledge(received: InboundMessage) -> Outgoing {
    Outgoing::to(received.inbox, Bytes::from_static(ACKNOWLEDGEMENT))
}
