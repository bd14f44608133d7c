//! A member comes back with an older copy of its disk, as after the snapshot of a virtual machine.

use crate::restored::copy;
use crate::snapshot::{propose_lots, snapshot_and_purge};
use crate::support::in_time;
use crate::support::members::{Members, lot, lot_created};
use events::ids::NodeId;
use futures::future::BoxFuture;
use nodes::peers::message::DiskReport;
use nodes::peers::{PeerAddress, PeerReply, PeerRequest, PeerService};
use nodes::raft::older_disk::{DiskState, SIGHTINGS_FILE};
use nodes::raft_types::{Vote, log_id};
use openraft::async_runtime::watch::WatchReceiver;
use openraft::raft::{AppendEntriesRequest, VoteRequest};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// The leader and its two followers.
async fn roles(members: &Members) -> [NodeId; 3] {
    let leader = members.leader().await;
    [leader, leader % 3 + 1, (leader + 1) % 3 + 1]
}

async fn take_copy(members: &mut Members, node: NodeId) {
    members.kill(node).await;
    copy(&members.data(node), &members.data(node).with_extension("copy"));
    members.open(node).await;
}

/// Restores the older disk copy of a stopped member.
fn put_copy_back(members: &Members, node: NodeId) {
    std::fs::remove_dir_all(members.data(node)).unwrap();
    copy(&members.data(node).with_extension("copy"), &members.data(node));
}

async fn ask(members: &Members, (from, to): (NodeId, NodeId), request: PeerRequest) -> PeerReply {
    let to = PeerAddress { node: to, address: String::new() };
    members.transport(from).call(&to, request, crate::support::PATIENCE).await.unwrap()
}

