//! The audit log endpoint.

use super::logins::unknown_login;
use crate::api::ApiState;
use crate::api::http::cursor::PageRequest;
use crate::api::http::extract::QueryParams;
use crate::api::http::refusal::ApiResult;
use crate::api::http::unknown_names::{self, of_empty_page};
use axum::Json;
use nodes_api::{AuditPage, AuditQuery};
use projector::Projector;
use projector::view::AuditFilter;

pub(in crate::api) async fn list(
    state: ApiState,
    QueryParams(query): QueryParams<AuditQuery>,
) -> ApiResult<AuditPage> {
    let AuditQuery { name, device, since, before, after, limit } = query;
    let conditions = format!("audit {name:?} {device:?} {since:?} {before:?}");
    let ask = PageRequest::new(&state, conditions, after.as_ref(), limit)?;
    let filter =
        AuditFilter { name, device, since, before, before_index: after.is_some().then_some(ask.from) };
    let audit = state.read(Projector::audit);
    let changes = audit.latest(&filter, ask.limit);
    let older = |index| audit.latest(&AuditFilter { before_index: Some(index), ..filter.clone() }, 1).pop();
    let next = changes.last().and_then(|last| older(last.index)).map(|beyond| ask.next(beyond.index + 1));
    let warning = of_empty_page(&state, (&changes, &after), |projector| {
        [
            filter.name.as_deref().and_then(|name| unknown_login(projector, name)),
            unknown_names::device(projector, device),
        ]
    });
    let expired = state.read(|projector| Some(projector.retention().horizon.as_ref()?.expired()));
    let expired = expired.filter(|it| next.is_none() && since <= Some(it.stamp)).map(|it| it.to_string());
    Ok(Json(AuditPage { changes, next, warning: expired.or(warning) }))
}
