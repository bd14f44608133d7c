//! `muster cluster extend`: creates the files for a new node, using an existing node as a template.

use super::certify::renew_certificate;
use super::description::{ClusterDescription, RegionAdditions, node_configs};
use super::init::DATA_FOLDER;
use crate::config::read_node_config;
use anyhow::{Context as _, Result};
use events::ids::{ClusterId, Generation, NodeId, RegionName};
use nodes::config::NodeConfig;
use nodes_client::context::Context;
use nodes_client::exit::usage;
use nodes_client::files::{read_text, write_public, write_secret};
use nodes_storage::bootstrap::BootstrapFile;
use nodes_storage::disk::OsDisk;
use ops_present::dirs::create_dir;
use platform::entropy::Entropy;
use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Component, Path, PathBuf};
use toml::Value;
use toml_edit::{ArrayOfTables, DocumentMut, Item, Table, value};

/// The file that records the highest node ID ever assigned, because node directories may have been moved elsewhere.
pub(super) const LAST_ID_FILE: &str = "last-node-id";

/// The options for the new node.
#[derive(Clone)]
pub struct Extension<'a> {
    /// The directory with `ca.key` and `context.json` of `muster cluster init`.
    pub dir: &'a Path,
    /// The `node.toml` to use as a template.
    pub like: &'a Path,
    /// An ID that no member has ever had. Defaults to the next one.
    pub node: Option<NodeId>,
    pub host: &'a str,
    pub region: Option<RegionName>,
    /// Defaults to the template node's ports, or to the next free ones on the same host.
    pub peers_port: Option<u16>,
    pub api_port: Option<u16>,
    /// New regions, servers and round trips.
    pub places: RegionAdditions,
    /// A learner replicates the log but never votes, so the timeouts do not change.
    pub learner: bool,
}

/// The files that `extend` wrote.
pub struct ExtensionFiles {
    pub config: PathBuf,
    /// Configurations of the nats-servers in the regions that have new ones.
    pub nats_configs: Vec<PathBuf>,
    /// New configurations of existing nodes that need longer timers.
    pub changed: Vec<PathBuf>,
    /// The round-trip time that was assumed for the timeouts, in milliseconds, if the operator did not specify one.
    pub assumed_ms: Option<u64>,
}

/// Writes `DIR/nodes/N` according to the cluster's description, and adds the node's URL to the context.
pub fn extend(wanted: &Extension<'_>, entropy: &dyn Entropy, this_year: i32) -> Result<ExtensionFiles> {
    let files = extend_with(wanted, entropy, this_year, |node, out| {
        renew_certificate(wanted.dir, node, wanted.host, out, this_year).map(drop)
    })?;
    // A replacement may have the address of the node that it replaces.
    let (_lock, mut seen) = (provisioning::files::lock_folder(wanted.dir)?, BTreeSet::new());
    Context::edit(&wanted.dir.join("context.json"), |context| {
        context.apis.retain(|url| seen.insert(url.clone()))
    })?;
    Ok(files)
}

