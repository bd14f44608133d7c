//! Purges log entries that a snapshot covers. It keeps some for lagging members, and those that a member will need
//! after the snapshot that it is receiving.
//!
//! ```text
//!   a snapshot at 900 is sent to node 3 ──▶ nothing above 900 is purged ──▶ node 3 installs it and requests 901
//!                                             └─ while node 3 makes progress, until it is within the normal lag
//! ```
//!
//! Without this, snapshots would be sent forever whenever sending and installing one takes longer than the log takes to
//! grow by the number of retained entries.

use super::MusterRaft;
use events::ids::{LogIndex, NodeId};
use openraft::async_runtime::watch::WatchReceiver;
use parking_lot::Mutex;
use platform::ticks;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const LOOK_EVERY: Duration = Duration::from_millis(250);
/// Purging stops waiting for a member that has made no progress for this long.
const STILL_MAX: Duration = Duration::from_mins(2);
/// Purging also stops waiting for a member that is further behind than this, since opening the log reads every unpurged
/// entry.
const HELD_ENTRIES_MAX: u64 = 2_000_000;
/// A member with a snapshot has caught up once it is this close to the end of the log, or within `keep_entries`.
const NEAR_ENTRIES: u64 = 1024;

/// The members that are being sent a snapshot. Clones share it.
#[derive(Clone, Default)]
pub struct Transfers(Arc<Mutex<BTreeMap<NodeId, Transfer>>>);

struct Transfer {
    /// The member has everything up to this index, or will have it after the transfer.
    through: LogIndex,
    moved_at: Instant,
}

impl Transfers {
    /// Records progress of sending the snapshot at `index` to the member `to`.
    pub fn moved(&self, to: NodeId, index: LogIndex) {
        self.0.lock().insert(to, Transfer { through: index, moved_at: Instant::now() });
    }

    /// The index after which nothing may be purged, if a member needs those entries. `has` returns the last index that
    /// a member has, and the log ends at `last`. A member within `near` entries of the end has caught up.
    fn held(&self, has: impl Fn(NodeId) -> Option<LogIndex>, last: LogIndex, near: u64) -> Option<LogIndex> {
        let mut transfers = self.0.lock();
        transfers.retain(|node, transfer| {
            if let Some(has) = has(*node).filter(|has| *has > transfer.through) {
                *transfer = Transfer { through: has, moved_at: Instant::now() };
            }
            let behind = last.saturating_sub(transfer.through);
            let is_there = has(*node) >= Some(transfer.through) && behind <= near;
            !is_there && behind <= HELD_ENTRIES_MAX && transfer.moved_at.elapsed() < STILL_MAX
        });
        transfers.values().map(|transfer| transfer.through).min()
    }
}

pub struct PurgeTask {
    pub raft: MusterRaft,
    pub transfers: Transfers,
    /// Entries that are kept although a snapshot contains them.
    pub keep_entries: u64,
}

impl PurgeTask {
    /// Checks at an interval, until Raft ends.
    pub async fn run(self) {
        let (metrics, mut asked) = (self.raft.data_metrics(), None);
        let mut look = ticks::every(LOOK_EVERY);
        loop {
            look.tick().await;
            let through = {
                let now = metrics.borrow_watched();
                let has = |node| now.replication.as_ref()?.get(&node)?.as_ref().map(|at| at.index);
                let last = now.last_log.map_or(0, |last| last.index);
                let held = self.transfers.held(has, last, self.keep_entries.max(NEAR_ENTRIES));
                let through = purge_through(now.snapshot.map(|at| at.index), self.keep_entries, held);
                through.filter(|through| Some(*through) > now.purged.map(|at| at.index).max(asked))
            };
            let Some(through) = through else { continue };
            if self.raft.trigger().purge_log(through).await.is_err() {
                return;
            }
            asked = Some(through);
        }
    }
}

fn purge_through(snapshot: Option<LogIndex>, keep: u64, held: Option<LogIndex>) -> Option<LogIndex> {
    let through = snapshot?.checked_sub(keep)?;
    Some(held.map_or(through, |held| through.min(held)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_in_a_snapshot_are_purged_except_kept_and_needed_ones() {
        assert_eq!(purge_through(None, 0, None), None);
        assert_eq!(purge_through(Some(900), 0, None), Some(900));
        assert_eq!(purge_through(Some(900), 100, None), Some(800));
        assert_eq!(purge_through(Some(90), 100, None), None);
        assert_eq!(purge_through(Some(900), 100, Some(850)), Some(800));
        assert_eq!(purge_through(Some(900), 100, Some(300)), Some(300));
    }

    #[tokio::test(start_paused = true)]
    async fn entries_that_a_member_needs_after_its_snapshot_are_kept_until_it_caught_up_or_stalls() {
        let transfers = Transfers::default();
        let held = |has: Option<LogIndex>, last| transfers.held(|_| has, last, 1000);
        assert_eq!(held(None, 5_000), None);
        transfers.moved(3, 900);
        assert_eq!(held(None, 950), Some(900), "its snapshot is on its way, however near its end is");
        assert_eq!(held(Some(20), 50_000), Some(900));
        tokio::time::advance(STILL_MAX - Duration::from_secs(1)).await;
        transfers.moved(3, 900);
        tokio::time::advance(STILL_MAX - Duration::from_secs(1)).await;
        assert_eq!(held(Some(900), 90_000), Some(900), "it has it");
        assert_eq!(held(Some(40_000), 95_000), Some(40_000), "it catches up");
        assert_eq!(held(Some(94_500), 95_000), None, "it is near");
        assert_eq!(held(Some(94_500), 99_000), None, "and is as everybody else from then on");
        transfers.moved(3, 99_000);
        tokio::time::advance(STILL_MAX).await;
        assert_eq!(held(Some(94_500), 110_000), None, "it is gone");
        transfers.moved(3, 99_000);
        assert_eq!(held(None, 99_000 + HELD_ENTRIES_MAX + 1), None, "it would never get there");
    }
}
