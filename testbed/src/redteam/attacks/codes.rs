//! Activation codes: guessed, and used twice.

use crate::attacker::{Connection, ScriptedTerminal, SessionAnswer};
use crate::redteam::gains;
use crate::redteam::trial::{Trial, refused};
use anyhow::{Result, ensure};
use events::keyring::ClusterPublic;
use events::license::ActivationCode;
use events::vocabulary::rejection::RejectionReason;
use futures::future::try_join_all;
use nodes::entropy::{EntropyRng, OsEntropy};
use projector::Projector;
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
    let lot = trial.environment.lot(TERMINALS).await?;
    let scenario = trial.scenario("code-guessing-source")?;
    let line = trial.environment.line().await?;
    let source = line.source()?;
    let cluster = trial.environment.local.public.clone();
    let mut owned = Vec::new();
    for number in 0..TERMINALS as usize {
        owned.push(lot.held(number)?.0);
    }
    trial.begin()?;
    for number in 0..scenario.capacity as usize {
        guess(&line, &cluster, &mut owned[number % TERMINALS as usize]).await?;
    }
    let counted = u64::from(scenario.capacity);
    let a_day = counted + 86_400_000 / scenario.leak_every_millis;
    let gains = format!("{a_day} guesses a day of 2^100 codes: none of a million sold ones in 10^18 years");
    trial
        .stays_below(&scenario.name, gains, counted, |fold| {
            refused(fold, &source, RejectionReason::CodeRefused)
        })
        .await?;
    for terminal in &mut owned {
        guess(&line, &cluster, terminal).await?;
    }
    trial.wait_for_scenario(&scenario).await?;
    trial.gains(format!("{} codes tried, none accepted", scenario.capacity + TERMINALS));
    Ok(())
}

/// No connection guesses often enough to be found.
pub async fn guessed_on_one_terminal(trial: &mut Trial<'_>) -> Result<()> {
    let lot = trial.environment.lot(1).await?;
    let scenario = trial.scenario("code-guessing-device")?;
    let cluster = trial.environment.local.public.clone();
    let mut terminal = lot.held(0)?.0;
    let mut lines = Vec::new();
    for _ in 0..LINES {
        lines.push(trial.environment.line().await?);
    }
    trial.begin()?;
    for number in 0..scenario.capacity as usize {
        guess(&lines[number % LINES], &cluster, &mut terminal).await?;
    }
    let counted = |fold: &Projector| refused_by_all(fold, &lines);
    trial.stays_below(&scenario.name, gains::in_words(&scenario), scenario.capacity.into(), counted).await?;
    for line in &lines {
        guess(line, &cluster, &mut terminal).await?;
    }
    trial.wait_for_scenario(&scenario).await?;
    trial.gains(format!("{} codes tried, none accepted", scenario.capacity as usize + LINES));
    Ok(())
}

/// He rests each time until the scenarios for fast guesses have forgotten him.
pub async fn guessed_slowly(trial: &mut Trial<'_>) -> Result<()> {
    let (fast, slow) = (trial.scenario("code-guessing-source")?, trial.scenario("code-guessing-slow")?);
    let lot = trial.environment.lot(1).await?;
    let line = trial.environment.later_line().await?;
    let source = line.source()?;
    let cluster = trial.environment.local.public.clone();
    let mut terminal = lot.held(0)?.0;
    let at_once = fast.capacity - 1;
    let rest = Duration::from_millis(u64::from(fast.capacity) * fast.leak_every_millis);
    let rounds_below = slow.capacity / at_once;
    let counted = |fold: &Projector| refused(fold, &source, RejectionReason::CodeRefused);
    trial.begin()?;
    for round in 1..=rounds_below + FURTHER_ROUNDS {
        for _ in 0..at_once {
            guess(&line, &cluster, &mut terminal).await?;
        }
        // The log's time counts, so the guesses must be in it before time passes.
        trial.until_counted(&slow.name, u64::from(round * at_once), counted).await?;
        if round == rounds_below {
            trial.is_below(&slow.name, gains::in_words(&slow))?;
        }
        trial.environment.pass(rest).await?;
    }
    trial.wait_for_scenario(&slow).await?;
    trial.gains(format!("{} codes tried, none accepted", (rounds_below + FURTHER_ROUNDS) * at_once));
    Ok(())
}

fn refused_by_all(fold: &Projector, lines: &[Connection]) -> u64 {
    let sources = lines.iter().filter_map(|line| line.source().ok());
    sources.map(|source| refused(fold, &source, RejectionReason::CodeRefused)).sum()
}

