//! Where each part of a bundle goes. The paths, users and variables are those of the units in `ops/deploy/systemd`.

use super::plan::Plan;
use anyhow::Result;
use control::cluster::bundle::{Bundle, NatsPart, NodePart};
use control::cluster::node_configs;
use control::nats::LOGIN_RULES_FILE;
use events::ids::ClusterId;
use nodes_client::context::Context;
use nodes_client::exit::usage;
use nodes_client::files::load_toml;
use serde::Deserialize;
use std::path::{Path, PathBuf};

const NODE_USER: &str = "muster";
pub(crate) const NODE_DIR: &str = "/var/lib/muster";
const BACKUP_DIR: &str = "/srv/muster-backup";
const DEFAULT_ARCHIVE: &str = "/srv/muster-archive";
const NATS_SERVER: &str = "/usr/local/bin/nats-server";
const LOGIN_RULES: &str = "/etc/muster-nats-logins.nft";
const NGINX_DIR: &str = "/etc/nginx";
const NGINX_SNIPPETS: [(&str, &str); 4] = [
    ("muster-headers.conf", include_str!("../../deploy/proxies/nginx/muster-headers.conf")),
    ("muster-http.conf", include_str!("../../deploy/proxies/nginx/muster-http.conf")),
    ("muster-relay.conf", include_str!("../../deploy/proxies/nginx/muster-relay.conf")),
    ("muster-server.conf", include_str!("../../deploy/proxies/nginx/muster-server.conf")),
];

/// `root` is a system that is not running, such as a disk image.
pub(crate) fn plan_for(bundle: &Bundle, root: Option<&Path>) -> Result<Plan> {
    let mut plan = Plan::new(root)?;
    if let Some(nats) = &bundle.nats {
        nats_server(&mut plan, nats)?;
    }
    if let Some(part) = &bundle.node {
        node(&mut plan, bundle.cluster, part)?;
    }
    for (name, files) in [("muster-authorizer", &bundle.authorizer), ("muster-console", &bundle.console)] {
        let Some(files) = files else { continue };
        let dir = Path::new("/etc").join(name);
        let context = plan.on_disk(dir.join("context.json"));
        if context.exists() {
            require_cluster(&context, Context::load(Some(&context))?.cluster, bundle.cluster)?;
        }
        plan.service_files(&dir, name, files)?;
        plan.unit(&format!("{name}.service"));
    }
    if bundle.authorizer.is_some() && plan.on_disk(NGINX_DIR).is_dir() {
        for (name, text) in NGINX_SNIPPETS {
            plan.system_file(&Path::new(NGINX_DIR).join(name), text)?;
        }
    }
    Ok(plan)
}

fn nats_server(plan: &mut Plan, nats: &NatsPart) -> Result<()> {
    plan.nats_server(NATS_SERVER);
    let mut files = nats.files.clone();
    // Root loads the rules, so the server's user must not be able to change them.
    if let Some(rules) = files.remove(Path::new(LOGIN_RULES_FILE)) {
        let rules = String::from_utf8_lossy(&rules.0);
        plan.system_file(LOGIN_RULES.as_ref(), &rules)?;
        plan.nftables_unit("muster-nats-logins.service", &rules);
    }
    plan.service_files("/etc/muster-nats".as_ref(), "muster-nats", &files)?;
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
    for (id, config) in
        node_configs(&plan.on_disk(NODE_DIR)).into_iter().filter(|(_, config)| config.exists())
    {
        let installed: Installed = load_toml(&config)?;
        require_cluster(&config, installed.cluster, cluster)?;
        if id != part.id {
            return Err(usage(format!(
                "this host has node {id}, but the bundle is for node {}. If that node replaces it, stop muster-node, \
                 and move {NODE_DIR}/nodes/{id} and /etc/default/muster-node away",
                part.id
            )));
        }
        // The operator has moved the keyring, perhaps to encrypt it, so no plain copy may return.
        if !installed.keyring.ends_with("../../keyring.json") {
            files.remove(Path::new("keyring.json"));
        }
    }
    plan.service_files(NODE_DIR.as_ref(), NODE_USER, &files)?;
    let defaults = "/etc/default/muster-node";
    plan.variable(defaults, "MUSTER_NODE_CONFIG", &format!("{NODE_DIR}/nodes/{}/node.toml", part.id))?;
    plan.variable(defaults, "MUSTER_NODE_AWAIT_BOOTSTRAP", "true")?;
    plan.mount_point(BACKUP_DIR.as_ref(), NODE_USER)?;
    if let Some(archive) = &part.archive {
        plan.mount_point(archive, NODE_USER)?;
        for unit in ["muster-node", "muster-backup"].into_iter().filter(|_| archive != DEFAULT_ARCHIVE) {
            drop_in(plan, unit, &format!("ReadWritePaths=-{}", archive.display()))?;
        }
    }
    plan.unit("muster-node.service");
    plan.unit("muster-backup.timer");
    Ok(())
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
        "{} belongs to cluster {found}, but the bundle is for {expected}; see \"Start over\" in docs/production.md",
        file.display()
    )))
}
