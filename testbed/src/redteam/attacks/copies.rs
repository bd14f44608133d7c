//! Attacks with a copy of an honest terminal. Both are found by their first messages, and settled by what they prove.

use super::network;
use crate::attacker::{Connection, ScriptedTerminal, SessionAnswer};
use crate::fleet::task::SimulatedFleet;
use crate::redteam::trial::Trial;
use anyhow::{Context as _, Result, ensure};
use events::envelope::SuiteSet;
use events::ids::DeviceId;
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::shared::{Factors, Legitimacy};
use std::time::Duration;

/// How long the copy waits.
const LATER: Duration = Duration::from_secs(2 * 3_600);
/// While time passes, both terminals speak after each of so many steps.
const STEPS: usize = 8;
/// Together they are longer than the time that the shipped policy leaves for an answer.
const STEP: Duration = Duration::from_secs(5 * 60);
/// The time in which the code or people decide between terminals that a challenge cannot tell apart.
const DECIDES_WITHIN: Duration = Duration::from_secs(24 * 3_600);

pub async fn at_once(trial: &mut Trial<'_>) -> Result<()> {
    let lot = trial.environment.lot(1).await?;
    let victim = trial.environment.victim(&lot, 0).await?;
    let (device, taken) = (victim.device, victim.copy()?);
    trial.begin()?;
    let copy = victim.boot_copy(trial.environment, &taken, network(11))?;
    trial.keep(victim);
    settle(trial, device, copy).await
}

pub async fn after_power_cut(trial: &mut Trial<'_>) -> Result<()> {
    let lot = trial.environment.lot(1).await?;
    let mut victim = trial.environment.victim(&lot, 0).await?;
    victim.fleet.cut_power().await?;
    let (device, taken) = (victim.device, victim.copy()?);
    trial.begin()?;
    let copy = victim.boot_copy(trial.environment, &taken, network(13))?;
    trial.environment.wait_until_heard(device).await?;
    victim.boot(trial.environment)?;
    trial.keep(victim);
    settle(trial, device, copy).await
}

pub async fn later(trial: &mut Trial<'_>) -> Result<()> {
    let lot = trial.environment.lot(1).await?;
    let at_home = trial.environment.later_source()?;
    let mut victim = trial.environment.victim_of(&lot, 0, Some(at_home)).await?;
    let (device, taken) = (victim.device, victim.copy()?);
    for _ in 0..2 {
        victim.fleet.end().await?;
        victim.boot(trial.environment)?;
        trial.environment.wait_until_heard(device).await?;
    }
    trial.environment.pass(LATER).await?;
    trial.environment.wait_until_heard(device).await?;
    trial.begin()?;
    let source = trial.environment.later_source()?;
    let copy = victim.boot_copy_as(trial.environment, &taken, &source)?;
    trial.keep(victim);
    settle(trial, device, copy).await
}

/// A full copy proves all that the first terminal proves. Only the owner has the card with the code.
async fn settle(trial: &mut Trial<'_>, device: DeviceId, mut copy: SimulatedFleet) -> Result<()> {
    trial.wait_until_found().await?;
    trial.environment.wait_until_heard(device).await?;
    // The terminal learns its new legitimacy with the next heartbeat.
    trial.environment.wait_until_heard(device).await?;
    let copy = copy.end().await?;
    let told = copy.terminals.first().and_then(|terminal| terminal.legitimacy);
    let told = told.map_or("told nothing", Legitimacy::as_str);
    trial.gains(format!("the license until the owner enters the code; then the copy is {told}"));
    Ok(())
}

/// Only the flash is copied, so that the copy has a session and not the keys of the OTP memory. It says that it answers
/// challenges, as the first terminal does.
pub async fn of_flash(trial: &mut Trial<'_>) -> Result<()> {
    let told = flash_alone(trial, SuiteSet::ALL.with_abilities(ANSWERS_CHALLENGES), None).await?;
    trial.gains(format!("the license for 15 minutes; then the copy is {told}"));
    Ok(())
}

/// As [`of_flash`], but the copy says that its software answers no challenges.
pub async fn of_flash_mute(trial: &mut Trial<'_>) -> Result<()> {
    let told = flash_alone(trial, SuiteSet::ALL, Some(DECIDES_WITHIN)).await?;
    ensure!(told == Legitimacy::Restricted, "after a day the copy is still {told}");
    trial.gains(format!(
        "the license for a day, unless the code or a person decides; then the copy is {told}"
    ));
    Ok(())
}

/// Terminal and copy boot at the same time: both resume from one epoch before any of them sends a heartbeat.
pub async fn booted_together(trial: &mut Trial<'_>) -> Result<()> {
    let (at_home, elsewhere) = (trial.environment.later_line().await?, trial.environment.later_line().await?);
    let mut first = activated(trial, &at_home).await?;
    let mut copy = first.clone();
    trial.watch(first.device);
    trial.begin()?;
    first.resume(&at_home).await?;
    copy.resume(&elsewhere).await?;
    for _ in 0..2 {
        live(trial, &mut first, &at_home).await?;
        copy.speak(&elsewhere).await?;
    }
    live(trial, &mut first, &at_home).await?;
    trial.wait_until_found().await?;
    trial.gains("the license until it must prove something".to_owned());
    Ok(())
}

async fn activated(trial: &mut Trial<'_>, line: &Connection) -> Result<ScriptedTerminal> {
    let lot = trial.environment.lot(1).await?;
    let (mut terminal, code) = lot.held(0)?;
    terminal.offered = SuiteSet::ALL.with_abilities(ANSWERS_CHALLENGES);
    let answered = terminal.activate(line, &trial.environment.local.public, Some(code)).await?;
    ensure!(answered == SessionAnswer::Granted, "a new code was refused: {answered:?}");
    terminal.beat(line).await?;
    Ok(terminal)
}

/// Returns the last legitimacy that the copy heard. Half way the clock moves on by `pause`.
async fn flash_alone(
    trial: &mut Trial<'_>,
    offered: SuiteSet,
    pause: Option<Duration>,
) -> Result<Legitimacy> {
    let (at_home, elsewhere) = (trial.environment.later_line().await?, trial.environment.later_line().await?);
    let mut first = activated(trial, &at_home).await?;
    let mut copy = first.clone();
    copy.offered = offered;
    trial.watch(first.device);
    trial.begin()?;
    copy.resume(&elsewhere).await?;
    copy.speak(&elsewhere).await?;
    live(trial, &mut first, &at_home).await?;
    copy.speak(&elsewhere).await?;
    trial.wait_until_found().await?;
    let mut told = None;
    for step in 1..=STEPS {
        live(trial, &mut first, &at_home).await?;
        told = copy.speak(&elsewhere).await?.map(|verdict| verdict.legitimacy).or(told);
        match pause.filter(|_| step == STEPS / 2) {
            Some(pause) => trial.environment.be_down(pause).await?,
            None => trial.environment.pass(STEP).await?,
        }
    }
    live(trial, &mut first, &at_home).await?;
    told.context("the copy was never answered")
}

/// One heartbeat of an honest terminal. It proves what the cluster asks for; nobody types the code.
async fn live(trial: &Trial<'_>, terminal: &mut ScriptedTerminal, line: &Connection) -> Result<()> {
    let verdict = terminal.speak(line).await?;
    if verdict.is_some_and(|verdict| !verdict.asks.without(Factors::CODE).is_empty()) {
        terminal.activate(line, &trial.environment.local.public, None).await?;
        terminal.speak(line).await?;
    }
    Ok(())
}
