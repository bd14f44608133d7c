//! Notifies a page to refresh when the cluster reports a change, and periodically to update its counters.

use super::{Console, Shared};
use axum::extract::State;
use axum::response::IntoResponse;
use axum::response::sse::{Event, KeepAlive, Sse};
use nodes_api::endpoints;
use std::convert::Infallible;
use std::time::Duration;

/// The refresh interval without events, which keeps counters current.
const COUNTS_MOVE: Duration = Duration::from_secs(5);
/// The minimum interval between refreshes, so that a burst of changes causes only one.
const AT_MOST_EVERY: Duration = Duration::from_secs(1);

pub(super) async fn changes(State(console): Shared) -> impl IntoResponse {
    let stream = futures::stream::unfold((console, None), |(console, mut feed)| async move {
        tokio::time::sleep(AT_MOST_EVERY).await;
        let _ = tokio::time::timeout(COUNTS_MOVE, next_change(&console, &mut feed)).await;
        Some((Ok::<_, Infallible>(Event::default().event("changed").data("now")), (console, feed)))
    });
    (nodes::api::UNBUFFERED, Sse::new(stream).keep_alive(KeepAlive::default()))
}

/// Waits for a change, and reconnects the event stream if it was interrupted.
async fn next_change(console: &Console, feed: &mut Option<reqwest::Response>) {
    loop {
        if feed.is_none() {
            *feed = console.api.follow(endpoints::EVENTS).await.ok();
        }
        let part = match feed {
            Some(open) => open.chunk().await.ok().flatten(),
            None => None,
        };
        match part {
            Some(part) if part.windows(5).any(|bytes| bytes == b"data:") => return,
            Some(_) => {}
            None => {
                *feed = None;
                tokio::time::sleep(COUNTS_MOVE).await;
            }
        }
    }
}
