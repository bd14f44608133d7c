//! Key sets, and what a thief with the keyring and a backup can still do after the theft is declared.

use crate::terminal::{Live, Terminal};
use crate::world::{START, World, reason, rng};
use events::ids::BootId;
use events::keyring::Keyring;
use events::keyring::rotation::KeyList;
use events::license::token;
use events::vocabulary::TrustBundlePublished;
use events::vocabulary::challenge::abilities::ANSWERS_CHALLENGES;
use events::vocabulary::challenge::extensions::{READS_REFUSAL_PROOFS, READS_TRUST_BUNDLES};
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::Legitimacy;
use nodes::bus::subject::UpKind;
use protocol::envelope::refusal::split_proof;
use protocol::envelope::{
    ActivationBody, Answer, GrantBody, Pins, PreparedActivation, RequestDigest, ResumeBody, Ticket,
    seal_resume,
};
use protocol::trust_bundle::{encode_request, parse_response};

fn rotate(keyring: &mut Keyring) {
    for list in KeyList::ALL {
        keyring.stage(list, &mut rng()).unwrap();
        keyring.promote(list).unwrap();
    }
}

fn declare_theft(keyring: &mut Keyring) {
    keyring.declare_stolen();
    rotate(keyring);
}

async fn active(world: &mut World) -> (Terminal, Live) {
    let mut terminal = world.burn();
    terminal.offered =
        terminal.offered.with_abilities(ANSWERS_CHALLENGES).with_extensions(READS_TRUST_BUNDLES);
    let mut live = terminal.activate(world).await;
    terminal.beat(world, &mut live).await;
    (terminal, live)
}

async fn prepare_rekey(world: &World, terminal: &Terminal, live: &Live) -> PreparedActivation {
    let ticket = terminal.hello(world).await;
    let random = ActivationBody::random_over(&ticket, [1; 16]);
    terminal.seal_activation(
        world,
        &ticket,
        &ActivationBody { random, epoch_claimed: live.epoch, ..terminal.activation_body(None) },
    )
}

async fn rekey(world: &World, terminal: &Terminal, live: &mut Live) -> GrantBody {
    let prepared = prepare_rekey(world, terminal, live).await;
    let (index, answer) = terminal.ask_activation(world, &prepared).await;
    let Answer::Granted(grant) = answer else { panic!("{answer:?}") };
    *live = terminal.after_activation(&prepared, index, &grant);
    assert_eq!(terminal.beat(world, live).await.legitimacy, Legitimacy::Legitimate);
    grant
}

async fn assert_session_is_refused(world: &World, terminal: &Terminal, live: &mut Live) {
    let heartbeat = terminal.seal_heartbeat(live);
    let (_, resume) = terminal.seal_resume(live, &terminal.hello(world).await, 99);
    for (kind, message) in [(UpKind::Heartbeat, heartbeat), (UpKind::Resume, resume)] {
        let answer = world.ask(kind, &terminal.source, &terminal.name(), message).await;
        assert_eq!(reason(&answer), RejectionReason::NotAuthentic);
    }
}

async fn assert_not_blamed(world: &World, terminal: &Terminal) {
    world.ask(UpKind::Heartbeat, "prober", &terminal.name(), vec![1]).await;
    world.until_refused("prober", RejectionReason::Malformed, 1).await;
    let summaries = serde_json::to_string(&world.summaries()).unwrap();
    assert!(!summaries.contains(&terminal.name()) && !summaries.contains(&terminal.source), "{summaries}");
    world.nodes[0].fold.read(|projector| {
        let device = projector.device(projector.slot_of(&terminal.id).unwrap()).unwrap();
        assert_eq!((device.legitimacy(), device.flags().count()), (Legitimacy::Legitimate, 0));
    });
}

#[tokio::test]
async fn tokens_follow_the_terminals_key_set_and_moving_has_no_cooldown() {
    let mut world = World::new().await;
    let (terminal, mut live) = active(&mut world).await;
    world.change_keyring(rotate);
    // The first two use up the burst.
    for public in [world.public.clone(), world.public.clone(), world.keyring.public()] {
        world.public = public;
        let grant = rekey(&world, &terminal, &mut live).await;
        token::verify(&world.public.license_key, &grant.license_token.unwrap(), START).unwrap();
    }
    let again = prepare_rekey(&world, &terminal, &live).await;
    assert_eq!(
        terminal.ask_activation(&world, &again).await.1,
        Answer::Refused(RejectionReason::RateExceeded)
    );
}

#[tokio::test]
async fn a_ticket_is_valid_until_its_key_is_retired() {
    let mut world = World::new().await;
    let (terminal, live) = active(&mut world).await;
    let (head, resume) = terminal.seal_resume(&live, &terminal.hello(&world).await, 2);
    world.change_keyring(rotate);
    std::assert_matches!(terminal.ask_resume(&world, 0, &live, &head, &resume).await.1, Answer::Granted(_));
    world.change_keyring(|keyring| keyring.retire(KeyList::Ticket, 1).unwrap());
    assert_eq!(
        reason(&world.ask(UpKind::Resume, "thief", &terminal.name(), resume).await),
        RejectionReason::TicketRefused
    );
}

#[tokio::test]
async fn a_stolen_session_frames_nobody_and_ends_with_the_owners_rekey() {
    let mut world = World::new().await;
    let (terminal, mut owner) = active(&mut world).await;
    let mut thief = owner.clone();
    world.change_keyring(declare_theft);
    // Without the theft, these forks prove a clone.
    for round in 1..4 {
        for (live, nonce) in [(&mut owner, 10 + round), (&mut thief, 20 + round)] {
            *live = terminal.resume(&world, live, nonce).await;
            assert_eq!(terminal.beat(&world, live).await.legitimacy, Legitimacy::Legitimate);
        }
    }
    for _ in 0..50 {
        terminal.send_heartbeat(&world, 0, &terminal.seal_heartbeat(&mut thief)).await;
    }
    world.public = world.keyring.public();
    rekey(&world, &terminal, &mut owner).await;
    assert_session_is_refused(&world, &terminal, &mut thief).await;
    terminal.beat(&world, &mut owner).await;
    assert_not_blamed(&world, &terminal).await;
}

