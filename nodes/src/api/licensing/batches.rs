//! Endpoints for code batches and per-reseller totals. They read the state in chunks, so that they block the projector
//! only briefly.

use super::sales::sold;
use crate::api::ApiState;
use crate::api::devices::reads::{from_end, page};
use crate::api::devices::search::look_through;
use crate::api::http::cursor::PageRequest;
use crate::api::http::extract::{Id, QueryParams};
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::http::unknown_names::of_empty_page;
use axum::Json;
use events::ids::CodeBatchId;
use nodes_api::{BatchPage, BatchQuery, CodePage, PageQuery, ResellerPage};
use projector::Projector;
use projector::names::same;
use projector::view::{CodeBatchView, ResellerView};
use std::collections::BTreeMap;

/// The number of codes examined per read of the state, when only their batch number is compared.
const CODES_AT_ONCE: u32 = 65_536;

pub(in crate::api) async fn list(
    state: ApiState,
    QueryParams(query): QueryParams<BatchQuery>,
) -> ApiResult<CodePage> {
    let BatchQuery { reseller, descending, after, limit } = query;
    // Without filters, cursors stay compatible with the last release.
    let name = match (&reseller, descending) {
        (None, None) => "codes".to_owned(),
        conditions => format!("codes {conditions:?}"),
    };
    let ask = PageRequest::new(&state, name, after.as_ref(), limit)?;
    let is_wanted = |batch: &CodeBatchView| {
        reseller.as_ref().is_none_or(|name| same(&batch.reseller, name) && batch.kind.is_sold())
            && state.sees_reseller(&batch.reseller)
    };
    let (batches, next) = state.read(|projector| match descending {
        Some(true) => from_end(&ask, projector.code_batch_count(), |at| {
            projector.code_batch_numbered(at).filter(is_wanted)
        }),
        _ => {
            let all = ask.numbers().map_while(|at| projector.code_batch_numbered(at));
            page(&ask, all.map(|batch| Some(batch).filter(is_wanted)))
        }
    });
    let warning = of_empty_page(&state, (&batches, &after), |projector| {
        [reseller
            .as_ref()
            .filter(|_| state.reseller().is_none())
            .and_then(|reseller| projector.unknown_reseller(reseller))]
    });
    Ok(Json(CodePage { batches, next, warning }))
}

pub(in crate::api) async fn show(
    state: ApiState,
    Id(id): Id<CodeBatchId>,
    QueryParams(query): QueryParams<PageQuery>,
) -> ApiResult<BatchPage> {
    let ask = PageRequest::new(&state, format!("batch {id}"), query.after.as_ref(), query.limit)?;
    let batch = state.read(|projector| projector.code_batch(&id));
    let batch =
        batch.filter(|batch| state.sees_reseller(&batch.reseller)).ok_or_else(|| Refused::not_found(id))?;
    let (mut found, mut from) = (Vec::new(), ask.numbers().start);
    while found.len() <= ask.limit && from < state.read(Projector::code_count) {
        let (part, wanted) = (from..from.saturating_add(CODES_AT_ONCE), ask.limit + 1 - found.len());
        from = part.end;
        state.read(|projector| found.extend(projector.codes_of_batch(&id, part).take(wanted)));
        tokio::task::yield_now().await;
    }
    let next = found.get(ask.limit).map(|(at, _)| ask.next(u64::from(*at)));
    let codes = state.read(|projector| {
        found.iter().take(ask.limit).filter_map(|(_, code)| sold(&state, projector, code)).collect()
    });
    Ok(Json(BatchPage { batch, codes, next }))
}

pub(in crate::api) async fn resellers(
    state: ApiState,
    QueryParams(query): QueryParams<PageQuery>,
) -> ApiResult<ResellerPage> {
    let ask = PageRequest::new(&state, "resellers".to_owned(), query.after.as_ref(), query.limit)?;
    let all = all_resellers(&state).await.into_iter().skip(ask.numbers().start as usize);
    let (resellers, next) = page(&ask, all.map(Some));
    Ok(Json(ResellerPage { resellers, next }))
}

/// In the order of their first batch, followed by those that have only a quota.
pub(in crate::api) async fn all_resellers(state: &ApiState) -> Vec<ResellerView> {
    let (mut all, mut places) = (Vec::<ResellerView>::new(), BTreeMap::new());
    let batches = |projector: &Projector, from: u32, count| {
        let part = (from..from.saturating_add(count)).map_while(|at| projector.code_batch_numbered(at));
        Some(Vec::from_iter(part)).filter(|part| !part.is_empty())
    };
    let add = |part: Vec<CodeBatchView>| {
        for batch in part {
            let at = *places.entry(batch.reseller.to_lowercase()).or_insert_with(|| {
                all.push(ResellerView { reseller: batch.reseller.clone(), ..ResellerView::default() });
                all.len() - 1
            });
            all[at].add(&batch);
        }
    };
    look_through(state, batches, add).await;
    state.read(|projector| {
        let new = projector.resellers_with_quotas().filter(|name| !places.contains_key(&name.to_lowercase()));
        all.extend(new.map(|name| ResellerView { reseller: name.clone(), ..ResellerView::default() }));
        all.retain(|one| state.sees_reseller(&one.reseller));
        all.iter_mut().for_each(|one| one.quotas = projector.quotas(&one.reseller));
    });
    all
}
