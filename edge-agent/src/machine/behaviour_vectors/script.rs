//! Runs one terminal against a cluster with scripted replies.

use super::super::Machine;
use super::super::boot_check::{BootCheck, boot_check};
use super::super::core::Core;
use super::super::effects::{Transmit, TransmitKind};
use super::super::now::Now;
use super::super::phase::Phase;
use super::super::saved::{SavedSession, SavedState};
use super::super::settings::Settings;
use super::offered;
use data_encoding::HEXLOWER;
use events::identity::certificate::StationCertificate;
use events::identity::fingerprint::{Component, ComponentPolicy, Fingerprint};
use events::identity::key::{DeviceSeed, FactoryKey, SigningKey};
use events::identity::lot::{LotFirmware, LotSecret};
use events::identity::otp::{OtpProfile, OtpRecord, SealParams};
use events::ids::{ClusterId, DeviceId, Epoch, Generation, LogIndex, LotId};
use events::keyring::{CodeKey, HpkeSecretKey, Keyring, NumberedKey, TicketKey, WrappingKey};
use events::time::Timestamp;
use events::vocabulary::heartbeat::condition;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{ComponentKind, Factors, Legitimacy, Suite};
use protocol::envelope::answer::GrantBody;
use protocol::envelope::session::EpochBinding;
use protocol::envelope::{
    Answer, Directive, ExporterSecret, HeartbeatStatus, ReceivedActivation, ReceivedResume, Refusal,
    RequestDigest, ResumptionSecret, SuiteSet, Ticket, VerdictBody, after_activation, after_resume,
    seal_activation_answer, seal_resume_answer,
};
use rand_core::{TryCryptoRng, TryRng};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

/// The log's time when a case begins. The terminal's clock is right.
const BEGIN: Timestamp = Timestamp::from_millis(1_795_374_203_000);
const INTERVAL_MILLIS: u32 = 10_000;
const GENERATION: u32 = 1;

fn hex(bytes: impl AsRef<[u8]>) -> String {
    HEXLOWER.encode(bytes.as_ref())
}

/// Returns different bytes for each draw, and remembers them. Jitter is zero.
#[derive(Default)]
struct Draws(Vec<Vec<u8>>, u8);

impl TryRng for Draws {
    type Error = Infallible;
    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(0)
    }
    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(0)
    }
    fn try_fill_bytes(&mut self, destination: &mut [u8]) -> Result<(), Infallible> {
        self.1 += 1;
        destination.fill(self.1);
        self.0.push(destination.to_vec());
        Ok(())
    }
}

impl TryCryptoRng for Draws {}

pub(super) struct World {
    keyring: Keyring,
    seed: DeviceSeed,
    check: BootCheck,
}

impl World {
    pub fn new() -> Self {
        let signing = |byte| SigningKey::from_bytes(&[byte; 48]).unwrap();
        let numbered = |id, byte| vec![NumberedKey { id, key: WrappingKey::from_bytes([byte; 32]) }];
        let keyring = Keyring {
            cluster: ClusterId::from_bytes([0x31; 16]),
            key_sets: vec![events::keyring::KeySet {
                activation: HpkeSecretKey::from_bytes(2, &[0x32; 48]).unwrap(),
                license: signing(0x34),
                checkpoint: signing(0x35),
            }],
            import_keys: vec![HpkeSecretKey::from_bytes(3, &[0x33; 48]).unwrap()],
            device_keys: numbered(4, 0x36),
            session_keys: numbered(5, 0x37),
            segment_keys: numbered(6, 0x38),
            ticket_keys: vec![NumberedKey { id: 1, key: TicketKey::from_bytes([0x39; 32]) }],
            history: Default::default(),
            code_key: CodeKey::from_bytes([0x3a; 32]),
        };
        let seed = DeviceSeed::from_bytes([0x51; 32]);
        let check = burned(&seed, &signing(0x11), &signing(0x12));
        World { keyring, seed, check }
    }

    pub fn device(&self) -> DeviceId {
        self.seed.device_key().public().device_id()
    }

    /// The terminal's identity, in the values that its messages contain.
    pub fn terminal(&self) -> Value {
        let identity = self.check.identity.as_ref().unwrap();
        json!({
            "device": self.device(),
            "private_key": hex(&self.seed.device_key().to_bytes()[..]),
            "pre_shared_key": hex(self.seed.pre_shared_key().as_bytes()),
            "record": hex(self.check.record.as_bytes()),
            "components": identity.components.iter().map(|found| json!({
                "kind": found.kind as u8, "digest": hex(found.digest),
            })).collect::<Vec<_>>(),
            "firmware": Settings::default().firmware,
            "offered": offered().bits(),
            // This agent sets this condition bit in every heartbeat, because it supports update plans. Other agents
            // need not set it.
            "condition": condition::KNOWS_PLANS,
        })
    }

