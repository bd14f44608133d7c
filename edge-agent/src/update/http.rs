//! The HTTP(S) client for updates: a GET request, perhaps for a range, with a streamed body. It has no cookies and no
//! compression. The caller checks the body against a signed offer, so it need not trust the server; TLS only hides
//! what the terminal fetches. It follows a few redirects (`redirect.rs`), and may use a proxy.
//! `http/post.rs` adds the POST request for access tokens, and `http/transport.rs` opens the connections.

mod post;
mod transport;

pub use post::PostResponse;
pub(crate) use transport::{ConnectOptions, Transport};

use super::redirect::place_beside;
use crate::net::{self, Proxy, ProxySetting, Reach, refusal};
use crate::platform::authorities::{self, Roots};
use crate::platform::trusted_clock::TrustedClock;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::header::{
    CONTENT_LENGTH, CONTENT_RANGE, DATE, HOST, HeaderMap, HeaderName, LOCATION, PROXY_AUTHORIZATION, RANGE,
    RETRY_AFTER, USER_AGENT,
};
use hyper::http::request::Builder;
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

/// The time limit for connecting, for the answer, and for each piece of a body.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The maximum number of redirects to follow for one request.
const REDIRECTS_MAX: usize = 5;

#[derive(Debug, thiserror::Error)]
pub enum HttpError {
    #[error("`{0}` is not a URL that can be fetched")]
    Url(String),
    #[error("cannot use the certificates of `{file}`: {why}")]
    Certificates { file: String, why: String },
    #[error(
        "this system holds no certificates to check HTTPS servers against, and [update] ca_file names none"
    )]
    NoRoots,
    #[error("cannot connect: {0}")]
    Connect(io::Error),
    #[error("cannot use the proxy {0}")]
    Proxy(String),
    #[error("the transfer broke: {0}")]
    Transfer(String),
    #[error("no answer for {} s", TIMEOUT.as_secs())]
    Silence,
    #[error("the server answered {0}")]
    Status(u16),
    /// The server is overloaded, restarting or rate limiting (RFC 9110). This is not a fault of the file.
    #[error("the server answered {status}: not now")]
    Later { status: u16, after: Option<Duration> },
    #[error("a redirect to `{0}` is not followed")]
    Redirect(String),
    #[error("more than {REDIRECTS_MAX} redirects")]
    Redirects,
    #[error("the server sends another range than was requested")]
    OtherRange,
}

impl HttpError {
    /// Whether the server's certificate was rejected.
    pub(crate) fn is_about_certificate(&self) -> bool {
        let HttpError::Connect(error) = self else { return false };
        matches!(
            error.get_ref().and_then(|inner| inner.downcast_ref()),
            Some(rustls::Error::InvalidCertificate(_))
        )
    }
}

#[derive(Clone)]
pub struct HttpClient {
    ca_file: Option<std::path::PathBuf>,
    verifies_servers: bool,
    clock: TrustedClock,
    proxy: Option<ProxySetting>,
}

/// A request that was sent, and the head of its response.
struct Sent {
    response: hyper::Response<Incoming>,
    connection: Connection,
    /// The proxy that read the request, if any.
    proxy: Option<Proxy>,
}

/// The head of an answer.
enum ResponseHead {
    Here(Response),
    Elsewhere(String),
}

/// An answer with its body.
pub struct Response {
    /// The offset of its first byte.
    pub from: u64,
    /// The length of the whole file, if the server sends it.
    pub total: Option<u64>,
    body: Incoming,
    _connection: Connection,
}

/// The connection's task, which ends with the response.
struct Connection(tokio::task::JoinHandle<()>);

impl Drop for Connection {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl HttpClient {
    /// Certificates are checked against `clock`.
    #[must_use]
    pub fn new(ca_file: Option<&Path>, clock: TrustedClock) -> Self {
        HttpClient { ca_file: ca_file.map(Path::to_owned), verifies_servers: true, clock, proxy: None }
    }

    /// A client that accepts every certificate, see [`Roots::Unverified`].
    pub(crate) fn unverified(clock: TrustedClock) -> Self {
        HttpClient { verifies_servers: false, ..HttpClient::new(None, clock) }
    }

    #[must_use]
    pub fn through(self, proxy: Option<ProxySetting>) -> Self {
        HttpClient { proxy, ..self }
    }

    /// The current proxy.
    pub fn proxy(&self) -> Result<Option<Proxy>, HttpError> {
        self.proxy.as_ref().map_or(Ok(None), ProxySetting::current).map_err(HttpError::Proxy)
    }

