//! The peer RPC client. It keeps one connection with one stream per peer and traffic class (`Lane`), opened on first
//! use and reopened after a failure.

use super::codec::{BytesCodec, FRAME_BYTES_MAX, LINE_PATH};
use super::identity::{LineHead, certificate_name};
use super::line::PeerStream;
use super::message::{PeerReply, PeerRequest};
use super::{PeerAddress, PeerError, PeerTransport, Reply, chain};
use crate::dial::any_address;
use crate::tls::ReloadingTls;
use events::ids::{ClusterId, NodeId};
use futures::FutureExt;
use futures::future::{BoxFuture, Shared};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::pki_types::ServerName;
use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_util::sync::CancellationToken;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Endpoint;
use tonic::{Code, Request};

/// Small messages have a connection of their own, so that they do not wait behind large ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Lane {
    /// Votes, Raft's heartbeats, status.
    Small,
    /// Entries and forwarded batches.
    Log,
    /// Snapshots and history, in pieces of megabytes.
    Bulk,
}

impl Lane {
    fn of(request: &PeerRequest) -> Lane {
        match request {
            PeerRequest::Append(append) if append.entries.is_empty() => Lane::Small,
            PeerRequest::Append(_) | PeerRequest::Forward(_) => Lane::Log,
            PeerRequest::Snapshot(_)
            | PeerRequest::LogRange { .. }
            | PeerRequest::Authorizers(_)
            | PeerRequest::Selection { .. }
            | PeerRequest::History(_) => Lane::Bulk,
            PeerRequest::Vote(_)
            | PeerRequest::PreVote(_)
            | PeerRequest::TransferLeader(_)
            | PeerRequest::HandOver { .. }
            | PeerRequest::HoldLeadership { .. }
            | PeerRequest::Status
            | PeerRequest::LogStatus
            | PeerRequest::WebhookCursors(_)
            | PeerRequest::Announce(_)
            | PeerRequest::Disks(_)
            | PeerRequest::Fingerprint { .. }
            | PeerRequest::DiskSpace => Lane::Small,
        }
    }
}

/// [`PeerTransport`] over gRPC and mutual TLS.
pub struct TonicTransport {
    cluster: ClusterId,
    own: NodeId,
    tls: ReloadingTls<rustls::ClientConfig>,
    connect_within: Duration,
    lines: Mutex<BTreeMap<(PeerAddress, Lane), PendingStream>>,
    closed: CancellationToken,
}

/// A stream that is open or being opened, shared by all callers. Opening continues after the caller times out, since a
/// call's timeout may be shorter than a handshake over a high-latency link.
type PendingStream = Shared<BoxFuture<'static, Result<Arc<PeerStream>, PeerError>>>;

impl TonicTransport {
    #[must_use]
    pub fn new(
        cluster: ClusterId,
        own: NodeId,
        tls: ReloadingTls<rustls::ClientConfig>,
        connect_within: Duration,
    ) -> Self {
        TonicTransport {
            cluster,
            own,
            tls,
            connect_within,
            lines: Mutex::default(),
            closed: CancellationToken::new(),
        }
    }

    /// Ends all connection attempts and refuses new ones, because some of Raft's tasks outlive its shutdown.
    pub async fn close(&self) {
        self.closed.cancel();
        let lines = std::mem::take(&mut *self.lines.lock());
        futures::future::join_all(lines.into_values()).await;
    }

    async fn exchange(
        &self,
        to: &PeerAddress,
        lane: Lane,
        request: PeerRequest,
        within: Duration,
    ) -> Result<PeerReply, PeerError> {
        let exchange = async { self.line(to, lane).await?.call(&request).await };
        match tokio::time::timeout(within, exchange).await {
            Ok(result) => result,
            Err(_) => Err(PeerError::Timeout { node: to.node, after: within }),
        }
    }

    /// Returns the open stream, or opens a new one if there is none or it has failed.
    fn line(&self, to: &PeerAddress, lane: Lane) -> PendingStream {
        let mut lines = self.lines.lock();
        let known = lines.get(&(to.clone(), lane)).filter(|opening| match opening.peek() {
            None => true,
            Some(opened) => opened.as_ref().is_ok_and(|line| !line.is_broken()),
        });
        if let Some(opening) = known {
            return opening.clone();
        }
        let opening = self.open(to.clone());
        lines.insert((to.clone(), lane), opening.clone());
        opening
    }