    pub fn cluster(&self) -> Value {
        json!(self.keyring.public())
    }
}

/// The boot check of a correctly provisioned terminal.
fn burned(seed: &DeviceSeed, factory: &FactoryKey, station: &SigningKey) -> BootCheck {
    let lot = LotId::from_bytes([1, 2, 3, 4]);
    let policy = ComponentPolicy::new(vec![ComponentKind::SocSerial], vec![], 0).unwrap();
    let mut firmware =
        LotFirmware::create(factory, lot, "box-1", policy, LotSecret::from_bytes([0x52; 32])).unwrap();
    let until = Timestamp::from_millis(u64::MAX);
    firmware.add_station(StationCertificate::issue(factory, station.public(), lot, 9, until)).unwrap();
    let components = vec![Component::new(ComponentKind::SocSerial, b"soc-1").unwrap()];
    let params = SealParams {
        profile: OtpProfile::Full,
        lot,
        unit: 1,
        salt: [7; 16],
        policy: &firmware.policy,
        lot_secret: &firmware.lot_secret,
        fuse_secret: None,
    };
    let fingerprint = Fingerprint::new(components.clone()).unwrap();
    let record = OtpRecord::seal(&params, seed, &fingerprint, station).unwrap();
    boot_check(Some(record.as_bytes()), &firmware, None, components)
}

/// A case that is recorded while it runs.
pub(super) struct Script<'a> {
    world: &'a World,
    case: Value,
    steps: Vec<Value>,
    machine: Machine,
    now: Now,
    draws: Draws,
    /// The state that would survive a power cut now.
    flash: Value,
    /// The request that waits for an answer.
    sent: Option<Transmit>,
    /// Suites and abilities that this terminal offers.
    offered: SuiteSet,
    /// The cluster's secrets.
    secrets: BTreeMap<Epoch, ResumptionSecret>,
    epoch: Epoch,
    index: LogIndex,
}

impl<'a> Script<'a> {
    pub fn begin(world: &'a World, says: &str, parts: &str, saved: SavedState) -> Self {
        Self::begin_offering(offered(), world, says, parts, saved)
    }

    /// Begins a case whose terminal offers non-default suites or abilities.
    pub fn begin_offering(
        offered: SuiteSet,
        world: &'a World,
        says: &str,
        parts: &str,
        saved: SavedState,
    ) -> Self {
        let settings = Settings { offered, spool_bodies: 0, ..Settings::default() };
        let sessions = saved.current.iter().chain(&saved.next);
        let secrets = sessions.map(|session| (session.epoch, session.secret().unwrap())).collect();
        let flash = shown(&saved);
        let public = world.keyring.public();
        let mut core = Core::new(settings, Arc::new(public.clone()), world.check.clone(), saved);
        // The stored sessions belong to the pinned key set.
        core.saved.keys =
            Some(crate::machine::saved_keys::SavedKeys::new(public.cluster_key.id, public.license_key));
        let mut script = Script {
            world,
            case: json!({ "says": says, "see": parts, "flash": flash }),
            steps: Vec::new(),
            machine: Machine { core, phase: Phase::Stopped },
            now: Now { monotonic_millis: 0, wall: BEGIN },
            draws: Draws::default(),
            flash,
            sent: None,
            offered,
            secrets,
            epoch: Epoch(0),
            index: 1_000,
        };
        script.machine.handle_started(script.now, &mut script.draws);
        script.case["boot"] = json!(hex(script.draws.0.remove(0)));
        if offered != self::offered() {
            script.case["offered"] = json!(offered.bits());
        }
        script
    }

    pub fn end(mut self) -> Value {
        self.case["steps"] = Value::Array(self.steps);
        self.case
    }

