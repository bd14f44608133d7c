//! One simulated terminal: the agent's state machine, its flash, its location, and its customer.

use crate::chance::Chance;
use crate::clock::WallClock;
use crate::driver::AgentDriver;
use crate::fault::Fault;
use edge_agent::machine::{
    AgentEvent, BootCheck, Command, Machine, Now, RequestId, Settings, Standing, Transmit,
};
use edge_agent::platform::memory_flash::{Image, MemoryFlash};
use events::identity::hardware_key::SoftwareKey;
use events::ids::DeviceId;
use events::keyring::ClusterPublic;
use events::license::ActivationCode;
use events::vocabulary::shared::Legitimacy;
use std::collections::VecDeque;
use std::sync::Arc;

/// The number of recent faults that are kept per terminal.
const STORY_FAULTS_MAX: usize = 24;

/// The maximum number of times that a customer types a code per boot.
const PATIENCE: u32 = 4;

/// Where a terminal connects from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConnectionOrigin {
    pub region: usize,
    /// The connection identity that the NATS server allows: the auth callout, or a shop.
    pub source: Arc<str>,
    /// The digest of its network; terminals that share an address have the same.
    pub network: [u8; 8],
}

/// A terminal that is switched off.
#[derive(Clone)]
pub(crate) struct StoredTerminal {
    flash: Image,
    firmware: u32,
}

impl StoredTerminal {
    /// A terminal that was never switched on.
    pub fn new(firmware: u32) -> Self {
        StoredTerminal { flash: Image::new(), firmware }
    }
}

pub(crate) struct Terminal {
    pub device: DeviceId,
    pub check: BootCheck,
    pub home: ConnectionOrigin,
    pub place: ConnectionOrigin,
    pub clock: WallClock,
    /// Its clock has no battery, and is wrong at each boot.
    pub clock_fails: bool,
    pub firmware: u32,
    /// Simulates its security chip, if the agent is configured with one. `Some(None)` is a failed chip.
    pub chip: Option<Option<SoftwareKey>>,
    /// The codes that the customer has. The last one is typed when the terminal asks for a code.
    pub codes: Vec<ActivationCode>,
    /// Verified verdicts since the world began.
    pub acknowledged: u32,
    /// License tokens that the agent has received.
    pub licenses: u32,
    /// When its customer switches it on this evening.
    pub wanted_from: u64,
    /// When its customer switches it off.
    pub wanted_until: u64,
    /// Its next scheduled wake-up, if any.
    pub wakes: Option<u64>,
    /// Until when a firewall drops its packets.
    pub blocked_until: u64,
    /// Its ID as it is printed.
    pub name: String,
    /// How often a code was typed since the last boot.
    typed: u32,
    pub flash: MemoryFlash,
    /// What the flash held when the terminal booted last.
    flash_at_boot: Image,
    running: Option<RunningAgent>,
    /// The agent during standby, and when that began.
    suspended: Option<(RunningAgent, u64)>,
    boots: u32,
    story: VecDeque<(u64, Fault)>,
}

struct RunningAgent {
    driver: AgentDriver,
    since: u64,
}

/// Whether the terminal still has power after its steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(crate) enum Power {
    On,
    Failed,
}

impl Terminal {
    pub fn new(
        device: DeviceId,
        check: BootCheck,
        home: ConnectionOrigin,
        switched_off: &StoredTerminal,
    ) -> Self {
        Terminal {
            device,
            check,
            place: home.clone(),
            home,
            clock: WallClock::right(0),
            clock_fails: false,
            firmware: switched_off.firmware,
            chip: None,
            codes: Vec::new(),
            acknowledged: 0,
            licenses: 0,
            wanted_from: 0,
            wanted_until: 0,
            wakes: None,
            blocked_until: 0,
            suspended: None,
            name: device.to_string(),
            typed: 0,
            flash: MemoryFlash::holding(&switched_off.flash),
            flash_at_boot: switched_off.flash.clone(),
            running: None,
            boots: 0,
            story: VecDeque::new(),
        }
    }

    pub fn is_on(&self) -> bool {
        self.running.is_some()
    }

    /// The number of boots and wake-ups. Answers from before the last one are dropped.
    pub fn boots(&self) -> u32 {
        self.boots
    }

    pub fn note(&mut self, millis: u64, fault: Fault) {
        if self.story.len() == STORY_FAULTS_MAX {
            self.story.pop_front();
        }
        self.story.push_back((millis, fault));
    }

