//! Mutual TLS 1.3 with the cluster's own CA. No other CA is trusted.

use super::identity::prove;
use crate::config::PeersConfig;
use crate::tls::{ReloadingTls, TlsError, certificates, private_key, provider, roots};
use events::ids::{ClusterId, NodeId};
use rustls::pki_types::UnixTime;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};
use std::sync::Arc;

/// Both ends of the peers' TLS.
#[derive(Clone)]
pub struct PeerTls {
    pub server: ReloadingTls<ServerConfig>,
    pub client: ReloadingTls<ClientConfig>,
}

const ALPN_H2: &[u8] = b"h2";

impl PeerTls {
    pub fn load(config: &PeersConfig) -> Result<Self, TlsError> {
        PeerTls::load_if(config, |_| Ok(()))
    }

    /// Like [`PeerTls::load`], but rejects files that the other members would reject, including on renewal.
    pub fn of_member(config: &PeersConfig, cluster: ClusterId, node: NodeId) -> Result<Self, TlsError> {
        PeerTls::load_if(config, move |config| check_member(config, cluster, node))
    }

    fn load_if(
        config: &PeersConfig,
        check: impl Fn(&PeersConfig) -> Result<(), TlsError> + Copy + Send + Sync + 'static,
    ) -> Result<Self, TlsError> {
        let authority = Some(config.authority.clone());
        let files = [config.certificate.clone(), config.key.clone()];
        let (of_server, of_client) = (config.clone(), config.clone());
        Ok(PeerTls {
            server: ReloadingTls::load(files.clone(), authority.clone(), move |roots| {
                check(&of_server).and_then(|()| server(&of_server, roots))
            })?,
            client: ReloadingTls::load(files, authority, move |roots| {
                check(&of_client).and_then(|()| client(&of_client, roots))
            })?,
        })
    }
}

/// Checks this node's certificate as the other members will: its name, and who signed it.
pub fn check_member(config: &PeersConfig, cluster: ClusterId, node: NodeId) -> Result<(), TlsError> {
    let foreign = |why: String| Err(TlsError::Foreign { file: config.certificate.clone(), node, why });
    let chain = certificates(&config.certificate)?;
    match prove(cluster, Some(&chain)) {
        Ok(named) if named.node == node => {}
        Ok(named) => return foreign(format!("it belongs to node {}, but this is node {node}", named.node)),
        Err(_) => return foreign(format!("it does not name a node of cluster {cluster}")),
    }
    // A validity-period error does not indicate a foreign certificate, and the clock may be wrong during boot.
    let roots = Arc::new(roots(&config.authority)?);
    match verifier(config, roots)?.verify_client_cert(&chain[0], &chain[1..], UnixTime::now()) {
        Ok(_)
        | Err(rustls::Error::InvalidCertificate(
            CertificateError::ExpiredContext { .. } | CertificateError::NotValidYetContext { .. },
        )) => Ok(()),
        Err(rustls::Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        )) => foreign(format!("it is not signed by any CA in {}", config.authority.display())),
        Err(error) => foreign(error.to_string()),
    }
}

fn verifier(
    config: &PeersConfig,
    roots: Arc<RootCertStore>,
) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    WebPkiClientVerifier::builder_with_provider(roots, provider()).build().map_err(|e| unfit(config, &e))
}

fn server(config: &PeersConfig, roots: Arc<RootCertStore>) -> Result<Arc<ServerConfig>, TlsError> {
    let mut server = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|e| unfit(config, &e))?
        .with_client_cert_verifier(verifier(config, roots)?)
        .with_single_cert(certificates(&config.certificate)?, private_key(&config.key)?)
        .map_err(|e| unfit(config, &e))?;
    server.alpn_protocols = vec![ALPN_H2.to_vec()];
    Ok(Arc::new(server))
}

fn client(config: &PeersConfig, roots: Arc<RootCertStore>) -> Result<Arc<ClientConfig>, TlsError> {
    let mut client = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(|e| unfit(config, &e))?
        .with_root_certificates(roots)
        .with_client_auth_cert(certificates(&config.certificate)?, private_key(&config.key)?)
        .map_err(|e| unfit(config, &e))?;
    client.alpn_protocols = vec![ALPN_H2.to_vec()];
    Ok(Arc::new(client))
}

fn unfit(config: &PeersConfig, why: &dyn std::fmt::Display) -> TlsError {
    TlsError::Unfit { file: config.certificate.clone(), why: why.to_string() }
}
