//! Escalation steps that require operator approval.

use super::legacy;
use crate::apply::step::Step;
use crate::rules::policy::Policy;
use crate::state::escalation::{Escalation, EscalationKey, Phase};
use events::time::Timestamp;
use events::vocabulary::shared::OperationKind;

/// How long an approval request stays open, unless the step overrides it.
pub(crate) const ASK_MILLIS: u64 = 7 * 86_400_000;

impl Step<'_> {
    /// Requests approval. Meanwhile, the last restriction before this step is extended as far as allowed.
    pub(crate) fn ask(&mut self, policy: &Policy, key: EscalationKey, escalation: Escalation) {
        let asked = usize::from(escalation.rung);
        let Some(step) = policy.ladder.get(asked) else { return };
        let lasts = if step.kind == OperationKind::Revoke { step.lasts_ms } else { ASK_MILLIS };
        let until = self.now.plus_millis(lasts);
        self.open_ask(escalation.flag, &policy.name, step, until);
        let handle = self.state.handle_of_subject(&key.0);
        let can_extend = |at: &usize| {
            policy.ladder.get(*at).is_some_and(|earlier| {
                earlier.takes()
                    && earlier.approvals == 0
                    && !handle.is_some_and(|handle| {
                        self.state.is_premature(handle, escalation.flag, policy, earlier)
                    })
                    && legacy::may_extend(self.state, &key.0, earlier)
                        .unwrap_or_else(|| self.may_enter(&key.0, earlier))
            })
        };
        let asks = Some(escalation.rung);
        let held = (0..asked)
            .rev()
            .find(can_extend)
            .and_then(|at| Some((at as u8, policy.ladder.get(at)?.longest())));
        let escalation = match held {
            Some((rung, repeats)) => Escalation { rung, repeats, asks, ..escalation },
            None => Escalation { phase: Phase::Asking, until, asks, ..escalation },
        };
        self.state.set_escalation(key.clone(), Some(escalation));
        self.want(&key);
    }

    /// Handles a step that has enough approvals: the leader can now issue its command.
    pub(crate) fn allow_step(&mut self, flag: u32) {
        let of_flag = |(_, escalation): &(&EscalationKey, &Escalation)| {
            escalation.flag == flag && escalation.asks.is_some()
        };
        let Some(subject) = self.state.subject_of(flag) else { return };
        let found = self
            .state
            .escalations_of(&subject)
            .find(of_flag)
            .map(|(key, escalation)| (key.clone(), escalation.clone()));
        let Some((key, escalation)) = found else { return };
        let Some(rung) = escalation.asks else { return };
        let (escalation, repeats) = self.decide_by_approval(&key, escalation);
        let policy = self.state.policy(&key.1).cloned();
        let asked = policy.as_ref().and_then(|policy| policy.ladder.get(usize::from(rung)));
        if let (Some(policy), false) = (&policy, asked.is_some_and(|rung| self.state.fits(&key.0, rung))) {
            // Skip the step if the owner has since proved ownership, or the license is gone.
            return self.enter(policy, key, flag, (usize::from(rung), 0));
        }
        let escalation = Escalation {
            rung,
            repeats,
            phase: Phase::Wanted,
            until: Timestamp::ZERO,
            asks: None,
            approved: true,
            ..escalation
        };
        self.state.set_escalation(key.clone(), Some(escalation));
        self.want(&key);
    }

    /// Handles a rejected step: running restrictions end as planned, and this flag causes no further steps.
    pub(crate) fn refuse_step(&mut self, flag: u32) {
        let Some(subject) = self.state.subject_of(flag) else { return };
        self.end_undecided(&subject);
        let asking = |(_, escalation): &(&EscalationKey, &Escalation)| {
            escalation.flag == flag && escalation.asks.is_some()
        };
        let found = self
            .state
            .escalations_of(&subject)
            .find(asking)
            .map(|(key, escalation)| (key.clone(), escalation.clone()));
        let Some((key, escalation)) = found else { return };
        match escalation.phase {
            Phase::Asking => {
                let policy = self.state.policy(&key.1).cloned();
                if let Some(policy) = policy {
                    self.rest(&policy, key);
                }
            }
            Phase::Wanted | Phase::Running | Phase::Over => {
                self.state.set_escalation(key, Some(Escalation { asks: None, ..escalation }));
            }
        }
    }
}