    /// Waits for the next message, with no time limit.
    fn sends(&mut self, kind: TransmitKind) -> &mut Self {
        let sent = loop {
            while let Some(snapshot) = self.machine.poll_persist() {
                self.flash = shown(&SavedState::decode(&snapshot.bytes).unwrap());
                self.machine.handle_persisted(snapshot.revision);
            }
            if let Some(sent) = self.machine.poll_transmit() {
                break sent;
            }
            let due = self.machine.poll_timeout().unwrap().max(self.now.monotonic_millis);
            self.now.wall = self.now.wall.plus_millis(due - self.now.monotonic_millis);
            self.now.monotonic_millis = due;
            self.machine.handle_timeout(self.now, &mut self.draws);
        };
        assert_eq!(sent.kind, kind);
        let random: Vec<_> = self.draws.0.drain(..).map(hex).collect();
        let mut step = json!({
            "sends": kind.as_str(),
            "at_ms": self.now.monotonic_millis,
            "message": hex(&sent.payload),
            "flash": self.flash,
        });
        if !random.is_empty() {
            step["random"] = json!(random);
        }
        self.steps.push(step);
        self.sent = Some(sent);
        self
    }

    fn hears(&mut self, what: impl std::fmt::Display, answer: &[u8]) {
        self.steps.push(json!({ "hears": what.to_string(), "message": hex(answer) }));
        let request = self.sent.as_ref().unwrap().request;
        self.machine.handle_reply(request, answer, self.now, &mut self.draws);
    }

    fn ticket(&mut self) {
        self.sends(TransmitKind::Hello);
        let random = [self.steps.len() as u8; 16];
        let ticket = Ticket::issue(
            self.world.keyring.ticket_key(),
            Generation(GENERATION),
            random,
            self.index,
            self.now.wall,
        );
        self.hears("a ticket", &ticket.encode_answer());
    }

    pub fn resume_from(&mut self, epoch: Epoch) -> &mut Self {
        self.ticket();
        self.sends(TransmitKind::Resume);
        let head = *ReceivedResume::parse(&self.bytes()).unwrap().head();
        assert_eq!(head.from_epoch, epoch);
        self
    }

    pub fn rekeys(&mut self) -> &mut Self {
        self.ticket();
        self.sends(TransmitKind::Activation)
    }

    /// Waits for the next heartbeat.
    pub fn beats(&mut self, epoch: Epoch) -> &mut Self {
        self.sends(TransmitKind::Heartbeat);
        self.epoch = epoch;
        assert!(self.keys().open_heartbeat(&self.bytes()).is_ok());
        self
    }

    pub fn sends_again(&mut self) -> &mut Self {
        let before = self.bytes();
        self.sends(TransmitKind::Heartbeat);
        assert_eq!(self.bytes(), before);
        self
    }

    fn bytes(&self) -> Vec<u8> {
        self.sent.as_ref().unwrap().payload.to_vec()
    }

    fn keys(&self) -> protocol::envelope::SessionKeys {
        self.secrets[&self.epoch].session_keys(self.world.device(), self.epoch, Suite::Aes256Gcm)
    }

    /// The next log index, and a fresh nonce.
    fn place(&mut self) -> (LogIndex, [u8; 12]) {
        self.index += 1;
        (self.index, [self.steps.len() as u8; 12])
    }

    pub fn hears_grant(&mut self, epoch: Epoch) {
        let grant = GrantBody {
            epoch,
            server_nonce: [epoch.0 as u8; 32],
            suite: Suite::Aes256Gcm,
            generation: Generation(GENERATION),
            stamp: self.now.wall,
            interval_millis: INTERVAL_MILLIS,
            legitimacy: Legitimacy::Legitimate,
            lease: 0,
            license_token: None,
            spread_millis: None,
            license_end: None,
        };
        let device = self.world.device();
        let binding = EpochBinding { device, epoch, offered: self.offered, suite: Suite::Aes256Gcm };
        let (request, (index, nonce), nonce_of_grant) = (self.bytes(), self.place(), grant.server_nonce);
        let answer = Answer::Granted(grant);
        let (secret, message) = match self.sent.as_ref().unwrap().kind {
            TransmitKind::Resume => {
                let head = *ReceivedResume::parse(&request).unwrap().head();
                let from = &self.secrets[&head.from_epoch];
                let secret = after_resume(from, &head.client_nonce, &nonce_of_grant, &binding);
                (secret, seal_resume_answer(from, &head, &request, index, nonce, &answer))
            }
            _ => {
                let exporter = self.exporter(&request);
                let secret = after_activation(&exporter, &nonce_of_grant, &binding);
                (secret, seal_activation_answer(&exporter, &request, index, nonce, &answer))
            }
        };
        self.secrets.insert(epoch, secret);
        self.hears(format_args!("a grant of epoch {epoch}"), &message);
    }

