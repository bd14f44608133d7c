//! A rolling upgrade: members of two levels in one cluster, until the last one is new.

use crate::automation::Strayed;
use crate::checkpoints::{all_compared, sign};
use crate::support::in_time;
use crate::support::members::Members;
use crate::support::served::{Served, TOKEN, served_by};
use events::batch::{Batch, BatchId};
use events::ids::NodeId;
use events::limits::DIGEST_INDEX_INTERVAL;
use events::time::Timestamp;
use events::vocabulary::{ClockJumpDoubted, Event, LevelRaised, RequestKeyed, Tick};
use futures::future::BoxFuture;
use nodes::applied_tree::Verdict;
use nodes::leader::levels::OLDEST_SERVED;
use nodes::node::core::Core;
use nodes::peers::watch::PeerReports;
use nodes::peers::{PeerReply, PeerRequest, PeerService};
use nodes::proposer::ProposeError;
use nodes_api::health_issues::UPGRADE_INCOMPLETE;
use nodes_api::{Done, RefusalCode, Status};
use projector::{Outcome, Outcomes, SNAPSHOT_VERSION, StateDigest};
use serde_json::json;
use std::sync::Arc;

/// Emulates an older member, which reports another feature level and so another digest of the same state.
struct Older<const LEVEL: u16>(Arc<dyn PeerService>);

impl<const LEVEL: u16> PeerService for Older<LEVEL> {
    fn answer(&self, from: NodeId, request: PeerRequest) -> BoxFuture<'_, PeerReply> {
        Box::pin(async move {
            let mut reply = self.0.answer(from, request).await;
            if let PeerReply::Status(status) = &mut reply {
                status.level = LEVEL;
                for at in &mut status.digests {
                    (at.level, at.digest) = (LEVEL, StateDigest([4; 32]));
                }
            }
            reply
        })
    }
}

/// Waits for a matching report about `peer`, then for two more rounds, so that the first has been evaluated.
async fn heard(core: &Core, peer: NodeId, says: impl Fn(&nodes::peers::PeerStatus) -> bool) {
    let mut reports = core.reports();
    let told = |reports: &Arc<PeerReports>| {
        reports.get(&peer).and_then(|report| report.status.as_ref()).is_some_and(&says)
    };
    in_time("a report", reports.wait_for(told)).await.unwrap();
    for _ in 0..2 {
        in_time("another round", reports.changed()).await.unwrap();
    }
}

/// A cluster of three, one of whose members is older.
async fn mixed() -> (Members, NodeId, NodeId) {
    let members = Members::start(3).await;
    let (leader, older) = (members.leader().await, members.a_follower().await);
    members.board.plug_in(older, Arc::new(Older::<OLDEST_SERVED>(members.core(older).receiver())));
    (members, leader, older)
}

async fn go_on_to(members: &Members, index: u64) {
    let leader = members.leader().await;
    let mut last = 0;
    while last < index {
        last = members.core(leader).proposer().propose_events(&[Tick {}.into()]).await.unwrap().index;
    }
    members.all_applied(last).await;
}

/// Three members, each of which looks older to the others from the start, so that no leader raises the level.
async fn all_older<const LEVEL: u16>() -> Served {
    let members = Members::start_behind(3, |service| Arc::new(Older::<LEVEL>(service))).await;
    let served = served_by(members, |_| {}).await;
    heard(served.members.core(1), 2, |status| status.level == LEVEL).await;
    has_state(&served.members, 1, |state| state.cluster().is_some()).await;
    served
}

async fn has_state(members: &Members, node: NodeId, condition: impl Fn(&projector::Projector) -> bool) {
    let projector = members.core(node).projector();
    in_time("the state", projector.applied().wait_for(|_| projector.read(&condition))).await.unwrap();
}

async fn finish_upgrade(members: &Members) {
    members.all().for_each(|(node, core)| members.board.plug_in(node, core.receiver()));
    for (node, _) in members.all() {
        has_state(members, node, |state| state.has_level(SNAPSHOT_VERSION)).await;
    }
}

