//! Large changes: counts what each author hits, and holds a write for a second person when that is too much. The fold
//! decides it, so that requests to different nodes at the same time are counted together.
//!
//! ```text
//!   write ─▶ within the author's limit of the hour? ─ yes ─▶ done ─▶ undone
//!                └─ no ─▶ waiting ─▶ confirmed ──────────────▶ done
//!                            └─▶ rejected, or expired after an hour
//! ```
//!
//! Writes of one author with the same words and the same reason are parts of one change.

use super::outcome::{Decline, Outcome};
use super::request::RequestStatus;
use super::step::Step;
use super::working_state::WorkingState;
use crate::state::large_change::{
    HELD_BYTES_MAX, HELD_EVENTS_MAX, Harm, Hits, LargeChange, Signature, WAITING_MAX, WAITING_OF_AUTHOR_MAX,
};
use crate::state::pages::Pages;
use crate::text::clip;
use crate::vocabulary::LargeChangeStanding::{Done, Failed, Rejected, Undone, Waiting};
use events::vocabulary::{Event, LargeChangeConfirmed, LargeChangeRejected, LargeChangeUndone, WriteGuarded};

/// A write is a further part of a change that was made this long before.
const PARTS_WITHIN_MILLIS: u64 = 600_000;

/// The guarded write of the entry that is being applied.
#[derive(Default)]
pub(crate) struct GuardedWrite {
    /// The place of its first event in the batch.
    first: usize,
    events: Vec<Event>,
    /// What is recorded if any of its events is applied.
    admitted: Option<Admitted>,
}

enum Admitted {
    Alone(Box<LargeChange>),
    Confirmed(u64),
}

impl GuardedWrite {
    pub(crate) fn among(batch: &[Event]) -> Self {
        let head = batch.iter().enumerate().find_map(|(at, event)| match event {
            Event::WriteGuarded(head) => Some((at + 1, head.guarded)),
            Event::LargeChangeConfirmed(head) => Some((at + 1, head.guarded)),
            _ => None,
        });
        let Some((first, count)) = head else { return GuardedWrite::default() };
        let events = batch.iter().skip(first).take(count.into()).cloned().collect();
        GuardedWrite { first, events, admitted: None }
    }
}

impl LargeChange {
    pub(crate) fn held_events(&self) -> Vec<Event> {
        self.held.iter().filter_map(|(kind, bytes)| Event::decode(*kind, bytes).ok()).collect()
    }

    pub(crate) fn hit_by_rules(&self) -> u32 {
        self.hits.harms.get(&Harm::HitByRules).copied().unwrap_or(0)
    }

    pub(crate) fn has_part(&self, write: &WriteGuarded) -> bool {
        (self.author == name_key(&write.author) && self.is_person == write.is_person)
            && (self.what == clip(&write.what) && self.asked.reason == clip(&write.reason))
    }

    /// A program's token cannot confirm for a person, who may well know that token.
    pub(crate) fn may_be_confirmed_by(&self, name: &str, is_person: bool) -> bool {
        self.author != name_key(name) && (is_person || !self.is_person)
    }
}

impl WorkingState {
    /// A further part of a change that waits must wait too, however small it is.
    pub(crate) fn needs_second_person(&self, write: &WriteGuarded, count: u32) -> bool {
        let changes = &self.additions.large_changes;
        let is_too_much = |max| changes.hit_alone(&name_key(&write.author)).saturating_add(count) > max;
        let rest_waits = || changes.all.iter().any(|change| change.waits() && change.has_part(write));
        count > 0 && write.alone_max.is_some_and(|max| is_too_much(max) || rest_waits())
    }
}

