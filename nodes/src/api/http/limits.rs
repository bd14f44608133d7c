//! Concurrency limits and timeouts for API requests, so that slow or large requests do not disturb device traffic.

use super::refusal::Refused;
use super::shares::{NoPermit, SharePermit, Shares};
use crate::api::ApiState;
use crate::api::auth::access::Caller;
use axum::extract::{Request, State};
use axum::http::header::CONTENT_LENGTH;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use nodes_api::RefusalCode;
use nodes_api::endpoint::{BODY_BYTES_MAX, Limits};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// The timeout multiplier for importing a manifest or issuing codes.
const LONG_TIMEOUT_FACTOR: u32 = 10;
/// The maximum number of concurrent large requests.
const LARGE_AT_ONCE: usize = 2;
/// A request waits for a slot for this fraction of its timeout before it is rejected.
const WAITS_FOR_A_PLACE: u32 = 4;
/// The maximum number of writes awaiting commit. One caller's share equals the number of proposer lanes.
const CHANGES_AT_ONCE: usize = 512;
/// The maximum number of concurrent long polls by authorizers.
const AUTHORIZERS_AT_ONCE: usize = 1024;
/// The maximum number of usage reports processed concurrently.
const USAGE_REPORTS_AT_ONCE: usize = 8;
/// The maximum number of proofs built concurrently.
const PROOFS_AT_ONCE: usize = 2;
/// The maximum number of concurrent full-log replays. Each needs as much memory as the state.
const STORIES_AT_ONCE: usize = 1;

/// A request's concurrency slot. A write that awaits commit uses no CPU, so it moves to a larger pool. Otherwise one
/// client could make only 16 writes per round trip between regions.
#[derive(Clone)]
pub(in crate::api) struct RequestPermit(Arc<Mutex<Arc<SharePermit>>>);

impl RequestPermit {
    /// Moves the request to the pool for writes awaiting commit. If that pool is full, it keeps its current slot.
    pub(in crate::api) fn wait_for_the_log(&self, places: &PermitPools, caller: &Caller) {
        if let Ok(place) = places.changes.enter(&caller.name) {
            *self.0.lock() = Arc::new(place);
        }
    }
}

/// A large request's concurrency slot. The worker thread keeps it until the work is done, even if the client
/// disconnects.
#[derive(Clone)]
pub(in crate::api) struct LargeBodyPermit(#[expect(dead_code, reason = "held, not read")] Arc<SharePermit>);

impl LargeBodyPermit {
    /// Runs long-running `work` on the blocking thread pool.
    pub(in crate::api) async fn work<T: Send + 'static>(
        self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Refused> {
        let worked = tokio::task::spawn_blocking(move || {
            let worked = work();
            drop(self);
            worked
        });
        worked.await.map_err(|_| {
            Refused::new(
                RefusalCode::Unavailable,
                "the request was aborted",
                "try again, or try another node",
            )
        })
    }
}

/// Pools of concurrency slots, by kind of request. One caller can use only a share of each pool.
pub(in crate::api) struct PermitPools {
    pub(in crate::api) requests: Arc<Shares>,
    pub(in crate::api) large: Arc<Shares>,
    pub(in crate::api) changes: Arc<Shares>,
    /// Proofs read the whole log. They have their own pool, so that they do not delay the factory's imports.
    proofs: Arc<Shares>,
    stories: Arc<Shares>,
    /// Subscribers to the event stream.
    pub(in crate::api) watchers: Arc<Shares>,
    pub(in crate::api) authorizers: Arc<Shares>,
    /// Usage reports have their own pool, so that they do not delay the factory's imports.
    usage_reports: Arc<Shares>,
}

impl PermitPools {
    pub(in crate::api) fn new(limits: &crate::config::ApiLimits) -> Self {
        PermitPools {
            requests: Shares::of(limits.requests),
            large: Shares::of(LARGE_AT_ONCE),
            changes: Shares::of(CHANGES_AT_ONCE),
            proofs: Shares::of(PROOFS_AT_ONCE),
            stories: Shares::of(STORIES_AT_ONCE),
            watchers: Shares::of(limits.watchers),
            authorizers: Shares::of(AUTHORIZERS_AT_ONCE),
            usage_reports: Shares::of(USAGE_REPORTS_AT_ONCE),
        }
    }
}

/// Applies the concurrency limit and timeout to every request except health checks. The timeout runs from the request
/// headers to the response headers, and includes reading the body.
pub(in crate::api) async fn bound(
    State((state, limits)): State<(ApiState, Limits)>,
    mut request: Request,
    next: Next,
) -> Response {
    let length = request.headers().get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    let is_short = length.is_some_and(|length: usize| length <= BODY_BYTES_MAX);
    let (places, kind, times) = match limits {
        Limits::Small => (&state.places.requests, "requests", 1),
        Limits::BySize if is_short => (&state.places.requests, "requests", 1),
        Limits::Large | Limits::BySize => (&state.places.large, "large requests", LONG_TIMEOUT_FACTOR),
        Limits::UsageReports => (&state.places.usage_reports, "usage reports", LONG_TIMEOUT_FACTOR),
        Limits::Proofs => (&state.places.proofs, "proofs", LONG_TIMEOUT_FACTOR),
        Limits::Replays => (&state.places.stories, "full history queries", LONG_TIMEOUT_FACTOR),
        Limits::Streams => return super::freshness::end_streams(state, request, next).await,
    };
    let usual = Duration::from_millis(state.deps.config.api.limits.request_ms_max);
    let place = match places.enter_within(caller_of(&request), usual / WAITS_FOR_A_PLACE).await {
        Ok(place) => Arc::new(place),
        Err(full) => return refuse(&state, full, kind),
    };
    request.extensions_mut().insert(limits);
    if times == LONG_TIMEOUT_FACTOR {
        request.extensions_mut().insert(LargeBodyPermit(place.clone()));
    }
    let place = RequestPermit(Arc::new(Mutex::new(place)));
    if times != LONG_TIMEOUT_FACTOR {
        request.extensions_mut().insert(place.clone());
    }
    let within = usual * times;
    tokio::time::timeout(within, next.run(request)).await.unwrap_or_else(|_| {
        state.counters.timed_out.fetch_add(1, Ordering::Relaxed);
        let why = format!("the request took longer than {} ms", within.as_millis());
        let what_to_do = "send the whole request without pauses; you can retry a write that was in progress";
        Refused::new(RefusalCode::TimedOut, why, what_to_do).into_response()
    })
}

/// The caller whose share a request uses. Unauthenticated requests were rejected earlier.
fn caller_of(request: &Request) -> &str {
    request.extensions().get::<Caller>().map_or("", |caller| &caller.name)
}

/// The error response when no slot is free. `kind` describes the type of request.
pub(in crate::api) fn refuse(state: &ApiState, full: NoPermit, kind: &str) -> Response {
    let refused = match full {
        NoPermit::All => {
            state.counters.busy.fetch_add(1, Ordering::Relaxed);
            let why = format!("too many {kind} are in progress");
            Refused::new(RefusalCode::Busy, why, "try again in a second, or try another node")
        }
        NoPermit::Share(own) => {
            state.counters.share_taken.fetch_add(1, Ordering::Relaxed);
            let why = format!("you have {own} {kind} in progress, which is the limit for one caller");
            let what_to_do =
                "wait for their responses before you send more; give each client its own name and token";
            Refused::new(RefusalCode::ShareTaken, why, what_to_do)
        }
    };
    refused.into_response()
}
