//! `muster cluster certify` and `enrol`: issue more certificates from the CA that `cluster init` created.

use super::certificates::{Authority, CertificateWithKey, is_built_in, node_name, signing_request};
use super::nats_servers::certify_region;
use super::regions::Regions;
use anyhow::{Context as _, Result};
use events::ids::{ClusterId, NodeId, RegionName};
use events::time::{DAY_MILLIS, Timestamp};
use nodes::config::NodeConfig;
use nodes::tls::certificates;
use nodes_api::roles::AccessRole;
use nodes_client::context::{ClientCertificate, Context};
use nodes_client::exit::usage;
use nodes_client::files::{read_pem, write_public, write_secret};
use ops_present::dirs::create_dir;
use serde::Serialize;
use std::path::{Path, PathBuf};

/// The base names of the two CAs' files, without `.pem` and `.key`.
pub(super) const OF_MEMBERS: &str = "ca";
pub(super) const OF_NATS: &str = "nats-ca";

/// A certificate that the operator must get from an external CA.
#[derive(Serialize)]
pub struct CertificateRequest {
    /// The certificate signing request.
    pub request: PathBuf,
    /// Where the node expects the certificate.
    pub certificate: PathBuf,
    /// The subject alternative names that it needs.
    pub names: Vec<String>,
}

/// Which certificates of a node come from an external CA.
pub(super) struct ExternalCertificates {
    cluster: ClusterId,
    pub peers: bool,
    /// The API has a separate certificate, and its clients do not trust the built-in CA.
    pub api: bool,
}

impl ExternalCertificates {
    /// Decides by the CAs that the template node and the context trust.
    pub fn of(dir: &Path, like: &NodeConfig, context: &Context, this_year: i32) -> Result<Self> {
        let built_in = |file: &Path| -> Result<Vec<bool>> {
            // A configured path may exist only on another host.
            let trusted = certificates(file).or_else(|_| certificates(&dir.join("ca.pem"))).map_err(usage)?;
            Ok(trusted.iter().map(|ca| is_built_in(like.cluster, ca)).collect())
        };
        let of_peers = built_in(&like.peers.authority)?;
        let can_sign = of_peers.contains(&true) && authority_in(dir, OF_MEMBERS, this_year).is_ok();
        Ok(ExternalCertificates {
            cluster: like.cluster,
            peers: of_peers.contains(&false) && !can_sign,
            api: like.api.certificate != like.peers.certificate && !built_in(&context.ca)?.contains(&true),
        })
    }

    /// Writes a key and a signing request for each external certificate to `out`. The returned paths are in `installed`.
    pub fn request(
        &self,
        node: NodeId,
        host: &str,
        out: &Path,
        installed: &Path,
    ) -> Result<Vec<CertificateRequest>> {
        let host = host.trim_matches(['[', ']']).to_owned();
        let peers = self.peers.then(|| ("node", vec![node_name(self.cluster, node), host.clone()]));
        let mut requests = Vec::new();
        for (name, names) in peers.into_iter().chain(self.api.then(|| ("api", vec![host]))) {
            let (request, key) = signing_request(&names).map_err(usage)?;
            write_secret(&out.join(name).with_extension("key"), key.as_bytes())?;
            write_public(&out.join(name).with_extension("csr"), request.as_bytes())?;
            let [request, certificate] = ["csr", "pem"].map(|kind| installed.join(name).with_extension(kind));
            requests.push(CertificateRequest { request, certificate, names });
        }
        Ok(requests)
    }
}

/// Writes `node.pem` and `node.key` into `out`, and returns their paths. Existing files are renamed to `.old`.
pub fn renew_certificate(
    dir: &Path,
    node: NodeId,
    host: &str,
    out: &Path,
    this_year: i32,
) -> Result<(PathBuf, PathBuf)> {
    let (context, authority) = authority_in(dir, OF_MEMBERS, this_year)?;
    let certified = authority.certify_node(context.cluster, node, host).map_err(usage)?;
    write(&certified, out, "node")
}

/// As [`renew_certificate`], for `tls.pem` and `tls.key` of the nats-servers of a region.
pub fn renew_nats_certificate(
    dir: &Path,
    region: &RegionName,
    out: &Path,
    this_year: i32,
) -> Result<(PathBuf, PathBuf)> {
    renew_nats_certificate_of(dir, &Regions::load(dir)?, region, out, this_year)
}

/// As [`renew_nats_certificate`], for a topology that is not saved yet.
pub(super) fn renew_nats_certificate_of(
    dir: &Path,
    regions: &Regions,
    region: &RegionName,
    out: &Path,
    this_year: i32,
) -> Result<(PathBuf, PathBuf)> {
    if !regions.nats_regions().any(|known| known == region) {
        return Err(usage(format!(
            "the cluster in {} has no --nats-host in region {region}. If you issued the servers' \
             certificate yourself, renew it the same way",
            dir.display()
        )));
    }
    let (context, authority) = authority_in(dir, OF_NATS, this_year)?;
    write(&certify_region(&authority, context.cluster, regions, region)?, out, "tls")
}

