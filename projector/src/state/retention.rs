//! How long history is kept, and how much of it has expired.
//!
//! Age is running time. A working cluster logs an entry every second, so a long pause between two entries is an outage or
//! a clock jump. It counts neither toward the age of history nor toward the delay of a change.

use events::ids::LogIndex;
use events::log::horizon::Horizon;
use events::time::{DAY_MILLIS, HOUR_MILLIS, Timestamp};
use events::vocabulary::retention::ReferenceKey;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, VecDeque};

pub const RETENTION_HOLDS_MAX: usize = 100;
/// The horizon advances in steps of the maximum age divided by this, and at least daily.
const STEPS: u64 = 16;
const STEP_MILLIS_MIN: u64 = 3_000;
const PAUSES_MAX: usize = 1_024;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    pub max_age_millis: Option<u64>,
    /// A shorter maximum age, and when it takes effect.
    pub scheduled: Option<(u64, Timestamp)>,
    pub holds: BTreeMap<String, RetentionHold>,
    pub horizon: Option<Horizon>,
    /// The entries that start a segment, from the horizon on. Once the horizon has reached the first, it moves only from one
    /// to another, so that no expired entry remains in a file.
    pub(crate) boundaries: VecDeque<(LogIndex, Timestamp)>,
    /// The end and the length of each pause, oldest first.
    pauses: VecDeque<(Timestamp, u64)>,
    /// The list from which expired items are being removed, and the next number in it.
    pub(crate) sweep: Option<(SweptList, u32)>,
    /// The entry at which the last restore took effect.
    pub(crate) restored_at: Option<LogIndex>,
    pub(crate) reference_key: Option<ReferenceKey>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionHold {
    pub since: Timestamp,
    pub by: String,
    pub reason: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum SweptList {
    Commands,
    Flags,
    Licenses,
    Devices,
}

impl Retention {
    #[must_use]
    pub fn step_millis(&self) -> u64 {
        step_of(self.scheduled.map(|(age, _)| age).or(self.max_age_millis).unwrap_or(u64::MAX))
    }

    /// Called for each entry, with the time of the one before it.
    pub(crate) fn pass_time(&mut self, before: Timestamp, now: Timestamp) {
        let pause = now.millis_since(before);
        if pause > STEP_MILLIS_MIN && pause > self.step_millis().min(HOUR_MILLIS) {
            self.pauses.push_back((now, pause));
            self.scheduled = self.scheduled.map(|(age, due)| (age, due.plus_millis(pause)));
            // Treating a pause as a later one can only keep history longer.
            if self.pauses.len() > PAUSES_MAX
                && let Some(((_, oldest), (_, next))) = self.pauses.pop_front().zip(self.pauses.front_mut())
            {
                *next = next.saturating_add(oldest);
            }
        }
        if let Some((age, _)) = self.scheduled.take_if(|(_, due)| *due <= now) {
            self.max_age_millis = Some(age);
        }
    }

    /// The time up to which history is older than `age_millis`. It allows for a clock jump that is too small to be a pause.
    #[must_use]
    pub fn cutoff_for(&self, age_millis: u64, now: Timestamp) -> Timestamp {
        let earlier =
            |time: Timestamp, millis| Timestamp::from_millis(time.as_millis().saturating_sub(millis));
        let start = earlier(now, age_millis.saturating_add(step_of(age_millis).min(HOUR_MILLIS)));
        self.pauses.iter().rfold(
            start,
            |cutoff, (end, length)| if *end > cutoff { earlier(cutoff, *length) } else { cutoff },
        )
    }

    fn cutoff(&self, now: Timestamp) -> Option<Timestamp> {
        Some(self.cutoff_for(self.max_age_millis.filter(|_| self.holds.is_empty())?, now))
    }

    #[must_use]
    pub fn is_boundary_due(&self, now: Timestamp) -> bool {
        match self.boundaries.back() {
            Some((_, last)) => now.millis_since(*last) >= self.step_millis(),
            None => self.max_age_millis.is_some() || self.scheduled.is_some(),
        }
    }

    /// By when an entry of `now` will have expired, if the cluster keeps running. `None` if expiry is off or on hold.
    #[must_use]
    pub fn expiry_of_new_entry(&self, now: Timestamp) -> Option<Timestamp> {
        // The entry waits for the next segment boundary, and that for the allowance in `cutoff_for`.
        let after = |age: u64| {
            let step = step_of(age);
            now.plus_millis(age.saturating_add(step + step.min(HOUR_MILLIS)))
        };
        let scheduled = self.scheduled.map(|(age, due)| after(age).max(due));
        self.max_age_millis.map(after).into_iter().chain(scheduled).min().filter(|_| self.holds.is_empty())
    }

    /// The highest index and time that the next horizon may have, if one is due.
    #[must_use]
    pub fn next_horizon(&self, now: Timestamp) -> Option<(LogIndex, Timestamp)> {
        let cutoff = self.cutoff(now)?;
        let (index, stamp) = self.horizon.as_ref().map_or((0, Timestamp::ZERO), |it| (it.index, it.stamp));
        let is_due = cutoff.millis_since(stamp) >= self.step_millis();
        let passed = self.boundaries.iter().rfind(|(_, at)| *at <= cutoff);
        let (boundary, _) = passed.or(self.boundaries.front().filter(|_| is_due))?;
        (*boundary > index + 1).then(|| (boundary - 1, cutoff))
    }

    /// Whether the entries up to this one may expire now.
    #[must_use]
    pub fn permits(&self, index: LogIndex, stamp: Timestamp, now: Timestamp) -> bool {
        let Some(cutoff) = self.cutoff(now).filter(|cutoff| stamp <= *cutoff) else { return false };
        let next = index.saturating_add(1);
        !self.has_expired(index)
            && (self.boundaries.front().is_some_and(|(first, _)| next <= *first)
                || self.boundaries.iter().any(|(boundary, at)| *boundary == next && *at <= cutoff))
    }

    #[must_use]
    pub fn has_expired(&self, index: LogIndex) -> bool {
        self.horizon.as_ref().is_some_and(|horizon| index <= horizon.index)
    }

    pub(crate) fn advance(&mut self, horizon: Horizon) {
        self.boundaries.retain(|(index, _)| *index > horizon.index);
        self.pauses.retain(|(end, _)| *end > horizon.stamp);
        self.sweep.get_or_insert((SweptList::Commands, 0));
        self.horizon = Some(horizon);
    }
}

fn step_of(age_millis: u64) -> u64 {
    (age_millis / STEPS).clamp(STEP_MILLIS_MIN, DAY_MILLIS)
}