async fn until(what: &str, mut holds: impl AsyncFnMut() -> bool) {
    in_time(what, async {
        while !holds().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
}

/// Waits until `witness` saw entry `index` on the disk of `node`.
async fn seen(members: &Members, (witness, node): (NodeId, NodeId), index: u64) {
    let report = DiskReport { own: None, yours: None, voters: BTreeMap::new() };
    until("a sighting", async || {
        let reply = ask(members, (node, witness), PeerRequest::Disks(report.clone())).await;
        matches!(reply, PeerReply::Disks(theirs) if theirs.yours.is_some_and(|seen| seen.held.index >= index))
    })
    .await;
}

async fn reaches(members: &Members, node: NodeId, wanted: impl Fn(&DiskState) -> bool) {
    let mut state = members.core(node).disk_guard().state();
    let is_reached = tokio::time::timeout(crate::support::PATIENCE, state.wait_for(wanted)).await.is_ok();
    assert!(is_reached, "node {node} stays at {:?}", *state.borrow());
}

async fn waits_for(members: &Members, node: NodeId, voter: NodeId) {
    reaches(members, node, |state| *state == DiskState::Waits { silent: BTreeSet::from([voter]) }).await;
}

/// Commits one more lot, and checks that every running member takes part and has all lots up to it.
async fn all_have(members: &Members, through: NodeId, last: u32) {
    members.all_applied(propose_lots(members, through, last..last + 1).await).await;
    for (node, core) in members.all() {
        reaches(members, node, |state| *state == DiskState::Current).await;
        let lacks = core.projector().read(|fold| (0..=last).find(|number| fold.lot(&lot(*number)).is_none()));
        assert_eq!(lacks, None, "node {node}");
    }
}

fn term(members: &Members, node: NodeId) -> u64 {
    members.core(node).raft().metrics().borrow_watched().current_term
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_a_stale_disk_catches_up_even_by_snapshot_and_then_counts_toward_a_majority() {
    let mut members = Members::start(3).await;
    let [leader, older, third] = roles(&members).await;
    take_copy(&mut members, older).await;
    let (before, last) = (term(&members, leader), propose_lots(&members, leader, 0..40).await);
    seen(&members, (leader, older), last).await;
    assert_eq!(term(&members, older), before, "a restart with the present disk disturbs nobody");
    for node in [leader, third] {
        snapshot_and_purge(&members, node).await;
    }
    members.kill(older).await;
    put_copy_back(&members, older);
    members.open(older).await;
    all_have(&members, leader, 40).await;
    assert!(term(&members, older) > before);

    members.kill(third).await;
    all_have(&members, older, 41).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_a_stale_disk_elects_nobody_while_the_only_other_holder_of_an_entry_is_down() {
    let mut members = Members::start(3).await;
    let [holder, older, behind] = roles(&members).await;
    take_copy(&mut members, older).await;
    let last = propose_lots(&members, holder, 0..5).await;
    seen(&members, (behind, older), last).await;
    members.board.cut_off(behind);
    propose_lots(&members, holder, 5..10).await;
    members.kill(holder).await;
    members.kill(older).await;
    members.board.heal();
    put_copy_back(&members, older);
    members.open(older).await;
    waits_for(&members, older, holder).await;

    // It remembers that by itself.
    members.kill(older).await;
    members.open(older).await;
    waits_for(&members, older, holder).await;
    let vote = VoteRequest::new(Vote::new(99, behind), Some(log_id(98, 1_000)));
    let reply = ask(&members, (behind, older), PeerRequest::Vote(vote)).await;
    std::assert_matches!(&reply, PeerReply::Vote(answer) if !answer.vote_granted);
    let vote = Vote::new_committed(99, behind);
    let append = AppendEntriesRequest { vote, prev_log_id: None, entries: vec![], leader_commit: None };
    let reply = ask(&members, (behind, older), PeerRequest::Append(append)).await;
    std::assert_matches!(reply, PeerReply::Refused(_));

    members.open(holder).await;
    all_have(&members, behind, 10).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lone_leader_continues_once_both_followers_return_with_stale_disks() {
    let mut members = Members::start(3).await;
    let [leader, one, other] = roles(&members).await;
    for node in [one, other] {
        take_copy(&mut members, node).await;
    }
    let last = propose_lots(&members, leader, 0..10).await;
    for node in [one, other] {
        seen(&members, (leader, node), last).await;
    }
    for node in [one, other] {
        members.kill(node).await;
        put_copy_back(&members, node);
    }
    members.open(one).await;
    waits_for(&members, one, other).await;
    members.open(other).await;
    all_have(&members, leader, 10).await;
}

/// A member that is opened while this is set gets no append until it is cleared.
static HOLDS_APPENDS: AtomicBool = AtomicBool::new(false);

struct WithoutAppends(Arc<dyn PeerService>);

impl PeerService for WithoutAppends {
    fn answer(&self, from: NodeId, request: PeerRequest) -> BoxFuture<'_, PeerReply> {
        match request {
            PeerRequest::Append(_) if HOLDS_APPENDS.load(Ordering::SeqCst) => {
                Box::pin(std::future::ready(PeerReply::Refused("held".to_owned())))
            }
            request => self.0.answer(from, request),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_a_stale_disk_rejoins_when_the_others_elect_a_leader_in_the_term_it_chose() {
    let mut members = Members::start_behind(3, |service| match HOLDS_APPENDS.load(Ordering::SeqCst) {
        true => Arc::new(WithoutAppends(service)),
        false => service,
    })
    .await;
    let [leader, older, third] = roles(&members).await;
    take_copy(&mut members, older).await;
    let last = propose_lots(&members, leader, 0..10).await;
    seen(&members, (leader, older), last).await;
    members.kill(older).await;
    put_copy_back(&members, older);
    HOLDS_APPENDS.store(true, Ordering::SeqCst);
    members.open(older).await;
    reaches(&members, older, |state| matches!(state, DiskState::CatchesUp { .. })).await;

    let before = term(&members, leader);
    members.core(leader).raft().trigger().transfer_leader(third).await.unwrap();
    until("an election", async || term(&members, leader) > before || term(&members, third) > before).await;
    propose_lots(&members, third, 10..11).await;
    HOLDS_APPENDS.store(false, Ordering::SeqCst);
    all_have(&members, third, 11).await;
}

/// A member whose sightings do not arrive.
struct WithoutSightings(Arc<dyn PeerService>);

impl PeerService for WithoutSightings {
    fn answer(&self, from: NodeId, request: PeerRequest) -> BoxFuture<'_, PeerReply> {
        match request {
            PeerRequest::Disks(_) => Box::pin(std::future::ready(PeerReply::Refused("unknown".to_owned()))),
            request => self.0.answer(from, request),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_sightings_a_member_detects_its_stale_disk_from_the_leaders_heartbeat() {
    let mut members = Members::start_behind(3, |service| Arc::new(WithoutSightings(service))).await;
    let [leader, older, third] = roles(&members).await;
    take_copy(&mut members, older).await;
    members.kill(third).await;
    propose_lots(&members, leader, 0..10).await;
    members.kill(older).await;
    put_copy_back(&members, older);
    members.open(older).await;
    waits_for(&members, older, third).await;
    members.open(third).await;
    all_have(&members, leader, 10).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn after_a_full_stop_a_majority_continues_and_names_the_absent_member_which_keeps_its_entries() {
    let mut members = Members::start(3).await;
    let [holder, older, behind] = roles(&members).await;
    take_copy(&mut members, older).await;
    let last = propose_lots(&members, holder, 0..5).await;
    let file = members.data(behind).join(SIGHTINGS_FILE);
    until("a stored sighting", async || {
        let text = std::fs::read_to_string(&file).unwrap_or_default();
        let stored = serde_json::Deserializer::from_str(&text).into_iter::<serde_json::Value>().next();
        stored.is_some_and(|it| it.unwrap()["of_others"][older.to_string()]["index"].as_u64() >= Some(last))
    })
    .await;
    members.kill(behind).await;
    let lost = members.core(holder).proposer().propose_events(&[lot_created(77)]).await.unwrap().index;
    members.kill(holder).await;
    members.kill(older).await;
    put_copy_back(&members, older);
    members.open(behind).await;
    members.open(older).await;
    waits_for(&members, older, holder).await;
    reaches(&members, older, |state| *state == DiskState::Current).await;
    all_have(&members, behind, 5).await;
    assert_eq!(members.core(older).disk_guard().went_on_without(), BTreeSet::from([holder]));

    members.open(holder).await;
    reaches(
        &members,
        holder,
        |state| matches!(state, DiskState::LeftOut { committed } if *committed >= lost),
    )
    .await;
    propose_lots(&members, behind, 6..8).await;
    assert!(
        members
            .core(holder)
            .projector()
            .read(|fold| fold.lot(&lot(77)).is_some() && fold.lot(&lot(5)).is_none())
    );
}

/// Starts these members from their disk copies, which gives them the same term each time, and returns their leader.
async fn start_from_copies(members: &mut Members, nodes: [NodeId; 2]) -> NodeId {
    for node in nodes {
        put_copy_back(members, node);
        members.open(node).await;
    }
    members.leader().await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_with_other_entries_of_the_same_term_is_left_out() {
    let mut members = Members::start(3).await;
    let [twice, holder, third] = roles(&members).await;
    members.all_applied(propose_lots(&members, twice, 0..1).await).await;
    for node in [holder, third, twice] {
        members.kill(node).await;
        copy(&members.data(node), &members.data(node).with_extension("copy"));
    }
    let leader = start_from_copies(&mut members, [twice, holder]).await;
    members.all_applied(propose_lots(&members, leader, 100..105).await).await;
    members.kill(holder).await;
    members.kill(twice).await;
    let leader = start_from_copies(&mut members, [twice, third]).await;
    propose_lots(&members, leader, 1..20).await;

    members.open(holder).await;
    reaches(&members, holder, |state| matches!(state, DiskState::LeftOut { .. })).await;
    propose_lots(&members, leader, 20..21).await;
    assert!(members.core(holder).projector().read(|fold| fold.lot(&lot(19)).is_none()));
    for node in [twice, third] {
        assert_eq!(*members.core(node).disk_guard().state().borrow(), DiskState::Current);
    }
}
