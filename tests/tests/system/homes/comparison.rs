//! What owners lose and copies gain, beside feature level 14.

use super::household::Customer::{self, WithCode, WithoutCode};
use super::household::{ABROAD, HOME, HOUR, Household, MINUTE, OWNER};

struct Scene {
    name: &'static str,
    customer: Customer,
    /// The owner's network on each day. The copies appear on day 8.
    owner_at: fn(u8) -> u8,
    /// The network of the first copy. Each further copy has the next one.
    copy_at: u8,
    copies: u8,
    copy_has_code: bool,
    /// It was copied before the activation.
    copy_is_blank: bool,
    neighbors: usize,
}

const fn scene(name: &'static str, customer: Customer, owner_at: fn(u8) -> u8, copy_at: u8) -> Scene {
    Scene {
        name,
        customer,
        owner_at,
        copy_at,
        copies: 1,
        copy_has_code: false,
        copy_is_blank: false,
        neighbors: 0,
    }
}

const SCENES: [Scene; 11] = [
    scene("Fixed line", WithCode, |_| HOME, ABROAD),
    scene("Fixed line, no code", WithoutCode, |_| HOME, ABROAD),
    Scene { copy_has_code: true, ..scene("The copy has the code", WithCode, |_| HOME, ABROAD) },
    Scene { copy_is_blank: true, ..scene("Copied before the sale", WithCode, |_| HOME, ABROAD) },
    scene("Copy in the same /24", WithCode, |_| HOME, HOME),
    scene("Carrier NAT with three /24s", WithCode, |day| HOME + (day + 1) % 3, ABROAD),
    scene("Owner on holiday", WithCode, |day| if day < 8 { HOME } else { 50 }, ABROAD),
    scene("Owner away, copy at its home", WithCode, |day| if day < 8 { HOME } else { 50 }, HOME),
    scene("New network every day", WithCode, |day| 2 + 8 * day, ABROAD),
    Scene { neighbors: 99, ..scene("100 subscribers in a /24", WithCode, |_| HOME, ABROAD) },
    Scene {
        copies: 100,
        copy_has_code: true,
        ..scene("100 copies with the code", WithCode, |_| HOME, ABROAD)
    },
];

/// All play for 40 minutes on three evenings, and the owner never enters the code. Returns the minutes that subscribers have
/// lost and that copies have played.
fn play(scene: &Scene, level: u16) -> (u64, u64) {
    let mut home = Household::among(scene.neighbors, scene.customer, level);
    for day in 0..8 {
        home.switch_on(OWNER, (scene.owner_at)(day));
        home.pass(2 * MINUTE);
        home.standby(24 * HOUR);
    }
    home.forget_counts();
    let copies = Vec::from_iter((0..scene.copies).map(|_| home.copy()));
    for day in 8..11 {
        home.switch_on(OWNER, (scene.owner_at)(day));
        for (&copy, network) in copies.iter().zip(scene.copy_at..) {
            home.switch_on(copy, network);
            if scene.copy_is_blank && day == 8 {
                home.reset(copy);
            }
        }
        for _ in 0..40 {
            home.pass(MINUTE);
            for &copy in &copies {
                if scene.copy_has_code && home.fleet.asks_for_code(copy) {
                    home.fleet.type_code(copy);
                }
            }
        }
        home.standby(24 * HOUR);
    }
    let (subscribers, copies) = home.players.split_at(copies[0]);
    let lost: u64 = subscribers.iter().map(|it| it.refused_seconds).sum();
    let played: u64 = copies.iter().map(|it| it.served_seconds).sum();
    (lost.div_ceil(MINUTE), played.div_ceil(MINUTE))
}

#[test]
#[ignore = "slow: cargo test --workspace --test system -- homes::comparison --ignored --nocapture"]
fn an_owner_at_home_loses_no_minute() {
    let mut harmed = Vec::new();
    for scene in &SCENES {
        let [(lost_before, played_before), (lost, played)] = [14, 15].map(|level| play(scene, level));
        eprintln!("| {} | {lost_before} | {lost} | {played_before} | {played} |", scene.name);
        if lost > 0 && (scene.owner_at)(8) == HOME {
            harmed.push(scene.name);
        }
    }
    assert_eq!(harmed, [""; 0]);
}
