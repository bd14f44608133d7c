//! Detects members whose committed entries differ. A majority with rolled-back disks can use a term again, and Raft
//! takes two entries with the same term and index for the same entry.

use super::guard::{DiskGuard, DiskState};
use crate::peers::message::Fingerprint;
use crate::peers::watch::ASK_EVERY;
use crate::peers::{PeerAddress, PeerReply, PeerRequest};
use events::ids::{LogIndex, NodeId};
use events::log::record::EntryBody;
use sha2::{Digest as _, Sha256};

/// Only batches differ within a term, and a term can begin with other entries.
const ENTRIES_COMPARED: LogIndex = 4;

impl DiskGuard {
    /// The fingerprint of the last committed entries up to `through`, unless they were purged.
    pub async fn fingerprint(&self, through: LogIndex) -> Option<Fingerprint> {
        let through = through.min(self.log.standing().committed?.index);
        let range = (through + 1).saturating_sub(ENTRIES_COMPARED)..through + 1;
        let entries = self.log.entries(range.clone(), usize::MAX).ok()?;
        let hash = move || {
            let entries = entries.read().ok().filter(|it| it.iter().map(|it| it.at.index).eq(range))?;
            let mut hash = Sha256::new();
            for entry in entries {
                hash.update(entry.at.term.to_le_bytes());
                if let EntryBody::Batch(batch) = entry.body {
                    hash.update(batch);
                }
            }
            Some(Fingerprint { through, hash: hash.finalize().into() })
        };
        tokio::task::spawn_blocking(hash).await.ok()?
    }

    /// Whether the member had other committed entries at the last comparison, or `None` before the first one.
    pub(super) fn differs_from(&self, member: NodeId) -> Option<bool> {
        self.differences.lock().get(&member).copied()
    }

    /// Compares the last entries that both members have committed.
    pub(super) async fn compare_history(&self, peer: &PeerAddress) {
        let Some(committed) = self.log.standing().committed.filter(|_| !self.is_restoring()) else { return };
        let request = PeerRequest::Fingerprint { through: committed.index };
        let differs = match self.transport.call(peer, request, ASK_EVERY).await {
            Ok(PeerReply::Fingerprint(Some(theirs))) => {
                self.fingerprint(theirs.through).await.is_some_and(|own| own != theirs)
            }
            Ok(PeerReply::Fingerprint(None)) => false,
            Ok(_) | Err(_) => return,
        };
        if self.differences.lock().insert(peer.node, differs) != Some(true) && differs {
            tracing::error!(node = peer.node, "a member has other committed entries; refusing its Raft RPCs");
        }
        let voters = self.roster.voters();
        let agreeing = voters.iter().filter(|voter| self.differs_from(**voter) != Some(true));
        if differs && 2 * agreeing.count() <= voters.len() {
            self.state.send_replace(DiskState::LeftOut { committed: committed.index });
        }
    }
}
