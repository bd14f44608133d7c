//! Edits the `node.toml` files in a cluster's directory. The files that they name may exist only on the nodes.

use super::description::node_configs;
use super::install::Install;
use anyhow::Result;
use events::ids::NodeId;
use nodes_client::exit::usage;
use nodes_client::files::{load_toml, read_text, write_secret};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use toml_edit::DocumentMut;

pub(super) struct NodeFile {
    pub node: NodeId,
    pub path: PathBuf,
    pub document: DocumentMut,
}

impl NodeFile {
    /// Reads every node's file, and fails if there is none.
    pub fn all(dir: &Path) -> Result<Vec<NodeFile>> {
        let mut files = Vec::new();
        for (node, path) in node_configs(dir).into_iter().filter(|(_, path)| path.exists()) {
            // This parser's errors do not quote the file, which may contain credentials.
            load_toml::<toml::Table>(&path)?;
            files.push(NodeFile { node, document: read_text(&path)?.parse()?, path });
        }
        if files.is_empty() {
            return Err(usage(format!(
                "{} has no nodes/N/node.toml; copy each node's file there",
                dir.display()
            )));
        }
        Ok(files)
    }

    /// Preserves the file's permissions.
    pub fn save(self) -> Result<Install> {
        let permissions = std::fs::metadata(&self.path)?.permissions();
        write_secret(&self.path, self.document.to_string().as_bytes())?;
        std::fs::set_permissions(&self.path, permissions)?;
        Ok(Install::new([self.path], format!("node {}", self.node)))
    }
}

/// The host of every member that any of these files lists.
pub(super) fn member_hosts(files: &[NodeFile]) -> Result<BTreeMap<NodeId, String>> {
    #[derive(Deserialize)]
    struct Listed {
        #[serde(default)]
        members: Vec<nodes::config::MemberConfig>,
    }
    let mut hosts = BTreeMap::new();
    for file in files {
        let members = load_toml::<Listed>(&file.path)?.members;
        hosts.extend(
            members.iter().map(|member| (member.id, super::extend::host_of(&member.address).to_owned())),
        );
    }
    Ok(hosts)
}

/// The members that these files list, but whose own file is not among them.
pub(super) fn absent_members(files: &[NodeFile]) -> Result<Vec<NodeId>> {
    Ok(member_hosts(files)?.into_keys().filter(|node| files.iter().all(|file| file.node != *node)).collect())
}
