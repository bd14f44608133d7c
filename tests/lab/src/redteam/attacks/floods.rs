//! Attacks with more messages or connections than allowed.

use crate::redteam::gains;
use crate::redteam::trial::{Trial, refused};
use anyhow::{Context as _, Result};
use async_nats::Client;
use async_nats::connection::State;
use events::vocabulary::rejection::RejectionReason::{Malformed, RateExceeded};
use nodes::bus::subject::UpKind;
use ops_demo::attacker::{Connection, ScriptedTerminal};
use ops_demo::wait;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Terminals behind one connection.
const MANY: u32 = 50;
/// The connections that a device may keep at one address.
const CONNECTIONS_MAX: usize = 5;
const LEAKS_LOGGED_WITHIN: Duration = Duration::from_secs(7);

pub async fn from_one(trial: &mut Trial<'_>) -> Result<()> {
    let rule = trial.rule("flood-device")?;
    let mut terminal = trial.environment.lot(1).await?.scripted(0)?;
    let lines = trial.environment.lines(1).await?;
    terminal.start(&lines[0]).await?;
    trial.begin()?;
    let (below, rest) = trial.split(&rule);
    shout(&lines[0], &mut terminal, below).await?;
    let gains = format!("{below} messages, of which only those within the rate limit are logged");
    trial.stays_below(&rule, gains, &lines, RateExceeded).await?;
    shout(&lines[0], &mut terminal, rest).await?;
    trial.end_at(&rule, "nothing: excess messages are refused before they reach the log").await
}

/// Each terminal stays below the threshold for a single one.
pub async fn from_many(trial: &mut Trial<'_>) -> Result<()> {
    let (all, each) = (trial.rule("flood-source")?, trial.size() / MANY);
    let mut terminals = trial.environment.lot(MANY).await?.all_scripted()?;
    let lines = trial.environment.lines(1).await?;
    for terminal in &mut terminals {
        terminal.start(&lines[0]).await?;
    }
    trial.begin()?;
    for (number, terminal) in (0..).zip(&mut terminals) {
        if number == all.capacity / each {
            let sent = number * each;
            trial.until_counted(&all.name, sent, |fold| refused(fold, &lines, RateExceeded)).await?;
            trial.is_below(&all, format!("{sent} messages from many terminals, without being detected"))?;
        }
        shout(&lines[0], terminal, each).await?;
    }
    let was_refused = trial.environment.read(|fold| refused(fold, &lines, RateExceeded))? > 0;
    trial.set_refused(was_refused);
    trial.end_at(&all, "nothing: legitimate terminals are still served").await
}

/// The attacker has no key, and uses the ID of a legitimate terminal.
pub async fn garbage(trial: &mut Trial<'_>) -> Result<()> {
    let rule = trial.rule("flood-garbage")?;
    let victim = trial.environment.town.first().context("there is no legitimate terminal")?.device;
    let lines = trial.environment.lines(1).await?;
    trial.begin()?;
    let (below, rest) = trial.split(&rule);
    let garbage = |count: u32| (0..count).map(|number| number.to_le_bytes().to_vec());
    lines[0].send(victim, UpKind::Heartbeat, garbage(below)).await?;
    trial.stays_below(&rule, gains::in_words(&rule), &lines, Malformed).await?;
    lines[0].send(victim, UpKind::Heartbeat, garbage(rest)).await?;
    trial.end_at(&rule, "nothing: malformed messages are rejected without being processed").await
}

/// One terminal opens connections and abandons them.
pub async fn leak(trial: &mut Trial<'_>) -> Result<()> {
    let rule = trial.rule("connection-leak")?;
    let terminal = trial.environment.lot(1).await?.scripted(0)?;
    let url = trial.environment.local.nats.url();
    trial.begin()?;
    let (below, rest) = trial.split(&rule);
    let mut clients = Vec::new();
    leak_until_closed(&url, &terminal, below, &mut clients).await?;
    tokio::time::sleep(LEAKS_LOGGED_WITHIN).await;
    trial.is_below(&rule, gains::in_words(&rule))?;
    leak_until_closed(&url, &terminal, rest, &mut clients).await?;
    trial.set_refused(true);
    trial.end_at(&rule, "nothing: the nodes close all but a few connections").await
}

/// Opens `count` more connections, which never reconnect. Fails unless the nodes close the excess.
async fn leak_until_closed(
    url: &str,
    terminal: &ScriptedTerminal,
    count: u32,
    clients: &mut Vec<Client>,
) -> Result<()> {
    for _ in 0..count {
        let has_tried = AtomicBool::new(false);
        let delay = move |_| Duration::from_hours(has_tried.swap(true, Ordering::Relaxed).into());
        clients.push(terminal.login().options().reconnect_delay_callback(delay).connect(url).await?);
    }
    let open = || clients.iter().filter(|client| client.connection_state() == State::Connected).count();
    wait::until("the nodes close the leaked connections", Duration::from_mins(1), || {
        Ok(open() <= CONNECTIONS_MAX)
    })
    .await
}

async fn shout(line: &Connection, terminal: &mut ScriptedTerminal, times: u32) -> Result<()> {
    let heartbeats = (0..times).map(|_| terminal.next_beat()).collect::<Result<Vec<_>>>()?;
    line.send(terminal.device, UpKind::Heartbeat, heartbeats).await
}
