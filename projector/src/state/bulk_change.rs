//! Bulk changes, which are writes that affect many terminals: those that wait for a second approver, and the most
//! recently applied ones.
//!
//! Invariants:
//! - Only a waiting change stores events.
//! - A change is kept for as long as it counts toward its author's limit, however small it is.

use super::level::Since;
use super::pages::Pages;
use crate::vocabulary::BulkChangeStatus;
use events::ids::{LogIndex, Slot};
use events::time::Timestamp;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A write is a bulk change if it affects more terminals, codes or units than this.
pub const FEW: u32 = 5;
/// A change waits this long for a second approver, and counts this long toward its author's limit.
pub(crate) const HOUR_MILLIS: u64 = events::time::HOUR_MILLIS;
/// A write without a list ID continues a change that was made within this time. A list may pause for this long.
pub(crate) const PARTS_WITHIN_MILLIS: u64 = 600_000;
/// The number of bulk changes that are kept after they are no longer pending or counted toward a limit.
pub const KEPT: usize = 256;
/// The maximum number of waiting changes, in total and per author.
pub const WAITING_MAX: usize = 32;
pub const WAITING_OF_AUTHOR_MAX: usize = 8;
/// The maximum size of one waiting change. All of it must fit into the entry that confirms it.
pub const HELD_EVENTS_MAX: usize = 4_000;
pub(crate) const HELD_BYTES_MAX: usize = 1024 * 1024;
/// The maximum number of devices listed for a change. All devices are counted.
pub(crate) const NAMED_MAX: usize = 20;

/// What a write does to a terminal, a code or a unit. If it does several things to one terminal, the first one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Harm {
    LosesService,
    LosesServiceLater,
    Throttled,
    Challenged,
    Rekeyed,
    /// A revoked terminal is reinstated.
    Readmitted,
    Updated,
    HitByRules,
    CodeVoided,
    /// A unit of a station's quota can no longer be imported.
    UnitRefused,
    /// Since feature level 12.
    LosesEntitlements,
    KeyBound,
    KeyUnbound,
    /// This and the following variants grant service. They are recorded, and need no confirmation or approval.
    Extended,
    Resumed,
    Upgraded,
    /// A license is created, or one without a device is changed. Since feature level 13.
    LicenseCreated,
    UnattachedChanged,
    /// Unlike the variants just above, it removes service. Since feature level 13.
    Retired,
    /// A license without a device loses paid time or entitlements, or is put on hold. Since feature level 14.
    UnattachedReduced,
}

impl Harm {
    pub(crate) const fn is_gift(self) -> bool {
        matches!(
            self,
            Harm::Extended | Harm::Resumed | Harm::Upgraded | Harm::LicenseCreated | Harm::UnattachedChanged
        )
    }
}

/// Counts of what a write affects.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Hits {
    pub harms: BTreeMap<Harm, u32>,
    /// Terminals among them that have an active license.
    pub licensed: u32,
    /// The number of terminals in the fleet that are neither revoked nor retired.
    pub fleet: u32,
    /// The first affected devices.
    pub named: Vec<Slot>,
    /// Indices of the flags whose automated steps the write releases.
    pub findings: Vec<u32>,
}

impl Hits {
    /// The count toward confirmations and limits, which excludes effects that grant service.
    pub(crate) fn count(&self) -> u32 {
        let harms = self.harms.iter().filter(|(harm, _)| !harm.is_gift());
        harms.fold(0, |sum, (_, count)| sum.saturating_add(*count))
    }

    pub(crate) fn total(&self) -> u32 {
        self.harms.values().fold(0, |sum, count| sum.saturating_add(*count))
    }

    pub(crate) fn add(&mut self, harm: Harm, count: u32) {
        if count > 0 {
            let sum = self.harms.entry(harm).or_default();
            *sum = sum.saturating_add(count);
        }
    }

