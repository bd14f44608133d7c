//! The phase that sends heartbeats and waits for verdicts: one heartbeat at a time, at the granted interval.
//!
//! Invariants:
//! - `sequence` increases by one per sealed heartbeat, and is kept only in memory. The epoch belongs to this boot, so
//!   no later boot uses its keys (protocol.md rule 8).
//! - The agent seals a heartbeat once, and resends the same bytes until it receives a valid verdict (rule 2). `acked`
//!   is therefore always the previous sequence number.

use super::backoff::{below, full_jitter};
use super::core::{Core, World};
use super::directive::{self, Consequence};
use super::effects::{AgentEvent, RequestId, TransmitKind};
use super::exchange::Exchange;
use super::heartbeat_budget::HeartbeatBudget;
use super::hello::{Hello, Purpose};
use super::now::Now;
use super::phase::Phase;
use super::settings::{INTERVAL_MILLIS_MAX, INTERVAL_MILLIS_MIN};
use events::ids::{Epoch, LogIndex, Sequence};
use events::service::ServiceNotice;
use events::time::Timestamp;
use events::vocabulary::heartbeat::{HeartbeatBody, SpooledBody};
use events::vocabulary::rejection::RejectionReason;
use protocol::envelope::heartbeat::{HeartbeatHead, RequestDigest};
use protocol::envelope::{HeartbeatStatus, SessionKeys, UnknownDirective, VerdictBody, VerdictTrailer};

/// An epoch with fewer heartbeats than this counts as short-lived.
const MATURE_HEARTBEATS: Sequence = Sequence(32);

pub(super) struct Beating {
    epoch: Epoch,
    keys: SessionKeys,
    sequence: Sequence,
    /// Log index of the newest sealed answer.
    seen: LogIndex,
    interval: u64,
    next_beat: u64,
    budget: HeartbeatBudget,
    awaited: Option<Heartbeat>,
    /// The last acknowledged heartbeat. A second node may also reply to it, and the verdict with the higher index wins.
    answered: Option<Heartbeat>,
    stale_hints: u32,
    /// The license date for which a heartbeat was last sent early.
    checked_date: Option<Timestamp>,
}

/// A sealed heartbeat in flight.
struct Heartbeat {
    exchange: Exchange,
    digest: RequestDigest,
    body: HeartbeatBody,
    /// A lower bound for its creation time.
    made: Timestamp,
    /// The spooled heartbeats that it contains.
    brought: Vec<SpooledBody>,
}

/// The parameters of a newly granted session.
pub(super) struct SessionGrant {
    pub epoch: Epoch,
    pub keys: SessionKeys,
    pub index: LogIndex,
    pub interval_millis: u32,
}

impl Beating {
    /// The first heartbeat is sent at a random point in the first interval, to spread out a region's heartbeats after
    /// an outage.
    pub fn start(granted: SessionGrant, world: &mut World<'_>) -> Self {
        let interval = bounded(granted.interval_millis);
        Beating {
            epoch: granted.epoch,
            keys: granted.keys,
            sequence: Sequence::NONE,
            seen: granted.index,
            interval,
            next_beat: world.now.monotonic_millis + below(interval, world.rng),
            budget: HeartbeatBudget::default(),
            awaited: None,
            answered: None,
            stale_hints: 0,
            checked_date: None,
        }
    }

    pub fn without_delay(self, now: Now) -> Self {
        Beating { next_beat: now.monotonic_millis, ..self }
    }

    /// Sends the next heartbeat as early as the budget allows, or now if `passed_date` is new.
    pub fn check_license(&mut self, passed_date: Option<Timestamp>, now: Now) {
        let now = now.monotonic_millis;
        if passed_date.is_some_and(|date| self.checked_date.replace(date) != Some(date)) {
            self.next_beat = self.next_beat.min(now);
        } else if !self.is_waiting() {
            self.next_beat = self.next_beat.min(self.budget.next_allowed(self.interval).max(now));
        }
    }

    pub fn is_waiting(&self) -> bool {
        self.awaited.is_some()
    }

