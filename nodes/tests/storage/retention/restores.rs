//! A log that was restored from a backup meets an archive that is newer than it.

use super::*;
use nodes::history::HistoryReader;

/// Appends entries labeled with `life`, purges them, and closes the log. Each label has a different length.
fn live(disk: &MemDisk, life: &str, entries: u64) {
    for round in 0..2 {
        let log = open_with(&disk.as_disk(), small()).unwrap();
        let next = log.standing().last.unwrap().index + 1;
        let count = if round == 0 { entries } else { 1 };
        for index in next..next + count {
            let payload = events::batch::stamped(Timestamp::from_millis(1000 * index), life.as_bytes());
            append(&log, &[LogEntry { at: at(2, index), body: EntryBody::Batch(payload.into()) }]).unwrap();
            log.save_committed(at(2, index)).unwrap();
        }
        wait(|done| log.purge(at(2, next + count - 1), done)).unwrap();
        log.close().unwrap();
    }
}

type Backup = Vec<(PathBuf, Vec<u8>)>;

fn backup(disk: &MemDisk) -> Backup {
    let files = disk.files().into_iter().filter(|path| path.starts_with("/data"));
    files.map(|path| (path.clone(), disk.bytes(&path))).collect()
}

fn restore(disk: &MemDisk, copy: &Backup) {
    backup(disk).iter().for_each(|(path, _)| disk.lose(path));
    copy.iter().for_each(|(path, bytes)| disk.put(path, bytes.clone()));
}

fn entries_in(disk: &MemDisk, dir: &str) -> Vec<LogEntry> {
    let (entries, gaps) = history_in(disk, dir).unwrap();
    assert_eq!(gaps, [], "{dir}");
    entries
}

fn earlier(disk: &MemDisk, number: u32) -> Vec<LogEntry> {
    entries_in(disk, &format!("{ARCHIVE_DIR}/before-restore-{number}"))
}

/// The history that the log continues: what it has, after the beginning of `before`.
fn continued(disk: &MemDisk, before: &[LogEntry]) -> Vec<LogEntry> {
    let own = history_in(disk, LOG_DIR).unwrap().0;
    [&before[..own[0].at.index as usize], &own[..]].concat()
}

/// A log that went on after its backup, and was archived; and that backup.
fn first_life() -> (MemDisk, Backup) {
    let disk = long_log();
    archive_and_retire(&disk).unwrap();
    let copy = backup(&disk);
    live(&disk, "the first life", 40);
    archive_and_retire(&disk).unwrap();
    (disk, copy)
}

#[test]
fn after_each_restore_both_histories_are_complete_and_separate() {
    let (disk, early) = first_life();
    let (first, late) = (entries_in(&disk, ARCHIVE_DIR), backup(&disk));
    let mut archived = Vec::new();
    // The second restore is from the same backup, the third from one of the history that the first ended.
    for (copy, life) in [(&early, "second"), (&early, "a third and longer one"), (&late, "4")] {
        archived.push(entries_in(&disk, ARCHIVE_DIR));
        restore(&disk, copy);
        live(&disk, life, 30);
        let (history, files) = (continued(&disk, &first), backup(&disk));
        retention(&disk).retire(u64::MAX).unwrap();
        let kept = files.iter().filter(|(_, bytes)| disk.files().iter().any(|it| disk.bytes(it) == *bytes));
        assert!(kept.count() + 1 >= files.len(), "only `retired.json` changes, and no segment is lost");
        archive_and_retire(&disk).unwrap();
        assert_eq!(whole_history(&disk), history, "{life}");
        assert!(history_in(&disk, LOG_DIR).unwrap().0.len() < 10, "retention goes on");
        retention(&disk).check().unwrap();
        for (number, entries) in (1..).zip(&archived) {
            assert_eq!(&earlier(&disk, number), entries, "{life}: {number}");
        }
        assert_eq!(retention(&disk).earlier_histories().unwrap().len(), archived.len());
    }
}

#[test]
fn the_newer_history_is_moved_out_of_the_archive_before_any_write_even_without_a_manifest() {
    for loses_manifest in [false, true] {
        let (disk, copy) = first_life();
        let first = entries_in(&disk, ARCHIVE_DIR);
        restore(&disk, &copy);
        if loses_manifest {
            disk.lose(&Path::new(ARCHIVE_DIR).join(MANIFEST_FILE));
        }
        drop(open_with(&disk.as_disk(), small()).unwrap());
        retention(&disk).archive().unwrap();
        let peers = NodeHistory::new(disk.as_disk(), vec![LOG_DIR.into(), ARCHIVE_DIR.into()], keys());
        assert_eq!(peers.range(75, usize::MAX).unwrap(), [], "peers get nothing of it");
        assert_eq!(earlier(&disk, 1)[..100], first[..100]);
    }
}

#[test]
fn separating_histories_is_finished_by_the_next_attempt_after_any_power_cut() {
    let (whole, copy) = first_life();
    let first = entries_in(&whole, ARCHIVE_DIR);
    restore(&whole, &copy);
    live(&whole, "second", 3);
    let (history, counted) = (continued(&whole, &first), whole.copy());
    retention(&counted).archive().unwrap();
    for at in (0..=counted.operations()).step_by(5) {
        let disk = whole.copy_with(Faults { power_fails_at: Some(at), ..Faults::default() });
        let _ = retention(&disk).archive();
        for left in lefts(0) {
            let disk = disk.after_power_cut(left);
            archive_and_retire(&disk).unwrap_or_else(|error| panic!("{at}, {left:?}: {error}"));
            assert_eq!(whole_history(&disk), history, "{at}, {left:?}");
            let [folder] = &retention(&disk).earlier_histories().unwrap()[..] else {
                panic!("{at}, {left:?}")
            };
            assert_eq!(entries_in(&disk, folder.to_str().unwrap()), first, "{at}, {left:?}");
        }
    }
}

