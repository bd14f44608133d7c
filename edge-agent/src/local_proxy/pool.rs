//! Sends one request to an origin, over a connection that is kept for later requests.

use super::body::{Body, Upload};
use super::headers::{add_token, is_websocket};
use super::origins::origin_of;
use super::problem::Problem;
use crate::access::{AccessToken, Exchange};
use crate::net::{Proxy, ProxySetting};
use crate::platform::boot_clock::Instant;
use crate::platform::standby::StandbyDetector;
use crate::platform::trusted_clock::TrustedClock;
use crate::update::{ConnectOptions, HttpClient, HttpError, Transport};
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{HOST, HeaderMap, PROXY_AUTHORIZATION, USER_AGENT};
use hyper::{Method, Request, Response, Uri};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use socket2::{SockRef, TcpKeepalive};
use std::convert::Infallible;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};
use url::Url;

/// The player's own limit cannot apply, because it is connected to the proxy. This is that of ffmpeg.
const DIAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Includes name resolution, an HTTP proxy and TLS.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
const AGENT_START_TIMEOUT: Duration = Duration::from_mins(1);
/// Leaves time for long polls and blocking playlist reloads.
const RESPONSE_TIMEOUT: Duration = Duration::from_mins(2);
/// A connection fails if its peer has acknowledged nothing for this long.
const DEAD_PEER_TIMEOUT: Duration = Duration::from_secs(20);
const IDLE_MAX: usize = 32;
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// A request that cannot be repeated avoids a connection that the server may be about to close.
const IDLE_TIMEOUT_UNREPEATABLE: Duration = Duration::from_millis(900);
const BUFFER_BYTES: usize = 64 * 1024;

/// A request to the site, without the token.
pub struct Outgoing {
    pub method: Method,
    pub origin: String,
    /// The path and the query.
    pub target: Uri,
    pub headers: HeaderMap,
    pub body: Upload,
}

impl Outgoing {
    pub fn get(url: &Url) -> Option<Self> {
        let headers = HeaderMap::from_iter([
            (HOST, url.authority().parse().ok()?),
            (USER_AGENT, crate::net::USER_AGENT.parse().ok()?),
        ]);
        Some(Outgoing {
            method: Method::GET,
            origin: origin_of(url).to_owned(),
            target: url.path().parse().ok()?,
            headers,
            body: Upload::Buffered(Bytes::new()),
        })
    }

    /// Whether the request may be repeated even if the service has received it.
    pub fn is_safe_to_repeat(&self) -> bool {
        matches!(self.method, Method::GET | Method::HEAD | Method::OPTIONS)
            && matches!(self.body, Upload::Buffered(_))
    }
}

struct Connection {
    origin: String,
    sender: SendRequest<Body>,
    proxy: Option<Proxy>,
}

/// Connections, and since when they are idle.
type Idle = Arc<Mutex<Vec<(Connection, Instant)>>>;

pub struct Pool {
    pub http: HttpClient,
    clock: TrustedClock,
    exchange: Exchange,
    /// The last known setting, which stays in use while the agent restarts.
    proxy: Mutex<Option<Option<ProxySetting>>>,
    started: Instant,
    idle: Idle,
}

impl Pool {
    pub fn new(exchange: Exchange) -> Self {
        let clock = TrustedClock::default();
        let http = HttpClient::new(exchange.ca_file.as_deref(), clock.clone());
        Pool {
            http,
            clock,
            exchange,
            proxy: Mutex::default(),
            started: Instant::now(),
            idle: Idle::default(),
        }
    }

    /// Whether connections may fail only because the agent has not named its HTTP proxy yet.
    pub fn awaits_agent(&self) -> bool {
        self.proxy.lock().is_none() && self.started.elapsed() < AGENT_START_TIMEOUT
    }

    pub async fn send(
        &self,
        outgoing: &mut Outgoing,
        token: Option<&AccessToken>,
    ) -> Result<Response<SiteBody>, Problem> {
        let is_websocket = is_websocket(&outgoing.headers);
        if !is_websocket && let Some(connection) = self.take_idle(outgoing) {
            // The server may have closed it just now.
            match self.send_over(connection, outgoing, token).await {
                Err(problem) if problem.is_interruption() && outgoing.is_safe_to_repeat() => {}
                Err(problem) if problem.is_transient() && !matches!(outgoing.body, Upload::Spent) => {}
                result => return result,
            }
        }
        if let Ok(current) = self.exchange.current_proxy().await {
            *self.proxy.lock() = Some(current);
        }
        let (known, origin) = (self.proxy.lock().clone(), &outgoing.origin);
        let connecting =
            Box::pin(self.exchange.with_proxy(known, |proxy| self.connect(origin, proxy, is_websocket)));
        let connection = timeout(CONNECT_TIMEOUT, connecting)
            .await
            .map_err(|_| unreachable(origin, "the connection timed out"))??;
        self.send_over(connection, outgoing, token).await
    }

