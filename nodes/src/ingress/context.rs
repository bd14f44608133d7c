//! State shared by all of ingress: the projector, the keys, the clock, the queue to the log, and the rejection counts.

use super::WaitState;
use super::activation::ActivationLimits;
use super::batcher::Batcher;
use super::counters::{Counters, IngressCounters, IngressLevels};
use super::failures::Failures;
use super::grant::AnswerBasis;
use super::in_progress::RequestsInProgress;
use super::inbound_message::{InboundMessage, MessageRefusal};
use super::pool::Pool;
use super::queue::{MessageTag, NoPlace, Priority};
use super::recent_digests::RecentDigests;
use super::rejections::RejectionCounts;
use super::resume::ResumeWaiter;
use super::reused_codes::ReusedCodes;
use super::settle::{Answers, EventWaiter};
use super::tamper::TamperBook;
use crate::auth_callout::Network;
use crate::auth_callout::Networks;
use crate::bus::Outgoing;
use crate::egress::Outbox;
use crate::egress::refusal::refusal;
use crate::shared_projector::SharedProjector;
use bytes::Bytes;
use events::identity::key::PreSharedKey;
use events::identity::lot::TamperKey;
use events::ids::{
    AddressDigest, CodeDigest, DeviceId, Epoch, Generation, LogIndex, LotId, NodeId, Sequence, Slot, SourceId,
};
use events::keyring::{Keyring, Purpose, TicketKey};
use events::limits::TICKET_MILLIS_MAX;
use events::service::ServiceReason;
use events::vocabulary::network::{DescribedNetwork, NetworkFacts, NetworksDescribed};
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{Suite, Wrapped};
use events::vocabulary::signal::RefusedCode;
use events::vocabulary::{ConnectionSeen, Event, RejectionSummary, Tick};
use parking_lot::Mutex;
use platform::clock::Clock;
use platform::crypto_engine::P384Engine;
use platform::entropy::{Entropy, EntropyRng};
use platform::shared_keyring::SharedKeyring;
use platform::span_limiter::SpanLimiter;
use projector::view::CodeState;
use projector::view::EpochTrust;
use protocol::envelope::{ResumptionSecret, Ticket};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::watch;
use zeroize::Zeroizing;

/// With this many P-384 jobs waiting, events wait up to `BACKLOG_BUDGET` for a larger batch.
const BACKLOG_JOBS: usize = 4;
const BACKLOG_BUDGET: Duration = Duration::from_millis(60);

/// Suites that this version allows, the preferred one first.
pub(super) const SUITES_ALLOWED: &[Suite] = &[Suite::Aes256Gcm, Suite::ChaCha20Poly1305];

