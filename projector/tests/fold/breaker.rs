//! The circuit breaker, when a faulty rule runs unnoticed for days.

use crate::terminal;
use crate::world::{DAY, HOUR, World, device};
use events::vocabulary::{BreakerReset, HeldStepAllowed};
use projector::view::{BreakerCount, BreakerPeriod, FlagSubject};
use projector::{Change, Outcome};

/// Flags every new customer.
pub(crate) const NEW_CUSTOMERS: &str = "[scenario.new]\nstatus = \"stable\"\non = \"activated\"\nwhere = { first = true }\n\
                                        group_by = \"device\"\ncapacity = 0\nleak_every = \"1d\"\nraises = \"zombie\"\n";
pub(crate) const RESTRICTS: &str =
    "[policy.new]\nwhen = { scenario = \"new\" }\nladder = [{ restrict = \"30d\" }]\n";

/// New customers come, `each` at a time and with a pause after them. Returns how many were restricted.
fn customers(world: &mut World, units: std::ops::Range<u32>, each: usize, pause: u64) -> usize {
    let mut restricted = 0;
    for some in units.collect::<Vec<_>>().chunks(each) {
        some.iter().for_each(|unit| drop(terminal::alive(world, *unit)));
        restricted += ordered(world);
        world.wait(pause);
    }
    restricted
}

fn ordered(world: &mut World) -> usize {
    world.obey_wants().iter().filter(|outcome| matches!(outcome, Outcome::Ordered { .. })).count()
}

fn with_wrong_rule(level: u16) -> World {
    let mut world = World::of_level(level);
    world.adopt(NEW_CUSTOMERS, RESTRICTS);
    world
}

#[test]
fn a_rule_that_flags_every_new_customer_is_stopped_for_a_day_and_then_for_a_week() {
    let mut world = with_wrong_rule(11);
    assert_eq!(customers(&mut world, 1..41, 10, HOUR), 30);
    let breaker = world.fold.breaker_parts().remove(0);
    assert_eq!((breaker.open, breaker.period, breaker.restricted), (true, BreakerPeriod::Day, 30));
    assert!(breaker.until > world.now().plus_millis(21 * HOUR));
    let stopped = |change: &Change| matches!(change, Change::PartStopped { period: BreakerPeriod::Day, .. });
    assert!(world.changes.iter().any(stopped));
    let held = world.fold.held_steps().remove(0).1;
    let ladder = world.fold.ladders_of(&held.subject).remove(0);
    assert!(ladder.now.contains("limit of 30 within a day"), "{}", ladder.now);

    assert_eq!(customers(&mut world, 41..101, 10, DAY), 20, "what is left of the week");
    let breaker = world.fold.breaker_parts().remove(0);
    assert_eq!((breaker.open, breaker.period, breaker.limit), (true, BreakerPeriod::Week, 50));
    assert_eq!(world.fold.breaker().week, Some(BreakerCount { restricted: 50, limit: 50 }));

    let (flag, by, reason) = (held.flag, "ada".to_owned(), "looked".to_owned());
    world.accept(HeldStepAllowed { flag, policy: None, by: by.clone(), reason: reason.clone() });
    assert_eq!(ordered(&mut world), 1, "a person releases one");
    world.accept(BreakerReset { by, reason });
    assert_eq!(ordered(&mut world), 10, "and lets automation go on, up to the limit of an hour");
}

#[test]
fn the_fleet_circuit_breaker_reports_the_limit_reached_and_closes_after_its_period() {
    let mut world = World::of_level(13);
    let policy = "[policy.replay]\nwhen = { flag = \"replay\" }\nladder = [{ ban_source = \"1h\" }]\n";
    world.adopt(&projector::rule::shipped().for_level(13).text(), policy);
    world.commit(&[device(1).into()]);
    for shop in 0..31 {
        world.refuse(
            &format!("shop-{shop}"),
            events::vocabulary::rejection::RejectionReason::Replayed,
            None,
            50,
        );
        crate::bans::obey(&mut world);
        world.wait(HOUR / 4);
    }
    let breaker = world.fold.breaker();
    assert_eq!((breaker.open, breaker.period, breaker.window_millis), (true, BreakerPeriod::Day, DAY));
    assert_eq!(breaker.counts(), "2 of 10 within an hour, 30 of 30 within a day, 30 of 50 within a week");
    std::assert_matches!(world.fold.held_steps()[0].1.subject, FlagSubject::Source(_));
    world.wait(breaker.until.millis_since(world.now()) - 1_000);
    assert!(world.fold.breaker().open);
    world.wait(1_000);
    assert!(!world.fold.breaker().open && world.changes.contains(&Change::AutomationResumed { rule: None }));
}

#[test]
fn before_level_11_only_the_hourly_limit_applies() {
    let mut world = with_wrong_rule(10);
    assert_eq!(customers(&mut world, 1..61, 10, HOUR), 60);
    assert_eq!(world.fold.breaker().day, None);
}
