//! Approval requests for automated steps that an operator must approve.

use super::case::approval;
use super::legacy;
use crate::apply::changes::Change;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::policy::EscalationStep;
use crate::state::case::Ask;
use crate::vocabulary::FlagClass;
use crate::vocabulary::subject::FlagSubject;
use events::case_number::CaseNumber;
use events::time::Timestamp;
use events::vocabulary::policy::Decision;
use events::vocabulary::shared::OperationKind;
use events::vocabulary::{StepApproved, StepRejected};

impl Step<'_> {
    /// Opens an approval request for a step, in the flag's case.
    pub(crate) fn open_ask(&mut self, flag: u32, policy: &str, rung: &EscalationStep, until: Timestamp) {
        let (kind, needed) = (rung.kind, rung.approvals);
        let ask = Ask { kind, needed, until, given: Vec::new(), settled: false };
        match self.state.index.reactions.cases.get(&flag).copied() {
            Some(at) => {
                if let Some(case) = self.state.cases.get_mut(at) {
                    (case.ask, case.ended_at) = (Some(ask), Timestamp::ZERO);
                }
            }
            None => self.add_case(flag, Some(policy.to_owned()), None, until, Some(ask)),
        }
        let Some(at) = self.state.index.reactions.cases.get(&flag).copied() else { return };
        let Some(found) = self.state.flags.get(flag) else { return };
        let terminals = self.state.terminal_locations(flag);
        self.changed(Change::ApprovalAsked {
            case: CaseNumber::of(at),
            subject: found.subject.clone(),
            rule_name: found.rule().to_owned(),
            kind,
            needed,
            terminals,
        });
    }

    /// Ends the approval request because the flag was closed. Steps already in force end as planned.
    pub(crate) fn end_ask(&mut self, flag: u32) {
        let case = self.state.index.reactions.cases.get(&flag).copied();
        let Some(case) = case.and_then(|at| self.state.cases.get_mut(at)) else { return };
        if let Some(ask) = &mut case.ask {
            ask.settled = true;
        }
        if case.step.is_none() {
            self.end_case(flag);
        }
    }

    pub(crate) fn step_approved(&mut self, event: &StepApproved) -> Outcome {
        let approval = approval(event, self.now);
        let is_same_name = legacy::name_comparison(self.state).unwrap_or(str::eq_ignore_ascii_case);
        let now = self.now;
        let Some(case) = self.state.cases.get_mut(event.case) else {
            return Outcome::Declined(Decline::UnknownCase);
        };
        let Some(ask) = case.ask.as_mut().filter(|ask| !ask.settled && ask.until > now) else {
            return Outcome::Declined(Decline::NothingAsked);
        };
        if ask.given.iter().any(|given| is_same_name(&given.approver, &approval.approver)) {
            return Outcome::Duplicate;
        }
        ask.given.push(approval);
        let (flag, step, given) = (case.flag, ask.kind, ask.given.len());
        let is_allowed = given >= usize::from(ask.needed);
        ask.settled = is_allowed;
        self.note_answer(flag, step, Some(given));
        if is_allowed {
            self.allow_step(flag);
        }
        Outcome::Accepted
    }

    pub(crate) fn step_rejected(&mut self, event: &StepRejected) -> Outcome {
        let now = self.now;
        let Some(case) = self.state.cases.get_mut(event.case) else {
            return Outcome::Declined(Decline::UnknownCase);
        };
        let Some(ask) = case.ask.as_mut().filter(|ask| !ask.settled && ask.until > now) else {
            return Outcome::Declined(Decline::NothingAsked);
        };
        ask.settled = true;
        let (flag, step, took_nothing) = (case.flag, ask.kind, case.step.is_none());
        self.note_answer(flag, step, None);
        self.refuse_step(flag);
        if took_nothing {
            self.decide_case(event.case, Decision::Reversed, &event.by, &event.reason);
            self.end_case(flag);
        }
        if let Some(subject) = self.state.subject_of(flag) {
            self.leave_alone(&subject);
        }
        Outcome::Accepted
    }
}

impl WorkingState {
    /// The case with a pending approval request for this step, for the open flag of this kind.
    pub(crate) fn case_asking(
        &self,
        class: FlagClass,
        subject: &FlagSubject,
        step: OperationKind,
    ) -> Option<u32> {
        let flag = self.index.open_flags.get(&(class, subject.clone()))?;
        let at = *self.index.reactions.cases.get(flag)?;
        let ask = self.cases.get(at)?.ask.as_ref()?;
        (ask.kind == step && !ask.settled).then_some(at)
    }
}
