//! `muster backup replace`: copies a cluster's directory, replacing all old nodes with new ones.

use super::bundle::{AUTHORIZERS_FOLDER, CONSOLES_FOLDER};
use super::certify::{CertificateRequest, ExternalCertificates, renew_certificate};
use super::description::{RegionAdditions, node_configs};
use super::extend::{Extension, LAST_ID_FILE, copy_contained, extend_with, last_id, named_files};
use super::init::DATA_FOLDER;
use super::signers::{FACTORY_FOLDER, SIGNERS_FOLDER, STATIONS_FOLDER};
use crate::config::read_node_config;
use anyhow::{Context as _, Result};
use events::ids::{NodeId, RegionName};
use fileio::atomic_file::folder_of;
use nodes::config::{MEMBERS_MAX, NodeConfig};
use nodes_client::context::Context;
use nodes_client::exit::usage;
use nodes_client::files::{read_text, write_public, write_secret};
use ops_present::dirs::{copy_dir, create_dir};
use platform::entropy::Entropy;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use toml_edit::{ArrayOfTables, DocumentMut, Item, value};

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
    /// The ports of the first node on each host. Defaults to those of the old nodes on that host, and then to
    /// free ports based on the template's.
    pub peers_port: Option<u16>,
    pub api_port: Option<u16>,
}

/// A node that [`replace`] created.
pub struct ReplacementNode {
    pub config: PathBuf,
    pub peers_address: String,
    pub api_url: String,
    pub certificate_requests: Vec<CertificateRequest>,
}

/// Returns the new nodes. They have no bootstrap files, so they cannot start an empty cluster.
pub fn replace(
    wanted: &Replacement<'_>,
    entropy: &dyn Entropy,
    this_year: i32,
) -> Result<Vec<ReplacementNode>> {
    if wanted.hosts.len() > MEMBERS_MAX {
        return Err(usage(format!("a cluster has 1 to {MEMBERS_MAX} nodes, got {}", wanted.hosts.len())));
    }
    if std::fs::read_dir(wanted.out).is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(usage(format!("{} is not empty; specify a new directory", wanted.out.display())));
    }
    let (like, parent) = (read_node_config(wanted.like)?, folder_of(wanted.out));
    require(wanted.dir, "context.json")?;
    let context = Context::load(Some(&wanted.dir.join("context.json")))?;
    let external = ExternalCertificates::of(wanted.dir, &like, &context, this_year)?;
    if !external.peers {
        require(wanted.dir, "ca.key")?;
        require(wanted.dir, "ca.pem")?;
    }
    create_dir(parent)?;
    let unfinished = tempfile::Builder::new().prefix(".unfinished-").tempdir_in(parent);
    let unfinished = unfinished.with_context(|| format!("creating a directory in {}", parent.display()))?;
    let dir = unfinished.path();
    let model = copy_shared_files(wanted, &like, &context, dir)?;
    let old_peers = peer_addresses(wanted.dir, &like);

    let (mut created, mut members) = (Vec::new(), ArrayOfTables::new());
    for (at, (host, region)) in wanted.hosts.iter().enumerate() {
        let before = wanted.hosts[..at].iter().filter(|(other, _)| other.eq_ignore_ascii_case(host)).count();
        let port = |first: Option<u16>, old: &[String]| match first {
            Some(first) => Some(first.saturating_add(u16::try_from(before).unwrap_or(0))),
            None => ports_on(host, old).get(before).copied(),
        };
        // Of a node that was added later, only the API URL may be known. Both of its ports count up together.
        let inferred = port(None, &context.apis).and_then(|api| {
            let offset = i32::from(like.peers.listen.port()) - i32::from(like.api.listen.port());
            u16::try_from(i32::from(api) + offset).ok()
        });
        let node = Extension {
            dir,
            like: &model,
            node: None,
            host,
            region: region.clone(),
            peers_port: port(wanted.peers_port, &old_peers).or(inferred),
            api_port: port(wanted.api_port, &context.apis),
            places: RegionAdditions::default(),
            learner: false,
        };
        let mut requests = Vec::new();
        let certify = |id: NodeId, out: &Path| {
            if !external.peers {
                renew_certificate(wanted.dir, id, host, out, this_year)?;
            }
            requests = external.request(id, host, out, &wanted.out.join(format!("nodes/{id}")))?;
            Ok(())
        };
        let config = extend_with(&node, entropy, this_year, certify)?.config;
        std::fs::remove_dir_all(config.with_file_name(DATA_FOLDER))?;
        let text: DocumentMut = read_text(&config)?.parse()?;
        members.extend(text["members"].as_array_of_tables().and_then(|all| all.iter().last().cloned()));
        created.push((config, host, requests));
    }
    members.iter_mut().for_each(|member| member.set_position(Some(isize::MAX)));
    let mut nodes = Vec::new();
    for (config, host, certificate_requests) in created {
        let mut text: DocumentMut = read_text(&config)?.parse()?;
        text["members"] = Item::ArrayOfTables(members.clone());
        if external.api {
            text["api"]["certificate"] = value("api.pem");
            text["api"]["key"] = value("api.key");
        }
        write_secret(&config, text.to_string().as_bytes())?;
        let written = read_node_config(&config)?;
        nodes.push(ReplacementNode {
            config: wanted.out.join(config.strip_prefix(dir)?),
            peers_address: written.own_member().address.clone(),
            api_url: format!("https://{host}:{}", written.api.listen.port()),
            certificate_requests,
        });
    }
    std::fs::remove_dir_all(dir.join(MODEL_FOLDER))?;
    Context::edit(&dir.join("context.json"), |new| drop(new.apis.drain(..context.apis.len())))?;
    std::fs::rename(unfinished.keep(), wanted.out)
        .with_context(|| format!("writing {}", wanted.out.display()))?;
    Ok(nodes)
}

