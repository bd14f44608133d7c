//! A fleet that the caller drives second by second. It has real agents, the real ingress and the projector, with the default
//! heartbeat interval and the NATS auth callout. The only faults are those that the caller causes.

mod faults;

pub use faults::Backup;

use crate::chance::Chance;
use crate::clock::{SECOND, at, world_clock};
use crate::cluster::{Cluster, LIMITS};
use crate::fleet::{FIRMWARE, SharedSetup, Size};
use crate::rules::Rules;
use crate::terminal::{ConnectionOrigin, Power, StoredTerminal, Terminal};
use edge_agent::license::TerminalState;
use edge_agent::machine::{HandedLicense, RequestId, StateSummary};
use edge_agent::platform::state_file;
use events::identity::hardware_key::{SoftwareKey, digest_of};
use events::identity::key::{DeviceKey, PublicKey, Signature};
use events::ids::{AddressDigest, AppName, DeviceId, Epoch, GATE};
use events::license::{ActivationCode, ProofStatement};
use events::time::Timestamp;
use events::vocabulary::Event;
use events::vocabulary::shared::Legitimacy;
use nodes::bus::{Message, Outgoing};
use nodes::proposer::ProposeError;
use nodes::shared_projector::SharedProjector;
use platform::clock::Clock as _;
use platform::fake_clock::FakeClock;
use platform::shared_keyring::SharedKeyring;
use projector::Outcomes;
use std::sync::Arc;

/// Terminals are activated over one heartbeat interval, so that their heartbeats are spread evenly.
const ACTIVATION_SECONDS: usize = 60;

/// Terminals are numbered from zero.
pub struct DrivenFleet {
    base: Arc<SharedSetup>,
    clock: Arc<FakeClock>,
    chance: Chance,
    cluster: Cluster,
    members: Vec<Member>,
    /// Messages on their way to the node.
    sent: Vec<Message>,
}

struct Member {
    terminal: Terminal,
    /// The number of the terminal that was provisioned with its identity.
    original: usize,
    region: &'static str,
    is_connected: bool,
    /// When the agent's next timer is due.
    due: Option<u64>,
    /// The identity that the agent last returned, with the number of tokens that it had received by then.
    identity: Option<(u32, Identity)>,
    /// Subject, reply subject and payload.
    last_sent: Option<(String, String, Vec<u8>)>,
}

/// A device key and a license token: all that is needed to open a session at an authorizer.
#[derive(Clone)]
pub struct Identity {
    pub token: String,
    pub device_key: PublicKey,
    secret: DeviceKey,
    chip: Option<SoftwareKey>,
}

impl Identity {
    /// The proof that an agent gives to an app.
    #[must_use]
    pub fn prove(&self, app: &AppName, nonce: [u8; 32], at: Timestamp) -> Signature {
        ProofStatement { app, nonce, at, token: &self.token }.sign(&self.secret)
    }

    /// The second proof of a terminal with a security chip.
    #[must_use]
    pub fn prove_in_hardware(&self, app: &AppName, nonce: [u8; 32], at: Timestamp) -> Option<String> {
        let statement = ProofStatement { app, nonce, at, token: &self.token };
        Some(self.chip.as_ref()?.sign(&digest_of(&statement.for_hardware_key())).to_string())
    }
}

impl DrivenFleet {
    /// One provisioned terminal for each entry of `regions`. All are switched off.
    #[must_use]
    pub fn new(regions: &[&'static str]) -> Self {
        let base = SharedSetup::new(Size { terminals: regions.len(), new: 0 });
        DrivenFleet::of(Arc::new(base), regions, projector::SNAPSHOT_VERSION)
    }

    /// A new cluster at this feature level, with the same provisioned terminals. It records the kinds of accepted events.
    #[must_use]
    pub fn anew(&self, level: u16) -> Self {
        let regions = Vec::from_iter(self.members.iter().map(|member| member.region));
        let mut fleet = DrivenFleet::of(self.base.clone(), &regions, level);
        fleet.cluster.accepted = Some(Default::default());
        fleet
    }

    /// Like [`DrivenFleet::anew`], and also keeps its log.
    #[must_use]
    pub fn recording(&self, level: u16) -> Self {
        let mut fleet = self.anew(level);
        fleet.cluster.recorded = Some(self.base.first_entries(LIMITS.heartbeat_ms, level));
        fleet
    }

    /// The payloads of a recorded log, from index 1 on.
    #[must_use]
    pub fn entries(&self) -> &[Vec<u8>] {
        self.cluster.recorded.as_deref().unwrap_or_default()
    }

    pub fn accepted_kinds(&self) -> impl Iterator<Item = &'static str> {
        self.cluster.accepted.iter().flatten().copied()
    }

