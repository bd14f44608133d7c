//! A projector that consumes notes instead of a log, so that tests and back-tests use the same code as nodes.
//!
//! Rules, escalation, guards and the circuit breaker run the production code. This file simulates the rest: each
//! requested step is issued immediately, devices execute their commands, and a challenge is answered only if it was
//! answered in the log.

use crate::apply::changes::Change;
use crate::apply::clones::holder::Terminal;
use crate::apply::detect::notes::{Note, OrderNote, ProofNote};
use crate::apply::detect::trial::{DeviceFacts, Tally};
use crate::apply::effects::{Effect, WantBan};
use crate::apply::outcome::Outcome;
use crate::apply::projector::Projector;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::rule::RuleSet;
use crate::state::escalation::{Escalation, EscalationKey, Phase};
use crate::vocabulary::LicenseState;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{DeviceId, LogIndex};
use events::time::Timestamp;
use events::vocabulary::operation::{Cause, Settlement};
use events::vocabulary::shared::{FlagKind, OperationKind};
use events::vocabulary::{
    LicenseResumed, LicenseSuspended, OperationOrdered, PoliciesAdopted, ScenariosAdopted, SourceBanned,
    SourceUnbanned, StepApproved, StepRejected,
};

/// The operator name used in a back-test, because notes contain no names.
const TRIAL_PERSON: &str = "a person";
const TRIAL_REASON: &str = "a back-test";
/// How often to check whether stopped automation can resume, in milliseconds.
const BREAKER_CHECK_MILLIS: u64 = 5 * 60_000;
/// The maximum number of steps at one point in time. More would indicate an endless loop.
const STEPS_AT_ONCE_MAX: usize = 100_000;

/// The notes that one entry, or the time before it, caused.
pub(crate) type TimedNotes = Vec<(LogIndex, Timestamp, Note)>;

impl Projector {
    /// Creates a projector that consumes notes. It initially uses the rules that the log adopted.
    pub(crate) fn without_log() -> Projector {
        let mut projector = Projector::new();
        projector.state.trial = Some(Box::default());
        projector
    }

    /// Creates a projector that starts from this state, and consumes the notes of the following entries.
    #[must_use]
    pub(crate) fn continued_without_log(&self) -> Projector {
        let mut projector = self.clone();
        projector.state.keeps_signals = false;
        projector.state.trial.get_or_insert_default().fleet = self.fleet();
        // The notes already contain the signals that these pending moves will produce.
        projector.state.moves_seen = Default::default();
        projector
    }

    /// Uses these rules from the first note on, and ignores the log's adoptions.
    pub(crate) fn judging_by(set: &RuleSet) -> Projector {
        let mut projector = Projector::without_log();
        projector.try_rules(0, Timestamp::ZERO, Some(set), None);
        projector
    }

    /// Uses these rules from now on, and ignores the log's adoptions.
    pub(crate) fn try_rules(
        &mut self,
        index: LogIndex,
        now: Timestamp,
        rules: Option<&RuleSet>,
        policies: Option<&str>,
    ) -> TimedNotes {
        let mut step = Step::begin(&mut self.state, index, now);
        let words = || (TRIAL_PERSON.to_owned(), TRIAL_REASON.to_owned());
        if let Some(set) = rules {
            let (by, reason) = words();
            let _ = step.rules_adopted(&ScenariosAdopted { text: set.text(), by, reason });
        }
        if let Some(text) = policies {
            let (by, reason) = words();
            let _ = step.policies_adopted(PoliciesAdopted { text: text.to_owned(), by, reason });
        }
        if let Some(trial) = &mut step.state.trial {
            trial.tallies.clear();
            trial.rules_are_given |= rules.is_some();
            trial.policies_are_given |= policies.is_some();
        }
        step.end_trial()
    }

    /// Like [`Projector::try_instead`], but in addition to the rules that the log adopts.
    pub(crate) fn try_beside(
        &mut self,
        index: LogIndex,
        now: Timestamp,
        more: &RuleSet,
        policies: Option<&str>,
    ) -> TimedNotes {
        let all = self.rules().map_or_else(|| more.clone(), |known| known.with(more));
        let came = self.try_rules(index, now, Some(&all), policies);
        if let Some(trial) = &mut self.state.trial {
            (trial.rules_are_given, trial.beside) = (false, Some(more.clone()));
        }
        came
    }

