//! `muster cluster extend --replaces`: a new node takes over the ports and the other services of a lost one's host.

use super::bundle::move_services;
use super::description::node_configs;
use super::extend::host_of;
use super::move_nats::NatsMove;
use super::node_files::NodeFile;
use super::regions::Regions;
use crate::config::read_node_config;
use anyhow::Result;
use events::ids::NodeId;
use nodes::config::NodeConfig;
use nodes_client::context::Context;
use nodes_client::exit::usage;
use std::path::{Path, PathBuf};

pub struct HostReplacement {
    pub old: NodeConfig,
    /// The configuration of a node that stays.
    pub template: PathBuf,
}

impl HostReplacement {
    pub fn open(dir: &Path, node: NodeId) -> Result<Self> {
        let mut configs = node_configs(dir);
        configs.retain(|_, file| file.exists());
        let old = configs
            .remove(&node)
            .ok_or_else(|| usage(format!("--replaces: {} has no node {node}", dir.display())))?;
        let template = configs
            .into_values()
            .next()
            .ok_or_else(|| usage("--replaces: no other node is left; see docs/operate/recovery.md"))?;
        Ok(HostReplacement { old: read_node_config(&old)?, template })
    }

    /// Call it once the new node's files exist. Returns whether a NATS server has a new name.
    pub fn finish(&self, dir: &Path, new: &Path, this_year: i32) -> Result<bool> {
        let new = read_node_config(new)?;
        let [from, to] = [&self.old, &new].map(|it| host_of(&it.own_member().address).to_ascii_lowercase());
        let own = dir.join(format!("nodes/{}", self.old.node));
        super::extend::copy_contained(
            &[super::bundle::BACKUP_VARIABLES_FILE],
            &own,
            &own.with_file_name(new.node.to_string()),
        )?;
        std::fs::rename(&own, own.with_extension("replaced"))?;
        for mut file in NodeFile::all(dir)? {
            if let Some(members) = file.document["members"].as_array_of_tables_mut() {
                members.retain(|member| {
                    member.get("id").and_then(|id| id.as_integer()) != i64::try_from(self.old.node).ok()
                });
            }
            file.save()?;
        }
        let old_url = format!("https://{from}:{}", self.old.api.listen.port());
        if old_url != format!("https://{to}:{}", new.api.listen.port()) {
            Context::edit(&dir.join("context.json"), |context| {
                context.apis.retain(|url| !url.eq_ignore_ascii_case(&old_url))
            })?;
        }
        if from == to {
            return Ok(false);
        }
        move_services(dir, &from, &to)?;
        let has_server =
            Regions::load(dir)?.nats_servers.iter().any(|server| server.host.eq_ignore_ascii_case(&from));
        if has_server {
            NatsMove { dir, from: &from, region: None, this_year }.rename(&to)?;
        }
        Ok(has_server)
    }
}
