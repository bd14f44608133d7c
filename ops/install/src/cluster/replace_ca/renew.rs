//! `muster cluster certify --all`: renews the CAs under their present keys, and every certificate of a server.

use super::{AuthorityKind, AuthorityReplacement, read, save};
use crate::cluster::bundle::forget_certificates;
use crate::cluster::certificates::{holds, members_name, nats_name};
use crate::cluster::certify::{OF_MEMBERS, OF_NATS, authority_in};
use crate::cluster::install::Install;
use anyhow::Result;
use nodes_client::context::Context;
use nodes_client::exit::usage;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use std::path::Path;

/// Leaves certificates from other CAs as they are.
pub fn renew_all(dir: &Path, this_year: i32) -> Result<Vec<Install>> {
    let cluster = Context::load(Some(&dir.join("context.json")))?.cluster;
    let mut authorities = Vec::new();
    for (kind, file, name) in [
        (AuthorityKind::Members, OF_MEMBERS, members_name(cluster)),
        (AuthorityKind::Nats, OF_NATS, nats_name(cluster)),
    ] {
        let trusted = dir.join(file).with_extension("pem");
        if trusted.with_extension("next.pem").exists() {
            return Err(usage(format!(
                "{file}.pem is being replaced; finish `muster cluster replace-ca` first"
            )));
        }
        if trusted.exists() && read(&trusted)?.iter().any(|ca| holds(ca, name.as_bytes())) {
            authorities.push((kind, authority_in(dir, file, this_year)?.1));
        }
    }
    if authorities.is_empty() {
        return Err(usage("all certificates come from your own CA, so renew them there"));
    }
    let mut install = Vec::new();
    for (kind, authority) in authorities {
        let files = AuthorityReplacement::open(dir, kind, &[], this_year)?;
        let renewed = CertificateDer::from_pem_slice(authority.renewed()?.as_bytes())?;
        let mut trusted = files.trust_files()?;
        for ca in trusted.iter_mut().flat_map(|(_, all)| all).filter(|ca| authority.is_issuer_of(ca)) {
            ca.clone_from(&renewed);
        }
        install.extend(save(trusted)?);
        for leaf in files.leaves()?.into_iter().filter(|leaf| leaf.is_from(&authority)) {
            install.push(leaf.renew(&authority)?);
        }
    }
    forget_certificates(dir)?;
    Ok(install)
}
