//! Runs one fault scenario. Terminals in every region send heartbeats during the fault. Afterward, each node's state
//! and log must contain every acknowledged heartbeat exactly once.

use super::faults::Pace;
use super::terminals::Terminals;
use super::world::{REGIONS, World};
use anyhow::{Result, ensure};
use ops_demo::cluster::tap::HeartbeatName;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// A verdict that a terminal verified.
#[derive(Clone, Copy, Debug)]
pub struct Verdict {
    pub name: HeartbeatName,
    pub at: Instant,
    /// The time since its heartbeat was first sent; none for an agent, which does not report it.
    pub after: Option<Duration>,
}

/// The results of the terminals of one kind in one region.
#[derive(Clone, Debug, Serialize)]
pub struct RegionFigures {
    /// The region, with the program's name for real agents.
    pub who: String,
    pub verdicts: usize,
    /// The time from sending a heartbeat to its verdict, in milliseconds.
    pub p50_ms: Option<u128>,
    pub p99_ms: Option<u128>,
    /// The longest time between two verdicts after the fault began.
    pub silent_ms: u128,
    /// The time from the end of the fault until each of them had a verdict again.
    pub all_back_ms: Option<u128>,
}

#[derive(Clone, Debug, Serialize)]
pub struct SceneReport {
    pub scene: &'static str,
    pub acknowledged: usize,
    /// Acknowledged heartbeats that are missing in a log.
    pub lost: usize,
    /// Heartbeats that a log counted as new more than once.
    pub twice: usize,
    pub digests_equal: bool,
    pub regions: Vec<RegionFigures>,
}

impl SceneReport {
    #[must_use]
    pub fn passed(&self) -> bool {
        self.lost == 0 && self.twice == 0 && self.digests_equal && self.acknowledged > 0
    }
}

/// The time of the fault.
pub struct Fault {
    pub began: Instant,
    pub ended: Instant,
}

/// Runs one scene around this fault.
pub fn play(
    world: &mut World,
    scene: &'static str,
    pace: Pace,
    fault: impl FnOnce(&mut World, Pace) -> Result<Fault>,
) -> Result<SceneReport> {
    let Pace { each, before, after, .. } = pace;
    let began = Instant::now();
    let mut running = Vec::new();
    for (place, region) in REGIONS.into_iter().enumerate() {
        running.push(Terminals::start(world, region, place * each..(place + 1) * each)?);
    }
    std::thread::sleep(before);
    let fault = fault(world, pace)?;
    std::thread::sleep(after);
    let until = Instant::now();
    // All stop at the same time, so that none waits for the others.
    let ending: Vec<_> = running
        .into_iter()
        .map(|terminals| (terminals.region, std::thread::spawn(|| terminals.stop())))
        .collect();
    let mut groups: Vec<(String, usize, Vec<Verdict>)> = Vec::new();
    for (region, ended) in ending {
        let heard = ended.join().map_err(|_| anyhow::anyhow!("a thread that stops terminals panicked"))??;
        groups.push((region.to_owned(), each, heard));
    }
    for agent in &mut world.agents {
        agent.child.still_running()?;
        groups.push((agent.child.name().to_owned(), 1, agent.heard_between(began, until)));
    }
    world.wait_until_well()?;
    let evidence = world.evidence()?;
    let names: BTreeSet<_> =
        groups.iter().flat_map(|(_, _, heard)| heard.iter().map(|heard| heard.name)).collect();
    let found = evidence.found_in_every_log(&names);
    ensure!(!names.is_empty(), "{scene}: there was no verdict at all");
    Ok(SceneReport {
        scene,
        acknowledged: names.len(),
        lost: names.len() - found,
        twice: evidence.logs.iter().map(|log| log.committed_twice).sum(),
        digests_equal: evidence.digests_equal(),
        regions: groups
            .into_iter()
            .map(|(who, count, heard)| seen(who, count, &heard, &fault, until))
            .collect(),
    })
}

fn seen(who: String, count: usize, heard: &[Verdict], fault: &Fault, until: Instant) -> RegionFigures {
    let mut waited: Vec<u128> = heard.iter().filter_map(|heard| Some(heard.after?.as_millis())).collect();
    waited.sort_unstable();
    let at = |permille: usize| waited.get(waited.len().saturating_sub(1) * permille / 1000).copied();
    let times = heard.iter().map(|heard| heard.at).filter(|at| (fault.began..until).contains(at));
    let times: Vec<Instant> = std::iter::once(fault.began).chain(times).chain([until]).collect();
    let silent = times.windows(2).map(|pair| pair[1].saturating_duration_since(pair[0])).max();
    let mut back = BTreeMap::new();
    for heard in heard.iter().filter(|heard| heard.at >= fault.ended) {
        back.entry(heard.name.0).or_insert(heard.at);
    }
    let last = back.values().max().map(|at| at.duration_since(fault.ended).as_millis());
    RegionFigures {
        who,
        verdicts: heard.len(),
        p50_ms: at(500),
        p99_ms: at(990),
        silent_ms: silent.unwrap_or_default().as_millis(),
        all_back_ms: last.filter(|_| back.len() == count),
    }
}
