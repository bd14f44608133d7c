//! Tests that forged, altered, delayed or replayed session requests and access tokens gain nothing.

use crate::support::{HOME, Terminal, World, network};
use authorizer::Config;
use authorizer::decision::{KeySet, Refusal, SessionRequest};
use data_encoding::BASE64URL_NOPAD;
use projector::AuthorizerKeyNumbers;
use proptest::prelude::*;

#[test]
fn nonce_session_and_check_may_each_happen_at_another_authorizer() {
    let world = World::new();
    let terminal = world.terminal(1);
    let [first, second, third] = [(); 3].map(|()| world.authorizer(Config::default(), &[&terminal]));
    let token = world.post(&second, &world.request(&first, &terminal, None), HOME).unwrap();
    let allowed = world.check(&third, &token).unwrap();
    assert_eq!((allowed.device, allowed.plan.name.as_str()), (terminal.id, "basic"));
    world.wait(300_000);
    assert_eq!(world.check(&third, &token), Err(Refusal::TokenExpired));
    let renewed = world.renew(&first, &terminal, &token).unwrap();
    assert_eq!(world.check(&third, &renewed).unwrap().session, allowed.session);
}

#[test]
fn a_replayed_request_gives_no_second_session_and_a_late_one_none() {
    let world = World::new();
    let terminal = world.terminal(1);
    let [first, second, third] = [(); 3].map(|()| world.authorizer(Config::default(), &[&terminal]));
    let request = world.request(&first, &terminal, None);
    let token = world.post(&first, &request, HOME).unwrap();
    assert_eq!(world.post(&first, &request, HOME), Err(Refusal::NonceUsed));
    let replayed = world.post(&second, &request, network(9)).unwrap();
    assert_eq!(world.check(&first, &replayed).unwrap().session, world.check(&first, &token).unwrap().session);
    world.wait(61_000);
    assert_eq!(world.post(&third, &request, HOME), Err(Refusal::NonceExpired));
}

#[test]
fn a_forged_request_is_refused_and_not_charged_to_the_named_device() {
    let (world, other_cluster) = (World::new(), World::new());
    let (victim, thief) = (world.terminal(1), world.terminal(2));
    let config =
        Config { apps: vec!["player".parse().unwrap(), "radio".parse().unwrap()], ..Config::default() };
    let authorizer = world.authorizer(config, &[&victim, &thief]);
    let other_service = world.authorizer(Config { audience: "shop".into(), ..Config::default() }, &[&victim]);
    let real = world.request(&authorizer, &victim, None);
    let with_stolen_token =
        world.request(&authorizer, &Terminal { token: victim.token.clone(), ..thief }, None);
    let forgeries = [
        (SessionRequest { app: "radio".parse().unwrap(), ..real.clone() }, Refusal::InvalidProof),
        (SessionRequest { app: "invented".parse().unwrap(), ..real.clone() }, Refusal::AppNotAllowed),
        (SessionRequest { at: real.at.plus_millis(1), ..real.clone() }, Refusal::InvalidProof),
        (SessionRequest { nonce: with_stolen_token.nonce.clone(), ..real.clone() }, Refusal::InvalidProof),
        (SessionRequest { nonce: "00".repeat(32), ..real.clone() }, Refusal::InvalidNonce),
        (SessionRequest { device_key: "04".repeat(97), ..real.clone() }, Refusal::InvalidProof),
        (SessionRequest { token: "a".repeat(4_000), ..real.clone() }, Refusal::SESSION_TOO_LARGE),
        (
            SessionRequest { device_key: real.device_key.clone(), ..with_stolen_token.clone() },
            Refusal::InvalidProof,
        ),
        (with_stolen_token, Refusal::InvalidProof),
        (world.request(&authorizer, &other_cluster.terminal(1), None), Refusal::InvalidLicenseToken),
        (world.request(&other_service, &victim, None), Refusal::InvalidNonce),
    ];
    for (at, (request, refusal)) in forgeries.iter().enumerate() {
        assert_eq!(world.post(&authorizer, request, network(9)).as_ref(), Err(refusal), "forgery {at}");
    }
    let report = authorizer.take_report("a", world.now());
    assert!(report.violations.is_empty() && report.sessions.is_empty(), "{report:?}");
    assert!(world.post(&authorizer, &real, HOME).is_ok(), "its nonce is still unused");
}

#[test]
fn an_access_token_never_outlives_its_license_token() {
    let world = World::new();
    let terminal = world.terminal(1);
    world.wait(72 * 3_600_000 - 12_000);
    let authorizer = world.authorizer(Config::default(), &[&terminal]);
    let token = world.open(&authorizer, &terminal).unwrap();
    world.wait(10_000);
    assert_eq!(world.check(&authorizer, &token), Err(Refusal::TokenExpired));
    assert_eq!(world.renew(&authorizer, &terminal, &token), Err(Refusal::LicenseTokenExpired));
}

