//! Attacks with single terminals that their holder manipulates.

use super::network;
use crate::attacker::{Connection, ScriptedTerminal, SessionAnswer};
use crate::redteam::environment::Lot;
use crate::redteam::gains;
use crate::redteam::trial::Trial;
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

async fn activated(
    trial: &Trial<'_>,
    lot: &Lot,
    line: &Connection,
    firmware: u32,
) -> Result<ScriptedTerminal> {
    let (mut terminal, code) = lot.held(0)?;
    terminal.firmware = firmware;
    let answered = terminal.activate(line, &trial.environment.local.public, Some(code)).await?;
    ensure!(answered == SessionAnswer::Granted, "a sold code was not accepted: {answered:?}");
    ensure!(terminal.beat(line).await?.is_some(), "the first heartbeat has no verdict");
    Ok(terminal)
}

pub async fn zombie(trial: &mut Trial<'_>) -> Result<()> {
    let lot = trial.environment.lot(1).await?;
    let line = trial.environment.line().await?;
    let mut terminal = activated(trial, &lot, &line, 1).await?;
    trial.begin()?;
    trial.environment.order(OperationKind::Restrict, terminal.device).await?;
    let mut beats = 0;
    while beats < 20 && !trial.is_found()? {
        terminal.beat(&line).await?;
        beats += 1;
    }
    trial.gains(format!("{beats} heartbeats as a restricted terminal, which gets no license token"));
    Ok(())
}

pub async fn silence(trial: &mut Trial<'_>) -> Result<()> {
    let lot = trial.environment.lot(1).await?;
    let line = trial.environment.later_line().await?;
    let terminal = activated(trial, &lot, &line, 1).await?;
    trial.begin()?;
    trial.environment.order(OperationKind::Restrict, terminal.device).await?;
    trial.environment.pass(SILENT_FOR).await?;
    trial.wait_until_found().await?;
    trial.gains("what the terminal can do offline, until its license token ends");
    Ok(())
}

/// First as many terminals fall silent as may, then a few more.
pub async fn silence_of_many(trial: &mut Trial<'_>) -> Result<()> {
    let scenario = trial.scenario("silence-of-source")?;
    let forgotten = u32::try_from(COUNTED_OVER_MILLIS / scenario.leak_every_millis)?;
    let all = scenario.capacity + 2 * (forgotten + 1);
    let lot = trial.environment.lot(all).await?;
    let line = trial.environment.later_line().await?;
    let mut terminals = Vec::new();
    for number in 0..all as usize {
        terminals.push(lot.held(number)?);
    }
    trial.begin()?;
    let below = scenario.capacity as usize;
    speak(trial, &line, &mut terminals[..below]).await?;
    trial.environment.pass(SILENT_FOR).await?;
    trial.is_below(&scenario.name, gains::in_words(&scenario))?;
    speak(trial, &line, &mut terminals).await?;
    trial.environment.pass(SILENT_FOR).await?;
    trial.wait_for_scenario(&scenario).await?;
    trial.gains("what the terminals can do offline, until their license tokens end");
    Ok(())
}

/// Those without a session activate first.
async fn speak(
    trial: &Trial<'_>,
    line: &Connection,
    terminals: &mut [(ScriptedTerminal, ActivationCode)],
) -> Result<()> {
    let cluster = &trial.environment.local.public;
    for some in terminals.chunks_mut(AT_ONCE) {
        let each = some.iter_mut().map(|(terminal, code)| async move {
            if !terminal.has_session() {
                let answered = terminal.activate(line, cluster, Some(code.clone())).await?;
                ensure!(answered == SessionAnswer::Granted, "a sold code was not accepted: {answered:?}");
            }
            ensure!(terminal.beat(line).await?.is_some(), "a heartbeat has no verdict");
            anyhow::Ok(())
        });
        try_join_all(each).await?;
    }
    Ok(())
}

pub async fn region_teleport(trial: &mut Trial<'_>) -> Result<()> {
    let scenario = trial.scenario("impossible-travel")?;
    let away: RegionName = "away".parse()?;
    let lot = trial.environment.lot(1).await?;
    let lines = [trial.environment.line().await?, trial.environment.line_in(&away).await?];
    let mut terminal = activated(trial, &lot, &lines[0], 1).await?;
    trial.begin()?;
    // The first move counts when the terminal is back.
    for moves in 1..=scenario.capacity + 1 {
        terminal.beat(&lines[moves as usize % 2]).await?;
    }
    let gains =
        format!("{} moves within {} hours", scenario.capacity + 1, scenario.leak_every_millis / 3_600_000);
    trial.is_below(&scenario.name, gains)?;
    for moves in scenario.capacity + 2..=scenario.capacity + 4 {
        terminal.beat(&lines[moves as usize % 2]).await?;
    }
    trial.wait_for_scenario(&scenario).await?;
    trial.gains("one license in two places, one at a time");
    Ok(())
}

pub async fn firmware_rollback(trial: &mut Trial<'_>) -> Result<()> {
    let scenario = trial.scenario("firmware-lowered-again")?;
    let lot = trial.environment.lot(1).await?;
    let terminal_at_gate = lot.held(0)?.0;
    let line = trial.environment.line_at_gate(&terminal_at_gate, network(21)).await?;
    let mut terminal = activated(trial, &lot, &line, 3).await?;
    trial.begin()?;
    let set_back = async |terminal: &mut ScriptedTerminal| -> Result<()> {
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
    trial.is_below(&scenario.name, gains)?;
    set_back(&mut terminal).await?;
    trial.wait_for_scenario(&scenario).await?;
    trial.gains("firmware that no update forbids");
    Ok(())
}
