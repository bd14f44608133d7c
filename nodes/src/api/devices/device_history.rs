//! Serves a device's complete history. The state keeps only the first and the latest entries, so the rest come from
//! replaying the log.

use crate::api::ApiState;
use crate::api::http::extract::Id;
use crate::api::http::limits::LargeBodyPermit;
use crate::api::http::refusal::{ApiResult, Refused};
use crate::api::log::history::with_history;
use crate::history::{HistoryReader, apply};
use axum::Json;
use axum::extract::Extension;
use events::ids::{DeviceId, LogIndex};
use nodes_api::DeviceHistory;
use projector::FullHistory;
use projector::view::FlagSubject;

pub(in crate::api) async fn whole_story(
    state: ApiState,
    Id(id): Id<DeviceId>,
    Extension(place): Extension<LargeBodyPermit>,
) -> ApiResult<DeviceHistory> {
    let (is_known, through) = state.read(|projector| (projector.slot_of(&id).is_some(), projector.applied()));
    if !is_known {
        return Err(Refused::not_found(id));
    }
    let from_files =
        "read the log files offline, on a machine with enough memory: `muster device explain --data DIR`";
    refuse_large_fold(&state, from_files)?;
    with_history(&state.deps.history, place, move |log| fold_story(log, id, through)).await.map(Json)
}

/// A second projector takes as much memory as the first.
pub(in crate::api) fn refuse_large_fold(state: &ApiState, what_to_do: &str) -> Result<(), Refused> {
    let devices = state.read(|projector| projector.counts().burned as usize);
    if devices > state.deps.config.api.limits.whole_story_devices {
        let why = format!(
            "the cluster has {devices} devices, too many to replay the log for a query; this node's limit is \
             `api.whole_story_devices_max`"
        );
        return Err(Refused::conflict("too_many_devices", why, what_to_do));
    }
    Ok(())
}

/// Replays the log to collect a device's history. Blocking.
fn fold_story(log: &HistoryReader, device: DeviceId, through: LogIndex) -> Result<DeviceHistory, Refused> {
    let start = log.beginning()?;
    let (next, mut story, mut projector) =
        (start.next(), FullHistory::after_horizon(device, &start.state), start.state);
    log.try_read(next, through, |entry| {
        apply(&mut projector, entry)?;
        story.follow(&projector, true);
        Ok(true)
    })?;
    let view = projector.slot_of(&device).and_then(|slot| projector.device(slot));
    let view = view.ok_or_else(|| Refused::not_found(device))?;
    let (summary, explanation) = (view.summary(), Some(view.explain()));
    let subject = FlagSubject::Device(device);
    let (cases, ladders) = (projector.cases_of(&subject), projector.ladders_of(&subject));
    Ok(DeviceHistory { summary, lines: story.end(&projector), explanation, cases, ladders })
}