    /// Adds the counts of a later part of the same change.
    pub(crate) fn extend(&mut self, later: Hits) {
        later.harms.into_iter().for_each(|(harm, count)| self.add(harm, count));
        self.licensed = self.licensed.saturating_add(later.licensed);
        self.named.extend(later.named);
        self.named.truncate(NAMED_MAX);
        self.findings.extend(later.findings);
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BulkChange {
    pub id: LogIndex,
    pub standing: BulkChangeStatus,
    /// The authenticated name, in lower case.
    pub author: String,
    pub is_person: bool,
    /// Whether it counts toward its author's limit: the author has a limit, and nobody confirmed the change.
    pub is_counted: bool,
    pub right: String,
    pub what: String,
    pub asked: Signature,
    /// When its last part was applied or held.
    pub changed_at: Timestamp,
    pub hits: Hits,
    /// Kind and bytes of each event.
    pub held: Pages<(u16, Vec<u8>)>,
    /// The entries that applied it.
    pub entries: Vec<LogIndex>,
    pub confirmed: Option<Signature>,
    /// Who rejected or undid it.
    pub ended: Option<Signature>,
    /// The ID of the list whose parts it consists of.
    #[serde(with = "Since::<12>")]
    pub list: Option<String>,
    /// Its list may get further parts, so the change is kept however small it is.
    #[serde(with = "Since::<12>")]
    pub may_grow: bool,
    /// The entries of its undo.
    #[serde(with = "Since::<12>")]
    pub undo_entries: Vec<LogIndex>,
    /// The lowest and highest number of the licenses whose ledgers it changed.
    #[serde(with = "Since::<13>")]
    pub ledgers: Option<(u32, u32)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Signature {
    pub by: String,
    pub reason: String,
    pub at: Timestamp,
}

impl BulkChange {
    /// A retirement cannot be undone.
    pub(crate) fn retires(&self) -> bool {
        self.hits.harms.contains_key(&Harm::Retired)
    }

    pub(crate) fn add_ledgers(&mut self, licenses: &[u32]) {
        for &license in licenses {
            let (lowest, highest) = self.ledgers.unwrap_or((license, license));
            self.ledgers = Some((lowest.min(license), highest.max(license)));
        }
    }

    pub(crate) fn waits(&self) -> bool {
        self.standing == BulkChangeStatus::Waiting
    }

    pub(crate) fn waits_until(&self) -> Timestamp {
        self.asked.at.plus_millis(HOUR_MILLIS)
    }

    /// Small writes are kept only so that they can be counted. A write that was held for approval is shown regardless
    /// of its size.
    pub(crate) fn is_large(&self) -> bool {
        self.hits.total() > FEW || self.entries.is_empty() || self.confirmed.is_some()
    }

    pub(crate) fn stop_waiting(&mut self, standing: BulkChangeStatus) {
        (self.standing, self.held) = (standing, Pages::default());
    }

    /// The time of its next timed transition.
    fn due(&self) -> Option<Timestamp> {
        match self.waits() {
            true => Some(self.waits_until()),
            false if self.is_counted => Some(self.changed_at.plus_millis(HOUR_MILLIS)),
            false => self.may_grow.then(|| self.changed_at.plus_millis(PARTS_WITHIN_MILLIS)),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BulkChanges {
    /// Ascending by ID.
    pub all: Vec<BulkChange>,
    /// No change is due before this time.
    next_due: Option<Timestamp>,
}

impl BulkChanges {
    pub(crate) fn position(&self, id: LogIndex) -> Option<usize> {
        self.all.binary_search_by_key(&id, |change| change.id).ok()
    }

    pub(crate) fn get(&self, id: LogIndex) -> Option<&BulkChange> {
        self.all.get(self.position(id)?)
    }

    pub(crate) fn get_mut(&mut self, id: LogIndex) -> Option<&mut BulkChange> {
        let at = self.position(id)?;
        self.all.get_mut(at)
    }

    /// The changes that were undone completely.
    pub(crate) fn undone(&self) -> impl Iterator<Item = &BulkChange> {
        self.all.iter().filter(|change| change.standing == BulkChangeStatus::Undone)
    }

    /// The number of targets that this author affected without a second approver in the last hour.
    pub(crate) fn hit_alone(&self, author: &str) -> u32 {
        let own = self.all.iter().filter(|change| change.is_counted && change.author == author);
        own.fold(0, |sum, change| sum.saturating_add(change.hits.count()))
    }

    pub(crate) fn pass_time(&mut self, now: Timestamp) {
        if self.next_due.is_some_and(|due| due <= now) {
            self.tidy(now);
        }
    }

    /// Expires changes that are due, and drops those that are no longer needed. Call this after each change.
    pub(crate) fn tidy(&mut self, now: Timestamp) {
        for change in self.all.iter_mut().filter(|change| change.due().is_some_and(|due| due <= now)) {
            (change.is_counted, change.may_grow) = (false, false);
            if change.waits() {
                change.stop_waiting(BulkChangeStatus::Expired);
            }
        }
        self.all.retain(|change| change.due().is_some() || change.is_large());
        // Each kind has its own capacity, so that billing runs do not evict changes that took service away.
        for is_gift in [false, true] {
            let is_of_kind = |change: &BulkChange| {
                change.due().is_none() && (change.hits.count() == 0 && change.hits.total() > 0) == is_gift
            };
            let mut surplus =
                self.all.iter().filter(|change| is_of_kind(change)).count().saturating_sub(KEPT);
            self.all.retain(|change| {
                let is_dropped = surplus > 0 && is_of_kind(change);
                surplus -= usize::from(is_dropped);
                !is_dropped
            });
        }
        self.next_due = self.all.iter().filter_map(BulkChange::due).min();
    }
}
