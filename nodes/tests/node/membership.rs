//! Members come and go while the cluster commits.

use crate::support::in_time;
use crate::support::members::{Members, lot_created};
use crate::support::served::served_among;
use events::ids::NodeId;
use events::vocabulary::{Event, MemberAdded, MemberPlace, MemberRemoved};
use nodes::node::core::Core;
use nodes_api::{Done, MembershipStatus, RefusalCode, Status};
use projector::{Decline, Outcome};
use reqwest::StatusCode;
use serde_json::{Value, json};
use std::collections::BTreeSet;

fn added(node: NodeId, votes: bool) -> Event {
    let region = "home".parse().unwrap();
    let place =
        MemberPlace { name: format!("node-{node}"), region, address: format!("node-{node}:1"), votes };
    MemberAdded { node, place, by: "ada".into(), reason: "more room".into() }.into()
}

fn removed(node: NodeId) -> Event {
    MemberRemoved { node, by: "ada".into(), reason: "its disk is gone".into() }.into()
}

async fn tell(core: &Core, event: Event) -> Outcome {
    let outcomes = in_time("a commit", core.proposer().propose_events(&[event])).await.unwrap();
    outcomes.events[0].clone()
}

/// Waits until all running members use this voter set.
async fn all_go_by(members: &Members, voters: &[NodeId]) {
    let voters: BTreeSet<NodeId> = voters.iter().copied().collect();
    for (node, core) in members.all() {
        let mut reports = core.reports();
        in_time(&format!("voters {voters:?} at node {node}"), async {
            while core.roster().voters() != voters {
                reports.changed().await.unwrap();
            }
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_member_is_replaced_and_then_another_may_be_lost() {
    let mut members = Members::start(3).await;
    let lost = members.a_follower().await;
    members.kill(lost).await;
    let leader = members.leader().await;
    for number in 0..40 {
        assert_eq!(tell(members.core(leader), lot_created(number)).await, Outcome::Accepted);
    }
    // The new member gets the purged entries as a snapshot, and backfills their history from its peers.
    members.core(leader).raft().trigger().snapshot().await.unwrap();

    members.lay_out(4).await;
    assert_eq!(tell(members.core(leader), added(4, true)).await, Outcome::Accepted);
    assert_eq!(tell(members.core(leader), removed(lost)).await, Outcome::Accepted);
    let rest: Vec<NodeId> = (1..=4).filter(|node| *node != lost).collect();
    all_go_by(&members, &rest).await;

    let next = members.a_follower().await;
    members.kill(next).await;
    let leader = members.leader().await;
    let last = [lot_created(99)];
    let commit = members.core(leader).proposer().propose_events(&last);
    let outcomes = in_time("a commit of two that are left", commit).await.unwrap();
    members.all_applied(outcomes.index).await;
    for (node, core) in members.all() {
        assert_eq!(core.projector().read(|fold| fold.lots().count()), 41, "lots at node {node}");
    }
    let back = tell(members.core(leader), added(lost, true)).await;
    assert_eq!(back, Outcome::Declined(Decline::MemberGone), "an id is one life");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_leader_transfers_the_leadership_and_stays_removed_after_a_restart_of_the_others() {
    let mut members = Members::start(3).await;
    let leader = members.leader().await;
    let rest: Vec<NodeId> = (1..=3).filter(|node| *node != leader).collect();
    assert_eq!(tell(members.core(rest[0]), removed(leader)).await, Outcome::Accepted);
    for node in &rest {
        let (core, mut reports) = (members.core(*node), members.core(*node).reports());
        in_time("a roster without it", async {
            while core.roster().welcomes(leader) {
                reports.changed().await.unwrap();
            }
        })
        .await;
    }
    members.kill(leader).await;
    for node in &rest {
        members.kill(*node).await;
    }
    for node in &rest {
        members.open(*node).await;
        assert!(!members.core(*node).roster().welcomes(leader), "its configuration still names it");
    }
    assert_eq!(tell(members.core(rest[1]), lot_created(1)).await, Outcome::Accepted);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_of_one_moves_to_another_node() {
    let mut members = Members::start(1).await;
    assert_eq!(tell(members.core(1), lot_created(1)).await, Outcome::Accepted);
    members.lay_out(2).await;
    assert_eq!(tell(members.core(1), added(2, true)).await, Outcome::Accepted);
    assert_eq!(tell(members.core(1), removed(1)).await, Outcome::Accepted);
    let (core, mut reports) = (members.core(2), members.core(2).reports());
    in_time("node 2 alone", async {
        while core.roster().voters() != BTreeSet::from([2]) {
            reports.changed().await.unwrap();
        }
    })
    .await;
    members.kill(1).await;
    assert_eq!(tell(members.core(2), lot_created(2)).await, Outcome::Accepted);
    assert_eq!(members.core(2).projector().read(|fold| fold.lots().count()), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_was_down_follows_a_leader_that_joined_meanwhile() {
    let mut members = Members::start(3).await;
    let away = members.a_follower().await;
    members.kill(away).await;
    let lost = members.leader().await;
    let stays = (1..=3).find(|node| ![away, lost].contains(node)).unwrap();
    members.lay_out(4).await;
    assert_eq!(tell(members.core(stays), added(4, true)).await, Outcome::Accepted);
    // Four vote, and three of them run.
    in_time("node 4 votes", async {
        let mut reports = members.core(4).reports();
        while members.core(4).roster().voters().len() != 4 {
            reports.changed().await.unwrap();
        }
    })
    .await;
    members.open(away).await;
    members.kill(lost).await;
    let outcomes = members.core(4).proposer();
    let last = [lot_created(5)];
    let outcomes = in_time("a commit with who was away", outcomes.propose_events(&last)).await.unwrap();
    members.all_applied(outcomes.index).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_non_voting_member_replicates_the_log_and_does_not_delay_commits() {
    let mut members = Members::start(1).await;
    members.lay_out(2).await;
    assert_eq!(tell(members.core(1), added(2, false)).await, Outcome::Accepted);
    let outcomes = members.core(1).proposer().propose_events(&[lot_created(7)]).await.unwrap();
    members.all_applied(outcomes.index).await;
    assert_eq!(members.core(2).projector().read(|fold| fold.lots().count()), 1);
    // It may propose as any other.
    assert_eq!(tell(members.core(2), lot_created(8)).await, Outcome::Accepted);
    members.kill(2).await;
    assert_eq!(tell(members.core(1), lot_created(9)).await, Outcome::Accepted, "one of one is a majority");
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_add_and_remove_members_and_impossible_changes_are_refused() {
    let served = served_among(3, |_| {}).await;
    let spare = |id: u64, address: &str| json!({ "id": id, "name": "spare", "region": "home", "address": address, "reason": "room" });
    let refused = async |path: &str, body: &Value| {
        let (status, refusal) = served.refused(path, body).await;
        (status, refusal.code)
    };
    let malformed = (StatusCode::UNPROCESSABLE_ENTITY, RefusalCode::Malformed);
    assert_eq!(refused("/v1/members", &spare(0, "n4:7400")).await, malformed);
    assert_eq!(refused("/v1/members", &spare(4, "n4")).await, malformed);
    let declined = (StatusCode::CONFLICT, RefusalCode::Declined);
    assert_eq!(refused("/v1/members", &spare(2, "elsewhere:7400")).await, declined, "node 2 is another");
    let reason = json!({ "reason": "gone" });
    assert_eq!(
        refused("/v1/members/9/remove", &reason).await,
        (StatusCode::NOT_FOUND, RefusalCode::NotFound)
    );

    let _: Done = served.done("/v1/members", &spare(4, "n4:7400")).await;
    let again: Done = served.done("/v1/members", &spare(4, "n4:7400")).await;
    assert!(again.duplicate);
    let status: Status = served.get("/v1/status").await;
    let standing = |status: &Status| status.members.iter().map(|m| (m.id, m.standing)).collect::<Vec<_>>();
    let voter = Some(MembershipStatus::Voter);
    let joining = (4, Some(MembershipStatus::Joining));
    assert_eq!(standing(&status), [(1, voter), (2, voter), (3, voter), joining]);

    let _: Done = served.done("/v1/members/4/remove", &reason).await;
    assert_eq!(refused("/v1/members", &spare(4, "n4:7400")).await, declined);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restored_cluster_gets_a_new_generation() {
    let served = served_among(1, |_| {}).await;
    let fold = served.members.core(1).projector();
    let before = fold.read(|fold| (fold.generation(), fold.heartbeat_millis()));
    let now = nodes_storage::backup::generation_at(served.members.core(1).clock_guard().now());
    let _: Done = served.done("/v1/restored", &json!({})).await;
    let after = fold.read(|fold| (fold.generation(), fold.heartbeat_millis()));
    assert!(after.0 > before.0 && after.1 == before.1, "{before:?} {after:?}");
    assert!(after.0 >= now, "a later restore of the same backup gets a higher one: {after:?}");
}
