//! Validates holds and lifts, and says who may lift a hold.

use super::ledger_changes::{MALFORMED, checked};
use super::legacy;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::working_state::WorkingState;
use crate::state::ledger::{Entry, Fact, Hold, HoldId, Ledger, Origin};
use crate::text::clip;
use events::time::{DAY_MILLIS, Timestamp};
use events::vocabulary::billing::{Actor, End, HoldAuthority, HoldName, LedgerChange};

/// The reference of a further pause whose request had none is this prefix and a log index.
const SEPARATE_PREFIX: &str = "separate-";

/// The reseller of a shop's token, if the caller's name is `shop NAME` or `shop NAME (RESELLER)`.
pub(super) fn shop_of(caller: &str) -> Option<Option<&str>> {
    let name = caller.strip_prefix("shop ")?;
    Some(name.strip_suffix(')').and_then(|name| name.rsplit_once(" (")).map(|(_, reseller)| reseller))
}

impl WorkingState {
    pub(super) fn may_lift(&self, actor: &Actor, hold: &HoldId) -> bool {
        hold.may_be_lifted_by(actor) || self.is_of_same_shop(actor, hold)
    }

    /// A shop's holds belong to its role and reseller, so that they outlast a token.
    fn is_of_same_shop(&self, actor: &Actor, hold: &HoldId) -> bool {
        let shop = shop_of(&actor.name).filter(|_| actor.authority == HoldAuthority::None);
        !legacy::isolates_holds(self) && shop.is_some() && shop == hold.owner.as_deref().and_then(shop_of)
    }

    fn own_hold(
        &self,
        ledger: &Ledger,
        actor: &Actor,
        name: HoldName,
        reference: Option<&str>,
    ) -> Result<HoldId, Outcome> {
        let known = ledger.facts().rev().find_map(|fact| match fact {
            Fact::Hold { id, .. } | Fact::Lift { id }
                if (id.name, id.reference.as_deref()) == (name, reference) =>
            {
                self.is_of_same_shop(actor, id).then(|| id.owner.clone())
            }
            _ => None,
        });
        let owner = known.unwrap_or_else(|| Some(clip(&actor.name)));
        Ok(HoldId { name, owner, reference: reference.map(checked).transpose()? })
    }

    /// The hold that a request places or changes.
    pub(super) fn hold_id(
        &self,
        ledger: &Ledger,
        actor: &Actor,
        name: HoldName,
        reference: Option<&str>,
    ) -> Result<HoldId, Outcome> {
        let id = self.own_hold(ledger, actor, name, reference)?;
        // A customer who changes the dates of a pause may reach another support agent.
        let is_same_pause = |other: &HoldId| {
            other.name == HoldName::Pause
                && (other.name, &other.reference) == (id.name, &id.reference)
                && self.may_lift(actor, other)
        };
        let known = ledger.open_holds(self.stamp).map(|hold| hold.id).find(is_same_pause);
        Ok(known.filter(|_| reference.is_some() && !legacy::keeps_pauses_apart_by_owner(self)).unwrap_or(id))
    }

    pub(super) fn hold(
        &self,
        ledger: &Ledger,
        actor: &Actor,
        mut id: HoldId,
        starts: Timestamp,
        until: End,
    ) -> Result<Vec<Fact>, Outcome> {
        let is_outdated = id.reference.is_some() && (ledger.was_lifted(&id) || until <= End::At(self.stamp))
            || actor.authority == HoldAuthority::None && self.is_settled(ledger, &id);
        let is_plain = id.name == HoldName::Pause && id.reference.is_none();
        let open = Vec::from_iter(ledger.open_holds(self.stamp));
        let is_repeated = |hold: &Hold| {
            (hold.id == id || is_plain && self.is_separate_pause(&hold.id) && hold.id.owner == id.owner)
                && (hold.starts.max(self.stamp), hold.until) == (starts, until)
        };
        if is_outdated || open.iter().any(is_repeated) {
            return Ok(Vec::new());
        }
        let is_pause = id.name == HoldName::Pause;
        if until <= End::At(starts) || is_pause && until == End::Never || id.name == HoldName::Suspension {
            return Err(MALFORMED);
        }
        // A pause without a reference changes the dates of those that it overlaps.
        let is_replaced = |hold: &Hold| {
            let overlaps = End::At(hold.starts) < until && End::At(starts) < hold.until;
            let has_no_reference = hold.id.name == HoldName::Pause && hold.id.reference.is_none();
            is_plain
                && (has_no_reference || self.is_separate_pause(&hold.id))
                && self.may_lift(actor, &hold.id)
                && (overlaps || legacy::isolates_holds(self))
        };
        let (replaced, kept): (Vec<_>, Vec<_>) = open.into_iter().partition(is_replaced);
        let mut facts =
            Vec::from_iter(replaced.into_iter().filter(|it| it.id != id).map(|it| Fact::Lift { id: it.id }));
        if is_plain && kept.iter().any(|hold| hold.id == id) && !legacy::isolates_holds(self) {
            id.reference = Some(format!("{SEPARATE_PREFIX}{}", self.applied));
        }
        facts.push(Fact::Hold { id, starts, until });
        if is_pause && self.outlasts_cancellation(ledger, &facts) {
            facts.insert(0, Fact::CancellationAtPeriodEnd);
        }
        Ok(facts)
    }

