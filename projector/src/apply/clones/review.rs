//! Carries out the [ruling](super::ruling) on a dispute. It runs whenever the evidence may have changed.
//!
//! A ruling only lets the policy's restriction proceed, and selects its terminals. The restriction itself is an ordinary
//! command, so the circuit breaker, cases and reinstatement apply.

use super::claimants::Claimant;
use super::decision::is_bound;
use super::holder::{HolderPosition, Terminal};
use super::legacy;
use super::ownership::{Ownership, Stage};
use super::ruling::{Ruling, Situation, rule};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::policy::{EscalationStep, Policy};
use crate::state::escalation::{Escalation, EscalationKey, Phase};
use crate::state::flag::Flag;
use crate::state::handle::DeviceHandle;
use crate::state::holder::{Basis, ChallengeResult, Course, Evidence, Location};
use crate::state::timers::Timer;
use events::ids::BootId;
use events::limits::REKEY_REST_MILLIS;
use events::time::{DAY_MILLIS, MINUTE_MILLIS, Timestamp};
use events::vocabulary::operation::{Cause, Settlement};
use events::vocabulary::shared::{Legitimacy, OperationKind};

/// A terminal counts as switched off after this long without a message, or after three heartbeat intervals if that is longer.
const ACTIVE_MILLIS: u64 = 15 * MINUTE_MILLIS;
/// A playing terminal is located within this time.
const LOCATING_MILLIS: u64 = 5 * MINUTE_MILLIS;

impl WorkingState {
    pub(crate) fn course(&self, handle: DeviceHandle) -> Course {
        self.record(handle).incidents.dispute.course
    }

    /// Whether evidence about homes can still change who plays.
    pub(crate) fn follows_evidence(&self, handle: DeviceHandle) -> bool {
        let is_open = match self.ownership(handle) {
            Ownership::Sole | Ownership::Suspected | Ownership::Decided(Basis::Code | Basis::Support) => {
                false
            }
            Ownership::Disputed(_) | Ownership::Decided(_) => true,
        };
        is_open && self.has_home(handle) && !self.course(handle).is_enforced_by_person
    }

    pub(crate) fn is_provisional(&self, handle: DeviceHandle) -> bool {
        self.ownership(handle).is_decided() && self.follows_evidence(handle)
    }

    /// If a copy has taken over a session, its original is unknown until it resumes.
    fn may_miss_owner(&self, handle: DeviceHandle) -> bool {
        self.claimants(handle).iter().any(|it| it.evidence.was_at_home && !it.evidence.is_seen_at_home())
    }

    fn is_active(&self, terminal: &Claimant<'_>) -> bool {
        self.stamp.millis_since(terminal.row.last_heard)
            < ACTIVE_MILLIS.max(3 * u64::from(self.heartbeat_millis))
    }

