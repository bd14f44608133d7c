//! The description of each change of a ledger.

use super::GuardClass::{Grants, Removes};
use super::Subject::License;
use super::{Description, Guarded, describe};
use crate::vocabulary::billing::{LedgerChange, LedgerChanged};

impl LedgerChanged {
    #[deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants)]
    pub(super) fn description(&self) -> Description<'_> {
        let guarded = Guarded::LedgerChanged(self);
        let (action, guard) = match self.change {
            LedgerChange::RecordPeriod(ref period) if period.goodwill => {
                ("extend service without a payment", Grants(guarded))
            }
            // The period's plan may have fewer entitlements than the present one.
            LedgerChange::RecordPeriod(_) => ("record a payment", Removes(guarded)),
            LedgerChange::PayPeriod { .. } => ("record a payment", Grants(guarded)),
            LedgerChange::AddCredit { .. } => ("add credit", Grants(guarded)),
            LedgerChange::RedeemCode { .. } => ("redeem a code as credit", Grants(guarded)),
            LedgerChange::Refund { .. } => ("refund a payment", Removes(guarded)),
            LedgerChange::PlaceHold { .. } => ("place a hold", Removes(guarded)),
            LedgerChange::LiftHold { .. } | LedgerChange::LiftOneHold { .. } => {
                ("lift a hold", Grants(guarded))
            }
            LedgerChange::Cancel { .. } | LedgerChange::CancelAtPeriodEnd => {
                ("cancel a license", Removes(guarded))
            }
            LedgerChange::WithdrawCancellation => ("withdraw a cancellation", Grants(guarded)),
            LedgerChange::Undo { .. } => ("undo a change of a license", Removes(guarded)),
        };
        describe(action, [License(self.license)], guard)
            .by(&self.by, &self.reason)
            .about(format_args!("{}: {action}", self.license))
    }
}