    /// Applies the notes of one entry.
    pub(crate) fn take_noted(&mut self, index: LogIndex, stamp: Timestamp, notes: Vec<Note>) -> TimedNotes {
        let mut came = self.pass_until(stamp);
        let mut step = Step::begin(&mut self.state, index, stamp);
        notes.into_iter().for_each(|noted| step.take(noted));
        step.close_reviewed_breakers();
        step.judge_signals();
        came.extend(step.end_trial());
        came
    }

    /// Lets time pass up to an entry, since nodes check timers with each entry.
    pub(crate) fn pass_until(&mut self, stamp: Timestamp) -> TimedNotes {
        let mut came = TimedNotes::new();
        while let Some(due) = self.state.next_due().filter(|due| *due < stamp) {
            let index = self.state.applied;
            let mut step = Step::begin(&mut self.state, index, due);
            step.judge_signals();
            came.extend(step.end_trial());
        }
        came
    }

    /// The largest number of steps that were held at the same time because automation was stopped.
    pub(crate) fn held_most(&self) -> usize {
        self.state.trial.as_ref().map_or(0, |trial| trial.held_most)
    }

    /// Whether a device that rules counted had a license.
    pub(crate) fn had_license(&self, device: &DeviceId) -> bool {
        self.state.trial.as_ref().is_some_and(|trial| trial.licensed.contains(device))
    }

    /// What a rule counted.
    pub(crate) fn tally(&self, rule: &str) -> Tally {
        let tally = self.state.trial.as_ref().and_then(|trial| trial.tallies.get(rule));
        tally.cloned().unwrap_or_default()
    }

    /// Devices that would be challenged if their software answered challenges.
    pub(crate) fn unable(&self) -> usize {
        self.state.waiting().1
    }
}