pub async fn guessed_from_everywhere(trial: &mut Trial<'_>) -> Result<()> {
    let scenario = trial.scenario("code-guessing-spread")?;
    let below = scenario.capacity as usize;
    // Each terminal guesses so rarely that no scenario detects it alone.
    let terminals = below + 10;
    let lot = trial.environment.lot(u32::try_from(terminals)?).await?;
    let cluster = trial.environment.local.public.clone();
    let mut owned = Vec::new();
    for number in 0..terminals {
        owned.push(lot.held(number)?.0);
    }
    let mut lines = Vec::new();
    for _ in 0..SOURCES {
        lines.push(trial.environment.line().await?);
    }
    trial.begin()?;
    let mut guesses = 0;
    for (lines, owned) in lines.chunks(AT_ONCE).zip(owned[..below].chunks_mut(AT_ONCE)) {
        guesses += owned.len();
        let each = lines.iter().zip(owned).map(|(line, terminal)| guess(line, &cluster, terminal));
        try_join_all(each).await?;
    }
    let a_day = below as u64 + 86_400_000 / scenario.leak_every_millis;
    trial
        .stays_below(
            &scenario.name,
            format!("{a_day} terminals of a lot that guess on one day"),
            below as u64,
            |fold| refused_by_all(fold, &lines[..below]),
        )
        .await?;
    let mut next = below;
    for lines in lines[below..].chunks(AT_ONCE) {
        if trial.is_found()? {
            break;
        }
        for line in lines {
            guess(line, &cluster, &mut owned[next % terminals]).await?;
            (next, guesses) = (next + 1, guesses + 1);
        }
    }
    trial.wait_for_scenario(&scenario).await?;
    trial.gains(format!("{guesses} codes tried through as many connections, none accepted"));
    Ok(())
}

async fn guess(line: &Connection, cluster: &ClusterPublic, terminal: &mut ScriptedTerminal) -> Result<()> {
    let code = ActivationCode::generate(&mut EntropyRng(&OsEntropy));
    let answered = terminal.activate(line, cluster, Some(code)).await?;
    ensure!(answered != SessionAnswer::Granted, "a made-up code was accepted");
    Ok(())
}

pub async fn reused(trial: &mut Trial<'_>) -> Result<()> {
    let scenario = trial.scenario("code-passed-around")?;
    let others = scenario.capacity + 2;
    let lot = trial.environment.lot(1 + others).await?;
    let line = trial.environment.line().await?;
    let cluster = trial.environment.local.public.clone();
    let (mut owner, code) = lot.held(0)?;
    ensure!(
        owner.activate(&line, &cluster, Some(code.clone())).await? == SessionAnswer::Granted,
        "a sold code"
    );
    owner.beat(&line).await?;
    trial.watch(owner.device);
    trial.begin()?;
    let (source, mut accepted) = (line.source()?, 0);
    for number in 1..=others {
        let (mut other, _own) = lot.held(number as usize)?;
        accepted +=
            u32::from(other.activate(&line, &cluster, Some(code.clone())).await? == SessionAnswer::Granted);
        if number == scenario.capacity {
            let counted = u64::from(number);
            trial
                .stays_below(&scenario.name, "nothing: the other terminal gets no license", counted, |fold| {
                    refused(fold, &source, RejectionReason::CodeRefused)
                })
                .await?;
        }
    }
    trial.wait_for_scenario(&scenario).await?;
    trial.gains(format!("{accepted} licenses on {others} other terminals"));
    Ok(())
}

/// Each code is tried on one other terminal only, so that no single code stands out.
pub async fn sold_twice(trial: &mut Trial<'_>) -> Result<()> {
    let scenario = trial.scenario("reseller-sells-twice")?;
    let sold = scenario.capacity + 2;
    let lot = trial.environment.lot(sold + TERMINALS).await?;
    let cluster = trial.environment.local.public.clone();
    let shop = trial.environment.line().await?;
    for number in 0..sold as usize {
        let (mut owner, code) = lot.held(number)?;
        ensure!(owner.activate(&shop, &cluster, Some(code)).await? == SessionAnswer::Granted, "a sold code");
        owner.beat(&shop).await?;
        trial.watch(owner.device);
    }
    let (mut customers, mut lines) = (Vec::new(), Vec::new());
    for number in sold..sold + TERMINALS {
        customers.push(lot.held(number as usize)?.0);
        lines.push(trial.environment.line().await?);
    }
    trial.begin()?;
    let (mut tried, mut accepted) = (0, 0);
    for number in 0..sold as usize {
        if number == scenario.capacity as usize {
            let counted = |fold: &Projector| refused_by_all(fold, &lines);
            trial.stays_below(&scenario.name, gains::in_words(&scenario), tried, counted).await?;
        }
        let (code, at) = (lot.held(number)?.1, number % TERMINALS as usize);
        let answered = customers[at].activate(&lines[at], &cluster, Some(code)).await?;
        accepted += u32::from(answered == SessionAnswer::Granted);
        tried += 1;
    }
    trial.wait_for_scenario(&scenario).await?;
    trial.gains(format!("{accepted} licenses for {tried} codes that were sold before"));
    Ok(())
}
