//! Keeps customers whole while the leader distrusts a long jump of its clock. The jump may be real, so leases reach beyond
//! it. If log time then follows it, what happened during the doubt moves along.

use crate::apply::licensing::license_edit::LicenseEdit;
use crate::apply::outcome::Outcome;
use crate::apply::projector::Projector;
use crate::apply::step::{RENEWALS_APART_MILLIS, Step};
use crate::state::doubted_jump::DoubtedJump;
use crate::state::ledger::{Entry, Fact, Origin};
use events::time::Timestamp;
use events::vocabulary::ClockJumpDoubted;
use events::vocabulary::billing::End;
use std::ops::RangeInclusive;

impl Step<'_> {
    pub(crate) fn clock_jump_doubted(&mut self, event: &ClockJumpDoubted) -> Outcome {
        let known = self.state.additions.doubted_jump;
        if event.by_millis == known.by_millis {
            return Outcome::Duplicate;
        }
        // A restarted leader continues the doubt.
        let since = if known.by_millis > 0 { known.since } else { event.since };
        self.state.additions.doubted_jump = DoubtedJump { since, by_millis: event.by_millis };
        let (mut due, doubted) = (self.now, self.now.plus_millis(event.by_millis));
        for handle in self.state.handles() {
            let row = self.state.row(handle);
            if row.is_licensed() && row.lease_due <= doubted {
                self.state.renew_tokens_from(handle, due);
                due = due.plus_millis(RENEWALS_APART_MILLIS);
            }
        }
        Outcome::Accepted
    }

    /// Runs before the timers of this entry, which would end the licenses that were bought during the doubt.
    pub(crate) fn follow_doubted_jump(&mut self) {
        let (doubted, last_entry) = (self.state.additions.doubted_jump, self.state.round.last_entry);
        let millis = self.now.millis_since(last_entry).min(doubted.by_millis);
        if millis < ClockJumpDoubted::MILLIS_MIN {
            return;
        }
        self.state.additions.doubted_jump = DoubtedJump::default();
        let doubt = doubted.since..=last_entry;
        if self.state.restored_at().is_some_and(|restored| doubt.contains(&restored)) {
            self.postpone_restore(millis);
        }
        for at in 0..u32::try_from(self.state.licenses.len()).unwrap_or(u32::MAX) {
            self.postpone_purchases(at, &doubt, millis);
        }
    }

    /// The lost period of a restore lasts until the real time of that restore.
    fn postpone_restore(&mut self, millis: u64) {
        let restored = self.state.restored_at();
        self.state.quiet_until = self.state.quiet_until.plus_millis(millis);
        let lost = self.state.additions.restores.periods.last_mut();
        if let Some(lost) = lost.filter(|lost| Some(lost.until) == restored) {
            lost.until = lost.until.plus_millis(millis);
        }
    }

    /// The jump must not use up time that was bought by its length: a code's term, or credit.
    fn postpone_purchases(&mut self, at: u32, doubt: &RangeInclusive<Timestamp>, millis: u64) {
        let Some(edit) = self.state.edit_by_timer(at, "log time followed the clock") else { return };
        let mut ledger = self.state.ledger(at);
        let mut has_moved = false;
        for entry in ledger.entries.iter_mut().filter(|entry| doubt.contains(&entry.recorded)) {
            let time = match entry {
                Entry { fact: Fact::Credit { .. }, recorded, .. } => recorded,
                Entry { fact: Fact::Period { until: End::At(end), .. }, origin: Origin::Derived, .. } => end,
                _ => continue,
            };
            *time = time.plus_millis(millis);
            has_moved = true;
        }
        if has_moved {
            self.store_ledger(&LicenseEdit { before: self.state.terms(at), ..edit }, ledger, None);
        }
    }
}

impl Projector {
    /// How far the leader's distrusted clock is ahead of log time; 0 if it trusts its clock.
    #[must_use]
    pub fn doubted_jump_millis(&self) -> u64 {
        self.state.additions.doubted_jump.by_millis
    }
}
