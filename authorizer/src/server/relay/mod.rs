//! The stream relay: a reverse proxy for long responses and WebSockets, which it closes when the device may no longer play.
//!
//! Each connection carries one request, so closing a connection ends exactly one stream, even if its client has stopped
//! reading.

mod headers;
mod peers;
mod upstream;

use super::request::{access_token, client_address, required_entitlements};
use super::routes::RENEWALS_ROUTE;
use super::{Shared, listener, response};
use crate::config::AuthorizerMode;
use crate::decision::{Authorizer, Refusal, Stream, StreamKind};
use bytes::Bytes;
use events::ids::DeviceId;
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper::header::{CONNECTION, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::upgrade::Upgraded;
use hyper::{HeaderMap, Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::SetOnce;
use tokio::time::sleep;
use tokio_util::io::InspectReader;
use upstream::UpstreamBody;

const HEADER_BYTES_MAX: usize = 32 * 1024;
/// No service has this path, because the reverse proxy sends `/muster/` to the authorizer.
const HEALTH_ROUTE: &str = "/muster/health";
const HEADERS_WITHIN: Duration = Duration::from_secs(10);
/// A response counts toward the stream limit only past one of these, so that previews replace no stream.
const SHORT_WITHIN: Duration = Duration::from_secs(10);
const SHORT_BYTES_MAX: usize = 1 << 20;
const REVIEW_EVERY: Duration = Duration::from_millis(250);
/// Connections beyond `max_streams`, so that further requests are refused instead of waiting.
const SPARE_CONNECTIONS: usize = 1_024;

/// Relays streams until the authorizer drains, and then lets the open ones continue for the configured time.
pub(super) async fn run(shared: Arc<Shared>, listener: TcpListener) {
    let relay = async {
        let connections_max = || shared.authorizer.config().relay.max_streams as usize + SPARE_CONNECTIONS;
        let serve = |socket, peer| serve(shared.clone(), socket, peer);
        let open = listener::accept(listener, &shared.draining, connections_max, serve).await;
        let seconds = shared.authorizer.config().relay.drain;
        tracing::info!(streams = open.len(), seconds, "draining the relay");
        listener::drain(open, Duration::from_secs(seconds.into())).await;
    };
    let review = async {
        loop {
            sleep(REVIEW_EVERY).await;
            shared.authorizer.review_streams(shared.clock.now());
        }
    };
    tokio::select! {
        () = relay => {}
        () = review => {}
        () = peers::poll(&shared) => {}
    }
}

async fn serve(shared: Arc<Shared>, mut socket: TcpStream, peer: IpAddr) {
    let exchange = Exchange { shared, peer, admitted: SetOnce::new(), websocket: Mutex::new(None) };
    // An incomplete response needs no signal of its own: its last chunk or part of its length is missing.
    let must_end = tokio::select! {
        _ = exchange.run(&mut socket) => false,
        () = exchange.must_end() => true,
    };
    if must_end {
        // A reset discards what the kernel has buffered.
        let _ = socket.set_zero_linger();
    }
}

/// One request and its response.
struct Exchange {
    shared: Arc<Shared>,
    peer: IpAddr,
    admitted: SetOnce<Admitted>,

    /// The connection to the upstream, once it has accepted a WebSocket.
    websocket: Mutex<Option<Upgraded>>,
}

struct Admitted {
    /// None if the request was allowed only because of shadow mode.
    stream: Option<(DeviceId, Arc<Stream>)>,
    _slot: StreamSlot,
}

/// Counts toward `max_streams` until it is dropped.
struct StreamSlot(Gauge);

impl StreamSlot {
    fn take(open: &Gauge, limit: u32) -> Result<Self, Refusal> {
        let (before, slot) = (open.inc(), StreamSlot(open.clone()));
        if before < limit.into() { Ok(slot) } else { Err(Refusal::RelayFull) }
    }
}

impl Drop for StreamSlot {
    fn drop(&mut self) {
        self.0.dec();
    }
}

impl Exchange {
    async fn run(&self, socket: &mut TcpStream) -> anyhow::Result<()> {
        let service =
            service_fn(|request| Box::pin(async { Ok::<_, Infallible>(self.answer(request).await) }));
        let connection = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(HEADERS_WITHIN)
            .max_buf_size(HEADER_BYTES_MAX)
            .preserve_header_case(true)
            .title_case_headers(true)
            .serve_connection(TokioIo::new(&mut *socket), service);
        let already_read = match connection.without_shutdown().await {
            Ok(parts) => parts.read_buf,
            // The client must be able to read the error response.
            Err(error) if error.is_parse() => Bytes::new(),
            Err(error) => return Err(error.into()),
        };
        let Some(upstream) = self.websocket.lock().take() else { return Ok(linger(socket).await?) };
        let stream =
            self.admitted.get().and_then(|admitted| admitted.stream.as_ref()).map(|(_, stream)| stream);
        let mut upstream =
            InspectReader::new(TokioIo::new(upstream), |_| stream.iter().for_each(|it| it.record_traffic()));
        upstream.write_all(&already_read).await?;
        tokio::io::copy_bidirectional(socket, &mut upstream).await?;
        Ok(())
    }

    async fn answer(&self, request: Request<Incoming>) -> Response<Either<UpstreamBody, Full<Bytes>>> {
        let mut response = match request.uri().path() {
            HEALTH_ROUTE => response::json(&serde_json::json!({ "live": true })).map(Either::Right),
            // A peer was given the wrong port. Its queries must neither count as requests nor reach the service.
            RENEWALS_ROUTE => response::refused(Refusal::NotFound).map(Either::Right),
            _ => match self.forward(request).await {
                Ok(response) => response.map(Either::Left),
                Err(refusal) => response::refused(refusal).map(Either::Right),
            },
        };
        response.headers_mut().entry(CONNECTION).or_insert(HeaderValue::from_static("close"));
        response
    }

    async fn forward(&self, mut request: Request<Incoming>) -> Result<Response<UpstreamBody>, Refusal> {
        let (config, uri) = (self.shared.authorizer.config(), request.uri());
        if request.method() == Method::CONNECT || uri.authority().is_some() || !uri.path().starts_with('/') {
            return Err(Refusal::Malformed("the request target must be a path"));
        }
        let server = config.relay.upstream_for(uri.path()).ok_or(Refusal::NotFound)?;
        let (identity, stream) = self.admit(&request)?;
        let is_websocket = headers::is_websocket(&request);
        headers::prepare_request(&mut request, server, &identity);
        let send = async {
            let mut response = upstream::send(server, request, stream).await?;
            if response.status() == StatusCode::SWITCHING_PROTOCOLS {
                anyhow::ensure!(is_websocket, "it switched protocols without being asked to");
                *self.websocket.lock() = Some(upstream::upgrade(&mut response).await?);
            }
            Ok(response)
        };
        let mut response = send.await.map_err(|error| {
            // A service that is down fails every request, so the log gets ever fewer of them.
            let failures = self.shared.metrics.upstream_failures.inc() + 1;
            if failures.is_power_of_two() {
                tracing::warn!(
                    failures,
                    "a request to the upstream {} failed: {error:#}",
                    server.host_and_port()
                );
            }
            if error.is::<tokio::time::error::Elapsed>() {
                Refusal::UpstreamTimeout
            } else {
                Refusal::UpstreamFailed
            }
        })?;
        headers::prepare_response(&mut response, &identity);
        Ok(response)
    }

    /// Returns the headers that identify the device, and the stream if it is tracked.
    fn admit(&self, request: &Request<Incoming>) -> Result<(HeaderMap, Option<Arc<Stream>>), Refusal> {
        let Shared { authorizer, metrics, clock, .. } = &*self.shared;
        let (config, headers) = (authorizer.config(), request.headers());
        let slot = StreamSlot::take(&metrics.open_streams, config.relay.max_streams);
        let _slot = slot.inspect_err(|refusal| metrics.count_refused(*refusal))?;
        let token = access_token(headers, request.uri().query(), |token| authorizer.recognizes(token));
        let client = client_address(headers, self.peer, &config.trusted_proxies);
        let kind = if headers::is_websocket(request) { StreamKind::WebSocket } else { StreamKind::Response };
        // Responses that do not count must not let a few devices fill the relay.
        let is_crowded = metrics.open_streams.get() > i64::from(config.relay.max_streams) * 9 / 10;
        let open = if kind == StreamKind::WebSocket || is_crowded {
            Authorizer::open_stream
        } else {
            Authorizer::open_response
        };
        let opened = required_entitlements(headers)
            .and_then(|needed| open(authorizer, kind, token.as_deref(), &needed, client, clock.now()));
        let stream = opened.as_ref().ok().map(|(allowed, stream)| (allowed.device, stream.clone()));
        let identity = self.shared.apply_mode(opened.map(|(allowed, _)| allowed), token.as_deref())?;
        let admitted = self.admitted.set(Admitted { stream: stream.clone(), _slot });
        admitted.map_err(|_| Refusal::Malformed("the relay accepts one request per connection"))?;
        Ok((identity, stream.map(|(_, stream)| stream)))
    }

    /// In shadow mode, a stream that would be refused or closed stays open until the mode changes.
    async fn must_end(&self) {
        let mode = || self.shared.authorizer.config().mode;
        if let Some((device, stream)) = &self.admitted.wait().await.stream {
            let is_long = async {
                while stream.bytes() <= SHORT_BYTES_MAX {
                    sleep(REVIEW_EVERY).await;
                }
            };
            tokio::select! {
                _ = tokio::time::timeout(SHORT_WITHIN, is_long) => self.shared.authorizer.count_stream(*device, stream),
                _ = stream.ended() => {}
            }
            let reason = stream.ended().await;
            self.shared.metrics.count_closed_stream(reason, mode());
            // A client can replace its streams as often as it likes, which must not fill the log.
            if reason != Refusal::TooManyStreams {
                tracing::info!(%device, reason = reason.reason(), mode = ?mode(), "a stream is no longer authorized");
            }
        }
        let _ = self.shared.reloads.subscribe().wait_for(|()| mode() == AuthorizerMode::Enforce).await;
    }
}

/// Discards the rest of a request for a moment. Closing a socket with unread data would reset it, and lose the response.
async fn linger(socket: &mut TcpStream) -> std::io::Result<()> {
    socket.shutdown().await?;
    let discard = async { while socket.read(&mut [0; 1_024]).await.is_ok_and(|bytes| bytes > 0) {} };
    let _ = tokio::time::timeout(Duration::from_secs(1), discard).await;
    Ok(())
}
