//! `muster cluster replace`: copies a cluster's directory, replacing all old nodes with new ones.

use super::description::RegionAdditions;
use super::extend::{Extension, LAST_ID_FILE, extend, last_id};
use super::init::DATA_FOLDER;
use crate::context::Context;
use crate::exit::usage;
use crate::files::{copy_dir, create_dir, read_node_config, read_text, write_public, write_secret};
use anyhow::{Context as _, Result};
use events::ids::RegionName;
use fileio::atomic_file::folder_of;
use nodes::config::{MEMBERS_MAX, NodeConfig};
use nodes::entropy::Entropy;
use std::path::{Path, PathBuf};
use toml_edit::{ArrayOfTables, DocumentMut, Item};

/// A temporary copy of the template node's files, used while the new nodes are created.
const MODEL_FOLDER: &str = "nodes/model";

pub struct Replacement<'a> {
    /// The directory of `muster cluster init`. It is only read.
    pub dir: &'a Path,
    /// The directory to create.
    pub out: &'a Path,
    /// The `node.toml` to use as a template.
    pub like: &'a Path,
    /// A node without a region gets the template's region.
    pub hosts: Vec<(String, Option<RegionName>)>,
    /// The ports of the first node on each host. Defaults to free ports based on the template's.
    pub peers_port: Option<u16>,
    pub api_port: Option<u16>,
}

/// Returns the configurations of the new nodes. They have no bootstrap files, so they cannot start an empty cluster.
pub fn replace(wanted: &Replacement<'_>, entropy: &dyn Entropy, this_year: i32) -> Result<Vec<PathBuf>> {
    if wanted.hosts.len() > MEMBERS_MAX {
        return Err(usage(format!("a cluster has 1 to {MEMBERS_MAX} nodes, got {}", wanted.hosts.len())));
    }
    if std::fs::read_dir(wanted.out).is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(usage(format!("{} is not empty; specify a new directory", wanted.out.display())));
    }
    let (like, parent) = (read_node_config(wanted.like)?, folder_of(wanted.out));
    create_dir(parent)?;
    let unfinished = tempfile::Builder::new().prefix(".unfinished-").tempdir_in(parent);
    let unfinished = unfinished.with_context(|| format!("creating a directory in {}", parent.display()))?;
    let dir = unfinished.path();
    let model = copy_shared_files(wanted, &like, dir)?;
    let old_apis = Context::load(Some(&dir.join("context.json")))?.apis.len();

    let (mut configs, mut members) = (Vec::new(), ArrayOfTables::new());
    for (at, (host, region)) in wanted.hosts.iter().enumerate() {
        let before = wanted.hosts[..at].iter().filter(|(other, _)| other == host).count();
        let port =
            |first: Option<u16>| first.map(|first| first.saturating_add(u16::try_from(before).unwrap_or(0)));
        let node = Extension {
            dir,
            like: &model,
            node: None,
            host,
            region: region.clone(),
            peers_port: port(wanted.peers_port),
            api_port: port(wanted.api_port),
            places: RegionAdditions::default(),
            learner: false,
        };
        let config = extend(&node, entropy, this_year)?.config;
        std::fs::remove_dir_all(config.with_file_name(DATA_FOLDER))?;
        let text: DocumentMut = read_text(&config)?.parse()?;
        members.extend(text["members"].as_array_of_tables().and_then(|all| all.iter().last().cloned()));
        configs.push(config);
    }
    members.iter_mut().for_each(|member| member.set_position(Some(isize::MAX)));
    for config in &configs {
        let mut text: DocumentMut = read_text(config)?.parse()?;
        text["members"] = Item::ArrayOfTables(members.clone());
        write_secret(config, text.to_string().as_bytes())?;
        read_node_config(config)?;
    }
    std::fs::remove_dir_all(dir.join(MODEL_FOLDER))?;
    Context::edit(&dir.join("context.json"), |context| drop(context.apis.drain(..old_apis)))?;
    let configs = configs.iter().map(|config| Ok(wanted.out.join(config.strip_prefix(dir)?))).collect();
    std::fs::rename(unfinished.keep(), wanted.out)
        .with_context(|| format!("writing {}", wanted.out.display()))?;
    configs
}

/// Copies the keys, credentials and NATS server files, and the template node without its data. Returns the template's
/// configuration.
fn copy_shared_files(wanted: &Replacement<'_>, like: &NodeConfig, to: &Path) -> Result<PathBuf> {
    for needed in ["ca.key", "ca.pem", "context.json"] {
        if !wanted.dir.join(needed).is_file() {
            let dir = wanted.dir.display();
            return Err(usage(format!(
                "{dir} has no {needed}; specify your copy of the directory that `muster cluster init` created"
            )));
        }
    }
    copy_files(wanted.dir, to)?;
    if wanted.dir.join("nats").is_dir() {
        copy_dir(&wanted.dir.join("nats"), &to.join("nats"), |_| false)?;
    }
    let model = to.join(MODEL_FOLDER);
    copy_files(folder_of(wanted.like), &model)?;
    write_public(&to.join(LAST_ID_FILE), format!("{}\n", last_id(wanted.dir, like)).as_bytes())?;
    Ok(model.join(wanted.like.file_name().unwrap_or_default()))
}

/// Copies the files of a directory with their permissions, but no directories and no logs.
fn copy_files(from: &Path, to: &Path) -> Result<()> {
    create_dir(to)?;
    for entry in std::fs::read_dir(from).with_context(|| format!("reading {}", from.display()))? {
        let (path, name) = entry.map(|entry| (entry.path(), entry.file_name()))?;
        if path.is_file() && path.extension().is_none_or(|extension| extension != "log") {
            std::fs::copy(&path, to.join(name)).with_context(|| format!("copying {}", path.display()))?;
        }
    }
    Ok(())
}
