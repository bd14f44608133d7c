//! The API's listener: TLS with optional client certificates, the connection limit, and timeouts for slow clients.

use super::connections::{ApiConnections, ConnectionSlot, GuardedStream, visit};
use crate::api::ApiError;
use crate::api::auth::access::ClientCertificate;
use crate::config::ApiConfig;
use crate::tls::{ReloadingTls, TlsError, TrustWatch, TrustedStream, certificates, private_key, provider};
use axum::middleware::{AddExtension, from_fn};
use axum::{Extension, Router};
use axum_server::Handle;
use axum_server::accept::Accept;
use axum_server::tls_rustls::{RustlsAcceptor, RustlsConfig};
use futures::future::BoxFuture;
use hyper_util::rt::TokioTimer;
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio_rustls::server::TlsStream;
use tower::Layer;

/// A client that does not finish its handshake or its request headers in this time is disconnected.
pub(in crate::api) const HEAD_WITHIN: Duration = Duration::from_secs(10);
/// The maximum number of concurrent streams per HTTP/2 connection.
const STREAMS_MAX: u32 = 32;

/// A server's TLS files, which are reloaded when they change.
#[derive(Clone)]
pub struct TlsFiles {
    pub certificate: PathBuf,
    pub key: PathBuf,
    /// The CA for optional client certificates.
    pub client_authority: Option<PathBuf>,
}

impl TlsFiles {
    fn load(self) -> Result<ReloadingTls<ServerConfig>, ApiError> {
        let files = [self.certificate.clone(), self.key.clone()];
        Ok(ReloadingTls::load(files, self.client_authority.clone(), move |roots| read_tls(&self, roots))?)
    }
}

pub(in crate::api) fn tls(config: &ApiConfig) -> Result<ReloadingTls<ServerConfig>, ApiError> {
    let ApiConfig { certificate, key, client_authority, .. } = config.clone();
    TlsFiles { certificate, key, client_authority }.load()
}

/// Serves another application, such as the console, with the same limits as the API's listener.
pub fn serve_https(
    listener: TcpListener,
    tls: TlsFiles,
    connections: usize,
    app: Router,
) -> Result<BoxFuture<'static, io::Result<()>>, ApiError> {
    let door = ApiAcceptor::new(tls.load()?, connections);
    Ok(serve(listener, door, Handle::new(), app.layer(from_fn(visit)))?)
}

pub(in crate::api) fn serve(
    listener: TcpListener,
    door: ApiAcceptor,
    handle: Handle<SocketAddr>,
    app: Router,
) -> io::Result<BoxFuture<'static, io::Result<()>>> {
    let mut server =
        axum_server::from_tcp(listener)?.acceptor(door).handle(handle).first_request_timeout(HEAD_WITHIN);
    let http = server.http_builder();
    http.http1().timer(TokioTimer::new()).header_read_timeout(HEAD_WITHIN);
    http.http2()
        .timer(TokioTimer::new())
        .max_concurrent_streams(STREAMS_MAX)
        .keep_alive_interval(HEAD_WITHIN)
        .keep_alive_timeout(HEAD_WITHIN);
    Ok(Box::pin(server.serve(app.into_make_service())))
}

fn read_tls(config: &TlsFiles, roots: Arc<RootCertStore>) -> Result<Arc<ServerConfig>, TlsError> {
    let unfit =
        |e: &dyn std::fmt::Display| TlsError::Unfit { file: config.certificate.clone(), why: e.to_string() };
    let builder = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|e| unfit(&e))?;
    let builder = match &config.client_authority {
        None => builder.with_no_client_auth(),
        Some(_) => {
            let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider())
                .allow_unauthenticated()
                .build()
                .map_err(|e| unfit(&e))?;
            builder.with_client_cert_verifier(verifier)
        }
    };
    let chain = certificates(&config.certificate)?;
    let mut tls = builder.with_single_cert(chain, private_key(&config.key)?).map_err(|e| unfit(&e))?;
    tls.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
    Ok(Arc::new(tls))
}

/// Accepts connections, and attaches the client certificate to each request.
#[derive(Clone)]
pub(in crate::api) struct ApiAcceptor {
    tls: ReloadingTls<ServerConfig>,
    connections: ApiConnections,
}

impl ApiAcceptor {
    pub(in crate::api) fn new(tls: ReloadingTls<ServerConfig>, connections: usize) -> Self {
        ApiAcceptor { tls, connections: ApiConnections::new(connections) }
    }
}

type TlsService<S> = <RustlsAcceptor as Accept<GuardedStream<TcpStream>, S>>::Service;

impl<S: Send + 'static> Accept<TcpStream, S> for ApiAcceptor {
    type Stream = TrustedStream<TlsStream<GuardedStream<TcpStream>>>;
    type Service = AddExtension<AddExtension<TlsService<S>, ClientCertificate>, Arc<ConnectionSlot>>;
    type Future = BoxFuture<'static, io::Result<(Self::Stream, Self::Service)>>;

    fn accept(&self, stream: TcpStream, service: S) -> Self::Future {
        let (tls, connections) = (self.tls.clone(), self.connections.clone());
        Box::pin(async move {
            // Otherwise Nagle's algorithm delays a two-part response on a keep-alive connection by 40 ms, until the
            // client acknowledges the first part.
            stream.set_nodelay(true)?;
            let place = connections.enter(stream.peer_addr()?.ip());
            let (config, trust) = tls.current();
            let tls = RustlsAcceptor::new(RustlsConfig::from_config(config)).handshake_timeout(HEAD_WITHIN);
            let (stream, service) = tls.accept(place.guard(stream), service).await?;
            let certificates = stream.get_ref().1.peer_certificates();
            let leaf = certificates.and_then(<[_]>::first).map(|leaf| Arc::new(leaf.clone().into_owned()));
            let trust = if leaf.is_some() { trust } else { TrustWatch::none() };
            let service = Extension(ClientCertificate(leaf)).layer(service);
            Ok((trust.guard(stream), Extension(place).layer(service)))
        })
    }
}
