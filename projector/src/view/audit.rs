//! Read models for the audit log, revoked logins and API tokens.

use crate::apply::projector::Projector;
use crate::state::api_token::ManagedToken;
use crate::state::audit::{AuditRecord, AuditTrail, Login, key_of};
use events::ids::{DeviceId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::Event;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The maximum number of devices that an audit entry lists.
const DEVICES_NAMED: usize = 10;

/// An audit log entry: one change that was made through the API.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct AuditEntry {
    pub index: LogIndex,
    pub stamp: Timestamp,
    /// The authenticated name of the caller, in lower case.
    pub name: String,
    /// The role of the token or certificate, or the roles of the user.
    pub role: String,
    pub is_person: bool,
    /// The name of the change's first event in the log, such as `LicenseSuspended`.
    pub event: String,
    /// The target of that event, such as a license, a source or a kind of command. May be empty.
    pub about: String,
    pub reason: String,
    /// The number of affected licenses, with or without a device; 0 if there is none, or if it was not recorded.
    #[serde(default)]
    pub license_count: u32,
    pub device_count: usize,
    /// The first 10 affected devices.
    pub devices: Vec<DeviceId>,
}

/// A login that has made a change, or that was revoked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct LoginView {
    /// In lower case.
    pub name: String,
    pub is_revoked: bool,
    /// The log index at which it was last revoked; 0 if never.
    pub revoked_index: LogIndex,
    /// The time of its latest change; 0 if it made none.
    pub last_change: Timestamp,
}

/// Selects audit entries. An entry must match every condition that is set.
#[derive(Clone, Debug, Default)]
pub struct AuditFilter {
    pub name: Option<String>,
    pub device: Option<DeviceId>,
    pub since: Option<Timestamp>,
    pub before: Option<Timestamp>,
    pub before_index: Option<LogIndex>,
}

/// A cheap copy of the audit log, which can be searched while the projector keeps applying entries.
pub struct AuditCopy(AuditTrail);

impl AuditCopy {
    /// The latest matching changes, newest first. Pages continue by log index, so the changes of one entry stay together.
    #[must_use]
    pub fn latest(&self, filter: &AuditFilter, limit: usize) -> Vec<AuditEntry> {
        let key = filter.name.as_deref().map(key_of);
        let is_too_late = |record: &AuditRecord| {
            filter.before.is_some_and(|end| record.stamp >= end)
                || filter.before_index.is_some_and(|end| record.index >= end)
        };
        let mut found = Vec::new();
        for (name, login) in
            self.0.logins.iter().filter(|(name, _)| key.as_ref().is_none_or(|key| key == *name))
        {
            let records = login
                .latest_first(is_too_late)
                .take_while(|record| filter.since.is_none_or(|since| record.stamp >= since))
                .filter(|record| {
                    filter.device.is_none_or(|device| record.devices.binary_search(&device).is_ok())
                });
            found.extend(whole_entries(records, limit, |record| record.index).map(|record| (name, record)));
        }
        found.sort_by_key(|(_, record)| std::cmp::Reverse(record.index));
        whole_entries(found.into_iter(), limit, |(_, record)| record.index)
            .map(|(name, record)| AuditEntry::of(name, record))
            .collect()
    }
}

/// The first `limit` items, and any more that have the same log index as the last.
fn whole_entries<T>(
    items: impl Iterator<Item = T>,
    limit: usize,
    index: impl Fn(&T) -> LogIndex,
) -> impl Iterator<Item = T> {
    let mut last = None;
    items.enumerate().map_while(move |(taken, item)| {
        let is_same_entry = last.replace(index(&item)) == Some(index(&item));
        (taken < limit || is_same_entry).then_some(item)
    })
}

impl AuditEntry {
    fn of(name: &str, record: &AuditRecord) -> Self {
        AuditEntry {
            index: record.index,
            stamp: record.stamp,
            name: name.to_owned(),
            role: record.role.to_string(),
            is_person: record.is_person,
            event: Event::name_of(record.kind).unwrap_or_default().to_owned(),
            about: record.about.to_string(),
            reason: record.reason.to_string(),
            license_count: record.licenses,
            device_count: record.devices.len(),
            devices: record.devices.iter().take(DEVICES_NAMED).copied().collect(),
        }
    }

