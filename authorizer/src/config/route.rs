//! A service behind the relay, and the settings of its queue.

use super::{HttpServer, Mode};
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

/// Written as a table, or as only the URL of its service. Times are in seconds.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(remote = "Self", deny_unknown_fields)]
pub struct Route {
    pub upstream: HttpServer,
    /// The requests that the service handles at once. The following settings apply only together with it.
    pub capacity: Option<u32>,
    #[serde(default = "default::<WAIT>", deserialize_with = "events::span::seconds")]
    pub wait: u32,
    #[serde(default = "default::<TIMEOUT>", deserialize_with = "events::span::seconds")]
    pub timeout: u32,
    /// In bytes.
    #[serde(default = "default::<MAX_BODY>")]
    pub max_body: u32,
    #[serde(default = "default::<MAX_WAITING>")]
    pub max_waiting: u32,
    #[serde(default = "default::<MAX_WAITING_PER_DEVICE>")]
    pub max_waiting_per_device: u32,
    #[serde(default)]
    pub mode: Mode,
}

const WAIT: u32 = 5;
const TIMEOUT: u32 = 60;
pub(super) const MAX_BODY: u32 = 32 << 20;
const MAX_WAITING: u32 = 1_000;
const MAX_WAITING_PER_DEVICE: u32 = 32;

const fn default<const VALUE: u32>() -> u32 {
    VALUE
}

impl From<HttpServer> for Route {
    fn from(upstream: HttpServer) -> Self {
        Route {
            upstream,
            capacity: None,
            wait: WAIT,
            timeout: TIMEOUT,
            max_body: MAX_BODY,
            max_waiting: MAX_WAITING,
            max_waiting_per_device: MAX_WAITING_PER_DEVICE,
            mode: Mode::Enforce,
        }
    }
}

impl<'de> Deserialize<'de> for Route {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(UrlOrTable)
    }
}

/// Unlike an untagged enum, this keeps the error of a wrong setting.
struct UrlOrTable;

impl<'de> Visitor<'de> for UrlOrTable {
    type Value = Route;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("a URL, or a table with `upstream`")
    }

    fn visit_str<E: Error>(self, url: &str) -> Result<Route, E> {
        HttpServer::try_from(url.to_owned()).map(Route::from).map_err(E::custom)
    }

    fn visit_map<A: MapAccess<'de>>(self, table: A) -> Result<Route, A::Error> {
        let route = Route::deserialize(MapAccessDeserializer::new(table))?;
        if route.capacity.is_none() && route != route.upstream.clone().into() {
            return Err(A::Error::custom("the settings of a route's queue need `capacity`"));
        }
        Ok(route)
    }
}
