//! The billing actions of feature level 14: grace periods, plans on periods, goodwill, add-ons that end, and single holds.

use super::action::Action::{self, *};
use super::action::Days;
use super::action::Version::{self, V2};
use super::client::{LICENSE, Role, SELL};
use super::customer::{DAY, Hold, License, NEVER};
use super::office::{Cluster, Model, pending_change};
use super::promise::{Outcome, Promise, Stop, require};
use serde_json::json;

impl<C: Cluster> Model<C> {
    pub fn set_grace(&mut self, days: Days) -> Outcome {
        require(self.books.level >= 14 && self.role == Role::Usual && !self.books.has_merged_pause)?;
        for (name, entitlements) in [false, true].map(|has_sports| self.books.plan(has_sports)) {
            let plan = json!({ "name": name, "entitlements": entitlements, "grace_seconds": days * 86_400 });
            if let Some(change) = pending_change(&self.submit(SELL, "/v2/plans", plan)?) {
                self.approve(self.caller(SELL), &change)?;
            }
        }
        self.books.grace = days * DAY;
        self.books.customers.iter_mut().flat_map(|it| &mut it.license).for_each(|it| it.grace = days * DAY);
        Ok(())
    }

    pub fn edit_terms(
        &mut self,
        action: Action,
        license: &mut License,
        now: u64,
    ) -> Outcome<Option<(Version, u64)>> {
        require(self.books.level >= 14)?;
        let reference = self.name("invoice");
        match action {
            PayOtherPlan { at_once, days } => {
                let starts = if at_once { now } else { license.last_paid(now) };
                require(starts != NEVER)?;
                let starts = starts - C::OVERLAP;
                let until = starts + days * DAY;
                let has_sports = !license.has_sports_at(now);
                let body = json!({ "reference": reference, "starts": starts, "until": until, "plan": self.books.plan(has_sports).0 });
                license.add_invoice(Some(reference), now, starts..until, true).has_sports = Some(has_sports);
                Promise::PaidTime.needs(self.change(V2, "payments", body))
            }
            AllowTime(days) => {
                let until = now + days * DAY;
                license.add_goodwill(now, now..until);
                let body = json!({ "reference": reference, "starts": now, "until": until, "goodwill": true });
                Promise::PaidTime.needs(self.change(V2, "payments", body))
            }
            CancelAtPeriodEnd => {
                license.cancels_at = Some(NEVER);
                self.change(V2, "cancellation", json!({ "at_period_end": true }))
            }
            GiveAddOn(days) => {
                license.add_on_until = now + days * DAY;
                self.change(V2, "add-ons", json!({ "add_ons": ["kids"], "until": license.add_on_until }))
            }
            AddPause => {
                let time = now + DAY..now + 5 * DAY;
                let body = json!({ "name": "pause", "reference": reference, "starts": time.start, "until": time.end });
                let index = self.change(V2, "holds", body)?.map(|(_, index)| index);
                license.holds.push(Hold {
                    name: "pause",
                    owner: Some(self.caller(LICENSE)),
                    time,
                    keeps_paid_time: true,
                    index,
                });
                Ok(None)
            }
            LiftLatest => {
                let index =
                    license.open_holds(now).filter_map(|hold| hold.index).last().ok_or(Stop::Skipped)?;
                license.lift(now, |hold| hold.index == Some(index));
                self.change(V2, "holds/lift", json!({ "name": "pause", "index": index })).map(|_| None)
            }
            _ => panic!("{action:?} is not a change of terms"),
        }
    }
}