#[test]
fn fetched_entries_of_the_newer_history_are_moved_with_it() {
    let (disk, copy) = first_life();
    let (fetched, beside) = (Path::new(ARCHIVE_DIR).join("backfill"), long_log());
    retention(&beside).archive().unwrap();
    for path in beside.files().iter().filter(|path| path.starts_with(ARCHIVE_DIR)) {
        disk.put(&fetched.join(path.file_name().unwrap()), beside.bytes(path));
    }
    restore(&disk, &copy);
    let dirs = (PathBuf::from("/data/backfill"), fetched.clone());
    let of_fetched = Retention::new(disk.as_disk(), dirs, (CLUSTER, NODE), keys());
    retention(&disk).with_fetched(Arc::new(of_fetched)).archive().unwrap();
    assert_eq!(entries_in(&disk, fetched.to_str().unwrap()), []);
    let moved = entries_in(&disk, &format!("{ARCHIVE_DIR}/before-restore-1/backfill"));
    assert_eq!(moved, entries_in(&beside, ARCHIVE_DIR));
}

#[test]
fn an_archive_mixed_by_an_earlier_version_is_reported_until_the_older_part_is_moved_away() {
    let (disk, copy) = first_life();
    // That version took the first life's segments for the second one's, and archived only those with higher numbers.
    let second = disk.copy();
    restore(&second, &copy);
    live(&second, "second", 90);
    archive_and_retire(&second).unwrap();
    let lines = |disk: &MemDisk| {
        let text = disk.bytes(&Path::new(ARCHIVE_DIR).join(MANIFEST_FILE));
        text.split_inclusive(|byte| *byte == b'\n').map(<[u8]>::to_vec).collect::<Vec<_>>()
    };
    let (old, new) = (lines(&disk), lines(&second));
    let (last, newest) = (old.len() as u64, new.len() as u64);
    disk.tamper(&Path::new(ARCHIVE_DIR).join(MANIFEST_FILE), |text| text.extend(new[old.len()..].concat()));
    (last + 1..=newest).for_each(|number| disk.put(&archived(number), second.bytes(&archived(number))));
    restore(&disk, &backup(&second));

    retention(&disk).archive().unwrap();
    for error in [retention(&disk).check().unwrap_err(), history_in(&disk, ARCHIVE_DIR).unwrap_err()] {
        std::assert_matches!(&error, StorageError::MixedArchive { next, .. } if *next == archived(last + 1),
            "{error}");
    }
    (1..=last).for_each(|number| disk.lose(&archived(number)));
    retention(&disk).check().unwrap();
}

#[test]
fn another_clusters_segments_are_untouched_even_without_their_manifest() {
    let (disk, _) = first_life();
    disk.lose(&Path::new(ARCHIVE_DIR).join(MANIFEST_FILE));
    restore(&disk, &Backup::new());
    let cluster = events::ids::ClusterId::from_bytes([8; 16]);
    drop(open_with(&disk.as_disk(), nodes_storage::log::LogOptions { cluster, ..small() }).unwrap());
    let (dirs, before) = ((LOG_DIR.into(), ARCHIVE_DIR.into()), disk.bytes(&archived(1)));
    let refused = Retention::new(disk.as_disk(), dirs, (cluster, NODE), keys()).archive();
    std::assert_matches!(refused, Err(StorageError::OtherCluster { .. }));
    assert_eq!(disk.bytes(&archived(1)), before);
}

#[test]
fn a_damaged_copy_is_recreated_or_reported_if_it_is_the_only_one() {
    let disk = long_log();
    let (history, retention) = (history_in(&disk, LOG_DIR).unwrap().0, retention(&disk));
    let through = last_shelved(&retention.archive().unwrap());
    disk.tamper(&archived(2), |bytes| bytes[300] ^= 1);
    assert_eq!(retention.retire(through).unwrap(), Some(1));
    retention.archive().unwrap();
    assert_eq!(retention.retire(through).unwrap(), Some(through));
    assert_eq!(whole_history(&disk), history);
    disk.tamper(&archived(3), |bytes| bytes.truncate(300));
    let named = retention.check().unwrap_err().to_string();
    assert!(named.contains("segment-0000000000000003.log"), "{named}");
}

#[test]
fn history_readers_are_told_which_segments_are_in_cold_storage() {
    for (moved, says) in [(1..=2, "1.log and the segment after it"), (3..=3, "3.log")] {
        let (disk, _) = first_life();
        moved.for_each(|number| disk.lose(&archived(number)));
        let (archive, asked) = (
            NodeHistory::new(disk.as_disk(), vec![LOG_DIR.into(), ARCHIVE_DIR.into()], keys()),
            Arc::new(()),
        );
        let refused = HistoryReader::new(&archive, &asked).read(0, 100, |_| false).unwrap_err().to_string();
        assert!(refused.contains(ARCHIVE_DIR) && refused.ends_with(says), "{refused}");
    }
}
