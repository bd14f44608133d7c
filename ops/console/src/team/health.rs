//! Health checks for load balancers. They need no login, and reveal nothing about the cluster.

use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::get;
use nodes_api::endpoint::Address;
use nodes_api::endpoints;
use nodes_client::Api;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

/// The endpoint is unauthenticated, so the nodes are queried at most this often.
const CACHED_FOR: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(4);

pub(super) struct Health {
    api: Api,
    last: Mutex<Option<(Instant, bool)>>,
}

impl Health {
    pub(super) fn new(api: Api) -> Self {
        Health { api: api.for_pages(), last: Mutex::default() }
    }
}

pub(super) fn routes(health: Arc<Health>) -> Router {
    Router::new()
        .route("/health/live", get(async || "alive\n"))
        .route("/health/ready", get(ready))
        .with_state(health)
}

async fn ready(State(health): State<Arc<Health>>) -> (StatusCode, &'static str) {
    let mut last = health.last.lock().await;
    if last.is_none_or(|(at, _)| at.elapsed() >= CACHED_FOR) {
        let answer = tokio::time::timeout(
            TIMEOUT,
            health.api.get(endpoints::HEALTH_API.read_as::<serde::de::IgnoredAny>()),
        )
        .await;
        *last = Some((Instant::now(), matches!(answer, Ok(Ok(_)))));
    }
    match *last {
        Some((_, true)) => (StatusCode::OK, "ready\n"),
        _ => (StatusCode::SERVICE_UNAVAILABLE, "no node answers\n"),
    }
}