/// Like [`extend`], but `certify` writes the node's TLS files to the given directory.
pub(super) fn extend_with(
    wanted: &Extension<'_>,
    entropy: &dyn Entropy,
    this_year: i32,
    certify: impl FnOnce(NodeId, &Path) -> Result<()>,
) -> Result<ExtensionFiles> {
    let like = read_node_config(wanted.like)?;
    // Two concurrent commands would choose the same ID and ports.
    let _lock = provisioning::files::lock_folder(wanted.dir)?;
    let last = last_id(wanted.dir, &like);
    let node = wanted.node.unwrap_or(last + 1);
    if node <= last {
        let why = format!(
            "node IDs up to {last} have already been assigned, and IDs are never reused: omit --node, or \
             choose a higher ID"
        );
        return Err(usage(why));
    }
    let nodes = wanted.dir.join("nodes");
    let first = (first_port(&like, like.peers.listen.port()), first_port(&like, like.api.listen.port()));
    let (peers_port, api_port) = free_ports(wanted, &like, first)?;
    let place = NodeLocation {
        node,
        host: wanted.host,
        region: wanted.region.clone().unwrap_or_else(|| like.region.clone()),
        peers_port: wanted.peers_port.unwrap_or(peers_port),
        api_port: wanted.api_port.unwrap_or(api_port),
    };
    let mut description = ClusterDescription::load(wanted.dir, &like)?;
    description.learn(&place.region, &wanted.places, !wanted.learner)?;
    let text = config_text(&read_text(wanted.like)?, host_of(&like.own_member().address), &place)
        .and_then(|text| description.apply_to(&text, &place.region))
        .with_context(|| format!("using {} as a template", wanted.like.display()))?;

    // Writes to a temporary directory at the same depth, so that the final directory appears only when it is complete.
    let server_keys = description.keys_of_new_servers(wanted.dir, &like, this_year)?;
    create_dir(&nodes)?;
    let unfinished = tempfile::Builder::new().prefix(".unfinished-").tempdir_in(&nodes);
    let unfinished = unfinished.with_context(|| format!("creating a directory in {}", nodes.display()))?;
    let begun = unfinished.path();
    certify(node, begun)?;
    copy_contained(&named_files(&text)?, wanted.like.parent().unwrap_or(Path::new("")), begun)?;
    write_secret(&begun.join("node.toml"), text.as_bytes())?;
    write_birth_file(like.cluster, node, begun, entropy)?;
    // Checks the configuration as the node does at its start.
    read_node_config(&begun.join("node.toml"))?;

    // Record the ID first, because it counts as used as soon as the node's files exist.
    write_public(&wanted.dir.join(LAST_ID_FILE), format!("{node}\n").as_bytes())?;
    let own = nodes.join(node.to_string());
    std::fs::rename(unfinished.keep(), &own).with_context(|| format!("writing {}", own.display()))?;
    std::fs::set_permissions(&own, std::fs::Permissions::from_mode(0o755))?;
    let url = format!("https://{}:{}", wanted.host, place.api_port);
    let nats_configs = server_keys.map(|keys| description.lay_out_new_servers(wanted.dir, &keys, this_year));
    let nats_configs = nats_configs.transpose()?.unwrap_or_default();
    let changed = description.change_others(wanted.dir, node)?;
    description.save(wanted.dir)?;
    Context::edit(&wanted.dir.join("context.json"), |context| context.apis.push(url))?;
    Ok(ExtensionFiles {
        config: own.join("node.toml"),
        nats_configs,
        changed,
        assumed_ms: description.assumed_ms(),
    })
}

/// The first peer and API ports on the host that are not used by a member in the template, a node in this directory, or
/// a URL in the context.
fn free_ports(wanted: &Extension<'_>, like: &NodeConfig, first: (u16, u16)) -> Result<(u16, u16)> {
    let mut taken = BTreeSet::new();
    let mut take = |address: &str| {
        if let Some((host, port)) = address.trim_end_matches('/').rsplit_once(':')
            && are_one_host(host, wanted.host)
        {
            taken.extend(port.parse::<u16>());
        }
    };
    like.members.iter().for_each(|member| take(&member.address));
    let context = Context::load(Some(&wanted.dir.join("context.json")))?;
    context.apis.iter().for_each(|url| take(url.trim_start_matches("https://")));
    let laid_out = node_configs(wanted.dir).into_values().filter_map(|config| NodeConfig::load(&config).ok());
    laid_out.for_each(|config| take(&config.own_member().address));
    let ports = (0..).map_while(|n| Some((first.0.checked_add(n)?, first.1.checked_add(n)?)));
    let free = |(peers, api): &(u16, u16)| !taken.contains(peers) && !taken.contains(api);
    ports.into_iter().find(free).ok_or_else(|| {
        usage(format!("no port is left above {} and {}; pass --peers-port and --api-port", first.0, first.1))
    })
}

/// Whether two names refer to the same host, as far as that is known without a DNS lookup.
fn are_one_host(one: &str, other: &str) -> bool {
    let is_this_machine = |host: &str| {
        let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
        host.eq_ignore_ascii_case("localhost") || address.is_ok_and(|address| address.is_loopback())
    };
    one.eq_ignore_ascii_case(other) || is_this_machine(one) && is_this_machine(other)
}

/// The paths of the secrets and CA certificates in a `node.toml`, as written there.
pub(super) fn named_files(text: &str) -> Result<Vec<PathBuf>> {
    fn named<'a>(item: &'a Value, files: &mut Vec<&'a str>) {
        match item {
            Value::Table(table) => table.iter().for_each(|(key, value)| match value.as_str() {
                Some(file) if key.ends_with("_file") || key.ends_with("authority") || key == "keyring" => {
                    files.push(file)
                }
                _ => named(value, files),
            }),
            Value::Array(list) => list.iter().for_each(|value| named(value, files)),
            _ => {}
        }
    }
    let (document, mut files) = (Value::Table(text.parse()?), Vec::new());
    named(&document, &mut files);
    Ok(files.into_iter().map(PathBuf::from).collect())
}

/// Copies those of `files` that are inside `from`. Other paths remain valid in the new directory.
pub(super) fn copy_contained(files: &[impl AsRef<Path>], from: &Path, to: &Path) -> Result<()> {
    for file in files {
        let (there, here) = (from.join(file), to.join(file));
        let is_beside = file.as_ref().components().all(|part| matches!(part, Component::Normal(_)));
        if is_beside && there.is_file() && !here.exists() {
            here.parent().map_or(Ok(()), create_dir)?;
            std::fs::copy(&there, &here).with_context(|| format!("copying {}", there.display()))?;
        }
    }
    Ok(())
}

