//! `muster cluster move-nats`: gives NATS servers a new host name. Their certificate covers both names until the
//! operator drops the old one. `cluster.toml` is written last, so an interrupted command can be repeated.

use super::certify::renew_nats_certificate_of;
use super::install::{Install, RELOAD, RESTART};
use super::nats_servers::{bind_address, region_dir, write_servers};
use super::node_files::{NodeFile, absent_members};
use super::regions::{NatsHost, Regions};
use crate::nats::Registry;
use anyhow::Result;
use events::ids::{NodeId, RegionName};
use nodes_client::context::Context;
use nodes_client::exit::usage;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

pub struct NatsMove<'a> {
    pub dir: &'a Path,
    /// The old host name.
    pub from: &'a str,
    /// Defaults to every region that uses the old name.
    pub region: Option<&'a RegionName>,
    pub this_year: i32,
}

pub struct MovedNats {
    pub install: Vec<Install>,
    /// The `terminals.toml` of every region, since each lists the other regions as fallbacks.
    pub terminals: Vec<PathBuf>,
    /// Members whose `node.toml` needs the new name, but is not in the directory.
    pub absent: Vec<NodeId>,
}

impl NatsMove<'_> {
    pub fn rename(&self, to: &str) -> Result<MovedNats> {
        let (_lock, mut regions) = self.open()?;
        let bound_to = bind_address(&regions);
        let moved = self.rename_in(&mut regions, to)?;
        let moves_server = moved.iter().any(|old| regions.nats_servers.contains(&renamed(old, to)));
        let nodes = if moves_server { NodeFile::all(self.dir)? } else { Vec::new() };
        let absent = absent_members(&nodes)?;
        let (mut install, mut terminals) = (self.certify(&regions, &moved)?, Vec::new());
        let rebinds = bind_address(&regions) != bound_to;
        for region in regions.nats_regions() {
            let own = region_dir(self.dir, region);
            ops_present::dirs::create_dir(&own)?;
            let mut configs = write_servers(self.dir, &regions, region)?;
            if let Some(port) = regions.websocket_port.filter(|_| rebinds) {
                let (_lock, mut registry) = Registry::load_to_change(&own)?;
                registry.set_websocket(Some(format!("{}:{port}", bind_address(&regions))))?;
                configs.push(registry.config_file());
            }
            install.extend((moves_server || rebinds).then(|| Install::on_servers(configs, region, RESTART)));
            terminals.push(own.join("terminals.toml"));
        }
        for mut file in nodes {
            let nats = file.document.get_mut("nats").and_then(|nats| nats.as_table_like_mut());
            let lists =
                nats.into_iter().flat_map(|nats| nats.iter_mut()).filter_map(|(_, list)| list.as_array_mut());
            for url in lists.flat_map(|list| list.iter_mut()) {
                if let Some(new) = url.as_str().and_then(|url| renamed_url(url, &moved, to)) {
                    *url = new.into();
                }
            }
            install.push(Install { then: Some("restart it, and wait until it is ready"), ..file.save()? });
        }
        Context::edit(&self.dir.join("context.json"), |context| {
            for url in &mut context.nats {
                *url = renamed_url(url, &moved, to).unwrap_or_else(|| url.clone());
            }
        })?;
        regions.save(self.dir)?;
        Ok(MovedNats { install, terminals, absent })
    }

    /// Fails unless the servers have moved from this name.
    pub fn require_old_name(&self) -> Result<()> {
        self.take_old_names(&mut self.open()?.1).map(drop)
    }

    /// Issues certificates without the old name.
    pub fn drop_old_name(&self) -> Result<Vec<Install>> {
        let (_lock, mut regions) = self.open()?;
        let dropped = self.take_old_names(&mut regions)?;
        let install = self.certify(&regions, &dropped)?;
        regions.save(self.dir)?;
        Ok(install)
    }

    fn take_old_names(&self, regions: &mut Regions) -> Result<Vec<NatsHost>> {
        let taken = Vec::from_iter(regions.nats_old_names.extract_if(.., |host| self.is_old(host)));
        if taken.is_empty() {
            return Err(usage(match regions.current_hosts().any(|host| self.is_old(host)) {
                true => format!("{} is still in use; first move it with --from and --to", self.from),
                false => format!(
                    "cluster.toml does not list {} as an old name; it may already be dropped",
                    self.from
                ),
            }));
        }
        Ok(taken)
    }

    fn open(&self) -> Result<(std::fs::File, Regions)> {
        Context::load(Some(&self.dir.join("context.json")))?;
        let (lock, regions) = (provisioning::files::lock_folder(self.dir)?, Regions::load(self.dir)?);
        regions.require_nats_servers()?;
        Ok((lock, regions))
    }

    fn is_old(&self, host: &NatsHost) -> bool {
        host.host.eq_ignore_ascii_case(self.from) && self.region.is_none_or(|region| *region == host.region)
    }

    /// Returns the old addresses, including those that an earlier run has moved to the same name.
    fn rename_in(&self, regions: &mut Regions, to: &str) -> Result<Vec<NatsHost>> {
        for hosts in [&mut regions.nats_servers, &mut regions.nats_names] {
            let before = hosts.clone();
            for host in hosts.iter_mut().filter(|host| self.is_old(host)) {
                if before.iter().any(|other| other.host.eq_ignore_ascii_case(to) && other.port == host.port) {
                    return Err(usage(format!("--to: {to}:{} is already in use", host.port)));
                }
                let new = renamed(host, to);
                regions.nats_old_names.retain(|old| *old != new && old != host);
                regions.nats_old_names.push(std::mem::replace(host, new));
            }
        }
        regions.check_websocket_port()?;
        let is_moved = |old: &&NatsHost| {
            self.is_old(old) && regions.current_hosts().any(|host| *host == renamed(old, to))
        };
        let moved = Vec::from_iter(regions.nats_old_names.iter().filter(is_moved).cloned());
        if moved.is_empty() {
            let known = regions.current_hosts().map(|host| format!("{} in {}", host.host, host.region));
            let known = ops_present::output::joined(BTreeSet::from_iter(known), ", ");
            return Err(usage(format!("--from {}: expected one of the NATS host names: {known}", self.from)));
        }
        Ok(moved)
    }

    fn certify(&self, regions: &Regions, changed: &[NatsHost]) -> Result<Vec<Install>> {
        let certify = |region| {
            let out = region_dir(self.dir, region);
            let (certificate, key) =
                renew_nats_certificate_of(self.dir, regions, region, &out, self.this_year)?;
            Ok(Install::on_servers([certificate, key], region, RELOAD))
        };
        BTreeSet::from_iter(changed.iter().map(|host| &host.region)).into_iter().map(certify).collect()
    }
}

fn renamed(old: &NatsHost, to: &str) -> NatsHost {
    NatsHost { host: to.to_owned(), ..old.clone() }
}

/// Preserves the URL's scheme and credentials. Returns `None` for the URL of another server.
fn renamed_url(url: &str, moved: &[NatsHost], to: &str) -> Option<String> {
    let server = nodes::config::nats_server(url).ok()?;
    let old =
        moved.iter().find(|old| old.host.eq_ignore_ascii_case(server.host()) && old.port == server.port())?;
    let host_at = url.trim_end_matches('/').rfind(['@', '/']).map_or(0, |at| at + 1);
    Some(format!("{}{to}:{}", &url[..host_at], old.port))
}
