//! Collects the files of each host from the cluster's directory.

use super::services::{AUTHORIZERS_FOLDER, CONSOLES_FOLDER, complete_authorizer, complete_console};
use super::{BACKUP_VARIABLES_FILE, Bundle, Files, NatsPart, NodePart, SERIAL_FILE, is_plain};
use crate::cluster::extend::named_files;
use crate::cluster::nats_servers::{file_name, region_dir};
use crate::cluster::node_files::{NodeFile, member_hosts};
use crate::cluster::regions::Regions;
use crate::nats::{LOGIN_RULES_FILE, Registry};
use anyhow::{Context as _, Result};
use events::ids::{ClusterId, NodeId};
use nodes_api::Base64;
use nodes_client::context::Context;
use nodes_client::exit::usage;
use nodes_client::files::{read_bytes, read_text, write_secret};
use ops_present::dirs::{close_dir, create_dir};
use platform::keyring_store::Descriptor;
use serde::Serialize;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// These stay on the operator's machine, under any name.
pub const OFFLINE_SECRETS: [&str; 8] = [
    "ca.key",
    "ca.next.key",
    "nats-ca.key",
    "nats-ca.next.key",
    "operator.token",
    "factory/factory.key",
    "signers/update/update.key",
    "signers/trust/update.key",
];
const FIRST_UNPRIVILEGED_PORT: u16 = 1024;

#[derive(Serialize)]
pub struct WrittenBundle {
    pub host: String,
    pub file: PathBuf,
    pub serial: u64,
    pub node: Option<NodeId>,
    pub services: Vec<&'static str>,
}

struct Bundles(ClusterId, BTreeMap<String, Bundle>);

impl Bundles {
    fn of(&mut self, host: &str) -> &mut Bundle {
        self.1.entry(host.to_ascii_lowercase()).or_insert_with_key(|host| Bundle::empty(self.0, host))
    }
}

/// Replaces the contents of `dir/bundles`. Of several nodes on one host, the newest is taken to replace the others.
pub fn write_bundles(dir: &Path, this_year: i32) -> Result<Vec<WrittenBundle>> {
    let _lock = provisioning::files::lock_folder(dir)?;
    let mut bundles = Bundles(Context::load(Some(&dir.join("context.json")))?.cluster, BTreeMap::new());
    for file in NodeFile::all(dir)? {
        let host = member_hosts(std::slice::from_ref(&file))?.remove(&file.node);
        let host = host.ok_or_else(|| {
            usage(format!("{} has no [[members]] entry for its own node", file.path.display()))
        })?;
        bundles.of(&host).node = Some(node_part(dir, &file)?);
    }
    add_nats_servers(dir, &mut bundles)?;
    for (host, own) in entries(&dir.join(AUTHORIZERS_FOLDER), Path::is_dir)? {
        bundles.of(&host).authorizer = Some(complete_authorizer(files_in(&own)?, dir, &host, this_year)?);
    }
    for (host, own) in entries(&dir.join(CONSOLES_FOLDER), Path::is_dir)? {
        bundles.of(&host).console = Some(complete_console(files_in(&own)?, dir, &host, this_year)?);
    }
    super::relay_peers::connect(dir, &mut bundles.1)?;
    bundles.1.values().try_for_each(|bundle| check(dir, bundle))?;
    let serial = super::Serial::assign(dir, bundles.1.values())?;

    let out = dir.join(super::BUNDLES_FOLDER);
    create_dir(&out)?;
    close_dir(&out)?;
    // The bundle of a former host has old keys.
    for (_, old) in entries(&out, |file| file.extension().is_some_and(|it| it == "bundle"))? {
        std::fs::remove_file(&old).with_context(|| format!("deleting {}", old.display()))?;
    }
    let write = |(host, mut bundle): (String, Bundle)| {
        for files in bundle.files_mut() {
            files.insert(SERIAL_FILE.into(), Base64(serde_json::to_vec(&serial)?));
        }
        let file = out.join(format!("{}.bundle", host.trim_matches(['[', ']'])));
        write_secret(&file, &Zeroizing::new(serde_json::to_vec_pretty(&bundle)?))?;
        let services = bundle.services().map(|(name, _)| name).collect();
        Ok(WrittenBundle {
            host,
            file,
            serial: serial.number,
            node: bundle.node.map(|node| node.id),
            services,
        })
    };
    bundles.1.into_iter().map(write).collect()
}

