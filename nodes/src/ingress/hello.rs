//! Hello: answered with a ticket, stateless and unlogged (protocol.md rule 1). A status request also gets the
//! device's status, a time request the time, and a bundle request the trust bundle. Only a storage report is logged.

use super::buckets::{Buckets, Rate};
use super::context::IngressContext;
use super::inbound_message::InboundMessage;
use super::update_budget::UpdateBudget;
use crate::bus::Outgoing;
use bytes::Bytes;
use events::identity::key::PreSharedKey;
use events::ids::{DeviceId, Generation, LogIndex, Slot};
use events::time::Timestamp;
use events::vocabulary::StorageFailed;
use events::vocabulary::challenge::extensions::{REPORTS_STORAGE_FAILURE, REQUESTS_BUNDLE, REQUESTS_TIME};
use events::vocabulary::rejection::RejectionReason;
use nodes_api::health_issues::TERMINALS_PIN_NEWER_KEYS;
use protocol::envelope::Header;
use protocol::envelope::signed_request::{announce_support, is_support_requested};
use protocol::envelope::ticket::parse_hello;
use protocol::envelope::{DeviceStatus, RestoreNotice, Ticket, storage_report, time_request};
use protocol::trust_bundle;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// This many devices with an unknown key set are a health issue. The owner of a single terminal could fake one.
const AHEAD_DEVICES_MIN: usize = 3;
/// The rate at which a storage report is proposed for one device, while the log does not contain it yet.
const REPORT_RATE: Rate = Rate { burst: 1, every_millis: 60_000 };
const REPORTING_DEVICES_MAX: usize = 65_536;
/// Log time stands still while there is no majority.
const LOG_TIME_LAG_MILLIS_MAX: u64 = 3_600_000;

/// Issues tickets. A ticket is the same for all senders, so one ticket answers all hellos until the log advances.
pub(super) struct Hellos {
    context: Arc<IngressContext>,
    last: Option<(Moment, Bytes)>,
    /// Signed once for each generation and key set.
    notices: BTreeMap<(Generation, u32), RestoreNotice>,
    bundle_budget: UpdateBudget,
    /// Devices that have announced a newer key set than this node has.
    ahead: BTreeSet<Slot>,
    storage_reports: Buckets<DeviceId>,
}

type Moment = (Generation, LogIndex, Timestamp);

impl Hellos {
    pub fn new(context: Arc<IngressContext>) -> Self {
        Hellos {
            context,
            last: None,
            notices: BTreeMap::new(),
            bundle_budget: UpdateBudget::new(),
            ahead: BTreeSet::new(),
            storage_reports: Buckets::new(REPORT_RATE, REPORTING_DEVICES_MAX),
        }
    }

    pub fn admit(&mut self, received: InboundMessage) -> Option<Outgoing> {
        let header = parse_hello(&received.payload).ok();
        let Some(header) = header.filter(|header| Some(header.device) == received.device()) else {
            return self.context.refuse(received.refused(RejectionReason::Malformed));
        };
        let offered = header.offered();
        self.note_key_set(&header.device, offered.pins().key_set.into());
        let published = || self.context.projector.read(|projector| projector.key_rotation().bundle_version);
        if offered.extensions() & REQUESTS_BUNDLE != 0 && offered.pins().bundle_version < published() {
            return self.bundle(received, &header.device);
        }
        self.context.counters.tickets.add(1);
        let moment = self.context.projector.read(|fold| (fold.generation(), fold.applied(), fold.stamp()));
        let (generation, ticket) = (moment.0, self.ticket(moment));
        if offered.extensions() & REPORTS_STORAGE_FAILURE != 0 {
            self.record_storage_failure(&header, moment.2);
        }
        let answer = if DeviceStatus::is_requested(&header) {
            self.with_status(&ticket, &header.device, &received.payload).unwrap_or(ticket)
        } else if offered.extensions() & REQUESTS_TIME != 0
            && let Some(key) = self.key_of(&header.device)
        {
            // Either time can have jumped ahead, and would make valid certificates look expired.
            let time = self.context.clock.now().min(moment.2.plus_millis(LOG_TIME_LAG_MILLIS_MAX));
            time_request::respond(&key, &received.payload, &ticket, time).into()
        } else if RestoreNotice::is_wanted(&header, generation) {
            self.notice(generation, &header).append_to(&ticket).into()
        } else {
            ticket
        };
        let announces = is_support_requested(&header);
        Some(Outgoing::to(received.inbox, if announces { announce_support(&answer).into() } else { answer }))
    }