    /// Whether the last heartbeat was neither refused nor repeated.
    pub fn is_healthy(&self) -> bool {
        self.stale_hints == 0
            && self.awaited.as_ref().is_none_or(|heartbeat| heartbeat.exchange.attempts <= 1)
    }

    /// The heartbeat that has no verdict yet.
    pub fn unanswered(&self) -> Option<(&HeartbeatBody, Timestamp)> {
        self.awaited.as_ref().map(|heartbeat| (&heartbeat.body, heartbeat.made))
    }

    pub fn due(&self) -> u64 {
        self.awaited.as_ref().map_or(self.next_beat, |heartbeat| heartbeat.exchange.due())
    }

    pub fn handle_timeout(mut self: Box<Self>, core: &mut Core, world: &mut World<'_>) -> Phase {
        if let Some(heartbeat) = &mut self.awaited {
            if heartbeat.exchange.is_exhausted(world.now, &core.settings) {
                return self.leave(Purpose::Resume, "a heartbeat was not answered", core, world);
            }
            core.transmit(&mut heartbeat.exchange, world);
            return Phase::Beating(self);
        }
        if core.key_change_in() == Some(0) {
            return self.leave(Purpose::Rekey, "the key set has changed", core, world);
        }
        if world.now.monotonic_millis < self.next_beat {
            return Phase::Beating(self);
        }
        core.plan_to_tell_of_parts(world);
        if core.rekey_owed
            && core.may_rekey()
            && core.rekey_due.is_some_and(|due| due <= world.now.monotonic_millis)
        {
            return self.leave(
                Purpose::Rekey,
                "a re-key is due: the last one was not answered, or a component was replaced",
                core,
                world,
            );
        }
        let Some(sequence) = self.sequence.0.checked_add(1).map(Sequence) else {
            return self.leave(Purpose::Resume, "the epoch has run out of sequence numbers", core, world);
        };
        self.sequence = sequence;
        self.awaited = Some(self.seal(core, world));
        self.budget.spend(self.interval, world.now.monotonic_millis);
        // The next heartbeat is due one interval after this one was first sent, however long the reply takes.
        self.next_beat = world.now.monotonic_millis + self.interval;
        Phase::Beating(self)
    }

    fn seal(&self, core: &mut Core, world: &mut World<'_>) -> Heartbeat {
        let head = HeartbeatHead {
            device: core.saved.device,
            epoch: self.epoch,
            sequence: self.sequence,
            acked: self.sequence - 1,
            seen: self.seen,
        };
        let body = core.make_body(world);
        let (made, brought) = (core.time.at_least(world.now), core.spooled_to_send(world.now));
        core.mark_epoch_used(self.epoch);
        let bytes = self.keys.seal_heartbeat_with_spool(&head, &body, &brought);
        let digest = RequestDigest::of(&bytes);
        let mut exchange = core.exchange(TransmitKind::Heartbeat, bytes, 0, world.now);
        core.transmit(&mut exchange, world);
        Heartbeat { exchange, digest, body, made, brought }
    }

    pub fn handle_reply(
        mut self: Box<Self>,
        request: RequestId,
        bytes: &[u8],
        core: &mut Core,
        world: &mut World<'_>,
    ) -> Phase {
        if let Some(heartbeat) = self.awaited.take_if(|heartbeat| heartbeat.exchange.request == request) {
            return self.handle_answer(heartbeat, bytes, core, world);
        }
        let late = self.answered.as_ref().filter(|heartbeat| heartbeat.exchange.request == request);
        match late.and_then(|heartbeat| self.read_verdict(&heartbeat.digest, bytes, core)) {
            Some((verdict, service)) if verdict.index > self.seen => {
                self.learn(&verdict, service, core, world)
            }
            _ => Phase::Beating(self),
        }
    }

    /// Returns `None` if the bytes cannot be decrypted.
    fn read_verdict(
        &self,
        request: &RequestDigest,
        bytes: &[u8],
        core: &mut Core,
    ) -> Option<(VerdictBody, Option<ServiceNotice>)> {
        let (mut verdict, unknown) = self.keys.read_verdict(request, bytes).ok()?;
        let VerdictTrailer { words, service, bundle_version } = self.keys.verdict_trailer(request, bytes);
        core.trust.learn_published(bundle_version);
        if let Some((notice, words)) = verdict.notice.zip(words) {
            core.learn_words(notice, words);
        }
        if let Some(UnknownDirective { id, operation }) = unknown {
            // An unknown directive also displaces the case notice in a verdict, so keep the stored case.
            verdict.notice = core.saved.case;
            core.events.push_back(AgentEvent::DirectiveUnknown { id, operation });
        }
        Some((verdict, service))
    }

