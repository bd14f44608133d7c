//! Sends requests to the service. A stream reads only as fast as its client does, and disconnects when it is dropped early.

use crate::config::HttpServer;
use crate::decision::Stream;
use anyhow::Result;
use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::http::uri::Scheme;
use hyper::{Method, Request, Response, Uri};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::{Client, Error};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use std::error::Error as _;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::PollSemaphore;

/// Also the limit for response headers. A larger buffer saves CPU time, but every open stream has one.
const BUFFER_BYTES: usize = 16 * 1024;
const CONNECT_WITHIN: Duration = Duration::from_secs(5);
/// A request that cannot be repeated must not meet a connection that the service is just closing. Common servers keep
/// an idle one for at least two seconds.
const IDLE_MAX: Duration = Duration::from_secs(1);
const IDLE_CONNECTIONS_MAX: usize = 256;

pub(super) type RequestBody = Either<Incoming, Full<Bytes>>;

pub(super) struct Upstream(Client<HttpConnector, RequestBody>);

pub(super) struct UpstreamBody {
    body: Incoming,
    stream: Option<Arc<Stream>>,
    /// The next chunk is read only once the previous one is written. A stream therefore queues nothing, and no data is
    /// lost when hyper discards its write queue after an error.
    in_flight: PollSemaphore,
}

struct Chunk {
    data: Bytes,
    _permit: Option<OwnedSemaphorePermit>,
}

impl AsRef<[u8]> for Chunk {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

impl Upstream {
    pub(super) fn new() -> Self {
        let mut connector = HttpConnector::new();
        connector.set_connect_timeout(Some(CONNECT_WITHIN));
        connector.set_nodelay(true);
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_MAX)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            .http1_max_buf_size(BUFFER_BYTES)
            .http1_preserve_header_case(true)
            .http1_title_case_headers(true)
            .build(connector);
        Upstream(client)
    }

    /// The response has no time limit, because it may be a long poll.
    pub(super) async fn send(
        &self,
        server: &HttpServer,
        request: Request<RequestBody>,
        stream: Option<Arc<Stream>>,
    ) -> Result<Response<UpstreamBody>> {
        let (mut head, body) = request.into_parts();
        let mut uri = head.uri.into_parts();
        uri.scheme = Some(Scheme::HTTP);
        uri.authority = Some(server.host_and_port().parse()?);
        head.uri = Uri::from_parts(uri)?;
        let is_repeatable =
            [Method::GET, Method::HEAD, Method::OPTIONS].contains(&head.method) && body.is_end_stream();
        let repetition =
            is_repeatable.then(|| Request::from_parts(head.clone(), Either::Right(Full::default())));
        let response = match (self.0.request(Request::from_parts(head, body)).await, repetition) {
            (Err(error), Some(request)) if was_disconnected(&error) => self.0.request(request).await?,
            (response, _) => response?,
        };
        let in_flight = PollSemaphore::new(Arc::new(Semaphore::new(1)));
        Ok(response.map(|body| UpstreamBody { body, stream, in_flight }))
    }
}

/// Whether the service closed the connection without an answer, as it may do with an idle one.
fn was_disconnected(error: &Error) -> bool {
    error
        .source()
        .and_then(|cause| cause.downcast_ref::<hyper::Error>())
        .is_some_and(|cause| !cause.is_parse())
}

impl Body for UpstreamBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let UpstreamBody { body, stream, in_flight } = self.get_mut();
        let _permit = ready!(in_flight.poll_acquire(context));
        let frame = ready!(Pin::new(body).poll_frame(context));
        let bytes = frame.iter().flatten().filter_map(Frame::data_ref).map(Bytes::len).sum();
        stream.iter().for_each(|stream| stream.record_bytes(bytes));
        Poll::Ready(frame.map(|frame| Ok(frame?.map_data(|data| Bytes::from_owner(Chunk { data, _permit })))))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
