//! Activation codes. Requests carry them in plain text inside TLS; the node keeps and logs only keyed digests.

use super::generated_codes::GeneratedCodes;
use crate::api::ApiState;
use crate::api::admin::heartbeat_interval::check_lease;
use crate::api::devices::naming;
use crate::api::http::extract::Write;
use crate::api::http::refusal::{ApiResult, Refused, each_row};
use crate::api::writes::rows::commit_rows;
use crate::api::writes::unknown_items;
use crate::api::writes::write::{author_and_reason, commit, commit_with, words};
use axum::Json;
use events::ids::{CodeBatchId, CodeDigest, LicenseId};
use events::license::code::ActivationCode;
use events::license::token;
use events::limits::CODES_PER_EVENT_MAX;
use events::vocabulary::billing::HoldAuthority;
use events::vocabulary::license::Plan;
use events::vocabulary::{
    CodeRestored, CodeVoided, CodesIssued, Event, OwnPlanTopUpsIssued, ReferenceSet, TopUpCodesIssued,
    WriteKeyed,
};
use nodes_api::{
    CodeFate, CodeFound, CodesDone, Done, FindCode, IssueCodes, PlainCode, ROWS_MAX, RefusalCode, RowsDone,
    TopUp, UseCode, VoidCode, VoidCodes,
};
use projector::Decline;
use projector::view::{CodeBatchView, CodeState};

/// The maximum number of codes that a node generates per request.
const MADE_MAX: u32 = 1_000;
/// The projector's limits on the length of plan, entitlement and reseller names, in bytes, and on the number of
/// entitlements.
const NAME_BYTES_MAX: usize = 64;
const ENTITLEMENTS_MAX: usize = 32;

pub(in crate::api) async fn issue(
    state: ApiState,
    Write { body: issue, caller, key, seed, large, .. }: Write<IssueCodes>,
) -> ApiResult<CodesDone> {
    let (made, codes) = match (issue.count, issue.codes) {
        (Some(count @ 1..=MADE_MAX), given) if given.is_empty() => {
            let made = GeneratedCodes::new(&state, seed.as_deref(), count)?;
            let codes = made.proposed();
            (Some(made), codes)
        }
        (None, given) if !given.is_empty() => (None, given),
        (None, _) => return Err(Refused::malformed("expected either a non-empty `codes` or `count`")),
        (Some(_), given) if !given.is_empty() => {
            return Err(Refused::malformed("expected `codes` or `count`, not both"));
        }
        (Some(count), _) => {
            return Err(Refused::malformed(format!("`count` is {count}, expected 1 to {MADE_MAX}")));
        }
    };
    let plan = checked(issue.plan)?;
    if issue.top_up.is_some() && plan.term_seconds == 0 {
        return Err(Refused::out_of_bounds(
            "`plan.term_seconds` is 0, expected the time that a top-up code adds",
        ));
    }
    let reseller = short("reseller", issue.reseller)?;
    state.require_own_name(&reseller)?;
    let reference = naming::name("reference", issue.reference)?;
    let by = caller.to_string();
    let batch = issue.batch.unwrap_or_else(|| name(&state, key.as_ref()));
    state.read(|projector| match projector.code_batch(&batch) {
        // The codes may be sold already, so their registration can always be repeated.
        Some(known) if known.plan.lease_seconds == plan.lease_seconds => Ok(()),
        _ => check_lease(&plan.name, plan.lease_seconds, projector.heartbeat_millis()),
    })?;
    let digesting = state.clone();
    let digests = move || {
        let digests = codes.iter().enumerate().map(|(n, code)| digest(&digesting, code, Some(n)));
        digests.collect::<Result<Vec<_>, _>>()
    };
    let digests = match large {
        Some(place) => place.work(digests).await??,
        None => digests()?,
    };
    // Such a card only adds time, whatever its plan is called.
    let warning = state
        .read(|projector| projector.unknown_catalog_plan(&plan.name))
        .filter(|_| issue.top_up != Some(TopUp::AnyPlan));
    let is_known = !plan.entitlements.is_empty()
        || state.read(|it| it.code_batch(&batch).is_some() || it.plan_named(&plan.name).is_some());
    // A shop has taken the customer's money by now.
    let is_staff = caller.actor(&state).authority != HoldAuthority::None;
    if let Some(missing) = warning.as_ref().filter(|_| is_staff && !is_known) {
        let what_to_do = "check the name with `muster plan list`, or define the plan with `muster plan set`";
        return Err(Refused::conflict("unknown_plan", missing.clone(), what_to_do));
    }
    let mut all = CodesDone { index: 0, duplicate: true, batch, codes: Vec::new(), warning };
    let mut has_duplicate = false;
    let issued = |codes: &[CodeDigest]| -> Event {
        let event =
            CodesIssued { batch, plan: plan.clone(), reseller: reseller.clone(), codes: codes.to_vec() };
        match issue.top_up {
            Some(TopUp::OwnPlan) => OwnPlanTopUpsIssued { codes: event }.into(),
            Some(top_up) => TopUpCodesIssued { codes: event, same_plan: top_up == TopUp::SamePlan }.into(),
            None => event.into(),
        }
    };
    if digests.len() > CODES_PER_EVENT_MAX && state.reseller().is_some() {
        state.require_in_scope(&issued(&digests))?;
    }
    for (part, some) in digests.chunks(CODES_PER_EVENT_MAX).enumerate() {
        let called = || ReferenceSet { codes: some.to_vec(), reference: reference.clone(), by: by.clone() };
        let called = (!reference.is_empty()).then(|| called().into());
        let key = key_of(key.as_ref(), part);
        let Done { index, duplicate, .. } = commit_with(&state, key, issued(some), called).await?;
        (all.index, all.duplicate) = (index, all.duplicate && duplicate);
        has_duplicate |= duplicate;
    }
    if let Some(made) = made {
        all.codes = made.registered(all.index, has_duplicate)?;
    }
    Ok(Json(all))
}

