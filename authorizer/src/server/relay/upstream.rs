//! Sends requests to the service, and keeps its connections for later ones. The response body drives its connection, so a
//! stream is a single task, reads only as fast as its client does, and disconnects when it is dropped early.

use crate::config::HttpServer;
use crate::decision::Stream;
use anyhow::{Context as _, Result};
use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::upgrade::Upgraded;
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::PollSemaphore;

/// Also the limit for response headers. A larger buffer saves CPU time, but every open stream has one.
const BUFFER_BYTES: usize = 16 * 1024;
const CONNECT_WITHIN: Duration = Duration::from_secs(5);
const IDLE_MAX: Duration = Duration::from_secs(30);
/// A request that cannot be repeated must not meet a connection that the service is just closing. Common servers keep
/// an idle one for at least two seconds.
const IDLE_MAX_UNREPEATABLE: Duration = Duration::from_secs(1);
const IDLE_CONNECTIONS_MAX: usize = 256;

pub(super) type RequestBody = Either<Incoming, Full<Bytes>>;

/// The idle connections to each service, the most recently used last.
type Idle = Arc<Mutex<Vec<(Instant, Connection)>>>;

#[derive(Default)]
pub(super) struct Pool(Mutex<HashMap<HttpServer, Idle>>);

pub(super) struct UpstreamBody {
    body: Incoming,
    /// `None` only while the body is dropped.
    connection: Option<Connection>,
    idle: Idle,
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

struct Connection {
    sender: SendRequest<RequestBody>,
    /// None once it has finished. Its errors also reach the response or the body.
    driver: Option<Pin<Box<dyn Future<Output = hyper::Result<()>> + Send>>>,
}

impl Connection {
    async fn open(server: &HttpServer) -> Result<Self> {
        let socket = tokio::time::timeout(CONNECT_WITHIN, TcpStream::connect(server.host_and_port())).await;
        let socket = socket.context("cannot connect")?.context("cannot connect")?;
        socket.set_nodelay(true)?;
        let (sender, driver) = http1::Builder::new()
            .max_buf_size(BUFFER_BYTES)
            .preserve_header_case(true)
            .title_case_headers(true)
            .handshake(TokioIo::new(socket))
            .await?;
        Ok(Connection { sender, driver: Some(Box::pin(driver.with_upgrades())) })
    }

    fn advance(&mut self, context: &mut Context) {
        self.driver.take_if(|driver| driver.as_mut().poll(context).is_ready());
    }

    /// Makes progress on the connection if `poll` has to wait for it.
    fn drive<T>(&mut self, context: &mut Context, mut poll: impl FnMut(&mut Context) -> Poll<T>) -> Poll<T> {
        if let Poll::Ready(value) = poll(context) {
            return Poll::Ready(value);
        }
        self.advance(context);
        poll(context)
    }

    async fn wait_for<F: Future>(&mut self, future: F) -> F::Output {
        let mut future = pin!(future);
        poll_fn(|context| self.drive(context, |context| future.as_mut().poll(context))).await
    }

    async fn exchange(mut self, request: Request<RequestBody>) -> hyper::Result<(Self, Response<Incoming>)> {
        let response = self.sender.send_request(request);
        let response = self.wait_for(response).await?;
        Ok((self, response))
    }

    /// Whether the last exchange is complete, and the service has neither closed the connection nor sent more.
    fn is_reusable(&mut self) -> bool {
        self.advance(&mut Context::from_waker(Waker::noop()));
        self.driver.is_some() && self.sender.is_ready()
    }
}

impl Pool {
    /// The response has no time limit, because it may be a long poll.
    pub(super) async fn send(
        &self,
        server: &HttpServer,
        request: Request<RequestBody>,
        stream: Option<Arc<Stream>>,
    ) -> Result<Response<UpstreamBody>> {
        let idle = self.idle_of(server);
        let is_repeatable = [Method::GET, Method::HEAD, Method::OPTIONS].contains(request.method())
            && request.body().is_end_stream();
        let idle_max = if is_repeatable { IDLE_MAX } else { IDLE_MAX_UNREPEATABLE };
        // An unfit connection is closed, because it may occupy one of the service's workers.
        let latest = idle.lock().pop();
        let reused =
            latest.and_then(|(since, mut it)| (since.elapsed() < idle_max && it.is_reusable()).then_some(it));
        let on_new_connection =
            async |request| anyhow::Ok(Connection::open(server).await?.exchange(request).await?);
        let (connection, response) = match reused {
            Some(connection) if is_repeatable => {
                let head = request.into_parts().0;
                let from = |head| Request::from_parts(head, Either::Right(Full::default()));
                match connection.exchange(from(head.clone())).await {
                    Err(error) if !error.is_parse() => Box::pin(on_new_connection(from(head))).await?,
                    exchanged => exchanged?,
                }
            }
            Some(connection) => connection.exchange(request).await?,
            None => Box::pin(on_new_connection(request)).await?,
        };
        let in_flight = PollSemaphore::new(Arc::new(Semaphore::new(1)));
        Ok(response.map(|body| UpstreamBody { body, connection: Some(connection), idle, stream, in_flight }))
    }

    fn idle_of(&self, server: &HttpServer) -> Idle {
        let mut servers = self.0.lock();
        servers.get(server).cloned().unwrap_or_else(|| servers.entry(server.clone()).or_default().clone())
    }

    /// Closes the connections that have been idle for too long, or that the service has closed.
    pub(super) fn sweep(&self) {
        for idle in self.0.lock().values() {
            idle.lock()
                .retain_mut(|(since, connection)| since.elapsed() < IDLE_MAX && connection.is_reusable());
        }
    }
}

pub(super) async fn upgrade(response: &mut Response<UpstreamBody>) -> Result<Upgraded> {
    let upgraded = hyper::upgrade::on(&mut *response);
    let connection = response.body_mut().connection.as_mut().context("the connection is closed")?;
    Ok(connection.wait_for(upgraded).await?)
}

impl Body for UpstreamBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let UpstreamBody { body, connection: Some(connection), stream, in_flight, .. } = self.get_mut()
        else {
            return Poll::Ready(None);
        };
        let _permit = ready!(in_flight.poll_acquire(context));
        let frame = ready!(connection.drive(context, |context| Pin::new(&mut *body).poll_frame(context)));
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

impl Drop for UpstreamBody {
    fn drop(&mut self) {
        if let Some(mut connection) = self.connection.take()
            && connection.is_reusable()
        {
            let mut idle = self.idle.lock();
            if idle.len() < IDLE_CONNECTIONS_MAX {
                idle.push((Instant::now(), connection));
            }
        }
    }
}
