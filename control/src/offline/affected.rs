//! The devices that an event concerns, and a short description of it.

use anyhow::{Context as _, Result};
use events::batch::{access, split_stamp};
use events::case_number::CaseNumber;
use events::ids::{DeviceId, FlagId, LicenseId};
use events::log::record::EntryBody;
use events::vocabulary::Event;
use nodes::storage::log_reader::HistoryEntry;
use projector::Projector;
use projector::view::FlagSubject;

/// The devices that an event concerns, including the events that terminals cause. [`Projector::devices_of`] covers only
/// operators' writes, and cannot be extended because the audit log stores its results.
pub(super) fn devices_of(event: &Event, projector: &Projector) -> Vec<DeviceId> {
    let owner = |license: &LicenseId| projector.license(license).map(|license| license.device);
    match event {
        Event::DeviceProvisioned(event) => vec![event.device],
        Event::SecretsRewrapped(event) => event.devices.iter().map(|rewrapped| rewrapped.device).collect(),
        Event::UnitsLabelled(event) => event.labels.iter().map(|unit| unit.device).collect(),
        Event::DeviceActivated(event) => vec![event.device],
        Event::ActivationLost(event) => vec![event.device],
        Event::SessionResumed(event) => vec![event.device],
        Event::HeartbeatObserved(event) => vec![event.device],
        Event::SpoolDrained(event) => vec![event.heartbeat.device],
        Event::OperationOrdered(event) => vec![event.device],
        Event::OperationSettled(event) => vec![event.device],
        Event::UpdateReported(event) => vec![event.device],
        Event::DeviceGroupChanged(event) => [&event.joined[..], &event.left].concat(),
        Event::LicenseTransferred(event) => vec![event.from, event.to],
        Event::LicenseTokenRecalled(event) => vec![event.device],
        Event::LicenseRenewed(event) => owner(&event.license).into_iter().collect(),
        Event::LicenseCancelled(event) => owner(&event.license).into_iter().collect(),
        Event::PlanChanged(event) => owner(&event.license).into_iter().collect(),
        Event::LicenseToppedUp(event) => owner(&event.license).into_iter().collect(),
        Event::LicensePaused(event) => owner(&event.license).into_iter().collect(),
        Event::LicenseConvertedToCode(event) => owner(&event.license).into_iter().collect(),
        Event::LicenseChangeUndone(event) => owner(&event.license).into_iter().collect(),
        Event::DeviceMarkedStolen(event) => vec![event.device],
        Event::HardwareKeyBound(event) => vec![event.device],
        Event::HardwareKeyUnbound(event) => vec![event.device],
        Event::BindingChangeUndone(event) => vec![event.device],
        Event::HardwareKeyProvisioned(event) => vec![event.device],
        Event::HardwareKeyProven(event) => vec![event.device],
        Event::HardwareKeyRefused(event) => vec![event.device],
        Event::StolenMarkLifted(event) => vec![event.device],
        Event::SaleVoided(event) => {
            let licenses = event.codes.iter().map(|code| LicenseId::from_bytes(*code.as_bytes()));
            licenses.filter_map(|license| owner(&license)).collect()
        }
        Event::LicenseSuspended(event) => owner(&event.license).into_iter().collect(),
        Event::LicenseResumed(event) => owner(&event.license).into_iter().collect(),
        Event::LicenseReissued(event) => owner(&event.license).into_iter().collect(),
        Event::RejectionSummary(event) => event.entries.iter().filter_map(|entry| entry.device).collect(),
        Event::TamperReported(event) => {
            let slot = projector.slot_of_record(&event.record);
            slot.and_then(|slot| projector.device(slot)).map(|device| device.id()).into_iter().collect()
        }
        Event::CodesRefused(event) => event.entries.iter().map(|entry| entry.device).collect(),
        Event::ServiceAddressesSeen(event) => event.entries.iter().map(|entry| entry.device).collect(),
        Event::UsageReported(event) => event.entries.iter().map(|entry| entry.device).collect(),
        Event::ConnectionSeen(event) => vec![event.device],
        Event::AbilitiesSeen(event) => vec![event.device],
        Event::ChallengeOrdered(event) => vec![event.device],
        Event::FlagCleared(event) => device_of_flag(&event.flag, projector),
        Event::FlagConfirmed(event) => device_of_flag(&event.flag, projector),
        Event::ConfirmationWithdrawn(event) => device_of_flag(&event.flag, projector),
        Event::HeldStepAllowed(event) => device_of_flag(&event.flag, projector),
        Event::HeldStepDropped(event) => device_of_flag(&event.flag, projector),
        Event::CaseDecided(event) => device_of_case(event.case, projector),
        Event::StepApproved(event) => device_of_case(event.case, projector),
        Event::StepRejected(event) => device_of_case(event.case, projector),
        Event::PoliciesAdopted(_)
        | Event::ClusterCreated(_)
        | Event::LevelRaised(_)
        | Event::Tick(_)
        | Event::CheckpointSigned(_)
        | Event::MemberAdded(_)
        | Event::MemberRemoved(_)
        | Event::LotCreated(_)
        | Event::StationCertified(_)
        | Event::StationRevoked(_)
        | Event::CodesIssued(_)
        | Event::TopUpCodesIssued(_)
        | Event::CodeRestored(_)
        | Event::CodeVoided(_)
        | Event::CodeReplaced(_)
        | Event::ReferenceSet(_)
        | Event::UpdateCreated(_)
        | Event::UpdatePaused(_)
        | Event::UpdateResumed(_)
        | Event::UpdateAborted(_)
        | Event::ScenariosAdopted(_)
        | Event::SubjectAllowed(_)
        | Event::AllowanceEnded(_)
        | Event::UpdatePlanned(_)
        | Event::UpdateRetried(_)
        | Event::UpdatePushed(_)
        | Event::WriteGuarded(_)
        | Event::LargeChangeConfirmed(_)
        | Event::LargeChangeRejected(_)
        | Event::LargeChangeUndone(_)
        | Event::BreakerReset(_)
        | Event::BreakerTripped(_)
        | Event::WriteKeyed(_)
        | Event::WriteAttributed(_)
        | Event::WriteListed(_)
        | Event::AccountNamed(_)
        | Event::AuthorizerKeysRotated(_)
        | Event::HeartbeatIntervalSet(_)
        | Event::LoginRevoked(_)
        | Event::LoginRestored(_)
        | Event::WriteConditioned(_)
        | Event::SourceBanned(_)
        | Event::SourceUnbanned(_)
        | Event::RequestKeyed(_) => Vec::new(),
    }
}

