//! Attacks with captured, forged or outdated messages, which are evidence only against the connection.

use crate::redteam::trial::Trial;
use anyhow::{Context as _, Result};
use events::ids::DeviceId;
use events::vocabulary::rejection::RejectionReason::{Downgrade, NotAuthentic, Replayed};
use events::vocabulary::shared::OperationKind;
use nodes::bus::subject::UpKind;
use ops_demo::cluster::tap::CapturedHeartbeat;
use ops_demo::wait;
use protocol::envelope::SuiteSet;
use std::time::Duration;

const CAPTURED_WITHIN: Duration = Duration::from_secs(20);
/// A cipher suite number that never existed.
const RETIRED: SuiteSet = SuiteSet::from_bits(1 << 3);

pub async fn replay_at_once(trial: &mut Trial<'_>) -> Result<()> {
    let victim = trial.environment.town.first().context("there is no legitimate terminal")?.device;
    let captured = capture(trial, victim).await?;
    replay(trial, &captured).await
}

pub async fn replay_after_rekey(trial: &mut Trial<'_>) -> Result<()> {
    let victim = trial.environment.town.get(1).context("there is only one legitimate terminal")?.device;
    let captured = capture(trial, victim).await?;
    let old = captured.first().context("nothing was captured")?.name.1;
    trial.environment.order(OperationKind::Rekey, victim).await?;
    let has_new_keys = |fold: &projector::Projector| {
        fold.slot_of(&victim).and_then(|slot| fold.device(slot)).is_some_and(|device| device.epoch() > old)
    };
    trial.environment.wait_until("the terminal has new keys", CAPTURED_WITHIN, has_new_keys).await?;
    replay(trial, &captured).await
}

/// Sends replays just below the threshold, and then more.
async fn replay(trial: &mut Trial<'_>, captured: &[CapturedHeartbeat]) -> Result<()> {
    let rule = trial.rule("replay")?;
    let (lines, (below, rest)) = (trial.environment.lines(1).await?, trial.split(&rule));
    trial.begin()?;
    lines[0].replay(captured, below as usize).await?;
    let gains = format!("{below} heartbeats are replayed, and none is counted");
    trial.stays_below(&rule, gains, &lines, Replayed).await?;
    lines[0].replay(captured, rest as usize).await?;
    trial.end_at(&rule, "nothing: replayed messages are rejected").await
}

/// Waits until some acknowledged heartbeats of a terminal have been captured.
async fn capture(trial: &Trial<'_>, victim: DeviceId) -> Result<Vec<CapturedHeartbeat>> {
    let captured = async || Ok(Some(trial.environment.tap.answered_of(victim)).filter(|all| !all.is_empty()));
    wait::answer(&format!("{victim} sends heartbeats"), CAPTURED_WITHIN, captured).await
}

pub async fn forged_tags(trial: &mut Trial<'_>) -> Result<()> {
    let victim = trial.environment.town.get(2).context("there are only two legitimate terminals")?.device;
    let genuine = capture(trial, victim).await?;
    let genuine = &genuine.first().context("nothing was captured")?.payload;
    let rule = trial.rule("forgery")?;
    let lines = trial.environment.lines(1).await?;
    trial.begin()?;
    let (below, rest) = trial.split(&rule);
    let forged =
        |count: u32| (0..count).map(|number| [&genuine[..genuine.len() - 4], &number.to_le_bytes()].concat());
    lines[0].send(victim, UpKind::Heartbeat, forged(below)).await?;
    let gains = format!("{below} forged messages cost the nodes one decryption each, and the victim nothing");
    trial.stays_below(&rule, gains, &lines, NotAuthentic).await?;
    lines[0].send(victim, UpKind::Heartbeat, forged(rest)).await?;
    trial.end_at(&rule, "nothing: the impersonated device is not affected").await
}

pub async fn downgrade(trial: &mut Trial<'_>) -> Result<()> {
    let rule = trial.rule("downgrade")?;
    let mut terminal = trial.environment.lot(1).await?.scripted(0)?;
    let lines = trial.environment.lines(1).await?;
    terminal.start(&lines[0]).await?;
    terminal.offered = RETIRED;
    trial.begin()?;
    let (below, rest) = trial.split(&rule);
    for _ in 0..below {
        terminal.resume(&lines[0]).await?;
    }
    trial.stays_below(&rule, "no session: the nodes never accept a retired suite", &lines, Downgrade).await?;
    for _ in 0..rest {
        terminal.resume(&lines[0]).await?;
    }
    trial.end_at(&rule, "nothing: no session begins with a retired suite").await
}
