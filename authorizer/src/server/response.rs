//! The authorizer's HTTP responses.

use crate::decision::{Allowed, Refusal};
use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{
    ALLOW, CACHE_CONTROL, CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE,
};
use hyper::{HeaderMap, StatusCode};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;

pub(super) type Response = hyper::Response<Full<Bytes>>;

pub(super) const DEVICE: HeaderName = HeaderName::from_static("muster-device");
const PLAN: HeaderName = HeaderName::from_static("muster-plan");
const ENTITLEMENTS: HeaderName = HeaderName::from_static("muster-entitlements");
const SESSION: HeaderName = HeaderName::from_static("muster-session");
const REASON: HeaderName = HeaderName::from_static("muster-reason");
pub(super) const SHADOW_REASON: HeaderName = HeaderName::from_static("muster-shadow-reason");
pub(super) const PORTS: HeaderName = HeaderName::from_static("muster-ports");
const STATUS: HeaderName = HeaderName::from_static("muster-status");

/// Plan and entitlement names are free text, so they are percent-encoded to stay a single header value.
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~').remove(b':');

pub(super) fn with_body(content_type: &'static str, body: impl Into<Bytes>) -> Response {
    let mut response = Response::new(Full::new(body.into()));
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

pub(super) fn json(value: &impl Serialize) -> Response {
    with_body("application/json", serde_json::to_vec(value).unwrap_or_default())
}

/// Public keys may be cached, since the next key is published before it signs.
pub(super) fn cacheable(mut response: Response) -> Response {
    response.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("public, max-age=300"));
    response
}

/// The response has no body, so that nginx can reuse the connection.
pub(super) fn allowed(identity: HeaderMap) -> Response {
    let mut response = Response::default();
    *response.headers_mut() = identity;
    response
}

/// The headers that tell the service who sent a request.
pub(super) fn identity(allowed: &Allowed) -> HeaderMap {
    let mut entitlements = String::new();
    for (at, name) in allowed.plan.entitlements.iter().enumerate() {
        entitlements.push_str(if at == 0 { "" } else { "," });
        entitlements.extend(utf8_percent_encode(name, ENCODED));
    }
    let values = [
        (DEVICE, allowed.device.to_string()),
        (PLAN, utf8_percent_encode(&allowed.plan.name, ENCODED).collect()),
        (ENTITLEMENTS, entitlements),
        (SESSION, allowed.session.to_string()),
    ];
    let values = values.into_iter().filter_map(|(name, value)| Some((name, value.try_into().ok()?)));
    values.chain(allowed.overruled.map(|it| (SHADOW_REASON, HeaderValue::from_static(it.reason())))).collect()
}

/// The headers of a request that only shadow mode allows. If the device is unknown they are empty, not absent, so that they
/// still replace those of the client.
pub(super) fn shadow_identity(known: Option<&Allowed>, refusal: Refusal) -> HeaderMap {
    let unknown = || {
        HeaderMap::from_iter(
            [DEVICE, PLAN, ENTITLEMENTS, SESSION].map(|name| (name, HeaderValue::from_static(""))),
        )
    };
    let mut headers = known.map_or_else(unknown, identity);
    headers.insert(SHADOW_REASON, HeaderValue::from_static(refusal.reason()));
    headers
}

pub(super) fn method_not_allowed(methods: &'static str) -> Response {
    let mut response = refused(Refusal::MethodNotAllowed);
    response.headers_mut().insert(ALLOW, HeaderValue::from_static(methods));
    response
}

pub(super) fn refused(refusal: Refusal) -> Response {
    let response = json(&serde_json::json!({ "error": refusal.reason(), "message": refusal.message() }));
    with_refusal(response, refusal, refusal.status())
}

/// `auth_request` accepts only 401 and 403, and drops the connection after any body. Status 503 is kept, so that nginx
/// tries another authorizer.
pub(super) fn refused_for_nginx(refusal: Refusal) -> Response {
    let status = if matches!(refusal.status(), 401 | 503) { refusal.status() } else { 403 };
    let mut response = with_refusal(Response::default(), refusal, status);
    response.headers_mut().insert(STATUS, refusal.status().into());
    response
}

pub(super) fn no_relay() -> Response {
    with_refusal(Response::default(), Refusal::NotFound, Refusal::NotFound.status())
}

fn with_refusal(mut response: Response, refusal: Refusal, status: u16) -> Response {
    *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::FORBIDDEN);
    let headers = response.headers_mut();
    headers.insert(REASON, HeaderValue::from_static(refusal.reason()));
    headers.extend(refusal.retry_after().map(|seconds| (RETRY_AFTER, seconds.into())));
    if status == 401 {
        let challenge = if refusal == Refusal::NoToken { "Bearer" } else { "Bearer error=\"invalid_token\"" };
        headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static(challenge));
    }
    response
}
