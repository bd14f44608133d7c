//! Postpones the dates that would keep a customer from using the time that a pause has saved.

use anyhow::Result;
use events::time::{DAY_MILLIS, Timestamp};
use nodes_api::billing::{LicenseChanged, SelectPlan, SetCancellation};
use nodes_api::endpoints;
use nodes_client::Api;
use projector::view::{LicenseDetails, LicenseTerm};

pub(super) struct Postponement<'a> {
    license: &'a LicenseDetails,
    /// The scheduled plan, and its new start.
    downgrade: Option<(&'a str, Timestamp)>,
    /// A cancellation on the last paid day becomes one at the period end. An earlier one was meant to take time away.
    moves_cancellation: bool,
}

impl<'a> Postponement<'a> {
    /// For a license as it was before a pause from `starts` was placed, changed or lifted, and its term afterwards.
    pub(super) fn of(
        license: &'a LicenseDetails,
        starts: Option<Timestamp>,
        after: &LicenseTerm,
    ) -> Option<Self> {
        let paid_until = license.term.paid_until?;
        let saved = after.paid_until?.as_millis().checked_signed_diff(paid_until.as_millis())?;
        let downgrade = license
            .next_plan
            .as_ref()
            .filter(|next| {
                Some(next.starts) > starts
                    && license.entitlements.iter().any(|it| !next.entitlements.contains(it))
            })
            // Only a change at the end of the paid time can move back without taking any away.
            .filter(|next| {
                saved > 0 || next.starts.as_millis().abs_diff(paid_until.as_millis()) <= DAY_MILLIS
            })
            .map(|next| {
                (
                    next.name.as_str(),
                    Timestamp::from_millis(next.starts.as_millis().saturating_add_signed(saved)),
                )
            });
        let moves_cancellation = after
            .cancels_at
            .is_some_and(|end| end.plus_millis(DAY_MILLIS) > paid_until && Some(end) < after.paid_until);
        (saved != 0 && (downgrade.is_some() || moves_cancellation)).then_some(Postponement {
            license,
            downgrade,
            moves_cancellation,
        })
    }

    /// Adds the postponement to the preview of a pause, and describes it.
    pub(super) fn preview(&self, term: &mut LicenseTerm) -> String {
        let mut moved = Vec::from_iter(
            self.downgrade.map(|(plan, starts)| format!("the change to the plan {plan} moves to {starts}")),
        );
        if self.moves_cancellation {
            (term.ends, term.cancels_at) = (term.paid_until, term.paid_until);
            moved.push("the cancellation moves to the end of the paid time".to_owned());
        }
        moved.join(", and ")
    }

    pub(super) async fn apply(
        &self,
        api: &Api,
        (by, reason): (Option<String>, String),
        result: &mut LicenseChanged,
    ) -> Result<()> {
        let license = self.license.license;
        if let Some((plan, starts)) = self.downgrade {
            let request = SelectPlan {
                plan: plan.to_owned(),
                starts: Some(starts),
                by: by.clone(),
                reason: reason.clone(),
            };
            *result = api.post(endpoints::SELECT_PLAN.at(license), &request).await?;
        }
        if self.moves_cancellation {
            let request = SetCancellation { ends: None, at_period_end: true, by, reason };
            *result = api.post(endpoints::SET_CANCELLATION.at(license), &request).await?;
        }
        Ok(())
    }
}
