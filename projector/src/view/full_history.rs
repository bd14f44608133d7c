//! The complete history of a device. The state keeps only the first and latest lines; this module collects all of them
//! during a replay of the log.

use super::device_history::DeviceHistoryLine;
use crate::apply::projector::Projector;
use events::ids::{DeviceId, LogIndex};

/// Collects the history of one device during a replay of the log.
pub struct FullHistory {
    device: DeviceId,
    lines: Vec<DeviceHistoryLine>,
    /// The total number of lines that the state has produced so far, including hidden ones.
    told: u64,
    /// The last line of the state, hidden or not.
    last: Option<DeviceHistoryLine>,
}

impl FullHistory {
    #[must_use]
    pub fn of(device: DeviceId) -> Self {
        FullHistory { device, lines: Vec::new(), told: 0, last: None }
    }

    /// Starts with the state at the horizon, and with a line that counts what has expired.
    #[must_use]
    pub fn after_horizon(device: DeviceId, state: &Projector) -> Self {
        let mut history = FullHistory::of(device);
        history.follow(state, false);
        history.lines.extend((history.told > 0).then(|| DeviceHistoryLine {
            index: state.applied(),
            stamp: state.stamp(),
            what: format!("({} earlier lines have expired)", history.told),
            summary: None,
            left_out: Some(history.told),
            routine: false,
            large_change: None,
            rule_name: None,
            reason: None,
        }));
        history
    }

    /// Collects the new lines of the last applied entry; hidden ones are only counted. To be called after each entry.
    pub fn follow(&mut self, state: &Projector, is_shown: bool) {
        let Some(handle) = state.state.handle_of(&self.device) else { return };
        let new = state.story_length(handle).saturating_sub(self.told);
        if new == 0 {
            return self.retell(state.story_end(handle), is_shown);
        }
        self.told += new;
        self.add(state.story_without_reasons(&self.device), new, state.applied(), is_shown);
    }

    /// All lines, with the reasons that `state` knows by now.
    #[must_use]
    pub fn end(mut self, state: &Projector) -> Vec<DeviceHistoryLine> {
        state.add_reasons(&self.device, &mut self.lines);
        self.lines
    }

    /// Adds the last `new` lines of `story`, which the entry at `index` added.
    fn add(&mut self, mut story: Vec<DeviceHistoryLine>, new: u64, index: LogIndex, is_shown: bool) {
        let before = usize::try_from(new).ok().and_then(|new| story.len().checked_sub(new)).unwrap_or(0);
        let mut lines = story.split_off(before);
        // The entry may have changed the previous line too.
        self.retell(story.pop(), is_shown);
        self.last = lines.last().cloned();
        if is_shown {
            lines.retain(|line| line.index == index || line.left_out.is_some());
            let seen = lines.iter().filter(|line| line.left_out.is_none()).count() as u64;
            self.lines.extend(lines.into_iter().filter_map(|line| match line.left_out {
                None => Some(line),
                Some(_) => one_entry_told_too_much(line, index, new.saturating_sub(seen)),
            }));
        }
    }

    /// Replaces the last line if its text changed. A spool arrives in many heartbeats, which share one line.
    fn retell(&mut self, line: Option<DeviceHistoryLine>, is_shown: bool) {
        let Some(line) = line else { return };
        let is_other = |last: &DeviceHistoryLine| last.index == line.index && last.what != line.what;
        if !self.last.as_ref().is_some_and(is_other) {
            return;
        }
        let shown = self.lines.pop_if(|shown| Some(&*shown) == self.last.as_ref());
        if shown.is_some() || is_shown {
            self.lines.push(line.clone());
        }
        self.last = Some(line);
    }
}

/// The entry added more lines than the state keeps.
fn one_entry_told_too_much(gap: DeviceHistoryLine, index: LogIndex, lost: u64) -> Option<DeviceHistoryLine> {
    let what = format!("({lost} more lines of this entry)");
    (lost > 0).then_some(DeviceHistoryLine { index, what, summary: None, left_out: Some(lost), ..gap })
}
