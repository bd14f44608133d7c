//! Broadcasts state changes to live watchers. The projector publishes them without blocking. Recent changes are
//! retained, so that a watcher that reconnects can resume where it left off.

mod changed_devices;
mod event_kind;
mod restore;

pub use changed_devices::ChangedDevices;
pub use event_kind::EventKind;
pub use restore::{LastRestore, index_of};

use events::ids::{LogIndex, NodeId};
use events::time::Timestamp;
use parking_lot::Mutex;
use projector::Change;
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;
use std::sync::Arc;
use tokio::sync::broadcast;

/// How many changes a live watcher may be behind.
pub const LIVE_KEPT: usize = 1024;
/// How many entries are kept for a watcher that reconnects.
const RECENT_KEPT: usize = 8 * LIVE_KEPT;
/// How many changes they may have together. Each entry of a billing run has a thousand.
const CHANGES_KEPT: usize = 32 * RECENT_KEPT;

/// One item of the feed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FeedEntry {
    /// The entry that caused the change; for a change of leadership, the entry that was applied last.
    pub index: LogIndex,
    pub content: FeedContent,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FeedContent {
    Changes {
        stamp: Timestamp,
        changes: Vec<Change>,
    },
    Leadership {
        leader: Option<NodeId>,
        term: u64,
    },
    /// A snapshot replaced the state. The changes up to `index` are not published.
    Replaced,
    /// The log says that the cluster was restored from a backup.
    Restored(LastRestore),
}

/// The recent changes, as persisted across a restart.
#[derive(Debug, Serialize, Deserialize)]
pub struct KeptChanges {
    /// All changes of entries above this index, up to `through`, are here.
    pub complete_above: LogIndex,
    pub through: LogIndex,
    changes: Vec<(LogIndex, Timestamp, Vec<Change>)>,
}

/// One writer, many watchers.
pub struct ChangeFeed {
    inner: Mutex<Inner>,
    live: broadcast::Sender<Arc<FeedEntry>>,
}

struct Inner {
    /// Ascending by index.
    recent: VecDeque<Arc<FeedEntry>>,
    /// The number of changes in `recent`.
    changes: usize,
    /// All changes of entries above this index are kept.
    complete_above: LogIndex,
    applied: LogIndex,
    restore: LastRestore,
}

impl Inner {
    fn drop_while(&mut self, has_excess: impl Fn(&Inner) -> bool) {
        while has_excess(self)
            && let Some(oldest) = self.recent.pop_front()
        {
            self.complete_above = oldest.index;
            if let FeedContent::Changes { changes, .. } = &oldest.content {
                self.changes -= changes.len();
            }
        }
    }
}

/// Where a new watcher begins.
pub struct FeedSubscription {
    pub kept: VecDeque<Arc<FeedEntry>>,
    pub live: broadcast::Receiver<Arc<FeedEntry>>,
    /// Set if some requested changes are no longer retained. Changes are complete from this index on.
    pub gap: Option<LogIndex>,
    /// This node's applied index.
    pub applied: LogIndex,
    pub restore: LastRestore,
}

impl Default for ChangeFeed {
    fn default() -> Self {
        let inner = Inner {
            recent: VecDeque::new(),
            changes: 0,
            complete_above: 0,
            applied: 0,
            restore: LastRestore::default(),
        };
        ChangeFeed { inner: Mutex::new(inner), live: broadcast::Sender::new(LIVE_KEPT) }
    }
}

impl ChangeFeed {
    /// Publishes what an entry changed.
    pub fn tell(&self, index: LogIndex, stamp: Timestamp, changes: Vec<Change>) {
        let mut inner = self.inner.lock();
        inner.applied = index;
        if changes.is_empty() {
            return;
        }
        inner.changes += changes.len();
        let changed = Arc::new(FeedEntry { index, content: FeedContent::Changes { stamp, changes } });
        inner.drop_while(|inner| inner.recent.len() == RECENT_KEPT || inner.changes > CHANGES_KEPT);
        inner.recent.push_back(changed.clone());
        // Sent under the lock, so that a watcher that subscribes now gets it exactly once.
        let _ = self.live.send(changed);
    }

    /// Drops the changes up to the horizon.
    pub fn expire(&self, horizon: LogIndex) {
        self.inner
            .lock()
            .drop_while(|inner| inner.recent.front().is_some_and(|oldest| oldest.index <= horizon));
    }

    /// Publishes who leads now. It is not kept.
    pub fn tell_leadership(&self, leader: Option<NodeId>, term: u64) {
        let inner = self.inner.lock();
        let changed = FeedEntry { index: inner.applied, content: FeedContent::Leadership { leader, term } };
        let _ = self.live.send(Arc::new(changed));
    }

    /// Publishes the last restore, if it is a new one. It is not kept.
    pub fn tell_restore(&self, restore: LastRestore) {
        let mut inner = self.inner.lock();
        if std::mem::replace(&mut inner.restore, restore).at != restore.at {
            let _ = self
                .live
                .send(Arc::new(FeedEntry { index: inner.applied, content: FeedContent::Restored(restore) }));
        }
    }

