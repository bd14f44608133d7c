//! Translates the headers of requests and responses. Pure.

use super::origins::origin_of;
use super::routes::Links;
use crate::access::AccessToken;
use hyper::header::{self, AsHeaderName, HeaderMap, HeaderName, HeaderValue};
use url::Position;

const MUSTER_TOKEN: HeaderName = HeaderName::from_static("muster-token");
/// Tells the relay not to replace another stream with this one.
pub const RESUME: HeaderName = HeaderName::from_static("x-muster-resume");
pub const TOKEN_COOKIE: &str = "muster_token";
const HOP_BY_HOP: [&str; 9] = [
    "connection",
    "keep-alive",
    "proxy-authenticate",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];

pub fn text(headers: &HeaderMap, name: impl AsHeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

fn set(headers: &mut HeaderMap, name: HeaderName, value: impl AsRef<[u8]>) {
    if let Ok(value) = HeaderValue::from_bytes(value.as_ref()) {
        headers.insert(name, value);
    }
}

pub fn is_websocket(headers: &HeaderMap) -> bool {
    text(headers, header::UPGRADE).is_some_and(|protocol| protocol.eq_ignore_ascii_case("websocket"))
}

/// Removes the headers that apply to one connection only, except for a WebSocket upgrade.
fn remove_hop_by_hop(headers: &mut HeaderMap) {
    let is_websocket = is_websocket(headers);
    if headers.contains_key(header::TRANSFER_ENCODING) {
        headers.remove(header::CONTENT_LENGTH);
    }
    let lists: Vec<_> = headers.get_all(header::CONNECTION).iter().cloned().collect();
    let listed = lists.iter().filter_map(|list| list.to_str().ok()).flat_map(|list| list.split(','));
    for name in listed.map(str::trim).chain(HOP_BY_HOP) {
        headers.remove(name);
    }
    if is_websocket {
        set(headers, header::CONNECTION, "Upgrade");
        set(headers, header::UPGRADE, "websocket");
    }
}

pub fn for_site(headers: &mut HeaderMap, links: &Links) {
    remove_hop_by_hop(headers);
    headers.remove(header::EXPECT);
    headers.remove(MUSTER_TOKEN);
    // GStreamer returns a cookie together with its `Path`.
    if headers.get_all(header::COOKIE).iter().any(|line| links.contains_secret(line.as_bytes())) {
        let line = Vec::from_iter(cookies(headers).filter(|it| !links.contains_secret(it))).join(&b"; "[..]);
        set(headers, header::COOKIE, line);
    }
    translate_page(headers, links);
    let leaks = headers.iter().filter(|(_, value)| links.contains_secret(value.as_bytes()));
    for name in leaks.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
        headers.remove(name);
    }
    set(headers, header::HOST, &links.base[Position::BeforeHost..Position::AfterPort]);
    // Any response may turn out to be a playlist, which the proxy has to read.
    set_accepts_gzip(headers, accepts_gzip(headers));
}

/// Names a page that was loaded through the proxy by its real URL. Any other page keeps its `Origin`, so that the service
/// can refuse it.
fn translate_page(headers: &mut HeaderMap, links: &Links) {
    let local = format!("http://{}", links.host);
    let page = text(headers, header::REFERER)
        .and_then(|referer| links.routes.resolve(referer.strip_prefix(&local)?));
    // A WebSocket has no `Referer`.
    let origin = origin_of(page.as_ref().unwrap_or(&links.base));
    if text(headers, header::ORIGIN) == Some(&local) {
        set(headers, header::ORIGIN, origin);
    }
    if let Some(page) = &page {
        // As in browsers, another origin does not learn the path.
        let end = if origin == origin_of(&links.base) { page.as_str().len() } else { origin.len() + 1 };
        set(headers, header::REFERER, &page.as_str()[..end]);
    }
}

pub fn accepts_gzip(headers: &HeaderMap) -> bool {
    text(headers, header::ACCEPT_ENCODING).unwrap_or_default().split(',').any(|item| {
        let (coding, weight) = item.split_once(';').unwrap_or((item, ""));
        let is_refused =
            weight.split_once('=').is_some_and(|(_, value)| value.trim_matches(['0', '.', ' ']).is_empty());
        coding.trim().eq_ignore_ascii_case("gzip") && !is_refused
    })
}

