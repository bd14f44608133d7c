//! Machines that impersonate terminals are detected by their address, even if they impersonate only a few.

use crate::rules::guarded;
use crate::terminal::{self, COMMITTED, Terminal};
use crate::world::{World, code};
use events::ids::AddressDigest;
use events::vocabulary::shared::{ComponentKind, FlagKind};
use events::vocabulary::{ConnectionSeen, DeviceActivated};
use projector::Outcome;
use projector::view::FlagSubject;

const WEEK: u64 = 7 * 24 * 3_600_000;
const FARM: [u8; 8] = [200; 8];

fn connects(world: &mut World, terminal: &Terminal, network: [u8; 8]) {
    world.accept(ConnectionSeen { device: terminal.id, source: terminal.source.clone(), network });
}

fn boots(world: &mut World, terminal: &mut Terminal) {
    assert!(terminal.resume(world));
    assert_eq!(terminal.beat(world), COMMITTED);
}

/// A terminal at home, and its copy from before its last boot.
fn copied(world: &mut World, unit: u32, home: [u8; 8]) -> (Terminal, Terminal) {
    let mut terminal = terminal::alive(world, unit);
    connects(world, &terminal, home);
    let mut copy = terminal.clone();
    copy.entropy += 500;
    boots(world, &mut terminal);
    (terminal, copy)
}

#[test]
fn two_stale_copies_flag_their_address_and_a_shop_that_moves_is_not_flagged() {
    let mut world = guarded();
    let mut shop: Vec<_> = (1..9).map(|unit| copied(&mut world, unit, [1; 8])).collect();
    let copies: Vec<_> = (20..22).map(|unit| copied(&mut world, unit, [unit as u8; 8]).1).collect();
    world.wait(WEEK);
    // The first terminal has lost the writes of its last boot.
    shop[0].0 = shop[0].1.clone();
    for (terminal, _) in &mut shop {
        connects(&mut world, terminal, [2; 8]);
        boots(&mut world, terminal);
    }
    for mut copy in copies {
        assert_eq!(world.flags(), []);
        connects(&mut world, &copy, FARM);
        boots(&mut world, &mut copy);
    }
    assert_eq!(world.flags(), [(FlagKind::Simulator, FlagSubject::Address(AddressDigest::from_bytes(FARM)))]);
}

#[test]
fn two_new_terminals_on_other_boards_flag_their_address_and_repaired_ones_do_not() {
    let mut world = guarded();
    let activates_on_another_board =
        |world: &mut World, terminal: &mut Terminal, unit: u32, network: [u8; 8]| {
            connects(world, terminal, network);
            let activation = terminal.activation(world, Some(code(unit)));
            let event = DeviceActivated { mismatched: vec![ComponentKind::MacAddress], ..activation };
            std::assert_matches!(world.tell(event), Outcome::Activated(_));
        };
    for unit in 1..6 {
        let mut repaired = terminal::alive(&mut world, unit);
        activates_on_another_board(&mut world, &mut repaired, unit, [1; 8]);
    }
    for unit in 20..22 {
        assert_eq!(world.flags(), []);
        let mut new = terminal::burned(&mut world, unit);
        activates_on_another_board(&mut world, &mut new, unit, FARM);
    }
    assert_eq!(world.flags(), [(FlagKind::Simulator, FlagSubject::Address(AddressDigest::from_bytes(FARM)))]);
}
