//! Runs all attacks of the scene at the same time, each until the cluster has detected it.

use super::report::Check;
use super::roles::Roles;
use crate::agents::{AgentHome, AgentPlan, RunningAgent};
use crate::attacker::{Guesser, Replayer, SessionAnswer, copied_terminal, copy_record};
use crate::cluster::nats::User;
use crate::cluster::sources;
use crate::cluster::tap::Tap;
use crate::factory::{BurnedLot, BurnedTerminal};
use anyhow::{Context as _, Result};
use control::api::Api;
use events::ids::{DeviceId, GATE, RegionName, SourceId};
use events::keyring::ClusterPublic;
use events::vocabulary::shared::{FlagKind, Legitimacy};
use nodes::api::shapes::DeviceDetail;
use projector::view::{FlagSubject, Flag};
use provisioning::lot::load_firmware;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

/// How long a finding may take from the start of its attack, besides the rest of the time in which terminals send
/// heartbeats.
const FOUND_WITHIN: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(200);
const REPLAY_EVERY: Duration = Duration::from_millis(400);
const GUESS_EVERY: Duration = Duration::from_millis(150);

/// The resources of the attackers.
pub struct RedTeam<'a> {
    pub roles: &'a Roles,
    pub dir: &'a Path,
    pub region: &'a RegionName,
    pub burned: &'a BurnedLot,
    pub public: &'a ClusterPublic,
    pub users: &'a BTreeMap<String, User>,
    pub agents: &'a [(AgentHome, RunningAgent)],
    pub agent_plan: &'a AgentPlan,
    pub tap: &'a Tap,
    /// To read what the cluster found.
    pub api: Api,
}

/// The results of the attacks.
pub struct Attacks {
    pub copied: DeviceId,
    pub copy: RunningAgent,
    pub board: RunningAgent,
    pub checks: Vec<Check>,
}

