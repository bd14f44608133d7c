//! The cluster's own certificate authority, which signs the certificates of nodes and operators.
//!
//! A node's certificate names it `node-<n>.<cluster id>.muster`; peers refuse a certificate of another cluster before
//! they read anything else. The operator API uses the same certificate, so it also has the host under which
//! operators reach the node.

use anyhow::{Context, Result, ensure};
use events::ids::{ClusterId, NodeId};
use nodes_api::roles::AccessRole;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose,
};
use zeroize::Zeroizing;

/// The validity of certificates in years; `cluster certify` makes a new one for a node.
const YEARS: i32 = 10;

/// A certificate and its key, both PEM.
pub struct CertificateWithKey {
    pub certificate: String,
    pub key: Zeroizing<String>,
}

/// A cluster's certificate authority (CA), including its signing key.
pub struct Authority {
    name: String,
    issuer: Issuer<'static, KeyPair>,
    own: CertificateWithKey,
    last_year: i32,
}

/// The name in a node's certificate, which its peers check.
#[must_use]
pub fn node_name(cluster: ClusterId, node: NodeId) -> String {
    format!("node-{node}.{cluster}.muster")
}

impl Authority {
    /// Creates a CA. `this_year` is the calendar year in UTC.
    pub fn generate(cluster: ClusterId, this_year: i32) -> Result<Self> {
        Authority::generate_named(members_name(cluster), this_year)
    }

    /// The authority of the cluster's NATS servers. Nodes do not accept its certificates from peers.
    pub fn generate_for_nats(cluster: ClusterId, this_year: i32) -> Result<Self> {
        Authority::generate_named(nats_name(cluster), this_year)
    }

    pub(super) fn generate_named(name: String, this_year: i32) -> Result<Self> {
        let last_year = this_year + YEARS;
        let key = KeyPair::generate().context("generating the cluster's certificate key")?;
        let certificate = self_signed(name.clone(), &key, last_year)?;
        let own = CertificateWithKey { certificate, key: Zeroizing::new(key.serialize_pem()) };
        Ok(Authority { issuer: Issuer::new(params_of(name.clone()), key), name, own, last_year })
    }

    /// The authority of `cluster`, from its stored certificate and key (both PEM).
    pub fn load(cluster: ClusterId, own: CertificateWithKey, this_year: i32) -> Result<Self> {
        Authority::load_named(members_name(cluster), own, this_year)
    }

    /// As [`Authority::load`], for the NATS servers' authority.
    pub fn load_for_nats(cluster: ClusterId, own: CertificateWithKey, this_year: i32) -> Result<Self> {
        Authority::load_named(nats_name(cluster), own, this_year)
    }

    pub(super) fn load_named(name: String, own: CertificateWithKey, this_year: i32) -> Result<Self> {
        use rustls::pki_types::pem::PemObject as _;
        let key = KeyPair::from_pem(&own.key).context("reading the cluster's CA key")?;
        // While the CA is being replaced, the file has both certificates.
        let all: Result<Vec<_>, _> =
            rustls::pki_types::CertificateDer::pem_slice_iter(own.certificate.as_bytes()).collect();
        let certificate = all
            .context("reading the cluster's CA certificate")?
            .into_iter()
            .find(|certificate| holds(certificate, key.public_key_raw()))
            .context("the key does not match the certificate in the same directory")?;
        ensure!(holds(&certificate, name.as_bytes()), "the certificate was not issued to `{name}`");
        Ok(Authority {
            issuer: Issuer::new(params_of(name.clone()), key),
            name,
            own,
            last_year: this_year + YEARS,
        })
    }

    /// The authority's own certificate and key, to store them.
    #[must_use]
    pub fn own(&self) -> &CertificateWithKey {
        &self.own
    }

    /// The CA certificate with a new expiry date. Its name and key are unchanged, so everything that it signed stays
    /// valid.
    pub fn renewed(&self) -> Result<String> {
        self_signed(self.name.clone(), self.issuer.key(), self.last_year)
    }

