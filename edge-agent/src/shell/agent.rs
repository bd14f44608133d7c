//! The I/O driver for one state machine. It carries out the machine's requests in order.

mod license;
mod time;

use super::boot::{self, BootError};
use super::bus::{Address, Bus, BusError};
use super::callout_login::CalloutLogin;
use super::config::Config;
use super::control::NetworkState;
use super::key_signer::KeySigner;
use super::lock::LockError;
use super::owner::{self, NotOwner};
use super::storage::Storage;
use super::storage_reporter::StorageReporter;
use super::trust::{BUNDLE_REQUEST, BundleFollower, TrustStore};
use crate::hardware_key::KeyDevice;
use crate::hooks::TerminalStanding;
use crate::machine::{AgentEvent, BootCheck, Command, Machine, RequestId, StateSummary};
use crate::platform::boot_clock::{Instant, sleep_until_some};
use crate::platform::entropy::Entropy;
use crate::platform::flash::{Flash, FolderFlash};
use crate::platform::reserve::is_full;
use crate::platform::standby::StandbyDetector;
use crate::platform::state_file::StateFileError;
use crate::platform::trusted_clock::TrustedClock;
use crate::update::UpdateIdentity;
use bytes::Bytes;
use events::keyring::ClusterPublic;
use events::vocabulary::challenge::extensions::KEEPS_LOT_FILE;
use futures::future::OptionFuture;
use protocol::envelope::UpdateReport;
use protocol::update::UpdateFailure;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

/// The machine's requests are numbered from 1, and update requests from here.
const UPDATE_REQUESTS: RequestId = 1 << 63;

