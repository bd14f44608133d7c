//! Applies everything that is due at this entry's time.

use super::changes::Change;
use super::decide;
use super::detect::notes::Note;
use super::effects::{Effect, Notice};
use super::outcome::Outcome;
use super::step::Step;
use crate::state::breaker::PeriodCount;
use crate::state::handle::DeviceHandle;
use crate::state::row::marks;
use crate::state::timers::Timer;
use crate::vocabulary::subject::FlagSubject;
use events::ids::Slot;
use events::time::Timestamp;
use events::vocabulary::operation::{Cause, Settlement};
use events::vocabulary::shared::{FlagKind, Legitimacy, OperationKind};

impl Step<'_> {
    pub(crate) fn pass_time(&mut self) {
        self.follow_doubted_jump();
        let mut reconsider = false;
        while let Some((timer, number)) = self.state.timers.next_due(self.now) {
            match timer {
                Timer::SuspicionEnds => self.for_timer(number, Self::end_suspicion),
                Timer::DirectiveExpires => self.for_timer(number, Self::expire_orders),
                Timer::LicenseExpires => self.for_timer(number, Self::expire_license),
                Timer::HandsOffEnds => reconsider = true,
                Timer::MoveSettles => self.for_timer(number, Self::settle_move),
                Timer::SubscriptionChanges => self.for_timer(number, Self::subscription_timer_due),
                Timer::LedgerChanges => self.ledger_timer_due(number),
            }
        }
        for ban in self.state.bans.pass_time(self.now) {
            self.ban_changed(&ban.source);
            if let Cause::Flag(flag) = ban.cause {
                self.close_answered(flag, OperationKind::BanSource);
            }
        }
        reconsider |= self.state.bans.cool_downs.pass_time(self.now);
        if self.state.charts.is_over(self.now) {
            self.state.advance_charts();
        }
        self.pass_ladders();
        self.look_for_silence();
        self.pass_rollouts();
        reconsider |= self.pass_breaker_windows();
        let limits = self.state.limits();
        if self.state.breaker.pass_time(self.now, &limits) {
            self.breaker_closed();
            reconsider = true;
        }
        if reconsider {
            self.request_wanted();
        }
        self.state.buckets.forget_drained(self.now);
        self.state.additions.large_changes.pass_time(self.now);
        self.state.detection.pass_time(self.now);
        self.pass_allowances();
    }

    /// An operator resets the circuit breaker.
    pub(crate) fn breaker_reset(&mut self) -> Outcome {
        self.note(|| Note::BreakerReset);
        self.resume_held();
        let resumed = self.reset_parts_and_rules();
        let closed = self.state.breaker.reset();
        if closed {
            self.breaker_closed();
        }
        if closed || resumed {
            self.request_wanted();
        }
        Outcome::Accepted
    }

    /// An operator trips the circuit breaker.
    pub(crate) fn breaker_tripped(&mut self) -> Outcome {
        self.note(|| Note::BreakerTripped);
        if self.state.breaker.trip() {
            self.breaker_opened();
        }
        Outcome::Accepted
    }

    pub(crate) fn breaker_opened(&mut self) {
        let PeriodCount { period, restricted, limit } =
            self.state.breaker.deciding_count(self.now, &self.state.limits());
        self.notice(Notice::BreakerOpened { restricted, limit });
        self.changed(Change::AutomationStopped { restricted, limit, period, rule: None });
    }

    fn breaker_closed(&mut self) {
        self.notice(Notice::BreakerClosed);
        self.changed(Change::AutomationResumed { rule: None });
    }

    fn request_wanted(&mut self) {
        self.effects.extend(decide::wanted(self.state).into_iter().map(Effect::Want));
        self.effects.extend(self.state.wanted_bans().into_iter().map(Effect::WantBan));
    }

    /// Sets the end of a suspicion. A device has one timer for it, however often the end moves, so that repeated
    /// forks cannot fill the memory with timers.
    pub(crate) fn suspect_until(&mut self, handle: DeviceHandle, until: Timestamp) {
        let record = self.state.record_mut(handle);
        let before = std::mem::replace(&mut record.incidents.suspect_until, until);
        if before == Timestamp::ZERO {
            self.state.timers.set(until, Timer::SuspicionEnds, handle.slot());
        }
    }

    /// Ends the suspicion of an unconfirmed fork. A proven clone stays.
    fn end_suspicion(&mut self, handle: DeviceHandle) {
        let record = self.state.record_mut(handle);
        let until = record.incidents.suspect_until;
        if until > self.now {
            return self.state.timers.set(until, Timer::SuspicionEnds, handle.slot());
        }
        if until == Timestamp::ZERO {
            return;
        }
        let subject = FlagSubject::Device(record.factory.device);
        record.incidents.suspect_until = Timestamp::ZERO;
        // The challenge for a usage flag ends with that flag.
        let asked = self.state.challenge_at(handle).and_then(|asked| self.state.usage_flag_of(asked.order));
        if self.state.open_flag(FlagKind::Clone, &subject).is_none()
            && !asked.is_some_and(|at| self.state.is_open(at))
        {
            self.end_dispute(handle);
            self.heal_forks(handle);
            if self.state.legitimacy_at(handle) == Legitimacy::Suspect {
                self.set_legitimacy(handle, self.normal_legitimacy(handle));
            }
        }
    }

    fn heal_forks(&mut self, handle: DeviceHandle) {
        let (row, record) = self.state.device_mut(handle);
        record.session.heal(self.now);
        row.set(marks::FORKED, false);
    }

    /// Forgets former forks, after an operator checked them.
    pub(crate) fn forget_forks(&mut self, handle: DeviceHandle) {
        let (row, record) = self.state.device_mut(handle);
        record.session.forks.clear();
        row.set(marks::FORKED, false);
    }

    /// Completes expired directives, and lifts a restriction that has ended.
    fn expire_orders(&mut self, handle: DeviceHandle) {
        let record = self.state.record(handle);
        let is_over = |expires: Timestamp| expires > Timestamp::ZERO && expires <= self.now;
        let over: Vec<_> =
            record.directives.iter().map(|d| d.view).filter(|d| is_over(d.expires)).map(|d| d.id).collect();
        let bound_by = record.incidents.bound_by.and_then(|at| self.state.operations.get(at));
        let lifted = bound_by.is_some_and(|operation| is_over(operation.directive.expires));
        let ended = |at: &u32| {
            self.state.operations.get(*at).is_some_and(|operation| is_over(operation.directive.expires))
        };
        let license_held = record.incidents.license_held_by.filter(ended);
        let throttled = record.incidents.throttle.map(|throttle| throttle.by).filter(ended);
        for id in over {
            self.settle(handle, id, Settlement::Expired);
        }
        if lifted {
            self.unbind(handle);
        }
        if let Some(order) = license_held {
            self.release_license(handle);
            self.close_answered_by(order);
        }
        if let Some(order) = throttled {
            self.end_throttle(handle);
            self.close_answered_by(order);
        }
        self.lift_others(handle);
        self.end_outlived(handle);
        self.ask_again_after_outage(handle);
        self.weigh_claims(handle);
        self.review_dispute(handle);
    }

    fn expire_license(&mut self, handle: DeviceHandle) {
        let Some(at) = self.state.record(handle).license else { return };
        let is_over = |expires: Timestamp| expires > Timestamp::ZERO && expires <= self.now;
        if self.state.licenses.get(at).is_some_and(|license| is_over(license.service_ends())) {
            self.preserve_suspension(at);
            self.end_license(at);
        }
    }

    fn subscription_timer_due(&mut self, handle: DeviceHandle) {
        self.end_pause_when_due(handle);
        if let Some(license) = self.state.record(handle).license {
            self.start_plan_when_due(license);
        }
    }

    /// Acts on the device whose slot is a timer's number.
    fn for_timer(&mut self, number: u32, act: impl FnOnce(&mut Self, DeviceHandle)) {
        if let Some(handle) = self.state.stored_handle(Slot(number)) {
            act(self, handle);
        }
    }
}
