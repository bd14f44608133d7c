//! Validates the configuration's values, and the constraints between its fields.

use super::file::{ApiFile, NodeFile, RetentionFile};
use super::{
    ApiClient, ApiConfig, ApiLimits, ApiToken, ConfigError, HEARTBEAT_MS, Limits, MemberConfig,
    NetworksConfig, NodeConfig, PeersConfig, Secret, TelemetryConfig, TokenDigest,
};
use crate::tls::roots;
use events::ids::RegionName;
use events::limits::{BATCH_HEARTBEATS_MAX, SEGMENT_BYTES_TARGET};
use nodes_api::roles::{AccessRole, CallerRole};
use nodes_storage::config::RetentionConfig;
use std::path::{Component, Path, PathBuf};

/// The longest name of a caller, in bytes.
const NAME_LENGTH_MAX: usize = 100;
/// A bearer token shorter than this could be guessed, in characters.
const TOKEN_LENGTH_MIN: usize = 32;
/// The maximum cluster size. More voters only make Raft slower.
pub const MEMBERS_MAX: usize = 9;
/// A host name has at most 253 bytes.
const ADDRESS_BYTES_MAX: usize = 300;

pub(super) struct Checker<'a> {
    pub(super) path: &'a Path,
    pub(super) text: &'a str,
}

/// Rejects a token or certificate name that the log cannot store.
pub fn check_caller_name(name: &str) -> Result<(), String> {
    match name.trim().is_empty() || name.len() > NAME_LENGTH_MAX {
        true => Err(format!("expected 1 to {NAME_LENGTH_MAX} bytes, got `{name}`")),
        false => Ok(()),
    }
}