#[derive(Debug, thiserror::Error)]
pub enum AgentError {
    #[error(transparent)]
    Boot(#[from] BootError),
    #[error(transparent)]
    Owner(#[from] NotOwner),
    #[error(transparent)]
    Lock(#[from] LockError),
    #[error(transparent)]
    StateFile(#[from] StateFileError),
    #[error(transparent)]
    Bus(#[from] BusError),
    #[error("cannot use the state directory `{}`: {source}", folder.display())]
    StateDir { folder: PathBuf, source: io::Error },
    #[error("a write to the state directory did not finish")]
    SaveUnfinished,
}

pub struct Agent {
    machine: Machine,
    storage: Storage,
    storage_reporter: StorageReporter,
    /// The result of a code is not reported yet, because it is not durable.
    awaits_code_result: bool,
    bus: Bus,
    /// None without signers.
    bundles: Option<Box<BundleFollower>>,
    clock: TrustedClock,
    /// Answers to update requests, which the machine does not handle.
    update_answers: Vec<Bytes>,
    update_requests: RequestId,
    /// When the last sealed reply from the cluster arrived.
    answered: Option<Instant>,
    /// Needed to read the hardware again.
    config: Config,
    hardware_read: Instant,
    signer: KeySigner,
    standby: StandbyDetector,
}

impl Agent {
    /// Boots: checks the owner, takes the lock, runs the boot check, reads the state and connects. It sends nothing
    /// yet.
    pub async fn boot(config: &Config) -> Result<Self, AgentError> {
        let flash = match FolderFlash::open(&config.state_dir) {
            Err(error) if is_full(&error) || error.kind() == io::ErrorKind::ReadOnlyFilesystem => {
                FolderFlash::at(&config.state_dir)
            }
            opened => {
                opened.map_err(|source| AgentError::StateDir { folder: config.state_dir.clone(), source })?
            }
        };
        Agent::boot_on(config, Box::new(flash)).await
    }

    /// Like `boot`, with a custom flash implementation, for a port or a power-cut test. The state directory must exist,
    /// because the lock and the boot check result are written to it.
    pub async fn boot_on(config: &Config, flash: Box<dyn Flash + Send>) -> Result<Self, AgentError> {
        owner::check(&config.state_dir)?;
        let (mut storage, found) = Storage::open(&config.state_dir, flash)?;
        let check = boot::check(config)?;
        if !check.is_full() {
            let why = check.report().explained;
            tracing::warn!(why, "the boot check restricts this terminal to software updates");
        }
        storage.publish(check.clone()).await;
        let address = Address { device: check.device(), lot: check.lot };
        let login = CalloutLogin::of(&check);
        let persisted = found.payload.as_ref().map(|payload| payload.as_slice());
        let trust = TrustStore::load(config)?;
        let mut machine = machine_from(config, trust.firmware_keys().clone(), check, persisted);
        let known = persisted.and_then(|state| StateSummary::parse(state).ok());
        let clock = TrustedClock::of_boot(config.files_of_image(), known.as_ref());
        // The first `settle` cancels the login delay if this terminal must not wait.
        let spread = known.map_or(0, |known| known.spread_millis);
        let bus = Bus::open(&config.with_nats(trust.endpoints()), address, &clock, &login, spread)?;
        machine.handle_trust(trust.keys(), clock.now(), &mut Entropy);
        let bundles = config
            .trust
            .is_used()
            .then(|| Box::new(BundleFollower::new(trust, clock.clone(), machine.boot_check())));
        let update_answers = Vec::new();
        Ok(Agent {
            machine,
            storage,
            storage_reporter: StorageReporter::new(),
            awaits_code_result: false,
            bus,
            bundles,
            clock,
            update_answers,
            update_requests: UPDATE_REQUESTS,
            answered: None,
            config: config.clone(),
            hardware_read: Instant::now(),
            signer: KeySigner::new(config.key_device()),
            standby: StandbyDetector::start(),
        })
    }

    pub(super) fn is_storage_frozen(&self) -> bool {
        self.storage.is_frozen()
    }

    /// Starts the machine. Every start of the process is a boot.
    pub async fn start(&mut self) -> Result<Vec<AgentEvent>, AgentError> {
        self.machine.handle_started(self.clock.now(), &mut Entropy);
        self.settle().await
    }

    pub async fn command(&mut self, command: Command) -> Result<Vec<AgentEvent>, AgentError> {
        // The machine's own events wait for the save.
        if self.storage.has_failed() {
            return Ok(vec![AgentEvent::CommandRefused { why: "this terminal cannot write to its flash" }]);
        }
        if let Some(bundles) = &mut self.bundles {
            bundles.handle_code_entered(&mut self.machine);
        }
        self.machine.handle_command(command, self.clock.now(), &mut Entropy);
        self.update_spread();
        self.bus.handle_code_entered();
        self.settle().await
    }

    /// Waits for the next reply or timeout, and passes it to the machine. Call [`Agent::settle`] afterward. Cancel safe
    /// while it waits.
    pub async fn wait(&mut self) -> Result<(), AgentError> {
        if self.storage.is_saving() {
            return self.wait_for_storage().await;
        }
        let due = self.next_timeout();
        tokio::select! {
            answer = self.bus.next_answer() => {
                let (request, answer) = answer?;
                if self.detect_standby() {
                    return Ok(());
                }
                // No node is listening. Every sender repeats its own requests.
                let Some(bytes) = answer else { return Ok(()) };
                if request >= UPDATE_REQUESTS {
                    self.update_answers.push(bytes);
                    return Ok(());
                }
                match self.bundles.as_mut().filter(|_| request == BUNDLE_REQUEST) {
                    Some(bundles) => bundles.handle_reply(&bytes),
                    None => self.machine.handle_reply(request, &bytes, self.clock.now(), &mut Entropy),
                }
            }
            Some(progress) = OptionFuture::from(self.bundles.as_mut().map(|bundles| bundles.next())) => {
                if let Some(bundles) = &mut self.bundles {
                    bundles.handle_progress(progress, &mut self.machine, &mut self.bus);
                }
            }
            attempt = self.signer.next(self.machine.wants_signature(), self.machine.awaits_key_recovery()) => {
                self.signer.deliver(attempt, &mut self.machine, self.clock.now());
            }
            () = sleep_until_some(due) => self.machine.handle_timeout(self.clock.now(), &mut Entropy),
            () = self.standby.woken() => {}
        }
        Ok(())
    }

    /// Replies and timers wait too, so that slow flash uses up none of a request's attempts.
    async fn wait_for_storage(&mut self) -> Result<(), AgentError> {
        let has_failed = self.storage.has_failed();
        tokio::select! {
            saved = self.storage.saved() => saved?.into_iter().for_each(|revision| self.machine.handle_persisted(revision)),
            reported = self.storage_reporter.advance(&mut self.bus, self.machine.boot_check()), if has_failed => reported?,
            () = self.standby.woken() => {}
        }
        self.machine.set_storage_failed(self.storage.has_failed());
        Ok(())
    }

    fn next_timeout(&self) -> Option<Instant> {
        self.machine.poll_timeout().map(|millis| self.clock.instant_at(millis))
    }

    fn update_spread(&mut self) {
        let spread = self.machine.spread_millis(self.clock.now());
        self.bus.set_spread(spread);
        if let Some(bundles) = &mut self.bundles {
            bundles.spread_millis = spread;
        }
    }

    /// Handles a wake-up since the last call, and returns whether there was one. Call it before answering an app.
    pub fn detect_standby(&mut self) -> bool {
        let Some(standby) = self.standby.take() else { return false };
        tracing::info!(seconds = standby.as_secs(), "woke from standby");
        self.machine.handle_standby(standby.as_millis() as u64, self.clock.now(), &mut Entropy);
        self.update_spread();
        self.bus.reconnect();
        if let Some(bundles) = &mut self.bundles {
            bundles.handle_standby();
        }
        true
    }

    /// Carries out the machine's requests: starts to save the state, and once that is durable, sends and reports events.
    pub async fn settle(&mut self) -> Result<Vec<AgentEvent>, AgentError> {
        self.detect_standby();
        if self.machine.wants_hardware() {
            let check = boot::check(&self.config)?;
            self.machine.handle_hardware(check, self.clock.now(), &mut Entropy);
        }
        // Reporting a replaced component takes a re-key, so checking more often than the re-key interval gains nothing.
        if self.hardware_read.elapsed()
            >= Duration::from_millis(self.machine.rekey_interval_millis().max(1_000))
        {
            self.hardware_read = Instant::now();
            if let Ok(check) = boot::look(&self.config) {
                self.machine.handle_routine_check(check);
            }
        }
        // The spread depends on the license token, which is too expensive to verify on every heartbeat.
        let mut events = self.drain_machine(!self.bus.is_connected());
        if let Some(bundles) = self.bundles.as_mut().filter(|_| !self.storage.is_saving()) {
            bundles.advance(&events, &mut self.machine, &self.bus);
            events = [std::mem::take(&mut bundles.events), events, self.drain_machine(false)].concat();
        }
        Ok(events)
    }

    fn drain_machine(&mut self, mut needs_spread: bool) -> Vec<AgentEvent> {
        if !self.storage.is_saving() {
            self.pass_node_time();
        }
        if let Some(snapshot) = self.machine.poll_persist() {
            self.storage.start_save(snapshot);
            needs_spread = true;
        }
        if needs_spread {
            self.update_spread();
        }
        self.follow_known_time();
        self.awaits_code_result =
            self.machine.pending_code().is_some() || self.awaits_code_result && self.is_saving();
        while let Some(transmit) = self.machine.poll_transmit() {
            self.bus.publish(transmit);
        }
        self.bus.set_next_request(self.next_timeout());
        let events: Vec<_> = std::iter::from_fn(|| self.machine.poll_event()).collect();
        if events.iter().any(is_sealed_answer) {
            self.answered = Some(Instant::now());
            self.clock.update(|timekeeper, _| timekeeper.enforce_node_time(false));
            self.storage.retry_in_background();
        }
        events
    }

    /// Whether a save is in progress, and has not failed.
    #[must_use]
    pub fn is_saving(&self) -> bool {
        self.storage.is_saving() && !self.storage.has_failed()
    }

    #[must_use]
    pub fn awaits_code_result(&self) -> bool {
        self.awaits_code_result
    }

    /// Fails if the state cannot be saved. The agent is unusable after that.
    pub fn require_storage(&mut self) -> Result<(), AgentError> {
        self.storage.require_working()
    }

    /// The hardware key, which the license socket shares with the machine.
    #[must_use]
    pub fn key_device(&self) -> Option<KeyDevice> {
        self.signer.device().cloned()
    }

    /// Reports that the hardware key failed to sign for an app.
    pub fn handle_key_failure(&mut self) {
        self.signer.handle_app_failure();
    }

    /// Whether the hardware key has stopped answering, but does not count as failed yet.
    #[must_use]
    pub fn is_retrying_key(&self) -> bool {
        self.signer.is_in_grace_period()
    }

    /// Whether this terminal reaches the cluster.
    #[must_use]
    pub fn network(&self) -> NetworkState {
        NetworkState {
            connected: self.bus.is_connected(),
            answered_seconds_ago: self.answered.map(|at| at.elapsed().as_secs()),
            waits_seconds: self.bus.waits().map(|wait| wait.as_secs()),
            storage_failed: self.storage.has_failed() || self.storage.is_only_in_memory(),
        }
    }

    /// Publishes an update request. Without a connection it is lost, and the caller repeats it.
    pub fn ask_update(&mut self, payload: Vec<u8>) {
        self.update_requests += 1;
        self.bus.ask_update(self.update_requests, payload);
    }

    /// Reports the result of an update to the cluster. Without a session the report is lost, and the caller repeats
    /// it.
    pub fn report_update(&mut self, report: &UpdateReport) {
        if let Some(sealed) = self.machine.seal_update_report(report, &mut Entropy) {
            self.ask_update(sealed);
        }
    }

    /// The answers to update requests since the last call.
    pub fn take_update_answers(&mut self) -> Vec<Bytes> {
        std::mem::take(&mut self.update_answers)
    }

    /// Sets what heartbeats report of the last update.
    pub fn tell_update_failure(&mut self, failure: Option<UpdateFailure>) {
        self.machine.tell_update_failure(failure);
    }

    /// This terminal's identity for update offers.
    pub fn update_identity(&self, config: &Config) -> Result<UpdateIdentity, AgentError> {
        Ok(boot::update_identity(config, self.machine.boot_check())?)
    }

    #[must_use]
    pub fn boot_check(&self) -> &BootCheck {
        self.machine.boot_check()
    }

    /// The terminal's current service mode, and the reason for it.
    #[must_use]
    pub fn standing(&self) -> TerminalStanding {
        TerminalStanding {
            standing: self.machine.standing(),
            device: self.machine.boot_check().device(),
            legitimacy: self.machine.legitimacy(),
            code_asked: self.machine.code_asked(),
            reason: self.machine.boot_check().reason,
            case: self.machine.shown_case(),
        }
    }

    #[must_use]
    pub fn machine(&self) -> &Machine {
        &self.machine
    }

    /// Shuts down gracefully.
    pub async fn stop(mut self) -> Result<(), AgentError> {
        self.detect_standby();
        self.machine.handle_stopping_at(self.clock.now());
        let _told = self.settle().await?;
        while self.is_saving() {
            self.wait().await?;
            let _told = self.settle().await?;
        }
        self.bus.close().await;
        Ok(())
    }
}

fn is_sealed_answer(event: &AgentEvent) -> bool {
    matches!(event, AgentEvent::Granted { .. } | AgentEvent::Acknowledged { .. })
}

/// If the state cannot be read, the agent starts without one, and a licensed device re-keys by itself.
fn machine_from(
    config: &Config,
    cluster: ClusterPublic,
    check: BootCheck,
    persisted: Option<&[u8]>,
) -> Machine {
    let cluster = Arc::new(cluster);
    // Without an identity the agent ignores the state on flash, and does not change it.
    let persisted = persisted.filter(|_| check.device().is_some());
    let mut settings = config.settings();
    if check.device().is_some()
        && boot::lot_firmware(config).is_ok_and(|file| super::lot_file::keep(config, &file))
    {
        settings.offered = settings.offered.with_extensions(settings.offered.extensions() | KEEPS_LOT_FILE);
    }
    let restored =
        persisted.map(|bytes| Machine::restore(settings.clone(), cluster.clone(), check.clone(), bytes));
    match restored {
        Some(Ok(machine)) => machine,
        Some(Err(error)) => {
            tracing::error!(%error, "the state cannot be used; starting without it");
            Machine::blank(settings, cluster, check)
        }
        None => Machine::blank(settings, cluster, check),
    }
}
