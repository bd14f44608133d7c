//! `[nats]`: the servers, and the login.

use crate::platform::authorities::Roots;
use crate::platform::entropy::Entropy;
use async_nats::ServerAddr;
use rand_core::Rng as _;
use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use std::fmt;
use std::path::PathBuf;
use zeroize::Zeroizing;

#[derive(Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NatsConfig {
    /// One or more servers, each with a scheme (`nats://`, `tls://` or
    /// [`wss://`](../operate/nats.md#websockets-on-port-443)), host and port.
    pub url: NatsServers,
    /// How many servers at the start of `url` [share this region's terminals](nats.md#how-many-servers); the agent
    /// shuffles them at each start.
    pub own_servers: Option<usize>,
    /// The NATS user, which requires a password; if omitted, the terminal authenticates with its own key.
    pub user: Option<String>,
    /// The password; if you use this field, set the configuration file's mode to 0640.
    #[serde(default, deserialize_with = "quoted_password")]
    pub password: Option<Zeroizing<String>>,
    /// A file that contains the password, read on each connection attempt; preferred over `password`.
    pub password_file: Option<PathBuf>,
    /// CA certificates for verifying the server (PEM), read on each connection attempt; makes TLS mandatory.
    pub ca_file: Option<PathBuf>,
    /// [Disconnect between heartbeats](../terminals/networks.md#metered-links) that are at least 25 minutes apart.
    #[serde(default)]
    pub metered: bool,
    /// CA certificates in DER from a trust bundle, which replace `ca_file`.
    #[serde(skip)]
    pub(crate) authorities: Vec<Vec<u8>>,
}

/// Serde's error would quote the value, and a numeric password is easily written without quotes.
fn quoted_password<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Zeroizing<String>>, D::Error> {
    let text =
        Zeroizing::deserialize(from).map_err(|_| D::Error::custom("expected the password in quotes"))?;
    Ok(Some(text))
}

impl NatsConfig {
    pub(crate) fn roots(&self) -> Roots {
        match self.authorities.is_empty() {
            true => Roots::of(self.ca_file.as_deref()),
            false => Roots::Listed(self.authorities.clone()),
        }
    }

    /// The servers in the order in which they are tried: this region's in random order, then the others as listed.
    pub(crate) fn shuffled_servers(&self) -> Vec<ServerAddr> {
        let mut servers = self.url.0.clone();
        if let Some(own) = servers.get_mut(..self.own_servers.unwrap_or(1)) {
            own.sort_by_cached_key(|_| Entropy.next_u64());
        }
        // The WebSocket ports of the same hosts follow in the same order.
        if let Some((own, others)) = servers.split_at_mut_checked(self.own_servers.unwrap_or(1)) {
            let rank = |other: &ServerAddr| {
                own.iter().position(|own| other.is_websocket() && own.host() == other.host())
            };
            let count = others.iter().map_while(rank).count();
            others[..count].sort_by_key(rank);
        }
        servers
    }

    /// Validates constraints that involve several fields.
    pub(super) fn check(&self) -> Result<(), &'static str> {
        if self.own_servers.is_some_and(|own| !(1..=self.url.0.len()).contains(&own)) {
            return Err("`[nats] own_servers`: expected 1 to the number of servers in `url`");
        }
        if self.password.is_some() && self.password_file.is_some() {
            return Err("table `[nats]`: expected `password` or `password_file`, got both");
        }
        let has_password = self.password.is_some() || self.password_file.is_some();
        if self.user.is_some() != has_password {
            return Err(
                "table `[nats]`: expected `user` together with `password` or `password_file`, got only one of them",
            );
        }
        Ok(())
    }
}

impl fmt::Debug for NatsConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NatsConfig({}, user {:?})", self.url, self.user)
    }
}

/// At least one server, in the order in which they are tried. No URL contains credentials, because URLs are displayed
/// and logged.
#[derive(Clone, PartialEq, Eq)]
pub struct NatsServers(Vec<ServerAddr>);

impl NatsServers {
    /// Parses the URLs of a trust bundle. The error is the first URL that cannot be used.
    pub(crate) fn parse(urls: &[String]) -> Result<Self, &String> {
        urls.iter().map(|url| server(url).or(Err(url))).collect::<Result<_, _>>().map(NatsServers)
    }

    #[must_use]
    pub fn as_slice(&self) -> &[ServerAddr] {
        &self.0
    }
}

impl fmt::Display for NatsServers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let urls: Vec<_> = self.0.iter().map(ServerAddr::as_url_str).collect();
        f.write_str(&urls.join(", "))
    }
}

impl<'de> Deserialize<'de> for NatsServers {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Servers)
    }
}

struct Servers;

impl<'de> Visitor<'de> for Servers {
    type Value = NatsServers;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a URL such as nats://nats.example.net:4222, or a list of them")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<NatsServers, E> {
        Ok(NatsServers(vec![server(text).map_err(E::custom)?]))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<NatsServers, A::Error> {
        let mut servers = Vec::new();
        while let Some(text) = list.next_element::<Zeroizing<String>>()? {
            servers.push(server(&text).map_err(A::Error::custom)?);
        }
        if servers.is_empty() {
            return Err(A::Error::custom("`[nats] url`: expected at least one URL"));
        }
        Ok(NatsServers(servers))
    }
}

/// The error does not repeat the text, which may contain a password.
fn server(text: &str) -> Result<ServerAddr, String> {
    let refused =
        |why: &str| format!("`[nats] url`: expected nats://host:port, tls://host:port or wss://host: {why}");
    let server: ServerAddr = text.parse().map_err(|error: std::io::Error| refused(&error.to_string()))?;
    if server.has_user_pass() || server.password().is_some() {
        return Err(
            "`[nats] url`: URLs are logged, so put the credentials in `user` and `password_file`".to_owned()
        );
    }
    if server.scheme() == "ws" {
        return Err(refused("a WebSocket must be encrypted"));
    }
    if server.host().is_empty() {
        return Err(refused("it has no host"));
    }
    Ok(server)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn config(more: &str) -> NatsConfig {
        toml::from_str(&format!("url = [\"a:1\", \"b:1\", \"c:1\", \"far:1\"]\n{more}")).unwrap()
    }

    #[test]
    fn terminals_are_balanced_across_servers_of_their_region_and_other_regions_come_last() {
        let orders = |config: NatsConfig| {
            let order = |_| config.shuffled_servers().iter().map(ServerAddr::host).collect::<String>();
            (0..500).map(order).collect::<BTreeSet<_>>()
        };
        assert_eq!(orders(config("")), ["abcfar".to_owned()].into());
        let shared = orders(config("own_servers = 3"));
        assert!(shared.len() == 6 && shared.iter().all(|order| order.ends_with("far")), "{shared:?}");
        assert!(config("own_servers = 5").check().is_err() && config("own_servers = 0").check().is_err());
    }
}
