//! A terminal controlled by an attacker who has read its memory and runs custom protocol code. The attacker can report
//! any firmware version, ignore directives, and clone the terminal. The cryptography is real, because the nodes would
//! reject anything else.
//!
//! The `seal_` and `open_` functions send nothing, so that a benchmark can call them outside the measured interval.

use super::connection::Connection;
use crate::factory::BurnedTerminal;
use anyhow::{Context as _, Result, ensure};
use edge_agent::machine::boot_check;
use edge_agent::shell::callout_login::CalloutLogin;
use events::identity::key::DeviceSeed;
use events::identity::lot::LotFirmware;
use events::ids::{BootId, DeviceId, Epoch, LogIndex, RecordDigest, Sequence};
use events::keyring::ClusterPublic;
use events::license::ActivationCode;
use events::vocabulary::heartbeat::HeartbeatBody;
use events::vocabulary::provisioning::ComponentDigest;
use events::vocabulary::rejection::RejectionReason;
use nodes::bus::subject::UpKind;
use platform::entropy::{Entropy, EntropyRng, OsEntropy};
use protocol::envelope::heartbeat::HeartbeatHead;
use protocol::envelope::resume::ResumeHead;
use protocol::envelope::session::EpochBinding;
use protocol::envelope::ticket::encode_hello;
use protocol::envelope::{
    ActivationBody, Answer, ExporterSecret, HeartbeatStatus, RequestDigest, ResumeBody, ResumptionSecret,
    SessionKeys, SuiteSet, Ticket, VerdictBody, after_activation, after_resume, open_activation_answer,
    open_resume_answer, seal_activation, seal_resume,
};

/// The data that the attacker has extracted. Cloning this value makes a complete copy of the terminal.
#[derive(Clone)]
pub struct ScriptedTerminal {
    pub device: DeviceId,
    pub record: RecordDigest,
    /// The firmware version that it reports.
    pub firmware: u32,
    /// The cipher suites that it offers.
    pub offered: SuiteSet,
    /// The code that was sold with it.
    pub code: Option<ActivationCode>,
    cluster: ClusterPublic,
    seed: DeviceSeed,
    components: Vec<ComponentDigest>,
    login: CalloutLogin,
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
    /// The cluster refused it with an encrypted reply.
    Refused(RejectionReason),
    /// No encrypted reply arrived.
    Missing,
}

/// An encrypted activation or resume request that is awaiting its reply.
pub struct SessionRequest {
    pub kind: UpKind,
    pub message: Vec<u8>,
    basis: Basis,
}

/// The key material needed to decrypt the reply to a [`SessionRequest`].
enum Basis {
    Activation(ExporterSecret),
    Resume(ResumptionSecret, ResumeHead),
}

impl ScriptedTerminal {
    /// Reads a terminal's memory and hardware, as its owner can.
    pub fn open(terminal: &BurnedTerminal, firmware: &LotFirmware, cluster: &ClusterPublic) -> Result<Self> {
        let (opened, fingerprint) = terminal.open(firmware)?;
        let slot = std::fs::read(terminal.otp()).context("reading an OTP record")?;
        let check = boot_check(Some(&slot), firmware, None, fingerprint.components().to_vec());
        Ok(ScriptedTerminal {
            device: terminal.device,
            record: terminal.record,
            firmware: 1,
            code: None,
            cluster: cluster.clone(),
            offered: SuiteSet::ALL,
            components: fingerprint.digests(&opened.seed),
            seed: opened.seed,
            login: CalloutLogin::of(&check),
            boots: 0,
            session: None,
        })
    }

    /// Its login for the auth callout.
    #[must_use]
    pub fn login(&self) -> &CalloutLogin {
        &self.login
    }

    #[must_use]
    pub const fn has_session(&self) -> bool {
        self.session.is_some()
    }

    /// Replaces the last hardware component, which the lot allows to differ.
    pub fn exchange_part(&mut self) {
        if let Some(part) = self.components.last_mut() {
            part.digest = random();
        }
    }

