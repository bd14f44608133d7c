//! The `ban_source` step: a policy temporarily bans a NATS user, like `muster source ban`.

use super::breaker::pass_breakers;
use super::legacy;
use crate::apply::effects::WantBan;
use crate::apply::outcome::Decline;
use crate::apply::projector::Projector;
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::rules::policy::EscalationStep;
use crate::state::escalation::{Escalation, EscalationKey, Phase};
use crate::state::row::Row;
use crate::vocabulary::subject::FlagSubject;
use events::ids::{FlagId, SourceId};
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::{Legitimacy, OperationKind};

/// The maximum number of terminals in good standing that may share a NATS user that automation bans. Above this, only
/// an operator can ban it, because one bad terminal would cut off many good ones.
pub(crate) const SHARED_BY_MAX: usize = 3;

/// A terminal that is inactive for this long, in milliseconds, no longer counts as using its NATS user.
const IN_USE_MILLIS: u64 = 24 * 3_600_000;

/// The inactivity limit for a licensed terminal. It is longer than a shop's holiday closure.
const LICENSED_USE_MILLIS: u64 = 7 * IN_USE_MILLIS;

/// A guard that keeps automation from banning a NATS user now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BanGuard {
    /// An operator decided in its favor, and the cool-down lasts until this time.
    CoolDown(Timestamp),
    /// A circuit breaker is open.
    Breaker,
}

impl WorkingState {
    /// Whether a device in good standing was active within the last day.
    pub(crate) fn uses_its_source(&self, row: &Row) -> bool {
        matches!(row.legitimacy, Legitimacy::Provisioned | Legitimacy::Legitimate | Legitimacy::Suspect)
            && self.stamp.millis_since(row.last_heard) < IN_USE_MILLIS
    }

    /// Whether a licensed terminal recently connected as this NATS user, or has this name at the auth callout.
    pub(crate) fn is_licensed(&self, source: &SourceId) -> bool {
        if let Some(trial) = &self.trial {
            return trial.licensed_sources.contains(source);
        }
        if let Some(device) = FlagSubject::Source(source.clone()).device() {
            return self.handle_of(&device).is_some_and(|handle| self.row(handle).is_licensed());
        }
        let heard = self.index.sources.get(source).and_then(|at| self.sources.get(*at));
        heard.is_some_and(|source| {
            source.licensed_heard > Timestamp::ZERO
                && self.stamp.millis_since(source.licensed_heard) < LICENSED_USE_MILLIS
        })
    }

    /// For each NATS user, by index, whether too many terminals share it. Scans all devices.
    fn shared_sources(&self) -> Vec<bool> {
        let mut users = vec![0; self.sources.len()];
        for row in self.rows.iter().filter(|row| self.uses_its_source(row)) {
            if let Some(users) = users.get_mut(row.source as usize) {
                *users += 1;
            }
        }
        users.into_iter().map(|users| users > SHARED_BY_MAX).collect()
    }

    /// The guard that blocks an automated ban of this NATS user, unless operators approved the ban. Banning a NATS user
    /// that an operator has already banned does no further harm.
    pub(crate) fn ban_guard(&self, key: &EscalationKey) -> Option<BanGuard> {
        let FlagSubject::Source(source) = &key.0 else {
            return self.breaker.is_open().then_some(BanGuard::Breaker);
        };
        if self.bans.of_person(source).is_some() {
            return None;
        }
        if let Some(until) = self.left_alone_until(source) {
            return Some(BanGuard::CoolDown(until));
        }
        self.open_breaker(key).map(|_| BanGuard::Breaker)
    }

    /// Whether a circuit breaker is the only guard that blocks an automated ban of this NATS user.
    pub(crate) fn breaker_holds_ban(&self, key: &EscalationKey) -> bool {
        self.ban_guard(key) == Some(BanGuard::Breaker)
    }

    /// The end of the cool-down of a NATS user or, at the auth callout, of the terminal that has this name.
    fn left_alone_until(&self, source: &SourceId) -> Option<Timestamp> {
        let device = FlagSubject::Source(source.clone()).device();
        let handle = device.and_then(|device| self.handle_of(&device));
        let of_device = handle.map(|handle| self.record(handle).incidents.hands_off_until);
        let until = self.bans.cool_downs.end_of(source).into_iter().chain(of_device).max();
        until.filter(|until| *until > self.stamp)
    }

    /// The ban that the leader should propose for one escalation, unless a guard blocks it.
    pub(crate) fn want_ban_of(&self, key: &EscalationKey) -> Option<WantBan> {
        let (escalation, FlagSubject::Source(source)) = (self.reactions.escalations.get(key)?, &key.0) else {
            return None;
        };
        let is_wanted =
            self.is_wanted(key, escalation) && self.escalation_step_of(key)?.kind == OperationKind::BanSource;
        if !is_wanted || self.is_let_alone(&key.0) || !escalation.approved && self.ban_guard(key).is_some() {
            return None;
        }
        let cause = Cause::Flag(self.flags.get(escalation.flag)?.id);
        Some(WantBan { source: source.clone(), cause, until: self.step_ends(key)? })
    }

