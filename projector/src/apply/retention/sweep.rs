//! Removes from the state what ended before the horizon. Each entry does a bounded part of the work.

use crate::apply::working_state::WorkingState;
use crate::state::command::Command;
use crate::state::index::Index;
use crate::state::license::{License, LicenseChange};
use crate::state::retention::SweptList;
use crate::state::subscription::ChangeDetail;
use crate::vocabulary::LicenseMove;
use events::ids::Slot;
use events::log::horizon::{Expired, Horizon};
use events::time::HOUR_MILLIS;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::OperationKind;
use std::collections::BTreeMap;
use std::mem::discriminant;

const ITEMS_PER_ENTRY: usize = 256;

impl WorkingState {
    pub(crate) fn sweep(&mut self) {
        let retention = &self.additions.retention;
        let Some((mut list, mut from)) = retention.sweep.filter(|_| retention.holds.is_empty()) else {
            return;
        };
        let Some(horizon) = retention.horizon.as_ref().map(Horizon::expired) else { return };
        for _ in 0..ITEMS_PER_ENTRY {
            let (visited, next_list) = match list {
                SweptList::Commands => (self.sweep_command(from, horizon), Some(SweptList::Flags)),
                SweptList::Flags => (self.sweep_flag(from, horizon), Some(SweptList::Licenses)),
                SweptList::Licenses => (self.sweep_license(from, horizon), Some(SweptList::Devices)),
                SweptList::Devices => (self.sweep_device(Slot(from), horizon), None),
            };
            (list, from) = match (visited, next_list) {
                (Some(at), _) => (list, at + 1),
                (None, Some(next)) => (next, 0),
                (None, None) => return self.finish_sweep(horizon),
            };
        }
        self.additions.retention.sweep = Some((list, from));
    }

    fn finish_sweep(&mut self, horizon: Expired) {
        let (now, additions) = (self.stamp, &mut self.additions);
        additions.audit.logins.values_mut().for_each(|login| login.expire(horizon.index));
        additions.large_changes.all.retain(|change| {
            change.waits()
                || change.is_counted && now.millis_since(change.changed_at) <= HOUR_MILLIS
                || change.changed_at > horizon.stamp
        });
        additions.retention.sweep = None;
    }

    fn sweep_command(&mut self, from: u32, horizon: Expired) -> Option<u32> {
        let (at, command) = self
            .operations
            .numbered_from(from)
            .next()
            .filter(|(_, it)| it.directive.id.index <= horizon.index)?;
        if !self.needs_command(at, command, horizon) {
            let Command { directive, device, cause, .. } = self.operations.remove(at)?;
            self.index.operations.remove(&(directive.id.index, directive.id.ordinal));
            unlist(&mut self.index.operations_of, &device, at);
            if let Cause::Flag(flag) = cause {
                Index::recount(&mut self.index.ordered_for, (flag, directive.kind), None);
            }
        }
        Some(at)
    }

    fn needs_command(&self, at: u32, command: &Command, horizon: Expired) -> bool {
        let has_ended = |it: &Command| {
            it.settled.is_some_and(|end| end.index <= horizon.index) && it.directive.expires <= horizon.stamp
        };
        let Some(handle) = self.handle_of(&command.device) else { return true };
        let record = self.record(handle);
        let (incidents, kind) = (&record.incidents, command.directive.kind);
        let in_force = [
            incidents.bound_by,
            incidents.license_held_by,
            incidents.throttle.map(|it| it.by),
            incidents.dispute.challenge().map(|it| it.order),
        ];
        let flag = if let Cause::Flag(flag) = &command.cause { self.index.flags.get(flag) } else { None };
        // An undo of a later command goes back to the last one of each kind, and so does the cause of a suspension.
        let all = self.index.operations_of.get(&command.device).into_iter().flatten();
        let later = all.filter(|other| **other > at).filter_map(|other| self.operations.get(*other));
        let is_basis = || {
            !later.clone().any(|it| it.directive.kind == kind && has_ended(it))
                && match kind {
                    OperationKind::Notify | OperationKind::Rekey => false,
                    OperationKind::SuspendLicense
                        if self.license_at(handle).is_some_and(License::is_withheld) =>
                    {
                        true
                    }
                    _ => later.clone().any(|it| !has_ended(it)),
                }
        };
        !has_ended(command)
            || in_force.contains(&Some(at))
            || incidents.dispute.holders.iter().any(|holder| holder.bound_by == Some(at))
            || flag.is_some_and(|flag| !self.has_flag_ended(*flag, horizon))
            || is_basis()
    }

