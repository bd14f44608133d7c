//! Repairs damaged history in place (storage/segment_repair.rs) with entries from peers, while the node runs.
//!
//! Index and term do not prove an entry's contents, so fetched entries are verified against a signed checkpoint before
//! they are installed (history_verifier.rs). Invalid entries would make the valid history around them fail verification
//! forever. If no checkpoint covers them yet, or other history is missing too, they are installed unverified: Raft does
//! not need them, and nothing could ever be verified while a hole remains.

use super::blocking::blocking;
use super::history_verifier::HistoryVerifier;
use super::peer_ranking::PeerRanking;
use super::ranges;
use crate::peers::{PeerTransport, Roster};
use events::ids::LogIndex;
use nodes_storage::disk_space::DiskSpace;
use nodes_storage::error::Corruption;
use nodes_storage::log::DurableLog;
use nodes_storage::scrub::Scrub;
use nodes_storage::segment_number_of;
use nodes_storage::segment_repair::SegmentRepair;
use nodes_storage::view::LogEntry;
use platform::entropy::Entropy;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The backoff after attempts in which no peer had the entries. After a cluster-wide power failure the peers may come
/// back later, and the next scrub is a day away.
const AGAIN_AFTER_SECONDS: [u64; 8] = [1, 2, 4, 8, 15, 30, 60, 120];

pub(super) struct SegmentRepairer {
    pub own: Arc<Scrub>,
    pub log: Arc<DurableLog>,
    /// Used to fetch the damaged entries from peers.
    pub transport: Arc<dyn PeerTransport>,
    pub roster: Arc<Roster>,
    pub entropy: Arc<dyn Entropy>,
    /// A repair needs twice the space of the segment, so it waits while the disk is nearly full.
    pub disk_space: watch::Receiver<DiskSpace>,
    /// Checks fetched entries against signed checkpoints.
    pub verifier: HistoryVerifier,
    pub ranking: PeerRanking,
}

impl SegmentRepairer {
    /// Repairs a damaged segment; true if it succeeded.
    pub async fn mend(&mut self, damage: &Corruption) -> bool {
        let segment = segment_number_of(&damage.path).filter(|segment| !self.log.reads(*segment));
        let Some(segment) = segment.filter(|_| damage.is_repairable()) else { return false };
        let mut begun = None;
        for pause in AGAIN_AFTER_SECONDS {
            match self.attempt(segment, &mut begun).await {
                Ok(true) => return true,
                Ok(false) => {
                    tracing::warn!(
                        %damage,
                        "older history on this node cannot be repaired automatically; restore that file from a copy"
                    );
                    return false;
                }
                Err(why) => tracing::warn!(%damage, why, "older history on this node is not repaired yet"),
            }
            tokio::time::sleep(Duration::from_secs(pause)).await;
        }
        false
    }

    /// False if the peers' entries cannot repair it. Fetched entries stay in `begun` while more are missing.
    async fn attempt(&mut self, segment: u64, begun: &mut Option<SegmentRepair>) -> Result<bool, String> {
        let mut mend = match begun.take() {
            Some(begun) => begun,
            None => {
                let own = self.own.clone();
                let begin = move || {
                    SegmentRepair::begin(own.disk.clone(), own.dir.clone(), own.keys.clone(), segment)
                };
                let Some(mend) = blocking(begin).await.map_err(|e| e.to_string())? else { return Ok(false) };
                mend
            }
        };
        while let Some(from) = mend.missing_from() {
            let Some(entries) = self.find(from).await else {
                *begun = Some(mend);
                return Err(format!("no reachable peer has entry {from} as committed"));
            };
            mend.take(entries);
            if mend.missing_from() == Some(from) {
                self.ranking.doubt();
                return Err(format!("no peer returned entry {from}"));
            }
        }
        // The sender lives in the core, which ends this task.
        let _ = self.disk_space.wait_for(DiskSpace::is_enough).await;
        let (given, entropy) = (mend.given(), self.entropy.clone());
        let Some(mended) = blocking(move || mend.write(&*entropy)).await.map_err(|e| e.to_string())? else {
            self.ranking.doubt();
            return Err(
                "entries from peers do not cover the damage; if this persists, restore that file from a copy"
                    .into(),
            );
        };
        let is_true = match given {
            Some(given) => self.verifier.judge(mended.history(&self.verifier.history), given).await,
            None => Some(true),
        };
        if is_true == Some(false) {
            let from = self.ranking.doubt();
            mended.discard();
            return Err(format!(
                "entries from nodes {from:?} do not match a signed checkpoint; trying other nodes"
            ));
        }
        blocking(move || mended.install()).await.map_err(|e| e.to_string())?;
        match is_true {
            // The peer's entries may still fail verification later.
            None => tracing::warn!(segment, "no signed checkpoint covers the repaired entries yet"),
            Some(_) => self.ranking.settle(),
        }
        Ok(true)
    }

    /// Entries from `from` on: this node's archive may hold a copy.
    async fn find(&mut self, from: LogIndex) -> Option<Vec<LogEntry>> {
        let held = self.verifier.held(from).await;
        if !held.is_empty() {
            return Some(held);
        }
        let peers = self.roster.peers();
        let (peer, entries) = ranges::fetch(&*self.transport, self.ranking.order(&peers), from).await?;
        self.ranking.gave(peer);
        Some(entries)
    }
}