    /// Requests everything from byte `from` on. The answer may still begin at 0.
    pub async fn get(&mut self, url: &str, from: u64) -> Result<Response, HttpError> {
        let mut place = place_of(url).ok_or_else(|| HttpError::Url(url.to_owned()))?;
        let mut reach = None;
        for _ in 0..=REDIRECTS_MAX {
            let mut request = Request::builder();
            if from > 0 {
                request = request.header(RANGE, format!("bytes={from}-"));
            }
            let (sent, reached) = self.send(&place, reach, request, Bytes::new()).await?;
            let to = match self.answer(sent, from)? {
                ResponseHead::Here(response) => return Ok(response),
                ResponseHead::Elsewhere(to) => to,
            };
            let next = place_beside(&place.uri, &to).and_then(|uri| place_of(&uri));
            // A redirect from HTTPS to HTTP is not followed.
            let next = next.filter(|next| next.tls.is_some() || place.tls.is_none());
            (place, reach) = (next.ok_or(HttpError::Redirect(to))?, Some(reached));
        }
        Err(HttpError::Redirects)
    }

    /// Sends one request. A redirect must not lead further into a private network than `reach`.
    async fn send(
        &self,
        place: &Endpoint,
        reach: Option<Reach>,
        request: Builder,
        body: Bytes,
    ) -> Result<(Sent, Reach), HttpError> {
        let options = ConnectOptions { time_limit: TIMEOUT, tunnels: false, set_options: |_| Ok(()) };
        let (transport, reached) = self.open(place, reach, options).await?;
        Ok((exchange(transport, &place.uri, request, body).await?, reached))
    }

    /// Interprets the response to a GET request for the bytes from `from` on.
    fn answer(&self, sent: Sent, from: u64) -> Result<ResponseHead, HttpError> {
        let Sent { response, connection, proxy } = sent;
        let headers = response.headers();
        // A proxy may respond instead of the server: 403 for a forbidden host, and sometimes 401 for a wrong login.
        if let (Some(proxy), status @ (401 | 403 | 407)) = (&proxy, response.status().as_u16()) {
            return Err(of_proxy(proxy, refusal(status)));
        }
        let (starts, total) = match response.status() {
            StatusCode::OK => (0, text(headers, CONTENT_LENGTH).and_then(|length| length.parse().ok())),
            StatusCode::PARTIAL_CONTENT => {
                let range =
                    text(headers, CONTENT_RANGE).and_then(content_range).ok_or(HttpError::OtherRange)?;
                if range.0 != from {
                    return Err(HttpError::OtherRange);
                }
                range
            }
            other => {
                let status = other.as_u16();
                return match (status, text(headers, LOCATION)) {
                    (301 | 302 | 303 | 307 | 308, Some(to)) => Ok(ResponseHead::Elsewhere(to.to_owned())),
                    (408 | 425 | 429 | 500..=599, _) => {
                        Err(HttpError::Later { status, after: self.retry_after(headers) })
                    }
                    _ => Err(HttpError::Status(status)),
                };
            }
        };
        let body = response.into_body();
        Ok(ResponseHead::Here(Response { from: starts, total, body, _connection: connection }))
    }

    /// The header has seconds or a date. The date is compared with the server's own, because this terminal's clock
    /// may be wrong.
    pub(crate) fn retry_after(&self, headers: &HeaderMap) -> Option<Duration> {
        let after = text(headers, RETRY_AFTER)?.trim();
        if let Ok(seconds) = after.parse() {
            return Some(Duration::from_secs(seconds));
        }
        let date = httpdate::parse_http_date(after).ok()?;
        let now = text(headers, DATE).and_then(|now| httpdate::parse_http_date(now).ok());
        let now =
            now.unwrap_or_else(|| UNIX_EPOCH + Duration::from_millis(self.clock.for_lease().as_millis()));
        Some(date.duration_since(now).unwrap_or(Duration::ZERO))
    }

    fn connector(&self) -> Result<TlsConnector, HttpError> {
        // Report an unreadable CA file as a local error, so that it is not mistaken for a server error.
        if let Some(Err(error @ HttpError::Certificates { .. })) =
            self.ca_file.as_ref().map(|_| self.read_roots())
        {
            return Err(error);
        }
        let roots =
            if self.verifies_servers { Roots::of(self.ca_file.as_deref()) } else { Roots::Unverified };
        let config = authorities::client_config(roots, &self.clock);
        Ok(Arc::new(config.map_err(|error| HttpError::Transfer(error.to_string()))?).into())
    }

