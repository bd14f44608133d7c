//! State shared by all phases of the machine: identity, persistent state, counters, and the output queues to the shell.

use super::backoff::full_jitter;
use super::boot_check::BootCheck;
use super::effects::{AgentEvent, RequestId, Snapshot, Standing, Transmit, TransmitKind};
use super::exchange::Exchange;
use super::known_time::{DRIFT_MILLIS_MAX, KnownTime};
use super::now::Now;
use super::proving::Proving;
use super::restore::PendingRestore;
use super::saved::SavedState;
use super::settings::Settings;
use super::signing::Signing;
use super::spooling::SpoolTimers;
use super::trust::TrustState;
use bytes::Bytes;
use events::case_notice::CaseNotice;
use events::ids::{BootId, Epoch};
use events::keyring::ClusterPublic;
use events::time::Timestamp;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{DirectiveId, Legitimacy, OperationKind};
use protocol::envelope::{Directive, Refusal, VerdictBody};
use protocol::update::UpdateFailure;
use rand_core::CryptoRng;
use std::collections::VecDeque;
use std::sync::Arc;

/// The time and randomness that the shell passes to one call.
pub(super) struct World<'a> {
    pub now: Now,
    pub rng: &'a mut dyn CryptoRng,
}

/// The backoff between two attempts may always grow to at least this, however short the heartbeat interval is.
const REST_MILLIS_MIN: u64 = 5_000;

pub(super) struct Core {
    pub settings: Settings,
    /// The cluster's public keys, as pinned.
    pub cluster: Arc<ClusterPublic>,
    pub trust: TrustState,
    pub check: BootCheck,
    pub saved: SavedState,
    /// Random at each start of the agent.
    pub boot: BootId,
    pub started_millis: u64,
    pub time: KnownTime,
    /// The time of the last call from the shell.
    pub now: Now,
    /// Whether the agent has reported that the terminal's clock is behind the known time.
    pub clock_behind: bool,
    /// Consecutive refused resumes, each made with a fresh ticket.
    pub refusals: Refusals,
    /// Tickets refused in a row.
    pub ticket_refusals: u32,
    /// When the agent may initiate a re-key, after refused resumes or an unanswered re-key. Includes jitter.
    pub rekey_due: Option<u64>,
    /// A re-key was not answered, and must be tried again.
    pub rekey_owed: bool,
    /// Tickets that the current re-key used without a sealed answer.
    pub rekey_tickets: u32,
    /// The directive that demands the next re-key; zero for none.
    pub rekey_directive: DirectiveId,
    /// Whether this boot already tried a re-key without any session.
    pub rekey_tried_blank: bool,
    /// The heartbeat interval in the last status answer.
    pub status_interval: Option<u64>,
    /// The number of re-keys triggered by status replies since the last grant.
    pub rekeys_after_status: u32,
    pub restore: Option<PendingRestore>,
    /// When this boot sealed the pending activation, in monotonic milliseconds.
    pub activation_sealed: Option<u64>,
    pub has_storage_failed: bool,
    pub proving: Proving,
    pub signing: Signing,
    /// A request that waited for the hardware key, and is sent next.
    pub ready: Option<Transmit>,
    /// Consecutive short-lived epochs.
    pub short_lived_epochs: u32,
    /// The number of heartbeats created in this boot across all its epochs, whether sent or spooled.
    pub heartbeats: u32,
    /// The lease for which this boot has already requested a token with a resume.
    pub lease_asked: u32,
    /// When a verdict must check that the stored token is still valid. `None` once it has failed that check.
    pub token_check_at: Option<Timestamp>,
    /// Until when an expired lease counts as being renewed after standby, in monotonic milliseconds.
    pub renews_until: u64,
    /// Why the last update failed, for heartbeats.
    pub update_failure: Option<UpdateFailure>,
    pub spooling: SpoolTimers,
    pub events: VecDeque<AgentEvent>,
    gate: PersistGate,
    outbox: VecDeque<Transmit>,
    requests: RequestId,
    time_floor_written: u64,
}

/// Resumes refused in a row.
#[derive(Clone, Copy, Default)]
pub(super) struct Refusals {
    pub count: u32,
    /// The number of sealed refusals. Only the cluster can send those.
    pub sealed: u32,
    /// The number of most recent consecutive refusals that prove that the cluster does not know the epoch.
    pub proven: u32,
    /// A sealed reply has refused a re-key that these refusals caused, because of the rate limit.
    pub rekey_was_limited: bool,
    /// Since when the sessions are known to be lost, in monotonic milliseconds.
    pub lost_since: Option<u64>,
    /// When the first refusal arrived, in monotonic milliseconds.
    since: Option<u64>,
}

