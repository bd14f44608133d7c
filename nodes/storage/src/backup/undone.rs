//! Security changes after the recovery point, which a restore undoes unless the operator selects them.

use events::identity::hardware_key::HardwareKey;
use events::ids::{DeviceId, Epoch};
use events::time::Timestamp;
use events::vocabulary::restore::ChangeOrigin;
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// Precedes the original author in a repeated event.
pub(super) const REPEATED_FOR: &str = "restore, for ";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UndoneKind {
    TokenRevocation,
    LoginRevocation,
    LegalHold,
    LoginReinstatement,
    DeviceRevocation,
    DeviceReinstatement,
    StolenMark,
    FoundMark,
    Erasure,
    HoldRelease,
    DeviceRetirement,
    StationRevocation,
    RolloutAbort,
    OwnerConfirmation,
    HardwareKeyChange,
    SigningKeyRevocation,
    CodeVoid,
    CodeRestoration,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UndoneChange {
    pub kind: UndoneKind,
    /// The ID of the token, device, license, code, station or rollout, or the name of the login or hold.
    pub id: String,
    /// The name of the token or login.
    pub name: Option<String>,
    /// The timestamp of its log entry.
    pub at: Timestamp,
    /// The authenticated caller.
    pub author: String,
    pub reason: String,
    #[serde(default)]
    pub origin: ChangeOrigin,
    #[serde(default)]
    pub detail: Option<UndoneDetail>,
}

/// What else is needed to repeat a change.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum UndoneDetail {
    /// The key that the device was bound to. An unbinding has none.
    HardwareKey(HardwareKey),
    /// The session of the terminal that was confirmed.
    Epoch(Epoch),
    /// Devices that the station had imported since the recovery point.
    Imports(Vec<DeviceId>),
}

/// What the operator decided in the restore of one node.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Selection {
    /// In the order of the log.
    pub changes: Vec<UndoneChange>,
    /// The first and the last change that this restore listed. Other nodes may have seen more of the log.
    pub reviewed: Option<RangeInclusive<ChangeOrigin>>,
}

impl Selection {
    /// Whether the operator excluded a change here that `other` has selected.
    #[must_use]
    pub fn excludes_any_of(&self, other: &Selection) -> bool {
        other.changes.iter().any(|UndoneChange { origin, .. }| {
            self.reviewed.as_ref().is_some_and(|reviewed| reviewed.contains(origin))
                && self.changes.binary_search_by_key(origin, |own| own.origin).is_err()
        })
    }

    /// The changes of all selections, once each and in the order of the log.
    pub fn merge<'a>(all: impl IntoIterator<Item = &'a Selection>) -> Vec<UndoneChange> {
        let mut changes = Vec::from_iter(all.into_iter().flat_map(|it| &it.changes).cloned());
        changes.sort_by(|one, other| (one.origin, &one.id).cmp(&(other.origin, &other.id)));
        changes
            .dedup_by(|one, other| (one.origin, one.kind, &one.id) == (other.origin, other.kind, &other.id));
        changes
    }
}
