//! Computes which devices a flag's step affects.

use super::legacy;
use crate::apply::working_state::WorkingState;
use crate::state::case::Reach;
use crate::state::flag::Flag;
use crate::state::handle::DeviceHandle;
use crate::state::row::NO_SOURCE;
use crate::vocabulary::subject::FlagSubject;
use events::ids::SourceId;
use events::vocabulary::shared::{Legitimacy, OperationKind};
use std::collections::BTreeMap;

impl WorkingState {
    /// The devices in service that last connected as each of these NATS users. Scans all devices once, unless all names
    /// come from the auth callout.
    pub(crate) fn on_sources<'a>(
        &self,
        sources: impl Iterator<Item = &'a SourceId>,
    ) -> BTreeMap<&'a SourceId, Vec<DeviceHandle>> {
        let (mut found, mut shared) = (BTreeMap::<_, Vec<DeviceHandle>>::new(), BTreeMap::new());
        for source in sources {
            match FlagSubject::Source(source.clone()).device() {
                Some(device) => drop(found.insert(source, self.handle_of(&device).into_iter().collect())),
                None => shared.extend(self.index.sources.get(source).map(|at| (*at, source))),
            }
        }
        if shared.is_empty() {
            return found;
        }
        for (handle, row) in self.rows_with_handles() {
            let serves = !matches!(row.legitimacy, Legitimacy::Revoked | Legitimacy::Retired);
            if let Some(source) = shared.get(&row.source).filter(|_| serves) {
                found.entry(*source).or_default().push(handle);
            }
        }
        found
    }

    /// The devices that a step for this flag is about.
    pub(crate) fn concerned(&self, flag: &Flag) -> Vec<DeviceHandle> {
        let FlagSubject::Source(source) = &flag.subject else {
            return self.handle_of_subject(&flag.subject).into_iter().collect();
        };
        let mut handles = self.on_sources(std::iter::once(source)).remove(source).unwrap_or_default();
        // A terminal that never had a session has no NATS user, but is still a participant.
        let is_new = |handle: &DeviceHandle| self.row(*handle).source == NO_SOURCE;
        handles.extend(flag.devices().filter_map(|device| self.handle_of(&device)).filter(is_new));
        handles.sort_by_key(|handle| (!self.has_customer(*handle), *handle));
        handles.dedup();
        handles
    }

    /// Whether a step against a device affects only the other terminals with its identity.
    pub(crate) fn spares(&self, subject: &FlagSubject, kind: OperationKind) -> bool {
        let Some(handle) = self.handle_of_subject(subject).filter(|_| kind != OperationKind::Challenge)
        else {
            return false;
        };
        match self.undecided(subject) {
            Some(_) => self.claimants(handle).len() > 1 && self.likely_owner(handle).is_some(),
            None => self.ownership(handle).spares_primary(),
        }
    }

    pub(crate) fn reach_among(&self, flag: &Flag, kind: OperationKind, handles: &[DeviceHandle]) -> Reach {
        let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let licensed = count(handles.iter().filter(|handle| self.has_customer(**handle)).count());
        let Some(handle) = self.handle_of_subject(&flag.subject) else {
            return Reach { terminals: count(handles.len()), licensed };
        };
        let terminals = count(self.claimants(handle).len());
        match self.spares(&flag.subject, kind) {
            true => Reach { terminals: terminals - 1, licensed: 0 },
            false => Reach { terminals, licensed },
        }
    }

    /// The terminals that a step for this flag affects now. The case stores this. A back-test does not know all
    /// devices.
    pub(crate) fn reach(&self, flag: u32, kind: OperationKind) -> Option<Reach> {
        if legacy::stores_no_reach(self) {
            return None;
        }
        let flag = self.flags.get(flag).filter(|_| self.trial.is_none())?;
        Some(self.reach_among(flag, kind, &self.concerned(flag)))
    }
}
