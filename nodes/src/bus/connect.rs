//! Opens a connection to one NATS server: reads its greeting, and starts TLS.

use super::trust::Trust;
use crate::dial::any_address;
use async_nats::{ServerAddr, ServerInfo};
use bytes::BytesMut;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};

pub(super) const DIAL_WITHIN: Duration = Duration::from_secs(2);
/// A full server sends this error right after its greeting.
const SERVER_FULL: &str = "maximum connections exceeded";
/// So does a server at its login rate limit.
const SERVER_THROTTLES: &str = "Connection throttling is active";
pub(super) const REFUSAL_WITHIN: Duration = Duration::from_millis(100);
pub(super) const READ_BYTES: usize = 64 * 1024;

/// A connection to a server, encrypted or not.
pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}
impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// Connects and reads the server's greeting, which says unencrypted whether the server wants TLS.
async fn greeted(address: SocketAddr) -> io::Result<(TcpStream, BytesMut)> {
    let mut stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let mut greeting = BytesMut::with_capacity(READ_BYTES);
    while !greeting.ends_with(b"\r\n") {
        if greeting.len() > READ_BYTES || stream.read_buf(&mut greeting).await? == 0 {
            return Err(io::Error::new(
                io::ErrorKind::InvalidData,
                "the server did not send a NATS greeting",
            ));
        }
    }
    Ok((stream, greeting))
}

/// A connection, its first bytes, and the server's certificates.
pub(super) type Dialled = (Box<dyn Stream>, BytesMut, Vec<CertificateDer<'static>>);

pub(super) async fn dial(server: &ServerAddr, trust: &Trust) -> io::Result<Dialled> {
    let dialled = timeout(DIAL_WITHIN, dial_without_limit(server, trust)).await;
    dialled.unwrap_or_else(|_| Err(timed_out()))
}

pub(super) fn timed_out() -> io::Error {
    io::Error::new(
        io::ErrorKind::TimedOut,
        "timed out; if the server is reachable, check that it does not have `handshake_first: true`",
    )
}

async fn dial_without_limit(server: &ServerAddr, trust: &Trust) -> io::Result<Dialled> {
    let (stream, greeting) = any_address((server.host(), server.port()), greeted).await?;
    secure(server, trust, stream, greeting).await
}

/// A server at one of its limits greets as usual, and then refuses in plain text, even if it requires TLS. Sets
/// [`ServerProbe::accepted`] in either case.
pub(super) async fn dial_for_probe(
    server: &ServerAddr,
    trust: &Trust,
    accepted: &mut Option<(String, u64)>,
) -> io::Result<Dialled> {
    let (mut stream, mut greeting) = any_address((server.host(), server.port()), greeted).await?;
    *accepted =
        server_info(&greeting).filter(|info| info.tls_required).map(|info| (info.server_id, info.client_id));
    let _ = timeout(REFUSAL_WITHIN, stream.read_buf(&mut greeting)).await;
    if String::from_utf8_lossy(&greeting).contains(SERVER_FULL) {
        return Err(io::Error::new(io::ErrorKind::QuotaExceeded, SERVER_FULL));
    }
    secure(server, trust, stream, greeting).await
}

async fn secure(
    server: &ServerAddr,
    trust: &Trust,
    stream: TcpStream,
    greeting: BytesMut,
) -> io::Result<Dialled> {
    if String::from_utf8_lossy(&greeting).contains(SERVER_THROTTLES) {
        return Err(io::Error::new(io::ErrorKind::ResourceBusy, "the server is at its login rate limit"));
    }
    let requires_tls = server_info(&greeting).is_some_and(|info| info.tls_required);
    let offers_tls = server.tls_required() || requires_tls;
    if !trust.demands_tls() && !offers_tls {
        return Ok((Box::new(stream), greeting, Vec::new()));
    }
    let name = ServerName::try_from(server.host().to_owned()).map_err(io::Error::other)?;
    let stream = TlsConnector::from(trust.client()?).connect(name, stream).await.map_err(|error| {
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
        if requires_tls && cause == Some(&rustls::InvalidMessage::InvalidContentType.into()) {
            // The refusal arrived in place of the handshake.
            io::Error::other("the server is at its login rate limit or its connection limit")
        } else if offers_tls {
            error
        } else {
            io::Error::other(format!("`nats.ca_file` is set, but the server does not require TLS: {error}"))
        }
    })?;
    let certificates = stream.get_ref().1.peer_certificates().unwrap_or_default().to_vec();
    Ok((Box::new(stream), greeting, certificates))
}

/// Parses the first line, which a refusal may follow.
fn server_info(greeting: &[u8]) -> Option<ServerInfo> {
    serde_json::from_slice(greeting.strip_prefix(b"INFO ")?.split(|byte| *byte == b'\n').next()?).ok()
}
