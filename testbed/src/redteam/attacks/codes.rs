//! Activation codes: guessed, and used twice.

use crate::attacker::{Connection, ScriptedTerminal, SessionAnswer};
use crate::redteam::gains;
use crate::redteam::trial::{Trial, refused};
use anyhow::{Result, ensure};
use events::vocabulary::rejection::RejectionReason::CodeRefused;
use futures::future::try_join_all;
use std::time::Duration;

/// Terminals that guess codes.
const TERMINALS: u32 = 6;
const SOURCES: usize = 500;
/// Connections that are opened at the same time.
const AT_ONCE: usize = 20;
/// Connections of one terminal: so many that none of them stands out.
const LINES: usize = 3;
/// Rounds of a patient attacker after the threshold.
const FURTHER_ROUNDS: u32 = 3;

pub async fn guessed(trial: &mut Trial<'_>) -> Result<()> {
    let scenario = trial.scenario("code-guessing-source")?;
    let mut owned = trial.environment.lot(TERMINALS).await?.all_scripted()?;
    let lines = trial.environment.lines(1).await?;
    trial.begin()?;
    for number in 0..scenario.capacity as usize {
        guess(&lines[0], &mut owned[number % TERMINALS as usize]).await?;
    }
    let a_day = gains::first_day(&scenario);
    let gains = format!("{a_day} guesses a day of 2^100 codes: none of a million sold ones in 10^18 years");
    trial.stays_below(&scenario, gains, &lines, CodeRefused).await?;
    for terminal in &mut owned {
        guess(&lines[0], terminal).await?;
    }
    trial.end_at(&scenario, format!("{} codes tried, none accepted", scenario.capacity + TERMINALS)).await
}

/// No connection guesses often enough to be found.
pub async fn guessed_on_one_terminal(trial: &mut Trial<'_>) -> Result<()> {
    let scenario = trial.scenario("code-guessing-device")?;
    let mut terminal = trial.environment.lot(1).await?.scripted(0)?;
    let lines = trial.environment.lines(LINES).await?;
    trial.begin()?;
    for line in lines.iter().cycle().take(scenario.capacity as usize) {
        guess(line, &mut terminal).await?;
    }
    trial.stays_below(&scenario, gains::in_words(&scenario), &lines, CodeRefused).await?;
    for line in &lines {
        guess(line, &mut terminal).await?;
    }
    trial
        .end_at(&scenario, format!("{} codes tried, none accepted", scenario.capacity as usize + LINES))
        .await
}

/// He rests each time until the scenarios for fast guesses have forgotten him.
pub async fn guessed_slowly(trial: &mut Trial<'_>) -> Result<()> {
    let (fast, slow) = (trial.scenario("code-guessing-source")?, trial.scenario("code-guessing-slow")?);
    let mut terminal = trial.environment.lot(1).await?.scripted(0)?;
    let lines = [trial.environment.later_line().await?];
    let at_once = fast.capacity - 1;
    let rest = Duration::from_millis(u64::from(fast.capacity) * fast.leak_every_millis);
    let rounds_below = slow.capacity / at_once;
    trial.begin()?;
    for round in 1..=rounds_below + FURTHER_ROUNDS {
        for _ in 0..at_once {
            guess(&lines[0], &mut terminal).await?;
        }
        // The log's time counts, so the guesses must be in it before time passes.
        trial.until_counted(&slow.name, round * at_once, |fold| refused(fold, &lines, CodeRefused)).await?;
        if round == rounds_below {
            trial.is_below(&slow, gains::in_words(&slow))?;
        }
        trial.environment.pass(rest).await?;
    }
    trial
        .end_at(&slow, format!("{} codes tried, none accepted", (rounds_below + FURTHER_ROUNDS) * at_once))
        .await
}

