//! What a faulty member gains from the messages of an expiry.

use crate::support::members::{Members, lot_created};
use crate::support::{PATIENCE, in_time};
use events::ids::NodeId;
use events::vocabulary::RetentionChanged;
use events::vocabulary::retention::RetentionChange;
use futures::future::BoxFuture;
use nodes::peers::message::HistoryRequest;
use nodes::peers::{PeerAddress, PeerReply, PeerRequest, PeerService};
use nodes_api::health_issues::EXPIRY_BLOCKED;
use std::sync::Arc;
use std::time::Duration;

/// A member that reports another state than it has computed.
struct ForgesDigest(Arc<dyn PeerService>);

impl PeerService for ForgesDigest {
    fn answer(&self, from: NodeId, request: PeerRequest) -> BoxFuture<'_, PeerReply> {
        Box::pin(async move {
            let mut reply = self.0.answer(from, request).await;
            if let PeerReply::PreparedHorizon(Some(horizon)) = &mut reply {
                horizon.digest[0] ^= 1;
            }
            reply
        })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_differing_digest_keeps_the_history_and_is_reported() {
    let members = Members::start_behind(3, |service| Arc::new(ForgesDigest(service))).await;
    let core = members.core(members.leader().await);
    let change = RetentionChange::MaxAge { millis: Some(1_000), delay_millis: 0 };
    let set = RetentionChanged { change, by: "kim".into(), reason: "test".into() };
    let is_blocked =
        |node| format!("{:?}", members.measures(node).health_issues.raised()).contains(EXPIRY_BLOCKED.code);
    let reported = async {
        while !(1..=3).any(is_blocked) {
            let _unless_it_has_no_leader = core.proposer().propose_events(&[set.clone().into()]).await;
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    };
    in_time("a health issue", reported).await;
    assert!(core.projector().read(|state| state.retention().horizon.is_none()));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_for_a_horizon_that_is_not_due_stores_nothing() {
    let members = Members::start(3).await;
    let (leader, follower) = (members.leader().await, members.a_follower().await);
    members.core(leader).proposer().propose_events(&[lot_created(1)]).await.unwrap();
    let (index, stamp) = members.core(leader).projector().read(|state| (state.applied(), state.stamp()));
    let to = PeerAddress { node: follower, address: String::new() };
    for _ in 0..3 {
        let request = PeerRequest::History(HistoryRequest::PrepareHorizon { index, stamp });
        let reply = members.transport(leader).call(&to, request, PATIENCE).await.unwrap();
        std::assert_matches!(reply, PeerReply::PreparedHorizon(None));
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    assert!(!members.data(follower).join("horizon").exists());
}