    /// Activates with its own code, and sends the first heartbeat.
    pub async fn start(&mut self, line: &Connection) -> Result<()> {
        self.redeem(line).await?;
        ensure!(self.beat(line).await?.is_some(), "the first heartbeat has no verdict");
        Ok(())
    }

    /// Activates with its own code. Returns an error if the code is refused.
    pub async fn redeem(&mut self, line: &Connection) -> Result<()> {
        let answer = self.activate(line, self.code.clone()).await?;
        ensure!(answer == SessionAnswer::Granted, "a sold code was not accepted: {answer:?}");
        Ok(())
    }

    /// Activates with a made-up code. Returns whether it was accepted.
    pub async fn guess_code(&mut self, line: &Connection) -> Result<bool> {
        let code = ActivationCode::generate(&mut EntropyRng(&OsEntropy));
        Ok(self.activate(line, Some(code)).await? == SessionAnswer::Granted)
    }

    /// Activates with a code, or re-keys without one.
    pub async fn activate(
        &mut self,
        line: &Connection,
        code: Option<ActivationCode>,
    ) -> Result<SessionAnswer> {
        let Some(ticket) = self.ticket(line).await? else { return Ok(SessionAnswer::Missing) };
        let request = self.seal_activation(&ticket, code)?;
        self.request_session(line, &request).await
    }

    /// Resumes its session, as after a boot.
    pub async fn resume(&mut self, line: &Connection) -> Result<SessionAnswer> {
        let Some(ticket) = self.ticket(line).await? else { return Ok(SessionAnswer::Missing) };
        let request = self.seal_resume(&ticket)?;
        self.request_session(line, &request).await
    }

    /// Sends a heartbeat that confirms no directive. Returns the verdict, or `None` if no encrypted reply arrives.
    pub async fn beat(&mut self, line: &Connection) -> Result<Option<VerdictBody>> {
        let message = self.next_beat()?;
        let answer = line.ask(self.device, UpKind::Heartbeat, message.clone()).await?;
        let verdict = answer.and_then(|answer| self.open_verdict(&message, &answer));
        if let (Some(verdict), Some(session)) = (&verdict, &mut self.session) {
            session.seen = session.seen.max(verdict.index);
            session.acked = session.sequence;
        }
        Ok(verdict)
    }

    /// Like [`ScriptedTerminal::beat`], but if another terminal has taken over the session, resumes and sends another
    /// heartbeat.
    pub async fn speak(&mut self, line: &Connection) -> Result<Option<VerdictBody>> {
        let verdict = self.beat(line).await?;
        let is_superseded =
            verdict.as_ref().is_none_or(|verdict| verdict.status == HeartbeatStatus::EpochStale);
        if is_superseded && self.resume(line).await? == SessionAnswer::Granted {
            return self.beat(line).await;
        }
        Ok(verdict)
    }

    /// Encrypts the next heartbeat without sending it.
    pub fn next_beat(&mut self) -> Result<Vec<u8>> {
        let message =
            self.seal_heartbeat(1, u32::MAX).context("a terminal without a session has no heartbeat")?;
        self.count_sent(1);
        Ok(message)
    }

    /// Encrypts the heartbeat whose sequence number is `ahead` past the last one sent. It reports all but the last
    /// `unanswered_max` heartbeats as acknowledged. Returns `None` without a session.
    #[must_use]
    pub fn seal_heartbeat(&self, ahead: u32, unanswered_max: u32) -> Option<Vec<u8>> {
        let &Session { epoch, sequence, acked, seen, ref keys, .. } = self.session.as_ref()?;
        let sequence = sequence + ahead;
        let acked = acked.max(sequence.saturating_sub(unanswered_max));
        let head = HeartbeatHead { device: self.device, epoch, sequence, acked, seen };
        let body = HeartbeatBody { number: sequence.0, firmware: self.firmware, ..HeartbeatBody::default() };
        Some(keys.seal_heartbeat(&head, &body))
    }

    /// Records that this many of the encrypted heartbeats were sent.
    pub fn count_sent(&mut self, heartbeats: u32) {
        if let Some(session) = &mut self.session {
            session.sequence += heartbeats;
        }
    }

