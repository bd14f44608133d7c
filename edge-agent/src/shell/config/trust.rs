//! `[trust]`: who may sign trust bundles, and where else to get them.

use crate::update::can_fetch;
use events::identity::key::PublicKey;
use serde::Deserialize;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct TrustConfig {
    /// Public keys (97 bytes, in hexadecimal) that may sign a bundle; without one, the agent ignores bundles.
    pub keys: Vec<PublicKey>,
    /// A public HTTP(S) URL, without credentials, that serves the file from `muster keys bundle sign`.
    pub url: Option<String>,
    /// Take only the keys from a bundle, and keep `[nats] url` and `ca_file`; for terminals behind a site's own NATS
    /// server.
    pub keep_endpoints: bool,
}

impl TrustConfig {
    #[must_use]
    pub fn is_used(&self) -> bool {
        !self.keys.is_empty()
    }

    pub(super) fn check(&self) -> Result<(), &'static str> {
        match &self.url {
            Some(url) if url.contains('@') || !can_fetch(url) => {
                Err("`[trust] url`: expected http://host/path or https://host/path, without credentials")
            }
            Some(_) if !self.is_used() => Err("table `[trust]`: `url` needs at least one signer in `keys`"),
            _ => Ok(()),
        }
    }
}
