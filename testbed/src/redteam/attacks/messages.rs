//! Attacks with captured, forged or outdated messages, which are evidence only against the connection.

use crate::attacker::Connection;
use crate::cluster::tap::CapturedHeartbeat;
use crate::redteam::trial::{Trial, refused};
use anyhow::{Context as _, Result};
use events::envelope::SuiteSet;
use events::ids::DeviceId;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::OperationKind;
use nodes::bus::subject::UpKind;
use std::time::{Duration, Instant};

/// The newest ones may not be answered yet.
const NEWEST_LEFT_OUT: usize = 3;
const CAPTURED_WITHIN: Duration = Duration::from_secs(20);
/// The number of a suite that never existed.
const RETIRED: SuiteSet = SuiteSet::from_bits(1 << 3);

pub async fn replay_at_once(trial: &mut Trial<'_>) -> Result<()> {
    let victim = trial.environment.town.first().context("there is no honest terminal")?.device;
    let captured = capture(trial, victim).await?;
    replay(trial, victim, &captured, RejectionReason::Replayed).await
}

pub async fn replay_after_rekey(trial: &mut Trial<'_>) -> Result<()> {
    let victim = trial.environment.town.get(1).context("there is only one honest terminal")?.device;
    let captured = capture(trial, victim).await?;
    let old = captured.first().context("nothing was captured")?.name.1;
    trial.environment.order(OperationKind::Rekey, victim).await?;
    let has_new_keys = |fold: &projector::Projector| {
        fold.slot_of(&victim).and_then(|slot| fold.device(slot)).is_some_and(|device| device.epoch() > old)
    };
    trial.environment.wait_until("the terminal has new keys", CAPTURED_WITHIN, has_new_keys).await?;
    replay(trial, victim, &captured, RejectionReason::Replayed).await
}

/// Sends replays just below the threshold, and then more.
async fn replay(
    trial: &mut Trial<'_>,
    victim: DeviceId,
    captured: &[CapturedHeartbeat],
    reason: RejectionReason,
) -> Result<()> {
    let scenario = trial.scenario("replay")?;
    let line = trial.environment.line().await?;
    let source = line.source()?;
    trial.begin()?;
    say_all(&line, victim, captured, scenario.capacity).await?;
    let counted = u64::from(scenario.capacity);
    trial
        .stays_below(
            &scenario.name,
            format!("{counted} old heartbeats are sent again, and none counts"),
            counted,
            |fold| refused(fold, &source, reason),
        )
        .await?;
    say_all(&line, victim, captured, scenario.capacity + 1).await?;
    trial.wait_for_scenario(&scenario).await?;
    trial.gains("nothing: what was answered before is refused");
    Ok(())
}

async fn say_all(
    line: &Connection,
    victim: DeviceId,
    captured: &[CapturedHeartbeat],
    count: u32,
) -> Result<()> {
    for heartbeat in captured.iter().cycle().take(count as usize) {
        line.say(&victim.to_string(), UpKind::Heartbeat, heartbeat.payload.clone()).await?;
    }
    line.flush().await
}

/// Waits until some answered heartbeats of a terminal were captured.
async fn capture(trial: &Trial<'_>, victim: DeviceId) -> Result<Vec<CapturedHeartbeat>> {
    let deadline = Instant::now() + CAPTURED_WITHIN;
    loop {
        let mut captured = trial.environment.tap.captured_of(victim);
        captured.truncate(captured.len().saturating_sub(NEWEST_LEFT_OUT));
        if !captured.is_empty() {
            return Ok(captured);
        }
        anyhow::ensure!(Instant::now() < deadline, "{victim} says nothing");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

pub async fn forged_tags(trial: &mut Trial<'_>) -> Result<()> {
    let victim = trial.environment.town.get(2).context("there are two honest terminals")?.device;
    let genuine = capture(trial, victim).await?;
    let genuine = &genuine.first().context("nothing was captured")?.payload;
    let scenario = trial.scenario("forgery")?;
    let line = trial.environment.line().await?;
    let source = line.source()?;
    trial.begin()?;
    let forge = async |count: u32| {
        for number in 0..count {
            let mut forged = genuine.to_vec();
            let tag = forged.len() - 4;
            forged[tag..].copy_from_slice(&number.to_le_bytes());
            line.say(&victim.to_string(), UpKind::Heartbeat, forged).await?;
        }
        line.flush().await
    };
    forge(scenario.capacity).await?;
    let counted = u64::from(scenario.capacity);
    let gains =
        format!("{counted} forged messages cost the nodes one decryption each, and the victim nothing");
    trial
        .stays_below(&scenario.name, gains, counted, |fold| {
            refused(fold, &source, RejectionReason::NotAuthentic)
        })
        .await?;
    forge(scenario.capacity).await?;
    trial.wait_for_scenario(&scenario).await?;
    trial.gains("nothing: the named device did not send it");
    Ok(())
}

pub async fn downgrade(trial: &mut Trial<'_>) -> Result<()> {
    let lot = trial.environment.lot(1).await?;
    let scenario = trial.scenario("downgrade")?;
    let line = trial.environment.line().await?;
    let source = line.source()?;
    let (mut terminal, code) = lot.held(0)?;
    let cluster = trial.environment.local.public.clone();
    terminal.activate(&line, &cluster, Some(code)).await?;
    terminal.beat(&line).await?;
    terminal.offered = RETIRED;
    trial.begin()?;
    for _ in 0..scenario.capacity {
        terminal.resume(&line).await?;
    }
    let counted = u64::from(scenario.capacity);
    trial
        .stays_below(&scenario.name, "no session: the nodes never accept a retired suite", counted, |fold| {
            refused(fold, &source, RejectionReason::Downgrade)
        })
        .await?;
    for _ in 0..3 {
        terminal.resume(&line).await?;
    }
    trial.wait_for_scenario(&scenario).await?;
    trial.gains("nothing: no session begins with a retired suite");
    Ok(())
}
