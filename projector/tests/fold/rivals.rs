//! Property test: for any interleaving of cloned terminals, operator actions and time, the invariants are preserved,
//! and the license's code restores the buyer's service unless an operator revoked the device.

use crate::challenges::{MINUTE, about, after_a_challenge, standing};
use crate::terminal::{self, Terminal};
use crate::world::{DAY, HOUR, World, code, source};
use events::ids::CodeDigest;
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::{Factor, FlagKind, Legitimacy, OperationKind};
use events::vocabulary::{ChallengeOrdered, FlagCleared, OperationOrdered, StepApproved};
use projector::Outcome;
use proptest::prelude::*;

const LADDERS: [&str; 4] = [
    "{ restrict = \"24h\", again = \"double\" }",
    "{ throttle = \"2h\" }, { suspend_license = \"6h\" }, { restrict = \"24h\" }",
    "{ suspend_license = \"6h\" }, { revoke = \"ask\" }",
    "{ notify = true, wait = \"1h\" }, { restrict = \"24h\" }, { restrict = \"48h\", approvals = 1 }",
];

fn begin_root(world: &mut World, terminal: &mut Terminal, code: Option<CodeDigest>) -> Outcome {
    let event = terminal.activation(world, code);
    let outcome = terminal.introduced(world, event);
    if let Outcome::Activated(grant) = &outcome {
        terminal.enter(grant);
    }
    outcome
}

fn act(world: &mut World, holders: &mut [Terminal; 3], what: u8, who: usize, how: u8) {
    let device = holders[0].id;
    let reason = format!("at {}", world.applied());
    match what {
        0..=3 => drop(holders[who].beat(world)),
        4..=5 => drop(holders[who].resume(world)),
        6 => drop(begin_root(world, &mut holders[who], None)),
        7 => {
            // Whichever terminal is cloned, the copy gets its entire flash contents.
            let (from, entropy) = (holders[0].clone(), holders[who].entropy + 10_000_000);
            holders[who] = Terminal { source: source("garage-9"), entropy, ..from };
        }
        8..=10 => drop(world.obey_wants()),
        11 => world.wait([MINUTE, 15 * MINUTE, HOUR, DAY][usize::from(how)]),
        12 => {
            let (factors, by) = (vec![Factor::ALL[usize::from(how)]], "kim".to_owned());
            let expires = world.now().plus_millis(HOUR);
            drop(world.tell(ChallengeOrdered { device, factors, expires, by, reason }));
        }
        13 => {
            let flag = world.fold.open_flag(FlagKind::Clone, &about(&holders[0])).map(|flag| flag.id);
            if let Some(flag) = flag {
                world.accept(FlagCleared { flag, by: "kim".into(), reason });
            }
        }
        14 => drop(world.tell(after_a_challenge(["clone", "copies"][who % 2], LADDERS[usize::from(how)]))),
        15 => {
            let kinds = [OperationKind::Throttle, OperationKind::Rekey, OperationKind::Reinstate];
            drop(world.by_hand(kinds[who], device, &reason));
        }
        16 => {
            let (kind, cause) = (OperationKind::Restrict, Cause::Operator { name: "kim".into(), reason });
            let expires = world.now().plus_millis(MINUTE * u64::from(how) + 1);
            drop(world.tell(OperationOrdered { kind, device, cause, expires }));
        }
        _ => {
            if let Some(case) = world.fold.cases_of(&about(&holders[0])).pop() {
                let (case, approver, by) = (case.case.at(), format!("{who}"), "kim".to_owned());
                drop(world.tell(StepApproved { case, approver, by, reason }));
            }
        }
    }
}

fn assert_code_restores_service(ladder: usize, actions: &[(u8, usize, u8)]) {
    let mut world = World::new();
    world.accept(after_a_challenge("clone", LADDERS[ladder]));
    let mut honest = Terminal { abilities: ANSWERS_CHALLENGES, ..terminal::burned(&mut world, 1) };
    honest.activate(&mut world, code(1));
    let _ = honest.beat(&mut world);
    let copy = |salt: u32| Terminal { source: source("garage-9"), entropy: salt, ..honest.clone() };
    let mut holders = [honest.clone(), copy(3_000_000), copy(6_000_000)];
    for &(what, who, how) in actions {
        if what != 7 || who > 0 {
            act(&mut world, &mut holders, what, who, how);
        }
    }
    world.wait(HOUR);
    let [honest, ..] = &mut holders;
    let outcome = begin_root(&mut world, honest, Some(code(1)));
    std::assert_matches!(outcome, Outcome::Activated(_));
    let standing = standing(&world, honest);
    let is_served = matches!(standing, Legitimacy::Legitimate | Legitimacy::Suspect);
    assert!(is_served || world.legitimacy(honest.id) == Legitimacy::Revoked, "{standing}");
}

#[test]
fn a_restricted_device_counts_as_changed_when_it_is_no_longer_asked_for_the_code() {
    #[rustfmt::skip]
    assert_code_restores_service(0, &[
        (0, 2, 0), (0, 2, 0), (0, 0, 0), (0, 0, 0), (11, 0, 0), (0, 0, 0), (16, 0, 1),
        (0, 0, 0), (4, 2, 0), (8, 0, 0), (0, 2, 2), (6, 0, 2), (6, 2, 3), (17, 2, 2),
    ]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn the_activation_code_always_restores_service_to_the_buyer(
        ladder in 0..LADDERS.len(),
        actions in prop::collection::vec((0u8..18, 0usize..3, 0u8..4), 0..150),
    ) {
        assert_code_restores_service(ladder, &actions);
    }
}