    pub(crate) fn is_separate_pause(&self, hold: &HoldId) -> bool {
        hold.name == HoldName::Pause
            && hold.reference.as_ref().is_some_and(|reference| reference.starts_with(SEPARATE_PREFIX))
            && !legacy::isolates_holds(self)
    }

    /// Whether a pause moves paid time beyond a cancellation on the last paid day. An earlier one was meant to take time away.
    fn outlasts_cancellation(&self, ledger: &Ledger, pause: &[Fact]) -> bool {
        let ends =
            ledger.cancellation_date().filter(|ends| *ends > self.stamp && !legacy::isolates_holds(self));
        ends.is_some_and(|ends| {
            let added =
                pause.iter().map(|fact| Entry::new(self.applied, self.stamp, Origin::Stated, fact.clone()));
            let paused = ledger.with_entries(ledger.entries.iter().cloned().chain(added));
            let [before, after] =
                [ledger, &paused].map(|it| it.paid_stretches().last().map_or(0, |time| time.end));
            before < ends.as_millis().saturating_add(DAY_MILLIS) && before.max(ends.as_millis()) < after
        })
    }

    /// Whether the hold is for an invoice that has been paid.
    fn is_settled(&self, ledger: &Ledger, hold: &HoldId) -> bool {
        let payment = hold.reference.as_ref().and_then(|reference| ledger.payment(reference));
        payment.is_some_and(|payment| self.settles(ledger, payment, hold))
    }

    fn settles(&self, ledger: &Ledger, payment: &Fact, hold: &HoldId) -> bool {
        hold.name == HoldName::Unpaid
            && !legacy::isolates_holds(self)
            && !matches!(payment, Fact::Period { terms, .. } if terms.is_goodwill)
            && hold
                .reference
                .as_deref()
                .is_some_and(|it| payment.payment_reference() == Some(it) && !ledger.is_refunded(it))
    }

    /// A payment lifts the hold `unpaid` that has its reference.
    pub(super) fn lifts_by_payment(&self, ledger: &Ledger, payment: &Fact) -> Vec<Fact> {
        let settled = ledger.open_holds(self.stamp).filter(|hold| self.settles(ledger, payment, &hold.id));
        settled.map(|hold| Fact::Lift { id: hold.id }).collect()
    }

    /// Whether a card's time would run down without service. A license that has ended starts again without the suspension of
    /// API version 1.
    pub(crate) fn blocks_cards(&self, at: u32) -> bool {
        let has_ended = self.licenses.get(at).is_some_and(|license| license.has_ended());
        !legacy::accepts_useless_payments(self)
            && self.has_active_hold(at, |hold| {
                hold.name != HoldName::Pause && !(has_ended && hold.owner.is_none())
            })
    }

    /// A policy's suspension belongs to the device's case, and is not in the ledger.
    pub(crate) fn lifts_policy_suspension(&self, at: u32, change: &LedgerChange) -> bool {
        matches!(change, LedgerChange::LiftHold { name: Some(HoldName::Suspension), reference: None })
            && self.is_suspended_by_policy(at)
            && !legacy::isolates_holds(self)
    }

    pub(super) fn lifts(
        &self,
        ledger: &Ledger,
        actor: &Actor,
        name: Option<HoldName>,
        reference: Option<&str>,
    ) -> Result<Vec<Fact>, Outcome> {
        let meant = ledger.open_holds(self.stamp).filter(|hold| {
            name.map_or(hold.is_active(self.stamp), |name| hold.id.name == name)
                && (reference.is_none() || hold.id.reference.as_deref() == reference)
        });
        let (mut lifted, foreign): (Vec<_>, Vec<_>) =
            meant.map(|hold| hold.id).partition(|hold| self.may_lift(actor, hold));
        if lifted.is_empty() && !foreign.is_empty() {
            return Err(Outcome::Declined(Decline::HoldNotOwned));
        }
        if let Some(name) = name.filter(|_| lifted.is_empty() && reference.is_some()) {
            lifted.extend(
                Some(self.own_hold(ledger, actor, name, reference)?).filter(|id| !ledger.was_lifted(id)),
            );
        }
        Ok(lifted.into_iter().map(|id| Fact::Lift { id }).collect())
    }
}
