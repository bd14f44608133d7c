//! The CA certificates used to verify servers. A CA file is reloaded for each connection, and the system's store after
//! a few seconds, so renewing them needs no restart.

use super::boot_clock::Instant;
use super::trusted_clock::{TrustedClock, unix_time};
use events::time::Timestamp;
use fileio::text_file::read_pem;
use parking_lot::Mutex;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::CryptoProvider;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, OtherError, RootCertStore, SignatureScheme,
};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const CHAIN_LENGTH_MAX: usize = 6;
const SYSTEM_ROOTS_MAX_AGE: Duration = Duration::from_secs(5);

/// Loads the CA certificates in `file`, or the system's. Certificates that this version cannot use are skipped.
pub fn read(file: Option<&Path>) -> io::Result<RootCertStore> {
    let certificates = match file {
        Some(file) => {
            let found: Result<_, _> = CertificateDer::pem_slice_iter(read_pem(file)?.as_bytes()).collect();
            found.map_err(io::Error::other)?
        }
        None => rustls_native_certs::load_native_certs().certs,
    };
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates);
    Ok(roots)
}

/// The system's store has hundreds of files. Loading it for each of a burst of connections would stall playback.
fn cached_system_roots() -> io::Result<RootCertStore> {
    static CACHE: Mutex<Option<(Instant, RootCertStore)>> = Mutex::new(None);
    let mut cache = CACHE.lock();
    if let Some((loaded, roots)) = &*cache
        && loaded.elapsed() < SYSTEM_ROOTS_MAX_AGE
    {
        return Ok(roots.clone());
    }
    let roots = read(None)?;
    *cache = Some((Instant::now(), roots.clone()));
    Ok(roots)
}

/// Like [`read`], but a file without a usable certificate is an error.
pub fn read_required(file: &Path) -> io::Result<RootCertStore> {
    let roots = read(Some(file))?;
    if roots.is_empty() { Err(io::Error::other("it contains no PEM certificate")) } else { Ok(roots) }
}

/// Parses CA certificates in DER, all of which must be usable.
pub fn parse(certificates: &[Vec<u8>]) -> Result<RootCertStore, Error> {
    let mut roots = RootCertStore::empty();
    certificates.iter().try_for_each(|der| roots.add(der.as_slice().into()))?;
    Ok(roots)
}

/// The CAs that may issue a server's certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Roots {
    System,
    File(PathBuf),
    /// Certificates in DER, from a trust bundle.
    Listed(Vec<Vec<u8>>),
    /// Accepts every certificate. Only for downloading a public document that has its own signature.
    Unverified,
}

impl Roots {
    #[must_use]
    pub fn of(file: Option<&Path>) -> Self {
        file.map_or(Roots::System, |file| Roots::File(file.to_owned()))
    }
}

/// A TLS configuration that loads `roots` for each connection, and checks validity periods against `clock`.
pub fn client_config(roots: Roots, clock: &TrustedClock) -> Result<ClientConfig, Error> {
    build_config(roots, clock, Dates::Checked)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dates {
    Checked,
    /// Only for a provisional connection, which carries nothing but a time request.
    Ignored,
}

/// The cryptography of all TLS connections.
#[expect(deprecated, reason = "ring has no post-quantum key exchange; see docs/internals/decisions.md")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}

pub fn build_config(roots: Roots, clock: &TrustedClock, dates: Dates) -> Result<ClientConfig, Error> {
    let provider = provider();
    let verifier = Verifier {
        roots,
        dates,
        clock: clock.clone(),
        algorithms: provider.signature_verification_algorithms,
    };
    let mut config = ClientConfig::builder_with_details(provider, Arc::new(clock.clone()))
        .with_safe_default_protocol_versions()?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth();
    // A resumed session presents no certificate, so a removed CA would still be trusted.
    config.resumption = Resumption::disabled();
    Ok(config)
}

#[derive(Debug, thiserror::Error)]
#[error("the certificate is for another name, and is not trusted")]
struct UnknownIssuerAndName;

/// Whether the certificate has nothing to do with the expected server, like that of a captive portal.
#[must_use]
pub fn is_foreign_certificate(error: &Error) -> bool {
    matches!(error, Error::InvalidCertificate(CertificateError::Other(cause)) if cause.0.is::<UnknownIssuerAndName>())
}

/// The nearest time at which the certificate is valid, if the error is about its dates.
#[must_use]
pub fn valid_time(error: &Error) -> Option<UnixTime> {
    match error {
        Error::InvalidCertificate(
            CertificateError::ExpiredContext { not_after: time, .. }
            | CertificateError::NotValidYetContext { not_before: time, .. },
        ) => Some(*time),
        _ => None,
    }
}

/// Wraps the rustls verifier, and reloads the root certificates each time.
#[derive(Debug)]
struct Verifier {
    roots: Roots,
    clock: TrustedClock,
    dates: Dates,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let roots = match &self.roots {
            Roots::File(file) => read_required(file)
                .map_err(|error| format!("cannot use `ca_file` `{}`: {error}", file.display())),
            Roots::System => cached_system_roots().map_err(|error| error.to_string()),
            Roots::Listed(certificates) => Ok(parse(certificates)?),
            Roots::Unverified => return Ok(ServerCertVerified::assertion()),
        };
        let roots = roots.map_err(Error::General)?;
        let certificate = ParsedCertificate::try_from(certificate)?;
        let verify_at = |now| {
            verify_server_cert_signed_by_trust_anchor(
                &certificate,
                &roots,
                intermediates,
                now,
                self.algorithms.all,
            )
        };
        let alternative = self.clock.for_certificate().alternative.map(unix_time);
        let issuer = verify_at(now).or_else(|error| alternative.map_or(Err(error), verify_at));
        // Dates are checked first, and would hide a wrong issuer. Each certificate of the chain can narrow the period.
        let undated = (0..=intermediates.len().min(CHAIN_LENGTH_MAX)).fold(issuer.clone(), |result, _| {
            result.or_else(|error| valid_time(&error).map_or(Err(error), verify_at))
        });
        let issuer = if self.dates == Dates::Ignored { undated } else { undated.and(issuer) };
        if issuer.is_ok()
            && self.dates == Dates::Checked
            && self.clock.authenticated().is_none()
            && let Some(end) = verify_at(UnixTime::since_unix_epoch(std::time::Duration::MAX))
                .err()
                .as_ref()
                .and_then(valid_time)
        {
            let end = Timestamp::from_millis(end.as_secs().saturating_mul(1_000));
            self.clock.update(|timekeeper, _| timekeeper.note_accepted_certificate(end));
        }
        match (issuer, verify_server_name(&certificate, name)) {
            (Err(_), Err(_)) => {
                Err(CertificateError::Other(OtherError(Arc::new(UnknownIssuerAndName))).into())
            }
            (issuer, name) => issuer.and(name).map(|()| ServerCertVerified::assertion()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
