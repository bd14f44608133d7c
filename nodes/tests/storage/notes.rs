//! Tests a log's metadata files: they are trusted only if unmodified, and one detects the loss of the last segment.

use crate::support::life::{held, lefts, segments, small};
use crate::support::mem_disk::{Faults, MemDisk};
use crate::support::peer::{committed, repair};
use crate::support::{
    CLUSTER, LOG_DIR, NODE, all, append, append_range, at, entry, keys, open_with, segment, vote, wait,
};
use bytes::Bytes;
use events::log::record::EntryBody;
use events::log::segment::HEADER_BYTES;
use nodes_storage::damage_note::{DAMAGE_NOTE_FILE, DamageNote};
use nodes_storage::error::{CorruptionKind, StorageError};
use nodes_storage::log::DurableLog;
use nodes_storage::log_reader::LogReader;
use nodes_storage::repair::{REPAIR_PLAN_FILE, RepairPlan, note_damage};
use nodes_storage::retention::Retention;
use nodes_storage::view::LogEntry;
use std::path::{Path, PathBuf};

fn file(name: &str) -> PathBuf {
    Path::new(LOG_DIR).join(name)
}

fn opened(disk: &MemDisk) -> Result<DurableLog, StorageError> {
    open_with(&disk.as_disk(), small())
}

/// Entries 0 to 29, all committed, of which the last segment holds some, and a vote.
fn log_with_a_vote_at_its_end() -> MemDisk {
    let disk = MemDisk::default();
    let log = opened(&disk).unwrap();
    wait(|done| log.save_vote(vote(1, 1), done)).unwrap();
    append_range(&log, 1, 0..27);
    drop(log);
    let log = opened(&disk).unwrap();
    append_range(&log, 1, 27..30);
    log.save_committed(at(1, 29)).unwrap();
    wait(|done| log.save_vote(vote(2, 3), done)).unwrap();
    drop(log);
    disk
}

fn noted(disk: &MemDisk) -> RepairPlan {
    let Err(StorageError::Corrupt(damage)) = opened(disk) else { panic!("a damaged log opened") };
    note_damage(&*disk.as_disk(), &small(), &damage).unwrap()
}

#[test]
fn a_last_segment_that_is_missing_or_has_a_partial_header_is_refused_and_repaired() {
    let whole = log_with_a_vote_at_its_end();
    let peer = committed(&whole);
    let last = segments(&whole).pop().unwrap();
    let spoilt = (0..HEADER_BYTES).step_by(16).map(|length| {
        let disk = whole.copy();
        disk.tamper(&last, |bytes| bytes.truncate(length));
        disk
    });
    let gone = whole.copy();
    gone.lose(&last);
    for disk in spoilt.chain([gone]) {
        let refused = opened(&disk).err().unwrap();
        std::assert_matches!(&refused, StorageError::Corrupt(damage) if damage.path == last, "{refused}");
        let need = noted(&disk.copy());
        assert!(need.tail_is_lost && !need.vote_is_known, "{need:?}");
        repair(&disk, &peer, Some(2));
        let log = opened(&disk).unwrap();
        assert_eq!(all(&log), peer);
        assert!(log.standing().vote.unwrap().term > 2, "the vote that was lost is not given again");
        drop(log);
        drop(opened(&disk).unwrap());
    }
}

#[test]
fn an_older_copy_of_the_last_segment_is_refused() {
    let disk = log_with_a_vote_at_its_end();
    let empty = opened(&disk).unwrap();
    let last = segments(&disk).pop().unwrap();
    let older = disk.bytes(&last);
    drop(empty);
    // The number is given again, for another generation.
    let log = opened(&disk).unwrap();
    append_range(&log, 2, 30..31);
    drop(log);
    disk.tamper(&last, |bytes| *bytes = older);
    let Err(StorageError::Corrupt(damage)) = opened(&disk) else { panic!("an older file was believed") };
    std::assert_matches!(damage.what, CorruptionKind::Generation { .. }, "{damage}");
    assert!(noted(&disk).tail_is_lost);
}

#[test]
fn a_folder_from_a_version_that_did_not_record_the_newest_segment_opens_as_before() {
    let disk = log_with_a_vote_at_its_end();
    disk.lose(&file("newest.json"));
    let last = segments(&disk).pop().unwrap();
    disk.tamper(&last, |bytes| bytes.truncate(100));
    let log = opened(&disk).unwrap();
    assert_eq!(all(&log).len(), 27);
}

/// Opening the log without writing removes the empty segment that the previous open left.
#[test]
fn a_power_cut_while_segments_are_created_or_removed_causes_no_false_corruption_report() {
    let live = |disk: &MemDisk| -> Result<(), StorageError> {
        for index in 0..3 {
            drop(opened(disk)?);
            drop(opened(disk)?);
            let log = opened(disk)?;
            append(&log, &[entry(1, 2 * index)])?;
            wait(|done| log.truncate_after((index > 0).then(|| at(1, 2 * index - 1)), done))?;
            append(&log, &[entry(1, 2 * index), entry(1, 2 * index + 1)])?;
        }
        Ok(())
    };
    let counted = MemDisk::default();
    live(&counted).unwrap();
    for power_fails_at in 0..=counted.operations() {
        let disk = MemDisk::with(Faults { power_fails_at: Some(power_fails_at), ..Faults::default() });
        let _ = live(&disk);
        for left in lefts(6) {
            let disk = disk.after_power_cut(left);
            for _ in 0..2 {
                opened(&disk).unwrap_or_else(|error| panic!("{power_fails_at}, {left:?}: {error}"));
            }
        }
    }
}