/// Returns the digest of the caller's new code, or generates a code and returns it with its digest.
pub(in crate::api) fn given_or_made(
    state: &ApiState,
    given: Option<&PlainCode>,
    seed: Option<&[u8; 32]>,
) -> Result<(CodeDigest, GeneratedCodes), Refused> {
    let made = GeneratedCodes::new(state, seed, u32::from(given.is_none()))?;
    let proposed = made.proposed();
    let code = proposed.first().or(given).ok_or_else(|| Refused::malformed("`code` is missing"))?;
    Ok((digest(state, code, None)?, made))
}

fn name(state: &ApiState, key: Option<&WriteKeyed>) -> CodeBatchId {
    let of_key = |key: &WriteKeyed| std::array::from_fn(|at| key.key[at]);
    CodeBatchId::from_bytes(key.map_or_else(|| state.deps.entropy.number().to_le_bytes(), of_key))
}

/// Derives an idempotency key for each part of a large batch of codes, since each part is a separate log entry.
fn key_of(key: Option<&WriteKeyed>, part: usize) -> Option<WriteKeyed> {
    let mut own = key?.clone();
    let number = (part as u64).to_le_bytes();
    own.key.iter_mut().zip(number).for_each(|(byte, part)| *byte ^= part);
    Some(own)
}

pub(in crate::api) async fn void(
    state: ApiState,
    Write { body: void, key, .. }: Write<VoidCode>,
) -> ApiResult<Done> {
    let code = digest(&state, &void.code, None)?;
    let reason = words("reason", void.reason)?;
    if !unknown_items::codes(&state, &[code]).await.is_empty() {
        return Err(Refused::declined(Decline::UnknownCode));
    }
    commit(&state, key, CodeVoided { code, reason }.into()).await
}

pub(in crate::api) async fn restore(
    state: ApiState,
    Write { body, caller, key, .. }: Write<UseCode>,
) -> ApiResult<Done> {
    let code = named(&state, &body).await?;
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    commit(&state, key, CodeRestored { code, by, reason }.into()).await.map_err(|refused| {
        if refused.is(Decline::NothingToUndo) {
            let why =
                "the code was voided before 0.2.0, or its value was moved to another code, a license or a refund";
            Refused::conflict("not_restorable", why, "issue a new code")
        } else if refused.is(Decline::CodeUsed) {
            Refused::conflict(
                "code_used",
                "the code, or the one that replaced it, was redeemed",
                "nothing was changed",
            )
        } else {
            refused
        }
    })
}

/// Resolves the code that a request identifies by its text or by its id.
pub(in crate::api) async fn named(state: &ApiState, request: &UseCode) -> Result<CodeDigest, Refused> {
    let code = match (&request.code, &request.code_id) {
        (Some(code), None) => digest(state, code, None)?,
        (None, Some(id)) => of_id(id),
        _ => return Err(Refused::malformed("expected either `code` or `code_id`, not both")),
    };
    match unknown_items::codes(state, &[code]).await.is_empty() {
        true => Ok(code),
        false => Err(Refused::declined(Decline::UnknownCode)),
    }
}

/// A license has the id of the code that creates it.
pub(in crate::api) fn of_id(id: &LicenseId) -> CodeDigest {
    CodeDigest::from_bytes(*id.as_bytes())
}