pub(super) struct IngressContext {
    pub node: NodeId,
    pub projector: SharedProjector,
    pub applied: watch::Receiver<LogIndex>,
    pub keyring: SharedKeyring,
    /// The networks that terminals connect from. `None` without the NATS auth callout.
    pub networks: Option<Networks>,
    pub clock: Arc<dyn Clock>,
    pub entropy: Arc<dyn Entropy>,
    pub outbox: Outbox,
    pub batcher: Batcher<Answers>,
    pub pool: Pool,
    /// The P-384 arithmetic.
    pub engine: Arc<dyn P384Engine>,
    pub counters: Counters,
    pub rejections: Mutex<RejectionCounts>,
    /// Codes that exist and were refused.
    pub reused: Mutex<ReusedCodes>,
    /// Activations whose refusal was charged already.
    pub refused_transcripts: Mutex<RecentDigests<()>>,
    /// Recent replies that cost P-384 operations, keyed by request. A duplicate request gets the same bytes again,
    /// which reveals nothing new, if its ticket is still valid and the state has not changed.
    pub answered: Mutex<RecentDigests<(AnswerBasis, Bytes)>>,
    /// Activations by transcript, from the P-384 queue to the answer.
    pub activations_under_way: RequestsInProgress<[u8; 32], InboundMessage>,
    /// Resumes by slot, epoch and the client's nonce.
    pub resumes_under_way: RequestsInProgress<(Slot, Epoch, [u8; 16]), ResumeWaiter>,
    /// Heartbeats in progress as events, one per epoch and sequence. Clone evidence is stored under sequence 0, one per
    /// device, so that it is in the log before the next heartbeat is evaluated.
    pub heartbeats_under_way: RequestsInProgress<(Slot, Epoch, Sequence), ()>,
    /// The latest tamper reports.
    pub tamper: Mutex<TamperBook>,
    /// Used in place of the secret of an unknown device or epoch, so that a refusal takes the same time.
    /// It has the keyring that wrapped it, because its key may be retired.
    pub decoy: (Wrapped, Arc<Keyring>),
    pub activation_limits: Mutex<ActivationLimits>,
    /// Counts unauthentic messages by source.
    pub failures: Failures,
    /// Numbers of keys that were needed and are not in the keyring.
    pub lacking: Mutex<BTreeSet<u32>>,
    /// When this node last checked, or will check, whether the log is longer than it knows, by its monotonic clock.
    pub looks_ahead_at: AtomicU64,
    /// A check is planned.
    pub looks: AtomicBool,
    /// Refusals name the failed check; for development.
    pub explains_refusals: bool,
    /// Limits the spans of resumes that arrived without a trace context.
    pub spans: SpanLimiter,
    /// The window over which terminals spread their logins, in milliseconds, by region.
    pub spreads: Mutex<BTreeMap<String, u32>>,
}

/// A lagging node checks the end of the log at most this often, in milliseconds. Any holder of a key can claim to
/// have seen later entries, and each check is an entry of the log.
const LOOKS_APART_MILLIS: u64 = 500;
/// A check must begin later than the message that caused it, by a clock that counts milliseconds.
const LOOKS_AFTER_MILLIS: u64 = 5;

/// The keyring of this node lacks the key that a secret is wrapped under.
#[derive(Clone, Copy, Debug)]
pub(super) struct NoKey;

/// The length of the secret behind [`IngressContext::decoy`]. No secret that it replaces is longer.
pub(super) const DECOY_BYTES: usize = 48;

impl IngressContext {
    pub fn now_millis(&self) -> u64 {
        self.clock.monotonic_millis()
    }

