//! Explains a device's state and its cause in one sentence, and suggests the operator's next step.
//!
//! A next step has typed actions, safest first, and a text that contains no user input. The text names the same
//! commands in backticks, because released consoles parse them to build their buttons.

use super::DeviceView;
use super::command_in_force::CommandInForce;
use crate::apply::clones::ownership::Ownership;
use crate::apply::lookup::NumberedCase;
use crate::state::bans::Ban;
use crate::state::holder::{Basis, ChallengeResult};
use crate::state::incidents::RefusalCount;
use crate::state::row::marks;
use crate::state::update::{BOOT_CHECK_FAILED, UpdateResult};
use crate::view::api_types::RolloutDeviceState;
use crate::view::explanation::{
    Explanation, HolderView, NextAction, NextActionKind, RefusedView, UnfinishedUpdate, UnusedCode,
};
use crate::vocabulary::subject::FlagSubject;
use NextActionKind::{
    ApplyCode, MoveLicenseHere, Reinstate, RetryUpdate, ReverseCase, TransferLicense, UnbanSource,
};
use events::case_number::CaseNumber;
use events::time::{HOUR_MILLIS, Timestamp};
use events::vocabulary::heartbeat::condition;
use events::vocabulary::operation::Cause;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{Factor, FlagKind, Legitimacy};

pub(super) type Sentences = (String, Option<NextStep>);

pub(super) struct NextStep {
    pub text: String,
    pub actions: Vec<NextAction>,
}

impl NextStep {
    pub(super) fn new(text: impl Into<String>, actions: &[NextActionKind]) -> Self {
        NextStep { text: text.into(), actions: actions.iter().copied().map(Into::into).collect() }
    }
}

