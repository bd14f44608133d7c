//! Looks addresses up in the operator's MMDB files, and reloads a file when it changes.

mod record;

use crate::config::NetworksConfig;
use crate::telemetry::measures::Measures;
use events::vocabulary::network::{NetworkFacts, NetworkKind};
use maxminddb::Reader;
use nodes_api::health_issues::NETWORK_DATABASE_UNUSABLE;
use parking_lot::{Mutex, RwLock};
use projector::rule::AvailableFacts;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const CHECK_EVERY: Duration = Duration::from_secs(5);
const FILE_BYTES_MAX: u64 = 2 << 30;
/// This many networks show which facts a file has. It is rejected if it has none.
const SAMPLED_NETWORKS: usize = 100_000;

/// Without files, nothing is known about any address.
#[derive(Default)]
pub struct NetworkDatabases {
    config: NetworksConfig,
    files: Vec<Database>,
}

#[derive(Default)]
struct Database {
    /// The last good version. It is a copy in memory, because an updater may overwrite the file in place.
    reader: RwLock<Option<Reader<Vec<u8>>>>,
    /// The facts of its sampled networks, without repetitions of the same fields and kind.
    samples: Mutex<Vec<NetworkFacts>>,
    /// The version that was read last, and why it was rejected.
    checked: Mutex<Option<(FileVersion, Option<String>)>>,
}

/// Inode, length and change time. The files are too large to compare their contents.
type FileVersion = Option<(u64, u64, i64, i64)>;

impl NetworkDatabases {
    #[must_use]
    pub fn new(config: &NetworksConfig) -> Self {
        NetworkDatabases {
            files: config.databases.iter().map(|_| Database::default()).collect(),
            config: config.clone(),
        }
    }

    /// Each fact comes from the first file that has it, except that any file can mark an address as hosting.
    #[must_use]
    pub fn facts(&self, address: IpAddr) -> NetworkFacts {
        let mut facts = NetworkFacts::default();
        for file in &self.files {
            let reader = file.reader.read();
            let Some(found) = reader.as_ref().and_then(|it| it.lookup(address.to_canonical()).ok()) else {
                continue;
            };
            let more = record::facts(&found);
            facts = facts.or(more);
            facts.kind = more.kind.filter(|kind| *kind == NetworkKind::Hosting).or(facts.kind);
        }
        let listed = self.listed_asns().find(|(list, _)| facts.asn.is_some_and(|asn| list.contains(&asn)));
        NetworkFacts { kind: listed.map(|(_, kind)| kind).or(facts.kind), ..facts }
    }

    /// The facts that the files and the lists of ASNs provide.
    #[must_use]
    pub fn available_facts(&self) -> AvailableFacts {
        let mut available = AvailableFacts::default();
        for file in &self.files {
            file.samples.lock().iter().for_each(|facts| available.add(*facts));
        }
        if available.asns {
            available.kinds.extend(self.listed_asns().filter(|(list, _)| !list.is_empty()).map(|it| it.1));
        }
        available
    }

    fn listed_asns(&self) -> impl Iterator<Item = (&Vec<u32>, NetworkKind)> {
        let NetworksConfig { hosting_asns, mobile_asns, fixed_asns, .. } = &self.config;
        [
            (hosting_asns, NetworkKind::Hosting),
            (mobile_asns, NetworkKind::Mobile),
            (fixed_asns, NetworkKind::Fixed),
        ]
        .into_iter()
    }

    /// Reads the files that have changed, and returns a description of each unusable one. Blocking.
    pub fn reload(&self) -> Vec<String> {
        self.files.iter().zip(&self.config.databases).filter_map(|(file, path)| file.reload(path)).collect()
    }

    pub(crate) async fn watch(self: Arc<Self>, measures: Arc<Measures>) {
        loop {
            let databases = self.clone();
            let problems = tokio::task::spawn_blocking(move || databases.reload()).await;
            let problems = problems.unwrap_or_else(|error| vec![error.to_string()]);
            measures
                .health_issues
                .set(&NETWORK_DATABASE_UNUSABLE, (!problems.is_empty()).then(|| problems.join("; ")));
            tokio::time::sleep(CHECK_EVERY).await;
        }
    }
}

impl Database {
    fn reload(&self, path: &Path) -> Option<String> {
        let version = path.metadata().ok().map(|it| (it.ino(), it.len(), it.ctime(), it.ctime_nsec()));
        let mut checked = self.checked.lock();
        if checked.as_ref().is_none_or(|(known, _)| *known != version) {
            let loaded = read(path).map(|(reader, samples)| {
                *self.reader.write() = Some(reader);
                *self.samples.lock() = samples;
            });
            match &loaded {
                Ok(()) => tracing::info!(file = %path.display(), "loaded a network database"),
                Err(why) => tracing::warn!(file = %path.display(), why, "cannot use a network database"),
            }
            *checked = Some((version, loaded.err()));
        }
        let effect = if self.reader.read().is_some() {
            "its last good version stays in use"
        } else {
            "it is not used"
        };
        Some(format!("{}: {}, so {effect}", path.display(), checked.as_ref()?.1.as_ref()?))
    }
}