    pub fn rng(&self) -> EntropyRng<'_> {
        EntropyRng(&*self.entropy)
    }

    pub fn random<const N: usize>(&self) -> [u8; N] {
        let mut bytes = [0; N];
        self.entropy.fill(&mut bytes);
        bytes
    }

    /// Counts a refusal, and returns the answer if the message can be answered.
    pub fn refuse(&self, refused: MessageRefusal) -> Option<Outgoing> {
        self.explain(&refused);
        let MessageRefusal { reason, source, inbox, about: _ } = refused;
        match source {
            Some(source) => self.charge(source, reason, None),
            None => self.count_nameless(reason),
        }
        Some(Outgoing::to(inbox?, refusal(reason)))
    }

    /// Rejects a message that this node cannot authenticate because it lacks a key. The sender may be legitimate, so no
    /// source is charged: a terminal that was off for a long time may still use a retired session key.
    pub fn refuse_unjudged(&self, refused: MessageRefusal) -> Option<Outgoing> {
        self.explain(&refused);
        self.count_nameless(refused.reason);
        Some(Outgoing::to(refused.inbox?, refusal(refused.reason)))
    }

    /// Refuses a message of a banned source with a back-off, without counting it against anybody.
    pub fn refuse_banned(&self, mut received: InboundMessage) -> Outgoing {
        if let Some(trace) = &mut received.trace {
            trace.refused(ServiceReason::Banned);
        }
        let reason = RejectionReason::RateExceeded;
        self.counters.refuse(reason);
        Outgoing::to(received.inbox, refusal(reason))
    }

    fn count_nameless(&self, reason: RejectionReason) {
        self.counters.refuse(reason);
        self.rejections.lock().count_nameless();
    }

    /// Like [`IngressContext::refuse`], where the device's own tag or signature verified.
    pub fn refuse_device(&self, refused: MessageRefusal, device: DeviceId) -> Option<Outgoing> {
        self.explain(&refused);
        let MessageRefusal { reason, source, inbox, about: _ } = refused;
        self.charge(source?, reason, Some(device));
        Some(Outgoing::to(inbox?, refusal(reason)))
    }

    /// Refuses an authentic message of a session. An exposed session's sender may be a thief, so it is not counted against the device.
    pub fn refuse_in_session(
        &self,
        refused: MessageRefusal,
        device: DeviceId,
        trust: EpochTrust,
    ) -> Option<Outgoing> {
        if trust.is_exposed { self.refuse_unjudged(refused) } else { self.refuse_device(refused, device) }
    }

    /// Counts a refusal against its source, and against the device only where its own tag or signature verified.
    pub fn charge(&self, source: SourceId, reason: RejectionReason, device: Option<DeviceId>) {
        self.counters.refuse(reason);
        self.rejections.lock().count(source, reason, device);
    }

    /// This node's applied index.
    pub fn applied(&self) -> LogIndex {
        *self.applied.borrow()
    }

    /// Whether a message that this node cannot evaluate yet must keep waiting.
    pub fn patience(&self, arrived_millis: u64, applied: LogIndex, expired: bool) -> WaitState {
        if self.batcher.has_caught_up(arrived_millis, applied) {
            WaitState::CaughtUp
        } else if expired {
            WaitState::Over
        } else {
            WaitState::Waits
        }
    }

    /// Schedules a check of the log's end, after an authenticated sender reported a later entry than this node has
    /// applied. Committing a batch shows whether that entry exists. Without this, the sender would wait forever on an
    /// idle cluster after a restore.
    pub fn look_ahead(&self) {
        let (now, due) = (self.now_millis(), self.looks_ahead_at.load(Ordering::Relaxed));
        if due > now {
            // The scheduled check starts after this message arrived.
            return;
        }
        let next = if due == 0 { 0 } else { due + LOOKS_APART_MILLIS };
        let next = next.max(now + LOOKS_AFTER_MILLIS);
        self.looks_ahead_at.store(next, Ordering::Relaxed);
        self.looks.store(true, Ordering::Relaxed);
    }

    /// Milliseconds until the planned check, if there is one.
    pub fn looks_in_millis(&self, now: u64) -> Option<u64> {
        let due = self.looks_ahead_at.load(Ordering::Relaxed);
        self.looks.load(Ordering::Relaxed).then(|| due.saturating_sub(now))
    }

    pub fn look_if_due(&self) {
        if self.looks_in_millis(self.now_millis()) == Some(0) {
            self.looks.store(false, Ordering::Relaxed);
            self.propose_for_nobody(&Event::from(Tick {}), None);
        }
    }

    /// Counts a rejected code. The log distinguishes existing codes from guesses, and the summary contains only guesses.
    pub fn charge_code(&self, code: CodeDigest, device: DeviceId, source: SourceId) {
        if self.projector.read(|projector| projector.code(&code)) == CodeState::Unknown {
            return self.charge(source, RejectionReason::CodeRefused, Some(device));
        }
        self.reused.lock().note(RefusedCode { code, device, source, count: 1 });
        self.counters.refuse(RejectionReason::CodeRefused);
    }

    /// Closes the current window of rejection counts.
    pub fn close_window(&self) -> Option<RejectionSummary> {
        self.rejections.lock().close(self.node, self.clock.now())
    }

    /// Adds an event to the next batch, after the related events in `first`. If there is no space for all of them,
    /// returns rejections for the waiting senders.
    pub fn propose(
        &self,
        first: Vec<Event>,
        event: Event,
        tag: Option<MessageTag>,
        waiter: EventWaiter,
    ) -> Vec<Outgoing> {
        // While activations wait for the CPU, small entries only take it from them.
        let budget = if self.pool.load().1 >= BACKLOG_JOBS { BACKLOG_BUDGET } else { Duration::ZERO };
        let placed = self.batcher.fill(self.applied(), |queue| {
            queue.set_event_budget(budget);
            let is_new = tag.is_none_or(|tag| !queue.is_under_way(&tag));
            for first in first.iter().filter(|_| is_new) {
                if queue.event(first, Priority::Normal, None, EventWaiter::Nobody).is_err() {
                    return Err(NoPlace::Full(waiter));
                }
            }
            queue.event(&event, Priority::Normal, tag, waiter)
        });
        self.refuse_unplaced(placed)
    }

    /// The rejections for an event that did not fit in the queue. An event that is already in progress gets its reply
    /// later.
    pub fn refuse_unplaced(&self, placed: Result<(), NoPlace<EventWaiter>>) -> Vec<Outgoing> {
        match placed {
            Ok(()) | Err(NoPlace::UnderWay(_)) => Vec::new(),
            Err(NoPlace::Full(waiter) | NoPlace::Malformed(waiter, _)) => {
                waiter.refuse(self, RejectionReason::Unavailable)
            }
        }
    }

    /// Whether the message with this tag is in a batch that this node has not applied yet.
    pub fn is_under_way(&self, tag: &MessageTag) -> bool {
        self.batcher.fill(self.applied(), |queue| queue.is_under_way(tag))
    }

    /// Proposes an event that no sender waits for. If the queue is full the event is lost; its cause is counted
    /// anyway.
    pub fn propose_for_nobody(&self, event: &Event, tag: Option<MessageTag>) {
        let placed = self
            .batcher
            .fill(self.applied(), |queue| queue.event(event, Priority::Normal, tag, EventWaiter::Nobody));
        if placed.is_err() {
            tracing::warn!(event = event.name(), "the queue is full; dropping an event from this node");
        }
    }

    /// The network of the device's last login, if this message came through the auth callout.
    pub fn login_network(&self, slot: Slot, received: &InboundMessage) -> Option<(Network, NetworkFacts)> {
        self.networks.as_ref().filter(|_| received.terminal().is_some())?.of(slot)
    }

    /// Proposes the terminal's network before its request, if the network or the facts about it have changed.
    pub fn tell_connection(&self, slot: Slot, device: DeviceId, received: &InboundMessage) {
        let Some((network, facts)) = self.login_network(slot, received) else { return };
        let has_facts = !facts.is_unknown();
        let (has_moved, logged) = self.projector.read(|state| {
            (state.device(slot).is_some_and(|device| *device.address() != network), state.network_facts(slot))
        });
        if !has_moved && (!has_facts || facts.or(logged) == logged) {
            return;
        }
        let entries = vec![DescribedNetwork { address: AddressDigest::from_bytes(network), facts }];
        let seen = |network| Event::from(ConnectionSeen { device, source: received.source_id(), network });
        let earlier = self.networks.as_ref().and_then(|networks| networks.take_earlier(slot)).map(seen);
        let described = has_facts.then(|| NetworksDescribed { entries }.into());
        let mut events = earlier.into_iter().chain(described).chain([seen(network)]);
        // They must be in one batch. If it is full, the next request tries again.
        let _ = self.batcher.fill(self.applied(), |queue| {
            events.try_for_each(|event| queue.event(&event, Priority::Normal, None, EventWaiter::Nobody))
        });
    }

    pub fn pre_shared_key(
        &self,
        device: &DeviceId,
        wrapped: Option<&Wrapped>,
    ) -> Result<PreSharedKey, NoKey> {
        self.unwrap_secret(
            (Purpose::PreSharedKey, device.as_bytes(), Epoch::NONE),
            wrapped,
            PreSharedKey::BYTES,
        )
    }

    /// The key with which to verify this ticket.
    pub fn ticket_key(&self, ticket: &Ticket) -> TicketKey {
        ticket.key_in(&self.keyring.current()).clone()
    }

    /// Records an authentic ticket of another generation, if it is recent and was issued after this one started.
    pub fn note_foreign_ticket(&self, ticket: &Ticket, own: Generation) {
        if ticket.generation == own {
            return;
        }
        let (now, started) = self.projector.read(|fold| (fold.stamp(), fold.restored_at()));
        let is_new = Some(ticket.stamp) > started && ticket.stamp.millis_since(now) <= TICKET_MILLIS_MAX;
        if is_new && ticket.verify(&self.ticket_key(ticket), ticket.generation, now).is_ok() {
            let seen = (ticket.generation, tokio::time::Instant::now());
            *self.projector.measures().foreign_ticket.lock() = Some(seen);
        }
    }

    pub fn resumption_secret(
        &self,
        device: &DeviceId,
        epoch: Epoch,
        wrapped: Option<&Wrapped>,
    ) -> Result<ResumptionSecret, NoKey> {
        self.unwrap_secret((Purpose::Resumption, device.as_bytes(), epoch), wrapped, ResumptionSecret::BYTES)
    }

    pub fn tamper_key(&self, lot: LotId, wrapped: Option<&Wrapped>) -> Result<TamperKey, NoKey> {
        self.unwrap_secret((Purpose::TamperKey, lot.as_bytes(), Epoch::NONE), wrapped, TamperKey::BYTES)
    }

    /// A device's or a lot's secret. If it does not unwrap, the cause is this node's keyring and not the sender:
    /// [`IngressContext::refuse_unjudged`].
    ///
    /// For a secret that does not exist it does the same work on a decoy of `bytes` bytes (protocol.md rule 16).
    fn unwrap_secret<S: for<'a> TryFrom<&'a [u8]>>(
        &self,
        (purpose, subject, epoch): (Purpose, &[u8], Epoch),
        wrapped: Option<&Wrapped>,
        bytes: usize,
    ) -> Result<S, NoKey> {
        self.counters.unwrapped.add(1);
        let Some(wrapped) = wrapped else {
            let secret =
                self.decoy.1.unwrap(Purpose::PreSharedKey, DECOY_SUBJECT, Epoch::NONE, &self.decoy.0);
            let secret = secret.unwrap_or_else(|_| Zeroizing::new(vec![0; DECOY_BYTES]));
            return S::try_from(secret.get(..bytes).ok_or(NoKey)?).or(Err(NoKey));
        };
        match self.keyring.current().unwrap(purpose, subject, epoch, wrapped) {
            Ok(secret) => S::try_from(&secret).or(Err(NoKey)),
            Err(error) => {
                self.counters.lacking.add(1);
                // Logged once for each key, since anybody can send messages that need a retired key.
                if self.lacking.lock().insert(wrapped.key) {
                    tracing::error!(%error, key = wrapped.key, "cannot decrypt a secret from the log");
                }
                Err(NoKey)
            }
        }
    }

    pub fn read_levels(&self) -> IngressLevels {
        let (queued_heartbeats, queued_events) = self.batcher.waiting();
        let (p384_running, p384_waiting) = self.pool.load();
        IngressLevels { queued_heartbeats, queued_events, p384_running, p384_waiting }
    }

    pub fn read_counters(&self) -> IngressCounters {
        self.counters.read(self.batcher.proposed(), self.pool.started())
    }
}

const DECOY_SUBJECT: &[u8] = b"decoy";

/// Wraps random bytes, which belong to no device.
pub(super) fn make_decoy(keyring: Arc<Keyring>, entropy: &dyn Entropy) -> (Wrapped, Arc<Keyring>) {
    let mut secret = Zeroizing::new([0; DECOY_BYTES]);
    entropy.fill(&mut secret[..]);
    (
        keyring.wrap(
            &mut EntropyRng(entropy),
            Purpose::PreSharedKey,
            DECOY_SUBJECT,
            Epoch::NONE,
            &secret[..],
        ),
        keyring,
    )
}