    pub(super) fn active_terminals(&self, handle: DeviceHandle) -> Vec<Claimant<'_>> {
        self.claimants(handle).into_iter().filter(|it| self.is_active(it)).collect()
    }

    pub(super) fn active_at_home(&self, handle: DeviceHandle) -> usize {
        self.active_terminals(handle).iter().filter(|it| it.evidence.location() == Location::Home).count()
    }

    /// Whether only the code can tell the terminals apart.
    pub(super) fn asks_all_for_code(&self, handle: DeviceHandle) -> bool {
        if let Some(asks_all) = legacy::asks_all_for_code(self, handle) {
            return asks_all;
        }
        let asks_person = || {
            let case = self.open_clone(handle).and_then(|flag| self.case_of_flag(flag));
            case.is_some_and(|(_, case)| case.ask.as_ref().is_some_and(|ask| !ask.settled))
        };
        match self.ownership(handle) {
            Ownership::Disputed(Stage::AwaitsCode { .. } | Stage::LeftToPeople { .. }) => true,
            Ownership::Disputed(Stage::Inconclusive) => self.restricting_escalation(handle).is_some(),
            Ownership::Disputed(Stage::Open) => self.challenge_at(handle).is_none() && asks_person(),
            Ownership::Decided(_) => {
                let at_home =
                    self.active_terminals(handle).into_iter().filter(|it| it.evidence.is_seen_at_home());
                self.is_provisional(handle) && at_home.count() > 1 && asks_person()
            }
            Ownership::Sole | Ownership::Suspected => false,
        }
    }

    /// Whether this terminal is not asked for the code, because its home may still decide, or because its rivals are gone.
    pub(super) fn withholds_prompt(&self, handle: DeviceHandle, evidence: &Evidence) -> bool {
        if legacy::always_prompts(self) {
            return false;
        }
        let Ownership::Disputed(stage) = self.ownership(handle) else { return false };
        if self.is_challenged_by_person(handle) {
            return false;
        }
        let may_be_decided = match evidence.location() {
            Location::Home => self.active_at_home(handle) < 2,
            _ => self.stamp.millis_since(self.course(handle).began) < LOCATING_MILLIS,
        };
        may_be_decided && self.has_home(handle) && !self.roams(handle)
            || stage == Stage::Inconclusive && self.active_terminals(handle).len() < 2
    }

    /// Whether terminals are restricted without approval if nobody enters the code.
    pub(crate) fn may_become_overdue(&self, handle: DeviceHandle) -> bool {
        if legacy::makes_no_rulings(self) {
            return false;
        }
        self.asks_all_for_code(handle)
            && !self.lacks_code(handle)
            && self.restricting_escalation(handle).is_some()
    }

    fn is_challenged_by_person(&self, handle: DeviceHandle) -> bool {
        let running = self.challenge_at(handle).filter(|it| it.judged == ChallengeResult::NotYet);
        let command = running.and_then(|it| self.operations.get(it.order));
        command.is_some_and(|it| matches!(it.cause, Cause::Operator { .. }))
    }

    /// Whether this step must wait for evidence or for a person, because it might take the service from an owner.
    pub(crate) fn is_premature(
        &self,
        handle: DeviceHandle,
        flag: u32,
        policy: &Policy,
        step: &EscalationStep,
    ) -> bool {
        if legacy::restricts_without_evidence(self) {
            return false;
        }
        if !step.takes() || step.approvals > 0 {
            return false;
        }
        let mut challenges = policy.ladder.iter().filter(|it| it.kind == OperationKind::Challenge);
        if self.open_clone(handle) == Some(flag) {
            // A policy without a challenge restricts a device without a home at once.
            let waits = self.has_home(handle) || challenges.next().is_some();
            return waits && !self.is_spared(handle) && !self.course(handle).is_overdue;
        }
        // Only the code tells a terminal's own sharing from that of its copies.
        self.flags.get(flag).is_some_and(Flag::is_about_usage)
            && challenges.any(EscalationStep::asks_for_code)
            && self.has_home(handle)
    }

    /// The escalation of the clone flag, if it may restrict without approval, and that step.
    pub(super) fn restricting_escalation(
        &self,
        handle: DeviceHandle,
    ) -> Option<(EscalationKey, Escalation, u8)> {
        let flag = self.open_clone(handle)?;
        let subject = self.subject_of(flag).filter(|subject| !self.is_let_alone(subject))?;
        let mut running =
            self.escalations_of(&subject).filter(|(_, it)| it.flag == flag && it.phase != Phase::Over);
        running.find_map(|(key, escalation)| {
            let steps = &self.policy(&key.1).filter(|policy| !policy.simulate)?.ladder;
            let step = steps.iter().position(|it| it.takes() && it.approvals == 0)?;
            Some((key.clone(), escalation.clone(), u8::try_from(step).ok()?))
        })
    }

    /// The latest restriction that the open clone flag has caused.
    pub(super) fn clone_restriction(&self, handle: DeviceHandle) -> Option<u32> {
        if legacy::makes_no_rulings(self) {
            return None;
        }
        let flag = self.flags.get(self.open_clone(handle)?)?;
        let mut commands = self.index.operations_of.get(&self.device_at(handle))?.iter().rev().copied();
        commands.find(|at| {
            self.operations.get(*at).is_some_and(|it| {
                it.cause == Cause::Flag(flag.id) && it.directive.kind == OperationKind::Restrict
            })
        })
    }

    /// Whether a terminal whose location is unknown plays. Only a terminal that plays can show that it is at a home.
    pub(super) fn admits_unlocated(&self, handle: DeviceHandle, bound_by: Option<u32>) -> bool {
        self.follows_evidence(handle) && bound_by.is_none_or(|order| self.is_for_clone(handle, order))
    }

    /// The terminals, those that are active first, and the ruling on them.
    fn ruling(&self, handle: DeviceHandle) -> (Vec<HolderPosition>, Ruling) {
        let ownership = self.ownership(handle);
        let basis = if let Ownership::Decided(basis) = ownership { Some(basis) } else { None };
        let mut terminals = self.claimants(handle);
        // The winner of a challenge stays first. A terminal that was reset leaves a silent record at its home. One
        // that has left its home may be a copy that has taken over the owner's session.
        if !matches!(basis, Some(Basis::Challenge | Basis::Likely)) {
            let silence = 2 * u64::from(self.heartbeat_millis);
            terminals.sort_by_key(|it| {
                let is_silent = self.stamp.millis_since(it.row.last_heard) > silence;
                (!self.is_active(it), is_silent, it.evidence.sighting.is_some_and(|it| !it.is_home))
            });
        }
        let situation = Situation {
            basis,
            roams: self.roams(handle),
            is_tied: ownership != Ownership::Disputed(Stage::Open),
            is_overdue: self.course(handle).is_overdue && !self.may_have_untracked_owner(handle),
        };
        let evidence = Vec::from_iter(terminals.iter().map(|it| *it.evidence));
        (terminals.iter().map(|it| it.place).collect(), rule(&evidence, situation))
    }
}

