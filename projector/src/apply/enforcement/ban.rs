//! Bans and unbans NATS users. An operator's ban takes precedence: automation neither replaces nor shortens it.

use super::legacy;
use crate::apply::changes::Change;
use crate::apply::decide::POLICY;
use crate::apply::decide::ban::admit_ban;
use crate::apply::outcome::{Decline, Outcome};
use crate::apply::step::Step;
use crate::state::bans::Ban;
use crate::state::device_history::HistoryEvent;
use events::ids::{FlagId, SourceId};
use events::time::Timestamp;
use events::vocabulary::operation::Cause;
use events::vocabulary::shared::OperationKind;
use events::vocabulary::{SourceBanned, SourceUnbanned};

/// The reason recorded on flags that an unban closes without a review.
const LET_IN: &str = "a person let the source in again";

impl Step<'_> {
    /// A repetition changes nothing; an operator's ban replaces any other.
    pub(crate) fn source_banned(&mut self, event: SourceBanned) -> Outcome {
        // The auth callout's own NATS user represents every terminal in the region, so it cannot be banned.
        if event.source.is_gate() || (event.until > Timestamp::ZERO && event.until <= self.now) {
            return Outcome::Declined(Decline::Malformed);
        }
        let known = self.state.bans.get(&event.source);
        if known.is_some_and(|ban| ban.until == event.until && ban.cause == event.cause) {
            return Outcome::Duplicate;
        }
        if known.is_none() && self.state.bans.is_full() {
            return Outcome::Declined(Decline::TooManyBans);
        }
        match event.cause {
            Cause::Flag(flag) => self.ban_by_policy(event, flag),
            Cause::Operator { .. } => {
                if let Some(Cause::Flag(flag)) = known.map(|ban| ban.cause.clone())
                    && let Some(at) = self.state.index.flags.get(&flag).copied()
                {
                    self.end_case(at);
                }
                self.last_as_ban(&event.source, event.until);
                self.tell_devices_on(&event.source, HistoryEvent::SourceBanned { until: event.until });
                self.ban(event);
                Outcome::Accepted
            }
        }
    }

    /// While an operator's ban is in force, the step counts as executed.
    fn ban_by_policy(&mut self, event: SourceBanned, flag: FlagId) -> Outcome {
        let Some(key) = self.state.wanting_ban(&event.source, flag) else {
            return Outcome::Declined(Decline::CauseNotOpen);
        };
        if let Some(until) = self.state.bans.of_person(&event.source).map(|ban| ban.until) {
            self.step_taken(key, until);
            return Outcome::Accepted;
        }
        let until = match admit_ban(self, &key) {
            Ok(until) => until,
            Err(decline) => return Outcome::Declined(decline),
        };
        self.ban(SourceBanned { until, ..event });
        let policy = key.1.clone();
        self.step_taken(key, until);
        if let Some(at) = self.state.index.flags.get(&flag).copied() {
            self.open_case(at, Some(policy), OperationKind::BanSource, until);
        }
        Outcome::Accepted
    }

    fn ban(&mut self, event: SourceBanned) {
        let SourceBanned { source, until, cause } = event;
        self.changed(Change::SourceBanned { source: source.clone(), until });
        self.state.bans.insert(Ban { source, until, cause, index: self.index, at: self.now });
    }

    /// Adds a line to the history of each device that last connected as this NATS user.
    fn tell_devices_on(&mut self, source: &SourceId, what: HistoryEvent) {
        if legacy::omits_bans_from_history(self.state) {
            return;
        }
        let handles = self.state.on_sources(std::iter::once(source)).into_values().flatten();
        handles.for_each(|handle| self.add_history(handle, what));
    }

    pub(crate) fn source_unbanned(&mut self, event: &SourceUnbanned) -> Outcome {
        match self.state.bans.remove(&event.source) {
            Some(ban) => {
                self.tell_devices_on(&event.source, HistoryEvent::SourceUnbanned);
                self.let_in(ban, &event.by, &event.reason);
                Outcome::Accepted
            }
            None => Outcome::Duplicate,
        }
    }

    /// Handles an operator's unban: flags on the NATS user cause no further steps, and a cool-down begins. If
    /// automation issued the ban, the unban marks it as a wrong decision.
    pub(crate) fn let_in(&mut self, ban: Ban, by: &str, reason: &str) {
        self.changed(Change::SourceUnbanned { source: ban.source.clone(), by: by.to_owned() });
        if !self.state.has_policies() {
            return;
        }
        let wrong = match ban.cause {
            Cause::Flag(flag) => self.state.index.flags.get(&flag).copied(),
            Cause::Operator { .. } => None,
        };
        for subject in self.state.names_on_ladders(&ban.source) {
            if wrong.is_some() {
                self.reverse_cases(&subject, by, reason);
            }
            self.forget_escalations(&subject, None);
            for at in self.state.open_flags_of(&subject) {
                let (by, reason) = if wrong == Some(at) { (by, reason) } else { (POLICY, LET_IN) };
                self.close_finding(at, by, reason);
            }
            self.leave_alone(&subject);
        }
    }
}