fn device_of_flag(flag: &FlagId, projector: &Projector) -> Vec<DeviceId> {
    match projector.flag(flag).map(|flag| &flag.subject) {
        Some(FlagSubject::Device(device)) => vec![*device],
        Some(_) | None => Vec::new(),
    }
}

fn device_of_case(case: u32, projector: &Projector) -> Vec<DeviceId> {
    match projector.case_numbered(case).map(|case| case.subject) {
        Some(FlagSubject::Device(device)) => vec![device],
        Some(_) | None => Vec::new(),
    }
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
        event.is_ok_and(|event| !accompanies(&event) && devices_of(&event, projector).contains(&device))
    });
    let heartbeats = batch.heartbeats.rows().map(|row| Some(row.slot) == slot);
    let numbered = (0u32..).zip(events.chain(heartbeats));
    Ok(numbered.filter_map(|(number, is_about)| is_about.then_some(number)).collect())
}

/// Whether the event only annotates the next event. A request for a device's item refers to that next event.
fn accompanies(event: &Event) -> bool {
    matches!(event, Event::ConnectionSeen(_) | Event::AbilitiesSeen(_))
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
        _ => with_person(event),
    }
}

/// The event's name, with the author and reason from its fields `by` and `reason`.
fn with_person(event: &Event) -> String {
    let fields = serde_json::to_value(event).unwrap_or_default();
    let field = |name: &str| fields["data"][name].as_str();
    match (field("by"), field("reason")) {
        (Some(by), Some(reason)) => format!("{} by {by}: {reason}", event.name()),
        _ => event.name().to_owned(),
    }
}
