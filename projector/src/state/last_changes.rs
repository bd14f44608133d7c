//! When each device and each license changed last, so that a reader can ask for only what changed.

use super::cached_digest::EncodeError;
use super::pages::{Pages, Position};
use events::ids::Slot;
use events::time::Timestamp;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastChanges {
    /// Everything counts as changed at this time, which is when feature level 11 came into force or the cluster was
    /// restored from a backup.
    pub all: Timestamp,
    pub devices: Times<Slot>,
    pub licenses: Times,
    /// When a ban of the NATS user began or ended, which changes all of its devices at once.
    pub bans: Times,
}

/// A time for each item of another list; zero if none was set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound = "K: Position")]
pub(crate) struct Times<K = u32>(Pages<Timestamp, K>);

impl<K: Position> Times<K> {
    pub(crate) fn get(&self, at: K) -> Timestamp {
        self.0.get(at).copied().unwrap_or(Timestamp::ZERO)
    }

    pub(crate) fn set(&mut self, at: K, time: Timestamp) {
        while self.0.len() <= at.offset() {
            self.0.push(Timestamp::ZERO);
        }
        if let Some(place) = self.0.get_mut(at) {
            *place = time;
        }
    }
}

impl LastChanges {
    /// Empty before feature level 11.
    pub(crate) fn digest(&self) -> Result<Vec<u8>, EncodeError> {
        if self.all == Timestamp::ZERO {
            return Ok(Vec::new());
        }
        postcard::to_vec(&(
            self.all,
            self.devices.0.digest()?,
            self.licenses.0.digest()?,
            self.bans.0.digest()?,
        ))
    }
}
