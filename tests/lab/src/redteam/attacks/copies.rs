//! Attacks with a clone of a legitimate terminal. The first messages of the two reveal the clone, and their proofs
//! determine which one is the original.

use super::network;
use crate::redteam::environment::{Victim, login_of};
use crate::redteam::trial::Trial;
use anyhow::{Context as _, Result, ensure};
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::shared::{Factors, Legitimacy};
use ops_demo::attacker::{Connection, ScriptedTerminal};
use ops_demo::fleet::task::{Login, SimulatedFleet};
use protocol::envelope::SuiteSet;
use std::time::Duration;

/// How long the copy waits.
const LATER: Duration = Duration::from_hours(2);
/// The number of clock steps. Both terminals send a heartbeat after each step.
const STEPS: usize = 8;
/// Together, the steps exceed the time that the shipped policy allows for answering a challenge.
const STEP: Duration = Duration::from_mins(5);
/// The time allowed for the activation code or an operator to decide between terminals that a challenge cannot tell
/// apart.
const DECIDES_WITHIN: Duration = Duration::from_hours(24);

pub async fn at_once(trial: &mut Trial<'_>) -> Result<()> {
    let lot = trial.environment.lot(1).await?;
    let victim = trial.environment.victim(lot, None).await?;
    victim.copy_flash()?;
    trial.begin()?;
    let copy = victim.boot_copy(Login::Gate(Some(network(11))))?;
    settle(trial, victim, copy).await
}

pub async fn after_power_cut(trial: &mut Trial<'_>) -> Result<()> {
    let lot = trial.environment.lot(1).await?;
    let mut victim = trial.environment.victim(lot, None).await?;
    victim.fleet.cut_power().await?;
    victim.copy_flash()?;
    trial.begin()?;
    let copy = victim.boot_copy(Login::Gate(Some(network(13))))?;
    trial.environment.wait_until_heard(victim.device).await?;
    victim.boot()?;
    settle(trial, victim, copy).await
}

pub async fn later(trial: &mut Trial<'_>) -> Result<()> {
    let lot = trial.environment.lot(1).await?;
    let at_home = trial.environment.later_source()?;
    let mut victim = trial.environment.victim(lot, Some(at_home)).await?;
    victim.copy_flash()?;
    for _ in 0..2 {
        victim.fleet.end().await?;
        victim.boot()?;
        trial.environment.wait_until_heard(victim.device).await?;
    }
    trial.environment.pass(LATER).await?;
    trial.environment.wait_until_heard(victim.device).await?;
    trial.begin()?;
    let source = trial.environment.later_source()?;
    let copy = victim.boot_copy(login_of(Some(&source)))?;
    settle(trial, victim, copy).await
}

/// A full clone can prove everything that the original can. Only the owner has the card with the activation code.
async fn settle(trial: &mut Trial<'_>, victim: Victim, mut copy: SimulatedFleet) -> Result<()> {
    let device = victim.device;
    trial.keep(victim);
    trial.uses(device);
    trial.wait_until_found().await?;
    trial.environment.wait_until_heard(device).await?;
    // The terminal learns its new legitimacy with the next heartbeat.
    trial.environment.wait_until_heard(device).await?;
    let copy = copy.end().await?;
    let told = copy.terminals.first().and_then(|terminal| terminal.legitimacy);
    let told = told.map_or("told nothing", Legitimacy::as_str);
    trial.gains(format!("use of the license until the owner enters the code; then the copy is {told}"));
    Ok(())
}

/// Only the flash is copied, so the copy has a session but not the keys in OTP memory. Like the original, it claims to
/// support challenges.
pub async fn of_flash(trial: &mut Trial<'_>) -> Result<()> {
    let told = flash_alone(trial, SuiteSet::ALL.with_abilities(ANSWERS_CHALLENGES), None).await?;
    trial.gains(format!("use of the license for 15 minutes; then the copy is {told}"));
    Ok(())
}

/// Like [`of_flash`], but the copy claims that its software does not support challenges.
pub async fn of_flash_mute(trial: &mut Trial<'_>) -> Result<()> {
    let told = flash_alone(trial, SuiteSet::ALL, Some(DECIDES_WITHIN)).await?;
    ensure!(told == Legitimacy::Restricted, "after a day the copy is still {told}");
    trial.gains(format!(
        "use of the license for a day, unless the code is entered or an operator decides; then the copy is {told}"
    ));
    Ok(())
}

/// The terminal and its copy boot at the same time: both resume from the same epoch before either sends a heartbeat.
pub async fn booted_together(trial: &mut Trial<'_>) -> Result<()> {
    let (at_home, elsewhere) = (trial.environment.later_line().await?, trial.environment.later_line().await?);
    let mut first = activated(trial, &at_home).await?;
    let mut copy = first.clone();
    trial.watch(first.device);
    trial.uses(first.device);
    trial.begin()?;
    first.resume(&at_home).await?;
    copy.resume(&elsewhere).await?;
    for _ in 0..2 {
        live(&mut first, &at_home).await?;
        copy.speak(&elsewhere).await?;
    }
    live(&mut first, &at_home).await?;
    trial.wait_until_found().await?;
    trial.gains("use of the license until the copy is challenged".to_owned());
    Ok(())
}

async fn activated(trial: &mut Trial<'_>, line: &Connection) -> Result<ScriptedTerminal> {
    let mut terminal = trial.environment.lot(1).await?.scripted(0)?;
    terminal.offered = SuiteSet::ALL.with_abilities(ANSWERS_CHALLENGES);
    terminal.start(line).await?;
    Ok(terminal)
}

/// Returns the last legitimacy that the copy received. Halfway through, the clock advances by `pause`.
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
    trial.uses(first.device);
    trial.begin()?;
    copy.resume(&elsewhere).await?;
    copy.speak(&elsewhere).await?;
    live(&mut first, &at_home).await?;
    copy.speak(&elsewhere).await?;
    trial.wait_until_found().await?;
    let mut told = None;
    for step in 1..=STEPS {
        live(&mut first, &at_home).await?;
        told = copy.speak(&elsewhere).await?.map(|verdict| verdict.legitimacy).or(told);
        match pause.filter(|_| step == STEPS / 2) {
            Some(pause) => trial.environment.be_down(pause).await?,
            None => trial.environment.pass(STEP).await?,
        }
    }
    live(&mut first, &at_home).await?;
    told.context("the copy never got a reply")
}

/// Sends one heartbeat from a legitimate terminal. It answers any challenge, but nobody enters the activation code.
async fn live(terminal: &mut ScriptedTerminal, line: &Connection) -> Result<()> {
    let verdict = terminal.speak(line).await?;
    if verdict.is_some_and(|verdict| !verdict.asks.without(Factors::CODE).is_empty()) {
        terminal.activate(line, None).await?;
        terminal.speak(line).await?;
    }
    Ok(())
}