fn require(dir: &Path, file: &str) -> Result<()> {
    if dir.join(file).is_file() {
        return Ok(());
    }
    let dir = dir.display();
    Err(usage(format!(
        "{dir} has no {file}; specify your copy of the directory that `muster cluster init` created"
    )))
}

/// The peer addresses of the old nodes, ordered by ID. The template does not list nodes that were added after it.
fn peer_addresses(dir: &Path, like: &NodeConfig) -> Vec<String> {
    let stored = node_configs(dir).into_values().filter_map(|config| NodeConfig::load(&config).ok());
    let members = stored.flat_map(|config| config.members).chain(like.members.iter().cloned());
    members.map(|member| (member.id, member.address)).collect::<BTreeMap<_, _>>().into_values().collect()
}

/// The distinct ports that these addresses or URLs have on `host`, in their original order.
fn ports_on(host: &str, addresses: &[String]) -> Vec<u16> {
    let mut ports = Vec::new();
    for address in addresses {
        if let Some((other, port)) =
            address.trim_start_matches("https://").trim_end_matches('/').rsplit_once(':')
            && other.eq_ignore_ascii_case(host)
            && let Ok(port) = port.parse::<u16>()
            && !ports.contains(&port)
        {
            ports.push(port);
        }
    }
    ports
}

/// Copies the keys, credentials and the files of other services, and the template node without its data. Returns the template's
/// configuration.
fn copy_shared_files(
    wanted: &Replacement<'_>,
    like: &NodeConfig,
    context: &Context,
    to: &Path,
) -> Result<PathBuf> {
    copy_files(wanted.dir, to)?;
    for folder in
        ["nats", AUTHORIZERS_FOLDER, CONSOLES_FOLDER, FACTORY_FOLDER, SIGNERS_FOLDER, STATIONS_FOLDER]
            .into_iter()
            .filter(|folder| wanted.dir.join(folder).is_dir())
    {
        copy_dir(&wanted.dir.join(folder), &to.join(folder), |_| false)?;
    }
    let model = to.join(MODEL_FOLDER);
    copy_files(folder_of(wanted.like), &model)?;
    // The template and the context may also name files in subdirectories.
    let named = named_files(&read_text(wanted.like)?)?;
    copy_contained(&named, folder_of(wanted.like), &model)?;
    let client = context.client.iter().flat_map(|client| [&client.certificate, &client.key]);
    let of_context = [&context.ca, &context.public].into_iter().chain(&context.token).chain(client);
    let mut shared = Vec::from_iter(of_context.filter_map(|file| file.strip_prefix(wanted.dir).ok()));
    shared.extend(named.iter().filter_map(|file| file.strip_prefix("../..").ok()));
    copy_contained(&shared, wanted.dir, to)?;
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
