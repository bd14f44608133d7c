//! Tests that a lagging node waits to catch up before it counts a refusal (protocol.md rule 9).

use crate::world::{HEARTBEAT_MILLIS, World, answered, reason};
use events::ids::Generation;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::{ClusterCreated, RejectionSummary};
use nodes::bus::subject::UpKind;
use protocol::envelope::{Answer, HeartbeatStatus, open_activation_answer};

const FOLLOWER: usize = 1;

async fn until_parked(world: &World, count: u64) {
    world.until_counted(FOLLOWER, |counters| counters.parked >= count).await;
}

#[tokio::test]
async fn rule_9_a_heartbeat_of_an_epoch_that_a_node_has_not_applied_waits_for_it() {
    let mut world = World::new().await;
    world.add_follower().await;
    let terminal = world.burn();
    world.log.catch_up();
    let mut live = terminal.activate(&mut world).await;
    let message = terminal.seal_heartbeat(&mut live);
    let name = terminal.name();
    let mut inbox = world.send(FOLLOWER, UpKind::Heartbeat, &terminal.source, &name, message.clone());
    until_parked(&world, 1).await;
    assert!(inbox.try_recv().is_err());
    world.log.catch_up();
    let answer = answered(&mut inbox).await;
    let verdict = terminal.accept(&mut live, &message, &answer);
    assert_eq!(verdict.status, HeartbeatStatus::Committed);
    assert_eq!(world.summaries(), [], "nothing was counted");
}

#[tokio::test]
async fn rule_9_a_resume_of_an_epoch_that_a_node_has_not_applied_waits_for_it() {
    let mut world = World::new().await;
    world.add_follower().await;
    let terminal = world.burn();
    world.log.catch_up();
    let mut live = terminal.activate(&mut world).await;
    terminal.beat(&world, &mut live).await;
    let ticket = terminal.hello(&world).await;
    let (head, message) = terminal.seal_resume(&live, &ticket, 1);
    let name = terminal.name();
    let mut inbox = world.send(FOLLOWER, UpKind::Resume, &terminal.source, &name, message.clone());
    until_parked(&world, 1).await;
    world.log.catch_up();
    // The node learns that it has caught up from its own next batch. An unrelated refusal triggers one.
    world.ask_node(FOLLOWER, UpKind::Heartbeat, "prober", &name, vec![1]).await;
    let mut committed = world.nodes[0].fold.applied();
    let answer = loop {
        tokio::select! {
            answer = inbox.recv() => break answer.unwrap().payload,
            Ok(()) = committed.changed() => world.log.catch_up(),
        }
    };
    let answer = protocol::envelope::open_resume_answer(&live.secret, &head, &message, &answer);
    assert!(answer.is_ok(), "granted or refused inside the seal, not counted as a forgery");
}

#[tokio::test]
async fn rule_9_a_device_that_a_node_has_not_imported_yet_waits() {
    let mut world = World::new().await;
    world.add_follower().await;
    world.log.catch_up();
    let terminal = world.burn();
    let ticket = terminal.hello(&world).await;
    let message = terminal.seal_activation(&world, &ticket, &terminal.activation_body(None)).message;
    let name = terminal.name();
    let mut inbox = world.send(FOLLOWER, UpKind::Activation, &terminal.source, &name, message);
    until_parked(&world, 1).await;
    world.log.catch_up();
    let answer = answered(&mut inbox).await;
    assert_ne!(answer.len(), protocol::envelope::Refusal::BYTES, "refused inside the seal: it was opened");
}

#[tokio::test]
async fn rule_9_a_node_does_not_refuse_a_code_that_it_may_not_have_applied_yet() {
    let mut world = World::new().await;
    world.add_follower().await;
    let terminal = world.burn();
    world.log.catch_up();
    let code = world.sell_code();
    let ticket = terminal.hello(&world).await;
    let prepared = terminal.seal_activation(&world, &ticket, &terminal.activation_body(Some(code)));
    let send = |world: &World| {
        let message = prepared.message.clone();
        world.send(FOLLOWER, UpKind::Activation, &terminal.source, &terminal.name(), message)
    };
    let mut inbox = send(&world);
    until_parked(&world, 1).await;
    world.clock.advance(1_000);
    let answer = answered(&mut inbox).await;
    assert_eq!(
        reason(&answer),
        RejectionReason::Unavailable,
        "unsealed: the agent keeps its code and asks again"
    );

    let mut inbox = send(&world);
    until_parked(&world, 2).await;
    world.log.catch_up();
    let answer = answered(&mut inbox).await;
    let opened = open_activation_answer(&prepared.exporter, &prepared.message, &answer);
    std::assert_matches!(opened, Ok((_, Answer::Granted(_))));
    let charged = |summary: &RejectionSummary| summary.entries.iter().any(|entry| entry.device.is_some());
    assert!(!world.summaries().iter().any(charged), "nobody guessed");
}