#[test]
fn frames_after_a_corrupt_header_are_counted_regardless_of_the_neighbouring_segments_length() {
    let disk = MemDisk::default();
    let log = opened(&disk).unwrap();
    let large = EntryBody::Batch(Bytes::from(vec![7; 7 << 20]));
    for index in 0..3 {
        append(&log, &[LogEntry { at: at(1, index), body: large.clone() }]).unwrap();
    }
    append_range(&log, 1, 3..5);
    drop(log);
    let last = segments(&disk).pop().unwrap();
    for flipped in (0..HEADER_BYTES).step_by(7) {
        let disk = disk.copy();
        disk.tamper(&last, |bytes| bytes[flipped] ^= 1);
        let Err(StorageError::Corrupt(damage)) = opened(&disk) else { continue };
        let need = note_damage(&*disk.as_disk(), &small(), &damage).unwrap();
        assert_eq!((need.acknowledged, need.tail_is_lost), (Some(4), false), "{flipped}");
        assert!(need.vote_is_known, "no vote lies there");
    }
    // Without the file that names the newest generation a few are tried.
    disk.lose(&file("newest.json"));
    disk.tamper(&last, |bytes| bytes[20] ^= 1);
    assert_eq!(noted(&disk).acknowledged, Some(4));
    let disk = log_with_a_vote_at_its_end();
    disk.tamper(&segments(&disk).pop().unwrap(), |bytes| bytes[20] ^= 1);
    let need = noted(&disk);
    assert_eq!((need.acknowledged, need.vote_is_known), (Some(29), false), "for whom it was is sealed");
}

#[test]
fn a_bit_flip_in_the_newest_segment_marker_does_not_change_what_an_open_finds() {
    let whole = log_with_a_vote_at_its_end();
    let expected = held(&opened(&whole.copy()).unwrap());
    for flipped in 0..whole.bytes(&file("newest.json")).len() {
        let disk = whole.copy();
        disk.tamper(&file("newest.json"), |bytes| bytes[flipped] ^= 1);
        assert_eq!(held(&opened(&disk).unwrap()), expected, "{flipped}");
        assert_eq!(held(&opened(&disk).unwrap()), expected, "{flipped}");
    }
}

#[test]
fn a_repair_marker_with_any_bit_flipped_is_refused_and_kept() {
    let whole = log_with_a_vote_at_its_end();
    whole.tamper(&segment(2), |bytes| bytes[250] ^= 1);
    noted(&whole);
    for flipped in 0..whole.bytes(&file(REPAIR_PLAN_FILE)).len() {
        let disk = whole.copy();
        disk.tamper(&file(REPAIR_PLAN_FILE), |bytes| bytes[flipped] ^= 1);
        let refused = opened(&disk).err().unwrap();
        let StorageError::Corrupt(damage) = &refused else {
            std::assert_matches!(refused, StorageError::Key { .. }, "{flipped}: {refused}");
            continue;
        };
        assert_eq!((&damage.path, damage.offset), (&file(REPAIR_PLAN_FILE), 0));
        assert!(nodes_storage::repair::noted(&*disk.as_disk(), &small()).is_err());
        assert!(disk.files().contains(&file(REPAIR_PLAN_FILE)));
    }
}

#[test]
fn a_damaged_note_of_suspected_corruption_does_not_prevent_opening_the_log() {
    let whole = log_with_a_vote_at_its_end();
    let expected = held(&opened(&whole.copy()).unwrap());
    let damage =
        nodes_storage::error::Corruption { path: segment(1), offset: 5, what: CorruptionKind::Missing };
    DamageNote::note(&*whole.as_disk(), Path::new(LOG_DIR), &damage).unwrap();
    for flipped in 0..whole.bytes(&file(DAMAGE_NOTE_FILE)).len() {
        let disk = whole.copy();
        disk.tamper(&file(DAMAGE_NOTE_FILE), |bytes| bytes[flipped] ^= 1);
        assert_eq!(held(&opened(&disk).unwrap()), expected, "{flipped}");
    }
}

fn are_all_in(files: &[PathBuf], disk: &MemDisk) -> bool {
    files.iter().all(|file| disk.files().contains(file))
}

