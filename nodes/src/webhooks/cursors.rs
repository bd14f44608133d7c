//! The last delivered log index of each webhook. It is stored on this node's disk and sent to the peers, so that
//! after a restart or a change of leader few events are sent again.
//!
//! If the latest values are lost, events are only repeated under the same ids. So errors of the disk are logged and
//! delivery continues, and a damaged file does not stop the node.

use events::ids::LogIndex;
use nodes_storage::disk::Disk;
use nodes_storage::json_file;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

/// The file is written at most this often.
const KEEP_EVERY: Duration = Duration::from_secs(2);
/// The most names that are accepted from peers; a cluster has a handful.
const NAMES_MAX: usize = 256;
/// An entry whose name has this suffix is not a cursor. It stores the time of the last restore reported to that
/// receiver.
const RESTORE: &str = " restore";

pub struct Cursors {
    at: watch::Sender<BTreeMap<String, LogIndex>>,
    disk: Arc<dyn Disk>,
    file: PathBuf,
    /// The file could not be read, so a webhook without a cursor is not necessarily new.
    is_lost: bool,
    /// Where the log ended when this node started.
    began_at: LogIndex,
}

impl Cursors {
    /// Loads the cursors from before a restart. `last` is the end of the log. A cursor beyond it refers to a lost log,
    /// and the entries that replace it were never delivered.
    pub fn open(disk: Arc<dyn Disk>, file: PathBuf, last: LogIndex) -> Self {
        let kept = json_file::read::<BTreeMap<String, LogIndex>>(&*disk, &file);
        if let Err(error) = &kept {
            tracing::warn!(%error, "the webhook cursor file is damaged; some events will be delivered again");
        }
        let is_lost = kept.is_err();
        let mut at = kept.ok().flatten().unwrap_or_default();
        let cursors = at.iter_mut().filter(|(name, _)| !name.ends_with(RESTORE));
        cursors.for_each(|(_, cursor)| *cursor = last.min(*cursor));
        Cursors { at: watch::Sender::new(at), disk, file, is_lost, began_at: last }
    }

    #[must_use]
    pub fn all(&self) -> BTreeMap<String, LogIndex> {
        self.at.borrow().clone()
    }

    /// Notifies of each change.
    pub(super) fn moved(&self) -> watch::Receiver<BTreeMap<String, LogIndex>> {
        self.at.subscribe()
    }

    /// Returns the index at which this webhook's deliveries continue. A new webhook starts with the changes since this
    /// node started, even if it became leader later. One whose cursor was lost starts with all retained changes.
    pub(super) fn begin(&self, webhook: &str, applied: LogIndex) -> LogIndex {
        let known = self.at.borrow().get(webhook).copied();
        let cursor = known.unwrap_or(if self.is_lost { 0 } else { self.began_at }).min(applied);
        if known != Some(cursor) {
            self.delivered(webhook, cursor);
        }
        cursor
    }

    pub(super) fn delivered(&self, webhook: &str, up_to: LogIndex) {
        self.at.send_if_modified(|at| at.insert(webhook.to_owned(), up_to) != Some(up_to));
    }

    /// The last restore reported to this webhook, in milliseconds since 1970, or 0 for no restore. `None` for a new
    /// webhook.
    pub(super) fn restore_told(&self, webhook: &str) -> Option<u64> {
        self.at.borrow().get(&format!("{webhook}{RESTORE}")).copied()
    }

    pub(super) fn tell_restore(&self, webhook: &str, millis: u64) {
        self.delivered(&format!("{webhook}{RESTORE}"), millis);
    }

    /// Merges a peer's cursors; the higher index wins.
    pub fn learn(&self, theirs: &BTreeMap<String, LogIndex>) {
        self.at.send_if_modified(|at| {
            let mut moved = false;
            for (name, &index) in theirs {
                if at.get(name).is_none_or(|&own| own < index)
                    && (at.len() < NAMES_MAX || at.contains_key(name))
                {
                    at.insert(name.clone(), index);
                    moved = true;
                }
            }
            moved
        });
    }

    /// Keeps the file up to date. Runs forever.
    pub async fn keep(self: Arc<Self>) {
        let mut moved = self.moved();
        while moved.changed().await.is_ok() {
            let now = moved.borrow_and_update().clone();
            let own = self.clone();
            let written =
                tokio::task::spawn_blocking(move || json_file::persist(&*own.disk, &own.file, &now)).await;
            if let Ok(Err(error)) = written {
                tracing::warn!(%error, "cannot store the webhook cursors");
            }
            tokio::time::sleep(KEEP_EVERY).await;
        }
    }
}
