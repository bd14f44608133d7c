//! Attacks with single terminals that their holder manipulates.

use super::network;
use crate::dev::attack::{Answered, HeldTerminal, Line};
use crate::redteam::course::Course;
use crate::redteam::gains;
use crate::redteam::ground::Lot;
use anyhow::{Result, ensure};
use events::ids::RegionName;
use events::license::ActivationCode;
use events::vocabulary::shared::OperationKind;
use futures::future::try_join_all;
use std::time::Duration;

/// Longer than the time after which a terminal counts as silent.
const SILENT_FOR: Duration = Duration::from_secs(50 * 60);
/// The cluster looks at all terminals in turn, so that many silent ones are counted over this time.
const COUNTED_OVER_MILLIS: u64 = 10 * 60_000;
/// Terminals that speak at the same time.
const AT_ONCE: usize = 20;

async fn activated(course: &Course<'_>, lot: &Lot, line: &Line, firmware: u32) -> Result<HeldTerminal> {
    let (mut terminal, code) = lot.held(0)?;
    terminal.firmware = firmware;
    let answered = terminal.activate(line, &course.ground.local.public, Some(code)).await?;
    ensure!(answered == Answered::Granted, "a sold code was not accepted: {answered:?}");
    ensure!(terminal.beat(line).await?.is_some(), "the first heartbeat has no verdict");
    Ok(terminal)
}

pub async fn zombie(course: &mut Course<'_>) -> Result<()> {
    let lot = course.ground.lot(1).await?;
    let line = course.ground.line().await?;
    let mut terminal = activated(course, &lot, &line, 1).await?;
    course.begin()?;
    course.ground.order(OperationKind::Restrict, terminal.device).await?;
    let mut beats = 0;
    while beats < 20 && !course.is_found()? {
        terminal.beat(&line).await?;
        beats += 1;
    }
    course.gains(format!("{beats} heartbeats as a restricted terminal, which gets no license token"));
    Ok(())
}

pub async fn silence(course: &mut Course<'_>) -> Result<()> {
    let lot = course.ground.lot(1).await?;
    let line = course.ground.later_line().await?;
    let terminal = activated(course, &lot, &line, 1).await?;
    course.begin()?;
    course.ground.order(OperationKind::Restrict, terminal.device).await?;
    course.ground.pass(SILENT_FOR).await?;
    course.wait_until_found().await?;
    course.gains("what the terminal can do offline, until its license token ends");
    Ok(())
}

/// First as many terminals fall silent as may, then a few more.
pub async fn silence_of_many(course: &mut Course<'_>) -> Result<()> {
    let scenario = course.scenario("silence-of-source")?;
    let forgotten = u32::try_from(COUNTED_OVER_MILLIS / scenario.leak_every_millis)?;
    let all = scenario.capacity + 2 * (forgotten + 1);
    let lot = course.ground.lot(all).await?;
    let line = course.ground.later_line().await?;
    let mut terminals = Vec::new();
    for number in 0..all as usize {
        terminals.push(lot.held(number)?);
    }
    course.begin()?;
    let below = scenario.capacity as usize;
    speak(course, &line, &mut terminals[..below]).await?;
    course.ground.pass(SILENT_FOR).await?;
    course.is_below(&scenario.name, gains::in_words(&scenario))?;
    speak(course, &line, &mut terminals).await?;
    course.ground.pass(SILENT_FOR).await?;
    course.wait_for_scenario(&scenario).await?;
    course.gains("what the terminals can do offline, until their license tokens end");
    Ok(())
}

/// Those without a session activate first.
async fn speak(
    course: &Course<'_>,
    line: &Line,
    terminals: &mut [(HeldTerminal, ActivationCode)],
) -> Result<()> {
    let cluster = &course.ground.local.public;
    for some in terminals.chunks_mut(AT_ONCE) {
        let each = some.iter_mut().map(|(terminal, code)| async move {
            if !terminal.has_session() {
                let answered = terminal.activate(line, cluster, Some(code.clone())).await?;
                ensure!(answered == Answered::Granted, "a sold code was not accepted: {answered:?}");
            }
            ensure!(terminal.beat(line).await?.is_some(), "a heartbeat has no verdict");
            anyhow::Ok(())
        });
        try_join_all(each).await?;
    }
    Ok(())
}

pub async fn region_teleport(course: &mut Course<'_>) -> Result<()> {
    let scenario = course.scenario("impossible-travel")?;
    let away: RegionName = "away".parse()?;
    let lot = course.ground.lot(1).await?;
    let lines = [course.ground.line().await?, course.ground.line_in(&away).await?];
    let mut terminal = activated(course, &lot, &lines[0], 1).await?;
    course.begin()?;
    // The first move counts when the terminal is back.
    for moves in 1..=scenario.capacity + 1 {
        terminal.beat(&lines[moves as usize % 2]).await?;
    }
    let gains =
        format!("{} moves within {} hours", scenario.capacity + 1, scenario.leak_every_millis / 3_600_000);
    course.is_below(&scenario.name, gains)?;
    for moves in scenario.capacity + 2..=scenario.capacity + 4 {
        terminal.beat(&lines[moves as usize % 2]).await?;
    }
    course.wait_for_scenario(&scenario).await?;
    course.gains("one license in two places, one at a time");
    Ok(())
}

pub async fn firmware_rollback(course: &mut Course<'_>) -> Result<()> {
    let scenario = course.scenario("firmware-lowered-again")?;
    let lot = course.ground.lot(1).await?;
    let terminal_at_gate = lot.held(0)?.0;
    let line = course.ground.line_at_gate(&terminal_at_gate, network(21)).await?;
    let mut terminal = activated(course, &lot, &line, 3).await?;
    course.begin()?;
    let set_back = async |terminal: &mut HeldTerminal| -> Result<()> {
        for firmware in [2, 3] {
            terminal.firmware = firmware;
            ensure!(terminal.beat(&line).await?.is_some(), "a heartbeat has no verdict");
        }
        Ok(())
    };
    for _ in 0..scenario.capacity {
        set_back(&mut terminal).await?;
    }
    let gains =
        format!("{} boots of old firmware: reported each time, and nothing follows", scenario.capacity);
    course.is_below(&scenario.name, gains)?;
    set_back(&mut terminal).await?;
    course.wait_for_scenario(&scenario).await?;
    course.gains("firmware that no update forbids");
    Ok(())
}
