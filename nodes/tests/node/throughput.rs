//! Measures the baseline commit throughput of three members, using no-op batches.

use crate::support::PATIENCE;
use crate::support::faulty::FaultyDisk;
use crate::support::members::{Members, lot, lot_created, steady_timers};
use crate::whole::House;
use events::batch::{Batch, BatchId};
use events::ids::NodeId;
use events::vocabulary::{LevelRaised, Tick};
use futures::future::join_all;
use nodes::node::core::Core;
use nodes::proposer::Proposer;
use projector::{Outcome, Projector};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Proposers at one time.
const LANES: u64 = 32;

/// Batches of one round; set `MUSTER_BENCH` for a figure worth keeping.
fn rounds() -> u64 {
    if std::env::var_os("MUSTER_BENCH").is_some() { 2_000 } else { 20 }
}

fn batch(node: NodeId, boot: u64, counter: u64) -> Vec<u8> {
    let mut batch = Batch::new(BatchId { node, boot, counter });
    batch.push(&Tick {}.into()).unwrap();
    batch.encode().unwrap()
}

async fn lane(node: NodeId, proposer: Proposer, boot: u64, rounds: u64) {
    for counter in 1..=rounds {
        let outcomes = proposer.propose(batch(node, boot, counter)).await.unwrap();
        assert!(!outcomes.duplicate);
    }
}

fn per_second(batches: u64, elapsed: Duration) -> f64 {
    batches as f64 / elapsed.as_secs_f64()
}

/// Commits batches one after the other, then side by side, and says how fast.
async fn measure(what: &str, core: &Core) {
    let (node, proposer) = (*core.raft().node_id(), core.proposer());
    let rounds = rounds();
    let began = Instant::now();
    lane(node, proposer.clone(), 1, rounds).await;
    let one_by_one = began.elapsed();

    let began = Instant::now();
    let lanes: Vec<_> =
        (0..LANES).map(|n| tokio::spawn(lane(node, proposer.clone(), 10 + n, rounds / 4))).collect();
    for lane in lanes {
        lane.await.unwrap();
    }
    let side_by_side = began.elapsed();
    eprintln!(
        "{what}: one by one {:.0}/s ({:.2} ms each); {LANES} side by side {:.0}/s",
        per_second(rounds, one_by_one),
        1000.0 * one_by_one.as_secs_f64() / rounds as f64,
        per_second(LANES * (rounds / 4), side_by_side),
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn three_members_commit_batches_sequentially_and_concurrently() {
    let members = Members::start(3).await;
    let leader = members.leader().await;
    measure("three cores, wire in memory", members.core(leader)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn many_concurrent_operator_changes_are_each_applied_once() {
    const CHANGES: u32 = 200;
    let members = Members::start_with(3, steady_timers()).await;
    let leader = members.leader().await;
    let raised = members.core(leader).proposer().propose_events(&[LevelRaised { level: 11 }.into()]).await;
    let before = raised.unwrap().index;
    members.all_applied(before).await;
    members.all().filter(|(node, _)| *node != leader).for_each(|(node, _)| members.board.withhold(node));

    let proposer = members.core(leader % 3 + 1).proposer();
    let propose = async |number| proposer.propose_alongside(&[lot_created(number)]).await;
    let commit = async {
        let wait = members.core(leader).raft().wait(Some(PATIENCE));
        wait.log_index_at_least(Some(before + 100), "entries in flight").await.unwrap();
        members.board.heal();
    };
    let (answers, ()) = tokio::join!(join_all((0..CHANGES).map(propose)), commit);
    let mut last = 0;
    for answer in answers {
        match answer {
            Ok(outcomes) => {
                assert_eq!(outcomes.events, [Outcome::Accepted]);
                last = last.max(outcomes.index);
            }
            // On a slow machine the first attempt times out, and the projector knows the second as a repetition.
            Err(error) => assert!(error.to_string().contains("it was committed"), "{error}"),
        }
    }
    members.all_applied(last).await;
    let lots = |fold: &Projector| (0..CHANGES).filter(|number| fold.lot(&lot(*number)).is_some()).count();
    assert_eq!(members.core(leader).projector().read(lots), CHANGES as usize);
}

/// A follower syncs each message with entries before it gets the next one, so its syncs count the messages too.
#[tokio::test]
async fn queued_entries_share_fsyncs_and_messages_to_each_peer() {
    const ENTRIES: u64 = 100;
    let disks = [1, 2, 3].map(|node| (node, FaultyDisk::default()));
    let of_members = disks.iter().map(|(node, disk)| (*node, Arc::new(disk.clone()) as _));
    let members = Members::start_on(steady_timers(), of_members.collect()).await;
    let leader = members.leader().await;
    let before = disks.each_ref().map(|(_, disk)| disk.syncs());

    let proposer = members.core(leader).proposer();
    let committed = join_all((1..=ENTRIES).map(|boot| proposer.propose(batch(leader, boot, 1)))).await;
    members.all_applied(committed.into_iter().map(|outcomes| outcomes.unwrap().index).max().unwrap()).await;
    for ((node, disk), before) in disks.iter().zip(before) {
        let syncs = disk.syncs() - before;
        assert!(syncs <= ENTRIES / 4, "node {node} synced {syncs} times");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn three_full_nodes_commit_what_a_follower_forwards() {
    let house = House::new(3);
    let nodes = house.start_all().await;
    let leader = nodes[0].core().raft().metrics();
    let leader = openraft::async_runtime::watch::WatchReceiver::borrow_watched(&leader).current_leader;
    let follower = if leader == Some(1) { &nodes[1] } else { &nodes[0] };
    measure("three nodes over TLS, through a follower", follower.core()).await;
}
