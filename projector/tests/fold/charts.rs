//! Counters for charts: by hour and day, region and kind.

use crate::terminal::{self, COMMITTED};
use crate::world::{DAY, HOUR, World, source};
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::FlagKind;
use projector::view::{ChartBar, SessionStart};

fn heartbeats(bar: &ChartBar) -> Vec<(&str, u64, u32)> {
    bar.regions.iter().map(|(region, bar)| (region.as_str(), bar.heartbeats, bar.silent)).collect()
}

#[test]
fn heartbeats_and_silent_devices_are_counted_by_region_and_hour() {
    let mut world = World::new();
    let mut near = terminal::burned(&mut world, 1);
    let mut far = terminal::burned(&mut world, 2);
    (near.source, far.source) = (source("eu.shop-1"), source("us.shop-1"));
    near.activate(&mut world, crate::world::code(1));
    far.activate(&mut world, crate::world::code(2));
    (0..3).for_each(|_| assert_eq!(near.beat(&mut world), COMMITTED));
    assert_eq!(far.beat(&mut world), COMMITTED);
    world.wait(HOUR);
    assert_eq!(near.beat(&mut world), COMMITTED);
    let charts = world.fold.charts();
    let [before, now] = &charts.hours[..] else { panic!("two hours: {charts:?}") };
    assert_eq!(heartbeats(before), [("eu", 3, 1), ("us", 1, 1)]);
    assert_eq!(heartbeats(now), [("eu", 1, 0), ("us", 0, 0)]);
    assert_eq!(before.sessions[&SessionStart::Activation], 2);
    assert_eq!(now.began.millis_since(before.began), HOUR);
    let days: u64 = charts.days.iter().flat_map(|day| day.regions.values()).map(|bar| bar.heartbeats).sum();
    assert_eq!(days, 5);
}

#[test]
fn flags_are_counted_by_kind_and_day_for_a_year_and_hours_for_two_days() {
    let mut world = World::new();
    for _ in 0..400 {
        world.wait(DAY);
    }
    world.refuse("eu.attic", RejectionReason::Replayed, None, 1_000_000);
    let charts = world.fold.charts();
    assert_eq!((charts.days.len(), charts.hours.len()), (366, 2));
    assert_eq!(charts.days.last().unwrap().flags[&FlagKind::Replay], 1);
    assert!(charts.days.is_sorted_by_key(|day| day.began));
}
