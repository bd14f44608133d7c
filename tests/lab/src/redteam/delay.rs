//! Measures the reaction latency for clones: the time from the commit of the flag to a verdict that carries the
//! challenge. Terminals are cloned one at a time, and each clone sends heartbeats continuously, so that the heartbeat
//! interval does not affect the result.

use super::attacks::boot_twice;
use super::environment::{Environment, Lot};
use super::{ClusterPlan, start};
use anyhow::{Context as _, Result, bail, ensure};
use events::ids::DeviceId;
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::shared::FlagKind;
use nodes::shared_projector::EntryEffect;
use ops_demo::attacker::{Connection, ScriptedTerminal, SessionAnswer};
use ops_present::output::Table;
use projector::view::FlagSubject;
use projector::{Effect, Notice};
use protocol::envelope::{SuiteSet, VerdictBody};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::mpsc;

/// The p99 latency target.
const GOAL_MS: f64 = 50.0;
/// How long to wait for the challenge.
const ORDERED_WITHIN: Duration = Duration::from_secs(10);

/// The delays of all copies.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct DelayReport {
    pub copies: usize,
    /// From the commit of the flag to a verdict that carries the challenge.
    pub from_commit: Delays,
    /// From sending the message that proved the clone to the same verdict.
    pub from_message: Delays,
    /// The target for the p99 of `from_commit`.
    pub goal_ms: f64,
    pub met: bool,
}

/// In milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Delays {
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub most_ms: f64,
}

/// Copies `copies` terminals, one after the other.
pub async fn measure(copies: u32, plan: &ClusterPlan, say: &dyn Fn(&str)) -> Result<DelayReport> {
    let (mut environment, _folder) = start(plan, say).await?;
    say(&format!("provisioning {copies} terminals"));
    let lot = environment.lot(copies).await?;
    let (at_home, elsewhere) = (environment.line().await?, environment.line().await?);
    let mut findings = Findings::watch(&environment);
    let (mut from_commit, mut from_message) = (Vec::new(), Vec::new());
    for number in 0..copies as usize {
        if number.is_multiple_of(50) {
            say(&format!("copy {} of {copies}", number + 1));
        }
        let (sent, ordered, device) = copy_one(&lot, number, &at_home, &elsewhere).await?;
        from_commit.push(ordered.saturating_duration_since(findings.committed(device).await?));
        from_message.push(ordered.saturating_duration_since(sent));
    }
    environment.stop().await?;
    DelayReport::of(from_commit, from_message).context("no terminal was copied")
}

/// Returns the times at which the message proving the clone was sent, and at which a verdict challenged the clone.
async fn copy_one(
    lot: &Lot,
    number: usize,
    at_home: &Connection,
    elsewhere: &Connection,
) -> Result<(Instant, Instant, DeviceId)> {
    let begun = Instant::now();
    let mut first = lot.scripted(number)?;
    first.offered = SuiteSet::ALL.with_abilities(ANSWERS_CHALLENGES);
    let mut copy = boot_twice(&mut first, at_home).await?;
    // A slightly lagging node issues a ticket from before the terminal's last boot, which is then refused.
    while copy.resume(elsewhere).await? != SessionAnswer::Granted {
        ensure!(begun.elapsed() < ORDERED_WITHIN, "the copy of {} was not granted a session", copy.device);
    }
    copy.beat(elsewhere).await?;
    // This verdict carries a log index later than the clone's entry. The terminal's next heartbeat proves that it saw
    // that index.
    first.beat(at_home).await?;
    let sent = Instant::now();
    first.beat(at_home).await?;
    let ordered = asked(&mut copy, elsewhere).await?;
    Ok((sent, ordered, first.device))
}

/// Returns the arrival time of the first verdict that carries a challenge.
async fn asked(copy: &mut ScriptedTerminal, line: &Connection) -> Result<Instant> {
    let deadline = Instant::now() + ORDERED_WITHIN;
    let asks = |verdict: &VerdictBody| !verdict.asks.is_empty();
    while Instant::now() < deadline {
        if copy.beat(line).await?.as_ref().is_some_and(asks) {
            return Ok(Instant::now());
        }
    }
    bail!("no command was issued for {} within {ORDERED_WITHIN:?}", copy.device)
}