    fn handle_answer(
        mut self: Box<Self>,
        mut heartbeat: Heartbeat,
        bytes: &[u8],
        core: &mut Core,
        world: &mut World<'_>,
    ) -> Phase {
        let Some((verdict, service)) = self.read_verdict(&heartbeat.digest, bytes, core) else {
            let hint = core.hint(bytes, &mut heartbeat.exchange, world);
            self.awaited = Some(heartbeat);
            return self.count_hint(hint, core, world);
        };
        self.stale_hints = 0;
        if verdict.status == HeartbeatStatus::EpochStale {
            core.spool(&heartbeat.body, heartbeat.made);
            // The epoch has ended, but the verdict's sealed contents still apply.
            return match take_over(&verdict, core, world.now) {
                Consequence::Rekey => {
                    self.leave(Purpose::Rekey, "a directive demands a new key", core, world)
                }
                Consequence::None => self.leave(Purpose::Resume, "the epoch was superseded", core, world),
            };
        }
        core.events.push_back(AgentEvent::Acknowledged {
            epoch: self.epoch,
            sequence: self.sequence,
            index: verdict.index,
            status: verdict.status,
        });
        core.forget_spooled(&heartbeat.brought, heartbeat.body.condition, world.now);
        self.answered = Some(heartbeat);
        core.prove(self.epoch);
        self.learn(&verdict, service, core, world)
    }

    /// Applies the rest of a verdict, besides its status.
    fn learn(
        mut self: Box<Self>,
        verdict: &VerdictBody,
        service: Option<ServiceNotice>,
        core: &mut Core,
        world: &mut World<'_>,
    ) -> Phase {
        self.seen = self.seen.max(verdict.index);
        let interval = bounded(verdict.interval_millis);
        core.saved.spool.interval_millis = interval;
        if interval != self.interval {
            // The interval starts when the last heartbeat was sent. If the cluster grants a much shorter interval, the
            // agent must not wait for the old one to end.
            self.next_beat = (self.next_beat + interval).saturating_sub(self.interval);
            self.interval = interval;
        }
        let had_notice = core.saved.service.is_some();
        let consequence = take_over(verdict, core, world.now);
        core.learn_service(service);
        let lease = verdict.lease;
        let has_new_lease = lease > 0 && lease != core.saved.lease && lease != core.lease_asked;
        let lacks_token = service.is_none()
            && (had_notice && core.saved.license_token.is_none() || super::license::has_missed_renewal(core));
        match consequence {
            Consequence::Rekey => self.leave(Purpose::Rekey, "a directive demands a new key", core, world),
            Consequence::None if has_new_lease || lacks_token => {
                // The reply to a resume contains the token. The agent asks only once per lease, whatever the reply, so
                // it can skip the backoff for short-lived epochs.
                core.lease_asked = lease;
                core.events.push_back(AgentEvent::StartedOver { why: "a new license token is available" });
                self.spool_unanswered(core, world.now);
                Phase::Hello(Hello::start(Purpose::Resume, core, 0, world))
            }
            Consequence::None if core.must_prove(verdict.asks, world.now) => self.prove(core, world),
            Consequence::None => self.announce_bundle(core, world),
        }
    }

    /// A re-key proves that the terminal has the pre-shared key, the hardware and the device key, which signs the
    /// ticket.
    pub fn prove(self: Box<Self>, core: &mut Core, world: &mut World<'_>) -> Phase {
        core.begin_proof(world);
        self.leave(Purpose::Rekey, "the cluster asks for a proof of identity", core, world)
    }

