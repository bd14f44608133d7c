//! The peer RPC server. It checks TLS, the member's name and the stream's headers, in that order, before it reads any
//! call.

use super::codec::{BytesCodec, FRAME_BYTES_MAX, LINE_PATH, encode_malformed, encode_reply, split_call};
use super::counters::PeerCounters;
use super::handshakes::PendingHandshakes;
use super::identity::{LineHead, ProvenPeer, prove};
use super::message::{PeerRequest, decode};
use super::{PeerReply, PeerService, Roster, identity::IdentityError};
use crate::rare_log::RareLog;
use crate::supervisor::Supervisor;
use crate::tls::{ReloadingTls, TrustedStream};
use bytes::Bytes;
use events::ids::{ClusterId, NodeId};
use futures::{FutureExt, StreamExt};
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::task::{AbortHandle, JoinHandle};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use tokio_stream::wrappers::ReceiverStream;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::server::Grpc;
use tonic::transport::Server;
use tonic::transport::server::Connected;
use tonic::{Status, Streaming};
use tower::service_fn;

/// A handshake that takes longer is aborted. Three round trips over the longest distance fit.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(3);
/// Authenticated connections that may wait to be served.
const PROVEN_MAX: usize = 64;
/// The maximum number of concurrent calls handled per stream. Further calls wait in the socket.
const UNDER_WAY_MAX: usize = 64;
/// Removed members may hold this many connections in all, on which they are only told of their removal.
const REMOVED_CONNECTIONS_MAX: usize = 32;

/// This node's identity, with which callers are checked.
#[derive(Clone)]
struct PeerCheck {
    cluster: ClusterId,
    own: NodeId,
    roster: Arc<Roster>,
    counters: Arc<PeerCounters>,
    /// Separate for each stage, so that a port scan does not hide a member with the wrong name.
    refusals: Arc<Refusals>,
    removed_slots: Arc<Semaphore>,
}

struct Refusals {
    handshakes: RareLog,
    names: RareLog,
    heads: RareLog,
}

/// A node's peer RPC server, which runs until [`PeerServer::stop`].
pub struct PeerServer {
    stop: watch::Sender<bool>,
    listening: JoinHandle<()>,
    task: JoinHandle<()>,
}

impl PeerServer {
    /// Serves `service` on `listener` to the other members of `cluster`.
    pub fn start(
        supervisor: &Supervisor,
        listener: TcpListener,
        tls: ReloadingTls<rustls::ServerConfig>,
        (cluster, own): (ClusterId, NodeId),
        roster: Arc<Roster>,
        counters: Arc<PeerCounters>,
        service: Arc<dyn PeerService>,
    ) -> Self {
        let (stop, stopping) = watch::channel(false);
        let rare = RareLog::once_a_minute;
        let refusals = Arc::new(Refusals { handshakes: rare(), names: rare(), heads: rare() });
        let removed_slots = Arc::new(Semaphore::new(REMOVED_CONNECTIONS_MAX));
        let gate = PeerCheck { cluster, own, roster, counters, refusals, removed_slots };
        let (proven, incoming) = mpsc::channel(PROVEN_MAX);
        let listening =
            supervisor.spawn("peer listener", accept(listener, tls, gate.clone(), proven, stopping.clone()));
        let endpoint = Endpoint { gate, service, stopping: stopping.clone() };
        let endpoint = service_fn(move |request| serve_line(endpoint.clone(), request).boxed());
        let task = supervisor.spawn("peer server", async move {
            let mut until = stopping;
            let until = async move {
                let _ = until.wait_for(|stopping| *stopping).await;
            };
            let incoming = ReceiverStream::new(incoming);
            let server = Server::builder()
                .initial_stream_window_size(Some(4 << 20))
                .initial_connection_window_size(Some(4 << 20))
                .http2_keepalive_interval(Some(Duration::from_secs(5)));
            if let Err(error) = server.serve_with_incoming_shutdown(endpoint, incoming, until).await {
                tracing::error!(%error, "the peer server stopped");
            }
        });
        PeerServer { stop, listening, task }
    }

