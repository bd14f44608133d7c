//! Reconstructs a device's complete history from log files.

use super::replay::Replay;
use anyhow::Result;
use events::ids::{DeviceId, LogIndex};
use nodes_client::exit::{REFUSED, coded};
use ops_present::moment::Moment;
use projector::FullHistory;
use projector::view::{DeviceHistoryLine, DeviceSummary};
use serde::Serialize;

/// The history of one device up to a moment.
#[derive(Serialize)]
pub struct ReplayedHistory {
    /// The last replayed entry.
    pub applied: LogIndex,
    pub summary: DeviceSummary,
    pub lines: Vec<DeviceHistoryLine>,
}

/// Replays the log up to `until`, and returns what happened to `device` from `since` on.
pub fn device_story(
    replay: &mut Replay,
    device: DeviceId,
    since: Moment,
    until: Moment,
    mut on_entry: impl FnMut(&Replay),
) -> Result<ReplayedHistory> {
    let mut story = match since {
        Moment::BEGINNING => FullHistory::after_horizon(device, replay.state()),
        _ => FullHistory::of(device),
    };
    // Include the history lines that the replay snapshot already contains.
    story.follow(replay.state(), false);
    while let Some(folded) = replay.next_up_to(until)? {
        on_entry(replay);
        story.follow(replay.state(), !since.is_after(folded.index, replay.stamp()));
    }
    replay.check_reached(until)?;
    let state = &*replay.shown_state()?;
    let view = state.slot_of(&device).and_then(|slot| state.device(slot));
    let summary = view.map(|view| view.summary()).ok_or_else(|| unknown(device, state.applied()))?;
    Ok(ReplayedHistory { applied: state.applied(), summary, lines: story.end(state) })
}

/// The error for a device that is not in the log.
pub fn unknown(device: DeviceId, applied: LogIndex) -> anyhow::Error {
    coded(REFUSED, format!("{device} is not in the log up to entry {applied}"))
}