    /// Whether a flag, its case and its escalation were all over by the horizon.
    fn has_flag_ended(&self, at: u32, horizon: Expired) -> bool {
        self.flags.get(at).is_some_and(|flag| {
            flag.cleared.is_some()
                && flag.last_changed().0 <= horizon.index
                && self.escalations_of(&flag.subject).next().is_none()
                && self.case_of_flag(at).is_none_or(|(_, case)| {
                    !case.is_open()
                        && case.ended_at <= horizon.stamp
                        && case.decided.as_ref().is_none_or(|it| it.index <= horizon.index)
                })
        })
    }

    fn sweep_flag(&mut self, from: u32, horizon: Expired) -> Option<u32> {
        let (at, flag) =
            self.flags.numbered_from(from).next().filter(|(_, it)| it.raised <= horizon.index)?;
        let has_command =
            OperationKind::ALL.iter().any(|kind| self.index.ordered_for.contains_key(&(flag.id, *kind)));
        if !has_command && self.has_flag_ended(at, horizon) {
            let flag = self.flags.remove(at)?;
            self.index.flags.remove(&flag.id);
            unlist(&mut self.index.flags_of, &flag.subject, at);
            if let Some(case) = self.index.reactions.cases.remove(&at) {
                self.cases.remove(case);
            }
        }
        Some(at)
    }

    /// Of the expired changes that recur, such as renewals, only the last of each kind still determines anything.
    fn sweep_license(&mut self, at: u32, horizon: Expired) -> Option<u32> {
        let id = self.id_of_license(at)?;
        let (mut kinds, mut superseded) = (Vec::new(), Vec::new());
        for number in self.index.moves_of.get(&id).into_iter().flatten().rev() {
            let Some(change) = self.moves.get(*number).filter(|it| it.index <= horizon.index && recurs(it))
            else {
                continue;
            };
            let operation =
                if let ChangeDetail::Ledger(operation) = change.detail { Some(operation) } else { None };
            let kind =
                (discriminant(&change.what), discriminant(&change.detail), operation, change.is_renewal());
            let explains_hold = || {
                self.stored_ledger(at).is_some_and(|ledger| {
                    ledger
                        .open_holds(self.stamp)
                        .any(|hold| ledger.entries[hold.position].index == change.index)
                })
            };
            if !kinds.contains(&kind) {
                kinds.push(kind);
            } else if !explains_hold() {
                superseded.push(*number);
            }
        }
        for number in superseded {
            self.moves.remove(number);
            unlist(&mut self.index.moves_of, &id, number);
        }
        Some(at)
    }

    fn sweep_device(&mut self, slot: Slot, horizon: Expired) -> Option<u32> {
        let handle = self.handle(slot)?;
        if self.record(handle).story.iter().next().is_some_and(|line| line.index <= horizon.index) {
            self.record_mut(handle).story.expire(horizon.index);
        }
        Some(slot.0)
    }
}

/// Former owners, plans and what became of codes are needed for as long as the license exists.
fn recurs(change: &LicenseChange) -> bool {
    !matches!(change.what, LicenseMove::Transferred { .. } | LicenseMove::Reissued { .. })
        && !matches!(change.detail, ChangeDetail::Plan { .. })
        && change.detail.code().is_none()
}

fn unlist<K: Ord>(lists: &mut BTreeMap<K, Vec<u32>>, key: &K, number: u32) {
    if let Some(list) = lists.get_mut(key) {
        list.retain(|other| *other != number);
        if list.is_empty() {
            lists.remove(key);
        }
    }
}
