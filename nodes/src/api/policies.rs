//! Policies: what is in force, whether a file makes sense, and its adoption.

use super::ApiState;
use super::extract::{UnchangedSince, Write};
use super::refusal::{Answer, Refused};
use super::shapes::{AdoptPolicies, Done, Policies, PolicyReport, PolicyText, RefusalCode};
use super::write::{author_and_reason, commit_unless_changed};
use axum::Json;
use events::vocabulary::{PoliciesAdopted, WriteSubject};
use projector::AdoptionPreview;
use projector::policy::{self, Policy, PolicyTargets};

/// The policies in force, and how far automation is from being stopped.
#[utoipa::path(get, path = "/v1/policies", tag = "policies", responses((status = 200, body = Policies)))]
pub(super) async fn list(state: ApiState) -> Answer<Policies> {
    Ok(Json(state.read(|fold| Policies {
        adopted: fold.policies(),
        breaker: fold.breaker(),
        held: fold.held_count(),
        parts: fold.breaker_parts(),
    })))
}

/// Checks policies, and shows what they would do at once. Nothing is changed.
#[utoipa::path(post, path = "/v1/policies/check", tag = "policies", request_body = PolicyText,
    responses((status = 200, body = PolicyReport)))]
pub(super) async fn check(state: ApiState, Write { body, .. }: Write<PolicyText>) -> Answer<PolicyReport> {
    let (there, copy) = state.read(|fold| (fold.selectable(), fold.trial_copy()));
    let policies = read("text", &body.text, &there)?;
    let preview = copy.with_policies(&policies);
    Ok(Json(PolicyReport { policies, preview }))
}

/// Adopts policies in place of the former ones.
#[utoipa::path(post, path = "/v1/policies", tag = "policies", request_body = AdoptPolicies,
    params(("Muster-Unchanged-Since" = Option<u64>, Header,
        description = "Decline it if policies were adopted after this log index")),
    responses((status = 200, body = Done)))]
pub(super) async fn adopt(
    state: ApiState,
    since: UnchangedSince,
    Write { body, caller, key, .. }: Write<AdoptPolicies>,
) -> Answer<Done> {
    let (there, copy) = state.read(|fold| (fold.selectable(), fold.trial_copy()));
    let policies = read("text", &body.text, &there)?;
    if policies.is_empty() {
        let why = "the file holds no policy: automation would do nothing at all, also about proven clones";
        let what_to_do = "write [policy.NAME] with `when` and `ladder`; to stop automation: `muster operation trip-breaker`";
        return Err(Refused::new(RefusalCode::Malformed, why, what_to_do));
    }
    let AdoptionPreview { devices, allowed, .. } = copy.with_policies(&policies);
    if devices > allowed && !body.beyond_breaker {
        let why = format!(
            "these policies would take something away from {devices} devices at once, and the breaker allows {allowed} now"
        );
        let what_to_do = "look at the open flags first (`muster flag list`), or begin with simulate = true; with \
                          `beyond_breaker` (`muster policy adopt --beyond-breaker`) they are adopted all the same, and the \
                          breaker holds what is too much";
        return Err(Refused::conflict("beyond_breaker", why, what_to_do));
    }
    let (by, reason) = author_and_reason(&caller, Some(body.by), body.reason)?;
    super::write_guard::note_hit_by_rules(&state, devices);
    let event = PoliciesAdopted { text: body.text, by, reason }.into();
    commit_unless_changed(&state, key, (WriteSubject::Policies, since), event).await
}

/// Reads policies that can select something. `field` is where the text stood.
pub(super) fn read(field: &str, text: &str, there: &PolicyTargets) -> Result<Vec<Policy>, Refused> {
    let policies = policy::read(text).and_then(|policies| there.check(text).map(|()| policies));
    policies.map_err(|error| Refused::malformed(format!("`{field}`, {error}")))
}
