//! The `GET /metrics` endpoint.

mod readings;

use crate::api::ApiState;
use crate::api::http::refusal::Refused;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use nodes_api::RefusalCode;

const OPENMETRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

pub(in crate::api) async fn metrics(state: ApiState) -> Result<Response, Refused> {
    let counted = state.census.now(&state).await;
    // Reading file sizes and free space is blocking disk I/O.
    let text = tokio::task::spawn_blocking(move || readings::text(&state, &counted)).await;
    let text = text
        .ok()
        .and_then(Result::ok)
        .ok_or_else(|| Refused::new(RefusalCode::Unavailable, "cannot encode the metrics", "try again"))?;
    Ok(([(CONTENT_TYPE, OPENMETRICS)], text).into_response())
}
