//! The devices that an event concerns, and a short description of it.

use anyhow::{Context as _, Result};
use events::batch::{access, split_stamp};
use events::case_number::CaseNumber;
use events::ids::DeviceId;
use events::log::record::EntryBody;
use events::vocabulary::Event;
use events::vocabulary::description::Description;
use nodes_storage::log_reader::HistoryEntry;
use projector::Projector;

/// The devices of each event in an entry. `projector` has the state before the entry. An event of an unknown kind has
/// none, and a malformed entry is left for the projector to report.
pub(super) fn devices_by_event(entry: &HistoryEntry, projector: &Projector) -> Vec<Vec<DeviceId>> {
    let EntryBody::Batch(payload) = &entry.entry.body else { return Vec::new() };
    let Ok(batch) = split_stamp(payload).and_then(|(_, bytes)| access(bytes)) else { return Vec::new() };
    batch
        .decode_events()
        .map(|event| event.map(|event| projector.devices_of(&event)).unwrap_or_default())
        .collect()
}

/// The numbers of an entry's items that concern a device: events first, then routine heartbeats. `projector` has the
/// state before the entry.
pub fn items_about(entry: &HistoryEntry, device: DeviceId, projector: &Projector) -> Result<Vec<u32>> {
    let EntryBody::Batch(payload) = &entry.entry.body else { return Ok(Vec::new()) };
    let place = || format!("{} at offset {}", entry.file.display(), entry.offset);
    let (_, bytes) = split_stamp(payload).with_context(place)?;
    let batch = access(bytes).with_context(place)?;
    let slot = projector.slot_of(&device);
    let events = batch.decode_events().map(|event| {
        event.is_ok_and(|event| !accompanies(&event) && projector.devices_of(&event).contains(&device))
    });
    let heartbeats = batch.heartbeats.rows().map(|row| Some(row.slot) == slot);
    let numbered = (0u32..).zip(events.chain(heartbeats));
    Ok(numbered.filter_map(|(number, is_about)| is_about.then_some(number)).collect())
}

/// Whether the event only annotates the next event. A request for a device's item refers to that next event.
fn accompanies(event: &Event) -> bool {
    matches!(
        event,
        Event::ConnectionSeen(_)
            | Event::NetworksDescribed(_)
            | Event::AbilitiesSeen(_)
            | Event::BundleVersionSeen(_)
            | Event::LotFileSeen(_)
    )
}

/// A short description of the event: its name and, if present, its author and reason.
pub(super) fn in_words(event: &Event) -> String {
    let name = event.name();
    match event {
        Event::OperationOrdered(event) => format!("{name} {}, {}", event.kind, event.cause),
        Event::OperationSettled(event) => {
            format!("{name}: the order of log index {} {}", event.ordered, event.settlement)
        }
        Event::SessionResumed(event) => format!("{name} from epoch {} at {}", event.from_epoch, event.source),
        Event::DeviceActivated(event) => format!("{name} at {}", event.source),
        Event::HeartbeatObserved(event) => {
            format!("{name} epoch {} sequence {} at {}", event.epoch, event.sequence, event.source)
        }
        Event::SpoolDrained(event) => {
            let heartbeat = &event.heartbeat;
            let (epoch, sequence, bodies) = (heartbeat.epoch, heartbeat.sequence, event.spooled.len());
            format!("{name} epoch {epoch} sequence {sequence} with {bodies} bodies at {}", heartbeat.source)
        }
        Event::DeviceProvisioned(event) => format!("{name} by {} as unit {}", event.station, event.unit),
        Event::TamperReported(event) => format!("{name} {} at {}", event.reason, event.source),
        Event::CodesRefused(event) => format!("{name}: {} of them", event.entries.len()),
        Event::UsageReported(event) => {
            format!("{name}: {} observations of an authorizer", event.entries.len())
        }
        Event::ConnectionSeen(event) => format!("{name} at {}", event.source),
        Event::SubjectAllowed(event) => {
            format!("{name} {} until {} by {}: {}", event.subject, event.until, event.by, event.reason)
        }
        Event::CaseDecided(event) => {
            let (case, decision) = (CaseNumber::of(event.case), event.decision);
            format!("{name} {case} {decision} by {}: {}", event.by, event.reason)
        }
        Event::StepApproved(event) => {
            format!("{name} {} by {}: {}", CaseNumber::of(event.case), event.by, event.reason)
        }
        Event::StepRejected(event) => {
            format!("{name} {} by {}: {}", CaseNumber::of(event.case), event.by, event.reason)
        }
        Event::UpdateReported(event) => format!("{name} {}: {}", event.rollout, event.words),
        Event::DeviceGroupChanged(event) => {
            format!("{name} by {}: {} of group {}", event.by, event.reason, event.group)
        }
        Event::MemberAdded(event) => {
            format!("{name} node {} at {} by {}: {}", event.node, event.place.address, event.by, event.reason)
        }
        Event::MemberRemoved(event) => {
            format!("{name} node {} by {}: {}", event.node, event.by, event.reason)
        }
        Event::SourceBanned(event) => format!("{name} {} {}", event.source, event.cause),
        Event::SourceUnbanned(event) => {
            format!("{name} {} by {}: {}", event.source, event.by, event.reason)
        }
        Event::SecretsRewrapped(event) => {
            format!("{name} of {} devices and {} lots", event.devices.len(), event.lots.len())
        }
        Event::CheckpointSigned(event) => format!("{name} of {} entries", event.size),
        Event::UnitsLabelled(event) => format!("{name} {} units by {}", event.labels.len(), event.by),
        Event::ReferenceSet(event) => format!("{name} of {} codes by {}", event.codes.len(), event.by),
        _ => match event.description() {
            Description { author: Some(by), reason: Some(reason), .. } => format!("{name} by {by}: {reason}"),
            _ => name.to_owned(),
        },
    }
}
