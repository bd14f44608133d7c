//! Attacks with copied terminals that run on other machines.

use super::{boot_twice, network};
use crate::redteam::gains;
use crate::redteam::trial::Trial;
use anyhow::Result;
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::shared::OperationKind;
use ops_demo::attacker::{Connection, ScriptedTerminal};
use protocol::envelope::SuiteSet;
use std::time::Duration;

/// Longer than the time that a terminal has for a challenge.
const ANSWERS_WITHIN: Duration = Duration::from_mins(20);
/// How long the terminals are in use at home before their copies start.
const LIVED_FOR: Duration = Duration::from_hours(192);
/// After this many heartbeats, a terminal is certain to have received its challenge.
const BEATS_UNTIL_TOLD: u32 = 3;

/// A terminal, and a copy from before its last boot.
struct Pair {
    first: ScriptedTerminal,
    copy: ScriptedTerminal,
    at_home: Connection,
}

/// Creates the terminals and their copies. Each home has its own network, numbered from `homes`.
async fn pairs(trial: &mut Trial<'_>, homes: u8) -> Result<Vec<Pair>> {
    let mut pairs = Vec::new();
    for (mut first, home) in used_lot(trial).await?.into_iter().zip(homes..) {
        let at_home = trial.environment.line_at_gate(&first, network(home)).await?;
        let copy = boot_twice(&mut first, &at_home).await?;
        pairs.push(Pair { first, copy, at_home });
    }
    Ok(pairs)
}

/// The terminals whose identities the attacker uses.
async fn used_lot(trial: &mut Trial<'_>) -> Result<Vec<ScriptedTerminal>> {
    let size = trial.size();
    let terminals = trial.environment.lot(size).await?.all_scripted()?;
    terminals.iter().for_each(|terminal| trial.uses(terminal.device));
    Ok(terminals)
}

/// Connects a simulated terminal from the address of the machine that simulates it.
async fn line_of(trial: &Trial<'_>, terminal: &ScriptedTerminal, machine: u8) -> Result<Connection> {
    trial.environment.line_from_elsewhere(terminal, network(machine)).await
}

/// The originals are off, so only the address shows that these are copies.
pub async fn one_address(trial: &mut Trial<'_>) -> Result<()> {
    let rule = trial.rule("simulator-forks")?;
    let below = rule.capacity as usize;
    let mut pairs = pairs(trial, 30).await?;
    trial.begin()?;
    for (number, Pair { copy, .. }) in pairs.iter_mut().enumerate() {
        if number == below {
            let gains = format!("{below} simulated terminals behind one address, each suspect for a day");
            trial.is_below(&rule, gains)?;
        }
        let line = line_of(trial, copy, 60).await?;
        copy.resume(&line).await?;
        copy.beat(&line).await?;
    }
    trial.end_at(&rule, "use of the licenses, on machines that were never provisioned").await
}

/// A few copies are enough, if their originals were in use elsewhere for a week.
pub async fn old_copies(trial: &mut Trial<'_>) -> Result<()> {
    play_old_copies(trial, "simulator-old-copies", (99, 0)).await
}

pub async fn among_others(trial: &mut Trial<'_>) -> Result<()> {
    play_old_copies(trial, "simulator-among-others", (98, 61)).await
}

/// The machine shares the address `network` with `neighbors` legitimate terminals.
async fn play_old_copies(trial: &mut Trial<'_>, rule: &str, (network, neighbors): (u8, u32)) -> Result<()> {
    let rule = trial.rule(rule)?;
    let (town, machine) = (trial.environment.later_line().await?, trial.environment.later_line().await?);
    let mut copies = Vec::new();
    for (mut first, home) in used_lot(trial).await?.into_iter().zip(100..) {
        trial.environment.connects_from(first.device, home).await?;
        copies.push(boot_twice(&mut first, &town).await?);
    }
    trial.environment.be_down(LIVED_FOR).await?;
    if neighbors > 0 {
        for mut neighbor in trial.environment.lot(neighbors).await?.all_scripted()? {
            trial.environment.connects_from(neighbor.device, network).await?;
            neighbor.start(&town).await?;
            trial.watch(neighbor.device);
        }
    }
    trial.begin()?;
    for (number, copy) in copies.iter_mut().enumerate() {
        trial.check_at_threshold(&rule, number)?;
        trial.environment.connects_from(copy.device, network).await?;
        copy.resume(&machine).await?;
        copy.beat(&machine).await?;
    }
    trial.end_at(&rule, "use of the licenses, on machines that were never provisioned").await
}

