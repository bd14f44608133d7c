//! Counts the changes in the entries that a restore drops.

use crate::view::LogEntry;
use events::batch::{access, split_stamp};
use events::ids::LogIndex;
use events::log::record::EntryBody;
use events::time::Timestamp;
use events::vocabulary::Event;
use serde::Serialize;
use std::collections::BTreeMap;

/// Entries after the recovery point that still exist.
#[derive(Clone, Debug, Default, Serialize)]
pub struct LeftOut {
    pub last_index: LogIndex,
    pub until: Timestamp,
    /// The number of events by their name, without routine ones such as heartbeats.
    pub changes: BTreeMap<String, u64>,
}

impl LeftOut {
    pub fn add(&mut self, entry: &LogEntry, stamp: Timestamp) {
        (self.last_index, self.until) = (entry.at.index, stamp);
        for name in events_of(entry).iter().filter_map(name_of_change) {
            *self.changes.entry(name).or_default() += 1;
        }
    }
}

/// Returns `None` for routine events, which the cluster and its terminals generate again on their own.
#[must_use]
pub fn name_of_change(event: &Event) -> Option<String> {
    match event {
        Event::DeviceActivated(activated) if activated.code.is_none() => None,
        Event::OperationOrdered(order) => Some(format!("{} ({})", event.name(), order.kind)),
        Event::Tick(_)
        | Event::CheckpointSigned(_)
        | Event::SessionResumed(_)
        | Event::AbilitiesSeen(_)
        | Event::BundleVersionSeen(_)
        | Event::LotFileSeen(_)
        | Event::KeyringChanged(_)
        | Event::SegmentBoundary(_)
        | Event::ClockJumpDoubted(_)
        | Event::ChangesRepeated(_)
        | Event::LostImportsAllowed(_)
        | Event::HorizonAdvanced(_)
        | Event::ConnectionSeen(_)
        | Event::NetworksDescribed(_)
        | Event::CustomerKeySet(_)
        | Event::HeartbeatObserved(_)
        | Event::SpoolDrained(_)
        | Event::RejectionSummary(_)
        | Event::OperationSettled(_)
        | Event::SecretsRewrapped(_)
        | Event::ConnectionsLeaked(_)
        | Event::UsageReported(_)
        | Event::ServiceAddressesSeen(_)
        | Event::RequestKeyed(_)
        | Event::WriteKeyed(_)
        | Event::WriteConditioned(_)
        | Event::WriteAttributed(_)
        | Event::WriteListed(_)
        | Event::WriteScoped(_)
        | Event::WriteGuarded(_) => None,
        other => Some(other.name().to_owned()),
    }
}

#[must_use]
pub fn events_of(entry: &LogEntry) -> Vec<Event> {
    let EntryBody::Batch(payload) = &entry.body else { return Vec::new() };
    let batch = split_stamp(payload).and_then(|(_, batch)| access(batch));
    batch.map(|batch| batch.decode_events().flatten().collect()).unwrap_or_default()
}
