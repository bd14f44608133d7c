//! Tests that the leader delivers webhooks in order, signed and at least once, and that receivers block nothing.

use crate::support::device::Device;
use crate::support::in_time;
use crate::support::listener::{Delivery, Listener, Mood, SECRET, is_signed};
use crate::support::members::{Members, lot_created};
use crate::support::served::{TOKEN, served_under};
use events::ids::{DeviceId, Generation, LogIndex, NodeId};
use events::vocabulary::OperationOrdered;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::OperationKind;
use nodes::config::WebhookConfig;
use nodes::webhooks::SigningSecret;
use nodes::webhooks::event::EventKind;
use nodes_api::Status;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

async fn propose(members: &Members, event: events::vocabulary::Event) -> LogIndex {
    let leader = members.leader().await;
    in_time("a commit", members.core(leader).proposer().propose_events(&[event])).await.unwrap().index
}

/// Commits another notify command from an operator for the device.
async fn notify(members: &Members, device: DeviceId, reason: &str) -> LogIndex {
    let cause = Cause::Operator { name: "kim".to_owned(), reason: reason.to_owned() };
    let expires = events::time::Timestamp::ZERO;
    propose(members, OperationOrdered { kind: OperationKind::Notify, device, cause, expires }.into()).await
}

/// A device whose clone was found and restricted.
async fn a_clone(members: &Members) -> DeviceId {
    let device = Device::new();
    for event in device.life_of_a_clone() {
        propose(members, event).await;
    }
    device.id()
}

/// A device that is in order.
async fn a_terminal(members: &Members) -> DeviceId {
    let device = Device::new();
    for event in device.life() {
        propose(members, event).await;
    }
    device.id()
}

fn reasons(taken: &[Delivery]) -> Vec<String> {
    let notified = taken.iter().filter(|delivery| delivery.field("type") == "device.notified");
    notified.map(|delivery| delivery.event["data"]["reason"].as_str().unwrap().to_owned()).collect()
}