pub(in crate::api) async fn void_codes(
    state: ApiState,
    Write { body, key, .. }: Write<VoidCodes>,
) -> ApiResult<RowsDone> {
    Refused::unless_some("codes", "codes", body.codes.len(), ROWS_MAX)?;
    let rows = each_row(body.codes, |VoidCode { code, reason }| {
        let code = digest(&state, &code, None)?;
        Ok((code, vec![CodeVoided { code, reason: words("reason", reason)? }.into()]))
    })?;
    commit_rows(&state, key, rows, Decline::UnknownCode).await.map(Json)
}

pub(in crate::api) async fn find(
    state: ApiState,
    Write { body: FindCode { code }, .. }: Write<FindCode>,
) -> ApiResult<CodeFound> {
    let digest = digest(&state, &code, None)?;
    let found = state.read(|projector| {
        let issue = projector.code_batch_of(&digest).filter(|batch| state.sees_reseller(&batch.reseller))?;
        let (fate, license) = match projector.code(&digest) {
            CodeState::Unknown => return None,
            CodeState::Unused => (CodeFate::Unused, None),
            CodeState::Void => (CodeFate::Void, None),
            CodeState::Used { license, .. } => (CodeFate::Used, projector.license(&license)),
        };
        let license = license.filter(|license| state.sees_reseller(&license.reseller));
        // A license's id comes from its first code, which keeps the reference even after a reissue.
        let called = license.as_ref().map_or(LicenseId::from_bytes(*digest.as_bytes()), |it| it.license);
        let reference = projector.reference(&called).map(ToOwned::to_owned);
        let CodeBatchView { batch, plan, reseller, .. } = issue;
        Some(CodeFound { fate, batch, plan, reseller, reference, license })
    });
    found.map(Json).ok_or_else(|| Refused::not_found("this code"))
}

/// Returns the digest that identifies a code in the log. The error gives the code's position, never the code.
pub(in crate::api) fn digest(
    state: &ApiState,
    code: &PlainCode,
    place: Option<usize>,
) -> Result<CodeDigest, Refused> {
    let code: ActivationCode = code.0.parse().map_err(|e| {
        let number = place.map_or_else(String::new, |n| format!(" at index {n}"));
        Refused::malformed(format!("the code{number} is not a valid activation code: {e}"))
            .because("not_a_code")
            .in_rows(place)
    })?;
    Ok(state.deps.keyring.current().code_digest(&code))
}

/// Checks a name against the projector's length limit. The projector would reject it without saying which name is too
/// long.
pub(in crate::api) fn short(field: &'static str, text: String) -> Result<String, Refused> {
    let text = words(field, text)?;
    match text.len() {
        ..=NAME_BYTES_MAX => Ok(text),
        got => Err(Refused::out_of_bounds(format!(
            "`{field}` has {got} bytes, expected at most {NAME_BYTES_MAX}"
        ))),
    }
}

/// Rejects a plan that the projector would decline. Also rejects one that does not fit in a license token, which the
/// projector would accept.
pub(in crate::api) fn checked(plan: Plan) -> Result<Plan, Refused> {
    if plan.lease_seconds == 0 {
        return Err(Refused::out_of_bounds("`plan.lease_seconds` is 0, expected at least 1"));
    }
    Refused::unless_at_most("plan.entitlements", plan.entitlements.len(), ENTITLEMENTS_MAX)?;
    let name = short("plan.name", plan.name)?;
    let entitlements = plan.entitlements.into_iter().map(|text| short("plan.entitlements", text));
    let plan = Plan { name, entitlements: entitlements.collect::<Result<_, _>>()?, ..plan };
    token::plan_fits(&plan).map_err(|error| {
        let why = format!("`plan`: {error}");
        Refused::new(
            RefusalCode::Malformed,
            why,
            "shorten the plan's name or entitlements, or use fewer entitlements",
        )
    })?;
    Ok(plan)
}

/// Returns the plan name and entitlements for a plan change. If `entitlements` is omitted, the plan must be the
/// license's current plan or one that has been sold.
pub(in crate::api) fn plan_for_change(
    state: &ApiState,
    license: &events::ids::LicenseId,
    name: String,
) -> Result<(String, Vec<String>), Refused> {
    let known = |projector: &projector::Projector| {
        let present = projector.license(license).map(|license| license.plan);
        let present = present.filter(|plan| projector::names::same(&plan.name, name.trim()));
        present.or_else(|| projector.plan_named(name.trim()).cloned())
    };
    let plan = state.read(known).ok_or_else(|| {
            let name = name.escape_debug().to_string();
            let missing = state.read(|projector| projector.unknown_catalog_plan(&name));
            let missing = missing.unwrap_or_else(|| format!("the plan `{name}` is not in the catalog"));
            let why = format!("{missing}, and no codes were issued with it");
            Refused::conflict(
                "unknown_plan",
                why,
                "check the name with `muster plan list` or `muster code list`, or define it with `muster plan set`",
            )
        })?;
    Ok((plan.name, plan.entitlements))
}
