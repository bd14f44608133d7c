//! Restricts access to the browser that opened the URL with the one-time token, and rejects cross-site requests.
//!
//! ```text
//!   Host is ours? ─▶ Origin is ours? ─▶ /enter?token=… once: cookie      ─▶ page
//!                                   └─▶ cookie of this run               ─▶ page
//! ```
//!
//! The `Host` check prevents DNS rebinding, where an attacker's domain resolves to 127.0.0.1. A page on another site
//! has a different origin, and its requests carry no cookie. Any port is accepted in `Host`, because `ssh -L` may
//! forward a different port to the console.

use super::Console;
use super::pages::refused;
use axum::extract::{Request, State};
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, COOKIE, HOST, LOCATION, ORIGIN, REFERRER_POLICY, SET_COOKIE,
    X_CONTENT_TYPE_OPTIONS, X_FRAME_OPTIONS,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use nodes_client::random::random_text;
use parking_lot::Mutex;
use platform::entropy::Entropy;
use std::sync::Arc;
use subtle::ConstantTimeEq as _;
use zeroize::Zeroizing;

/// The content security policy: pages load resources only from the console, and cannot be framed.
const POLICY: &str = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; img-src 'self'; \
                      font-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

/// The header that `console.js` sends when it refreshes a page.
pub(super) const REFRESH: &str = "x-refresh";

tokio::task_local! {
    /// Whether the request is an automatic refresh by the page's script. A refresh must not consume the result of a
    /// form.
    pub(super) static IS_REFRESH: bool;
}

pub struct Guard {
    port: u16,
    /// The one-time token; `None` once it has been used.
    token: Mutex<Option<Zeroizing<String>>>,
    session: Zeroizing<String>,
}

impl Guard {
    /// Creates the guard for a console on this loopback port.
    #[must_use]
    pub fn new(port: u16, entropy: &dyn Entropy) -> Self {
        let secret = || random_text(entropy, 32);
        Guard { port, token: Mutex::new(Some(secret())), session: secret() }
    }

    /// The single-use URL to open.
    #[must_use]
    pub fn address(&self) -> Zeroizing<String> {
        let token = self.token.lock();
        let token = token.as_ref().map_or("", |token| token.as_str());
        Zeroizing::new(format!("http://127.0.0.1:{}/enter?token={token}", self.port))
    }

    /// Why a request is refused; none if it is allowed.
    fn is_foreign(&self, method: &Method, headers: &HeaderMap) -> Option<&'static str> {
        if loopback_port(headers).is_none() {
            return Some(
                "this console accepts requests only for 127.0.0.1 and localhost; to use it from another machine, forward a port with `ssh -L`",
            );
        }
        // A page on another loopback port is also cross-origin.
        let host = headers.get(HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
        foreign_origin(method, headers, &format!("http://{host}"))
    }

    fn cookie_name(&self, headers: &HeaderMap) -> String {
        // Cookies are not scoped by port, so two consoles need different cookie names. Only the ports that the browser
        // sees are guaranteed to differ.
        format!("muster-{}", loopback_port(headers).unwrap_or(self.port))
    }

    fn knows(&self, headers: &HeaderMap) -> bool {
        cookies(headers, &self.cookie_name(headers)).any(|value| same(value, &self.session))
    }

    /// Consumes the one-time token.
    fn take(&self, query: &str) -> bool {
        let given = form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == "token");
        let mut token = self.token.lock();
        let fits = matches!((&given, &*token), (Some((_, given)), Some(token)) if same(given, token));
        if fits {
            *token = None;
        }
        fits
    }
}

/// Why a request is refused, unless it comes from a page of the origin `own`.
pub(super) fn foreign_origin(method: &Method, headers: &HeaderMap, own: &str) -> Option<&'static str> {
    match headers.get(ORIGIN) {
        Some(origin) if origin != own => Some("cross-site requests are not allowed"),
        // Browsers send the origin with every form.
        None if method != Method::GET && method != Method::HEAD => {
            Some("a form submission must have an Origin header")
        }
        Some(_) | None => None,
    }
}

/// The values of the cookies with this name.
pub(super) fn cookies<'a>(headers: &'a HeaderMap, name: &'a str) -> impl Iterator<Item = &'a str> {
    all_cookies(headers).filter(move |(cookie, _)| *cookie == name).map(|(_, value)| value)
}

/// All cookie names and values. Other sites in the domain may set cookies with arbitrary bytes, which must not hide the
/// valid ones.
pub(super) fn all_cookies(headers: &HeaderMap) -> impl Iterator<Item = (&str, &str)> {
    let pairs = headers.get_all(COOKIE).iter().flat_map(|list| list.as_bytes().split(|byte| *byte == b';'));
    pairs.filter_map(|pair| str::from_utf8(pair).ok()?.trim().split_once('='))
}

/// The port in the browser's URL, if its host is a loopback address.
fn loopback_port(headers: &HeaderMap) -> Option<u16> {
    let host = headers.get(HOST)?.to_str().ok()?;
    match ["127.0.0.1", "localhost", "[::1]"].into_iter().find_map(|name| host.strip_prefix(name))? {
        "" => Some(80),
        port => port.strip_prefix(':')?.parse().ok(),
    }
}

