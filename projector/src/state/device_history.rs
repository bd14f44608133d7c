//! The device history, in bounded space: its first lines and its latest lines.

use super::packed_list::{DeltaEncoded, PackedList};
use events::ids::{DeviceId, Epoch, FlagId, LicenseId, LogIndex, StationId};
use events::time::Timestamp;
use events::vocabulary::heartbeat::{SpooledBody, condition};
use events::vocabulary::operation::Settlement;
use events::vocabulary::shared::{Factors, FlagKind, Legitimacy, OperationKind};
use serde::{Deserialize, Serialize};

/// The number of lines kept from the start of the history.
pub(crate) const FIRST_KEPT: usize = 16;

/// The number of lines kept from the end of the history.
pub(crate) const LAST_KEPT: usize = 48;

/// Conditions that are recorded even if they come from a spool.
const EVIDENCE: u8 = condition::RESTRICTED | condition::CLOCK_ROLLBACK;

/// Stored as its three parts: first lines, last lines, and how many were dropped between them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct DeviceHistory {
    pub first: PackedList<StoredHistoryLine>,
    /// None for most devices, which have only first lines.
    end: Option<Box<End>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct End {
    last: PackedList<StoredHistoryLine>,
    /// Lines dropped between the first and the last.
    dropped: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StoredHistoryLine {
    pub index: LogIndex,
    pub stamp: Timestamp,
    pub what: HistoryEvent,
}

/// Consecutive lines are mostly close in time, so their differences are small numbers.
impl DeltaEncoded for StoredHistoryLine {
    fn since(self, before: &StoredHistoryLine) -> StoredHistoryLine {
        let stamp = self.stamp.as_millis().wrapping_sub(before.stamp.as_millis());
        let index = self.index.wrapping_sub(before.index);
        StoredHistoryLine { index, stamp: Timestamp::from_millis(stamp), what: self.what }
    }

    fn after(self, before: &StoredHistoryLine) -> StoredHistoryLine {
        let stamp = self.stamp.as_millis().wrapping_add(before.stamp.as_millis());
        let index = self.index.wrapping_add(before.index);
        StoredHistoryLine { index, stamp: Timestamp::from_millis(stamp), what: self.what }
    }
}

/// The events in a device's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum HistoryEvent {
    Burned {
        at: Timestamp,
        station: StationId,
        unit: u32,
    },
    Imported,
    Activated {
        epoch: Epoch,
        license: LicenseId,
    },
    Rekeyed {
        epoch: Epoch,
    },
    Resumed {
        from: Epoch,
        epoch: Epoch,
    },
    Forked {
        from: Epoch,
        current: Epoch,
    },
    Confirmed {
        epoch: Epoch,
    },
    Legitimacy {
        from: Legitimacy,
        to: Legitimacy,
    },
    LicenseSuspended {
        license: LicenseId,
    },
    LicenseResumed {
        license: LicenseId,
    },
    LicenseExpired {
        license: LicenseId,
    },
    BootCheck {
        restricted: bool,
    },
    Flagged {
        kind: FlagKind,
        flag: FlagId,
    },
    FlagCleared {
        kind: FlagKind,
        flag: FlagId,
    },
    Ordered {
        kind: OperationKind,
        by_person: bool,
    },
    Settled {
        kind: OperationKind,
        settlement: Settlement,
    },
    LicenseGone {
        license: LicenseId,
        to: DeviceId,
    },
    LicenseCame {
        license: LicenseId,
        from: DeviceId,
    },
    /// Zero means no end time.
    LicenseRenewed {
        license: LicenseId,
        expires: Timestamp,
    },
    LicenseReissued {
        license: LicenseId,
    },
    Brought(SpoolSummary),
    /// A simulated policy would have done this.
    Simulated {
        kind: OperationKind,
    },
    /// It answered a challenge, with the activation for which this epoch was granted.
    Proved {
        epoch: Epoch,
        factors: Factors,
    },
    /// The legitimacy of another terminal with its identity changed.
    OtherStands {
        epoch: Epoch,
        to: Legitimacy,
    },
    /// An operator banned the NATS user that it last connected as. Zero means no end time.
    SourceBanned {
        until: Timestamp,
    },
    SourceUnbanned,
    /// Since feature level 11.
    LicenseCancelled {
        license: LicenseId,
        ends: Timestamp,
    },
    /// Since feature level 12.
    PlanChanged {
        license: LicenseId,
    },
    Stolen {
        is_marked: bool,
    },
    KeyBound {
        is_bound: bool,
    },
    KeyRefused {
        cause: events::vocabulary::hardware_key::KeyFailure,
    },
    /// Since feature level 13.
    LicenseAssigned {
        license: LicenseId,
    },
    LicenseDetached {
        license: LicenseId,
    },
    OwnerConfirmed,
}

impl HistoryEvent {
    /// Whether this event is part of every device's normal lifecycle.
    pub(crate) const fn is_routine(&self) -> bool {
        matches!(
            self,
            HistoryEvent::Rekeyed { .. } | HistoryEvent::Resumed { .. } | HistoryEvent::Confirmed { .. }
        )
    }
}

/// Heartbeat bodies from a spool. The times are the terminal's claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SpoolSummary {
    pub bodies: u32,
    pub from: Timestamp,
    pub until: Timestamp,
    /// All conditions in them.
    pub conditions: u8,
}