fn read(path: &Path) -> Result<(Reader<Vec<u8>>, Vec<NetworkFacts>), String> {
    let metadata = path.metadata().map_err(|error| error.to_string())?;
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        return Err("it is not a file of at most 2 GiB".to_owned());
    }
    let bytes = std::fs::read(path).map_err(|error| error.to_string())?;
    if bytes.starts_with(b"\x1f\x8b") || bytes.starts_with(b"PK\x03\x04") {
        return Err("it is a compressed archive, from which the .mmdb file must be extracted".to_owned());
    }
    let damaged = |error| format!("it is damaged or not an MMDB file ({error})");
    let reader = Reader::from_source(bytes).map_err(damaged)?;
    // The full check rejects a file without a description, which some writers omit.
    match reader.metadata().description.is_empty() {
        true => {
            reader.networks(Default::default()).and_then(|mut all| all.try_for_each(|found| found.map(drop)))
        }
        false => reader.verify(),
    }
    .map_err(damaged)?;
    let sample = reader.networks(Default::default()).map_err(damaged)?.take(SAMPLED_NETWORKS).flatten();
    let known = sample.map(|found| record::facts(&found)).filter(|facts| !facts.is_unknown());
    let samples =
        BTreeMap::from_iter(known.map(|it| ((it.country.is_some(), it.asn.is_some(), it.kind), it)));
    if samples.is_empty() {
        return Err("it has no country, ASN or kind of network in a known layout".to_owned());
    }
    Ok((reader, samples.into_values().collect()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;
    use testkit::mmdb::database;

    #[test]
    fn with_free_files_only_the_rules_that_need_hosting_networks_cannot_fire() {
        let dir = tempfile::tempdir().unwrap();
        let [country, asn] = ["country", "asn"].map(|name| dir.path().join(name));
        std::fs::write(&country, database(&[("192.0.2.0/24", json!({ "country": { "iso_code": "DE" } }))]))
            .unwrap();
        std::fs::write(&asn, database(&[("192.0.2.0/24", json!({ "autonomous_system_number": 64_500 }))]))
            .unwrap();
        let inactive = |files: &[&Path], hosting_asns| {
            let databases = files.iter().map(Into::into).collect();
            let databases = NetworkDatabases::new(&NetworksConfig {
                databases,
                hosting_asns,
                ..NetworksConfig::default()
            });
            assert!(databases.reload().is_empty());
            let available = AvailableFacts { login_addresses: true, ..databases.available_facts() };
            let rules = projector::rule::shipped();
            let missing = rules.iter().flat_map(|rule| {
                rule.unavailable_facts(&available).into_iter().map(|fact| format!("{} {fact}", rule.name))
            });
            Vec::from_iter(missing).join(", ")
        };
        assert_eq!(inactive(&[&country, &asn], vec![]), "terminals-in-data-center network");
        assert_eq!(inactive(&[&country, &asn], vec![64_500]), "");
        assert_eq!(
            inactive(&[&country], vec![64_500]),
            "terminal-in-many-homes asn, terminals-in-data-center network"
        );
    }

    #[test]
    fn files_of_different_makers_are_combined_and_a_bad_one_keeps_its_last_version() {
        let dir = tempfile::tempdir().unwrap();
        let [first, second] = ["first", "second"].map(|name| dir.path().join(name));
        let good = database(&[
            (
                "192.0.2.0/24",
                json!({ "country": { "iso_code": "DE" }, "traits": { "connection_type": "Cable/DSL" } }),
            ),
            (
                "2001:db8::/32",
                json!({ "country": "France", "country_code": "FR", "asn": "AS64501", "as_type": "isp" }),
            ),
        ]);
        let config = NetworksConfig {
            databases: vec![first.clone(), second.clone()],
            mobile_asns: vec![64_501],
            ..NetworksConfig::default()
        };
        let databases = NetworkDatabases::new(&config);
        std::fs::write(&first, &good).unwrap();
        assert_eq!(databases.reload().len(), 1);
        let vpn = json!({ "autonomous_system_number": 64_500, "is_anonymous_vpn": true });
        std::fs::write(&second, database(&[("192.0.2.128/25", vpn)])).unwrap();
        assert!(databases.reload().is_empty());

        let mut broken_tree = good.clone();
        broken_tree[8..16].fill(0xee);
        for bad in [
            good[..good.len() / 2].to_vec(),
            Vec::new(),
            broken_tree,
            database(&[("10.0.0.0/8", json!({ "domain": "a" }))]),
        ] {
            std::fs::write(&first, bad).unwrap();
            assert_eq!(databases.reload().len(), 1);
            let facts = ["::ffff:192.0.2.1", "192.0.2.200", "2001:db8::1", "10.0.0.1"]
                .map(|it| databases.facts(it.parse().unwrap()));
            let expected = [
                ("DE", None, "fixed"),
                ("DE", Some(64_500), "hosting"),
                ("FR", Some(64_501), "mobile"),
                ("", None, ""),
            ];
            assert_eq!(
                facts,
                expected.map(|(country, asn, kind)| NetworkFacts {
                    country: country.parse().ok(),
                    asn,
                    kind: kind.parse().ok()
                })
            );
        }
    }
}
