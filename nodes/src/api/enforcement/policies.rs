//! Endpoints to list, validate and adopt policies.

use crate::api::ApiState;
use crate::api::http::extract::{UnchangedSince, Write};
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::writes::write::{author_and_reason, commit_unless_changed};
use crate::api::writes::write_guard;
use axum::Json;
use events::vocabulary::{PoliciesAdopted, WriteSubject};
use nodes_api::{AdoptPolicies, Done, Policies, PolicyReport, PolicyText, RefusalCode};
use projector::AdoptionPreview;
use projector::policy::{self, Policy, PolicyTargets};

pub(in crate::api) async fn list(state: ApiState) -> ApiResult<Policies> {
    Ok(Json(state.read(|projector| Policies {
        adopted: projector.policies(),
        breaker: projector.tightest_breaker(),
        held: projector.held_count(),
        parts: projector.breaker_parts(),
        rules: projector.rule_breakers(),
    })))
}

pub(in crate::api) async fn check(
    state: ApiState,
    Write { body, .. }: Write<PolicyText>,
) -> ApiResult<PolicyReport> {
    let (there, copy) = state.read(|projector| (projector.selectable(), projector.trial_copy()));
    let policies = read("text", &projector::with_released_names(&body.text), &there)?;
    let preview = copy.with_policies(&policies);
    Ok(Json(PolicyReport { policies, preview }))
}

pub(in crate::api) async fn adopt(
    state: ApiState,
    since: UnchangedSince,
    Write { body, caller, key, .. }: Write<AdoptPolicies>,
) -> ApiResult<Done> {
    let (there, copy) = state.read(|projector| (projector.selectable(), projector.trial_copy()));
    let text = projector::with_released_names(&body.text);
    let policies = read("text", &text, &there)?;
    if policies.is_empty() {
        let why = "the file contains no policy, so automation would do nothing, even about proven clones";
        let what_to_do = "add [policy.NAME] with `when` and `steps`; to stop automation, run `muster operation trip-breaker`";
        return Err(Refused::new(RefusalCode::Malformed, why, what_to_do));
    }
    let AdoptionPreview { devices, allowed, .. } = copy.with_policies(&policies);
    if devices > allowed && !body.beyond_breaker {
        let why = format!(
            "these policies would immediately restrict {devices} devices, but the circuit breaker currently \
             allows {allowed}"
        );
        let what_to_do = "review the open flags first (`muster flag list`), or start with simulate = true; to adopt the \
            policies anyway, set `beyond_breaker` (`muster policy adopt --beyond-breaker`), and the circuit \
            breaker holds the steps above its limit";
        return Err(Refused::conflict("beyond_breaker", why, what_to_do));
    }
    let (by, reason) = author_and_reason(&caller, Some(body.by), body.reason)?;
    write_guard::note_hit_by_rules(&state, devices);
    let event = PoliciesAdopted { text, by, reason }.into();
    commit_unless_changed(&state, key, (WriteSubject::Policies, since), event).await
}

/// Parses policies, and checks that they can match something. `field` is the request field that contained the text.
pub(in crate::api) fn read(field: &str, text: &str, there: &PolicyTargets) -> Result<Vec<Policy>, Refused> {
    let policies = policy::read(text).and_then(|policies| there.check(text).map(|()| policies));
    policies.map_err(|error| Refused::malformed(format!("`{field}`, {error}")))
}