impl Step<'_> {
    pub(crate) fn write_guarded(&mut self, write: &WriteGuarded) -> Outcome {
        if !self.state.has_level(11) {
            return self.decline_rest(Decline::Unsupported);
        }
        let hits = self.state.hits_of(&self.guarded.events, write.hit_by_rules);
        if self.state.needs_second_person(write, hits.count()) {
            let is_held = self.hold(write, hits).is_some();
            self.state.additions.large_changes.tidy(self.now);
            return self.decline_rest(if is_held {
                Decline::NeedsSecondPerson
            } else {
                Decline::TooManyWaiting
            });
        }
        if hits.count() > 0 {
            self.guarded.admitted = Some(Admitted::Alone(Box::new(self.new_change(write, hits))));
        }
        Outcome::Accepted
    }

    /// Adds the write to the change that it is a part of, or to a new one. None if there is no room.
    fn hold(&mut self, write: &WriteGuarded, hits: Hits) -> Option<()> {
        let encoded = self.guarded.events.iter().map(|event| Some((event.kind(), event.encode().ok()?)));
        let encoded: Vec<_> = encoded.collect::<Option<_>>()?;
        let has_room = |held: &Pages<(u16, Vec<u8>)>| {
            let bytes: usize = held.iter().chain(&encoded).map(|(_, bytes)| bytes.len()).sum();
            held.len() + encoded.len() <= HELD_EVENTS_MAX && bytes <= HELD_BYTES_MAX
        };
        let waiting = || self.state.additions.large_changes.all.iter().filter(|change| change.waits());
        let mut joined = None;
        for change in waiting().filter(|change| change.has_part(write)) {
            let mut events = change.held_events();
            // Rules replace each other, so another text is another change.
            if write.hit_by_rules > 0 && events != self.guarded.events {
                continue;
            }
            let before = self.state.hits_of(&events, write.hit_by_rules).count();
            events.extend(self.guarded.events.iter().cloned());
            let together = self.state.hits_of(&events, write.hit_by_rules);
            if together.count() == before {
                // A repetition.
                return Some(());
            }
            joined = has_room(&change.held).then_some((change.id, together)).or(joined);
        }
        let (id, hits) = match joined {
            Some(joined) => joined,
            None => {
                let own = waiting().filter(|change| change.author == name_key(&write.author)).count();
                if own >= WAITING_OF_AUTHOR_MAX
                    || waiting().count() >= WAITING_MAX
                    || !has_room(&Pages::default())
                {
                    return None;
                }
                let change = self.new_change(write, Hits::default());
                let change =
                    LargeChange { standing: Waiting, is_counted: false, entries: Vec::new(), ..change };
                self.state.additions.large_changes.all.push(change);
                (self.index, hits)
            }
        };
        let change = self.state.additions.large_changes.get_mut(id)?;
        (change.hits, change.changed_at) = (hits, self.now);
        for event in encoded {
            change.held.push(event);
        }
        Some(())
    }

    fn new_change(&self, write: &WriteGuarded, hits: Hits) -> LargeChange {
        LargeChange {
            id: self.index,
            standing: Done,
            author: name_key(&write.author),
            is_person: write.is_person,
            is_counted: write.alone_max.is_some(),
            right: clip(&write.right),
            what: clip(&write.what),
            asked: self.signature(&write.by, &write.reason),
            changed_at: self.now,
            hits,
            held: Pages::default(),
            entries: vec![self.index],
            confirmed: None,
            ended: None,
        }
    }

    pub(crate) fn large_change_confirmed(&mut self, event: &LargeChangeConfirmed) -> Outcome {
        let change = self.state.additions.large_changes.get(event.large_change);
        let Some(change) = change.filter(|change| change.waits()) else {
            return self.decline_rest(Decline::DoesNotWait);
        };
        if !change.may_be_confirmed_by(&event.confirmer, event.is_person) {
            return self.decline_rest(Decline::SamePerson);
        }
        if change.held.len() != self.guarded.events.len() {
            return self.decline_rest(Decline::ChangedMeanwhile);
        }
        let hits = self.state.hits_of(&self.guarded.events, change.hit_by_rules());
        let signature = self.signature(&event.by, &event.reason);
        if let Some(change) = self.state.additions.large_changes.get_mut(event.large_change) {
            (change.hits, change.changed_at, change.confirmed) = (hits, self.now, Some(signature));
            change.entries.push(self.index);
            change.stop_waiting(Done);
        }
        self.guarded.admitted = Some(Admitted::Confirmed(event.large_change));
        Outcome::Accepted
    }

    pub(crate) fn large_change_rejected(&mut self, event: &LargeChangeRejected) -> Outcome {
        let signature = self.signature(&event.by, &event.reason);
        match self.state.additions.large_changes.get_mut(event.large_change) {
            Some(change) if change.waits() => {
                change.ended = Some(signature);
                change.stop_waiting(Rejected);
                Outcome::Accepted
            }
            Some(change) if change.standing == Rejected => Outcome::Duplicate,
            Some(_) | None => Outcome::Declined(Decline::DoesNotWait),
        }
    }

    /// What was undone still counts toward its author's limit.
    pub(crate) fn large_change_undone(&mut self, event: &LargeChangeUndone) -> Outcome {
        let signature = self.signature(&event.by, &event.reason);
        match self.state.additions.large_changes.get_mut(event.large_change) {
            Some(change) if change.standing == Done => {
                if event.is_complete {
                    (change.standing, change.ended) = (Undone, Some(signature));
                }
                Outcome::Accepted
            }
            Some(change) if change.standing == Undone => {
                self.keyed = RequestStatus::Settled(Outcome::Duplicate);
                Outcome::Duplicate
            }
            Some(_) | None => self.decline_rest(Decline::NothingToUndo),
        }
    }

    /// Records the guarded write, now that the outcomes of its events are known.
    pub(crate) fn close_guarded_write(&mut self, outcomes: &[Outcome]) {
        let GuardedWrite { first, events, admitted } = std::mem::take(&mut self.guarded);
        let Some(admitted) = admitted else { return };
        let is_applied = events.iter().zip(outcomes.iter().skip(first)).any(|(event, outcome)| {
            !matches!(event, Event::WriteConditioned(_))
                && matches!(outcome, Outcome::Accepted | Outcome::Ordered { .. })
        });
        let changes = &mut self.state.stored.additions.large_changes;
        match admitted {
            Admitted::Alone(part) if is_applied => {
                let is_whole = |change: &&mut LargeChange| {
                    (change.standing == Done
                        && change.confirmed.is_none()
                        && change.is_counted == part.is_counted)
                        && (change.author == part.author && change.what == part.what)
                        && change.asked.reason == part.asked.reason
                        && self.now.millis_since(change.asked.at) <= PARTS_WITHIN_MILLIS
                };
                match changes.all.iter_mut().rev().find(is_whole) {
                    Some(change) => {
                        change.changed_at = self.now;
                        change.entries.push(self.index);
                        change.hits.extend(part.hits);
                    }
                    None => changes.all.push(*part),
                }
            }
            Admitted::Confirmed(id) if !is_applied => {
                changes.get_mut(id).into_iter().for_each(|change| change.standing = Failed);
            }
            Admitted::Alone(_) | Admitted::Confirmed(_) => {}
        }
        changes.tidy(self.now);
    }

    fn decline_rest(&mut self, decline: Decline) -> Outcome {
        self.keyed = RequestStatus::Settled(Outcome::Declined(decline));
        Outcome::Declined(decline)
    }

    fn signature(&self, by: &str, reason: &str) -> Signature {
        Signature { by: clip(by), reason: clip(reason), at: self.now }
    }
}

/// Names that differ only in case are one person's.
fn name_key(name: &str) -> String {
    clip(&name.to_ascii_lowercase())
}
