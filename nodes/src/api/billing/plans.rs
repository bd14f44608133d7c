//! The plan catalog, and the plans and add-ons of licenses.

use super::commit::Target;
use crate::api::ApiState;
use crate::api::admin::heartbeat_interval::check_lease;
use crate::api::http::extract::Write;
use crate::api::http::freshness::require_current;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::licensing::codes::{checked, plan_for_change, short};
use crate::api::writes::write::{author_and_reason, done, propose};
use axum::Json;
use events::limits::GRACE_SECONDS_MAX;
use events::vocabulary::billing::PlanSelection;
use events::vocabulary::license::Plan;
use events::vocabulary::{GracePeriodSet, PlanDefined, PlanSelected};
use nodes_api::Done;
use nodes_api::billing::{DefinePlan, LicenseChanged, PlanCatalog, SelectPlan, SetAddOns};
use nodes_api::roles::Right;
use projector::{Projector, features};
use std::collections::BTreeSet;

const DEFAULT_LEASE_SECONDS: u32 = 72 * 3_600;
/// Shops charge for a period after it has started.
const DEFAULT_GRACE_SECONDS: u32 = 3 * 86_400;

pub(in crate::api) async fn list_plans(state: ApiState) -> ApiResult<PlanCatalog> {
    Ok(Json(PlanCatalog { plans: state.read(|projector| projector.catalog().collect()) }))
}

pub(in crate::api) async fn define_plan(
    state: ApiState,
    Write { body, caller, key, .. }: Write<DefinePlan>,
) -> ApiResult<Done> {
    caller.require(&state, Right::Sell)?;
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    require_current(&state).await?;
    let known = state
        .read(|projector| projector.catalog().find(|plan| plan.name.eq_ignore_ascii_case(body.name.trim())));
    let gets_default = known.is_none() && state.read(|projector| projector.has_level(features::TIMELINE));
    let grace_seconds = body.grace_seconds.or(gets_default.then_some(DEFAULT_GRACE_SECONDS));
    let lease_seconds =
        body.lease_seconds.or(known.map(|plan| plan.lease_seconds)).unwrap_or(DEFAULT_LEASE_SECONDS);
    let entitlements = distinct("entitlements", body.entitlements)?;
    let Plan { name, entitlements, .. } =
        checked(Plan { name: body.name, entitlements, term_seconds: 0, lease_seconds })?;
    check_lease(&name, lease_seconds, state.read(Projector::heartbeat_millis))?;
    if let Some(seconds) = body.grace_seconds.filter(|seconds| *seconds > GRACE_SECONDS_MAX) {
        return Err(Refused::out_of_bounds(format!(
            "`grace_seconds` is {seconds}, expected at most {GRACE_SECONDS_MAX} (30 days)"
        )));
    }
    let grace = grace_seconds.map(|grace_seconds| {
        GracePeriodSet { name: name.clone(), grace_seconds, by: by.clone(), reason: reason.clone() }.into()
    });
    let event = PlanDefined { name, entitlements, lease_seconds, by, reason }.into();
    done(0, &state.read(|projector| projector.expected_outcome(&event)))?;
    let warning = state.read(|projector| projector.license_warning(&event));
    let (index, outcomes) = propose(&state, key, [event].into_iter().chain(grace).collect()).await?;
    let results = outcomes.iter().map(|outcome| done(index, outcome)).collect::<Result<Vec<_>, _>>()?;
    Ok(Json(Done { index, duplicate: results.iter().all(|done| done.duplicate), warning }))
}

pub(in crate::api) async fn select_plan(
    target: Target,
    Write { body, caller, key, .. }: Write<SelectPlan>,
) -> ApiResult<LicenseChanged> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let (name, entitlements) = plan_for_change(&target.state, &target.license, body.plan)?;
    let selection = PlanSelection::Plan { name, entitlements, starts: body.starts };
    let event = PlanSelected { license: target.license, selection, by, reason };
    target.commit(key, event.into()).await
}

pub(in crate::api) async fn set_add_ons(
    target: Target,
    Write { body, caller, key, .. }: Write<SetAddOns>,
) -> ApiResult<LicenseChanged> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    let entitlements = distinct("add_ons", body.add_ons)?;
    let selection = match body.until {
        Some(until) => PlanSelection::TemporaryAddOns { entitlements, until },
        None => PlanSelection::AddOns { entitlements },
    };
    let event = PlanSelected { license: target.license, selection, by, reason };
    target.commit(key, event.into()).await
}

fn distinct(field: &'static str, names: Vec<String>) -> Result<Vec<String>, Refused> {
    let mut seen = BTreeSet::new();
    let names = names.into_iter().map(|name| name.trim().to_owned()).filter(|name| seen.insert(name.clone()));
    names.map(|name| short(field, name)).collect()
}