/// The cluster does not learn the address of a connection that uses a shop's password.
pub async fn one_source(trial: &mut Trial<'_>) -> Result<()> {
    let rule = trial.rule("simulator-source")?;
    let (town, line) = (trial.environment.line().await?, trial.environment.line().await?);
    let mut copies = Vec::new();
    for mut first in used_lot(trial).await? {
        copies.push(boot_twice(&mut first, &town).await?);
    }
    trial.begin()?;
    for (number, copy) in copies.iter_mut().enumerate() {
        trial.check_at_threshold(&rule, number)?;
        copy.resume(&line).await?;
        copy.beat(&line).await?;
    }
    trial.end_at(&rule, "use of the licenses, on machines that were never provisioned").await
}

/// The records are genuine and their codes are paid for. Only the components that are allowed to differ are different.
pub async fn other_hardware(trial: &mut Trial<'_>) -> Result<()> {
    let (new, any) = (trial.rule("simulator-new-boards")?, trial.rule("simulator-hardware")?);
    let terminals = used_lot(trial).await?;
    trial.begin()?;
    for (number, mut terminal) in terminals.into_iter().enumerate() {
        trial.check_at_threshold(&new, number)?;
        trial.check_at_threshold(&any, number)?;
        terminal.exchange_part();
        let line = line_of(trial, &terminal, 61).await?;
        terminal.redeem(&line).await?;
    }
    trial
        .end_at(&new, "the licenses that their codes paid for, on machines that were never provisioned")
        .await
}

/// Each copy is detected individually, because its original is also online. Their shared address links them.
pub async fn beside_originals(trial: &mut Trial<'_>) -> Result<()> {
    let rule = trial.rule("simulator-clones")?;
    let mut pairs = pairs(trial, 40).await?;
    trial.begin()?;
    for (number, Pair { first, copy, at_home }) in pairs.iter_mut().enumerate() {
        trial.check_at_threshold(&rule, number)?;
        let line = line_of(trial, copy, 62).await?;
        copy.resume(&line).await?;
        copy.beat(&line).await?;
        // With its second heartbeat, the original shows that it is still active after the copy's session began.
        first.beat(at_home).await?;
        first.beat(at_home).await?;
    }
    trial.end_at(&rule, "use of the licenses, until each clone is restricted").await
}

/// Each copy has its own address, and the originals stay in use. Each pair is flagged as a clone, and together they
/// implicate their lot.
pub async fn spread(trial: &mut Trial<'_>) -> Result<()> {
    let rule = trial.rule("lot-leaks")?;
    let below = rule.capacity as usize;
    let mut pairs = pairs(trial, 30).await?;
    trial.begin()?;
    for (number, Pair { first, copy, at_home }) in pairs.iter_mut().enumerate() {
        if number == below {
            let gains = format!("{below} clones of one lot: each is detected individually");
            trial.is_below(&rule, gains)?;
        }
        let line = trial.environment.line_at_gate(copy, network(70 + u8::try_from(number)?)).await?;
        copy.resume(&line).await?;
        copy.beat(&line).await?;
        first.beat(at_home).await?;
        first.resume(at_home).await?;
        first.beat(at_home).await?;
        copy.beat(&line).await?;
    }
    trial.end_at(&rule, "use of the licenses, until each clone is restricted").await
}

/// An operator challenges all of them. They receive the challenge but cannot answer it.
pub async fn without_proof(trial: &mut Trial<'_>) -> Result<()> {
    let rule = trial.rule("simulator-unproven")?;
    let (mut simulated, line) = (used_lot(trial).await?, trial.environment.later_line().await?);
    for terminal in &mut simulated {
        terminal.offered = SuiteSet::ALL.with_abilities(ANSWERS_CHALLENGES);
        trial.environment.connects_from(terminal.device, 63).await?;
        terminal.start(&line).await?;
    }
    trial.begin()?;
    let (few, others) = simulated.split_at_mut(trial.split(&rule).0 as usize);
    fail_challenges(trial, few, &line).await?;
    trial.is_below(&rule, gains::in_words(&rule))?;
    fail_challenges(trial, others, &line).await?;
    trial.end_at(&rule, "use of the licenses, on terminals that are marked as suspect").await
}

async fn fail_challenges(
    trial: &Trial<'_>,
    terminals: &mut [ScriptedTerminal],
    line: &Connection,
) -> Result<()> {
    for terminal in terminals {
        trial.environment.order(OperationKind::Challenge, terminal.device).await?;
        for _ in 0..BEATS_UNTIL_TOLD {
            terminal.beat(line).await?;
        }
    }
    trial.environment.pass(ANSWERS_WITHIN).await
}
