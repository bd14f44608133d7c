//! Rotations of the cluster's keyring, planned and after a theft.

use crate::support::{HOME, Terminal, World, network};
use authorizer::Config;
use authorizer::decision::{Authorizer, KeySet, Refusal, StreamKind};
use events::keyring::rotation::KeyList::{self, Cluster, Ticket};
use projector::AuthorizerKeyNumbers;
use rand_core::UnwrapErr;
use std::sync::Arc;

const LISTS: [KeyList; 2] = [Cluster, Ticket];

fn stage(world: &mut World) {
    for list in LISTS {
        world.keyring.stage(list, &mut UnwrapErr(getrandom::SysRng)).unwrap();
    }
}

fn promote(world: &mut World) {
    for list in LISTS {
        world.keyring.promote(list).unwrap();
    }
}

fn sync(world: &World, authorizer: &Authorizer) {
    authorizer.set_keys(KeySet::new(&world.keys(&AuthorizerKeyNumbers::default())).unwrap());
}

/// An authorizer that allows one session for each app.
fn start() -> (World, Terminal, Arc<Authorizer>) {
    let (world, mut config) = (World::new(), Config::default());
    config.limits.sessions.per_app = 1;
    let terminal = world.terminal(1);
    let authorizer = world.authorizer(config, &[&terminal]);
    (world, terminal, authorizer)
}

#[test]
fn authorizers_that_are_one_step_apart_accept_each_others_nonces_and_tokens() {
    let (mut world, old, ahead) = start();
    let behind = world.authorizer(Config::default(), &[&old]);
    let first = world.open(&ahead, &old).unwrap();
    for step in [stage, promote] {
        step(&mut world);
        sync(&world, &ahead);
        for terminal in [&old, &world.with_lease(&old, 2)] {
            for (one, other) in [(&ahead, &behind), (&behind, &ahead)] {
                let token = world.post(one, &world.request(other, terminal, Some(&first)), HOME).unwrap();
                assert_eq!(world.check(other, &token).unwrap(), world.check(one, &first).unwrap());
            }
        }
        sync(&world, &behind);
    }
    let published = || ahead.keys().unwrap().jwks(world.now())["keys"].as_array().unwrap().len();
    assert_eq!(published(), 4);
    world.wait(3_600_000);
    assert_eq!(published(), 2);
}

#[test]
fn nodes_with_different_keyrings_derive_the_logged_keys_or_none() {
    let mut world = World::new();
    let (original, before) = (world.keyring.clone(), world.rotation());
    stage(&mut world);
    let (staged, during) = (world.keyring.clone(), world.rotation());
    promote(&mut world);
    let derive = |keyring, logged| {
        nodes_api::authorizer_keys(keyring, &AuthorizerKeyNumbers::default(), logged)
            .map(|keys| serde_json::json!(keys))
    };
    let after = world.rotation();
    for logged in [&before, &during, &after] {
        let keys = derive(&staged, logged).unwrap();
        assert_eq!(keys["license_key"], derive(&original, &before).unwrap()["license_key"]);
        assert_eq!(derive(&world.keyring, logged), Some(keys));
    }
    assert_eq!(derive(&original, &before), derive(&staged, &before));
    assert_eq!(derive(&original, &during), None);
}

#[test]
fn retiring_a_key_ends_its_sessions_and_streams_unless_they_were_renewed() {
    for (list, is_renewed) in [(Cluster, false), (Cluster, true), (Ticket, false), (Ticket, true)] {
        let (mut world, old, authorizer) = start();
        let (token, request) =
            (world.open(&authorizer, &old).unwrap(), world.request(&authorizer, &old, None));
        let (_, stream) = authorizer
            .open_stream(StreamKind::Response.into(), Some(&token), &[], HOME, world.now())
            .unwrap();
        stage(&mut world);
        promote(&mut world);
        sync(&world, &authorizer);
        let new = world.with_lease(&old, 2);
        let renewed = is_renewed.then(|| world.renew(&authorizer, &new, &token).unwrap());
        authorizer.review_streams(world.now());
        let in_use = authorizer.stream_keys().unwrap();
        assert_eq!([in_use.key_set, in_use.ticket_key], [1 + u32::from(is_renewed); 2]);
        world.keyring.retire(list, 1).unwrap();
        sync(&world, &authorizer);
        authorizer.review_streams(world.now());
        assert_eq!(stream.end_reason(), (!is_renewed).then_some(Refusal::InvalidToken));
        assert_eq!(world.check(&authorizer, &token), Err(Refusal::InvalidToken));
        let refusal = if list == Cluster { Refusal::InvalidLicenseToken } else { Refusal::InvalidNonce };
        assert_eq!(world.post(&authorizer, &request, HOME), Err(refusal));
        world.check(&authorizer, &renewed.unwrap_or_else(|| world.open(&authorizer, &new).unwrap())).unwrap();
    }
}

#[test]
fn a_token_from_a_stolen_key_neither_blocks_nor_incriminates_its_device() {
    let (mut world, owner, authorizer) = start();
    let forged = world.with_lease(&Terminal { key: world.terminal(2).key, ..owner.clone() }, u64::MAX);
    world.keyring.declare_stolen();
    stage(&mut world);
    promote(&mut world);
    sync(&world, &authorizer);
    let stolen = world.open(&authorizer, &forged).unwrap();
    let allowed = (0..=255)
        .cycle()
        .take(2_000)
        .filter(|at| authorizer.check(Some(&stolen), None, network(*at), world.now()).is_ok());
    assert!((1..2_000).contains(&allowed.count()));
    let report = authorizer.take_report("a", world.now());
    assert_eq!((report.violations, report.sessions), (Vec::new(), Vec::new()));

    let token = world.open(&authorizer, &world.with_lease(&owner, 2)).unwrap();
    world.check(&authorizer, &token).unwrap();
    assert_eq!(world.check(&authorizer, &stolen), Err(Refusal::TooManySessions));
    assert_eq!(authorizer.take_report("a", world.now()).violations, []);
    world.allowed(&authorizer, &token, 2_000);
    assert_eq!(authorizer.take_report("a", world.now()).violations[0].lease, 2);
}
