//! Steps that policies want and a breaker holds. People look at them, then let them go or close their findings. One
//! finding has one ladder, so no more than one step is held for it.

use super::climb::{Climb, ClimbKey, Phase};
use crate::apply::step::Step;
use crate::changes::Change;
use crate::outcome::{Decline, Outcome};
use crate::policy::takes;
use crate::projector::Projector;
use crate::scenario::Note;
use crate::state::State;
use crate::view::FlagSubject;
use events::ids::FlagId;
use events::time::Timestamp;
use events::vocabulary::shared::{FlagKind, OperationKind};
use events::vocabulary::{HeldStepAllowed, HeldStepDropped};
use serde::{Deserialize, Serialize};

/// One step that a breaker holds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct HeldStep {
    pub subject: FlagSubject,
    pub step: OperationKind,
    pub policy: String,
    /// The finding that led to it.
    pub flag: FlagId,
    pub kind: FlagKind,
    /// The scenario that found it; none if the protocol proved it.
    pub scenario: Option<String>,
    /// The finding in words; empty from nodes of earlier versions.
    #[serde(default)]
    pub says: String,
    /// When the finding was raised.
    pub found_at: Timestamp,
    /// The device has a license, or one on the source has, so a customer would notice.
    pub licensed: bool,
}

impl State {
    /// Whether nothing but a breaker holds the step that a position wants.
    fn is_held(&self, key: &ClimbKey, climb: &Climb) -> bool {
        let Some(kind) = self.rung_of(key).map(|rung| rung.kind).filter(|kind| takes(*kind)) else {
            return false;
        };
        if climb.phase != Phase::Wanted || climb.approved || self.is_let_alone(&key.0) {
            return false;
        }
        let FlagSubject::Device(device) = &key.0 else { return self.breaker_holds_ban(&key.0) };
        let is_stopped = |slot| self.breaker.is_open() || self.part_is_stopped(slot);
        self.slot_of(device)
            .is_some_and(|slot| is_stopped(slot) && super::may_enter(self, slot, kind).is_ok())
    }

    /// The positions whose steps a breaker holds. Nearly always no breaker is open, and nothing is searched.
    pub(super) fn held(&self) -> impl Iterator<Item = (&ClimbKey, &Climb)> {
        let wanted = self.is_stopped().then_some(&self.index.reactions.wanted);
        let climbs =
            wanted.into_iter().flatten().filter_map(move |key| self.reactions.climbs.get_key_value(key));
        climbs.filter(move |(key, climb)| self.is_held(key, climb))
    }

    /// The position whose step a breaker holds because of this finding, if this policy wants it; none is any policy.
    fn held_for(&self, flag: u32, policy: Option<&str>) -> Option<(&ClimbKey, &Climb)> {
        let subject = &self.flags.get(flag)?.subject;
        self.climbs_of(subject).find(|(key, climb)| {
            climb.flag == flag && policy.is_none_or(|policy| key.1 == policy) && self.is_held(key, climb)
        })
    }

    /// A held step, with the number of its finding. [`Projector::held_steps`] fills in `licensed`, for all at once.
    fn held_step(&self, key: &ClimbKey, climb: &Climb) -> Option<(u32, HeldStep)> {
        let flag = self.flags.get(climb.flag)?;
        let held = HeldStep {
            subject: key.0.clone(),
            step: self.rung_of(key)?.kind,
            policy: key.1.clone(),
            flag: flag.id,
            kind: flag.kind,
            scenario: flag.found.as_ref().map(|found| found.scenario.clone()),
            says: flag.says().unwrap_or_else(|| flag.reason().to_owned()),
            found_at: flag.raised_at,
            licensed: false,
        };
        Some((climb.flag, held))
    }
}

impl Projector {
    /// The steps that a breaker holds, each with the number of its finding, the earliest first.
    #[must_use]
    pub fn held_steps(&self) -> Vec<(u32, HeldStep)> {
        let held = self.state.held().filter_map(|(key, climb)| self.state.held_step(key, climb));
        let mut held: Vec<_> = held.collect();
        let licensed =
            self.state.with_customers(&self.state.held().map(|(key, _)| &key.0).collect::<Vec<_>>());
        held.iter_mut().for_each(|(_, step)| step.licensed = licensed.contains(&step.subject));
        held.sort_by_key(|(flag, _)| *flag);
        held
    }

    /// How many steps a breaker holds.
    #[must_use]
    pub fn held_count(&self) -> u32 {
        u32::try_from(self.state.held().count()).unwrap_or(u32::MAX)
    }
}

impl Step<'_> {
    /// Tells people that a breaker holds a step, if it does.
    pub(super) fn report_if_held(&mut self, key: &ClimbKey) {
        let climb = self.state.reactions.climbs.get(key).filter(|climb| self.state.is_held(key, climb));
        if let Some((_, held)) = climb.and_then(|climb| self.state.held_step(key, climb)) {
            let HeldStep { subject, step, policy, flag, kind, .. } = held;
            self.changed(Change::OperationHeld { subject, step, policy, flag, kind });
        }
    }

    /// A person lets automation take the step for this finding, although a breaker holds it.
    pub(crate) fn held_step_allowed(&mut self, event: &HeldStepAllowed) -> Outcome {
        let Some(&at) = self.state.index.flags.get(&event.flag) else {
            return Outcome::Declined(Decline::UnknownFlag);
        };
        match self.allow_held(at, event.policy.as_deref()) {
            true => Outcome::Accepted,
            false => Outcome::Declined(Decline::NothingHeld),
        }
    }

    /// True if a step was held that this policy wants; none is any policy.
    pub(crate) fn allow_held(&mut self, flag: u32, policy: Option<&str>) -> bool {
        let held = self.state.held_for(flag, policy).map(|(key, climb)| (key.clone(), climb.clone()));
        let Some((key, climb)) = held else { return false };
        self.state.set_climb(key.clone(), Some(Climb { approved: true, ..climb }));
        self.want(&key);
        if let Some(kind) = self.state.flags.get(flag).map(|flag| flag.kind) {
            self.note(|| Note::HeldStepAllowed { kind, subject: key.0 });
        }
        true
    }

    /// A person closes this finding, so that the step that a breaker holds is not taken.
    pub(crate) fn held_step_dropped(&mut self, event: &HeldStepDropped) -> Outcome {
        let Some(&at) = self.state.index.flags.get(&event.flag) else {
            return Outcome::Declined(Decline::UnknownFlag);
        };
        if self.state.held_for(at, None).is_none() {
            return Outcome::Declined(Decline::NothingHeld);
        }
        self.close_finding(at, &event.by, &event.reason);
        Outcome::Accepted
    }
}
