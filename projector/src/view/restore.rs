//! What a restore from a backup needs to know, and how much of the fleet has reconnected after it.

use crate::apply::projector::Projector;
use crate::history::frozen::FrozenState;
use events::identity::hardware_key::HardwareKey;
use events::ids::{DeviceId, Epoch, Generation};
use events::time::Timestamp;
use events::vocabulary::restore::ChangeOrigin;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The progress is shown for this long, which is the default lease of a license token.
pub(crate) const SHOWN_MILLIS: u64 = 72 * 3_600_000;

/// The last restore, and how many terminals have reconnected since.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct RestoreProgress {
    pub restored_at: Timestamp,
    pub generation: Generation,
    /// Changes after this time were lost. Null if the backup was of a cluster before feature level 12.
    pub recovery_point: Option<Timestamp>,
    /// Licensed terminals seen since the restore.
    pub returned: u64,
    /// Licensed terminals that were seen in the last day before the recovery point, but not since.
    pub not_returned: u64,
    /// Terminals that were activated after the recovery point, have contacted the cluster, and need their code again.
    pub awaiting_code: u64,
}

impl Projector {
    /// Whether any terminal has sent a heartbeat at or after `time`. May read every device.
    #[must_use]
    pub fn has_heard_terminal_since(&self, time: Timestamp) -> bool {
        self.state.rows.iter().any(|row| row.last_heard >= time)
    }

    /// The last change that a restore has repeated.
    #[must_use]
    pub fn last_repeated_change(&self) -> Option<ChangeOrigin> {
        self.state.additions.repeats.last_change
    }

    /// The session of the terminal that support has confirmed as the device's owner.
    #[must_use]
    pub fn confirmed_epoch(&self, device: &DeviceId) -> Option<Epoch> {
        let handle = self.state.handle_of(device)?;
        self.state.confirmed_owner(handle).map(|_| self.state.row(handle).epoch)
    }

    #[must_use]
    pub fn key_bound_to(&self, device: &DeviceId) -> Option<HardwareKey> {
        self.state.bound_key(self.state.handle_of(device)?)
    }
}

impl FrozenState {
    /// The licenses that have run out by log time, but would still run at `clock`. Reads every license and change.
    #[must_use]
    pub fn licenses_ended_after(&self, clock: Timestamp) -> usize {
        let state = &self.state;
        // A license that was created unpaid or canceled at once ends at the time of that change.
        let changed: BTreeSet<_> =
            state.moves.iter().map(|it| it.stamp).filter(|stamp| *stamp > clock).collect();
        state
            .licenses
            .iter()
            .filter(|it| {
                it.has_ended() && it.expires > clock.max(it.created_at) && !changed.contains(&it.expires)
            })
            .count()
    }

    /// None unless the cluster was restored in the last three days. Reads every device.
    #[must_use]
    pub fn restore_progress(&self) -> Option<RestoreProgress> {
        let state = &self.state;
        let restored_at = state.restored_at().filter(|at| state.stamp.millis_since(*at) < SHOWN_MILLIS)?;
        let count =
            |wanted| state.rows.iter().filter(|row| state.has_returned(row) == Some(wanted)).count() as u64;
        let lost = state.additions.restores.lost_activations.iter().filter(|slot| {
            state.stored_handle(**slot).is_some_and(|handle| state.has_lost_activation(handle))
        });
        Some(RestoreProgress {
            restored_at,
            generation: state.generation,
            recovery_point: state.recovery_point(),
            returned: count(true),
            not_returned: count(false),
            awaiting_code: lost.count() as u64,
        })
    }
}
