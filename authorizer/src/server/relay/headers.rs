//! The changes that the relay makes to the headers that it passes on.

use crate::config::HttpServer;
use crate::server::request::other_cookies;
use crate::server::response::{DEVICE, SHADOW_REASON};
use hyper::body::Body;
use hyper::header::{
    CONNECTION, CONTENT_LENGTH, COOKIE, HOST, HeaderName, HeaderValue, TRANSFER_ENCODING, UPGRADE,
};
use hyper::{HeaderMap, Method, Request, Response, StatusCode, Version};

/// Marks a request that continues a broken stream.
pub(super) const RESUME: HeaderName = HeaderName::from_static("x-muster-resume");

/// Is `1` if an internal redirect led here, after a service had received a request that is not safe to repeat.
const MUST_NOT_REPEAT: HeaderName = HeaderName::from_static("muster-must-not-repeat");

/// These apply to one connection only (RFC 9110, section 7.6.1).
const HOP_BY_HOP: [&str; 6] =
    ["connection", "keep-alive", "proxy-connection", "te", "transfer-encoding", "upgrade"];

/// No upgrade other than WebSocket is passed on: after one to HTTP/2, the client could send requests that nobody checks.
pub(super) fn is_websocket<B>(request: &Request<B>) -> bool {
    let protocol = request.headers().get(UPGRADE).filter(|_| request.method() == Method::GET);
    protocol.is_some_and(|name| name.as_bytes().eq_ignore_ascii_case(b"websocket"))
}

pub(super) fn must_not_repeat<B>(request: &Request<B>) -> bool {
    request.headers().get(MUST_NOT_REPEAT).is_some_and(|value| value == "1")
}

pub(super) fn prepare_request<B: Body>(request: &mut Request<B>, server: &HttpServer, identity: &HeaderMap) {
    let is_websocket = is_websocket(request);
    *request.version_mut() = Version::HTTP_11;
    // A service that ignores an unexpected body would read it as a further request, which nobody has checked.
    let has_unexpected_body = !request.body().is_end_stream()
        && ![Method::POST, Method::PUT, Method::PATCH].contains(request.method());
    let headers = request.headers_mut();
    prepare(headers, is_websocket && !has_unexpected_body);
    headers.extend(has_unexpected_body.then(|| (CONNECTION, HeaderValue::from_static("close"))));
    headers.remove(RESUME);
    match other_cookies(headers) {
        Some(cookies) => headers.insert(COOKIE, cookies),
        None => headers.remove(COOKIE),
    };
    if let Ok(host) = server.host_and_port().try_into() {
        headers.entry(HOST).or_insert(host);
    }
    let known = identity.iter().filter(|(_, value)| !value.is_empty());
    headers.extend(known.map(|(name, value)| (name.clone(), value.clone())));
}

pub(super) fn prepare_response<B>(response: &mut Response<B>, identity: &HeaderMap) {
    let is_websocket = response.status() == StatusCode::SWITCHING_PROTOCOLS;
    *response.version_mut() = Version::HTTP_11;
    prepare(response.headers_mut(), is_websocket);
    // For the reverse proxy's access log.
    for name in [DEVICE, SHADOW_REASON] {
        response.headers_mut().extend(identity.get(&name).map(|value| (name, value.clone())));
    }
}

fn prepare(headers: &mut HeaderMap, is_websocket: bool) {
    if headers.contains_key(TRANSFER_ENCODING) {
        headers.remove(CONTENT_LENGTH);
    }
    let listed =
        headers.get_all(CONNECTION).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    let listed = listed.filter_map(|name| HeaderName::from_bytes(name.trim_ascii()).ok());
    let reserved =
        headers.keys().filter(|name| HOP_BY_HOP.contains(&name.as_str()) || is_muster_header(name));
    for name in Vec::from_iter(listed.chain(reserved.cloned())) {
        headers.remove(name);
    }
    if is_websocket {
        headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    }
}

/// Includes names such as `Muster_Device`, which CGI-style services read as `Muster-Device`.
fn is_muster_header(name: &HeaderName) -> bool {
    name.as_str().strip_prefix("muster").is_some_and(|rest| !rest.starts_with(char::is_alphanumeric))
}
