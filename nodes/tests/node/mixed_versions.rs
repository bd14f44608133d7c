//! A rolling upgrade: members of two levels in one cluster, until the last one is new.

use crate::automation::Strayed;
use crate::checkpoints::{all_compared, sign};
use crate::support::in_time;
use crate::support::members::Members;
use crate::support::served::served_by;
use events::batch::{Batch, BatchId};
use events::ids::NodeId;
use events::limits::DIGEST_INDEX_INTERVAL;
use events::vocabulary::{Tick, WriteConditioned, WriteSubject};
use futures::future::BoxFuture;
use nodes::applied_tree::Verdict;
use nodes::node::core::Core;
use nodes::peers::watch::PeerReports;
use nodes::peers::{PeerReply, PeerRequest, PeerService};
use nodes_api::{Done, RefusalCode};
use projector::StateDigest;
use serde_json::json;
use std::sync::Arc;

/// The level of the first release.
const OLD: u16 = 9;

/// Emulates an older member, which reports another feature level and so another digest of the same state.
struct Older(Arc<dyn PeerService>);

impl PeerService for Older {
    fn answer(&self, from: NodeId, request: PeerRequest) -> BoxFuture<'_, PeerReply> {
        Box::pin(async move {
            let mut reply = self.0.answer(from, request).await;
            if let PeerReply::Status(status) = &mut reply {
                status.level = OLD;
                for at in &mut status.digests {
                    (at.level, at.digest) = (OLD, StateDigest([4; 32]));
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
    members.board.plug_in(older, Arc::new(Older(members.core(older).receiver())));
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

#[tokio::test(flavor = "multi_thread")]
async fn an_older_member_blocks_only_the_writes_that_it_cannot_read_and_never_the_emergency_stop() {
    // Each looks older to the others from the start, so that no leader raises the level.
    let served = served_by(Members::start_behind(3, |service| Arc::new(Older(service))).await, |_| {}).await;
    let (members, core) = (&served.members, served.members.core(1));
    heard(core, 2, |status| status.level == OLD).await;
    let signed = json!({ "by": "kim", "reason": "an upgrade is under way" });
    let _: Done = served.done("/v1/breaker/trip", &signed).await;
    let checkpoint = sign(members, 1).await;
    assert_eq!(all_compared(members, checkpoint.index).await, [Verdict::Equal; 3]);

    let (_, refusal) = served.refused("/v1/sources/eu.shop-7/ban", &signed).await;
    assert_eq!(refusal.code, RefusalCode::Unavailable);
    assert!(refusal.message.contains("level 10: node 2"), "{refusal:?}");
    assert_eq!(core.projector().read(|fold| fold.bans().count()), 0);

    // Bypass the API, like a node component that forgot to check the feature level.
    let mut batch = Batch::new(BatchId { node: 9, boot: 9, counter: 1 });
    batch.push(&WriteConditioned { subject: WriteSubject::Policies, unchanged_since: 0 }.into()).unwrap();
    let leader = members.core(members.leader().await);
    let refused = leader.proposer().propose_here(batch.encode().unwrap().into()).await.unwrap_err();
    assert!(refused.to_string().contains("requires feature level 11"), "{refused}");

    members.all().for_each(|(node, core)| members.board.plug_in(node, core.receiver()));
    let mut applied = core.projector().applied();
    let raised = applied.wait_for(|_| core.projector().read(|fold| fold.has_level(11)));
    in_time("the new level", raised).await.unwrap();
    let _: Done = served.done("/v1/sources/eu.shop-7/ban", &signed).await;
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