    pub fn story(&self) -> impl Iterator<Item = (u64, Fault)> + '_ {
        self.story.iter().copied()
    }

    /// Starts the agent with the state on its flash. The power fails after `fails_in` steps.
    pub fn boot(
        &mut self,
        millis: u64,
        cluster: &Arc<ClusterPublic>,
        fails_in: Option<u32>,
        chance: &mut Chance,
    ) -> Power {
        self.boots += 1;
        self.typed = 0;
        self.flash_at_boot = self.flash.image();
        if let Some(steps) = fails_in {
            self.flash.fail_in(steps);
        }
        let settings = Settings {
            firmware: self.firmware,
            has_hardware_key: self.chip.is_some(),
            ..Settings::default()
        };
        let now = Now { monotonic_millis: 0, wall: self.clock.now(millis) };
        let Ok(driver) =
            AgentDriver::boot(Some(self.flash.clone()), &settings, cluster, &self.check, now, chance)
        else {
            return Power::Failed;
        };
        self.running = Some(RunningAgent { driver, since: millis });
        Power::On
    }

    pub fn suspend(&mut self, millis: u64) {
        self.suspended = self.running.take().map(|agent| (agent, millis));
    }

    /// Returns false if the terminal was not in standby.
    pub fn end_standby(&mut self, millis: u64, chance: &mut Chance) -> bool {
        let Some((mut agent, since)) = self.suspended.take() else { return false };
        let now = Now { monotonic_millis: millis - agent.since, wall: self.clock.now(millis) };
        agent.driver.machine.handle_standby(millis - since, now, chance);
        (self.running, self.boots) = (Some(agent), self.boots + 1);
        true
    }

    /// The customer types a code, whether the terminal asks for one or not.
    pub fn type_code(&mut self, code: ActivationCode, millis: u64, chance: &mut Chance) {
        let now = self.now(millis);
        if let Some(running) = &mut self.running {
            running.driver.machine.handle_command(Command::Activate(code), now, chance);
        }
    }

    pub fn want_license(&mut self, millis: u64) {
        let now = self.now(millis);
        if let Some(running) = &mut self.running {
            running.driver.machine.handle_license_wanted(now);
        }
    }

    pub fn answer(&mut self, request: RequestId, bytes: &[u8], millis: u64, chance: &mut Chance) {
        let now = self.now(millis);
        if let Some(running) = &mut self.running {
            running.driver.machine.handle_reply(request, bytes, now, chance);
        }
    }

    pub fn time_out(&mut self, millis: u64, chance: &mut Chance) {
        let now = self.now(millis);
        if let Some(running) = &mut self.running {
            running.driver.machine.handle_timeout(now, chance);
        }
    }

    /// When to call [`Terminal::time_out`].
    pub fn due(&self) -> Option<u64> {
        let running = self.running.as_ref()?;
        running.driver.machine.poll_timeout().map(|due| running.since + due)
    }

    /// Carries out the state machine's effects in the same order as the agent's I/O layer: store, send, report.
    pub fn settle(&mut self, millis: u64, sent: &mut Vec<Transmit>, chance: &mut Chance) -> Power {
        let now = self.now(millis);
        let Some(RunningAgent { driver, .. }) = &mut self.running else { return Power::On };
        loop {
            if driver.persist().is_err() {
                return Power::Failed;
            }
            let machine = &mut driver.machine;
            while let Some(transmit) = machine.poll_transmit() {
                if !self.flash.step() {
                    return Power::Failed;
                }
                sent.push(transmit);
            }
            if let Some((digest, chip)) = machine.wants_signature().zip(self.chip.as_ref()) {
                machine.handle_signature(digest, chip.as_ref().map(|key| (key.public(), key.sign(&digest))));
                continue;
            }
            let Some(event) = machine.poll_event() else { return Power::On };
            match event {
                AgentEvent::Acknowledged { .. } => self.acknowledged += 1,
                AgentEvent::LicenseRenewed => self.licenses += 1,
                AgentEvent::CodeNeeded => {
                    if let Some(code) = self.codes.last().filter(|_| self.typed < PATIENCE) {
                        self.typed += 1;
                        machine.handle_command(Command::Activate(code.clone()), now, chance);
                    }
                }
                // The code belonged to another terminal, so try the next one.
                AgentEvent::ActivationRefused { .. } if self.codes.len() > 1 => {
                    self.codes.pop();
                }
                _ => {}
            }
        }
    }

    pub fn lose_power(&mut self, chance: &mut Chance) {
        (self.running, self.suspended) = (None, None);
        self.flash.lose_power(chance);
    }

    /// Stops in an orderly way, after the last writes.
    pub fn stop(&mut self, millis: u64, chance: &mut Chance) {
        if let Some(running) = &mut self.running {
            running.driver.machine.handle_stopping();
        }
        // If the power fails during one of these steps, the terminal just turns off slightly earlier.
        let _power = self.settle(millis, &mut Vec::new(), chance);
        self.lose_power(chance);
    }

    /// Replaces the flash by an empty one.
    pub fn forget_state(&mut self) {
        self.suspended = None;
        self.flash = MemoryFlash::default();
    }

    /// The flash of a terminal that is off loses all writes since the last boot.
    pub fn lose_writes(&mut self) {
        self.suspended = None;
        self.flash = MemoryFlash::holding(&self.flash_at_boot);
    }

    pub fn stored(&self) -> StoredTerminal {
        StoredTerminal { flash: self.flash.image(), firmware: self.firmware }
    }

    pub fn standing(&self) -> Option<(Standing, Legitimacy)> {
        let machine = &self.running.as_ref()?.driver.machine;
        Some((machine.standing(), machine.legitimacy()))
    }

    pub fn phase(&self) -> &'static str {
        self.running.as_ref().map_or("off", |running| running.driver.machine.phase_name())
    }

    /// Whether an app on the terminal would get its license token now.
    pub fn has_license(&self, millis: u64) -> bool {
        self.running.as_ref().is_some_and(|running| running.driver.machine.license(self.now(millis)).is_ok())
    }

    /// The agent, if the terminal is on.
    pub fn machine(&self) -> Option<&Machine> {
        self.running.as_ref().map(|running| &running.driver.machine)
    }

    pub fn now(&self, millis: u64) -> Now {
        let since = self.running.as_ref().map_or(millis, |running| running.since);
        Now { monotonic_millis: millis - since, wall: self.clock.now(millis) }
    }
}
