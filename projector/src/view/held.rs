//! Read models for steps that a circuit breaker is holding back.

use crate::apply::projector::Projector;
use crate::apply::working_state::WorkingState;
use crate::state::escalation::{Escalation, EscalationKey};
use crate::vocabulary::subject::FlagSubject;
use events::ids::FlagId;
use events::time::Timestamp;
use events::vocabulary::shared::OperationKind;
use serde::{Deserialize, Serialize};

/// A step that a circuit breaker is holding back.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(utoipa::ToSchema))]
pub struct HeldStep {
    #[serde(rename = "about")]
    pub subject: FlagSubject,
    /// The name of the rule that raised the flag, such as `long-grants` or `clone`.
    pub rule_name: String,
    pub step: OperationKind,
    pub policy: String,
    /// The flag that triggered the step.
    pub flag: FlagId,
    /// A description of the flag; empty from nodes of earlier versions.
    #[serde(default)]
    pub says: String,
    /// When the flag was raised.
    pub found_at: Timestamp,
    /// The device, or a device on the source, has a license, so the step would affect a customer.
    pub licensed: bool,
}

impl WorkingState {
    /// A held step with the number of its flag. [`Projector::held_steps`] fills in `licensed` for all steps at once.
    fn held_step(&self, key: &EscalationKey, escalation: &Escalation) -> Option<(u32, HeldStep)> {
        let flag = self.flags.get(escalation.flag)?;
        let held = HeldStep {
            subject: key.0.clone(),
            step: self.escalation_step_of(key)?.kind,
            policy: key.1.clone(),
            flag: flag.id,
            rule_name: flag.rule().to_owned(),
            says: flag.says().unwrap_or_else(|| flag.reason().to_owned()),
            found_at: flag.raised_at,
            licensed: false,
        };
        Some((escalation.flag, held))
    }
}

impl Projector {
    /// The steps that a circuit breaker is holding back, each with the number of its flag, oldest first.
    #[must_use]
    pub fn held_steps(&self) -> Vec<(u32, HeldStep)> {
        let held = self.state.held().filter_map(|(key, escalation)| self.state.held_step(key, escalation));
        let mut held: Vec<_> = held.collect();
        let licensed =
            self.state.with_customers(&self.state.held().map(|(key, _)| &key.0).collect::<Vec<_>>());
        held.iter_mut().for_each(|(_, step)| step.licensed = licensed.contains(&step.subject));
        held.sort_by_key(|(flag, _)| *flag);
        held
    }

    /// The number of steps that a circuit breaker is holding back.
    #[must_use]
    pub fn held_count(&self) -> u32 {
        u32::try_from(self.state.held().count()).unwrap_or(u32::MAX)
    }
}
