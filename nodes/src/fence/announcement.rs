//! The messages in which nodes tell each other which history they have. Encoded with postcard.

use bytes::Bytes;
use events::ids::{Generation, NodeId};
use events::keyring::TicketKey;
use events::log::takeover::{Takeover, TakeoverStatement, open_probe, seal_probe};
use serde::{Deserialize, Serialize};

/// A node's report about its history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Announcement {
    /// A random number for each process. A node ID does not tell clusters apart, because a restore can reuse it.
    pub instance: u64,
    pub node: NodeId,
    pub generation: Generation,
    /// The node is not fenced or waiting, and reaches a majority of its voters.
    pub is_active: bool,
    /// A statement has fenced the node, or it yields to a pending takeover.
    pub is_fenced: bool,
    pub is_restoring: bool,
    pub awaits_operator: bool,
    pub pending: Option<Takeover>,
    pub statements: Vec<TakeoverStatement>,
}

/// An announcement on NATS. It can be replayed, so only a reply to a recent probe shows that its sender is running.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Probe {
    /// The instance that asks. A reply repeats this field and the next.
    pub asker: u64,
    /// The asker's uptime.
    pub asked_at_millis: u64,
    pub sender: Announcement,
}

impl Probe {
    #[must_use]
    pub fn seal(&self, key: &TicketKey) -> Bytes {
        seal_probe(key, &postcard::to_vec(self).unwrap_or_default()).into()
    }

    /// Ignores trailing fields, which a later version may add.
    #[must_use]
    pub fn open(message: &[u8], key: &TicketKey) -> Option<Self> {
        postcard::from_bytes(open_probe(key, message)?).ok()
    }
}
