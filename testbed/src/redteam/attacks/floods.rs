//! Attacks with more messages than allowed.

use crate::dev::attack::{Answered, HeldTerminal, Line};
use crate::redteam::course::{Course, refused};
use crate::redteam::gains;
use crate::redteam::ground::Lot;
use anyhow::{Context as _, Result, ensure};
use events::vocabulary::rejection::RejectionReason;
use nodes::bus::subject::UpKind;

/// Terminals behind one connection.
const MANY: u32 = 50;

pub async fn from_one(course: &mut Course<'_>) -> Result<()> {
    let scenario = course.scenario("flood-device")?;
    let lot = course.ground.lot(1).await?;
    let line = course.ground.line().await?;
    let mut terminal = activated(course, &lot, 0, &line).await?;
    let source = line.source()?;
    course.begin()?;
    shout(&line, &mut terminal, scenario.capacity).await?;
    let said = u64::from(scenario.capacity);
    let gains =
        format!("{} messages, of which the log has only as many as any terminal may send", scenario.capacity);
    course
        .stays_below(&scenario.name, gains, said, |fold| {
            refused(fold, &source, RejectionReason::RateExceeded)
        })
        .await?;
    shout(&line, &mut terminal, scenario.capacity).await?;
    course.wait_for_scenario(&scenario).await?;
    course.gains("nothing: excess messages are refused before they reach the log");
    Ok(())
}

/// Each terminal stays below the threshold for a single one.
pub async fn from_many(course: &mut Course<'_>) -> Result<()> {
    let (one, all) = (course.scenario("flood-device")?, course.scenario("flood-source")?);
    let lot = course.ground.lot(MANY).await?;
    let line = course.ground.line().await?;
    let mut terminals = Vec::new();
    for number in 0..MANY as usize {
        terminals.push(activated(course, &lot, number, &line).await?);
    }
    let source = line.source()?;
    course.begin()?;
    let (mut below, mut said) = (false, 0);
    for terminal in &mut terminals {
        if !below && said + one.capacity > all.capacity {
            below = true;
            course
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
    course.wait_for_scenario(&all).await?;
    course.gains("nothing: the honest terminals are answered meanwhile");
    Ok(())
}

/// It has no key, and names an honest terminal.
pub async fn garbage(course: &mut Course<'_>) -> Result<()> {
    let scenario = course.scenario("flood-garbage")?;
    let victim = course.ground.town.first().context("there is no honest terminal")?.device.to_string();
    let line = course.ground.line().await?;
    let source = line.source()?;
    course.begin()?;
    let babble = async |times: u32| {
        for number in 0..times {
            line.say(&victim, UpKind::Heartbeat, number.to_le_bytes().to_vec()).await?;
        }
        line.flush().await
    };
    babble(scenario.capacity).await?;
    course
        .stays_below(&scenario.name, gains::in_words(&scenario), scenario.capacity.into(), |fold| {
            refused(fold, &source, RejectionReason::Malformed)
        })
        .await?;
    babble(scenario.capacity).await?;
    course.wait_for_scenario(&scenario).await?;
    course.gains("nothing: such bytes are refused unread");
    Ok(())
}

async fn activated(course: &Course<'_>, lot: &Lot, number: usize, line: &Line) -> Result<HeldTerminal> {
    let (mut terminal, code) = lot.held(number)?;
    let answered = terminal.activate(line, &course.ground.local.public, Some(code)).await?;
    ensure!(answered == Answered::Granted, "a sold code was not accepted: {answered:?}");
    terminal.beat(line).await?;
    Ok(terminal)
}

async fn shout(line: &Line, terminal: &mut HeldTerminal, times: u32) -> Result<()> {
    let name = terminal.device.to_string();
    for _ in 0..times {
        line.say(&name, UpKind::Heartbeat, terminal.next_beat()?).await?;
    }
    line.flush().await
}
