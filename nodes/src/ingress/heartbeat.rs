//! Admits heartbeats in bursts: finds each session, decrypts and evaluates the heartbeat, and adds it to the next
//! batch.
//!
//! ```text
//!   burst ─▶ header ─▶ session (cached, or from the projector) ─▶ decrypt ─▶ evaluate ─┬─▶ row or event in the batch
//!                                                               one read lock ──┘      ├─▶ verdict from applied state
//!                                                                                      ├─▶ wait: this node lags
//!                                                                                      └─▶ rejection, counted
//! ```
//!
//! Invariants: the projector is locked at most twice per burst, and never during decryption; a device is charged only
//! for what its own tag authenticates; unknown devices and bad tags take the same time and get the same reply (rule
//! 16).

mod decision;

use super::buckets::{PairBuckets, Rate, SlotBuckets};
use super::context::IngressContext;
use super::in_progress::JoinResult;
use super::inbound_message::InboundMessage;
use super::parking::WaitCondition;
use super::queue::{Queue, RateCharge, RowAdmission};
use super::sessions::{CachedSession, Session, Sessions};
use super::settle::EventWaiter;
use super::verified_heartbeat::VerifiedHeartbeat;
use super::{AdmissionOutput, WaitState};
use crate::bus::Outgoing;
use crate::egress::Sealer;
use decision::{BatchPlacement, Decision, decide};
use events::batch::EncodedEvent;
use events::ids::{DeviceId, Epoch, Generation, LogIndex, Sequence, Slot};
use events::limits::SPOOL_BODIES_MAX;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{Suite, Wrapped};
use projector::Projector;
use protocol::envelope::{Header, MessageKind, ResumptionSecret, SessionKeys, VerdictBody, VerdictTrailer};
use std::sync::Arc;

/// The rate limit for replies to retries and outdated heartbeats, per device and source. They cost an encryption but no
/// log entry.
const RETRIES: Rate = Rate { burst: 16, every_millis: 500 };

/// Admits heartbeats. It has one owner, so it needs no locks.
pub(super) struct Heartbeats {
    context: Arc<IngressContext>,
    sessions: Sessions,
    beats: HeartbeatBudget,
    /// For other terminals that use a device's identity, and for exposed sessions. They must not use up the device's own budget.
    secondary_beats: HeartbeatBudget,
    retries: PairBuckets,
    sealer: Sealer,
    /// The key for heartbeats without a session, so that they cost the same.
    decoy: SessionKeys,
}

/// Limits of what devices may add to the log.
#[derive(Default)]
struct HeartbeatBudget {
    heartbeats: SlotBuckets,
    /// Limits the heartbeat bodies that come from terminals' spools.
    spooled: SlotBuckets,
}

/// A heartbeat whose header is read.
struct ParsedHeartbeat {
    received: InboundMessage,
    header: Header,
    session: Option<Session>,
    /// A tag was verified under this key before.
    proven: bool,
}

/// The result of decryption.
#[allow(clippy::large_enum_variant, reason = "a box would cost an allocation for each heartbeat")]
enum OpenResult {
    Opened(VerifiedHeartbeat),
    Unopened(FailedHeartbeat),
}

/// A heartbeat that failed to decrypt.
struct FailedHeartbeat {
    received: InboundMessage,
    reason: RejectionReason,
    /// The last log index that its sender claims to have seen.
    seen: LogIndex,
    /// False if this node lacks the key that it needs.
    judged: bool,
}

impl Heartbeats {
    pub fn new(context: Arc<IngressContext>, sessions_max: usize) -> Self {
        let decoy = ResumptionSecret::from_bytes(context.random::<48>());
        let nobody = DeviceId::from_bytes([0; 16]);
        Heartbeats {
            sealer: Sealer::new(Arc::clone(&context.entropy)),
            sessions: Sessions::new(sessions_max),
            beats: HeartbeatBudget::default(),
            secondary_beats: HeartbeatBudget::default(),
            retries: PairBuckets::new(RETRIES, &*context.entropy),
            decoy: decoy.session_keys(nobody, Epoch::NONE, Suite::Aes256Gcm),
            context,
        }
    }

