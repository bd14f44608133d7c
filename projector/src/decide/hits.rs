//! Whom the steps for a finding hit: before they are taken, and after.

use crate::policy::{answering, takes};
use crate::projector::Projector;
use crate::state::State;
use crate::state::row::NO_SOURCE;
use crate::view::{FlagSubject, FlagView};
use events::ids::{DeviceId, FlagId, Slot, SourceId};
use events::vocabulary::shared::{Legitimacy, OperationKind};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The most devices of one step that are named; all are counted.
const NAMED_MAX: usize = 20;

/// Whom one step for a finding hits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct StepHits {
    pub step: OperationKind,
    /// Automation took it. If not, the numbers say whom it would hit now.
    pub taken: bool,
    pub terminals: u32,
    /// Those of them that have a license.
    pub licensed: u32,
    /// The first of the devices, those with a license first.
    pub devices: Vec<DeviceId>,
    /// The same in words, such as `hits 3 terminals on eu.shop-7, 3 with a license`.
    pub says: String,
}

/// How many terminals a step hits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Reach {
    terminals: u32,
    licensed: u32,
}

impl State {
    /// The devices in service that spoke last on each of these sources. Reads every device once, unless all are names at the
    /// gate.
    fn on_sources<'a>(
        &self,
        sources: impl Iterator<Item = &'a SourceId>,
    ) -> BTreeMap<&'a SourceId, Vec<Slot>> {
        let (mut found, mut shared) = (BTreeMap::<_, Vec<Slot>>::new(), BTreeMap::new());
        for source in sources {
            match FlagSubject::Source(source.clone()).device() {
                Some(device) => drop(found.insert(source, self.slot_of(&device).into_iter().collect())),
                None => shared.extend(self.index.sources.get(source).map(|at| (*at, source))),
            }
        }
        if shared.is_empty() {
            return found;
        }
        for (slot, row) in self.rows.numbered() {
            let serves = !matches!(row.legitimacy, Legitimacy::Revoked | Legitimacy::Retired);
            if let Some(source) = shared.get(&row.source).filter(|_| serves) {
                found.entry(*source).or_default().push(slot);
            }
        }
        found
    }

    /// Those of these subjects for which a step hits a customer: devices with a license, and sources that one uses.
    pub(super) fn with_customers<'a>(&self, subjects: &[&'a FlagSubject]) -> BTreeSet<&'a FlagSubject> {
        let source_of = |subject: &'a FlagSubject| match subject {
            FlagSubject::Source(source) => Some(source),
            _ => None,
        };
        let users = self.on_sources(subjects.iter().copied().filter_map(source_of));
        let has_customer = |subject: &&'a FlagSubject| {
            let users =
                source_of(subject).and_then(|source| users.get(source)).into_iter().flatten().copied();
            users.chain(self.slot_of_subject(subject)).any(|slot| self.has_customer(slot))
        };
        subjects.iter().copied().filter(has_customer).collect()
    }

    /// The devices that a step for this finding is about.
    fn concerned(&self, flag: &FlagView) -> Vec<Slot> {
        let FlagSubject::Source(source) = &flag.subject else {
            return self.slot_of_subject(&flag.subject).into_iter().collect();
        };
        let mut slots = self.on_sources(std::iter::once(source)).remove(source).unwrap_or_default();
        // A terminal that never had a session has no source, but it took part.
        let is_new = |slot: &Slot| self.rows.get(*slot).is_some_and(|row| row.source == NO_SOURCE);
        slots.extend(flag.devices().filter_map(|device| self.slot_of(&device)).filter(is_new));
        slots.sort_by_key(|slot| (!self.has_customer(*slot), *slot));
        slots.dedup();
        slots
    }

    /// Whether a step against a device hits only the other terminals with its identity.
    fn spares(&self, subject: &FlagSubject, kind: OperationKind) -> bool {
        let Some(slot) = self.slot_of_subject(subject).filter(|_| kind != OperationKind::Challenge) else {
            return false;
        };
        match self.undecided(subject) {
            Some(_) => self.claimants(slot).len() > 1 && self.likely_owner(slot).is_some(),
            None => self.is_settled(slot),
        }
    }

    fn reach_among(&self, flag: &FlagView, kind: OperationKind, slots: &[Slot]) -> Reach {
        let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let licensed = count(slots.iter().filter(|slot| self.has_customer(**slot)).count());
        let Some(slot) = self.slot_of_subject(&flag.subject) else {
            return Reach { terminals: count(slots.len()), licensed };
        };
        let terminals = count(self.claimants(slot).len());
        match self.spares(&flag.subject, kind) {
            true => Reach { terminals: terminals - 1, licensed: 0 },
            false => Reach { terminals, licensed },
        }
    }

    /// Whom a step for this finding hits now. Its case keeps that from level 11 on; a back-test does not know all devices.
    pub(crate) fn reach(&self, flag: u32, kind: OperationKind) -> Option<Reach> {
        let flag = self.flags.get(flag).filter(|_| self.has_level(11) && self.trial.is_none())?;
        Some(self.reach_among(flag, kind, &self.concerned(flag)))
    }

    /// The kinds of steps for a finding, each once: those that were taken, and while it is open those of its policies.
    /// With each: whether it was taken, and whether it applies to the subject.
    fn steps_for(&self, at: u32, flag: &FlagView) -> Vec<(OperationKind, bool, bool)> {
        let in_case = self.case_of_flag(at).and_then(|(_, case)| case.step);
        let is_taken =
            |kind: OperationKind| in_case == Some(kind) || self.index.ordered_for.contains(&(flag.id, kind));
        let policies = self.index.reactions.policies.as_deref().filter(|_| flag.cleared.is_none());
        let finding = self.finding(flag);
        let rungs = answering(policies.map(Vec::as_slice).unwrap_or_default(), &finding)
            .flat_map(|policy| &policy.ladder);
        let planned = rungs.map(|rung| (rung.kind, self.fits(&flag.subject, rung)));
        let taken = OperationKind::ALL.iter().filter(|kind| is_taken(**kind)).map(|kind| (*kind, true));
        let mut seen = BTreeSet::new();
        let steps = planned.chain(taken).filter(|(kind, _)| seen.insert(*kind));
        steps.map(|(kind, fits)| (kind, is_taken(kind), fits || is_taken(kind))).collect()
    }
}

