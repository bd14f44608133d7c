//! Attacks with more messages than allowed.

use crate::attacker::{Connection, ScriptedTerminal, SessionAnswer};
use crate::redteam::environment::Lot;
use crate::redteam::gains;
use crate::redteam::trial::{Trial, refused};
use anyhow::{Context as _, Result, ensure};
use events::vocabulary::rejection::RejectionReason;
use nodes::bus::subject::UpKind;

/// Terminals behind one connection.
const MANY: u32 = 50;

pub async fn from_one(trial: &mut Trial<'_>) -> Result<()> {
    let scenario = trial.scenario("flood-device")?;
    let lot = trial.environment.lot(1).await?;
    let line = trial.environment.line().await?;
    let mut terminal = activated(trial, &lot, 0, &line).await?;
    let source = line.source()?;
    trial.begin()?;
    shout(&line, &mut terminal, scenario.capacity).await?;
    let said = u64::from(scenario.capacity);
    let gains =
        format!("{} messages, of which the log has only as many as any terminal may send", scenario.capacity);
    trial
        .stays_below(&scenario.name, gains, said, |fold| {
            refused(fold, &source, RejectionReason::RateExceeded)
        })
        .await?;
    shout(&line, &mut terminal, scenario.capacity).await?;
    trial.wait_for_scenario(&scenario).await?;
    trial.gains("nothing: excess messages are refused before they reach the log");
    Ok(())
}

/// Each terminal stays below the threshold for a single one.
pub async fn from_many(trial: &mut Trial<'_>) -> Result<()> {
    let (one, all) = (trial.scenario("flood-device")?, trial.scenario("flood-source")?);
    let lot = trial.environment.lot(MANY).await?;
    let line = trial.environment.line().await?;
    let mut terminals = Vec::new();
    for number in 0..MANY as usize {
        terminals.push(activated(trial, &lot, number, &line).await?);
    }
    let source = line.source()?;
    trial.begin()?;
    let (mut below, mut said) = (false, 0);
    for terminal in &mut terminals {
        if !below && said + one.capacity > all.capacity {
            below = true;
            trial
                .stays_below(
                    &all.name,
                    format!("{said} messages of many terminals, and no trace of them"),
                    u64::from(said),
                    |fold| refused(fold, &source, RejectionReason::RateExceeded),
                )
                .await?;
        }
        shout(&line, terminal, one.capacity).await?;
        said += one.capacity;
    }
    trial.wait_for_scenario(&all).await?;
    trial.gains("nothing: the honest terminals are answered meanwhile");
    Ok(())
}

/// It has no key, and names an honest terminal.
pub async fn garbage(trial: &mut Trial<'_>) -> Result<()> {
    let scenario = trial.scenario("flood-garbage")?;
    let victim = trial.environment.town.first().context("there is no honest terminal")?.device.to_string();
    let line = trial.environment.line().await?;
    let source = line.source()?;
    trial.begin()?;
    let babble = async |times: u32| {
        for number in 0..times {
            line.say(&victim, UpKind::Heartbeat, number.to_le_bytes().to_vec()).await?;
        }
        line.flush().await
    };
    babble(scenario.capacity).await?;
    trial
        .stays_below(&scenario.name, gains::in_words(&scenario), scenario.capacity.into(), |fold| {
            refused(fold, &source, RejectionReason::Malformed)
        })
        .await?;
    babble(scenario.capacity).await?;
    trial.wait_for_scenario(&scenario).await?;
    trial.gains("nothing: such bytes are refused unread");
    Ok(())
}

async fn activated(
    trial: &Trial<'_>,
    lot: &Lot,
    number: usize,
    line: &Connection,
) -> Result<ScriptedTerminal> {
    let (mut terminal, code) = lot.held(number)?;
    let answered = terminal.activate(line, &trial.environment.local.public, Some(code)).await?;
    ensure!(answered == SessionAnswer::Granted, "a sold code was not accepted: {answered:?}");
    terminal.beat(line).await?;
    Ok(terminal)
}

async fn shout(line: &Connection, terminal: &mut ScriptedTerminal, times: u32) -> Result<()> {
    let name = terminal.device.to_string();
    for _ in 0..times {
        line.say(&name, UpKind::Heartbeat, terminal.next_beat()?).await?;
    }
    line.flush().await
}