    /// Checks that the roots can be read, without a request.
    pub fn read_roots(&self) -> Result<(), HttpError> {
        let roots = authorities::read(self.ca_file.as_deref()).map_err(|error| HttpError::Certificates {
            file: self.ca_file.clone().unwrap_or_default().display().to_string(),
            why: error.to_string(),
        })?;
        if roots.is_empty() { Err(HttpError::NoRoots) } else { Ok(()) }
    }
}

impl Response {
    /// The next piece; none at the end of the body.
    pub async fn piece(&mut self) -> Result<Option<Bytes>, HttpError> {
        loop {
            match within(self.body.frame()).await? {
                None => return Ok(None),
                Some(Err(error)) => return Err(broke(error)),
                Some(Ok(frame)) => {
                    if let Ok(data) = frame.into_data() {
                        return Ok(Some(data));
                    }
                }
            }
        }
    }
}

async fn exchange(transport: Transport, uri: &Uri, request: Builder, body: Bytes) -> Result<Sent, HttpError> {
    let Transport { stream, proxy, .. } = transport;
    let (mut sender, connection) = within(http1::handshake(TokioIo::new(stream))).await?.map_err(broke)?;
    let connection = Connection(tokio::spawn(async move {
        if let Err(error) = connection.await {
            tracing::debug!(%error, "an HTTP connection ended");
        }
    }));
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    let host = uri.authority().map_or("", |authority| authority.as_str());
    let target = if proxy.is_some() { format!("http://{host}{path}") } else { path.to_owned() };
    let mut request = request.uri(target).header(HOST, host).header(USER_AGENT, net::USER_AGENT);
    if let Some(login) = proxy.as_ref().and_then(|proxy| proxy.login.as_ref()) {
        request = request.header(PROXY_AUTHORIZATION, login.as_str());
    }
    let request = request.body(Full::new(body)).map_err(|e| HttpError::Url(e.to_string()))?;
    let response = within(sender.send_request(request)).await?.map_err(broke)?;
    Ok(Sent { response, connection, proxy })
}

fn of_proxy(proxy: &Proxy, why: impl std::fmt::Display) -> HttpError {
    HttpError::Proxy(format!("{proxy:?}: {why}"))
}

/// The server and path of a URL.
struct Endpoint {
    uri: Uri,
    host: String,
    port: u16,
    /// The name in the expected certificate; none without encryption.
    tls: Option<ServerName<'static>>,
}

fn place_of(url: &str) -> Option<Endpoint> {
    let uri: Uri = url.parse().ok()?;
    let host = uri.host()?.trim_matches(['[', ']']).to_owned();
    if host.is_empty() {
        return None;
    }
    let (usual_port, tls) = match uri.scheme_str() {
        Some("https") => (443, Some(ServerName::try_from(host.clone()).ok()?)),
        Some("http") => (80, None),
        _ => return None,
    };
    let port = uri.port_u16().unwrap_or(usual_port);
    Some(Endpoint { uri, host, port, tls })
}

/// The host that a URL names.
pub(super) fn host_of(url: &str) -> String {
    place_of(url).map(|place| place.host).unwrap_or_default()
}

/// Whether [`HttpClient::get`] can fetch a URL.
pub(crate) fn can_fetch(url: &str) -> bool {
    place_of(url).is_some()
}

async fn within<T>(work: impl Future<Output = T>) -> Result<T, HttpError> {
    timeout(TIMEOUT, work).await.map_err(|_| HttpError::Silence)
}

fn text(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

fn broke(error: hyper::Error) -> HttpError {
    HttpError::Transfer(error.to_string())
}

/// `bytes 5-9/10` → begins at 5, of 10.
fn content_range(text: &str) -> Option<(u64, Option<u64>)> {
    let (range, total) = text.strip_prefix("bytes ")?.split_once('/')?;
    let (first, _last) = range.split_once('-')?;
    Some((first.trim().parse().ok()?, total.trim().parse().ok()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_range_parsing_gives_the_first_byte_and_the_total_size() {
        assert_eq!(content_range("bytes 5-9/10"), Some((5, Some(10))));
        assert_eq!(content_range("bytes 5-9/*"), Some((5, None)));
        for wrong in ["bytes */10", "5-9/10", "bytes 5/10", "bytes -9/10"] {
            assert_eq!(content_range(wrong), None, "{wrong}");
        }
    }
}