#[tokio::test]
async fn a_terminal_that_missed_the_retirement_is_refused_without_blame_and_returns_without_a_code() {
    let mut world = World::new().await;
    let (terminal, mut live) = active(&mut world).await;
    world.change_keyring(declare_theft);
    world.change_keyring(|keyring| keyring.retire(KeyList::Cluster, 1).unwrap());
    assert_session_is_refused(&world, &terminal, &mut live).await;
    let old = prepare_rekey(&world, &terminal, &live).await.message;
    assert_eq!(
        reason(&world.ask(UpKind::Activation, &terminal.source, &terminal.name(), old).await),
        RejectionReason::Unavailable
    );
    world.public = world.keyring.public();
    rekey(&world, &terminal, &mut live).await;
    assert_not_blamed(&world, &terminal).await;
}

#[tokio::test]
async fn the_pre_shared_key_alone_uses_up_nothing() {
    let mut world = World::new().await;
    let (terminal, mut live) = active(&mut world).await;
    world.change_keyring(declare_theft);
    world.public = world.keyring.public();
    let captured = prepare_rekey(&world, &terminal, &live).await;
    rekey(&world, &terminal, &mut live).await;
    let pre_shared = terminal.seed.pre_shared_key();
    for attempt in 1..20 {
        world.sell_code();
        let ticket = terminal.hello(&world).await;
        let mut unsigned = captured.clone();
        unsigned.message[200] ^= attempt;
        let [unsigned, replayed] = [&unsigned, &captured]
            .map(|it| it.with_ticket(&pre_shared, terminal.id, &ticket).unwrap().message);
        let answer = world.ask(UpKind::Activation, "thief", &terminal.name(), unsigned).await;
        assert_eq!(reason(&answer), RejectionReason::NotAuthentic);
        let answer = world.ask(UpKind::Activation, "thief", &terminal.name(), replayed.clone()).await;
        let (_, answer) =
            protocol::envelope::open_activation_answer(&captured.exporter, &replayed, &answer).unwrap();
        assert_eq!(answer, Answer::Refused(RejectionReason::EpochStale));
    }
    rekey(&world, &terminal, &mut live).await;
    assert_not_blamed(&world, &terminal).await;
}

#[tokio::test]
async fn only_a_terminal_that_accepts_bundles_and_lacks_the_published_one_is_told_of_it() {
    let mut world = World::new().await;
    let (mut terminal, mut live) = active(&mut world).await;
    let released = world.burn();
    let mut released_live = released.activate(&mut world).await;
    let (by, reason) = ("test".to_owned(), "test".to_owned());
    world.commit(&[TrustBundlePublished {
        bundle_version: 3,
        previous_version: 0,
        bundle: vec![7; 7_000],
        by,
        reason,
    }
    .into()]);
    let hint = async |terminal: &Terminal, live: &mut Live| {
        let heartbeat = terminal.seal_heartbeat(live);
        let verdict = terminal.send_heartbeat(&world, 0, &heartbeat).await;
        terminal.accept(live, &heartbeat, &verdict);
        live.keys.verdict_trailer(&RequestDigest::of(&heartbeat), &verdict).bundle_version
    };
    assert_eq!(
        (hint(&terminal, &mut live).await, hint(&released, &mut released_live).await),
        (Some(3), None)
    );
    let pins = |bundle_version| Pins { key_set: 1, bundle_version };
    let request = async |version| {
        world.ask(UpKind::Hello, "any", &released.name(), encode_request(released.id, pins(version))).await
    };
    assert_eq!(parse_response(&request(2).await), Some(&[7; 7_000][..]));
    assert!(Ticket::parse_answer(&request(3).await).is_ok());

    terminal.offered = terminal.offered.with_pins(pins(3));
    live = terminal.resume(&world, &live, 2).await;
    assert_eq!(hint(&terminal, &mut live).await, None);
    let (counts, _) = world.nodes[0].fold.read(|projector| projector.freeze().trust_counts(0));
    assert_eq!(
        counts.iter().map(|it| (it.bundle_version, it.terminals)).collect::<Vec<_>>(),
        [(None, 1), (Some(3), 1)]
    );
}

#[tokio::test]
async fn only_other_firmware_is_hurried_into_a_rekey_after_the_retirement() {
    let mut world = World::new().await;
    let (mut terminal, live) = active(&mut world).await;
    terminal.offered = terminal.offered.with_extensions(READS_REFUSAL_PROOFS);
    world.change_keyring(declare_theft);
    world.change_keyring(|keyring| keyring.retire(KeyList::Cluster, 1).unwrap());
    for (firmware, has_proof) in [(7, false), (8, true)] {
        let (head, _) = terminal.seal_resume(&live, &terminal.hello(&world).await, firmware);
        let body = ResumeBody { boot: BootId::from_bytes([2; 16]), boot_count: 2, firmware: firmware.into() };
        let resume = seal_resume(&live.secret, &head, &body);
        let answer = world.ask(UpKind::Resume, &terminal.source, &terminal.name(), resume.clone()).await;
        assert_eq!(split_proof(&answer, &terminal.seed.pre_shared_key(), &resume).1, has_proof);
    }
    assert_not_blamed(&world, &terminal).await;
}