impl Checker<'_> {
    pub(super) fn check(&self, file: NodeFile) -> Result<NodeConfig, ConfigError> {
        let data_directory = self.resolve(&file.data_directory);
        let keyring = self.resolve(&file.keyring);
        if normal(&keyring).starts_with(normal(&data_directory)) {
            let why = format!(
                "the keyring {} is inside the data directory {}; expected a path outside it, so that a copy \
                 of the data does not include the keys",
                keyring.display(),
                data_directory.display()
            );
            return Err(self.refuse("keyring", why));
        }
        let members = self.members(file.members)?;
        if !members.iter().any(|m| m.id == file.node) {
            return Err(self.refuse("node", format!("expected one of the members' ids, got {}", file.node)));
        }
        let retention =
            file.retention.map(|retention| self.retention(retention, &data_directory)).transpose()?;
        Ok(NodeConfig {
            cluster: file.cluster,
            node: file.node,
            name: file.name,
            region: file.region,
            data_directory,
            keyring,
            factory_keys: file.factory_keys,
            update_keys: file.update_keys,
            peers: self.peers(file.peers),
            members,
            nats: self.nats(file.nats)?,
            api: self.api(file.api)?,
            webhooks: self.webhooks(file.webhooks)?,
            raft: self.raft(file.raft)?,
            limits: self.limits(file.limits)?,
            retention,
            telemetry: self.telemetry(file.telemetry)?,
            networks: NetworksConfig {
                databases: file.networks.databases.iter().map(|path| self.resolve(path)).collect(),
                ..file.networks
            },
        })
    }

    pub(super) fn refuse(&self, field: &str, why: impl Into<String>) -> ConfigError {
        ConfigError::at(self.path, self.text, field, why)
    }

    pub(super) fn resolve(&self, path: &Path) -> PathBuf {
        self.path.parent().unwrap_or(Path::new("")).join(path)
    }

    /// Reads a file that contains one secret.
    pub(super) fn secret(&self, field: &str, path: &Path) -> Result<Secret, ConfigError> {
        Secret::read(self.resolve(path)).map_err(|why| self.refuse(field, why))
    }

    /// Checks the path of a file of CA certificates.
    pub(super) fn authorities(
        &self,
        field: &str,
        path: Option<&Path>,
    ) -> Result<Option<PathBuf>, ConfigError> {
        let Some(path) = path.map(|path| self.resolve(path)) else { return Ok(None) };
        roots(&path).map_err(|unfit| self.refuse(field, unfit.to_string()))?;
        Ok(Some(path))
    }

    fn members(&self, mut members: Vec<MemberConfig>) -> Result<Vec<MemberConfig>, ConfigError> {
        members.sort_by_key(|m| m.id);
        if members.is_empty() || members.len() > MEMBERS_MAX {
            let why = format!("expected 1 to {MEMBERS_MAX} members, got {}", members.len());
            return Err(self.refuse("members", why));
        }
        for pair in members.windows(2) {
            if pair[0].id == pair[1].id {
                return Err(self.refuse("members.id", format!("two members have the id {}", pair[0].id)));
            }
        }
        for member in &members {
            if member.id == 0 || !is_address(&member.address) {
                let why = format!("expected an id of at least 1 and an address `host:port`, got {member:?}");
                return Err(self.refuse("members.address", why));
            }
        }
        Ok(members)
    }

    fn peers(&self, file: PeersConfig) -> PeersConfig {
        PeersConfig {
            listen: file.listen,
            authority: self.resolve(&file.authority),
            certificate: self.resolve(&file.certificate),
            key: self.resolve(&file.key),
        }
    }

    fn api(&self, file: ApiFile) -> Result<ApiConfig, ConfigError> {
        let limits = self.api_limits(&file)?;
        let mut tokens = Vec::new();
        let mut token_sources = vec![self.path.to_owned()];
        if let Some(path) = &file.token_file {
            let digest = self.admin_token(path)?;
            token_sources.push(self.resolve(path));
            tokens.push(ApiToken { name: "admin".to_owned(), role: AccessRole::Admin.into(), digest });
        }
        for token in file.tokens {
            let digest = token.sha256.parse().map_err(|why: String| self.refuse("api.tokens.sha256", why))?;
            let role = match (token.role, token.jobs.is_empty()) {
                (Some(role), true) => role.into(),
                (None, false) => CallerRole::Person(token.jobs.into_iter().collect()),
                (Some(_), false) | (None, true) => {
                    let why = format!("expected either `role` or `jobs` for the token `{}`", token.name);
                    return Err(self.refuse("api.tokens.role", why));
                }
            };
            tokens.push(ApiToken { name: self.who("api.tokens.name", token.name)?, role, digest });
        }
        if tokens.is_empty() && file.client_authority.is_none() {
            let why = "expected `token_file`, `[[api.tokens]]` or `client_authority`: without them nobody can use the API";
            return Err(self.refuse("api.token_file", why));
        }
        if file.client_authority.is_none() && !file.clients.is_empty() {
            return Err(self.refuse(
                "api.clients",
                "expected `client_authority` too: it names the CA that signs client certificates",
            ));
        }
        let clients = file.clients.into_iter().map(|client| {
            Ok(ApiClient { name: self.who("api.clients.name", client.name)?, role: client.role })
        });
        Ok(ApiConfig {
            listen: file.listen,
            certificate: self.resolve(&file.certificate),
            key: self.resolve(&file.key),
            tokens,
            token_sources,
            client_authority: file.client_authority.as_deref().map(|path| self.resolve(path)),
            clients: clients.collect::<Result<_, ConfigError>>()?,
            limits,
        })
    }

    /// The file contains the token's digest or the token itself. Only the digest is kept.
    fn admin_token(&self, path: &Path) -> Result<TokenDigest, ConfigError> {
        let token = self.secret("api.token_file", path)?;
        // A malformed digest must never count as a token, since whoever reads the configuration could present it.
        if TokenDigest::is_meant(token.expose()) {
            return token.expose().parse().map_err(|why: String| self.refuse("api.token_file", why));
        }
        let fits = |byte: u8| byte.is_ascii_graphic() || byte == b' ' || byte == b'\t';
        if token.expose().len() < TOKEN_LENGTH_MIN || !token.expose().bytes().all(fits) {
            let why = format!(
                "expected one line with a token of at least {TOKEN_LENGTH_MIN} ASCII characters, or with its digest"
            );
            return Err(self.refuse("api.token_file", why));
        }
        Ok(TokenDigest::of(token.expose()))
    }

    /// Validates a caller's name.
    fn who(&self, field: &str, name: String) -> Result<String, ConfigError> {
        check_caller_name(&name).map(|()| name).map_err(|why| self.refuse(field, why))
    }

    fn api_limits(&self, file: &ApiFile) -> Result<ApiLimits, ConfigError> {
        let usual = ApiLimits::default();
        let limits = ApiLimits {
            connections: file.connections_max.unwrap_or(usual.connections),
            requests: file.requests_max.unwrap_or(usual.requests),
            watchers: file.watchers_max.unwrap_or(usual.watchers),
            whole_story_devices: file.whole_story_devices_max.unwrap_or(usual.whole_story_devices),
            request_ms_max: file.request_ms_max.unwrap_or(usual.request_ms_max),
            ready_lag_entries: file.ready_lag_entries.unwrap_or(usual.ready_lag_entries),
            second_person_above: file.second_person_above.unwrap_or(usual.second_person_above),
            second_person_for_tokens: file.second_person_for_tokens.unwrap_or(usual.second_person_for_tokens),
            second_person_for_plans: file.second_person_for_plans.unwrap_or(usual.second_person_for_plans),
        };
        self.within("api.connections_max", limits.connections as u64, 1, 65_536)?;
        self.within("api.requests_max", limits.requests as u64, 1, 4_096)?;
        self.within("api.watchers_max", limits.watchers as u64, 0, 4_096)?;
        self.within("api.whole_story_devices_max", limits.whole_story_devices as u64, 0, 100_000_000)?;
        self.within("api.request_ms_max", limits.request_ms_max, 100, 600_000)?;
        self.within("api.ready_lag_entries", limits.ready_lag_entries, 1, 10_000_000)?;
        self.within("api.second_person_above", limits.second_person_above.into(), 5, 10_000_000)?;
        Ok(limits)
    }

    fn limits(&self, limits: Limits) -> Result<Limits, ConfigError> {
        let shortest = u64::from(*HEARTBEAT_MS.start());
        let longest = u64::from(*HEARTBEAT_MS.end());
        self.within("limits.heartbeat_ms", u64::from(limits.heartbeat_ms), shortest, longest)?;
        // A larger queue would never be used, since this is the maximum batch size.
        self.within("limits.queue_messages", limits.queue_messages as u64, 1, BATCH_HEARTBEATS_MAX as u64)?;
        self.within("limits.parked_per_source", limits.parked_per_source as u64, 0, 1 << 16)?;
        self.within("limits.sessions_kept", limits.sessions_kept as u64, 1_024, 1 << 24)?;
        self.within("limits.activations_parallel", limits.activations_parallel as u64, 1, 256)?;
        self.within("limits.disk_reserve_bytes", limits.disk_reserve_bytes, 0, 1 << 50)?;
        self.within("limits.checkpoint_ms", limits.checkpoint_ms, 0, 86_400_000)?;
        self.within("limits.history_age_min_ms", limits.history_age_min_ms, 1_000, 3_155_760_000_000)?;
        self.within("limits.expiry_delay_ms", limits.expiry_delay_ms, 0, 31_557_600_000)?;
        if let Some(logins) = limits.logins_per_second {
            self.within("limits.logins_per_second", logins.into(), 1, 1_000_000)?;
        }
        Ok(limits)
    }

    fn retention(&self, file: RetentionFile, data: &Path) -> Result<RetentionConfig, ConfigError> {
        let archive_directory = self.resolve(&file.archive_directory);
        if normal(&archive_directory).starts_with(normal(data)) {
            let why = format!(
                "the archive {} is inside the data directory {}; expected a path outside it, preferably on another disk",
                archive_directory.display(),
                data.display()
            );
            return Err(self.refuse("retention.archive_directory", why));
        }
        if let Some(days) = file.age_days_max {
            self.within("retention.age_days_max", days, 1, 36_500)?;
        }
        if let Some(bytes) = file.bytes_max {
            self.within("retention.bytes_max", bytes, 4 * SEGMENT_BYTES_TARGET, 1 << 60)?;
        }
        self.within("retention.check_seconds", file.check_seconds, 1, 86_400)?;
        Ok(RetentionConfig {
            archive_directory,
            age_millis_max: file.age_days_max.map(|days| days * 86_400_000),
            bytes_max: file.bytes_max,
            make_room: file.make_room,
            check_seconds: file.check_seconds,
        })
    }

    fn telemetry(&self, file: TelemetryConfig) -> Result<TelemetryConfig, ConfigError> {
        if let Some(endpoint) = &file.otlp_endpoint
            && !(endpoint.starts_with("http://") || endpoint.starts_with("https://"))
        {
            let why = format!("expected a URL such as http://127.0.0.1:4317, got `{endpoint}`");
            return Err(self.refuse("telemetry.otlp_endpoint", why));
        }
        let encrypted = file.otlp_endpoint.as_ref().is_some_and(|endpoint| endpoint.starts_with("https://"));
        if file.ca_file.is_some() && !encrypted {
            let why =
                "expected an https:// `otlp_endpoint` too: only an HTTPS endpoint presents a certificate";
            return Err(self.refuse("telemetry.ca_file", why));
        }
        let ca_file = self.authorities("telemetry.ca_file", file.ca_file.as_deref())?;
        if !(0.0..=1.0).contains(&file.trace_ratio) {
            let why = format!("expected 0 to 1, got {}", file.trace_ratio);
            return Err(self.refuse("telemetry.trace_ratio", why));
        }
        Ok(TelemetryConfig { ca_file, ..file })
    }

    pub(super) fn within(&self, field: &str, got: u64, min: u64, max: u64) -> Result<(), ConfigError> {
        if (min..=max).contains(&got) {
            return Ok(());
        }
        Err(self.refuse(field, format!("expected {min} to {max}, got {got}")))
    }
}

/// Makes the path absolute and removes `.` and `..`. Symbolic links are resolved where the path already exists.
fn normal(path: &Path) -> PathBuf {
    if let Ok(found) = path.canonicalize() {
        return found;
    }
    let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let mut normal = PathBuf::new();
    for part in absolute.components() {
        match part {
            Component::ParentDir => {
                normal.pop();
            }
            Component::CurDir => {}
            Component::Prefix(_) | Component::RootDir | Component::Normal(_) => normal.push(part),
        }
    }
    normal
}

/// Whether it is `host:port`.
#[must_use]
pub fn is_address(text: &str) -> bool {
    let is_bounded = text.len() <= ADDRESS_BYTES_MAX && !text.contains(char::is_whitespace);
    let parts = text.rsplit_once(':');
    is_bounded && parts.is_some_and(|(host, port)| !host.is_empty() && port.parse::<u16>().is_ok())
}

/// Whether each region is listed once.
pub(super) fn is_region_list(regions: &[RegionName]) -> Result<(), String> {
    let twice = regions.iter().enumerate().find(|(place, region)| regions[..*place].contains(region));
    twice.map_or(Ok(()), |(_, region)| Err(format!("`{region}` is listed twice")))
}
