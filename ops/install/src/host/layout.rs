//! Where each part of a bundle goes. The paths, users and variables are those of the units in `ops/deploy/systemd`.

use super::login_rules;
use super::plan::{Plan, variable_in};
use super::service::Service;
use super::step::Owner;
use crate::cluster::bundle::{BACKUP_VARIABLES_FILE, Bundle, NatsPart, NodePart, check_archive};
use crate::cluster::node_configs;
use crate::nats::LOGIN_RULES_FILE;
use anyhow::Result;
use events::ids::ClusterId;
use nodes_client::context::Context;
use nodes_client::exit::usage;
use nodes_client::files::load_toml;
use platform::keyring_store::{CREDENTIAL_STORE, Descriptor};
use serde::Deserialize;
use std::path::{Path, PathBuf};

const NODE_USER: &str = "muster";
pub const NODE_DIR: &str = "/var/lib/muster";
const BACKUP_DIR: &str = "/srv/muster-backup";
pub const DEFAULT_ARCHIVE: &str = "/srv/muster-archive";
const NODE_VARIABLES: &str = "/etc/default/muster-node";
const BACKUP_VARIABLES: &str = "/etc/default/muster-backup";
/// The units hide these, or replace them with empty directories.
const HIDDEN_DIRS: [&str; 5] = ["/home", "/root", "/run/user", "/tmp", "/var/tmp"];
pub(super) const NATS_DIR: &str = "/etc/muster-nats";
pub(super) const AUTHORIZER_CONFIG: &str = "/etc/muster-authorizer/authorizer.toml";
pub(super) const NATS_SERVER: &str = "/usr/local/bin/nats-server";
const LOGIN_RULES: &str = "/etc/muster-nats-logins.nft";
const NGINX_DIR: &str = "/etc/nginx";
pub const NGINX_SNIPPETS: [(&str, &str); 9] = [
    ("muster-fastcgi.conf", include_str!("../../../deploy/proxies/nginx/muster-fastcgi.conf")),
    ("muster-front.conf", include_str!("../../../deploy/proxies/nginx/muster-front.conf")),
    ("muster-grpc.conf", include_str!("../../../deploy/proxies/nginx/muster-grpc.conf")),
    ("muster-headers.conf", include_str!("../../../deploy/proxies/nginx/muster-headers.conf")),
    ("muster-http.conf", include_str!("../../../deploy/proxies/nginx/muster-http.conf")),
    ("muster-relay.conf", include_str!("../../../deploy/proxies/nginx/muster-relay.conf")),
    ("muster-scgi.conf", include_str!("../../../deploy/proxies/nginx/muster-scgi.conf")),
    ("muster-server.conf", include_str!("../../../deploy/proxies/nginx/muster-server.conf")),
    ("muster-uwsgi.conf", include_str!("../../../deploy/proxies/nginx/muster-uwsgi.conf")),
];

/// `root` is a system that is not running, such as a disk image.
pub fn plan_for(bundle: &Bundle, root: Option<&Path>, is_update: bool) -> Result<Plan> {
    let mut plan = Plan::new(root, is_update);
    if let Some(nats) = &bundle.nats {
        nats_server(&mut plan, nats)?;
    }
    if let Some(part) = &bundle.node {
        node(&mut plan, bundle.cluster, part)?;
    }
    for (service, files) in [(Service::Authorizer, &bundle.authorizer), (Service::Console, &bundle.console)] {
        plan.service = service;
        let name = service.unit().trim_end_matches(".service");
        let Some(files) = files else { continue };
        let dir = Path::new("/etc").join(name);
        let context = plan.on_disk(dir.join("context.json"));
        if context.exists() {
            require_cluster(&context, Context::load(Some(&context))?.cluster, bundle.cluster)?;
        }
        plan.service_files(&dir, name, files)?;
        plan.unit(service.unit());
    }
    if bundle.authorizer.is_some() && plan.on_disk(NGINX_DIR).is_dir() {
        plan.service = Service::Nginx;
        for (name, text) in NGINX_SNIPPETS {
            plan.system_file(&Path::new(NGINX_DIR).join(name), text)?;
        }
    } else if bundle.authorizer.is_some() && plan.root.is_none() {
        plan.warnings.push(format!("{NGINX_DIR} does not exist. If you use nginx, install it, and repeat this command to get its snippets"));
    }
    Ok(plan)
}

pub fn installed_node_config() -> Option<PathBuf> {
    variable_in(&std::fs::read_to_string(NODE_VARIABLES).ok()?, "MUSTER_NODE_CONFIG").map(PathBuf::from)
}

fn nats_server(plan: &mut Plan, nats: &NatsPart) -> Result<()> {
    plan.nats_server(NATS_SERVER);
    let mut files = nats.files.clone();
    // Root loads the rules, so the server's user must not be able to change them.
    if let Some(rules) = files.remove(Path::new(LOGIN_RULES_FILE)) {
        plan.service = Service::LoginRules;
        plan.system_file(LOGIN_RULES.as_ref(), &String::from_utf8_lossy(&rules.0))?;
        if !login_rules::are_turned_off(plan.root.as_deref()) {
            plan.unit(Service::LoginRules.unit());
        }
    }
    plan.service = Service::Nats;
    plan.service_files(NATS_DIR.as_ref(), "muster-nats", &files)?;
    plan.variable("/etc/default/muster-nats", "NATS_CONFIG", &nats.config.to_string_lossy())?;
    if nats.has_privileged_port {
        let lines = "AmbientCapabilities=CAP_NET_BIND_SERVICE\nCapabilityBoundingSet=CAP_NET_BIND_SERVICE";
        drop_in(plan, "muster-nats", lines)?;
    }
    plan.unit("muster-nats.service");
    Ok(())
}