    /// Admits all of `burst`, which is empty then. `expired` says that its messages have waited long enough.
    pub fn admit(&mut self, burst: &mut Vec<InboundMessage>, expired: bool, admitted: &mut AdmissionOutput) {
        let (mut headed, now) =
            (Vec::<ParsedHeartbeat>::with_capacity(burst.len()), self.context.now_millis());
        for received in burst.drain(..) {
            let header = Header::parse(&received.payload, MessageKind::Heartbeat).ok();
            // The subject's device equals the header's (protocol.md rule 13).
            match header.filter(|header| Some(header.device) == received.device()) {
                Some(header) => {
                    let (session, proven) = match self.sessions.find(header.device, header.epoch) {
                        Some(CachedSession::Proven(session)) => (Some(session), true),
                        Some(CachedSession::Unproven(session)) => (Some(session), false),
                        None => (None, false),
                    };
                    if !proven && self.context.failures.are_too_many(&received, now) {
                        self.refuse(received, RejectionReason::RateExceeded, admitted);
                        continue;
                    }
                    headed.push(ParsedHeartbeat { received, header, session, proven });
                }
                None => self.refuse(received, RejectionReason::Malformed, admitted),
            }
        }
        self.find_sessions(&mut headed);
        let mut opened = Vec::with_capacity(headed.len());
        for headed in headed {
            match self.open(headed) {
                OpenResult::Opened(heartbeat) => opened.push(heartbeat),
                OpenResult::Unopened(unopened) => self.fail(unopened, expired, admitted),
            }
        }
        if !opened.is_empty() {
            self.decide(opened, expired, admitted);
        }
    }

    /// Builds uncached sessions from the projector's state. An unknown session takes the same time (rule 16).
    fn find_sessions(&mut self, headed: &mut [ParsedHeartbeat]) {
        let mut unproven: Vec<&mut ParsedHeartbeat> =
            headed.iter_mut().filter(|headed| !headed.proven).collect();
        if unproven.is_empty() {
            return;
        }
        let found: Vec<Option<(Slot, Suite, Wrapped)>> = self.context.projector.read(|fold| {
            let find = |headed: &&mut ParsedHeartbeat| wrapped_session(fold, &headed.header);
            unproven.iter().map(find).collect()
        });
        for (headed, found) in unproven.iter_mut().zip(found) {
            let outdated = |session: &Session| session.exists != found.is_some();
            if headed.session.as_ref().is_none_or(outdated) {
                headed.session = self.make_session(&headed.header, found);
            }
        }
    }

    fn make_session(&mut self, header: &Header, found: Option<(Slot, Suite, Wrapped)>) -> Option<Session> {
        let (device, epoch) = (header.device, header.epoch);
        let exists = found.is_some();
        let secret = self.context.resumption_secret(&device, epoch, found.as_ref().map(|found| &found.2));
        let (slot, suite) = found.map_or((Slot::MAX, Suite::Aes256Gcm), |(slot, suite, _)| (slot, suite));
        self.context.counters.derived.add(1);
        let keys = secret.ok()?.session_keys(device, epoch, suite);
        let session = Session { slot, device, epoch, keys, exists };
        self.sessions.keep_unproven(&session);
        Some(session)
    }

    /// Decrypts with the session's key, or with a decoy key for an unknown device.
    fn open(&mut self, headed: ParsedHeartbeat) -> OpenResult {
        let ParsedHeartbeat { received, header, session, proven } = headed;
        let span = received.trace.as_ref().map(|trace| trace.admission());
        let _entered = span.as_ref().map(tracing::Span::enter);
        let keys = session.as_ref().map_or(&self.decoy, |session| &session.keys);
        let judged = session.is_some();
        let reason = match (keys.open_heartbeat(&received.payload), session) {
            (Ok(opened), Some(session)) if session.exists => {
                if !proven {
                    self.sessions.prove(&session);
                }
                return OpenResult::Opened(VerifiedHeartbeat::new(session, opened, received));
            }
            (Ok(_), Some(_) | None) => RejectionReason::NotAuthentic,
            (Err(error), _) => error.reason(),
        };
        OpenResult::Unopened(FailedHeartbeat { received, reason, seen: header.seen, judged })
    }