impl Refusals {
    pub fn add(&mut self, sealed: bool, now: Now) {
        self.count = self.count.saturating_add(1);
        self.sealed = self.sealed.saturating_add(u32::from(sealed));
        self.since.get_or_insert(now.monotonic_millis);
    }

    /// Whether the cluster has proven that the sessions on flash are lost. Consecutive resumes try both of them.
    pub fn prove_loss(&self) -> bool {
        self.proven >= 2
    }

    /// Whether the sessions are lost, and no re-key has replaced them in time. Many clones can lock a terminal out this
    /// way, and only its activation code ends the lockout.
    pub fn is_locked_out(&self, now: Now) -> bool {
        const PATIENCE_MILLIS: u64 = 30_000;
        self.lost_since.is_some_and(|since| now.monotonic_millis >= since + PATIENCE_MILLIS)
    }

    /// Whether the sessions on flash appear to be unusable. An attacker can forge unsealed refusals, so a short burst
    /// of them does not count (protocol.md rule 9).
    pub fn are_enough(&self, now: Now, settings: &Settings) -> bool {
        let lasted = self.since.map_or(0, |since| now.monotonic_millis.saturating_sub(since));
        let enough = settings.resume_refusals_before_rekey;
        self.sealed >= enough || (self.count >= enough && lasted >= settings.unsealed_refusals_before_rekey)
    }
}

/// Holds back all output until the state that it depends on is durable.
#[derive(Default)]
struct PersistGate {
    dirty: bool,
    revision: u64,
    in_flight: bool,
}

impl Core {
    pub fn new(
        settings: Settings,
        cluster: Arc<ClusterPublic>,
        check: BootCheck,
        mut saved: SavedState,
    ) -> Self {
        saved.keys = saved
            .keys
            .filter(|keys| check.identity.as_ref().is_some_and(|identity| keys.is_authentic(identity)));
        Core {
            settings,
            trust: TrustState::new(cluster.license_key),
            cluster,
            check,
            saved,
            boot: BootId::from_bytes([0; 16]),
            started_millis: 0,
            time: KnownTime::start(
                Timestamp::ZERO,
                Timestamp::ZERO,
                Now { monotonic_millis: 0, wall: Timestamp::ZERO },
            ),
            now: Now { monotonic_millis: 0, wall: Timestamp::ZERO },
            clock_behind: false,
            refusals: Refusals::default(),
            ticket_refusals: 0,
            rekey_due: None,
            rekey_owed: false,
            rekey_tickets: 0,
            rekey_directive: DirectiveId::default(),
            rekey_tried_blank: false,
            status_interval: None,
            rekeys_after_status: 0,
            restore: None,
            activation_sealed: None,
            has_storage_failed: false,
            proving: Proving::default(),
            signing: Signing::default(),
            ready: None,
            short_lived_epochs: 0,
            heartbeats: 0,
            lease_asked: 0,
            token_check_at: Some(Timestamp::ZERO),
            renews_until: 0,
            update_failure: None,
            spooling: SpoolTimers::default(),
            events: VecDeque::new(),
            gate: PersistGate::default(),
            outbox: VecDeque::new(),
            requests: 0,
            time_floor_written: 0,
        }
    }

    /// The terminal's service mode. It is `Full` only if both the boot check and the cluster allow it.
    pub fn standing(&self) -> Standing {
        if self.saved.restricted { Standing::Restricted } else { self.check.standing }
    }

    /// A request that starts `delay` milliseconds from now.
    pub fn exchange(&mut self, kind: TransmitKind, bytes: Vec<u8>, delay: u64, now: Now) -> Exchange {
        self.requests += 1;
        self.signing.forget_request();
        Exchange::starting_at(self.requests, kind, Bytes::from(bytes), now.monotonic_millis + delay)
    }

    /// Sends the next attempt of `exchange` if it is due. Returns whether it sent one.
    pub fn transmit(&mut self, exchange: &mut Exchange, world: &mut World<'_>) -> bool {
        let due = exchange.transmit(world.now, &self.settings, self.rest_longest(), world.rng);
        let sent = due.is_some();
        self.outbox.extend(due);
        sent
    }