    /// Decrypts a re-key request as a node does.
    fn exporter(&self, request: &[u8]) -> ExporterSecret {
        let World { keyring, seed, .. } = self.world;
        let received = ReceivedActivation::parse(request).unwrap();
        let ticketed =
            received.check_ticket(keyring.ticket_key(), Generation(GENERATION), self.now.wall).unwrap();
        let gated = ticketed.check_mac(&seed.pre_shared_key()).unwrap();
        let verified = gated.open(keyring, &seed.device_key().public()).unwrap();
        assert!(verified.body.code.is_none());
        verified.exporter
    }

    pub fn hears_sealed_refusal(&mut self, reason: RejectionReason) {
        let (request, (index, nonce)) = (self.bytes(), self.place());
        let head = *ReceivedResume::parse(&request).unwrap().head();
        let secret = &self.secrets[&head.from_epoch];
        let message = seal_resume_answer(secret, &head, &request, index, nonce, &Answer::Refused(reason));
        self.hears(format_args!("{reason}, sealed"), &message);
    }

    pub fn hears_unsealed_refusal(&mut self, reason: RejectionReason) {
        let message = Refusal { reason, retry_after_millis: 0 }.encode();
        self.hears(format_args!("{reason}, from anybody"), &message);
    }

    pub fn hears_verdict(
        &mut self,
        status: HeartbeatStatus,
        legitimacy: Legitimacy,
        directive: Option<Directive>,
    ) {
        let (request, (index, nonce)) = (RequestDigest::of(&self.bytes()), self.place());
        let body = self.verdict(index, status, legitimacy, directive);
        let message = self.keys().seal_verdict(&request, nonce, &body);
        let asks = directive.map(|asks| format!(", {} of log index {}", asks.kind, asks.id.index));
        let said = format!("{status}, {legitimacy}{}", asks.unwrap_or_default());
        self.hears(said, &message);
    }

    /// Delivers a verdict that asks for proofs.
    pub fn hears_question(&mut self, asks: Factors) {
        let (request, (index, nonce)) = (RequestDigest::of(&self.bytes()), self.place());
        let committed = self.verdict(index, HeartbeatStatus::Committed, Legitimacy::Suspect, None);
        let message = self.keys().seal_verdict(&request, nonce, &VerdictBody { asks, ..committed });
        let asked: Vec<_> = asks.iter().map(|factor| factor.to_string()).collect();
        self.hears(format_args!("committed, suspect, asks for {}", asked.join(" and ")), &message);
    }

    /// Delivers a directive with an operation number that this version does not know.
    pub fn hears_later_directive(&mut self, directive: Directive, operation: u8) {
        let (request, (index, nonce)) = (RequestDigest::of(&self.bytes()), self.place());
        let body = self.verdict(index, HeartbeatStatus::Committed, Legitimacy::Restricted, Some(directive));
        let message = self.keys().seal_later_verdict(&request, nonce, &body, operation);
        let said =
            format!("committed, restricted, operation {operation} of log index {}", directive.id.index);
        self.hears(said, &message);
    }

    pub fn hears_verdict_on_another_heartbeat(&mut self) {
        let (index, nonce) = self.place();
        let body = self.verdict(index, HeartbeatStatus::Committed, Legitimacy::Revoked, None);
        let message = self.keys().seal_verdict(&RequestDigest::of(b"another"), nonce, &body);
        self.hears("a verdict on other bytes", &message);
    }

    fn verdict(
        &self,
        index: LogIndex,
        status: HeartbeatStatus,
        legitimacy: Legitimacy,
        directive: Option<Directive>,
    ) -> VerdictBody {
        VerdictBody {
            index,
            stamp: self.now.wall,
            status,
            legitimacy,
            asks: Factors::NONE,
            interval_millis: INTERVAL_MILLIS,
            lease: 0,
            directive,
            notice: None,
        }
    }
}

/// The parts of the state on flash that other agents have, too (protocol.md 5.1).
fn shown(saved: &SavedState) -> Value {
    let session = |session: &SavedSession| {
        json!({
            "epoch": session.epoch,
            "suite": session.suite as u8,
            "generation": session.generation,
            "resumption_secret": hex(session.resumption.as_slice()),
        })
    };
    let obeyed = saved.obeyed;
    json!({
        "boot_count": saved.boot_count,
        "highest_epoch": saved.epoch_highest,
        "current": saved.current.as_ref().map(session),
        "next": saved.next.as_ref().map(session),
        "next_spoken": saved.next_spoken,
        "activation_pending": saved.activation.is_some(),
        "obeyed": [obeyed.generation, obeyed.index, u64::from(obeyed.ordinal)],
        "restricted": saved.restricted,
    })
}
