//! The names by which the cluster tells authorizers apart, even if they share a credential.

use nodes_api::authorizer_status::plain_name;
use nodes_client::files::{read_text, write_secret};
use platform::entropy::{Entropy as _, OsEntropy};
use std::path::Path;

const INSTALLATION_FILE: &str = "installation-id";
/// A sandbox may hide the first one.
const HOST_NAME_FILES: [&str; 2] = ["/proc/sys/kernel/hostname", "/etc/hostname"];

pub struct ProcessIdentity {
    /// Different for each process.
    pub instance: String,
    /// The same for each process that uses one state directory.
    pub installation: String,
    pub host: String,
}

impl ProcessIdentity {
    /// Creates the installation ID at the first start. The directory must exist.
    #[must_use]
    pub fn load(state_dir: &Path) -> Self {
        let file = state_dir.join(INSTALLATION_FILE);
        let installation = read_name(&file).unwrap_or_else(|| {
            let id = random_id();
            // Without the file, the cluster still recognizes a restart by the host and address.
            if let Err(error) = write_secret(&file, id.as_bytes()) {
                tracing::warn!("{error:#}");
            }
            id
        });
        let host = HOST_NAME_FILES.iter().find_map(|file| read_name(Path::new(file)));
        ProcessIdentity {
            instance: random_id(),
            installation,
            host: host.unwrap_or_else(|| "unknown".to_owned()),
        }
    }
}

fn read_name(file: &Path) -> Option<String> {
    Some(plain_name(read_text(file).ok()?.trim())).filter(|name| !name.is_empty())
}

fn random_id() -> String {
    format!("{:016x}", OsEntropy.number())
}
