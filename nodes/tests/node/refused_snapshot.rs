//! Tests failed snapshot writes: the node continues if there is no space, and stops with a disk error otherwise.

use crate::snapshot::propose_lots;
use crate::support::faulty::FaultyDisk;
use crate::support::members::Members;
use crate::support::{PATIENCE, in_time};
use nodes::node::NodeError;
use nodes::raft::leadership::Leadership;
use std::io::ErrorKind;
use std::time::Duration;

async fn with_a_refusal(why: ErrorKind) -> (Members, FaultyDisk) {
    let disk = FaultyDisk::default();
    let members = Members::on_disk(1, disk.clone()).await;
    members.leader().await;
    propose_lots(&members, 1, 0..5).await;
    disk.refuse_snapshots(Some(why));
    members.core(1).raft().trigger().snapshot().await.unwrap();
    (members, disk)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_without_disk_space_is_deferred_and_nothing_is_purged_meanwhile() {
    for why in [ErrorKind::StorageFull, ErrorKind::QuotaExceeded] {
        let (members, disk) = with_a_refusal(why).await;
        let skipped = &members.measures(1).snapshots_skipped;
        in_time("a refusal", async {
            while skipped.get() == 0 {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        })
        .await;
        propose_lots(&members, 1, 5..9).await;
        std::assert_matches!(
            Leadership::now(members.core(1).raft()),
            Leadership::Here { .. },
            "{why}: raft goes on"
        );

        disk.refuse_snapshots(None);
        let raft = members.core(1).raft();
        let made = async {
            loop {
                // Retry, as each entry does above the snapshot threshold. Attempts are refused during the backoff.
                raft.trigger().snapshot().await.unwrap();
                let wait = raft.wait(Some(Duration::from_millis(200)));
                let made = wait.metrics(|metrics| metrics.snapshot.is_some(), "a snapshot").await;
                if let Ok(metrics) = made {
                    return metrics;
                }
            }
        };
        let made = in_time("a snapshot after all", made).await;
        assert!(made.purged <= made.snapshot, "{why}: {made:?}");
        raft.wait(Some(PATIENCE)).metrics(|metrics| metrics.purged.is_some(), "a purge").await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_disk_failure_during_a_snapshot_stops_the_node_like_a_log_write_failure() {
    for why in [ErrorKind::Other, ErrorKind::PermissionDenied, ErrorKind::ReadOnlyFilesystem] {
        let (members, _disk) = with_a_refusal(why).await;
        let failed = in_time("the failure", members.core(1).failed()).await;
        std::assert_matches!(failed, NodeError::DiskFailed(_), "{why}: {failed:?}");
        let said = failed.to_string();
        assert!(said.contains("storage failed") && said.contains("snapshot-"), "{said}");
    }
}
