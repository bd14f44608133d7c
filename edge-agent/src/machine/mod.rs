//! The protocol state machine. It is pure (sans-I/O): it uses no clock, entropy, files or network. The shell passes in
//! what it needs and carries out its requests.
//!
//! ```text
//!           handle_started, handle_reply, handle_timeout, handle_command, handle_persisted
//! shell ──────────────────────────────────────────────────────────────────────────────────▶ Machine
//!       ◀──────────────────────────────────────────────────────────────────────────────────
//!           poll_persist (first!), poll_transmit, poll_event, poll_timeout
//!
//!                    ┌──────────── Hello ◀───────────┐ refused, stale, no reply
//!                    ▼    (a ticket)     ▼           │
//!               Activating            Resuming ──────┤
//!                    │ granted            │ granted  │
//!                    └───────▶ Beating ◀──┘──────────┘
//! ```
//!
//! A *sealed* message is encrypted and authenticated. Anyone can forge an *unsealed* one, so it is only a hint. Rule
//! numbers refer to `docs/internals/protocol.md`.
//!
//! Invariants:
//! - Nothing is transmitted before the state that it depends on is durable.
//! - Every start is a boot and begins a new epoch, so keys from an earlier boot never seal another message (rule 8).
//! - Each (key, sequence) pair seals one heartbeat, and a retry has the same bytes (rules 2 and 11).
//! - A heartbeat that cannot be sealed goes to a bounded spool. A (boot, number) pair always identifies the same body
//!   (rule 8).
//! - An unsealed message only changes the time of the next attempt. A few hints of a stale epoch lead to a resume, and
//!   refused resumes lead to a re-key. The cluster must seal its replies to both (rules 6 and 9).

mod activating;
mod awaiting_code;
mod backoff;
mod beating;
#[cfg(test)]
mod behaviour_vectors;
mod boot_check;
mod core;
mod directive;
mod effects;
mod exchange;
mod exchanged;
mod heartbeat_budget;
mod hello;
mod key_change;
mod known_time;
mod license;
mod login_delay;
mod now;
mod phase;
mod plan;
mod proving;
mod reporting;
mod restore;
mod resuming;
mod saved;
mod saved_keys;
mod screen;
mod service;
mod session;
mod settings;
mod signing;
mod spool;
mod spooling;
mod standby;
mod trust;
mod unread;
mod update_event;

pub use boot_check::{BootCheck, BootCheckReport, boot_check};
pub use effects::{
    AgentEvent, Command, RequestId, SessionOrigin, Snapshot, Standing, Transmit, TransmitKind,
};
pub use known_time::EARLIEST_SET_CLOCK;
pub use license::HandedLicense;
pub use login_delay::{SHORT_SPREAD_MILLIS, login_delay, refusal_delay};
pub use now::Now;
pub use saved::{SavedError, ShownCase, StateSummary};
pub use screen::{PendingCode, WhyNot};
pub use service::ShownService;
pub use settings::{CLOCK_SLACK_MILLIS, Settings};
pub use trust::TrustedKeys;
pub use unread::HardwareSource;
pub use update_event::UpdateEvent;

use self::core::{Core, World};
use self::hello::{Hello, Purpose};
use self::known_time::KnownTime;
use self::phase::Phase;
use self::saved::SavedState;
use self::spooling::SpoolTimers;
use events::ids::{BootId, DeviceId};
use events::keyring::ClusterPublic;
use events::time::Timestamp;
use events::vocabulary::shared::Legitimacy;
use protocol::envelope::UpdateReport;
use protocol::update::UpdateFailure;
use rand_core::CryptoRng;
use std::sync::Arc;

/// One terminal's side of the protocol.
pub struct Machine {
    core: Core,
    phase: Phase,
}

impl Machine {
    /// A machine without a saved state. It waits for [`Machine::handle_started`]. If the device is licensed and only
    /// lost its state, the machine re-keys by itself.
    #[must_use]
    pub fn blank(settings: Settings, cluster: Arc<ClusterPublic>, check: BootCheck) -> Self {
        let device = check.device().unwrap_or(DeviceId::from_bytes([0; 16]));
        Machine {
            core: Core::new(settings, cluster, check, SavedState::fresh(device)),
            phase: Phase::Stopped,
        }
    }

    /// A machine that continues from the last durable snapshot. It waits for [`Machine::handle_started`].
    ///
    /// # Errors
    /// The snapshot is of another layout or device, or malformed. The caller may start blank instead.
    pub fn restore(
        settings: Settings,
        cluster: Arc<ClusterPublic>,
        check: BootCheck,
        snapshot: &[u8],
    ) -> Result<Self, SavedError> {
        let saved = SavedState::decode(snapshot)?;
        if check.device() != Some(saved.device) {
            return Err(SavedError::OtherDevice);
        }
        Ok(Machine { core: Core::new(settings, cluster, check, saved), phase: Phase::Stopped })
    }

