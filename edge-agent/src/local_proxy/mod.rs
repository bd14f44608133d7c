//! A loopback HTTP proxy that adds the access token to the requests of an unmodified player (`docs/terminals/players.md`).
//! Like [`crate::access`], it runs as the player's user, outside the agent.
//!
//! ```text
//!   server.rs ──▶ forward.rs ──▶ download.rs ──▶ retry.rs ──▶ pool.rs ──▶ the site
//!   (admission)    │              (resume)        ├─ tokens.rs ◀── renewal.rs
//!                  ├─ playlist/                   └─ throttle.rs
//!                  ├─ transport_stream.rs
//!                  ├─ screen.rs (refusals in a browser)
//!                  └─ headers.rs, cookies.rs, redirects.rs
//! ```
//!
//! Invariants:
//! - The token goes only to the origins in `routes.rs`. Neither the token nor the secret is logged.
//! - A request with an unsafe method is repeated only if it cannot have reached the service.
//! - What the proxy does not understand passes unchanged.
//! - The site decides who may play: a request is sent even if there is no token.

mod body;
mod cookie_prefixes;
mod cookies;
mod download;
mod forward;
mod headers;
mod origins;
mod playlist;
mod pool;
mod problem;
mod redirects;
mod renewal;
mod retry;
mod routes;
mod screen;
mod screen_texts;
mod server;
mod throttle;
mod tokens;
mod transport_stream;
mod url_file;

pub use origins::{Origin, WildcardOrigin};
pub use screen_texts::Texts;

use crate::access::{AccessError, Exchange, TokenFile, keep_fresh};
use forward::Forwarder;
use renewal::Requests;
use retry::Upstream;
use routes::Routes;
use screen::Screen;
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
    pub wildcards: Vec<WildcardOrigin>,
    /// Must be a loopback address.
    pub listen: SocketAddr,
    /// Without it, the proxy shares the default directory and the session of `access-token`.
    pub url_file: Option<PathBuf>,
    /// How long a request is retried. Without it, the failures of an origin are left to the player.
    pub retry_for: Option<Duration>,
    pub playlist_bytes_max: usize,
    pub texts: Texts,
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
    token_file: TokenFile,
}

impl LocalProxy {
    /// Listens, and writes the URL file. Neither the agent nor the site has to be reachable.
    pub fn bind(settings: Settings) -> Result<Self, StartError> {
        let Settings { exchange, origins, wildcards, listen, url_file, retry_for, playlist_bytes_max, texts } =
            settings;
        let token_path = url_file.as_ref().map(|path| path.with_added_extension("token"));
        let token_file = TokenFile::new(exchange.clone(), token_path)?;
        let url_file =
            UrlFile::open(url_file.unwrap_or_else(|| token_file.path().with_added_extension("url")))?;
        let routes = Routes::new(&exchange.site, &origins, &wildcards, url_file.secret())?;
        let (listener, address) = server::listen(listen, url_file.previous_port())
            .map_err(|source| StartError::Listen { address: listen, source })?;
        url_file.publish(address)?;
        let tokens = Arc::new(Tokens::default());
        let screen = Screen::new(exchange.clone(), texts);
        let upstream = Upstream::new(exchange, tokens, retry_for);
        let forwarder = Arc::new(Forwarder::new(routes, upstream, screen, playlist_bytes_max));
        Ok(LocalProxy { url_file, listener, address, forwarder, token_file })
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
        let requests = Requests { tokens: &self.forwarder.upstream.tokens, file: &self.token_file };
        tokio::select! {
            never = server::accept(&self.listener, &self.forwarder) => never,
            never = keep_fresh(&self.token_file, requests) => match never {},
            never = self.forwarder.upstream.pool.close_idle() => never,
        }
    }
}
