//! Tests that a member with a skewed clock neither leads nor timestamps entries (protocol.md rule 10).

use crate::support::members::{Members, lot, lot_created};
use crate::support::{PATIENCE, in_time};
use events::ids::NodeId;
use futures::future::BoxFuture;
use nodes::clock_guard::ClockVerdict;
use nodes::leader::transfer::hand_over_to;
use nodes::peers::{PeerAddress, PeerReply, PeerRequest, PeerService};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::TransferLeaderRequest;
use std::sync::Arc;

#[tokio::test(flavor = "multi_thread")]
async fn rule_10_a_leader_whose_clock_jumps_transfers_leadership_and_logs_no_wrong_timestamp() {
    let members = Members::start(3).await;
    let leader: NodeId = members.leader().await;
    members.core(leader).proposer().propose_events(&[lot_created(1)]).await.unwrap();
    let before = members.core(leader).projector().read(|fold| fold.stamp());
    members.clocks[&leader].set_ahead(365 * 86_400_000);

    let wait = members.core(leader).raft().wait(Some(PATIENCE));
    let moved =
        wait.metrics(|metrics| metrics.current_leader.is_some_and(|now| now != leader), "another leads");
    moved.await.unwrap();
    std::assert_matches!(members.core(leader).clock_guard().verdict(), ClockVerdict::Off { .. });
    let proposed =
        in_time("a commit", members.core(leader).proposer().propose_events(&[lot_created(2)])).await;
    let stamp = proposed.unwrap().stamp;
    assert!(stamp.millis_since(before) < 60_000, "no stamp of the year after got in: {stamp}");
}

