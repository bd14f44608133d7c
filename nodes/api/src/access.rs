//! Types for caller identity, the audit log and login revocation.

use super::Cursor;
use super::pages::page_query;
use crate::roles::{Job, Right};
use events::ids::{DeviceId, LogIndex};
use events::time::Timestamp;
use projector::view::{AuditEntry, LoginView};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use utoipa::{IntoParams, ToSchema};

/// The header in which the console names the [`Person`] on whose behalf it acts.
pub const PERSON_HEADER: &str = "muster-person";
/// The maximum length of a user's name, in bytes.
pub const PERSON_NAME_BYTES_MAX: usize = 128;

/// A user who logged in to the console. The header format is `kim@example.com support,billing`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Person {
    pub name: String,
    pub jobs: BTreeSet<Job>,
}

impl Person {
    /// A name must be visible ASCII, so that no two names look the same in the log. Names are case-insensitive.
    pub fn new(name: &str, jobs: BTreeSet<Job>) -> Result<Self, String> {
        if !(1..=PERSON_NAME_BYTES_MAX).contains(&name.len())
            || !name.bytes().all(|byte| byte.is_ascii_graphic())
        {
            return Err(format!(
                "expected a name of 1 to {PERSON_NAME_BYTES_MAX} ASCII characters without spaces"
            ));
        }
        if jobs.is_empty() {
            return Err(format!("{name} has no job"));
        }
        Ok(Person { name: name.to_ascii_lowercase(), jobs })
    }
}

impl std::fmt::Display for Person {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.name, Vec::from_iter(self.jobs.iter().map(|job| job.as_str())).join(","))
    }
}

impl std::str::FromStr for Person {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, jobs) = text.split_once(' ').ok_or("expected a name, a space and a list of jobs")?;
        let jobs =
            jobs.split(',').map(|job| Job::named(job).ok_or_else(|| format!("`{job}` is not a valid job")));
        Person::new(name, jobs.collect::<Result<_, _>>()?)
    }
}

/// The caller's identity, as authenticated by the node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Identity {
    pub name: String,
    /// The role of the token or certificate, or the user's roles (jobs).
    pub role: String,
    pub is_person: bool,
    /// The caller's permissions. Newer versions may add more.
    pub rights: Vec<String>,
    /// The log index at which this login was last revoked, or 0. Sessions end when it increases.
    pub revoked_index: LogIndex,
    /// The reseller to which the token is limited.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reseller: Option<String>,
    /// The quotas of that reseller.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub quotas: Vec<projector::view::QuotaView>,
}

impl Identity {
    #[must_use]
    pub fn may(&self, right: Right) -> bool {
        self.rights.iter().any(|known| known == right.as_str())
    }
}

/// The login to revoke or restore.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SwitchLogin {
    /// The name of a user, token or certificate. Case-insensitive.
    #[schema(min_length = 1, max_length = 200)]
    pub name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    #[schema(min_length = 1, max_length = 200)]
    pub reason: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LoginList {
    /// Sorted by name.
    pub logins: Vec<LoginView>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccessList {
    /// Sorted by name.
    pub callers: Vec<CallerAccess>,
}

/// A token, certificate or user, with its role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct CallerAccess {
    pub name: String,
    /// `token`, `certificate` or `person`; `program` for a token or certificate that is known only from the audit log.
    pub kind: String,
    /// The role, or the user's roles (jobs). Empty if the name is known only from a revocation.
    pub role: String,
    /// True if the role comes from this node's configuration. Otherwise it is that of a managed token, or of the last change.
    pub is_configured: bool,
    pub is_revoked: bool,
    /// The time of the caller's last change, or 0 if it has made none.
    pub last_change: Timestamp,
}

page_query! {
    /// Filters for the audit log, which is listed newest first.
    AuditQuery {
        /// Only changes made by this user, token or certificate.
        name: String,
        /// Only changes that affect this device.
        device: DeviceId,
        /// Only changes made at or after this time.
        #[serde(deserialize_with = "super::moment::given")]
        since: Timestamp,
        /// Only changes made before this time.
        #[serde(deserialize_with = "super::moment::upper_bound")]
        before: Timestamp,
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AuditPage {
    /// Newest first.
    pub changes: Vec<AuditEntry>,
    pub next: Option<Cursor>,
    /// Set on an empty first page if a filter contains a name that the cluster does not know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// A login at the identity provider.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AccountLogin {
    /// The SHA-256 of the issuer, a zero byte and the subject, in hexadecimal.
    pub account: String,
    /// The name that the provider currently reports.
    pub name: String,
}

/// The name under which an account acts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct AccountName {
    pub name: String,
}
