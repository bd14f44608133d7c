//! `muster cluster replace-ca`: gives the members' CA or the NATS CA a new key, while the cluster runs.
//!
//! ```text
//!   trust   creates ca.next.key and ca.next.pem, and adds the certificate to every ca.pem
//!   issue   makes the new key ca.key, and replaces every key and certificate
//!   drop    removes the old certificate from every ca.pem, and keeps it as ca.retired.pem
//! ```
//!
//! Each step reads all of its input before it writes, and can be repeated. No step needs the old CA's key.

mod check;
mod leaf;
mod renew;

pub use renew::renew_all;

use super::certificates::{Authority, CertificateWithKey, holds, members_name, nats_name, node_name};
use super::certify::{OF_MEMBERS, OF_NATS};
use super::install::{Install, RESTART};
use super::nats_servers::{region_dir, region_hosts};
use super::node_files::{NodeFile, member_hosts};
use super::regions::Regions;
use anyhow::{Context as _, Result};
use data_encoding::BASE64;
use leaf::Leaf;
use nodes_client::context::Context;
use nodes_client::exit::usage;
use nodes_client::files::{read_pem, write_public, write_secret};
use rustls::pki_types::CertificateDer;
use std::path::{Path, PathBuf};

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum AuthorityKind {
    /// The CA of nodes and enrolled clients (ca.pem)
    Members,
    /// The CA of the NATS servers (nats-ca.pem)
    Nats,
}

pub struct AuthorityReplacement {
    dir: PathBuf,
    kind: AuthorityKind,
    /// The subject of both the old and the new CA.
    name: String,
    context: Context,
    /// Enrolled clients, with a description of each.
    clients: Vec<(String, Context)>,
    regions: Regions,
    this_year: i32,
    _lock: std::fs::File,
}

