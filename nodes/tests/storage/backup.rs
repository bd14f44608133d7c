//! Backups of a node whose files are damaged, or do not record the commit of the last entries yet.

use crate::support::{CLUSTER, NODE, append, at, keys, open_with, options};
use events::ids::LogIndex;
use events::keyring::Keyring;
use events::log::record::EntryBody;
use events::log::snapshot::PART_BYTES;
use events::time::Timestamp;
use nodes_storage::backup::{
    Backup, BackupError, BackupStore, RestorePlan, RestoreRequest, RestoreTarget, TakeOptions, take,
};
use nodes_storage::config::StorageConfig;
use nodes_storage::disk::{Disk, OsDisk};
use nodes_storage::history_record::RecordedMember;
use nodes_storage::log::DurableLog;
use nodes_storage::snapshot_file::{SnapshotFiles, SnapshotOptions};
use nodes_storage::view::LogEntry;
use nodes_storage::{LOG_FOLDER, SNAPSHOT_FOLDER};
use platform::entropy::{EntropyRng, OsEntropy};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::Duration;
use tempfile::TempDir;

struct Node {
    log: DurableLog,
    config: StorageConfig,
    members: Vec<RecordedMember>,
    dir: TempDir,
}

fn entry(index: LogIndex) -> LogEntry {
    let payload = events::batch::stamped(Timestamp::from_millis(1_000 + index), b"a batch");
    LogEntry { at: at(1, index), body: EntryBody::Batch(payload.into()) }
}

impl Node {
    /// A node whose files have the entries 0 to 2, and record the commit of entry 1.
    fn among(count: u64) -> Node {
        let dir = TempDir::new().unwrap();
        let config = StorageConfig {
            cluster: CLUSTER,
            node: NODE,
            data_directory: dir.path().join("node"),
            retention: None,
            disk_reserve_bytes: 0,
            keep_entries: 0,
        };
        let disk: Arc<dyn Disk> = Arc::new(OsDisk);
        let log = open_with(&disk, options(&config.data_directory.join(LOG_FOLDER))).unwrap();
        append(&log, &[entry(0), entry(1)]).unwrap();
        log.save_committed(at(1, 1)).unwrap();
        append(&log, &[entry(2)]).unwrap();
        let member = |id| RecordedMember { id, address: format!("node-{id}:1"), votes: true };
        Node { log, config, members: (1..=count).map(member).collect(), dir }
    }

    fn back_up(&self, to: &str, applied: Option<LogIndex>) -> Backup {
        self.try_backup(to, applied).unwrap()
    }

    fn try_backup(&self, to: &str, applied: Option<LogIndex>) -> Result<Backup, BackupError> {
        let to = self.dir.path().join(to);
        let options = TakeOptions {
            config: &self.config,
            keyring: &Keyring::generate(&mut EntropyRng(&OsEntropy), CLUSTER),
            keys: &keys(),
            members: &self.members,
            applied,
            full: false,
            now: Timestamp::from_millis(2_000),
        };
        let new = take(&BackupStore::open(&self.config, &to).unwrap(), &options, &mut |_, _| {})?;
        assert_eq!(new.not_included, Vec::<String>::new());
        Ok(new.backup)
    }

    fn restored(&self, backup: &Backup, also: &[PathBuf]) -> Vec<LogEntry> {
        let target = RestoreTarget::Latest;
        let request = RestoreRequest {
            target,
            also,
            damaged: &[],
            passed_over: &[],
            neighbor: None,
            successor: None,
            uses_survivors: false,
            keeps_generation: false,
            allows_old_keyring: false,
        };
        let plan = RestorePlan::new(backup, &self.config, request, &mut |_, _| {}).unwrap();
        plan.entries(0).map(Result::unwrap).collect()
    }
}

#[test]
fn a_backup_waits_for_an_applied_entry_that_the_writer_has_not_stored_and_omits_uncommitted_ones() {
    let node = &Node::among(3);
    // The writer's thread is blocked in this callback, as it would be in a slow fsync.
    let ((blocked, is_blocked), (resume, resumed)) = (channel(), channel::<()>());
    let block = move |_| {
        blocked.send(()).unwrap();
        let _ = resumed.recv();
    };
    node.log.append(vec![entry(3)], Box::new(block)).unwrap();
    is_blocked.recv().unwrap();
    node.log.append(vec![entry(4), entry(5)], Box::new(|_| ())).unwrap();
    node.log.save_committed(at(1, 4)).unwrap();

    let backup = std::thread::scope(|scope| {
        let (_running, ended) = channel::<()>();
        scope.spawn(move || {
            let _ = ended.recv_timeout(Duration::from_secs(1));
            drop(resume);
        });
        node.back_up("backups", Some(4))
    });
    assert_eq!(node.restored(&backup, &[]), Vec::from_iter((0..=4).map(entry)));
}

#[test]
fn entries_without_a_record_of_their_commit_are_restored_only_for_a_crashed_single_node() {
    for (members, applied, last) in [(1, None, 3), (1, Some(1), 1), (3, None, 1)] {
        let node = Node::among(members);
        let earlier = node.back_up("earlier", applied);
        append(&node.log, &[entry(3)]).unwrap();
        let backup = node.back_up("backups", applied);
        let expected = Vec::from_iter((0..=last).map(entry));
        assert_eq!(backup.summary.last_index, last, "{members} members");
        assert_eq!(node.restored(&backup, &[]), expected, "{members} members");
        assert_eq!(node.restored(&earlier, &[backup.dir]), expected, "{members} members, with `--also`");
    }
}

#[test]
fn a_damaged_snapshot_is_located_and_blocks_backups_only_until_the_node_has_checked_it() {
    let node = Node::among(3);
    let dir = node.config.data_directory.join(SNAPSHOT_FOLDER);
    let path = dir.join("snapshot-00000000000000000001.snap");
    let options = SnapshotOptions { dir, cluster: CLUSTER, node: NODE, keys: keys(), reserve_bytes: 0 };
    let snapshots = SnapshotFiles::open(Arc::new(OsDisk), Arc::new(OsEntropy), options).unwrap();
    snapshots.save(1, b"meta", &vec![0; 2 * PART_BYTES]).unwrap();
    let mut bytes = std::fs::read(&path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    std::fs::write(&path, bytes).unwrap();

    let Err(BackupError::DamagedSnapshot { file, offset }) = node.try_backup("backups", Some(1)) else {
        panic!("the damage was not reported");
    };
    assert_eq!(file, path);
    assert_eq!(snapshots.check_all(|| true).unwrap()[0].offset, offset);
    assert!(offset > 2 * PART_BYTES as u64);
    assert_eq!(node.back_up("backups", Some(1)).summary.last_index, 1);
}
