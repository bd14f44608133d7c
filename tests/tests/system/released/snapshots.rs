//! Tests that a release's snapshot equals the state that the current projector derives from the same log.

use super::{releases_with, text_of};
use events::keyring::Keyring;
use events::log::record::EntryBody;
use nodes::applied_tree::split_frontier;
use nodes_storage::disk::OsDisk;
use nodes_storage::log_reader::{History, HistoryEntry, LogReader};
use nodes_storage::snapshot_file::examine;
use projector::Projector;
use std::sync::Arc;

#[test]
fn a_released_snapshot_has_the_bytes_and_digest_that_replaying_its_log_gives_today() {
    for release in releases_with("files") {
        let data = release.join("files/cluster/nodes/1/data");
        let keyring = Keyring::from_json(&text_of(release.join("files/cluster/keyring.json"))).unwrap();
        let keys = keyring.segment_keys().unwrap();
        let snapshots = examine(Arc::new(OsDisk), &data.join("snapshots"), keyring.cluster, keys.clone());
        let stored = snapshots.unwrap().pop().unwrap().1.unwrap();
        let (state, _) = split_frontier(&stored.state);

        let mut folded = Projector::new();
        for item in LogReader::open(Arc::new(OsDisk), data.join("log"), keys).unwrap() {
            let History::Entry(HistoryEntry { entry, .. }) = item.unwrap() else { panic!("a gap") };
            match entry.body {
                _ if entry.at.index > stored.index => break,
                EntryBody::Batch(payload) => drop(folded.apply(entry.at.index, &payload).unwrap()),
                EntryBody::Blank | EntryBody::Membership(_) => folded.skip(entry.at.index).unwrap(),
            }
        }
        let mut read = Projector::from_snapshot(state).unwrap();
        assert!(read.flag_count() > 0 && read.case_count() > 0 && read.rollouts().next().is_some());
        assert_eq!((read.digest(), &read), (folded.digest(), &folded));
        assert!(folded.to_snapshot() == state, "the release can go on from today's snapshot, too");
    }
}
