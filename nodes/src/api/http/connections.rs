//! Limits API connections, in total and per address, without ever refusing a new one.
//!
//! Each connection uses a file descriptor, and a node that runs out of them cannot write its log. When all slots are
//! taken, a new connection evicts the least recently used idle connection or, if none is idle, the oldest. A client
//! that does not read its response is also disconnected.

use crate::connection_limiter::{Bounds, ConnectionLimiter, network_of};
use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::Extensions;
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use http_body::{Frame, SizeHint};
use parking_lot::Mutex;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

/// A client that does not read what was written for it within this time is disconnected.
const WRITE_WITHIN: Duration = Duration::from_secs(30);

/// Lingering close: after this end shuts down, incoming data is drained for this long, with a bounded number of
/// consecutive reads.
const LINGERS: Duration = Duration::from_secs(2);
const READS_AT_ONCE: usize = 16;

#[derive(Clone)]
pub(in crate::api) struct ApiConnections(Arc<Inner>);

struct Inner {
    limiter: Mutex<ConnectionLimiter<IpAddr, Arc<Connection>>>,
    /// A logical clock for finding the least recently used connection.
    uses: AtomicU64,
}

/// One connection in the limiter.
struct Connection {
    gone: CancellationToken,
    under_way: AtomicUsize,
    used: AtomicU64,
}

/// A connection's slot in the limiter, released on drop.
pub(in crate::api) struct ConnectionSlot {
    connections: ApiConnections,
    number: u64,
    connection: Arc<Connection>,
}

impl ApiConnections {
    /// Creates a limiter with `connections` slots. One address can use at most half of them.
    pub fn new(connections: usize) -> Self {
        let bounds = Bounds { all: connections, share: connections.div_ceil(2) };
        ApiConnections(Arc::new(Inner {
            limiter: Mutex::new(ConnectionLimiter::new(bounds)),
            uses: AtomicU64::new(0),
        }))
    }

    /// Acquires a slot, evicting another connection if necessary.
    pub fn enter(&self, address: IpAddr) -> Arc<ConnectionSlot> {
        let (gone, used) = (CancellationToken::new(), AtomicU64::new(self.next_use()));
        let connection = Arc::new(Connection { gone, under_way: AtomicUsize::new(0), used });
        let address = network_of(address);
        let mut limiter = self.0.limiter.lock();
        let rank = |connection: &Arc<Connection>| {
            (connection.under_way.load(Ordering::Relaxed) > 0, connection.used.load(Ordering::Relaxed))
        };
        if let Some(pushed_out) = limiter.make_room(address, rank) {
            pushed_out.gone.cancel();
        }
        let mut own = 0;
        limiter.enter(address, |number| {
            own = number;
            connection.clone()
        });
        Arc::new(ConnectionSlot { connections: self.clone(), number: own, connection })
    }

    fn next_use(&self) -> u64 {
        self.0.uses.fetch_add(1, Ordering::Relaxed)
    }
}

impl ConnectionSlot {
    /// Wraps the connection's stream so that it closes when the connection is evicted.
    pub fn guard<I>(&self, stream: I) -> GuardedStream<I> {
        GuardedStream {
            stream,
            gone: Box::pin(self.connection.gone.clone().cancelled_owned()),
            waits: None,
            lingers: None,
        }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        self.connections.0.limiter.lock().leave(self.number);
    }
}

/// A request in progress, until the last byte of its response is sent.
struct ActiveRequest(Arc<ConnectionSlot>);

impl ActiveRequest {
    fn begin(extensions: &Extensions) -> Option<ActiveRequest> {
        let place = extensions.get::<Arc<ConnectionSlot>>()?.clone();
        place.connection.under_way.fetch_add(1, Ordering::Relaxed);
        Some(ActiveRequest(place))
    }
}

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        let ConnectionSlot { connections, connection, .. } = &*self.0;
        connection.used.store(connections.next_use(), Ordering::Relaxed);
        connection.under_way.fetch_sub(1, Ordering::Relaxed);
    }
}

/// Middleware that marks the connection as in use.
pub(in crate::api) async fn visit(request: Request, next: Next) -> Response {
    let visit = ActiveRequest::begin(request.extensions());
    next.run(request).await.map(|body| Body::new(TrackedBody { body, _visit: visit }))
}

/// A response body that keeps its request active until it has been sent.
struct TrackedBody {
    body: Body,
    _visit: Option<ActiveRequest>,
}

impl HttpBody for TrackedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A stream that closes when it is evicted, or when the peer stops reading for too long.
pub(in crate::api) struct GuardedStream<I> {
    stream: I,
    gone: Pin<Box<WaitForCancellationFutureOwned>>,
    waits: Option<Pin<Box<Sleep>>>,
    /// Set after this end shuts down: the deadline for draining incoming data.
    lingers: Option<Pin<Box<Sleep>>>,
}

impl<I> GuardedStream<I> {
    fn is_gone(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        match self.gone.as_mut().poll(cx) {
            Poll::Ready(()) => Err(io::Error::from(io::ErrorKind::ConnectionAborted)),
            Poll::Pending => Ok(()),
        }
    }