/// Writes `ca.pem` with a new expiry date to `out`, and also `nats-ca.pem` if its key is in `dir`. Returns their paths.
pub fn renew_authorities(dir: &Path, out: &Path, this_year: i32) -> Result<Vec<PathBuf>> {
    // The renewed file would have only one of the two CAs.
    if let Some(name) =
        [OF_MEMBERS, OF_NATS].into_iter().find(|name| dir.join(name).with_extension("next.pem").exists())
    {
        return Err(usage(format!("{name}.pem is being replaced; finish `muster cluster replace-ca` first")));
    }
    let of_nats = dir.join(OF_NATS).with_extension("key").exists().then_some(OF_NATS);
    let mut written = Vec::new();
    for name in std::iter::once(OF_MEMBERS).chain(of_nats) {
        let renewed = authority_in(dir, name, this_year)?.1.renewed()?;
        let file = out.join(name).with_extension("pem");
        create_dir(out)?;
        keep(&file)?;
        write_public(&file, renewed.as_bytes())?;
        written.push(file);
    }
    Ok(written)
}

/// Writes everything that a client of the cluster needs into `out`: a certificate with a role, its key, and a
/// context. Returns the path of the context.
pub fn enrol(
    dir: &Path,
    role: AccessRole,
    who: &str,
    until: Timestamp,
    out: &Path,
    this_year: i32,
) -> Result<PathBuf> {
    let (context, authority) = authority_in(dir, OF_MEMBERS, this_year)?;
    let certified =
        authority.certify_operator(context.cluster, role, who, first_day_after(until)).map_err(usage)?;
    let (certificate, key) = write(&certified, out, "operator")?;
    let (mut own, files) = context.for_client()?;
    for (name, text) in files {
        write_public(&out.join(name), text.as_bytes())?;
    }
    own.client = Some(ClientCertificate { certificate: name_of(&certificate), key: name_of(&key) });
    let file = out.join("context.json");
    own.save(&file)?;
    Ok(file)
}

pub(super) fn authority_in(dir: &Path, name: &str, this_year: i32) -> Result<(Context, Authority)> {
    let context = Context::load(Some(&dir.join("context.json")))?;
    let own = CertificateWithKey {
        certificate: read_pem(&dir.join(name).with_extension("pem"))?.to_string(),
        key: read_pem(&dir.join(name).with_extension("key"))?,
    };
    let load = if name == OF_NATS { Authority::load_for_nats } else { Authority::load };
    let authority = load(context.cluster, own, this_year)
        .with_context(|| format!("loading the CA from {}", dir.display()))
        .map_err(usage)?;
    Ok((context, authority))
}

fn write(certified: &CertificateWithKey, out: &Path, name: &str) -> Result<(PathBuf, PathBuf)> {
    create_dir(out)?;
    let (certificate, key) = (out.join(name).with_extension("pem"), out.join(name).with_extension("key"));
    for file in [&certificate, &key] {
        keep(file)?;
    }
    write_public(&certificate, certified.certificate.as_bytes())?;
    write_secret(&key, certified.key.as_bytes())?;
    Ok((certificate, key))
}

/// The first UTC day that starts at or after `until`. Certificates expire at the start of a day, so this keeps them
/// valid throughout their last day.
pub(super) fn first_day_after(until: Timestamp) -> (i32, u8, u8) {
    // The calendar ends on the last day that a certificate can have.
    let day = until.plus_millis(DAY_MILLIS - 1_000).to_utc();
    (day.year().into(), day.month().cast_unsigned(), day.day().cast_unsigned())
}

fn name_of(path: &Path) -> PathBuf {
    path.file_name().map(PathBuf::from).unwrap_or_default()
}

fn keep(file: &Path) -> Result<()> {
    match std::fs::rename(file, file.with_added_extension("old")) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()),
        renamed => renamed.with_context(|| format!("saving a copy of {}", file.display())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_valid_through_its_last_day() {
        let day_after = |text: &str| first_day_after(Timestamp::from_utc(text.parse().unwrap()));
        assert_eq!(day_after("2027-06-30T23:59:59"), (2027, 7, 1));
        assert_eq!(day_after("2027-12-31T10:00:00"), (2028, 1, 1));
        assert_eq!(day_after("2027-06-30T00:00:00"), (2027, 6, 30));
        assert_eq!(day_after("9999-12-31T23:59:59"), (9999, 12, 31));
    }
}