/// Records when the first node applied each flag.
struct Findings {
    found: mpsc::UnboundedReceiver<(DeviceId, Instant)>,
    known: BTreeMap<DeviceId, Instant>,
}

impl Findings {
    fn watch(environment: &Environment) -> Self {
        let (tell, found) = mpsc::unbounded_channel();
        for node in &environment.local.in_process {
            tokio::spawn(watch(node.core().projector().effects(), tell.clone()));
        }
        Findings { found, known: BTreeMap::new() }
    }

    async fn committed(&mut self, device: DeviceId) -> Result<Instant> {
        loop {
            while let Ok((device, at)) = self.found.try_recv() {
                self.note(device, at);
            }
            if let Some(at) = self.known.get(&device) {
                return Ok(*at);
            }
            let next = tokio::time::timeout(ORDERED_WITHIN, self.found.recv()).await;
            let (device, at) = next.ok().flatten().context("a copy got a reply but was not detected")?;
            self.note(device, at);
        }
    }

    fn note(&mut self, device: DeviceId, at: Instant) {
        let known = self.known.entry(device).or_insert(at);
        *known = at.min(*known);
    }
}

async fn watch(mut effects: Receiver<EntryEffect>, tell: mpsc::UnboundedSender<(DeviceId, Instant)>) {
    loop {
        match effects.recv().await {
            Ok(EntryEffect { effect: Effect::Notice(Notice::FlagRaised(flag)), .. }) => {
                if let (FlagKind::Clone, FlagSubject::Device(device)) = (flag.kind, &flag.subject)
                    && tell.send((*device, Instant::now())).is_err()
                {
                    return;
                }
            }
            Ok(_) | Err(RecvError::Lagged(_)) => {}
            Err(RecvError::Closed) => return,
        }
    }
}

impl DelayReport {
    fn of(from_commit: Vec<Duration>, from_message: Vec<Duration>) -> Option<Self> {
        let copies = from_commit.len();
        let (from_commit, from_message) = (Delays::of(from_commit)?, Delays::of(from_message)?);
        let met = from_commit.p99_ms <= GOAL_MS;
        Some(DelayReport { copies, from_commit, from_message, goal_ms: GOAL_MS, met })
    }
}

impl Delays {
    /// Computes nearest-rank percentiles. Returns `None` if there are no samples.
    fn of(mut all: Vec<Duration>) -> Option<Self> {
        all.sort_unstable();
        let at = |permille: usize| all.get((all.len() * permille).div_ceil(1_000).saturating_sub(1));
        let millis = |delay: &Duration| (delay.as_secs_f64() * 10_000.0).round() / 10.0;
        Some(Delays { p50_ms: millis(at(500)?), p99_ms: millis(at(990)?), most_ms: millis(all.last()?) })
    }
}

impl fmt::Display for DelayReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut table =
            Table::with_head(&["time until a verdict contains the challenge", "p50 ms", "p99 ms", "max ms"]);
        let rows = [
            ("from the commit of the flag", self.from_commit),
            ("from the message that proved the clone", self.from_message),
        ];
        for (what, Delays { p50_ms, p99_ms, most_ms }) in rows {
            table.row([what.to_owned(), p50_ms.to_string(), p99_ms.to_string(), most_ms.to_string()]);
        }
        let met = if self.met { "met" } else { "NOT met" };
        write!(
            f,
            "{table}{} copies; the goal of {} ms at p99 from the commit is {met}",
            self.copies, self.goal_ms
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn percentiles_are_values_that_were_measured() {
        let millis = |all: std::ops::RangeInclusive<u64>| all.rev().map(Duration::from_millis).collect();
        let expected = Delays { p50_ms: 100.0, p99_ms: 198.0, most_ms: 200.0 };
        assert_eq!(Delays::of(millis(1..=200)), Some(expected));
        assert_eq!(Delays::of(millis(7..=7)), Some(Delays { p50_ms: 7.0, p99_ms: 7.0, most_ms: 7.0 }));
        assert_eq!(Delays::of(Vec::new()), None);
    }

    #[test]
    fn the_latency_goal_is_measured_from_the_commit() {
        let delays = |millis| vec![Duration::from_millis(millis)];
        assert!(DelayReport::of(delays(50), delays(90)).unwrap().met);
        assert!(!DelayReport::of(delays(51), delays(90)).unwrap().met);
    }
}
