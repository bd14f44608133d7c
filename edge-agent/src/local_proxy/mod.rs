//! A loopback HTTP proxy that adds the access token to the requests of an unmodified player (`docs/local-proxy.md`).
//! Like [`crate::access`], it runs as the player's user, outside the agent.
//!
//! ```text
//!   server.rs ──▶ forward.rs ──▶ download.rs ──▶ retry.rs ──▶ pool.rs ──▶ the site
//!   (admission)    │              (resume)        ├─ tokens.rs ◀── renewal.rs
//!                  └─ headers.rs, playlist.rs     └─ throttle.rs
//! ```
//!
//! Invariants:
//! - The token goes only to the origins in `routes.rs`. Neither the token nor the secret is logged.
//! - A request with an unsafe method is repeated only if it cannot have reached the service.
//! - The site decides who may play: a request is sent even if there is no token.

mod body;
mod download;
mod forward;
mod headers;
mod playlist;
mod pool;
mod problem;
mod renewal;
mod retry;
mod routes;
mod server;
mod throttle;
mod tokens;
mod url_file;

pub use routes::Origin;

use crate::access::{AccessError, Exchange, TokenFile};
use forward::Forwarder;
use renewal::Renewer;
use retry::Upstream;
use routes::Routes;
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokens::Tokens;
use tokio::net::TcpListener;
use url_file::UrlFile;

pub struct Settings {
    pub exchange: Exchange,
    /// The origins besides the site's own.
    pub origins: Vec<Origin>,
    /// Must be a loopback address.
    pub listen: SocketAddr,
    /// Without it, the proxy shares the default directory and the session of `access-token`.
    pub url_file: Option<PathBuf>,
    /// How long a request is retried.
    pub retry_for: Duration,
    pub playlist_bytes_max: usize,
}

#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("the site's URL is invalid: {0}")]
    Site(#[from] url::ParseError),
    #[error(transparent)]
    File(#[from] AccessError),
    #[error("another proxy is using `{}`", .0.display())]
    Locked(PathBuf),
    #[error("cannot listen on {address}: {source}")]
    Listen { address: SocketAddr, source: io::Error },
}

pub struct LocalProxy {
    url_file: UrlFile,
    listener: TcpListener,
    address: SocketAddr,
    forwarder: Arc<Forwarder>,
    renewer: Renewer,
}

impl LocalProxy {
    /// Listens, and writes the URL file. Neither the agent nor the site has to be reachable.
    pub fn bind(settings: Settings) -> Result<Self, StartError> {
        let Settings { exchange, origins, listen, url_file, retry_for, playlist_bytes_max } = settings;
        let token_path = url_file.as_ref().map(|path| path.with_added_extension("token"));
        let token_file = TokenFile::new(exchange.clone(), token_path)?;
        let url_file =
            UrlFile::open(url_file.unwrap_or_else(|| token_file.path().with_added_extension("url")))?;
        let routes = Routes::new(&exchange.site, &origins, url_file.secret())?;
        let (listener, address) = server::listen(listen, url_file.previous_port())
            .map_err(|source| StartError::Listen { address: listen, source })?;
        url_file.publish(address)?;
        let tokens = Arc::new(Tokens::default());
        let renewer = Renewer::new(tokens.clone(), token_file, exchange.socket.clone());
        let forwarder =
            Arc::new(Forwarder::new(routes, Upstream::new(exchange, tokens, retry_for), playlist_bytes_max));
        Ok(LocalProxy { url_file, listener, address, forwarder, renewer })
    }

    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    #[must_use]
    pub fn url_file(&self) -> &Path {
        self.url_file.path()
    }

    /// Dropping the future removes the URL file.
    pub async fn serve(self) -> Infallible {
        tokio::select! {
            never = server::accept(&self.listener, &self.forwarder) => never,
            never = self.renewer.run() => never,
            never = self.forwarder.upstream.pool.close_idle() => never,
        }
    }
}
