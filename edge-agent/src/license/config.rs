//! `[license]`: who may ask what on the socket, and which further keys may sign the license token.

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
    /// The Unix socket for apps. Only the agent may have the right to write to its folder.
    pub socket: PathBuf,
    /// App → user ids that may ask for its token.
    pub apps: BTreeMap<AppName, Vec<u32>>,
    /// User ids that may hand over an activation code.
    pub may_activate: Vec<u32>,
    /// License keys that are valid besides the one in `cluster_file`, while license keys are rotated (hexadecimal).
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