pub fn set_accepts_gzip(headers: &mut HeaderMap, accepts: bool) {
    set(headers, header::ACCEPT_ENCODING, if accepts { "gzip" } else { "identity" });
}

/// `Authorization` belongs to the player. The cookie is for authorizers and reverse proxy configurations of 0.2.0,
/// which do not know `Muster-Token`.
pub fn add_token(headers: &mut HeaderMap, token: &AccessToken) {
    replace_cookies(headers, &[(TOKEN_COOKIE, token.as_str())]);
    set(headers, MUSTER_TOKEN, token.as_str());
}

fn cookies(request: &HeaderMap) -> impl Iterator<Item = &[u8]> {
    let lines = request.get_all(header::COOKIE).into_iter();
    lines
        .flat_map(|line| line.as_bytes().split(|byte| *byte == b';'))
        .map(<[u8]>::trim_ascii)
        .filter(|it| !it.is_empty())
}

/// Replaces each `name=value` pair of a request for which `change` returns another.
pub fn change_cookies(headers: &mut HeaderMap, change: fn(&[u8]) -> Option<&[u8]>) {
    if cookies(headers).any(|pair| change(pair).is_some()) {
        let line = Vec::from_iter(cookies(headers).map(|pair| change(pair).unwrap_or(pair))).join(&b"; "[..]);
        set(headers, header::COOKIE, line);
    }
}

/// Adds cookies to a request, in place of those with the same names.
pub fn replace_cookies(headers: &mut HeaderMap, new: &[(&str, &str)]) {
    let is_replaced = |cookie: &[u8]| {
        new.iter().any(|(name, _)| cookie.split(|byte| *byte == b'=').next() == Some(name.as_bytes()))
    };
    let others = cookies(headers).filter(|cookie| !is_replaced(cookie));
    let pairs = Vec::from_iter(new.iter().map(|(name, value)| [name, "=", value].concat()));
    let line = others.chain(pairs.iter().map(String::as_bytes)).collect::<Vec<_>>().join(&b"; "[..]);
    set(headers, header::COOKIE, line);
}

pub fn for_player(headers: &mut HeaderMap, links: &Links) {
    remove_hop_by_hop(headers);
    for name in [MUSTER_TOKEN, header::ALT_SVC, header::STRICT_TRANSPORT_SECURITY] {
        headers.remove(name);
    }
    if let Some(local) =
        text(headers, header::CONTENT_LOCATION).and_then(|reference| links.rewrite(reference))
    {
        set(headers, header::CONTENT_LOCATION, local);
    }
    // The URL contains the secret. With `no-referrer`, a browser would submit forms with `Origin: null`.
    set(headers, header::REFERRER_POLICY, "same-origin");
}

/// The response headers for an OPTIONS request, if it is a CORS preflight.
pub fn preflight(request: &HeaderMap) -> Option<HeaderMap> {
    let mut headers = HeaderMap::new();
    set(
        &mut headers,
        header::ACCESS_CONTROL_ALLOW_METHODS,
        request.get(header::ACCESS_CONTROL_REQUEST_METHOD)?,
    );
    if let Some(names) = request.get(header::ACCESS_CONTROL_REQUEST_HEADERS) {
        set(&mut headers, header::ACCESS_CONTROL_ALLOW_HEADERS, names);
    }
    set(&mut headers, HeaderName::from_static("access-control-allow-private-network"), "true");
    set(&mut headers, header::ACCESS_CONTROL_MAX_AGE, "600");
    Some(headers)
}

/// Lets a web page that has the secret read the response.
pub fn allow_origin(headers: &mut HeaderMap, origin: HeaderValue) {
    let names = headers.keys().map(HeaderName::as_str).collect::<Vec<_>>().join(", ");
    set(headers, header::ACCESS_CONTROL_EXPOSE_HEADERS, names);
    set(headers, header::ACCESS_CONTROL_ALLOW_CREDENTIALS, "true");
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.append(header::VARY, HeaderValue::from_static("Origin"));
}