    /// Applies the write timeout to the result of a write.
    fn timed<T>(&mut self, cx: &mut Context<'_>, written: Poll<io::Result<T>>) -> Poll<io::Result<T>> {
        if written.is_ready() {
            self.waits = None;
            return written;
        }
        let waits = self.waits.get_or_insert_with(|| Box::pin(sleep(WRITE_WITHIN)));
        ready!(waits.as_mut().poll(cx));
        Poll::Ready(Err(io::Error::from(io::ErrorKind::TimedOut)))
    }
}

impl<I: AsyncRead + Unpin> AsyncRead for GuardedStream<I> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.is_gone(cx)?;
        Pin::new(&mut self.stream).poll_read(cx, into)
    }
}

impl<I: AsyncRead + Unpin> GuardedStream<I> {
    /// Drains incoming data. Closing a socket with unread data resets the connection, and the peer may then lose a
    /// response that it has not read yet.
    fn hear_out(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let lingers = self.lingers.get_or_insert_with(|| Box::pin(sleep(LINGERS)));
        let mut space = [0; 4096];
        // Bounded, so that a fast sender does not occupy this thread.
        for _ in 0..READS_AT_ONCE {
            if lingers.as_mut().poll(cx).is_ready() {
                return Poll::Ready(Ok(()));
            }
            let mut into = ReadBuf::new(&mut space);
            match ready!(Pin::new(&mut self.stream).poll_read(cx, &mut into)) {
                Ok(()) if !into.filled().is_empty() => {}
                Ok(()) | Err(_) => return Poll::Ready(Ok(())),
            }
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

impl<I: AsyncRead + AsyncWrite + Unpin> AsyncWrite for GuardedStream<I> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.is_gone(cx)?;
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.timed(cx, written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.is_gone(cx)?;
        let flushed = Pin::new(&mut self.stream).poll_flush(cx);
        self.timed(cx, flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.lingers.is_none() {
            let shut = Pin::new(&mut self.stream).poll_shutdown(cx);
            ready!(self.timed(cx, shut))?;
        }
        if self.gone.as_mut().poll(cx).is_ready() {
            return Poll::Ready(Ok(()));
        }
        self.hear_out(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    fn address(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    fn request_of(place: &Arc<ConnectionSlot>) -> ActiveRequest {
        let mut extensions = Extensions::new();
        extensions.insert(place.clone());
        ActiveRequest::begin(&extensions).unwrap()
    }

    #[tokio::test]
    async fn a_new_connection_evicts_the_least_recently_used_idle_one() {
        let connections = ApiConnections::new(4);
        let places: Vec<_> = (0..4).map(|n| connections.enter(address(n))).collect();
        let in_use = request_of(&places[0]);
        drop(request_of(&places[1]));
        let is_gone = |n: usize| places[n].connection.gone.is_cancelled();
        let _new = connections.enter(address(9));
        assert!(!is_gone(0) && !is_gone(1) && is_gone(2) && !is_gone(3));
        drop(in_use);
        let _newer = connections.enter(address(8));
        assert!(!is_gone(0) && !is_gone(1) && is_gone(3), "the first was used last");
    }

    #[tokio::test]
    async fn one_address_evicts_its_own_connections_and_never_all_others() {
        let connections = ApiConnections::new(4);
        let operator = connections.enter(address(1));
        let limiter: Vec<_> = (0..50).map(|_| connections.enter(address(2))).collect();
        let busy: Vec<_> = limiter.iter().map(request_of).collect();
        let more: Vec<_> = (0..50).map(|_| connections.enter(address(2))).collect();
        assert!(!operator.connection.gone.is_cancelled());
        let here = limiter.iter().chain(&more).filter(|place| !place.connection.gone.is_cancelled()).count();
        assert_eq!(here, 2);
        drop(busy);
    }

    #[tokio::test]
    async fn an_evicted_connection_closes_immediately() {
        let connections = ApiConnections::new(1);
        let place = connections.enter(address(1));
        let (near, mut far) = tokio::io::duplex(64);
        let mut stream = place.guard(near);
        let reads = tokio::spawn(async move { stream.read_u8().await });
        let _other = connections.enter(address(2));
        assert_eq!(reads.await.unwrap().unwrap_err().kind(), io::ErrorKind::ConnectionAborted);
        assert_eq!(far.read(&mut [0]).await.unwrap(), 0, "the other end sees it closed");
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_does_not_read_its_answer_is_disconnected() {
        let connections = ApiConnections::new(1);
        let (near, mut far) = tokio::io::duplex(64);
        let mut stream = connections.enter(address(1)).guard(near);
        stream.write_all(&[0; 64]).await.unwrap();
        let reads_late = async {
            tokio::time::sleep(WRITE_WITHIN / 2).await;
            far.read_exact(&mut [0; 64]).await.unwrap();
        };
        let (written, ()) = tokio::join!(stream.write_all(&[1; 64]), reads_late);
        written.unwrap();
        let error = stream.write_all(&[2; 64]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
    }
}
