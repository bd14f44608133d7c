//! Applies operator control of rollouts (plan, retry, advance to the next phase), and terminals' update reports.
//!
//! A terminal can only report its own result.

use super::legacy;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::apply::working_state::WorkingState;
use crate::state::handle::DeviceHandle;
use crate::state::rollout_progress::{Report, RolloutProgress, Topic};
use crate::state::update::{ActiveRollout, Rollout, UpdateAttempt, UpdateResult};
use crate::text::clip;
use crate::vocabulary::{RolloutEnding, RolloutStatus};
use events::ids::{DeviceId, LotId, RolloutId};
use events::limits::{
    GROUP_NAME_BYTES_MAX, GROUPS_MAX, UPDATE_CHOSEN_MAX, UPDATE_WINDOWS_MAX, UPDATE_WORDS_BYTES_MAX,
};
use events::vocabulary::heartbeat::condition;
use events::vocabulary::rollout::{RolloutPlan, UpdateWindow};
use events::vocabulary::{DeviceGroupChanged, UpdatePlanned, UpdatePushed, UpdateReported, UpdateRetried};
use protocol::update::{Offer, UpdateFailure, failure_in};

impl Step<'_> {
    /// The proposing node checked the signature. Any lots that overlap with a running rollout are removed from that
    /// rollout, which continues with its other lots.
    pub(crate) fn update_planned(&mut self, ordinal: u16, event: UpdatePlanned, requires: u32) -> Outcome {
        if requires > 0 && legacy::refuses_required_versions(self.state) {
            return Outcome::Declined(Decline::Unsupported);
        }
        let offer = match self.read_offer(&event.offer) {
            Ok(offer) => offer,
            Err(known) => return known,
        };
        if !is_well_formed(&event.plan) || event.plan.not_before >= offer.not_after {
            return Outcome::Declined(Decline::Malformed);
        }
        let decline = self.check_update(&offer, &event.rules, requires).err();
        if let Some(decline) = decline.or_else(|| self.check_chosen(&offer, &event.plan).err()) {
            return Outcome::Declined(decline);
        }
        self.make_room_for(&offer, requires, &event.by);
        let steering = Some(Box::new(RolloutProgress::of(event.plan)));
        let rollout = Rollout {
            steering,
            requires,
            ..self.new_rollout(ordinal, event.offer, event.rules, &event.by, &event.reason)
        };
        self.begin_rollout(rollout, offer);
        Outcome::Accepted
    }

    fn check_chosen(&self, offer: &Offer, plan: &RolloutPlan) -> Result<(), Decline> {
        for device in plan.first.iter().flat_map(|first| &first.devices) {
            let handle = self.state.handle_of(device).ok_or(Decline::UnknownDevice)?;
            let lot = self.state.record(handle).factory.lot;
            if !self.state.lots.get(&lot).is_some_and(|known| offer.scope.covers(&lot, &known.sku)) {
                return Err(Decline::NotApplicable);
            }
        }
        Ok(())
    }

    /// Removes the lots of an offer from running rollouts; a rollout without lots ends.
    fn make_room_for(&mut self, offer: &Offer, requires: u32, by: &str) {
        for at in self.overlapping(offer, requires) {
            let Some(active) = self.state.index.active_rollouts.get(&at) else { continue };
            let (mut shared, mut others) = (Vec::<LotId>::new(), false);
            for (id, lot) in self.state.lots.iter().filter(|(id, lot)| active.covers(id, &lot.sku)) {
                match offer.scope.covers(id, &lot.sku) {
                    true => shared.push(*id),
                    false => others = true,
                }
            }
            if !others {
                let reason = format!("replaced by {}", offer.rollout);
                self.end_rollout(at, RolloutEnding::Replaced, &clip(by), &reason);
                continue;
            }
            self.take_out(at, &shared);
        }
    }

    /// Removes the results of these lots from a rollout.
    fn take_out(&mut self, at: u32, lots: &[LotId]) {
        let Some(rollout) = self.state.stored.rollouts.existing_mut(at) else { return };
        let of_lots = self.state.stored.records.iter().filter(|record| lots.contains(&record.factory.lot));
        for tried in of_lots.filter_map(|record| record.incidents.tried).filter(|tried| tried.rollout == at) {
            rollout.offered = rollout.offered.saturating_sub(1);
            rollout.recount(tried.result, UpdateResult::Open);
        }
        rollout.without.extend_from_slice(lots);
        rollout.without.sort_unstable();
        let without = rollout.without.clone();
        if let Some(active) = self.state.index.active_rollouts.get_mut(&at) {
            active.without = without;
        }
        self.report_rollout(at);
    }

    /// Offers the update again to devices that failed, if their agents retry a rollout. An aborted rollout continues.
    pub(crate) fn update_retried(&mut self, event: &UpdateRetried) -> Outcome {
        let Some((at, rollout)) = self.state.rollout_mut(&event.rollout) else {
            return Outcome::Declined(Decline::UnknownUpdate);
        };
        let attempt = rollout.steering.as_deref().map_or(1, |steering| steering.attempt);
        if event.attempt <= attempt {
            return Outcome::Duplicate;
        }
        let Some(offer) = rollout.offer() else { return Outcome::Declined(Decline::Malformed) };
        let (how, requires) = (rollout.end.as_ref().map(|end| end.how), rollout.requires);
        if matches!(how, Some(RolloutEnding::Replaced | RolloutEnding::Expired))
            || offer.not_after <= self.now
        {
            return Outcome::Declined(Decline::UpdateEnded);
        }
        if how.is_some() && !self.overlapping(&offer, requires).is_empty() {
            return Outcome::Declined(Decline::UpdateUnderWay);
        }
        self.forget_failures(at, offer.firmware);
        let now = self.now;
        if let Some(rollout) = self.state.rollouts.get_mut(at) {
            let steering = rollout.steering.get_or_insert_with(|| Box::new(RolloutProgress::late()));
            steering.attempt = attempt.saturating_add(1);
            rollout.end = None;
            rollout.standing = RolloutStatus::Running;
            (rollout.by, rollout.reason) = (clip(&event.by), clip(&event.reason));
            rollout.begin_phase(rollout.phase, now);
            let active = ActiveRollout::of(rollout, offer);
            self.state.index.active_rollouts.insert(at, active);
        }
        self.review_rollouts();
        self.fill_phase(at);
        self.report_rollout(at);
        Outcome::Accepted
    }

    /// A terminal that fails on the new version has nothing to install again, so its failure stays.
    fn forget_failures(&mut self, at: u32, version: u32) {
        let can_retry = |handle: &DeviceHandle| {
            let tried = self.state.record(*handle).incidents.tried;
            let row = self.state.row(*handle);
            tried.is_some_and(|tried| tried.rollout == at && matches!(tried.result, UpdateResult::Failed(_)))
                && row.condition & condition::KNOWS_PLANS != 0
                && (row.firmware < version || legacy::retries_on_new_version(self.state))
        };
        let again: Vec<DeviceHandle> = self.state.handles().filter(can_retry).collect();
        let Some(rollout) = self.state.stored.rollouts.existing_mut(at) else { return };
        for handle in again {
            let record = &mut self.state.stored.records[handle];
            let Some(tried) = record.incidents.tried.take() else { continue };
            if !rollout.without.contains(&record.factory.lot) {
                rollout.offered = rollout.offered.saturating_sub(1);
                rollout.recount(tried.result, UpdateResult::Open);
            }
        }
    }

    /// Begins the next phase, whatever the result of the present one. For a scheduled rollout, that is its first.
    pub(crate) fn update_pushed(&mut self, event: &UpdatePushed) -> Outcome {
        let now = self.now;
        let starts_early = self.can_start_early(&event.rollout);
        let Some((at, rollout)) = self.state.rollout_mut(&event.rollout) else {
            return Outcome::Declined(Decline::UnknownUpdate);
        };
        if !rollout.is_active() {
            return Outcome::Declined(Decline::UpdateEnded);
        }
        if starts_early {
            rollout.steering.iter_mut().for_each(|steering| steering.plan.not_before = now);
            rollout.begin_phase(rollout.phase, now);
        } else if event.phase <= rollout.shown_phase() {
            return Outcome::Duplicate;
        } else if event.phase == rollout.shown_phase() + 1 && rollout.has_next_phase() {
            rollout.begin_next_phase(now);
        } else {
            return Outcome::Declined(Decline::NotApplicable);
        }
        (rollout.by, rollout.reason) = (clip(&event.by), clip(&event.reason));
        self.fill_phase(at);
        self.report_rollout(at);
        Outcome::Accepted
    }

    fn can_start_early(&self, id: &RolloutId) -> bool {
        if legacy::keeps_scheduled_start(self.state) {
            return false;
        }
        let rollout = self.state.index.rollouts.get(id).and_then(|at| self.state.rollouts.get(*at));
        rollout.is_some_and(|rollout| rollout.is_scheduled(self.now))
    }

    /// A terminal's report about an update. It is ignored if the terminal did not get the offer, or reported the same
    /// before.
    pub(crate) fn update_reported(&mut self, event: UpdateReported) -> Outcome {
        let (Some(handle), Some(&at)) =
            (self.state.handle_of(&event.device), self.state.index.rollouts.get(&event.rollout))
        else {
            return Outcome::Declined(Decline::UnknownUpdate);
        };
        if !self.state.is_news(handle, &event) {
            return Outcome::Duplicate;
        }
        let tried = self.state.record(handle).incidents.tried;
        let before = tried.filter(|tried| tried.rollout == at).map(|tried| tried.result);
        if before.is_none() && !self.state.is_due(handle, at) {
            return Outcome::Declined(Decline::NotApplicable);
        }
        let topic = self.state.topic_of(&event);
        let words = clip_words(event.words);
        let count = legacy::report_count(self.state).unwrap_or(1);
        let report =
            Report { attempt: event.attempt, result: event.result, words, at: self.now, topic, count };
        if let Some(steering) =
            self.state.rollouts.get_mut(at).and_then(|rollout| rollout.steering.as_deref_mut())
        {
            steering.keep(handle.slot(), report);
        }
        // If the new version runs, the update is installed, whatever its hook reported.
        if event.result != 0 && before != Some(UpdateResult::Installed) {
            self.settle_update(handle, at, before, UpdateResult::Failed(event.result));
        }
        Outcome::Accepted
    }

    /// Applies a heartbeat's information about a rollout that has a plan.
    pub(crate) fn hear_steered(
        &mut self,
        handle: DeviceHandle,
        at: u32,
        condition_before: u8,
        condition: u8,
    ) {
        let row = self.state.row(handle);
        let record = self.state.record(handle);
        let Some(version) = self.offered_version(at) else { return };
        let tried = record.incidents.tried;
        let own = tried.filter(|tried| tried.rollout == at);
        if row.firmware >= version {
            if let Some(UpdateAttempt { result, .. }) =
                own.filter(|own| own.result != UpdateResult::Installed)
            {
                self.settle_update(handle, at, Some(result), UpdateResult::Installed);
            }
            return;
        }
        if condition & condition::KNOWS_PLANS != 0 {
            // An agent that supports plans sends separate update reports.
            return;
        }
        let Some(failure) = failure_in(condition).filter(|_| failure_in(condition_before).is_none()) else {
            return;
        };
        match (own, tried) {
            // The failure belongs to an earlier rollout, which the device had to finish first. It gets this rollout
            // with the next verdict.
            (Some(UpdateAttempt { after: Some(_), .. }), _) => {
                let record = self.state.record_mut(handle);
                record.incidents.tried = own.map(|own| UpdateAttempt { after: None, ..own });
            }
            (Some(own), _) => {
                self.settle_update(handle, at, Some(own.result), UpdateResult::Failed(failure as u8))
            }
            (None, Some(other)) if other.result == UpdateResult::Open => {
                self.fail_other_rollout(handle, other, failure);
            }
            // The device requested the offer before a verdict announced it.
            (None, _) if self.state.is_due(handle, at) => {
                self.settle_update(handle, at, None, UpdateResult::Failed(failure as u8));
            }
            (None, _) => {}
        }
    }

    /// Records a failure of a rollout other than the device's current one.
    fn fail_other_rollout(&mut self, handle: DeviceHandle, tried: UpdateAttempt, failure: UpdateFailure) {
        let result = UpdateResult::Failed(failure as u8);
        let lot = self.state.record(handle).factory.lot;
        if let Some(rollout) = self.state.rollouts.get_mut(tried.rollout)
            && !rollout.without.contains(&lot)
        {
            rollout.recount(tried.result, result);
        }
        self.state.record_mut(handle).incidents.tried = Some(UpdateAttempt { result, ..tried });
    }

    /// The earlier rollout that an agent without plan support must finish before it starts this one.
    pub(crate) fn unfinished_before(&self, handle: DeviceHandle, at: u32) -> Option<u32> {
        let is_steered = self.state.rollouts.get(at)?.steering.is_some();
        let tried = self.state.record(handle).incidents.tried?;
        let knows = self.state.row(handle).condition & condition::KNOWS_PLANS != 0;
        let is_open = is_steered && !knows && tried.rollout != at && tried.result == UpdateResult::Open;
        (is_open && self.offered_version(tried.rollout) >= self.offered_version(at)).then_some(tried.rollout)
    }

    pub(crate) fn device_group_changed(&mut self, event: DeviceGroupChanged) -> Outcome {
        let name = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        if !(1..=GROUP_NAME_BYTES_MAX).contains(&event.group.len()) || !event.group.chars().all(name) {
            return Outcome::Declined(Decline::Malformed);
        }
        if event.joined.iter().any(|device| self.state.handle_of(device).is_none()) {
            return Outcome::Declined(Decline::UnknownDevice);
        }
        let before = self.state.groups.get(&event.group);
        let (mut devices, mut left) = (before.cloned().unwrap_or_default(), event.left);
        devices.extend(event.joined);
        devices.sort_unstable();
        devices.dedup();
        left.sort_unstable();
        devices.retain(|device| left.binary_search(device).is_err());
        let is_new = before.is_none() && !devices.is_empty();
        if devices.len() > UPDATE_CHOSEN_MAX || is_new && self.state.groups.len() >= GROUPS_MAX {
            return Outcome::Declined(Decline::Malformed);
        }
        if before.map_or(devices.is_empty(), |before| *before == devices) {
            return Outcome::Duplicate;
        }
        match devices.is_empty() {
            true => drop(self.state.groups.remove(&event.group)),
            false => drop(self.state.groups.insert(event.group, devices)),
        }
        Outcome::Accepted
    }
}

