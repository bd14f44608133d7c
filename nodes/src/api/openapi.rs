//! Generates this API's OpenAPI 3.1 document from its endpoints, for `GET /v1/openapi.json` and `muster node openapi`.

mod generators;

use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use nodes_api::endpoints::Operations;
use nodes_api::{DeviceOrder, HardwareKeyFilter, LicenseOrder, Refusal};
use serde_json::Value;
use std::sync::LazyLock;
use utoipa::OpenApi;
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme};

#[derive(OpenApi)]
#[openapi(
    components(schemas(Refusal, DeviceOrder, HardwareKeyFilter, LicenseOrder)),
    info(
        title = "muster",
        description = "The operator API of a muster node. Any node serves reads from its applied state and forwards \
            writes to the leader. All errors use the `Refusal` schema. Writes that list the `Idempotency-Key` \
            header are deduplicated: the log remembers a key for one day (up to the last 131072 keys per \
            caller), so a retried request is not applied twice, even if it goes to another node or its JSON is \
            formatted differently. Other requests (checks, lookups, manifests, checkpoints, leadership \
            transfers and snapshots) ignore the key and are safe to retry, because duplicates are either \
            detected by content or harmless. Lists are paginated: pass `next` unchanged as `after`, with the \
            same filters."
    )
)]
struct ApiMetadata;

/// The serialized document. It is cached because it takes longer to generate than any other response.
static TEXT: LazyLock<Bytes> = LazyLock::new(|| openapi().to_string().into());

/// The whole document.
#[must_use]
pub fn openapi() -> Value {
    let mut document = ApiMetadata::openapi().merge_from(Operations::openapi());
    finish(&mut document);
    // Serializing strings, numbers and lists cannot fail.
    let mut document = serde_json::to_value(document).unwrap_or_default();
    generators::complete(&mut document);
    document
}

pub(super) async fn document() -> Response {
    ([(CONTENT_TYPE, "application/json")], TEXT.clone()).into_response()
}

/// Adds the definitions that all routes share.
fn finish(document: &mut utoipa::openapi::OpenApi) {
    document.info.version = env!("CARGO_PKG_VERSION").to_owned();
    let token = HttpBuilder::new()
        .scheme(HttpAuthScheme::Bearer)
        .description(Some("A token from the node's configuration. You can use a client certificate instead."))
        .build();
    let components = document.components.get_or_insert_default();
    components.add_security_scheme("token", SecurityScheme::Http(token));
    document.security = Some(vec![SecurityRequirement::new("token", Vec::<String>::new())]);
}