    /// A failure counts only if this node has applied everything that the sender has seen (protocol.md rule 9).
    fn fail(&self, unopened: FailedHeartbeat, expired: bool, admitted: &mut AdmissionOutput) {
        let FailedHeartbeat { received, reason, seen, judged } = unopened;
        if !judged {
            return admitted.answers.extend(self.context.refuse_unjudged(received.refused(reason)));
        }
        let applied = self.context.applied();
        let patience = match reason == RejectionReason::NotAuthentic && seen > applied {
            true => self.context.patience(received.arrived_millis, applied, expired),
            false => WaitState::CaughtUp,
        };
        let reason = match patience {
            WaitState::Waits => {
                // The heartbeat's epoch may have been lost in a restore from a backup. Anyone can claim that, so the
                // claim is considered only if this cluster was restored. It cannot make the log of any other cluster
                // grow.
                if self.context.projector.read(|fold| fold.generation()) > Generation::FIRST {
                    self.context.look_ahead();
                }
                return admitted.waiting.push((received, WaitCondition::Applied(seen)));
            }
            WaitState::CaughtUp => reason,
            WaitState::Over => RejectionReason::Unavailable,
        };
        self.context.failures.note(&received, self.context.now_millis());
        self.refuse(received, reason, admitted);
    }

    fn refuse(&self, received: InboundMessage, reason: RejectionReason, admitted: &mut AdmissionOutput) {
        admitted.answers.extend(self.context.refuse(received.refused(reason)));
    }

    fn decide(&mut self, mut opened: Vec<VerifiedHeartbeat>, expired: bool, admitted: &mut AdmissionOutput) {
        let context = Arc::clone(&self.context);
        let (applied, decisions) = context.projector.read(|fold| {
            let applied = fold.applied();
            let patience = |arrived_millis| context.patience(arrived_millis, applied, expired);
            let decide = |heartbeat| decide(fold, heartbeat, patience);
            (applied, opened.iter_mut().map(decide).collect::<Vec<_>>())
        });
        let now = context.now_millis();
        let mut placed = Vec::with_capacity(opened.len());
        for (heartbeat, decision) in opened.into_iter().zip(decisions) {
            match decision {
                Decision::Propose(place) => placed.push((heartbeat, place)),
                Decision::Answer(verdict) => self.answer_again(heartbeat, &verdict, now, admitted),
                Decision::AnswerAndCharge { verdict, own } => {
                    self.answer_outdated(heartbeat, &verdict, own, now, admitted);
                }
                Decision::Replay { own } => self.refuse_replay(heartbeat, own, now, admitted),
                Decision::Wait => {
                    context.look_ahead();
                    let until = WaitCondition::Applied(heartbeat.heard.seen);
                    admitted.waiting.push((heartbeat.received, until));
                }
                Decision::Unavailable => {
                    self.refuse(heartbeat.received, RejectionReason::Unavailable, admitted);
                }
                Decision::Revoked => admitted.answers.extend(
                    context.refuse_unjudged(heartbeat.received.refused(RejectionReason::NotAuthentic)),
                ),
                Decision::Gone => self.refuse(heartbeat.received, RejectionReason::NotAuthentic, admitted),
            }
        }
        if !placed.is_empty() {
            context.batcher.fill(applied, |queue| {
                for (heartbeat, place) in placed {
                    self.place(queue, heartbeat, place, now, admitted);
                }
            });
        }
    }

