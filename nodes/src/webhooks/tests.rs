//! Tests of cursors, and of gaps (events that no node has anymore).

mod refusals;

use super::counters::WebhookCounters;
use super::delivery_worker::DeliveryWorker;
use super::*;
use crate::config::Secret;
use crate::raft::snapshot::SnapshotStore;
use events::ids::DeviceId;
use events::log::keys::{KeyEncryptionKey, SegmentKeys};
use events::time::Timestamp;
use events::vocabulary::shared::Legitimacy;
use nodes_storage::CURSORS_FILE;
use nodes_storage::disk::OsDisk;
use nodes_storage::node_history::NodeHistory;
use nodes_storage::snapshot_file::{SnapshotFiles, SnapshotOptions};
use platform::clock::SystemClock;
use platform::entropy::OsEntropy;
use projector::{Change, Projector};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

fn change() -> Change {
    let device = DeviceId::from_bytes([1; 16]);
    Change::Legitimacy { device, from: Legitimacy::Provisioned, to: Legitimacy::Legitimate, stolen: false }
}

/// Takes one request and returns its text.
async fn take_one(listener: &TcpListener) -> String {
    let (mut stream, _) = listener.accept().await.unwrap();
    let mut text = Vec::new();
    while !text.ends_with(b"}") {
        assert!(stream.read_buf(&mut text).await.unwrap() > 0);
    }
    stream.write_all(testkit::http::response(204, "", "").as_bytes()).await.unwrap();
    String::from_utf8(text).unwrap()
}

/// `PastChanges` for a node that has no log.
fn no_past(dir: &std::path::Path, projector: &SharedProjector) -> PastChanges {
    let cluster = ClusterId::from_bytes([7; 16]);
    let keys = SegmentKeys::new(vec![KeyEncryptionKey::new(1, [1; 32])]).unwrap();
    let archive = NodeHistory::new(Arc::new(OsDisk), Vec::new(), keys.clone());
    let options = SnapshotOptions { dir: dir.join("snapshots"), cluster, node: 1, keys, reserve_bytes: 0 };
    let snapshots = SnapshotFiles::open(Arc::new(OsDisk), Arc::new(OsEntropy), options).unwrap();
    PastChanges::new(Arc::new(archive), Arc::new(SnapshotStore(snapshots)), projector.clone(), 10)
}

fn delivery_worker(
    dir: &std::path::Path,
    url: String,
    projector: &SharedProjector,
    cursors: Arc<Cursors>,
) -> DeliveryWorker {
    let hook = WebhookConfig {
        name: "pager".to_owned(),
        url: Secret::new(url),
        secret: SigningSecret::parse("whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw").unwrap(),
        events: vec!["device.restricted".to_owned()],
        ca_file: None,
        proxy: None,
        timeout_ms: 10_000,
    };
    let to = Destination {
        cluster: ClusterId::from_bytes([7; 16]),
        receiver: Arc::new(Receiver::open(&hook).unwrap()),
        cursors,
        clock: Arc::new(SystemClock::new()),
        entropy: Arc::new(OsEntropy),
        counters: Arc::new(WebhookCounters::new("pager")),
    };
    DeliveryWorker {
        lineage: events::log::takeover::Lineage::default(),
        hook: Arc::new(hook),
        to,
        projector: projector.clone(),
        past_changes: no_past(dir, projector),
    }
}

#[tokio::test]
async fn undelivered_events_missing_from_the_log_are_reported_once_as_a_gap_and_delivery_continues() {
    let dir = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let projector = SharedProjector::new(Projector::new());
    let cursors = Arc::new(Cursors::open(Arc::new(OsDisk), dir.path().join(CURSORS_FILE), 0));
    let last = 2 * 8 * crate::feed::LIVE_KEPT as u64;
    (1..=last).for_each(|index| projector.feed().tell(index, Timestamp::ZERO, vec![change()]));
    cursors.begin("pager", 0);
    let delivery_worker = delivery_worker(dir.path(), url, &projector, cursors.clone());
    let counters = delivery_worker.to.counters.clone();
    let carrying = tokio::spawn(delivery_worker.run());
    let told = take_one(&listener).await;
    let from = last / 2 + 1;
    assert!(told.contains("webhook.gap") && told.contains(&format!("\"from\":{from}")), "{told}");
    let mut moved = cursors.moved();
    moved.wait_for(|at| at["pager"] == last).await.unwrap();
    assert_eq!(counters.read(0, true).gaps, 1);
    carrying.abort();
}

#[tokio::test]
async fn a_peers_higher_cursor_counts_and_one_beyond_the_log_does_not() {
    let dir = tempfile::tempdir().unwrap();
    let cursors = Cursors::open(Arc::new(OsDisk), dir.path().join(CURSORS_FILE), 40);
    assert_eq!(cursors.begin("pager", 43), 40, "a new one is told what came since this node began");
    cursors.learn(&[("pager".to_owned(), 30), ("other".to_owned(), 7)].into());
    assert_eq!(cursors.begin("pager", 50), 40);
    cursors.learn(&[("pager".to_owned(), 45)].into());
    assert_eq!(cursors.begin("pager", 50), 45);
    assert_eq!(cursors.begin("other", 3), 3);
}

#[tokio::test(start_paused = true)]
async fn without_changes_the_cursor_advances_with_the_log() {
    let dir = tempfile::tempdir().unwrap();
    let projector = SharedProjector::new(Projector::new());
    let cursors = Arc::new(Cursors::open(Arc::new(OsDisk), dir.path().join(CURSORS_FILE), 0));
    let url = "http://127.0.0.1:9/".to_owned();
    let carrying = tokio::spawn(delivery_worker(dir.path(), url, &projector, cursors.clone()).run());
    projector.feed().tell(700, Timestamp::ZERO, vec![]);
    cursors.moved().wait_for(|at| at.get("pager") == Some(&700)).await.unwrap();
    carrying.abort();
}

#[test]
fn a_damaged_cursor_file_does_not_stop_the_node_and_retained_events_are_redelivered() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join(CURSORS_FILE);
    let kept = std::collections::BTreeMap::from([("pager", 40), ("siem", 9)]);
    nodes_storage::json_file::persist(&OsDisk, &file, &kept).unwrap();
    let restored = Cursors::open(Arc::new(OsDisk), file.clone(), 20);
    assert_eq!(restored.begin("pager", 30), 20, "entries 21 to 30 of the restored log are new");
    assert_eq!(restored.begin("siem", 30), 9);

    std::fs::write(&file, r#"{"pager":4"#).unwrap();
    let damaged = Cursors::open(Arc::new(OsDisk), file, 50);
    assert_eq!(damaged.begin("pager", 50), 0);
    damaged.learn(&[("siem".to_owned(), 9)].into());
    assert_eq!(damaged.begin("siem", 50), 9, "a peer knows it");
}
