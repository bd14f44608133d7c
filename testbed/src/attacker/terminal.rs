//! A terminal whose holder read its memory and runs his own protocol code. He may report any firmware, ignore
//! directives, and copy the terminal. The cryptography is real, because the nodes would reject anything else.

use super::connection::Connection;
use crate::factory::BurnedTerminal;
use anyhow::{Context as _, Result};
use edge_agent::machine::boot_check;
use edge_agent::shell::gate_login::GateLogin;
use events::envelope::heartbeat::HeartbeatHead;
use events::envelope::resume::ResumeHead;
use events::envelope::session::EpochBinding;
use events::envelope::ticket::encode_hello;
use events::envelope::{
    ActivationBody, Answer, GrantBody, HeartbeatStatus, RequestDigest, ResumeBody, ResumptionSecret,
    SessionKeys, SuiteSet, Ticket, VerdictBody, after_activation, after_resume, open_activation_answer,
    open_resume_answer, seal_activation, seal_resume,
};
use events::identity::key::DeviceSeed;
use events::identity::lot::LotFirmware;
use events::ids::{BootId, DeviceId, Epoch, LogIndex, RecordDigest, Sequence};
use events::keyring::ClusterPublic;
use events::license::ActivationCode;
use events::vocabulary::heartbeat::HeartbeatBody;
use events::vocabulary::provisioning::ComponentDigest;
use events::vocabulary::rejection::RejectionReason;
use nodes::bus::subject::UpKind;
use nodes::entropy::{Entropy, EntropyRng, OsEntropy};

/// The data that the holder has. A clone of this value is a complete copy.
#[derive(Clone)]
pub struct ScriptedTerminal {
    pub device: DeviceId,
    pub record: RecordDigest,
    /// The firmware version that it reports.
    pub firmware: u32,
    /// The cipher suites that it offers.
    pub offered: SuiteSet,
    seed: DeviceSeed,
    components: Vec<ComponentDigest>,
    login: GateLogin,
    boots: u32,
    session: Option<Session>,
}

#[derive(Clone)]
struct Session {
    epoch: Epoch,
    secret: ResumptionSecret,
    keys: SessionKeys,
    sequence: Sequence,
    acked: Sequence,
    seen: LogIndex,
}

/// How the cluster answered an activation or a resume.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionAnswer {
    Granted,
    /// A sealed answer refused it.
    Refused(RejectionReason),
    /// No sealed answer.
    Missing,
}

impl ScriptedTerminal {
    /// Reads a terminal's memory and hardware, as its owner can.
    pub fn open(terminal: &BurnedTerminal, firmware: &LotFirmware) -> Result<Self> {
        let (opened, fingerprint) = terminal.open(firmware)?;
        let slot = std::fs::read(terminal.otp()).context("reading an OTP record")?;
        let check = boot_check(Some(&slot), firmware, None, fingerprint.components().to_vec());
        Ok(ScriptedTerminal {
            device: terminal.device,
            record: terminal.record,
            firmware: 1,
            offered: SuiteSet::ALL,
            components: fingerprint.digests(&opened.seed),
            seed: opened.seed,
            login: GateLogin::of(&check),
            boots: 0,
            session: None,
        })
    }

    /// Its login for the gate.
    #[must_use]
    pub fn login(&self) -> &GateLogin {
        &self.login
    }

    #[must_use]
    pub const fn has_session(&self) -> bool {
        self.session.is_some()
    }

    /// Puts another part in the place of the last component, which lots let differ.
    pub fn exchange_part(&mut self) {
        if let Some(part) = self.components.last_mut() {
            part.digest = random();
        }
    }

    /// Activates with a code, or re-keys without one.
    pub async fn activate(
        &mut self,
        line: &Connection,
        cluster: &ClusterPublic,
        code: Option<ActivationCode>,
    ) -> Result<SessionAnswer> {
        let Some(ticket) = self.ticket(line).await? else { return Ok(SessionAnswer::Missing) };
        let (boot, boot_count) = self.next_boot();
        let body = ActivationBody {
            code,
            record: self.record,
            random: ActivationBody::random_over(&ticket, random()),
            boot,
            boot_count,
            firmware: self.firmware,
            epoch_claimed: 0,
            components: self.components.clone(),
        };
        let (key, pre_shared) = (self.seed.device_key(), self.seed.pre_shared_key());
        let rng = &mut EntropyRng(&OsEntropy);
        let sealed = seal_activation(rng, &key, &pre_shared, cluster, self.offered, &ticket, &body);
        let sealed = sealed.map_err(|_| anyhow::anyhow!("sealing an activation"))?;
        let Some(answer) = line.ask(self.device, UpKind::Activation, sealed.message.clone()).await? else {
            return Ok(SessionAnswer::Missing);
        };
        Ok(match open_activation_answer(&sealed.exporter, &sealed.message, &answer) {
            Ok((index, Answer::Granted(grant))) => {
                let binding = self.binding(&grant);
                let secret = after_activation(&sealed.exporter, &grant.server_nonce, &binding);
                self.begin(secret, index, &grant)
            }
            Ok((_, Answer::Refused(reason))) => SessionAnswer::Refused(reason),
            Err(_) => SessionAnswer::Missing,
        })
    }