    /// The escalation that requests this ban for this flag.
    pub(crate) fn wanting_ban(&self, source: &SourceId, flag: FlagId) -> Option<EscalationKey> {
        let subject = FlagSubject::Source(source.clone());
        let is_cause = |(key, escalation): &(&EscalationKey, &Escalation)| {
            self.is_wanted(key, escalation)
                && self.escalation_step_of(key).is_some_and(|rung| rung.kind == OperationKind::BanSource)
                && self.flags.get(escalation.flag).is_some_and(|found| found.id == flag)
        };
        self.escalations_of(&subject).find(is_cause).map(|(key, _)| key.clone())
    }

    /// Like [`Projector::wanted_bans`].
    pub(crate) fn wanted_bans(&self) -> Vec<WantBan> {
        self.index.reactions.wanted.iter().filter_map(|key| self.want_ban_of(key)).collect()
    }
}

impl Projector {
    /// Bans that policies request and that have not been issued yet. A new leader proposes these.
    #[must_use]
    pub fn wanted_bans(&self) -> Vec<WantBan> {
        self.state.wanted_bans()
    }
}

impl Step<'_> {
    /// Whether the step applies to the subject, and automation may execute it or request approval for it.
    pub(crate) fn may_enter(&mut self, subject: &FlagSubject, rung: &EscalationStep) -> bool {
        self.state.fits(subject, rung) && !self.needs_person(subject, rung)
    }

    /// Whether this step would ban a NATS user that only an operator may ban, because many terminals or a licensed
    /// terminal use it. A step that requires approval counts as the operator's decision.
    pub(crate) fn needs_person(&mut self, subject: &FlagSubject, step: &EscalationStep) -> bool {
        let (FlagSubject::Source(source), OperationKind::BanSource) = (subject, step.kind) else {
            return false;
        };
        if let Some(needs_person) = legacy::needs_person(self, source) {
            return needs_person;
        }
        step.approvals == 0 && (self.state.is_licensed(source) || self.is_shared(source))
    }

    /// Whether more terminals share this NATS user than automation may cut off at once. The first call in an entry
    /// scans all devices.
    pub(super) fn is_shared(&mut self, source: &SourceId) -> bool {
        if let Some(trial) = &self.state.trial {
            return trial.fleet.shares(source);
        }
        // Behind the auth callout, each terminal has its own connection identity.
        if FlagSubject::Source(source.clone()).device().is_some() {
            return false;
        }
        let Some(&at) = self.state.index.sources.get(source) else { return false };
        let state = &*self.state;
        let shared = self.shared_sources.get_or_insert_with(|| state.shared_sources());
        shared.get(at as usize).copied().unwrap_or(false)
    }

    /// Leaves a ban to operators, because the terminals that use the NATS user have changed since the ban was
    /// requested.
    fn pass_ban_over(&mut self, key: &EscalationKey) {
        let policy = self.state.policy(&key.1).cloned();
        if let (Some(policy), Some(escalation)) = (policy, self.state.reactions.escalations.get(key).cloned())
        {
            self.enter(
                &policy,
                key.clone(),
                escalation.flag,
                (usize::from(escalation.rung), escalation.repeats),
            );
        }
    }

    /// Makes the steps that ban this NATS user last as long as an operator's ban.
    pub(crate) fn last_as_ban(&mut self, source: &SourceId, until: Timestamp) {
        for subject in self.state.names_on_ladders(source) {
            let bans = self.on_step(&subject, OperationKind::BanSource).into_iter();
            for (key, escalation) in bans.filter(|(_, escalation)| escalation.phase == Phase::Running) {
                self.state.set_escalation(key, Some(Escalation { until, ..escalation }));
            }
        }
    }
}

/// Admits a policy's ban and returns its end time, or returns the guard that blocked it.
pub(crate) fn admit_ban(step: &mut Step<'_>, key: &EscalationKey) -> Result<Timestamp, Decline> {
    let until = step.state.step_ends(key).ok_or(Decline::CauseNotOpen)?;
    if step.state.is_let_alone(&key.0) {
        return Err(Decline::CauseNotOpen);
    }
    if step.state.escalation_step_of(key).cloned().is_some_and(|rung| step.needs_person(&key.0, &rung)) {
        step.pass_ban_over(key);
        return Err(Decline::PersonOnly);
    }
    if step.state.reactions.escalations.get(key).is_some_and(|escalation| escalation.approved) {
        return Ok(until);
    }
    if let Some(BanGuard::CoolDown(_)) = step.state.ban_guard(key) {
        return Err(Decline::CoolingDown);
    }
    pass_breakers(step, key)?;
    Ok(until)
}
