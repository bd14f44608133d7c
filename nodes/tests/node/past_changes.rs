//! Tests reading past changes, across a restart and with pagination.

use crate::support::device::Device;
use crate::support::members::{Members, lot_created};
use crate::support::served::{served, served_by};
use crate::support::{PATIENCE, in_time};
use crate::whole::House;
use nodes_api::{LiveEvent, PastEventPage, RefusalCode};
use reqwest::StatusCode;
use serde_json::json;

#[tokio::test(flavor = "multi_thread")]
async fn a_node_restarted_from_a_snapshot_knows_earlier_changes() {
    let house = House::new(1);
    let node = house.start_all().await.pop().unwrap();
    let events = Device::new().life_of_a_clone();
    node.core().proposer().propose_events(&events).await.unwrap();
    let told = node.core().projector().feed().subscribe(Some(0)).kept;
    assert!(!told.is_empty());
    node.core().raft().trigger().snapshot().await.unwrap();
    let made = node.core().raft().wait(Some(PATIENCE));
    made.metrics(|metrics| metrics.snapshot.is_some(), "a snapshot").await.unwrap();
    in_time("an orderly end", node.stop()).await.unwrap();

    let node = house.start_all().await.pop().unwrap();
    let subscribed = node.core().projector().feed().subscribe(Some(0));
    assert_eq!(subscribed.gap, None);
    assert!(told.iter().all(|changed| subscribed.kept.contains(changed)));
    in_time("an orderly end", node.stop()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn past_changes_that_are_not_in_memory_are_paged_from_the_log() {
    let (served, device) = (served().await, Device::new());
    for event in device.life_of_a_clone() {
        served.members.core(1).proposer().propose_events(&[event]).await.unwrap();
    }
    let pages = async || {
        let (mut all, mut after) = (Vec::new(), 0);
        loop {
            let page: PastEventPage = served.get(&format!("/v1/events/past?after={after}&limit=1")).await;
            assert!(page.events.len() <= 1);
            all.extend(page.events);
            match page.next {
                Some(next) => after = next,
                None => return all,
            }
        }
    };
    let at_hand: Vec<LiveEvent> = pages().await;
    assert!(at_hand.len() > 1, "{at_hand:?}");
    // As after a snapshot took the place of the state.
    let core = served.members.core(1);
    let feed = core.projector().feed();
    feed.stand_at(feed.applied());
    assert_eq!(pages().await, at_hand);

    // Changes after the newest snapshot are replayed from it.
    core.raft().trigger().snapshot().await.unwrap();
    let made = core.raft().wait(Some(PATIENCE));
    let metrics = made.metrics(|metrics| metrics.snapshot.is_some(), "a snapshot").await.unwrap();
    let after = metrics.snapshot.unwrap().index;
    let order = json!({ "kind": "notify", "by": "kim", "reason": "look" });
    let (ordered, _) = served.post(&format!("/v1/devices/{}/operations", device.id()), &order).await;
    assert_eq!(ordered, StatusCode::OK);
    let later = format!("/v1/events/past?after={after}");
    let at_hand: PastEventPage = served.get(&later).await;
    assert!(!at_hand.events.is_empty());
    feed.stand_at(feed.applied());
    assert_eq!(served.get::<PastEventPage>(&later).await, at_hand);
}

#[tokio::test(flavor = "multi_thread")]
async fn history_replayed_at_startup_is_not_counted_as_traffic() {
    let mut members = Members::start(1).await;
    let lots: Vec<_> = (0..500).map(lot_created).collect();
    let index = members.core(1).proposer().propose_events(&lots).await.unwrap().index;
    members.kill(1).await;
    let before = members.measures(1).events.get();
    members.open(1).await;
    members.all_applied(index).await;
    assert!(before >= 500 && members.measures(1).events.get() < before + 500);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lacks_the_beginning_of_its_log_refuses_back_tests() {
    let mut members = Members::start(1).await;
    members.leader().await;
    // A start ends the first segment.
    members.kill(1).await;
    members.open(1).await;
    members.leader().await;
    let served = served_by(members, |_| ()).await;
    let raft = served.members.core(1).raft();
    raft.trigger().snapshot().await.unwrap();
    raft.wait(Some(PATIENCE)).metrics(|metrics| metrics.purged.is_some(), "a purge").await.unwrap();
    std::fs::remove_file(served.members.data(1).join("log/segment-0000000000000001.log")).unwrap();
    let rules = json!({ "policies": projector::policy::SHIPPED });
    let (_, refusal) = served.refused("/v1/scenarios/back-test", &rules).await;
    assert_eq!(refusal.code, RefusalCode::Declined);
    assert!(refusal.message.starts_with("nothing was tested: entry 0"), "{refusal:?}");
}