    async fn send_over(
        &self,
        mut connection: Connection,
        outgoing: &mut Outgoing,
        token: Option<&AccessToken>,
    ) -> Result<Response<SiteBody>, Problem> {
        let (body, upload_ended) = outgoing.body.take();
        let request = build(outgoing, body, token, connection.proxy.as_ref()).map_err(Problem::malformed)?;
        let timed_out = async {
            if let Some(ended) = upload_ended {
                let _ = ended.await;
            }
            sleep(RESPONSE_TIMEOUT).await;
        };
        let result = tokio::select! {
            result = connection.sender.try_send_request(request) => result,
            () = timed_out => return Err(Problem::upstream_timeout()),
        };
        let response = result.map_err(|mut error| {
            // After a network change, the other connections are dead too.
            self.idle.lock().retain(|(idle, _)| idle.origin != outgoing.origin);
            match error.take_message() {
                Some(_unsent) => unreachable(&outgoing.origin, error.into_error()),
                None => Problem::upstream_failed(error.into_error()),
            }
        })?;
        Ok(response.map(|body| SiteBody { body, connection: Some(connection), idle: self.idle.clone() }))
    }

    fn take_idle(&self, request: &Outgoing) -> Option<Connection> {
        let limit = if request.is_safe_to_repeat() { IDLE_TIMEOUT } else { IDLE_TIMEOUT_UNREPEATABLE };
        let mut idle = self.idle.lock();
        let newest = idle.iter().rposition(|(connection, since)| {
            connection.origin == request.origin && connection.sender.is_ready() && since.elapsed() < limit
        })?;
        Some(idle.remove(newest).0)
    }

    pub async fn close_idle(&self) -> Infallible {
        loop {
            sleep(IDLE_TIMEOUT).await;
            self.idle.lock().retain(|(_, since)| since.elapsed() < IDLE_TIMEOUT);
        }
    }

    async fn connect(
        &self,
        origin: &str,
        proxy: Option<ProxySetting>,
        tunnels: bool,
    ) -> Result<Connection, Problem> {
        let time_limit = if proxy.is_some() { 2 * DIAL_TIMEOUT } else { DIAL_TIMEOUT };
        let (http, options) =
            (self.http.clone().through(proxy), ConnectOptions { time_limit, tunnels, set_options });
        let mut result = http.connect(origin, options).await;
        // A proxy that allows tunnels only for HTTPS may pass the upgrade on.
        if tunnels && origin.starts_with("http:") && matches!(result, Err(HttpError::Proxy(_))) {
            result = http.connect(origin, ConnectOptions { tunnels: false, ..options }).await;
        }
        // The terminal's clock may be wrong.
        if result.as_ref().is_err_and(HttpError::is_about_certificate)
            && let Ok(now) = self.exchange.agent_time().await
        {
            self.clock.set(now, false);
            result = http.connect(origin, options).await;
        }
        let Transport { stream, proxy, route } =
            result.map_err(|error| match error.is_about_certificate() {
                true => Problem::bad_gateway("invalid_certificate", format!("{origin}: {error}")),
                false => unreachable(origin, error),
            })?;
        let handshake = http1::Builder::new()
            .max_buf_size(BUFFER_BYTES)
            .title_case_headers(true)
            .handshake(TokioIo::new(stream));
        let (sender, driver) = handshake.await.map_err(|error| unreachable(origin, error))?;
        // A connection rarely survives standby, and never a new address. The player would wait for it to time out.
        tokio::spawn(async move {
            let standby = StandbyDetector::start();
            tokio::select! {
                _ = driver.with_upgrades() => {}
                () = standby.woken() => {}
                () = route.replaced() => {}
            }
        });
        Ok(Connection { origin: origin.to_owned(), sender, proxy })
    }
}

fn build(
    outgoing: &Outgoing,
    body: Body,
    token: Option<&AccessToken>,
    proxy: Option<&Proxy>,
) -> hyper::http::Result<Request<Body>> {
    let mut request = Request::builder().method(&outgoing.method).uri(&outgoing.target).body(body)?;
    *request.headers_mut() = outgoing.headers.clone();
    if let Some(token) = token {
        add_token(request.headers_mut(), token);
    }
    if let Some(proxy) = proxy {
        *request.uri_mut() = format!("{}{}", outgoing.origin, outgoing.target).parse()?;
        if let Some(login) = &proxy.login {
            request.headers_mut().insert(PROXY_AUTHORIZATION, login.parse()?);
        }
    }
    Ok(request)
}

fn set_options(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let socket = SockRef::from(stream);
    let probes = TcpKeepalive::new().with_time(DEAD_PEER_TIMEOUT / 2).with_interval(DEAD_PEER_TIMEOUT / 10);
    socket.set_tcp_keepalive(&probes)?;
    socket.set_tcp_user_timeout(Some(DEAD_PEER_TIMEOUT))
}

fn unreachable(origin: &str, why: impl std::fmt::Display) -> Problem {
    Problem::unavailable("site_unreachable", format!("{origin}: {why}"))
}

/// A response body. Dropping it returns its connection to the pool; hyper closes one whose body is unfinished.
pub struct SiteBody {
    body: Incoming,
    connection: Option<Connection>,
    idle: Idle,
}

impl SiteBody {
    pub async fn next(&mut self) -> Result<Option<Bytes>, Problem> {
        let frame = self.body.frame().await.transpose().map_err(Problem::upstream_failed)?;
        Ok(frame.and_then(|frame| frame.into_data().ok()))
    }
}

impl Drop for SiteBody {
    fn drop(&mut self) {
        let mut idle = self.idle.lock();
        idle.extend(self.connection.take().map(|connection| (connection, Instant::now())));
        idle.retain(|(connection, _)| !connection.sender.is_closed());
        if idle.len() > IDLE_MAX {
            idle.remove(0);
        }
    }
}