    fn open(&self, to: PeerAddress) -> PendingStream {
        let node = to.node;
        let head = LineHead { cluster: self.cluster, from: self.own, to: node };
        let opening = open_line(to, head, self.tls.clone(), self.connect_within);
        let opening = tokio::spawn(self.closed.clone().run_until_cancelled_owned(opening));
        let opened = async move {
            let unreachable = |why| PeerError::Unreachable { node, why };
            let opened = opening.await.map_err(|e| unreachable(e.to_string()))?;
            opened.ok_or_else(|| unreachable("this node has stopped".to_owned()))?
        };
        opened.boxed().shared()
    }
}

/// Connects, authenticates both sides, and sends the stream's headers.
async fn open_line(
    to: PeerAddress,
    head: LineHead,
    tls: ReloadingTls<rustls::ClientConfig>,
    connect_within: Duration,
) -> Result<Arc<PeerStream>, PeerError> {
    let node = to.node;
    let unreachable = |why: &dyn std::fmt::Display| PeerError::Unreachable { node, why: why.to_string() };
    let name = certificate_name(head.cluster, node);
    let server_name = ServerName::try_from(name).map_err(|e| unreachable(&e))?;
    // The connector below does TLS; the URI only names the address.
    let endpoint = Endpoint::from_shared(format!("http://{}", to.address))
        .map_err(|e| unreachable(&e))?
        .connect_timeout(connect_within)
        .initial_stream_window_size(Some(4 << 20))
        .initial_connection_window_size(Some(4 << 20))
        .http2_keep_alive_interval(Duration::from_secs(5))
        .keep_alive_timeout(connect_within);
    // The certificate must carry the peer's name.
    let connector = tower::service_fn(move |_| {
        let (address, server_name, tls) = (to.address.clone(), server_name.clone(), tls.clone());
        async move {
            let stream = any_address(address, TcpStream::connect).await?;
            stream.set_nodelay(true)?;
            let (config, trust) = tls.current();
            let stream = TlsConnector::from(config).connect(server_name, stream).await?;
            io::Result::Ok(TokioIo::new(trust.guard(stream)))
        }
    });
    let channel = endpoint.connect_with_connector(connector).await.map_err(|e| unreachable(&chain(&e)))?;

    let mut grpc = Grpc::new(channel)
        .max_decoding_message_size(FRAME_BYTES_MAX)
        .max_encoding_message_size(FRAME_BYTES_MAX);
    let (line, calls) = PeerStream::new(node);
    let mut request = Request::new(calls);
    head.write(request.metadata_mut());
    let opening = async {
        grpc.ready().await.map_err(|e| unreachable(&chain(&e)))?;
        let path = PathAndQuery::from_static(LINE_PATH);
        grpc.streaming(request, path, BytesCodec).await.map_err(|status| refusal(node, &status))
    };
    match tokio::time::timeout(connect_within, opening).await {
        Ok(answers) => line.listen(answers?.into_inner()),
        Err(_) => return Err(PeerError::Timeout { node, after: connect_within }),
    }
    Ok(Arc::new(line))
}

impl PeerTransport for TonicTransport {
    fn call<'a>(&'a self, to: &'a PeerAddress, request: PeerRequest, within: Duration) -> Reply<'a> {
        Box::pin(self.exchange(to, Lane::of(&request), request, within))
    }

    /// A single stream preserves the order of its calls.
    fn call_in_order<'a>(&'a self, to: &'a PeerAddress, request: PeerRequest, within: Duration) -> Reply<'a> {
        Box::pin(self.exchange(to, Lane::Log, request, within))
    }
}

fn refusal(node: NodeId, status: &tonic::Status) -> PeerError {
    match status.code() {
        Code::PermissionDenied | Code::Unauthenticated => {
            PeerError::Refused { node, why: status.message().to_owned() }
        }
        Code::InvalidArgument | Code::Unimplemented | Code::OutOfRange => {
            PeerError::Malformed { node, why: status.message().to_owned() }
        }
        _ => PeerError::Unreachable { node, why: chain(status) },
    }
}