impl WorkingState {
    fn topic_of(&self, report: &UpdateReported) -> Topic {
        legacy::report_topic(self).unwrap_or_else(|| Topic::of(report))
    }

    /// Whether a device's report contains anything new.
    pub(crate) fn is_news(&self, handle: DeviceHandle, report: &UpdateReported) -> bool {
        let Some(at) = self.index.rollouts.get(&report.rollout) else { return false };
        let tried = self.record(handle).incidents.tried;
        let settled = tried.is_some_and(|tried| tried.rollout == *at && tried.result != UpdateResult::Open);
        let steering = self.rollouts.get(*at).and_then(|rollout| rollout.steering.as_deref());
        !settled
            && !self.has_doubtful_results(handle)
            && steering.is_some_and(|steering| {
                steering.is_news(handle.slot(), report, self.topic_of(report), self.stamp)
            })
    }
}

fn is_well_formed(plan: &RolloutPlan) -> bool {
    let window = |window: &UpdateWindow| {
        let UpdateWindow { from_minute, until_minute, days } = *window;
        from_minute < 1_440
            && until_minute <= 1_440
            && from_minute != until_minute
            && (1..128).contains(&days)
    };
    let ascending = |devices: &[DeviceId]| devices.windows(2).all(|pair| pair[0] < pair[1]);
    let first = plan.first.as_ref().is_none_or(|first| {
        (1..=UPDATE_CHOSEN_MAX).contains(&first.devices.len()) && ascending(&first.devices)
    });
    let offset = plan.utc_offset_minutes.is_none_or(|offset| (-14 * 60..=14 * 60).contains(&offset));
    first && offset && plan.windows.len() <= UPDATE_WINDOWS_MAX && plan.windows.iter().all(window)
}

fn clip_words(mut words: String) -> String {
    while words.len() > UPDATE_WORDS_BYTES_MAX {
        words.pop();
    }
    words
}
