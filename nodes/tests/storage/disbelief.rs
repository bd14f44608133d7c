//! Tests quarantining backfilled history that turns out to be forged, with a power cut at any step.

use crate::support::backfill::{BACKFILL_DIR, book, fill, held, place, try_book};
use crate::support::entry;
use crate::support::life::lefts;
use crate::support::mem_disk::{Left, MemDisk};
use bytes::Bytes;
use events::log::merkle::Frontier;
use events::log::record::EntryBody;
use nodes_storage::error::StorageError;
use nodes_storage::gaps::Gap;
use nodes_storage::view::LogEntry;
use std::cell::Cell;
use std::ops::Range;
use std::path::Path;

const FIRST: Gap = Gap { from: 0, through: 19, term: 1 };
const SECOND: Gap = Gap { from: 40, through: 59, term: 1 };

fn truth(range: Range<u64>) -> Vec<LogEntry> {
    range.map(|index| entry(1, index)).collect()
}

fn lies(range: Range<u64>) -> Vec<LogEntry> {
    let lie = |told: LogEntry| LogEntry { body: EntryBody::Batch(Bytes::from_static(b"a lie")), ..told };
    truth(range).into_iter().map(lie).collect()
}

fn all_true() -> Vec<LogEntry> {
    [truth(0..20), truth(40..60)].concat()
}

/// A tree of `size` entries, whose content does not matter here.
fn tree(size: u64) -> Frontier {
    (0..size).map(|_| [7; 32]).collect()
}

/// The first gap is filled and verified. The second is filled with forged entries.
fn half_false() -> MemDisk {
    let disk = MemDisk::default();
    book(&disk).note(FIRST).unwrap();
    fill(&disk, &|from| truth(from..from + 5)).unwrap();
    assert!(book(&disk).prove(tree(20)).unwrap());
    book(&disk).note(SECOND).unwrap();
    fill(&disk, &|from| lies(from..from + 5)).unwrap();
    disk
}

/// Quarantines history and refetches from a correct peer, as after a checkpoint mismatch. Returns the fetch count.
fn mend(disk: &MemDisk) -> Result<u32, StorageError> {
    let fetches = Cell::new(0);
    let honest = |from| {
        fetches.set(fetches.get() + 1);
        truth(from..from + 5)
    };
    fill(disk, &honest)?;
    // Inspect a copy, so that this read does not trigger the injected fault.
    if held(&disk.copy()) != all_true() {
        place(disk).disbelieve(&try_book(disk)?)?;
        fill(disk, &honest)?;
    }
    Ok(fetches.get())
}

#[test]
fn verified_entries_are_remembered_until_their_gaps_are_reopened() {
    let disk = half_false();
    let disk = disk.after_power_cut(Left::Nothing);
    let unproven = book(&disk).to_prove().unwrap();
    assert_eq!((unproven.through, unproven.proven), (59, tree(20)));
    assert_eq!(*book(&disk).unproven().borrow(), 20, "of the second gap");
    assert!(book(&disk).prove(tree(60)).unwrap());
    assert_eq!(book(&disk).to_prove(), None);
    book(&disk).reopen().unwrap();
    assert!(!book(&disk).prove(tree(60)).unwrap(), "there is a gap");
    assert_eq!((book(&disk).proven_before(), *book(&disk).unproven().borrow()), (0, 40));
}

#[test]
fn an_invalid_note_of_verified_entries_is_ignored_and_does_not_prevent_a_start() {
    let disk = half_false();
    let path = Path::new(BACKFILL_DIR).join("proven.json");
    for flipped in 0..disk.bytes(&path).len() {
        let disk = disk.copy();
        disk.tamper(&path, |bytes| bytes[flipped] ^= 1);
        assert_eq!(book(&disk).proven_before(), 0, "{flipped}");
    }
}

#[test]
fn only_the_unverified_part_of_a_false_history_is_refetched() {
    let disk = half_false();
    assert_ne!(held(&disk), all_true());
    let fetches = mend(&disk).unwrap();
    assert_eq!(held(&disk), all_true());
    assert!((4..=6).contains(&fetches), "{fetches} fetches of five entries for the twenty that were false");
}

#[test]
fn false_history_is_no_longer_used_and_only_one_copy_of_it_is_kept() {
    let disk = half_false();
    let mut kept = 0;
    for time in 0..5 {
        place(&disk).disbelieve(&book(&disk)).unwrap();
        for from in 0..60 {
            let salvaged = place(&disk).salvage(from).unwrap();
            assert!(salvaged.iter().all(|entry| truth(from..60).contains(entry)), "{from}: {salvaged:?}");
        }
        fill(&disk, &|from| lies(from..from + 5)).unwrap();
        let files = disk.files().into_iter();
        let bytes = files
            .filter(|path| path.to_string_lossy().contains("segment-"))
            .map(|path| disk.bytes(&path).len());
        let bytes: usize = bytes.sum();
        // The first round forges more entries than the initial setup did.
        match time {
            0 | 1 => kept = bytes,
            _ => assert!(bytes <= kept + 600, "{bytes} bytes after {kept}"),
        }
    }
}

#[test]
fn quarantining_false_history_survives_any_power_cut_or_io_failure() {
    let whole = half_false();
    let counted = whole.copy();
    mend(&counted).unwrap();
    let operations = counted.operations();
    assert!(operations > 50);
    for survived in 0..operations {
        for left in lefts(1) {
            let disk = whole.copy();
            disk.cut_power_after(survived);
            // The repair may or may not see an error from the power cut.
            let _ = mend(&disk);
            let disk = disk.after_power_cut(left);
            mend(&disk).unwrap();
            assert_eq!(held(&disk), all_true(), "after {survived} operations");
        }
    }
    for faults in counted.single_faults() {
        let disk = whole.copy_with(faults);
        let _ = mend(&disk);
        let disk = disk.copy();
        mend(&disk).unwrap_or_else(|error| panic!("{faults:?}: {error}"));
        assert_eq!(held(&disk), all_true(), "{faults:?}");
    }
}