    /// Resumes if the cluster does not know this terminal's bundle version yet.
    pub fn announce_bundle(self: Box<Self>, core: &mut Core, world: &mut World<'_>) -> Phase {
        // A pending hardware challenge leads to a re-key, which announces it too.
        match core.trust.must_announce() && !core.proving.wants_hardware {
            true => self.resume("a trust bundle has taken effect", core, world),
            false => Phase::Beating(self),
        }
    }

    pub fn resume(self: Box<Self>, why: &'static str, core: &mut Core, world: &mut World<'_>) -> Phase {
        self.leave(Purpose::Resume, why, core, world)
    }

    /// Leaves this epoch for a new one. Several short-lived epochs in a row mean that another terminal uses the same
    /// secret, or that the cluster has a problem. The agent then backs off, because changing epochs faster would fix
    /// neither and would wear the flash.
    fn leave(
        self: Box<Self>,
        purpose: Purpose,
        why: &'static str,
        core: &mut Core,
        world: &mut World<'_>,
    ) -> Phase {
        self.spool_unanswered(core, world.now);
        let died_young = self.sequence < MATURE_HEARTBEATS;
        core.short_lived_epochs = if died_young { core.short_lived_epochs.saturating_add(1) } else { 0 };
        let delay = match core.short_lived_epochs {
            0 | 1 => 0,
            deaths => full_jitter(&core.settings, deaths, world.rng),
        };
        core.events.push_back(AgentEvent::StartedOver { why });
        Phase::Hello(Hello::start(purpose, core, delay, world))
    }

    fn spool_unanswered(&self, core: &mut Core, now: Now) {
        if let Some(unanswered) = &self.awaited {
            core.spool(&unanswered.body, unanswered.made);
            if !unanswered.brought.is_empty() {
                // The network may drop long messages, or the node may not support spooled heartbeats. The terminal must
                // still reach the cluster.
                core.rest_spool(now);
            }
        }
    }

    /// An unsealed refusal changes nothing by itself. After a few hints that the epoch is stale, the agent resumes to
    /// find out.
    fn count_hint(
        mut self: Box<Self>,
        hint: Option<RejectionReason>,
        core: &mut Core,
        world: &mut World<'_>,
    ) -> Phase {
        let brings = self.awaited.as_ref().is_some_and(|heartbeat| !heartbeat.brought.is_empty());
        let refuses_spool = |reason| brings && may_refuse_spool(reason);
        if !hint.is_some_and(|reason| hints_at_dead_epoch(reason) || refuses_spool(reason)) {
            return Phase::Beating(self);
        }
        self.stale_hints += 1;
        if self.stale_hints < core.settings.stale_hints_before_resume {
            return Phase::Beating(self);
        }
        self.leave(Purpose::Resume, "several replies suggest that the epoch is stale", core, world)
    }
}

/// Applies what does not depend on the verdict's status: time, legitimacy, directive.
fn take_over(verdict: &VerdictBody, core: &mut Core, now: Now) -> Consequence {
    core.raise_time_floor(verdict.stamp, now);
    core.learn_legitimacy(verdict.legitimacy);
    core.learn_case(verdict);
    core.learn_code_asked(verdict.asks);
    match &verdict.directive {
        Some(found) => directive::obey(found, verdict.stamp, core, now),
        None => Consequence::None,
    }
}

fn hints_at_dead_epoch(reason: RejectionReason) -> bool {
    match reason {
        RejectionReason::EpochStale
        | RejectionReason::NotAuthentic
        | RejectionReason::Replayed
        | RejectionReason::Downgrade => true,
        RejectionReason::Malformed
        | RejectionReason::TicketRefused
        | RejectionReason::CodeRefused
        | RejectionReason::RateExceeded
        | RejectionReason::ReplySubject
        | RejectionReason::Oversized
        | RejectionReason::Unavailable
        | RejectionReason::NotLicensed => false,
    }
}

/// Whether the spooled heartbeats could have caused this refusal, because the node does not support them or they are
/// too long.
fn may_refuse_spool(reason: RejectionReason) -> bool {
    matches!(reason, RejectionReason::Malformed | RejectionReason::RateExceeded | RejectionReason::Oversized)
}

fn bounded(interval_millis: u32) -> u64 {
    u64::from(interval_millis).clamp(INTERVAL_MILLIS_MIN, INTERVAL_MILLIS_MAX)
}
