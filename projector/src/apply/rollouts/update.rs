//! Software update: rollouts, their offers to devices, and their results.
//!
//! An offer needs neither an event nor a command for each device: it is derived from the state when a heartbeat is
//! answered. So a rollout to a million devices costs only a few entries of the log.

use super::legacy;
use crate::apply::changes::Change;
use crate::apply::decide::POLICY;
use crate::apply::outcome::{Decline, HeartbeatOutcome, Outcome};
use crate::apply::step::Step;
use crate::state::factory::Lot;
use crate::state::handle::DeviceHandle;
use crate::state::update::{ActiveRollout, Rollout, UpdateAttempt, UpdateResult};
use crate::text::clip;
use crate::vocabulary::{DirectiveView, RolloutEnding, RolloutStatus};
use events::ids::RolloutId;
use events::limits::UPDATE_PHASES_MAX;
use events::time::Timestamp;
use events::vocabulary::heartbeat::condition;
use events::vocabulary::shared::{DirectiveId, OperationKind};
use events::vocabulary::update::RolloutRules;
use events::vocabulary::{UpdateAborted, UpdatePaused, UpdateResumed};
use protocol::update::{Offer, PERMILLE, SignedOffer, failure_in};
use std::collections::BTreeMap;

impl Step<'_> {
    /// The offer of a new rollout, or else the event's outcome.
    pub(crate) fn read_offer(&self, signed: &[u8]) -> Result<Offer, Outcome> {
        let offer = SignedOffer::parse(signed).map_err(|_| Outcome::Declined(Decline::Malformed))?;
        let offer = offer.unverified().clone();
        let Some(known) = self.state.index.rollouts.get(&offer.rollout) else { return Ok(offer) };
        let same = self.state.rollouts.get(*known).is_some_and(|rollout| rollout.signed == signed);
        Err(if same { Outcome::Duplicate } else { Outcome::Declined(Decline::UpdateConflict) })
    }

    pub(crate) fn new_rollout(
        &self,
        ordinal: u16,
        signed: Vec<u8>,
        rules: RolloutRules,
        by: &str,
        reason: &str,
    ) -> Rollout {
        Rollout {
            signed,
            rules,
            created: self.index,
            ordinal,
            created_at: self.now,
            by: clip(by),
            reason: clip(reason),
            standing: RolloutStatus::Running,
            phase: 0,
            phase_began: self.now,
            awaits_results: false,
            offered: 0,
            installed: 0,
            failed: BTreeMap::new(),
            told: 0,
            minute: 0,
            end: None,
            without: Vec::new(),
            steering: None,
            requires: 0,
            included: BTreeMap::new(),
            keeping_lot_file: 0,
            counted_at: Timestamp::ZERO,
        }
    }

    pub(crate) fn begin_rollout(&mut self, rollout: Rollout, offer: Offer) {
        let (phase, now) = (rollout.phase, self.now);
        let active = ActiveRollout::of(&rollout, offer);
        let at = self.state.rollouts.push(rollout);
        self.state.index.rollouts.insert(active.offer.rollout, at);
        self.state.index.active_rollouts.insert(at, active);
        if let Some(rollout) = self.state.rollouts.get_mut(at) {
            rollout.begin_phase(phase, now);
        }
        self.fill_phase(at);
        self.report_rollout(at);
    }

    pub(crate) fn check_update(
        &self,
        offer: &Offer,
        rules: &RolloutRules,
        requires: u32,
    ) -> Result<(), Decline> {
        if !is_well_formed(rules) || offer.not_after <= self.now || requires > 0 && requires >= offer.firmware
        {
            return Err(Decline::Malformed);
        }
        let known = match &offer.scope {
            protocol::update::UpdateScope::Lots(lots) => {
                lots.iter().all(|lot| self.state.lots.contains_key(lot))
            }
            protocol::update::UpdateScope::Sku(sku) => self.state.lots.values().any(|lot| lot.sku == *sku),
        };
        if !known {
            return Err(Decline::UnknownLot);
        }
        let is_older = |at: &u32| {
            self.state.index.active_rollouts.get(at).is_some_and(|under_way| {
                under_way.offer.firmware >= offer.firmware && under_way.requires <= requires
            })
        };
        if self.overlapping(offer, requires).iter().any(is_older) {
            Err(Decline::UpdateUnderWay)
        } else {
            Ok(())
        }
    }

    /// The running rollouts that target any lot of this offer, and cannot run beside it.
    pub(crate) fn overlapping(&self, offer: &Offer, requires: u32) -> Vec<u32> {
        let shares = |under_way: &ActiveRollout| {
            let lots = self.state.lots.iter();
            let both = |(id, lot): (&events::ids::LotId, &Lot)| {
                under_way.covers(id, &lot.sku) && offer.scope.covers(id, &lot.sku)
            };
            !under_way.runs_beside(requires, offer.firmware) && lots.into_iter().any(both)
        };
        let active = self.state.index.active_rollouts.iter();
        active.filter(|(_, active)| shares(active)).map(|(at, _)| *at).collect()
    }

    pub(crate) fn update_paused(&mut self, event: &UpdatePaused) -> Outcome {
        self.switch_rollout(&event.rollout, RolloutStatus::Paused, &event.by, &event.reason)
    }

    pub(crate) fn update_resumed(&mut self, event: &UpdateResumed) -> Outcome {
        self.switch_rollout(&event.rollout, RolloutStatus::Running, &event.by, &event.reason)
    }

    /// The phase begins again, so that a rollout that was paused for a month does not continue with the next phase at
    /// once.
    fn switch_rollout(&mut self, rollout: &RolloutId, to: RolloutStatus, by: &str, reason: &str) -> Outcome {
        let now = self.now;
        let Some((at, rollout)) = self.state.rollout_mut(rollout) else {
            return Outcome::Declined(Decline::UnknownUpdate);
        };
        if !rollout.is_active() {
            return Outcome::Declined(Decline::UpdateEnded);
        }
        if rollout.standing == to {
            return Outcome::Duplicate;
        }
        rollout.standing = to;
        (rollout.by, rollout.reason) = (clip(by), clip(reason));
        if to == RolloutStatus::Running {
            rollout.begin_phase(rollout.phase, now);
        }
        self.report_rollout(at);
        Outcome::Accepted
    }

    /// The lost part of the log may have stopped a bad image.
    pub(crate) fn pause_rollouts_after_restore(&mut self) {
        if legacy::continues_after_restore(self.state) {
            return;
        }
        let active = self.state.index.active_rollouts.values();
        for rollout in Vec::from_iter(active.map(|it| it.offer.rollout)) {
            let reason = "the cluster was restored from a backup";
            let _paused_or_duplicate = self.switch_rollout(&rollout, RolloutStatus::Paused, POLICY, reason);
        }
    }

    pub(crate) fn update_aborted(&mut self, event: &UpdateAborted) -> Outcome {
        let Some(&at) = self.state.index.rollouts.get(&event.rollout) else {
            return Outcome::Declined(Decline::UnknownUpdate);
        };
        if self.state.rollouts.get(at).is_none_or(|rollout| !rollout.is_active()) {
            return Outcome::Duplicate;
        }
        self.end_rollout(at, RolloutEnding::Aborted, &clip(&event.by), &clip(&event.reason));
        Outcome::Accepted
    }

    /// Names a device's pending update in the answer to a committed heartbeat, if there is no other directive. Costs
    /// nothing while no rollout is running.
    pub(crate) fn offer_update(&mut self, handle: DeviceHandle, outcome: &mut HeartbeatOutcome) {
        if self.state.index.active_rollouts.is_empty() || outcome.directive.is_some() {
            return;
        }
        let record = self.state.record(handle);
        let Some(at) = self.state.rollout_for(handle) else { return };
        let told = record.incidents.tried.filter(|tried| tried.rollout == at);
        if !self.state.is_open_to(handle, at) {
            return;
        }
        let is_named = match told.map(|tried| tried.result) {
            Some(UpdateResult::Open) => self.is_running(at) && self.state.is_due(handle, at),
            // The device installed the update or failed, so it no longer gets the offer.
            Some(UpdateResult::Installed | UpdateResult::Failed(_)) => false,
            None => {
                self.is_running(at)
                    && self.state.is_due(handle, at)
                    && !self.state.is_on_trial(handle)
                    && self.count_offer(handle, at)
            }
        };
        if is_named {
            outcome.directive = self.update_directive(at);
        }
    }

    fn is_running(&self, at: u32) -> bool {
        self.state.rollouts.get(at).is_some_and(Rollout::is_running)
    }

    /// Counts a device that gets the offer for the first time; false if this minute's limit is reached.
    fn count_offer(&mut self, handle: DeviceHandle, at: u32) -> bool {
        let (now, after) = (self.now, self.unfinished_before(handle, at));
        let Some(rollout) = self.state.rollouts.existing_mut(at) else { return false };
        if !rollout.take_place(now) {
            return false;
        }
        let attempt = UpdateAttempt { after, ..self.begin_attempt(handle, at) };
        self.state.record_mut(handle).incidents.tried = Some(attempt);
        true
    }

    /// Counts a device as offered. A rollout that runs beside this one stops waiting for it.
    pub(super) fn begin_attempt(&mut self, handle: DeviceHandle, at: u32) -> UpdateAttempt {
        if let Some(attempt) = legacy::begin_attempt(self.state, at) {
            return attempt;
        }
        let left = self.state.attempt(handle).filter(|it| it.result == UpdateResult::Open);
        if let Some(left) =
            left.and_then(|it| self.state.rollouts.get_mut(it.rollout)).filter(|it| it.is_active())
        {
            left.offered = left.offered.saturating_sub(1);
        }
        if let Some(rollout) = self.state.rollouts.get_mut(at) {
            rollout.offered += 1;
        }
        let is_restricted = self.state.row(handle).condition & condition::RESTRICTED != 0;
        UpdateAttempt { was_restricted: is_restricted, ..UpdateAttempt::new(at, UpdateResult::Open) }
    }

    fn update_directive(&self, at: u32) -> Option<DirectiveView> {
        let rollout = self.state.rollouts.get(at)?;
        let active = self.state.index.active_rollouts.get(&at)?;
        let id = DirectiveId {
            generation: self.state.generation,
            index: rollout.created,
            ordinal: rollout.ordinal,
        };
        Some(DirectiveView { id, kind: OperationKind::OfferUpdate, expires: active.offer.not_after })
    }

    /// Applies a heartbeat's information about an update: the running version, and a new failure.
    pub(crate) fn hear_update(&mut self, handle: DeviceHandle, condition_before: u8, condition: u8) {
        if self.state.rollouts.len() == 0 || self.observe_result(handle) {
            return;
        }
        let news = failure_in(condition).filter(|_| failure_in(condition_before).is_none());
        let row = self.state.row(handle);
        let record = self.state.record(handle);
        let tried = record.incidents.tried;
        let told = tried.map(|tried| tried.rollout);
        let under_way = self.state.rollout_for(handle);
        let is_steered =
            |at: &u32| self.state.rollouts.get(*at).is_some_and(|rollout| rollout.steering.is_some());
        if let Some(at) = under_way.or(told).filter(is_steered) {
            return self.hear_steered(handle, at, condition_before, condition);
        }
        // The device may have requested the offer before a verdict announced it, even after it got an earlier offer.
        let asked = under_way.filter(|&at| news.is_some() && self.state.is_due(handle, at));
        let Some(at) = told.filter(|told| under_way == Some(*told)).or(asked).or(told) else { return };
        let before = tried.filter(|tried| tried.rollout == at).map(|tried| tried.result);
        let offered = self.offered_version(at);
        let result = if offered.is_some_and(|version| row.firmware >= version) {
            UpdateResult::Installed
        } else if let Some(failure) = news {
            UpdateResult::Failed(failure as u8)
        } else {
            return;
        };
        if before != Some(result) {
            self.settle_update(handle, at, before, result);
        }
    }

    pub(crate) fn offered_version(&self, at: u32) -> Option<u32> {
        match self.state.index.active_rollouts.get(&at) {
            Some(active) => Some(active.offer.firmware),
            None => self.state.rollouts.get(at).and_then(Rollout::offer).map(|offer| offer.firmware),
        }
    }

    pub(crate) fn settle_update(
        &mut self,
        handle: DeviceHandle,
        at: u32,
        before: Option<UpdateResult>,
        result: UpdateResult,
    ) {
        let tried = self.state.record(handle).incidents.tried;
        let tried = tried.filter(|_| before.is_some()).unwrap_or_else(|| self.begin_attempt(handle, at));
        if let Some(rollout) = self.state.rollouts.get_mut(at) {
            rollout.recount(before.unwrap_or(UpdateResult::Open), result);
        }
        self.state.record_mut(handle).incidents.tried = Some(UpdateAttempt { result, after: None, ..tried });
        self.weigh_rollout(at);
    }

    pub(crate) fn report_rollout(&mut self, at: u32) {
        if let Some(rollout) = self.state.rollouts.get(at) {
            let (rollout, phase, standing) = (rollout.id(), rollout.shown_phase(), rollout.shown_standing());
            self.changed(Change::Update { rollout, phase, standing });
        }
    }
}

fn is_well_formed(rules: &RolloutRules) -> bool {
    let phases = &rules.phases;
    let grows = phases.windows(2).all(|pair| pair[0].permille < pair[1].permille);
    let whole = |permille: u16| permille <= PERMILLE;
    (1..=UPDATE_PHASES_MAX).contains(&phases.len())
        && grows
        && phases.iter().all(|phase| (1..=PERMILLE).contains(&phase.permille))
        && whole(rules.success_permille)
        && whole(rules.failure_permille)
        && rules.sample_min > 0
        && rules.per_minute_max > 0
}
