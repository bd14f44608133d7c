//! A node whose disk fails stops, says so, and acknowledges nothing more.

use crate::support::faulty::FaultyDisk;
use crate::support::members::{Members, lot, lot_created, timers};
use crate::support::{PATIENCE, in_time};
use events::ids::NodeId;
use nodes::node::NodeError;
use nodes::node::core::Core;
use nodes::raft::leadership::LeadershipWatch;
use nodes::supervisor::Supervisor;
use nodes_storage::disk::Disk;
use nodes_storage::error::StorageError;
use std::collections::BTreeMap;
use std::sync::Arc;

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_fsync_stops_the_node_and_unacknowledged_entries_are_not_claimed() {
    let disk = FaultyDisk::default();
    let mut members = Members::on_disk(1, disk.clone()).await;
    members.core(1).proposer().propose_events(&[lot_created(1)]).await.unwrap();
    disk.fail_syncs(true);
    let refused = members.core(1).proposer().propose_events(&[lot_created(2)]).await;
    assert!(refused.is_err(), "nothing is acknowledged without an fsync: {refused:?}");
    let failed = in_time("the failure", members.core(1).failed()).await.to_string();
    assert!(failed.contains("storage failed"), "{failed}");

    disk.fail_syncs(false);
    members.abandon(1);
    members.open(1).await;
    in_time("its own leadership", members.leader()).await;
    assert!(
        members.core(1).projector().read(|fold| fold.lot(&lot(1)).is_some()),
        "what was acknowledged is there"
    );
}

/// Else the leader's duties would begin again and again until the process ends, each time with a line in its log.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_disk_failed_stops_leading() {
    let disk = FaultyDisk::default();
    let members = Members::on_disk(1, disk.clone()).await;
    let core = members.core(1);
    let mut leadership = LeadershipWatch::start(&Supervisor::default(), core.raft());
    assert!(in_time("its leadership", leadership.leads()).await);
    disk.fail_syncs(true);
    core.proposer().propose_events(&[lot_created(1)]).await.unwrap_err();
    in_time("raft's end", leadership.ended()).await;
    assert!(!leadership.is_here() && !leadership.leads().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_whose_disk_is_nearly_full_hands_over_to_the_member_that_has_room() {
    let disks: BTreeMap<NodeId, FaultyDisk> = (1..=3).map(|node| (node, FaultyDisk::default())).collect();
    let given = disks.iter().map(|(node, disk)| (*node, Arc::new(disk.clone()) as Arc<dyn Disk>));
    let members = Members::start_on(timers(), given.collect()).await;
    let roomy = members.a_follower().await;
    disks.iter().for_each(|(node, disk)| disk.use_up(*node != roomy));
    for (_, core) in members.all() {
        let wait = core.raft().wait(Some(PATIENCE));
        wait.current_leader(roomy, "the member that has room leads").await.unwrap();
    }
}

/// A supervisor must be able to distinguish this from a disk failure, because a restart repairs it.
#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_scrub_finds_damage_in_the_raft_log_stops_for_repair_at_the_next_start() {
    let mut members = Members::start(1).await;
    members.core(1).proposer().propose_events(&[lot_created(1)]).await.unwrap();
    members.kill(1).await;
    let core = Core::open(members.core_deps(1)).await.unwrap();
    // The end of the segment that is sealed now: an open reads it, raft does not read it again.
    let sealed = members.data(1).join("log/segment-0000000000000001.log");
    let mut bytes = std::fs::read(&sealed).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(&sealed, bytes).unwrap();
    core.run();
    let failed = in_time("the check's word", core.failed()).await;
    std::assert_matches!(&failed, NodeError::Condemned(why) if why.contains("segment-0000000000000001.log"),
        "{failed}");

    // There is no peer to repair from. The next start reports the damage, not a write failure.
    drop(core);
    let again = in_time("the folder that the ended life held", async {
        loop {
            match members.try_open(1).await {
                Err(NodeError::Storage(StorageError::InUse { .. })) => tokio::task::yield_now().await,
                opened => return opened,
            }
        }
    });
    let again = again.await;
    std::assert_matches!(again, Err(NodeError::Storage(StorageError::Corrupt(_))));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_whose_disk_is_nearly_full_accepts_no_messages_until_there_is_space_again() {
    let disk = FaultyDisk::default();
    let members = Members::on_disk(1, disk.clone()).await;
    members.leader().await;
    let (mut serving, mut room) = (members.core(1).serving(), members.core(1).disk_space());
    in_time("service", serving.wait_for(|serving| *serving)).await.unwrap();
    disk.use_up(true);
    in_time("a refusal", serving.wait_for(|serving| !*serving)).await.unwrap();
    let known = *in_time("why", room.wait_for(|room| !room.is_enough())).await.unwrap();
    assert_eq!((known.free_bytes, known.reserve_bytes), (1, 1_000_000));
    disk.use_up(false);
    in_time("service again", serving.wait_for(|serving| *serving)).await.unwrap();
    members.core(1).proposer().propose_events(&[lot_created(1)]).await.unwrap();
}
