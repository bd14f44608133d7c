//! Sends one request on a new connection. The response body drives that connection, so a stream is a single task, reads only
//! as fast as its client does, and disconnects when it is dropped.

use crate::config::HttpServer;
use crate::decision::Stream;
use anyhow::{Context as _, Result};
use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::client::conn::http1;
use hyper::upgrade::Upgraded;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::PollSemaphore;

/// Also the limit for response headers. A larger buffer saves CPU time, but every open stream has one.
const BUFFER_BYTES: usize = 16 * 1024;
const CONNECT_WITHIN: Duration = Duration::from_secs(5);

pub(super) struct UpstreamBody {
    body: Incoming,
    connection: Connection,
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

/// None once it has finished. Its errors also reach the response or the body.
struct Connection(Option<Pin<Box<dyn Future<Output = hyper::Result<()>> + Send>>>);

impl Connection {
    /// Makes progress on the connection if `poll` has to wait for it.
    fn drive<T>(&mut self, context: &mut Context, mut poll: impl FnMut(&mut Context) -> Poll<T>) -> Poll<T> {
        if let Poll::Ready(value) = poll(context) {
            return Poll::Ready(value);
        }
        self.0.take_if(|connection| connection.as_mut().poll(context).is_ready());
        poll(context)
    }

    async fn wait_for<F: Future>(&mut self, future: F) -> F::Output {
        let mut future = pin!(future);
        poll_fn(|context| self.drive(context, |context| future.as_mut().poll(context))).await
    }
}

/// The response has no time limit, because it may be a long poll. The reverse proxy has one.
pub(super) async fn send(
    server: &HttpServer,
    request: Request<Incoming>,
    stream: Option<Arc<Stream>>,
) -> Result<Response<UpstreamBody>> {
    let socket = tokio::time::timeout(CONNECT_WITHIN, TcpStream::connect(server.host_and_port())).await;
    let socket = socket.context("cannot connect")?.context("cannot connect")?;
    socket.set_nodelay(true)?;
    let (mut sender, connection) = http1::Builder::new()
        .max_buf_size(BUFFER_BYTES)
        .preserve_header_case(true)
        .title_case_headers(true)
        .handshake(TokioIo::new(socket))
        .await?;
    let mut connection = Connection(Some(Box::pin(connection.with_upgrades())));
    let response = connection.wait_for(sender.send_request(request)).await?;
    let in_flight = PollSemaphore::new(Arc::new(Semaphore::new(1)));
    Ok(response.map(|body| UpstreamBody { body, connection, stream, in_flight }))
}

pub(super) async fn upgrade(response: &mut Response<UpstreamBody>) -> hyper::Result<Upgraded> {
    let upgraded = hyper::upgrade::on(&mut *response);
    response.body_mut().connection.wait_for(upgraded).await
}

impl Body for UpstreamBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let UpstreamBody { body, connection, stream, in_flight } = self.get_mut();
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
