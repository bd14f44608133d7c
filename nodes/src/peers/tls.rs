//! Mutual TLS 1.3 with the cluster's own authority; no other authority is trusted.

use crate::config::PeersConfig;
use crate::reloadable::Reloadable;
use crate::tls::{TlsError, certificates, private_key, provider, roots};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, ServerConfig};
use std::sync::Arc;

/// Both ends of the peers' TLS.
#[derive(Clone)]
pub struct PeerTls {
    pub server: Reloadable<Arc<ServerConfig>>,
    pub client: Reloadable<Arc<ClientConfig>>,
}

const ALPN_H2: &[u8] = b"h2";

impl PeerTls {
    pub fn load(config: &PeersConfig) -> Result<Self, TlsError> {
        let files = [config.authority.clone(), config.certificate.clone(), config.key.clone()];
        let (of_server, of_client) = (config.clone(), config.clone());
        Ok(PeerTls {
            server: Reloadable::load(files.clone(), move || server(&of_server))?,
            client: Reloadable::load(files, move || client(&of_client))?,
        })
    }
}

fn server(config: &PeersConfig) -> Result<Arc<ServerConfig>, TlsError> {
    let verifier =
        WebPkiClientVerifier::builder_with_provider(Arc::new(roots(&config.authority)?), provider())
            .build()
            .map_err(|e| unfit(config, &e))?;
    let mut server = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|e| unfit(config, &e))?
        .with_client_cert_verifier(verifier)
        .with_single_cert(certificates(&config.certificate)?, private_key(&config.key)?)
        .map_err(|e| unfit(config, &e))?;
    server.alpn_protocols = vec![ALPN_H2.to_vec()];
    Ok(Arc::new(server))
}

fn client(config: &PeersConfig) -> Result<Arc<ClientConfig>, TlsError> {
    let mut client = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|e| unfit(config, &e))?
        .with_root_certificates(roots(&config.authority)?)
        .with_client_auth_cert(certificates(&config.certificate)?, private_key(&config.key)?)
        .map_err(|e| unfit(config, &e))?;
    client.alpn_protocols = vec![ALPN_H2.to_vec()];
    Ok(Arc::new(client))
}

fn unfit(config: &PeersConfig, why: &dyn std::fmt::Display) -> TlsError {
    TlsError::Unfit { file: config.certificate.clone(), why: why.to_string() }
}