    /// A decoy key for an unknown device.
    fn key_of(&self, device: &DeviceId) -> Option<PreSharedKey> {
        let wrapped = self
            .context
            .projector
            .read(|projector| projector.device(projector.slot_of(device)?)?.pre_shared_key());
        self.context.pre_shared_key(device, wrapped.as_ref()).ok()
    }

    fn record_storage_failure(&mut self, report: &Header, log_time: Timestamp) {
        let device = report.device;
        let is_news = || {
            self.context.projector.read(|projector| {
                Some(projector.device(projector.slot_of(&device)?)?.is_storage_failure_news())
            })
        };
        if self.key_of(&device).is_some_and(|key| storage_report::is_valid(&key, report, log_time))
            && is_news() == Some(true)
            && self.storage_reports.take(device, self.context.now_millis())
        {
            self.context.propose_for_nobody(&StorageFailed { device }.into(), None);
        }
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
            Some((view.pre_shared_key()?, status))
        });
        let (wrapped, status) = known.unzip();
        let key = self.context.pre_shared_key(device, wrapped.as_ref()).ok()?;
        Some(status.unwrap_or_default().append_to(ticket, &key, request, self.context.random()).into())
    }

    /// Terminals pin newer keys than the cluster after it was restored with an outdated keyring.
    fn note_key_set(&mut self, device: &DeviceId, key_set: u32) {
        if self.context.keyring.current().key_sets.iter().all(|set| set.number() < key_set) {
            self.ahead.extend(self.context.projector.read(|projector| projector.slot_of(device)));
        }
        if self.ahead.len() >= AHEAD_DEVICES_MIN {
            self.ahead.clear();
            let finding = TERMINALS_PIN_NEWER_KEYS.because(TERMINALS_PIN_NEWER_KEYS.cause);
            self.context.projector.measures().health_issues.raise_for(finding, Duration::from_mins(10));
        }
    }

    fn bundle(&mut self, received: InboundMessage, device: &DeviceId) -> Option<Outgoing> {
        let context = &self.context;
        let slot = context.projector.read(|projector| projector.slot_of(device));
        if !self.bundle_budget.take(&received.charged_id(), slot, context.now_millis()) {
            return context.refuse_unjudged(received.refused(RejectionReason::RateExceeded));
        }
        let response = context
            .projector
            .read(|projector| trust_bundle::encode_response(&projector.key_rotation().bundle));
        Some(Outgoing::to(received.inbox, response))
    }

    fn notice(&mut self, generation: Generation, hello: &Header) -> RestoreNotice {
        let known = || {
            self.context
                .projector
                .read(|projector| projector.device(projector.slot_of(&hello.device)?)?.trust())
        };
        let pinned = match hello.offered().pins().key_set {
            0 => known().map_or(1, |trust| trust.key_set),
            announced => announced.into(),
        };
        let keyring = self.context.keyring.current();
        let set = keyring.signing_set(pinned);
        let sign = || RestoreNotice::sign(&set.checkpoint, keyring.cluster, generation);
        *self.notices.entry((generation, set.number())).or_insert_with(sign)
    }

    fn ticket(&mut self, moment: Moment) -> Bytes {
        if let Some((at, ticket)) = &self.last
            && *at == moment
        {
            return ticket.clone();
        }
        let (generation, applied, stamp) = moment;
        let keyring = self.context.keyring.current();
        let ticket = Ticket::issue(keyring.ticket_key(), generation, self.context.random(), applied, stamp);
        let bytes = Bytes::from(ticket.encode_answer());
        self.last = Some((moment, bytes.clone()));
        bytes
    }
}
