//! The faults to inject, with one scene for each.

use super::scene::Fault;
use super::world::{NEW_REGION, REGIONS, World};
use anyhow::{Context as _, Result};
use std::time::{Duration, Instant};

/// The times of a scene.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    /// Terminals in each region.
    pub each: usize,
    /// The time before a fault.
    pub before: Duration,
    /// How long a killed node or server stays down.
    pub down: Duration,
    /// How long a region is cut off.
    pub cut: Duration,
    /// The time after a fault.
    pub after: Duration,
}

/// Injects a fault, and returns when it is over.
type MakeFault = fn(&mut World, Pace) -> Result<Fault>;

/// All scenes in the order in which they run: name, description and fault.
pub const SCENES: [(&str, &str, MakeFault); 10] = [
    ("calm", "nothing happens", |_, pace| Ok(lasting(pace.down, Instant::now()))),
    ("leader-killed", "the leader is killed", |world, pace| kill_node(leading(world)?, world, pace)),
    ("node-killed", "a region's node is killed", |world, pace| kill_node(far(world)?, world, pace)),
    ("nats-killed", "a region's NATS is killed", kill_nats),
    ("region-cut", "a region is cut off", |world, pace| Ok(cut_off(far(world)?, world, pace))),
    ("leaders-region-cut", "the leader's region is cut off", |world, pace| {
        Ok(cut_off(leading(world)?, world, pace))
    }),
    ("cut-one-way", "the leader's region receives nothing from one other region", cut_one_way),
    ("rolling-restart", "every node is restarted in turn", |world, _| in_turn(world, |_, _| {})),
    ("region-added", "a fourth region joins", add_region),
    (UPGRADE, "every node is upgraded in turn", |world, _| in_turn(world, World::upgrade_node)),
];
/// The scene that begins with a release's nodes.
pub const UPGRADE: &str = "rolling-upgrade";

/// The leader's region; the first one if it is unknown.
fn leading(world: &World) -> Result<&'static str> {
    Ok(world.leader()?.unwrap_or(REGIONS[0]))
}

/// The region that is furthest from the others and does not have the leader.
fn far(world: &World) -> Result<&'static str> {
    let leader = leading(world)?;
    REGIONS.into_iter().rev().find(|region| *region != leader).context("three regions")
}

fn lasting(time: Duration, began: Instant) -> Fault {
    std::thread::sleep(time);
    Fault { began, ended: Instant::now() }
}

fn kill_node(region: &'static str, world: &mut World, pace: Pace) -> Result<Fault> {
    let began = Instant::now();
    world.kill_node(region)?;
    let fault = lasting(pace.down, began);
    world.start_node(region)?;
    Ok(fault)
}

fn kill_nats(world: &mut World, pace: Pace) -> Result<Fault> {
    let (region, began) = (far(world)?, Instant::now());
    world.kill_nats(region)?;
    let fault = lasting(pace.down, began);
    world.start_nats(region)?;
    Ok(fault)
}

fn cut_off(region: &str, world: &World, pace: Pace) -> Fault {
    world.wan.cut_off(region);
    heal_later(world, pace)
}

fn cut_one_way(world: &mut World, pace: Pace) -> Result<Fault> {
    world.wan.cut_one_way(far(world)?, leading(world)?);
    Ok(heal_later(world, pace))
}

fn heal_later(world: &World, pace: Pace) -> Fault {
    let fault = lasting(pace.cut, Instant::now());
    world.wan.heal();
    fault
}

fn add_region(world: &mut World, _: Pace) -> Result<Fault> {
    let began = Instant::now();
    world.add_region(NEW_REGION)?;
    Ok(Fault { began, ended: Instant::now() })
}

/// Changes the nodes one at a time. The leader comes last, as in the guide.
fn in_turn(world: &mut World, change: fn(&mut World, &'static str)) -> Result<Fault> {
    let began = Instant::now();
    let leader = leading(world)?;
    for region in REGIONS.into_iter().filter(|region| *region != leader).chain([leader]) {
        world.stop_node(region)?;
        change(world, region);
        world.start_node(region)?;
        world.wait_until_well()?;
    }
    Ok(Fault { began, ended: Instant::now() })
}