    /// Returns `None` if `answer` is not an encrypted verdict for `heartbeat`.
    #[must_use]
    pub fn open_verdict(&self, heartbeat: &[u8], answer: &[u8]) -> Option<VerdictBody> {
        self.session.as_ref()?.keys.open_verdict(&RequestDigest::of(heartbeat), answer).ok()
    }

    pub fn seal_activation(
        &mut self,
        ticket: &Ticket,
        code: Option<ActivationCode>,
    ) -> Result<SessionRequest> {
        let (boot, boot_count) = self.next_boot();
        let body = ActivationBody {
            code,
            record: self.record,
            random: ActivationBody::random_over(ticket, random()),
            boot,
            boot_count,
            firmware: self.firmware,
            epoch_claimed: Epoch(0),
            components: self.components.clone(),
        };
        let (key, pre_shared) = (self.seed.device_key(), self.seed.pre_shared_key());
        let rng = &mut EntropyRng(&OsEntropy);
        let sealed = seal_activation(rng, &key, &pre_shared, &self.cluster, self.offered, ticket, &body)?;
        Ok(SessionRequest {
            kind: UpKind::Activation,
            message: sealed.message,
            basis: Basis::Activation(sealed.exporter),
        })
    }

    pub fn seal_resume(&mut self, ticket: &Ticket) -> Result<SessionRequest> {
        let from = self.session.clone().context("a terminal without a session cannot resume")?;
        let (boot, boot_count) = self.next_boot();
        let head = ResumeHead {
            device: self.device,
            from_epoch: from.epoch,
            client_nonce: random(),
            offered: self.offered,
            ticket: *ticket,
        };
        let message =
            seal_resume(&from.secret, &head, &ResumeBody { boot, boot_count, firmware: self.firmware });
        Ok(SessionRequest { kind: UpKind::Resume, message, basis: Basis::Resume(from.secret, head) })
    }

    /// Decrypts the reply to a request, and starts the session that it grants.
    pub fn open_answer(&mut self, request: &SessionRequest, answer: &[u8]) -> SessionAnswer {
        let opened = match &request.basis {
            Basis::Activation(exporter) => open_activation_answer(exporter, &request.message, answer).ok(),
            Basis::Resume(secret, head) => open_resume_answer(secret, head, &request.message, answer).ok(),
        };
        let (seen, grant) = match opened {
            Some((index, Answer::Granted(grant))) => (index, grant),
            Some((_, Answer::Refused(reason))) => return SessionAnswer::Refused(reason),
            None => return SessionAnswer::Missing,
        };
        let (device, epoch, suite) = (self.device, grant.epoch, grant.suite);
        let binding = EpochBinding { device, epoch, offered: self.offered, suite };
        let secret = match &request.basis {
            Basis::Activation(exporter) => after_activation(exporter, &grant.server_nonce, &binding),
            Basis::Resume(secret, head) => {
                after_resume(secret, &head.client_nonce, &grant.server_nonce, &binding)
            }
        };
        let keys = secret.session_keys(device, epoch, suite);
        self.session = Some(Session { epoch, secret, keys, sequence: Sequence(0), acked: Sequence(0), seen });
        SessionAnswer::Granted
    }

    async fn request_session(
        &mut self,
        line: &Connection,
        request: &SessionRequest,
    ) -> Result<SessionAnswer> {
        let answer = line.ask(self.device, request.kind, request.message.clone()).await?;
        Ok(answer.map_or(SessionAnswer::Missing, |answer| self.open_answer(request, &answer)))
    }

    /// If a region has no working node, the NATS server replies with "no responders", and a busy node may refuse the
    /// request. Neither reply is a ticket.
    async fn ticket(&self, line: &Connection) -> Result<Option<Ticket>> {
        let answer = line.ask(self.device, UpKind::Hello, encode_hello(self.device)).await?;
        Ok(answer.and_then(|answer| Ticket::parse_answer(&answer).ok()))
    }

    fn next_boot(&mut self) -> (BootId, u32) {
        self.boots += 1;
        (BootId::from_bytes(random()), self.boots)
    }
}

fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    OsEntropy.fill(&mut bytes);
    bytes
}