    /// Stops at once, and releases the port. Peers retry interrupted calls elsewhere.
    pub async fn stop(self) {
        self.stop.send_replace(true);
        self.task.abort();
        let _ = tokio::join!(self.listening, self.task);
    }
}

async fn accept(
    listener: TcpListener,
    tls: ReloadingTls<rustls::ServerConfig>,
    gate: PeerCheck,
    proven: mpsc::Sender<Result<ProvenStream, io::Error>>,
    mut stopping: watch::Receiver<bool>,
) {
    let handshakes = PendingHandshakes::default();
    let crowded = RareLog::default();
    loop {
        let (stream, from) = tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a peer connection");
                    tokio::time::sleep(Duration::from_millis(50)).await;
                    continue;
                }
            },
            // The value changes only once: on a stop request, or when the server is dropped.
            _ = stopping.changed() => return,
        };
        let (tls, own_gate, proven) = (tls.clone(), gate.clone(), proven.clone());
        let pushed_out = handshakes.enter(from.ip(), |place| {
            let handshake = async move {
                let shaken = shake_hands(stream, from, &tls, &own_gate).await;
                drop(place);
                shaken
            };
            spawn_handshake(handshake, proven)
        });
        if pushed_out {
            PeerCounters::count(&gate.counters.handshakes_pushed_out);
            if let Some(before) = crowded.may_speak() {
                tracing::warn!(%from, more = before, "too many connections are in the TLS handshake; dropping the oldest");
            }
        }
    }
}

/// The handshake can be aborted. A second task, which cannot, passes on the authenticated connection.
fn spawn_handshake(
    handshake: impl Future<Output = Option<ProvenStream>> + Send + 'static,
    proven: mpsc::Sender<Result<ProvenStream, io::Error>>,
) -> AbortHandle {
    let handshake = tokio::spawn(handshake);
    let abort = handshake.abort_handle();
    tokio::spawn(async move {
        if let Ok(Some(stream)) = handshake.await {
            let _ = proven.send(Ok(stream)).await;
        }
    });
    abort
}

/// TLS and the member's name; nothing that the peer sends after the handshake is read here.
async fn shake_hands(
    stream: TcpStream,
    from: SocketAddr,
    tls: &ReloadingTls<rustls::ServerConfig>,
    gate: &PeerCheck,
) -> Option<ProvenStream> {
    let _ = stream.set_nodelay(true);
    let (config, trust) = tls.current();
    let shaken = tokio::time::timeout(HANDSHAKE_WITHIN, TlsAcceptor::from(config).accept(stream)).await;
    let shaken = shaken.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    let stream = match shaken {
        Ok(stream) => stream,
        Err(error) => {
            PeerCounters::count(&gate.counters.handshakes_refused);
            if let Some(before) = gate.refusals.handshakes.may_speak() {
                tracing::warn!(%from, %error, more = before, "rejected a peer during the TLS handshake");
            }
            return None;
        }
    };
    let proven = prove(gate.cluster, stream.get_ref().1.peer_certificates());
    let proven = proven.and_then(|peer| match gate.roster.welcomes(peer.node) {
        true => Ok((peer, None)),
        false => match gate.removed_slots.clone().try_acquire_owned() {
            Ok(slot) => Ok((peer, Some(slot))),
            Err(_) => Err(IdentityError::Removed { node: peer.node }),
        },
    });
    match proven {
        Ok((peer, slot)) => Some(ProvenStream { stream: trust.guard(stream), peer, _removed_slot: slot }),
        Err(error) => {
            PeerCounters::count(&gate.counters.identities_refused);
            if let Some(before) = gate.refusals.names.may_speak() {
                tracing::warn!(%from, %error, more = before, "rejected a peer because of the name in its certificate");
            }
            None
        }
    }
}

/// A connection that belongs to a member, or to a former one.
struct ProvenStream {
    stream: TrustedStream<TlsStream<TcpStream>>,
    peer: ProvenPeer,
    _removed_slot: Option<OwnedSemaphorePermit>,
}