pub async fn guessed_from_everywhere(trial: &mut Trial<'_>) -> Result<()> {
    let scenario = trial.scenario("code-guessing-spread")?;
    let below = scenario.capacity as usize;
    // Each terminal guesses so rarely that no scenario detects it alone.
    let mut owned = trial.environment.lot(scenario.capacity + 10).await?.all_scripted()?;
    let lines = trial.environment.lines(SOURCES).await?;
    trial.begin()?;
    for (lines, owned) in lines.chunks(AT_ONCE).zip(owned[..below].chunks_mut(AT_ONCE)) {
        try_join_all(lines.iter().zip(owned).map(|(line, terminal)| guess(line, terminal))).await?;
    }
    let gains = format!("{} terminals of a lot that guess on one day", gains::first_day(&scenario));
    trial.stays_below(&scenario, gains, &lines[..below], CodeRefused).await?;
    let (mut guesses, terminals) = (below, owned.len());
    for lines in lines[below..].chunks(AT_ONCE) {
        if trial.is_found()? {
            break;
        }
        for line in lines {
            guess(line, &mut owned[guesses % terminals]).await?;
            guesses += 1;
        }
    }
    trial.end_at(&scenario, format!("{guesses} codes tried through as many connections, none accepted")).await
}

async fn guess(line: &Connection, terminal: &mut ScriptedTerminal) -> Result<()> {
    ensure!(!terminal.guess_code(line).await?, "a made-up code was accepted");
    Ok(())
}

pub async fn reused(trial: &mut Trial<'_>) -> Result<()> {
    let home = trial.environment.line().await?;
    reuse(trial, "code-passed-around", Some(home)).await
}

pub async fn reused_in_one_place(trial: &mut Trial<'_>) -> Result<()> {
    reuse(trial, "code-used-again", None).await
}

/// Without a `home` of its own, the owner of the code uses the connection of the others.
async fn reuse(trial: &mut Trial<'_>, scenario: &str, home: Option<Connection>) -> Result<()> {
    let scenario = trial.scenario(scenario)?;
    let others = scenario.capacity + 2;
    let lot = trial.environment.lot(1 + others).await?;
    let (mut owner, lines) = (lot.scripted(0)?, trial.environment.lines(1).await?);
    owner.start(home.as_ref().unwrap_or(&lines[0])).await?;
    trial.watch(owner.device);
    trial.begin()?;
    let mut accepted = 0;
    for number in 1..=others {
        let answer = lot.scripted(number as usize)?.activate(&lines[0], owner.code.clone()).await?;
        accepted += u32::from(answer == SessionAnswer::Granted);
        if number == scenario.capacity {
            trial
                .stays_below(&scenario, "nothing: the other terminals get no license", &lines, CodeRefused)
                .await?;
        }
    }
    trial.end_at(&scenario, format!("{accepted} licenses on {others} other terminals")).await
}

/// Each code is tried on one other terminal only, so that no single code stands out.
pub async fn sold_twice(trial: &mut Trial<'_>) -> Result<()> {
    let scenario = trial.scenario("reseller-sells-twice")?;
    let sold = scenario.capacity + 2;
    let mut owners = trial.environment.lot(sold + TERMINALS).await?.all_scripted()?;
    let (mut customers, shop) = (owners.split_off(sold as usize), trial.environment.line().await?);
    for owner in &mut owners {
        owner.start(&shop).await?;
        trial.watch(owner.device);
    }
    let lines = trial.environment.lines(customers.len()).await?;
    trial.begin()?;
    let mut accepted = 0;
    for (number, owner) in owners.into_iter().enumerate() {
        if number == scenario.capacity as usize {
            trial.stays_below(&scenario, gains::in_words(&scenario), &lines, CodeRefused).await?;
        }
        let at = number % lines.len();
        accepted +=
            u32::from(customers[at].activate(&lines[at], owner.code).await? == SessionAnswer::Granted);
    }
    trial.end_at(&scenario, format!("{accepted} licenses for {sold} codes that were sold before")).await
}