struct NodeLocation<'a> {
    node: NodeId,
    host: &'a str,
    region: RegionName,
    peers_port: u16,
    api_port: u16,
}

fn write_birth_file(cluster: ClusterId, node: NodeId, own: &Path, entropy: &dyn Entropy) -> Result<()> {
    // An added node gets the cluster's log, which has the real generation.
    BootstrapFile::fresh(cluster, node, Generation::FIRST, entropy)
        .write_to(&OsDisk, &own.join(DATA_FOLDER))?;
    Ok(())
}

/// The highest node ID in the directory or the template.
pub(super) fn last_id(dir: &Path, like: &NodeConfig) -> NodeId {
    let noted = std::fs::read_to_string(dir.join(LAST_ID_FILE)).ok();
    let noted = noted.and_then(|text| text.trim().parse::<NodeId>().ok());
    let laid_out = node_configs(dir).into_keys();
    let members = like.members.iter().map(|member| member.id);
    laid_out.chain(members).chain(noted).max().unwrap_or(0)
}

pub(super) fn host_of(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

/// The port of the first node on the template's host. The other nodes' ports count up from it.
fn first_port(like: &NodeConfig, own: u16) -> u16 {
    let host = host_of(&like.own_member().address);
    let before = like.members.iter().filter(|m| m.id < like.node && host_of(&m.address) == host).count();
    own.saturating_sub(u16::try_from(before).unwrap_or(0))
}

/// The template's text with the new node's values. Everything else is preserved, including the operator's comments.
fn config_text(like: &str, model_host: &str, place: &NodeLocation<'_>) -> Result<String> {
    let mut text: DocumentMut = like.parse()?;
    let name = format!("node-{}", place.node);
    text["node"] = value(i64::try_from(place.node)?);
    text["name"] = value(&name);
    text["region"] = value(place.region.as_str());
    text["data_directory"] = value(DATA_FOLDER);
    for (table, port) in [("peers", place.peers_port), ("api", place.api_port)] {
        let host = match host_of(text[table]["listen"].as_str().unwrap_or("0.0.0.0:0")) {
            host if host != model_host || host == place.host => host,
            // The template listens on its own address, which another host does not have.
            _ if format!("{}:0", place.host).parse::<SocketAddr>().is_ok() => place.host,
            host if host.starts_with('[') => "[::]",
            _ if place.host == "localhost" => "127.0.0.1",
            _ => "0.0.0.0",
        };
        text[table]["listen"] = value(format!("{host}:{port}"));
        text[table]["certificate"] = value("node.pem");
        text[table]["key"] = value("node.key");
    }
    let mut member = Table::new();
    member["id"] = value(i64::try_from(place.node)?);
    member["name"] = value(&name);
    member["region"] = value(place.region.as_str());
    member["address"] = value(format!("{}:{}", place.host, place.peers_port));
    let members = text.entry("members").or_insert_with(|| Item::ArrayOfTables(ArrayOfTables::new()));
    members.as_array_of_tables_mut().context("`members` must be tables, `[[members]]`")?.push(member);
    Ok(text.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::init;
    use crate::cluster::init::tests::plan;
    use crate::cluster::regions::tests::three_regions;
    use crate::cluster::regions::{NatsHost, Regions};
    use nodes_client::exit::USAGE;
    use ops_present::exit_code::code_of;
    use platform::entropy::OsEntropy;

    fn extension<'a>(dir: &'a Path, like: &'a Path, node: Option<NodeId>, host: &'a str) -> Extension<'a> {
        Extension {
            dir,
            like,
            node,
            host,
            region: None,
            peers_port: None,
            api_port: None,
            places: RegionAdditions::default(),
            learner: false,
        }
    }

    #[test]
    fn adding_a_region_configures_its_servers_and_lengthens_timers_on_all_nodes() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().join("cluster");
        let mut plan = plan();
        plan.regions = three_regions();
        for (node, region) in plan.nodes.iter_mut().zip(&three_regions().order) {
            node.region = region.clone();
        }
        let files = init(&dir, &plan, &OsEntropy, 2026).unwrap();
        let like = &files.node_configs[0];
        let before = NodeConfig::load(like).unwrap();
        assert_eq!((before.raft.round_trip_ms, before.nats.far_urls.len()), (150, 3));
        let nats_servers = vec![NatsHost { region: "sa".parse().unwrap(), host: "n-sa".into(), port: 4222 }];
        let round_trips = vec!["sa:eu=190".to_owned(), "sa:us=120".to_owned(), "sa:ap=300".to_owned()];
        let wanted = Extension {
            region: Some("sa".parse().unwrap()),
            places: RegionAdditions { nats_servers, round_trips },
            ..extension(&dir, like, None, "d.example")
        };
        let extended = extend(&wanted, &OsEntropy, 2026).unwrap();
        let new = NodeConfig::load(&extended.config).unwrap();
        assert_eq!(new.nats.urls, ["nats://n-sa:4222"]);
        assert_eq!(new.nats.far_urls[0], "nats://n-us:4222", "the nearest first");
        assert_eq!((new.raft.round_trip_ms, new.raft.leader_regions.len()), (300, 4));
        assert_eq!((extended.changed.len(), extended.nats_configs.len()), (3, 1));
        let servers = std::fs::read_to_string(dir.join("nats/sa/nats.conf")).unwrap();
        assert!(servers.contains("auth_callout"), "the new region has the gate too");
        assert_eq!(NodeConfig::load(like).unwrap().raft.round_trip_ms, 300, "all have timers for it");
        assert_eq!(Regions::load(&dir).unwrap().nats_servers.len(), 5);

        // The template does not list node 4, but its round-trip time still counts.
        let next = extend(&extension(&dir, like, None, "e.example"), &OsEntropy, 2026).unwrap();
        assert_eq!(NodeConfig::load(&next.config).unwrap().raft.round_trip_ms, 300);

        // A server moved, and only the nodes' configurations were updated.
        let moved = std::fs::read_to_string(like).unwrap().replace("//n-us:", "//nodes:hunter2@new-us:");
        std::fs::write(like, &moved).unwrap();
        let refused = extend(&extension(&dir, like, None, "f.example"), &OsEntropy, 2026).err().unwrap();
        let said = refused.to_string();
        assert!(
            said.contains("cluster.toml no longer matches") && said.contains("server new-us:4222,"),
            "{said}"
        );
        assert_eq!((code_of(&refused), std::fs::read_to_string(like).unwrap()), (USAGE, moved));
    }

    #[test]
    fn an_added_node_is_configured_like_the_others_and_cannot_be_added_twice() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().join("cluster");
        let files = init(&dir, &plan(), &OsEntropy, 2026).unwrap();
        let like = &files.node_configs[1];
        let text =
            std::fs::read_to_string(like).unwrap() + "\n# What we changed.\n[raft]\nkeep_entries = 77\n";
        std::fs::write(like, text).unwrap();
        let (node, region) = (None, Some("attic".parse().unwrap()));
        let wanted = Extension { region, ..extension(&dir, like, node, "127.0.0.1") };
        let config = extend(&wanted, &OsEntropy, 2026).unwrap().config;
        let new = NodeConfig::load(&config).unwrap();
        assert_eq!((new.node, new.region.as_str(), new.members.len()), (4, "attic", 4));
        assert_eq!((new.peers.listen.port(), new.api.listen.port()), (7004, 8004));
        assert_eq!(new.own_member().address, "127.0.0.1:7004");
        assert_eq!(new.raft.keep_entries, 77, "what the model's operator set");
        assert!(new.data_directory.join("birth.json").exists() && new.api.key.exists());
        assert!(std::fs::read_to_string(&config).unwrap().contains("# What we changed."));
        let context = Context::load(Some(&files.context)).unwrap();
        assert_eq!(context.apis.last().unwrap(), "https://127.0.0.1:8004");
        assert!(context.ca.exists(), "its paths are as they were");

        // Another node from the same template, which does not list the previous one. Its host has another name.
        let region = Some("attic".parse().unwrap());
        let next = Extension { region, host: "localhost", ..wanted.clone() };
        let next = extend(&next, &OsEntropy, 2026).unwrap();
        let next = NodeConfig::load(&next.config).unwrap();
        assert_eq!((next.node, next.peers.listen.port(), next.api.listen.port()), (5, 7005, 8005));

        // Its directory was moved to its machine.
        std::fs::remove_dir_all(config.parent().unwrap()).unwrap();
        let again = extend(&Extension { node: Some(4), region: None, ..wanted }, &OsEntropy, 2026);
        assert_eq!(code_of(&again.err().unwrap()), USAGE);
        let next = extension(&dir, like, None, "b.example");
        let next = NodeConfig::load(&extend(&next, &OsEntropy, 2026).unwrap().config).unwrap();
        assert_eq!(
            (next.node, next.peers.listen.port()),
            (6, 7001),
            "another host begins with the first port"
        );
        assert!(next.peers.listen.ip().is_unspecified(), "it cannot listen on the model's address");
    }
}
