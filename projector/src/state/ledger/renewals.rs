//! A renewal's date includes the credit that the license had, so a refund of that credit shortens the renewal.

use super::{Entry, Fact, Ledger, RENEWAL_PREFIX};
use events::ids::LogIndex;
use events::time::Timestamp;
use events::vocabulary::billing::End;

impl Ledger {
    /// Acts on the last entry, if that is a refund. A refunded period shortens nothing, because the renewal may have paid for the same
    /// time again.
    pub(crate) fn take_refund_from_renewals(&mut self) {
        let Some(refund) = self.entries.last().filter(|it| it.fact.refund_reference().is_some()).cloned()
        else {
            return;
        };
        let is_its_credit = |fact: &Fact| {
            matches!(fact, Fact::Credit { .. }) && fact.payment_reference() == refund.fact.refund_reference()
        };
        let Some(credit) = self.facts().position(is_its_credit) else { return };
        let mut unrefunded = self.clone();
        unrefunded.entries.pop();
        for renewal in unrefunded.entries[credit..].iter().filter(|it| unrefunded.is_paid_renewal(it)) {
            let millis = unrefunded.unused_before(renewal).saturating_sub(self.unused_before(renewal));
            if millis > 0
                && let Some(end) = self.renewal_end(renewal.index)
            {
                let millis = millis.min(end.millis_since(renewal.recorded));
                *end = Timestamp::from_millis(end.as_millis() - millis);
                let fact = Fact::RenewalShortened { renewal: renewal.index, millis };
                self.entries.push(Entry { fact, ..refund.clone() });
            }
        }
    }

    /// Gives back what the refund at this log index has taken.
    pub(super) fn restore_renewals(&mut self, refund: LogIndex) {
        for entry in Vec::from_iter(self.entries.iter().filter(|it| it.index == refund).cloned()) {
            if let Fact::RenewalShortened { renewal, millis } = entry.fact
                && let Some(end) = self.renewal_end(renewal)
            {
                *end = end.plus_millis(millis);
            }
        }
    }

    /// Whether a later entry has replaced the time of this payment, or has included it.
    pub(crate) fn is_superseded(&self, position: usize) -> bool {
        position < self.first_effective()
            || self.entries[position].fact.may_give_credit()
                && self.entries[position..].iter().any(|it| self.is_paid_renewal(it))
    }

    /// Whether a later import has continued the time of this one. It recorded only what was missing, so it depends on this one.
    pub(crate) fn is_continued_import(&self, position: usize) -> bool {
        let imports = |entry: &Entry| entry.fact.payment_reference().is_some_and(super::is_import);
        let own = &self.entries[position];
        imports(own) && self.entries[position..].iter().any(|later| later.index > own.index && imports(later))
    }

    pub(super) fn is_paid_renewal(&self, entry: &Entry) -> bool {
        matches!(entry.fact, Fact::Renewal { .. })
            && !self.is_refunded(&format!("{RENEWAL_PREFIX}{}", entry.index))
    }

    /// The paid time that was left just before a renewal, without all that has been refunded by now.
    fn unused_before(&self, renewal: &Entry) -> u64 {
        let counts = |it: &&Entry| it.index < renewal.index || it.fact.refund_reference().is_some();
        self.with_entries(self.entries.iter().filter(counts).cloned()).status(renewal.recorded).unused_millis
    }

    fn renewal_end(&mut self, renewal: LogIndex) -> Option<&mut Timestamp> {
        self.entries.iter_mut().filter(|it| it.index == renewal).find_map(|it| match &mut it.fact {
            Fact::Period { until: End::At(end), .. } => Some(end),
            _ => None,
        })
    }
}
