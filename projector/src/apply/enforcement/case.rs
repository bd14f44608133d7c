//! Opens, ends and decides cases.

use super::legacy;
use crate::apply::changes::Change;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::state::case::{Approval, Ask, Case, CaseDecision};
use crate::state::handle::DeviceHandle;
use crate::text::clip;
use crate::vocabulary::subject::FlagSubject;
use events::case_number::CaseNumber;
use events::time::Timestamp;
use events::vocabulary::operation::{Cause, OperationOrdered};
use events::vocabulary::policy::Decision;
use events::vocabulary::shared::OperationKind;
use events::vocabulary::{CaseDecided, StepApproved};

impl Step<'_> {
    /// Opens a case for a restriction by automation.
    pub(crate) fn open_case(
        &mut self,
        flag: u32,
        policy: Option<String>,
        step: OperationKind,
        until: Timestamp,
    ) {
        let known = self.state.index.reactions.cases.get(&flag).copied();
        let reach = known.and_then(|_| self.state.reach(flag, step));
        let taken_at = self.step_time();
        if let Some((at, case)) = known.and_then(|at| Some((at, self.state.cases.get_mut(at)?))) {
            let had_ended = !case.is_open();
            case.reach = reach;
            if case.step.is_none() {
                case.taken_at = taken_at;
            }
            (case.step, case.until, case.ended_at) = (Some(step), until, Timestamp::ZERO);
            if had_ended && !legacy::reopens_cases_silently(self.state) {
                self.report_opened(at);
            }
            return;
        }
        self.add_case(flag, policy, Some(step), until, None);
    }

    pub(crate) fn add_case(
        &mut self,
        flag: u32,
        policy: Option<String>,
        step: Option<OperationKind>,
        until: Timestamp,
        ask: Option<Ask>,
    ) {
        if self.state.flags.get(flag).is_none() {
            return;
        }
        let (opened, opened_at, ended_at) = (self.index, self.now, Timestamp::ZERO);
        let reach = step.and_then(|step| self.state.reach(flag, step));
        let taken_at = if step.is_some() { self.step_time() } else { Timestamp::ZERO };
        let case = Case {
            flag,
            policy,
            step,
            opened,
            opened_at,
            until,
            ended_at,
            reach,
            taken_at,
            owner_freed_at: Timestamp::ZERO,
            ask,
            decided: None,
        };
        let at = self.state.cases.push(case);
        self.state.index.reactions.cases.insert(flag, at);
        self.report_opened(at);
    }

    fn step_time(&self) -> Timestamp {
        legacy::step_time(self.state).unwrap_or(self.now)
    }

    /// Handles the owner of a cloned device proving ownership. If a step also affected the owner, the case records when
    /// that ended.
    pub(crate) fn free_owner_in_case(&mut self, handle: DeviceHandle) {
        let is_free = self.state.record(handle).incidents.bound_by.is_none();
        let Some(flag) = self.state.open_clone(handle).filter(|_| is_free) else { return };
        let hits_owner = |case: &Case| {
            case.is_open()
                && case.owner_freed_at == Timestamp::ZERO
                && case.reach.is_some_and(|reach| reach.licensed > 0)
        };
        let at = self.state.case_of_flag(flag).filter(|(_, case)| hits_owner(case)).map(|(at, _)| at);
        if let Some(case) = at.and_then(|at| self.state.cases.get_mut(at)) {
            case.owner_freed_at = self.now;
        }
    }

    fn report_opened(&mut self, at: u32) {
        let Some(&Case { flag, step, until, .. }) = self.state.cases.get(at) else { return };
        let Some(found) = self.state.flags.get(flag) else { return };
        let terminals = self.state.terminal_locations(flag);
        self.changed(Change::CaseOpened {
            case: CaseNumber::of(at),
            subject: found.subject.clone(),
            rule_name: found.rule().to_owned(),
            flag: found.id,
            step,
            until,
            terminals,
        });
    }

    /// Ends a case, since its restriction ended.
    pub(crate) fn end_case(&mut self, flag: u32) {
        let Some(at) = self.state.index.reactions.cases.get(&flag).copied() else { return };
        let Some(found) = self.state.flags.get(flag) else { return };
        let ended = Change::CaseEnded {
            case: CaseNumber::of(at),
            subject: found.subject.clone(),
            rule_name: found.rule().to_owned(),
        };
        let now = self.now;
        if let Some(case) = self.state.cases.get_mut(at).filter(|case| case.is_open()) {
            case.ended_at = now;
            if let Some(ask) = &mut case.ask {
                ask.settled = true;
            }
            self.changed(ended);
        }
    }

    /// Ends the case that an automated command belongs to.
    pub(crate) fn end_case_of_order(&mut self, order: u32) {
        let cause = self.state.operations.get(order).map(|order| &order.cause);
        let Some(Cause::Flag(flag)) = cause else { return };
        if let Some(at) = self.state.index.flags.get(flag).copied() {
            self.end_case(at);
        }
    }

    pub(crate) fn case_decided(&mut self, ordinal: u16, event: CaseDecided) -> Outcome {
        let Some(case) = self.state.cases.get(event.case) else {
            return Outcome::Declined(Decline::UnknownCase);
        };
        if let Some(decided) = &case.decided {
            let same = decided.decision == event.decision;
            return if same { Outcome::Duplicate } else { Outcome::Declined(Decline::CaseWasDecided) };
        }
        let Some(flag) = self.state.flags.get(case.flag) else {
            return Outcome::Declined(Decline::UnknownFlag);
        };
        let (at, subject) = (case.flag, flag.subject.clone());
        self.decide_case(event.case, event.decision, &event.by, &event.reason);
        if event.decision == Decision::Reversed {
            self.reverse(ordinal, at, &subject, &event.by, &event.reason);
        }
        Outcome::Accepted
    }

    /// Has the same effect as a reinstate or unban command: closes the flag, and starts a cool-down for its subject.
    fn reverse(&mut self, ordinal: u16, flag: u32, subject: &FlagSubject, by: &str, reason: &str) {
        if let FlagSubject::Device(device) = subject {
            let cause = Cause::Operator { name: by.to_owned(), reason: reason.to_owned() };
            let (kind, device, expires) = (OperationKind::Reinstate, *device, Timestamp::ZERO);
            let order = OperationOrdered { kind, device, cause, expires };
            if matches!(self.operation_ordered(ordinal, order), Outcome::Ordered { .. }) {
                return;
            }
        }
        if let FlagSubject::Source(source) = subject
            && self.state.bans.get(source).is_some_and(|ban| matches!(ban.cause, Cause::Flag(_)))
            && let Some(ban) = self.state.bans.remove(source)
        {
            return self.let_in(ban, by, reason);
        }
        // The restriction had ended already, so only the flag is closed.
        self.forget_escalations(subject, Some(flag));
        self.end_case(flag);
        if self.state.is_open(flag) {
            self.clear_flag(flag, by, reason);
        }
        self.leave_alone(subject);
    }

    /// An operator reinstated a device, so its open cases are decided as reversed.
    pub(crate) fn reverse_cases(&mut self, subject: &FlagSubject, by: &str, reason: &str) {
        for (flag, case) in self.open_cases(subject) {
            self.decide_case(case, Decision::Reversed, by, reason);
            self.end_case(flag);
        }
    }

    /// An operator restricted or revoked a device that automation had restricted, so its open cases are decided as
    /// upheld.
    pub(crate) fn uphold_cases(&mut self, subject: &FlagSubject, by: &str, reason: &str) {
        for (_, case) in self.open_cases(subject) {
            self.decide_case(case, Decision::Upheld, by, reason);
        }
    }

    /// Returns pairs of flag index and case index.
    fn open_cases(&self, subject: &FlagSubject) -> Vec<(u32, u32)> {
        let flags = self.state.index.flags_of.get(subject).into_iter().flatten();
        let cases = flags.filter_map(|flag| Some((*flag, *self.state.index.reactions.cases.get(flag)?)));
        cases.filter(|(_, case)| self.state.cases.get(*case).is_some_and(Case::is_open)).collect()
    }

    /// Only the first decision is recorded.
    pub(crate) fn decide_case(&mut self, at: u32, decision: Decision, by: &str, reason: &str) {
        let (index, now) = (self.index, self.now);
        let Some(case) = self.state.cases.get_mut(at).filter(|case| case.decided.is_none()) else { return };
        let flag = case.flag;
        case.decided = Some(CaseDecision { decision, index, at: now, by: clip(by), reason: clip(reason) });
        if decision == Decision::Upheld {
            self.confirm_flag(flag, by, reason);
        }
        let Some(found) = self.state.flags.get(flag) else { return };
        self.changed(Change::CaseDecided {
            case: CaseNumber::of(at),
            subject: found.subject.clone(),
            rule_name: found.rule().to_owned(),
            decision,
            by: clip(by),
            reason: clip(reason),
        });
    }
}

pub(crate) fn approval(event: &StepApproved, at: Timestamp) -> Approval {
    let StepApproved { approver, by, reason, .. } = event;
    Approval { approver: clip(approver), by: clip(by), reason: clip(reason), at }
}
