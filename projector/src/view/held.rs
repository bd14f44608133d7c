//! The steps that a breaker holds.

use crate::apply::projector::Projector;
use crate::apply::working_state::WorkingState;
use crate::state::climb::{Climb, ClimbKey};
use crate::vocabulary::subject::FlagSubject;
use events::ids::FlagId;
use events::time::Timestamp;
use events::vocabulary::shared::{FlagKind, OperationKind};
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

impl WorkingState {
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
