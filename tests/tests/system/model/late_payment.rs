//! A customer who pays after the license has ended neither waits for the next heartbeat, nor is asked to pay again.

use super::action::Action::{self, BackUp, Command, Pay, Subscribe, Wait};
use super::action::Step;
use super::client::Role;
use super::known::steps;
use super::office::{Cluster as _, Model};
use super::simulated::{Rig, Simulated};
use super::world::World;
use projector::view::CustomerAction;

fn after_the_end<'a>(rig: &'a mut Rig, more: &[Action]) -> World<'a> {
    let level = projector::SNAPSHOT_VERSION;
    let mut world = Model::new(Simulated::new(rig, level), level);
    world.run(steps(&[&[Subscribe(2), Wait(4)], more].concat()).iter()).unwrap();
    world
}

/// Whether the terminal plays one second after a player has asked for the token.
fn try_to_play(world: &mut World<'_>) -> bool {
    let terminal = world.terminal();
    world.cluster.fleet.want_license(terminal);
    world.cluster.pass(1);
    world.cluster.fleet.screen(terminal).unwrap().play
}

fn pay(world: &mut World<'_>) {
    world.step(100, Step(0, Role::Usual, Pay { gap: 0, days: 30 })).unwrap();
}

#[test]
fn the_first_attempt_after_a_payment_plays() {
    let mut rig = Rig::new();
    let mut world = after_the_end(&mut rig, &[]);
    // The local proxy repeats a refused request for a minute.
    for pause in [1, 3, 7, 15, 0] {
        assert!(!try_to_play(&mut world));
        world.cluster.pass(pause);
    }
    pay(&mut world);
    assert!(try_to_play(&mut world));
}

#[test]
fn a_player_that_retries_every_second_stays_within_the_rate_limit() {
    // A throttle makes the heartbeat interval ten times as long.
    for (more, wait_max) in [(&[][..], 35), (&[Command("throttle")], 335)] {
        let mut rig = Rig::new();
        let mut world = after_the_end(&mut rig, more);
        assert!((0..2_400).all(|_| !try_to_play(&mut world)));
        pay(&mut world);
        assert!((0..wait_max).any(|_| try_to_play(&mut world)));
        assert!(world.cluster.fleet.accepted_kinds().all(|kind| kind != "RejectionSummary"));
    }
}

#[test]
fn a_customer_whose_payment_a_restore_has_lost_is_sent_to_support() {
    let mut rig = Rig::new();
    let mut world = after_the_end(&mut rig, &[BackUp]);
    pay(&mut world);
    assert!(try_to_play(&mut world));
    let (terminal, cluster) = (world.terminal(), &mut world.cluster);
    cluster.pass(10);
    let generation = (cluster.now() / 1_000) as u32;
    cluster.fleet.restore(&cluster.backup.take().unwrap(), generation);
    cluster.restart_api();
    cluster.connect(terminal);
    let explanation = world.get(&world.device_path(terminal, ""))["explanation"]["next_step"].to_string();
    let cluster = &mut world.cluster;
    assert!(explanation.contains("restore"), "{explanation}");
    // The token lasts for three days, and the payment for 30.
    for (days, action) in
        [(0, None), (4, Some(CustomerAction::ContactSupport)), (30, Some(CustomerAction::Renew))]
    {
        cluster.fleet.sleep(days * 86_400);
        cluster.pass(600);
        assert_eq!(cluster.fleet.screen(terminal).unwrap().action, action, "after {days} more days");
    }
}
