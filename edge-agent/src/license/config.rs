//! `[license]`: access control for the license socket, and additional keys that may sign the license token.

use events::identity::key::PublicKey;
use events::ids::AppName;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The default path of the socket.
pub const LICENSE_SOCKET: &str = "/run/muster/license.sock";

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct LicenseConfig {
    /// The Unix socket; its directory must be writable only by the agent.
    pub socket: PathBuf,
    /// Maps each app to the user IDs that may request its token.
    pub apps: BTreeMap<AppName, Vec<u32>>,
    /// The user IDs that may submit an activation code.
    pub may_activate: Vec<u32>,
    /// License keys (97 bytes, in hexadecimal) to trust in addition to the one in `cluster_file`; ignored for new
    /// tokens after a [revocation](#trust).
    pub keys: Vec<PublicKey>,
}

impl LicenseConfig {
    /// Whether the agent has a socket.
    #[must_use]
    pub fn is_used(&self) -> bool {
        !self.apps.is_empty() || !self.may_activate.is_empty()
    }
}

impl Default for LicenseConfig {
    fn default() -> Self {
        LicenseConfig {
            socket: PathBuf::from(LICENSE_SOCKET),
            apps: BTreeMap::new(),
            may_activate: Vec::new(),
            keys: Vec::new(),
        }
    }
}
