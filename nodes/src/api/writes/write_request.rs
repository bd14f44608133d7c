//! Parses the options that every write accepts: whether it is a dry run, and the impact count that the client
//! confirmed.

use crate::api::http::json_body::first_excess;
use crate::api::http::refusal::Refused;
use axum::Json;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::header::CONTENT_LENGTH;
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use nodes_api::endpoint::Route;
use nodes_api::roles::Right;
use nodes_api::{CONFIRMED_HEADER, DRY_RUN, LIST_HEADER, RefusalCode, UNCHANGED_SINCE_HEADER};
use parking_lot::Mutex;
use projector::view::Impact;
use serde_json::{Map, Value};
use std::sync::{Arc, OnceLock};

/// A longer body is not searched for `dry_run`. Its handler refuses that field as unknown.
const SEARCHED_BYTES_MAX: usize = 1024 * 1024;
const LIST_ID_BYTES_MAX: usize = 64;

/// An extension of each POST request.
pub(in crate::api) struct WriteRequest {
    pub(in crate::api) is_dry_run: bool,
    pub(in crate::api) confirmed: Option<u32>,
    pub(in crate::api) list: OnceLock<String>,
    pub(in crate::api) has_condition: bool,
    pub(in crate::api) noted: Mutex<Noted>,
}

/// Facts collected while the request is handled.
pub(in crate::api) struct Noted {
    /// The last permission that was required of the caller.
    pub(in crate::api) right: Right,
    /// See `WriteGuarded`.
    pub(in crate::api) hit_by_rules: u32,
    /// The total impact of the request, if it spans several entries.
    pub(in crate::api) hit_in_all: u32,
    /// The response to a dry run.
    pub(in crate::api) impact: Option<Impact>,
}

/// Middleware that attaches the extension. For a dry run, it returns the impact that the write guard found, whatever
/// the interrupted handler returned.
pub(in crate::api) async fn read(
    State(route): State<&'static Route>,
    request: Request,
    next: Next,
) -> Result<Response, Refused> {
    if request.method() != Method::POST {
        return Ok(next.run(request).await);
    }
    let confirmed = request.headers().get(CONFIRMED_HEADER).map(|value| {
        let number = value.to_str().ok().and_then(|text| text.trim().parse().ok());
        number.ok_or_else(|| Refused::malformed("header `Muster-Confirmed`: expected a whole number"))
    });
    let (confirmed, in_query) =
        (confirmed.transpose()?, in_query(request.uri().query().unwrap_or_default())?);
    let list = request.headers().get(LIST_HEADER).map(|value| {
        let id = value.to_str().ok().filter(|id| (1..=LIST_ID_BYTES_MAX).contains(&id.len()));
        id.map(ToOwned::to_owned)
            .ok_or_else(|| Refused::malformed("header `Muster-List`: expected 1 to 64 ASCII characters"))
    });
    let list = list.transpose()?.map_or_else(OnceLock::new, OnceLock::from);
    let (mut request, in_body) = take_from_body(request).await?;
    let is_dry_run = in_query || in_body;
    if is_dry_run && route.ignores_key {
        return Err(Refused::new(
            RefusalCode::Malformed,
            "this request does not support dry runs",
            "omit `dry_run`",
        ));
    }
    let noted = Mutex::new(Noted { right: route.right(), hit_by_rules: 0, hit_in_all: 0, impact: None });
    let has_condition = request.headers().contains_key(UNCHANGED_SINCE_HEADER);
    let write = Arc::new(WriteRequest { is_dry_run, confirmed, list, has_condition, noted });
    request.extensions_mut().insert(write.clone());
    let response = next.run(request).await;
    // The handler may have determined on its own that there is nothing to write.
    let had_no_write = is_dry_run && response.status().is_success();
    let impact = write.noted.lock().impact.take().or_else(|| had_no_write.then(Impact::none));
    Ok(impact.map_or(response, |impact| (StatusCode::ACCEPTED, Json(impact)).into_response()))
}

/// Also accepts common misspellings, because mistaking a dry run for a real write is harmful.
fn in_query(query: &str) -> Result<bool, Refused> {
    let mut is_dry_run = false;
    for pair in query.to_ascii_lowercase().split('&') {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        match (name.replace(['_', '-'], "").as_str(), value) {
            ("dryrun", "true" | "1" | "yes" | "") => is_dry_run = true,
            ("dryrun", "false" | "0" | "no") => {}
            ("dryrun", _) => return Err(Refused::malformed("query: `dry_run`: expected true or false")),
            _ => {}
        }
    }
    Ok(is_dry_run)
}

/// Removes `dry_run` from the body, and returns its value.
async fn take_from_body(request: Request) -> Result<(Request, bool), Refused> {
    let length = request.headers().get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    if length.is_none_or(|length: usize| length > SEARCHED_BYTES_MAX) {
        return Ok((request, false));
    }
    let (parts, body) = request.into_parts();
    let bytes = axum::body::to_bytes(body, SEARCHED_BYTES_MAX).await;
    let bytes = bytes.map_err(|_| Refused::malformed("cannot read the request body"))?;
    let text =
        str::from_utf8(&bytes).ok().filter(|text| text.contains(DRY_RUN) && first_excess(&bytes).is_none());
    let fields = text.and_then(|text| serde_json::from_str(text.trim_start_matches('\u{feff}')).ok());
    let mut fields: Map<String, Value> = fields.unwrap_or_default();
    let is_dry_run = match fields.remove(DRY_RUN) {
        None => return Ok((Request::from_parts(parts, bytes.into()), false)),
        Some(Value::Bool(is_dry_run)) => is_dry_run,
        Some(Value::Null) => false,
        Some(_) => return Err(Refused::malformed("`dry_run`: expected true or false")),
    };
    Ok((Request::from_parts(parts, Body::from(Value::Object(fields).to_string())), is_dry_run))
}
