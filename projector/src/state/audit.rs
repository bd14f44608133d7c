//! The audit log: the changes that API callers made, and the revoked logins.
//!
//! Each name has its own list, so a program that writes all day cannot push out a user's records.

use super::cached_digest::EncodeError;
use super::level::Since;
use super::pages::Pages;
use events::ids::{DeviceId, LogIndex};
use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// The state keeps at least this many of the latest changes of each name, and at most twice as many.
pub const CHANGES_KEPT_PER_NAME: usize = 50_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AuditTrail {
    /// Keyed by [`key_of`] the name.
    pub logins: BTreeMap<String, Login>,
}

/// The audit data of one caller name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Login {
    /// The log index at which it was last revoked; 0 if never. It stays after a restore, so that old sessions stay ended.
    pub last_revoked: LogIndex,
    pub is_revoked: bool,
    older: Pages<AuditRecord>,
    newer: Pages<AuditRecord>,
}

/// One write that changed something.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct AuditRecord {
    pub index: LogIndex,
    pub stamp: Timestamp,
    pub role: Box<str>,
    pub is_person: bool,
    /// The kind of its first event.
    pub kind: u16,
    /// The subject of that event, such as a license, a NATS user or a kind of command.
    pub about: Box<str>,
    pub reason: Box<str>,
    /// Ascending.
    pub devices: Box<[DeviceId]>,
    /// The number of changed or created licenses, with or without a device.
    #[serde(with = "Since::<14>")]
    pub licenses: u32,
}

/// Names that differ only in the case of ASCII letters are one name. Unicode's tables change with the compiler, and all
/// members must agree.
pub(crate) fn key_of(name: &str) -> String {
    name.to_ascii_lowercase()
}

impl AuditTrail {
    pub(crate) fn login(&self, name: &str) -> Option<&Login> {
        self.logins.get(&key_of(name))
    }

    pub(crate) fn login_mut(&mut self, name: &str) -> &mut Login {
        self.logins.entry(key_of(name)).or_default()
    }

    /// None while it is empty, as it is before feature level 11.
    pub(crate) fn digest(&self) -> Result<Option<[u8; 32]>, EncodeError> {
        let mut all = Sha256::new();
        for (name, Login { last_revoked, is_revoked, older, newer }) in &self.logins {
            all.update(postcard::to_vec(&(
                name,
                last_revoked,
                is_revoked,
                older.digest()?,
                newer.digest()?,
            ))?);
        }
        Ok((!self.logins.is_empty()).then(|| all.finalize().into()))
    }
}

impl Login {
    pub(crate) fn add(&mut self, record: AuditRecord) {
        if self.newer.len() >= CHANGES_KEPT_PER_NAME {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.push(record);
    }

    /// The log index before which records may have been dropped to make room.
    pub(crate) fn complete_from(&self) -> Option<LogIndex> {
        self.older.get(0).map(|record| record.index)
    }

    pub(crate) fn expire(&mut self, through: LogIndex) {
        for list in [&mut self.older, &mut self.newer] {
            if list.get(0).is_some_and(|first| first.index <= through) {
                for record in std::mem::take(list).iter().filter(|record| record.index > through) {
                    list.push(record.clone());
                }
            }
        }
    }

    /// Returns the log indices of the matching records.
    pub(crate) fn replace_reasons(
        &mut self,
        matches: impl Fn(&AuditRecord) -> bool,
        text: &str,
    ) -> Vec<LogIndex> {
        let mut indices = Vec::new();
        for list in [&mut self.older, &mut self.newer] {
            let found = list.numbered().filter(|(_, record)| !record.reason.is_empty() && matches(record));
            for at in Vec::from_iter(found.map(|(at, _)| at)) {
                if let Some(record) = list.get_mut(at) {
                    record.reason = text.into();
                    indices.push(record.index);
                }
            }
        }
        indices
    }

    /// Replaces the records for which `replacement` returns another.
    pub(crate) fn replace(&mut self, replacement: impl Fn(&AuditRecord) -> Option<AuditRecord>) {
        for list in [&mut self.older, &mut self.newer] {
            let found = list.numbered().filter_map(|(at, record)| Some((at, replacement(record)?)));
            for (at, new) in Vec::from_iter(found) {
                if let Some(record) = list.get_mut(at) {
                    *record = new;
                }
            }
        }
    }

    /// The login's changes, newest first, skipping those that are too recent. The skipped changes must form a suffix of
    /// the list.
    pub(crate) fn latest_first(
        &self,
        is_too_late: impl Fn(&AuditRecord) -> bool,
    ) -> impl Iterator<Item = &AuditRecord> {
        let (mut low, mut high) = (0, self.older.len() + self.newer.len());
        while low < high {
            let middle = low.midpoint(high);
            match self.get(middle).is_none_or(&is_too_late) {
                true => high = middle,
                false => low = middle + 1,
            }
        }
        (0..low).rev().filter_map(|at| self.get(at))
    }

    fn get(&self, at: usize) -> Option<&AuditRecord> {
        match at.checked_sub(self.older.len()) {
            None => self.older.get(u32::try_from(at).ok()?),
            Some(at) => self.newer.get(u32::try_from(at).ok()?),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_keeps_its_latest_changes_in_order_and_forgets_the_oldest() {
        let (mut login, kept) = (Login::default(), CHANGES_KEPT_PER_NAME as u64);
        for index in 1..=2 * kept + 1 {
            let (role, about, reason, devices) = Default::default();
            let stamp = Timestamp::ZERO;
            login.add(AuditRecord {
                index,
                stamp,
                role,
                is_person: false,
                kind: 2,
                about,
                reason,
                devices,
                licenses: 0,
            });
        }
        let before = |end| login.latest_first(move |record| record.index >= end).map(|record| record.index);
        assert!(before(u64::MAX).eq((kept + 1..=2 * kept + 1).rev()));
        assert!(before(kept + 3).eq([kept + 2, kept + 1]));
    }
}
