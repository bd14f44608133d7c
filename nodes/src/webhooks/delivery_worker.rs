//! Reads the changes for one receiver, from the feed or the log, and gives them to its outbox.

use super::event::{CloudEvent, EventKind};
use super::outbox::{Destination, Outbox};
use crate::config::WebhookConfig;
use crate::feed::{FeedContent, FeedEntry};
use crate::history::PastChanges;
use crate::shared_projector::SharedProjector;
use events::ids::{Generation, LogIndex};
use events::log::takeover::Lineage;
use projector::Projector;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::Instant;

/// After this time without a change the cursor is advanced nevertheless. Otherwise a new leader would report a gap
/// although nothing changed.
const QUIET: Duration = Duration::from_secs(10);
/// How many entries with changes are read from the log at once. They stay in memory until they are delivered.
const READ_AT_ONCE: usize = 32_768;

#[derive(Clone)]
pub(super) struct DeliveryWorker {
    pub hook: Arc<WebhookConfig>,
    pub to: Destination,
    pub projector: SharedProjector,
    pub past_changes: PastChanges,
    /// An entry from before a restore keeps its generation, so that its events keep their IDs.
    pub lineage: Lineage,
}

impl DeliveryWorker {
    /// Records the present as the start of a receiver that has no cursor, so that it is notified of a pending restore.
    pub(super) fn prepare(&self) {
        let (applied, restored_at) = self.projector.read(|fold| (fold.applied(), fold.restored_at()));
        self.to.cursors.begin(&self.hook.name, applied);
        if self.to.cursors.restore_told(&self.hook.name).is_none() {
            self.to.cursors.tell_restore(&self.hook.name, restored_at.map_or(0, |at| at.as_millis()));
        }
    }

    /// Delivers until the task is aborted, which happens when this node loses leadership.
    pub(super) async fn run(self) {
        let applied = self.projector.read(|fold| fold.applied());
        let mut outbox = Outbox::new(self.to.clone(), self.to.cursors.begin(&self.hook.name, applied));
        while self.carry(&mut outbox).await {}
    }

    /// Delivers buffered changes and then live ones, until it falls too far behind. Returns false if the feed ended.
    async fn carry(&self, outbox: &mut Outbox) -> bool {
        let feed = self.projector.feed();
        let subscribed = feed.subscribe(Some(outbox.read()));
        self.report_restore(outbox).await;
        if let Some(from) = subscribed.gap {
            self.deliver_from_log(outbox, from).await;
            if outbox.read() < from - 1 {
                return true;
            }
        }
        for changed in subscribed.kept {
            self.tell(outbox, &changed).await;
        }
        let mut live = subscribed.live;
        loop {
            outbox.retry().await;
            let quiet = Instant::now() + QUIET;
            let until = outbox.due().map_or(quiet, |due| due.min(quiet));
            let Ok(received) = tokio::time::timeout_at(until, live.recv()).await else {
                // Read the applied index first, since all changes up to it have already been published.
                let applied = feed.applied();
                if live.is_empty() && applied > outbox.read() {
                    outbox.came_to(applied);
                }
                continue;
            };
            match received {
                // The resulting gap is reported like any other gap, and so is a restore.
                Ok(changed)
                    if matches!(changed.content, FeedContent::Replaced | FeedContent::Restored(_)) =>
                {
                    return true;
                }
                Ok(changed) if changed.index > outbox.read() => self.tell(outbox, &changed).await,
                Ok(_) => {}
                Err(RecvError::Lagged(_)) => return true,
                Err(RecvError::Closed) => return false,
            }
        }
    }

    /// Notifies the receiver once of each restore from a backup, which undoes the events it received after that backup.
    async fn report_restore(&self, outbox: &mut Outbox) {
        let restored_at = self.projector.read(Projector::restored_at);
        let millis = restored_at.map_or(0, |at| at.as_millis());
        let told = self.to.cursors.restore_told(&self.hook.name);
        if let Some(at) = restored_at.filter(|_| told.is_some_and(|told| told < millis)) {
            outbox.send(&CloudEvent::restored(self.to.cluster, self.generation(), outbox.read(), at)).await;
        }
        if told < Some(millis) {
            self.to.cursors.tell_restore(&self.hook.name, millis);
        }
    }

    /// Delivers changes that the feed no longer retains (those below `from`, or some of them) by replaying the log. If
    /// the log cannot be read, the receiver gets a gap event instead.
    async fn deliver_from_log(&self, outbox: &mut Outbox, from: LogIndex) {
        let (after, mut through) = (outbox.read(), from - 1);
        match self.past_changes.between(after, through, READ_AT_ONCE).await {
            Ok(past) => {
                for changed in &past {
                    self.tell(outbox, changed).await;
                }
                if past.len() == READ_AT_ONCE {
                    return;
                }
            }
            Err(why) => {
                // The changes after the horizon can still be delivered.
                if let crate::history::HistoryError::Expired(expired) = why {
                    through = through.min(expired.index);
                }
                let from = through + 1;
                tracing::warn!(
                    webhook = self.hook.name,
                    after,
                    from,
                    %why,
                    "some changes are no longer retained and will not be delivered"
                );
                self.to.counters.gaps.inc();
                let now = self.to.clock.now();
                outbox.send(&CloudEvent::gap(self.to.cluster, self.generation(), (after, from), now)).await;
            }
        }
        outbox.came_to(through);
    }

    /// Delivers one entry's changes. Leader changes are not retained, so they cannot be delivered in order.
    async fn tell(&self, outbox: &mut Outbox, changed: &FeedEntry) {
        let FeedContent::Changes { stamp, changes } = &changed.content else { return };
        for (ordinal, change) in changes.iter().enumerate() {
            if self.hook.wants(EventKind::of(change)) {
                let place = (self.generation_at(changed.index), changed.index, ordinal);
                let (cluster, index, stamp) = (self.to.cluster, changed.index, *stamp);
                let (projector, change) = (self.projector.clone(), change.clone());
                let event = move || {
                    let shown = projector.read(|state| state.shown_change(index, &change));
                    CloudEvent::of(cluster, place, stamp, &shown)
                };
                outbox.send_current(event).await;
            }
        }
        outbox.came_to(changed.index);
    }

    fn generation_at(&self, index: LogIndex) -> Generation {
        match self.lineage.last().is_some_and(|branch| index < branch.start) {
            true => self.lineage.through(index).generation(),
            false => self.generation(),
        }
    }

    fn generation(&self) -> Generation {
        self.projector.read(|fold| fold.generation())
    }
}
