//! Tests signed requests from an attacker or a cloned terminal.

use crate::terminal::{Live, Terminal};
use crate::world::{World, reason};
use events::identity::hardware_key::{SoftwareKey, digest_of};
use events::identity::key::PreSharedKey;
use events::vocabulary::challenge::extensions::READS_SERVICE_NOTICES;
use events::vocabulary::hardware_key::KeyFailure;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::{Event, HardwareKeyBound};
use nodes::bus::subject::UpKind;
use protocol::envelope::signed_request::{SignedRequest, open_key_refusal, statement};
use protocol::envelope::{Answer, open_resume_answer};

fn signed(pre_shared: &PreSharedKey, chip: &SoftwareKey, request: &[u8]) -> Vec<u8> {
    SignedRequest::encode(pre_shared, request, chip.public(), &chip.sign(&digest_of(&statement(request))))
}

async fn send(world: &World, terminal: &Terminal, message: &[u8]) -> bytes::Bytes {
    world.ask(UpKind::Resume, &terminal.source, &terminal.name(), message.to_vec()).await
}

async fn resume_signed(
    world: &World,
    terminal: &Terminal,
    live: &Live,
    (chip, nonce): (&SoftwareKey, u8),
) -> Live {
    let (head, request) = terminal.seal_resume(live, &terminal.hello(world).await, nonce);
    let answer = send(world, terminal, &signed(&terminal.seed.pre_shared_key(), chip, &request)).await;
    let Ok((index, Answer::Granted(grant))) = open_resume_answer(&live.secret, &head, &request, &answer)
    else {
        panic!("no grant: {answer:?}")
    };
    let mut next = terminal.after_resume(live, &head, index, &grant);
    terminal.beat(world, &mut next).await;
    next
}

async fn bound(world: &mut World, chip: &SoftwareKey) -> (Terminal, Live) {
    let mut terminal = world.burn();
    terminal.offered = terminal.offered.with_extensions(READS_SERVICE_NOTICES);
    let live = terminal.activate(world).await;
    let live = resume_signed(world, &terminal, &live, (chip, 1)).await;
    let (device, key) = (terminal.id, Some(chip.public()));
    let outcomes =
        world.commit(&[HardwareKeyBound { device, key, by: "kim".into(), reason: "a test".into() }.into()]);
    assert_eq!(outcomes, [projector::Outcome::Accepted]);
    (terminal, live)
}

#[tokio::test]
async fn an_attacker_cannot_wrap_a_captured_request_with_their_own_key() {
    let mut world = World::new().await;
    let terminal = world.burn();
    let live = terminal.activate(&mut world).await;
    let (head, request) = terminal.seal_resume(&live, &terminal.hello(&world).await, 1);
    let wrapped = signed(&PreSharedKey::from_bytes([5; 48]), &SoftwareKey::from_seed(b"stranger"), &request);
    assert_eq!(reason(&send(&world, &terminal, &wrapped).await), RejectionReason::NotAuthentic);
    std::assert_matches!(terminal.ask_resume(&world, 0, &live, &head, &request).await.1, Answer::Granted(_));
    assert!(!world.events().iter().any(|event| matches!(event, Event::HardwareKeyProven(_))));
}

#[tokio::test]
async fn a_copy_learns_why_it_is_refused_and_uses_up_neither_the_rate_limit_nor_the_log() {
    let (mut world, chip) = (World::new().await, SoftwareKey::from_seed(b"chip"));
    let (terminal, live) = bound(&mut world, &chip).await;
    let (pre_shared, ticket) = (terminal.seed.pre_shared_key(), terminal.hello(&world).await);
    let old_signature = chip.sign(&digest_of(&statement(b"an earlier request")));
    for nonce in 10..70 {
        let (_, request) = terminal.seal_resume(&live, &ticket, nonce);
        let pirated = signed(&pre_shared, &SoftwareKey::from_seed(b"pirate"), &request);
        // An invalid signature counts against the source like any forgery, so only one is sent.
        let replayed = (nonce == 10)
            .then(|| SignedRequest::encode(&pre_shared, &request, chip.public(), &old_signature));
        let messages = [request, pirated].into_iter().chain(replayed);
        for (message, cause) in
            messages.zip([KeyFailure::Unsigned, KeyFailure::OtherKey, KeyFailure::InvalidSignature])
        {
            let answer = send(&world, &terminal, &message).await;
            assert_eq!(open_key_refusal(&pre_shared, &message, &answer), Some(cause));
        }
    }
    resume_signed(&world, &terminal, &live, (&chip, 2)).await;
    let logged = world.events().iter().filter(|event| matches!(event, Event::HardwareKeyRefused(_))).count();
    assert!((1..=3).contains(&logged), "{logged}");
}

#[tokio::test]
async fn a_released_agent_on_a_bound_device_gets_a_refusal_that_it_can_read() {
    let mut world = World::new().await;
    let (mut terminal, live) = bound(&mut world, &SoftwareKey::from_seed(b"chip")).await;
    terminal.offered = protocol::envelope::SuiteSet::ALL;
    let (_, request) = terminal.seal_resume(&live, &terminal.hello(&world).await, 2);
    assert_eq!(reason(&send(&world, &terminal, &request).await), RejectionReason::Unavailable);
}
