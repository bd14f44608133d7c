//! A cluster's regions and the round trips between them. `muster cluster init` writes them to `DIR/cluster.toml`, and
//! later commands use them.

use anyhow::{Context as _, Result};
use events::ids::RegionName;
use events::span::{self, Unit};
use nodes_client::exit::usage;
use nodes_client::files::{load_toml, write_public};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::Path;

pub(super) const DESCRIPTION_FILE: &str = "cluster.toml";

/// The ports for routes within a region and for gateways to others, as offsets from the port for nodes and terminals.
pub(super) const ROUTE_PORT_ABOVE: u16 = 2_000;
pub(super) const GATEWAY_PORT_ABOVE: u16 = 3_000;

/// The default round-trip time between two regions, in milliseconds. Most real ones are shorter.
const ROUND_TRIP_MS_ASSUMED: u64 = 250;

/// A cluster's regions, round trips and NATS servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Regions {
    /// In the order of preference for the leader.
    pub order: Vec<RegionName>,
    pub round_trips: Vec<RoundTrip>,
    pub nats_servers: Vec<NatsHost>,
    /// The addresses at which terminals reach a region's servers, if they differ from the servers' own host names.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nats_names: Vec<NatsHost>,
    /// Former addresses that the servers' certificates still cover (`muster cluster move-nats`).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub nats_old_names: Vec<NatsHost>,
    /// The port on which every server also accepts WebSockets.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub websocket_port: Option<u16>,
}

/// The round trip between two regions, in milliseconds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoundTrip {
    pub between: (RegionName, RegionName),
    pub ms: u64,
}

/// A nats-server. It also uses `port + 2000` for routes within its region, and `port + 3000` for gateways to other
/// regions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NatsHost {
    pub region: RegionName,
    pub host: String,
    pub port: u16,
}

impl NatsHost {
    /// The URL for nodes and terminals.
    #[must_use]
    pub fn url(&self) -> String {
        format!("nats://{}:{}", self.host, self.port)
    }
}

impl Regions {
    /// Reads `DIR/cluster.toml`. A cluster without this file counts as one region.
    pub fn load(dir: &Path) -> Result<Regions> {
        let file = dir.join(DESCRIPTION_FILE);
        if !file.exists() {
            return Ok(Regions::default());
        }
        load_toml(&file)
    }

    pub fn save(&self, dir: &Path) -> Result<()> {
        let text = toml::to_string(self).context("writing the cluster's description")?;
        let head = "# The topology of this cluster. `muster cluster extend` reads and updates it.\n";
        write_public(&dir.join(DESCRIPTION_FILE), format!("{head}{text}").as_bytes())
    }

    /// Adds a region, as the last preference for the leader.
    pub fn add(&mut self, region: &RegionName) {
        if !self.order.contains(region) {
            self.order.push(region.clone());
        }
    }

    /// The round trip in milliseconds; none if it is unknown.
    #[must_use]
    pub fn round_trip(&self, one: &RegionName, other: &RegionName) -> Option<u64> {
        let is_it = |(a, b): &(RegionName, RegionName)| (a, b) == (one, other) || (a, b) == (other, one);
        match one == other {
            true => Some(0),
            false => self.round_trips.iter().find(|trip| is_it(&trip.between)).map(|trip| trip.ms),
        }
    }

    /// Sets the round trip between two regions.
    pub fn set_round_trip(&mut self, new: RoundTrip) {
        let (a, b) = &new.between;
        let old =
            |trip: &RoundTrip| trip.between == new.between || (&trip.between.1, &trip.between.0) == (a, b);
        self.round_trips.retain(|trip| !old(trip));
        self.round_trips.push(new);
    }

