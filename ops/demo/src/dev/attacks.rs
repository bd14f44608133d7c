//! The attacks that `muster dev` runs against the cluster. Like those of `redteam`, they are built from `attacker`.
//! Here they run concurrently, against real agent and node processes, and each continues until the operator API shows
//! its flag.

use super::report::Check;
use super::stage::Stage;
use crate::agents::{AgentHome, ReportedEvent, RunningAgent};
use crate::attacker::{Connection, ScriptedTerminal};
use crate::cluster::tap::Tap;
use crate::cluster::{region, sources};
use crate::wait::poll;
use anyhow::{Context as _, Result};
use events::ids::{DeviceId, GATE, RecordDigest};
use events::vocabulary::shared::FlagKind;
use futures::FutureExt as _;
use nodes_api::{FlagQuery, endpoints};
use nodes_client::Api;
use ops_present::listing::pages;
use projector::view::{FlagSubject, FlagView};
use std::path::PathBuf;
use std::time::Duration;

/// How long detection may take, in addition to the heartbeat phase.
const FOUND_WITHIN: Duration = Duration::from_secs(10);
/// The pause between two steps of an attack.
const PAUSE: Duration = Duration::from_millis(200);
/// How many heartbeats are replayed in each step.
const REPLAYED_AT_ONCE: usize = 2;

/// The resources available to the attackers.
struct Attackers<'a> {
    api: Api,
    tap: Tap,
    patience: Duration,
    say: &'a dyn Fn(&str),
}

/// The results of the attacks.
pub struct Attacks {
    pub copied: DeviceId,
    pub copy: RunningAgent,
    pub board: RunningAgent,
    pub checks: Vec<Check>,
}

/// The license socket of the clone's agent.
pub(super) fn copy_socket(stage: &Stage) -> PathBuf {
    stage.dir.join("red-team/copy.sock")
}

/// Prepares all attacks. The returned future runs them within `beat_for`. It does not borrow the stage, so that nodes
/// can be killed in the meantime.
pub async fn prepare<'a>(
    stage: &Stage,
    beat_for: Duration,
    say: &'a dyn Fn(&str),
) -> Result<impl Future<Output = Result<Attacks>> + use<'a>> {
    let Stage { roles, burned, users, dir, .. } = stage;
    let terminal = |number: usize| burned.terminals.get(number).context("there is no terminal for this role");
    let (url, region) = (stage.nats.url(), region());
    let board = terminal(roles.record_of)?.copy_record_to(&dir.join("red-team/board"))?;
    let (record, board) = (board.record, AgentHome::set_up(&stage.agent_plan, &board, &users[GATE])?);
    let (original, _) = stage.agents.get(roles.copied).context("there is no agent for this role")?;
    let copier = users[if roles.copy_shares_connection { &original.source } else { sources::COPIER }].clone();
    let (original, copy_dir) = (original.clone(), dir.join("red-team/copy"));
    let socket = copy_socket(stage);
    let open =
        |number: &usize| ScriptedTerminal::open(terminal(*number)?, &burned.lot_firmware, &stage.public);
    let owned = roles.guessers.iter().map(open).collect::<Result<_>>()?;
    let booth =
        Connection::of_source(&url, &users[sources::GUESSER], sources::GUESSER_TOKEN, &region).await?;
    let relay = Connection::of_source(&url, &users[sources::REPLAYER], "replayed", &region).await?;
    let replayed = terminal(roles.replayed)?.device;
    let (api, tap) = (stage.cluster.api.clone(), stage.tap.clone());
    let attackers = Attackers { api, tap, patience: beat_for + FOUND_WITHIN, say };
    Ok(async move {
        let after = |part: f64| tokio::time::sleep(beat_for.mul_f64(part));
        let ((board, of_board), (copy, of_copy), of_guesses, of_replays) = tokio::try_join!(
            after(0.02).then(|()| attackers.boot_board(&board, record)),
            after(0.06).then(|()| async {
                let copy = original.copy_to(&copy_dir, &copier)?;
                copy.enable_license_socket(&socket)?;
                attackers.boot_copy(copy).await
            }),
            after(0.10).then(|()| attackers.guess(&booth, owned)),
            after(0.20).then(|()| attackers.replay(&relay, replayed)),
        )?;
        Ok(Attacks {
            copied: original.device,
            copy,
            board,
            checks: [of_board, of_copy, of_guesses, of_replays].concat(),
        })
    })
}