    /// Notifies watchers that a snapshot replaced the state, whose individual changes are unknown.
    pub fn stand_at(&self, applied: LogIndex) {
        let mut inner = self.inner.lock();
        inner.recent.clear();
        inner.changes = 0;
        (inner.complete_above, inner.applied) = (applied, applied);
        let _ = self.live.send(Arc::new(FeedEntry { index: applied, content: FeedContent::Replaced }));
    }

    /// Returns the retained changes, to persist them across a restart.
    #[must_use]
    pub fn kept(&self) -> KeptChanges {
        let inner = self.inner.lock();
        let changes = inner.recent.iter().filter_map(|changed| match &changed.content {
            FeedContent::Changes { stamp, changes } => Some((changed.index, *stamp, changes.clone())),
            FeedContent::Leadership { .. } | FeedContent::Replaced | FeedContent::Restored(_) => None,
        });
        let changes = changes.collect();
        KeptChanges { complete_above: inner.complete_above, through: inner.applied, changes }
    }

    /// Puts the stored changes before those that were applied since this start, if nothing is missing in between.
    pub fn recall(&self, kept: KeptChanges) {
        let mut inner = self.inner.lock();
        let begins = inner.complete_above;
        if kept.through < begins || kept.complete_above >= begins {
            return;
        }
        inner.complete_above = kept.complete_above;
        for (index, stamp, changes) in kept.changes.into_iter().rev().filter(|(index, ..)| *index <= begins) {
            if inner.recent.len() == RECENT_KEPT {
                inner.complete_above = index;
                return;
            }
            inner.changes += changes.len();
            inner
                .recent
                .push_front(Arc::new(FeedEntry { index, content: FeedContent::Changes { stamp, changes } }));
        }
    }

    /// This node's applied index. All changes up to it have been published.
    #[must_use]
    pub fn applied(&self) -> LogIndex {
        self.inner.lock().applied
    }

    /// How many entries above `after` that changed something are kept.
    #[must_use]
    pub fn kept_after(&self, after: LogIndex) -> u64 {
        let inner = self.inner.lock();
        let passed = inner.recent.partition_point(|changed| changed.index <= after);
        (inner.recent.len() - passed) as u64
    }

    /// Subscribes to live changes; those that are kept after `after` come first.
    #[must_use]
    pub fn subscribe(&self, after: Option<LogIndex>) -> FeedSubscription {
        let inner = self.inner.lock();
        let live = self.live.subscribe();
        let (applied, restore) = (inner.applied, inner.restore);
        let Some(after) = after else {
            return FeedSubscription { kept: VecDeque::new(), live, gap: None, applied, restore };
        };
        let gap = (after < inner.complete_above).then_some(inner.complete_above + 1);
        let kept = inner.recent.iter().filter(|changed| changed.index > after).cloned().collect();
        FeedSubscription { kept, live, gap, applied, restore }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(feed: &ChangeFeed, indices: std::ops::RangeInclusive<LogIndex>) {
        indices.for_each(|index| {
            feed.tell(index, Timestamp::ZERO, vec![Change::AutomationResumed { rule: None }])
        });
    }

    /// The feed of a node that restarted from a snapshot at `snapshot` and applied entries up to 9.
    fn started_anew(before: &ChangeFeed, snapshot: LogIndex) -> ChangeFeed {
        let bytes = serde_json::to_vec(&before.kept()).unwrap();
        let feed = ChangeFeed::default();
        feed.stand_at(snapshot);
        told(&feed, snapshot + 1..=9);
        feed.recall(serde_json::from_slice(&bytes).unwrap());
        feed
    }

    #[test]
    fn a_start_from_a_snapshot_keeps_earlier_changes() {
        let before = ChangeFeed::default();
        told(&before, 1..=7);
        let feed = started_anew(&before, 5);
        let subscribed = feed.subscribe(Some(2));
        let indices: Vec<_> = subscribed.kept.iter().map(|changed| changed.index).collect();
        assert_eq!((indices, subscribed.gap), ((3..=9).collect(), None));
    }

    #[test]
    fn changes_stored_before_a_gap_are_not_treated_as_complete() {
        let before = ChangeFeed::default();
        told(&before, 1..=3);
        let feed = started_anew(&before, 5);
        assert_eq!(feed.subscribe(Some(2)).gap, Some(6));
        told(&before, 4..=5);
        assert_eq!(started_anew(&before, 5).subscribe(Some(2)).gap, None);
    }

    #[test]
    fn a_few_large_entries_fill_the_feed() {
        let feed = ChangeFeed::default();
        for index in 1..=5 {
            feed.tell(
                index,
                Timestamp::ZERO,
                vec![Change::AutomationResumed { rule: None }; CHANGES_KEPT / 2],
            );
        }
        let subscribed = feed.subscribe(Some(0));
        assert_eq!((subscribed.kept.len(), subscribed.gap), (2, Some(4)));
    }

    #[test]
    fn restored_changes_are_bounded_by_the_retention_limit() {
        let before = ChangeFeed::default();
        told(&before, 1..=RECENT_KEPT as u64 + 100);
        let feed = started_anew(&before, 5);
        let (kept, gap) = (before.kept(), feed.subscribe(Some(2)).gap);
        assert_eq!((kept.changes.len(), kept.complete_above, gap), (RECENT_KEPT, 100, Some(6)));
    }
}
