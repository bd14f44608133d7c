//! Tracks which of the cluster's keys a session depends on, so that it ends when one of them is retired.
//!
//! A session is *exposed* while it depends on a stolen key. It may be the customer's or the thief's, so it is served, but
//! it is no evidence against its device, and gives way to the device's other sessions.

use events::keyring::KeyNumbers;
use serde::{Deserialize, Serialize};

/// The keys behind an access token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct KeyOrigin {
    /// The set that signed the license token.
    pub key_set: u32,
    pub ticket_key: u32,
}

/// How far the cluster has rotated its keyring.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rotation {
    pub key_sets: KeyNumbers,
    pub ticket_keys: KeyNumbers,
}

impl Rotation {
    pub(super) fn is_retired(&self, origin: KeyOrigin) -> bool {
        origin.key_set < self.key_sets.oldest || origin.ticket_key < self.ticket_keys.oldest
    }

    pub(super) fn is_exposed(&self, origin: KeyOrigin) -> bool {
        origin.key_set <= self.key_sets.stolen_through || origin.ticket_key <= self.ticket_keys.stolen_through
    }

    /// Refuses keys that include a retired stolen one. Otherwise it adds the known thefts to them, so that the cache
    /// remembers those.
    pub fn check_successor(&self, keys: &mut nodes_api::AuthorizerKeys) -> anyhow::Result<()> {
        let lists = [
            ("key set", self.key_sets, &mut keys.key_sets),
            ("ticket key", self.ticket_keys, &mut keys.ticket_keys),
        ];
        for (name, known, offered) in lists {
            anyhow::ensure!(
                offered.oldest >= known.oldest || offered.oldest > known.stolen_through,
                "ignoring a node that uses {name} {}, which was stolen and retired; give the nodes the current \
                 keyring (docs/reference/authorizer.md)",
                offered.oldest
            );
            offered.stolen_through = offered.stolen_through.max(known.stolen_through);
        }
        Ok(())
    }
}