    /// The process started. This creates a new boot id and counts the boot on flash.
    pub fn handle_started(&mut self, now: Now, rng: &mut dyn CryptoRng) {
        let mut boot = [0; 16];
        rng.fill_bytes(&mut boot);
        let core = &mut self.core;
        core.boot = BootId::from_bytes(boot);
        core.started_millis = now.monotonic_millis;
        core.spooling = SpoolTimers::start(now);
        core.now = now;
        core.time = KnownTime::start(core.saved.time_floor, core.saved.time_reached, now);
        core.time.wall_ahead_millis = core.saved.wall_ahead_millis;
        core.trust.wake(now);
        core.adopt_keys();
        core.schedule_key_change(0);
        core.saved.boot_count = core.saved.boot_count.saturating_add(1);
        core.must_persist();
        core.events.push_front(AgentEvent::Started {
            boot: core.boot,
            boot_count: core.saved.boot_count,
            standing: core.standing(),
        });
        self.phase = plan::next(core, 0, &mut World { now, rng });
    }

    /// Handles a reply to `request`. The bytes are untrusted.
    pub fn handle_reply(&mut self, request: RequestId, bytes: &[u8], now: Now, rng: &mut dyn CryptoRng) {
        self.core.now = now;
        let phase = std::mem::replace(&mut self.phase, Phase::Stopped);
        self.phase = phase.handle_reply(request, bytes, &mut self.core, &mut World { now, rng });
    }

    /// Handles timers that are due, if any.
    pub fn handle_timeout(&mut self, now: Now, rng: &mut dyn CryptoRng) {
        self.core.now = now;
        if self.phase.is_offline() {
            self.core.spool_when_due(&World { now, rng });
        }
        let phase = std::mem::replace(&mut self.phase, Phase::Stopped);
        self.phase = phase.handle_timeout(&mut self.core, &mut World { now, rng });
    }

    /// Handles a command from the terminal's owner. The result is reported as an event.
    pub fn handle_command(&mut self, command: Command, now: Now, rng: &mut dyn CryptoRng) {
        self.core.now = now;
        let Command::Activate(code) = command;
        let why = if matches!(self.phase, Phase::Stopped) {
            Some("the agent has not started")
        } else if !self.core.may_redeem() {
            Some("the terminal is restricted: software update only")
        } else {
            None
        };
        if let Some(why) = why {
            self.core.events.push_back(AgentEvent::CommandRefused { why });
            return;
        }
        let mut world = World { now, rng };
        let hello = Hello::start(Purpose::Activate(code), &mut self.core, 0, &mut world);
        self.phase = Phase::Hello(hello);
    }

    /// Whether the cluster wants the hardware to be read again. The shell then passes a new boot check to
    /// [`Machine::handle_hardware`].
    #[must_use]
    pub fn wants_hardware(&self) -> bool {
        self.core.proving.wants_hardware
    }

    /// The result of a new boot check.
    pub fn handle_hardware(&mut self, check: BootCheck, now: Now, rng: &mut dyn CryptoRng) {
        self.core.now = now;
        if self.core.take_hardware(check)
            && let Phase::Beating(beating) = std::mem::replace(&mut self.phase, Phase::Stopped)
        {
            self.phase = beating.prove(&mut self.core, &mut World { now, rng });
        }
    }

    /// Handles the result of a periodic boot check, which the shell runs to detect replaced components.
    pub fn handle_routine_check(&mut self, check: BootCheck) {
        self.core.take_routine_check(check);
    }

    /// The minimum interval between two re-keys that the agent initiates.
    #[must_use]
    pub fn rekey_interval_millis(&self) -> u64 {
        self.core.settings.rekey_interval
    }

    /// Confirms that the snapshot with this revision is durable.
    pub fn handle_persisted(&mut self, revision: u64) {
        self.core.handle_persisted(revision);
    }

    /// Sets whether the shell fails to make the last snapshot durable.
    pub fn set_storage_failed(&mut self, has_failed: bool) {
        self.core.has_storage_failed = has_failed;
    }

    #[must_use]
    pub fn has_storage_failed(&self) -> bool {
        self.core.has_storage_failed
    }

    /// Prepares for a graceful shutdown. This persists state that was kept only in memory to reduce flash wear.
    pub fn handle_stopping(&mut self) {
        if let Phase::Beating(beating) = &self.phase
            && let Some((unanswered, made)) = beating.unanswered()
        {
            self.core.spool(unanswered, made);
        }
        if !matches!(self.phase, Phase::Stopped) {
            self.core.must_persist();
        }
    }

