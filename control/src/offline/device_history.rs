//! Reconstructs a device's complete history from log files.

use super::moment::Moment;
use super::replay::Fold;
use anyhow::Result;
use events::ids::{DeviceId, LogIndex};
use nodes_client::exit::{REFUSED, coded};
use projector::WholeStory;
use projector::view::{DeviceSummary, StoryLine};
use serde::Serialize;

/// The history of one device up to a moment.
#[derive(Serialize)]
pub struct DeviceStory {
    /// The last replayed entry.
    pub applied: LogIndex,
    pub summary: DeviceSummary,
    pub lines: Vec<StoryLine>,
}

/// Replays the log up to `until`, and returns what happened to `device` from `since` on.
pub fn device_story(
    fold: &mut Fold,
    device: DeviceId,
    since: Moment,
    until: Moment,
    mut on_entry: impl FnMut(&Fold),
) -> Result<DeviceStory> {
    let mut story = WholeStory::of(device);
    // Include the history lines that the replay snapshot already contains.
    story.follow(fold.state(), false);
    while let Some(folded) = fold.next_up_to(until)? {
        on_entry(fold);
        story.follow(fold.state(), !since.is_after(folded.index, fold.stamp()));
    }
    fold.check_reached(until)?;
    let state = fold.state();
    let view = state.slot_of(&device).and_then(|slot| state.device(slot));
    let summary = view.map(|view| view.summary()).ok_or_else(|| unknown(device, state.applied()))?;
    Ok(DeviceStory { applied: state.applied(), summary, lines: story.end(state) })
}

/// The error for a device that is not in the log.
pub fn unknown(device: DeviceId, applied: LogIndex) -> anyhow::Error {
    coded(REFUSED, format!("{device} is not in the log up to entry {applied}"))
}
