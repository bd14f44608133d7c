//! Finds the reasons for a device's state, and the advice for an operator.

use super::DeviceView;
use super::command_in_force::CommandInForce;
use crate::apply::clones::ownership::Ownership;
use crate::apply::lookup::NumberedCase;
use crate::state::bans::Ban;
use crate::state::holder::{Basis, ChallengeResult};
use crate::state::incidents::RefusalCount;
use crate::state::row::marks;
use crate::state::update::{BOOT_CHECK_FAILED, UpdateResult};
use crate::view::advice::{self, Advice, ChallengeOutcome, Measure, Reason};
use crate::view::api_types::RolloutDeviceState;
use crate::view::explanation::{Explanation, HolderView, RefusedView, UnfinishedUpdate, UnusedCode};
use crate::vocabulary::subject::FlagSubject;
use events::case_number::CaseNumber;
use events::ids::{Epoch, FlagId};
use events::time::{HOUR_MILLIS, Timestamp};
use events::vocabulary::heartbeat::condition;
use events::vocabulary::operation::Cause;
use events::vocabulary::rejection::RejectionReason;
use events::vocabulary::shared::{Factor, FlagKind, Legitimacy};

/// What is known about a device so far.
pub(super) struct Diagnosis {
    pub reasons: Vec<Reason>,
    pub advice: Vec<Advice>,
}

impl Diagnosis {
    pub(super) fn new(reason: Reason, advice: impl Into<Option<Advice>>) -> Self {
        Diagnosis { reasons: vec![reason], advice: Vec::from_iter(advice.into()) }
    }

    /// Gives this advice unless there is some already.
    pub(super) fn advise_if_none(&mut self, advice: Advice) {
        if self.advice.is_empty() {
            self.advice.push(advice);
        }
    }

    fn append(&mut self, other: Diagnosis) {
        self.reasons.extend(other.reasons);
        self.advice.extend(other.advice);
    }
}