impl Step<'_> {
    fn take(&mut self, noted: Note) {
        match noted {
            Note::Signal(signal) => {
                // Stored facts about a known device may be older than the signal.
                let known = DeviceFacts::from_signal(&signal);
                if let Some(known) = known.filter(|known| self.state.handle_of(&known.device).is_some()) {
                    self.learn_device(&known);
                }
                if let Some(trial) = &mut self.state.trial {
                    trial.note_source(&signal);
                }
                self.signal(*signal);
            }
            Note::Proven(proof) => self.take_proof(*proof),
            Note::Cleared { class, subject } => {
                if let Some(at) = self.state.index.open_flags.get(&(class, subject)).copied() {
                    self.close_finding(at, TRIAL_PERSON, TRIAL_REASON);
                }
            }
            Note::ClosedAsCorrect { class, subject } => {
                if let Some(at) = self.state.index.open_flags.get(&(class, subject.clone())).copied() {
                    self.forget_escalations(&subject, Some(at));
                    self.end_ask(at);
                    self.clear_flag(at, TRIAL_PERSON, TRIAL_REASON);
                }
            }
            Note::Allowed { subject, until } => {
                let _ = self.allow(subject, until, TRIAL_PERSON, TRIAL_REASON);
            }
            Note::AllowanceEnded { subject } => {
                let _ = self.end_allowance(subject);
            }
            Note::Ordered(ordered) => self.take_order(&ordered),
            Note::ChallengeSettled { device, is_proven, for_one } => {
                if let Some(trial) = &mut self.state.trial {
                    trial.challenged.remove(&device);
                }
                if let (true, Some(handle), Some(trial)) =
                    (for_one, self.state.handle_of(&device), &mut self.state.trial)
                {
                    trial.settled.insert(handle.slot());
                }
                self.challenge_settled(&FlagSubject::Device(device), is_proven);
            }
            Note::ScenariosAdopted { text } => {
                let (by, reason) = (TRIAL_PERSON.to_owned(), TRIAL_REASON.to_owned());
                let _ = self.rules_adopted(&ScenariosAdopted { text, by, reason });
            }
            Note::PoliciesAdopted { text } => {
                if !self.state.trial.as_ref().is_some_and(|trial| trial.policies_are_given) {
                    let (by, reason) = (TRIAL_PERSON.to_owned(), TRIAL_REASON.to_owned());
                    let _ = self.policies_adopted(PoliciesAdopted { text, by, reason });
                }
            }
            Note::HeldStepAllowed { class, subject } => {
                if let Some(at) = self.state.index.open_flags.get(&(class, subject)).copied() {
                    self.allow_held(at, None);
                }
            }
            Note::Answered { class, subject, step, allowed_by } => {
                if let Some(case) = self.state.case_asking(class, &subject, step) {
                    self.answer_ask(case, allowed_by);
                }
            }
            Note::BannedByPerson { source, until } => {
                let cause =
                    Cause::Operator { name: TRIAL_PERSON.to_owned(), reason: TRIAL_REASON.to_owned() };
                let _ = self.source_banned(SourceBanned { source, until, cause });
            }
            Note::Unbanned { source } => {
                let (by, reason) = (TRIAL_PERSON.to_owned(), TRIAL_REASON.to_owned());
                let _ = self.source_unbanned(&SourceUnbanned { source, by, reason });
            }
            Note::LeftAlone { subject, device } => {
                if let Some(known) = device {
                    self.learn_device(&known);
                }
                self.leave_alone(&subject);
            }
            Note::LicenseSwitched { device, to } => {
                self.learn_device(&device);
                self.switch_known_license(&device.device, to);
            }
            Note::LevelRaised(level) => self.state.raise_level(level),
            Note::BreakerReset => drop(self.breaker_reset()),
            Note::BreakerTripped => drop(self.breaker_tripped()),
            Note::Restored => {
                self.state.buckets.empty_all();
                self.state.empty_rules_after_restore();
            }
            Note::Fleet(fleet) => {
                if let Some(trial) = &mut self.state.trial {
                    trial.fleet = *fleet;
                }
            }
            // The terminals could not answer, so the challenge was left to operators.
            Note::Reported { kind, subject: FlagSubject::Device(device) } => {
                let challenged = self.state.trial.as_mut().map(|trial| &mut trial.challenged);
                if challenged
                    .is_some_and(|known| known.get(&device) == Some(&kind) && known.remove(&device).is_some())
                {
                    self.leave_challenge_to_people(&FlagSubject::Device(device));
                }
            }
            // These notes record results from the log, which the back-test recomputes.
            Note::Flagged { .. }
            | Note::Reported { .. }
            | Note::Banned { .. }
            | Note::Asked { .. }
            | Note::Stopped => {}
        }
    }

    /// Applies an operator's response to a case's approval request. Notes contain no names, so approvers are numbered.
    fn answer_ask(&mut self, case: u32, allowed_by: Option<u8>) {
        let (by, reason) = (TRIAL_PERSON.to_owned(), TRIAL_REASON.to_owned());
        let _ = match allowed_by {
            Some(number) => {
                let approver = format!("{TRIAL_PERSON} {number}");
                self.step_approved(&StepApproved { case, approver, by, reason })
            }
            None => self.step_rejected(&StepRejected { case, by, reason }),
        };
    }

    fn switch_known_license(&mut self, device: &DeviceId, to: LicenseState) {
        let handle = self.state.handle_of(device);
        let license = handle.and_then(|handle| self.state.id_of_license(self.state.record(handle).license?));
        let (Some(license), by, reason) = (license, TRIAL_PERSON.to_owned(), TRIAL_REASON.to_owned()) else {
            return;
        };
        let _ = match to {
            LicenseState::Suspended => self.license_suspended(&LicenseSuspended { license, by, reason }),
            LicenseState::Active => self.license_resumed(&LicenseResumed { license, by, reason }),
            LicenseState::Expired => return,
        };
    }

    fn take_proof(&mut self, proof: ProofNote) {
        let ProofNote { kind, subject, evidence, count, device, signal } = proof;
        if let Some(trial) = &mut self.state.trial {
            trial.sizes = signal.sizes;
            trial.cause = Some(signal);
        }
        let counts = self.state.index.rules.is_some();
        let is_flagged = match kind {
            // Once rules are adopted, they detect these.
            FlagKind::Replay | FlagKind::CodeBruteforce => !counts,
            FlagKind::Rollback => counts,
            _ => true,
        };
        if !is_flagged {
            return;
        }
        match (&subject, &device, &mut self.state.trial) {
            (FlagSubject::Record(record), Some(known), Some(trial)) => {
                trial.lots.insert(*record, known.lot);
            }
            (_, Some(known), _) => self.learn_device(known),
            (_, None, _) => {}
        }
        match (&subject, kind) {
            (FlagSubject::Device(device), FlagKind::Clone) => {
                if let Some(handle) = self.state.handle_of(device) {
                    self.flag_clone(Terminal::primary(handle), &evidence);
                }
            }
            _ => {
                self.raise(kind, subject, &evidence, count);
            }
        }
    }

    /// Applies operators' commands; automated ones are recomputed. A challenge gets the answer that it got in the log.
    fn take_order(&mut self, ordered: &OrderNote) {
        if let Some(because) = ordered.because {
            if let Some(trial) =
                self.state.trial.as_mut().filter(|_| ordered.kind == OperationKind::Challenge)
            {
                trial.challenged.insert(ordered.device.device, because);
                self.await_answer(ordered.device.device);
            }
            return;
        }
        self.learn_device(&ordered.device);
        // The entry's index makes equal reasons distinct.
        let reason = format!("{TRIAL_REASON}, entry {}", self.index);
        let cause = Cause::Operator { name: TRIAL_PERSON.to_owned(), reason };
        let _ = self.order_now(ordered.kind, ordered.device.device, cause, ordered.expires);
    }

    /// If the log contains the device's answer, makes its challenges end with that answer instead of timing out.
    fn await_answer(&mut self, device: DeviceId) {
        if !self.state.trial.as_ref().is_some_and(|trial| trial.challenged.contains_key(&device)) {
            return;
        }
        let subject = FlagSubject::Device(device);
        let is_asked = |(key, escalation): &(&EscalationKey, &Escalation)| {
            escalation.phase == Phase::Running
                && self
                    .state
                    .escalation_step_of(key)
                    .is_some_and(|rung| rung.kind == OperationKind::Challenge)
                && self.state.policy(&key.1).is_some_and(|policy| !policy.simulate)
        };
        let asked = self.state.escalations_of(&subject).filter(is_asked);
        let asked: Vec<_> = asked.map(|(key, escalation)| (key.clone(), escalation.clone())).collect();
        for (key, escalation) in asked {
            self.state.set_escalation(key, Some(Escalation { until: Timestamp::ZERO, ..escalation }));
        }
    }

    fn order_now(
        &mut self,
        kind: OperationKind,
        device: DeviceId,
        cause: Cause,
        expires: Timestamp,
    ) -> Outcome {
        let known = self.state.index.operations.range((self.index, 0)..=(self.index, u16::MAX));
        let ordinal = known.last().map_or(0, |((_, ordinal), _)| ordinal.saturating_add(1));
        let outcome = self.operation_ordered(ordinal, OperationOrdered { kind, device, cause, expires });
        if let (Outcome::Ordered { directive: Some(directive) }, Some(handle)) =
            (&outcome, self.state.handle_of(&device))
            && kind != OperationKind::Challenge
        {
            self.settle(handle, directive.id, Settlement::Obeyed);
        }
        outcome
    }

    /// Issues the commands that policies request, as a leader does, and returns the resulting notes.
    fn end_trial(mut self) -> TimedNotes {
        let mut ordered = 0;
        let is_wanted = |effect: &Effect| matches!(effect, Effect::Want(_) | Effect::WantBan(_));
        while let Some(at) = self.effects.iter().position(is_wanted) {
            let wanted = self.effects.remove(at);
            ordered += 1;
            if ordered > STEPS_AT_ONCE_MAX {
                break;
            }
            let _ = match wanted {
                Effect::Want(want) => {
                    let outcome = self.order_now(want.kind, want.device, want.cause, want.expires);
                    self.await_answer(want.device);
                    outcome
                }
                Effect::WantBan(WantBan { source, cause, until }) => {
                    self.source_banned(SourceBanned { source, until, cause })
                }
                _ => break,
            };
        }
        let waiting = if self.state.is_stopped() { self.state.waiting().0 } else { 0 };
        if let Some(trial) = &mut self.state.trial {
            trial.held_most = trial.held_most.max(waiting);
        }
        let (index, now) = (self.index, self.now);
        let by_policy =
            |change: &&Change| !matches!(change, Change::OperationOrdered { by_person: true, .. });
        let notes = self.changes.iter().filter(by_policy).filter_map(|change| self.state.note_of(change));
        notes.map(|noted| (index, now, noted)).collect()
    }
}

impl WorkingState {
    /// Steps that wait for a breaker, and devices that wait for software which answers challenges.
    fn waiting(&self) -> (usize, usize) {
        let is_challenge = |key: &&EscalationKey| {
            self.escalation_step_of(key).is_some_and(|rung| rung.kind == OperationKind::Challenge)
        };
        let challenges = self.index.reactions.wanted.iter().filter(is_challenge).count();
        (self.index.reactions.wanted.len() - challenges, challenges)
    }

    /// The next time at which a step or a cool-down ends, or a breaker may close.
    fn next_due(&self) -> Option<Timestamp> {
        let ladder = self.index.reactions.due.first().map(|(until, _)| *until);
        let cool_downs = [self.timers.earliest(), self.bans.cool_downs.next_end()];
        let look = self.is_stopped().then(|| self.stamp.plus_millis(BREAKER_CHECK_MILLIS));
        let due = [ladder, look, self.detection.next_absence()].into_iter().chain(cool_downs).flatten();
        due.filter(|due| *due > self.stamp).min()
    }
}