pub(super) fn same(one: &str, other: &str) -> bool {
    bool::from(one.as_bytes().ct_eq(other.as_bytes()))
}

pub(super) async fn admit(State(console): State<Arc<Console>>, request: Request, next: Next) -> Response {
    let is_refresh = request.headers().contains_key(REFRESH);
    IS_REFRESH
        .scope(is_refresh, async {
            match &console.guard {
                Some(guard) => protected(answer(&console, guard, request, next).await),
                None => next.run(request).await,
            }
        })
        .await
}

/// Adds security headers that protect the response from other sites.
pub(super) fn protected(mut response: Response) -> Response {
    let headers = response.headers_mut();
    let fixed = [
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (X_FRAME_OPTIONS, "DENY"),
        (REFERRER_POLICY, "same-origin"),
        (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
        (HeaderName::from_static("cross-origin-opener-policy"), "same-origin"),
    ];
    for (name, value) in fixed {
        headers.insert(name, HeaderValue::from_static(value));
    }
    headers.entry(CACHE_CONTROL).or_insert(HeaderValue::from_static("no-store"));
    response
}

async fn answer(console: &Console, guard: &Guard, request: Request, next: Next) -> Response {
    if let Some(why) = guard.is_foreign(request.method(), request.headers()) {
        return refused(StatusCode::FORBIDDEN, why);
    }
    if request.uri().path() == "/enter" {
        let knows = guard.knows(request.headers());
        if !knows && !guard.take(request.uri().query().unwrap_or_default()) {
            let why = "this link was already used, or is from an earlier run; start `muster console` again";
            return refused(StatusCode::UNAUTHORIZED, why);
        }
        *console.identity.lock() = console.api.identity().await.ok();
        let cookie = format!(
            "{}={}; Path=/; HttpOnly; SameSite=Strict",
            guard.cookie_name(request.headers()),
            guard.session.as_str()
        );
        return (StatusCode::SEE_OTHER, [(LOCATION, "/".to_owned()), (SET_COOKIE, cookie)]).into_response();
    }
    if !guard.knows(request.headers()) {
        let why = "open the URL that `muster console` printed. It works only once; restart `muster console` to get a new one";
        return refused(StatusCode::UNAUTHORIZED, why);
    }
    next.run(request).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use platform::entropy::OsEntropy;

    fn headers(pairs: &[(HeaderName, &str)]) -> HeaderMap {
        pairs.iter().map(|(name, value)| (name.clone(), value.parse().unwrap())).collect()
    }

    #[test]
    fn a_foreign_host_or_origin_is_refused_and_a_form_without_one_too() {
        let guard = Guard::new(4711, &OsEntropy);
        let is_foreign = |method: Method, pairs: &[(HeaderName, &str)]| {
            guard.is_foreign(&method, &headers(pairs)).is_some()
        };
        let own = (HOST, "127.0.0.1:4711");
        assert!(!is_foreign(Method::GET, std::slice::from_ref(&own)));
        assert!(!is_foreign(Method::POST, &[own.clone(), (ORIGIN, "http://127.0.0.1:4711")]));
        for host in [
            "muster.example:4711",
            "localhost.example",
            "127.0.0.1:1@shop.example",
            "127.0.0.1.example:4711",
            "",
        ] {
            assert!(is_foreign(Method::GET, &[(HOST, host)]), "{host}");
        }
        for origin in ["https://shop.example", "null", "http://127.0.0.1:80", "https://127.0.0.1:4711"] {
            assert!(is_foreign(Method::GET, &[own.clone(), (ORIGIN, origin)]), "{origin}");
        }
        assert!(is_foreign(Method::POST, &[own]));
        assert!(is_foreign(Method::GET, &[]));
    }

    #[test]
    fn behind_a_forwarded_port_the_console_accepts_its_own_origin_and_no_other_loopback_origin() {
        let guard = Guard::new(4711, &OsEntropy);
        for host in ["localhost:8080", "127.0.0.1:8080", "[::1]:8080", "localhost"] {
            let from =
                |origin: &str| guard.is_foreign(&Method::POST, &headers(&[(HOST, host), (ORIGIN, origin)]));
            assert_eq!(from(&format!("http://{host}")), None);
            assert!(
                from("http://127.0.0.1:4711").is_some() && from("http://localhost:3000").is_some(),
                "{host}"
            );
        }
        let names =
            ["localhost:8080", "localhost:8081"].map(|host| guard.cookie_name(&headers(&[(HOST, host)])));
        assert_ne!(names[0], names[1], "two machines may have their consoles on the same port");
    }

    #[test]
    fn a_token_works_once_and_then_the_cookie_of_this_run_is_used() {
        let guard = Guard::new(4711, &OsEntropy);
        let address = guard.address();
        let (_, query) = address.split_once('?').unwrap();
        assert!(!guard.take("token=") && !guard.take("token=0") && !guard.take(""));
        assert!(guard.take(query) && !guard.take(query));
        let cookie = format!("theme=dark; muster-4711={}", guard.session.as_str());
        assert!(guard.knows(&headers(&[(COOKIE, &cookie)])));
        let other = format!("muster-4712={}", guard.session.as_str());
        assert!(!guard.knows(&headers(&[(COOKIE, &other)])) && !guard.knows(&HeaderMap::new()));
    }
}
