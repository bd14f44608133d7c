//! Removes a change from a ledger. Holds and cancellations keep the effect that they have had.

use super::{Entry, Fact, HoldId, Ledger, Origin};
use events::ids::LogIndex;
use events::time::Timestamp;
use events::vocabulary::billing::{End, HoldName};

impl Ledger {
    /// Removes what one log entry has recorded.
    pub(crate) fn remove_change(&mut self, change: LogIndex, now: Timestamp) {
        if !self.lacks_timeline() {
            self.resume_pauses(change, now);
        }
        // Undoing a void or a conversion recalculates, as undoing a refund does.
        let ends_cancellation =
            self.cancellation().is_some_and(|entry| entry.index == change && entry.origin == Origin::Stated);
        let interruption = self.interruption(now).filter(|_| ends_cancellation);
        self.remove_entries(change, now);
        self.entries.extend(interruption.map(|fact| Entry::new(change, now, Origin::Derived, fact)));
    }

    /// The time that was spent in a pause stays compensated.
    fn remove_entries(&mut self, change: LogIndex, now: Timestamp) {
        self.restore_renewals(change);
        for hold in self.holds().into_iter().filter(|it| it.id.name == HoldName::Pause && it.starts < now) {
            if let Some(entry) = self.entries.get_mut(hold.position).filter(|it| it.index == change) {
                // Its own reference keeps it from replacing an earlier pause.
                let id = HoldId { reference: Some(format!("undone-{change}")), ..hold.id };
                entry.fact = Fact::Hold { id, starts: hold.starts, until: hold.until.min(End::At(now)) };
                entry.origin = Origin::Derived;
            }
        }
        self.entries.retain(|entry| entry.index != change || entry.origin == Origin::Derived);
    }

    /// Splits each pause that the change has cut short. Only its second part, which starts now, returns with the undo.
    fn resume_pauses(&mut self, change: LogIndex, now: Timestamp) {
        let is_other = |entry: &Entry| entry.index != change;
        let without = self.with_entries(self.entries.iter().filter(|it| is_other(it)).cloned());
        let others =
            Vec::from_iter(self.holds().into_iter().filter(|it| is_other(&self.entries[it.position])));
        for (cut, whole) in others.into_iter().zip(without.holds()) {
            if cut.id.name != HoldName::Pause || cut.until >= whole.until || whole.starts >= now {
                continue;
            }
            let entry = &mut self.entries[cut.position];
            entry.fact = Fact::Hold { id: cut.id.clone(), starts: cut.starts, until: cut.until };
            let rest = Fact::Hold { id: cut.id, starts: now, until: whole.until };
            let rest = Entry::new(entry.index, now, entry.origin, rest);
            self.entries.extend(whole.is_open(now).then_some(rest));
        }
    }

    /// What to record before a cancellation that is in effect is moved or removed.
    pub(crate) fn interruption(&self, now: Timestamp) -> Option<Fact> {
        let starts = self.credit_stops_at().filter(|starts| *starts < now)?;
        Some(Fact::Interruption { starts, until: now })
    }
}