/// Sets a member's clock a year ahead, and waits until the leader receives its report of the skew.
async fn set_off(members: &Members, leader: NodeId, node: NodeId) {
    members.clocks[&node].set_ahead(365 * 86_400_000);
    let mut reports = members.core(leader).reports();
    let said = reports.wait_for(|reports| {
        let status = reports.get(&node).and_then(|report| report.status.as_ref());
        status.is_some_and(|status| status.clock_verdict.is_off())
    });
    in_time("the member's own verdict on its clock", said).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_10_a_member_whose_clock_is_off_is_never_asked_to_lead() {
    let members = Members::start(3).await;
    let leader = members.leader().await;
    let off = members.a_follower().await;
    let good = members.all().map(|(node, _)| node).find(|node| *node != leader && *node != off).unwrap();
    set_off(&members, leader, off).await;
    let core = members.core(leader);
    let reports = core.reports().borrow().clone();
    assert_eq!(hand_over_to(core.raft(), &reports, Some(off)).await, None, "not even if it is named");
    assert_eq!(hand_over_to(core.raft(), &reports, None).await, Some(good));
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_10_a_member_whose_clock_is_off_refuses_the_leadership_that_it_is_handed() {
    let members = Members::start(3).await;
    let leader = members.leader().await;
    let off = members.a_follower().await;
    set_off(&members, leader, off).await;
    let vote = members.core(leader).raft().metrics().borrow_watched().vote;
    let request = PeerRequest::TransferLeader(TransferLeaderRequest::new(vote, off, None));
    let to = PeerAddress { node: off, address: String::new() };
    let reply = members.transport(leader).call(&to, request, PATIENCE).await.unwrap();
    let PeerReply::Refused(why) = reply else { panic!("it took the leadership: {reply:?}") };
    assert!(why.contains("clock"), "{why}");
    assert_eq!(members.leader().await, leader);
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_10_a_member_whose_clock_is_off_does_not_stand_for_election() {
    let mut members = Members::start(3).await;
    let leader = members.leader().await;
    let first_in_turn = members.a_follower().await;
    set_off(&members, leader, first_in_turn).await;
    // With equal logs, either follower could win. The leader writes its next entry a second later.
    let last = members.core(leader).proposer().propose_events(&[lot_created(1)]).await.unwrap();
    members.all_applied(last.index).await;
    members.kill(leader).await;
    let wait = members.core(first_in_turn).raft().wait(Some(PATIENCE));
    let next =
        wait.metrics(|metrics| metrics.current_leader.is_some_and(|now| now != leader), "another leads");
    assert_ne!(next.await.unwrap().current_leader, Some(first_in_turn));
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_10_writes_resume_if_the_leader_dies_and_only_a_member_with_clock_skew_has_its_last_entry() {
    let mut members = Members::start(3).await;
    let [leader, off, behind] = roles(&members).await;
    set_off(&members, leader, off).await;
    members.board.cut_off(behind);
    let last = members.core(leader).proposer().propose_events(&[lot_created(1)]).await.unwrap();
    members.kill(leader).await;
    members.board.heal();

    let core = members.core(behind);
    core.raft().wait(Some(PATIENCE)).current_leader(behind, "the correct clock leads").await.unwrap();
    let next = core.proposer().propose_events(&[lot_created(2)]).await.unwrap();
    assert!(next.stamp.millis_since(last.stamp) < 60_000, "{}", next.stamp);
    assert!(core.projector().read(|state| state.lot(&lot(1)).is_some()));
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_10_a_jump_of_all_clocks_does_not_reach_the_log_whoever_leads() {
    let members = Members::start(3).await;
    let leader = members.leader().await;
    let before = members.core(leader).proposer().propose_events(&[lot_created(1)]).await.unwrap().stamp;
    for (_, core) in members.all() {
        in_time("a verdict", core.clock_guard().judged()).await;
    }
    members.clocks.values().for_each(|clock| clock.set_ahead(2 * 86_400_000));
    for (_, core) in members.all() {
        let mut reports = core.reports();
        in_time("the jump", reports.wait_for(|_| core.clock_guard().doubted_jump(before).is_some()))
            .await
            .unwrap();
    }
    for number in [2, 3] {
        let core = members.core(members.leader().await);
        let stamp = core.proposer().propose_events(&[lot_created(number)]).await.unwrap().stamp;
        assert!(stamp.millis_since(before) < 120_000, "{stamp}");
        core.step_down(PATIENCE).await;
    }
}

/// The leader and the two followers.
async fn roles(members: &Members) -> [NodeId; 3] {
    for (_, core) in members.all() {
        in_time("a verdict", core.clock_guard().judged()).await;
    }
    let leader = members.leader().await;
    [leader, leader % 3 + 1, (leader + 1) % 3 + 1]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transfer_is_refused_if_one_follower_is_down_and_the_other_has_clock_skew() {
    for detects_own_skew in [true, false] {
        let mut members = Members::start(3).await;
        let [leader, off, down] = roles(&members).await;
        if detects_own_skew {
            set_off(&members, leader, off).await;
        }
        members.kill(down).await;
        members.clocks[&off].set_ahead(600_000);
        let core = members.core(leader);
        let mut reports = core.reports();
        // The second round ends at least a second after the changes.
        reports.mark_unchanged();
        for _ in 0..2 {
            in_time("a round of reports", reports.changed()).await.unwrap();
        }
        let reports = reports.borrow().clone();
        for to in [None, Some(down), Some(off)] {
            assert_eq!(hand_over_to(core.raft(), &reports, to).await, None, "{to:?}, {detects_own_skew}");
        }
        core.proposer().propose_events(&[lot_created(1)]).await.unwrap();
    }
}

/// A member that never receives the request to take over.
struct MissesTransfer(Arc<dyn PeerService>);

impl PeerService for MissesTransfer {
    fn answer(&self, from: NodeId, request: PeerRequest) -> BoxFuture<'_, PeerReply> {
        match request {
            PeerRequest::TransferLeader(_) => {
                Box::pin(std::future::ready(PeerReply::Refused("lost".to_owned())))
            }
            request => self.0.answer(from, request),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_resume_if_the_transfer_target_dies_and_the_other_follower_has_clock_skew() {
    let mut members = Members::start_behind(3, |service| Arc::new(MissesTransfer(service))).await;
    let [leader, off, target] = roles(&members).await;
    set_off(&members, leader, off).await;
    let reports = members.core(leader).reports().borrow().clone();
    assert_eq!(hand_over_to(members.core(leader).raft(), &reports, None).await, Some(target));
    members.kill(target).await;
    members.core(leader).proposer().propose_events(&[lot_created(1)]).await.unwrap();
    assert_eq!(members.leader().await, leader);
}
