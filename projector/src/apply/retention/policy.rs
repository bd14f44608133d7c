//! Changes of the maximum age, holds, and the horizon.

use super::legacy;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::state::retention::{RETENTION_HOLDS_MAX, RetentionHold};
use crate::text::clip;
use events::ids::Generation;
use events::log::horizon::Horizon;
use events::vocabulary::RetentionChanged;
use events::vocabulary::retention::{RESTORE_HOLD, RetentionChange};

impl Step<'_> {
    pub(crate) fn retention_changed(&mut self, event: RetentionChanged) -> Outcome {
        let retention = &mut self.state.additions.retention;
        let before = (retention.max_age_millis, retention.scheduled, retention.holds.len());
        match event.change {
            RetentionChange::MaxAge { millis: Some(age), delay_millis }
                if retention.max_age_millis.is_none_or(|current| age < current) =>
            {
                let same = retention.scheduled.filter(|(scheduled, _)| *scheduled == age);
                retention.scheduled = same.or(Some((age, self.now.plus_millis(delay_millis))));
            }
            RetentionChange::MaxAge { millis, .. } => {
                (retention.max_age_millis, retention.scheduled) = (millis, None)
            }
            RetentionChange::Cancel => retention.scheduled = None,
            RetentionChange::Hold { name } if retention.holds.contains_key(&clip(&name)) => {}
            RetentionChange::Hold { .. } if retention.holds.len() >= RETENTION_HOLDS_MAX => {
                return Outcome::Declined(Decline::Malformed);
            }
            RetentionChange::Hold { name } => {
                let hold =
                    RetentionHold { since: self.now, by: clip(&event.by), reason: clip(&event.reason) };
                retention.holds.insert(clip(&name), hold);
            }
            RetentionChange::Release { name } => drop(retention.holds.remove(&clip(&name))),
        }
        match before == (retention.max_age_millis, retention.scheduled, retention.holds.len()) {
            true => Outcome::Duplicate,
            false => Outcome::Accepted,
        }
    }

    pub(crate) fn hold_expiry_after_restore(&mut self) {
        if legacy::keeps_history_forever(self.state) {
            return;
        }
        self.state.additions.retention.restored_at = Some(self.index);
        self.add_restore_hold();
    }

    fn add_restore_hold(&mut self) {
        let retention = &mut self.state.additions.retention;
        if retention.max_age_millis.is_some() || retention.scheduled.is_some() || retention.horizon.is_some()
        {
            let reason = "the restore may have lost a legal hold".to_owned();
            retention.holds.insert(
                RESTORE_HOLD.to_owned(),
                RetentionHold { since: self.now, by: "muster".to_owned(), reason },
            );
        }
    }

    pub(crate) fn segment_boundary(&mut self) -> Outcome {
        self.state.additions.retention.boundaries.push_back((self.index, self.now));
        Outcome::Accepted
    }

    pub(crate) fn horizon_advanced(&mut self, horizon: Horizon) -> Outcome {
        // A point-in-time restore may drop this event, but cannot bring back the entries. The leader then repeats it.
        let is_restored = (Generation::FIRST..self.state.generation).contains(&horizon.generation)
            && self.state.additions.retention.restored_at.is_none_or(|restore| horizon.index < restore);
        let retention = &mut self.state.additions.retention;
        if retention.has_expired(horizon.index) {
            return Outcome::Duplicate;
        }
        if horizon.index >= self.index || horizon.tree().size() != horizon.index + 1 {
            return Outcome::Declined(Decline::Malformed);
        }
        if !is_restored && !retention.permits(horizon.index, horizon.stamp, self.now) {
            return Outcome::Declined(Decline::ChangedMeanwhile);
        }
        retention.advance(horizon);
        if is_restored {
            self.add_restore_hold();
        }
        Outcome::Accepted
    }
}
