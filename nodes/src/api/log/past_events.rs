//! Lists past changes page by page, from this node's in-memory buffer or by replaying its log.

use crate::api::ApiState;
use crate::api::http::cursor;
use crate::api::http::extract::QueryParams;
use crate::api::http::refusal::ApiResult;
use crate::feed::{FeedContent, FeedEntry, LastRestore, index_of};
use crate::history::{HistoryError, PastChanges};
use axum::Json;
use events::ids::LogIndex;
use nodes_api::{LiveEvent, PastEventPage, PastEventQuery};
use std::sync::Arc;
use tokio::sync::Mutex;

/// How many entries with changes are read from the log at once. Each read takes as long as a replay.
const READ_AT_ONCE: usize = 32_768;

/// Caches the last read from the log, to serve the following pages.
#[derive(Default)]
pub(in crate::api) struct PastChangesCache(Mutex<Option<ChangeRange>>);

/// All changes of the entries above `after`, up to `through`.
struct ChangeRange {
    after: LogIndex,
    through: LogIndex,
    changed: Vec<Arc<FeedEntry>>,
}

pub(in crate::api) async fn past_events(
    state: ApiState,
    QueryParams(query): QueryParams<PastEventQuery>,
) -> ApiResult<PastEventPage> {
    let limit = cursor::page_limit(query.limit)?;
    let after = index_of(query.after);
    if query.after != after || state.read(LastRestore::of).recent().is_some() {
        // Catch up first, so that a lagging node does not mistake the id for one from another history.
        state.caught_up(after).await;
    }
    let subscribed = state.deps.projector.feed().subscribe(Some(after));
    let (restore, applied) = (subscribed.restore, state.read(|projector| projector.applied()));
    if restore.disowns(query.after) || after > applied && restore.recent().is_some() {
        let reset = LiveEvent::Reset { after, from: applied + 1, restored_at: restore.recent() };
        return Ok(Json(PastEventPage { events: vec![reset], next: None, restored_at: restore.at }));
    }
    let (mut changed, is_all) = match subscribed.gap {
        None => (Vec::new(), true),
        Some(from) => state.last_read.between(&state.deps.past_changes, after, from - 1).await?,
    };
    if is_all {
        let read = changed.last().map(|last| last.index);
        changed.extend(subscribed.kept.into_iter().filter(|kept| Some(kept.index) > read));
    }
    let events = changed.iter().filter_map(|changed| event(&state, changed)).take(limit + 1).collect();
    Ok(Json(PastEventPage { restored_at: restore.at, ..page(events, limit, is_all) }))
}

impl PastChangesCache {
    /// Returns the changes after `after` up to `through`, or the first part of them, and whether they are complete.
    async fn between(
        &self,
        past: &PastChanges,
        after: LogIndex,
        through: LogIndex,
    ) -> Result<(Vec<Arc<FeedEntry>>, bool), HistoryError> {
        let mut last = self.0.lock().await;
        if let Some(found) = last.as_ref().and_then(|part| part.above(after, through)) {
            return Ok(found);
        }
        let changed = past.between(after, through, READ_AT_ONCE).await?;
        let end = changed.last().filter(|_| changed.len() == READ_AT_ONCE).map(|last| last.index);
        let part = last.insert(ChangeRange { after, through: end.unwrap_or(through), changed });
        Ok(part.above(after, through).unwrap_or_default())
    }
}

impl ChangeRange {
    /// Returns `None` if this part does not cover the entries right after `after`.
    fn above(&self, after: LogIndex, through: LogIndex) -> Option<(Vec<Arc<FeedEntry>>, bool)> {
        let (is_all, begin) =
            (through <= self.through, self.changed.partition_point(|one| one.index <= after));
        let knows = self.after <= after && (is_all || begin < self.changed.len());
        knows.then(|| (self.changed[begin..].to_vec(), is_all))
    }
}

fn event(state: &ApiState, changed: &FeedEntry) -> Option<LiveEvent> {
    match &changed.content {
        FeedContent::Changes { stamp, changes } => {
            let changes = state.read(|projector| {
                Vec::from_iter(changes.iter().map(|change| projector.shown_change(changed.index, change)))
            });
            Some(LiveEvent::Changes { index: changed.index, stamp: *stamp, changes })
        }
        FeedContent::Leadership { .. } | FeedContent::Replaced | FeedContent::Restored(_) => None,
    }
}

/// Builds a page. There is a next page if `events` exceeds `limit`, or if `all` is false.
fn page(mut events: Vec<LiveEvent>, limit: usize, all: bool) -> PastEventPage {
    let has_more = events.len() > limit || !all;
    events.truncate(limit);
    let last = events.last().and_then(|event| match event {
        LiveEvent::Changes { index, .. } => Some(*index),
        _ => None,
    });
    PastEventPage { next: last.filter(|_| has_more), events, restored_at: None }
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::time::Timestamp;

    #[test]
    fn a_change_range_answers_only_for_the_indices_that_it_covers() {
        let told = || FeedContent::Changes { stamp: Timestamp::ZERO, changes: Vec::new() };
        let changed = [12, 15, 20].map(|index| Arc::new(FeedEntry { index, content: told() }));
        let part = ChangeRange { after: 10, through: 20, changed: changed.into() };
        let above = |after, through| {
            let (changed, is_all) = part.above(after, through)?;
            Some((changed.iter().map(|one| one.index).collect::<Vec<_>>(), is_all))
        };
        assert_eq!(above(9, 20), None, "entry 10 may have changed something");
        assert_eq!(above(10, 20), Some((vec![12, 15, 20], true)));
        assert_eq!(above(12, 30), Some((vec![15, 20], false)), "more follows");
        assert_eq!(above(20, 30), None);
    }
}