    /// The longest round-trip time between any two of these regions, and whether it is an assumed value.
    #[must_use]
    pub fn longest(&self, voters: &BTreeSet<RegionName>) -> (u64, bool) {
        let pairs = voters.iter().flat_map(|a| voters.iter().filter(move |b| a < *b).map(move |b| (a, b)));
        let told: Vec<Option<u64>> = pairs.map(|(a, b)| self.round_trip(a, b)).collect();
        let known = told.iter().flatten().max().copied().unwrap_or(0);
        match told.iter().any(Option::is_none) {
            true => (known.max(ROUND_TRIP_MS_ASSUMED), true),
            false => (known, false),
        }
    }

    /// The distinct regions that have a NATS server.
    pub fn nats_regions(&self) -> impl Iterator<Item = &RegionName> {
        let has_server = |region: &&RegionName| self.nats_servers.iter().any(|host| host.region == **region);
        self.order.iter().filter(has_server)
    }

    /// Every address at which nodes or terminals are configured to reach a server.
    pub(super) fn current_hosts(&self) -> impl Iterator<Item = &NatsHost> {
        self.nats_servers.iter().chain(&self.nats_names)
    }

    pub(super) fn require_nats_servers(&self) -> Result<()> {
        if self.nats_servers.is_empty() {
            return Err(usage(
                "the cluster was created without --nats-host, so its directory has no NATS servers. \
                 To change servers that you configured yourself, see docs/operate/nats.md",
            ));
        }
        Ok(())
    }

    /// The regions as terminals see them: a region's `nats_names` take the place of its servers.
    #[must_use]
    pub fn for_terminals(&self) -> Regions {
        let mut seen = self.clone();
        seen.nats_servers.retain(|server| self.nats_names.iter().all(|name| name.region != server.region));
        seen.nats_servers.append(&mut seen.nats_names);
        seen
    }

    /// URLs of the servers for nodes and terminals in `region`: its own first, then those of other regions, the
    /// nearest first. A region without a server uses the nearest region's.
    #[must_use]
    pub fn nats_urls(&self, region: &RegionName) -> (Vec<String>, Vec<String>) {
        self.nats_servers_by_distance(region)
            .map(|hosts| hosts.into_iter().map(NatsHost::url).collect())
            .into()
    }

    pub(super) fn nats_servers_by_distance(&self, region: &RegionName) -> [Vec<&NatsHost>; 2] {
        let distance =
            |host: &&NatsHost| self.round_trip(region, &host.region).unwrap_or(ROUND_TRIP_MS_ASSUMED);
        let mut servers: Vec<&NatsHost> = self.nats_servers.iter().collect();
        servers.sort_by_key(distance);
        let Some(home) = servers.first().map(|nearest| nearest.region.clone()) else {
            return Default::default();
        };
        let (own, far): (Vec<_>, Vec<_>) = servers.into_iter().partition(|host| host.region == home);
        [own, far]
    }

    pub fn check_websocket_port(&self) -> Result<()> {
        let Some(port) = self.websocket_port else { return Ok(()) };
        let mut hosts = BTreeSet::new();
        match self.nats_servers.iter().find(|server| {
            !hosts.insert(&server.host)
                || [0, ROUTE_PORT_ABOVE, GATEWAY_PORT_ABOVE]
                    .map(|above| server.port.saturating_add(above))
                    .contains(&port)
                || port == 4222
        }) {
            Some(NatsHost { host, .. }) => Err(usage(format!(
                "the WebSocket port {port} (--websocket) would be used twice on {host}; it needs a port of its own, and one server per host"
            ))),
            None => Ok(()),
        }
    }
}

