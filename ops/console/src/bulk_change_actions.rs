//! Handles bulk changes in the console: the confirmation page for any form that affects many terminals, and the buttons
//! on a bulk change.
//!
//! ```text
//!   form ─▶ its action ─▶ the node requires the device count ─▶ confirmation page, which embeds the form
//!   confirmation, with the count ─▶ the same action ─▶ done, or the page of the pending change
//! ```

use super::form::Form;
use super::pages::bulk_change::question;
use super::{FORM_BYTES_MAX, Shared};
use anyhow::{Result, bail};
use axum::body::Bytes;
use axum::extract::{Path, Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Redirect, Response};
use data_encoding::BASE64URL_NOPAD;
use events::ids::LogIndex;
use nodes_api::{BulkChangeDecision, endpoints};
use nodes_client::confirmation::{Confirmation, Stop, is_number};

/// The first field of the confirmation form. It contains the original form.
pub(super) const ASKED: &str = "asked-form";

/// Middleware for all actions, so that none of them has to handle the confirmation itself.
pub(super) async fn ask_first(State(console): Shared, request: Request, next: Next) -> Response {
    if request.method() != Method::POST {
        return next.run(request).await;
    }
    let (mut parts, body) = request.into_parts();
    let Ok(mut body) = axum::body::to_bytes(body, FORM_BYTES_MAX).await else {
        return (StatusCode::PAYLOAD_TOO_LARGE, "The form is too large or was truncated.").into_response();
    };
    let (mut covered, mut is_mistyped) = (0, false);
    if let Some((answer, kind, asked)) = unpack(&body) {
        let shown = answer.get("shown").parse().ok().filter(|shown| is_number(answer.get("number"), *shown));
        (body, covered, is_mistyped) = (asked, shown.unwrap_or(0), shown.is_none());
        parts.headers.insert(CONTENT_TYPE, kind);
    }
    let kind = parts.headers.get(CONTENT_TYPE).and_then(|kind| kind.to_str().ok()).unwrap_or_default();
    let (packed, path) = ([kind.as_bytes(), b"\n", &body].concat(), parts.uri.path().to_owned());
    let action = next.run(Request::from_parts(parts, body.into()));
    match Confirmation::Covers(covered).during(action).await {
        (_, Some(Stop::NeedsNumber(impact))) => {
            console.said.lock().take();
            if is_mistyped {
                console.say(Err(anyhow::anyhow!(
                    "the number that you typed does not match; nothing was changed"
                )));
            } else if covered > 0 {
                console.say(Err(anyhow::anyhow!(
                    "the change now affects more than the number that you confirmed; nothing was changed"
                )));
            }
            question(&console, &impact, &path, &BASE64URL_NOPAD.encode(&packed)).into_response()
        }
        (_, Some(Stop::Waits(change))) => {
            console.say(Ok(
                "Nothing has been changed yet. Ask a second approver to review the change on this page."
                    .to_owned(),
            ));
            Redirect::to(&format!("/large-change/{}", change.id)).into_response()
        }
        (response, Some(Stop::DryRun(_)) | None) => response,
    }
}

/// Splits a confirmation into its own fields, and the content type and body of the original form.
fn unpack(body: &[u8]) -> Option<(Form, HeaderValue, Bytes)> {
    let answer = body.starts_with(ASKED.as_bytes()).then(|| Form::read(body))?;
    let packed = Bytes::from(BASE64URL_NOPAD.decode(answer.get(ASKED).as_bytes()).ok()?);
    let end = packed.iter().position(|byte| *byte == b'\n')?;
    Some((answer, HeaderValue::from_bytes(&packed[..end]).ok()?, packed.slice(end + 1..)))
}

pub(super) async fn decide(State(console): Shared, Path(id): Path<LogIndex>, body: Bytes) -> Redirect {
    let form = Form::read(&body);
    let decided: Result<String> = async {
        let decision =
            BulkChangeDecision { by: Some(console.by.clone()), reason: form.get("reason").to_owned() };
        let api = &console.api;
        let (done, said) = match form.get("do") {
            "confirm" => (
                api.post(endpoints::CONFIRM_LARGE_CHANGE.at(id), &decision).await?,
                "The change was confirmed.",
            ),
            "reject" => (
                api.post(endpoints::REJECT_LARGE_CHANGE.at(id), &decision).await?,
                "The change was rejected and was not applied.",
            ),
            "undo" => (api.undo_bulk_change(id, &decision, |_| {}).await?, "The change was undone."),
            _ => bail!("choose one of the buttons"),
        };
        let left_alone: String =
            done.left_alone.iter().take(20).map(|what| format!(" Skipped: {what}.")).collect();
        let more = done.left_alone.len().checked_sub(21).map(|more| format!(" And {} more.", more + 1));
        let warning = done.warning.map(|warning| format!(" Warning: {warning}."));
        Ok(format!("{said}{}{left_alone}{}", warning.unwrap_or_default(), more.unwrap_or_default()))
    }
    .await;
    console.answer(decided.map(Into::into), Some(form));
    Redirect::to(&format!("/large-change/{id}"))
}
