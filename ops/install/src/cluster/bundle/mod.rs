//! A host bundle: one file with the configuration and credentials of every service on one host.
//!
//! It has no CA key, no operator token and no bootstrap file, so installing it cannot found a cluster.

mod pack;
mod relay_peers;
mod serial;
mod services;

pub use pack::{OFFLINE_SECRETS, WrittenBundle, write_bundles};
pub use serial::Serial;
pub(super) use services::{
    AUTHORIZERS_FOLDER, CONSOLES_FOLDER, authorizer_logins, forget_certificates, move_services,
};
pub use services::{AuthorizerPlan, add_authorizers, add_console, trust_client_certificates};

use anyhow::{Result, ensure};
use events::ids::{ClusterId, NodeId};
use nodes_api::Base64;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

const FORMAT: u32 = 1;
/// In the cluster's directory.
pub const BUNDLES_FOLDER: &str = "bundles";

/// The variables of the backup job, in the cluster's directory and among a node's files.
pub const BACKUP_VARIABLES_FILE: &str = "backup.env";
/// The serial number travels as a file of each service, because version 0.3.0 rejects unknown fields.
const SERIAL_FILE: &str = ".bundle-serial";

/// Contents by path, relative to a service's directory.
pub type Files = BTreeMap<PathBuf, Base64>;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Bundle {
    muster_bundle: u32,
    #[serde(skip)]
    pub serial: Serial,
    pub cluster: ClusterId,
    pub host: String,
    pub node: Option<NodePart>,
    pub nats: Option<NatsPart>,
    pub authorizer: Option<Files>,
    pub console: Option<Files>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodePart {
    pub id: NodeId,
    pub archive: Option<PathBuf>,
    pub files: Files,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NatsPart {
    /// This server's configuration file.
    pub config: PathBuf,
    pub has_privileged_port: bool,
    pub files: Files,
}

impl Bundle {
    fn empty(cluster: ClusterId, host: &str) -> Self {
        Bundle {
            muster_bundle: FORMAT,
            serial: Serial::default(),
            cluster,
            host: host.to_owned(),
            node: None,
            nats: None,
            authorizer: None,
            console: None,
        }
    }

    /// Errors never quote a file's contents.
    pub fn parse(text: &str) -> Result<Self> {
        #[derive(Deserialize)]
        struct Header {
            muster_bundle: u32,
        }
        let invalid = |_| anyhow::anyhow!("it is incomplete, or not a bundle from `muster cluster bundle`");
        let Header { muster_bundle } = events::json::read(text).map_err(invalid)?;
        ensure!(
            muster_bundle == FORMAT,
            "it has format {muster_bundle}, which needs a newer version of muster"
        );
        let mut bundle: Bundle = events::json::read(text).map_err(invalid)?;
        let serials =
            Vec::from_iter(bundle.files_mut().filter_map(|files| files.remove(Path::new(SERIAL_FILE))));
        bundle.serial =
            serials.first().map(|it| serde_json::from_slice(&it.0)).transpose()?.unwrap_or_default();
        bundle.check_paths()?;
        Ok(bundle)
    }

    /// The names of the host's services, with their files.
    pub fn services(&self) -> impl Iterator<Item = (&'static str, &Files)> {
        let parts = [
            ("nats", self.nats.as_ref().map(|nats| &nats.files)),
            ("node", self.node.as_ref().map(|node| &node.files)),
            ("authorizer", self.authorizer.as_ref()),
            ("console", self.console.as_ref()),
        ];
        parts.into_iter().filter_map(|(name, files)| Some((name, files?)))
    }

    fn files_mut(&mut self) -> impl Iterator<Item = &mut Files> {
        let nats = self.nats.iter_mut().map(|nats| &mut nats.files);
        nats.chain(self.node.iter_mut().map(|node| &mut node.files))
            .chain(&mut self.authorizer)
            .chain(&mut self.console)
    }

    /// Root writes to these paths, and puts some of them into systemd's configuration.
    fn check_paths(&self) -> Result<()> {
        let files = self.services().flat_map(|(_, files)| files.keys());
        for path in files.chain(self.nats.as_ref().map(|nats| &nats.config)) {
            ensure!(is_plain(path), "the path {path:?} must be relative, with only {PLAIN_CHARACTERS}");
            ensure!(
                !path.iter().any(|part| part == super::init::DATA_FOLDER),
                "{path:?} is in a data directory"
            );
        }
        self.node.iter().flat_map(|node| &node.archive).try_for_each(|archive| check_archive(archive))
    }
}

#[must_use]
pub fn digest(contents: &[u8]) -> String {
    data_encoding::HEXLOWER.encode(&Sha256::digest(contents))
}

const PLAIN_CHARACTERS: &str = "letters, digits, `-`, `_` and `.`";

pub fn check_archive(archive: &Path) -> Result<()> {
    ensure!(
        archive.strip_prefix("/").is_ok_and(is_plain),
        "the archive {archive:?} must be an absolute path with only {PLAIN_CHARACTERS}"
    );
    ensure!(
        !["/dev", "/proc", "/sys"].iter().any(|dir| archive.starts_with(dir)),
        "the archive {archive:?} is not on a disk"
    );
    Ok(())
}

fn is_plain(path: &Path) -> bool {
    let is_allowed = |letter: char| letter.is_alphanumeric() || "/-_.".contains(letter);
    path.to_str().is_some_and(|text| !text.is_empty() && text.chars().all(is_allowed))
        && path.components().all(|part| matches!(part, Component::Normal(_)))
}
