//! What happens while the leader distrusts a long jump of its clock must be right for either time.

use crate::restore::generation;
use crate::subscriptions::{id, license, signed, top_up_card};
use crate::terminal;
use crate::world::{DAY, HOUR, World, code};
use events::ids::Generation;
use events::vocabulary::{ClockJumpDoubted, LicenseToppedUp};
use projector::view::LicenseState;
use projector::{Decline, Outcome};

/// Longer than the term of a code.
const JUMP: u64 = 400 * DAY;

fn doubt(world: &mut World, by_millis: u64) {
    world.accept(ClockJumpDoubted { since: world.now(), by_millis });
}

/// Rounded, because each entry takes some time.
fn days_left(world: &World) -> u64 {
    (license(world).expires.millis_since(world.now()) + HOUR) / DAY
}

#[test]
fn a_code_that_was_redeemed_during_the_doubt_keeps_its_whole_term() {
    let mut world = World::new();
    doubt(&mut world, JUMP);
    terminal::alive(&mut world, 1);
    world.wait(JUMP);
    assert_eq!((license(&world).state, days_left(&world)), (LicenseState::Active, 365));
    world.wait(366 * DAY);
    assert_eq!(license(&world).state, LicenseState::Expired);
}

#[test]
fn the_jump_uses_up_older_paid_time_but_no_top_up_from_the_doubt() {
    let mut world = World::new();
    terminal::alive(&mut world, 1);
    top_up_card(&mut world, 5_000, "basic", false);
    doubt(&mut world, JUMP);
    world.accept(signed!(LicenseToppedUp { license: id(), code: code(5_000) }));
    world.wait(JUMP);
    assert_eq!((license(&world).state, days_left(&world)), (LicenseState::Active, 30));
}

#[test]
fn a_corrected_clock_gives_no_time_away() {
    let mut world = World::new();
    doubt(&mut world, JUMP);
    terminal::alive(&mut world, 1);
    doubt(&mut world, 0);
    world.wait(5 * DAY);
    assert_eq!(days_left(&world), 360);
}

#[test]
fn the_lost_period_of_a_restore_lasts_until_its_real_time() {
    let mut world = World::new();
    let recovery_point = world.now();
    world.wait(5_000);
    let since = world.now();
    world.accept(generation(Generation(2)));
    let restored = world.now();
    world.accept(ClockJumpDoubted { since, by_millis: JUMP });
    world.wait(JUMP);
    let lost = world.fold.lost_periods()[0];
    assert_eq!((lost.recovery_point, lost.until), (recovery_point, restored.plus_millis(JUMP)));
    assert_eq!(world.fold.restored_at(), Some(lost.until));
}

#[test]
fn level_15_refuses_the_event() {
    let mut world = World::of_level(15);
    let event = ClockJumpDoubted { since: world.now(), by_millis: JUMP };
    assert_eq!(world.tell(event), Outcome::Declined(Decline::Unsupported));
}
