//! The proxy's own error responses. They have the same form as the authorizer's refusals.

use super::body::{self, Body};
use hyper::header::{CACHE_CONTROL, CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER};
use hyper::{Response, StatusCode};
use serde_json::json;
use std::fmt::Display;

pub const MUSTER_REASON: HeaderName = HeaderName::from_static("muster-reason");

#[derive(Clone, Debug, thiserror::Error)]
#[error("{reason}: {message}")]
pub struct Problem {
    status: StatusCode,
    reason: String,
    message: String,
}

impl Problem {
    pub fn new(status: StatusCode, reason: &str, message: impl Display) -> Self {
        Problem { status, reason: reason.to_owned(), message: message.to_string() }
    }

    pub fn malformed(message: impl Display) -> Self {
        Problem::new(StatusCode::BAD_REQUEST, "malformed", message)
    }

    /// The request did not reach the service, and a later one may.
    pub fn unavailable(reason: &str, message: impl Display) -> Self {
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, reason, message)
    }

    pub fn bad_gateway(reason: &str, message: impl Display) -> Self {
        Problem::new(StatusCode::BAD_GATEWAY, reason, message)
    }

    pub fn upstream_failed(why: impl Display) -> Self {
        Problem::bad_gateway("upstream_failed", format!("the connection to the site failed: {why}"))
    }

    pub fn upstream_timeout() -> Self {
        Problem::new(StatusCode::GATEWAY_TIMEOUT, "upstream_timeout", "the site did not respond in time")
    }

    /// Whether any request may be repeated after this problem.
    pub fn is_transient(&self) -> bool {
        matches!(self.status, StatusCode::TOO_MANY_REQUESTS | StatusCode::SERVICE_UNAVAILABLE)
    }

    /// Whether the connection failed after the request was sent.
    pub fn is_interruption(&self) -> bool {
        self.reason == "upstream_failed"
    }

    pub fn into_response(self) -> Response<Body> {
        let text = format!("{}\n", json!({"error": self.reason, "message": self.message}));
        let mut response = Response::new(body::full(text.into()));
        *response.status_mut() = self.status;
        let headers = response.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        if let Ok(reason) = self.reason.parse() {
            headers.insert(MUSTER_REASON, reason);
        }
        if self.is_transient() {
            headers.insert(RETRY_AFTER, 1.into());
        }
        response
    }
}
