//! Converts referrals, homes and disputes when the feature level is raised.

use crate::apply::clones::code_entry::RESERVED_MILLIS;
use crate::apply::step::Step;
use crate::state::escalation::Phase;
use crate::state::handle::DeviceHandle;
use crate::vocabulary::subject::FlagSubject;
use events::limits::REKEY_REST_MILLIS;
use events::time::Timestamp;
use events::vocabulary::shared::FlagKind;

impl Step<'_> {
    /// Before feature level 14, a referral requested no approval, and could supersede the owner's token.
    pub(crate) fn upgrade_referrals(&mut self) {
        let idle = self.state.reactions.escalations.iter().filter(|(_, it)| {
            it.phase == Phase::Over
                && self.state.is_open(it.flag)
                && self.state.has_case_without_action(it.flag)
        });
        for (key, escalation) in Vec::from_iter(idle.map(|(key, it)| (key.clone(), it.clone()))) {
            if let Some(handle) =
                self.state.handle_of_subject(&key.0).filter(|handle| self.state.lacks_code(*handle))
                && let Some(policy) = self.state.policy(&key.1).filter(|policy| !policy.simulate).cloned()
            {
                if self.state.has_equal_rival(handle) {
                    self.change_floor(handle, |floor| {
                        (floor.to_open, floor.awaited) = (floor.to_continue, 0)
                    });
                }
                self.refer_to_support(handle, &policy, key, escalation);
            }
        }
    }

    /// Before feature level 15, devices had no homes, and disputes had no course.
    pub(crate) fn upgrade_homes(&mut self) {
        for handle in self.state.handles() {
            let row = self.state.row(handle);
            let login = row.places.stay().map(|stay| (stay, row.last_heard));
            let is_disputed = self.state.is_disputed(handle);
            let copied_until = self.last_sign_of_copy(handle).map(|last| last.plus_millis(RESERVED_MILLIS));
            let now = self.now;
            self.change_addresses(handle, |known| {
                known.upgrade();
                let Some(((network, since), until)) = login else { return };
                // The last login may have been a copy's, and then only proofs can make its network a home.
                let is_doubtful = is_disputed || Some(since) <= copied_until;
                if is_doubtful && known.is_empty() {
                    *known = known.with_login(network, now, now);
                    known.restart_candidates();
                } else if !is_doubtful && !known.is_empty() {
                    *known = known.with_login(network, since, until);
                }
            });
            self.limit_code_reservation(handle);
            self.keep_rekey_cooldown(handle);
            if is_disputed {
                self.upgrade_dispute(handle);
            }
        }
    }

    /// Earlier levels reserved the identity for the code without an end.
    fn limit_code_reservation(&mut self, handle: DeviceHandle) {
        if self.state.code_branch(handle).is_some() {
            let last_sign = self.last_sign_of_copy(handle).unwrap_or_default();
            self.state.reserve_code_branch_until(handle, last_sign.plus_millis(RESERVED_MILLIS));
        }
    }

    fn last_sign_of_copy(&self, handle: DeviceHandle) -> Option<Timestamp> {
        let flags = self.state.flags_of(&FlagSubject::Device(self.state.device_at(handle)));
        let signs = flags.filter(|flag| flag.kind == FlagKind::Clone || flag.is_about_usage());
        signs.map(|flag| flag.raised_at.max(flag.seen_again)).max()
    }

    /// A wait that was announced before the upgrade still ends at its time.
    fn keep_rekey_cooldown(&mut self, handle: DeviceHandle) {
        let incidents = &self.state.record(handle).incidents;
        let at = incidents.rekeyed_at;
        let is_waiting = incidents.rekey_burst == 0
            && at > Timestamp::ZERO
            && self.now < at.plus_millis(REKEY_REST_MILLIS);
        if is_waiting && !self.state.shows_no_copy(handle) {
            self.state.record_mut(handle).incidents.rekey_burst = 1;
        }
    }

    /// Earlier levels restricted all terminals without evidence. A copy that is still in use raises a new flag.
    fn upgrade_dispute(&mut self, handle: DeviceHandle) {
        self.begin_dispute(handle, self.now);
        if self.state.clone_restriction(handle).is_none() {
            return;
        }
        let case = self.state.open_clone(handle).and_then(|flag| self.state.case_of_flag(flag));
        let is_reviewed = case.is_some_and(|(_, case)| {
            case.decided.is_some()
                || case.ask.as_ref().is_some_and(|ask| ask.given.len() >= usize::from(ask.needed))
        });
        if is_reviewed {
            self.change_course(handle, |course| course.is_enforced_by_person = true);
        } else if !self.state.ownership(handle).spares_primary() {
            self.dismiss_dispute(handle, "its restriction may have stopped the owner");
        }
    }
}