#[test]
fn an_altered_access_token_is_refused_and_not_charged_to_the_device() {
    let world = World::new();
    let terminal = world.terminal(1);
    let authorizer = world.authorizer(Config::default(), &[&terminal]);
    let token = world.open(&authorizer, &terminal).unwrap();
    let [header, payload, signature] = token.split('.').collect::<Vec<_>>().try_into().unwrap();
    let claims = String::from_utf8(BASE64URL_NOPAD.decode(payload.as_bytes()).unwrap()).unwrap();
    let with = |from, to| {
        format!("{header}.{}.{signature}", BASE64URL_NOPAD.encode(claims.replace(from, to).as_bytes()))
    };
    let other_service =
        world.authorizer(Config { audience: "shop".into(), ..Config::default() }, &[&terminal]);
    let mut forgeries = vec![
        with("\"lctr\":1", "\"lctr\":9"),
        with("basic", "gold"),
        format!("{}.{payload}.", BASE64URL_NOPAD.encode(br#"{"alg":"none"}"#)),
        format!("{header}.{payload}."),
        terminal.token.clone(),
        world.open(&other_service, &terminal).unwrap(),
    ];
    let flipped = |at: usize| {
        format!("{}{}{}", &token[..at], if &token[at..=at] == "A" { "B" } else { "A" }, &token[at + 1..])
    };
    forgeries.extend((0..token.len()).map(flipped));
    for forged in &forgeries {
        assert_eq!(world.check(&authorizer, forged), Err(Refusal::InvalidToken), "{forged}");
    }
    assert_eq!(world.allowed(&authorizer, &token, 201), 200);
}

#[test]
fn key_rotation_causes_no_refusals_even_while_one_authorizer_lags() {
    let world = World::new();
    let terminal = world.terminal(1);
    let [ahead, behind] = [(); 2].map(|()| world.authorizer(Config::default(), &[&terminal]));
    let (old, published) =
        (world.open(&behind, &terminal).unwrap(), behind.keys().unwrap().jwks(world.now()));
    let numbers = AuthorizerKeyNumbers {
        current: 1,
        next: 2,
        rotated: 9,
        previous: vec![(0, world.now().plus_millis(3_600_000))],
    };
    ahead.set_keys(KeySet::new(&world.keys(&numbers)).unwrap());
    assert_eq!(ahead.keys().unwrap().jwks(world.now())["keys"][0], published["keys"][1]);

    let new = world.post(&ahead, &world.request(&behind, &terminal, Some(&old)), HOME).unwrap();
    assert_ne!(new.split('.').next(), old.split('.').next());
    assert!(world.post(&behind, &world.request(&ahead, &terminal, Some(&new)), HOME).is_ok());
    assert!(
        [&ahead, &behind].iter().all(|at| world.check(at, &old).is_ok() && world.check(at, &new).is_ok())
    );

    ahead.set_keys(
        KeySet::new(&world.keys(&AuthorizerKeyNumbers { previous: Vec::new(), ..numbers })).unwrap(),
    );
    assert_eq!(
        (world.check(&ahead, &old), world.check(&ahead, &new).is_ok()),
        (Err(Refusal::InvalidToken), true)
    );
}

#[test]
fn sessions_of_a_revoked_key_free_their_slots() {
    let world = World::new();
    let terminal = world.terminal(1);
    let authorizer = world.authorizer(Config::default(), &[&terminal]);
    let tokens = [(); 2].map(|()| world.open(&authorizer, &terminal).unwrap());
    let previous = vec![(0, world.now().plus_millis(3_600_000))];
    let rotated = AuthorizerKeyNumbers { current: 1, next: 2, rotated: 9, previous };
    authorizer.set_keys(KeySet::new(&world.keys(&rotated)).unwrap());
    assert_eq!(world.open(&authorizer, &terminal), Err(Refusal::SessionStillInUse));

    let revoked = AuthorizerKeyNumbers { current: 3, next: 4, rotated: 10, previous: Vec::new() };
    authorizer.set_keys(KeySet::new(&world.keys(&revoked)).unwrap());
    for token in tokens {
        let request = world.request(&authorizer, &terminal, Some(&token));
        assert!(world.post(&authorizer, &request, HOME).is_ok());
    }
    assert_eq!(world.open(&authorizer, &terminal), Err(Refusal::SessionStillInUse));
}

#[test]
fn arbitrary_input_is_refused() {
    let world = World::new();
    let authorizer = world.authorizer(Config::default(), &[]);
    proptest!(|(body in prop::collection::vec(any::<u8>(), 0..300), token in "\\PC{0,40}(\\.\\PC{0,40}){0,3}")| {
        prop_assert!(authorizer.begin_session(&body, HOME, world.now()).is_err());
        prop_assert_eq!(world.check(&authorizer, &token), Err(Refusal::InvalidToken));
    });
}
