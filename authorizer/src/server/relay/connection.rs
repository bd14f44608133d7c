//! One connection from the reverse proxy. It carries one request at a time, so closing it ends exactly one stream, even
//! if the client has stopped reading.

use super::forward::{Forwarded, ServiceBody};
use super::{Relay, headers};
use crate::decision::{Refusal, Stream};
use crate::server::routes::RENEWALS_ROUTE;
use crate::server::{IDLE_TIMEOUT, response};
use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::{Either, Full};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::header::{CONNECTION, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::upgrade::Upgraded;
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use std::convert::Infallible;
use std::future::poll_fn;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::sleep;
use tokio_util::io::InspectReader;

const HEADER_BYTES_MAX: usize = 32 * 1024;
/// No service has this path, because the reverse proxy sends `/muster/` to the authorizer.
const HEALTH_ROUTE: &str = "/muster/health";
const FIRST_HEADERS_WITHIN: Duration = Duration::from_secs(10);
/// While the relay drains, a busy connection is closed by a response header, so that no request is sent into its end.
const CLOSE_IDLE_AFTER: Duration = Duration::from_millis(500);

/// Resolves when the response in progress must end. Only the connection's task uses it.
type MustEnd = Arc<Mutex<Option<BoxFuture<'static, ()>>>>;

struct Connection {
    relay: Arc<Relay>,
    peer: IpAddr,
    has_request: AtomicBool,
    must_end: MustEnd,
    /// The connection to the service, once it has accepted a WebSocket.
    websocket: Mutex<Option<(Upgraded, Option<Arc<Stream>>)>>,
}

struct ResponseBody {
    body: ServiceBody,
    /// Cleared when the body ends. A WebSocket outlasts its body, and has none.
    must_end: Option<MustEnd>,
}

pub(super) async fn serve(relay: Arc<Relay>, mut socket: TcpStream, peer: IpAddr) {
    let connection = Connection {
        relay,
        peer,
        has_request: AtomicBool::new(false),
        must_end: MustEnd::default(),
        websocket: Mutex::new(None),
    };
    let must_end = poll_fn(|context| {
        connection.must_end.lock().as_mut().map_or(Poll::Pending, |it| it.as_mut().poll(context))
    });
    // An incomplete response needs no signal of its own: its last chunk or part of its length is missing.
    let must_end = tokio::select! {
        // The second future must see the response that the first has just begun.
        biased;
        _ = connection.run(&mut socket) => false,
        () = must_end => true,
    };
    if must_end {
        // A reset discards what the kernel has buffered.
        let _ = socket.set_zero_linger();
    }
}

impl Connection {
    async fn run(&self, socket: &mut TcpStream) -> anyhow::Result<()> {
        let already_read = match self.answer_requests(socket).await {
            Ok(bytes) => bytes,
            // The client must be able to read the error response.
            Err(error) if error.is_parse() => Bytes::new(),
            Err(error) => return Err(error.into()),
        };
        let Some((upstream, stream)) = self.websocket.lock().take() else { return Ok(linger(socket).await?) };
        let mut upstream =
            InspectReader::new(TokioIo::new(upstream), |_| stream.iter().for_each(|it| it.record_traffic()));
        upstream.write_all(&already_read).await?;
        tokio::io::copy_bidirectional(socket, &mut upstream).await?;
        Ok(())
    }

    /// Returns what was read after the last request.
    async fn answer_requests(&self, socket: &mut TcpStream) -> hyper::Result<Bytes> {
        let service =
            service_fn(|request| Box::pin(async { Ok::<_, Infallible>(self.answer(request).await) }));
        let mut http = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(IDLE_TIMEOUT)
            .max_buf_size(HEADER_BYTES_MAX)
            .preserve_header_case(true)
            .title_case_headers(true)
            .serve_connection(TokioIo::new(socket), service);
        let is_unused = async {
            sleep(FIRST_HEADERS_WITHIN).await;
            !self.has_request.load(Ordering::Relaxed)
        };
        // A token of its own, because all connections would otherwise poll one lock.
        let draining = self.relay.shared.draining.child_token();
        let is_drained = async {
            draining.cancelled().await;
            sleep(CLOSE_IDLE_AFTER).await;
        };
        tokio::select! {
            biased;
            result = poll_fn(|context| http.poll_without_shutdown(context)) => result?,
            true = is_unused => {}
            () = is_drained => {
                Pin::new(&mut http).graceful_shutdown();
                poll_fn(|context| http.poll_without_shutdown(context)).await?;
            }
        }
        Ok(http.into_parts().read_buf)
    }

    async fn answer(&self, request: Request<Incoming>) -> Response<Either<ResponseBody, Full<Bytes>>> {
        self.has_request.store(true, Ordering::Relaxed);
        let must_not_repeat = headers::must_not_repeat(&request);
        let mut response = match request.uri().path() {
            HEALTH_ROUTE => response::json(&serde_json::json!({ "live": true })).map(Either::Right),
            // A peer was given the wrong port. Its queries must neither count as requests nor reach the service.
            RENEWALS_ROUTE => response::refused(Refusal::NotFound).map(Either::Right),
            _ => match self.relay.forward(self.peer, request).await {
                Ok(forwarded) => self.begin(forwarded).map(Either::Left),
                // A client repeats a request after these.
                Err(refusal) if must_not_repeat && matches!(refusal.status(), 401 | 429 | 503) => {
                    response::refused(Refusal::UpstreamFailed).map(Either::Right)
                }
                Err(refusal) => response::refused(refusal).map(Either::Right),
            },
        };
        if self.relay.shared.draining.is_cancelled() {
            response.headers_mut().entry(CONNECTION).or_insert(HeaderValue::from_static("close"));
        }
        response
    }

    fn begin(
        &self,
        Forwarded { response, websocket, stream, must_end }: Forwarded,
    ) -> Response<ResponseBody> {
        *self.must_end.lock() = Some(must_end);
        let must_end = websocket.is_none().then(|| self.must_end.clone());
        *self.websocket.lock() = websocket.map(|upstream| (upstream, stream));
        response.map(|body| ResponseBody { body, must_end })
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = <ServiceBody as Body>::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context,
    ) -> Poll<Option<Result<Frame<Bytes>, Self::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        self.must_end.iter().for_each(|must_end| *must_end.lock() = None);
    }
}

/// Discards the rest of a request for a moment. Closing a socket with unread data would reset it, and lose the response.
async fn linger(socket: &mut TcpStream) -> std::io::Result<()> {
    socket.shutdown().await?;
    let discard = async { while socket.read(&mut [0; 1_024]).await.is_ok_and(|bytes| bytes > 0) {} };
    let _ = tokio::time::timeout(Duration::from_secs(1), discard).await;
    Ok(())
}