    /// The longest pause between two attempts: a quarter of the granted interval. A region's terminals then reconnect
    /// soon after the network recovers, and no terminal sends much more often than the cluster wants.
    fn rest_longest(&self) -> u64 {
        match self.saved.spool.interval_millis {
            0 => u64::MAX,
            interval => (interval / 4).max(REST_MILLIS_MIN),
        }
    }

    /// The longest pause after a refusal. A cluster that replies `Unavailable` is treated like one that does not reply.
    pub fn rest_after(&self, reason: RejectionReason) -> u64 {
        if reason == RejectionReason::Unavailable { self.rest_longest() } else { u64::MAX }
    }

    /// Handles a reply that no key decrypts. An unsealed refusal is reported as an event, and delays the next attempt
    /// of `exchange`. Anything else is ignored.
    pub fn hint(
        &mut self,
        bytes: &[u8],
        exchange: &mut Exchange,
        world: &mut World<'_>,
    ) -> Option<RejectionReason> {
        if self.take_key_refusal(bytes, exchange, world) {
            return None;
        }
        let refusal = Refusal::parse(bytes).ok()?;
        self.events.push_back(AgentEvent::Hinted { kind: exchange.kind, reason: refusal.reason });
        // If a restore has lost the heartbeat's epoch, the agent must send a hello soon, so keep the backoff short.
        let is_about_epoch =
            exchange.kind == TransmitKind::Heartbeat && refusal.reason == RejectionReason::NotAuthentic;
        let longest = if is_about_epoch { self.rest_longest() } else { self.rest_after(refusal.reason) };
        let retry_after = u64::from(refusal.retry_after_millis);
        exchange.back_off(retry_after, longest, world.now, &self.settings, world.rng);
        Some(refusal.reason)
    }

    /// Marks the state as changed, so that it is persisted before any other output. A terminal whose record cannot be
    /// decrypted writes nothing, because flash may still have the state of its earlier identity.
    pub fn must_persist(&mut self) {
        self.gate.dirty = self.check.identity.is_some();
    }

    /// Callers must pass only authenticated times (protocol.md rule 14). To limit flash wear, a new floor alone rarely
    /// triggers a write.
    pub fn raise_time_floor(&mut self, stamp: Timestamp, now: Now) {
        let is_first = !self.time.is_heard();
        self.time.hear(stamp, now);
        let wall_ahead_millis = now.wall.millis_since(self.time.current(now));
        // NTP may correct the system clock, but not the hardware clock with which the next boot starts.
        if (is_first || wall_ahead_millis > DRIFT_MILLIS_MAX)
            && wall_ahead_millis.abs_diff(self.saved.wall_ahead_millis) > DRIFT_MILLIS_MAX
        {
            self.saved.wall_ahead_millis = wall_ahead_millis;
            self.must_persist();
        }
        self.saved.time_floor = self.saved.time_floor.max(stamp);
        if now.monotonic_millis.saturating_sub(self.time_floor_written) >= self.settings.time_floor_interval {
            self.time_floor_written = now.monotonic_millis;
            self.must_persist();
        }
    }

    /// Records that the first message in `epoch` is about to be sent. From then on, the cluster may have confirmed the
    /// epoch.
    pub fn mark_epoch_used(&mut self, epoch: Epoch) {
        if !self.saved.next_spoken && self.saved.next.as_ref().is_some_and(|next| next.epoch == epoch) {
            self.saved.next_spoken = true;
            self.must_persist();
        }
    }

    /// Prepares to resume from the older epoch after the newer one has been used. The agent must never use the newer
    /// one again: the cluster may now see a fork, and treats a terminal that uses the other branch as a clone
    /// (protocol.md rule 4).
    pub fn go_back(&mut self) {
        self.saved.next = None;
        self.saved.next_spoken = false;
        self.saved.went_back = true;
        self.must_persist();
    }

    /// Counts a refused ticket, and returns the delay before the next hello. Backoff is needed because an attacker can
    /// forge unsealed refusals, and each resume with a fresh ticket adds a log entry.
    pub fn back_off_tickets(&mut self, world: &mut World<'_>) -> u64 {
        self.ticket_refusals = self.ticket_refusals.saturating_add(1);
        full_jitter(&self.settings, self.ticket_refusals, world.rng)
    }

