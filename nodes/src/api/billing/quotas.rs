//! Changes resellers' quotas.

use crate::api::ApiState;
use crate::api::http::extract::Write;
use crate::api::http::freshness::require_current;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::licensing::codes::short;
use crate::api::writes::write::{author_and_reason, commit};
use axum::Json;
use events::vocabulary::QuotaChanged;
use nodes_api::roles::Right;
use nodes_api::{ChangeQuota, QuotaDone};

pub(in crate::api) async fn change_quota(
    state: ApiState,
    Write { body, caller, key, .. }: Write<ChangeQuota>,
) -> ApiResult<QuotaDone> {
    caller.require(&state, Right::Sell)?;
    let ChangeQuota { reseller, plan, add_days, remove, by, reason } = body;
    if add_days.is_some() == remove {
        return Err(Refused::malformed("expected either `add_days` or `remove`"));
    }
    let (by, reason) = author_and_reason(&caller, by, reason)?;
    let (reseller, plan) = (short("reseller", reseller)?, short("plan", plan)?);
    require_current(&state).await?;
    let event = QuotaChanged { reseller: reseller.clone(), plan, add_days, by, reason };
    let Json(done) = commit(&state, key, event.into()).await?;
    let (quotas, has_token) = state.read(|it| (it.quotas(&reseller), it.has_own_token(&reseller)));
    let warning = (!has_token && !remove).then(|| {
        format!("a quota limits only tokens from `muster token create --reseller`, and {reseller} has none")
    });
    let overdrawn = quotas.iter().find(|it| it.left_days < 0);
    let warning = warning
        .or(overdrawn.map(|it| format!("{reseller} has used more days of {} than it now has", it.plan)));
    Ok(Json(QuotaDone { index: done.index, duplicate: done.duplicate, quotas, warning }))
}
