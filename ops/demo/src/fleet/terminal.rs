//! One simulated terminal: its protocol state machine, its settings and its flash.

use super::FleetOptions;
use super::report::TerminalReport;
use super::wire::FleetError;
use edge_agent::machine::{
    AgentEvent, BootCheck, Command, HandedLicense, Now, RequestId, Transmit, TransmitKind, boot_check,
};
use edge_agent::platform::entropy::Entropy;
use edge_agent::platform::flash::FolderFlash;
use edge_agent::shell::bus::Address;
use events::identity::fingerprint::Component;
use events::ids::{AppName, DeviceId, Epoch, RecordDigest};
use events::license::proof::NONCE_BYTES;
use events::license::{ActivationCode, LicenseRefusal};
use events::vocabulary::shared::{ComponentKind, Legitimacy};
use ops_present::components::{SLOT_BYTES, read_fingerprint};
use ops_simulation::AgentDriver;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// A new terminal, and its owner's activation code.
#[derive(Clone)]
pub struct TerminalSpec {
    /// The bytes of its OTP memory.
    pub record: Vec<u8>,
    pub components: Vec<Component>,
    /// The activation code on the owner's card. The owner enters it when prompted.
    pub code: Option<ActivationCode>,
}

impl TerminalSpec {
    /// Reads a terminal's folder: `otp.bin` and `hardware/<kind>`.
    pub fn read(home: &Path, code: Option<ActivationCode>) -> anyhow::Result<Self> {
        let record = nodes_client::files::read_bytes(&home.join("otp.bin"))?.to_vec();
        anyhow::ensure!(record.len() <= SLOT_BYTES, "{}: otp.bin is larger than a slot", home.display());
        let file = |kind: &ComponentKind| (*kind, home.join("hardware").join(kind.as_str()));
        let files: Vec<_> = ComponentKind::ALL.iter().map(file).filter(|(_, path)| path.exists()).collect();
        Ok(TerminalSpec { record, components: read_fingerprint(&files)?.components().to_vec(), code })
    }
}

pub(super) struct FleetTerminal {
    address: Address,
    record: RecordDigest,
    driver: AgentDriver,
    code: Option<ActivationCode>,
    /// Whether the owner has entered the code for the first activation.
    is_entered: bool,
    last_request: RequestId,
    legitimacies: Vec<(Instant, Legitimacy)>,
    epochs: Vec<Epoch>,
    acknowledged: u64,
    /// When the last new heartbeat was first sent.
    heartbeat_left: Instant,
}

impl FleetTerminal {
    /// Runs the boot check, restores the state and starts the machine.
    pub fn boot(spec: TerminalSpec, options: &FleetOptions, now: Now) -> Result<Self, FleetError> {
        let check = boot_check(Some(&spec.record), &options.firmware, None, spec.components);
        let address = Address { device: check.device(), lot: check.lot };
        let folder =
            options.state_dir.as_ref().zip(address.device).map(|(dir, device)| dir.join(device.to_string()));
        let open = |folder: PathBuf| {
            FolderFlash::open(&folder).map_err(|source| FleetError::StateDir { folder, source })
        };
        let flash = folder.map(open).transpose()?;
        Ok(FleetTerminal {
            address,
            record: check.record,
            driver: AgentDriver::boot(flash, &options.settings, &options.cluster, &check, now, &mut Entropy)?,
            code: spec.code,
            is_entered: false,
            last_request: 0,
            legitimacies: Vec::new(),
            epochs: Vec::new(),
            acknowledged: 0,
            heartbeat_left: Instant::now(),
        })
    }

    pub fn device(&self) -> Option<DeviceId> {
        self.address.device
    }

    pub fn boot_check(&self) -> &BootCheck {
        self.driver.machine.boot_check()
    }

    pub fn address(&self) -> Address {
        self.address
    }

    pub fn handle_timeout(&mut self, now: Now) {
        self.driver.machine.handle_timeout(now, &mut Entropy);
    }

    pub fn handle_answer(&mut self, request: RequestId, bytes: &[u8], now: Now) {
        self.driver.machine.handle_reply(request, bytes, now, &mut Entropy);
    }

    /// Does what the terminal's owner would do after an event, and records the event for the report.
    pub fn handle_event(&mut self, event: &AgentEvent, now: Now) {
        match event {
            AgentEvent::CodeNeeded => self.enter_code_once(now),
            AgentEvent::CodeAsked => self.enter_code(now),
            AgentEvent::Granted { epoch, .. } => self.epochs.push(*epoch),
            AgentEvent::LegitimacyChanged { legitimacy } => {
                self.legitimacies.push((Instant::now(), *legitimacy));
            }
            AgentEvent::Acknowledged { .. } => self.acknowledged += 1,
            _ => {}
        }
    }

    /// A customer buys one code, and does not keep retrying it after a refusal.
    fn enter_code_once(&mut self, now: Now) {
        if !std::mem::replace(&mut self.is_entered, true) {
            self.enter_code(now);
        }
    }

    fn enter_code(&mut self, now: Now) {
        if let Some(code) = self.code.clone() {
            self.driver.machine.handle_command(Command::Activate(code), now, &mut Entropy);
        }
    }

    pub fn hand_out_license(
        &self,
        app: &AppName,
        nonce: [u8; NONCE_BYTES],
        now: Now,
    ) -> Result<HandedLicense, LicenseRefusal> {
        self.driver.machine.hand_out_license(app, nonce, now)
    }

    pub fn persist(&mut self) -> Result<(), FleetError> {
        Ok(self.driver.persist()?)
    }

    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.driver.machine.poll_transmit()
    }

    pub fn poll_event(&mut self) -> Option<AgentEvent> {
        self.driver.machine.poll_event()
    }

    /// Requests are numbered in increasing order, so one with a number that is not newer is a retry.
    pub fn is_retry(&mut self, transmit: &Transmit) -> bool {
        let is_retry = transmit.request <= self.last_request;
        if !is_retry && transmit.kind == TransmitKind::Heartbeat {
            self.heartbeat_left = Instant::now();
        }
        self.last_request = self.last_request.max(transmit.request);
        is_retry
    }

    pub fn heartbeat_left(&self) -> Instant {
        self.heartbeat_left
    }

    pub fn due(&self) -> Option<u64> {
        self.driver.machine.poll_timeout()
    }

    pub fn heartbeat_under_way(&self) -> bool {
        self.driver.machine.heartbeat_under_way()
    }

    pub fn stop(&mut self) -> Result<(), FleetError> {
        self.driver.machine.handle_stopping();
        self.persist()
    }

    pub fn report(&self) -> TerminalReport {
        TerminalReport {
            device: self.address.device,
            record: self.record,
            standing: self.driver.machine.standing(),
            legitimacy: self.legitimacies.last().map(|(_, legitimacy)| *legitimacy),
            legitimacies: self.legitimacies.clone(),
            epochs: self.epochs.clone(),
            phase: self.driver.machine.phase_name(),
            heartbeats_acknowledged: self.acknowledged,
        }
    }
}