    /// Records that a directive was applied. From now on, the agent ignores it and all lower IDs.
    pub fn count_obeyed(&mut self, id: DirectiveId, kind: OperationKind) {
        if id <= self.saved.obeyed {
            return;
        }
        self.saved.obeyed = id;
        self.must_persist();
        let standing = self.standing();
        self.events.push_back(AgentEvent::DirectiveObeyed { id, kind, standing });
    }

    /// A re-key contains the fingerprint, so the cluster would refuse it after a failed boot check.
    pub fn may_rekey(&self) -> bool {
        self.check.is_full()
    }

    /// Records a valid verdict in `epoch`. The previous epoch is then no longer needed (protocol.md rule 5).
    pub fn prove(&mut self, epoch: Epoch) {
        if let Some(next) = self.saved.next.take_if(|next| next.epoch == epoch) {
            self.saved.keep(next);
            self.saved.next_spoken = false;
            self.must_persist();
        }
    }

    /// Applies the legitimacy from a sealed reply. Legitimacy determines the service mode, and a directive only
    /// delivers the change sooner. This therefore also lifts a restriction that has expired, or that a restored cluster
    /// does not know about.
    pub fn learn_legitimacy(&mut self, legitimacy: Legitimacy) {
        let restricted = matches!(legitimacy, Legitimacy::Restricted | Legitimacy::Revoked);
        if self.saved.restricted != restricted {
            self.saved.restricted = restricted;
            self.must_persist();
            if !restricted {
                self.show_case(None);
                self.show_service(None);
            }
        }
        if self.saved.legitimacy != legitimacy {
            self.saved.legitimacy = legitimacy;
            self.must_persist();
            self.events.push_back(AgentEvent::LegitimacyChanged { legitimacy });
        }
    }

    /// Updates the displayed case from a verdict. A verdict with a directive has no room for a case notice, so the
    /// stored case is kept. A restrict, revoke or suspend directive sets its end time.
    pub fn learn_case(&mut self, verdict: &VerdictBody) {
        let case = match &verdict.directive {
            None => verdict.notice,
            Some(Directive {
                kind: OperationKind::Restrict | OperationKind::Revoke | OperationKind::SuspendLicense,
                expires: until,
                ..
            }) => self.saved.case.map(|case| CaseNotice { until: *until, ..case }),
            Some(_) => self.saved.case,
        };
        self.show_case(case);
    }

    /// Stores the case to display, or `None` if the terminal and its license are no longer restricted.
    pub fn show_case(&mut self, case: Option<CaseNotice>) {
        if self.saved.case != case {
            self.saved.case = case;
            self.must_persist();
        }
    }

    /// Stores the reason text that came with a case notice. A verdict without text leaves the stored text unchanged.
    pub fn learn_words(&mut self, notice: CaseNotice, words: String) {
        let words = Some((notice.case, words));
        if self.saved.case_words != words {
            self.saved.case_words = words;
            self.must_persist();
        }
    }

    pub fn poll_persist(&mut self) -> Option<Snapshot> {
        if !self.gate.dirty || self.gate.in_flight {
            return None;
        }
        self.gate.dirty = false;
        self.gate.in_flight = true;
        self.gate.revision += 1;
        // Each write also stores the known time, so that a reboot does not lengthen a lease.
        self.saved.time_reached = self.time.confirmed(self.now);
        self.saved.keys =
            self.saved.keys.zip(self.check.identity.as_ref()).map(|(keys, identity)| keys.tagged(identity));
        Some(Snapshot { revision: self.gate.revision, bytes: self.saved.encode() })
    }

    pub fn handle_persisted(&mut self, revision: u64) {
        if revision == self.gate.revision {
            self.gate.in_flight = false;
        }
    }

    fn is_durable(&self) -> bool {
        !self.gate.dirty && !self.gate.in_flight
    }

    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        while self.is_durable() && self.ready.is_none() {
            let next = self.outbox.pop_front()?;
            // Only the current request is signed. An earlier one that was never sent is dropped like a lost packet.
            if next.request == self.requests || !self.settings.has_hardware_key {
                self.ready = self.with_signature(next);
            }
        }
        if self.is_durable() { self.ready.take() } else { None }
    }

    pub fn poll_event(&mut self) -> Option<AgentEvent> {
        if self.is_durable() { self.events.pop_front() } else { None }
    }
}