/// What retention removed is named in a file: if it named more, needed segments would go.
#[test]
fn a_bit_flip_in_the_retired_list_neither_removes_a_segment_nor_prevents_opening() {
    let disk = MemDisk::default();
    let log = opened(&disk).unwrap();
    append_range(&log, 1, 0..60);
    log.save_committed(at(1, 59)).unwrap();
    wait(|done| log.purge(at(1, 40), done)).unwrap();
    drop(log);
    let log = opened(&disk).unwrap();
    append_range(&log, 1, 60..62);
    drop(log);
    let dirs = (PathBuf::from(LOG_DIR), PathBuf::from("/archive"));
    let retention = Retention::new(disk.as_disk(), dirs, (CLUSTER, NODE), keys());
    retention.archive().unwrap();
    retention.retire(2).unwrap();
    let there = segments(&disk);
    let expected = held(&opened(&disk.copy()).unwrap());
    for flipped in 0..disk.bytes(&file("retired.json")).len() {
        let disk = disk.copy();
        disk.tamper(&file("retired.json"), |bytes| bytes[flipped] ^= 1);
        for _ in 0..2 {
            assert_eq!(held(&opened(&disk).unwrap()), expected, "{flipped}");
        }
        assert!(are_all_in(&there, &disk), "{flipped}");
        // Where the first header that is left is damaged too, nothing says what was removed.
        disk.tamper(&file("retired.json"), |bytes| bytes[flipped] ^= 1);
        disk.tamper(&segment(3), |bytes| bytes[20] ^= 1);
        assert!(opened(&disk).is_err(), "{flipped}");
        assert!(are_all_in(&there, &disk), "{flipped}");
    }
    drop(opened(&disk).unwrap());

    // An authentic but older version of the file: the remaining segments do not start where it says.
    let older = disk.copy();
    let retention = |disk: &MemDisk| {
        let dirs = (PathBuf::from(LOG_DIR), PathBuf::from("/archive"));
        Retention::new(disk.as_disk(), dirs, (CLUSTER, NODE), keys())
    };
    retention(&disk).retire(4).unwrap();
    let further = disk.bytes(&file("retired.json"));
    older.tamper(&segment(5), |bytes| bytes[10] ^= 1);
    older.tamper(&file("retired.json"), |bytes| *bytes = further);
    let before = segments(&older);
    let _ = opened(&older);
    assert_eq!(segments(&older), before, "nothing goes before the header after it agrees");
}

#[test]
fn a_reader_does_not_mistake_the_empty_new_segment_of_a_restarted_node_for_data_loss() {
    let disk = log_with_a_vote_at_its_end();
    let reader = || LogReader::open(disk.as_disk(), PathBuf::from(LOG_DIR), keys()).unwrap();
    let read = |reader: LogReader| reader.of_cluster(CLUSTER).checking_end().map(|item| item.map(drop));
    let begun_before = reader();
    let log = opened(&disk).unwrap();
    let last = segments(&disk).pop().unwrap();
    assert_eq!(disk.bytes(&last).len(), HEADER_BYTES);
    assert!(read(begun_before).all(|item| item.is_ok()));
    // The loss of that file is reported even though it has no frames.
    let begun_before = {
        disk.lose(&last);
        reader()
    };
    let Some(Err(StorageError::Corrupt(damage))) = read(begun_before).last() else {
        panic!("nothing was said")
    };
    assert_eq!((damage.path, damage.what), (last, CorruptionKind::Missing));
    drop(log);
}

#[test]
fn a_reader_reports_that_the_last_file_of_a_closed_log_was_replaced_by_an_older_copy() {
    let disk = log_with_a_vote_at_its_end();
    let read = |disk: &MemDisk| {
        let reader = LogReader::open(disk.as_disk(), PathBuf::from(LOG_DIR), keys()).unwrap();
        reader.of_cluster(CLUSTER).checking_end().map(|item| item.map(drop)).last().unwrap()
    };
    read(&disk).unwrap();
    let last = segments(&disk).pop().unwrap();
    let whole = disk.bytes(&last).len();
    let cut = crate::support::life::frames(&disk.bytes(&last)).last().unwrap().start as usize;
    disk.tamper(&last, |bytes| bytes.truncate(cut));
    let Err(StorageError::Corrupt(damage)) = read(&disk) else { panic!("nothing was said") };
    let what = CorruptionKind::Length { expected: whole as u64, found: cut as u64 };
    assert_eq!((damage.path, damage.offset, damage.what), (last, cut as u64, what));
}

#[test]
fn a_reader_reports_a_zeroed_end_as_damage_only_if_the_log_was_closed() {
    let disk = log_with_a_vote_at_its_end();
    let read = || {
        let reader = LogReader::open(disk.as_disk(), PathBuf::from(LOG_DIR), keys()).unwrap();
        reader.of_cluster(CLUSTER).checking_end().try_for_each(|item| item.map(drop))
    };
    let last = segments(&disk).pop().unwrap();
    let from = crate::support::life::frames(&disk.bytes(&last))[1].start as usize;
    disk.tamper(&last, |bytes| bytes[from..].fill(0));
    let Err(StorageError::Corrupt(damage)) = read() else { panic!("no damage was reported") };
    assert_eq!((damage.path, damage.offset), (last, from as u64));
    disk.lose(&file("newest.json"));
    read().unwrap();
}
