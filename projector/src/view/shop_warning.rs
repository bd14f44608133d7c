//! Warns staff who change a license that a shop may bill.

use crate::apply::projector::Projector;
use crate::vocabulary::CodeKind;
use events::vocabulary::LedgerChanged;
use events::vocabulary::billing::{HoldAuthority, HoldName, LedgerChange};

/// What staff must know before they `cancel` or `pause` a subscription.
#[must_use]
pub fn shop_advice(verb: &str) -> String {
    format!("if a shop bills this license, {verb} the subscription there, or it keeps charging the customer")
}

impl Projector {
    /// Muster tells no shop about a cancellation or a pause, so the shop would keep charging.
    #[must_use]
    pub fn shop_warning(&self, event: &LedgerChanged) -> Option<String> {
        let verb = match event.change {
            LedgerChange::Cancel { .. } | LedgerChange::CancelAtPeriodEnd => "cancel",
            LedgerChange::PlaceHold { name: HoldName::Pause, .. } => "pause",
            _ => return None,
        };
        let state = &self.state;
        let at =
            state.license_by_id(&event.license).filter(|_| event.actor.authority != HoldAuthority::None)?;
        let is_subscription = state.batch_of(state.licenses.get(at)?)?.kind == CodeKind::Direct;
        (is_subscription && state.ledger(at).is_billed(state.stamp)).then(|| shop_advice(verb))
    }
}
