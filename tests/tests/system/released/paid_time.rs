//! The upgrade to feature level 16 takes no day and no entitlement from the licenses of a recorded cluster.

use super::{releases_with, text_of};
use events::batch::{Batch, BatchId, stamped};
use events::keyring::Keyring;
use events::log::record::EntryBody;
use events::time::{DAY_MILLIS, Timestamp};
use events::vocabulary::{Event, LevelRaised, Tick};
use nodes_storage::disk::OsDisk;
use nodes_storage::log_reader::{History, HistoryEntry, LogReader};
use projector::Projector;
use projector::features::TIMELINE;
use projector::view::LicenseDetails;
use std::collections::BTreeSet;
use std::sync::Arc;

fn apply(state: &mut Projector, time: Timestamp, event: impl Into<Event>) {
    let index = state.applied() + 1;
    let mut batch = Batch::new(BatchId { node: 0, boot: 0, counter: index });
    batch.push(&event.into()).unwrap();
    drop(state.apply(index, &stamped(time, &batch.encode().unwrap())).unwrap());
}

fn licenses(state: &Projector) -> Vec<LicenseDetails> {
    Vec::from_iter((0..state.license_count()).filter_map(|at| state.license_details_numbered(at)))
}

/// Returns how often a license played.
fn compare_futures(state: &Projector) -> usize {
    let (now, mut played) = (state.stamp(), 0);
    let [mut before, mut after] = [TIMELINE - 1, TIMELINE].map(|level| {
        let mut state = state.clone();
        apply(&mut state, now, LevelRaised { level });
        assert!(state.has_level(level));
        state
    });
    for day in (0..100).chain((100..4_000).step_by(50)) {
        let [had, has] = [&mut before, &mut after].map(|state| {
            apply(state, now.plus_millis(day * DAY_MILLIS), Tick {});
            licenses(state)
        });
        for (had, has) in had.iter().zip(&has).filter(|(had, _)| had.term.status == "active") {
            let lost =
                BTreeSet::from_iter(had.entitlements.iter().filter(|it| !has.entitlements.contains(it)));
            assert!(has.term.status == "active" && lost.is_empty(), "day {day}: {had:?} became {has:?}");
            played += 1;
        }
    }
    played
}

#[test]
fn an_upgrade_after_any_change_of_a_license_takes_nothing_from_it() {
    for release in releases_with("files") {
        let cluster = release.join("files/cluster");
        let keys =
            Keyring::from_json(&text_of(cluster.join("keyring.json"))).unwrap().segment_keys().unwrap();
        let (mut state, mut versions, mut played) = (Projector::new(), Vec::new(), 0);
        for item in LogReader::open(Arc::new(OsDisk), cluster.join("nodes/1/data/log"), keys).unwrap() {
            let History::Entry(HistoryEntry { entry, .. }) = item.unwrap() else { panic!("a gap") };
            match entry.body {
                EntryBody::Batch(payload) => drop(state.apply(entry.at.index, &payload).unwrap()),
                EntryBody::Blank | EntryBody::Membership(_) => state.skip(entry.at.index).unwrap(),
            }
            let present = Vec::from_iter(licenses(&state).iter().map(|it| it.version));
            if present != versions {
                played += compare_futures(&state);
                versions = present;
            }
        }
        assert!(played > 0, "{}", release.display());
    }
}
