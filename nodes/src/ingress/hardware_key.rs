//! Verifies the hardware key signature on an authentic activation or resume.
//!
//! This runs before the device's rate limit is charged, so a clone cannot use up the original's tokens. A request that
//! only lacks the key is not counted against anyone, because a failed chip looks the same.

use super::AdmissionOutput;
use super::buckets::{Buckets, Rate};
use super::context::IngressContext;
use super::inbound_message::InboundMessage;
use crate::bus::Outgoing;
use events::identity::hardware_key::HardwareKey;
use events::ids::{BootId, DeviceId, Slot};
use events::vocabulary::challenge::extensions::{READS_SERVICE_NOTICES, SIGNED_IN_HARDWARE};
use events::vocabulary::hardware_key::KeyFailure;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::{Event, HardwareKeyProven, HardwareKeyRefused};
use nodes_api::health_issues::HARDWARE_KEYS_REFUSED;
use projector::Projector;
use protocol::envelope::SuiteSet;
use protocol::envelope::signed_request::{SignedRequest, encode_key_refusal, statement};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// The rate at which this node proposes key refusal events for one device, while the log does not contain one yet.
const LOGGED_RATE: Rate = Rate { burst: 3, every_millis: 60_000 };
const DEVICES_MAX: usize = 65_536;
/// This many devices without service within [`REFUSED_WINDOW`] are a health issue.
const REFUSED_DEVICES_MIN: usize = 10;
const REFUSED_WINDOW: Duration = Duration::from_mins(10);

pub(super) struct KeyCheck {
    context: Arc<IngressContext>,
    logged: Buckets<DeviceId>,
    /// The devices without heartbeats that were refused last, oldest first, and when.
    refused: VecDeque<(Slot, u64)>,
}

impl KeyCheck {
    pub fn new(context: Arc<IngressContext>) -> Self {
        KeyCheck { context, logged: Buckets::new(LOGGED_RATE, DEVICES_MAX), refused: VecDeque::new() }
    }

    /// Returns the request if it may go on, and answers it otherwise. `offered` is from its header. A refusal is not
    /// recorded if the request `may_be_forged` with stolen keys.
    pub fn pass(
        &mut self,
        mut received: InboundMessage,
        (slot, offered): (Slot, SuiteSet),
        may_be_forged: bool,
        admitted: &mut AdmissionOutput,
    ) -> Option<InboundMessage> {
        let context = &*self.context;
        let known = context.projector.read(|fold| {
            let device = fold.device(slot)?;
            (received.signed.is_some() || device.bound_key().is_some()).then(|| {
                (device.id(), device.bound_key(), device.pre_shared_key(), device.is_key_refusal_news())
            })
        });
        let Some((device, bound, wrapped, is_news)) = known else { return Some(received) };
        let Ok(pre_shared) = context.pre_shared_key(&device, wrapped.as_ref()) else {
            admitted.answers.extend(context.refuse_unjudged(received.refused(RejectionReason::Unavailable)));
            return None;
        };
        let whole = received.signed.as_ref().map_or(&received.payload, |signed| &signed.bytes).clone();
        let now = context.now_millis();
        let cause = match SignedRequest::parse(&whole).zip(received.signed.as_mut()) {
            None => KeyFailure::Unsigned,
            Some((request, _)) if !request.has_valid_mac(&pre_shared) => {
                context.failures.note(&received, now);
                admitted.answers.extend(context.refuse(received.refused(RejectionReason::NotAuthentic)));
                return None;
            }
            Some((request, _)) if bound.is_some_and(|bound| bound != request.key) => KeyFailure::OtherKey,
            Some((SignedRequest { request, key, signature, .. }, signed)) => {
                signed.was_checked = true;
                if context.engine.verify_hardware(&key, &statement(request), &signature).is_ok() {
                    signed.proven = Some(key);
                    return Some(received);
                }
                context.failures.note(&received, now);
                if bound.is_none() {
                    return Some(received);
                }
                KeyFailure::InvalidSignature
            }
        };
        context.counters.key_refusals.add(1);
        if is_news && !may_be_forged && self.logged.take(device, now) {
            context.propose_for_nobody(&HardwareKeyRefused { device, cause }.into(), None);
        }
        // Agents before 0.2.0 cannot parse a key refusal. On an `Unavailable` rejection, they retry and change nothing
        // else.
        let answer = match offered.extensions() & READS_SERVICE_NOTICES {
            0 => crate::egress::refusal::refusal(RejectionReason::Unavailable),
            _ => encode_key_refusal(&pre_shared, &whole, cause).into(),
        };
        admitted.answers.push(Outgoing::to(received.inbox, answer));
        if !may_be_forged {
            self.count_refusal(slot, now);
        }
        None
    }

    /// A copy of a terminal that sends heartbeats does not count.
    fn count_refusal(&mut self, slot: Slot, now: u64) {
        let is_silent = self.context.projector.read(|fold| {
            fold.device(slot).is_some_and(|device| {
                fold.stamp().millis_since(device.last_heard()) > 2 * u64::from(device.interval_millis())
            })
        });
        let age = |at: u64| Duration::from_millis(now.saturating_sub(at));
        self.refused.retain(|(other, at)| *other != slot && age(*at) < REFUSED_WINDOW);
        self.refused.extend(is_silent.then_some((slot, now)));
        if self.refused.len() > REFUSED_DEVICES_MIN {
            self.refused.pop_front();
        }
        if self.refused.len() == REFUSED_DEVICES_MIN {
            let finding = HARDWARE_KEYS_REFUSED.because(HARDWARE_KEYS_REFUSED.cause);
            self.context
                .projector
                .measures()
                .health_issues
                .raise_for(finding, REFUSED_WINDOW - age(self.refused[0].1));
        }
    }
}

/// What the log records about the agent that sent this request: its capabilities, and an event if its key is new.
pub(super) fn logged_about(
    fold: &Projector,
    received: &InboundMessage,
    (slot, boot): (Slot, BootId),
    offered: SuiteSet,
) -> (u8, Option<Event>) {
    const SIGNED: u8 = (SIGNED_IN_HARDWARE as u8) << 4;
    let abilities = offered.logged_abilities() & !SIGNED;
    let proven: Option<HardwareKey> = received.signed.as_ref().and_then(|signed| signed.proven);
    match proven.zip(fold.device(slot)) {
        Some((key, device)) => {
            let is_new = device.known_key() != Some(key);
            (abilities | SIGNED, is_new.then(|| HardwareKeyProven { device: device.id(), boot, key }.into()))
        }
        None => (abilities, None),
    }
}
