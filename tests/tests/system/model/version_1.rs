//! The requests of API version 1, which only nodes of earlier releases take. Before feature level 16, a run logs their
//! events directly, so that their results meet the upgrade. From that level on, each is replaced by its successor.

use super::action::Action::*;
use super::action::Step;
use super::action::Version::{V1, V2};
use super::client::Role;
use super::customer::DAY;
use super::office::{Cluster, Model, items, text};
use super::outcome::Outcome;
use events::time::Timestamp;
use events::vocabulary::{
    Event, LicenseCancelled, LicenseChangeUndone, LicensePaused, LicenseRenewed, LicenseResumed,
    LicenseSuspended, LicenseTokenRecalled, LicenseToppedUp, LicenseTransferred, PlanChanged,
};
use serde_json::{Value, json};

impl<C: Cluster> Model<C> {
    /// The step that is taken in place of this one.
    pub fn available(&mut self, Step(customer, role, action): Step) -> Step {
        let now = self.cluster.now();
        let license = self.books.customers[customer].license.clone().unwrap_or_default();
        let active = || license.holds.iter().filter(|hold| hold.time.contains(&now));
        // Those nodes sent the ledger's own events for a hold that has an owner.
        let is_owned = matches!(action, Pause(..) | Resume) && active().any(|hold| hold.owner.is_some());
        let successor = match action {
            Card(V1) => Card(V2),
            Renew(days) | RenewUntil(days) => Pay { gap: 0, days },
            Pause(V1, days) => Pause(V2, days),
            Suspend => Hold("unpaid"),
            Resume => Lift(active().next().map_or("suspension", |hold| hold.name)),
            Cancel(V1, days) => Cancel(V2, days),
            ChangePlan(V1, days) => ChangePlan(V2, days),
            ReplaceTerminal(V1) => ReplaceTerminal(V2),
            _ => return Step(customer, role, action),
        };
        match self.books.has_timeline() || is_owned {
            true => Step(customer, role, successor),
            false => Step(customer, Role::Usual, action),
        }
    }

    /// Returns the log index, if anything changed.
    pub fn log_request(&mut self, route: &str, body: &Value) -> Outcome<Option<u64>> {
        let path = format!("/v1/licenses/{}", self.license()?.id);
        let (known, reason) = (self.get(&path), self.reason_for(&path));
        let (license, by) = (text(&known["license"]).parse().unwrap(), "an earlier release".to_owned());
        let time = |name: &str| Timestamp::from_millis(body[name].as_u64().unwrap_or(0));
        let device = text(&known["device"]).parse().unwrap();
        let recall = LicenseTokenRecalled { license, device, by: by.clone(), reason: reason.clone() };
        let event: Event = match route {
            "renew" => LicenseRenewed { license, expires: time("expires"), by, reason }.into(),
            "pause" => LicensePaused { license, until: time("until"), by, reason }.into(),
            "suspend" => LicenseSuspended { license, by, reason }.into(),
            "resume" => LicenseResumed { license, by, reason }.into(),
            "undo" => {
                LicenseChangeUndone { license, change: body["change"].as_u64().unwrap(), by, reason }.into()
            }
            "cancel" => {
                let (asked, expires) = (time("ends").as_millis(), known["expires"].as_u64().unwrap());
                let ends = if (expires..=expires + DAY).contains(&asked) { expires } else { asked };
                LicenseCancelled { license, ends: Timestamp::from_millis(ends), by, reason }.into()
            }
            "top-up" => {
                let code = self.cluster.keyring().code_digest(&text(&body["code"]).parse().unwrap());
                LicenseToppedUp { license, code, by, reason }.into()
            }
            "transfer" => LicenseTransferred {
                license,
                from: device,
                to: text(&body["to"]).parse().unwrap(),
                by,
                reason,
            }
            .into(),
            _ => {
                let (name, entitlements) =
                    (text(&body["name"]), items(&body["entitlements"]).map(text).collect());
                PlanChanged { license, name, entitlements, starts: time("starts"), by, reason }.into()
            }
        };
        let recalls = matches!(route, "suspend" | "transfer") && known["unassigned"] != true;
        let events = Vec::from_iter([event].into_iter().chain(recalls.then(|| recall.into())));
        let (index, outcome) = self.cluster.log(&events);
        self.trace.push(format!("    logged {route} {body} -> {outcome:?}"));
        match outcome {
            projector::Outcome::Declined(why) => Err(self.judge_refusal(route, &json!({ "reason": why }))),
            outcome => Ok((outcome != projector::Outcome::Duplicate).then_some(index)),
        }
    }
}