impl Step<'_> {
    /// Handles a new clone flag. `began` is the time of the fork that it proves.
    pub(crate) fn begin_dispute(&mut self, handle: DeviceHandle, began: Timestamp) {
        if legacy::keeps_no_evidence(self.state) {
            return;
        }
        self.change_course(handle, |course| *course = Course { began, home_used_at: began, ..Course::NONE });
        self.authorization_changed(handle);
        let others = self.state.claimants(handle).into_iter().map(|it| it.place);
        for position in Vec::from_iter(others) {
            self.state.evidence_mut(handle, position).into_iter().for_each(|it| *it = Evidence::since(began));
        }
    }

    pub(crate) fn change_course(&mut self, handle: DeviceHandle, change: impl FnOnce(&mut Course)) {
        if legacy::makes_no_rulings(self.state) {
            return;
        }
        change(&mut self.state.record_mut(handle).incidents.dispute.course);
    }

    /// Ends the provisional rulings. Their deadline for the lease floor would now count as its earliest time.
    pub(crate) fn enforce_by_person(&mut self, handle: DeviceHandle) {
        let drops_deadline = self.state.is_provisional(handle)
            && !self.state.may_miss_owner(handle)
            && !self.state.may_have_untracked_owner(handle);
        self.change_course(handle, |course| {
            course.is_enforced_by_person = true;
            if drops_deadline {
                course.floor_due = Timestamp::ZERO;
            }
        });
    }

    pub(crate) fn review_dispute(&mut self, handle: DeviceHandle) {
        if legacy::makes_no_rulings(self.state) {
            return;
        }
        if !self.state.is_disputed(handle) {
            return;
        }
        self.raise_delayed_floor(handle);
        self.request_own_tokens(handle);
        if self.state.active_terminals(handle).len() > 1 {
            self.renew_code_reservation(handle);
        }
        if self.state.course(handle).is_enforced_by_person || self.state.is_challenged_by_person(handle) {
            return;
        }
        self.count_prompted_days(handle);
        if self.end_overdue_dispute(handle) || self.dismiss_lapsed_dispute(handle) {
            return;
        }
        if self.state.follows_evidence(handle) && self.state.restricting_escalation(handle).is_some() {
            self.follow_ruling(handle);
        }
        if self.state.course(handle).is_overdue
            && !self.state.ownership(handle).is_decided()
            && self.state.clone_restriction(handle).is_none()
        {
            self.resume_referral(handle);
        }
        self.refuse_terminals(handle);
        self.raise_awaited_floor(handle);
        self.refer_shared_ownership(handle);
    }

    fn request_own_tokens(&mut self, handle: DeviceHandle) {
        let lacks_token = |it: &Claimant<'_>| {
            self.state.is_unlocated(handle, it.evidence) && it.own_grants().next().is_none()
        };
        let terminals = self.state.claimants(handle).into_iter().filter(lacks_token);
        for position in Vec::from_iter(terminals.map(|it| it.place)) {
            self.with_terminal(handle, position, |step, _| step.make_lease_due(handle));
        }
    }

    fn count_prompted_days(&mut self, handle: DeviceHandle) {
        let prompted = self.state.active_terminals(handle).into_iter();
        let prompted = prompted.filter(|it| !self.state.withholds_prompt(handle, it.evidence));
        if !self.state.may_become_overdue(handle) || prompted.count() < 2 {
            return;
        }
        let now = self.now;
        self.change_course(handle, |course| {
            if course.prompted_at == Timestamp::ZERO {
                course.prompted_at = now;
            }
            course.is_overdue |= now.millis_since(course.prompted_at) >= DAY_MILLIS;
        });
    }

    /// A restriction for an overdue code has identified no copy, so it lasts only while several terminals are in use.
    fn end_overdue_dispute(&mut self, handle: DeviceHandle) -> bool {
        let is_overdue = self.state.course(handle).is_overdue
            && matches!(
                self.state.ownership(handle),
                Ownership::Disputed(_) | Ownership::Decided(Basis::Overdue)
            );
        if !is_overdue {
            return false;
        }
        let is_over = self.state.active_terminals(handle).len() < 2;
        if is_over {
            self.dismiss_dispute(handle, "only one terminal is left");
        } else {
            let next = (self.now.as_millis() / LOCATING_MILLIS + 1) * LOCATING_MILLIS;
            self.state.timers.set(Timestamp::from_millis(next), Timer::DirectiveExpires, handle.slot());
        }
        is_over
    }

    fn follow_ruling(&mut self, handle: DeviceHandle) {
        let before = self.state.ownership(handle);
        match self.state.ruling(handle) {
            (_, Ruling::Undecided) if before.is_decided() => {
                self.dismiss_dispute(handle, "no terminal is at a home any more")
            }
            (_, Ruling::Nobody) if before.is_decided() => self.judge(handle, ChallengeResult::Undecided),
            (terminals, Ruling::Decided { basis, owner, .. }) => {
                let owner = terminals[owner];
                if (before, owner) == (Ownership::Decided(basis), HolderPosition::Primary) {
                    return;
                }
                if let HolderPosition::Secondary(at) = owner {
                    self.give_place_to(handle, at);
                }
                self.end_challenge(handle, Settlement::Obeyed);
                self.decide(handle, basis);
                if self
                    .state
                    .record(handle)
                    .incidents
                    .bound_by
                    .is_none_or(|order| self.state.is_for_clone(handle, order))
                {
                    self.withdraw(handle, |kind| kind == OperationKind::Restrict);
                }
                self.free_owner(handle, !before.is_decided());
                if self.state.clone_restriction(handle).is_some() {
                    self.renew_playing_terminals(handle);
                }
            }
            _ => {}
        }
    }

    /// Applies the clone flag's restriction to the terminals that the ruling refuses, and lifts it from the others.
    pub(crate) fn refuse_terminals(&mut self, handle: DeviceHandle) {
        let Some(order) =
            self.state.clone_restriction(handle).filter(|_| self.state.follows_evidence(handle))
        else {
            return;
        };
        let (terminals, ruling) = self.state.ruling(handle);
        let mut has_refused = false;
        for (at, position) in terminals.into_iter().enumerate() {
            let plays = match &ruling {
                Ruling::Undecided => true,
                Ruling::Decided { plays, .. } => plays[at],
                Ruling::Nobody => false,
            };
            self.with_terminal(handle, position, |step, terminal| {
                match step.state.record(handle).incidents.bound_by {
                    None if !plays => {
                        step.bind_one(terminal, order, Legitimacy::Restricted);
                        has_refused = true;
                    }
                    Some(order) if plays && step.state.is_for_clone(handle, order) => step.release(terminal),
                    _ => {}
                }
            });
        }
        match ruling {
            _ if !has_refused => {}
            // Their sessions must not keep out an owner who returns.
            Ruling::Nobody => self.supersede_now(handle),
            Ruling::Undecided | Ruling::Decided { .. } => self.renew_playing_terminals(handle),
        }
    }

    /// Lifts a terminal's restriction while the dispute goes on.
    fn release(&mut self, terminal: Terminal) {
        let handle = terminal.handle;
        self.withdraw(handle, |kind| kind == OperationKind::Restrict);
        let record = self.state.record_mut(handle);
        record.incidents.bound_by = None;
        record.incidents.dispute.proof = Default::default();
        self.set_legitimacy_of(terminal, Legitimacy::Suspect);
        self.make_lease_due(handle);
    }

    /// A terminal that has restarted may be elsewhere. One that was at a home keeps its service. One that was refused plays
    /// until it is located again, as often as a reset would let it.
    pub(crate) fn locate_again(&mut self, terminal: Terminal, boot: &BootId) {
        let record = self.state.record(terminal.handle);
        let (bound_by, evidence) = (record.incidents.bound_by, record.incidents.dispute.evidence);
        if record.session.is_of(boot) {
            return;
        }
        // Only the owner's terminal takes its standing along from a network that is no home.
        if evidence.is_seen_at_home() || terminal.is_primary && evidence.location() == Location::Home {
            let evidence = Evidence { was_at_home: true, ..Evidence::since(self.now) };
            self.state
                .evidence_mut(terminal.handle, HolderPosition::Primary)
                .into_iter()
                .for_each(|it| *it = evidence);
        } else if bound_by.is_some()
            && self.state.admits_unlocated(terminal.handle, bound_by)
            && self.now.millis_since(evidence.since) >= REKEY_REST_MILLIS
        {
            self.reset_evidence(terminal.handle, self.now);
            self.release(terminal);
        }
    }

    /// Forgets what is known about the terminal in the device's row.
    pub(crate) fn reset_evidence(&mut self, handle: DeviceHandle, since: Timestamp) {
        if legacy::keeps_no_evidence(self.state) {
            return;
        }
        self.device_changed(handle);
        self.state
            .evidence_mut(handle, HolderPosition::Primary)
            .into_iter()
            .for_each(|it| *it = Evidence::since(since));
    }

    /// Asks a person if a second terminal keeps playing, because it is at a home, has the code, or cannot be located.
    fn refer_shared_ownership(&mut self, handle: DeviceHandle) {
        let Some((key, escalation, step)) = self.state.restricting_escalation(handle) else { return };
        let is_lasting = |it: &Claimant<'_>| {
            it.evidence.sighting.is_some() || self.now.millis_since(it.evidence.since) >= ACTIVE_MILLIS
        };
        // A terminal that was reset is not its own rival.
        let terminals = self.state.claimants(handle);
        let has_rival = terminals.iter().skip(1).any(|it| {
            it.row.legitimacy != Legitimacy::Restricted
                && is_lasting(it)
                && it.row.last_heard.min(terminals[0].row.last_heard)
                    > it.evidence.since.max(terminals[0].evidence.since).plus_millis(MINUTE_MILLIS)
                && self.state.is_active(it)
        });
        let was_asked = self.state.case_of_flag(escalation.flag).is_some_and(|(_, case)| case.ask.is_some());
        if has_rival
            && !was_asked
            && escalation.phase == Phase::Running
            && self.state.is_provisional(handle)
            && self.state.clone_restriction(handle).is_some()
            && let Some(policy) = self.state.policy(&key.1).cloned()
        {
            self.request_decision(&policy, key, Escalation { rung: step, ..escalation });
        }
    }

    /// Gives each terminal that plays a token above those of the refused ones.
    pub(crate) fn renew_playing_terminals(&mut self, handle: DeviceHandle) {
        let Some(next) = self.state.license_at(handle).map(|license| license.leases.saturating_add(1)) else {
            return;
        };
        self.change_floor(handle, |floor| floor.awaited = next);
        self.make_lease_due(handle);
        self.for_others(handle, |step, _| step.make_lease_due(handle));
        // A terminal that refuses its new token cannot delay the floor for longer.
        if self.state.course(handle).floor_due == Timestamp::ZERO {
            let due = self.now.plus_millis(u64::from(self.state.heartbeat_millis) * 5 / 2);
            self.change_course(handle, |course| course.floor_due = due);
            self.state.timers.set(due, Timer::DirectiveExpires, handle.slot());
        }
    }

    /// Supersedes the earlier tokens once all terminals that play hold a new one.
    fn raise_awaited_floor(&mut self, handle: DeviceHandle) {
        let awaited = self.state.license_at(handle).map_or(0, |license| license.floor.awaited);
        if awaited == 0 || !self.state.is_provisional(handle) {
            return;
        }
        let record = self.state.record(handle);
        let dispute = &record.incidents.dispute;
        let others_are_ready = self.now >= dispute.course.floor_due
            || !self.state.may_miss_owner(handle)
                && dispute.holders.iter().all(|it| is_bound(it) || it.held.lease >= awaited);
        if record.held.lease >= awaited && others_are_ready && !self.state.may_have_untracked_owner(handle) {
            self.change_floor(handle, |floor| {
                (floor.to_open, floor.to_continue, floor.awaited) = (awaited, awaited, 0)
            });
            self.change_course(handle, |course| course.floor_due = Timestamp::ZERO);
        }
    }
}
