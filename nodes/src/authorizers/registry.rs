//! One node's table of authorizers, with a row for each process.

use super::request_history::RequestHistory;
use bytes::Bytes;
use events::time::Timestamp;
use nodes_api::authorizer_status::{AuthorizerStatus, AuthorizerView, RequestMinute};
use parking_lot::{Mutex, MutexGuard};
use platform::clock::{Clock, SystemClock};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

pub(super) const AUTHORIZERS_MAX: usize = 256;
const SILENT_AFTER_MILLIS: u64 = 15_000;
const REMOVED_AFTER_MILLIS: u64 = 24 * events::time::HOUR_MILLIS;

pub struct AuthorizerRegistry {
    clock: Arc<dyn Clock>,
    table: Mutex<Table>,
}

#[derive(Default)]
struct Table {
    rows: Vec<Row>,
    /// The monotonic time to which the ages in the rows refer.
    aged_at: u64,
    /// The same moment by the system clock.
    now: Timestamp,
    requests: RequestHistory,
}

/// Rows contain ages instead of timestamps, so that they do not depend on synchronized clocks.
#[derive(Serialize, Deserialize)]
struct Row {
    credential: String,
    instance: String,
    /// The time since the report arrived.
    age_millis: u64,
    /// How long the process had been running by then.
    uptime_millis: u64,
    report: Report,
}

#[derive(Serialize, Deserialize)]
struct Report {
    #[serde(rename = "Status")]
    status: AuthorizerStatus,
}

impl AuthorizerRegistry {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        AuthorizerRegistry { clock, table: Mutex::default() }
    }

    /// Records a validated status.
    pub fn record_status(&self, credential: &str, status: AuthorizerStatus) {
        self.table().insert(Row {
            credential: credential.to_owned(),
            instance: status.instance.clone(),
            age_millis: 0,
            uptime_millis: status.uptime_ms,
            report: Report { status },
        });
    }

    /// The authorizers, sorted by credential, host and address.
    #[must_use]
    pub fn list(&self) -> Vec<AuthorizerView> {
        let mut table = self.table();
        table.prune();
        // The row of a stopped process is kept, so that a peer cannot bring back an earlier report.
        let running = table.rows.iter().filter(|row| !row.status().stopping);
        let mut views: Vec<_> = running.map(Row::view).collect();
        views.sort_by_cached_key(|view| {
            (view.credential.clone(), view.host.clone(), view.listen.clone(), view.instance.clone())
        });
        views
    }

    /// The requests of all authorizers in the last hour, oldest first.
    #[must_use]
    pub fn recent_requests(&self) -> Vec<RequestMinute> {
        let table = self.table();
        table.requests.hour_until(table.now)
    }

    /// Encodes the table for peers, unless it is empty. It uses JSON, so that later versions can add fields to a row.
    #[must_use]
    pub fn export(&self) -> Option<Bytes> {
        let mut table = self.table();
        table.prune();
        serde_json::to_vec(&table.rows).ok().filter(|_| !table.rows.is_empty()).map(Bytes::from)
    }

    /// Adopts the newer rows of a peer's table, and skips those without a status.
    pub fn merge(&self, exported: &[u8]) -> serde_json::Result<()> {
        let rows: Vec<serde_json::Value> = serde_json::from_slice(exported)?;
        let mut table = self.table();
        rows.into_iter().flat_map(serde_json::from_value).for_each(|row| table.insert(row));
        Ok(())
    }

    /// Locks the table, and updates its ages.
    fn table(&self) -> MutexGuard<'_, Table> {
        let mut table = self.table.lock();
        let now = self.clock.monotonic_millis();
        table.now = self.clock.now();
        let elapsed = now.saturating_sub(std::mem::replace(&mut table.aged_at, now));
        table.rows.iter_mut().for_each(|row| row.age_millis = row.age_millis.saturating_add(elapsed));
        table
    }
}

