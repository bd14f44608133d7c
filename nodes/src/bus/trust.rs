//! Decides which NATS server certificates are trusted.
//!
//! Invariant: with a configured CA, nothing is sent unencrypted. A server's greeting is not encrypted, so a man in the
//! middle could otherwise strip the server's TLS requirement and read the login.

use crate::config::NatsConfig;
use crate::tls::{TlsError, provider, roots, roots_of_this_host};
use platform::reloadable::Reloadable;
use std::io;
use std::sync::Arc;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

/// The CAs that a node trusts for NATS servers.
pub enum Trust {
    /// The system's CAs, loaded only if a server requires TLS.
    System,
    /// Only the configured CA. TLS is required.
    Authority(Reloadable<Arc<ClientConfig>>),
}

impl Trust {
    pub fn of(config: &NatsConfig) -> Result<Trust, TlsError> {
        let Some(file) = config.ca_file.clone() else { return Ok(Trust::System) };
        let authority = Reloadable::load([file.clone()], move || {
            client(roots(&file)?).map_err(|e| TlsError::Unfit { file: file.clone(), why: e.to_string() })
        });
        authority.map(Trust::Authority)
    }

    pub(super) fn demands_tls(&self) -> bool {
        matches!(self, Trust::Authority(_))
    }

    pub(super) fn client(&self) -> io::Result<Arc<ClientConfig>> {
        match self {
            Trust::System => client(roots_of_this_host("nats.ca_file").map_err(io::Error::other)?),
            Trust::Authority(config) => Ok(config.current()),
        }
    }
}

fn client(roots: RootCertStore) -> io::Result<Arc<ClientConfig>> {
    let builder = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    let mut config = builder.map_err(io::Error::other)?.with_root_certificates(roots).with_no_client_auth();
    // A resumed session shows no certificate, so an expired one would pass.
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}
