//! Random disputes replay to the same digest in the released program, at each of its feature levels.

use super::household::Customer::{WithCode, WithoutCode};
use super::household::{ABROAD, HOUR, Household, MINUTE, OWNER};
use crate::released::programs::{level_of, released};
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::{Factor, OperationKind};
use events::vocabulary::{ChallengeOrdered, OperationOrdered, StepApproved};
use ops_simulation::Chance;
use std::path::Path;

fn random_dispute(seed: u64, level: u16) -> Household {
    let chance = &mut Chance::of_stream(seed, level.into());
    let has_billing = level >= projector::features::BILLING;
    let mut home =
        Household::new(if has_billing && chance.happens(300) { WithoutCode } else { WithCode }, level);
    let (device, text) = (home.fleet.device(OWNER), || "operator".to_owned());
    let mut backup = home.fleet.back_up();
    home.start_copy(ABROAD);
    for _ in 0..30 {
        let terminal = chance.index(home.players.len());
        match chance.below(20) {
            0 | 1 if home.players.len() < 7 => drop(home.start_copy(ABROAD + chance.below(100) as u8)),
            2..=4 => home.switch_on(terminal, home.players[terminal].network),
            5 => home.switch_off(terminal),
            6 => home.reset(terminal),
            7 | 8 => home.fleet.type_code(terminal),
            9 if has_billing => home.confirm_owner(terminal),
            10 => home.standby([HOUR, 25 * HOUR, 200 * HOUR][chance.index(3)]),
            11 => {
                let kinds = [OperationKind::Restrict, OperationKind::Reinstate, OperationKind::Throttle];
                let cause = Cause::Operator { name: text(), reason: text() };
                let order = OperationOrdered {
                    kind: kinds[chance.index(3)],
                    device,
                    cause,
                    expires: Timestamp::ZERO,
                };
                home.fleet.commit(&[order.into()]);
            }
            12 => {
                let factors = vec![[Factor::Code, Factor::Otp][chance.index(2)]];
                let expires = home.fleet.now().plus_millis(300_000);
                home.fleet.commit(&[ChallengeOrdered {
                    device,
                    factors,
                    expires,
                    by: text(),
                    reason: text(),
                }
                .into()]);
            }
            13 => {
                let case = home.cases().len().saturating_sub(1) as u32;
                home.fleet
                    .commit(&[StepApproved { case, approver: text(), by: text(), reason: text() }.into()]);
            }
            14 if chance.happens(600) => backup = home.fleet.back_up(),
            14 => home.restore(&backup),
            15 => home.fleet.discard_writes(terminal),
            16 if has_billing => home.enter_new_code(terminal),
            17 => home.pass(15 * MINUTE),
            _ => {}
        }
        home.pass(chance.between(1, 3 * MINUTE));
        assert_eq!(
            home.fleet.projector().read(projector::invariants::check),
            Ok(()),
            "seed {seed} at level {level}"
        );
    }
    home
}

fn digest(muster: &Path, folder: &Path) -> serde_json::Value {
    let mut command = std::process::Command::new(muster);
    command.args(["replay", "--data", "data", "--keyring", "keyring.json", "--json"]).current_dir(folder);
    let ran = crate::support::ran(command.output().unwrap());
    assert_eq!(ran.code, 0, "{}", ran.stderr);
    let digest = serde_json::from_str::<serde_json::Value>(&ran.stdout).unwrap()["digest"].take();
    assert!(digest.is_string(), "{}", ran.stdout);
    digest
}

#[test]
fn random_disputes_keep_the_invariants() {
    (0..6).for_each(|seed| drop(random_dispute(seed, projector::SNAPSHOT_VERSION)));
}

#[test]
#[ignore = "needs MUSTER_RELEASED: ./ops/test released"]
fn random_disputes_have_the_same_digest_in_the_released_program() {
    let released = released().expect("MUSTER_RELEASED is set");
    for level in 10..=level_of(&released) {
        for seed in 0..8 {
            let (home, folder) = (random_dispute(seed, level), tempfile::tempdir().unwrap());
            let folder = folder.path();
            tests_lab::generated::write_recording(
                &home.fleet,
                &folder.join("data"),
                &folder.join("keyring.json"),
            )
            .unwrap();
            assert_eq!(
                digest(&tests::muster(), folder),
                digest(&released.muster, folder),
                "seed {seed} at level {level}"
            );
        }
    }
}
