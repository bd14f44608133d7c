//! A reader begins at an index or a time, and needs no segment outside of its span.

use super::*;
use nodes_storage::retention::MissingSegments;

fn entries_from(disk: &MemDisk, dir: &str, index: u64) -> Vec<LogEntry> {
    let reader = LogReader::open(disk.as_disk(), dir.into(), keys()).unwrap().starting_near(index);
    let entries = reader.map_while(Result::ok).filter_map(|history| match history {
        History::Entry(held) => Some(held.entry),
        History::Gap { .. } => None,
    });
    entries.collect()
}

#[test]
fn a_reader_begins_shortly_before_an_index_or_a_time() {
    let disk = long_log();
    retention(&disk).archive().unwrap();
    for dir in [LOG_DIR, ARCHIVE_DIR] {
        let (whole, _) = history_in(&disk, dir).unwrap();
        let reader = LogReader::open(disk.as_disk(), dir.into(), keys()).unwrap();
        assert_eq!(reader.last_committed(), Some(whole.len() as u64 - 1));
        assert_eq!(reader.index_before(Timestamp::ZERO), None);
        for index in 1..whole.len() as u64 {
            let read = entries_from(&disk, dir, index);
            let by_time = reader.index_before(Timestamp::from_millis(1000 * index)).unwrap();
            assert!(whole.ends_with(&read), "{dir} {index}");
            for first in [read[0].at.index, by_time] {
                assert!(first <= index && index < first + 12, "{dir} {index} {first}");
            }
        }
    }
}

#[test]
fn one_segment_restored_from_cold_storage_is_fully_readable_and_a_range_lists_its_files() {
    let disk = long_log();
    let last = last_shelved(&retention(&disk).archive().unwrap());
    retention(&disk).retire(last).unwrap();
    let (whole, _) = history_in(&disk, ARCHIVE_DIR).unwrap();
    let manifest = Manifest::read(&*disk.as_disk(), Path::new(ARCHIVE_DIR)).unwrap().unwrap();
    for line in manifest.lines() {
        let Some((first, through)) = line.first.zip(line.last) else { continue };
        let cold = disk.copy();
        (1..last).filter(|it| *it != line.segment).for_each(|it| cold.lose(&archived(it)));
        assert!(
            entries_from(&cold, ARCHIVE_DIR, first).starts_with(&whole[first as usize..=through as usize])
        );
        let folders = [LOG_DIR.into(), ARCHIVE_DIR.into()];
        let missing = || MissingSegments::find(&*cold.as_disk(), &folders, &(first..=through));
        assert_eq!(missing(), None);
        cold.lose(&archived(line.segment));
        assert_eq!(missing().unwrap().files().collect::<Vec<_>>(), [archived(line.segment)]);
    }
}
