//! Sessions of a device that is bound to a hardware key.

use crate::support::{HOME, Terminal, World};
use authorizer::Config;
use authorizer::decision::{Authorizer, Refusal, SessionRequest};
use data_encoding::HEXLOWER;
use events::identity::hardware_key::{SoftwareKey, digest_of};
use events::license::ProofStatement;
use events::service::ServiceReason;
use nodes_api::DeviceAuthorization;
use std::sync::Arc;

const LACKS_KEY: Result<String, Refusal> = Err(Refusal::Device(ServiceReason::HardwareKey));

fn chip() -> SoftwareKey {
    SoftwareKey::from_seed(b"chip")
}

fn bound(world: &World) -> (Terminal, Arc<Authorizer>) {
    let terminal = world.terminal(1);
    let authorizer = world.authorizer(Config::default(), &[&terminal]);
    world.change(&authorizer, DeviceAuthorization { hardware_key: Some(chip().public()), ..terminal.row() });
    (terminal, authorizer)
}

fn signed(request: SessionRequest, chip: &SoftwareKey) -> SessionRequest {
    let nonce = HEXLOWER.decode(request.nonce.as_bytes()).unwrap().try_into().unwrap();
    let statement = ProofStatement { app: &request.app, nonce, at: request.at, token: &request.token };
    let proof = chip.sign(&digest_of(&statement.for_hardware_key()));
    SessionRequest { hardware_proof: Some(proof.to_string()), ..request }
}

#[test]
fn only_a_fresh_proof_by_the_bound_key_opens_or_renews_a_session() {
    let world = World::new();
    let (terminal, authorizer) = bound(&world);
    let request = |previous| world.request(&authorizer, &terminal, previous);
    let first = signed(request(None), &chip());
    let token = world.post(&authorizer, &first, HOME).unwrap();
    for previous in [None, Some(token.as_str())] {
        let replayed = SessionRequest { hardware_proof: first.hardware_proof.clone(), ..request(previous) };
        for copy in
            [request(previous), signed(request(previous), &SoftwareKey::from_seed(b"pirate")), replayed]
        {
            assert_eq!(world.post(&authorizer, &copy, HOME), LACKS_KEY);
        }
    }
    world.post(&authorizer, &signed(request(Some(&token)), &chip()), HOME).unwrap();
    world.change(&authorizer, terminal.row());
    world.open(&authorizer, &terminal).expect("it is unbound");
}

#[test]
fn a_failed_chip_does_not_use_up_the_attempts_of_its_address() {
    let world = World::new();
    let ((terminal, authorizer), neighbor) = (bound(&world), world.terminal(2));
    world.change(&authorizer, neighbor.row());
    assert!((0..200).all(|_| world.open(&authorizer, &terminal).is_err()));
    world.open(&authorizer, &neighbor).unwrap();
    world.post(&authorizer, &signed(world.request(&authorizer, &terminal, None), &chip()), HOME).unwrap();
}

#[test]
fn a_flood_is_reported_only_if_it_outlasts_an_access_token() {
    let reports = |is_renewed: bool| {
        let world = World::new();
        let (terminal, authorizer) = bound(&world);
        let open = |previous| {
            world
                .post(&authorizer, &signed(world.request(&authorizer, &terminal, previous), &chip()), HOME)
                .unwrap()
        };
        let token = open(None);
        let is_reported = |_: &u32| {
            let renewed = is_renewed.then(|| open(Some(&token)));
            world.wait(30_000);
            world.allowed(&authorizer, renewed.as_ref().unwrap_or(&token), 230);
            let report = authorizer.take_report("a", world.now());
            assert!(report.sessions.is_empty());
            !report.violations.is_empty()
        };
        (0..20).filter(is_reported).count()
    };
    assert_eq!((reports(false), reports(true)), (0, 7));
}
