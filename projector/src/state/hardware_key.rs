//! The hardware key of a device.

use super::State;
use super::handle::DeviceHandle;
use super::legacy;
use super::session::{Link, Session};
use events::identity::hardware_key::HardwareKey;
use events::ids::LogIndex;
use events::time::Timestamp;
use events::vocabulary::challenge::extensions::{SIGNED_IN_HARDWARE, is_logged};
use events::vocabulary::hardware_key::KeyFailure;
use serde::{Deserialize, Serialize};

/// The key that a device is bound to, or else the last one that signed a granted request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyRecord {
    pub key: HardwareKey,
    pub is_bound: bool,
    /// When it was proven first, bound or unbound.
    pub since: Timestamp,
    /// The last entries that bound or unbound it and were not undone, newest first. Unused elements are 0.
    pub changes: [LogIndex; 4],
    /// The last refusal that was logged since the last grant.
    pub refused: Option<(KeyFailure, Timestamp)>,
}

impl Link {
    pub(crate) const fn is_signed_in_hardware(&self) -> bool {
        is_logged(self.abilities, SIGNED_IN_HARDWARE)
    }
}

impl State {
    /// The epoch that was granted last.
    pub(crate) fn latest_link<'a>(&self, session: &'a Session) -> Option<&'a Link> {
        let links = session.current.iter().chain(session.pending.last());
        if legacy::prefers_pending_epoch(self) {
            return links.last();
        }
        links.max_by_key(|link| link.epoch)
    }

    pub(crate) fn key_record(&self, handle: DeviceHandle) -> Option<&KeyRecord> {
        self.record(handle).incidents.hardware_key.as_deref()
    }

    pub(crate) fn bound_key(&self, handle: DeviceHandle) -> Option<HardwareKey> {
        self.key_record(handle).filter(|record| record.is_bound).map(|record| record.key)
    }
}
