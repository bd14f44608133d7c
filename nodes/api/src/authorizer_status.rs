//! The status that an authorizer sends, and the form in which nodes list it.

use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;
use utoipa::ToSchema;

/// How often an authorizer sends its status.
pub const STATUS_INTERVAL: Duration = Duration::from_secs(2);
const NAME_BYTES_MAX: usize = 64;
const REASONS_MAX: usize = 64;

/// An authorizer's report about itself. Each name and reason has 1 to 64 ASCII letters, digits, `.`, `_` or `-`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AuthorizerStatus {
    /// Identifies the process, as in its usage reports.
    pub instance: String,
    /// A random ID that survives restarts, so that a new process replaces its predecessor in the list.
    pub installation: String,
    pub host: String,
    #[schema(value_type = String)]
    pub listen: SocketAddr,
    pub version: String,
    /// `enforce` or `shadow`.
    pub mode: String,
    /// Must increase with each report of an instance.
    pub uptime_ms: u64,
    pub requests: AuthorizerRequests,
    /// The newest key set whose license tokens it accepts; null until it has keys.
    #[serde(default)]
    pub key_set: Option<u32>,
    /// The newest ticket key whose access tokens it accepts; null until it has keys.
    #[serde(default)]
    pub ticket_key: Option<u32>,
    /// Null if it relays no stream.
    #[serde(default)]
    pub stream_keys: Option<StreamKeys>,
    /// True in the last report before a clean shutdown, which removes the authorizer from the list.
    #[serde(default)]
    pub stopping: bool,
}

/// The oldest keys behind the streams that an authorizer relays. Retiring one would end a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct StreamKeys {
    pub key_set: u32,
    pub ticket_key: u32,
}

/// Request counts since an authorizer started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuthorizerRequests {
    /// Includes the requests in `would_refuse`.
    pub allowed: u64,
    /// By reason, with at most 64 reasons.
    pub refused: BTreeMap<String, u64>,
    /// Requests that were allowed only because of shadow mode. By reason, with at most 64 reasons.
    pub would_refuse: BTreeMap<String, u64>,
}

/// The requests that all authorizers reported to a node in one minute.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct RequestMinute {
    pub began: Timestamp,
    pub allowed: u64,
    pub refused: u64,
}

/// One authorizer process. The optional fields can be null until its first status arrives.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuthorizerView {
    /// The name of its token or certificate.
    pub credential: String,
    pub instance: String,
    /// The time since its last report.
    pub last_contact_seconds: u64,
    /// True if its reports are overdue. It may still be serving from its cached state.
    pub silent: bool,
    pub host: Option<String>,
    pub listen: Option<String>,
    pub version: Option<String>,
    /// `enforce` or `shadow`. Later versions may add modes.
    pub mode: Option<String>,
    /// As of its last report.
    pub uptime_seconds: Option<u64>,
    pub requests: Option<AuthorizerRequests>,
    /// The newest key set whose license tokens it accepts.
    #[serde(default)]
    pub key_set: Option<u32>,
    /// The newest ticket key whose access tokens it accepts.
    #[serde(default)]
    pub ticket_key: Option<u32>,
    /// Null if it relays no stream.
    #[serde(default)]
    pub stream_keys: Option<StreamKeys>,
}

impl AuthorizerRequests {
    #[must_use]
    pub fn refused_total(&self) -> u64 {
        self.refused.values().copied().fold(0, u64::saturating_add)
    }
}

impl AuthorizerView {
    /// The host and listen address, or else the instance ID.
    #[must_use]
    pub fn name(&self) -> String {
        match (&self.host, &self.listen) {
            (Some(host), Some(listen)) => format!("{host} ({listen})"),
            _ => self.instance.clone(),
        }
    }
}

impl AuthorizerStatus {
    /// Checks the limits that bound a node's memory, and that make the text safe to print.
    pub fn validate(&self) -> Result<(), String> {
        let mut names = vec![
            ("instance", &self.instance),
            ("installation", &self.installation),
            ("host", &self.host),
            ("version", &self.version),
            ("mode", &self.mode),
        ];
        let AuthorizerRequests { refused, would_refuse, .. } = &self.requests;
        for (field, reasons) in [("requests.refused", refused), ("requests.would_refuse", would_refuse)] {
            if reasons.len() > REASONS_MAX {
                return Err(format!("`{field}` must have at most {REASONS_MAX} reasons"));
            }
            names.extend(reasons.keys().map(|reason| (field, reason)));
        }
        match names.into_iter().find(|(_, name)| name.is_empty() || **name != plain_name(name)) {
            Some((field, _)) => Err(format!(
                "`{field}`: expected 1 to {NAME_BYTES_MAX} ASCII letters, digits, `.`, `_` or `-`"
            )),
            None => Ok(()),
        }
    }
}

/// Truncates `text`, and replaces the characters that a status must not contain.
#[must_use]
pub fn plain_name(text: &str) -> String {
    let plain = |char: char| if char.is_ascii_alphanumeric() || ".-".contains(char) { char } else { '_' };
    text.chars().take(NAME_BYTES_MAX).map(plain).collect()
}
