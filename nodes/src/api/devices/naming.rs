//! Endpoints for labels and references: free text that operators attach to units, codes and licenses, and can change or
//! erase.

use crate::api::ApiState;
use crate::api::http::extract::{Id, QueryParams, Write};
use crate::api::http::refusal::{ApiResult, Refused, each_row};
use crate::api::licensing::codes::digest;
use crate::api::rollouts::progress::name_unknown;
use crate::api::writes::rows::commit_rows;
use crate::api::writes::unknown_items;
use crate::api::writes::write::{author, commit};
use axum::Json;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use events::ids::{CodeDigest, LicenseId};
use events::limits::{LABELS_PER_EVENT_MAX, NAMING_CHARS_MAX};
use events::vocabulary::naming::UnitLabel;
use events::vocabulary::{Event, ReferenceSet, UnitsLabelled, WriteKeyed};
use nodes_api::{
    DeviceLabel, Done, LabelUnits, NamingQuery, PartialNaming, ROWS_MAX, ReferToCodes, ReferToLicense,
    ReferenceRow, RowsDone, SetReferences,
};
use projector::Decline;

pub(in crate::api) async fn label(
    state: ApiState,
    QueryParams(query): QueryParams<NamingQuery>,
    Write { body, caller, key, .. }: Write<LabelUnits>,
) -> Result<Response, Refused> {
    within("labels", body.labels.len(), LABELS_PER_EVENT_MAX)?;
    let label = |DeviceLabel { device, label }| Ok(UnitLabel { device, label: name("label", label)? });
    let labels = each_row(body.labels, label)?;
    let by = author(&caller, body.by)?;
    let devices: Vec<_> = labels.iter().map(|unit| unit.device).collect();
    let unknown = unknown_items::devices(&state, &devices).await;
    if !unknown.is_empty() && query.skip_unknown != Some(true) {
        return Err(name_unknown(&state, &devices, Refused::declined(Decline::UnknownDevice)));
    }
    let event = known(labels, &unknown).map(|labels| UnitsLabelled { labels, by }.into());
    commit_known(&state, key, event, unknown).await
}

pub(in crate::api) async fn refer_to_codes(
    state: ApiState,
    QueryParams(query): QueryParams<NamingQuery>,
    Write { body, caller, key, .. }: Write<ReferToCodes>,
) -> Result<Response, Refused> {
    within("codes", body.codes.len(), ROWS_MAX)?;
    let codes = body.codes.iter().enumerate().map(|(n, code)| digest(&state, code, Some(n)));
    let codes: Vec<_> = codes.collect::<Result<_, _>>()?;
    let (reference, by) = (name("reference", body.reference)?, author(&caller, body.by)?);
    let unknown = unknown_items::codes(&state, &codes).await;
    if !unknown.is_empty() && query.skip_unknown != Some(true) {
        return Err(Refused::declined(Decline::UnknownCode).in_rows(unknown));
    }
    let event = known(codes, &unknown).map(|codes| ReferenceSet { codes, reference, by }.into());
    commit_known(&state, key, event, unknown).await
}

pub(in crate::api) async fn set_references(
    state: ApiState,
    Write { body, caller, key, .. }: Write<SetReferences>,
) -> ApiResult<RowsDone> {
    within("references", body.references.len(), ROWS_MAX)?;
    let by = author(&caller, body.by)?;
    let rows = each_row(body.references, |ReferenceRow { code, license, reference }| {
        let code = match (code, license) {
            (Some(code), None) => digest(&state, &code, None)?,
            (None, Some(license)) => CodeDigest::from_bytes(*license.as_bytes()),
            _ => return Err(Refused::malformed("expected either `code` or `license`, not both")),
        };
        let reference = name("reference", reference)?;
        Ok((code, vec![ReferenceSet { codes: vec![code], reference, by: by.clone() }.into()]))
    })?;
    commit_rows(&state, key, rows, Decline::UnknownCode).await.map(Json)
}

pub(in crate::api) async fn refer_to_license(
    state: ApiState,
    Id(license): Id<LicenseId>,
    Write { body, caller, key, .. }: Write<ReferToLicense>,
) -> ApiResult<Done> {
    // A license has the id of the code that created it.
    let codes = vec![CodeDigest::from_bytes(*license.as_bytes())];
    let (reference, by) = (name("reference", body.reference)?, author(&caller, body.by)?);
    commit(&state, key, ReferenceSet { codes, reference, by }.into()).await
}

/// Removes the items at the indices in `unknown`. Returns `None` if no items remain.
fn known<T>(items: Vec<T>, unknown: &[usize]) -> Option<Vec<T>> {
    let known = items.into_iter().enumerate().filter(|(at, _)| unknown.binary_search(at).is_err());
    Some(known.map(|(_, item)| item).collect::<Vec<_>>()).filter(|items| !items.is_empty())
}

async fn commit_known(
    state: &ApiState,
    key: Option<WriteKeyed>,
    event: Option<Event>,
    unknown: Vec<usize>,
) -> Result<Response, Refused> {
    let Done { index, duplicate, .. } = match event {
        Some(event) => commit(state, key, event).await?.0,
        None => Done { index: state.read(|projector| projector.applied()), duplicate: true, warning: None },
    };
    Ok(match unknown.is_empty() {
        true => Json(Done { index, duplicate, warning: None }).into_response(),
        false => {
            (StatusCode::MULTI_STATUS, Json(PartialNaming { index, duplicate, unknown })).into_response()
        }
    })
}

fn within(field: &str, got: usize, most: usize) -> Result<(), Refused> {
    if (1..=most).contains(&got) {
        return Ok(());
    }
    Err(Refused::malformed(format!(
        "`{field}` has {got} items, expected 1 to {most}; split them across several requests"
    )))
}

/// Normalizes a name for storage: a single trimmed line, or empty to erase it.
pub(in crate::api) fn name(field: &str, text: Option<String>) -> Result<String, Refused> {
    let Some(text) = text else { return Ok(String::new()) };
    let text = text.trim();
    if text.is_empty() {
        return Err(Refused::malformed(format!("`{field}` is empty; to erase it, omit it or send null")));
    }
    if text.chars().any(char::is_control) {
        return Err(Refused::malformed(format!(
            "`{field}` has control characters, expected one line of text"
        )));
    }
    let length = text.chars().count();
    if length > NAMING_CHARS_MAX {
        let why = format!("`{field}` has {length} characters, expected at most {NAMING_CHARS_MAX}");
        return Err(Refused::malformed(why));
    }
    Ok(text.to_owned())
}