/// A file of trusted CAs, and its certificates.
type TrustFile = (Install, Vec<CertificateDer<'static>>);

impl AuthorityReplacement {
    /// `clients` are directories of `muster token certificate`, or their context files.
    pub fn open(dir: &Path, kind: AuthorityKind, clients: &[PathBuf], this_year: i32) -> Result<Self> {
        let context = Context::load(Some(&dir.join("context.json")))?;
        let (lock, regions) = (provisioning::files::lock_folder(dir)?, Regions::load(dir)?);
        let name = match kind {
            AuthorityKind::Members => members_name(context.cluster),
            AuthorityKind::Nats => regions.require_nats_servers().map(|()| nats_name(context.cluster))?,
        };
        let mut loaded = vec![("every host with a copy of context.json".to_owned(), context.clone())];
        for path in clients {
            let client =
                Context::load(Some(&if path.is_dir() { path.join("context.json") } else { path.clone() }))?;
            if client.cluster != context.cluster {
                return Err(usage(format!(
                    "--client {}: it belongs to cluster {}",
                    path.display(),
                    client.cluster
                )));
            }
            loaded.push((format!("the client {}", path.display()), client));
        }
        let replacement = AuthorityReplacement {
            dir: dir.to_owned(),
            kind,
            name,
            context,
            clients: loaded,
            regions,
            this_year,
            _lock: lock,
        };
        if !read(&replacement.file("pem"))?.iter().any(|ca| replacement.is_built_in(ca)) {
            let file = replacement.file("pem");
            return Err(usage(format!(
                "{} has only your own CA, which this command cannot replace; see docs/operate/certificates.md",
                file.display()
            )));
        }
        Ok(replacement)
    }

    #[must_use]
    pub fn context(&self) -> &Context {
        &self.context
    }

    pub fn trust(&self) -> Result<Vec<Install>> {
        let mut files = self.trust_files()?;
        if !self.file("next.pem").exists() {
            let new = Authority::generate_named(self.name.clone(), self.this_year)?;
            write_secret(&self.file("next.key"), new.own().key.as_bytes())?;
            write_public(&self.file("next.pem"), new.own().certificate.as_bytes())?;
        }
        let new = read(&self.file("next.pem"))?.swap_remove(0);
        for (_, trusted) in files.iter_mut().filter(|(_, trusted)| !trusted.contains(&new)) {
            trusted.push(new.clone());
        }
        save(files)
    }

    pub fn issue(&self) -> Result<Vec<Install>> {
        let (new, _) = self.trusted_new_authority()?;
        let leaves = self.leaves()?;
        write_secret(&self.file("key"), new.own().key.as_bytes())?;
        leaves.into_iter().map(|leaf| leaf.reissue(&new)).collect()
    }

    pub fn drop_old(&self) -> Result<Vec<Install>> {
        let (new, mut files) = self.trusted_new_authority()?;
        if let Some(leaf) = self.leaves()?.iter().find(|leaf| !leaf.is_from(&new)) {
            return Err(usage(format!(
                "{} is not from the new CA; run the step `issue` first",
                leaf.certificate().display()
            )));
        }
        let is_old = |ca: &CertificateDer<'_>| self.is_built_in(ca) && !new.is_issuer_of(ca);
        let old = Vec::from_iter(read(&self.file("pem"))?.into_iter().filter(|ca| is_old(ca)));
        if !old.is_empty() {
            write_pem(&self.file("retired.pem"), &old)?;
        }
        files.iter_mut().for_each(|(_, trusted)| trusted.retain(|ca| !is_old(ca)));
        let install = save(files)?;
        for file in [self.file("next.pem"), self.file("next.key")].iter().filter(|file| file.exists()) {
            std::fs::remove_file(file).with_context(|| format!("removing {}", file.display()))?;
        }
        Ok(install)
    }

    /// Whether `trust` has run, and `drop` has not.
    #[must_use]
    pub fn is_in_progress(&self) -> bool {
        self.file("next.pem").exists()
    }

    fn file(&self, extension: &str) -> PathBuf {
        self.dir
            .join(if self.kind == AuthorityKind::Nats { OF_NATS } else { OF_MEMBERS })
            .with_extension(extension)
    }

    /// Whether a certificate is that of the old or the new CA, or was issued by one of them.
    fn is_built_in(&self, certificate: &[u8]) -> bool {
        holds(certificate, self.name.as_bytes())
    }

    /// The new CA of the current replacement, or else of the last one. Fails unless every file trusts it.
    fn trusted_new_authority(&self) -> Result<(Authority, Vec<TrustFile>)> {
        let (certificate, key) = match self.is_in_progress() {
            true => (self.file("next.pem"), self.file("next.key")),
            false if self.file("retired.pem").exists() => (self.file("pem"), self.file("key")),
            false => return Err(usage("there is no new CA; run the step `trust` first")),
        };
        let own =
            CertificateWithKey { certificate: read_pem(&certificate)?.to_string(), key: read_pem(&key)? };
        let new = Authority::load_named(self.name.clone(), own, self.this_year);
        let new = new.map_err(|error| usage(format!("{}: {error:#}", key.display())))?;
        let files = self.trust_files()?;
        if let Some((install, _)) =
            files.iter().find(|(_, trusted)| !trusted.iter().any(|ca| new.is_issuer_of(ca)))
        {
            let remedy = match self.is_in_progress() {
                true => "run the step `trust` for it first".to_owned(),
                false => format!("replace it with {}", certificate.display()),
            };
            return Err(usage(format!("{} does not have the new CA; {remedy}", install.files[0].display())));
        }
        Ok((new, files))
    }

    /// The files that trust the CA.
    fn trust_files(&self) -> Result<Vec<TrustFile>> {
        let own = self.file("pem");
        let mut files = Vec::new();
        match self.kind {
            AuthorityKind::Members => {
                files.push(Install::new([own.clone()], "every node and every API client"));
                let others = self.clients.iter().filter(|(_, client)| client.ca != own);
                files.extend(others.map(|(on, client)| Install::new([client.ca.clone()], on)));
            }
            AuthorityKind::Nats => {
                files.push(Install::new([own], "every node"));
                files.extend(self.regions.nats_regions().map(|region| {
                    Install::on_servers([region_dir(&self.dir, region).join("ca.pem")], region, RESTART)
                }));
            }
        }
        let with_certificates = |install: Install| read(&install.files[0]).map(|trusted| (install, trusted));
        let mut files = files.into_iter().map(with_certificates).collect::<Result<Vec<_>>>()?;
        files.retain(|(_, trusted)| trusted.iter().any(|ca| self.is_built_in(ca)));
        Ok(files)
    }

    /// The certificates that the CA issues.
    fn leaves(&self) -> Result<Vec<Leaf>> {
        let pair = |base: PathBuf| ["pem", "key"].map(|extension| base.with_extension(extension));
        let mut leaves = Vec::new();
        if self.kind == AuthorityKind::Nats {
            for region in self.regions.nats_regions() {
                let install =
                    Install::on_servers(pair(region_dir(&self.dir, region).join("tls")), region, RESTART);
                let subject = format!("nats.{region}.{}.muster", self.context.cluster);
                leaves.push(Leaf::server(install, subject, region_hosts(&self.regions, region)));
            }
            return Ok(leaves);
        }
        for (node, host) in member_hosts(&NodeFile::all(&self.dir)?)? {
            let dir = self.dir.join(format!("nodes/{node}"));
            // The other nodes' files may still list a member that was removed.
            let on = match dir.join("node.toml").exists() {
                true => format!("node {node}"),
                false => {
                    format!("node {node}, only if it is still a member (otherwise delete {})", dir.display())
                }
            };
            let install = |name| Install::new(pair(dir.join(name)), &on);
            for install in ["node", "api"].map(install) {
                if install.files[0].exists() {
                    leaves.extend(Leaf::existing(install, &self.name, false)?);
                } else if install.files[0].ends_with("node.pem") {
                    let name = node_name(self.context.cluster, node);
                    let names =
                        vec![name.clone(), "localhost".to_owned(), host.trim_matches(['[', ']']).to_owned()];
                    leaves.push(Leaf::server(install, name, names));
                }
            }
        }
        for (on, context) in &self.clients {
            if let Some(client) = context.client.clone() {
                leaves.extend(Leaf::existing(
                    Install::new([client.certificate, client.key], on),
                    &self.name,
                    true,
                )?);
            }
        }
        Ok(leaves)
    }
}

fn read(file: &Path) -> Result<Vec<CertificateDer<'static>>> {
    nodes::tls::certificates(file).map_err(usage)
}

fn save(files: Vec<TrustFile>) -> Result<Vec<Install>> {
    files
        .into_iter()
        .map(|(install, trusted)| write_pem(&install.files[0], &trusted).map(|()| install))
        .collect()
}

fn write_pem(file: &Path, certificates: &[CertificateDer<'_>]) -> Result<()> {
    const BYTES_PER_LINE: usize = 48;
    let section = |certificate: &CertificateDer<'_>| {
        let lines = Vec::from_iter(certificate.chunks(BYTES_PER_LINE).map(|line| BASE64.encode(line)));
        format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", lines.join("\n"))
    };
    write_public(file, certificates.iter().map(section).collect::<String>().as_bytes())
}
