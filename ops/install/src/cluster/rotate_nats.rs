//! `muster source rotate`: switches NATS to the active ticket key, and replaces its passwords. Routes and gateways
//! authenticate by certificate, and the system account has no user, so neither has a password.

use super::init::NATS_PASSWORD_BYTES;
use super::install::{Install, RELOAD, RESTART};
use super::nats_servers::region_dir;
use super::regions::Regions;
use crate::nats::{NODES, Registry};
use anyhow::Result;
use events::ids::SourceId;
use events::keyring::Keyring;
use nodes_client::context::Context;
use nodes_client::exit::usage;
use nodes_client::files::write_secret;
use nodes_client::random::random_text;
use platform::entropy::Entropy;
use std::path::{Path, PathBuf};

#[derive(serde::Serialize)]
pub struct RotatedNats {
    /// `None` without auth callout.
    pub ticket_key: Option<u32>,
    pub install: Vec<Install>,
    /// Static users whose passwords did not change.
    pub kept: Vec<SourceId>,
}

/// `dir` is the directory of `cluster init` or of `source init`. `keyring` is called only if a region uses auth
/// callout, with the context in `dir`, if any.
pub fn rotate_nats(
    dir: &Path,
    keyring: impl FnOnce(Option<&Context>) -> Result<Keyring>,
    static_users: bool,
    entropy: &dyn Entropy,
) -> Result<RotatedNats> {
    let is_cluster = dir.join("context.json").exists() && !dir.join("sources.json").exists();
    let context = is_cluster.then(|| Context::load(Some(&dir.join("context.json")))).transpose()?;
    let _lock = is_cluster.then(|| provisioning::files::lock_folder(dir)).transpose()?;
    let dirs = registry_dirs(dir, is_cluster)?;
    let (_locks, mut registries): (Vec<_>, Vec<_>) =
        dirs.iter().map(|dir| Registry::load_to_change(dir)).collect::<Result<_>>()?;
    let keyring = registries.iter().any(Registry::has_gate).then(|| keyring(context.as_ref())).transpose()?;
    if let Some(keyring) = &keyring {
        if context.is_some_and(|context| context.cluster != keyring.cluster) {
            return Err(usage(format!("the keyring belongs to another cluster, {}", keyring.cluster)));
        }
        registries.iter().try_for_each(|registry| registry.check_keyring(keyring))?;
    }

    let password = random_text(entropy, NATS_PASSWORD_BYTES);
    let of_nodes = if is_cluster { dir.join("nats.password") } else { registries[0].password_file(NODES) };
    write_secret(&of_nodes, password.as_bytes())?;
    let mut install = vec![Install::new([of_nodes], "every node, as its `nats.password_file`")];
    let (mut clients, mut kept) = (Vec::new(), Vec::new());
    for registry in &mut registries {
        registry.rotate(keyring.as_ref(), &password, static_users.then_some(entropy))?;
        // nats-server rejects a reload that changes the auth callout.
        let then = if registry.has_gate() { RESTART } else { RELOAD };
        install.push(Install::on_servers([registry.config_file()], registry.region(), then));
        for (name, entry) in registry.sources() {
            let source = SourceId::new(registry.region(), name);
            if entry.by_gate || static_users {
                let client =
                    Install::new([registry.password_file(name.as_str())], format!("the clients of {source}"));
                clients.push(Install { then: Some("reconnect them"), ..client });
            } else {
                kept.push(source);
            }
        }
    }
    install.append(&mut clients);
    Ok(RotatedNats { ticket_key: keyring.map(|keyring| keyring.ticket_keys[0].id), install, kept })
}

/// At least one directory.
fn registry_dirs(dir: &Path, is_cluster: bool) -> Result<Vec<PathBuf>> {
    let of_cluster = |dir: &Path| {
        Regions::load(dir)
            .map(|regions| Vec::from_iter(regions.nats_regions().map(|region| region_dir(dir, region))))
    };
    if is_cluster {
        let why = "the cluster was created without --nats-host; pass the directory of `muster source init` as --dir";
        return Some(of_cluster(dir)?).filter(|dirs| !dirs.is_empty()).ok_or_else(|| usage(why));
    }
    if let Ok(own) = dir.canonicalize()
        && let Some(cluster) = own.ancestors().nth(2)
        && of_cluster(cluster).is_ok_and(|dirs| dirs.contains(&own))
    {
        return Err(usage(format!(
            "the nodes have one password for all regions; pass --dir {}",
            cluster.display()
        )));
    }
    Ok(vec![dir.to_owned()])
}
