//! The billing actions of feature level 14: grace periods, plans on periods, goodwill, add-ons that end, and single holds.

use super::action::Action::{self, *};
use super::action::Days;
use super::action::Version::{self, V2};
use super::client::{LICENSE, SELL};
use super::customer::{DAY, NEVER};
use super::license::{Hold, License, PaymentKind};
use super::manual::{NO_END, NO_PAUSE};
use super::office::{Cluster, Model, pending_change};
use super::outcome::{Outcome, Stop, require};
use serde_json::json;

impl<C: Cluster> Model<C> {
    pub fn set_grace(&mut self, days: Days) -> Outcome {
        for (name, entitlements) in [false, true].map(|has_sports| self.books.plan(has_sports)) {
            let plan = json!({ "name": name, "entitlements": entitlements, "grace_seconds": days * 86_400 });
            if let Some(change) = pending_change(&self.submit(SELL, "/v2/plans", plan)?) {
                self.approve(self.caller(SELL), &change)?;
            }
        }
        self.books.has_catalog = true;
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
        let reference = self.name("invoice");
        match action {
            PayOtherPlan { at_once, days } => {
                let starts = if at_once { now } else { license.last_paid(now) };
                require(starts != NEVER, NO_END)?;
                let starts = starts - C::OVERLAP;
                let until = starts + days * DAY;
                let has_sports = license.name_other_plan();
                let body = json!({ "reference": reference, "starts": starts, "until": until, "plan": self.books.plan(has_sports).0 });
                license.add_period(PaymentKind::Recurring, Some(reference), now, starts..until);
                license.names_plans = true;
                self.change(V2, "payments", body)
            }
            AllowTime(days) => {
                let until = now + days * DAY;
                license.add_period(PaymentKind::Goodwill, Some(reference.clone()), now, now..until);
                let body = json!({ "reference": reference, "starts": now, "until": until, "goodwill": true });
                self.change(V2, "payments", body)
            }
            CancelAtPeriodEnd => {
                license.cancel(now, Some(NEVER));
                self.change(V2, "cancellation", json!({ "at_period_end": true }))
            }
            GiveAddOn(days) => {
                let until = now + days * DAY;
                license.add_on_until = license.add_on_until.max(until);
                self.change(V2, "add-ons", json!({ "add_ons": ["kids"], "until": until }))
            }
            AddPause => {
                let time = now + DAY..now + 5 * DAY;
                let body = json!({ "name": "pause", "reference": reference, "starts": time.start, "until": time.end });
                let index =
                    self.write(LICENSE, &format!("/v2/licenses/{}/holds", license.id), body)?["index"]
                        .as_u64();
                license.pause(
                    now,
                    Hold { index, ..Hold::new("pause", Some(self.caller(LICENSE)), time) },
                    |_| false,
                );
                Ok(None)
            }
            LiftLatest => {
                let index = license
                    .open_holds(now)
                    .filter_map(|hold| hold.index)
                    .last()
                    .ok_or(Stop::Skipped(NO_PAUSE))?;
                license.lift(now, |hold| hold.index == Some(index));
                self.change(V2, "holds/lift", json!({ "name": "pause", "index": index })).map(|_| None)
            }
            _ => panic!("{action:?} is not a change of terms"),
        }
    }
}
