//! Streams live changes as server-sent events. Each watcher reads from a ring buffer that the projector writes without
//! blocking. A watcher that is too slow is notified and disconnected; one that does not read at all loses its slot.

use crate::api::ApiState;
use crate::api::auth::access::Caller;
use crate::api::http::extract::QueryParams;
use crate::api::http::refusal::Refused;
use crate::api::http::{clock_times, limits};
use crate::feed::{ChangeFeed, FeedContent, FeedEntry, FeedSubscription, LastRestore, index_of};
use crate::shared_projector::SharedProjector;
use axum::Extension;
use axum::http::HeaderMap;
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Response};
use events::ids::LogIndex;
use futures::{Stream, StreamExt};
use nodes_api::LiveEvent;
use nodes_api::LiveQuery;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{broadcast, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;

/// A comment is sent this often, so that both ends notice a broken connection.
const KEEP_ALIVE: Duration = Duration::from_secs(10);
/// How many events may be queued, and for how long, before the watcher loses its slot.
const UNREAD_MAX: usize = 8;
const READ_WITHIN: Duration = Duration::from_secs(30);
/// Disables response buffering in nginx.
pub const UNBUFFERED: [(&str, &str); 1] = [("x-accel-buffering", "no")];
/// The header in which `EventSource` names the last event that it read.
const LAST_EVENT_ID: &str = "last-event-id";

pub(in crate::api) async fn events(
    state: ApiState,
    Extension(caller): Extension<Caller>,
    QueryParams(query): QueryParams<LiveQuery>,
    headers: HeaderMap,
) -> Result<Response, Refused> {
    let after = match headers.get(LAST_EVENT_ID) {
        None => query.after,
        Some(value) => {
            let index = value.to_str().ok().and_then(|text| text.trim().parse().ok());
            let index = index.ok_or_else(|| {
                Refused::malformed("header `Last-Event-ID`: expected the log index from an event's id")
            })?;
            Some(index)
        }
    };
    let place = match state.places.watchers.enter(&caller.name) {
        Ok(place) => place,
        Err(full) => return Ok(limits::refuse(&state, full, "watchers")),
    };
    if let Some(after) = after {
        // The watcher may come from a node that is a moment ahead of this one, so this one catches up first.
        state.caught_up(index_of(after)).await;
    }
    let stopping = state.stopping.clone();
    let stream = watch(state.deps.projector.feed(), state.deps.projector.clone(), after, place, stopping);
    Ok((UNBUFFERED, Sse::new(stream.map(Ok::<_, Infallible>))).into_response())
}

/// The stream of one watcher.
struct Watcher {
    /// Used to look up the references of licenses.
    projector: SharedProjector,
    /// The index after which the stream starts, if the request does not specify one.
    begins_after: Option<LogIndex>,
    /// Buffered past changes, which are sent before live ones.
    kept: VecDeque<Arc<FeedEntry>>,
    live: broadcast::Receiver<Arc<FeedEntry>>,
    /// If set, changes are complete only from this index on.
    reset: Option<LogIndex>,
    /// The last index sent, or the one that the watcher requested.
    seen: LogIndex,
    restore: LastRestore,
    cut: bool,
}

/// Starts the stream of one watcher. A task sends the events, so that a client that does not read is noticed although
/// the server's stream is not polled.
fn watch<P: Send + 'static>(
    feed: &ChangeFeed,
    projector: SharedProjector,
    after: Option<LogIndex>,
    place: P,
    stopping: CancellationToken,
) -> impl Stream<Item = Event> + use<P> {
    let subscribed = feed.subscribe(after.map(index_of));
    let seen = after.map_or(0, index_of);
    // An index beyond the end of this log dates from before a restore.
    let of_another_log = (seen > subscribed.applied).then_some(subscribed.applied + 1);
    let doubted = after.is_some_and(|id| subscribed.restore.doubts(id)).then_some(seen + 1);
    let reset = subscribed.gap.or(of_another_log).or(doubted);
    let begins_after = after.is_none().then_some(subscribed.applied);
    let FeedSubscription { kept, live, restore, .. } = subscribed;
    let mut watcher = Watcher { projector, begins_after, kept, live, reset, seen, restore, cut: false };
    let (events, handed_on) = mpsc::channel(UNREAD_MAX);
    tokio::spawn(async move {
        let _place = place;
        let hand_on = async {
            while let Some(event) = watcher.next_or_sign_of_life().await {
                if events.send_timeout(event, READ_WITHIN).await.is_err() {
                    return;
                }
            }
        };
        tokio::select! {
            () = hand_on => {}
            () = stopping.cancelled() => {}
            // The connection is gone.
            () = events.closed() => {}
        }
    });
    ReceiverStream::new(handed_on)
}