impl Projector {
    /// Whom each step for a finding hits. For a source it reads every device.
    #[must_use]
    pub fn step_hits(&self, flag: &FlagId) -> Vec<StepHits> {
        let state = &self.state;
        let Some((at, flag)) = state.index.flags.get(flag).and_then(|at| Some((*at, state.flags.get(*at)?)))
        else {
            return Vec::new();
        };
        let (slots, case) = (state.concerned(flag), state.case_of_flag(at).map(|(_, case)| case));
        let devices =
            slots.iter().filter_map(|slot| state.records.get(*slot)).map(|record| record.factory.device);
        let devices: Vec<_> = devices.take(NAMED_MAX).collect();
        let hits = |(step, taken, fits): (OperationKind, bool, bool)| {
            if !fits || step == OperationKind::Notify {
                let says =
                    if fits { "hits nobody: it tells people" } else { "hits nobody: it does not apply here" };
                return StepHits {
                    step,
                    taken,
                    terminals: 0,
                    licensed: 0,
                    devices: Vec::new(),
                    says: says.to_owned(),
                };
            }
            let case = case.filter(|case| case.step == Some(step));
            let is_over = match case {
                Some(case) => !case.is_open(),
                None => takes(step) || flag.cleared.is_some(),
            };
            let then = case.filter(|_| is_over).and_then(|case| case.reach);
            let Reach { terminals, licensed } = then.unwrap_or_else(|| state.reach_among(flag, step, &slots));
            let verb = match (taken, is_over) {
                (false, _) => "would hit",
                (true, false) => "hits",
                (true, true) => "hit",
            };
            let whose = match &flag.subject {
                FlagSubject::Source(source) => format!(" on {source}"),
                subject if state.spares(subject, step) => " beside the owner's".to_owned(),
                _ if terminals > 1 => " with one identity".to_owned(),
                _ => String::new(),
            };
            let noun = if terminals == 1 { "terminal" } else { "terminals" };
            let is_licensed =
                matches!(&flag.subject, FlagSubject::Source(source) if state.is_licensed(source));
            let guard =
                if !taken && is_licensed && state.has_level(11) { ", so it needs a person" } else { "" };
            let says = format!("{verb} {terminals} {noun}{whose}, {licensed} with a license{guard}");
            StepHits { step, taken, terminals, licensed, devices: devices.clone(), says }
        };
        state.steps_for(at, flag).into_iter().map(hits).collect()
    }
}
