//! A TLS configuration that follows its files, and closes open connections when a CA is removed.

use super::{TlsError, roots};
use futures::FutureExt as _;
use futures::future::{BoxFuture, Fuse, FusedFuture as _};
use platform::reloadable::Reloadable;
use platform::ticks;
use rustls::RootCertStore;
use std::io;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A client or server configuration, and the CAs that it trusts.
#[derive(Clone)]
pub struct ReloadingTls<C>(Reloadable<(Arc<C>, Arc<RootCertStore>)>);

impl<C: Send + Sync + 'static> ReloadingTls<C> {
    /// `make` reads the certificate and the key in `own`. It gets the CAs in `authority`.
    pub(crate) fn load(
        own: [PathBuf; 2],
        authority: Option<PathBuf>,
        make: impl Fn(Arc<RootCertStore>) -> Result<Arc<C>, TlsError> + Send + Sync + 'static,
    ) -> Result<Self, TlsError> {
        let loaded = Reloadable::load(own.into_iter().chain(authority.clone()), move || {
            let trusted = Arc::new(authority.as_deref().map_or(Ok(RootCertStore::empty()), roots)?);
            Ok((make(trusted.clone())?, trusted))
        });
        loaded.map(ReloadingTls)
    }

    /// The configuration for one new connection, and the watch that must guard that connection.
    pub(crate) fn current(&self) -> (Arc<C>, TrustWatch) {
        let ((config, trusted), files) = (self.0.current(), self.0.clone());
        // A renewed CA has the same name and key, so it compares equal.
        let is_intact = move |now: &RootCertStore| trusted.roots.iter().all(|ca| now.roots.contains(ca));
        let removed = async move {
            while is_intact(&files.recent().1) {
                ticks::next(CHECK_INTERVAL).await;
            }
        };
        (config, TrustWatch(removed.boxed().fuse()))
    }
}

/// Detects the removal of any CA that was trusted at a connection's handshake. A peer with a certificate from another
/// CA simply reconnects.
pub(crate) struct TrustWatch(Fuse<BoxFuture<'static, ()>>);

impl TrustWatch {
    /// For a connection whose peer presented no certificate.
    pub(crate) fn none() -> Self {
        TrustWatch(std::future::pending().boxed().fuse())
    }

    pub(crate) fn guard<S>(self, stream: S) -> TrustedStream<S> {
        TrustedStream { stream, watch: self }
    }

    fn check(&mut self, cx: &mut Context<'_>) -> io::Result<()> {
        if self.0.is_terminated() || self.0.poll_unpin(cx).is_ready() {
            return Err(io::Error::new(io::ErrorKind::ConnectionAborted, "a trusted CA was removed"));
        }
        Ok(())
    }
}

/// A stream that fails once its [`TrustWatch`] detects a removal.
pub(crate) struct TrustedStream<S> {
    stream: S,
    watch: TrustWatch,
}

impl<S: AsyncRead + Unpin> AsyncRead for TrustedStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.watch.check(cx)?;
        Pin::new(&mut self.stream).poll_read(cx, into)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for TrustedStream<S> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.watch.check(cx)?;
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.watch.check(cx)?;
        Pin::new(&mut self.stream).poll_write_vectored(cx, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