impl SpoolSummary {
    pub(crate) fn one(body: &SpooledBody) -> Self {
        SpoolSummary { bodies: 1, from: body.made, until: body.made, conditions: body.condition & EVIDENCE }
    }

    pub(crate) fn and(self, other: SpoolSummary) -> Self {
        SpoolSummary {
            bodies: self.bodies.saturating_add(other.bodies),
            from: self.from.min(other.from),
            until: self.until.max(other.until),
            conditions: self.conditions | other.conditions,
        }
    }
}

impl DeviceHistory {
    pub(crate) fn add_history(&mut self, index: LogIndex, stamp: Timestamp, what: HistoryEvent) {
        let line = StoredHistoryLine { index, stamp, what };
        if self.first.len() < FIRST_KEPT && self.end.is_none() {
            self.first.push(line);
            return;
        }
        let end = self.end.get_or_insert_default();
        if end.last.len() >= LAST_KEPT {
            end.last.remove_first();
            end.dropped += 1;
        }
        end.last.push(line);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = StoredHistoryLine> + '_ {
        self.first.iter().chain(self.last().into_iter().flat_map(PackedList::iter))
    }

    /// Drops the lines up to this entry. The others count as last lines from then on.
    pub(crate) fn expire(&mut self, through: LogIndex) {
        let last: PackedList<_> = self.iter().filter(|line| line.index > through).collect();
        let dropped = self.told() - last.len() as u64;
        if dropped > self.dropped() {
            *self =
                DeviceHistory { first: PackedList::default(), end: Some(Box::new(End { last, dropped })) };
        }
    }

    /// The total number of lines so far, including dropped ones.
    pub(crate) fn told(&self) -> u64 {
        self.first.len() as u64 + self.dropped() + self.last().map_or(0, PackedList::len) as u64
    }

    /// A spool comes in many heartbeats, which share one line until something else happens.
    pub(crate) fn add_spool(&mut self, index: LogIndex, stamp: Timestamp, brought: SpoolSummary) {
        let lines = self.end.as_mut().map_or(&mut self.first, |end| &mut end.last);
        match lines.last() {
            Some(StoredHistoryLine { index, stamp, what: HistoryEvent::Brought(before) }) => {
                lines.replace_last(StoredHistoryLine {
                    index,
                    stamp,
                    what: HistoryEvent::Brought(before.and(brought)),
                });
            }
            Some(_) | None => self.add_history(index, stamp, HistoryEvent::Brought(brought)),
        }
    }

    /// The epochs that an entry granted, or found in use alongside the granted one, if its history lines are still
    /// kept.
    pub(crate) fn epochs_at(&self, index: LogIndex) -> impl Iterator<Item = Epoch> + '_ {
        self.iter().filter(move |line| line.index == index).filter_map(|line| match line.what {
            HistoryEvent::Activated { epoch, .. }
            | HistoryEvent::Rekeyed { epoch }
            | HistoryEvent::Resumed { epoch, .. }
            | HistoryEvent::Forked { current: epoch, .. } => Some(epoch),
            _ => None,
        })
    }

    pub(crate) fn last(&self) -> Option<&PackedList<StoredHistoryLine>> {
        self.end.as_ref().map(|end| &end.last)
    }

    pub(crate) fn dropped(&self) -> u64 {
        self.end.as_ref().map_or(0, |end| end.dropped)
    }
}

impl Serialize for DeviceHistory {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let none = PackedList::default();
        (&self.first, self.last().unwrap_or(&none), self.dropped()).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for DeviceHistory {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let (first, last, dropped): (_, PackedList<StoredHistoryLine>, _) =
            Deserialize::deserialize(deserializer)?;
        let is_short = last.is_empty() && dropped == 0;
        Ok(DeviceHistory { first, end: (!is_short).then(|| Box::new(End { last, dropped })) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_device_history_is_stored_as_three_parts_and_round_trips() {
        let mut story = DeviceHistory::default();
        for index in 0..=100 {
            let stored = postcard::to_vec(&story).unwrap();
            assert_eq!(postcard::from_bytes::<DeviceHistory>(&stored).unwrap(), story);
            let parts: (Vec<StoredHistoryLine>, Vec<StoredHistoryLine>, u64) =
                postcard::from_bytes(&stored).unwrap();
            let kept = (index as usize).min(FIRST_KEPT + LAST_KEPT);
            assert_eq!((parts.0.len() + parts.1.len(), parts.2), (kept, index - kept as u64));
            story.add_history(index, Timestamp::ZERO, HistoryEvent::Imported);
        }
    }

    #[test]
    fn a_long_device_history_keeps_its_first_and_last_entries() {
        let mut story = DeviceHistory::default();
        for index in 1..=100 {
            story.add_history(index, Timestamp::ZERO, HistoryEvent::Imported);
        }
        let lines = story.lines();
        assert_eq!(lines.len(), FIRST_KEPT + 1 + LAST_KEPT);
        assert_eq!((lines[0].index, lines[15].index, lines[17].index), (1, 16, 53));
        assert_eq!(lines[16].what, "(36 lines left out; the log has them)");
        assert_eq!(lines.last().unwrap().index, 100);
    }
}