#[tokio::test]
async fn rule_9_a_message_that_claims_an_impossible_log_index_is_finally_refused_as_unavailable() {
    let mut world = World::new().await;
    world.add_follower().await;
    let terminal = world.burn();
    let mut live = terminal.activate(&mut world).await;
    world.log.catch_up();
    live.seen = u64::MAX;
    let message = terminal.seal_heartbeat(&mut live);
    let name = terminal.name();
    let mut inbox = world.send(FOLLOWER, UpKind::Heartbeat, &terminal.source, &name, message);
    until_parked(&world, 1).await;
    world.clock.advance(1_000);
    let answer = answered(&mut inbox).await;
    assert_eq!(reason(&answer), RejectionReason::Unavailable);
}

#[tokio::test]
async fn rule_7_a_terminal_that_saw_a_lost_part_of_the_log_is_served_once_the_node_is_up_to_date() {
    let mut world = World::new().await;
    let (restored, other) = (world.burn(), world.burn());
    let mut live = restored.activate(&mut world).await;
    let mut others = other.activate(&mut world).await;
    live.seen = 1_000_000;
    let message = restored.seal_heartbeat(&mut live);
    let mut inbox = world.send(0, UpKind::Heartbeat, &restored.source, &restored.name(), message.clone());
    world.until_counted(0, |counters| counters.parked > 0).await;
    // The clock must show that the next batch began after the message came.
    world.clock.advance(1);
    other.beat(&world, &mut others).await;
    let verdict = restored.accept(&mut live, &message, &answered(&mut inbox).await);
    assert_eq!(verdict.status, HeartbeatStatus::Committed);
}

#[tokio::test]
async fn rule_7_after_a_restore_a_lone_terminal_and_its_retries_are_answered() {
    let mut world = World::new().await;
    let terminal = world.burn();
    let mut live = terminal.activate(&mut world).await;
    live.seen = 1_000_000;
    let message = terminal.seal_heartbeat(&mut live);
    for expected in [HeartbeatStatus::Committed, HeartbeatStatus::Retried, HeartbeatStatus::Retried] {
        let answer = world.ask(UpKind::Heartbeat, &terminal.source, &terminal.name(), message.clone()).await;
        assert_eq!(terminal.accept(&mut live, &message, &answer).status, expected);
    }
}

#[tokio::test]
async fn rule_7_an_epoch_lost_in_a_restore_gets_an_explicit_response() {
    let mut world = World::new().await;
    let (terminal, other) = (world.burn(), world.burn());
    let mut live = terminal.activate(&mut world).await;
    let cluster = world.keyring.cluster;
    let restored = ClusterCreated { cluster, generation: Generation(2), heartbeat_millis: HEARTBEAT_MILLIS };
    world.commit(&[restored.into()]);
    live.seen = 1_000_000;
    // Use another device's id, for which the log has no such epoch.
    let message = terminal.seal_heartbeat(&mut live);
    let mut forgotten = message.clone();
    forgotten[4..20].copy_from_slice(other.id.as_bytes());
    let answer = world.ask(UpKind::Heartbeat, &other.source, &other.name(), forgotten).await;
    assert_eq!(reason(&answer), RejectionReason::NotAuthentic, "a hint to resume");
}

#[tokio::test]
async fn rule_9_parking_is_bounded_per_nats_user() {
    let mut world = World::new().await;
    world.add_follower().await;
    let terminal = world.burn();
    let mut live = terminal.activate(&mut world).await;
    let mut inboxes = Vec::new();
    for _ in 0..40 {
        let message = terminal.seal_heartbeat(&mut live);
        let name = terminal.name();
        inboxes.push(world.send(FOLLOWER, UpKind::Heartbeat, &terminal.source, &name, message));
    }
    world.admitted(FOLLOWER).await;
    let told = inboxes.iter_mut().filter_map(|inbox| inbox.try_recv().ok());
    let told: Vec<_> = told.map(|message| reason(&message.payload)).collect();
    assert_eq!(told, vec![RejectionReason::Unavailable; 24], "sixteen wait, the others hear so at once");
}