    fn place(
        &mut self,
        queue: &mut Queue<VerifiedHeartbeat, EventWaiter>,
        mut heartbeat: VerifiedHeartbeat,
        BatchPlacement { routine, evidence, is_secondary, priority, rate, budget }: BatchPlacement,
        now: u64,
        admitted: &mut AdmissionOutput,
    ) {
        let slot = heartbeat.session.slot;
        let bodies = u32::try_from(heartbeat.spooled.len()).unwrap_or(u32::MAX);
        heartbeat.wait_for_the_log();
        let mut contradicts = evidence;
        // Identical bytes are a duplicate even if they arrive through another source.
        let as_row = routine || !is_secondary && queue.holds(slot, heartbeat.heard.sequence);
        let mut heartbeat = match as_row {
            true => {
                let beats =
                    if heartbeat.trust.is_exposed { &mut self.secondary_beats } else { &mut self.beats };
                let charge = RateCharge {
                    new: || beats.take(slot, bodies, rate, now),
                    again: |again: &VerifiedHeartbeat| self.retries.take(slot, again.received.source(), now),
                };
                match queue.row(heartbeat.row(), priority, charge, heartbeat) {
                    RowAdmission::Placed => {
                        queue.limit_budget(budget);
                        return self.context.counters.heartbeats_routine.add(1);
                    }
                    RowAdmission::Joined => {
                        // The agent has a shorter reply timeout than the budget.
                        queue.limit_budget(std::time::Duration::ZERO);
                        return self.context.counters.retries.add(1);
                    }
                    RowAdmission::Settling(index, heartbeat) => {
                        return admitted.waiting.push((heartbeat.received, WaitCondition::Applied(index)));
                    }
                    RowAdmission::TooOften(heartbeat) => {
                        // Anybody may repeat these bytes: the source is charged, not the device.
                        return self.refuse(heartbeat.received, RejectionReason::RateExceeded, admitted);
                    }
                    RowAdmission::TooFast(heartbeat) => return self.too_fast(heartbeat, admitted),
                    RowAdmission::Full(heartbeat) => {
                        return self.refuse(heartbeat.received, RejectionReason::Unavailable, admitted);
                    }
                    RowAdmission::Contradicts(heartbeat) => {
                        contradicts = true;
                        heartbeat
                    }
                }
            }
            false if queue.is_under_way(&heartbeat.received.tag()) => return,
            false => heartbeat,
        };
        let tag = heartbeat.received.tag();
        let event = match EncodedEvent::of(&heartbeat.event()) {
            Ok(event) if queue.has_place(event.bytes.len(), priority) => event,
            Ok(_) | Err(_) => {
                return self.refuse(heartbeat.received, RejectionReason::Unavailable, admitted);
            }
        };
        let (epoch, sequence) = (heartbeat.heard.epoch, heartbeat.heard.sequence);
        let key = if contradicts { (slot, Epoch::NONE, Sequence::NONE) } else { (slot, epoch, sequence) };
        match self.context.heartbeats_under_way.join(key, ()) {
            JoinResult::First(first, ()) => heartbeat.under_way = Some(first),
            // Equal bytes were handled above, so the holder of the key sent two different contents.
            JoinResult::Companion | JoinResult::Full(()) => return self.too_fast(heartbeat, admitted),
        }
        // Checked last, so that a refused heartbeat costs no token. The holder of a key can produce contradictions
        // without end, so each one costs a token.
        let beats = if is_secondary || heartbeat.trust.is_exposed {
            &mut self.secondary_beats
        } else {
            &mut self.beats
        };
        if !beats.take(slot, bodies, rate, now) {
            return self.too_fast(heartbeat, admitted);
        }
        match queue.encoded(event, priority, Some(tag), EventWaiter::Heartbeat(Box::new(heartbeat))) {
            Ok(()) => self.context.counters.heartbeats_irregular.add(1),
            unplaced => admitted.answers.extend(self.context.refuse_unplaced(unplaced)),
        }
    }

