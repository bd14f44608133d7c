//! The endpoint that changes a list of licenses. Each row becomes the event that the route for one license would write.

use super::codes;
use crate::api::ApiState;
use crate::api::billing::ledger::{hold_name, require_liftable};
use crate::api::http::extract::Write;
use crate::api::http::refusal::{ApiResult, Refused, each_row};
use crate::api::writes::rows::commit_rows;
use crate::api::writes::write::author_and_reason;
use axum::Json;
use events::ids::LicenseId;
use events::time::{DAY_MILLIS, Timestamp};
use events::vocabulary::billing::{Actor, End, HoldName, LedgerChange, PlanSelection};
use events::vocabulary::{CodeVoided, Event, LedgerChanged, PlanSelected};
use nodes_api::roles::Right;
use nodes_api::{ChangeLicenses, LicenseAction, LicenseRow, ROWS_MAX, RowsDone};
use projector::Decline;
use std::collections::BTreeSet;

/// What the rows of a request share.
struct List<'a> {
    state: &'a ApiState,
    actor: Actor,
    hold: Option<HoldName>,
    by: String,
    reason: String,
}

pub(in crate::api) async fn change_licenses(
    state: ApiState,
    Write { body, caller, key, .. }: Write<ChangeLicenses>,
) -> ApiResult<RowsDone> {
    Refused::unless_some("changes", "licenses", body.changes.len(), ROWS_MAX)?;
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    if body.changes.iter().any(|row| row.action == LicenseAction::Void) {
        caller.require(&state, Right::Void)?;
    }
    if body.changes.iter().any(|row| row.action != LicenseAction::Void) {
        state.refuse_reseller("any action but `void` here")?;
    }
    let hold = body.hold.map(|name| hold_name(&name, &HoldName::ALL)).transpose()?;
    let list = List { state: &state, actor: caller.actor(&state), hold, by, reason };
    let mut named = BTreeSet::new();
    let rows = each_row(body.changes, |row| match named.insert(row.license) {
        true => Ok((codes::of_id(&row.license), vec![list.event(row)?])),
        false => Err(Refused::malformed(format!("{} appears twice", row.license))),
    })?;
    let warn = |events: &[Event]| state.read(|projector| projector.license_warning(events.first()?));
    let warnings: Vec<_> = rows.iter().map(|(_, events)| warn(events)).collect();
    let mut done = commit_rows(&state, key, rows, Decline::UnknownLicense).await?;
    for (row, warning) in done.rows.iter_mut().zip(warnings) {
        row.warning = warning.filter(|_| row.refused.is_none());
    }
    Ok(Json(done))
}

impl List<'_> {
    fn event(&self, LicenseRow { license, action, ends, plan }: LicenseRow) -> Result<Event, Refused> {
        if plan.is_some() != (action == LicenseAction::ChangePlan) {
            return Err(Refused::malformed("`change_plan` requires `plan`, and no other action accepts it"));
        }
        let (by, reason) = (self.by.clone(), self.reason.clone());
        let change = match (action, ends) {
            (LicenseAction::Renew, Some(ends)) => LedgerChange::PayPeriod {
                reference: self.reference(&license, "renewal", ends),
                starts: None,
                until: End::from_expiry(ends),
            },
            (LicenseAction::Renew, None) => {
                return Err(Refused::malformed("`renew` requires `ends`; 0 means no expiry"));
            }
            (LicenseAction::Cancel, _) => LedgerChange::Cancel {
                ends: ends.map(|ends| self.cancellation_date(&license, ends)).transpose()?,
            },
            (LicenseAction::Pause, Some(until)) => LedgerChange::PlaceHold {
                name: HoldName::Pause,
                reference: Some(self.reference(&license, "pause", until)),
                starts: None,
                until: End::At(until),
            },
            (LicenseAction::Pause, None) => return Err(Refused::malformed("`pause` requires `ends`")),
            (_, Some(_)) => {
                return Err(Refused::malformed("only `renew`, `cancel` and `pause` accept `ends`"));
            }
            (LicenseAction::Suspend, None) => {
                let name = self.hold.unwrap_or(HoldName::Unpaid);
                LedgerChange::PlaceHold { name, reference: None, starts: None, until: End::Never }
            }
            (LicenseAction::Resume, None) => {
                let (name, reference) =
                    self.hold.map_or_else(|| self.resumed_hold(&license), |it| (it, None));
                require_liftable(self.state, &license, name)?;
                LedgerChange::LiftHold { name: Some(name), reference }
            }
            (LicenseAction::ChangePlan, None) => {
                let (name, entitlements) =
                    codes::plan_for_change(self.state, &license, plan.unwrap_or_default())?;
                let selection = PlanSelection::Plan { name, entitlements, starts: None };
                return Ok(PlanSelected { license, selection, by, reason }.into());
            }
            (LicenseAction::Void, None) => {
                return Ok(CodeVoided { code: codes::of_id(&license), reason }.into());
            }
        };
        Ok(LedgerChanged { license, change, actor: self.actor.clone(), by, reason }.into())
    }

    /// The hold that `suspend` has placed, at any feature level, or else the present pause with its reference.
    fn resumed_hold(&self, license: &LicenseId) -> (HoldName, Option<String>) {
        let details = self.state.read(|projector| projector.license_details(license));
        let holds = details.map(|it| it.holds).unwrap_or_default();
        let is_open = |name: &HoldName| holds.iter().any(|it| it.name == name.as_str() && it.is_open());
        let suspension = [HoldName::Unpaid, HoldName::Suspension].into_iter().find(is_open);
        let pause = holds.iter().find(|it| it.name == HoldName::Pause.as_str() && it.status == "active");
        match (suspension, pause) {
            (None, Some(pause)) => (HoldName::Pause, pause.reference.clone()),
            _ => (suspension.unwrap_or(HoldName::Unpaid), None),
        }
    }

    /// A reference that was refunded or lifted has no effect again, so only one that is still in effect is repeated.
    fn reference(&self, license: &LicenseId, kind: &str, end: Timestamp) -> String {
        let prefix = format!("{kind}-{}-", end.as_millis() / 1_000);
        let Some(details) = self.state.read(|projector| projector.license_details(license)) else {
            return prefix;
        };
        let payments =
            details.payments.into_iter().filter(|it| !it.refunded && !it.superseded).map(|it| it.reference);
        let holds = details.holds.into_iter().filter(|it| it.is_open()).map(|it| it.reference);
        let known = payments.chain(holds).flatten().find(|it| it.starts_with(&prefix));
        known.unwrap_or_else(|| format!("{prefix}{}", details.version))
    }

    /// For `renew`, 0 means no end, and a small number is a time in seconds. Neither must end a license at once.
    ///
    /// A caller that means the last paid day sends the end of that day, which is some hours after the end of the license.
    fn cancellation_date(&self, license: &LicenseId, ends: Timestamp) -> Result<Timestamp, Refused> {
        const YEAR_2001: Timestamp = Timestamp::from_millis(978_307_200_000);
        if ends < YEAR_2001 {
            return Err(Refused::malformed(format!(
                "`ends` is {}, expected milliseconds since 1970 or RFC 3339; omit it to end the license now",
                ends.as_millis()
            )));
        }
        let expires = self.state.read(|projector| projector.license(license)).map(|license| license.expires);
        Ok(expires.filter(|end| *end < ends && ends.millis_since(*end) <= DAY_MILLIS).unwrap_or(ends))
    }
}
