//! Loads certificates and keys, and selects the crypto provider, for all of a node's TLS connections.

mod reloading;

pub use reloading::ReloadingTls;
pub(crate) use reloading::{TrustWatch, TrustedStream};

use fileio::text_file::read_pem;
use rustls::RootCertStore;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use zeroize::Zeroizing;

/// Why TLS cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("{}: expected {expected} in PEM: {why}", file.display())]
    File { file: PathBuf, expected: &'static str, why: String },
    #[error("certificate {} does not match its key: {why}", file.display())]
    Unfit { file: PathBuf, why: String },
    #[error(
        "the other members would reject the certificate {}: {why}. Install this node's own certificate and \
         key, and the cluster's ca.pem. To issue new ones, run `muster cluster certify --dir DIR --node \
         {node} --host HOST --out FOLDER` on the machine that has ca.key",
        file.display()
    )]
    Foreign { file: PathBuf, node: u64, why: String },
    #[error("this host has no trusted CA certificates (an image built FROM scratch has none); set `{field}`")]
    NobodyBelieved { field: &'static str },
}

/// The one provider of cryptography for TLS; named explicitly, so that no process-wide default decides.
#[must_use]
#[expect(deprecated, reason = "ring has no post-quantum key exchange; see docs/internals/decisions.md")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

/// Makes [`provider`] the default of the process, which reqwest needs. A second call changes nothing.
pub fn install_provider() {
    let _ = Arc::unwrap_or_clone(provider()).install_default();
}

fn file_error(file: &Path, expected: &'static str, why: &dyn std::fmt::Display) -> TlsError {
    TlsError::File { file: file.to_owned(), expected, why: why.to_string() }
}

fn pem(file: &Path, expected: &'static str) -> Result<Zeroizing<String>, TlsError> {
    read_pem(file).map_err(|e| file_error(file, expected, &e))
}

/// All certificates of a PEM file, at least one.
pub fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let expected = "a certificate";
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem(file, expected)?.as_bytes()).collect();
    let found = found.map_err(|e| file_error(file, expected, &e))?;
    if found.is_empty() { Err(file_error(file, expected, &"none was found")) } else { Ok(found) }
}

/// All CA certificates in a PEM file, at least one.
pub fn roots(file: &Path) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(file)? {
        roots.add(certificate).map_err(|e| file_error(file, "a CA certificate", &e))?;
    }
    Ok(roots)
}

/// The system's trusted CAs, at least one. `field` is the configuration field that could name another CA.
pub fn roots_of_this_host(field: &'static str) -> Result<RootCertStore, TlsError> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    if roots.is_empty() { Err(TlsError::NobodyBelieved { field }) } else { Ok(roots) }
}

/// The private key of a PEM file.
pub fn private_key(file: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    let expected = "a private key";
    PrivateKeyDer::from_pem_slice(pem(file, expected)?.as_bytes()).map_err(|e| file_error(file, expected, &e))
}