    /// What the change affected. `about` names only the first of several licenses.
    #[must_use]
    pub fn target(&self) -> String {
        match self.license_count {
            0 | 1 => self.about.clone(),
            count => format!("{} ({count} licenses in all)", self.about).trim_start().to_owned(),
        }
    }

    /// A description of the change, such as `license suspended`.
    #[must_use]
    pub fn what(&self) -> String {
        /// Parts of event names, which cannot change, and the terms that the documentation uses for them.
        const RENAMED: [(&str, &str); 5] = [
            ("LargeChangeConfirmed", "BulkChangeApproved"),
            ("LargeChange", "BulkChange"),
            ("Scenarios", "Rules"),
            ("Operation", "Command"),
            ("Update", "Rollout"),
        ];
        if self.event == "WriteGuarded" {
            return "second approver requested".to_owned();
        }
        let spaced = |letter: char| letter.is_ascii_uppercase().then_some(' ').into_iter().chain([letter]);
        let name = RENAMED.iter().fold(self.event.clone(), |name, (old, new)| name.replace(old, new));
        name.chars().flat_map(spaced).collect::<String>().trim_start().to_ascii_lowercase()
    }
}

impl LoginView {
    fn of(name: &str, login: &Login) -> Self {
        let last_change = login.latest_first(|_| false).next().map_or(Timestamp::ZERO, |last| last.stamp);
        LoginView {
            name: key_of(name),
            is_revoked: login.is_revoked,
            revoked_index: login.last_revoked,
            last_change,
        }
    }
}

impl Projector {
    /// The tokens that were created through the API, by ID.
    #[must_use]
    pub fn api_tokens(&self) -> &BTreeMap<String, ManagedToken> {
        &self.state.additions.api_tokens
    }

    /// Whether an account at the identity provider has, or had, this name.
    #[must_use]
    pub fn is_account_name(&self, name: &str) -> bool {
        let accounts = &self.state.additions.accounts;
        let names = accounts.names_of(name);
        accounts.names.values().any(|first| names.contains(first))
    }

    #[must_use]
    pub fn audit(&self) -> AuditCopy {
        AuditCopy(self.state.additions.audit.clone())
    }

    /// All logins, sorted by name.
    pub fn logins(&self) -> impl Iterator<Item = LoginView> {
        self.state.additions.audit.logins.iter().map(|(name, login)| LoginView::of(name, login))
    }

    #[must_use]
    pub fn login(&self, name: &str) -> Option<LoginView> {
        self.state.additions.audit.login(name).map(|login| LoginView::of(name, login))
    }

    /// The name under which an account of the login provider first logged in.
    #[must_use]
    pub fn name_of_account(&self, account: &str) -> Option<&str> {
        self.state.additions.accounts.names.get(account).map(String::as_str)
    }

    /// Whether a login of this account under this name must be logged.
    #[must_use]
    pub fn is_new_name(&self, account: &str, name: &str) -> bool {
        self.state.additions.accounts.is_new(account, name)
    }

    /// All names of the user with this name, in lower case. Limits and approvals use the first one.
    #[must_use]
    pub fn names_of_person(&self, name: &str) -> Vec<String> {
        self.state.additions.accounts.names_of(name)
    }

    /// The number of devices or licenses that this name has changed since `since`. Any other change counts as one.
    #[must_use]
    pub fn devices_changed_by(&self, name: &str, since: Timestamp) -> usize {
        let records = self
            .state
            .additions
            .audit
            .login(name)
            .into_iter()
            .flat_map(|login| login.latest_first(|_| false));
        records
            .take_while(|record| record.stamp >= since)
            .map(|record| record.devices.len().max(record.licenses as usize).max(1))
            .sum()
    }

    /// The number of licenses that these events would affect, with or without a device.
    #[must_use]
    pub fn licenses_changed_in(&self, events: &[Event]) -> usize {
        let subjects = events.iter().flat_map(|event| event.description().subjects);
        std::collections::BTreeSet::from_iter(
            subjects.filter_map(|subject| self.state.resolve_license(subject)),
        )
        .len()
    }

    /// The devices that an event would affect if it were applied next.
    #[must_use]
    pub fn devices_of(&self, event: &Event) -> Vec<DeviceId> {
        self.state.resolve_devices(&event.description().subjects)
    }
}