/// Sends a batch to the leader as a follower does, without the checks of the API.
async fn forward(members: &Members, counter: u64, event: Event) -> Result<Outcomes, ProposeError> {
    let mut batch = Batch::new(BatchId { node: 9, boot: 9, counter });
    batch.push(&event).unwrap();
    let leader = members.core(members.leader().await);
    let outcomes = leader.proposer().propose_here(batch.encode().unwrap().into()).await?;
    Ok(postcard::from_bytes(&outcomes).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn beside_a_member_before_the_last_release_a_node_serves_only_its_status_until_all_are_upgraded() {
    let served = all_older::<{ OLDEST_SERVED - 1 }>().await;
    let (members, core) = (&served.members, served.members.core(1));
    let signed = json!({ "by": "kim", "reason": "an upgrade is under way" });
    let ((_, refusal), (read, _)) = tokio::join!(
        served.refused("/v1/sources/eu.shop-7/ban", &signed),
        served.asked(TOKEN, "/v1/devices")
    );
    assert_eq!((refusal.code, read.as_u16()), (RefusalCode::Unavailable, 503));
    assert!(refusal.message.contains("node 2 runs an older version"), "{refusal:?}");
    let status: Status = served.get("/v1/status").await;
    assert!(
        status.health_issues.iter().any(|issue| issue.code == UPGRADE_INCOMPLETE.code),
        "{:?}",
        status.health_issues
    );
    assert!(members.all().all(|(_, core)| !*core.serving().borrow()), "no node takes messages of terminals");
    assert_eq!(core.projector().read(|state| (state.level_in_force(), state.bans().count())), (10, 0));

    finish_upgrade(members).await;
    let _: Done = served.done("/v1/sources/eu.shop-7/ban", &signed).await;
    in_time("service", core.serving().wait_for(|serving| *serving)).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_member_does_not_keep_the_upgraded_majority_of_an_old_log_from_serving() {
    let served = all_older::<{ OLDEST_SERVED - 1 }>().await;
    let members = &served.members;
    members.board.cut_off(3);
    [1, 2].into_iter().for_each(|node| members.board.plug_in(node, members.core(node).receiver()));
    has_state(members, 1, |state| state.has_level(SNAPSHOT_VERSION)).await;
    let _: Done = served.done("/v1/breaker/trip", &json!({ "by": "kim", "reason": "a test" })).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn beside_the_last_release_only_new_events_are_refused_and_afterwards_only_retired_ones() {
    let served = all_older::<OLDEST_SERVED>().await;
    let members = &served.members;
    forward(members, 1, LevelRaised { level: OLDEST_SERVED }.into()).await.unwrap();
    let signed = json!({ "by": "kim", "reason": "an upgrade is under way" });
    let _: Done = served.done("/v1/sources/eu.shop-7/ban", &signed).await;
    let checkpoint = sign(members, 1).await;
    assert_eq!(all_compared(members, checkpoint.index).await, [Verdict::Equal; 3]);

    let new = || Event::from(ClockJumpDoubted { since: Timestamp::ZERO, by_millis: 0 });
    let retired = |key| Event::from(RequestKeyed { key: [key; 16], content: [0; 16] });
    let refused = forward(members, 2, new()).await.unwrap_err();
    assert!(refused.to_string().contains("requires feature level 16"), "{refused}");
    assert_eq!(forward(members, 3, retired(1)).await.unwrap().events, [Outcome::Accepted]);

    finish_upgrade(members).await;
    forward(members, 4, new()).await.unwrap();
    let refused = forward(members, 5, retired(2)).await.unwrap_err();
    std::assert_matches!(&refused, ProposeError::Malformed { why } if why.contains("RequestKeyed"), "{refused}");
}

#[tokio::test(flavor = "multi_thread")]
async fn digests_in_one_cluster_are_compared_only_within_the_same_feature_level() {
    let (members, leader, older) = mixed().await;
    go_on_to(&members, DIGEST_INDEX_INTERVAL).await;
    let core = members.core(leader);
    let digests =
        |status: &nodes::peers::PeerStatus| status.digests.iter().any(|at| at.index >= DIGEST_INDEX_INTERVAL);
    heard(core, older, digests).await;
    assert!(core.automation().is_running(), "a rolling upgrade is no difference");

    // The upgrade is complete, and now the state really diverges.
    members.board.plug_in(older, Arc::new(Strayed(members.core(older).receiver())));
    let mut automation = core.automation().watch();
    let stops = automation.wait_for(|now| *now != nodes::leader::automation::Automation::Running);
    in_time("the difference", stops).await.unwrap();
}
