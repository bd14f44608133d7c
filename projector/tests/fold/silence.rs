//! A terminal that waits for its turn to log in is not silent.

use crate::challenges::MINUTE;
use crate::terminal::{self, COMMITTED, Terminal};
use crate::world::{World, code};
use events::vocabulary::ScenariosAdopted;
use events::vocabulary::challenge::abilities::SPREADS_LOGINS;

/// The minutes without a heartbeat after which a terminal is flagged, in a fleet that may spread logins over 20
/// minutes.
fn found_after(level: u16, abilities: u8) -> u64 {
    let mut world = World::of_level(level);
    let rule = "[scenario.never-used]\non = \"silent\"\nwhere = { minutes = \"<1440\" }\ngroup_by = \"device\"\n\
                capacity = 0\nleak_every = \"1d\"\nraises = \"silence\"\n";
    world.accept(ScenariosAdopted { text: rule.into(), by: "ada".into(), reason: "a test".into() });
    let mut terminal = Terminal { abilities, ..terminal::burned(&mut world, 1) };
    for unit in 2..1_100 {
        world.import(unit);
    }
    terminal.activate(&mut world, code(1));
    assert_eq!(terminal.beat(&mut world), COMMITTED);
    let is_found = |_: &u64| {
        world.wait(MINUTE);
        !world.flags().is_empty()
    };
    (1..120).find(is_found).unwrap()
}

#[test]
fn the_login_spread_does_not_count_as_silence_and_level_10_behavior_is_unchanged() {
    // A round over all devices takes ten minutes.
    assert!((50..=61).contains(&found_after(11, SPREADS_LOGINS)));
    assert!((30..=41).contains(&found_after(11, 0)));
    assert!((30..=41).contains(&found_after(10, SPREADS_LOGINS)));
}