impl RedTeam<'_> {
    /// Starts all attacks at `beating`. Each ends when it was detected, or at its time limit.
    pub async fn attack(&self, beating: Instant, beat_for: Duration, say: &dyn Fn(&str)) -> Result<Attacks> {
        let at = |part: f64| tokio::time::sleep_until((beating + beat_for.mul_f64(part)).into());
        let give_up = beating + beat_for + FOUND_WITHIN;
        let board = async {
            at(0.02).await;
            self.another_board(give_up, say).await
        };
        let copy = async {
            at(0.06).await;
            self.complete_copy(give_up, say).await
        };
        let guess = async {
            at(0.10).await;
            self.guess(give_up, say).await
        };
        let replay = async {
            at(0.20).await;
            self.replay(give_up, say).await
        };
        let ((board, mut checks), (copy, copied_checks), guessed, replayed) =
            tokio::try_join!(board, copy, guess, replay)?;
        checks.extend(copied_checks);
        checks.extend(guessed);
        checks.extend(replayed);
        Ok(Attacks { copied: self.copied()?.0.device, copy, board, checks })
    }

    fn copied(&self) -> Result<&(AgentHome, RunningAgent)> {
        self.agents.get(self.roles.copied).context("there is no agent for this role")
    }

    fn terminal(&self, index: usize) -> Result<&BurnedTerminal> {
        self.burned.terminals.get(index).context("there is no terminal for this role")
    }

    /// The source of a user, as in the log.
    fn source(&self, user: &User) -> Result<SourceId> {
        Ok(SourceId::new(self.region, &user.name.parse()?))
    }

    fn user(&self, name: &str) -> Result<&User> {
        self.users.get(name).with_context(|| format!("there is no NATS user {name}"))
    }

    async fn another_board(
        &self,
        give_up: Instant,
        say: &dyn Fn(&str),
    ) -> Result<(RunningAgent, Vec<Check>)> {
        let victim = self.terminal(self.roles.record_of)?;
        say(&format!("the OTP record of {} is copied onto another board", victim.device));
        let dir = self.dir.join("red-team/board");
        let copied = copy_record(self.agent_plan, victim, &dir, self.user(GATE)?).await?;
        let subject = FlagSubject::Record(victim.record);
        let found = self.find(FlagKind::Tamper, &subject, give_up).await?;
        let checks = vec![
            Check::new(!copied.passed, "the boot check of a copied record ends restricted"),
            Check::new(found.is_some(), "`tamper` is raised on the copied record"),
        ];
        Ok((copied.agent, checks))
    }

    async fn complete_copy(
        &self,
        give_up: Instant,
        say: &dyn Fn(&str),
    ) -> Result<(RunningAgent, Vec<Check>)> {
        let (victim, _running) = self.copied()?;
        let source = if self.roles.copy_shares_connection { &victim.source } else { sources::COPIER };
        say(&format!("{} is copied completely; the copy uses the source {source}", victim.device));
        let copy = copied_terminal(victim, &self.dir.join("red-team/copy"), self.user(source)?)?;
        let subject = FlagSubject::Device(victim.device);
        let found = self.find(FlagKind::Clone, &subject, give_up).await?;
        let evidence = found.map_or(0, |flag| flag.evidence.len());
        let restricted = self.becomes_restricted(victim.device, give_up).await?;
        let checks = vec![
            Check::new(
                evidence >= 2,
                format!("`clone` is raised on the copied terminal with {evidence} indices"),
            ),
            Check::new(restricted, "the copied terminal is restricted"),
        ];
        Ok((copy, checks))
    }

    async fn guess(&self, give_up: Instant, say: &dyn Fn(&str)) -> Result<Vec<Check>> {
        let owned = self.roles.guessers.iter().map(|&index| self.terminal(index).cloned());
        let owned = owned.collect::<Result<Vec<_>>>()?;
        say(&format!("{} guesses codes with {} terminals of its own", sources::GUESSER, owned.len()));
        let firmware = load_firmware(&self.burned.firmware)?;
        let user = self.user(sources::GUESSER)?;
        let mut guesser = Guesser::connect(
            &self.agent_plan.nats_url,
            user,
            sources::GUESSER_TOKEN,
            self.region,
            self.public,
            &firmware,
            &owned,
        )
        .await?;
        let subject = FlagSubject::Source(self.source(user)?);
        let mut granted = 0;
        let mut found = None;
        while found.is_none() && Instant::now() < give_up {
            if guesser.guess().await? == SessionAnswer::Granted {
                granted += 1;
            }
            found = self.flag(FlagKind::CodeBruteforce, &subject).await?;
            tokio::time::sleep(GUESS_EVERY).await;
        }
        Ok(vec![
            Check::new(granted == 0, format!("{granted} made-up codes were accepted")),
            Check::new(found.is_some(), "`code_bruteforce` is raised on the guessing source"),
        ])
    }

    async fn replay(&self, give_up: Instant, say: &dyn Fn(&str)) -> Result<Vec<Check>> {
        let victim = self.terminal(self.roles.replayed)?.device;
        say(&format!("heartbeats of {victim} are captured, and sent again by {}", sources::REPLAYER));
        let user = self.user(sources::REPLAYER)?;
        let mut replayer = Replayer::connect(&self.agent_plan.nats_url, user, self.region, victim).await?;
        let subject = FlagSubject::Source(self.source(user)?);
        let mut found = None;
        let mut sent = 0;
        while found.is_none() && Instant::now() < give_up {
            sent = replayer.replay(self.tap).await?;
            found = self.flag(FlagKind::Replay, &subject).await?;
            tokio::time::sleep(REPLAY_EVERY).await;
        }
        Ok(vec![Check::new(found.is_some(), format!("`replay` is raised on the source of {sent} replays"))])
    }

    /// Waits for an open flag.
    async fn find(
        &self,
        kind: FlagKind,
        subject: &FlagSubject,
        give_up: Instant,
    ) -> Result<Option<Flag>> {
        loop {
            let found = self.flag(kind, subject).await?;
            if found.is_some() || Instant::now() > give_up {
                return Ok(found);
            }
            tokio::time::sleep(POLL).await;
        }
    }

    async fn flag(&self, kind: FlagKind, subject: &FlagSubject) -> Result<Option<Flag>> {
        let flags = super::scene::open_flags(&self.api).await?;
        Ok(flags.into_iter().find(|flag| flag.kind == kind && flag.subject == *subject))
    }

    async fn becomes_restricted(&self, device: DeviceId, give_up: Instant) -> Result<bool> {
        loop {
            let detail: DeviceDetail = self.api.get(&format!("/v1/devices/{device}")).await?;
            let restricted = detail.summary.legitimacy == Legitimacy::Restricted;
            if restricted || Instant::now() > give_up {
                return Ok(restricted);
            }
            tokio::time::sleep(POLL).await;
        }
    }
}