    /// Resumes its session, as after a boot.
    pub async fn resume(&mut self, line: &Connection) -> Result<SessionAnswer> {
        let from = self.session.clone().context("a terminal without a session cannot resume")?;
        let Some(ticket) = self.ticket(line).await? else { return Ok(SessionAnswer::Missing) };
        let (boot, boot_count) = self.next_boot();
        let head = ResumeHead {
            device: self.device,
            from_epoch: from.epoch,
            client_nonce: random(),
            offered: self.offered,
            ticket,
        };
        let body = ResumeBody { boot, boot_count, firmware: self.firmware };
        let message = seal_resume(&from.secret, &head, &body);
        let Some(answer) = line.ask(self.device, UpKind::Resume, message.clone()).await? else {
            return Ok(SessionAnswer::Missing);
        };
        Ok(match open_resume_answer(&from.secret, &head, &message, &answer) {
            Ok((index, Answer::Granted(grant))) => {
                let binding = self.binding(&grant);
                let secret = after_resume(&from.secret, &head.client_nonce, &grant.server_nonce, &binding);
                self.begin(secret, index, &grant)
            }
            Ok((_, Answer::Refused(reason))) => SessionAnswer::Refused(reason),
            Err(_) => SessionAnswer::Missing,
        })
    }

    /// Sends a heartbeat that reports no obeyed directive, and returns the verdict; none without a sealed answer.
    pub async fn beat(&mut self, line: &Connection) -> Result<Option<VerdictBody>> {
        let message = self.next_beat()?;
        let Some(answer) = line.ask(self.device, UpKind::Heartbeat, message.clone()).await? else {
            return Ok(None);
        };
        let session = self.session.as_mut().context("it has just used a session")?;
        let verdict = session.keys.open_verdict(&RequestDigest::of(&message), &answer).ok();
        if let Some(verdict) = &verdict {
            session.seen = session.seen.max(verdict.index);
            session.acked = session.sequence;
        }
        Ok(verdict)
    }

    /// As [`ScriptedTerminal::beat`]. If another terminal has taken the session, it resumes and sends one more.
    pub async fn speak(&mut self, line: &Connection) -> Result<Option<VerdictBody>> {
        let verdict = self.beat(line).await?;
        let is_superseded =
            verdict.as_ref().is_none_or(|verdict| verdict.status == HeartbeatStatus::EpochStale);
        if is_superseded && self.resume(line).await? == SessionAnswer::Granted {
            return self.beat(line).await;
        }
        Ok(verdict)
    }

    /// The next heartbeat, sealed and not sent.
    pub fn next_beat(&mut self) -> Result<Vec<u8>> {
        let session = self.session.as_mut().context("a terminal without a session has no heartbeat")?;
        session.sequence += 1;
        let head = HeartbeatHead {
            device: self.device,
            epoch: session.epoch,
            sequence: session.sequence,
            acked: session.acked,
            seen: session.seen,
        };
        let body =
            HeartbeatBody { number: session.sequence, firmware: self.firmware, ..HeartbeatBody::default() };
        Ok(session.keys.seal_heartbeat(&head, &body))
    }

    /// If a region has no working node, the NATS server answers that nobody listens, and a busy node may refuse.
    /// Neither answer is a ticket.
    async fn ticket(&self, line: &Connection) -> Result<Option<Ticket>> {
        let answer = line.ask(self.device, UpKind::Hello, encode_hello(self.device)).await?;
        Ok(answer.and_then(|answer| Ticket::parse_answer(&answer).ok()))
    }

    fn next_boot(&mut self) -> (BootId, u32) {
        self.boots += 1;
        (BootId::from_bytes(random()), self.boots)
    }

    fn binding(&self, grant: &GrantBody) -> EpochBinding {
        EpochBinding { device: self.device, epoch: grant.epoch, offered: self.offered, suite: grant.suite }
    }

    fn begin(&mut self, secret: ResumptionSecret, index: LogIndex, grant: &GrantBody) -> SessionAnswer {
        let keys = secret.session_keys(self.device, grant.epoch, grant.suite);
        self.session = Some(Session { epoch: grant.epoch, secret, keys, sequence: 0, acked: 0, seen: index });
        SessionAnswer::Granted
    }
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    OsEntropy.fill(&mut bytes);
    bytes
}