impl Connected for ProvenStream {
    type ConnectInfo = ProvenPeer;

    fn connect_info(&self) -> ProvenPeer {
        self.peer
    }
}

impl AsyncRead for ProvenStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for ProvenStream {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

/// The one gRPC method.
#[derive(Clone)]
struct Endpoint {
    gate: PeerCheck,
    service: Arc<dyn PeerService>,
    stopping: watch::Receiver<bool>,
}

impl Endpoint {
    /// Checks the headers before any call is read.
    fn check_head(&self, request: &http::Request<Body>) -> Result<ProvenPeer, IdentityError> {
        let peer = request.extensions().get::<ProvenPeer>().copied().ok_or(IdentityError::NoCertificate)?;
        let expected = LineHead { cluster: self.gate.cluster, from: peer.node, to: self.gate.own };
        expected.check(request.headers())?;
        Ok(peer)
    }
}

/// Serves one stream. All its calls are handled in the task that writes the answers, so that none moves between
/// threads.
async fn serve_line(
    endpoint: Endpoint,
    request: http::Request<Body>,
) -> Result<http::Response<Body>, Infallible> {
    let peer = match endpoint.check_head(&request) {
        Ok(peer) => peer,
        Err(error) => {
            PeerCounters::count(&endpoint.gate.counters.heads_refused);
            if let Some(before) = endpoint.gate.refusals.heads.may_speak() {
                tracing::warn!(%error, more = before, "rejected a peer connection because of its headers; run `muster node --check` on that peer");
            }
            return Ok(Status::permission_denied(error.to_string()).into_http());
        }
    };
    // A member that was away during its removal learns of it here. None of its calls is read.
    if !endpoint.gate.roster.welcomes(peer.node) {
        PeerCounters::count(&endpoint.gate.counters.identities_refused);
        let error = IdentityError::Removed { node: peer.node };
        if let Some(before) = endpoint.gate.refusals.names.may_speak() {
            tracing::warn!(%error, more = before, "rejected a peer because of the name in its certificate");
        }
        return Ok(Status::permission_denied(error.to_string()).into_http());
    }
    if request.uri().path() != LINE_PATH {
        return Ok(Status::unimplemented("the peer service has only one method, Line").into_http());
    }
    let line = service_fn(move |calls: tonic::Request<Streaming<Bytes>>| {
        let (endpoint, mut stopping) = (endpoint.clone(), endpoint.stopping.clone());
        let stopped = async move {
            let _ = stopping.wait_for(|stopping| *stopping).await;
        };
        let answers = calls.into_inner().map(move |call| answer(peer, endpoint.clone(), call));
        let answers = answers.buffer_unordered(UNDER_WAY_MAX).take_until(stopped);
        std::future::ready(Ok(tonic::Response::new(answers.boxed())))
    });
    let mut grpc = Grpc::new(BytesCodec)
        .max_decoding_message_size(FRAME_BYTES_MAX)
        .max_encoding_message_size(FRAME_BYTES_MAX);
    Ok(grpc.streaming(line, request).await)
}

async fn answer(peer: ProvenPeer, endpoint: Endpoint, call: Result<Bytes, Status>) -> Result<Bytes, Status> {
    let counters = &endpoint.gate.counters;
    let Some((number, request)) = split_call(call?) else {
        PeerCounters::count(&counters.malformed);
        return Err(Status::invalid_argument("the request has no call number"));
    };
    if !endpoint.gate.roster.welcomes(peer.node) {
        PeerCounters::count(&counters.identities_refused);
        let removed = IdentityError::Removed { node: peer.node };
        return Ok(encode_reply(number, &PeerReply::Refused(removed.to_string())));
    }
    match decode::<PeerRequest>(&request) {
        Ok(request) => {
            let reply = endpoint.service.answer(peer.node, request).await;
            PeerCounters::count(&counters.answered);
            Ok(encode_reply(number, &reply))
        }
        Err(error) => {
            PeerCounters::count(&counters.malformed);
            Ok(encode_malformed(number, &error.to_string()))
        }
    }
}