    /// Like [`Machine::handle_stopping`], and also stores the time since the last event, so that a restart extends no lease.
    pub fn handle_stopping_at(&mut self, now: Now) {
        self.core.now = now;
        self.handle_stopping();
    }

    /// The snapshot that must be durable before the machine produces other output.
    pub fn poll_persist(&mut self) -> Option<Snapshot> {
        self.core.poll_persist()
    }

    /// The next request to publish; none while a snapshot is not durable.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.core.poll_transmit()
    }

    /// The next event; none while a snapshot is not durable.
    pub fn poll_event(&mut self) -> Option<AgentEvent> {
        self.core.poll_event()
    }

    /// When to call [`Machine::handle_timeout`] next, in [`Now::monotonic_millis`].
    #[must_use]
    pub fn poll_timeout(&self) -> Option<u64> {
        let spool = if self.phase.is_offline() { self.core.spool_due() } else { None };
        let is_idle = matches!(&self.phase, Phase::Beating(beating) if !beating.is_waiting());
        let rekey = self.core.trust.rekey_due.filter(|_| is_idle && self.core.may_rekey());
        self.phase.due().into_iter().chain(spool).chain(rekey).min()
    }

    /// Sets the result of the last update, which heartbeats report from now on.
    pub fn tell_update_failure(&mut self, failure: Option<UpdateFailure>) {
        self.core.update_failure = failure;
    }

    /// Seals a report of an update for the cluster. None without a session.
    #[must_use]
    pub fn seal_update_report(&self, report: &UpdateReport, rng: &mut dyn CryptoRng) -> Option<Vec<u8>> {
        let Phase::Beating(_) = &self.phase else { return None };
        let session = self.core.saved.newest_session()?;
        let mut nonce = [0; 12];
        rng.fill_bytes(&mut nonce);
        Some(report.seal(&session.secret()?, self.core.saved.device, session.epoch, nonce))
    }

    /// The time against which leases, offers and certificates are checked.
    #[must_use]
    pub fn known_time(&self, now: Now) -> Timestamp {
        self.core.time.current(now)
    }

    /// Stores how far log time is ahead of a node's authenticated clock, for validating certificates in later boots.
    /// Unless that time is only presumed, it also corrects a wall clock that is ahead, until the first sealed reply.
    pub fn handle_node_time(&mut self, node_time: Timestamp, is_presumed: bool, now: Now) {
        let wall_ahead_millis = now.wall.millis_since(node_time);
        if !is_presumed && wall_ahead_millis > known_time::DRIFT_MILLIS_MAX {
            self.core.time.wall_ahead_millis = wall_ahead_millis;
        }
        let ahead_millis = self.core.time.reached(now).millis_since(node_time);
        // A node whose clock is still wrong gets no session, and must not erase what earlier boots have seen.
        if self.knows_sealed_time()
            && ahead_millis.abs_diff(self.core.saved.log_ahead_millis) > known_time::DRIFT_MILLIS_MAX
        {
            self.core.saved.log_ahead_millis = ahead_millis;
            self.core.must_persist();
        }
    }

    /// Whether this boot received a sealed time.
    #[must_use]
    pub fn knows_sealed_time(&self) -> bool {
        self.core.time.is_heard()
    }

    #[must_use]
    pub fn standing(&self) -> Standing {
        self.core.standing()
    }

    /// Whether the cluster asks for the activation code, which proves that the customer owns the terminal.
    #[must_use]
    pub fn code_asked(&self) -> bool {
        self.core.saved.code_asked
    }

    /// The case for the terminal's screen, while automation restricts the terminal or its license.
    #[must_use]
    pub fn shown_case(&self) -> Option<ShownCase> {
        self.core.saved.shown_case()
    }

    /// The legitimacy of this terminal in the last sealed answer.
    #[must_use]
    pub fn legitimacy(&self) -> Legitimacy {
        self.core.saved.legitimacy
    }

    #[must_use]
    pub fn boot_check(&self) -> &BootCheck {
        &self.core.check
    }

    /// Whether a heartbeat was sent and not yet answered by a verified verdict.
    #[must_use]
    pub fn heartbeat_under_way(&self) -> bool {
        matches!(&self.phase, Phase::Beating(beating) if beating.is_waiting())
    }

    /// Spooled heartbeats that the cluster does not have yet.
    #[must_use]
    pub fn spooled(&self) -> usize {
        self.core.saved.spool.len()
    }

    /// The state's name, for logs and tests.
    #[must_use]
    pub fn phase_name(&self) -> &'static str {
        self.phase.name()
    }
}
