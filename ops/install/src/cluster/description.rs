//! Reads and updates the cluster's topology (`cluster.toml`) when the cluster grows. A new region adds nats-servers,
//! and a longer round-trip time changes the timeouts of existing nodes.

use super::certificates::{Authority, CertificateWithKey};
use super::certify::renew_nats_certificate_of;
use super::nats_servers::{ServerKeys, file_name, lay_out_region, region_dir, write_servers};
use super::regions::{DESCRIPTION_FILE, NatsHost, Regions, round_trip};
use anyhow::Result;
use events::ids::{NodeId, RegionName};
use nodes::config::NodeConfig;
use nodes_client::exit::usage;
use nodes_client::files::{read_text, write_secret};
use ops_replay::read_keyring;
use provisioning::ceremony::KEYRING_FILE;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use toml_edit::{Array, DocumentMut, value};
use zeroize::Zeroizing;

/// The command-line options for a new region or new servers.
#[derive(Clone, Debug, Default)]
pub struct RegionAdditions {
    pub nats_servers: Vec<NatsHost>,
    /// The values of `--round-trip`.
    pub round_trips: Vec<String>,
}

/// The cluster's topology (`cluster.toml`), and the pending changes to it.
pub(super) struct ClusterDescription {
    regions: Regions,
    voters: BTreeSet<RegionName>,
    before_ms: u64,
    /// The regions that get new nats-servers.
    grown_regions: BTreeSet<RegionName>,
}

impl ClusterDescription {
    /// If there is no `cluster.toml`, uses the configuration of the template node.
    pub fn load(dir: &Path, like: &NodeConfig) -> Result<ClusterDescription> {
        let mut regions = Regions::load(dir)?;
        like.raft.leader_regions.iter().for_each(|region| regions.add(region));
        like.members.iter().for_each(|member| regions.add(&member.region));
        if let Some(misfit) = misfit(&regions, like) {
            return Err(usage(format!(
                "{} no longer matches the cluster: {misfit}",
                dir.join(DESCRIPTION_FILE).display()
            )));
        }
        let voters = like.members.iter().map(|member| member.region.clone()).collect();
        Ok(ClusterDescription {
            regions,
            voters,
            before_ms: like.raft.round_trip_ms,
            grown_regions: BTreeSet::new(),
        })
    }

    pub fn learn(&mut self, region: &RegionName, places: &RegionAdditions, votes: bool) -> Result<()> {
        self.regions.add(region);
        for server in &places.nats_servers {
            if self.regions.nats_servers.iter().any(|known| known.url().eq_ignore_ascii_case(&server.url())) {
                return Err(usage(format!("--nats-host: the cluster already has {}", server.url())));
            }
        }
        self.grown_regions = places.nats_servers.iter().map(|server| server.region.clone()).collect();
        self.regions.nats_servers.extend(places.nats_servers.iter().cloned());
        self.regions.check_websocket_port()?;
        for text in &places.round_trips {
            let trip = round_trip(text, &self.regions.order)?;
            // A corrected round-trip time may shorten the timeouts.
            if self.regions.round_trip(&trip.between.0, &trip.between.1).is_some() {
                self.before_ms = 0;
            }
            self.regions.set_round_trip(trip);
        }
        if votes {
            self.voters.insert(region.clone());
        }
        Ok(())
    }

    /// The longest round-trip time between voters. A larger value in the template is kept, because it was either set
    /// manually or belongs to a later voter that the template does not list.
    fn round_trip_ms(&self) -> u64 {
        self.regions.longest(&self.voters).0.max(self.before_ms)
    }

    /// The round-trip time that was assumed, if the operator did not specify one.
    pub fn assumed_ms(&self) -> Option<u64> {
        let (_, assumed) = self.regions.longest(&self.voters);
        assumed.then(|| self.round_trip_ms())
    }

    /// Adds the region's values from the description to the text of a `node.toml`.
    pub fn apply_to(&self, text: &str, region: &RegionName) -> Result<String> {
        let mut text: DocumentMut = text.parse()?;
        let (own, far) = self.regions.nats_urls(region);
        if !own.is_empty() {
            text["nats"]["urls"] = value(own.into_iter().collect::<Array>());
            // Adding an empty list would change the files, and so prompt a restart of every node.
            if !far.is_empty() || text["nats"].get("far_urls").is_some() {
                text["nats"]["far_urls"] = value(far.into_iter().collect::<Array>());
            }
        }
        if self.voters.len() > 1 {
            text["raft"]["round_trip_ms"] = value(i64::try_from(self.round_trip_ms())?);
            let order = self.regions.order.iter().map(RegionName::as_str);
            text["raft"]["leader_regions"] = value(order.collect::<Array>());
        }
        Ok(text.to_string())
    }

