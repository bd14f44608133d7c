//! When the manual lets the cluster refuse a request. Every other refusal breaks a law.

use super::action::Action::*;
use super::action::Version::V1;
use super::client::{LICENSE, Role};
use super::customer::{DAY, Dispute, NEVER};
use super::laws::Law;
use super::manual::*;
use super::office::{Cluster, Model};
use super::outcome::Stop;
use serde_json::Value;

impl<C: Cluster> Model<C> {
    /// Call it before the books record the request.
    pub fn judge_refusal(&mut self, path: &str, response: &Value) -> Stop {
        let now = self.cluster.now();
        let reason = response["reason"].as_str().unwrap_or_default();
        match [now, now + C::TOLERANCE].into_iter().find_map(|at| self.permitted_refusal(reason, at)) {
            Some(citation) => Stop::Refused(citation),
            None => {
                Stop::Broken(Law::ResponsesAreTrue, format!("{path} is refused without cause: {response}"))
            }
        }
    }

    fn permitted_refusal(&self, reason: &str, now: u64) -> Option<Citation> {
        let license = self.license().unwrap_or_default();
        let customer = &self.books.customers[self.customer];
        let device = &self.books.devices[customer.terminal];
        let is_held = license.open_holds(now).any(|hold| hold.name != "pause");
        let is_canceled = license.cancels_at.is_some_and(|ends| ends != NEVER);
        let is_staff = self.caller(LICENSE) != Role::Shop;
        let (applies, citation) = match (reason, self.action) {
            ("unknown_plan", ChangePlan(..)) => (!self.books.knows_plan(!license.has_sports), UNKNOWN_PLAN),
            ("unknown_plan", _) => (!self.books.has_catalog, UNKNOWN_PLAN),
            (
                "license_ended",
                Pause(V1, _) | Suspend | Resume | ChangePlan(V1, _) | ReplaceTerminal(V1) | Reissue,
            ) => (license.service_ends(now) == now, V1_STATE),
            ("license_suspended", Pause(V1, _) | SellTerminal) => (is_held, V1_STATE),
            ("license_cancelled", Pause(V1, _)) => (license.cancels_at.is_some(), V1_STATE),
            ("ends_later", RenewUntil(days)) => (now + days * DAY < license.ends(now), V1_DATE),
            ("ends_later", Renew(_)) => (license.paid_until(now) == NEVER, V1_DATE),
            ("ends_earlier", Cancel(V1, days)) => (license.service_ends(now) < now + days * DAY, V1_DATE),
            ("no_paid_time", SellTerminal) => (license.unused(now) == 0, V1_CONVERSION),
            ("not_applicable", SellTerminal) => (license.may_change_within_paid_time(now), V1_CONVERSION),
            ("license_endless", Card(_)) => (license.ends(now) == NEVER, CODE_STAYS_UNUSED),
            ("license_suspended", Card(_)) => (license.blocks_cards(now), CODE_STAYS_UNUSED),
            ("license_cancelled", Card(_)) => (is_canceled, CODE_STAYS_UNUSED),
            ("license_cancelled", Pay { .. } | PayOtherPlan { .. } | Credit(_) | AllowTime(_)) => {
                (is_canceled && is_staff, USELESS_PAYMENT)
            }
            ("adds_nothing", Card(_)) => (license.last_paid(now) == NEVER, CODE_STAYS_UNUSED),
            ("adds_nothing", Credit(_)) => (license.last_paid(now) == NEVER && is_staff, USELESS_PAYMENT),
            ("adds_nothing", Pay { gap, days }) => {
                ((days.cast_signed() <= -gap || license.last_paid(now) == NEVER) && is_staff, USELESS_PAYMENT)
            }
            ("adds_nothing", AllowTime(days) | PayOtherPlan { at_once: true, days }) => {
                (license.paid_until(now) >= now + days * DAY && is_staff, USELESS_PAYMENT)
            }
            ("hold_not_owned", Lift(_) | LiftLatest | Resume | Undo) => (
                license.open_holds(now).any(|hold| !hold.may_be_lifted_by(self.caller(LICENSE))),
                FOREIGN_HOLD,
            ),
            ("nothing_to_undo" | "changed_since", Undo) => (
                customer.undo.as_ref().is_some_and(|undo| undo.is_overtaken(&license, &self.books, now)),
                NOT_UNDOABLE,
            ),
            ("device_licensed", Subscribe(_) | SubscribeLater(_)) => (license.is_attached, DEVICE_TAKEN),
            ("device_stolen", _) => (device.is_stolen, DEVICE_BLOCKED),
            ("not_applicable", _) if device.is_revoked || device.is_stolen => (true, DEVICE_BLOCKED),
            ("not_applicable", Restrict(_)) => (device.restricted_until == NEVER, NOT_APPLICABLE),
            ("not_applicable", Reinstate) => (device.is_free(now), NOT_APPLICABLE),
            ("not_applicable", Command("challenge")) if device.has_confirmed_owner => (true, DISPUTED),
            ("unknown_terminal", _) => (device.was_copied_since_confirmation, CONFIRMATION_ENDED),
            ("may_be_cloned", Bind) => (device.dispute != Dispute::None || device.has_lost_writes, DISPUTED),
            ("no_answer", Command("challenge")) => (!device.has_played, NOT_APPLICABLE),
            _ => return None,
        };
        applies.then_some(citation)
    }
}
