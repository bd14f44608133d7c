//! A snapshot is built on a disk that fills up at any byte, or of which any operation fails alone.

use crate::support::mem_disk::MemDisk;
use crate::support::{CLUSTER, LOG_DIR, NODE, at, keys, options};
use events::log::record::EntryBody;
use futures::FutureExt;
use nodes::raft::machine::Machine;
use nodes::raft::refused_snapshot::RefusedSnapshots;
use nodes::raft::snapshot::SnapshotStore;
use nodes::shared_projector::SharedProjector;
use nodes::telemetry::measures::Measures;
use nodes_storage::log::DurableLog;
use nodes_storage::snapshot_file::{SnapshotFiles, SnapshotOptions};
use nodes_storage::view::LogEntry;
use openraft::RaftSnapshotBuilder;
use openraft::storage::RaftStateMachine;
use platform::entropy::OsEntropy;
use projector::Projector;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const DIR: &str = "/data/snapshots";

/// What became of a snapshot.
#[derive(Debug, PartialEq, Eq)]
enum End {
    Made,
    Skipped,
    /// The log failed too, so the process exits with a disk error.
    DiskFailed,
    /// Raft would end, and nobody would know that it was the disk.
    RaftFailed,
}

/// A node's machine on this disk, whose log is purged so far; nothing if its log cannot be opened.
fn machine(disk: &MemDisk, floor: u64) -> Option<(Machine, Arc<DurableLog>, Arc<Measures>)> {
    let log = DurableLog::open(disk.as_disk(), Arc::new(OsEntropy), options(Path::new(LOG_DIR))).ok()?;
    let (log, measures) = (Arc::new(log), Arc::new(Measures::default()));
    let options =
        SnapshotOptions { dir: DIR.into(), cluster: CLUSTER, node: NODE, keys: keys(), reserve_bytes: 0 };
    let files = SnapshotFiles::open(disk.as_disk(), Arc::new(OsEntropy), options).ok()?;
    let refused = RefusedSnapshots::new(log.clone(), measures.clone());
    let projector = SharedProjector::new(Projector::new());
    let shelf = Arc::new(SnapshotStore(files));
    let last = shelf.decode_last().ok()?;
    let machine = Machine::open(projector, shelf, last, Arc::new(move || floor), refused);
    Some((machine, log, measures))
}

/// It builds a snapshot.
async fn build(disk: &MemDisk) -> Option<End> {
    Some(build_by(machine(disk, 0)?).await)
}

async fn build_by((mut machine, log, measures): (Machine, Arc<DurableLog>, Arc<Measures>)) -> End {
    let built = machine.get_snapshot_builder().await.build_snapshot().await;
    let is_poisoned = log.poison().failed().now_or_never().is_some();
    match built {
        Ok(_) if measures.snapshots_skipped.get() > 0 => End::Skipped,
        Ok(_) => End::Made,
        Err(_) if is_poisoned => End::DiskFailed,
        Err(_) => End::RaftFailed,
    }
}

fn snapshot() -> PathBuf {
    PathBuf::from(DIR).join("snapshot-00000000000000000000.snap")
}

/// A disk with a log that was opened once.
fn begun() -> MemDisk {
    let disk = MemDisk::default();
    DurableLog::open(disk.as_disk(), Arc::new(OsEntropy), options(Path::new(LOG_DIR))).unwrap();
    disk
}

#[tokio::test]
async fn on_a_full_disk_the_snapshot_is_skipped_its_space_is_freed_and_a_later_one_is_made() {
    let begun = begun();
    let mut skipped = 0;
    for room in (0..).step_by(7) {
        let full = begun.copy();
        let machine = machine(&full, 0).unwrap();
        full.leave_room(room);
        match build_by(machine).await {
            End::Skipped => skipped += 1,
            End::Made => break,
            other => panic!("{other:?} with {room} bytes"),
        }
        assert!(full.files().iter().all(|file| !file.starts_with(DIR)), "{room}: {:?}", full.files());
        assert_eq!(build(&full.copy()).await, Some(End::Made), "once there is room");
    }
    assert!(skipped > 20, "{skipped}");
}

#[tokio::test]
async fn any_single_io_failure_in_a_snapshot_build_stops_raft_only_with_a_disk_error() {
    let begun = begun();
    let counted = begun.copy();
    assert_eq!(build(&counted).await, Some(End::Made));
    let (mut made, mut failed) = (0, 0);
    for faults in counted.single_faults() {
        let disk = begun.copy_with(faults);
        match build(&disk).await {
            None => {}
            Some(End::Made) => {
                made += 1;
                assert!(disk.files().contains(&snapshot()), "{faults:?}");
            }
            Some(End::DiskFailed) => failed += 1,
            Some(other) => panic!("{other:?}: {faults:?}"),
        }
    }
    assert!(failed >= 5, "{failed} of the faults hit the snapshot, and {made} did no harm");
}

#[tokio::test]
async fn a_waiting_member_is_sent_a_snapshot_even_without_disk_space_to_store_it() {
    let (begun, mut shown) = (begun(), 0);
    for room in (0..).step_by(50) {
        let full = begun.copy();
        let (mut machine, log, measures) = machine(&full, 1).unwrap();
        full.leave_room(room);
        let entry = |index| LogEntry { at: at(1, index), body: EntryBody::Blank };
        machine.take_history(vec![entry(0), entry(1)]).unwrap();
        let sent = machine.get_current_snapshot().await.unwrap().unwrap();
        assert_eq!(sent.meta.last_log_id.map(|at| at.index), Some(1));
        assert!(sent.snapshot.total() > 0 && log.poison().failed().now_or_never().is_none());
        if measures.snapshots_skipped.get() == 0 {
            break;
        }
        shown += 1;
    }
    assert!(shown > 2, "{shown}");
}