/// Takes the files that the configuration names, except for absolute paths, which must exist on the host.
fn node_part(dir: &Path, file: &NodeFile) -> Result<NodePart> {
    let own = Path::new("nodes").join(file.node.to_string());
    let in_dir = |named: &Path| {
        named
            .strip_prefix("../..")
            .map_or_else(|_| own.join(named), Path::to_owned)
            .components()
            .collect::<PathBuf>()
    };
    let mut paths =
        Vec::from_iter(named_files(&file.document.to_string())?.iter().map(|named| in_dir(named)));
    paths.push(own.join("node.toml"));
    for section in ["peers", "api", "nats"].into_iter().filter_map(|name| file.document.get(name)) {
        paths.extend(
            ["certificate", "key"]
                .into_iter()
                .filter_map(|name| Some(in_dir(section.get(name)?.as_str()?.as_ref()))),
        );
    }
    // A keyring descriptor names the encrypted file.
    let keyring =
        file.document.get("keyring").and_then(|keyring| keyring.as_str()).map(|named| in_dir(named.as_ref()));
    if let Some(keyring) = keyring.filter(|keyring| is_plain(keyring)) {
        let descriptor = Descriptor::of(&read_bytes(&dir.join(&keyring))?)
            .map_err(|error| usage(format!("reading {}: {error}", dir.join(&keyring).display())))?;
        let encrypted = descriptor.and_then(|it| it.file).map(|file| dir.join(&keyring).with_file_name(file));
        paths.extend(
            encrypted.and_then(|file| Some(file.strip_prefix(dir).ok()?.components().collect::<PathBuf>())),
        );
    }
    paths.retain(|path| path.is_relative());
    let mut files: Files =
        paths.into_iter().map(|path| Ok((path.clone(), read(&dir.join(path))?))).collect::<Result<_>>()?;
    if let Some(variables) = [dir.join(&own), dir.to_owned()]
        .map(|dir| dir.join(BACKUP_VARIABLES_FILE))
        .iter()
        .find(|file| file.exists())
    {
        files.insert(BACKUP_VARIABLES_FILE.into(), Base64(read_variables(variables)?.into_bytes()));
    }
    let archive =
        file.document.get("retention").and_then(|retention| retention.get("archive_directory")?.as_str());
    Ok(NodePart { id: file.node, archive: archive.map(PathBuf::from), files })
}

/// systemd silently ignores a line that it does not understand, such as one with `export`.
fn read_variables(file: &Path) -> Result<String> {
    let mut text = String::new();
    for (number, line) in (1..)
        .zip(read_text(file)?.replace("\r\n", "\n").replace("\\\n", "").split(['\n', '\r']).map(str::trim))
    {
        let is_name =
            |name: &str| !name.is_empty() && name.bytes().all(|it| it.is_ascii_alphanumeric() || it == b'_');
        match line.strip_prefix("export ").unwrap_or(line).split_once('=') {
            _ if line.is_empty() || line.starts_with(['#', ';']) => {}
            Some((name, value)) if is_name(name.trim()) => {
                text += &format!("{}={}\n", name.trim(), value.trim())
            }
            _ => return Err(usage(format!("{}, line {number}: expected NAME=VALUE", file.display()))),
        }
    }
    if text.contains("MUSTER_BACKUP_REMOTE=")
        && !text.contains("MUSTER_BACKUP_UPLOAD=")
        && !text.contains("--upload")
    {
        return Err(usage(format!(
            "{} lacks MUSTER_BACKUP_UPLOAD, so nothing would be uploaded",
            file.display()
        )));
    }
    Ok(text)
}

fn add_nats_servers(dir: &Path, bundles: &mut Bundles) -> Result<()> {
    let regions = Regions::load(dir)?;
    let nodes = Vec::from_iter(member_hosts(&NodeFile::all(dir)?)?.into_values());
    for region in regions.nats_regions() {
        let servers = Vec::from_iter(regions.nats_servers.iter().filter(|server| server.region == *region));
        for (number, server) in (1..).zip(&servers) {
            let config = PathBuf::from(file_name(number, servers.len()));
            let has_privileged_port = regions
                .websocket_port
                .into_iter()
                .chain([server.port])
                .any(|port| port < FIRST_UNPRIVILEGED_PORT);
            let own = region_dir(dir, region);
            let mut files = files_in(&own)?;
            files.insert(config.clone(), read(&own.join(&config))?);
            if let Some(rules) = Registry::load(&own)?.login_rules([server.port].into(), nodes.clone()) {
                files.insert(LOGIN_RULES_FILE.into(), Base64(rules.text().into_bytes()));
            }
            if bundles
                .of(&server.host)
                .nats
                .replace(NatsPart { config, has_privileged_port, files })
                .is_some()
            {
                return Err(usage(format!("a bundle has one nats-server, but {} has several", server.host)));
            }
        }
    }
    Ok(())
}

fn check(dir: &Path, bundle: &Bundle) -> Result<()> {
    bundle.check_paths().map_err(|why| usage(format!("the bundle of {}: {why}", bundle.host)))?;
    for name in OFFLINE_SECRETS {
        let Ok(secret) = read_bytes(&dir.join(name)) else { continue };
        let mut files = bundle.services().flat_map(|(_, files)| files);
        if let Some((path, _)) = files.find(|(_, contents)| contents.0.trim_ascii() == secret.trim_ascii()) {
            return Err(usage(format!(
                "{} for {} is a copy of {name}, which no host may have",
                path.display(),
                bundle.host
            )));
        }
    }
    Ok(())
}

fn files_in(dir: &Path) -> Result<Files> {
    let files = entries(dir, Path::is_file)?
        .into_iter()
        .filter(|(name, _)| !name.contains(".old") && !name.ends_with('~'));
    files.map(|(name, path)| Ok((name.into(), read(&path)?))).collect()
}

fn read(path: &Path) -> Result<Base64> {
    Ok(Base64(read_bytes(path)?.to_vec()))
}

/// Names and paths, without hidden entries. A missing directory is empty.
pub(super) fn entries(dir: &Path, is_wanted: fn(&Path) -> bool) -> Result<Vec<(String, PathBuf)>> {
    if !dir.exists() {
        return Ok(Vec::new());
    }
    let listed = std::fs::read_dir(dir).and_then(Iterator::collect::<std::io::Result<Vec<_>>>);
    let listed = listed.with_context(|| format!("reading {}", dir.display()))?.into_iter();
    let named = listed.map(|entry| (entry.file_name().to_string_lossy().into_owned(), entry.path()));
    Ok(named.filter(|(name, path)| !name.starts_with('.') && is_wanted(path)).collect())
}
