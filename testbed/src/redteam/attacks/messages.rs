//! Attacks with captured, forged or outdated messages, which are evidence only against the connection.

use crate::dev::attack::Line;
use crate::dev::tap::Captured;
use crate::redteam::course::{Course, refused};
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

pub async fn replay_at_once(course: &mut Course<'_>) -> Result<()> {
    let victim = course.ground.town.first().context("there is no honest terminal")?.device;
    let captured = capture(course, victim).await?;
    replay(course, victim, &captured, RejectionReason::Replayed).await
}

pub async fn replay_after_rekey(course: &mut Course<'_>) -> Result<()> {
    let victim = course.ground.town.get(1).context("there is only one honest terminal")?.device;
    let captured = capture(course, victim).await?;
    let old = captured.first().context("nothing was captured")?.name.1;
    course.ground.order(OperationKind::Rekey, victim).await?;
    let has_new_keys = |fold: &projector::Projector| {
        fold.slot_of(&victim).and_then(|slot| fold.device(slot)).is_some_and(|device| device.epoch() > old)
    };
    course.ground.wait_until("the terminal has new keys", CAPTURED_WITHIN, has_new_keys).await?;
    replay(course, victim, &captured, RejectionReason::Replayed).await
}

/// Sends replays just below the threshold, and then more.
async fn replay(
    course: &mut Course<'_>,
    victim: DeviceId,
    captured: &[Captured],
    reason: RejectionReason,
) -> Result<()> {
    let scenario = course.scenario("replay")?;
    let line = course.ground.line().await?;
    let source = line.source()?;
    course.begin()?;
    say_all(&line, victim, captured, scenario.capacity).await?;
    let counted = u64::from(scenario.capacity);
    course
        .stays_below(
            &scenario.name,
            format!("{counted} old heartbeats are sent again, and none counts"),
            counted,
            |fold| refused(fold, &source, reason),
        )
        .await?;
    say_all(&line, victim, captured, scenario.capacity + 1).await?;
    course.wait_for_scenario(&scenario).await?;
    course.gains("nothing: what was answered before is refused");
    Ok(())
}

async fn say_all(line: &Line, victim: DeviceId, captured: &[Captured], count: u32) -> Result<()> {
    for heartbeat in captured.iter().cycle().take(count as usize) {
        line.say(&victim.to_string(), UpKind::Heartbeat, heartbeat.payload.clone()).await?;
    }
    line.flush().await
}

/// Waits until some answered heartbeats of a terminal were captured.
async fn capture(course: &Course<'_>, victim: DeviceId) -> Result<Vec<Captured>> {
    let deadline = Instant::now() + CAPTURED_WITHIN;
    loop {
        let mut captured = course.ground.tap.captured_of(victim);
        captured.truncate(captured.len().saturating_sub(NEWEST_LEFT_OUT));
        if !captured.is_empty() {
            return Ok(captured);
        }
        anyhow::ensure!(Instant::now() < deadline, "{victim} says nothing");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

pub async fn forged_tags(course: &mut Course<'_>) -> Result<()> {
    let victim = course.ground.town.get(2).context("there are two honest terminals")?.device;
    let genuine = capture(course, victim).await?;
    let genuine = &genuine.first().context("nothing was captured")?.payload;
    let scenario = course.scenario("forgery")?;
    let line = course.ground.line().await?;
    let source = line.source()?;
    course.begin()?;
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
    course
        .stays_below(&scenario.name, gains, counted, |fold| {
            refused(fold, &source, RejectionReason::NotAuthentic)
        })
        .await?;
    forge(scenario.capacity).await?;
    course.wait_for_scenario(&scenario).await?;
    course.gains("nothing: the named device did not send it");
    Ok(())
}

pub async fn downgrade(course: &mut Course<'_>) -> Result<()> {
    let lot = course.ground.lot(1).await?;
    let scenario = course.scenario("downgrade")?;
    let line = course.ground.line().await?;
    let source = line.source()?;
    let (mut terminal, code) = lot.held(0)?;
    let cluster = course.ground.local.public.clone();
    terminal.activate(&line, &cluster, Some(code)).await?;
    terminal.beat(&line).await?;
    terminal.offered = RETIRED;
    course.begin()?;
    for _ in 0..scenario.capacity {
        terminal.resume(&line).await?;
    }
    let counted = u64::from(scenario.capacity);
    course
        .stays_below(&scenario.name, "no session: the nodes never accept a retired suite", counted, |fold| {
            refused(fold, &source, RejectionReason::Downgrade)
        })
        .await?;
    for _ in 0..3 {
        terminal.resume(&line).await?;
    }
    course.wait_for_scenario(&scenario).await?;
    course.gains("nothing: no session begins with a retired suite");
    Ok(())
}
