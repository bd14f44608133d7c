//! Attacks that guess or reuse activation codes.

use crate::redteam::gains;
use crate::redteam::trial::{Trial, refused};
use anyhow::{Result, ensure};
use events::vocabulary::rejection::RejectionReason::CodeRefused;
use futures::future::try_join_all;
use ops_demo::attacker::{Connection, ScriptedTerminal, SessionAnswer};
use std::time::Duration;

/// Terminals that guess codes.
const TERMINALS: u32 = 6;
/// Connections that are opened at the same time.
const AT_ONCE: usize = 20;
/// Connections per terminal: enough that no single one stands out.
const LINES: usize = 3;
/// Terminals that guess through 500 connections.
const SPREAD_OVER: u32 = 50;
/// The number of guesses per round in the slow attack.
const GUESSES_OF_A_ROUND: u32 = 10;
const PAUSE: Duration = Duration::from_mins(4);

pub async fn guessed(trial: &mut Trial<'_>) -> Result<()> {
    let rule = trial.rule("code-guessing-source")?;
    let mut owned = trial.environment.lot(TERMINALS).await?.all_scripted()?;
    let lines = trial.environment.lines(1).await?;
    trial.begin()?;
    let (below, size) = (trial.split(&rule).0, trial.size());
    for number in 0..below {
        guess(&lines[0], &mut owned[(number % TERMINALS) as usize]).await?;
    }
    let a_day = gains::first_day(&rule);
    let gains = format!(
        "{a_day} guesses a day among 2^100 codes: finding one of a million sold codes takes over 10^18 years"
    );
    trial.stays_below(&rule, gains, &lines, CodeRefused).await?;
    for number in below..size {
        guess(&lines[0], &mut owned[(number % TERMINALS) as usize]).await?;
    }
    trial.end_at(&rule, format!("{size} codes tried, none accepted")).await
}

/// No single connection guesses often enough to be detected.
pub async fn guessed_on_one_terminal(trial: &mut Trial<'_>) -> Result<()> {
    let rule = trial.rule("code-guessing-device")?;
    let mut terminal = trial.environment.lot(1).await?.scripted(0)?;
    let lines = trial.environment.lines(LINES).await?;
    trial.begin()?;
    let (below, rest) = trial.split(&rule);
    for line in lines.iter().cycle().take(below as usize) {
        guess(line, &mut terminal).await?;
    }
    trial.stays_below(&rule, gains::in_words(&rule), &lines, CodeRefused).await?;
    for line in lines.iter().cycle().take(rest as usize) {
        guess(line, &mut terminal).await?;
    }
    trial.end_at(&rule, format!("{} codes tried, none accepted", below + rest)).await
}

/// The attacker pauses after each round, until the counters of the rules for fast guessing have drained.
pub async fn guessed_slowly(trial: &mut Trial<'_>) -> Result<()> {
    let (slow, patient) = (trial.rule("code-guessing-slow")?, trial.rule("code-guessing-patient")?);
    let mut terminal = trial.environment.lot(1).await?.scripted(0)?;
    let lines = [trial.environment.later_line().await?];
    trial.uses(terminal.device);
    trial.begin()?;
    let mut guesses = 0;
    while guesses < trial.size() && !trial.is_found_by(&patient)? {
        for _ in 0..GUESSES_OF_A_ROUND {
            guess(&lines[0], &mut terminal).await?;
        }
        guesses += GUESSES_OF_A_ROUND;
        // Rules use log time, so the guesses must be logged before the clock advances.
        trial.until_counted(&slow.name, guesses, |fold| refused(fold, &lines, CodeRefused)).await?;
        for rule in [&slow, &patient] {
            if guesses / GUESSES_OF_A_ROUND == rule.capacity / GUESSES_OF_A_ROUND {
                trial.is_below(rule, gains::in_words(rule))?;
            }
        }
        trial.environment.pass(PAUSE).await?;
    }
    trial.end_at(&patient, format!("{guesses} codes tried, none accepted")).await
}

pub async fn guessed_from_everywhere(trial: &mut Trial<'_>) -> Result<()> {
    let rule = trial.rule("code-guessing-spread")?;
    let below = rule.capacity.min(SPREAD_OVER) as usize;
    // Each terminal guesses so rarely that no rule detects it alone.
    let mut owned = trial.environment.lot(SPREAD_OVER).await?.all_scripted()?;
    let sources = trial.size() as usize;
    let lines = trial.environment.lines(sources).await?;
    trial.begin()?;
    for (lines, owned) in lines.chunks(AT_ONCE).zip(owned[..below].chunks_mut(AT_ONCE)) {
        try_join_all(lines.iter().zip(owned).map(|(line, terminal)| guess(line, terminal))).await?;
    }
    let gains = format!("{} terminals of one lot can guess codes in one day", gains::first_day(&rule));
    trial.stays_below(&rule, gains, &lines[..below], CodeRefused).await?;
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
    trial.end_at(&rule, format!("{guesses} codes tried through as many connections, none accepted")).await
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

/// If `home` is `None`, the code's owner shares the attackers' connection.
async fn reuse(trial: &mut Trial<'_>, rule: &str, home: Option<Connection>) -> Result<()> {
    let rule = trial.rule(rule)?;
    let others = trial.size();
    let lot = trial.environment.lot(1 + others).await?;
    let (mut owner, lines) = (lot.scripted(0)?, trial.environment.lines(1).await?);
    owner.start(home.as_ref().unwrap_or(&lines[0])).await?;
    trial.watch(owner.device);
    trial.begin()?;
    let mut accepted = 0;
    for number in 1..=others {
        let mut other = lot.scripted(number as usize)?;
        trial.uses(other.device);
        let answer = other.activate(&lines[0], owner.code.clone()).await?;
        accepted += u32::from(answer == SessionAnswer::Granted);
        if number == rule.capacity {
            trial
                .stays_below(&rule, "nothing: the other terminals get no license", &lines, CodeRefused)
                .await?;
        }
    }
    trial.end_at(&rule, format!("{accepted} licenses on {others} other terminals")).await
}

/// Each code is tried on one other terminal only, so that no single code stands out.
pub async fn sold_twice(trial: &mut Trial<'_>) -> Result<()> {
    let rule = trial.rule("reseller-sells-twice")?;
    let sold = trial.size();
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
        if number == rule.capacity as usize {
            trial.stays_below(&rule, gains::in_words(&rule), &lines, CodeRefused).await?;
        }
        let at = number % lines.len();
        trial.uses(customers[at].device);
        accepted +=
            u32::from(customers[at].activate(&lines[at], owner.code).await? == SessionAnswer::Granted);
    }
    trial.end_at(&rule, format!("{accepted} licenses for {sold} codes that were already sold")).await
}