impl Watcher {
    async fn next_or_sign_of_life(&mut self) -> Option<Event> {
        // Receiving is cancel-safe.
        match tokio::time::timeout(KEEP_ALIVE, self.next()).await {
            Ok(event) => event,
            Err(_) => Some(Event::default().comment("")),
        }
    }

    async fn next(&mut self) -> Option<Event> {
        if self.cut {
            return None;
        }
        if let Some(index) = self.begins_after.take() {
            // Sets only the id, so that a client whose connection breaks before the first event misses nothing.
            return Some(Event::default().id(self.restore.id_of(index).to_string()));
        }
        if let Some(from) = self.reset.take() {
            return Some(self.begin_again(from));
        }
        let changed = match self.kept.pop_front() {
            Some(kept) => Ok(kept),
            None => self.live.recv().await,
        };
        match changed {
            Ok(changed) => Some(self.tell(&changed)),
            Err(broadcast::error::RecvError::Closed) => None,
            Err(broadcast::error::RecvError::Lagged(missed)) => {
                self.cut = true;
                let what_to_do = "reconnect with `Last-Event-ID`, and read events faster".to_owned();
                Some(sse_event(&LiveEvent::Cut { missed, what_to_do }, None))
            }
        }
    }

    fn tell(&mut self, changed: &FeedEntry) -> Event {
        match &changed.content {
            FeedContent::Changes { stamp, changes } => {
                self.seen = changed.index;
                let changes = self.projector.read(|projector| {
                    Vec::from_iter(changes.iter().map(|change| projector.shown_change(changed.index, change)))
                });
                let event = LiveEvent::Changes { index: changed.index, stamp: *stamp, changes };
                sse_event(&event, Some(self.restore.id_of(changed.index)))
            }
            FeedContent::Leadership { leader, term } => {
                sse_event(&LiveEvent::Leadership { leader: *leader, term: *term }, None)
            }
            FeedContent::Replaced => self.begin_again(changed.index + 1),
            FeedContent::Restored(restore) => {
                self.restore = *restore;
                self.begin_again(changed.index + 1)
            }
        }
    }

    /// Builds a reset event. It has an id, so that a client that reconnects does not request the missing changes again.
    fn begin_again(&mut self, from: LogIndex) -> Event {
        let after = std::mem::replace(&mut self.seen, from - 1);
        let restored_at = self.restore.recent();
        sse_event(&LiveEvent::Reset { after, from, restored_at }, Some(self.restore.id_of(from - 1)))
    }
}

fn sse_event(event: &LiveEvent, id: Option<LogIndex>) -> Event {
    let name = match event {
        LiveEvent::Changes { .. } => "changes",
        LiveEvent::Leadership { .. } => "leadership",
        LiveEvent::Reset { .. } => "reset",
        LiveEvent::Cut { .. } => "cut",
    };
    // Serializing strings and numbers cannot fail.
    let data = clock_times::with_times(&serde_json::to_vec(event).unwrap_or_default());
    let sse_event = Event::default().event(name).data(in_ascii(&String::from_utf8_lossy(&data)));
    match id {
        Some(index) => sse_event.id(index.to_string()),
        None => sse_event,
    }
}

/// Escapes all non-ASCII characters with `\u`. Some clients read the stream as Latin-1, or split lines at characters
/// other than the line feed.
fn in_ascii(json: &str) -> String {
    let mut ascii = String::with_capacity(json.len());
    for unit in json.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte) if byte.is_ascii() => ascii.push(char::from(byte)),
            Ok(_) | Err(_) => ascii.push_str(&format!("\\u{unit:04x}")),
        }
    }
    ascii
}

#[cfg(test)]
mod tests {
    use super::*;
    use events::time::Timestamp;
    use std::pin::Pin;
    use tokio::sync::oneshot;