/// Parses `eu:us=30` or `eu-us=30ms`: two known regions, and a time in milliseconds.
pub fn round_trip(text: &str, known: &[RegionName]) -> Result<RoundTrip> {
    let unfit = |why: String| usage(format!("--round-trip {text}: {why}"));
    let (pair, ms) = text
        .split_once('=')
        .ok_or_else(|| unfit("expected REGION:REGION=MS, such as eu:us=30".to_owned()))?;
    let ms = span::count(ms, Unit::Millis, Unit::Millis)
        .map_err(|_| unfit(format!("expected the round trip in whole milliseconds, got `{ms}`")))?;
    if !(1..=2_000).contains(&ms) {
        return Err(unfit(format!("expected 1 to 2000 ms, got {ms}")));
    }
    let region = |name: &str| known.iter().find(|region| region.as_str() == name.trim()).cloned();
    // A region's name may contain a hyphen, which is also a separator.
    let places = pair.match_indices([':', '-', '/']).map(|(place, _)| (&pair[..place], &pair[place + 1..]));
    let mut between = places.filter_map(|(one, other)| Some((region(one)?, region(other)?)));
    match (between.next(), between.next()) {
        (Some((one, other)), None) if one != other => Ok(RoundTrip { between: (one, other), ms }),
        (Some((one, _)), None) => Err(unfit(format!("`{one}` is listed twice"))),
        (Some(_), Some(_)) => Err(unfit("these names are ambiguous; put `:` between them".to_owned())),
        (None, _) => {
            let known: Vec<&str> = known.iter().map(RegionName::as_str).collect();
            Err(unfit(format!("expected two of the regions given with --host: {}", known.join(", "))))
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use nodes_client::exit::USAGE;
    use ops_present::exit_code::code_of;

    fn region(name: &str) -> RegionName {
        name.parse().unwrap()
    }

    pub fn three_regions() -> Regions {
        let order: Vec<RegionName> = ["eu", "us", "ap"].map(region).into();
        let trips = ["eu:us=30", "eu-ap=80ms", "us/ap = 150"].map(|text| round_trip(text, &order).unwrap());
        let host =
            |(name, host): (&str, &str)| NatsHost { region: region(name), host: host.into(), port: 4222 };
        let servers = [("eu", "n-eu"), ("us", "n-us"), ("ap", "n-ap"), ("ap", "n-ap2")].map(host);
        Regions { order, round_trips: trips.into(), nats_servers: servers.into(), ..Regions::default() }
    }

    #[test]
    fn a_region_has_its_own_servers_first_and_then_the_nearest() {
        let (own, far) = three_regions().nats_urls(&region("ap"));
        assert_eq!(own, ["nats://n-ap:4222", "nats://n-ap2:4222"]);
        assert_eq!(far, ["nats://n-eu:4222", "nats://n-us:4222"]);
    }

    #[test]
    fn timers_use_the_longest_round_trip_between_voters_and_assume_a_long_one_if_unknown() {
        let regions = three_regions();
        let voters = |names: &[&str]| names.iter().map(|name| region(name)).collect::<BTreeSet<_>>();
        assert_eq!(regions.longest(&voters(&["eu", "us", "ap"])), (150, false));
        assert_eq!(regions.longest(&voters(&["eu", "us"])), (30, false));
        assert_eq!(regions.longest(&voters(&["eu"])), (0, false));
        assert_eq!(regions.longest(&voters(&["eu", "moon"])), (ROUND_TRIP_MS_ASSUMED, true));
    }

    #[test]
    fn a_round_trip_argument_parses_into_two_regions_even_with_hyphenated_names() {
        let known: Vec<RegionName> = ["eu-west", "us", "eu", "west-us"].map(region).into();
        assert_eq!(
            round_trip("eu-west-us=80", &known[..2]).unwrap().between,
            (region("eu-west"), region("us"))
        );
        assert!(round_trip("eu-west-us=80", &known).unwrap_err().to_string().contains("ambiguous"));
        for wrong in ["eu:us", "eu:us=soon", "eu:us=0", "eu:moon=3", "us:us=3", "=3", "eu:us=-1"] {
            let error = round_trip(wrong, &known).unwrap_err();
            assert_eq!(code_of(&error), USAGE, "{error}");
        }
    }

    #[test]
    fn a_written_region_description_is_read_back() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(Regions::load(dir.path()).unwrap(), Regions::default());
        three_regions().save(dir.path()).unwrap();
        assert_eq!(Regions::load(dir.path()).unwrap(), three_regions());
    }
}
