//! Snapshots and digests before and after the log raises the level.

use crate::terminal::{self, COMMITTED};
use crate::world::{World, code, source};
use events::vocabulary::LevelRaised;
use events::vocabulary::rejection::RejectionReason;
use projector::{Projector, snapshot_level};

const BANS: &str = "[policy.replay]\nwhen = { flag = \"replay\" }\nladder = [{ ban_source = \"1h\" }]\n";

#[test]
fn a_node_restored_from_a_level_10_snapshot_has_the_same_state_as_one_that_replayed_the_log() {
    let mut world = World::of_level(10);
    // More licenses than fit into one hashed chunk.
    (0..70).for_each(|unit| drop(terminal::alive(&mut world, unit)));
    let (snapshot, entries, digest) = (world.fold.to_snapshot(), world.log.len(), world.fold.digest());
    assert_eq!(snapshot_level(&snapshot), Some(10), "the release can still read it");
    let mut restarted = Projector::from_snapshot(&snapshot).unwrap();
    assert_eq!(restarted.digest(), digest);

    world.accept(LevelRaised { level: 11 });
    terminal::alive(&mut world, 70);
    world.log[entries..].iter().for_each(|(index, payload)| drop(restarted.apply(*index, payload).unwrap()));
    let snapshot = world.fold.to_snapshot();
    assert_eq!(snapshot_level(&snapshot), Some(11));
    for mut other in [restarted, Projector::from_snapshot(&snapshot).unwrap()] {
        assert_eq!((other.digest(), &other), (world.fold.digest(), &world.fold));
    }
}

#[test]
fn a_shop_last_seen_before_the_level_was_raised_is_not_banned_after_it() {
    let mut world = World::of_level(10);
    let mut terminal = terminal::burned(&mut world, 1);
    terminal.source = source("eu.shop-7");
    terminal.activate(&mut world, code(1));
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    world.accept(LevelRaised { level: 11 });
    world.accept(events::vocabulary::PoliciesAdopted {
        text: BANS.into(),
        by: "ada".into(),
        reason: "a test".into(),
    });
    for shop in ["eu.shop-7", "eu.nobody"] {
        world.refuse(shop, RejectionReason::Replayed, None, 50);
    }
    let banned: Vec<_> = world.fold.wanted_bans().into_iter().map(|want| want.source).collect();
    assert_eq!(banned, [source("eu.nobody")]);
}
