//! A service that muster protects, and its clients, on this machine.
//!
//! ```text
//!   player.rs ──▶ demo.rs (forward-auth proxy and content) ──▶ authorizer.rs (a `muster authorizer` process)
//!      └──▶ identity.rs: the license token and proof, from an agent, a simulated terminal or a copy
//! ```

mod authorizer;
mod demo;
mod identity;
mod player;

pub use authorizer::AuthorizerProcess;
pub use demo::DemoService;
pub use identity::Identity;
pub use player::{Player, Reply, Site};

use anyhow::{Context as _, Result};
use std::time::Duration;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// A client for plain HTTP on this machine. It needs no CA certificates, and ignores the environment's proxy.
fn http_client() -> Result<reqwest::Client> {
    nodes_client::tls::install_provider();
    let builder = reqwest::Client::builder().tls_backend_rustls().tls_certs_only([]).no_proxy();
    builder.timeout(REQUEST_TIMEOUT).build().context("creating an HTTP client")
}
