//! The settings of the stream relay.

use super::{NormalizedPath, PathPrefix, Route};
use hyper::Uri;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};

/// Times are in seconds.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RelayConfig {
    /// The address and port of the relay.
    pub listen: SocketAddr,
    /// The service behind the [stream relay](../service/streams.md), as `http://HOST:PORT`; without it or a route, the
    /// relay is off.
    pub upstream: Option<HttpServer>,
    /// Services by [path prefix](#path-matching), each a URL or a [table with a capacity](#fair-queuing); the longest
    /// prefix wins.
    pub routes: BTreeMap<PathPrefix, Route>,
    /// The `listen` addresses of the service's authorizers, optionally including this one; a host name stands for all
    /// its addresses.
    pub peers: Vec<HttpServer>,
    /// How long a stream outlasts the last access token of its session.
    #[serde(deserialize_with = "events::span::seconds")]
    pub grace: u32,
    /// How long open streams continue after SIGTERM.
    #[serde(deserialize_with = "events::span::seconds")]
    pub drain: u32,
    /// The total number of open streams.
    pub max_streams: u32,
}

impl Default for RelayConfig {
    fn default() -> Self {
        RelayConfig {
            listen: (Ipv4Addr::LOCALHOST, 7601).into(),
            upstream: None,
            routes: BTreeMap::new(),
            peers: Vec::new(),
            grace: 120,
            drain: 5,
            max_streams: 10_000,
        }
    }
}

impl RelayConfig {
    /// Where the relay listens. Without an upstream, it is off.
    #[must_use]
    pub fn address(&self) -> Option<SocketAddr> {
        (self.upstream.is_some() || !self.routes.is_empty()).then_some(self.listen)
    }

    /// The route with the longest matching prefix.
    #[must_use]
    pub fn route_for(&self, path: &str) -> Option<(&str, &Route)> {
        let path = NormalizedPath::of(path.as_bytes());
        let matching = self.routes.iter().filter(|(prefix, _)| prefix.matches(&path));
        let (prefix, route) = matching.max_by_key(|(prefix, _)| prefix.specificity(&path))?;
        Some((prefix.as_str(), route))
    }

    /// All services behind the relay.
    pub fn upstreams(&self) -> impl Iterator<Item = &HttpServer> {
        self.routes.values().map(|route| &route.upstream).chain(&self.upstream)
    }
}

/// A plain HTTP server, written as `http://HOST[:PORT]` or `HOST:PORT`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Deserialize)]
#[serde(try_from = "String")]
pub struct HttpServer(String);

impl HttpServer {
    #[must_use]
    pub fn host_and_port(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for HttpServer {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        const EXPECTED: &str = "expected a URL such as http://10.0.0.2:8081, without a login, path or query";
        let uri: Uri = text.trim().parse().map_err(|_| EXPECTED)?;
        let authority = uri.authority().filter(|authority| !authority.host().is_empty()).ok_or(EXPECTED)?;
        if text.contains(['@', '?', '#']) || uri.path().len() > 1 {
            return Err(EXPECTED);
        }
        let port = match (uri.scheme_str(), authority.port_u16()) {
            (Some("https" | "wss"), _) => return Err("the relay does not support TLS; use an http:// URL"),
            (Some("http" | "ws") | None, Some(port @ 1..)) => port,
            (Some("http" | "ws"), None) if authority.as_str() == authority.host() => 80,
            _ => return Err(EXPECTED),
        };
        Ok(HttpServer(format!("{}:{port}", authority.host())))
    }
}
