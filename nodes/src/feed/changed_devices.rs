//! The devices that recent log entries changed, so that an authorizer gets a change without a scan of the fleet.

use events::ids::{LogIndex, Slot};
use parking_lot::Mutex;
use projector::DeviceChanges;
use std::collections::{BTreeSet, VecDeque};

/// A reader that is further behind scans the fleet instead.
const KEPT: usize = 16_384;

#[derive(Default)]
pub struct ChangedDevices(Mutex<Recent>);

#[derive(Default)]
struct Recent {
    /// Ascending by index.
    changes: VecDeque<(LogIndex, Slot)>,
    /// All changes of later entries are kept.
    complete_after: LogIndex,
}

impl ChangedDevices {
    pub fn add(&self, index: LogIndex, DeviceChanges { slots, has_others }: &DeviceChanges) {
        if *has_others {
            return self.restart_at(index);
        }
        if slots.is_empty() {
            return;
        }
        let mut recent = self.0.lock();
        for slot in slots {
            if recent.changes.len() == KEPT
                && let Some((oldest, _)) = recent.changes.pop_front()
            {
                recent.complete_after = oldest;
            }
            recent.changes.push_back((index, *slot));
        }
    }

    /// The changes up to `applied` are unknown, for example because a snapshot replaced the state.
    pub fn restart_at(&self, applied: LogIndex) {
        *self.0.lock() = Recent { changes: VecDeque::new(), complete_after: applied };
    }

    /// The devices that entries after this one changed; none if they are not all kept.
    #[must_use]
    pub fn after(&self, index: LogIndex) -> Option<BTreeSet<Slot>> {
        let recent = self.0.lock();
        let later = recent.changes.iter().rev().take_while(|(changed, _)| *changed > index);
        (index >= recent.complete_after).then(|| later.map(|(_, slot)| *slot).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_gets_all_later_changes_or_is_told_to_scan() {
        let changed = ChangedDevices::default();
        let listed = |slots: &[Slot]| DeviceChanges { slots: slots.to_vec(), has_others: false };
        changed.add(4, &DeviceChanges { has_others: true, ..listed(&[]) });
        changed.add(5, &listed(&[Slot(1), Slot(2)]));
        changed.add(7, &listed(&[Slot(2), Slot(3)]));
        assert_eq!(
            [3, 4, 5, 7].map(|index| changed.after(index).map(|slots| slots.len())),
            [None, Some(3), Some(2), Some(0)]
        );
        changed.add(8, &listed(&vec![Slot(9); KEPT - 1]));
        assert_eq!((changed.after(6), changed.after(7)), (None, Some([Slot(9)].into())));
    }
}