impl DeviceView<'_> {
    #[must_use]
    pub fn explain(&self) -> Explanation {
        let holders = self.holders();
        let update = self.unfinished_update();
        let failed_update = update.as_ref().filter(|update| update.failure.is_some());
        let unused_code = self.unused_code();
        let mut diagnosis = match self.ban() {
            Some(ban) => self.cut_off(ban),
            None => self.diagnose_legitimacy(),
        };
        diagnosis
            .reasons
            .extend(self.state.next_code_at(self.handle).map(|until| Reason::CodesThrottled { until }));
        if diagnosis.advice.is_empty() && holders.iter().any(HolderView::has_lost_service) {
            diagnosis.reasons.push(Reason::CopyRestricted);
            diagnosis.advice = vec![Advice::CheckOwnerPlays, self.by_code()];
        }
        diagnosis
            .reasons
            .extend(failed_update.map(|update| Reason::UpdateFailed { firmware: update.firmware }));
        if let Some((reason, wait)) = self.missing_since_restore() {
            diagnosis.reasons.push(reason);
            if self.legitimacy() == Legitimacy::Legitimate && self.ban().is_none() {
                diagnosis.advice.clear();
            }
            diagnosis.advise_if_none(wait);
        }
        self.add_fault(&mut diagnosis);
        self.add_key_refusal(&mut diagnosis);
        self.add_sharing(&mut diagnosis);
        if let Some(unused) = &unused_code {
            self.add_unused_code(&mut diagnosis, unused);
        }
        if let Some(update) = failed_update {
            diagnosis.advise_if_none(Advice::RetryUpdate { rollout: update.rollout });
        }
        let Diagnosis { reasons, advice } = diagnosis;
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
            sentence: advice::sentence(&reasons),
            next_step: (!advice.is_empty()).then(|| advice::text(&advice)),
            actions: advice.iter().flat_map(Advice::operations).collect(),
            reasons,
            advice,
            offline_since: self.is_silent().then(|| self.last_heard()),
            refusals,
            holders,
            update,
            usage: self.usage(),
            confined: self.state.is_confined(self.handle),
            owner_confirmed: self.state.confirmed_owner(self.handle).is_some(),
            unused_code,
            hardware_key: self.hardware_key(),
            storage_failed_at: self.state.storage_failure(self.handle),
            rekey_allowed_at: self.rekey_allowed_at(),
        }
    }

    /// Adds the measures against copies that the owner normally does not notice.
    fn add_sharing(&self, diagnosis: &mut Diagnosis) {
        if self.state.is_confined(self.handle) {
            diagnosis.reasons.push(Reason::Confined);
        }
        if self.state.ownership(self.handle) == Ownership::Decided(Basis::Home) {
            diagnosis.reasons.push(Reason::OwnerAtHome);
        }
        let subject = FlagSubject::Device(self.id());
        if self.state.escalations_of(&subject).any(|(key, it)| self.state.is_referred(key, it)) {
            diagnosis.advise_if_none(self.by_support());
        }
        if self.state.confirmed_owner(self.handle).is_some() {
            diagnosis.reasons.push(Reason::OwnerConfirmed);
            // A copy that was confirmed by mistake is heard between the owner's attempts.
            let was_refused = self.record.incidents.refused.iter().any(|refused| {
                refused.reason == RejectionReason::NotLicensed
                    && refused.last.plus_millis(HOUR_MILLIS) > self.last_heard()
            });
            if self.state.awaits_reset_terminal(self.handle) {
                diagnosis.advice = vec![Advice::RestartAfterConfirmation];
            } else if (was_refused || self.is_silent()) && self.is_licensed() {
                diagnosis.advice = vec![Advice::ConfirmResetTerminal { device: self.id() }];
            }
        }
    }

    fn add_unused_code(&self, diagnosis: &mut Diagnosis, unused: &UnusedCode) {
        diagnosis.reasons.push(Reason::CodeNotNeeded { at: unused.at });
        let can_be_extended =
            self.state.license_at(self.handle).is_some_and(|license| license.expires != Timestamp::ZERO);
        if let Some(license) = self.license().filter(|_| can_be_extended) {
            diagnosis.advice.push(Advice::ApplyCode { license, code: unused.code });
        }
    }

    fn unfinished_update(&self) -> Option<UnfinishedUpdate> {
        let at = self.record.incidents.tried?.rollout;
        let (rollout, own) = (self.state.rollouts.get(at)?, self.state.rollout_device(at, self.handle)?);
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

    fn diagnose_legitimacy(&self) -> Diagnosis {
        let device = self.id();
        let has_failed_update = || {
            self.state
                .attempt(self.handle)
                .is_some_and(|it| it.result == UpdateResult::Failed(BOOT_CHECK_FAILED))
        };
        match self.legitimacy() {
            Legitimacy::Provisioned if let Some(reason) = self.lost_activation() => {
                Diagnosis::new(reason, Advice::RepeatActivation)
            }
            _ if let Some(theft) = self.state.theft(self.handle) => self.stolen(theft),
            Legitimacy::Restricted | Legitimacy::Revoked => self.stopped(),
            Legitimacy::Suspect if self.open_clone() => self.cloned(),
            Legitimacy::Suspect => self.suspect(),
            Legitimacy::Retired => Diagnosis::new(Reason::Retired, None),
            Legitimacy::Provisioned
                if self.epoch() == Epoch::NONE && self.last_heard() == Timestamp::ZERO =>
            {
                Diagnosis::new(Reason::NeverConnected, Advice::ConnectAndActivate { device })
            }
            Legitimacy::Provisioned => Diagnosis::new(Reason::NoLicense, Advice::Activate { device }),
            Legitimacy::Legitimate if has_failed_update() => {
                Diagnosis::new(Reason::BootCheckFailed, Advice::FixImage)
            }
            Legitimacy::Legitimate if self.condition() & condition::RESTRICTED != 0 => {
                Diagnosis::new(Reason::HardwareChanged, Advice::CheckHardware { license: self.license() })
            }
            Legitimacy::Legitimate => self.legitimate(),
        }
    }

    fn suspect(&self) -> Diagnosis {
        if let Some(advice) = self.by_answer() {
            return Diagnosis::new(self.suspicion(None), advice);
        }
        let mut diagnosis = Diagnosis::new(self.suspicion(if_set(self.record.incidents.suspect_until)), None);
        if let Some(of_license) = self.without_service() {
            diagnosis.append(of_license);
        }
        if self.license().is_none() {
            diagnosis.advise_if_none(Advice::Activate { device: self.id() });
        }
        diagnosis
    }

    fn suspicion(&self, until: Option<Timestamp>) -> Reason {
        if self.row.has(marks::FORKED) {
            // Before level 12, forks were not counted, and identical forks are stored only once.
            let count = usize::from(self.record.incidents.forks).max(self.record.session.forks.len());
            return Reason::SessionTakenBack { count: count.max(1), until };
        }
        self.challenged(until).unwrap_or_else(|| {
            let clones = self.flags().filter(|flag| flag.kind == FlagKind::Clone);
            match clones.filter_map(|flag| flag.cleared.as_ref()).last() {
                Some(it) => Reason::CloneCleared {
                    measure: Measure::by_operator(it.stamp, &it.by, &it.reason),
                    until,
                },
                None => Reason::FlagsClosed { until },
            }
        })
    }

    fn challenged(&self, until: Option<Timestamp>) -> Option<Reason> {
        let dispute = &self.record.incidents.dispute;
        let challenge = dispute.challenge()?;
        let order = self.state.operations.get(challenge.order)?;
        let outcome = match challenge.judged {
            _ if dispute.proof.is_complete() => ChallengeOutcome::Proven,
            ChallengeResult::NotYet => ChallengeOutcome::Pending,
            ChallengeResult::ForPeople => ChallengeOutcome::Unsupported,
            ChallengeResult::ForOne | ChallengeResult::Undecided => ChallengeOutcome::Failed,
        };
        let measure = self.measure(&order.cause, challenge.asked_at, Timestamp::ZERO, None);
        Some(Reason::Challenged { measure, factors: challenge.factors.iter().collect(), outcome, until })
    }

    /// The device is restricted or revoked by a command.
    fn stopped(&self) -> Diagnosis {
        let measure = self.taken().map(|command| self.measure_of(&command));
        // The code does not lift what an operator has ordered for all terminals.
        let is_by_operator = measure.as_ref().is_some_and(|measure| measure.by.is_some());
        let advice = match self.open_clone() && !is_by_operator {
            true => self.by_code(),
            false => self.by_answer().unwrap_or(Advice::Reinstate { device: self.id() }),
        };
        match self.legitimacy() {
            Legitimacy::Revoked => Diagnosis::new(Reason::Revoked { measure }, advice),
            _ => Diagnosis::new(Reason::Restricted { measure }, advice),
        }
    }

    /// How the owner resolves a usage flag for which the terminal is challenged.
    fn by_answer(&self) -> Option<Advice> {
        let flag = self.state.usage_flag_of(self.record.incidents.dispute.challenge()?.order)?;
        let is_cause = self.taken().is_none_or(|taken| {
            self.state.flags.get(flag).is_some_and(|flag| taken.order.cause == Cause::Flag(flag.id))
        });
        let asks = Some(self.asks(self.epoch())).filter(|asks| is_cause && !asks.is_empty())?;
        Some(Advice::AnswerChallenge { device: self.id(), needs_code: asks.has(Factor::Code) })
    }

    /// The device's messages are blocked, so no other action of the cluster reaches it.
    fn cut_off(&self, ban: &Ban) -> Diagnosis {
        let case = self.case_of_ban(ban);
        let advice = match case.filter(|(_, case)| case.decided.is_none()) {
            Some((at, _)) => Advice::ReverseBan { case: CaseNumber::of(at) },
            None => Advice::UnbanSource { source: ban.source.clone() },
        };
        let measure = self.measure(&ban.cause, ban.at, ban.until, case);
        let mut diagnosis = Diagnosis::new(Reason::Banned { source: ban.source.clone(), measure }, advice);
        diagnosis.append(self.diagnose_legitimacy());
        diagnosis
    }

    pub(super) fn measure_of(&self, CommandInForce { order, case }: &CommandInForce<'_>) -> Measure {
        self.measure(&order.cause, order.ordered_at, order.directive.expires, *case)
    }

    fn measure(
        &self,
        cause: &Cause,
        since: Timestamp,
        until: Timestamp,
        case: Option<NumberedCase<'_>>,
    ) -> Measure {
        let (by, why) = match cause {
            Cause::Operator { name, reason } => (Some(name.clone()), reason.clone()),
            Cause::Flag(id) => (None, self.describe_flag(id)),
        };
        Measure { since, until: if_set(until), case: case.map(|(at, _)| CaseNumber::of(at)), by, why }
    }

    fn describe_flag(&self, id: &FlagId) -> String {
        match self.state.index.flags.get(id).and_then(|at| self.state.flags.get(*at)) {
            Some(flag) if flag.kind == FlagKind::Clone => "two terminals use its identity".to_owned(),
            Some(flag) => flag.says().unwrap_or_else(|| in_a_sentence(flag.reason())),
            None => format!("flag {id} was raised"),
        }
    }

    pub(super) fn open_clone(&self) -> bool {
        self.flags().any(|flag| flag.kind == FlagKind::Clone && flag.cleared.is_none())
    }
}

/// The state stores an absent time as zero.
pub(super) fn if_set(time: Timestamp) -> Option<Timestamp> {
    (time != Timestamp::ZERO).then_some(time)
}

/// Converts a complete sentence for use inside another one.
fn in_a_sentence(text: &str) -> String {
    let mut letters = text.trim_end_matches('.').chars();
    letters.next().into_iter().flat_map(char::to_lowercase).chain(letters).collect()
}