fn told(taken: &[Delivery], kind: &str) -> bool {
    taken.iter().any(|delivery| delivery.field("type") == kind)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clone_is_reported_as_signed_cloudevents_in_log_order() {
    let listener = Listener::start(Mood::Takes).await;
    let members = Members::telling(1, vec![listener.webhook("pager", &[])]).await;
    let device = a_clone(&members).await;
    let taken = listener.until("the restriction", |taken| told(taken, "device.restricted")).await;
    let types: Vec<&str> = taken.iter().map(|delivery| delivery.field("type")).collect();
    let place =
        |kind: &str| types.iter().position(|of| *of == kind).unwrap_or_else(|| panic!("{kind}: {types:?}"));
    assert!(place("device.legitimate") < place("device.flagged"), "{types:?}");
    assert!(place("device.flagged") < place("operation.ordered"), "{types:?}");
    for delivery in &taken {
        assert_eq!(delivery.field("specversion"), "1.0");
        assert_eq!(delivery.field("source"), format!("urn:muster:{}", crate::support::CLUSTER));
        assert_eq!(delivery.headers["content-type"], "application/cloudevents+json");
        assert_eq!(delivery.headers["webhook-id"], delivery.field("id"));
        assert!(is_signed(SECRET, &delivery.headers, &delivery.body));
    }
    let flagged = &taken[place("device.flagged")];
    assert_eq!(flagged.field("subject"), device.to_string());
    assert_eq!(flagged.event["data"]["rule_name"], "clone");
    assert!(!flagged.event["data"]["evidence"].as_array().unwrap().is_empty());
    let ids: BTreeSet<&str> = taken.iter().map(|delivery| delivery.field("id")).collect();
    assert_eq!(ids.len(), taken.len(), "each once");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receiver_that_hangs_slows_neither_the_log_nor_another_receiver_and_misses_nothing() {
    let (dead, healthy) = (Listener::start(Mood::Hangs).await, Listener::start(Mood::Takes).await);
    let hooks =
        vec![dead.webhook("dead", &["device.notified"]), healthy.webhook("healthy", &["device.notified"])];
    let members = Members::telling(1, hooks).await;
    let device = a_terminal(&members).await;
    notify(&members, device, "0").await;
    dead.asked(1).await;
    let expected: Vec<String> = (0..50).map(|n| n.to_string()).collect();
    for reason in &expected[1..] {
        notify(&members, device, reason).await;
    }
    let taken = healthy.until("all of them", |taken| taken.len() == expected.len()).await;
    assert_eq!(reasons(&taken), expected);
    assert!(dead.taken().is_empty(), "it hangs all the while");
    dead.mood.send_replace(Mood::Takes);
    let taken = dead.until("all of them, late", |taken| taken.len() == expected.len()).await;
    assert_eq!(reasons(&taken), expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_next_leader_resumes_delivery_where_the_last_one_stopped() {
    let listener = Listener::start(Mood::Takes).await;
    let mut members = Members::telling(3, vec![listener.webhook("pager", &["device.notified"])]).await;
    let device = a_terminal(&members).await;
    notify(&members, device, "a").await;
    let told = notify(&members, device, "b").await;
    listener.until("the first two", |taken| taken.len() == 2).await;
    for node in 1..=3 {
        kept(&members, node, told).await;
    }
    // From here on nothing gets through: what comes now waits for the next leader.
    listener.mood.send_replace(Mood::Answers(503));
    let last = notify(&members, device, "c").await;
    members.all_applied(last).await;
    let leader = members.leader().await;
    members.kill(leader).await;
    listener.mood.send_replace(Mood::Takes);
    notify(&members, device, "d").await;
    let taken =
        listener.until("the last two", |taken| reasons(taken).ends_with(&["c".into(), "d".into()])).await;
    let mut firsts = reasons(&taken);
    firsts.dedup();
    // At least once: deliveries that the old leader had not yet reported may be repeated, with the same id.
    let ids: BTreeSet<&str> = taken.iter().map(|delivery| delivery.field("id")).collect();
    assert_eq!(ids.len(), 4, "{firsts:?}");
    assert_eq!(firsts[..2], ["a", "b"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_delivered_before_a_restart_is_not_delivered_again() {
    let listener = Listener::start(Mood::Takes).await;
    let mut members = Members::telling(1, vec![listener.webhook("pager", &["device.notified"])]).await;
    let device = a_terminal(&members).await;
    let last = notify(&members, device, "before").await;
    listener.until("the first", |taken| taken.len() == 1).await;
    kept(&members, 1, last).await;
    members.kill(1).await;
    members.open(1).await;
    notify(&members, device, "after").await;
    let taken = listener.until("the second", |taken| told_reason(taken, "after")).await;
    assert_eq!(reasons(&taken), ["before", "after"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn events_no_longer_in_memory_are_delivered_from_the_log() {
    let listener = Listener::start(Mood::Takes).await;
    let mut members = Members::telling(1, vec![listener.webhook("pager", &["device.notified"])]).await;
    let device = a_terminal(&members).await;
    let told = notify(&members, device, "told").await;
    listener.until("the first", |taken| taken.len() == 1).await;
    kept(&members, 1, told).await;
    listener.mood.send_replace(Mood::Answers(503));
    notify(&members, device, "missed").await;
    notify(&members, device, "missed too").await;
    // The next start begins with this state, which does not contain what led to it.
    snapshot(&members, 1).await;
    members.kill(1).await;
    listener.mood.send_replace(Mood::Takes);
    members.open(1).await;
    notify(&members, device, "new").await;
    let taken = listener.until("all of them", |taken| told_reason(taken, "new")).await;
    assert_eq!(reasons(&taken), ["told", "missed", "missed too", "new"]);
    assert!(!told_of_a_gap(&taken));
    assert_eq!((members.core(1).webhook_readings())()[0].gaps, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receiver_is_told_of_a_restore_once() {
    let listener = Listener::start(Mood::Takes).await;
    let mut members = Members::telling(1, vec![listener.webhook("pager", &["device.notified"])]).await;
    let device = a_terminal(&members).await;
    notify(&members, device, "before").await;
    listener.until("the first", |taken| taken.len() == 1).await;
    let cluster = crate::support::CLUSTER;
    propose(
        &members,
        events::vocabulary::ClusterCreated { cluster, generation: Generation(2), heartbeat_millis: 1_000 }
            .into(),
    )
    .await;
    let taken = listener.until("the gap", told_of_a_gap).await;
    assert!(taken[1].event["data"]["restored_at"].is_u64());
    kept(&members, 1, notify(&members, device, "after").await).await;
    members.kill(1).await;
    members.open(1).await;
    notify(&members, device, "restarted").await;
    listener.until("the last", |taken| told_reason(taken, "restarted")).await;
    assert_eq!(listener.types(), ["device.notified", "webhook.gap", "device.notified", "device.notified"]);
}

fn told_of_a_gap(taken: &[Delivery]) -> bool {
    told(taken, nodes::webhooks::event::GAP)
}

async fn snapshot(members: &Members, node: NodeId) {
    members.core(node).raft().trigger().snapshot().await.unwrap();
    let made = members.core(node).raft().wait(Some(crate::support::PATIENCE));
    made.metrics(|metrics| metrics.snapshot.is_some(), "a snapshot").await.unwrap();
}

/// Waits until a member's disk says that all up to `index` was delivered.
async fn kept(members: &Members, node: NodeId, index: LogIndex) {
    let file = members.data(node).join("webhooks.json");
    let cursor = || {
        let cursors =
            // Parse only the JSON. The line after it is its integrity check.
            serde_json::Deserializer::from_slice(&std::fs::read(&file).ok()?)
                .into_iter::<BTreeMap<String, LogIndex>>()
                .next()?
                .ok()?;
        cursors.get("pager").copied()
    };
    in_time(&format!("the cursor on the disk of node {node}"), async {
        while cursor() < Some(index) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

fn told_reason(taken: &[Delivery], reason: &str) -> bool {
    reasons(taken).iter().any(|told| told == reason)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_that_the_receiver_refuses_is_skipped_and_a_failed_delivery_is_tried_again() {
    let listener = Listener::start(Mood::Answers(422)).await;
    let members = Members::telling(1, vec![listener.webhook("pager", &["device.notified"])]).await;
    let device = a_terminal(&members).await;
    notify(&members, device, "refused").await;
    let reading = || (members.core(1).webhook_readings())().remove(0);
    in_time("the refusal", async {
        while reading().refused == 0 {
            tokio::task::yield_now().await;
        }
    })
    .await;
    listener.mood.send_replace(Mood::Answers(500));
    notify(&members, device, "tried again").await;
    listener.asked(3).await;
    listener.mood.send_replace(Mood::Takes);
    let taken = listener.until("the second", |taken| !taken.is_empty()).await;
    assert_eq!(reasons(&taken), ["tried again"]);
    let reading = reading();
    assert_eq!((reading.refused, reading.gaps), (1, 0));
    assert!(reading.failed >= 1, "{reading:?}");
}

const NEW_SECRET: &str = "whsec_C2FVsBQIhrscChlQIMV+b5sSYspob7oD";

#[tokio::test(flavor = "multi_thread")]
async fn a_receiver_that_rejects_the_signature_misses_nothing_once_that_is_fixed() {
    let listener = Listener::start(Mood::Verifies(NEW_SECRET)).await;
    let members = Members::telling(1, vec![listener.webhook("pager", &["device.notified"])]).await;
    let device = a_terminal(&members).await;
    notify(&members, device, "kept").await;
    // The event, and the test event that distinguishes a rejected signature from a rejected event.
    listener.asked(2).await;
    listener.mood.send_replace(Mood::Verifies(SECRET));
    let taken = listener.until("what was refused with 400", |taken| told_reason(taken, "kept")).await;
    assert_eq!(reasons(&taken), ["kept"]);
    assert_eq!((members.core(1).webhook_readings())()[0].refused, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn during_secret_rotation_receivers_verify_a_delivery_with_the_old_or_the_new_secret() {
    for secret in [SECRET, NEW_SECRET] {
        let listener = Listener::start(Mood::Verifies(secret)).await;
        let mut webhook = listener.webhook("pager", &["device.notified"]);
        webhook.secret = SigningSecret::parse(&format!("{NEW_SECRET}\n{SECRET}")).unwrap();
        let members = Members::telling(1, vec![webhook]).await;
        let device = a_terminal(&members).await;
        notify(&members, device, "taken").await;
        listener.until("the event", |taken| told_reason(taken, "taken")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_receiver_that_answers_gone_gets_no_more_events() {
    let listener = Listener::start(Mood::Answers(410)).await;
    let other = Listener::start(Mood::Takes).await;
    let hooks =
        vec![listener.webhook("gone", &["device.notified"]), other.webhook("pager", &["device.notified"])];
    let members = Members::telling(1, hooks).await;
    let device = a_terminal(&members).await;
    notify(&members, device, "first").await;
    listener.asked(1).await;
    listener.mood.send_replace(Mood::Takes);
    notify(&members, device, "second").await;
    other.until("both", |taken| taken.len() == 2).await;
    // It would have tried again after a second at most.
    tokio::time::sleep(Duration::from_millis(1_500)).await;
    assert_eq!(listener.types(), Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_webhook_gets_the_events_that_it_selects_and_none_from_before_it_was_added() {
    let listener = Listener::start(Mood::Takes).await;
    let mut members = Members::start(1).await;
    let device = a_terminal(&members).await;
    members.kill(1).await;
    members.tell(vec![listener.webhook("late", &["device.*"])]);
    members.open(1).await;
    notify(&members, device, "now").await;
    propose(&members, lot_created(7)).await;
    notify(&members, device, "and now").await;
    let taken = listener.until("both", |taken| taken.len() >= 2).await;
    assert_eq!(reasons(&taken), ["now", "and now"]);
    assert_eq!(listener.types(), ["device.notified", "device.notified"], "orders were not asked for");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_reports_its_receivers_so_that_differences_between_nodes_are_found() {
    let listener = Listener::start(Mood::Takes).await;
    let said = async |hooks: Vec<WebhookConfig>| {
        let served = served_under(1, |config| config.webhooks = hooks).await;
        let status: Status = served.get("/v1/status").await;
        let digest = status.webhook_receivers;
        let (_, metrics) = served.asked(TOKEN, "/metrics").await;
        assert!(metrics.contains(&format!("\nmuster_webhook_receivers_digest {digest}\n")), "{metrics}");
        digest
    };
    let pager = said(vec![listener.webhook("pager", &[])]).await;
    assert_eq!(said(vec![listener.webhook("pager", &[])]).await, pager);
    assert_ne!(said(vec![listener.webhook("siem", &[])]).await, pager);
    assert_eq!(said(vec![]).await, 0);
}

/// (name, …) of each row of the guide.
#[test]
fn the_guide_names_every_event_and_no_other() {
    let rows = include_str!("../../../docs/reference/webhooks.md")
        .lines()
        .filter_map(|line| line.strip_prefix("| `"));
    let documented: Vec<&str> =
        rows.filter_map(|row| row.split('`').next()).filter(|name| name.contains('.')).collect();
    let mut known: Vec<&str> = EventKind::ALL.iter().map(|kind| kind.as_str()).collect();
    known.extend([nodes::webhooks::event::GAP, nodes::webhooks::event::TEST]);
    assert_eq!(documented, known);
}