/// The open flags, the newest first.
pub(super) async fn open_flags(api: &Api) -> Result<Vec<FlagView>> {
    pages::all(api, endpoints::FLAGS.with(&FlagQuery { open: Some(true), ..Default::default() })).await
}

impl Attackers<'_> {
    async fn boot_board(
        &self,
        board: &AgentHome,
        record: RecordDigest,
    ) -> Result<(RunningAgent, Vec<Check>)> {
        (self.say)(&format!("the OTP record of {} is copied onto another board", board.device));
        let ((passed, _), mut agent) = (board.boot_check().await?, board.run()?);
        agent
            .wait_for_event("reports its failed boot check", |event| *event == ReportedEvent::TamperReported)
            .await?;
        let found =
            self.until_flagged(FlagKind::Tamper, FlagSubject::Record(record), async || Ok(())).await?;
        let restricted = Check::new(!passed, "a terminal with a copied OTP record boots in restricted mode");
        Ok((agent, vec![restricted, Check::new(found.is_some(), "`tamper` is raised on the copied record")]))
    }

    async fn boot_copy(&self, copy: AgentHome) -> Result<(RunningAgent, Vec<Check>)> {
        let (device, agent) = (copy.device, copy.run()?);
        (self.say)(&format!("{device} is cloned; the clone connects as NATS user {}", copy.source));
        let found = self.until_flagged(FlagKind::Clone, FlagSubject::Device(device), async || Ok(())).await?;
        let evidence = found.map_or(0, |flag| flag.evidence.len());
        let raised = Check::new(
            evidence >= 2,
            format!("`clone` is raised on the copied terminal with {evidence} log entries as evidence"),
        );
        Ok((agent, vec![raised]))
    }

    async fn guess(&self, line: &Connection, mut owned: Vec<ScriptedTerminal>) -> Result<Vec<Check>> {
        (self.say)(&format!(
            "an attacker (NATS user {}) guesses activation codes from {} terminals",
            sources::GUESSER,
            owned.len()
        ));
        let mut granted = 0;
        let guess = async || {
            granted +=
                u32::from(owned.first_mut().context("the guesser owns no terminal")?.guess_code(line).await?);
            owned.rotate_left(1);
            Ok(())
        };
        let found =
            self.until_flagged(FlagKind::CodeBruteforce, FlagSubject::Source(line.source()?), guess).await?;
        Ok(vec![
            Check::new(granted == 0, format!("{granted} guessed codes were accepted")),
            Check::new(found.is_some(), "`code_bruteforce` is raised on the guessing NATS user"),
        ])
    }

    async fn replay(&self, line: &Connection, victim: DeviceId) -> Result<Vec<Check>> {
        (self.say)(&format!(
            "heartbeats of {victim} are captured, and replayed by an attacker (NATS user {})",
            sources::REPLAYER
        ));
        let replay = async || {
            let captured = self.tap.answered_of(victim);
            line.replay(&captured[captured.len().saturating_sub(REPLAYED_AT_ONCE)..], REPLAYED_AT_ONCE).await
        };
        let found = self.until_flagged(FlagKind::Replay, FlagSubject::Source(line.source()?), replay).await?;
        Ok(vec![Check::new(found.is_some(), "`replay` is raised on the replaying NATS user")])
    }

    /// Repeats a step until this flag is open. Returns `None` on timeout.
    async fn until_flagged(
        &self,
        kind: FlagKind,
        subject: FlagSubject,
        mut step: impl AsyncFnMut() -> Result<()>,
    ) -> Result<Option<FlagView>> {
        poll(self.patience, PAUSE, async || {
            step().await?;
            Ok(open_flags(&self.api)
                .await?
                .into_iter()
                .find(|flag| flag.raises == Some(kind) && flag.subject == subject))
        })
        .await
    }
}