    /// Issues an API client certificate with the role `role`. It expires at the start of the given `(year, month,
    /// day)`.
    pub fn certify_operator(
        &self,
        cluster: ClusterId,
        role: AccessRole,
        who: &str,
        ends: (i32, u8, u8),
    ) -> Result<CertificateWithKey> {
        let is_label = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        ensure!(
            (1..=63).contains(&who.len()) && who.bytes().all(is_label),
            "`{who}` is not a valid name for a certificate: expected 1 to 63 of a to z, 0 to 9 and `-`"
        );
        let name = format!("{role}.{who}.{cluster}.muster");
        self.certify_client(name.clone(), vec![name], ends)
    }

    /// The day on which this CA's server certificates expire.
    pub(super) fn last_day(&self) -> (i32, u8, u8) {
        (self.last_year, 12, 31)
    }

    pub(super) fn certify_client(
        &self,
        name: String,
        names: Vec<String>,
        ends: (i32, u8, u8),
    ) -> Result<CertificateWithKey> {
        self.sign(name, names, vec![ExtendedKeyUsagePurpose::ClientAuth], ends)
    }

    /// Whether a certificate (DER) has this CA's key identifier, as its own and those that it issued do. The signature is
    /// not verified.
    pub(super) fn is_issuer_of(&self, certificate: &[u8]) -> bool {
        holds(certificate, &params_of(self.name.clone()).key_identifier(self.issuer.key()))
    }

    /// A certificate for one node, as server and client. `host` is the name under which operators and peers reach it.
    pub fn certify_node(&self, cluster: ClusterId, node: NodeId, host: &str) -> Result<CertificateWithKey> {
        let name = node_name(cluster, node);
        // A certificate has an IPv6 address without brackets, unlike a URL.
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let mut hosts = vec![name.clone(), "localhost".to_owned()];
        if !hosts.iter().any(|known| known == host) {
            hosts.push(host.to_owned());
        }
        self.certify_host(name, hosts)
    }

    /// A certificate for a server with these host names, which also uses it as a client of other servers.
    pub fn certify_host(&self, name: String, hosts: Vec<String>) -> Result<CertificateWithKey> {
        let usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        self.sign(name, hosts, usages, self.last_day())
    }

    fn sign(
        &self,
        name: String,
        hosts: Vec<String>,
        usages: Vec<ExtendedKeyUsagePurpose>,
        (year, month, day): (i32, u8, u8),
    ) -> Result<CertificateWithKey> {
        let named = hosts.join(", ");
        let mut params = CertificateParams::new(hosts)
            .with_context(|| format!("`{named}`: one of these is not a host name"))?;
        params.distinguished_name.push(DnType::CommonName, name);
        params.use_authority_key_identifier_extension = true;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = usages;
        params.not_after = rcgen::date_time_ymd(year, month, day);
        let key = KeyPair::generate().context("generating a certificate's key")?;
        let certificate = params.signed_by(&key, &self.issuer).context("signing a certificate")?.pem();
        Ok(CertificateWithKey { certificate, key: Zeroizing::new(key.serialize_pem()) })
    }
}

/// Creates a key, and a certificate signing request for an external CA. Returns the request and the key, both PEM. The
/// first name is also the subject.
pub(super) fn signing_request(names: &[String]) -> Result<(String, Zeroizing<String>)> {
    let mut params = CertificateParams::new(names)
        .with_context(|| format!("`{}`: one of these is not a host name", names.join(", ")))?;
    params.distinguished_name.push(DnType::CommonName, names.first().context("a certificate needs a name")?);
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let key = KeyPair::generate().context("generating a certificate's key")?;
    let request = params.serialize_request(&key).and_then(|request| request.pem());
    Ok((request.context("creating a certificate signing request")?, Zeroizing::new(key.serialize_pem())))
}

/// Whether a CA certificate (DER) has the name that `cluster init` gives to the members' CA.
pub(super) fn is_built_in(cluster: ClusterId, certificate: &[u8]) -> bool {
    holds(certificate, members_name(cluster).as_bytes())
}

pub(super) fn members_name(cluster: ClusterId) -> String {
    format!("muster {cluster}")
}

pub(super) fn nats_name(cluster: ClusterId) -> String {
    format!("nats of {cluster}")
}

