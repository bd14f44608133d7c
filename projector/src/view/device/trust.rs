//! The key set and trust bundle that each terminal uses.

use super::DeviceView;
use crate::apply::projector::Projector;
use crate::history::frozen::FrozenState;
use crate::state::device::Record;
use crate::state::keys::KeyRotation;
use crate::state::row::Row;

use events::ids::{BootId, CodeDigest, Epoch};
use events::vocabulary::challenge::extensions::{READS_TRUST_BUNDLES, is_logged};
use events::vocabulary::shared::Legitimacy;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// What a terminal trusted in its last confirmed session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct TerminalTrust {
    pub key_set: u32,
    /// 0 if it has no bundle. Null if it does not accept bundles, and so needs a software update to follow.
    pub bundle_version: Option<u16>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct TrustCount {
    pub key_set: u32,
    /// As in `TerminalTrust`.
    pub bundle_version: Option<u16>,
    pub terminals: u64,
    /// Those of them that are licensed and send heartbeats, or may be waiting for their turn to leave a stolen key set.
    pub online: u64,
}

/// What a node needs to know about the keys of one epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EpochTrust {
    pub key_set: u32,
    pub bundle_version: u16,
    pub keeps_lot_file: bool,
    /// Its messages may come from a thief, and must not be counted against the device.
    pub is_exposed: bool,
    pub is_revoked: bool,
    /// The published version, if the terminal accepts bundles and has another.
    pub missing_bundle: Option<u16>,
}

impl TerminalTrust {
    fn of(row: &Row, record: &Record) -> Option<Self> {
        let link = record.session.current.as_ref().or(record.session.pending.last())?;
        let bundle_version =
            is_logged(link.abilities, READS_TRUST_BUNDLES).then_some(link.pins.bundle_version);
        let is_served = !matches!(row.legitimacy, Legitimacy::Revoked | Legitimacy::Retired);
        is_served.then_some(TerminalTrust { key_set: link.key_set(), bundle_version })
    }
}

impl DeviceView<'_> {
    /// `None` for a device that never had a session, or is written off.
    #[must_use]
    pub fn trust(&self) -> Option<TerminalTrust> {
        TerminalTrust::of(self.row, self.record)
    }

    #[must_use]
    pub fn epoch_trust(&self, epoch: Epoch) -> EpochTrust {
        let keys = &self.state.additions.keys;
        let found = self.record.sessions().find_map(|session| Some((session, session.find(epoch)?.link())));
        found.map_or_else(EpochTrust::default, |(session, link)| EpochTrust {
            key_set: link.key_set(),
            bundle_version: link.pins.bundle_version,
            keeps_lot_file: link.pins.keeps_lot_file,
            is_exposed: keys.is_exposed(link),
            is_revoked: keys.is_revoked(session, link),
            missing_bundle: Some(keys.bundle_version).filter(|version| {
                ![0, link.pins.bundle_version].contains(version)
                    && is_logged(link.abilities, READS_TRUST_BUNDLES)
            }),
        })
    }

    /// Whether a re-key with this transcript moves the device to a newer key set, which is always allowed.
    #[must_use]
    pub fn moves_key_set(&self, transcript: &[u8], boot: &BootId, epoch_claimed: Epoch) -> bool {
        self.state.moves_key_set(self.handle, transcript, boot, epoch_claimed)
    }

    /// Whether an activation that claims this epoch was made before the device's confirmed session.
    #[must_use]
    pub fn is_past(&self, epoch_claimed: Epoch) -> bool {
        epoch_claimed < self.row.epoch
    }
}

impl Projector {
    /// Whether an activation with this code would use it up.
    #[must_use]
    pub fn is_redeemable(&self, code: &CodeDigest) -> bool {
        self.state.redeems(Some(code))
    }

    #[must_use]
    pub fn key_rotation(&self) -> &KeyRotation {
        &self.state.additions.keys
    }
}

impl FrozenState {
    /// Terminals by what they trust, and the number of devices that never had a session. A terminal whose key set is
    /// revoked is silent for up to `spread_millis` before it re-keys.
    #[must_use]
    pub fn trust_counts(&self, spread_millis: u32) -> (Vec<TrustCount>, u64) {
        let (mut counts, mut unseen) = (BTreeMap::new(), 0);
        for ((handle, row), record) in self.state.rows_with_handles().zip(self.state.records.iter()) {
            unseen += u64::from(record.factory.has_keys() && record.session.all().next().is_none());
            if let Some(trust @ TerminalTrust { key_set, bundle_version }) = TerminalTrust::of(row, record) {
                let count = counts.entry(trust).or_insert(TrustCount {
                    key_set,
                    bundle_version,
                    terminals: 0,
                    online: 0,
                });
                count.terminals += 1;
                let is_stolen = key_set <= self.state.additions.keys.key_sets.stolen_through;
                let last_heard = row.last_heard.plus_millis(if is_stolen { spread_millis.into() } else { 0 });
                let is_silent = self.state.is_silent(handle, &Row { last_heard, ..row.clone() });
                count.online += u64::from(row.epoch != Epoch::NONE && record.license.is_some() && !is_silent);
            }
        }
        (counts.into_values().collect(), unseen)
    }
}