impl Default for AuthorizerRegistry {
    fn default() -> Self {
        AuthorizerRegistry::new(Arc::new(SystemClock::new()))
    }
}

impl fmt::Debug for AuthorizerRegistry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AuthorizerRegistry").finish_non_exhaustive()
    }
}

impl Table {
    fn insert(&mut self, new: Row) {
        let known = self.rows.iter().position(|row| row.is_of(&new.credential, &new.instance));
        let previous = known.map(|at| &self.rows[at]);
        if previous.is_some_and(|row| row.precedence() >= new.precedence()) {
            return;
        }
        // A peer may send a row again that this node has counted and pruned.
        if !self.rows.iter().any(|row| row.replaces(&new)) {
            let reported_at = Timestamp::from_millis(self.now.as_millis().saturating_sub(new.age_millis));
            self.requests.record(reported_at, previous.map(Row::status), new.status());
        }
        match known {
            Some(at) => self.rows[at] = new,
            None => self.rows.push(new),
        }
        if self.rows.len() > AUTHORIZERS_MAX {
            self.evict();
        }
    }

    /// Removes the oldest row of the credential with the most rows, so that one credential cannot displace the others.
    fn evict(&mut self) {
        let mut counts = BTreeMap::<&str, usize>::new();
        self.rows.iter().for_each(|row| *counts.entry(&row.credential).or_default() += 1);
        let rows = self.rows.iter().enumerate();
        if let Some((at, _)) = rows.max_by_key(|(_, row)| (counts[row.credential.as_str()], row.age_millis)) {
            self.rows.swap_remove(at);
        }
    }

    fn prune(&mut self) {
        let is_obsolete = |row: &Row| {
            row.age_millis > REMOVED_AFTER_MILLIS || self.rows.iter().any(|other| other.replaces(row))
        };
        let mut obsolete = self.rows.iter().map(is_obsolete).collect::<Vec<_>>().into_iter();
        self.rows.retain(|_| obsolete.next() == Some(false));
    }
}

impl Row {
    fn is_of(&self, credential: &str, instance: &str) -> bool {
        self.instance == instance && self.credential == credential
    }

    fn status(&self) -> &AuthorizerStatus {
        &self.report.status
    }

    /// Orders the reports of one process from oldest to newest.
    fn precedence(&self) -> (bool, u64) {
        (self.status().stopping, self.uptime_millis)
    }

    fn is_silent(&self) -> bool {
        self.age_millis > SILENT_AFTER_MILLIS
    }

    fn millis_since_start(&self) -> u64 {
        self.age_millis.saturating_add(self.uptime_millis)
    }

    /// Whether this row is the same authorizer as `old`, after a restart or a change of its credential. Processes that
    /// both keep reporting are different authorizers, even if they were cloned from one disk image.
    fn replaces(&self, old: &Row) -> bool {
        if self.age_millis >= old.age_millis {
            return false;
        }
        let started_later = self.millis_since_start() <= old.age_millis;
        let (new, before) = (self.status(), old.status());
        // The API never shows an installation ID, so another credential cannot use it to hide a row.
        if new.installation == before.installation {
            return started_later || old.is_silent() || self.instance == old.instance;
        }
        started_later
            && self.credential == old.credential
            && (&new.host, new.listen) == (&before.host, before.listen)
    }

    fn view(&self) -> AuthorizerView {
        let status = self.status();
        AuthorizerView {
            credential: self.credential.clone(),
            instance: self.instance.clone(),
            last_contact_seconds: self.age_millis / 1_000,
            silent: self.is_silent(),
            host: Some(status.host.clone()),
            listen: Some(status.listen.to_string()),
            version: Some(status.version.clone()),
            mode: Some(status.mode.clone()),
            uptime_seconds: Some(status.uptime_ms / 1_000),
            requests: Some(status.requests.clone()),
            key_set: status.key_set,
            ticket_key: status.ticket_key,
            stream_keys: status.stream_keys,
        }
    }
}