/// The parameters of a CA certificate, other than its key and expiry date.
fn params_of(name: String) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn self_signed(name: String, key: &KeyPair, last_year: i32) -> Result<String> {
    let mut params = params_of(name);
    params.not_after = rcgen::date_time_ymd(last_year, 12, 31);
    Ok(params.self_signed(key).context("signing the cluster's certificate")?.pem())
}

pub(super) fn holds(certificate: &[u8], part: &[u8]) -> bool {
    certificate.windows(part.len()).any(|window| window == part)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::pki_types::pem::PemObject;
    use rustls::pki_types::{CertificateDer, ServerName};
    use std::sync::Arc;

    fn accepts(authority: &Authority, certified: &CertificateWithKey, name: &str) -> bool {
        let mut roots = rustls::RootCertStore::empty();
        let root = CertificateDer::from_pem_slice(authority.own().certificate.as_bytes()).unwrap();
        roots.add(root).unwrap();
        let provider = nodes::tls::provider();
        let verifier = rustls::client::WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider);
        let leaf = CertificateDer::from_pem_slice(certified.certificate.as_bytes()).unwrap();
        let name = ServerName::try_from(name.to_owned()).unwrap();
        let now =
            rustls::pki_types::UnixTime::since_unix_epoch(std::time::Duration::from_secs(1_795_374_203));
        use rustls::client::danger::ServerCertVerifier;
        verifier.build().unwrap().verify_server_cert(&leaf, &[], &name, &[], now).is_ok()
    }

    #[test]
    fn a_node_certificate_is_valid_only_for_its_name_and_host() {
        let cluster = ClusterId::from_bytes([7; 16]);
        let authority = Authority::generate(cluster, 2026).unwrap();
        let node = authority.certify_node(cluster, 2, "127.0.0.1").unwrap();
        assert!(accepts(&authority, &node, &node_name(cluster, 2)));
        assert!(accepts(&authority, &node, "127.0.0.1"));
        assert!(!accepts(&authority, &node, &node_name(cluster, 3)));
        assert!(!accepts(&authority, &node, &node_name(ClusterId::from_bytes([8; 16]), 2)));
    }

    #[test]
    fn an_ipv6_host_is_certified_as_an_ip_address() {
        let cluster = ClusterId::from_bytes([7; 16]);
        let authority = Authority::generate(cluster, 2026).unwrap();
        for host in ["[::1]", "::1", "2001:db8::7"] {
            let node = authority.certify_node(cluster, 2, host).unwrap();
            assert!(accepts(&authority, &node, host.trim_matches(['[', ']'])), "{host}");
        }
    }

    #[test]
    fn a_reloaded_ca_issues_certificates_that_the_original_ca_verifies() {
        let cluster = ClusterId::from_bytes([7; 16]);
        let first = Authority::generate(cluster, 2026).unwrap();
        let kept = || CertificateWithKey {
            certificate: first.own().certificate.clone(),
            key: first.own().key.clone(),
        };
        let node =
            Authority::load(cluster, kept(), 2030).unwrap().certify_node(cluster, 2, "b.example").unwrap();
        assert!(accepts(&first, &node, &node_name(cluster, 2)) && accepts(&first, &node, "b.example"));

        let other = ClusterId::from_bytes([8; 16]);
        assert!(Authority::load(other, kept(), 2030).is_err(), "another cluster's");
        let stranger = Authority::generate(cluster, 2026).unwrap();
        let mixed = CertificateWithKey { key: stranger.own().key.clone(), ..kept() };
        assert!(Authority::load(cluster, mixed, 2030).is_err(), "another one's key");
    }

    #[test]
    fn a_node_certificate_from_another_ca_is_refused() {
        let cluster = ClusterId::from_bytes([7; 16]);
        let authority = Authority::generate(cluster, 2026).unwrap();
        let stranger = Authority::generate(cluster, 2026).unwrap();
        let node = stranger.certify_node(cluster, 2, "127.0.0.1").unwrap();
        assert!(!accepts(&authority, &node, &node_name(cluster, 2)));
    }
}
