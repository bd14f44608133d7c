//! Shows and changes how long history is kept.

use crate::api::ApiState;
use crate::api::http::extract::{Id, QueryParams, Write};
use crate::api::http::freshness;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::writes::write::{author_and_reason, commit, words};
use axum::Json;
use events::log::checkpoint_keys::CheckpointKeys;
use events::span::in_words;
use events::vocabulary::RetentionChanged;
use events::vocabulary::retention::RetentionChange;
use nodes_api::{
    ChangeRetention, Done, HorizonView, RefusalCode, RetentionAction, RetentionHoldView, RetentionQuery,
    RetentionStatus, SegmentKeyUse,
};
use nodes_storage::backup::Destinations;
use nodes_storage::key_usage::node_file_needing;
use projector::{Projector, RETENTION_HOLDS_MAX};

/// 100 years.
const AGE_SECONDS_MAX: u64 = 3_155_760_000;

pub(in crate::api) async fn status(
    state: ApiState,
    QueryParams(query): QueryParams<RetentionQuery>,
) -> ApiResult<RetentionStatus> {
    let (retention, now) = state.read(|projector| (projector.retention().clone(), projector.stamp()));
    let (delay, mut preview) = (state.deps.config.limits.expiry_delay_ms, None);
    if let Some(seconds) = query.max_age_seconds {
        let age = if retention.max_age_millis == Some(seconds.saturating_mul(1_000)) {
            seconds.saturating_mul(1_000)
        } else {
            age_millis(&state, seconds)?
        };
        let is_shorter = retention.max_age_millis.is_none_or(|current| age < current);
        let until = retention.cutoff_for(age, now.plus_millis(if is_shorter { delay } else { 0 }));
        let frozen = state.read(Projector::freeze);
        preview = Some(
            tokio::task::spawn_blocking(move || frozen.expiry_preview(until)).await.map_err(unavailable)?,
        );
    }
    let keys = CheckpointKeys::of(&state.deps.keyring.current());
    Ok(Json(RetentionStatus {
        max_age_seconds: retention.max_age_millis.map(|age| age / 1_000),
        scheduled_max_age_seconds: retention.scheduled.map(|(age, _)| age / 1_000),
        scheduled_for: retention.scheduled.map(|(_, due)| due),
        delay_seconds: delay / 1_000,
        holds: retention
            .holds
            .into_iter()
            .map(|(name, it)| (name, RetentionHoldView { since: it.since, by: it.by, reason: it.reason }))
            .collect(),
        horizon: retention.horizon.map(|horizon| HorizonView {
            index: horizon.index,
            until: horizon.stamp,
            snapshot_sha256: data_encoding::HEXLOWER.encode(&horizon.digest),
            checkpoint: keys.note(&horizon.checkpoint(state.deps.config.cluster), &horizon.signature),
        }),
        preview,
    }))
}

pub(in crate::api) async fn change(
    state: ApiState,
    Write { body, caller, key, .. }: Write<ChangeRetention>,
) -> ApiResult<Done> {
    let (by, reason) = author_and_reason(&caller, body.by, body.reason)?;
    freshness::require_current(&state).await?;
    let (current, delay_millis) =
        (state.read(|projector| projector.retention().clone()), state.deps.config.limits.expiry_delay_ms);
    let name = body.name.map(|name| words("name", events::text::trim(&name).to_lowercase())).transpose()?;
    let (change, deletes) = match (body.action, body.max_age_seconds, name) {
        (RetentionAction::Set, Some(seconds), None) => {
            let age = age_millis(&state, seconds)?;
            (
                RetentionChange::MaxAge { millis: Some(age), delay_millis },
                current.max_age_millis.is_none_or(|it| age < it),
            )
        }
        (RetentionAction::Off, None, None) => (RetentionChange::MaxAge { millis: None, delay_millis }, false),
        (RetentionAction::Cancel, None, None) => (RetentionChange::Cancel, false),
        (RetentionAction::Hold, None, Some(name))
            if current.holds.len() >= RETENTION_HOLDS_MAX && !current.holds.contains_key(&name) =>
        {
            return Err(Refused::malformed(format!("there can be at most {RETENTION_HOLDS_MAX} holds")));
        }
        (RetentionAction::Hold, None, Some(name)) => (RetentionChange::Hold { name }, false),
        (RetentionAction::Release, None, Some(name)) => (RetentionChange::Release { name }, true),
        _ => {
            return Err(Refused::malformed(
                "`set` takes `max_age_seconds`, `hold` and `release` take `name`, and the others take neither",
            ));
        }
    };
    if deletes && !body.confirm {
        return Err(Refused::conflict(
            "not_confirmed",
            "this change deletes history permanently",
            "repeat it with `confirm`",
        ));
    }
    commit(&state, key, RetentionChanged { change, by, reason }.into()).await
}

pub(in crate::api) async fn segment_key(state: ApiState, Id(key): Id<u32>) -> ApiResult<SegmentKeyUse> {
    let storage = state.deps.config.storage();
    let search = move || {
        let in_backups = || Destinations::needing_segment_key(&storage.data_directory, key);
        node_file_needing(&storage, key).map(|found| found.or_else(in_backups))
    };
    let found = tokio::task::spawn_blocking(search).await.map_err(unavailable)?;
    let needed_by = found.map_err(unavailable)?.map(|file| file.display().to_string());
    Ok(Json(SegmentKeyUse { node: state.deps.config.node, needed_by }))
}

fn age_millis(state: &ApiState, seconds: u64) -> Result<u64, Refused> {
    let shortest = state.deps.config.limits.history_age_min_ms.div_ceil(1_000);
    match (shortest..=AGE_SECONDS_MAX).contains(&seconds) {
        true => Ok(seconds * 1_000),
        false => Err(Refused::malformed(format!(
            "the maximum age must be between {} (`limits.history_age_min_ms`) and 100 years",
            in_words(shortest)
        ))),
    }
}

fn unavailable(error: impl ToString) -> Refused {
    Refused::new(RefusalCode::Unavailable, error.to_string(), "try again")
}
