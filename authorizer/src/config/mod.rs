//! The settings of an authorizer.

mod paths;
mod ranges;
mod relay;
mod route;

pub use paths::{ChannelLimit, ChannelPattern, NormalizedPath, PathLimit, PathPrefix};
pub use relay::{HttpServer, RelayConfig};
pub use route::Route;

use events::ids::AppName;
use ipnet::IpNet;
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

/// Times are in seconds.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Config {
    /// `"shadow"` [allows every request](#shadow-mode), and counts the refusals.
    pub mode: AuthorizerMode,
    /// The context file of a credential with the `authorizer` role. [unset: `--context`]
    pub context: Option<PathBuf>,
    /// The address and port to listen on.
    pub listen: SocketAddr,
    /// The cache of keys and device state; contains secrets, and must not be shared between authorizers.
    pub state_dir: PathBuf,
    /// Addresses or CIDR ranges whose `X-Forwarded-For` header is trusted; the client is the last address in the header
    /// that is not listed here.
    #[serde(deserialize_with = "ranges")]
    pub trusted_proxies: Vec<IpNet>,
    /// The apps that may open sessions.
    pub apps: Vec<AppName>,
    /// The `aud` claim; use one value per service, shared by all of its authorizers.
    pub audience: String,
    /// The lifetime of an access token, from 2 seconds to 1 hour.
    #[serde(deserialize_with = "events::span::seconds")]
    pub token_lifetime: u32,
    /// How long the authorizer keeps serving without contact with the cluster.
    #[serde(deserialize_with = "events::span::seconds")]
    pub max_state_age: u32,
    /// From 1 second to 5 minutes; the default rules count reports, so this also scales their timing.
    #[serde(deserialize_with = "events::span::seconds")]
    pub report_interval: u32,
    pub limits: Limits,
    pub relay: RelayConfig,
    pub telemetry: Telemetry,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Telemetry {
    /// The OTLP/gRPC endpoint for [traces](../operate/monitoring.md).
    pub otlp_endpoint: Option<String>,
    /// The CA of an `https://` endpoint, if the system does not trust it.
    pub ca_file: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AuthorizerMode {
    Enforce,
    /// Every request is allowed. Refusals are only counted, and the cluster receives nothing that it could react to.
    Shadow,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Limits {
    pub requests: RequestLimit,
    /// [Rates per device below a path](#limits-by-path), by prefix.
    pub paths: BTreeMap<PathPrefix, PathLimit>,
    pub channels: ChannelLimit,
    pub sessions: SessionLimit,
    pub failed_attempts: AttemptLimit,
    pub networks: NetworkLimit,
    pub streams: StreamLimit,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Mode {
    #[default]
    Enforce,
    /// A violation is counted and reported, but the request is allowed.
    #[serde(alias = "report-only", alias = "report_only")]
    Report,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct RequestLimit {
    /// The request rate allowed per device; low-latency HLS with three tracks and 0.2 s parts needs 30.
    pub per_second: u32,
    /// The burst size for that rate.
    pub burst: u32,
    /// `"report"` counts and reports a violation but allows the request.
    pub mode: Mode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct SessionLimit {
    /// Concurrent sessions per device and app.
    pub per_app: u32,
    /// The idle time after which a new session can replace an existing one.
    #[serde(deserialize_with = "events::span::seconds")]
    pub idle_after: u32,
    /// `"report"` counts and reports a violation but allows the request.
    pub mode: Mode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct AttemptLimit {
    /// Failed session requests allowed per address (per /64 for IPv6), and separately for each licensed device there.
    pub per_minute: u32,
    /// The burst size for that rate.
    pub burst: u32,
    /// `"report"` counts and reports a violation but allows the request.
    pub mode: Mode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct NetworkLimit {
    /// A device used from more networks (/24 or /48) at once is reported, but not denied.
    pub per_device: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct StreamLimit {
    /// Open relayed streams per device.
    pub per_device: u32,
    /// `"report"` counts and reports a violation but allows the request.
    pub mode: Mode,
}

impl Default for Config {
    fn default() -> Self {
        Config {
            mode: AuthorizerMode::Enforce,
            context: None,
            listen: (Ipv4Addr::LOCALHOST, 7600).into(),
            state_dir: "/var/lib/muster-authorizer".into(),
            trusted_proxies: vec![
                IpAddr::from(Ipv4Addr::LOCALHOST).into(),
                IpAddr::from(Ipv6Addr::LOCALHOST).into(),
            ],
            apps: "player".parse().into_iter().collect(),
            audience: "muster".to_owned(),
            token_lifetime: 300,
            max_state_age: 72 * 3_600,
            report_interval: 30,
            limits: Limits::default(),
            relay: RelayConfig::default(),
            telemetry: Telemetry::default(),
        }
    }
}

impl Default for RequestLimit {
    fn default() -> Self {
        RequestLimit { per_second: 50, burst: 200, mode: Mode::Enforce }
    }
}

impl Default for SessionLimit {
    fn default() -> Self {
        SessionLimit { per_app: 2, idle_after: 30, mode: Mode::Enforce }
    }
}

impl Default for AttemptLimit {
    fn default() -> Self {
        AttemptLimit { per_minute: 60, burst: 60, mode: Mode::Enforce }
    }
}

impl Default for NetworkLimit {
    fn default() -> Self {
        NetworkLimit { per_device: 4 }
    }
}

impl Default for StreamLimit {
    fn default() -> Self {
        StreamLimit { per_device: 4, mode: Mode::Enforce }
    }
}

fn ranges<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<IpNet>, D::Error> {
    let range = |text: &String| {
        let text = text.trim();
        text.parse().or_else(|_| text.parse::<IpAddr>().map(|address| address.to_canonical().into())).map_err(
            |_| {
                serde::de::Error::custom(format!(
                    "`{text}` is not an IP address or a CIDR range such as 10.0.0.0/8"
                ))
            },
        )
    };
    Vec::<String>::deserialize(from)?.iter().map(range).collect()
}

impl Config {
    /// Reads and checks a file. Its relative paths are relative to its folder.
    pub fn load(path: &Path) -> anyhow::Result<Self> {
        let mut config: Config = nodes_client::files::load_toml(path)?;
        if let Err((field, expected)) = config.check() {
            // A key in a field's name has double quotes.
            let text = nodes_client::files::read_text(path)?.replace('\'', "\"");
            let line = fileio::toml_text::line_of(&text, &field);
            return Err(nodes_client::exit::usage(format!(
                "{}, line {line}: `{field}` must be {expected}",
                path.display()
            )));
        }
        let folder = path.parent().unwrap_or(Path::new(""));
        config.context = config.context.map(|context| folder.join(context));
        config.telemetry.ca_file = config.telemetry.ca_file.map(|file| folder.join(file));
        config.state_dir = folder.join(&config.state_dir);
        Ok(config)
    }

    /// Resets the settings that only a restart can change to their values in `running`. Returns the names of those that differed.
    pub fn keep_fixed_settings(&mut self, running: &Config) -> Vec<&'static str> {
        fn keep<T: Clone + PartialEq>(new: &mut T, running: &T) -> bool {
            std::mem::replace(new, running.clone()) != *running
        }
        let switches_relay = self.relay.address().is_some() != running.relay.address().is_some();
        let widens_listener =
            self.listen.ip().is_unspecified() && self.listen.port() == running.listen.port();
        let differences = [
            ("context", keep(&mut self.context, &running.context)),
            ("telemetry", keep(&mut self.telemetry, &running.telemetry)),
            ("listen", !widens_listener && keep(&mut self.listen, &running.listen)),
            ("state_dir", keep(&mut self.state_dir, &running.state_dir)),
            ("audience", keep(&mut self.audience, &running.audience)),
            ("relay", switches_relay && keep(&mut self.relay, &running.relay)),
            ("relay.listen", keep(&mut self.relay.listen, &running.relay.listen)),
        ];
        differences.into_iter().filter_map(|(name, differs)| differs.then_some(name)).collect()
    }
}
