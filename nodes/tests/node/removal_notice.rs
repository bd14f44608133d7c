//! Forged and replayed notices that a node was removed, with real sockets and TLS.

use crate::support::authority::Authority;
use crate::support::members::{config, roster, timers};
use crate::support::{CLUSTER, in_time};
use events::ids::NodeId;
use futures::future::BoxFuture;
use nodes::peers::tls::PeerTls;
use nodes::peers::watch::PeerWatch;
use nodes::peers::{PeerReply, PeerRequest, PeerServer, PeerService, PeerStatus, Roster, TonicTransport};
use nodes::supervisor::Supervisor;
use nodes_storage::disk::OsDisk;
use parking_lot::Mutex;
use platform::fake_clock::FakeClock;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::net::TcpListener;

/// Refuses every call with the notice for this node, if there is one.
#[derive(Default)]
struct Notifier(Mutex<Option<NodeId>>);

impl PeerService for Notifier {
    fn answer(&self, _: NodeId, _: PeerRequest) -> BoxFuture<'_, PeerReply> {
        let notice = self.0.lock().map(|node| format!("node {node} was removed from the cluster"));
        Box::pin(std::future::ready(
            notice.map_or(PeerReply::Status(PeerStatus::default()), PeerReply::Refused),
        ))
    }
}

/// For each of the `notices`, whether node 2 then believes that it was removed. They come from the address of node 1,
/// with a certificate for `named`.
async fn beliefs(is_own_ca: bool, named: NodeId, notices: &[Option<NodeId>]) -> Vec<bool> {
    let (dir, authority, foreign) = (TempDir::new().unwrap(), Authority::new(), Authority::new());
    let tls = |issuer: &Authority, node: NodeId| {
        let files = issuer.member_files(&dir.path().join(format!("tls-{node}")), (CLUSTER, node), &authority);
        PeerTls::load(&files).unwrap()
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut config = config(dir.path(), 2, 2, timers());
    config.members[0].address = listener.local_addr().unwrap().to_string();
    std::fs::create_dir_all(&config.data_directory).unwrap();
    let (supervisor, notifier) = (Supervisor::default(), Arc::new(Notifier(Mutex::new(notices[0]))));
    let _server = PeerServer::start(
        &supervisor,
        listener,
        tls(if is_own_ca { &authority } else { &foreign }, named).server,
        (CLUSTER, 1),
        roster(dir.path(), 1, 2),
        Arc::default(),
        notifier.clone(),
    );
    let open = || Arc::new(Roster::open(&config, Arc::new(OsDisk)));
    let transport = TonicTransport::new(CLUSTER, 2, tls(&authority, 2).client, Duration::from_secs(5));
    let watch = PeerWatch::start(&supervisor, open(), Arc::new(transport), Arc::new(FakeClock::running()));
    let (mut rounds, mut beliefs) = (watch.reports(), Vec::new());
    for notice in notices {
        *notifier.0.lock() = *notice;
        for _ in 0..3 {
            rounds.mark_unchanged();
            in_time("a round of reports", rounds.changed()).await.unwrap();
        }
        beliefs.push(open().is_removed());
    }
    beliefs
}

#[tokio::test(flavor = "multi_thread")]
async fn a_notice_needs_the_certificate_of_the_member_that_was_called() {
    assert_eq!(beliefs(false, 1, &[Some(2)]).await, [false]);
    assert_eq!(beliefs(true, 3, &[Some(2)]).await, [false]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_notice_for_another_node_is_ignored_and_a_false_one_ends_when_all_members_accept_the_node() {
    assert_eq!(beliefs(true, 1, &[Some(12), Some(2), None]).await, [false, true, false]);
}
