//! The monthly detection report endpoint.

use crate::api::ApiState;
use crate::api::http::extract::QueryParams;
use crate::api::http::refusal::{ApiResult, Refused};
use axum::Json;
use nodes_api::{Month, RefusalCode, ReportQuery};
use projector::Projector;
use projector::view::MonthReport;

pub(in crate::api) async fn month(
    state: ApiState,
    QueryParams(query): QueryParams<ReportQuery>,
) -> ApiResult<MonthReport> {
    let month = Month::read(query.month.as_deref().unwrap_or("this"), state.read(Projector::stamp))
        .map_err(|why| Refused::malformed(format!("`month`: {why}")))?;
    // A month can have many flags, so work on a copy to avoid blocking the projector.
    let copy = state.read(Projector::trial_copy);
    let report =
        move || copy.month_report(month.before().starts_at(), month.starts_at(), month.after().starts_at());
    let given_up = |_| {
        Refused::new(RefusalCode::Unavailable, "the request was aborted", "try again, or try another node")
    };
    tokio::task::spawn_blocking(report).await.map(Json).map_err(given_up)
}