    /// Updates the nodes in `dir/nodes`: raises timeouts that are too short, and adds the new servers to every node.
    pub fn change_others(&self, dir: &Path, but: NodeId) -> Result<Vec<PathBuf>> {
        let mut changed = Vec::new();
        for (id, config) in node_configs(dir) {
            if id == but || !config.exists() {
                continue;
            }
            let old = read_text(&config)?;
            let region = NodeConfig::parse(&config, &old).map_err(usage)?.region;
            let new = self.apply_to(&old, &region)?;
            if new != old {
                // The file may contain credentials, so preserve its permissions exactly.
                let permissions = std::fs::metadata(&config)?.permissions();
                write_secret(&config, new.as_bytes())?;
                std::fs::set_permissions(&config, permissions)?;
                changed.push(config);
            }
        }
        Ok(changed)
    }

    /// Reads the keys for new servers, if there are any. Call it before anything is written.
    pub fn keys_of_new_servers(
        &self,
        dir: &Path,
        like: &NodeConfig,
        this_year: i32,
    ) -> Result<Option<ServerKeys>> {
        if self.grown_regions.is_empty() {
            return Ok(None);
        }
        let lacks = |error: anyhow::Error| usage(format!("cannot configure the new NATS servers: {error:#}"));
        let read = |file| read_text(&dir.join(file)).map(Zeroizing::new).map_err(lacks);
        let own =
            CertificateWithKey { certificate: read("nats-ca.pem")?.to_string(), key: read("nats-ca.key")? };
        Ok(Some(ServerKeys {
            cluster: like.cluster,
            authority: Authority::load_for_nats(like.cluster, own, this_year)?,
            nodes_password: read("nats.password")?.trim().to_owned().into(),
            gate: like.nats.gate.then(|| read_keyring(&dir.join(KEYRING_FILE))).transpose().map_err(lacks)?,
        }))
    }

    /// Writes the files of the regions with new servers, and returns their configurations. Servers in other regions
    /// discover them automatically, and read them from their own files at the next start.
    pub fn lay_out_new_servers(&self, dir: &Path, keys: &ServerKeys, this_year: i32) -> Result<Vec<PathBuf>> {
        let mut configs = Vec::new();
        for region in self.regions.nats_regions() {
            let own = region_dir(dir, region);
            match (self.grown_regions.contains(region), own.join("nats.conf").exists()) {
                (true, false) => configs.extend(lay_out_region(dir, &self.regions, region, keys)?),
                (true, true) => {
                    renew_nats_certificate_of(dir, &self.regions, region, &own, this_year)?;
                    configs.extend(write_servers(dir, &self.regions, region)?);
                    // A region's only server has this file, and several have numbered ones.
                    std::fs::remove_file(own.join(file_name(1, 1))).ok();
                }
                (false, _) if own.exists() => drop(write_servers(dir, &self.regions, region)?),
                (false, _) => {}
            }
        }
        Ok(configs)
    }

    pub fn save(&self, dir: &Path) -> Result<()> {
        self.regions.save(dir)
    }
}

/// If the description would change the nodes' NATS servers, explains why and how to fix it.
fn misfit(regions: &Regions, like: &NodeConfig) -> Option<String> {
    if let Some(host) = regions.nats_servers.iter().find(|host| !regions.order.contains(&host.region)) {
        return Some(format!(
            "the nats-server {} is in region {}, which is not listed in `order`. Add the region, or \
             remove the server",
            host.url(),
            host.region
        ));
    }
    // A URL may contain credentials, which must not appear in messages.
    let place =
        |url: &str| url.trim_end_matches('/').rsplit(['@', '/']).next().unwrap_or_default().to_owned();
    let known: BTreeSet<String> = regions.nats_servers.iter().map(|host| place(&host.url())).collect();
    let mut used = like.nats.urls.iter().chain(&like.nats.far_urls).map(|url| place(url));
    let unknown = used.find(|server| !known.is_empty() && !known.contains(server))?;
    Some(format!(
        "node {} uses the nats-server {unknown}, which is not in `nats_servers` and would be removed from \
         every node.toml. List the current servers in `nats_servers`, and run the command again",
        like.node
    ))
}

/// The configuration path of each node that has a directory in `dir/nodes`.
#[must_use]
pub fn node_configs(dir: &Path) -> BTreeMap<NodeId, PathBuf> {
    let folders = std::fs::read_dir(dir.join("nodes")).into_iter().flatten().flatten();
    folders
        .filter_map(|it| Some((it.file_name().to_str()?.parse().ok()?, it.path().join("node.toml"))))
        .collect()
}