fn node(plan: &mut Plan, cluster: ClusterId, part: &NodePart) -> Result<()> {
    #[derive(Deserialize)]
    struct Installed {
        cluster: ClusterId,
        keyring: PathBuf,
    }
    let mut files = part.files.clone();
    plan.service = Service::Node;
    let backup_variables = files.remove(Path::new(BACKUP_VARIABLES_FILE));
    for (id, config) in
        node_configs(&plan.on_disk(NODE_DIR)).into_iter().filter(|(_, config)| config.exists())
    {
        let installed: Installed = match load_toml(&config) {
            Err(_) if plan.is_update && id == part.id => continue,
            installed => installed?,
        };
        require_cluster(&config, installed.cluster, cluster)?;
        let is_running = || {
            plan.root.is_none()
                && installed_node_config().as_ref() == Some(&config)
                && Service::Node.is_active()
        };
        if id != part.id && !(plan.is_update && id < part.id && !is_running()) {
            let advice = if id < part.id {
                "If that node replaces it, stop muster-node, and pass --update"
            } else {
                "Use a current bundle"
            };
            return Err(usage(format!(
                "this host has node {id}, but the bundle is for node {}. {advice}",
                part.id
            )));
        }
        // The operator has moved the keyring, perhaps to encrypt it, so a plain copy returns only with a configuration that names it.
        if id == part.id && !installed.keyring.ends_with("../../keyring.json") {
            if plan.is_update {
                plan.needed_only_by.push((plan.on_disk(NODE_DIR).join("keyring.json"), config));
            } else {
                files.remove(Path::new("keyring.json"));
            }
        }
    }
    plan.service_files(NODE_DIR.as_ref(), NODE_USER, &files)?;
    plan.variable(NODE_VARIABLES, "MUSTER_NODE_CONFIG", &format!("{NODE_DIR}/nodes/{}/node.toml", part.id))?;
    plan.variable(NODE_VARIABLES, "MUSTER_NODE_AWAIT_BOOTSTRAP", "true")?;
    plan.mount_point(BACKUP_DIR.as_ref(), NODE_USER)?;
    let mut lines = Vec::from_iter(keyring(plan, part)?);
    if let Some(archive) = &part.archive {
        plan.mount_point(archive, NODE_USER)?;
        let real = archive
            .canonicalize()
            .ok()
            .filter(|real| plan.root.is_none() && check_archive(real).is_ok())
            .unwrap_or_else(|| archive.clone());
        if HIDDEN_DIRS.iter().any(|dir| real.starts_with(dir)) {
            lines.push(format!("ProtectHome=tmpfs\nBindPaths=-{}", real.display()));
        } else if archive != DEFAULT_ARCHIVE {
            lines.push(format!("ReadWritePaths=-{}", archive.display()));
        }
    }
    for unit in ["muster-node", "muster-backup"].into_iter().filter(|_| !lines.is_empty()) {
        drop_in(plan, unit, &lines.join("\n"))?;
    }
    plan.service = Service::Backup;
    let path = plan.on_disk(BACKUP_VARIABLES);
    match backup_variables {
Some(variables) => plan.file(path, &variables.0, Some(&Owner::root()))?,
None if path.exists() => plan.warnings.push(format!("the bundle lacks {BACKUP_VARIABLES}, so this host keeps it, but a rebuilt one would not have it. It belongs in the cluster directory, as {BACKUP_VARIABLES_FILE}")),
None => {}
}
    plan.unit("muster-node.service");
    plan.unit("muster-backup.timer");
    Ok(())
}

/// Notes the keyring's files. Returns the units' setting for a keyring that is a systemd credential.
fn keyring(plan: &mut Plan, part: &NodePart) -> Result<Option<String>> {
    let own = PathBuf::from(format!("nodes/{}", part.id));
    let config = part.files.get(&own.join("node.toml")).and_then(|file| settings_in(&file.0));
    let Some(named) = config.as_ref().and_then(|config| config.get("keyring")?.as_str()) else {
        return Ok(None);
    };
    let file = Path::new(named).strip_prefix("../..").map_or_else(|_| own.join(named), Path::to_owned);
    let descriptor = part.files.get(&file).map(|file| Descriptor::of(&file.0)).transpose()?.flatten();
    let path = plan.on_disk(Path::new(NODE_DIR).join(file));
    plan.keyring_files
        .extend(descriptor.as_ref().and_then(|it| Some(path.with_file_name(it.file.as_ref()?))));
    plan.keyring_files.push(path);
    let Some(name) = descriptor.and_then(|it| it.credential) else { return Ok(None) };
    let stored = format!("{CREDENTIAL_STORE}/{name}");
    if !plan.on_disk(&stored).is_file() {
        plan.warnings.push(format!(
            "{stored} is missing. Create it, or load that credential with your own drop-in (docs/operate/keys.md)"
        ));
        return Ok(None);
    }
    Ok(Some(format!("LoadCredentialEncrypted={name}:{stored}")))
}

pub(super) fn settings_in(contents: &[u8]) -> Option<toml::Table> {
    fileio::text_file::read_from(contents).ok()?.parse().ok()
}

fn drop_in(plan: &mut Plan, unit: &str, lines: &str) -> Result<()> {
    let file = format!("/etc/systemd/system/{unit}.service.d/10-bundle.conf");
    plan.system_file(file.as_ref(), &format!("[Service]\n{lines}\n"))
}

fn require_cluster(file: &Path, found: ClusterId, expected: ClusterId) -> Result<()> {
    if found == expected {
        return Ok(());
    }
    Err(usage(format!(
        "{} belongs to cluster {found}, but the bundle is for {expected}; see \"Start over\" in docs/operate/installation.md",
        file.display()
    )))
}
