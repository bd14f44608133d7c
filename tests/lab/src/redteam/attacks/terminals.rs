//! Attacks in which the attacker manipulates individual terminals.

use super::network;
use crate::redteam::gains;
use crate::redteam::trial::Trial;
use anyhow::{Result, ensure};
use events::ids::RegionName;
use events::vocabulary::shared::OperationKind;
use futures::future::try_join_all;
use ops_demo::attacker::{Connection, ScriptedTerminal};
use std::time::Duration;

/// Longer than the time after which a terminal counts as silent.
const SILENT_FOR: Duration = Duration::from_mins(50);
/// The time in which the slow attacker changes region eight times.
const EIGHT_MOVES_TAKE: Duration = Duration::from_mins(88);
/// Terminals that send concurrently.
const AT_ONCE: usize = 20;

pub async fn zombie(trial: &mut Trial<'_>) -> Result<()> {
    let mut terminal = trial.environment.lot(1).await?.scripted(0)?;
    let line = trial.environment.line().await?;
    terminal.start(&line).await?;
    trial.uses(terminal.device);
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
    let mut terminal = trial.environment.lot(1).await?.scripted(0)?;
    let line = trial.environment.later_line().await?;
    terminal.start(&line).await?;
    trial.uses(terminal.device);
    trial.begin()?;
    trial.environment.order(OperationKind::Restrict, terminal.device).await?;
    trial.environment.pass(SILENT_FOR).await?;
    trial.wait_until_found().await?;
    trial.gains("offline use of the terminal, until its license token expires");
    Ok(())
}

/// First, exactly as many terminals go silent as the rule tolerates, and then a few more.
pub async fn silence_of_many(trial: &mut Trial<'_>) -> Result<()> {
    let rule = trial.rule("silence-of-source")?;
    let all = trial.size();
    let mut terminals = trial.environment.lot(all).await?.all_scripted()?;
    let line = trial.environment.later_line().await?;

    trial.begin()?;
    terminals.iter().for_each(|terminal| trial.uses(terminal.device));
    let below = trial.split(&rule).0 as usize;
    speak(&line, &mut terminals[..below]).await?;
    trial.environment.pass(SILENT_FOR).await?;
    trial.is_below(&rule, gains::in_words(&rule))?;
    speak(&line, &mut terminals).await?;
    trial.environment.pass(SILENT_FOR).await?;
    trial.end_at(&rule, "offline use of the terminals, until their license tokens expire").await
}

/// Terminals without a session activate first.
async fn speak(line: &Connection, terminals: &mut [ScriptedTerminal]) -> Result<()> {
    for some in terminals.chunks_mut(AT_ONCE) {
        let each = some.iter_mut().map(|terminal| async move {
            if !terminal.has_session() {
                terminal.redeem(line).await?;
            }
            ensure!(terminal.beat(line).await?.is_some(), "a heartbeat has no verdict");
            anyhow::Ok(())
        });
        try_join_all(each).await?;
    }
    Ok(())
}

pub async fn region_teleport(trial: &mut Trial<'_>) -> Result<()> {
    teleport(trial, "impossible-travel", None).await
}

pub async fn region_teleport_slowly(trial: &mut Trial<'_>) -> Result<()> {
    teleport(trial, "impossible-travel-sustained", Some(EIGHT_MOVES_TAKE)).await
}

/// `pause` follows every eighth move.
async fn teleport(trial: &mut Trial<'_>, rule: &str, pause: Option<Duration>) -> Result<()> {
    let rule = trial.rule(rule)?;
    let away: RegionName = "away".parse()?;
    let mut terminal = trial.environment.lot(1).await?.scripted(0)?;
    let lines = [trial.environment.line().await?, trial.environment.line_in(&away).await?];
    terminal.start(&lines[0]).await?;
    trial.uses(terminal.device);
    trial.begin()?;
    for moves in 1..=trial.size() as usize {
        terminal.beat(&lines[moves % 2]).await?;
        // A move is counted only once the terminal has returned.
        trial.check_at_threshold(&rule, moves - 1)?;
        if let Some(pause) = pause.filter(|_| moves % 8 == 0) {
            trial.environment.be_down(pause).await?;
        }
    }
    trial.end_at(&rule, "use of one license in two places, but not at once").await
}

pub async fn firmware_rollback(trial: &mut Trial<'_>) -> Result<()> {
    let rule = trial.rule("firmware-lowered-again")?;
    let mut terminal = trial.environment.lot(1).await?.scripted(0)?;

    let line = trial.environment.line_at_gate(&terminal, network(21)).await?;
    terminal.firmware = 3;
    terminal.start(&line).await?;
    trial.uses(terminal.device);
    trial.begin()?;
    let set_back = async |terminal: &mut ScriptedTerminal| -> Result<()> {
        for firmware in [2, 3] {
            terminal.firmware = firmware;
            ensure!(terminal.beat(&line).await?.is_some(), "a heartbeat has no verdict");
        }
        Ok(())
    };
    let (below, rest) = trial.split(&rule);
    for _ in 0..below {
        set_back(&mut terminal).await?;
    }
    trial
        .is_below(&rule, format!("{below} boots of old firmware: each is reported, but no action follows"))?;
    for _ in 0..rest {
        set_back(&mut terminal).await?;
    }
    trial.end_at(&rule, "older firmware that is not below an update's minimum version").await
}
