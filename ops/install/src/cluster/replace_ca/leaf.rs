//! A certificate that the new CA must issue again, with a new key.

use super::read;
use crate::cluster::certificates::{Authority, holds};
use crate::cluster::certify::first_day_after;
use crate::cluster::install::Install;
use anyhow::Result;
use events::time::Timestamp;
use nodes::certificate_ends::{Validity, alternative_names};
use nodes_client::exit::usage;
use nodes_client::files::{write_public, write_secret};
use ops_present::dirs::create_dir;
use std::path::Path;

pub(super) struct Leaf {
    /// Its files are the certificate and the key.
    install: Install,
    subject: String,
    names: Vec<String>,
    /// A client's certificate keeps its expiry date.
    client_until: Option<Timestamp>,
}

impl Leaf {
    pub fn server(install: Install, subject: String, names: Vec<String>) -> Self {
        Leaf { install, subject, names, client_until: None }
    }

    /// Keeps the names of the existing certificate. Returns `None` if its issuer has another name than `issuer`.
    pub fn existing(install: Install, issuer: &str, is_client: bool) -> Result<Option<Self>> {
        let old = read(&install.files[0])?.swap_remove(0);
        if !holds(&old, issuer.as_bytes()) {
            return Ok(None);
        }
        let names = alternative_names(&old).unwrap_or_default();
        let (Some(subject), Some(validity)) = (names.first().cloned(), Validity::of(&old)) else {
            return Err(usage(format!("{} has no subject alternative name", install.files[0].display())));
        };
        Ok(Some(Leaf { install, subject, names, client_until: is_client.then_some(validity.end) }))
    }

    pub fn certificate(&self) -> &Path {
        &self.install.files[0]
    }

    pub fn is_from(&self, authority: &Authority) -> bool {
        read(self.certificate()).is_ok_and(|chain| authority.is_issuer_of(&chain[0]))
    }

    /// Keeps a certificate that `authority` has already issued.
    pub fn reissue(self, authority: &Authority) -> Result<Install> {
        if self.is_from(authority) { Ok(self.install) } else { self.renew(authority) }
    }

    pub fn renew(self, authority: &Authority) -> Result<Install> {
        let new = match self.client_until {
            Some(until) => authority.certify_client(self.subject, self.names, first_day_after(until))?,
            None => authority.certify_host(self.subject, self.names)?,
        };
        let (certificate, key) = (&self.install.files[0], &self.install.files[1]);
        certificate.parent().map_or(Ok(()), create_dir)?;
        // The key is written first, so that a new certificate implies a complete pair.
        write_secret(key, new.key.as_bytes())?;
        write_public(certificate, new.certificate.as_bytes())?;
        Ok(self.install)
    }
}
