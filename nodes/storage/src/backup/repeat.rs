//! Decides which events a restored cluster logs to repeat the selected changes. It reads no disk.

use super::undone::{REPEATED_FOR, UndoneChange, UndoneDetail, UndoneKind};
use events::ids::{CodeDigest, LicenseId};
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::retention::{ReferenceKey, RetentionChange};
use events::vocabulary::shared::OperationKind;
use events::vocabulary::{
    ApiTokenRevoked, AuthorizerKeysRotated, ChangesRepeated, CodeRestored, CodeVoided, CustomerErased,
    DeviceMarkedStolen, DeviceRetired, Event, HardwareKeyReplaced, HardwareKeyUnbound, LoginRestored,
    LoginRevoked, LostImportsAllowed, OperationOrdered, OwnerConfirmed, RetentionChanged, StationRevoked,
    StolenMarkLifted, UpdateAborted, WriteAttributed,
};
use projector::Projector;

/// The largest change, a station's revocation with its imports, takes 16 KB of a batch's 4 MB.
const CHANGES_PER_BATCH: usize = 200;

/// The batch that repeats the first of `changes` that `state` has not repeated yet, or `None` if none is left. `changes`
/// are in the order of the log. `key` must be random, and is used if the cluster has not erased a customer before.
#[must_use]
pub fn next_repeat(changes: &[UndoneChange], state: &Projector, key: ReferenceKey) -> Option<Vec<Event>> {
    let previous_change = state.last_repeated_change();
    let left = &changes[changes.partition_point(|change| Some(change.origin) <= previous_change)..];
    let batch = left.chunks(CHANGES_PER_BATCH).next()?;
    let mut events = vec![ChangesRepeated { previous_change, last_change: batch.last()?.origin }.into()];
    for change in batch {
        if let (Some(UndoneDetail::Imports(devices)), Ok(station)) = (&change.detail, change.id.parse()) {
            events.push(LostImportsAllowed { station, lost_devices: devices.clone() }.into());
        }
        events.extend(event_of(change, key));
    }
    events.push(
        WriteAttributed { name: "restore".to_owned(), role: "admin".to_owned(), is_person: false }.into(),
    );
    Some(events)
}

fn event_of(change: &UndoneChange, key: ReferenceKey) -> Option<Event> {
    let UndoneChange { kind, id, name, author, reason, detail, .. } = change.clone();
    let by = format!("{REPEATED_FOR}{author}");
    let device = id.parse().ok();
    let code = id.parse().ok().map(|id: LicenseId| CodeDigest::from_bytes(*id.as_bytes()));
    let order = |kind, name, reason| {
        let cause = Cause::Operator { name, reason };
        Some(OperationOrdered { kind, device: device?, cause, expires: Timestamp::ZERO })
    };
    Some(match kind {
        UndoneKind::TokenRevocation => ApiTokenRevoked { token_id: id, name: name?, by, reason }.into(),
        UndoneKind::LoginRevocation => LoginRevoked { name: id, by, reason }.into(),
        UndoneKind::LoginReinstatement => LoginRestored { name: id, by, reason }.into(),
        UndoneKind::LegalHold => {
            RetentionChanged { change: RetentionChange::Hold { name: id }, by, reason }.into()
        }
        UndoneKind::HoldRelease => {
            RetentionChanged { change: RetentionChange::Release { name: id }, by, reason }.into()
        }
        UndoneKind::DeviceRevocation => order(OperationKind::Revoke, by, reason)?.into(),
        UndoneKind::DeviceReinstatement => order(OperationKind::Reinstate, by, reason)?.into(),
        UndoneKind::StolenMark => DeviceMarkedStolen { device: device?, by, reason }.into(),
        UndoneKind::FoundMark => StolenMarkLifted { device: device?, by, reason }.into(),
        // The restore may have lost the transfer that freed the device. A detached license keeps its paid time.
        UndoneKind::DeviceRetirement => {
            DeviceRetired { device: device?, detach_license: true, by, reason }.into()
        }
        UndoneKind::StationRevocation => StationRevoked { station: id.parse().ok()?, reason }.into(),
        UndoneKind::RolloutAbort => UpdateAborted { rollout: id.parse().ok()?, by, reason }.into(),
        UndoneKind::OwnerConfirmation => {
            let epoch = if let Some(UndoneDetail::Epoch(epoch)) = detail { Some(epoch) } else { None };
            OwnerConfirmed { device: device?, epoch, by, reason }.into()
        }
        // A replacement needs no proof of the key, which the restore may have lost.
        UndoneKind::HardwareKeyChange => match detail {
            Some(UndoneDetail::HardwareKey(key)) => {
                HardwareKeyReplaced { device: device?, key, by, reason }.into()
            }
            _ => HardwareKeyUnbound { device: device?, by, reason }.into(),
        },
        UndoneKind::SigningKeyRevocation => {
            AuthorizerKeysRotated { revoke_previous: true, by, reason }.into()
        }
        UndoneKind::CodeVoid => CodeVoided { code: code?, reason }.into(),
        UndoneKind::CodeRestoration => CodeRestored { code: code?, by, reason }.into(),
        UndoneKind::Erasure => {
            let licenses = Vec::from_iter(id.parse().ok());
            CustomerErased { licenses, devices: Vec::from_iter(device), key, by }.into()
        }
    })
}