    fn of(base: Arc<SharedSetup>, regions: &[&'static str], level: u16) -> Self {
        let clock = Arc::new(world_clock(0));
        let fold = base.found(LIMITS.heartbeat_ms, level);
        let cluster = Cluster::new(&base.keyring, &fold, &clock, Chance::of_stream(1, 2), true);
        let place = ConnectionOrigin { region: 0, source: GATE.into(), network: [0; 8] };
        let members = base.units.iter().zip(regions).enumerate().map(|(original, (unit, region))| Member {
            original,
            terminal: Terminal::new(
                unit.device,
                unit.check.clone(),
                place.clone(),
                &StoredTerminal::new(FIRMWARE),
            ),
            region,
            is_connected: true,
            due: None,
            identity: None,
            last_sent: None,
        });
        let members = members.collect();
        DrivenFleet { base, clock, chance: Chance::of_stream(1, 1), cluster, members, sent: Vec::new() }
    }

    pub fn adopt(&mut self, rules: &Rules) {
        self.commit(&rules.adoptions());
    }

    /// Adopts the rules, as a new cluster does, and then switches all terminals on and activates them.
    pub fn activate(&mut self, rules: &Rules) {
        self.adopt(rules);
        self.activate_terminals(&Vec::from_iter(0..self.members.len()));
    }

    /// Switches these terminals on, and activates them.
    pub fn activate_terminals(&mut self, terminals: &[usize]) {
        for second in 0..ACTIVATION_SECONDS {
            for &terminal in terminals.iter().filter(|terminal| *terminal % ACTIVATION_SECONDS == second) {
                self.switch_on(terminal);
                self.type_code(terminal);
            }
            self.pass_second();
        }
        (0..ACTIVATION_SECONDS).for_each(|_| self.pass_second());
    }

    #[must_use]
    pub fn now(&self) -> Timestamp {
        at(self.clock.monotonic_millis())
    }

    #[must_use]
    pub fn projector(&self) -> &SharedProjector {
        &self.cluster.nodes[0].fold
    }

    #[must_use]
    pub fn keyring(&self) -> &SharedKeyring {
        &self.cluster.keyring
    }

    /// The size of all log entries so far.
    #[must_use]
    pub fn logged_bytes(&self) -> u64 {
        self.cluster.logged_bytes
    }

    /// Appends an encoded batch, as the leader does.
    pub fn append(&mut self, batch: &[u8]) -> Result<Outcomes, ProposeError> {
        self.cluster.append(batch)
    }

    /// Commits events, without the checks of the API.
    pub fn commit(&mut self, events: &[Event]) {
        self.cluster.commit(events);
    }

    #[must_use]
    pub fn device(&self, terminal: usize) -> DeviceId {
        self.members[terminal].terminal.device
    }

    /// The terminal logs in to NATS from this network.
    pub fn connect(&mut self, terminal: usize, network: AddressDigest) {
        self.members[terminal].is_connected = true;
        self.cluster.note_login(self.device(terminal), *network.as_bytes());
    }

    /// The terminal's messages are lost until it connects again.
    pub fn disconnect(&mut self, terminal: usize) {
        self.members[terminal].is_connected = false;
    }

    pub fn switch_on(&mut self, terminal: usize) {
        let one = &mut self.members[terminal].terminal;
        let _on = one.boot(self.clock.monotonic_millis(), &self.cluster.public, None, &mut self.chance);
        self.settle(terminal);
    }

    pub fn cut_power(&mut self, terminal: usize) {
        self.members[terminal].terminal.lose_power(&mut self.chance);
        self.members[terminal].due = None;
    }

    /// A new terminal with the OTP memory, the hardware values and the flash of this one, and no chip. It is switched off.
    pub fn copy(&mut self, terminal: usize) -> usize {
        let Member { terminal: one, original, region, .. } = &self.members[terminal];
        let terminal = Terminal::new(one.device, one.check.clone(), one.home.clone(), &one.stored());
        self.members.push(Member {
            terminal,
            original: *original,
            region,
            is_connected: true,
            due: None,
            identity: None,
            last_sent: None,
        });
        self.members.len() - 1
    }

    /// Cuts the power, and drops all that was written since the terminal was switched on, as a write filter does.
    pub fn discard_writes(&mut self, terminal: usize) {
        self.cut_power(terminal);
        self.members[terminal].terminal.lose_writes();
    }

    /// A factory reset, which erases the flash. The terminal is then switched off.
    pub fn reset(&mut self, terminal: usize) {
        let Member { terminal: one, due, identity, .. } = &mut self.members[terminal];
        *one = Terminal::new(one.device, one.check.clone(), one.home.clone(), &StoredTerminal::new(FIRMWARE));
        (*due, *identity) = (None, None);
    }

    /// Installs a security chip in the terminal; `None` simulates a failed chip. The agent detects the chip at its next
    /// start.
    pub fn set_chip(&mut self, terminal: usize, key: Option<SoftwareKey>) {
        self.members[terminal].terminal.chip = Some(key);
        self.members[terminal].identity = None;
    }

    /// Lets time pass in which no agent acts.
    pub fn skip_seconds(&mut self, seconds: u64) {
        self.clock.advance_to(self.clock.monotonic_millis() + seconds * SECOND);
        self.cluster.lead();
    }

    /// Whether the agent has a license token that the cluster's authorizers accept for a new session.
    #[must_use]
    pub fn is_served(&self, terminal: usize) -> bool {
        let one = &self.members[terminal].terminal;
        let Some(claims) =
            one.machine().and_then(|machine| machine.license(one.now(self.clock.monotonic_millis())).ok())
        else {
            return false;
        };
        let chip = one.chip.iter().flatten().map(SoftwareKey::public).next();
        self.cluster.read(|fold| {
            fold.slot_of(&one.device).and_then(|slot| fold.device(slot)).is_some_and(|device| {
                let allowed = device.authorization();
                allowed.refusal.is_none()
                    && claims.lease_counter >= allowed.min_lease_to_open.into()
                    && device.bound_key().is_none_or(|key| chip == Some(key))
            })
        })
    }

    /// The epoch that `muster-agent status` shows.
    #[must_use]
    pub fn epoch(&self, terminal: usize) -> Option<Epoch> {
        let found = state_file::read_only(&self.members[terminal].terminal.flash).ok()?;
        StateSummary::parse(&found.payload?).ok()?.epoch
    }

    /// Whether the screen asks for the activation code.
    #[must_use]
    pub fn asks_for_code(&self, terminal: usize) -> bool {
        self.members[terminal].terminal.machine().is_some_and(|machine| machine.code_asked())
    }

    /// The customer types the terminal's activation code.
    pub fn type_code(&mut self, terminal: usize) {
        self.type_this_code(terminal, self.base.codes[self.members[terminal].original].clone());
    }

    /// The state that the agent's socket reports, or `None` if the terminal is off.
    #[must_use]
    pub fn screen(&self, terminal: usize) -> Option<TerminalState> {
        let one = &self.members[terminal].terminal;
        let (machine, now) = (one.machine()?, one.now(self.clock.monotonic_millis()));
        Some(TerminalState::of(machine, machine.license(now), machine.known_time(now)))
    }

    pub fn type_this_code(&mut self, terminal: usize, code: ActivationCode) {
        self.members[terminal].terminal.type_code(code, self.clock.monotonic_millis(), &mut self.chance);
        self.settle(terminal);
    }

    /// A player asks the agent for the license token.
    pub fn want_license(&mut self, terminal: usize) {
        self.members[terminal].terminal.want_license(self.clock.monotonic_millis());
        self.settle(terminal);
    }

    /// The identity that the agent currently proves to an app, or `None` if the terminal is off or the agent refuses.
    /// Cloning it simulates an offline copy. The agent is queried only when its token or state has changed, which saves
    /// a verification.
    pub fn identity(&mut self, terminal: usize, app: &AppName) -> Option<&Identity> {
        let Member { terminal: one, identity, original, .. } = &mut self.members[terminal];
        let machine = one.machine()?;
        let is_current = identity.as_ref().is_some_and(|(licenses, _)| *licenses == one.licenses);
        if !is_current || machine.legitimacy() != Legitimacy::Legitimate {
            let HandedLicense { token, device_key, .. } =
                machine.hand_out_license(app, [0; 32], one.now(self.clock.monotonic_millis())).ok()?;
            let secret =
                identity.take().map_or_else(|| self.base.units[*original].device_key(), |old| old.1.secret);
            *identity = Some((
                one.licenses,
                Identity { token, device_key, secret, chip: one.chip.clone().flatten() },
            ));
        }
        identity.as_ref().map(|(_, identity)| identity)
    }

    /// Like [`DrivenFleet::pass_second`], but first skips the seconds in which no agent acts. Returns the seconds that passed.
    pub fn pass_at_most(&mut self, seconds: u64) -> u64 {
        let now = self.clock.monotonic_millis();
        let timers = self.members.iter().filter_map(|member| member.due);
        let next = timers.chain((!self.sent.is_empty()).then_some(now)).min().unwrap_or(u64::MAX);
        let passed = next.saturating_sub(now).div_ceil(SECOND).clamp(1, seconds);
        if passed > 1 {
            // Nodes check a message against log time.
            self.skip_seconds(passed - 1);
        }
        self.pass_second();
        passed
    }

    /// Runs the timers of the next second, and exchanges messages until none is left.
    pub fn pass_second(&mut self) {
        let now = self.clock.monotonic_millis() + SECOND;
        self.clock.advance_to(now);
        for terminal in 0..self.members.len() {
            if self.members[terminal].due.is_some_and(|due| due <= now) {
                self.members[terminal].terminal.time_out(now, &mut self.chance);
                self.settle(terminal);
            }
        }
        let before = self.logged_bytes();
        if now.is_multiple_of(2 * SECOND) {
            self.cluster.nodes[0].ingress.close_window();
        }
        loop {
            for Outgoing { subject, payload } in self.serve() {
                let Some((terminal, request)) = read_inbox(subject.as_str()) else { continue };
                self.members[terminal].terminal.answer(request, &payload, now, &mut self.chance);
                self.settle(terminal);
            }
            if self.sent.is_empty() {
                break;
            }
        }
        if self.logged_bytes() == before || self.cluster.read(|fold| !fold.wanted_operations().is_empty()) {
            self.cluster.lead();
        }
    }

    /// The node handles the messages that were sent, and returns its answers.
    fn serve(&mut self) -> Vec<Outgoing> {
        let ingress = &mut self.cluster.nodes[0].ingress;
        ingress.receive(std::mem::take(&mut self.sent));
        loop {
            let ingress = &mut self.cluster.nodes[0].ingress;
            if ingress.due_in_millis().is_some() {
                ingress.go_on();
            }
            while ingress.run_p384() {}
            let Some(batch) = ingress.take_batch() else { return ingress.take_answers() };
            let outcomes = self.cluster.append(&batch.bytes);
            self.cluster.nodes[0].ingress.settle(batch, outcomes);
        }
    }

    fn settle(&mut self, terminal: usize) {
        let Member { terminal: one, region, is_connected, due, last_sent, .. } = &mut self.members[terminal];
        let mut transmits = Vec::new();
        if one.settle(self.clock.monotonic_millis(), &mut transmits, &mut self.chance) == Power::Failed {
            one.lose_power(&mut self.chance);
        }
        *due = one.due();
        for transmit in transmits.into_iter().filter(|_| *is_connected) {
            let (name, kind, request) = (&one.name, transmit.kind.as_str(), transmit.request);
            let subject = format!("muster.v1.{region}.up.{GATE}.{name}.{kind}");
            let reply = format!("_INBOX_{name}.{terminal}.{request}");
            *last_sent = Some((subject.clone(), reply.clone(), transmit.payload.to_vec()));
            self.sent.push(Message::new(subject, reply, transmit.payload));
        }
    }
}

/// `_INBOX_<device>.<terminal>.<request>`
fn read_inbox(subject: &str) -> Option<(usize, RequestId)> {
    let mut tokens = subject.rsplit('.');
    let (request, terminal) = (tokens.next()?, tokens.next()?);
    Some((terminal.parse().ok()?, request.parse().ok()?))
}