    /// The tag verified, so the device itself is too fast (protocol.md rule 15): counted, not logged.
    fn too_fast(&self, heartbeat: VerifiedHeartbeat, admitted: &mut AdmissionOutput) {
        let device = heartbeat.session.device;
        let refused = heartbeat.received.refused(RejectionReason::RateExceeded);
        admitted.answers.extend(self.context.refuse_in_session(refused, device, heartbeat.trust));
    }

    /// Rejects a replay of a heartbeat that was already answered. A few replays through the device's own source are
    /// normal, and are not charged: they were delayed while the device retried on another node.
    fn refuse_replay(
        &mut self,
        heartbeat: VerifiedHeartbeat,
        own: bool,
        now: u64,
        admitted: &mut AdmissionOutput,
    ) {
        let (slot, received) = (heartbeat.session.slot, heartbeat.received);
        let is_late = own && self.retries.take(slot, received.source(), now);
        let refused = received.refused(RejectionReason::Replayed);
        let answer =
            if is_late { self.context.refuse_unjudged(refused) } else { self.context.refuse(refused) };
        admitted.answers.extend(answer);
    }

    /// Like [`Heartbeats::refuse_replay`], but tells the sender to resume as long as the source is within its reply
    /// rate limit.
    fn answer_outdated(
        &mut self,
        heartbeat: VerifiedHeartbeat,
        verdict: &VerdictBody,
        own: bool,
        now: u64,
        admitted: &mut AdmissionOutput,
    ) {
        if !self.retries.take(heartbeat.session.slot, heartbeat.received.source(), now) {
            return self.refuse(heartbeat.received, RejectionReason::Replayed, admitted);
        }
        if !own {
            self.context.charge(heartbeat.received.source_id(), RejectionReason::Replayed, None);
        }
        self.context.counters.verdicts.add(1);
        admitted.answers.push(self.answer_from_state(heartbeat, verdict));
    }

    fn answer_again(
        &mut self,
        heartbeat: VerifiedHeartbeat,
        verdict: &VerdictBody,
        now: u64,
        admitted: &mut AdmissionOutput,
    ) {
        if !self.retries.take(heartbeat.session.slot, heartbeat.received.source(), now) {
            // Anybody may repeat these bytes: the source is charged, not the device.
            return self.refuse(heartbeat.received, RejectionReason::RateExceeded, admitted);
        }
        self.context.counters.retries.add(1);
        self.context.counters.verdicts.add(1);
        admitted.answers.push(self.answer_from_state(heartbeat, verdict));
    }

    fn answer_from_state(&mut self, heartbeat: VerifiedHeartbeat, verdict: &VerdictBody) -> Outgoing {
        let (slot, epoch) = (heartbeat.session.slot, heartbeat.heard.epoch);
        let service = self.context.projector.read(|fold| fold.service_notice(slot, epoch));
        heartbeat.answer(&mut self.sealer, verdict, &VerdictTrailer { service, ..VerdictTrailer::default() })
    }
}

impl HeartbeatBudget {
    /// Takes a device's tokens for one heartbeat with `bodies` spooled bodies. A reconnecting terminal may send a full
    /// spool at once, and then bodies at twice its assigned rate. This bounds what it can add to the log. A heartbeat
    /// rejected because of its spool still costs a token, so that rapid retries gain nothing.
    fn take(&mut self, slot: Slot, bodies: u32, rate: Rate, now: u64) -> bool {
        let catching_up = Rate { burst: SPOOL_BODIES_MAX as u32, ..rate };
        self.heartbeats.take(slot, rate, now)
            && (bodies == 0 || self.spooled.take_many(slot, bodies, catching_up, now))
    }
}

pub(super) fn wrapped_session(fold: &Projector, header: &Header) -> Option<(Slot, Suite, Wrapped)> {
    let slot = fold.slot_of(&header.device)?;
    let epoch = fold.device(slot)?.epoch_view(header.epoch)?;
    Some((slot, epoch.suite, epoch.resumption()))
}
