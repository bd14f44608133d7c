//! Records of the data that restores from a backup have lost.

use super::State;
use super::handle::DeviceHandle;
use super::legacy;
use super::row::Row;
use crate::rules::settings::QUIET_AFTER_RESTORE_MILLIS;
use crate::vocabulary::LostPeriod;
use events::ids::{DeviceId, Epoch, LicenseId, RolloutId, Slot, StationId};
use events::time::Timestamp;
use events::vocabulary::restore::ChangeOrigin;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// A terminal is expected back after a restore if it was heard within this time before the log ended.
const EXPECTED_MILLIS: u64 = 86_400_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Restores {
    /// The most recent gap in the log.
    pub last_pause: LostPeriod,
    /// The lost periods of the most recent restores, oldest first.
    pub periods: Vec<LostPeriod>,
    /// Devices that were activated in one of those periods, and have not been licensed since.
    pub lost_activations: BTreeSet<Slot>,
}

/// The changes that restores have repeated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Repeats {
    pub last_change: Option<ChangeOrigin>,
    /// The kinds and bytes of the events that wait for their subject, in order.
    pub deferred: BTreeMap<LostSubject, Vec<(u16, Vec<u8>)>>,
    /// The devices that can be imported although their station is revoked.
    pub lost_imports: BTreeMap<StationId, BTreeSet<DeviceId>>,
}

/// Something that was created after a recovery point.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum LostSubject {
    Token(String),
    Station(StationId),
    Rollout(RolloutId),
    Device(DeviceId),
    /// Also a code that has created no license.
    License(LicenseId),
    /// A code that can be redeemed as soon as it is registered again.
    Code(LicenseId),
}

impl State {
    pub(crate) fn restored_at(&self) -> Option<Timestamp> {
        self.quiet_until.as_millis().checked_sub(QUIET_AFTER_RESTORE_MILLIS).map(Timestamp::from_millis)
    }

    /// The recovery point of the last restore, or `None` if it was before feature level 12.
    pub(crate) fn recovery_point(&self) -> Option<Timestamp> {
        let last = self.additions.restores.periods.last()?;
        (Some(last.until) == self.restored_at()).then_some(last.recovery_point)
    }

    /// Whether a terminal that was in use before the last restore has been seen since. Returns `None` for any other
    /// terminal.
    pub(crate) fn has_returned(&self, row: &Row) -> Option<bool> {
        let restored_at = self.restored_at()?;
        let log_ended = self.recovery_point().unwrap_or(restored_at);
        let is_expected = row.is_licensed()
            && row.epoch != Epoch::NONE
            && log_ended.millis_since(row.last_heard) < EXPECTED_MILLIS;
        is_expected.then_some(row.last_heard >= restored_at)
    }

    pub(crate) fn has_lost_activation(&self, handle: DeviceHandle) -> bool {
        self.additions.restores.lost_activations.contains(&handle.slot())
            && self.needs_code_after_restore(handle)
    }

    /// Whether a terminal whose session a restore has lost gets a new one only with a code: it has no license, or the
    /// code has decided a clone case.
    pub(crate) fn needs_code_after_restore(&self, handle: DeviceHandle) -> bool {
        self.license_at(handle).is_none()
            || !legacy::ignores_code_decisions_after_restore(self)
                && self.code_branch(handle).is_some()
                && self.row(handle).generation != self.generation
    }
}