    /// Starts a watcher that owns the slot `place`.
    fn watching<P: Send + 'static>(
        feed: &ChangeFeed,
        after: Option<LogIndex>,
        place: P,
    ) -> Pin<Box<dyn Stream<Item = Event>>> {
        Box::pin(watch(feed, empty_fold(), after, place, CancellationToken::new()))
    }

    fn empty_fold() -> SharedProjector {
        SharedProjector::new(projector::Projector::new())
    }

    fn text(event: &Event) -> String {
        format!("{event:?}")
    }

    fn change() -> projector::Change {
        let device = events::ids::DeviceId::from_bytes([1; 16]);
        use events::vocabulary::shared::Legitimacy;
        projector::Change::Legitimacy {
            device,
            from: Legitimacy::Provisioned,
            to: Legitimacy::Legitimate,
            stolen: false,
        }
    }

    #[tokio::test]
    async fn a_slow_watcher_is_notified_and_disconnected_without_blocking_the_feed() {
        let feed = ChangeFeed::default();
        let mut watcher = watching(&feed, None, ());
        for index in 1..=3 * crate::feed::LIVE_KEPT as u64 {
            feed.tell(index, Timestamp::ZERO, vec![change()]);
        }
        let events: Vec<_> = watcher.by_ref().collect().await;
        let (last, before) = events.split_last().unwrap();
        assert!(text(last).contains("cut"), "{last:?}");
        assert!(before.len() <= UNREAD_MAX + 1, "nothing follows the cut, and little comes before it");
    }

    /// Tells the test when it is dropped.
    struct DropSignal(#[expect(dead_code, reason = "its end is what is waited for")] oneshot::Sender<()>);

    #[tokio::test(start_paused = true)]
    async fn a_watcher_that_never_reads_loses_its_slot_with_or_without_events() {
        let feed = ChangeFeed::default();
        for events in [0, 100] {
            let (place, left) = oneshot::channel();
            let _unread = watching(&feed, None, DropSignal(place));
            (0..events).for_each(|index| feed.tell(index + 1, Timestamp::ZERO, vec![change()]));
            let within = READ_WITHIN + KEEP_ALIVE * (UNREAD_MAX as u32 + 2);
            assert!(tokio::time::timeout(within, left).await.is_ok(), "it still holds its place");
        }
    }

    #[tokio::test]
    async fn a_stopping_node_ends_every_stream_and_a_departing_client_frees_its_slot() {
        let (feed, stopping) = (ChangeFeed::default(), CancellationToken::new());
        let mut watcher = Box::pin(watch(&feed, empty_fold(), Some(0), (), stopping.clone()));
        stopping.cancel();
        assert!(watcher.next().await.is_none());
        let (place, left) = oneshot::channel();
        drop(watching(&feed, None, DropSignal(place)));
        assert!(left.await.is_err());
    }

    #[tokio::test]
    async fn a_client_that_reconnects_with_its_last_index_misses_nothing() {
        let feed = ChangeFeed::default();
        (1..=5).for_each(|index| feed.tell(index, Timestamp::ZERO, vec![change()]));
        let mut watcher = watching(&feed, Some(3), ());
        feed.tell(6, Timestamp::ZERO, vec![change()]);
        for index in 4..=6 {
            let event = watcher.next().await.unwrap();
            assert!(text(&event).contains(&format!("id: {index}")), "{event:?}");
        }
    }

    #[tokio::test]
    async fn a_client_without_an_index_gets_one_before_the_first_event() {
        let feed = ChangeFeed::default();
        (1..=5).for_each(|index| feed.tell(index, Timestamp::ZERO, vec![change()]));
        let mut watcher = watching(&feed, None, ());
        let first = text(&watcher.next().await.unwrap());
        assert!(first.contains("id: 5") && !first.contains("data"), "{first}");
    }

    #[tokio::test]
    async fn a_client_that_was_away_too_long_is_told_to_read_the_state_again() {
        let feed = ChangeFeed::default();
        feed.stand_at(100);
        feed.tell(101, Timestamp::ZERO, vec![change()]);
        let mut watcher = watching(&feed, Some(40), ());
        assert!(text(&watcher.next().await.unwrap()).contains("reset"));
        assert!(text(&watcher.next().await.unwrap()).contains("id: 101"));
    }

    #[tokio::test]
    async fn a_client_is_told_to_read_the_state_again_after_a_snapshot_replaced_it() {
        let feed = ChangeFeed::default();
        let mut watcher = watching(&feed, Some(0), ());
        feed.tell(7, Timestamp::ZERO, vec![change()]);
        feed.stand_at(100);
        feed.tell(101, Timestamp::ZERO, vec![change()]);
        assert!(text(&watcher.next().await.unwrap()).contains("id: 7"));
        let reset = text(&watcher.next().await.unwrap());
        assert!(reset.contains("reset") && reset.contains("id: 100"), "{reset}");
        assert!(text(&watcher.next().await.unwrap()).contains("id: 101"));
    }

    #[tokio::test]
    async fn a_client_with_an_index_from_before_a_restore_is_told_to_read_the_state_again() {
        let feed = ChangeFeed::default();
        feed.tell(7, Timestamp::ZERO, vec![change()]);
        let mut watcher = watching(&feed, Some(5_000), ());
        feed.tell(8, Timestamp::ZERO, vec![change()]);
        let reset = text(&watcher.next().await.unwrap());
        assert!(reset.contains("reset") && reset.contains("id: 7"), "{reset}");
        assert!(text(&watcher.next().await.unwrap()).contains("id: 8"));
    }
}