impl DeviceView<'_> {
    #[must_use]
    pub fn explain(&self) -> Explanation {
        let (sentence, next_step) = match self.ban() {
            Some(ban) => self.cut_off(ban),
            None => self.standing(),
        };
        let sentence = match self.state.next_code_at(self.slot) {
            Some(at) => {
                format!("{sentence}; too many of its codes were refused, so the next one waits until {at}")
            }
            None => sentence,
        };
        let (holders, update) = (self.holders(), self.unfinished_update());
        let (sentence, next_step) = match holders.iter().any(HolderView::has_lost_service) {
            true if next_step.is_none() => {
                let step = self.by_code();
                let text = format!("if the customer's terminal plays, do nothing. Otherwise, {}", step.text);
                (
                    format!("{sentence}; another terminal with its identity is restricted"),
                    Some(NextStep { text, ..step }),
                )
            }
            _ => (sentence, next_step),
        };
        let sentence = match update.as_ref().filter(|update| update.failure.is_some()) {
            Some(failed) => format!("{sentence}; its update to firmware {} failed", failed.firmware),
            None => sentence,
        };
        let (sentence, next_step) = match self.missing_since_restore() {
            Some((missing, wait)) => {
                let next_step =
                    next_step.filter(|_| self.legitimacy() != Legitimacy::Legitimate || self.ban().is_some());
                (format!("{sentence}; {missing}"), next_step.or(Some(NextStep::new(wait, &[]))))
            }
            None => (sentence, next_step),
        };
        let (sentence, next_step) = self.with_key_refusal(self.with_faults((sentence, next_step)));
        let (sentence, next_step) = self.with_sharing((sentence, next_step));
        let unused_code = self.unused_code();
        let (sentence, next_step) = match &unused_code {
            Some(unused) => self.with_unused_code((sentence, next_step), unused),
            None => (sentence, next_step),
        };
        // A device whose update failed still works, so this action has no text.
        let retry = update.as_ref().and_then(|update| update.failure.as_ref()).map(|_| RetryUpdate.into());
        let (next_step, actions) = match next_step {
            Some(NextStep { text, actions }) => (Some(text), actions),
            None => (None, Vec::from_iter(retry)),
        };
        let mut refusals: Vec<_> = self
            .record
            .incidents
            .refused
            .iter()
            .filter(|refused| !self.was_followed_by_a_session(refused))
            .filter_map(|refused| {
                let source = self.source_at(refused.source)?;
                let (reason, count, last) = (refused.reason.to_string(), refused.count, refused.last);
                Some(RefusedView { reason, source, count, last })
            })
            .collect();
        refusals.sort_by_key(|refused| std::cmp::Reverse(refused.last));
        Explanation {
            sentence,
            next_step,
            offline_since: self.is_silent().then(|| self.last_heard()),
            refusals,
            holders,
            update,
            usage: self.usage(),
            confined: self.state.is_confined(self.slot),
            owner_confirmed: self.state.confirmed_owner(self.slot).is_some(),
            actions,
            unused_code,
            hardware_key: self.hardware_key(),
            storage_failed_at: self.state.storage_failure(self.slot),
            rekey_allowed_at: self.rekey_allowed_at(),
        }
    }

    /// Adds the measures against copies that the owner normally does not notice.
    fn with_sharing(&self, (mut sentence, mut next_step): Sentences) -> Sentences {
        let (device, subject) = (self.id(), FlagSubject::Device(self.id()));
        if self.state.is_confined(self.slot) {
            sentence += "; it is confined, so its access tokens are valid only in their own networks";
        }
        if self.state.ownership(self.slot) == Ownership::Decided(Basis::Home) {
            sentence += "; several terminals use its identity, and the one that has played at its home network is taken to be the owner's";
        }
        if self.state.escalations_of(&subject).any(|(key, it)| self.state.is_referred(key, it)) {
            next_step.get_or_insert_with(|| self.by_support());
        }
        if self.state.confirmed_owner(self.slot).is_some() {
            sentence +=
                "; support has confirmed the owner's terminal, so a terminal that was reset gets no service";
            // A copy that was confirmed by mistake is heard between the owner's attempts.
            let was_refused = self.record.incidents.refused.iter().any(|refused| {
                refused.reason == RejectionReason::NotLicensed
                    && refused.last.plus_millis(HOUR_MILLIS) > self.last_heard()
            });
            if self.state.awaits_reset_terminal(self.slot) {
                let text = "ask the customer to restart the terminal: a terminal that was reset is admitted within 15 minutes \
                            of the confirmation";
                next_step = Some(NextStep::new(text, &[]));
            } else if (was_refused || self.is_silent()) && self.is_licensed() {
                let text = format!(
                    "if the customer's terminal is refused, verify the caller's identity, and run `muster device \
                     confirm-owner {device}` while it is switched on"
                );
                next_step = Some(NextStep::new(text, &[]));
            }
        }
        (sentence, next_step)
    }

    fn with_unused_code(&self, (sentence, next_step): Sentences, unused: &UnusedCode) -> Sentences {
        let sentence =
            format!("{sentence}; it refused a valid code at {}, because it already has a license", unused.at);
        let can_be_extended =
            self.state.license_at(self.slot).is_some_and(|license| license.expires != Timestamp::ZERO);
        let mut next_step = next_step;
        if let Some(license) = self.license().filter(|_| can_be_extended) {
            let apply = format!(
                "the code is still unused. Unless it is meant for another terminal, `muster license top-up {license} --code-id {}` \
                 adds its time to this license",
                unused.code
            );
            next_step.get_or_insert_with(|| NextStep::new(apply, &[])).actions.push(ApplyCode.into());
        }
        (sentence, next_step)
    }

    fn unfinished_update(&self) -> Option<UnfinishedUpdate> {
        let at = self.record.incidents.tried?.rollout;
        let (rollout, own) = (self.state.rollouts.get(at)?, self.state.rollout_device(at, self.slot)?);
        let (firmware, state) = (rollout.offer()?.firmware, own.state);
        // A rollout that has ended has nothing left to install.
        let matters = state == RolloutDeviceState::Failed
            || (state != RolloutDeviceState::Installed && rollout.is_active());
        let (failure, words, said_at) = (own.failure, own.words, own.said_at);
        let update = UnfinishedUpdate { rollout: rollout.id(), firmware, state, failure, words, said_at };
        (matters && (self.firmware() < firmware || state == RolloutDeviceState::Failed)).then_some(update)
    }

    /// Whether the device was refused a session, and got one later.
    fn was_followed_by_a_session(&self, refused: &RefusalCount) -> bool {
        let asked_for_session = matches!(
            refused.reason,
            RejectionReason::NotLicensed
                | RejectionReason::EpochStale
                | RejectionReason::TicketRefused
                | RejectionReason::Unavailable
        );
        let granted = self.record.session.current.as_ref().map(|link| link.granted_at);
        asked_for_session && granted.is_some_and(|granted| granted > refused.last)
    }

    fn standing(&self) -> Sentences {
        if let Some((sentence, next)) =
            self.lost_activation().filter(|_| self.legitimacy() == Legitimacy::Provisioned)
        {
            return (sentence, next.map(|text| NextStep::new(text, &[MoveLicenseHere])));
        }
        let activate = || {
            NextStep::new(
                "activate it with a code, or move a license to it: `muster license transfer`",
                &[MoveLicenseHere],
            )
        };
        match self.legitimacy() {
            _ if let Some(theft) = self.state.theft(self.slot) => self.stolen(theft),
            Legitimacy::Restricted | Legitimacy::Revoked => self.bound(),
            Legitimacy::Suspect => {
                let (sentence, next_step) = self.suspect();
                (
                    sentence,
                    next_step
                        .or_else(|| self.without_service()?.1)
                        .or_else(|| self.license().is_none().then(activate)),
                )
            }
            Legitimacy::Retired => ("retired: it no longer gets service".to_owned(), None),
            Legitimacy::Provisioned if self.epoch() == 0 && self.last_heard() == Timestamp::ZERO => (
                "provisioned: it was never activated, and has never connected".to_owned(),
                Some(NextStep::new(
                    "connect it and activate it with a code, or move a license to it: `muster license transfer`",
                    &[MoveLicenseHere],
                )),
            ),
            Legitimacy::Provisioned => {
                ("provisioned: it is genuine and has no license".to_owned(), Some(activate()))
            }
            Legitimacy::Legitimate
                if self
                    .state
                    .attempt(self.slot)
                    .is_some_and(|it| it.result == UpdateResult::Failed(BOOT_CHECK_FAILED)) =>
            {
                (
                    "legitimate, but restricts itself: it has failed its boot check since its last update"
                        .to_owned(),
                    Some(NextStep::new(
                        "`muster-agent boot-check` on the terminal shows what differs; if the image reads a component differently, roll out a corrected one",
                        &[],
                    )),
                )
            }
            Legitimacy::Legitimate if self.condition() & condition::RESTRICTED != 0 => {
                let next = format!(
                    "`muster-agent boot-check` on the terminal shows what differs; if it was repaired, provision it \
                     again and move its license to the new identity: `muster license transfer {} --to …`",
                    self.license().map(|license| license.to_string()).unwrap_or_default()
                );
                (
                    "legitimate, but restricts itself: its boot check found hardware that differs from the factory record".to_owned(),
                    Some(NextStep::new(next, &[TransferLicense])),
                )
            }
            Legitimacy::Legitimate => self.legitimate(),
        }
    }

    fn suspect(&self) -> Sentences {
        if self.open_clone() {
            return self.cloned();
        }
        let until = self.record.incidents.suspect_until;
        let ends = if until == Timestamp::ZERO { String::new() } else { format!(", and it expires {until}") };
        let closed = || {
            self.flags()
                .filter(|flag| flag.kind == FlagKind::Clone)
                .filter_map(|flag| flag.cleared.as_ref())
                .last()
        };
        let why = if self.row.has(marks::FORKED) {
            // Before level 12, forks were not counted, and identical forks are stored only once.
            let times = match usize::from(self.record.incidents.forks).max(self.record.session.forks.len()) {
                0 | 1 => "once".to_owned(),
                forks => format!("{forks} times"),
            };
            format!("its session was taken back {times}, by a copy or after a lost flash write")
        } else if let Some(challenged) = self.challenged() {
            challenged
        } else if let Some(closed) = closed() {
            format!(
                "two terminals used its identity; {} cleared that flag at {} ({})",
                closed.by, closed.stamp, closed.reason
            )
        } else {
            "it no longer has open flags".to_owned()
        };
        if let Some(next) = self.by_answer() {
            return (format!("suspect: {why}"), Some(next));
        }
        match self.without_service() {
            Some((problem, next)) => (format!("suspect: {why}{ends}; {problem}"), next),
            None => (format!("suspect: {why}{ends}"), None),
        }
    }

    /// Describes the challenge: its factors, reason and result.
    fn challenged(&self) -> Option<String> {
        let contest = &self.record.incidents.contest;
        let challenge = contest.challenge()?;
        let order = self.state.operations.get(challenge.order)?;
        let factors: Vec<_> = challenge.factors.iter().map(Factor::as_str).collect();
        let result = match challenge.judged {
            _ if contest.proof.is_complete() => "has proven it",
            ChallengeResult::NotYet => "has not answered yet",
            ChallengeResult::ForPeople => "its software does not support challenges",
            ChallengeResult::ForOne | ChallengeResult::Undecided => "did not prove it in time",
        };
        let (factors, why) = (factors.join(", "), self.why(&order.cause));
        Some(format!("it was asked at {} to prove {factors} ({why}), and {result}", challenge.asked_at))
    }

    /// The device is restricted or revoked by a command.
    fn bound(&self) -> Sentences {
        let (device, standing) = (self.id(), self.legitimacy());
        let sentence = match self.taken() {
            Some(taken) => format!("{standing} {}", self.why_and_until(&taken)),
            None => standing.to_string(),
        };
        // The code does not lift what an operator has ordered for all terminals.
        let is_by_operator = self.taken().is_some_and(|it| matches!(it.order.cause, Cause::Operator { .. }));
        let next = match self.open_clone() && !is_by_operator {
            true => self.by_code(),
            false => self.by_answer().unwrap_or_else(|| {
                NextStep::new(
                    format!("`muster device reinstate {device}` restores service; resolve the cause first"),
                    &[Reinstate],
                )
            }),
        };
        (sentence, Some(next))
    }

    /// How the owner resolves a usage flag for which the terminal is challenged.
    fn by_answer(&self) -> Option<NextStep> {
        let flag = self.state.usage_flag_of(self.record.incidents.contest.challenge()?.order)?;
        let is_cause = self.taken().is_none_or(|taken| {
            self.state.flags.get(flag).is_some_and(|flag| taken.order.cause == Cause::Flag(flag.id))
        });
        let asks = Some(self.asks(self.epoch())).filter(|asks| is_cause && !asks.is_empty())?;
        let how = match asks.has(Factor::Code) {
            true => "ask the customer to enter the activation code at the terminal",
            false => "ask the customer to switch the terminal on and connect it",
        };
        let text = format!(
            "{how}. This restores its service, and blocks its copies. `muster device reinstate {}` restores service \
             to the copies too",
            self.id()
        );
        Some(NextStep::new(text, &[Reinstate]))
    }

    pub(super) fn why_and_until(&self, taken: &CommandInForce<'_>) -> String {
        let CommandInForce { order, case } = taken;
        time_and_reason(order.ordered_at, order.directive.expires, *case, &self.why(&order.cause))
    }

    /// The device's messages are blocked, so no other action of the cluster reaches it.
    fn cut_off(&self, ban: &Ban) -> Sentences {
        let (besides, next) = self.standing();
        let (source, case) = (&ban.source, self.case_of_ban(ban));
        let why = time_and_reason(ban.at, ban.until, case, &self.why(&ban.cause));
        let (way_back, action) =
            match case.filter(|(_, case)| case.decided.is_none()).map(|(at, _)| CaseNumber::of(at)) {
                Some(case) => (
                    format!("muster case decide {case} --reverse"),
                    NextAction { case: Some(case), ..ReverseCase.into() },
                ),
                None => (
                    format!("muster source unban {source}"),
                    NextAction { source: Some(source.clone()), ..UnbanSource.into() },
                ),
            };
        let (next, later) =
            next.map(|next| (format!("; after that: {}", next.text), next.actions)).unwrap_or_default();
        let connection = match source.at_gate() {
            Some(_) => "its connection".to_owned(),
            None => format!("its connection {source}"),
        };
        (
            format!("cut off, because {connection} is banned {why}; otherwise, it is {besides}"),
            Some(NextStep {
                text: format!("`{way_back}` lifts the ban{next}"),
                actions: [vec![action], later].concat(),
            }),
        )
    }

    fn why(&self, cause: &Cause) -> String {
        match cause {
            Cause::Operator { name, reason } => format!("decided by {name}, reason: {reason}"),
            Cause::Flag(id) => {
                let flag = self.state.index.flags.get(id).and_then(|at| self.state.flags.get(*at));
                match flag {
                    Some(flag) if flag.kind == FlagKind::Clone => "two terminals use its identity".to_owned(),
                    Some(flag) => flag.says().unwrap_or_else(|| in_a_sentence(flag.reason())),
                    None => format!("flag {id} was raised"),
                }
            }
        }
    }

    pub(super) fn open_clone(&self) -> bool {
        self.flags().any(|flag| flag.kind == FlagKind::Clone && flag.cleared.is_none())
    }
}

/// Formats the start, end, case number and reason.
fn time_and_reason(since: Timestamp, until: Timestamp, case: Option<NumberedCase<'_>>, why: &str) -> String {
    let until = if until == Timestamp::ZERO { "without end".to_owned() } else { format!("until {until}") };
    let case = case.map_or_else(String::new, |(at, _)| format!(", case {}", CaseNumber::of(at)));
    format!("since {since}, {until}{case}: {why}")
}

/// Converts a complete sentence for use inside another one.
fn in_a_sentence(text: &str) -> String {
    let mut letters = text.trim_end_matches('.').chars();
    letters.next().into_iter().flat_map(char::to_lowercase).chain(letters).collect()
}
