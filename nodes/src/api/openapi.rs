//! The OpenAPI 3.1 document of this API, made from its handlers: `GET /v1/openapi.json`, `muster node openapi`.

mod generators;

use super::routes;
use super::shapes::{DeviceOrder, HardwareKeyFilter, LicenseOrder, Refusal};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde_json::Value;
use std::sync::LazyLock;
use utoipa::OpenApi;
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme};

#[derive(OpenApi)]
#[openapi(
    components(schemas(Refusal, DeviceOrder, HardwareKeyFilter, LicenseOrder)),
    info(
        title = "muster",
        description = "Operators' API of a muster node. Any node answers reads from what it applied and passes writes to the leader. \
        Every refusal has one shape (`Refusal`). A write that lists the head `Idempotency-Key` may carry one: the log \
        remembers it for a day (of one caller the last 131072), so that a request that comes again, to whatever node and however its \
        JSON is spelled, is not done again. The others \
        (checks, look-ups, manifests, checkpoints, a transfer of the leadership, a snapshot) may be repeated as they are, and look at no key: \
        what they would do twice is seen by its content, or does no harm. Lists come in pages; \
        give `next` as `after`, unchanged, with the same conditions."
    )
)]
pub(super) struct Head;

/// The document as it is sent. Making it takes longer than all other answers.
static TEXT: LazyLock<Bytes> = LazyLock::new(|| openapi().to_string().into());

/// The whole document.
#[must_use]
pub fn openapi() -> Value {
    // A document of strings, numbers and lists has a JSON form.
    let mut document = serde_json::to_value(routes::document()).unwrap_or_default();
    generators::complete(&mut document);
    document
}

/// This document.
#[utoipa::path(get, path = "/v1/openapi.json", tag = "cluster",
    responses((status = 200, description = "OpenAPI 3.1", body = serde_json::Value)))]
pub(super) async fn document() -> Response {
    ([(CONTENT_TYPE, "application/json")], TEXT.clone()).into_response()
}

/// Adds what belongs to all routes.
pub(super) fn finish(document: &mut utoipa::openapi::OpenApi) {
    document.info.version = env!("CARGO_PKG_VERSION").to_owned();
    let token = HttpBuilder::new()
        .scheme(HttpAuthScheme::Bearer)
        .description(Some("A token of the node's configuration. A client certificate may take its place."))
        .build();
    let components = document.components.get_or_insert_default();
    components.add_security_scheme("token", SecurityScheme::Http(token));
    document.security = Some(vec![SecurityRequirement::new("token", Vec::<String>::new())]);
}
